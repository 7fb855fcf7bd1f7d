"""Prepare a znode's data for display: detect its format, and split it into pages."""

from __future__ import annotations

import asyncio
import base64
import enum
import re
from bisect import bisect_right
from dataclasses import dataclass, replace
from itertools import islice, pairwise
from typing import Literal

from zkdash.common.invisible import UNSEEN, pieces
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
FOUND_MAX = 10_000
STYLED_MAX = 5_000
"""The maximum number of styled pieces on a page. Beyond that, invisible characters are still shown, but not styled."""
HEX_WANTED = re.compile(r"0x((?:[0-9a-f]{2}\s*)+)", re.IGNORECASE)
OFFSET_CHARS = 8
UNMARKED, MARKED, HIT, CURRENT = "", "unseen", "found", "found found--current"
QUICK_BYTES = 16 * 1024
"""Plain ASCII of less than this size is prepared at once, and all other data in a process with limits."""
UNDECODED = "Decoding it takes too much time or memory, so it's shown as stored."
NOT_DECODED_NOW = "zkdash couldn't decode it just now, so it's shown as stored. Reload the page to try again."
COPIED_BYTES = 1024 * 1024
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


def sheet(body: Lines | Dump, place: TextPosition = TextPosition()) -> TextPage:
    """Return the page that contains the position."""
    return _text_sheet(body.text, place) if isinstance(body, Lines) else _dump_sheet(body, place)


def _text_sheet(text: str, place: TextPosition) -> TextPage:
    hits, more = _hits(fold(text), fold(place.find)) if place.find else ([], False)
    starts = _page_starts(text)
    number = min(max(place.hit, 1), len(hits))
    offset = place.offset
    if hits and not (place.offset or place.line):
        offset = hits[number - 1]
    elif place.line > 1:
        offset = len(text) - len(text.split("\n", place.line - 1)[-1])
    page = bisect_right(starts, offset) - 1
    start = starts[page]
    end = starts[page + 1] if page + 1 < len(starts) else len(text)
    first = text.count("\n", 0, start) + 1
    bounds = [(hit - start, hit - start + len(place.find), HIT) for hit in hits if start - len(place.find) < hit < end]
    if hits and start <= hits[number - 1] < end:
        at = hits[number - 1] - start
        bounds = [(low, high, CURRENT if low == at else look) for low, high, look in bounds]
    lines = _lines(text[start:end], first, start == 0 or text[start - 1] == "\n", bounds)
    anchor = f"L{text.count(chr(10), 0, hits[number - 1]) + 1}" if hits else ""
    return TextPage(
        lines=lines,
        unit="line",
        first=first,
        last=first + len(lines) - 1,
        total=text.count("\n") + (not text.endswith("\n")),
        previous=starts[page - 1] if page else None,
        next=end if end < len(text) else None,
        matches=TextMatches(place.find, len(hits), more, number, anchor) if place.find else None,
    )


def fold(text: str) -> str:
    """Return the text in lower case, or unchanged if that would shift any positions."""
    lower = text.replace("\u0130", "i").lower().replace("\u03c2", "\u03c3")
    return lower if len(lower) == len(text) else text


def _hits(text: str, wanted: str) -> tuple[list[int], bool]:
    """Return the starts of at most FOUND_MAX matches without overlaps, and whether there are more."""
    hits = [match.start() for match in islice(re.finditer(re.escape(wanted), text), FOUND_MAX + 1)]
    return hits[:FOUND_MAX], len(hits) > FOUND_MAX


def _page_starts(text: str) -> list[int]:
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


def _lines(text: str, first: int, begins: bool, bounds: list[tuple[int, int, str]]) -> tuple[TextLine, ...]:
    texts = text.split("\n")
    if len(texts) > 1 and not texts[-1]:
        texts.pop()
    plain = not UNSEEN.search(text)
    left = STYLED_MAX
    lines = []
    at = hit = 0
    for number, line in enumerate(texts, first):
        end = at + len(line)
        inside = []
        while hit < len(bounds) and bounds[hit][0] < end:
            inside.append((max(bounds[hit][0], at) - at, min(bounds[hit][1], end) - at, bounds[hit][2]))
            hit += 1
        if plain and not inside:
            spans: tuple[Span, ...] = (Span(line),)
        else:
            spans = _spans(line, inside, left)
            left = max(0, left - len(spans))
        lines.append(TextLine(f"L{number}", str(number) if begins or number > first else "", spans))
        at = end + 1
    return tuple(lines)


def _spans(line: str, bounds: list[tuple[int, int, str]], left: int) -> tuple[Span, ...]:
    """Split a line at the matches and make invisible characters visible. Up to `left` pieces of these are styled."""
    cuts = [(0, 0, UNMARKED), *bounds, (len(line), len(line), UNMARKED)]
    spans: list[Span] = []
    for (_, low, _), (high, end, look) in pairwise(cuts):
        shown, covered = pieces(line[low:high], max(left - len(spans), 0))
        spans += [Span(piece.text, MARKED if piece.marked else UNMARKED) for piece in shown]
        for text, text_look in ((line[low + covered : high], UNMARKED), (line[high:end], look)):
            if text:
                spans.append(Span(text.translate(_Visible()) if UNSEEN.search(text) else text, text_look))
    return tuple(spans)


