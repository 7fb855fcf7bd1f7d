"""The file beside the database with what was saved in the browser, and what it may have.

It has ordinary sections, but it's no include. The web server writes it, so it's trusted as little as a form: it can
only add whole sections with a few options, it has no variables, and the other files must be valid without it.
People edit it by hand, too. An error costs only its own section, whose text stays until somebody repairs it.
"""

from __future__ import annotations

import contextlib
import os
import re
import unicodedata
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from zkdash.common.files import write_file
from zkdash.common.selector_syntax import has_tag_syntax
from zkdash.config import values
from zkdash.config.alerts import ALERT_PREFIX
from zkdash.config.cleaning import Form, clean_value
from zkdash.config.clusters import CLUSTER_PREFIX
from zkdash.config.ini import SectionText, printable, redact, split_sections
from zkdash.config.rules import EVERY_CLUSTER, RULES_SECTION, ZNODE_RULE_PREFIX, rule_options
from zkdash.config.saved_urls import find_url_problem
from zkdash.config.sections import find_forms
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
    "alert": ("url", "secret", "on", "clusters", "paths", "leave_to_teams"),
    "rule": ("path", "when", "clusters", "severity", "for"),
    "rules": ("clusters",),  # and one rule
    "alerts": ("heartbeat_url",),
}
"""The options in the forms."""
FURTHER_KEYS_BY_KIND = {
    "zookeeper": (
        "runbook", "owner", "session_timeout", "timeout", "probe", "probe_every", "probe_full_every", "sync_every",
        "commit_every", "app", "app_every",
    ),
    "alert": (
        "label", "severity", "for", "group_wait", "group_interval", "repeat_interval", "send_resolved", "weekly",
        "active", "time_zone", "mention",
    ),
}  # fmt: skip
"""What people may add by hand, because it runs no program, names no file or route, and makes zkdash contact nobody."""
SECRET_KEYS = ("auth", "sasl", "url", "secret", "heartbeat_url")
HEARTBEAT_SECTION = "alerts"
RULE_PREFIXES = (ZNODE_RULE_PREFIX, f"{RULES_SECTION}:")
_HEADER = f"""\
# Format {FORMAT}
# zkdash writes this file. It has secrets. A section loses its comments when its form is saved.
# To take a section over, copy it into your own configuration.
"""
_FORMAT_LINE = re.compile(r"# Format (\d{1,9})$", re.MULTILINE)
_ADMIN_URL_WITH_PORT = re.compile(r"http://\{host\}:\d+/commands")
_KEEP_INVALID_BYTES = "surrogateescape"
_INVALID_BYTE = re.compile("[\udc80-\udcff]")
_CONTROL_CATEGORIES = frozenset({"Cc", "Cs", "Zl", "Zp"})


@dataclass(frozen=True, slots=True)
class Part:
    """A section in the file, with its `syntax_error`. `section` is "" unless it's known which one that is."""

    section: str
    text: str = field(repr=False)
    settings: Settings = field(repr=False)
    line_by_key: Mapping[str, int] = field(compare=False)
    syntax_error: str = field(default="", compare=False)


