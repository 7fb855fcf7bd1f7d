"""Syntax colours for a page of data. They only split its text into more spans, and never change it."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from functools import lru_cache
from itertools import groupby

from zkdash.common.worker import Failed, Unavailable, run_limited
from zkdash.znodes.data_view import NO_STYLE, DataView, Span, TextLine

LEXERS = {"json": "json", "msgpack": "json", "cbor": "json", "yaml": "yaml", "xml": "xml", "properties": "properties"}
"""The name of Pygments' lexer for each view that has colours."""
KEY = "syntax-key"
TEXT = "syntax-text"
CONSTANT = "syntax-constant"
COMMENT = "syntax-comment"
STYLE_BY_TOKEN_PREFIX = (
    ("Token.Name", KEY),
    ("Token.Literal.Number", CONSTANT),
    ("Token.Keyword", CONSTANT),
    ("Token.Literal", TEXT),
    ("Token.Comment", COMMENT),
)
"""The style of Pygments' tokens by the beginning of their types. The first that fits counts."""
MAX_CHARS = 128 * 1024
MAX_SPANS = 12_000
"""A page with more characters or spans has no colours, because browsers would need too long for it."""
MAX_QUICK_JSON_CHARS = 2048
"""JSON up to this length is coloured at once: its lexer, unlike the others, is sure to take linear time."""


async def add_colours(view: DataView) -> DataView:
    """Return the data with syntax colours; without them if its format has none, or a limit is exceeded."""
    lexer = LEXERS.get(view.view)
    if lexer is None or view.page is None:
        return view
    lines = view.page.lines
    length = sum(len(span.text) for line in lines for span in line.spans)
    if length > MAX_CHARS:
        return view

    if lexer == "json" and length <= MAX_QUICK_JSON_CHARS:
        lines = colour_lines(lines, lexer)
    else:
        try:
            lines = await asyncio.to_thread(_colour_within_limits, lines, lexer)
        except Unavailable:
            return view
    return replace(view, page=replace(view.page, lines=lines))


@lru_cache(16)
def _colour_within_limits(lines: tuple[TextLine, ...], lexer: str) -> tuple[TextLine, ...]:
    """Colour the lines in a limited process. Cached, because an open page is rendered every few seconds."""
    try:
        return run_limited(colour_lines, lines, lexer)
    except Unavailable:
        raise
    except Failed:
        return lines


def colour_lines(lines: tuple[TextLine, ...], lexer: str) -> tuple[TextLine, ...]:
    """Return the lines with colours. Matches and invisible characters keep their own style."""
    text = "".join("".join(span.text for span in line.spans) + "\n" for line in lines)
    styles = _find_character_styles(text, lexer)

    coloured_lines = []
    start = 0
    for line in lines:
        spans: list[Span] = []
        for span in line.spans:
            end = start + len(span.text)
            spans += _split_by_style(span.text, styles[start:end]) if span.style == NO_STYLE else [span]
            start = end
        coloured_lines.append(line._replace(spans=tuple(spans)))
        start += len("\n")
    too_many = sum(len(line.spans) for line in coloured_lines) > MAX_SPANS
    return lines if too_many else tuple(coloured_lines)


def _find_character_styles(text: str, lexer: str) -> list[str]:
    from pygments.lexers import get_lexer_by_name  # not needed until somebody styles at data

    styles = [NO_STYLE] * len(text)
    for start, token_type, token in get_lexer_by_name(lexer).get_tokens_unprocessed(text):
        styles[start : start + len(token)] = [_find_token_style(token_type)] * len(token)
    return styles


@lru_cache(256)
def _find_token_style(token_type: object) -> str:
    return next((style for prefix, style in STYLE_BY_TOKEN_PREFIX if str(token_type).startswith(prefix)), NO_STYLE)


def _split_by_style(text: str, styles: Sequence[str]) -> list[Span]:
    spans = []
    start = 0
    for style, run in groupby(styles):
        end = start + len(list(run))
        spans.append(Span(text[start:end], style))
        start = end
    return spans
