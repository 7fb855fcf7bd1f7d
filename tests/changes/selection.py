"""Decides which recorded tests have to run: those that have failed, or use what has changed since they passed."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field

from tests.changes.effects import Effects, file_of
from tests.changes.outline import Part
from tests.changes.probes import slot_of
from tests.changes.record import Run

USED_BY_ALL = {"pyproject.toml", "constraints.txt", "package-lock.json", "tests/changes/probes.py"}
FEATURE = re.compile(r"(?:zkdash/features|templates)/(\w+)/")
MAX_USERS_OF_RARE_PART = 20
"""If more test files use a part of a feature, it runs in passing: at each start, or for each page of a cluster."""
BUDGET_S = 360.0
"""Tests that use a change only in passing are added until all tests take this long: about two minutes with workers."""


@dataclass
class Selection:
    tests: list[str] = field(default_factory=list)
    seconds: float = 0.0
    """How long they took last time, one after another."""
    postponed: list[Run] = field(default_factory=list)
    """Tests that use a changed feature only in passing, and don't fit into the budget."""
    changed_files: set[str] = field(default_factory=set)
    unknown_files: set[str] = field(default_factory=set)
    """Changed files of which it isn't known who uses them. They select all tests."""


@dataclass
class Change:
    """The changes of one file."""

    file: str
    slots: set[int]
    """A test that has marked one of these uses the change."""
    close_slots: set[int] | None = None
    """In a feature, a test that has marked none of these uses the change only in passing."""
    feature: str = ""

    def is_close_to(self, run: Run, slots: set[int]) -> bool:
        if self.close_slots is None or self.feature in run.test.partition("::")[0]:
            return True
        return not self.close_slots.isdisjoint(slots)


class Selector:
    def __init__(
        self, parts: Mapping[str, Part], runs: Mapping[str, Run], digests_by_version: Mapping[str, Mapping[str, str]]
    ) -> None:
        self._parts = parts
        self._runs = runs
        self._digests_by_version = digests_by_version
        self._effects = Effects(parts)
        self._changes_by_version: dict[str, list[Change]] = {}
        self._selection = Selection()

        slots_by_test_file = defaultdict(set)
        for run in runs.values():
            slots_by_test_file[file_of(run.test)].update(run.slots)
        self._user_counts = Counter(slot for slots in slots_by_test_file.values() for slot in slots)

    def select(self, tests: Iterable[str]) -> Selection:
        selection = self._selection
        in_passing = []
        for test in tests:
            run = self._runs[test]
            if run.version not in self._digests_by_version:  # it has failed
                self._add(run)
            elif changes := self._find_used_changes(run):
                slots = set(run.slots)
                if any(change.is_close_to(run, slots) for change in changes):
                    self._add(run)
                else:
                    in_passing.append(run)

        for run in sorted(in_passing, key=lambda run: run.seconds):
            if selection.seconds + run.seconds <= BUDGET_S:
                self._add(run)
            else:
                selection.postponed.append(run)
        return selection

    def _add(self, run: Run) -> None:
        self._selection.tests.append(run.test)
        self._selection.seconds += run.seconds

    def _find_used_changes(self, run: Run) -> list[Change]:
        if run.version not in self._changes_by_version:
            self._changes_by_version[run.version] = self._find_changes(self._digests_by_version[run.version])

        slots = set(run.slots)
        changes = [change for change in self._changes_by_version[run.version] if not change.slots.isdisjoint(slots)]
        self._selection.changed_files.update(change.file for change in changes)
        return changes

    def _find_changes(self, old_digests: Mapping[str, str]) -> list[Change]:
        changed_by_file = defaultdict(list)
        for name in old_digests.keys() | self._parts.keys():
            digest = self._parts[name].digest if name in self._parts else None
            if digest != old_digests.get(name):
                changed_by_file[file_of(name)].append(name)
        return [self._describe_change(file, names, old_digests) for file, names in changed_by_file.items()]

    def _describe_change(self, file: str, names: Collection[str], old_digests: Mapping[str, str]) -> Change:
        code = [name for name in names if "::" in name and not name.endswith("::__doc__")]
        slots = set()
        for name in names:
            used_slots = self._find_used_slots(self._effects.find_affected(name))
            if not used_slots and name in code and name in old_digests and name in self._parts:
                # It may run while its module is imported, or be looked up by name.
                used_slots = self._find_used_slots(self._effects.list_parts(file))
            slots |= used_slots

        if file in USED_BY_ALL or self._is_unknown(file, code, slots):
            self._selection.unknown_files.add(file)
            return Change(file, set(self._user_counts))
        if match := FEATURE.match(file):
            return Change(file, slots, self._find_rare_slots(match[1], slots), match[1])
        return Change(file, slots)

    def _find_used_slots(self, names: Iterable[str]) -> set[int]:
        return set(map(slot_of, names)) & self._user_counts.keys()

    def _is_unknown(self, file: str, changed_code: Collection[str], used_slots: set[int]) -> bool:
        """Return whether tests may depend on a file without marking it, as on a new plugin or a migration."""
        if file.endswith("/") or file.startswith(("templates/", "tests/", "bench/")):
            return False
        if not file.endswith(".py"):
            return not used_slots
        parts = self._effects.list_parts(file)
        if not changed_code or not parts or self._effects.is_imported(file):
            return False
        return file.startswith("zkdash/") and not self._find_used_slots(parts)

    def _find_rare_slots(self, feature: str, affected_slots: set[int]) -> set[int]:
        folders = (f"zkdash/features/{feature}/", f"templates/{feature}/")
        slots = self._find_used_slots(name for name in self._parts if name.startswith(folders))
        return {slot for slot in slots | affected_slots if self._user_counts[slot] <= MAX_USERS_OF_RARE_PART}
