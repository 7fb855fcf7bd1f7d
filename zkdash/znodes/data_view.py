"""Prepare a znode's data for display: detect its format, and split it into pages."""

from __future__ import annotations

import asyncio
import base64
import enum
import re
from bisect import bisect_right
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, replace
from itertools import islice
from typing import Literal, NamedTuple

from cachetools import LRUCache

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
from zkdash.znodes.formats.registry import FORMATS, HEX, STORED, detect, render_body, unpack_layers
from zkdash.znodes.formats.text import CHARSETS, NOT_UTF8, TEXT, depends_on_charset, is_plain, may_be_in_other_charset
from zkdash.znodes.patterns import spell_with_escapes

PAGE_CHARS = 256 * 1024
PAGE_LINES = 2_000
PAGE_BYTES = PAGE_LINES * ROW_BYTES
MAX_HITS = 10_000
MAX_STYLED_PIECES = 5_000
"""The maximum number of styled pieces on a page. Beyond that, invisible characters are still shown, but not styled."""
HEX_SEARCH = re.compile(r"0x((?:[0-9a-f]{2}\s*)+)", re.IGNORECASE)
AFTER_JSON_KEY = re.compile(r'(?<=":)(?=\S)')
OFFSET_CHARS = 8
NO_STYLE = ""
INVISIBLE_STYLE = "unseen"
MATCH_STYLE = "found"
CURRENT_MATCH_STYLE = "found found--current"
MAX_QUICK_BYTES = 16 * 1024
"""Plain ASCII of less than this size is prepared at once, and all other data in a process with limits."""
TOO_COSTLY_NOTE = "Decoding takes too much time or memory, so the raw data is shown."
UNAVAILABLE_NOTE = "Decoding failed, so the raw data is shown. Reload the page to try again."
MAX_COPIED_BYTES = 1024 * 1024
MAX_CACHED_CHARS = 16 * 1024 * 1024
View = enum.StrEnum("View", {view.upper(): view for view in (*(format.view for format in FORMATS), STORED)})  # type: ignore[misc] # made from the registry
View.__doc__ = "How data is read, as the URL spells it."

Charset = enum.StrEnum("Charset", {value.upper(): value for value in ("auto", *CHARSETS)})  # type: ignore[misc] # as above
Charset.__doc__ = "How text is decoded, as the URL spells it."


def encode_for_json(data: bytes | None) -> tuple[str | None, Literal["utf-8", "base64"] | None]:
    """Return the data and its encoding for the API: UTF-8 as text, otherwise base64; (None, None) without data."""
    if data is None:
        return None, None
    try:
        return data.decode(), "utf-8"
    except UnicodeDecodeError:
        return base64.b64encode(data).decode(), "base64"


class Span(NamedTuple):
    """A part of a line and its style, one of the four constants above or a colour of `syntax.py`."""

    text: str
    style: str = NO_STYLE


class TextLine(NamedTuple):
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
        return self.total if self.current == 1 else self.current - 1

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
    def is_only_page(self) -> bool:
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


class _Hits:
    """The matches of a search in a text, without overlaps, and which of them is selected."""

    def __init__(self, text: str, expression: str, position: TextPosition) -> None:
        matches = islice(re.finditer(expression, text), MAX_HITS + 1) if position.find else ()
        spans = [match.span() for match in matches]

        self.spans = spans[:MAX_HITS]
        self.starts = [start for start, _end in self.spans]
        self._has_more = len(spans) > MAX_HITS
        self._typed_text = position.find
        self._current_number = min(max(position.hit, 1), len(self.starts))
        self.current_start = self.starts[self._current_number - 1] if self.starts else None

    def summarise(self, line_number_at: Callable[[int], int]) -> TextMatches | None:
        """Return what a page says about the search; None if nothing was searched for."""
        if not self._typed_text:
            return None
        return TextMatches(
            text=self._typed_text,
            total=len(self.starts),
            more=self._has_more,
            current=self._current_number,
            anchor="" if self.current_start is None else f"L{line_number_at(self.current_start)}",
        )


def find_page(body: Lines | Dump, position: TextPosition = TextPosition()) -> TextPage:
    """Return the page that contains the position."""
    if isinstance(body, Lines):
        return _find_text_page(body.text, position)
    return _find_dump_page(body, position)


