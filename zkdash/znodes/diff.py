"""The differences between two values: text, JSON or bytes."""

from __future__ import annotations

import difflib
import itertools
import json
import re
from bisect import bisect_left
from collections.abc import Collection
from dataclasses import dataclass
from typing import Any

from zkdash.common.words import count
from zkdash.znodes.formats import Lines
from zkdash.znodes.formats.json import is_json, pretty
from zkdash.znodes.formats.registry import body, detect

MAX_BYTES = 256 * 1024
MAX_LINES = 4000
MAX_DIFF_LINES = 200
UNIFIED_CONTEXT_LINES = 3
LONG_LINE = 500
HEX_ROW_BYTES = 16
HEX_ROWS = 4
MAX_CHANGED_LINES = 300
"""How many lines of each side are compared, starting with the first different one."""
MAX_LINE_CHARS = 500
CONTEXT_LINES = 2
MAX_NOTE_CHARS = 60
WORD = re.compile(r"[\w.-]+|.")


@dataclass(frozen=True, slots=True)
class Diff:
    """The lines of a unified diff, prefixed with " ", "-", "+" or "@". `note` describes what they don't show."""

    kind: str
    lines: tuple[str, ...] = ()
    note: str = ""


def diff(left: bytes | None, right: bytes | None, ignore: Collection[str] = ()) -> Diff | None:
    """Return the diff of two values, or None if they are equal. `ignore` lists JSON fields by name or path (a.b)."""
    if left == right:
        return None
    if left is None or right is None:
        return Diff("value", note="It had no data before." if left is None else "It has no data any more.")
    if max(len(left), len(right)) > MAX_BYTES:
        return Diff("large", note=f"Too large to compare line by line. {_describe_first_difference(left, right)}")

    before, after = _to_readable(left), _to_readable(right)
    if ignore and before.json and after.json:
        without = [_drop_ignored(json.loads(side.json), frozenset(ignore)) for side in (before, after)]
        if without[0] == without[1]:
            return None
        return _diff_lines("JSON", *(json.dumps(side, indent=2, ensure_ascii=False) for side in without))

    if before.text is None or after.text is None:
        return _diff_bytes(left, right)
    if before.text == after.text:
        return Diff(after.kind, note="Only the formatting or compression is different.")
    kind = after.kind if before.kind == after.kind else f"{before.kind}, {after.kind}"
    return _diff_lines(kind, before.text, after.text)


@dataclass(frozen=True, slots=True)
class _Readable:
    """A value in readable form. `text` is None if there is none. `json` is the original text if it's JSON."""

    kind: str
    text: str | None
    json: str = ""


def _to_readable(value: bytes) -> _Readable:
    detected = detect(value)
    plain = detected.content.plain
    packings = "".join(f"{packing.name}: " for packing in detected.opened)
    if plain is not None and is_json(plain):
        return _Readable(f"{packings}JSON", text=pretty(plain) or plain, json=plain)
    if plain is not None:
        return _Readable(f"{packings}text", text=plain)

    if detected.readings:
        best = detected.readings[0]
        decoded = body(detected, best.view)
        if isinstance(decoded, Lines):
            return _Readable(packings + best.noun, text=decoded.text)
    return _Readable("", text=None)


def _diff_lines(kind: str, left: str, right: str) -> Diff:
    before, after = left.splitlines(), right.splitlines()
    if before == after:
        return Diff(kind, note="Only the line endings are different.")
    if max(len(before), len(after)) > MAX_LINES:
        return Diff(kind, note=f"Too many lines to compare: {len(before):,} and {len(after):,}.")

    lines: list[str] = []
    unified = difflib.unified_diff(before, after, lineterm="", n=UNIFIED_CONTEXT_LINES)
    for line in itertools.islice(unified, 2, None):  # without the two lines for file names
        if len(lines) == MAX_DIFF_LINES:
            return Diff(kind, tuple(lines), "Showing the first differences.")
        lines.append(line if len(line) <= LONG_LINE else line[:LONG_LINE] + "…")
    return Diff(kind, tuple(lines))


