"""Search patterns (text, globs and regular expressions), and their time limits."""

from __future__ import annotations

import time

import pytest

from zkdash.znodes.patterns import BadPattern, MatchMode, compile_data_finder, compile_name_matcher


@pytest.mark.parametrize(
    ("text", "how", "case", "name", "fits"),
    [
        ("rok", MatchMode.TEXT, False, "BROKER", True),
        ("rok", MatchMode.TEXT, True, "BROKER", False),
        ("straße", MatchMode.TEXT, False, "STRASSE", True),
        ("a.c", MatchMode.TEXT, False, "abc", False),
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