def _find_text_page(text: str, position: TextPosition) -> TextPage:
    def line_number_at(offset: int) -> int:
        return text.count("\n", 0, offset) + 1

    folded_text = fold_case(text) if position.find else ""
    spaced = AFTER_JSON_KEY.sub(" ", position.find)  # formatted JSON has this space, and it's optional in a match
    hits = _Hits(folded_text, fold_case(spell_with_escapes(spaced)), position)  # as a search finds it

    page_starts = _find_page_starts(text)
    page_index = bisect_right(page_starts, _choose_text_offset(text, position, hits)) - 1
    start = page_starts[page_index]
    end = page_starts[page_index + 1] if page_index + 1 < len(page_starts) else len(text)

    first_line = line_number_at(start)
    highlights = _find_highlights(hits, page_start=start, page_end=end)
    begins_a_line = start == 0 or text[start - 1] == "\n"
    lines = _to_lines(text[start:end], highlights, first_line=first_line, begins_a_line=begins_a_line)
    return TextPage(
        lines=lines,
        unit="line",
        first=first_line,
        last=first_line + len(lines) - 1,
        total=text.removesuffix("\n").count("\n") + 1,
        previous=page_starts[page_index - 1] if page_index else None,
        next=end if end < len(text) else None,
        matches=hits.summarise(line_number_at),
    )


def _choose_text_offset(text: str, position: TextPosition, hits: _Hits) -> int:
    """Return the offset of a character that must be on the page."""
    if position.line > 1:
        text_from_line = text.split("\n", position.line - 1)[-1]
        return len(text) - len(text_from_line)
    is_place_requested = position.offset or position.line
    if hits.current_start is not None and not is_place_requested:
        return hits.current_start
    return position.offset


def _find_highlights(hits: _Hits, *, page_start: int, page_end: int) -> list[_Highlight]:
    highlights = []
    for hit_start, hit_end in hits.spans:
        if hit_end > page_start and hit_start < page_end:
            is_current = hit_start == hits.current_start and hit_start >= page_start
            style = CURRENT_MATCH_STYLE if is_current else MATCH_STYLE
            highlights.append(_Highlight(hit_start - page_start, hit_end - page_start, style))
    return highlights


def fold_case(text: str) -> str:
    """Return the text in lower case, or unchanged if that would shift any positions."""
    # A dotted capital I would become two characters, and sigma has a second form at the end of a word.
    lower = text.replace("\u0130", "i").lower().replace("\u03c2", "\u03c3")
    return lower if len(lower) == len(text) else text


def _find_page_starts(text: str) -> list[int]:
    starts = [0]
    while (end := _find_page_end(text, starts[-1])) < len(text):
        starts.append(end)
    return starts


