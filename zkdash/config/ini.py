"""Read INI files and their sections, and report every problem with its file and line.

The syntax is that of asab, which uses configparser. zkdash can't use asab.Config, because that can only be loaded once,
exits the process on errors, and includes files from ZooKeeper; and configparser doesn't keep line numbers.
"""

from __future__ import annotations

import contextlib
import glob
import os
import re
import stat
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from itertools import pairwise
from pathlib import Path

from zkdash.common.words import abridge
from zkdash.config import zoo_cfg
from zkdash.config.cleaning import DOUBLED_DOLLAR, Form, Forms, advise_on_semicolon_in_selector, clean_value
from zkdash.config.grammar import remove_doubtful_comments
from zkdash.config.includes import (
    FileState,
    Includes,
    advise_on_doubtful_copies,
    find_included_files,
    is_for_empty_directory,
    read_file_states,
)
from zkdash.config.named_files import NamedFiles
from zkdash.config.text_files import file_text

_SECTION = re.compile(r"\[\s*(?P<name>[^\]]+?)\s*(?:\]\s*(?:[#;].*)?|$)")
_NAMED_HEADER = re.compile(r"\[(?:zookeeper|alert):[\w.-]+\]")
_HEADER_WITHOUT_BRACKET = re.compile(r"(?:zookeeper|alert)[: ][\w.-]+\]?")
_HEADER_IN_COMMENT = re.compile(r"\s*[#;][#;\s]*\[(?:zookeeper|alert):")
_MAIN_OPTION = re.compile(r"\s*(?:servers|url)\s*[=:]", re.IGNORECASE)
_OPTION = re.compile(r"(?P<key>[^=:]+?)\s*[=:]\s*(?P<value>.*)")
_VARIABLE = re.compile(r"\$(?:(?P<dollar>\$)|(?P<bare>[A-Za-z_]\w*)|\{(?P<braced>[^}]*)\}?)", re.ASCII)
_WORD = re.compile(r"[^\s,;]+")
_FORMS_OF_RAW_LISTS = (Form.LIST, Form.PATH, Form.NAMES, Form.PAIRS)
_KEYS_WITH_SERVERS = ("z_path", "servers")
_MAX_NESTING = 10
"""How deeply references to other values may be nested."""
MAX_SHOWN_CHARS = 80
HIDDEN = "(hidden)"
_JOINERS = "\u200c\u200d"


