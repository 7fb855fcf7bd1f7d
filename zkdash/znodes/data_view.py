"""Prepare a znode's data for display: detect its format, and split it into pages."""

from __future__ import annotations

import asyncio
import base64
import enum
import re
from bisect import bisect_right
from collections import deque
from dataclasses import dataclass, replace
from itertools import islice
from typing import Literal, NamedTuple

from zkdash.common.invisible import INVISIBLE_CHARACTERS, split_at_invisible
from zkdash.common.worker import Failed, Unavailable, run_limited, run_limited_async
from zkdash.znodes.formats import (
    ROW_BYTES,
    Body,
    Confidence,
    DetectedData,
    Dump,
    Facts,
    Guess,
    Lines,
    Representation,
    UnpackedLayer,
)
from zkdash.znodes.formats.registry import FORMATS, HEX, STORED, body, detect, open_packings
from zkdash.znodes.formats.text import CHARSETS, depends_on_charset, is_plain

PAGE_CHARS = 256 * 1024
PAGE_LINES = 2_000
PAGE_BYTES = PAGE_LINES * ROW_BYTES
MAX_HITS = 10_000
MAX_STYLED_PIECES = 5_000
"""The maximum number of styled pieces on a page. Beyond that, invisible characters are still shown, but not styled."""
HEX_SEARCH = re.compile(r"0x((?:[0-9a-f]{2}\s*)+)", re.IGNORECASE)
OFFSET_CHARS = 8
UNMARKED, MARKED, HIT, CURRENT = "", "unseen", "found", "found found--current"
QUICK_BYTES = 16 * 1024
"""Plain ASCII of less than this size is prepared at once, and all other data in a process with limits."""
UNDECODED = "Decoding it takes too much time or memory, so it's shown as stored."
NOT_DECODED_NOW = "zkdash couldn't decode it just now, so it's shown as stored. Reload the page to try again."
MAX_COPIED_BYTES = 1024 * 1024
View = enum.StrEnum("View", {view.upper(): view for view in (*(format.view for format in FORMATS), STORED)})  # type: ignore[misc] # made from the registry
View.__doc__ = "How data is read, as the URL spells it."

Charset = enum.StrEnum("Charset", {value.upper(): value for value in ("auto", *CHARSETS)})  # type: ignore[misc] # as above
Charset.__doc__ = "How text is decoded, as the URL spells it."


def for_json(data: bytes | None) -> tuple[str | None, Literal["utf-8", "base64"] | None]:
    """Return the data and its encoding for the API: UTF-8 as text, otherwise base64; (None, None) without data."""
    if data is None:
        return None, None
    try:
        return data.decode(), "utf-8"
    except UnicodeDecodeError:
        return base64.b64encode(data).decode(), "base64"


@dataclass(frozen=True, slots=True)
class Span:
    """A part of a line and its style, one of the four constants above or a colour of `syntax.py`."""

    text: str
    look: str = UNMARKED


@dataclass(frozen=True, slots=True)
class TextLine:
    """A line with its anchor, its label ("" if it continues from the previous page) and its text."""

    anchor: str
    label: str
    spans: tuple[Span, ...]


@dataclass(frozen=True, slots=True)
class TextMatches:
    """The result of a text search: the number of matches, whether there are `more` than that, and the current match,
    counted from 1.
    """

    text: str
    total: int
    more: bool
    current: int
    anchor: str

    @property
    def previous(self) -> int:
        """The number of the previous match, wrapping around."""
        return self.current - 1 or self.total

    @property
    def next(self) -> int:
        """The number of the next match, wrapping around."""
        return self.current % self.total + 1


@dataclass(frozen=True, slots=True)
class TextPage:
    """A page of lines. Offsets of pages are in characters or bytes; lines and matches are counted from 1."""

    lines: tuple[TextLine, ...]
    unit: str
    first: int
    last: int
    total: int
    previous: int | None
    next: int | None
    matches: TextMatches | None = None

    @property
    def whole(self) -> bool:
        """Whether all of the data fits on this page."""
        return self.previous is None and self.next is None