def _diff_bytes(left: bytes, right: bytes) -> Diff:
    at = _count_equal_bytes(left, right)
    start = max(0, at // HEX_ROW_BYTES * HEX_ROW_BYTES - HEX_ROW_BYTES)
    end = start + HEX_ROWS * HEX_ROW_BYTES
    before, after = (_format_hex_rows(value, start, end) for value in (left, right))
    lines = difflib.unified_diff(before, after, lineterm="", n=1)
    return Diff("binary", tuple(itertools.islice(lines, 2, None)), _describe_first_difference(left, right))


def _format_hex_rows(value: bytes, start: int, end: int) -> list[str]:
    return [
        f"{at:08x}  {value[at : at + HEX_ROW_BYTES].hex(' ')}"
        for at in range(start, min(end, len(value)), HEX_ROW_BYTES)
    ]


def _describe_first_difference(left: bytes, right: bytes) -> str:
    return f"They differ from byte {_count_equal_bytes(left, right):,}; {len(left):,} and {len(right):,} bytes."


def _count_equal_bytes(left: bytes, right: bytes) -> int:
    """Return the length of the common prefix in bytes."""
    ends = range(1, min(len(left), len(right)) + 1)
    return bisect_left(ends, True, key=lambda end: left[:end] != right[:end])


def _drop_ignored(value: Any, ignore: frozenset[str], prefix: str = "") -> Any:
    """Return a parsed JSON value without the ignored fields."""
    if isinstance(value, dict):
        return {
            key: _drop_ignored(item, ignore, f"{prefix}{key}.")
            for key, item in value.items()
            if key not in ignore and prefix + key not in ignore
        }
    if isinstance(value, list):
        return [_drop_ignored(item, ignore, prefix) for item in value]
    return value


@dataclass(frozen=True, slots=True)
class DiffLine:
    """A line of a difference; `sign` is "+", "-" or " "."""

    sign: str
    text: str


@dataclass(frozen=True, slots=True)
class Difference:
    """The changed lines with some context, and whether more changes were left out."""

    lines: tuple[DiffLine, ...]
    more: bool


def difference(before: str, after: str) -> Difference:
    """Return the line changes from `before` to `after`."""
    old, new = before.splitlines(), after.splitlines()
    head, tail = _count_equal_ends(old, new)
    old_changes_end = len(old) - tail
    new_changes_end = len(new) - tail

    start = max(0, head - CONTEXT_LINES)
    limit = head + MAX_CHANGED_LINES
    left = old[start : min(old_changes_end + CONTEXT_LINES, limit)]
    right = new[start : min(new_changes_end + CONTEXT_LINES, limit)]

    lines = []
    for group in difflib.SequenceMatcher(None, left, right, autojunk=False).get_grouped_opcodes(CONTEXT_LINES):
        for tag, old_start, old_end, new_start, new_end in group:
            if tag == "equal":
                lines += [DiffLine(" ", line[:MAX_LINE_CHARS]) for line in left[old_start:old_end]]
            else:
                lines += [DiffLine("-", line[:MAX_LINE_CHARS]) for line in left[old_start:old_end]]
                lines += [DiffLine("+", line[:MAX_LINE_CHARS]) for line in right[new_start:new_end]]
    return Difference(tuple(lines), more=max(old_changes_end, new_changes_end) > limit)


def _count_equal_ends(left: list[str], right: list[str]) -> tuple[int, int]:
    """Return the numbers of equal items at the beginning and at the end. No item counts twice."""
    head = _count_equal_start(left, right)
    tail = _count_equal_start(left[head:][::-1], right[head:][::-1])
    return head, tail


def _count_equal_start(left: list[str], right: list[str]) -> int:
    """Return the number of equal lines at the beginning."""
    for index, (left_item, right_item) in enumerate(zip(left, right, strict=False)):
        if left_item != right_item:
            return index
    return min(len(left), len(right))


def describe_changed_lines(before: str, after: str) -> dict[int, str]:
    """Return what has happened to each changed line of `after`, such as "was 30", by its number from 1.

    Like `difference`, it compares at most MAX_CHANGED_LINES lines.
    """
    old, new = _split_lines(before), _split_lines(after)
    head, tail = _count_equal_ends(old, new)
    left, right = old[head : len(old) - tail], new[head : len(new) - tail]
    matcher = difflib.SequenceMatcher(None, left[:MAX_CHANGED_LINES], right[:MAX_CHANGED_LINES], autojunk=False)
    steps = matcher.get_opcodes()
    if max(len(left), len(right)) > MAX_CHANGED_LINES:
        steps.pop()  # it may only come from where the lines were cut off

    notes: dict[int, str] = {}
    for tag, old_start, old_end, new_start, new_end in steps:
        removed, added = left[old_start:old_end], right[new_start:new_end]
        first = head + new_start + 1
        if tag == "delete" and first > 1:
            notes[first - 1] = f"{count(len(removed), 'line')} removed below"
        elif tag == "delete":
            notes[first] = f"{count(len(removed), 'line')} removed above"
        elif tag != "equal":
            notes.update(enumerate(_describe_block(removed, added), first))
    return notes


def _split_lines(text: str) -> list[str]:
    """Split a text as its page does, which begins a line only after a line feed."""
    return text.removesuffix("\n").split("\n") if text else []


def _describe_block(removed: list[str], added: list[str]) -> list[str]:
    """Return a note for each of the lines that have replaced others."""
    notes = [f"was {_find_replaced_part(old, new)}" for old, new in zip(removed, added, strict=False)]
    notes += ["new"] * (len(added) - len(removed))
    if len(removed) > len(added):
        notes[-1] += f"; {count(len(removed) - len(added), 'line')} removed below"
    return notes


def _find_replaced_part(old: str, new: str) -> str:
    """Return the words of a line that its new version doesn't have, or all of it if something was only added."""
    old_words, new_words = WORD.findall(old[:MAX_LINE_CHARS]), WORD.findall(new[:MAX_LINE_CHARS])
    head, tail = _count_equal_ends(old_words, new_words)
    part = "".join(old_words[head : len(old_words) - tail]).strip() or old.strip() or "empty"
    return part if len(part) <= MAX_NOTE_CHARS else f"{part[:MAX_NOTE_CHARS]}…"