@dataclass(slots=True)
class Document:
    """The content of the files. None stands for an invalid value, whose error is already in `errors`.

    `warnings` are about accepted values that should be written differently. `secrets` are values from the
    environment and from [passwords], which other values may contain. `raw_lists` has lists with their comments.
    """

    values: dict[str, dict[str, str | None]] = field(default_factory=dict)
    locations: dict[tuple[str, str], SourceLocation] = field(default_factory=dict)
    raw_lists: dict[tuple[str, str], str] = field(default_factory=dict)
    files: list[Path] = field(default_factory=list)
    includes: dict[tuple[Path, str], tuple[FileState, ...]] = field(default_factory=dict)
    errors: list[ConfigProblem] = field(default_factory=list)
    warnings: list[ConfigProblem] = field(default_factory=list)
    secrets: set[str] = field(default_factory=set, repr=False)
    named_files: NamedFiles = field(default_factory=NamedFiles)
    ignored_changes: list[ConfigProblem] = field(default_factory=list)
    """Why files that options name can't be used as they are now."""
    main_texts: dict[Path, str] = field(default_factory=dict, repr=False)
    included_texts: dict[Path, str] = field(default_factory=dict, repr=False)
    previous_included_texts: Mapping[Path, str] = field(default_factory=dict, repr=False)
    main_values: dict[str, dict[str, str]] = field(default_factory=dict, repr=False)
    """The values as they are written in the files that weren't included."""
    replaced_locations: dict[tuple[str, str], SourceLocation] = field(default_factory=dict)
    """Where options were set before a later file left out some of their words."""
    replaced_sections: list[ReplacedSection] = field(default_factory=list, repr=False)
    """Named clusters as they were before a later file gave them servers."""
    replaced_masks: list[ReplacedSection] = field(default_factory=list, repr=False)
    """Each option of [masking] that a later file has set again."""
    merged_grants: list[ReplacedSection] = field(default_factory=list, repr=False)
    """Where several files have a grant: what it was before each further file, and what that file says alone."""
    displaced_sections: list[str] = field(default_factory=list)
    """The sections that displaced.py has added."""
    sign_in_files: tuple[Path, ...] = ()
    """The file of `zkdash setup`, if it existed when zkdash started."""

    def section(self, name: str) -> Mapping[str, str | None]:
        """Return the options that are set in a section, with their values."""
        return self.values.get(name, {})

    def has(self, section: str, key: str) -> bool:
        """Return whether an option is set and not empty."""
        return self.values.get(section, {}).get(key, "") != ""

    def list_sections(self, prefix: str) -> list[str]:
        """Return the names of the sections that begin with a prefix such as "alert:", in the order of the files."""
        return [section for section in self.values if section.startswith(prefix)]

    def location(self, section: str, key: str = "") -> SourceLocation:
        """Return where an option was set, or where its section begins if the option is missing."""
        if (section, key) in self.locations:
            return self.locations[section, key]
        return self.locations.get((section, ""), SourceLocation("the configuration"))

    def list_files_in_folders(self) -> set[str]:
        """Return the files that a pattern with wildcards has included."""
        paths: set[str] = set()
        for (_, pattern), files in self.includes.items():
            if glob.has_magic(pattern):
                paths.update(str(file.path) for file in files)
        return paths

    def find_folder(self, section: str, key: str) -> Path:
        """Return the folder of the file that sets an option."""
        return Path(self.location(section, key).file).absolute().parent

    def override(self, section: str, key: str, value: str, *, source: str) -> None:
        """Set an option from outside the files. Messages name `source`, such as "--listen", in place of a file."""
        self.values.setdefault(section, {})[key] = value
        self.locations[section, key] = SourceLocation(source)

    def warn_of_section(self, section: str, advice: str) -> None:
        self.warnings.append(ConfigProblem(section, "", None, advice, self.location(section)))

    def add_source_error(self, location: SourceLocation, message: str, suggestion: str = "") -> None:
        """Add an error about a whole file or a line, which belongs to no option."""
        self.errors.append(ConfigProblem("", "", None, message, location, suggestion))

    def warning(self, section: str, key: str, advice: str, *, secret: bool = False) -> None:
        """Add a warning about an accepted value. `advice` says how to write it instead. A secret is hidden."""
        value = HIDDEN if secret else redact(self.values[section][key] or "")
        self.warnings.append(ConfigProblem(section, key, value, advice, self.location(section, key)))

    def note_ignored_change(self, section: str, key: str, reason: str) -> None:
        """Note that an option keeps its previous value, because its file has become unusable."""
        advice = f"zkdash keeps the previous value: {reason}"
        self.ignored_changes.append(ConfigProblem(section, key, None, advice, self.location(section, key)))

    def error(self, section: str, key: str, advice: str, *, show: bool = True, secret: bool = False) -> None:
        """Add an error, with the option's value unless `show` is False. A secret is hidden."""
        value = self.section(section).get(key) if show else None
        if value is not None:
            value = HIDDEN if secret else redact(value)
        self.errors.append(ConfigProblem(section, key, value, advice, self.location(section, key)))


@dataclass(frozen=True, slots=True)
class ReplacedSection:
    """Options with their locations. `place` has servers, a mask or a grant, and `replaced_at` what displaces it."""

    section: str
    settings: dict[str, str | None] = field(repr=False)
    locations: dict[str, SourceLocation]
    place: SourceLocation
    replaced_at: SourceLocation


