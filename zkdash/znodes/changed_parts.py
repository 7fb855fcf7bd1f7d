"""The parts in which two versions of a line differ, and long lines shortened to those parts."""

from __future__ import annotations

import itertools
import re
from bisect import bisect_left
from collections import defaultdict, deque
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

MAX_LINE_CHARS = 500
"""Longer lines are shortened."""
CONTEXT_CHARS = 100
"""How much a shortened line shows before and after its change. Several changes share this."""
MIN_CONTEXT_CHARS = 20
MAX_CHANGES = 100
"""How many changes in a line are marked separately. Further ones are marked together with the text between them."""
MAX_PAIR_DISTANCE = 5
"""How many lines a line may have moved among the changed lines around it, and still be recognised."""
ANCHOR_POSITIONS = (0.5, 0.382, 0.618, 0.236, 0.764, 0.09, 0.91)
"""They are uneven, or all would hit a change if those come at regular distances."""
MIN_ANCHOR_CHARS = 4
MAX_ANCHOR_CHARS = 32
Span = tuple[int, int]


@dataclass(frozen=True, slots=True)
class DiffLine:
    """A line of a difference; `sign` is "+", "-", " " or "@".

    `marks` are the starts and ends of the parts that its other version doesn't have. `hides_changes` is whether
    changed text was left out.
    """

    sign: str
    text: str
    marks: tuple[Span, ...] = ()
    hides_changes: bool = False


class _Change(NamedTuple):
    old_start: int
    old_end: int
    new_start: int
    new_end: int


def mark_changed_parts(lines: Sequence[str]) -> list[DiffLine]:
    """Mark the changes in the lines of a diff, which begin with their signs, and shorten long lines."""
    spans_by_index: dict[int, list[Span]] = {}
    for removed, added in _pair_lines(lines).items():
        old, new = lines[removed][1:], lines[added][1:]
        changes = _find_changes(old, new)
        have_nothing_in_common = changes == [(0, len(old), 0, len(new))] and old.strip() and new.strip()
        if changes and not have_nothing_in_common:
            spans_by_index[removed] = [(change.old_start, change.old_end) for change in changes]
            spans_by_index[added] = [(change.new_start, change.new_end) for change in changes]
    return [_to_diff_line(line[0], line[1:], spans_by_index.get(index, ())) for index, line in enumerate(lines)]


def _pair_lines(lines: Sequence[str]) -> dict[int, int]:
    """Return the index of the added line that is the new version of each removed one, if there is any."""
    indexes_by_head = defaultdict(list)
    for index, line in enumerate(lines):
        if len(line) > MAX_LINE_CHARS - CONTEXT_CHARS:
            indexes_by_head[line[: MAX_LINE_CHARS - CONTEXT_CHARS + 1]].append(index)

    added_by_removed: dict[int, int] = {}
    for head in [head for head in indexes_by_head if head.startswith("-")]:  # these may have moved far
        added_by_removed.update(zip(indexes_by_head[head], indexes_by_head["+" + head[1:]], strict=False))

    paired = {*added_by_removed, *added_by_removed.values()}
    for block in re.finditer(r"(-+)(\++)", "".join(line[0] for line in lines)):
        for removed, added in _rank_pairs(lines, range(*block.span(1)), range(*block.span(2))):
            if paired.isdisjoint((removed, added)):
                paired.update((removed, added))
                added_by_removed[removed] = added
    return added_by_removed


def _rank_pairs(lines: Sequence[str], removed: range, added: range) -> list[tuple[int, int]]:
    """Return the possible pairs among adjacent removed and added lines, by their share of common words."""
    words = {index: set(re.findall(r"\w+", lines[index])) for index in itertools.chain(removed, added)}

    def rank(pair: tuple[int, int]) -> tuple[float, int]:
        old, new = pair
        similarity = len(words[old] & words[new]) / max(len(words[old]), len(words[new]), 1)
        return -similarity, abs(removed.index(old) - added.index(new))

    pairs = [
        (old, new)
        for position, old in enumerate(removed)
        for new in added[max(0, position - MAX_PAIR_DISTANCE) : position + MAX_PAIR_DISTANCE + 1]
    ]
    return sorted(pairs, key=rank)


