"""The files that options name, such as url_file and ca. One that becomes unusable keeps its last valid value."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, TypeVar, cast

from zkdash.config.text_files import file_text

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Unreadable:
    reason: str


FileContents = Mapping[Path, str | Unreadable]
LastValid = dict[Hashable, Any]
"""What was last made of each file, such as a text or a TLS context. It's kept from one reload to the next."""


def read_content(path: Path) -> str | Unreadable:
    try:
        return file_text(path)
    except ValueError as error:
        return Unreadable(str(error))


class NamedFiles:
    """Reads the files for one load of the configuration. What is in `known_contents` isn't read from the disk again."""

    def __init__(self, last_valid: LastValid | None = None, known_contents: FileContents | None = None) -> None:
        self.last_valid = {} if last_valid is None else last_valid
        self.contents = dict(known_contents or {})
        """What was in each file, even if it was unusable."""
        self.certificate_warnings: set[str] = set()
        self.reload_times: set[datetime] = set()
        """When the same contents give another result, because a certificate has reached one of its dates."""
        self._loaded_keys: set[Hashable] = set()

    @property
    def is_reload_due(self) -> bool:
        return any(at <= datetime.now(UTC) for at in self.reload_times)

    def read_text(self, path: Path, *, use: Hashable, check: Callable[[str], object]) -> tuple[str, str]:
        """Return a file's text as `load` does. `check` raises ValueError if a text is invalid for this `use`."""
        if path not in self.contents:
            self.contents[path] = read_content(path)
        content = self.contents[path]

        def accept_content() -> str:
            if isinstance(content, Unreadable):
                raise ValueError(content.reason)
            _check_is_complete(content, previous=self.last_valid.get((path, use), ""))
            check(content)
            return content

        return self.load((path, use), accept_content)

    def load(self, key: Hashable, create: Callable[[], T]) -> tuple[T, str]:
        """Return what `create` makes of some files, and "". It's called once for each key.

        If it raises ValueError, return the last valid value and the error's message. Without one, the error is raised.
        """
        problem = ""
        if key not in self._loaded_keys:
            try:
                self.last_valid[key] = create()
            except ValueError as error:
                if key not in self.last_valid:
                    raise
                problem = str(error)
            self._loaded_keys.add(key)
        return cast("T", self.last_valid[key]), problem

    def forget_unused(self) -> None:
        """Forget the values of files that the configuration no longer names."""
        for key in self.last_valid.keys() - self._loaded_keys:
            del self.last_valid[key]


def _check_is_complete(text: str, previous: str) -> None:
    """Raise ValueError if a file's writer seems to have stopped early. The start of a URL or token is often valid."""
    if _has_value(previous) and not _has_value(text):
        raise ValueError("this file is empty")

    lost_line_break = previous.endswith("\n") and not text.endswith("\n")
    if lost_line_break and previous.startswith(text) and text.strip() != previous.strip():
        raise ValueError("this file seems to be cut off: if it's complete, end it with a line break")


def _has_value(text: str) -> bool:
    is_template = "{{" in text  # in which "# " begins a heading
    return is_template or any(line.strip() and not line.startswith(("# ", "#\t")) for line in text.split("\n"))
