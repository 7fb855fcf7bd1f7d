"""Declare options as fields of dataclasses, and read their values.

Each option is declared once, with its default and its parser. The text below the field is its description:

    connections: int = option("connections", "10000", _connections)

zkdash/config/sections.py lists the sections that these options belong to.
"""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Callable, Hashable, Iterable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from zkdash.config import values
from zkdash.config.cleaning import Form, clean_value
from zkdash.config.ini import Document


@dataclass(frozen=True, slots=True)
class Option:
    """An option. `key` and `default` are spelled as in the file. `words` is its description, unless a field has it.

    `parse` returns the value, or raises ValueError with the allowed values. `unset` is the value of an option that is
    missing or empty, if `parse` doesn't accept that. The value of a `secret` is never shown. With `from_file`, KEY_file
    may name a file that contains it. `form` says what the value can contain, if that doesn't follow from the rest.
    """

    key: str
    default: str
    parse: Callable[[str], Any]
    words: str = ""
    secret: bool = False
    from_file: bool = False
    unset: Any = ...
    form: Form | None = None

    @property
    def reads_as(self) -> Form:
        """What comments and quotes in the value mean."""
        if self.form:
            return self.form
        if self.secret:
            return Form.EXACT
        if self.parse is values.one_line:
            return Form.TEXT
        if self.parse is str:
            return Form.NAME

        try:
            default = self.value
        except ValueError:  # a required option, whose empty default is no value
            return Form.NAME
        return Form.LIST if isinstance(default, (tuple, frozenset)) else Form.WORD

    @property
    def value(self) -> Any:
        """The value to use if the option isn't set."""
        has_value_for_unset = self.unset is not ...  # None is a possible value
        return self.unset if has_value_for_unset else self.parse(self.default)


def option(key: str, default: str, parse: Callable[[str], Any], words: str = "", **more: Any) -> Any:
    """Declare an option as a field of a dataclass; see Option. The text below the field is its description."""
    declared = Option(key, default, parse, words, **more)
    metadata = {"option": declared, "options": (declared,)}
    return dataclasses.field(default=declared.value, repr=not declared.secret, metadata=metadata)


def combined(*options: Option, default: Any) -> Any:
    """Declare a dataclass field whose value is computed from several options, or depends on other sections."""
    is_secret = any(option.secret for option in options)
    return dataclasses.field(default=default, repr=not is_secret, metadata={"options": options})


def options_of(config: type) -> tuple[Option, ...]:
    """Return the options of a dataclass in the order of its fields."""
    options: list[Option] = []
    for field in dataclasses.fields(config):
        options.extend(field.metadata.get("options", ()))
    return tuple(options)


def list_keys(options: Iterable[Option]) -> frozenset[str]:
    """Return all keys that the configuration file may contain for these options, including KEY_file."""
    keys = set()
    for declared in options:
        keys.add(declared.key)
        if declared.from_file:
            keys.add(f"{declared.key}_file")
    return frozenset(keys)


def read_section[T](document: Document, section: str, config_class: type[T]) -> T:
    """Read a section that needs no other checks than those of its options."""
    reader = SectionReader(document, section, options_of(config_class))
    return config_class(**reader.fields(config_class))