@dataclass(frozen=True, slots=True)
class TextPosition:
    """The part of a text to show: match number `hit` of `find`, else the line, else the page at `offset`."""

    offset: int = 0
    line: int = 0
    find: str = ""
    hit: int = 0


class _Highlight(NamedTuple):
    """The position of a match in a page or a line, in characters, and its style."""

    start: int
    end: int
    style: str


def sheet(body: Lines | Dump, position: TextPosition = TextPosition()) -> TextPage:
    """Return the page that contains the position."""
    return _find_text_page(body.text, position) if isinstance(body, Lines) else _find_dump_page(body, position)


def _find_text_page(text: str, position: TextPosition) -> TextPage:
    hits, has_more_hits = _find_hits(fold(text), fold(position.find)) if position.find else ([], False)
    hit_number = min(max(position.hit, 1), len(hits))
    current_hit = hits[hit_number - 1] if hits else None

    offset = position.offset
    if current_hit is not None and not (position.offset or position.line):
        offset = current_hit
    elif position.line > 1:
        from_line_on = text.split("\n", position.line - 1)[-1]
        offset = len(text) - len(from_line_on)

    page_starts = _find_page_starts(text)
    page_index = bisect_right(page_starts, offset) - 1
    start = page_starts[page_index]
    end = page_starts[page_index + 1] if page_index + 1 < len(page_starts) else len(text)

    highlights = []
    for hit in hits:
        hit_end = hit + len(position.find)
        if hit_end > start and hit < end:
            style = CURRENT if hit == current_hit and hit >= start else HIT
            highlights.append(_Highlight(hit - start, hit_end - start, style))

    first_line = text.count("\n", 0, start) + 1
    begins_a_line = start == 0 or text[start - 1] == "\n"
    lines = _to_lines(text[start:end], highlights, first_line=first_line, begins_a_line=begins_a_line)
    hit_line = None if current_hit is None else text.count("\n", 0, current_hit) + 1
    anchor = "" if hit_line is None else f"L{hit_line}"
    return TextPage(
        lines=lines,
        unit="line",
        first=first_line,
        last=first_line + len(lines) - 1,
        total=text.count("\n") + (not text.endswith("\n")),
        previous=page_starts[page_index - 1] if page_index else None,
        next=end if end < len(text) else None,
        matches=TextMatches(position.find, len(hits), has_more_hits, hit_number, anchor) if position.find else None,
    )


def fold(text: str) -> str:
    """Return the text in lower case, or unchanged if that would shift any positions."""
    lower = text.replace("\u0130", "i").lower().replace("\u03c2", "\u03c3")
    return lower if len(lower) == len(text) else text


def _find_hits(text: str, needle: str) -> tuple[list[int], bool]:
    """Return the starts of at most MAX_HITS matches without overlaps, and whether there are more."""
    hits = [match.start() for match in islice(re.finditer(re.escape(needle), text), MAX_HITS + 1)]
    return hits[:MAX_HITS], len(hits) > MAX_HITS


def _find_page_starts(text: str) -> list[int]:
    starts = [0]
    at = 0
    while at < len(text):
        piece = text[at : at + PAGE_CHARS]
        parts = piece.split("\n", PAGE_LINES)
        if len(parts) > PAGE_LINES:
            at += len(piece) - len(parts[-1])
        elif at + PAGE_CHARS >= len(text):
            break
        else:
            cut = piece.rfind("\n") + 1
            at += cut if cut > PAGE_CHARS // 2 else PAGE_CHARS
        if at < len(text):
            starts.append(at)
    return starts