class _Variables:
    """Expands variables in values.

    `$NAME` and `${NAME}` are environment variables. If there is none, `${key}` and `${section:key}` are other values.
    `$$` is a dollar sign, and so is a `$` before anything else, as in `^x$` or `$.user`.
    """

    def __init__(self, document: Document, environ: Mapping[str, str]) -> None:
        self._document = document
        self._environ = dict(environ)  # os.environ raises for names that the locale can't encode
        self.used_values: set[str] = set()

    def expand(self, section: str, key: str, depth: int = 0) -> str:
        """Return a value of the document with its variables replaced. Raises KeyError for an unknown one."""
        text = self._document.values[section][key] or ""
        return _VARIABLE.sub(lambda reference: self._resolve(reference, section, key, depth), text)

    def _resolve(self, reference: re.Match[str], section: str, key: str, depth: int) -> str:
        if reference["dollar"]:
            return "$"

        name = reference["bare"] or reference["braced"]
        if name == "THIS_DIR":
            return str(self._document.find_folder(section, key))
        if name in self._environ:
            self.used_values.add(self._environ[name])
            return self._environ[name]

        if not reference["braced"] or depth == _MAX_NESTING:
            raise KeyError(name)
        other_section, _, other_key = name.rpartition(":")
        return self.expand(other_section or section, other_key.lower(), depth + 1)

    def expand_or_report(self, section: str, key: str) -> str | None:
        """Return an option's value with its variables replaced. If that fails, note the error and return None."""
        try:
            value = self.expand(section, key)
            value.encode()  # fails if a variable has bytes that aren't UTF-8
        except KeyError:
            message = (
                "unknown variable: $NAME and ${NAME} are environment variables, and this one isn't set;"
                " ${section:key} is another value of the configuration; a plain $ is written $$"
            )
        except UnicodeEncodeError:
            message = "not UTF-8 text"
        else:
            return value
        self._document.error(section, key, message, show=False)
        return None


def read(
    files: Iterable[Path],
    environ: Mapping[str, str],
    find_forms: Forms = lambda _section, _settings: {},
    previous_included_texts: Mapping[Path, str] | None = None,
) -> Document:
    """Read the files and their includes; later ones override earlier ones. Errors are noted, never raised."""
    document = Document(previous_included_texts=previous_included_texts or {})
    variables = _Variables(document, environ)
    for path in files:
        _read_file(document, variables, path, included_at=None)

    # A value may refer to any other, so each step is finished for all values before the next one begins.
    forms_by_section = {section: find_forms(section, settings) for section, settings in document.values.items()}
    for section, key in _list_options(document):
        if forms_by_section[section].get(key) in _FORMS_OF_RAW_LISTS:
            _save_raw_list(document, variables, section, key)

    for section, key in _list_options(document):
        _clean_option(document, section, key, forms_by_section[section])
    for replaced in (*document.replaced_sections, *document.replaced_masks, *document.merged_grants):
        _expand_replaced_section(document, replaced, environ, forms_by_section[replaced.section])

    expanded = {}
    for section, key in _list_options(document):
        form = forms_by_section[section].get(key)
        expanded[section, key] = _expand_option(document, variables, section, key, form)
    for (section, key), value in expanded.items():
        document.values[section][key] = value

    passwords = document.section("passwords").values()
    document.secrets = {secret for secret in (*document.secrets, *variables.used_values, *passwords) if secret}
    return document


def _expand_replaced_section(
    document: Document, replaced: ReplacedSection, environ: Mapping[str, str], forms: Mapping[str, Form]
) -> None:
    """Clean and expand its values as if no file had replaced them. Their errors aren't the document's."""
    section = replaced.section
    earlier = Document(
        values=document.values | {section: replaced.settings},
        locations=document.locations | {(section, key): place for key, place in replaced.locations.items()},
    )
    for key in replaced.settings:
        _clean_option(earlier, section, key, forms)

    variables = _Variables(earlier, environ)
    expanded = {key: _expand_option(earlier, variables, section, key, forms.get(key)) for key in replaced.settings}
    replaced.settings.update(expanded)
    document.secrets |= variables.used_values


