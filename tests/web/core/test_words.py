"""Texts of pages and messages follow the style guide."""

from __future__ import annotations

import ast
import itertools
import re
from collections.abc import Iterator
from importlib.machinery import SourceFileLoader
from types import CodeType

import pytest

from zkdash.features.help import pages
from zkdash.web.core import menus
from zkdash.web.core.assets import find_assets_root
from zkdash.web.core.menus import Menu
from zkdash.web.core.words import render_glossary_link

TEMPLATES = find_assets_root() / "templates"
PACKAGE = find_assets_root() / "zkdash"
NAMES = {"AdminServer", "AdminServers", "Markdown", "Atom", "Discord", "Telegram", "Ctrl", "Earlier", "Later"}
"""Proper names, and labels that follow an arrow."""
EMPTY = re.compile(
    r"\b(please|oops|sorry|whoops|successful(ly)?|illegal|an error (has )?occurred"
    r"|unexpected error|unknown error|bad request|try again later|contact (your|the) administrator|click here)\b",
    re.IGNORECASE,
)
BARE = re.compile(
    r"(\b(is|are|was) (invalid|incorrect|malformed|not valid)|\binvalid (value|input|request|format))\b(?!:)",
    re.IGNORECASE,
)
"""An error without a reason. With one, a colon follows."""
PRIVATE_TERMS = re.compile(
    r"\b((nobody|is|are|was|were|be) told (of|that|when|about)|who (is|was|are) told|made anew|called so|how bad"
    r"|not yours to|not for zkdash to|not as it should be|a window that comes again|sessions that went|kept quiet)\b",
    re.IGNORECASE,
)
TITLE = re.compile(r"<(h[1-4]|th|label|button|dt|legend|summary|strong|option|a)\b[^>]*>([^<{]+)")
COMMENT = re.compile(r"\{#.*?#\}", re.DOTALL)


def page_texts() -> Iterator[tuple[str, str]]:
    for path in sorted(TEMPLATES.rglob("*.html")):
        yield path.relative_to(TEMPLATES).as_posix(), COMMENT.sub("", path.read_text())


def constants(value: object) -> Iterator[str]:
    """Yield all strings in compiled code, including docstrings."""
    if isinstance(value, str):
        yield value
    elif isinstance(value, CodeType | tuple | frozenset):
        for part in value.co_consts if isinstance(value, CodeType) else value:
            yield from constants(part)


def messages() -> Iterator[tuple[str, str]]:
    """Yield the string literals, without docstrings, of all modules that may contain a banned phrase.

    Reading strings from cached bytecode is ten times faster than parsing the source.
    """
    for path in sorted(PACKAGE.rglob("*.py")):
        compiled = SourceFileLoader(path.stem, str(path)).get_code(path.stem)
        if not any(EMPTY.search(text) or BARE.search(text) for text in constants(compiled)):
            continue
        module = ast.parse(path.read_text())
        stated = {id(node.value) for node in ast.walk(module) if isinstance(node, ast.Expr)}
        for node in ast.walk(module):
            if isinstance(node, ast.Constant) and isinstance(node.value, str) and id(node) not in stated:
                yield f"{path.relative_to(PACKAGE)}:{node.lineno}", node.value


def title_case(text: str) -> list[str]:
    """Return words with a capital letter in the middle of a sentence."""
    words = text.split()
    return [
        word
        for before, word in itertools.pairwise(words)
        if re.match(r"[A-Z][a-z]", word) and before[-1] not in ".:?!…←→" and word.strip(".,:") not in NAMES
    ]


def test_titles_and_labels_are_in_sentence_case() -> None:
    wrong = [(name, text.strip()) for name, page in page_texts() for _, text in TITLE.findall(page) if title_case(text)]
    wrong += [
        ("places", place.text)
        for place in menus.list_items(Menu.MAIN, Menu.OTHERS, Menu.ADMINS)
        if title_case(place.text)
    ]
    assert wrong == []


@pytest.mark.long
def test_messages_are_specific_and_suggest_a_fix() -> None:
    missing_words = [
        (where, match[0])
        for where, text in (*page_texts(), *messages())
        for match in (EMPTY.search(text), BARE.search(text))
        if match
    ]
    assert missing_words == []


@pytest.mark.parametrize("text", ["The value is invalid.", "Please wait", "An error occurred"])
def test_wording_check_finds_empty_phrases(text: str) -> None:
    assert EMPTY.search(text) or BARE.search(text)


def test_the_check_finds_title_case() -> None:
    assert title_case("New Silence") == ["Silence"]
    assert title_case("New silence. It begins: Now") == []


def test_every_linked_term_is_in_the_glossary() -> None:
    calls = re.compile(r'term\("([^"]+)"(?:, "([^"]+)")?\)')
    linked = {call for _, page in page_texts() for call in calls.findall(page)}
    assert len(linked) >= 15
    for text, word in linked:
        assert "/glossary#" in render_glossary_link(text, word)


def test_labels_with_zookeepers_terms_link_to_the_glossary() -> None:
    names = {word.name.casefold() for word in pages.GLOSSARY if word.name not in ("Version", "CONNECTED")}
    label = re.compile(r"<(?:dt|th)\b[^>]*>([^<{]+)</")
    plain = [
        (name, text)
        for name, page in page_texts()
        for text in label.findall(page)
        if name != "help/gallery.html" and text.casefold().removesuffix("s") in names
    ]
    assert plain == []


@pytest.mark.gate
@pytest.mark.parametrize(
    "folder", ["templates", "docs", "README.md", "SECURITY.md", "etc/zkdash.conf", "zkdash/web", "zkdash/features"]
)
def test_texts_use_the_terms_of_the_field(folder: str) -> None:
    """Texts say "notified", "severity" and "recreated". The pattern matches the phrases that these terms replaced."""
    top = find_assets_root() / folder
    texts = [top] if top.is_file() else [path for path in top.rglob("*") if path.suffix in (".html", ".md", ".toml")]
    assert texts
    missing_words = [
        f"{path.relative_to(find_assets_root())}:{number}: {match[0]}"
        for path in texts
        for number, line in enumerate(path.read_text().splitlines(), 1)
        if (match := PRIVATE_TERMS.search(line))
    ]
    assert missing_words == []