class _Visible(dict[int, str]):
    """A table for `str.translate` that makes characters visible, computed on demand."""

    def __missing__(self, code: int) -> str:
        shown = self[code] = pieces(chr(code))[0][0].text
        return shown


def _dump_sheet(dump: Dump, place: TextPosition) -> TextPage:
    data = dump.data
    match = HEX_WANTED.fullmatch(place.find.strip())
    wanted = bytes.fromhex(match[1]) if match else place.find.encode(errors="replace").lower()
    latin = (data if match else data.lower()).decode("latin-1") if place.find else ""
    hits, more = _hits(latin, wanted.decode("latin-1")) if place.find else ([], False)
    number = min(max(place.hit, 1), len(hits))
    offset = (max(place.line, 1) - 1) * ROW_BYTES or place.offset or (hits[number - 1] if hits else 0)
    start = min(offset, max(len(data) - 1, 0)) // PAGE_BYTES * PAGE_BYTES
    end = min(start + PAGE_BYTES, len(data))
    looks: dict[int, str] = {}
    for count, hit in enumerate(hits, 1):
        for row in range(hit // ROW_BYTES, (hit + len(wanted) - 1) // ROW_BYTES + 1):
            looks[row] = CURRENT if count == number else looks.get(row, HIT)
    anchor = f"L{hits[number - 1] // ROW_BYTES + 1}" if hits else ""
    lines = []
    for row, text in enumerate(dump.rows(start, end), start // ROW_BYTES):
        spans = (Span(text[OFFSET_CHARS + 2 :], looks.get(row, UNMARKED)),)
        lines.append(TextLine(f"L{row + 1}", text[:OFFSET_CHARS], spans))
    return TextPage(
        lines=tuple(lines),
        unit="byte",
        first=start + 1,
        last=end,
        total=len(data),
        previous=start - PAGE_BYTES if start else None,
        next=end if end < len(data) else None,
        matches=TextMatches(place.find, len(hits), more, number, anchor) if place.find else None,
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


async def show_async(data: bytes | None, view: str | None, place: TextPosition, charset: str = "") -> DataView:
    """Like `show`, but in a process with limits if it may take long. Data that exceeds them is shown as a
    hex dump.
    """
    if data is None or _is_quick(data):
        return show(data, view, place, charset)

    try:
        shown, content = await run_limited_async(_decoded, data, view, charset)
    except Failed as error:
        only = Representation(HEX.view, HEX.title, HEX.noun, Guess(Confidence.CERTAIN))
        shown = DataView(HEX.noun, len(data), readings=(only,), view=HEX.view)
        content = Dump(data, NOT_DECODED_NOW if isinstance(error, Unavailable) else UNDECODED)
    return await asyncio.to_thread(_at, place, shown, content)


def _is_quick(data: bytes) -> bool:
    return len(data) < QUICK_BYTES and data.isascii() and is_plain(data)


def show(data: bytes | None, view: str | None, place: TextPosition, charset: str = "") -> DataView:
    """Render the part of the data at `place` in the requested view, or in the best one if that isn't available."""
    if not data:
        return DataView("no value" if data is None else "empty value", 0)
    return _at(place, *_decoded(data, view, charset))


def _at(place: TextPosition, shown: DataView, content: Body) -> DataView:
    note = " ".join(filter(None, (shown.note, content.note)))
    if isinstance(content, Facts):
        return replace(shown, note=note, facts=content)
    return replace(shown, note=note, sheet=sheet(content, place))


def _decoded(data: bytes, view: str | None, charset: str) -> tuple[DataView, Body]:
    """Return the data in a view, still without a page of it."""
    recognised = detect(data, charset)
    chosen = _chosen(recognised, view)
    shown = DataView(
        kind=recognised.chain,
        size=len(data),
        opened=recognised.opened,
        readings=recognised.readings,
        has_charset=depends_on_charset(recognised.content.data),
        view=chosen,
        note=recognised.note,
    )
    return shown, body(recognised, chosen)


def as_text(data: bytes, view: str | None, charset: str = "") -> str:
    """Return all data as text in the given view, for copying. A hex dump is limited to the first MiB.

    This may block.
    """
    try:
        return _as_text(data, view, charset) if _is_quick(data) else run_limited(_as_text, data, view, charset)
    except Failed:
        return "\n".join(Dump(data).rows(0, COPIED_BYTES))


def _as_text(data: bytes, view: str | None, charset: str) -> str:
    recognised = detect(data, charset)
    content: Body = body(recognised, _chosen(recognised, view))
    if isinstance(content, Facts):
        return "".join(f"{row.label}: {row.value}\n" for row in content.rows)
    if isinstance(content, Dump):
        return "\n".join(content.rows(0, COPIED_BYTES))
    return content.text


def opened(data: bytes) -> bytes:
    """Return the data, decompressed (within the limits) if it's compressed. This blocks."""
    try:
        return run_limited(open_packings, data)[1]
    except Failed:
        return data


def _chosen(recognised: DetectedData, view: str | None) -> str:
    """Return the requested view, or the best one if it's unavailable. "text" matches any view with unchanged text."""
    for reading in recognised.readings:
        if reading.view == view or (view == "text" and reading.guess.verbatim):
            return reading.view
    return recognised.best.view
