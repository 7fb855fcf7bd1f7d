"""Text in any charset."""

from __future__ import annotations

import codecs
import logging
import re

from charset_normalizer import CharsetMatch, from_bytes

from zkdash.common.files import read_toml
from zkdash.znodes.formats import LIMITS, Body, Confidence, Content, Format, Guess, Lines

MAX_CONTROL_SHARE = 0.1
"""The maximum share of control characters in text."""
CONTROL_BYTES = bytes(code for code in (*range(32), 127) if code not in b"\t\n\r\f")
BYTE_ORDER_MARKS = (
    (codecs.BOM_UTF8, "utf-8-sig", "UTF-8 with a byte order mark"),
    (codecs.BOM_UTF32_LE, "utf-32", "UTF-32, little-endian"),
    (codecs.BOM_UTF32_BE, "utf-32", "UTF-32, big-endian"),
    (codecs.BOM_UTF16_LE, "utf-16", "UTF-16, little-endian"),
    (codecs.BOM_UTF16_BE, "utf-16", "UTF-16, big-endian"),
)
WESTERN = ("cp1252", "latin_1")
CENTRAL = ("cp1250", "iso8859_2")
CYRILLIC = ("cp1251", "koi8_r")
OTHERS = ("cp1253", "cp1254", "cp1255", "cp1256", "cp932", "euc_jp", "gb18030", "big5", "euc_kr")
GUESSABLE_CHARSETS = (*WESTERN, *CENTRAL, *CYRILLIC, *OTHERS)
"""The charsets that may be guessed, in order of preference. Others are rare, but would match most short texts."""
BEFORE_UNINDENTED_LINE = re.compile(r"\n(?=[^\s#])")
MIN_UTF16_BYTES = 8
MIN_UTF16_ZERO_SHARE = 0.8
MIN_GUESS_BYTES = 16
CHAOS_SLACK = 0.02
COHERENCE_SLACK = 0.15
MAX_LIKELY_CHAOS = 0.05
logging.getLogger("charset_normalizer").setLevel(logging.WARNING)


CHARSETS: dict[str, tuple[str, str]] = read_toml(__file__, "charsets.toml")
"""The charsets that users can choose: Python's codec and a description."""


def depends_on_charset(data: bytes) -> bool:
    """Return whether the text may depend on the charset."""
    return not data.isascii() or b"\0" in data


def decode(data: bytes, charset: str = "") -> Content:
    """Decode the data if possible, with one of CHARSETS if it's given.

    The confidence is LIKELY or higher only if it should be shown as text.
    """
    if charset and depends_on_charset(data):
        codec, name = CHARSETS[charset]
        return Content(data, text=data.decode(codec, errors="replace"), charset=name, confidence=Confidence.LIKELY)
    if content := _decode_with_bom(data):
        return content

    try:
        text = data.decode()
    except UnicodeDecodeError:
        return _decode_other_than_utf8(data)

    confidence = _rate_as_text(data)
    if confidence is Confidence.POSSIBLE and (content := _decode_utf16_without_bom(data)):
        return content  # its zero bytes are valid UTF-8, too
    return Content(data, text=text, charset="UTF-8", confidence=confidence)


def _decode_with_bom(data: bytes) -> Content | None:
    for mark, codec, name in BYTE_ORDER_MARKS:
        if data.startswith(mark) and data != mark and (content := _decode_strictly(data, codec, name)):
            return content
    return None


def _decode_other_than_utf8(data: bytes) -> Content:
    if content := _decode_utf16_without_bom(data) or _guess_charset(data):
        return content
    return Content(data, text=data.decode(errors="surrogateescape"), charset="not valid UTF-8")


def is_plain(data: bytes) -> bool:
    """Return whether the data is UTF-8 without control characters."""
    try:
        data.decode()
    except UnicodeDecodeError:
        return False
    return _rate_as_text(data) is Confidence.CERTAIN