@dataclass(frozen=True, slots=True)
class Saved:
    """What was saved. `damage` says why the whole file can't be used as it is.

    `problems` has the sections that aren't in use, and `taken` those of them whose name the other files have.
    `parts` are what the file has, and `previous` the sections that were in use before it was read. Those that are
    `kept` have their previous settings, because of that error in the file.
    `off_reason` is a sentence about why nothing can be saved; the other reasons are about clusters and rules.
    """

    path: Path | None = None
    sections: Sections = field(default_factory=dict, repr=False)
    damage: str = ""
    parts: tuple[Part, ...] = ()
    previous: Sections = field(default_factory=dict, repr=False, compare=False)
    kept: Mapping[str, str] = field(default_factory=dict)
    problems: Mapping[str, Problems] = field(default_factory=dict)
    taken: frozenset[str] = frozenset()
    off_reason: str = "Saving in the browser is off."
    cluster_off_reason: str = "Saving in the browser is off."
    rule_off_reason: str = "Saving in the browser is off."

    @property
    def is_writable(self) -> bool:
        return not self.off_reason

    @property
    def unused(self) -> dict[str, str]:
        """The reason for each section that isn't in use."""
        return {section: next(iter(problems.values())) for section, problems in self.problems.items()}

    @property
    def valid_sections(self) -> Sections:
        return {name: each for name, each in self.sections.items() if name in self.taken or name not in self.problems}

    @property
    def _file_errors(self) -> list[str]:
        """What is wrong outside the known sections, so that any section may be missing."""
        if self.damage:
            return [self.damage]
        return [part.syntax_error for part in self.parts if not part.section]

    @property
    def faults(self) -> list[str]:
        """The sections with errors that nobody has taken over, and the file itself if it has others."""
        sections = [section for section in (*self.problems, *self.kept) if section not in self.taken]
        return [*sections, str(self.path)] if self._file_errors else sections

    @property
    def may_lack_routes(self) -> bool:
        return bool(self._file_errors) or any(section.startswith(ALERT_PREFIX) for section in self.faults)

    def may_lack_cluster(self, name: str) -> bool:
        return bool(self._file_errors) or CLUSTER_PREFIX + name in self.faults

    def describe_trouble(self) -> list[str]:
        lines = [f"{self.path}: {error}" for error in self._file_errors]
        for section, reason in self.kept.items():
            lines.append(f"{self.path}: [{section}] has an error, so zkdash keeps its previous settings: {reason}")
        return lines + self._describe_unused(section for section in self.problems if section not in self.taken)

    def describe_taken(self) -> list[str]:
        """These are no trouble: copying a section into a file is how people take it over."""
        return self._describe_unused(section for section in self.problems if section in self.taken)

    def _describe_unused(self, sections: Iterable[str]) -> list[str]:
        reasons = self.unused
        return [f"{self.path}: [{redact(section)}] isn't in use: {reasons[section]}" for section in sections]


def find_own_file(store_url: str, environ: Mapping[str, str], suffix: str) -> Path | None:
    """With PostgreSQL, look where SQLite's file would be, so that a move loses neither alerts nor sign-in."""
    if store_url.startswith("sqlite:///"):
        database = Path(os.path.expanduser(store_url.removeprefix("sqlite:///"))).absolute()  # noqa: PTH111 - it never raises
        return database.with_suffix(suffix) if database.name else None
    folder = find_state_folder(environ)
    return (folder / FILE_NAME).with_suffix(suffix) if folder else None


def read_saved(path: Path, previous: Sections | None = None) -> Saved:
    """`previous` are the sections in use. They stay if the whole file is damaged."""
    previous = previous or {}
    if not os.path.lexists(path):
        damage = "this file is missing: restore it, or save a cluster or receiver to write it again" if previous else ""
        return Saved(path, previous, damage)
    try:
        text = file_text(path, errors=_KEEP_INVALID_BYTES)
    except ValueError as error:
        return Saved(path, previous, str(error))
    return parse_saved(path, text, previous)


def parse_saved(path: Path, text: str, previous: Sections) -> Saved:
    if not text:
        return Saved(path, previous, 'this file is empty: restore it, or write a comment such as "# none" into it')

    written_format = _FORMAT_LINE.match(text)
    is_newer = written_format is not None and int(written_format[1]) > FORMAT
    damage = "a newer zkdash wrote this file: upgrade zkdash to change it" if is_newer else ""
    if damage and previous:
        return Saved(path, previous, damage)

    parts = tuple(map(_read_part, split_sections(text)))
    sections = {part.section: part.settings for part in parts if part.section}
    if not all(part.section for part in parts):  # a section that is missing may be the one whose header is invalid
        sections |= {section: settings for section, settings in previous.items() if section not in sections}
    return Saved(path, sections, damage, parts, previous)


def _read_part(written: SectionText) -> Part:
    section = written.section
    errors = [(error.place.line, error.allowed) for error in written.errors]
    if section and (problem := _find_forbidden_section(section)):
        (reason,) = problem.values()
        errors.insert(0, (written.line_by_key[""], reason))
        section = ""

    settings = {}
    for key in written.settings:
        with_form = _clean_for_form(section, written.settings, key)
        if _INVALID_BYTE.search(key + with_form):
            errors.append((written.line_by_key[key], "not UTF-8 text: save the file in this encoding"))
        else:
            settings[key] = with_form

    syntax_error = "line {}: {}".format(*errors[0]) if errors else ""
    text = written.text.removeprefix(_HEADER).strip()
    return Part(section, text, settings, written.line_by_key, printable(syntax_error))


