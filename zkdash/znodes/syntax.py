"""Syntax colours for a page of data. They only split its text into more spans, and never change it."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from functools import lru_cache
from itertools import groupby

from zkdash.common.worker import Failed, Unavailable, run_limited
from zkdash.znodes.data_view import UNMARKED, DataView, Span, TextLine

LEXERS = {"json": "json", "msgpack": "json", "cbor": "json", "yaml": "yaml", "xml": "xml", "properties": "properties"}
"""The name of Pygments' lexer for each view that has colours."""
KEY, TEXT, CONSTANT, COMMENT = "syntax-key", "syntax-text", "syntax-constant", "syntax-comment"
LOOKS = (
    ("Token.Name", KEY),
    ("Token.Literal.Number", CONSTANT),
    ("Token.Keyword", CONSTANT),
    ("Token.Literal", TEXT),
    ("Token.Comment", COMMENT),
)
"""The look of Pygments' tokens by the beginning of their types. The first that fits counts."""
MAX_CHARS = 128 * 1024
MAX_SPANS = 12_000
"""A page with more characters or spans has no colours, because browsers would need too long for it."""
QUICK_CHARS = 2048
"""JSON up to this length is coloured at once: its lexer, unlike the others, is sure to take linear time."""


async def add_colours(shown: DataView) -> DataView:
    """Return the data with syntax colours; without them if its format has none, or a limit is exceeded."""
    lexer = LEXERS.get(shown.view)
    if lexer is None or shown.sheet is None:
        return shown
    lines = shown.sheet.lines
    length = sum(len(span.text) for line in lines for span in line.spans)
    if length > MAX_CHARS:
        return shown

    if lexer == "json" and length <= QUICK_CHARS:
        lines = coloured(lines, lexer)
    else:
        try:
            lines = await asyncio.to_thread(_colour_within_limits, lines, lexer)
        except Unavailable:
            return shown
    return replace(shown, sheet=replace(shown.sheet, lines=lines))


@lru_cache(16)
def _colour_within_limits(lines: tuple[TextLine, ...], lexer: str) -> tuple[TextLine, ...]:
    """Colour the lines in a limited process. Cached, because an open page is rendered every few seconds."""
    try:
        return run_limited(coloured, lines, lexer)
    except Unavailable:
        raise
    except Failed:
        return lines


def coloured(lines: tuple[TextLine, ...], lexer: str) -> tuple[TextLine, ...]:
    """Return the lines with colours. Matches and invisible characters keep their own look."""
    text = "".join("".join(span.text for span in line.spans) + "\n" for line in lines)
    looks = _find_character_styles(text, lexer)

    coloured_lines = []
    start = 0
    for line in lines:
        spans: list[Span] = []
        for span in line.spans:
            end = start + len(span.text)
            spans += _split_by_style(span.text, looks[start:end]) if span.look == UNMARKED else [span]
            start = end
        coloured_lines.append(replace(line, spans=tuple(spans)))
        start += len("\n")
    too_many = sum(len(line.spans) for line in coloured_lines) > MAX_SPANS
    return lines if too_many else tuple(coloured_lines)


def _find_character_styles(text: str, lexer: str) -> list[str]:
    from pygments.lexers import get_lexer_by_name  # not needed until somebody looks at data

    looks = [UNMARKED] * len(text)
    for start, token_type, token in get_lexer_by_name(lexer).get_tokens_unprocessed(text):
        looks[start : start + len(token)] = [_find_token_style(token_type)] * len(token)
    return looks


@lru_cache(256)
def _find_token_style(token_type: object) -> str:
    return next((look for prefix, look in LOOKS if str(token_type).startswith(prefix)), UNMARKED)


def _split_by_style(text: str, looks: Sequence[str]) -> list[Span]:
    spans = []
    start = 0
    for look, same in groupby(looks):
        end = start + len(list(same))
        spans.append(Span(text[start:end], look))
        start = end
    return spans
