"""Finds the parts of the repository that a change may affect, as far as a test doesn't mark that change itself."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from pathlib import PurePath

from tests.changes.outline import Part, module_of
from tests.changes.probes import has_probes

BROWSER = "a browser"
"""Stands for all scripts and styles, because a browser's cache hides which of them a test uses."""


class Effects:
    def __init__(self, parts: Mapping[str, Part]) -> None:
        self._parts = parts
        self._files_by_module = {module_of(name): name for name in parts if name.endswith(".py")}
        self._parts_by_file: dict[str, list[str]] = defaultdict(list)
        self._users: dict[str, set[str]] = defaultdict(set)
        self._callers: dict[str, set[str]] = defaultdict(set)

        for name, part in parts.items():
            if "::" in name:
                self._parts_by_file[file_of(name)].append(name)
            for data_file in part.data_files:
                self._users[data_file].add(name)
            for dotted_name in part.names:
                for used in self._resolve(dotted_name):
                    self._users[used].add(name)
                    if dotted_name in part.calls:
                        self._callers[used].add(name)

    def _resolve(self, dotted_name: str) -> Iterator[str]:
        """Yield the part that a dotted name refers to. If that's an import, go on to what it imports."""
        module, name = dotted_name, ""
        while module and module not in self._files_by_module:
            module, _, name = module.rpartition(".")
        if not module or not name:
            return

        file = self._files_by_module[module]
        part_name = f"{file}::{name}" if has_probes(file) else f"{file}::"
        yield part_name
        part = self._parts.get(part_name)
        if part is not None and part.origin not in ("", f"{module}.{name}"):
            yield from self._resolve(part.origin)

    def find_affected(self, changed: str) -> set[str]:
        """Return a changed part, with all others that may behave differently because of it."""
        affected = set()
        sources = [changed, *self._find_readers(changed)]
        waiting = [*sources, *self._find_callers_that_run_once(sources)]
        while waiting:
            name = waiting.pop()
            if name not in affected:
                affected.add(name)
                waiting += self._find_dependents(name)
        return affected

    def _find_readers(self, changed: str) -> list[str]:
        """Return what reads a file without marking it: zkdash at its start, a browser, or another program."""
        if "::" in changed or changed.endswith("/"):
            return []

        path = PurePath(changed)
        readers = [f"{given}/**" for given in (path, *path.parents)]
        if changed.startswith("static/"):
            readers += [BROWSER, "zkdash/web/core/assets.py::serve_asset"]
        elif changed.startswith("docs/") and path.suffix == ".md":
            readers += self.list_parts("zkdash/features/help/manual.py")
        elif changed.startswith("zkdash/") and path.suffix != ".py":
            readers += self._users[changed] or self.list_parts(str(path.with_suffix(".py")))
        return readers

    def _find_callers_that_run_once(self, functions: list[str]) -> list[str]:
        """Return the constants, classes and cached functions that these functions help to compute."""
        found = []
        seen = set()
        waiting = list(functions)
        while waiting:
            for caller in self._callers[waiting.pop()] - seen:
                seen.add(caller)
                if self._parts[caller].marks_each_use:
                    waiting.append(caller)
                elif has_probes(file_of(caller)):  # what a test file calls is marked, also while it's imported
                    found.append(caller)
        return found

    def _find_dependents(self, name: str) -> list[str]:
        part = self._parts.get(name)
        if part is not None and part.marks_each_use:
            return []

        file, _, own_name = name.partition("::")
        members = self.list_parts(file) if "::" in name else []
        if own_name:
            members = [member for member in members if member.startswith(f"{name}.")]
        return [*self._users[name], *members]

    def list_parts(self, file: str) -> list[str]:
        return self._parts_by_file.get(file, [])

    def is_imported(self, file: str) -> bool:
        """Return whether another file names something of this one."""
        users = (user for name in self.list_parts(file) for user in self._users[name])
        return any(file_of(user) != file for user in users)


def file_of(part: str) -> str:
    return part.partition("::")[0]