def parse_sections(text: str) -> tuple[dict[str, dict[str, str]], list[ConfigProblem]]:
    """Return the sections of a text that have options, and the syntax errors. Only $$ is expanded."""
    document = Document()
    _FileParser(document, "").parse(text)
    sections = {section: _undouble_dollars(settings) for section, settings in document.values.items() if settings}
    return sections, document.errors


def _undouble_dollars(settings: Mapping[str, str | None]) -> dict[str, str]:
    return {key: (value or "").replace("$$", "$") for key, value in settings.items()}


@dataclass(frozen=True, slots=True)
class SectionText:
    """A section as it's written, up to the next one. `section` is "" if its header is missing, invalid or repeated.

    `line_by_key` has the lines in the file, and that of the header under "".
    """

    section: str
    text: str = field(repr=False)
    settings: dict[str, str] = field(repr=False)
    line_by_key: dict[str, int]
    errors: tuple[ConfigProblem, ...]


def split_sections(text: str) -> list[SectionText]:
    """Parse each section of a text by itself, so that an error stays within it. Only $$ is expanded."""
    whole = _FileParser(Document(), "")
    whole.parse(text)
    lines = text.split("\n")
    starts = sorted({1, *whole.header_lines, *_find_headers_in_comments(lines, set(whole.header_lines))})

    parts = []
    first_line_by_section: dict[str, int] = {}
    for start, end in pairwise([*starts, len(lines) + 1]):
        part = _parse_section_text("\n".join(lines[start - 1 : end - 1]), start)
        first_line = first_line_by_section.setdefault(part.section, start)
        if part.section and first_line != start:
            message = f"[{redact(part.section)}] is repeated; it's also on line {first_line}"
            part = replace(part, section="", errors=(ConfigProblem("", "", None, message, SourceLocation("", start)),))
        if part.section or part.errors:  # and not only the comments before the first section
            parts.append(part)
    return parts


def _find_headers_in_comments(lines: list[str], header_lines: set[int]) -> Iterator[int]:
    """Yield the lines of headers that were commented out without their options.

    That is certain if both sides have `servers` or `url`, because each cluster and receiver has exactly one of them.
    """
    has_main_option = False
    comment_line = None
    for number, line in enumerate(lines, 1):
        if number in header_lines:
            has_main_option = False
            comment_line = None
        elif has_main_option and _HEADER_IN_COMMENT.match(line):
            comment_line = number
        elif _MAIN_OPTION.match(line):
            if comment_line is not None:
                yield comment_line
            has_main_option = True
            comment_line = None


def _parse_section_text(text: str, first_line: int) -> SectionText:
    document = Document()
    _FileParser(document, "", first_line).parse(text)

    has_invalid_header = any(error.place.line == first_line for error in document.errors)
    section = "" if has_invalid_header else next(iter(document.values), "")
    settings = _undouble_dollars(document.section(section))
    line_by_key = {key: document.location(section, key).line for key in settings} | {"": first_line}
    return SectionText(section, text, settings, line_by_key, tuple(document.errors))


def add_section(
    document: Document, section: str, settings: Mapping[str, str], source: SourceLocation, find_forms: Forms
) -> None:
    """Add a section from outside the files, whose values are written as in a file, but have no variables."""
    document.values[section] = dict(settings)
    document.locations[section, ""] = source
    forms = find_forms(section, settings)
    for key, text in settings.items():
        if forms.get(key) in _FORMS_OF_RAW_LISTS:
            document.raw_lists[section, key] = text
        warning_count = len(document.warnings)
        _clean_option(document, section, key, forms)
        if forms.get(key) in (Form.EXACT, Form.EXPRESSION):  # in a form's field, quotes and # are part of the value
            del document.warnings[warning_count:]


