"""Times, numbers, names and texts as pages show them."""

from __future__ import annotations

import math
import re
from datetime import UTC, datetime
from functools import lru_cache
from html import unescape
from unicodedata import east_asian_width

from markupsafe import Markup, escape

from zkdash.common.clock import format_duration, format_iso_time
from zkdash.common.invisible import escape_invisible, is_plain, split_name_at_invisible
from zkdash.common.words import format_size
from zkdash.web.core.query import format_datetime_local, parse_time
from zkdash.znodes import stat
from zkdash.znodes.stat import SEQUENTIAL

ISO_TIME = re.compile(r"\b(\d{4}-[01]\d-[0-3]\dT[0-2]\d:[0-5]\d:[0-5]\d(?:\.\d+)?Z)")
SHORT_TAIL_LENGTH = 14
"""The number of characters at the end of a shortened text that stay visible. Also used in static/css/short.css."""
SHORT_PATH_TAIL_LENGTH = 24
MAX_UNSHORTENED_LENGTH = 2 * SHORT_TAIL_LENGTH
NUMBER = re.compile(
    r"^-?\d+\.\d+$|(?:^-|(?<![\w.,:/=#+&;-]))"
    r"(?:\d{1,3}(?:,\d{3})+(?:\.\d+)?|\d+\.\d+(?= (?:ms|s|min|h|d|bytes|[KMGTPE]iB|%)))"
    r"(?![\w:/-]|[.,]\d)"
)
"""A number whose format depends on the locale: one with thousands separators, or with decimals and a unit.

Addresses and versions don't match.
"""
PATH_OR_HOST = re.compile(
    r"(?<![\w/.])(?:"
    r"/(?:&(?:#\d+|\w+);|[^\s<>,;“”\"()&]){28,}"
    r"|\[?[\w:](?:[\w.:-]|\](?=:)){26,}:\d+"
    r"|[\w-]+(?:\.[\w-]+){2,}"
    r")"
)
"""A path, a host with its port, or a domain name in an escaped text."""
TAG = re.compile(r"(<[^>]*>)")


def render_date_attributes(text: str, *, keep_invalid: bool = True) -> Markup:
    """Return the type and the value of a field for a time in UTC. Invalid input is kept as typed, or left out."""
    normalized = format_datetime_local(parse_time(text, key="", problems={}))
    if text and not normalized and keep_invalid:
        return Markup('type="text" value="{}"').format(text)
    return Markup('type="datetime-local" value="{}"').format(normalized)


def format_utc(ms: int) -> str:
    """Format UTC ms for people, to the second: "2026-11-03 12:00:05 UTC"."""
    return _iso_to_readable(format_iso_time(ms))


@lru_cache(1024)
def format_utc_day(ms: int) -> str:
    """Format the UTC day of UTC ms: "Dec 3"."""
    day = datetime.fromtimestamp(ms / 1000, UTC)
    return f"{day:%b} {day.day}"


def _iso_to_readable(text: str) -> str:
    return f"{text[:10]} {text[11:19]} UTC" if text.endswith("Z") else text


@lru_cache(4096)
def render_time(ms: int | None, style: str = "") -> Markup:
    """Render UTC ms as `<time>`, "–" for None.

    `style` selects how the browser formats it: "" date and time, "clock" the time (with the date unless it's
    today), "evening" the same without seconds, "date" the date, "ago" how long ago, "for" how long since, "utc"
    unchanged, "from" and "to" the two ends of a range.
    """
    if ms is None:
        return Markup("–")
    iso_time = format_iso_time(ms)  # neither the time nor the style needs escaping
    style_attribute = f' data-as="{style}"' if style else ""
    return Markup(f'<time datetime="{iso_time}"{style_attribute}>{_iso_to_readable(iso_time)}</time>')  # noqa: S704 - as said


def render_name(text: str) -> Markup:
    """Render a znode's name with its invisible characters made visible and marked."""
    if is_plain(text):
        return escape(text)
    parts = (
        f'<span class="unseen">{escape(piece.text)}</span>' if piece.marked else escape(piece.text)
        for piece in split_name_at_invisible(text)
    )
    return Markup("".join(parts))  # noqa: S704 - each part is escaped


def render_child_name(text: str) -> Markup:
    """Render a znode's name for a list. Encoded URLs are decoded.

    A long sequential name is shortened in the middle, so that its number stays visible.
    """
    if url := stat.decoded_url(text):
        return render_name(url)
    if len(text) <= MAX_UNSHORTENED_LENGTH or not SEQUENTIAL.search(text):
        return render_name(text)

    start = render_name(text[:-SHORT_TAIL_LENGTH])
    tail = render_name(text[-SHORT_TAIL_LENGTH:])
    return Markup('<span class="numbered"><span class="numbered__start">{}</span>{}</span>').format(start, tail)


def render_shortened(text: str) -> Markup:
    """Render a host or path, shortened in the middle if it doesn't fit. Copies and screen readers get the whole text.

    A path keeps more of its end than a host, because its last component matters most.
    """
    if len(text) <= MAX_UNSHORTENED_LENGTH:
        return Markup('<span class="mono">{}</span>').format(render_name(text))

    is_path = text.startswith("/")
    tail_start = _find_tail_start(text, SHORT_PATH_TAIL_LENGTH if is_path else SHORT_TAIL_LENGTH)
    # With the role and the label, screen readers read both parts as one word.
    return Markup(
        '<span class="short{modifier} mono" role="img" aria-label="{full_text}" data-whole="{full_text}">'
        '{head}<span class="short__tail">{tail}</span></span>'
    ).format(
        modifier=" short--path" if is_path else "",
        full_text=escape_invisible(text),
        head=render_name(text[:tail_start]),
        tail=render_name(text[tail_start:]),
    )


