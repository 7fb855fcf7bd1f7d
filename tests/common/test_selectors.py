"""The syntax of selectors and tags, and what a selector includes or reveals."""

from __future__ import annotations

from fnmatch import fnmatchcase

import pytest
from hypothesis import given
from hypothesis import strategies as st

from zkdash.common.selectors import ALL, get_selector, parse_selector
from zkdash.common.tags import ClusterIdentity, parse_tags


def cluster(name, tags="", label=""):
    return ClusterIdentity(name, label or name, parse_tags(tags))


PAY = cluster("pay", "env=prod, team=payments", "Payments EU")
PAY_TEST = cluster("pay-test", "env=test, team=payments")
SEARCH = cluster("search", "env=prod, team=search")
PLAIN = cluster("or")
FLEET = (PAY, PAY_TEST, SEARCH, PLAIN)


def selector(text):
    return get_selector(parse_selector(text))


@pytest.mark.parametrize(
    "text",
    [
        "env=prod,team=payments",
        "env = prod , team == payments",
        "env=prod team=payments",
        "env=prod; team=payments,",
        "env=prod and team=payments",
        "env=prod AND team=payments",
        '{env="prod", team="payments"}',
        "{env='prod',team='payments',}",
        "env=“prod”, team=„payments“",
        "env=prod,\nteam=payments",
        "{\nenv=prod\nteam=payments\n}",
        "env in (prod), team in ('payments')",
        "env=prod,\xa0team=payments",
    ],
)
def test_spellings_of_two_tags_mean_both(text):
    assert parse_selector(text) == ("env=prod, team=payments",)
    assert selector(text).select(FLEET) == ["pay"]


@pytest.mark.parametrize(
    ("text", "names"),
    [
        ("env!=prod", ["pay-test", "or"]),
        ("env not in (prod, test)", ["or"]),
        ("env=*", ["pay", "pay-test", "search"]),
        ("env!=*", ["or"]),
        ("cluster=*, !env", ["or"]),
        ('team=~"pay"', []),
        ('team=~"pay.*|"', ["pay", "pay-test", "or"]),
        (r'team=~"\\w{6,7}"', ["search"]),
        ("team!~pay.*", ["search", "or"]),
        ("env=PROD", []),
        ("env in (or, test)", ["pay-test"]),
        ("env=test or\nteam=search", ["pay-test", "search"]),
        ("pay or", ["pay", "or"]),
        ("*, !pay", ["pay", "pay-test", "search", "or"]),
        ("{}", []),
        ("env", []),
        ("", []),
    ],
)
def test_selector_selects(text, names):
    assert selector(text).select(FLEET) == names


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ("env=prod, test", "write cluster=test for a name, and KEY in (A, B) for several values"),
        ("env=prod or test", "test may be a name or another value"),
        ("pay*, env=prod", "write cluster=pay* for a name"),
        ("env=prod, env=test", "write env in (prod, test) for either of them"),
        ("env=prod, team=a or team=b", "with or, put braces around what must match together"),
        ("env=prod\nteam=payments", "a new line may mean and or or"),
        ("{env=prod}, {team=a}", "put braces only around a whole alternative"),
        ("{env=prod", "put braces only around a whole alternative"),
        ("env=prod or", "write a tag on both sides of or"),
        ("env=", "a value of env is missing"),
        ('env!=""', "a value of env is missing"),
        ("env=~", "a value of env is missing"),
        ("env notin ()", "a value of env is missing"),
        ("env in (prod", "env may be a name"),
        ("env=prod|test", "env in (A, B) for several"),
        ("env= team=a", "write the value of env with letters"),
        ('env="prod', "write the value of env with letters"),
        ('env=~"("', "write a regular expression (RE2)"),
        ("=prod", "write tags such as env=prod"),
        ("app.kubernetes.io/name=zk", "write tags such as env=prod"),
        ("not env=prod", "not may be a name"),
        ("!env=prod", "write tags such as env=prod"),
        ("env=" + "x" * 2000, "at most 1000 characters"),
        ("pay\x07", "U+0007"),
    ],
)
def test_ambiguous_or_unreadable_selector_is_an_error(text, advice):
    with pytest.raises(ValueError) as error:  # noqa: PT011 - its text is checked below
        parse_selector(text)
    assert advice in str(error.value)