def _list_options(document: Document) -> Iterator[tuple[str, str]]:
    """Yield the section and the key of each option that is set."""
    for section, settings in document.values.items():
        for key in settings:
            yield section, key


def _save_raw_list(document: Document, variables: _Variables, section: str, key: str) -> None:
    """Keep a list as it's written. If a variable in it isn't set, what may be a comment is one."""
    try:
        document.raw_lists[section, key] = variables.expand(section, key)
    except KeyError:  # the unknown variable may be in a comment, such as #$OLD
        document.values[section][key] = remove_doubtful_comments(document.values[section][key] or "")


def _clean_option(document: Document, section: str, key: str, forms: Mapping[str, Form]) -> None:
    """Remove comments and quotes from a value. Note an error or a warning if it's unclear what the writer meant."""
    settings = document.values[section]
    text = settings[key] or ""
    form = forms.get(key, Form.EXACT)
    is_secret = form is Form.EXACT

    indentation_advice = _advise_on_indented_option(key, text, forms)
    if indentation_advice and form not in (Form.EXACT, Form.EXPRESSION):
        document.error(section, key, indentation_advice, show=False)
        settings[key] = None
        return

    try:
        settings[key], advice = clean_value(text, form)
    except ValueError as error:
        document.error(section, key, str(error), show=not indentation_advice, secret=is_secret)
        settings[key] = None
        return

    if key == "clusters" and form is Form.LIST:
        advice = advise_on_semicolon_in_selector(text)
    advice = indentation_advice or advice
    if advice and key in forms:
        document.warning(section, key, advice, secret=is_secret)


def _advise_on_indented_option(key: str, text: str, section_keys: Collection[str]) -> str:
    """Return advice if a further line of a value looks like another option of the same section; otherwise ""."""
    first_line, *further_lines = text.split("\n")
    if not first_line or "=" in first_line:
        return ""  # a list of NAME=value

    for line in further_lines:
        match = re.match(r"([\w-]+)\s*=", line)
        if match and match[1] in section_keys:
            return f"{match[1]} is indented, so it continues the value of {key}: remove the spaces before it"
    return ""


def _expand_option(document: Document, variables: _Variables, section: str, key: str, form: Form | None) -> str | None:
    """Return the expanded value, without the quotes that env files leave around the values of variables."""
    text = document.values[section][key]
    if text is None:
        return None

    value = variables.expand_or_report(section, key)
    if form in (Form.EXACT, Form.EXPRESSION) and "$$" in text:
        document.warning(section, key, DOUBLED_DOLLAR, secret=True)
    if form in (Form.NAME, Form.PATH) and "$$" in text:
        return value  # its backticks are gone already

    # Clean it again, because env files leave quotes around the values of variables.
    if form and value and "$" in text:
        with contextlib.suppress(ValueError):
            value, _ = clean_value(value, form)
    return value


def _read_file(document: Document, variables: _Variables, path: Path, included_at: SourceLocation | None) -> None:
    location = SourceLocation(str(path))
    try:
        text = file_text(path)
    except ValueError as error:
        if included_at:
            document.errors.append(_build_include_problem(str(path), str(error), included_at))
        else:
            document.add_source_error(location, str(error))
        return

    if included_at:
        text = text or _keep_emptied_file(document, path)
        document.included_texts[path] = text
    else:
        document.main_texts[path] = text

    document.files.append(path)
    if zoo_cfg.is_zoo_cfg(text):
        message = "this is a ZooKeeper configuration file; zkdash needs its own"
        document.add_source_error(location, message, zoo_cfg.suggest_section(text))
        return

    _FileParser(document, str(path)).parse(text)
    if not included_at:
        _note_main_values(document, str(path))
    if "include" in document.section("general"):
        _read_includes(document, variables, path.absolute().parent)


def _note_main_values(document: Document, file: str) -> None:
    for section, key in _list_options(document):
        if document.location(section, key).file == file:
            document.main_values.setdefault(section, {})[key] = document.values[section][key] or ""