def _to_lines(text: str, highlights: list[_Highlight], *, first_line: int, begins_a_line: bool) -> tuple[TextLine, ...]:
    texts = text.split("\n")
    if len(texts) > 1 and not texts[-1]:
        texts.pop()

    has_invisible = bool(INVISIBLE_CHARACTERS.search(text))
    style_budget = MAX_STYLED_PIECES
    pending = deque(highlights)
    lines = []
    start = 0
    for number, line in enumerate(texts, first_line):
        end = start + len(line)
        in_line = []
        while pending and pending[0].start < end:
            highlight = pending.popleft()
            in_line.append(
                _Highlight(max(highlight.start, start) - start, min(highlight.end, end) - start, highlight.style)
            )

        if has_invisible or in_line:
            spans = _to_spans(line, in_line, style_budget)
            style_budget = max(0, style_budget - len(spans))
        else:
            spans = (Span(line),)

        is_continued = number == first_line and not begins_a_line
        lines.append(TextLine(anchor=f"L{number}", label="" if is_continued else str(number), spans=spans))
        start = end + 1
    return tuple(lines)


def _to_spans(line: str, highlights: list[_Highlight], style_budget: int) -> tuple[Span, ...]:
    """Split a line at the matches and make invisible characters visible. Up to `style_budget` of these are styled."""
    end_of_line = _Highlight(len(line), len(line), UNMARKED)
    spans: list[Span] = []
    offset = 0
    for highlight in (*highlights, end_of_line):
        styled_pieces, styled_chars = split_at_invisible(
            line[offset : highlight.start], max(style_budget - len(spans), 0)
        )
        spans += [Span(piece.text, MARKED if piece.marked else UNMARKED) for piece in styled_pieces]

        if unstyled := line[offset + styled_chars : highlight.start]:
            spans.append(Span(_make_visible(unstyled)))
        if match := line[highlight.start : highlight.end]:
            spans.append(Span(_make_visible(match), highlight.style))
        offset = highlight.end
    return tuple(spans)


def _make_visible(text: str) -> str:
    return text.translate(_Visible()) if INVISIBLE_CHARACTERS.search(text) else text


class _Visible(dict[int, str]):
    """A table for `str.translate` that makes characters visible, computed on demand."""

    def __missing__(self, code: int) -> str:
        shown = self[code] = split_at_invisible(chr(code))[0][0].text
        return shown