WORDS = [
    "env",
    "team",
    "cluster",
    "prod",
    "pay*",
    "=",
    "!=",
    "=~",
    "!",
    " in ",
    "(",
    ")",
    "{",
    "}",
    ",",
    " or ",
    '"',
    "\\",
]


@given(st.lists(st.sampled_from([*WORDS, " ", "\n", "env=prod", "team!=search"]), max_size=9).map("".join))
def test_stored_selector_can_be_entered_again(text):
    try:
        items = parse_selector(text)
    except ValueError:
        return
    assert parse_selector(", ".join(items)) == items


@given(st.lists(st.text("ay-*?[]!pste", min_size=1, max_size=8), max_size=3).map(tuple))
def test_lists_of_patterns_select_what_they_did_before_tags(patterns):
    expected = [each.name for each in FLEET if any(fnmatchcase(each.name, pattern) for pattern in patterns)]
    assert get_selector(patterns).select(FLEET) == expected


@pytest.mark.parametrize(
    "items", [("env=prod", "x"), ("env!=prod", "team!=a"), ("env=",), ("env in (",), ('"env!=prod"',)]
)
def test_patterns_that_earlier_versions_stored_still_match_nothing(items):
    assert get_selector(items).select(FLEET) == []


def test_labels_must_match_as_well():
    assert get_selector(ALL, ("Payments*", "search")).select(FLEET) == ["pay", "search"]
    assert get_selector(("env=test",), ("Payments*",)).select(FLEET) == []
    renamed = [each._replace(former_names=("old",)) for each in (PAY, SEARCH)]
    assert get_selector(ALL, ("old",)).select(renamed) == ["search"]  # which has no label of its own


@pytest.mark.parametrize(
    ("granted", "wanted", "is_included"),
    [
        ("*", "env!=prod", True),
        ("team=payments", "env=prod, team=payments", True),
        ("team=payments", "team=payments or env=prod", False),
        ("team=payments, env=prod", "team=payments", False),
        ("team=payments or team=search", "{team=search, env=prod} or team=payments", True),
        ("team=payments", "team!=payments", False),
        ("team=payments", "pay*", False),
        ("pay*", "cluster=pay-*, env=prod", True),
        ("pay*", "cluster!=pay-*", False),
        ("pay*", "cluster in (pay, search)", False),
        ("*prod", "env=prod", False),
        ("env=prod", "env=prod*", False),
    ],
)
def test_selector_includes_only_what_it_certainly_does(granted, wanted, is_included):
    (item,) = parse_selector(wanted)
    assert selector(granted).includes(item) is is_included


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("env=prod", ""),
        ("evn!=prod", "no cluster has the tag evn: did you mean env?"),
        ("name=pay", "no cluster has the tag name: did you mean cluster?"),
        ("env!=prd", "prd matches no value of env: did you mean prod?"),
        ("env=test, team=search", "env=test, team=search matches no cluster"),
    ],
)
def test_mismatch_is_explained(text, message):
    assert selector(text).describe_mismatch(FLEET) == message


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("team=payments", "team=payments"),
        ("team in (payments, search)", "pay, pay-test"),
        ("team!=search", "pay, pay-test"),
        ('team=~"payments|search"', "pay, pay-test"),
        ("team=search", ""),
        ("pay*, search", "pay*"),
    ],
)
def test_limited_selector_names_nothing_of_other_clusters(text, shown):
    assert str(selector(text).limit_to([PAY, PAY_TEST])) == shown


@pytest.mark.parametrize(
    "text",
    ["env=prod team=a", "env = prod; team = a", '{env="prod", team="a"}', "\nenv: prod\nteam: a", "env=prod,team=a,"],
)
def test_tags_as_people_write_them(text):
    assert parse_tags(text) == (("env", "prod"), ("team", "a"))


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ("prod", "prod has no value"),
        ("team=data platform", "platform has no value"),
        ("env=prod, env=test", "env is set twice"),
        ("cost-center=1, cost_center=2", "is set twice"),
        ("env=", "write the value of env"),
        ("env=<b>", "write the value of env"),
        ("cluster=a", "stands for the cluster's name"),
        ("1st=a", "a letter first"),
        (", ".join(f"k{number}=v" for number in range(21)), "at most 20 tags"),
    ],
)
def test_invalid_tags_are_explained(text, advice):
    with pytest.raises(ValueError, match=advice):
        parse_tags(text)