def _clean_for_form(section: str, settings: Settings, key: str) -> str:
    """Return a keyword or a list on one line, without comments and quotes, so that its form reads it as the loader."""
    value = settings[key]
    kind = section.partition(":")[0]
    is_in_form = key in KEYS_BY_KIND.get(kind, ()) or kind == RULES_SECTION
    form = find_forms(section, {"when": settings.get("when")}).get(key) if is_in_form else None
    if form not in (Form.WORD, Form.LIST, Form.SERVERS):
        return value

    text = _clean(value, form).replace("\t", " ").replace(",\n", ", ")
    has_unclear_lines = key == "clusters" and has_tag_syntax(text)  # they may mean "and" or "or"
    return text if has_unclear_lines else text.replace("\n", " ")


def write_text(path: Path, text: str) -> None:
    """Raises OSError."""
    write_file(path, text, errors=_KEEP_INVALID_BYTES)


def format_file(section_texts: Iterable[str]) -> str:
    return "\n".join([_HEADER, *(text.rstrip() + "\n" for text in section_texts)])


def format_section(section: str, settings: Settings) -> str:
    lines = [f"[{section}]"]
    for key, value in settings.items():
        text = value.replace("$", "$$").replace("\n", "\n  ")
        lines.append(f"{key} = {text}")
    return "".join(f"{line}\n" for line in lines)


def _find_forbidden_section(section: str) -> Problems:
    kind, _, name = section.partition(":")
    if kind not in KEYS_BY_KIND or section == RULES_SECTION or section.startswith(f"{HEARTBEAT_SECTION}:"):
        return {"": "only clusters, receivers, rules and the heartbeat can be saved"}
    if kind in (RULES_SECTION, HEARTBEAT_SECTION):  # zkdash names these
        return {}
    try:
        values.name(name)
    except ValueError as error:
        return {"name": str(error)}
    return {}


def find_forbidden(section: str, settings: Settings) -> Problems:
    """Return what only a configuration file may have. Both the forms and the file pass this."""
    kind = section.partition(":")[0]
    problems = dict(_find_forbidden_section(section))
    if kind not in KEYS_BY_KIND:
        return problems

    rule_keys = [rule.key for rule in rule_options().values() if kind == RULES_SECTION and rule.key in settings]
    for key, value in settings.items():
        if key in FURTHER_KEYS_BY_KIND.get(kind, ()):
            continue
        if key not in (*KEYS_BY_KIND[kind], *rule_keys):
            problems[key] = "this option is unknown, or needs a configuration file"
        elif problem := _find_forbidden_value(key, value):
            problems[key] = problem

    if kind == "zookeeper" and not _clean(settings.get("servers", ""), Form.SERVERS):
        problems["servers"] = "enter the servers"  # or it would be a second name for those in [zookeeper]
    if kind == "alert" and not settings.get("url"):
        problems["url"] = "enter the URL"
    if kind == HEARTBEAT_SECTION and not settings.get("heartbeat_url"):
        problems["heartbeat_url"] = "enter the URL"
    if kind == RULES_SECTION and (len(rule_keys) != 1 or not _is_one_cluster_or_all(settings.get("clusters", ""))):
        problems[""] = "here, a section sets one rule, for one cluster or for *. Others need a configuration file"
    return problems


def _is_one_cluster_or_all(text: str) -> bool:
    with contextlib.suppress(ValueError):
        return text == EVERY_CLUSTER or bool(values.name(text))
    return False


def _find_forbidden_value(key: str, value: str) -> str:
    one_line = value.replace("\n", " ") if key == "paths" else value  # people write them as in a grant
    if any(unicodedata.category(character) in _CONTROL_CATEGORIES for character in one_line):
        return "write it on one line, without control characters"
    if key in ("url", "heartbeat_url"):
        return find_url_problem(_clean(value, Form.EXACT))
    if key == "sasl" and ":" not in value:
        return "enter a user and a password. Kerberos needs a configuration file"
    if key == "admin" and not _is_off_or_own_admin_server(value):
        return "write off, or http://{host}:PORT/commands. Other addresses need a configuration file"
    return ""


def _is_off_or_own_admin_server(text: str) -> bool:
    with contextlib.suppress(ValueError):
        return all(map(_ADMIN_URL_WITH_PORT.fullmatch, values.admin_urls(text)))
    return False


def _clean(value: str, form: Form) -> str:
    """Return a value as the loader reads it. If it's unclear, the loader refuses it."""
    try:
        return clean_value(value, form)[0]
    except ValueError:
        return value
