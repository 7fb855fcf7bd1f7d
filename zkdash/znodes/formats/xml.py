"""XML, checked by expat and indented."""

from __future__ import annotations

import re
from xml.parsers import expat

from zkdash.znodes.formats import LIMITS, Body, Confidence, Content, Format, Guess, Lines

SLICE_CHARS = 64 * 1024
TOKEN = re.compile(
    r"<!--.*?-->|<!\[CDATA\[.*?\]\]>|<\?.*?\?>|<!DOCTYPE(?:[^\[>]|\[.*?\]\s*(?=>))*>"
    r"""|<(?:[^"'>]++|"[^"]*+"|'[^']*+')*+>|[^<]+""",
    re.DOTALL,
)
ENTITIES_NOTE = "It declares entities, which zkdash doesn't expand."


class _DeclaresEntities(Exception):
    """The document declares entities."""


def guess_xml(content: Content) -> Guess | None:
    """Recognise documents that expat accepts. Those that declare entities are only rated as likely, and shown
    unchanged.
    """
    text = content.likely_text
    if text is None or len(text) > LIMITS.text_chars or not text.lstrip("\ufeff \t\r\n").startswith("<"):
        return None
    return _check_with_expat(text)


def is_xml(text: str) -> bool:
    """Return whether the text is a valid document without entity declarations that TOKEN matches completely."""
    return (
        "<!ENTITY" not in text
        and _check_with_expat(text) is not None
        and sum(map(len, TOKEN.findall(text))) == len(text)
    )


def show_xml(content: Content) -> Body:
    """Put each element on its own line, except inside elements with text, where white space matters."""
    text = content.text or ""
    if "<!ENTITY" in text:
        return Lines(text, ENTITIES_NOTE)
    indented = _indent_xml(text)
    return Lines(text, "Too long to format.") if indented is None else Lines(indented)


def _check_with_expat(text: str) -> Guess | None:
    """Return how likely expat considers the text to be XML; None if it rejects it."""

    def refuse(*_: object) -> None:
        raise _DeclaresEntities

    parser = expat.ParserCreate()
    parser.EntityDeclHandler = refuse
    text = text.lstrip("\ufeff")
    try:
        for start in range(0, len(text), SLICE_CHARS):
            parser.Parse(text[start : start + SLICE_CHARS].encode(errors="replace"))
        parser.Parse(b"", True)  # the end of the document
    except _DeclaresEntities:
        return Guess(Confidence.LIKELY, "with entities", verbatim=True)
    except expat.ExpatError, ValueError:
        return None
    return Guess(Confidence.CERTAIN)


def _indent_xml(text: str) -> str | None:
    """Return the indented document; None if it would be too long or TOKEN doesn't match it completely."""
    tokens = TOKEN.findall(text)
    if sum(map(len, tokens)) != len(text):
        return None

    unindented_elements = _find_unindented_elements(tokens)
    open_elements: list[int] = []
    next_element_number = 0
    pieces: list[str] = []
    total_chars = 0
    for token in tokens:
        is_in_unindented_element = bool(open_elements) and open_elements[-1] in unindented_elements
        if token.startswith("</") and open_elements:
            open_elements.pop()

        if is_in_unindented_element:
            piece = token
        elif token.startswith("<"):
            line_break = "\n" if pieces else ""
            piece = line_break + "  " * min(len(open_elements), LIMITS.depth) + token
        else:
            continue  # white space between elements

        if _is_start_tag(token):
            if is_in_unindented_element:
                unindented_elements.add(next_element_number)
            open_elements.append(next_element_number)
            next_element_number += 1

        total_chars += len(piece)
        if total_chars > LIMITS.text_chars:
            return None
        pieces.append(piece)
    return "".join(pieces)


def _find_unindented_elements(tokens: list[str]) -> set[int]:
    """Return the elements in which white space may matter: those with text, or without child elements. Elements are
    numbered by their start tags.
    """
    with_text: set[int] = set()
    with_children: set[int] = set()
    open_elements: list[int] = []
    next_element_number = 0
    for token in tokens:
        if token.startswith("</"):
            del open_elements[-1:]
        elif _is_start_tag(token):
            with_children.update(open_elements[-1:])
            if "xml:space" in token:
                with_text.add(next_element_number)
            open_elements.append(next_element_number)
            next_element_number += 1
        elif token.endswith("/>") and not token.startswith(("<!", "<?")):
            with_children.update(open_elements[-1:])
        elif token.startswith("<![CDATA[") or (not token.startswith("<") and token.strip()):
            with_text.update(open_elements[-1:])

    without_children = set(range(next_element_number)) - with_children
    return with_text | without_children


def _is_start_tag(token: str) -> bool:
    """Return whether a token is a start tag. Empty elements don't count."""
    return token.startswith("<") and not token.startswith(("</", "<!", "<?")) and not token.endswith("/>")


XML = Format("xml", "XML", "XML", guess_xml, show_xml)