def _find_page_end(text: str, start: int) -> int:
    """Return where a page ends: after PAGE_LINES lines or PAGE_CHARS characters, at the end of a line if possible."""
    longest_page = text[start : start + PAGE_CHARS]
    lines = longest_page.split("\n", PAGE_LINES)
    if len(lines) > PAGE_LINES:
        surplus = lines[-1]
        return start + len(longest_page) - len(surplus)
    if start + PAGE_CHARS >= len(text):
        return len(text)

    last_line_start = longest_page.rfind("\n") + 1
    return start + (last_line_start if last_line_start > PAGE_CHARS // 2 else PAGE_CHARS)


def _to_lines(text: str, highlights: list[_Highlight], *, first_line: int, begins_a_line: bool) -> tuple[TextLine, ...]:
    line_texts = text.split("\n")
    if len(line_texts) > 1 and not line_texts[-1]:
        line_texts.pop()

    has_invisible = bool(INVISIBLE_CHARACTERS.search(text))
    style_budget = MAX_STYLED_PIECES
    remaining_highlights = deque(highlights)
    lines = []
    start = 0
    for number, line in enumerate(line_texts, first_line):
        end = start + len(line)
        line_highlights = []
        while remaining_highlights and remaining_highlights[0].start < end:
            highlight = remaining_highlights.popleft()
            line_highlights.append(
                _Highlight(max(highlight.start, start) - start, min(highlight.end, end) - start, highlight.style)
            )

        if has_invisible or line_highlights:
            spans = _to_spans(line, line_highlights, style_budget)
            style_budget = max(0, style_budget - len(spans))
        else:
            spans = (Span(line),)

        is_continued = number == first_line and not begins_a_line
        lines.append(TextLine(anchor=f"L{number}", label="" if is_continued else str(number), spans=spans))
        start = end + 1
    return tuple(lines)


def _to_spans(line: str, highlights: list[_Highlight], style_budget: int) -> tuple[Span, ...]:
    """Split a line at the matches and make invisible characters visible. Up to `style_budget` of these are styled."""
    end_of_line = _Highlight(len(line), len(line), NO_STYLE)
    spans: list[Span] = []
    offset = 0
    for highlight in (*highlights, end_of_line):
        styled_pieces, styled_chars = split_at_invisible(
            line[offset : highlight.start], max(style_budget - len(spans), 0)
        )
        spans += [Span(piece.text, INVISIBLE_STYLE if piece.marked else NO_STYLE) for piece in styled_pieces]

        if unstyled := line[offset + styled_chars : highlight.start]:
            spans.append(Span(_reveal_invisible_characters(unstyled)))
        if match := line[highlight.start : highlight.end]:
            spans.append(Span(_reveal_invisible_characters(match), highlight.style))
        offset = highlight.end
    return tuple(spans)


def _reveal_invisible_characters(text: str) -> str:
    return text.translate(_VisibleCharacterTable()) if INVISIBLE_CHARACTERS.search(text) else text


class _VisibleCharacterTable(dict[int, str]):
    """A table for `str.translate` that makes characters visible, computed on demand."""

    def __missing__(self, code: int) -> str:
        pieces, _ = split_at_invisible(chr(code))
        self[code] = pieces[0].text
        return self[code]


def _find_dump_page(dump: Dump, position: TextPosition) -> TextPage:
    size = len(dump.data)
    searched_text, needle = _prepare_byte_search(dump.data, position.find)
    hits = _Hits(searched_text, re.escape(needle), position)

    if position.line > 1:
        offset = (position.line - 1) * ROW_BYTES
    elif hits.current_start is not None and not position.offset:
        offset = hits.current_start
    else:
        offset = position.offset
    start = min(offset, max(size - 1, 0)) // PAGE_BYTES * PAGE_BYTES
    end = min(start + PAGE_BYTES, size)

    style_by_row = _find_row_styles(hits, hit_length=len(needle))
    lines = []
    for row, text in enumerate(dump.format_rows(start, end), start // ROW_BYTES):
        span = Span(text[OFFSET_CHARS:].removeprefix("  "), style_by_row.get(row, NO_STYLE))
        lines.append(TextLine(anchor=f"L{row + 1}", label=text[:OFFSET_CHARS], spans=(span,)))

    return TextPage(
        lines=tuple(lines),
        unit="byte",
        first=start + 1,
        last=end,
        total=size,
        previous=start - PAGE_BYTES if start else None,
        next=end if end < size else None,
        matches=hits.summarise(line_number_at=lambda offset: offset // ROW_BYTES + 1),
    )


def _prepare_byte_search(data: bytes, typed_text: str) -> tuple[str, str]:
    """Return the data and what to find in it, both with one character for each byte.

    "0x0a1b" finds exactly these bytes. Any other text is found regardless of case.
    """
    if not typed_text:
        return "", ""
    if hex_digits := HEX_SEARCH.fullmatch(typed_text.strip()):
        return data.decode("latin-1"), bytes.fromhex(hex_digits[1]).decode("latin-1")
    return data.lower().decode("latin-1"), typed_text.encode(errors="replace").lower().decode("latin-1")


def _find_row_styles(hits: _Hits, hit_length: int) -> dict[int, str]:
    """Return the style of each row of a hex dump that contains a part of a match."""
    style_by_row = {}
    for hit_start in hits.starts:
        last_row = (hit_start + hit_length - 1) // ROW_BYTES
        for row in range(hit_start // ROW_BYTES, last_row + 1):
            if hit_start == hits.current_start:
                style_by_row[row] = CURRENT_MATCH_STYLE
            else:
                style_by_row.setdefault(row, MATCH_STYLE)
    return style_by_row


@dataclass(frozen=True, slots=True)
class DataView:
    """Data as shown on a page.

    `kind` describes its format, `layers` are its layers of compression, and `representations` its
    available views. The body is `facts` or `page`, both None without data.
    """

    kind: str
    size: int
    layers: tuple[UnpackedLayer, ...] = ()
    readings: tuple[Representation, ...] = ()
    has_charset: bool = False
    needs_charset: bool = False
    """Whether it's shown as text, or could be text, but isn't UTF-8."""
    view: str = ""
    note: str = ""
    facts: Facts | None = None
    page: TextPage | None = None

    @property
    def charsets(self) -> tuple[tuple[str, str], ...]:
        """The charsets that can be chosen, with descriptions; empty if the text is the same in all of them."""
        if not self.has_charset:
            return ()
        choices = [(name, description) for name, (_codec, description) in CHARSETS.items()]
        return (("auto", "Automatic"), *choices)

    @property
    def lacks_match(self) -> bool:
        """Whether a text was searched for, and isn't in this view."""
        return self.page is not None and self.page.matches is not None and not self.page.matches.total


async def build_data_view_async(
    data: bytes | None, view: str | None, position: TextPosition, charset: str = ""
) -> DataView:
    """Like `build_data_view`, but in a process with limits if it may take long. Data that exceeds them is shown as a
    hex dump.
    """
    if data is None or _is_quick_to_decode(data):
        return build_data_view(data, view, position, charset)

    try:
        data_view, content = await _decode_view_once(data, view, charset)
    except Failed as error:
        hex_only = Representation(view=HEX.view, title=HEX.title, noun=HEX.noun, guess=Guess(Confidence.CERTAIN))
        data_view = DataView(kind=HEX.noun, size=len(data), readings=(hex_only,), view=HEX.view)
        content = Dump(data, UNAVAILABLE_NOTE if isinstance(error, Unavailable) else TOO_COSTLY_NOTE)
    return await asyncio.to_thread(_add_body, position, data_view, content)


async def build_view_with_match(data: bytes | None, position: TextPosition, charset: str = "") -> DataView:
    """Return the best view, or the stored text if only that has a match. A search looks at the stored text."""
    best = await build_data_view_async(data, None, position, charset)
    if not best.lacks_match:
        return best
    as_text = await build_data_view_async(data, TEXT.view, position, charset)
    return best if as_text.lacks_match else as_text


_DECODED_TEXTS = LRUCache[tuple[bytes, str | None, str], tuple[DataView, Lines]](
    MAX_CACHED_CHARS, getsizeof=lambda decoded: decoded[0].size + len(decoded[1].text)
)
"""Texts of several pages, by data, view and charset. Whoever has the data may see its text."""


async def _decode_view_once(data: bytes, view: str | None, charset: str) -> tuple[DataView, Body]:
    """Decode data in a process with limits, unless that was done for another of its pages. Raises Failed."""
    if decoded := _DECODED_TEXTS.get((data, view, charset)):
        return decoded

    data_view, content = await run_limited_async(_decode_view, data, view, charset)
    if isinstance(content, Lines) and PAGE_BYTES < len(content.text) <= MAX_CACHED_CHARS - len(data):
        _DECODED_TEXTS[data, view, charset] = _DECODED_TEXTS[data, data_view.view, charset] = data_view, content
    return data_view, content


def _is_quick_to_decode(data: bytes) -> bool:
    return len(data) < MAX_QUICK_BYTES and data.isascii() and is_plain(data)


def build_data_view(data: bytes | None, view: str | None, position: TextPosition, charset: str = "") -> DataView:
    """Render the part of the data at `position` in the requested view, or in the best one if that isn't available."""
    if data is None:
        return DataView(kind="no value", size=0)
    if not data:
        return DataView(kind="empty value", size=0)

    data_view, content = _decode_view(data, view, charset)
    return _add_body(position, data_view, content)


def _add_body(position: TextPosition, data_view: DataView, content: Body) -> DataView:
    note = " ".join(filter(None, (data_view.note, content.note)))
    if isinstance(content, Facts):
        return replace(data_view, note=note, facts=content)
    return replace(data_view, note=note, page=find_page(content, position))


def _decode_view(data: bytes, view: str | None, charset: str) -> tuple[DataView, Body]:
    """Return the data in a view, still without a page of it."""
    detected = detect(data, charset)
    content = detected.content
    chosen_view = _choose_view(detected, view)
    data_view = DataView(
        kind=detected.description,
        size=len(data),
        layers=detected.layers,
        readings=detected.readings,
        has_charset=depends_on_charset(content.data),
        needs_charset=may_be_in_other_charset(content) or (content.charset == NOT_UTF8 and chosen_view == TEXT.view),
        view=chosen_view,
        note=detected.note,
    )
    return data_view, render_body(detected, chosen_view)


def to_text(data: bytes, view: str | None, charset: str = "") -> str:
    """Return all data as text in the given view, for copying. A hex dump is limited to the first MiB.

    This may block.
    """
    try:
        return (
            _decode_to_text(data, view, charset)
            if _is_quick_to_decode(data)
            else run_limited(_decode_to_text, data, view, charset)
        )
    except Failed:
        return _dump_to_text(Dump(data))


def _dump_to_text(dump: Dump) -> str:
    rows = list(dump.format_rows(0, MAX_COPIED_BYTES))
    if len(dump.data) > MAX_COPIED_BYTES:
        rows.append(f"… (the first {MAX_COPIED_BYTES:,} of {len(dump.data):,} bytes)")
    return "\n".join(rows)


def _decode_to_text(data: bytes, view: str | None, charset: str) -> str:
    detected = detect(data, charset)
    content: Body = render_body(detected, _choose_view(detected, view))
    if isinstance(content, Facts):
        return "".join(f"{row.label}: {row.value}\n" for row in content.rows)
    if isinstance(content, Dump):
        return _dump_to_text(content)
    return content.text


def decompress(data: bytes) -> bytes:
    """Return the data, decompressed (within the limits) if it's compressed. This blocks."""
    try:
        _, content, _ = run_limited(unpack_layers, data)
    except Failed:
        return data
    return content


def _choose_view(detected: DetectedData, view: str | None) -> str:
    """Return the requested view, or the best one if it's unavailable. "text" matches any view with unchanged text."""
    for representation in detected.readings:
        if representation.view == view or (view == "text" and representation.guess.verbatim):
            return representation.view
    return detected.best.view
