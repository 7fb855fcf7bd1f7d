"""Java properties."""

from __future__ import annotations

import re
from collections.abc import Iterator

from zkdash.znodes.formats import LIMITS, Body, Confidence, Content, Format, Guess, Lines
from zkdash.znodes.formats.text import cut_sample

ENTRY = re.compile(r"[ \t\f]*[\w.\-/$\[\]()@+*]+(?:\\.[\w.\-/$\[\]()@+*]*)*[ \t\f]*([=:]|[ \t\f]|$)")
COMMENT = re.compile(r"[ \t\f]*[#!]")
WRITTEN_BY_JAVA = re.compile(r"#(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun) \w{3} \d\d \d\d:\d\d:\d\d ")
ESCAPE = re.compile(r"\\(?:u([0-9a-fA-F]{4})|(.))", re.DOTALL)
CHARACTER_BY_ESCAPE = {"t": "\t", "n": "\n", "r": "\r", "f": "\f"}
UNESCAPED_BACKSLASH_AT_END = re.compile(r"(?:^|[^\\])(?:\\\\)*\\$")
MAX_KEY_CHARS = 2000
LINE_END_CHARS = 64
"""How many characters at the end of a line are searched for backslashes."""
ESCAPES_NOTE = "Escapes are decoded and continued lines are joined."


def guess_properties(content: Content) -> Guess | None:
    """Recognise text in which every line is `key=value`, a comment or empty."""
    text = content.likely_text
    if text is None or len(text) > LIMITS.text_chars or "=" not in text:
        return None

    separators: list[str] = []
    has_java_header = False
    for line in _find_entry_lines(cut_sample(text, LIMITS.sample_chars)):
        if COMMENT.match(line):
            has_java_header = has_java_header or bool(WRITTEN_BY_JAVA.match(line))
            continue
        entry = ENTRY.match(line[:MAX_KEY_CHARS])
        if entry is None or entry[1] not in ("=", ":"):
            return None
        separators.append(entry[1])

    equals_sign_count = separators.count("=")
    if not equals_sign_count or separators.count(":") > equals_sign_count:
        return None
    if equals_sign_count > 1 or has_java_header:
        return Guess(Confidence.LIKELY, verbatim="\\" not in text)
    return Guess(Confidence.POSSIBLE, verbatim=False)


def _find_entry_lines(text: str) -> Iterator[str]:
    """Yield the lines that aren't empty and don't continue the previous one."""
    is_continuation = False
    for line in text.splitlines():
        if not is_continuation and line.strip():
            yield line
        is_continuation = bool(UNESCAPED_BACKSLASH_AT_END.search(line[-LINE_END_CHARS:]))


def show_properties(content: Content) -> Body:
    """Return the text. If it contains escapes, decode them and put each entry on one line."""
    text = content.text or ""
    if "\\" not in text:
        return Lines(text)
    joined = re.sub(r"((?:^|[^\\])(?:\\\\)*)\\\r?\n[ \t\f]*", r"\1", text, flags=re.MULTILINE)
    return Lines(ESCAPE.sub(_unescape, joined), ESCAPES_NOTE)


def _unescape(match: re.Match[str]) -> str:
    code, letter = match.groups()
    if code:
        return chr(int(code, 16))
    return CHARACTER_BY_ESCAPE.get(letter, letter)


PROPERTIES = Format("properties", "Properties", "Java properties", guess_properties, show_properties)
