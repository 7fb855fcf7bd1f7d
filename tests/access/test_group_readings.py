"""A denial covers every plausible reading of the groups that were sent, and no others."""

from __future__ import annotations

import orjson
import pytest

from zkdash.access.group_readings import GroupReadings
from zkdash.access.groups import list_group_names, read_groups_claim, read_groups_header

DN = "cn=guests,ou=groups,dc=example"
TEXTS = [
    ("guests", "ops|Guests|dev"),
    ("guests", "ops; guests"),
    ("guests", "ops^guests"),
    ("guests", "ops guests"),
    *(("guests", f"ops{sign}guests{sign}dev") for sign in "&#+~!$*"),
    ("r&d", "ops&R&D"),
    ("ext staff", "ops Ext Staff"),
    ("ext staff", "[Ext Staff ops]"),
    ("ext staff", "ops#Ext Staff"),
    ("guests", 'ops,"x,guests,y"'),
    (r"cn=acme\, inc,dc=example", r"ops,CN=Acme\, Inc,DC=example"),
    ("guests", "/ops /guests"),
    ("guests", "ops\tguests"),
    ("guests", "ops\nguests"),
    ("guests", '["ops","guests"]'),
    ("guests", "['guests', 'ops']"),
    ("guests", "[ops guests]"),
    ("guests", "{ops,guests}"),
    ("guests", "/staff/guests"),
    ("guests", "/guests/berlin"),
    ("guests", "CORP\\guests"),
    ("guests", "role:guests"),
    ("guests", "guests@example.com"),
    ("guests", "level=1,guests"),
    ("guests", f"cn=ops,dc=example;{DN}"),
    ("guests", "ops%2Cguests"),
    ("guests", "WyJvcHMiLCJndWVzdHMiXQ=="),
    ("ext-*", "ops|ext-acme"),
    ("/guests", "ops|guests"),
    ("/staff/guests", "guests"),
    ("/staff/guests", "/staff/guests/berlin"),
    ("our guests", "ops|Our Guests"),
    ("our guests", "our+guests"),
    ("our guests", "our\N{NO-BREAK SPACE}guests"),
    ("acme, inc", 'ops,"Acme, Inc"'),
    (DN, f"cn=ops,ou=groups,dc=example,{DN}"),
    (DN, "CN=Guests, OU=Groups, DC=example"),
    (DN, "guests"),
    ("gäste", "G%C3%A4ste"),
    ("gäste", "G%E4ste"),
    ("gäste", "GÃ¤ste"),
    ("gäste", '["G\\u00e4ste"]'),
    ("gäste", "cn=G\\C3\\A4ste,dc=example"),
    ("gäste", "=?UTF-8?Q?G=C3=A4ste?="),
]


def is_denied(pattern: str, groups: tuple[str, ...]) -> bool:
    stored = orjson.loads(orjson.dumps(groups))
    return GroupReadings(stored, str.casefold).may_include(pattern)


@pytest.mark.parametrize(("pattern", "text"), TEXTS)
def test_denial_covers_a_text_however_it_is_sent(pattern: str, text: str) -> None:
    assert is_denied(pattern, read_groups_header([text]))
    assert is_denied(pattern, read_groups_claim(text))
    assert is_denied(pattern, read_groups_claim([text]))


@pytest.mark.parametrize(
    "lines", [["ops", "dev|gäste"], ["ops", "dev gäste"], ["ops", "dev&gäste"], ["ops,G\udce4ste"]], ids=ascii
)
def test_repeated_and_latin_1_headers_only_add_to_denials(lines: list[str]) -> None:
    groups = read_groups_header(lines)
    assert is_denied("gäste", groups)
    assert "gäste" not in map(str.casefold, list_group_names(groups))


@pytest.mark.parametrize("claim", [42, [7, 42], [{"id": 42}], [["42"]], {"roles": ["42"]}], ids=repr)
def test_numbers_and_objects_only_count_for_denials(claim: object) -> None:
    groups = read_groups_claim(claim)
    assert is_denied("42", groups)
    assert "42" not in "".join(list_group_names(groups))


@pytest.mark.parametrize(
    ("pattern", "claim"),
    [
        ("guests", []),
        ("guests", ["ex-guests", "guests2", "guests.admin", "=?x?b?!?="]),
        ("guests", ["ops", "Hosts of Guests"]),
        ("guests", "ops|Hosts of Guests"),
        ("/staff/guests", ["/guests", "/staff/ops"]),
        ("guests", ["ops", "Hosts & Guests"]),
        ("guests", "ex-guests guests_2 guests.admin"),
        ("ext staff", "ext|staff"),
        ("ext staff", "Next Staff"),
        ("c#", "ops c++"),
        ("*@*", ["/staff/ops"]),
        ("ou=groups", [DN]),
        (DN, ["cn=ops,ou=groups,dc=example", "cn=guests,ou=other,dc=example"]),
    ],
)
def test_denial_spares_other_groups(pattern: str, claim: object) -> None:
    assert not is_denied(pattern, read_groups_claim(claim))


@pytest.mark.parametrize(
    "text",
    [
        r"CN=x\,admins,DC=y",
        r"x\, admins",
        'CN="x,admins,y",DC=z',
        '"x,admins,y"',
        '"x,/admins,y"',
        "['x,admins,y']",
        r'"x\",admins,y"',
        '"x"",admins,y"',
        '"x,admins',
    ],
)
def test_piece_of_a_quoted_or_escaped_name_only_counts_for_denials(text: str) -> None:
    for groups in (read_groups_header([text]), read_groups_claim(text)):
        assert "admins" not in list_group_names(groups)
        assert is_denied("admins", groups)


@pytest.mark.parametrize(
    "text", ['"x,y",ops,"z"', r"x\,y, ops", r"CORP\x,ops", r"x\\,ops", "O'Neil,ops,D'Arcy", '24" screens,ops']
)
def test_name_beside_quotes_and_backslashes_still_gives_access(text: str) -> None:
    assert "ops" in list_group_names(read_groups_header([text]))
    assert "ops" in list_group_names(read_groups_claim(text))