def cut_sample(text: str, max_chars: int) -> str:
    """Return the beginning of the text, cut before an unindented line, so that everything before it is complete."""
    if len(text) <= max_chars:
        return text
    line_starts = (match.end() for match in BEFORE_UNINDENTED_LINE.finditer(text, 0, max_chars))
    return text[: max(line_starts, default=max_chars)]


def _rate_as_text(data: bytes) -> Confidence:
    """Return how likely it is that UTF-8 data is text, based on its control characters."""
    if b"\0" in data:
        return Confidence.POSSIBLE
    control_count = len(data) - len(data.translate(None, CONTROL_BYTES))
    if not control_count:
        return Confidence.CERTAIN
    return Confidence.LIKELY if control_count <= MAX_CONTROL_SHARE * len(data) else Confidence.POSSIBLE


def _decode_strictly(data: bytes, codec: str, name: str) -> Content | None:
    """Return the text in a charset; None if the data isn't valid in it."""
    try:
        text = data.decode(codec)
    except UnicodeDecodeError:
        return None
    confidence = min(Confidence.LIKELY, _rate_as_text(text.encode(errors="replace")))
    return Content(data, text=text, charset=name, confidence=confidence)


def _decode_utf16_without_bom(data: bytes) -> Content | None:
    """Decode UTF-16 without a byte order mark. In mostly Western text, every other byte is zero."""
    for codec, name, high_bytes, low_bytes in (
        ("utf-16-le", "UTF-16, little-endian", data[1::2], data[::2]),
        ("utf-16-be", "UTF-16, big-endian", data[::2], data[1::2]),
    ):
        are_high_bytes_mostly_zero = high_bytes.count(0) > MIN_UTF16_ZERO_SHARE * len(high_bytes)
        if len(data) >= MIN_UTF16_BYTES and are_high_bytes_mostly_zero and b"\0" not in low_bytes:
            content = _decode_strictly(data, codec, name)
            return content if content is not None and content.confidence is Confidence.LIKELY else None
    return None


def _guess_charset(data: bytes) -> Content | None:
    """Guess a legacy charset. Never certain, and not likely for short data or data that resembles no language."""
    if _rate_as_text(data) is Confidence.POSSIBLE:
        return None
    beginning = data[: LIMITS.sample_bytes]
    try:
        matches = list(
            from_bytes(beginning, steps=5, chunk_size=512, threshold=0.2, cp_isolation=list(GUESSABLE_CHARSETS))
        )
    except (ValueError, RuntimeError, LookupError, UnicodeError):
        return None
    if not matches:
        return None

    best, charset = _choose_best_match(matches)
    is_likely = len(data) >= MIN_GUESS_BYTES and best.chaos <= MAX_LIKELY_CHAOS
    text = data.decode(charset, errors="replace")
    return Content(data, text, f"charset {charset}", Confidence.LIKELY if is_likely else Confidence.POSSIBLE)


def _choose_best_match(matches: list[CharsetMatch]) -> tuple[CharsetMatch, str]:
    """Return the best match and its charset. Short text often has several; then the most common charset wins."""
    least_chaos = min(match.chaos for match in matches)
    matches = [match for match in matches if match.chaos <= least_chaos + CHAOS_SLACK]
    best_coherence = max(match.coherence for match in matches)
    matches = [match for match in matches if match.coherence >= best_coherence - COHERENCE_SLACK]

    match_by_charset: dict[str, CharsetMatch] = {}
    for match in matches:
        for charset in match.could_be_from_charset:
            match_by_charset.setdefault(charset, match)

    preferred = min(match_by_charset, key=_rank_charset)
    return match_by_charset[preferred], preferred


def _rank_charset(charset: str) -> int:
    return GUESSABLE_CHARSETS.index(charset) if charset in GUESSABLE_CHARSETS else len(GUESSABLE_CHARSETS)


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