def _keep_emptied_file(document: Document, path: Path) -> str:
    """Return the previous text of an included file that has no bytes, because its writer may only have truncated it."""
    previous = document.previous_included_texts.get(path, "")
    if any(_SECTION.match(line.strip()) for line in previous.split("\n")):
        advice = (
            "this file is empty, so zkdash keeps its previous content."
            ' To remove its clusters and other sections, write only a comment into it, such as "# none"'
        )
        document.ignored_changes.append(ConfigProblem("", "", None, advice, SourceLocation(str(path))))
    return previous


class _FileParser:
    """Adds the options of one file to the document, without expanding them.

    Lines that are indented further than a key, items of a YAML list, and elements of XML continue its value.
    Continuation lines of an invalid line are skipped, too, because they may be part of a secret.
    """

    def __init__(self, document: Document, file: str, first_line: int = 1) -> None:
        self._document = document
        self._file = file
        self._line_number = first_line - 1
        self.header_lines: list[int] = []
        """The lines that begin a section, or were meant to."""
        self._section = ""
        self._has_reported_stray_line = False
        self._key_indent = 0
        self._continuable_value_lines: list[str] | None = None
        """The lines of the value that the next line may continue."""
        self._first_line_numbers: dict[tuple[str, str], int] = {}
        """Where each option is in this file, by section and key. The key of a section's header is ""."""
        self._value_lines: dict[tuple[str, str], list[str]] = {}

    def parse(self, content: str) -> None:
        for line in content.split("\n"):
            self._line_number += 1
            self._parse_line(line)

        for (section, key), lines in self._value_lines.items():
            if section.startswith("zookeeper:") and key in _KEYS_WITH_SERVERS:
                self._note_replaced_section(section, key, "".join(lines))
        for section in dict.fromkeys(section for section, _ in self._value_lines):
            if section.startswith("grant:") and self._document.section(section):
                self._note_merged_grant(section)
        for (section, key), lines in self._value_lines.items():
            self._set_option(section, key, "\n".join(lines).rstrip())

    def _note_replaced_section(self, section: str, key: str, text: str) -> None:
        """Keep what earlier files say about a cluster whose servers this one sets, unless it clearly overrides them."""
        document = self._document
        settings = dict(document.section(section))
        earlier_key = next((each for each in _KEYS_WITH_SERVERS if settings.get(each)), None)
        if earlier_key is None or not text:
            return
        if _VARIABLE.search(text) and not _VARIABLE.search(settings[earlier_key] or ""):
            return  # the environment is to choose the servers

        locations = {each: document.location(section, each) for each in settings}
        replaced_at = SourceLocation(self._file, self._first_line_numbers[section, key])
        replaced = ReplacedSection(section, settings, locations, locations[earlier_key], replaced_at)
        document.replaced_sections.append(replaced)

    def _note_merged_grant(self, section: str) -> None:
        document = self._document
        earlier = dict(document.section(section))
        own: dict[str, str | None] = {
            key: "\n".join(lines).rstrip() for (each, key), lines in self._value_lines.items() if each == section
        }
        there = document.location(section, next(iter(earlier)))
        here = SourceLocation(self._file, self._first_line_numbers[section, ""])
        document.merged_grants += [
            ReplacedSection(section, earlier, dict.fromkeys(earlier, there), there, here),
            ReplacedSection(section, own, dict.fromkeys(own, here), here, here),
        ]

    def _set_option(self, section: str, key: str, text: str) -> None:
        document = self._document
        location = SourceLocation(self._file, self._first_line_numbers[section, key])
        if section == "masking" and (earlier_mask := document.section(section).get(key)):
            earlier_at = document.location(section, key)
            replaced = ReplacedSection(section, {key: earlier_mask}, {key: earlier_at}, earlier_at, location)
            document.replaced_masks.append(replaced)

        earlier_text = remove_doubtful_comments(document.section(section).get(key) or "")
        if not set(_WORD.findall(earlier_text)) <= set(_WORD.findall(text)):
            document.replaced_locations[section, key] = document.location(section, key)
        document.values[section][key] = text
        document.locations[section, key] = location

    def _parse_line(self, line: str) -> None:
        text = line.strip()
        indent = len(line) - len(line.lstrip())
        if text.startswith(("#", ";")):
            return

        if self._continuable_value_lines is not None and _continues_value(
            self._continuable_value_lines, text, is_indented=indent > self._key_indent
        ):
            self._continuable_value_lines.append(text)
        elif header := _SECTION.match(text):
            self._continuable_value_lines = None
            self.header_lines.append(self._line_number)
            self._begin_section(header, text)
        elif text:
            if _HEADER_WITHOUT_BRACKET.fullmatch(text):
                self.header_lines.append(self._line_number)
            self._key_indent = indent
            self._continuable_value_lines = self._begin_option(text)

    def _begin_section(self, header: re.Match[str], text: str) -> None:
        section = self._section = header["name"]
        if "]" not in text:
            self._add_error_at_current_line(f"the ] is missing: write [{redact(section)}]")
        elif header.end() < len(text):
            self._add_error_at_current_line(f"text after [{redact(section)}]: put the section name on its own line")

        first_line = self._first_line_numbers.setdefault((section, ""), self._line_number)
        if first_line != self._line_number and ":" in section:  # [web] may go on later; a repeated name is a slip
            self._add_error_at_current_line(f"[{redact(section)}] is repeated; it's also on line {first_line}")

        self._document.values.setdefault(section, {})
        self._document.locations[section, ""] = SourceLocation(self._file, first_line)

    def _begin_option(self, text: str) -> list[str]:
        """Return the list that collects the lines of its value. That of an invalid line is never used."""
        section = self._section
        if not section:
            if not self._has_reported_stray_line:
                self._add_error_at_current_line(_advise_on_line_without_section(text))
            self._has_reported_stray_line = True
            return []

        option = _OPTION.match(text)
        if option is None:
            self._add_error_at_current_line(f'neither "key = value" nor a [section] (in [{redact(section)}])')
            return []

        key = option["key"].lower()
        first_line = self._first_line_numbers.setdefault((section, key), self._line_number)
        if first_line != self._line_number:
            self._add_error_at_current_line(f"{redact(key)} is repeated; it's also on line {first_line}")
            return []

        self._value_lines[section, key] = [option["value"]]
        return self._value_lines[section, key]

    def _add_error_at_current_line(self, message: str) -> None:
        self._document.add_source_error(SourceLocation(self._file, self._line_number), message)