def _find_changes(old: str, new: str) -> list[_Change]:
    """Return the parts that differ, in order. All text between them is equal.

    difflib would take quadratic time, and a line can have a megabyte.
    """
    changes: list[_Change] = []
    pending = deque([_Change(0, len(old), 0, len(new))] if old != new else [])
    while pending:
        change = _trim(old, new, pending.popleft())
        may_split = len(changes) + len(pending) + 1 < MAX_CHANGES
        if may_split and (halves := min(_split_at_common_text(old, new, change), key=_measure_shift, default=None)):
            pending += halves
        else:
            changes.append(change)
    return sorted(changes)


def _measure_shift(halves: tuple[_Change, _Change]) -> int:
    """Return how much text a split takes to be added or removed. In repetitive text, a wrong match needs more."""
    return sum(abs((half.old_end - half.old_start) - (half.new_end - half.new_start)) for half in halves)


def _trim(old: str, new: str, change: _Change) -> _Change:
    """Return the change without the text that is equal at its start and at its end."""
    old_part, new_part = old[change.old_start : change.old_end], new[change.new_start : change.new_end]
    head = find_first_difference(old_part, new_part)
    tail = find_first_difference(old_part[head:][::-1], new_part[head:][::-1])
    return _Change(change.old_start + head, change.old_end - tail, change.new_start + head, change.new_end - tail)


def _split_at_common_text(old: str, new: str, change: _Change) -> Iterator[tuple[_Change, _Change]]:
    """Yield what is before and after each sample of the old text that the new one contains, too."""
    old_start, old_end, new_start, new_end = change
    longest = max(MIN_ANCHOR_CHARS, min((old_end - old_start) // 8, MAX_ANCHOR_CHARS))
    if old_end - old_start < longest:
        return

    # A shorter sample fits between changes that are close together.
    for length, position in itertools.product((longest, max(MIN_ANCHOR_CHARS, longest // 2)), ANCHOR_POSITIONS):
        offset = int((old_end - old_start - length) * position)
        in_old, expected = old_start + offset, new_start + offset
        anchor = old[in_old : in_old + length]
        nearest = new.find(anchor, expected, new_end), new.rfind(anchor, new_start, min(expected + length, new_end))
        if found := [(abs(at - expected), at) for at in nearest if at >= 0]:
            _, in_new = min(found)
            yield (
                _Change(old_start, in_old, new_start, in_new),
                _Change(in_old + length, old_end, in_new + length, new_end),
            )


def find_first_difference[T: (bytes, str)](left: T, right: T) -> int:
    """Return the length of the common prefix."""
    # A binary search for the shortest prefix that differs is much faster than a loop over the bytes.
    prefix_lengths = range(1, min(len(left), len(right)) + 1)
    return bisect_left(prefix_lengths, True, key=lambda length: left[:length] != right[:length])


def _to_diff_line(sign: str, text: str, spans: Sequence[Span]) -> DiffLine:
    """Return a line with its changed `spans` marked. A long line shows each with some context, or else its start."""
    if len(text) <= MAX_LINE_CHARS:
        return DiffLine(sign, text, tuple((start, end) for start, end in spans if start < end))
    if not spans:
        return DiffLine(sign, f"{text[:MAX_LINE_CHARS]}…", hides_changes=sign != " ")

    context = max(MIN_CONTEXT_CHARS, CONTEXT_CHARS // len(spans))
    shown = ""
    marks = []
    hides_changes = False
    previous_end = 0
    for start, end in spans:
        shown += _cut_middle(text[previous_end:start], context if previous_end else 0, context)
        changed = _cut_middle(text[start:end], 2 * context, 2 * context)
        hides_changes |= len(changed) < end - start
        if changed:
            marks.append((len(shown), len(shown) + len(changed)))
        shown += changed
        previous_end = end
    return DiffLine(sign, shown + _cut_middle(text[previous_end:], context, 0), tuple(marks), hides_changes)


def _cut_middle(text: str, head_chars: int, tail_chars: int) -> str:
    if len(text) <= head_chars + tail_chars + len("…"):
        return text
    return f"{text[:head_chars]}…{text[len(text) - tail_chars :]}"
