"""The manual's table of contents, as docs/README.md has it."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import PurePosixPath

ENTRY_LINE = re.compile(r"^- \[(.+?)\]\((.+?)\): (.+)$", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class Entry:
    """A page in the contents. `file` is relative to docs/."""

    title: str
    file: str
    description: str

    @property
    def name(self) -> str:
        """The last part of the page's URL."""
        return PurePosixPath(self.file).stem


@dataclass(frozen=True, slots=True)
class Group:
    """Pages that belong together. The only group of a part has no title."""

    title: str
    entries: tuple[Entry, ...]


@dataclass(frozen=True, slots=True)
class Part:
    """One of the manual's parts, such as the guides."""

    title: str
    description: str
    groups: tuple[Group, ...]

    @property
    def anchor(self) -> str:
        return self.title.lower().replace(" ", "-")

    @property
    def entries(self) -> tuple[Entry, ...]:
        return tuple(entry for group in self.groups for entry in group.entries)


def parse_contents(text: str) -> tuple[Part, ...]:
    """Return the parts. Each is a `##` heading, a sentence, and a list of pages, or several under `###` headings."""
    return tuple(_parse_part(section) for section in text.split("\n## ")[1:])


def _parse_part(section: str) -> Part:
    introduction, *subsections = section.split("\n### ")
    title, description = introduction.split("\n\n")[:2]

    groups = tuple(Group(subsection.partition("\n")[0], _parse_entries(subsection)) for subsection in subsections)
    return Part(title, description.strip(), groups or (Group("", _parse_entries(introduction)),))


def _parse_entries(text: str) -> tuple[Entry, ...]:
    return tuple(Entry(title, file, description) for title, file, description in ENTRY_LINE.findall(text))