class SectionReader:
    """Reads the options of `section`, falling back to `parents`, nearest first.

    Errors are noted in the document. `invalid` contains the options whose invalid values were replaced by the default.
    """

    def __init__(self, document: Document, section: str, options: Iterable[Option], *parents: str) -> None:
        self.document = document
        self.section = section
        self._sections = (section, *parents)
        self._options = {option.key: option for option in options}
        self._errors_before = len(document.errors)
        self.invalid: set[str] = set()

    @property
    def is_valid(self) -> bool:
        """True if no options are invalid, and no errors have been noted since this reader was created."""
        return not self.invalid and len(self.document.errors) == self._errors_before

    def has(self, key: str) -> bool:
        """Return whether the section itself sets the option."""
        return self.document.has(self.section, key)

    def own(self) -> SectionReader:
        """Return a reader that doesn't fall back to the parents."""
        return SectionReader(self.document, self.section, self._options.values())

    def require(self, key: str, hint: str) -> None:
        """Note an error with a hint if the option is missing."""
        if not self.has(key) and not self.has(f"{key}_file"):
            self.error(key, hint, show=False)

    def error(self, key: str, allowed: str, *, show: bool = True, section: str = "") -> None:
        """Note an error in an option, or in the section itself if `key` is "". `section` is the one that sets it."""
        declared = self._options.get(key)
        names_file = declared is None and key.removesuffix("_file") in self._options
        # The path in KEY_file is no secret, but the value of an unknown option may be one.
        is_secret = not names_file and (declared is None or declared.secret)
        self.document.error(section or self.section, key, allowed, show=show, secret=is_secret)

    def name(self, prefix: str) -> str:
        """Return the section's name without `prefix`. Note an error if the name is invalid."""
        name = self.section.removeprefix(prefix)
        try:
            values.name(name)
        except ValueError as error:
            self.error("", str(error))
        return name

    def fields(self, config: type) -> dict[str, Any]:
        """Return the values for a dataclass by field name, except for combined() fields."""
        values_by_field = {}
        for field in dataclasses.fields(config):
            if "option" in field.metadata:
                values_by_field[field.name] = self.read(field.metadata["option"].key)
        return values_by_field

    def text(self, key: str) -> str:
        """Return an option's unparsed value; "" if it's missing."""
        for section in self._sections:
            settings = self.document.section(section)
            if key in settings:
                return settings[key] or ""
        return ""

    def find_section(self, key: str) -> str:
        """Return the nearest section that sets an option; the reader's own if none does."""
        return next((section for section in self._sections if key in self.document.section(section)), self.section)

    def read_either(self, key: str, other_name: str) -> Any:
        """Return the value of an option with two names, from the nearest section that has one of them."""
        for section in self._sections:
            settings = self.document.section(section)
            if key in settings and other_name in settings and self.read(key) != self.read(other_name):
                self.error(other_name, f"this is an alias of {key}: write only one of them", section=section)
            if key in settings:
                return self.read(key)
            if other_name in settings:
                return self.read(other_name)
        return self.read(key)

    def read(self, key: str) -> Any:
        """Return the value of an option, or of its default if it isn't set or is invalid."""
        declared = self._options[key]
        for section in self._sections:
            settings = self.document.section(section)
            if key in settings or (declared.from_file and f"{key}_file" in settings):
                return self._read_in_section(section, declared)
        return declared.value

    def _read_in_section(self, section: str, declared: Option) -> Any:
        """Return the value of an option whose KEY or KEY_file stands in this section."""
        settings = self.document.section(section)
        key = declared.key
        file_key = f"{key}_file"

        if declared.from_file and settings.get(key) and settings.get(file_key):
            self.error(file_key, f"write either {key} or {file_key}, not both", section=section)
            self.invalid.add(key)
            return declared.value
        if declared.from_file and self.document.has(section, file_key):
            return self._parse_value(section, file_key, declared)

        if key not in settings:  # only an empty KEY_file
            if settings[file_key] == "":  # as when its variable is empty
                self.document.warning(section, file_key, f"this names no file, so {key} isn't set")
            return declared.value
        if settings[key] == "" and declared.unset is not ...:
            return declared.value
        return self._parse_value(section, key, declared)

    def _parse_value(self, section: str, key: str, declared: Option) -> Any:
        text = self.document.section(section)[key]
        if text is None:  # its error has already been noted
            self.invalid.add(declared.key)
            return declared.value

        is_file_key = key != declared.key
        is_path = is_file_key or declared.parse in (path, readable_file)
        try:
            if text and is_path:
                text = str(self.document.find_folder(section, key) / text)
            if is_file_key:
                return self._parse_file(section, key, declared, Path(text))
            if text and declared.parse is readable_file:
                self._read_file(section, key, Path(text), use=readable_file, check=str)
            return declared.parse(text)
        except ValueError as error:
            self.error(key, str(error), section=section)
            self.invalid.add(declared.key)
            return declared.value

    def _parse_file(self, section: str, key: str, declared: Option, file: Path) -> Any:
        """Return the value in the file that KEY_file names. Raises ValueError."""
        parse = partial(_parse_file_content, declared)
        value, advice = parse(self._read_file(section, key, file, use=declared.parse, check=parse))
        if advice:
            self.document.warning(section, key, advice)
        if not value:
            self.document.warning(section, key, f"this file is empty, so {declared.key} isn't set")
        return value

    def _read_file(self, section: str, key: str, file: Path, *, use: Hashable, check: Callable[[str], object]) -> str:
        text, problem = self.document.named_files.read_text(file, use=use, check=check)
        if problem:
            self.document.note_ignored_change(section, key, problem)
        return text


def _parse_file_content(declared: Option, text: str) -> tuple[Any, str]:
    """Return the value in a file, and advice on how it's written. Only a template keeps its lines of comments."""
    text = text.strip()
    advice = ""
    is_template = "{{" in text
    if not is_template:
        without_comment_lines = re.sub(r"(?m)^#[ \t].*\n", "", text)
        text, advice = clean_value(without_comment_lines, declared.reads_as)

    try:
        return declared.parse(text), advice
    except ValueError:
        if text:
            raise
        raise ValueError("this file is empty") from None


def path(text: str) -> Path | None:
    """Parse the path of a file, relative to the configuration file; None if it's empty."""
    return Path(text) if text else None


def readable_file(text: str) -> Path | None:
    """Like `path`, but SectionReader checks that the file is readable, and has it watched for changes."""
    return path(text)
