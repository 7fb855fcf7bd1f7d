"""Search patterns (text, globs and regular expressions), and their time limits."""

from __future__ import annotations

import time

import pytest

from zkdash.znodes.patterns import BadPattern, MatchMode, compile_data_finder, compile_name_matcher, read_as_pattern


@pytest.mark.parametrize(
    ("text", "how", "case", "name", "fits"),
    [
        ("rok", MatchMode.TEXT, False, "BROKER", True),
        ("rok", MatchMode.TEXT, True, "BROKER", False),
        ("straße", MatchMode.TEXT, False, "STRASSE", True),
        ("a.c", MatchMode.TEXT, False, "abc", False),
        ("checkout gateway", MatchMode.TEXT, False, "Checkout-gateway-config", True),
        (" gateway  checkout ", MatchMode.TEXT, True, "checkout-gateway-config", True),
        ("checkout Gateway", MatchMode.TEXT, True, "checkout-gateway-config", False),
        ("checkout gateway", MatchMode.TEXT, False, "checkout-config", False),
        ("checkout gateway", MatchMode.GLOB, False, "checkout-gateway", False),
        ("lock ", MatchMode.TEXT, False, "lock", False),
        (" ", MatchMode.TEXT, False, "lock", False),
        ("doc-*", MatchMode.GLOB, False, "doc-1", True),
        ("doc-*", MatchMode.GLOB, False, "my-doc-1", False),
        ("d?c", MatchMode.GLOB, False, "dc", False),
        ("[!a-c]x", MatchMode.GLOB, False, "dx", True),
        ("[!a-c]x", MatchMode.GLOB, False, "bx", False),
        ("[]]", MatchMode.GLOB, False, "]", True),
        ("a[", MatchMode.GLOB, False, "a[", True),
        ("*.json", MatchMode.GLOB, False, "a\nb.json", True),
        ("^n-[0-9]+$", MatchMode.REGEX, False, "N-42", True),
        ("^n-[0-9]+$", MatchMode.REGEX, True, "N-42", False),
        ("é", MatchMode.REGEX, False, "CAFÉ", True),
    ],
)
def test_names_match_by_text_glob_and_expression(text: str, how: MatchMode, case: bool, name: str, fits: bool) -> None:
    assert compile_name_matcher(text, how, case_sensitive=case)(name) is fits


@pytest.mark.parametrize(
    ("text", "how", "value", "found"),
    [
        ("ü", MatchMode.TEXT, "grüße".encode(), (2, 4)),
        ("Ü", MatchMode.TEXT, "grüße".encode(), (2, 4)),
        ("r.ß", MatchMode.REGEX, "grüße".encode(), (1, 6)),
        (r"\xff", MatchMode.REGEX, b"a\xff\x00", (1, 2)),
        ("a.b", MatchMode.TEXT, b"axb", None),
        ("", MatchMode.REGEX, b"x", (0, 0)),
    ],
)
def test_data_is_found_at_its_bytes(text: str, how: MatchMode, value: bytes, found: tuple[int, int] | None) -> None:
    assert compile_data_finder(text, how)(value) == found


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("(?=a)", "Lookahead and lookbehind"),
        ("(?<!a)b", "Lookahead and lookbehind"),
        (r"(a)\1", "Backreferences"),
        ("a{2000}", "the limit is 1,000"),
        ("(", "missing )"),
        ("((a{30}){30}){30}", "the limit is 1,000"),
        ("a" * 1001, "1,001 characters"),
        ("\udc80", "unicode"),
    ],
)
def test_invalid_patterns_are_refused_with_a_reason(text: str, says: str) -> None:
    with pytest.raises(BadPattern, match=says.replace(")", r"\)")):
        compile_name_matcher(text, MatchMode.REGEX)


def test_expression_with_exponential_backtracking_is_fast() -> None:
    evil = compile_data_finder("(a+)+(b|a*)*c$", MatchMode.REGEX)
    began = time.process_time()
    assert evil(b"a" * 1_000_000) is None
    assert time.process_time() - began < 10


def test_names_that_are_not_unicode_do_not_match() -> None:
    assert not compile_name_matcher("a", MatchMode.REGEX)("a\udc80")


@pytest.mark.parametrize(
    ("text", "before", "stored", "behind"),
    [
        ("库存", b'{"name":"', rb"\u5e93\u5B58", b'"}'),
        ("👍", b'"', rb"\ud83d\udc4d", b'"'),
        ("ssl://b7", b'["', rb"SSL:\/\/b7", b':9093"]'),
        ("jdbc:h2:mem", b"url=", rb"jdbc\:h2\:mem", b"\n"),
        ("a=1&b", b'"?', rb"a\u003d1\u0026b", b'"'),
        ('"port": 9093', b"{", b'"port":9093', b"}"),
        ("库存", "名称=".encode("gbk"), "库存".encode("gbk"), b"\n"),
        ("склад", b"name=", "склад".encode("cp1251"), b""),
        ("stock", "my ".encode("utf-16"), "Stock".encode("utf-16-le"), b""),
    ],
)
def test_text_is_found_as_pages_show_it(text: str, before: bytes, stored: bytes, behind: bytes) -> None:
    find = compile_data_finder(text, MatchMode.TEXT)
    assert find(before + stored + behind) == (len(before), len(before + stored))


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("a.b", rb"a\.b"),
        ("a b", b"ab"),
        ("é", b"\x00\x01\xe9\x02"),  # binary data
        ("存", "库存".encode()[:-1]),
        ("獯", "sock".encode("utf-16-le")),
        ("Ã", "é".encode()),  # valid UTF-8 isn't read in another charset
    ],
)
def test_other_spellings_do_not_match_other_data(text: str, value: bytes) -> None:
    assert compile_data_finder(text, MatchMode.TEXT)(value) is None


def test_text_in_another_charset_is_found_beside_a_masked_secret() -> None:
    assert compile_data_finder("東京", MatchMode.TEXT)("••••••".encode() + "東京".encode("euc-jp")) == (18, 22)


def test_case_counts_in_other_spellings_if_it_is_asked_to() -> None:
    find = compile_data_finder("Ab/é", MatchMode.TEXT, case_sensitive=True)
    assert find(rb"Ab\/\u00E9")
    assert find("Ab/é".encode("cp1252"))
    assert not find(rb"ab\/\u00e9")
    assert not find("ab/é".encode("cp1252"))


def test_longest_text_can_be_searched_for() -> None:
    assert compile_data_finder("库" * 1000, MatchMode.TEXT)("库".encode("gbk") * 1000) == (0, 2000)


@pytest.mark.parametrize(
    ("text", "allows_glob", "pattern"),
    [
        ("lock-*", True, ("lock-*", MatchMode.GLOB)),
        ("db1.*:5432", True, ("db1.*:5432", MatchMode.REGEX)),
        ("^lock", True, ("^lock", MatchMode.REGEX)),
        ("/a.b/*/leader", True, (r"/a\.b/.*/leader", MatchMode.REGEX)),
        ("db*(eu)", False, (r"db.*\(eu\)", MatchMode.REGEX)),
        ("Cart$Iface?side=provider", True, None),
        ("", True, None),
    ],
)
def test_wildcards_in_a_text_are_recognised(text: str, allows_glob: bool, pattern: object) -> None:
    assert read_as_pattern(text, allows_glob=allows_glob) == pattern
