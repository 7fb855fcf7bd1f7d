"""Text in any charset."""

from __future__ import annotations

import codecs
import logging
import re

from charset_normalizer import CharsetMatch, from_bytes

from zkdash.common.files import read_toml
from zkdash.znodes.formats import LIMITS, Body, Confidence, Content, Format, Guess, Lines

CONTROLS_ALLOWED = 0.1
"""The maximum share of control characters in text."""
CONTROLS = bytes(code for code in (*range(32), 127) if code not in b"\t\n\r\f")
MARKS = (
    (codecs.BOM_UTF8, "utf-8-sig", "UTF-8 with a byte order mark"),
    (codecs.BOM_UTF32_LE, "utf-32", "UTF-32, little-endian"),
    (codecs.BOM_UTF32_BE, "utf-32", "UTF-32, big-endian"),
    (codecs.BOM_UTF16_LE, "utf-16", "UTF-16, little-endian"),
    (codecs.BOM_UTF16_BE, "utf-16", "UTF-16, big-endian"),
)
WESTERN, CENTRAL, CYRILLIC = ("cp1252", "latin_1"), ("cp1250", "iso8859_2"), ("cp1251", "koi8_r")
OTHERS = ("cp1253", "cp1254", "cp1255", "cp1256", "cp932", "euc_jp", "gb18030", "big5", "euc_kr")
GUESSES = (*WESTERN, *CENTRAL, *CYRILLIC, *OTHERS)
"""The charsets that may be guessed, in order of preference. Others are rare, but would match most short texts."""
BREAKS = re.compile(r"\n(?=[^\s#])")
MIN_GUESS_BYTES = 16
CHAOS_SLACK, COHERENCE_SLACK = 0.02, 0.15
CHAOS_LIKELY = 0.05
logging.getLogger("charset_normalizer").setLevel(logging.WARNING)


CHARSETS: dict[str, tuple[str, str]] = read_toml(__file__, "charsets.toml")
"""The charsets that users can choose: Python's codec and a description."""


def depends_on_charset(data: bytes) -> bool:
    """Return whether the text may depend on the charset."""
    return not data.isascii() or 0 in data


def decode(data: bytes, charset: str = "") -> Content:
    """Decode the data if possible, with one of CHARSETS if it's given.

    The confidence is LIKELY or higher only if it should be shown as text.
    """
    if charset and depends_on_charset(data):
        codec, name = CHARSETS[charset]
        return Content(data, data.decode(codec, errors="replace"), name, Confidence.LIKELY)
    marked = (_read_as(data, codec, name) for mark, codec, name in MARKS if data.startswith(mark) and data != mark)
    if content := next(filter(None, marked), None):
        return content
    try:
        text = data.decode()
    except UnicodeDecodeError:
        escaped = data.decode(errors="surrogateescape")
        return _decode_utf16_without_bom(data) or _guess_charset(data) or Content(data, escaped, "not valid UTF-8")
    confidence = _rate_as_text(data)
    unmarked = _decode_utf16_without_bom(data) if confidence is Confidence.POSSIBLE else None
    return unmarked or Content(data, text, "UTF-8", confidence)


def is_plain(data: bytes) -> bool:
    """Return whether the data is UTF-8 without control characters."""
    try:
        data.decode()
    except UnicodeDecodeError:
        return False
    return _rate_as_text(data) is Confidence.CERTAIN


def sample(text: str, chars: int) -> str:
    """Return the beginning of the text, cut before an unindented line, so that everything before it is complete."""
    if len(text) <= chars:
        return text
    return text[: max((match.end() for match in BREAKS.finditer(text, 0, chars)), default=chars)]


def _rate_as_text(data: bytes) -> Confidence:
    """Return how likely it is that UTF-8 data is text, based on its control characters."""
    if 0 in data:
        return Confidence.POSSIBLE
    controls = len(data) - len(data.translate(None, CONTROLS))
    if not controls:
        return Confidence.CERTAIN
    return Confidence.LIKELY if controls <= CONTROLS_ALLOWED * len(data) else Confidence.POSSIBLE


def _read_as(data: bytes, codec: str, name: str) -> Content | None:
    """Return the text in a charset; None if the data isn't valid in it."""
    try:
        text = data.decode(codec)
    except UnicodeDecodeError:
        return None
    return Content(data, text, name, min(Confidence.LIKELY, _rate_as_text(text.encode(errors="replace"))))


def _decode_utf16_without_bom(data: bytes) -> Content | None:
    """Decode UTF-16 without a byte order mark. In mostly Western text, every other byte is zero."""
    for codec, name, zeros, others in (
        ("utf-16-le", "UTF-16, little-endian", data[1::2], data[::2]),
        ("utf-16-be", "UTF-16, big-endian", data[::2], data[1::2]),
    ):
        if len(data) >= 8 and zeros.count(0) > 0.8 * len(zeros) and not others.count(0):
            content = _read_as(data, codec, name)
            return content if content is not None and content.confidence is Confidence.LIKELY else None
    return None


def _guess_charset(data: bytes) -> Content | None:
    """Guess a legacy charset. Never certain, and not likely for short data or data that resembles no language."""
    if _rate_as_text(data) is Confidence.POSSIBLE:
        return None
    sample = data[: LIMITS.sample_bytes]
    try:
        matches = list(from_bytes(sample, steps=5, chunk_size=512, threshold=0.2, cp_isolation=list(GUESSES)))
    except (ValueError, RuntimeError, LookupError, UnicodeError):
        return None
    if not matches:
        return None
    best, charset = _choose_best_match(matches)
    likely = len(data) >= MIN_GUESS_BYTES and best.chaos <= CHAOS_LIKELY
    text = data.decode(charset, errors="replace")
    return Content(data, text, f"charset {charset}", Confidence.LIKELY if likely else Confidence.POSSIBLE)


def _choose_best_match(matches: list[CharsetMatch]) -> tuple[CharsetMatch, str]:
    """Return the best match and its charset. Short text often has several; the first one in GUESSES is preferred."""
    chaos = min(match.chaos for match in matches)
    fitting = [match for match in matches if match.chaos <= chaos + CHAOS_SLACK]
    coherence = max(match.coherence for match in fitting)
    fitting = [match for match in fitting if match.coherence >= coherence - COHERENCE_SLACK]
    named = [(match, charset) for match in fitting for charset in match.could_be_from_charset]
    return min(named, key=lambda pair: GUESSES.index(pair[1]) if pair[1] in GUESSES else len(GUESSES))


def guess_text(content: Content) -> Guess | None:
    """Recognise any data that can be decoded as text. The guess names the charset unless it's UTF-8."""
    if content.text is None:
        return None
    charset = "" if content.charset == "UTF-8" else content.charset
    return Guess(content.confidence, charset, verbatim=True)


def show_text(content: Content) -> Body:
    """Return the text unchanged."""
    return Lines(content.text or "")


TEXT = Format("text", "Text", "text", guess_text, show_text, fallback=True)
