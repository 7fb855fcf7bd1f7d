"""The file beside the database with the clusters and receivers that were saved in the browser, and what it may have.

It has ordinary sections, but it's no include. The web server writes it, so it's trusted as little as a form: it can
only add whole sections with a few options, it has no variables, and the other files must be valid without it.
"""

from __future__ import annotations

import os
import re
import unicodedata
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from zkdash.common.files import write_file
from zkdash.config import values
from zkdash.config.alerts import ALERT_PREFIX
from zkdash.config.cleaning import Form, clean_value
from zkdash.config.clusters import CLUSTER_PREFIX
from zkdash.config.ini import parse_sections, redact
from zkdash.config.saved_urls import find_url_problem
from zkdash.config.store import FILE_NAME, find_state_folder
from zkdash.config.text_files import file_text

Settings = Mapping[str, str]
Sections = Mapping[str, Settings]
Problems = Mapping[str, str]
"""What is wrong with a section, by option. "name" stands for its name, and "" for all of it."""

SAVED_SUFFIX = ".saved.ini"
FORMAT = 1
KEYS_BY_KIND = {
    "zookeeper": ("label", "servers", "path", "tls", "auth", "sasl", "tags", "former_name", "record", "admin"),
    "alert": ("url", "secret", "on", "clusters"),
}
SECRET_KEYS = ("auth", "sasl", "url", "secret")
_HEADER = f"""\
# Format {FORMAT}
# zkdash writes this file, and doesn't keep comments. It has secrets.
# To take a section over, copy it into your own configuration.
"""
_FORMAT_LINE = re.compile(r"# Format (\d{1,9})$", re.MULTILINE)
_ADMIN_PORT_OR_OFF = re.compile(r"off|http://\{host\}:\d+/commands")
_CONTROL_CATEGORIES = frozenset({"Cc", "Cs", "Zl", "Zp"})


@dataclass(frozen=True, slots=True)
class Saved:
    """What was saved. `damage` says why the file can't be used as it is.

    `problems` has the sections that aren't in use, and `taken` those of them whose name the other files have.
    `off_reason` is a sentence about why nothing can be saved, and `cluster_off_reason` about why no cluster can.
    """

    path: Path | None = None
    sections: Sections = field(default_factory=dict, repr=False)
    damage: str = ""
    problems: Mapping[str, Problems] = field(default_factory=dict)
    taken: frozenset[str] = frozenset()
    off_reason: str = "Saving in the browser is off."
    cluster_off_reason: str = "Saving in the browser is off."

    @property
    def is_writable(self) -> bool:
        return not self.off_reason

    @property
    def unused(self) -> dict[str, str]:
        """The reason for each section that isn't in use."""
        return {section: next(iter(problems.values())) for section, problems in self.problems.items()}

    @property
    def faults(self) -> list[str]:
        """The unused sections that nobody has taken over, and the file itself if it's damaged."""
        sections = [section for section in self.problems if section not in self.taken]
        return [*sections, str(self.path)] if self.damage else sections

    @property
    def may_lack_routes(self) -> bool:
        return bool(self.damage) or any(section.startswith(ALERT_PREFIX) for section in self.faults)

    def may_lack_cluster(self, name: str) -> bool:
        return bool(self.damage) or CLUSTER_PREFIX + name in self.faults

    def describe_trouble(self) -> list[str]:
        lines = [f"{self.path}: {self.damage}"] if self.damage else []
        for section, reason in self.unused.items():
            lines.append(f"{self.path}: [{redact(section)}] isn't in use: {reason}")
        return lines


def find_own_file(store_url: str, environ: Mapping[str, str], suffix: str) -> Path | None:
    """With PostgreSQL, look where SQLite's file would be, so that a move loses neither alerts nor sign-in."""
    if store_url.startswith("sqlite:///"):
        database = Path(os.path.expanduser(store_url.removeprefix("sqlite:///"))).absolute()  # noqa: PTH111 - it never raises
        return database.with_suffix(suffix) if database.name else None
    folder = find_state_folder(environ)
    return (folder / FILE_NAME).with_suffix(suffix) if folder else None


def read_saved(path: Path, previous: Sections | None = None) -> Saved:
    """If the file is damaged, return the `previous` sections, or without them, those that can be read."""
    if not os.path.lexists(path):
        damage = "this file is missing: restore it, or save a cluster or receiver to write it again" if previous else ""
        return Saved(path, previous or {}, damage)

    sections, damage = _read_sections(path)
    return Saved(path, previous if damage and previous else sections, damage)


def _read_sections(path: Path) -> tuple[Sections, str]:
    try:
        text = file_text(path)
    except ValueError as error:
        return {}, str(error)
    if not text:
        return {}, 'this file is empty: restore it, or write a comment such as "# none" into it'

    sections, errors = parse_sections(text)
    written_format = _FORMAT_LINE.match(text)
    if written_format and int(written_format[1]) > FORMAT:
        return sections, "a newer zkdash wrote this file: upgrade zkdash to change it"
    if errors:
        return (
            sections,
            f"line {errors[0].place.line} is neither a [section] nor a new option of one: correct it, and reload",
        )
    return sections, ""


def write_sections(path: Path, sections: Sections) -> None:
    """Raises OSError."""
    write_file(path, format_file(sections))


def format_file(sections: Sections) -> str:
    return "\n".join([_HEADER, *(format_section(section, settings) for section, settings in sections.items())])


def format_section(section: str, settings: Settings) -> str:
    lines = [f"[{section}]"]
    for key, value in settings.items():
        text = value.replace("$", "$$").replace("\n", "\n  ")
        lines.append(f"{key} = {text}")
    return "".join(f"{line}\n" for line in lines)


def find_forbidden(section: str, settings: Settings) -> Problems:
    """Return what only a configuration file may have. Both the forms and the file pass this."""
    kind, _, name = section.partition(":")
    if kind not in KEYS_BY_KIND:
        return {"": "only clusters and receivers can be saved"}

    problems = {}
    try:
        values.name(name)
    except ValueError as error:
        problems["name"] = str(error)
    for key, value in settings.items():
        if key not in KEYS_BY_KIND[kind]:
            problems[""] = "it has an option that needs a configuration file"
        elif problem := _find_forbidden_value(key, value):
            problems[key] = problem

    if kind == "zookeeper" and not _clean(settings.get("servers", ""), Form.SERVERS):
        problems["servers"] = "enter the servers"  # or it would be a second name for those in [zookeeper]
    if kind == "alert" and not settings.get("url"):
        problems["url"] = "enter the URL"
    return problems


def _find_forbidden_value(key: str, value: str) -> str:
    if any(unicodedata.category(character) in _CONTROL_CATEGORIES for character in value):
        return "write it on one line, without control characters"
    if key == "url":
        return find_url_problem(_clean(value, Form.EXACT))
    if key == "sasl" and ":" not in value:
        return "enter a user and a password. Kerberos needs a configuration file"
    if key == "admin" and not _ADMIN_PORT_OR_OFF.fullmatch(value):
        return "enter a port, or off. Other addresses need a configuration file"
    return ""


def _clean(value: str, form: Form) -> str:
    """Return a value as the loader reads it. If it's unclear, the loader refuses it."""
    try:
        return clean_value(value, form)[0]
    except ValueError:
        return value