def _find_tail_start(text: str, columns: int) -> int:
    """Return the index where the last `columns` columns of the text start."""
    if text.isascii() and text.isprintable():
        return len(text) - columns

    tail_columns = 0
    for index in reversed(range(len(text))):
        tail_columns += _count_columns(escape_invisible(text[index]))
        if tail_columns > columns:
            return index + 1
    return 0


def _count_columns(text: str) -> int:
    return sum(2 if east_asian_width(char) in "WF" else 1 for char in text)  # wide or full-width


def mark_times(text: str) -> Markup:
    """Replace ISO 8601 times in a sentence by `<time>`, so that the browser can localise them."""
    pieces = ISO_TIME.split(text)  # text and times in turn
    return Markup("").join(
        _render_iso_time(piece) if index % 2 else escape(piece) for index, piece in enumerate(pieces)
    )


def _render_iso_time(text: str) -> Markup:
    try:
        return render_time(int(datetime.fromisoformat(text).timestamp() * 1000), "clock")
    except ValueError:
        return escape(text)


def mark_numbers(text: str) -> Markup:
    """Escape a text and put its numbers into `<data>`, so that the browser can localise them. Not for attributes."""
    return Markup(NUMBER.sub(_to_data_element, str(escape(text))))  # noqa: S704 - escaped


def _to_data_element(match: re.Match[str]) -> str:
    return f'<data value="{match[0].replace(",", "")}">{match[0]}</data>'


def render_number(value: float | None) -> Markup:
    """Format a number: 1,234; "–" for None. Not for attributes."""
    if value is None:
        return Markup("–")
    text = f"{value:,}"
    return Markup(text) if text.isdigit() else mark_numbers(text)  # noqa: S704 - digits


def render_sentence(text: str) -> Markup:
    """Render a sentence in which the browser localises numbers and shortens long hosts and paths.

    Not for attributes.
    """
    html = mark_numbers(text)
    if len(html) <= MAX_UNSHORTENED_LENGTH:
        return html

    pieces = TAG.split(str(html))  # text and tags in turn
    pieces[::2] = [PATH_OR_HOST.sub(_shorten_match, piece) for piece in pieces[::2]]
    return Markup("".join(pieces))  # noqa: S704 - escaped before, and what is put in is escaped


def _shorten_match(match: re.Match[str]) -> str:
    text = unescape(match[0])
    path_or_host = text.rstrip(".:")
    if len(path_or_host) <= MAX_UNSHORTENED_LENGTH:
        return match[0]
    punctuation = text.removeprefix(path_or_host)
    return f"{render_shortened(path_or_host)}{escape(punctuation)}"


def hex_id(number: int | None) -> str:
    """Format a 64-bit id (session, zxid, owner) as ZooKeeper's tools do, in unsigned hex; "–" for None."""
    return "–" if number is None else stat.hex_id(number)


BROWSERS = (("Edg", "Edge"), ("OPR/", "Opera"), ("Firefox/", "Firefox"), ("Chrome/", "Chrome"), ("Safari/", "Safari"))
SYSTEMS = (
    ("Android", "Android"),
    ("iPhone", "iOS"),
    ("iPad", "iOS"),
    ("Windows", "Windows"),
    ("Mac OS", "macOS"),
    ("Linux", "Linux"),
)


def format_user_agent(user_agent: str) -> str:
    """Format a User-Agent: "Firefox on Linux"; unchanged if it isn't a known browser, "–" for none."""
    browser_name = next((title for token, title in BROWSERS if token in user_agent), None)
    if browser_name is None:
        return user_agent or "–"
    system = next((title for token, title in SYSTEMS if token in user_agent), None)
    return f"{browser_name} on {system}" if system else browser_name


def format_percent(ratio: float | None) -> str:
    """Format a ratio, rounded down so that an outage never shows as 100 %. "–" for None.

    It has one decimal, or three near 0 % and 100 %, where they matter.
    """
    if ratio is None:
        return "–"
    is_near_an_end = not 0.01 <= ratio < 0.99
    steps_per_percent = 1000 if is_near_an_end else 10
    floored = math.floor(ratio * 100 * steps_per_percent) / steps_per_percent
    if ratio and not floored:
        return "under 0.001%"
    return f"{floored:g}%"


def format_value(value: float, unit: str = "") -> str:
    """Format a metric's value with its unit: "1,204", "3.2 ms", "18 MiB"; "–" for ZooKeeper's -1, which means no
    value yet.
    """
    if not math.isfinite(value) or (value < 0 and unit in ("B", "ms")):
        return "–"
    if unit == "B":
        return format_size(value)
    if unit == "ms":
        return f"{_format_decimal(round(value, 2))} ms" if value < 1000 else format_duration(value)
    return _format_decimal(value)


def _format_decimal(value: float) -> str:
    """Format a number with as many decimals as are useful: "1,204", "0.35"."""
    if value == int(value):
        return f"{int(value):,}"
    if abs(value) >= 100:
        return f"{value:,.0f}"
    decimals = 3 if abs(value) < 1 else 2
    return f"{value:,.{decimals}f}".rstrip("0").rstrip(".")
