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
ENTITIES = "It declares entities, which zkdash doesn't expand."


class _Refused(Exception):
    """The document declares entities."""


def guess_xml(content: Content) -> Guess | None:
    """Recognise documents that expat accepts. Those that declare entities are only rated as likely, and shown
    unchanged.
    """
    text = content.plain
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
        return Lines(text, ENTITIES)
    indented = _indent(text)
    return Lines(text, "Too long to format.") if indented is None else Lines(indented)


def _check_with_expat(text: str) -> Guess | None:
    """Return how likely expat considers the text to be XML; None if it rejects it."""

    def refuse(*_: object) -> None:
        raise _Refused

    parser = expat.ParserCreate()
    parser.EntityDeclHandler = refuse
    text = text.lstrip("\ufeff")
    try:
        for at in range(0, len(text), SLICE_CHARS):
            parser.Parse(text[at : at + SLICE_CHARS].encode(errors="replace"))
        parser.Parse(b"", True)
    except _Refused:
        return Guess(Confidence.LIKELY, "with entities", verbatim=True)
    except (expat.ExpatError, ValueError):
        return None
    return Guess(Confidence.CERTAIN)


def _indent(text: str) -> str | None:
    """Return the indented document; None if it would be too long or TOKEN doesn't match it completely."""
    tokens = TOKEN.findall(text)
    if sum(map(len, tokens)) != len(text):
        return None
    flat = _find_flat_elements(tokens)
    out: list[str] = []
    size = element = 0
    inside: list[int] = []
    for token in tokens:
        parent = inside[-1] if inside else -1
        if token.startswith("</") and inside:
            inside.pop()
        if parent in flat:
            piece = token
        elif not token.startswith("<"):
            continue
        else:
            piece = ("\n" if out else "") + "  " * min(len(inside), LIMITS.depth) + token
        if _is_start_tag(token):
            if parent in flat:
                flat.add(element)
            inside.append(element)
            element += 1
        size += len(piece)
        if size > LIMITS.text_chars:
            return None
        out.append(piece)
    return "".join(out)


def _find_flat_elements(tokens: list[str]) -> set[int]:
    """Return the elements in which white space may matter: those with text, or without child elements. Elements are
    numbered by their start tags.
    """
    texts: set[int] = set()
    parents: set[int] = set()
    inside: list[int] = []
    element = 0
    for token in tokens:
        if token.startswith("</"):
            del inside[-1:]
        elif _is_start_tag(token):
            parents.update(inside[-1:])
            if "xml:space" in token:
                texts.add(element)
            inside.append(element)
            element += 1
        elif token.endswith("/>") and not token.startswith(("<!", "<?")):
            parents.update(inside[-1:])
        elif token.startswith("<![CDATA[") or (not token.startswith("<") and token.strip()):
            texts.update(inside[-1:])
    return texts | (set(range(element)) - parents)


def _is_start_tag(token: str) -> bool:
    """Return whether a token is a start tag. Empty elements don't count."""
    return token.startswith("<") and not token.startswith(("</", "<!", "<?")) and not token.endswith("/>")


XML = Format("xml", "XML", "XML", guess_xml, show_xml)