def _find_dump_page(dump: Dump, position: TextPosition) -> TextPage:
    data = dump.data
    match = HEX_SEARCH.fullmatch(position.find.strip())
    needle = bytes.fromhex(match[1]) if match else position.find.encode(errors="replace").lower()
    latin = (data if match else data.lower()).decode("latin-1") if position.find else ""
    hits, more = _find_hits(latin, needle.decode("latin-1")) if position.find else ([], False)
    number = min(max(position.hit, 1), len(hits))

    if position.line > 1:
        offset = (position.line - 1) * ROW_BYTES
    elif hits and not position.offset:
        offset = hits[number - 1]
    else:
        offset = position.offset
    start = min(offset, max(len(data) - 1, 0)) // PAGE_BYTES * PAGE_BYTES
    end = min(start + PAGE_BYTES, len(data))

    style_by_row: dict[int, str] = {}
    for count, hit in enumerate(hits, 1):
        for row in range(hit // ROW_BYTES, (hit + len(needle) - 1) // ROW_BYTES + 1):
            style_by_row[row] = CURRENT if count == number else style_by_row.get(row, HIT)

    anchor = f"L{hits[number - 1] // ROW_BYTES + 1}" if hits else ""
    lines = []
    for row, text in enumerate(dump.rows(start, end), start // ROW_BYTES):
        spans = (Span(text[OFFSET_CHARS + 2 :], style_by_row.get(row, UNMARKED)),)
        lines.append(TextLine(f"L{row + 1}", text[:OFFSET_CHARS], spans))
    return TextPage(
        lines=tuple(lines),
        unit="byte",
        first=start + 1,
        last=end,
        total=len(data),
        previous=start - PAGE_BYTES if start else None,
        next=end if end < len(data) else None,
        matches=TextMatches(position.find, len(hits), more, number, anchor) if position.find else None,
    )


@dataclass(frozen=True, slots=True)
class DataView:
    """Data as shown on a page. `kind` describes its format, `opened` are its layers of compression, and `readings` its
    available views. The body is `facts` or `sheet`, both None without data.
    """

    kind: str
    size: int
    opened: tuple[UnpackedLayer, ...] = ()
    readings: tuple[Representation, ...] = ()
    has_charset: bool = False
    view: str = ""
    note: str = ""
    facts: Facts | None = None
    sheet: TextPage | None = None

    @property
    def charsets(self) -> tuple[tuple[str, str], ...]:
        """The charsets that can be chosen, with descriptions; empty if the text is the same in all of them."""
        if not self.has_charset:
            return ()
        return (("auto", "Automatic"), *((value, words) for value, (_, words) in CHARSETS.items()))


async def show_async(data: bytes | None, view: str | None, position: TextPosition, charset: str = "") -> DataView:
    """Like `show`, but in a process with limits if it may take long. Data that exceeds them is shown as a
    hex dump.
    """
    if data is None or _is_quick(data):
        return show(data, view, position, charset)

    try:
        shown, content = await run_limited_async(_decoded, data, view, charset)
    except Failed as error:
        only = Representation(HEX.view, HEX.title, HEX.noun, Guess(Confidence.CERTAIN))
        shown = DataView(HEX.noun, len(data), readings=(only,), view=HEX.view)
        content = Dump(data, NOT_DECODED_NOW if isinstance(error, Unavailable) else UNDECODED)
    return await asyncio.to_thread(_add_body, position, shown, content)


def _is_quick(data: bytes) -> bool:
    return len(data) < QUICK_BYTES and data.isascii() and is_plain(data)


def show(data: bytes | None, view: str | None, position: TextPosition, charset: str = "") -> DataView:
    """Render the part of the data at `position` in the requested view, or in the best one if that isn't available."""
    if not data:
        return DataView("no value" if data is None else "empty value", 0)
    return _add_body(position, *_decoded(data, view, charset))


def _add_body(position: TextPosition, shown: DataView, content: Body) -> DataView:
    note = " ".join(filter(None, (shown.note, content.note)))
    if isinstance(content, Facts):
        return replace(shown, note=note, facts=content)
    return replace(shown, note=note, sheet=sheet(content, position))


def _decoded(data: bytes, view: str | None, charset: str) -> tuple[DataView, Body]:
    """Return the data in a view, still without a page of it."""
    detected = detect(data, charset)
    chosen = _choose_view(detected, view)
    shown = DataView(
        kind=detected.chain,
        size=len(data),
        opened=detected.opened,
        readings=detected.readings,
        has_charset=depends_on_charset(detected.content.data),
        view=chosen,
        note=detected.note,
    )
    return shown, body(detected, chosen)


def as_text(data: bytes, view: str | None, charset: str = "") -> str:
    """Return all data as text in the given view, for copying. A hex dump is limited to the first MiB.

    This may block.
    """
    try:
        return _as_text(data, view, charset) if _is_quick(data) else run_limited(_as_text, data, view, charset)
    except Failed:
        return "\n".join(Dump(data).rows(0, MAX_COPIED_BYTES))


def _as_text(data: bytes, view: str | None, charset: str) -> str:
    detected = detect(data, charset)
    content: Body = body(detected, _choose_view(detected, view))
    if isinstance(content, Facts):
        return "".join(f"{row.label}: {row.value}\n" for row in content.rows)
    if isinstance(content, Dump):
        return "\n".join(content.rows(0, MAX_COPIED_BYTES))
    return content.text


def opened(data: bytes) -> bytes:
    """Return the data, decompressed (within the limits) if it's compressed. This blocks."""
    try:
        return run_limited(open_packings, data)[1]
    except Failed:
        return data


def _choose_view(detected: DetectedData, view: str | None) -> str:
    """Return the requested view, or the best one if it's unavailable. "text" matches any view with unchanged text."""
    for reading in detected.readings:
        if reading.view == view or (view == "text" and reading.guess.verbatim):
            return reading.view
    return detected.best.view