def _advise_on_line_without_section(text: str) -> str:
    if _HEADER_WITHOUT_BRACKET.fullmatch(text):
        return "a section's name needs both brackets, such as [zookeeper:prod]"
    return "a line without a [section]: write one above it, such as [zookeeper:prod]"


def _continues_value(value_lines: list[str], line: str, *, is_indented: bool) -> bool:
    """Return whether a line belongs to the value before it."""
    if _NAMED_HEADER.fullmatch(line) and any(value_lines):  # as a whole value, [zookeeper:2181] is a list of servers
        return False
    is_yaml_item = line.startswith("- ")
    if not line or is_indented or is_yaml_item:
        return True

    first_text = next((text for text in value_lines if text), "")
    may_be_xml = not first_text or first_text.startswith("<")
    return may_be_xml and line.startswith("<")


def _read_includes(document: Document, variables: _Variables, folder: Path) -> None:
    """Read the files in [general] include, and remove that option, because each file may have its own."""
    _clean_option(document, "general", "include", {"include": Form.LIST})
    text = variables.expand_or_report("general", "include") or ""
    location = document.location("general", "include")
    del document.values["general"]["include"]

    separator = r"[\n,;]" if "\n" in text else r"[\s,;]+"  # on a line of its own, a pattern may have spaces
    for pattern in re.split(separator, text):
        if pattern.strip():
            _read_included_pattern(document, variables, folder, pattern.strip(), location)


def _read_included_pattern(
    document: Document, variables: _Variables, folder: Path, pattern: str, location: SourceLocation
) -> None:
    """Read the files that match one pattern of `include`, except those that have been read before."""
    if pattern.startswith(("zookeeper:", "zookeepers:")):
        message = "zkdash doesn't read its configuration from ZooKeeper: use a file"
        document.errors.append(_build_include_problem(pattern, message, location))
        return

    document.includes[folder, pattern] = read_file_states(folder, pattern)
    if not document.includes[folder, pattern] and not is_for_empty_directory(folder, pattern):
        advice = "no file matches this yet: it's looked up beside this file, then in the working directory"
        document.warnings.append(_build_include_problem(pattern, advice, location))
    for advice in advise_on_doubtful_copies(folder, pattern):
        document.warnings.append(_build_include_problem(pattern, advice, location))

    for path in find_included_files(folder, pattern):
        if glob.has_magic(pattern) and path.parent.stat().st_mode & stat.S_IWOTH:
            message = f"this directory is world-writable: chmod o-w {path.parent}"
            document.errors.append(_build_include_problem(pattern, message, location))
            return
        # Path.resolve() raises RuntimeError for a symlink that leads to itself.
        if os.path.realpath(path) not in map(os.path.realpath, document.files):
            _read_file(document, variables, path, included_at=location)


def _build_include_problem(pattern: str, message: str, location: SourceLocation) -> ConfigProblem:
    return ConfigProblem("general", "include", redact(pattern), message, location)


@dataclass(frozen=True, slots=True)
class SourceLocation:
    """Where an option or section was set: a file and its line (0: unknown), or a source such as "--listen"."""

    file: str
    line: int = 0

    def __str__(self) -> str:
        return f"{self.file}:{self.line}" if self.line else self.file


@dataclass(frozen=True, slots=True)
class ConfigProblem:
    """An error or a warning. `value` is the part that may be shown (None: nothing), `allowed` says what to write.

    `suggestion` are further lines for a terminal, which can be copied.
    """

    section: str
    key: str
    value: str | None
    allowed: str
    place: SourceLocation
    suggestion: str = ""

    @property
    def option(self) -> str:
        """The section and the key, as far as it has them: "[web] listen"."""
        section = f"[{self.section}]" if self.section else ""
        return " ".join(filter(None, (section, self.key)))

    @property
    def where(self) -> str:
        """The file, the line and the option, without any part of the value."""
        return printable(f"{self.place}: {self.option}")

    def __str__(self) -> str:
        option = self.option
        if self.value is not None:
            option += f" = {self.value}"
        return printable(": ".join(filter(None, (str(self.place), option, self.allowed))))


class ConfigError(Exception):
    """Raised if the configuration is invalid. `errors` contains all errors; the message has a line for each."""

    def __init__(self, errors: tuple[ConfigProblem, ...], includes: Includes) -> None:
        self.errors = errors
        self.includes = includes
        super().__init__("\n".join(map(str, errors)))


def redact(value: str) -> str:
    """Make a value safe to show: shorten it to one printable line, and hide anything before an "@"."""
    if "-----BEGIN" in value:
        return HIDDEN  # a private key was pasted instead of its file name
    if "<identity>" in value or "<password>" in value:
        return HIDDEN  # ClickHouse's credentials were pasted with its servers
    value = re.sub(r"^([\w+.-]+://)?.*@", r"\1***@", value, flags=re.DOTALL)  # user:password@, but not the scheme
    value = printable(value)
    return abridge(value, MAX_SHOWN_CHARS)


def printable(text: str) -> str:
    """Escape characters that aren't printable or that a terminal would interpret, except for joiners."""
    return "".join(map(_escape_unprintable, text))


def _escape_unprintable(character: str) -> str:
    if character.isprintable() or character in _JOINERS:
        return character
    return ascii(character)[1:-1]  # without the quotes that ascii() adds
