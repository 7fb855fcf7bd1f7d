"""The ways in which a list of paths, names or patterns can be read, and which of them is harmless. Pure.

What gives access takes the reading that gives nothing that nobody wrote. What denies or masks takes all of them.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from zkdash.config import grammar, loose_lists
from zkdash.config.grammar import BeginsItem, Item, Line

type Items = tuple[str, ...]
_MAY_BE_SEVERAL_PATHS = re.compile(
    r"""
    /.*[\s|]        # /a and b, /a|/b
  | :/              # prod:/a
  | [,;，、；]
  | ^["'`“„‘‚]      # a quote that isn't closed
    """,
    re.VERBOSE,
)
_LDAP_NAME = re.compile(
    r"""
    (?<!\S) !? (?! dc= | o= | c= )
    (?: [a-z]+= .* ,\s* (?:dc|o)=   # OU=Platform,DC=example
      | cn= [^,]* ,ou=              # CN=ops,OU=Groups; but OU=a, OU=b are two groups
    )
    """,
    re.IGNORECASE | re.VERBOSE,
)
_WORD = re.compile(r"[^,\s]+")
_BREAK_WITHIN_LDAP_NAME = re.compile(r"(=.*,)\s*\n\s*(?=dc=)", re.IGNORECASE)
_LAST_PART_OF_LDAP_NAME = re.compile(r"(?:dc|o|c)=", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class Readings:
    """What a line can mean.

    `items_if_granting` is the reading for whatever gives access. `possible_readings` has each way to read it.
    `looks_mistyped` is whether the grammar itself leaves a doubt. Otherwise, only the loose reading may differ.
    """

    text: str
    items_if_granting: Items
    possible_readings: tuple[Items, ...]
    looks_mistyped: bool
    has_unquoted_ldap_name: bool = False

    @property
    def items_of_all_readings(self) -> Items:
        """What a denial or a mask covers."""
        return unique(item for reading in self.possible_readings for item in reading)


@dataclass(frozen=True, slots=True)
class PathList:
    """A list whose items may contain spaces and commas. `parse` checks an item, or raises ValueError."""

    parse: Callable[[Item], str]
    begins_item: BeginsItem
    split_loosely: Callable[[str], list[str]] | None = None
    are_patterns: bool = False

    def format_items(self, items: Items) -> str:
        return grammar.format_list(items, are_patterns=self.are_patterns)

    def read_line(self, line: Line) -> Readings:
        """Raises ValueError if no reading is valid."""
        whole_line = self._split(line.text)
        readings = [whole_line, self._split(line.certain_part)]
        if self.split_loosely:
            readings += _read_loosely(self.split_loosely, line)
        if _begins_with_unclosed_quote(whole_line):
            without_opening_quote = line.certain_part.strip()[1:]
            readings.append(self._split(without_opening_quote))

        possible_readings = _parse_readings(self.parse, readings)
        return Readings(
            line.text,
            items_if_granting=possible_readings[0],
            possible_readings=possible_readings,
            looks_mistyped=self._looks_mistyped(line, whole_line),
        )

    def _split(self, text: str) -> list[Item]:
        return list(grammar.split_paths(text, self.begins_item))

    def _looks_mistyped(self, line: Line, whole_line: list[Item]) -> bool:
        """Return whether the whole line is valid, although a part of it may be a comment or another path."""
        if not _are_valid(self.parse, whole_line):
            return False
        if line.possible_comment:
            return True
        return any(_MAY_BE_SEVERAL_PATHS.search(item.text) for item in whole_line if item.is_bare)

    def find_unlikely_items(self, raw_text: str) -> Items:
        """Return each whole line as one path, with its quotes and its comment, and the loose reading of the text."""
        paths = [line.strip() for line in raw_text.split("\n") if line.strip()]
        if self.split_loosely:
            paths += _split_loosely(self.split_loosely, raw_text)
        return _parse_ignoring_errors(self.parse, paths)


@dataclass(frozen=True, slots=True)
class NameList:
    """A list whose items are separated by spaces, too. `may_contain_spaces` is whether such names often contain one."""

    parse: Callable[[Item], str]
    split_loosely: Callable[[str], list[str]] = loose_lists.split_names
    may_contain_spaces: bool = False

    def format_items(self, items: Items) -> str:
        return grammar.format_list(items)

    def read_line(self, line: Line) -> Readings:
        """Raises ValueError if no reading is valid."""
        whole_line = list(grammar.split_names(line.text))
        without_comment = list(grammar.split_names(line.certain_part))
        readings = [whole_line, without_comment]
        if self._may_have_multiword_names(line.certain_part):
            readings.append(_split_into_multiword_names(line.certain_part))
        looks_mistyped = len(_parse_readings(self.parse, readings)) > 1

        readings += _read_loosely(self.split_loosely, line)
        possible_readings = _parse_readings(self.parse, readings)

        # What may be a comment gives nobody access, except for a word such as #extern, which names nobody else.
        names_with_hash = [item for item in grammar.split_names(line.possible_comment) if re.match(r"#\w", item.text)]
        without_parents = _split_without_ldap_parents(line.certain_part)
        granted = unique(self.parse(item) for item in (without_parents or without_comment) + names_with_hash)
        return Readings(
            line.text,
            items_if_granting=granted,
            possible_readings=possible_readings,
            looks_mistyped=looks_mistyped,
            has_unquoted_ldap_name=bool(without_parents),
        )

    def _may_have_multiword_names(self, text: str) -> bool:
        """Without a comma, "ada bob" is an ordinary list. Whoever uses quotes knows what they are for."""
        return (self.may_contain_spaces or "," in text) and _has_only_unquoted_items(text)

    def find_unlikely_items(self, raw_text: str) -> Items:
        """Return the names that contain what usually separates names, such as "a;b" and "Jane Doe".

        The words of a comment or in quotes are left out: "# asked by ada" must not lock her out.
        """
        names = _find_bare_words(raw_text)
        names += _split_loosely(self.split_loosely, raw_text)
        for line in grammar.split_lines(raw_text):
            names += [item.text for item in _split_into_multiword_names(line.text)]
        return _parse_ignoring_errors(self.parse, names)


type ListType = PathList | NameList


def read_lines(list_type: ListType, text: str) -> list[Readings]:
    """Return the readings of each line. Raises ValueError with the allowed values."""
    return [list_type.read_line(line) for line in grammar.split_lines(text)]


def read_granting_lines(list_type: ListType, text: str) -> list[Readings]:
    """Like `read_lines`, but the end of an LDAP name on the next line is no group: everybody has DC=example."""
    is_of_names = isinstance(list_type, NameList)
    return read_lines(list_type, _BREAK_WITHIN_LDAP_NAME.sub(r"\1", text) if is_of_names else text)


def parse_list_that_grants_access(list_type: ListType, text: str) -> Items:
    """Parse a list for something that gives access."""
    return unique(item for line in read_granting_lines(list_type, text) for item in line.items_if_granting)


def parse_restricting_list(list_type: ListType, text: str) -> Items:
    """Parse a list for something that denies or masks."""
    return unique(item for line in read_lines(list_type, text) for item in line.items_of_all_readings)


def begins_path(_before: str, separator: str, part: str) -> bool:
    """A slash alone only means the root after a comma: "/R&D / QA" must not give everything."""
    if part == "/":
        return separator.strip() != ""  # the root in "/a, /", but not in "/R&D / QA"
    return part.startswith("/")


def unique(items: Iterable[str]) -> Items:
    return tuple(dict.fromkeys(items))


def _begins_with_unclosed_quote(items: list[Item]) -> bool:
    if not items:
        return False
    return items[0].is_bare and items[0].text.startswith(grammar.OPENING_QUOTES)


def _find_bare_words(raw_text: str) -> list[str]:
    """Split only at commas and white space. Leave out what is in quotes, and all but #words in comments."""
    bare = grammar.remove_enclosed(raw_text)
    names_with_hash = [name for name in _WORD.findall(bare) if name.startswith("#")]
    names_before_comments = _WORD.findall(grammar.remove_comments(bare))
    return [name for name in names_with_hash + names_before_comments if _is_whole_name(name)]


def _read_loosely(split: Callable[[str], list[str]], line: Line) -> list[list[Item]]:
    """Return the loose reading, if the line has one. What is in backticks has only one reading."""
    items = [Item(text) for text in _split_loosely(split, line.text)]
    if not items:
        return []

    in_backticks = [item for item in grammar.split_items(line.text, grammar.always_begins_item) if item.is_verbatim]
    return [items + in_backticks]


def _split_loosely(split: Callable[[str], list[str]], text: str) -> list[str]:
    text = grammar.remove_verbatim(text).replace('""', '"')  # "$NAME", with more quotes from an env file
    try:
        return split(text)
    except ValueError:
        return []


def _parse_readings(parse: Callable[[Item], str], readings: Iterable[list[Item]]) -> tuple[Items, ...]:
    """Return the valid readings that differ in more than their order. Raises the first error if there is none."""
    valid: dict[frozenset[str], Items] = {}
    errors = []
    for reading in readings:
        try:
            items = unique(map(parse, reading))
        except ValueError as error:
            errors.append(error)
        else:
            valid.setdefault(frozenset(items), items)

    if not valid:
        raise errors[0]
    return tuple(valid.values())


def _are_valid(parse: Callable[[Item], str], items: list[Item]) -> bool:
    try:
        for item in items:
            parse(item)
    except ValueError:
        return False
    return True


def _parse_ignoring_errors(parse: Callable[[Item], str], texts: Iterable[str]) -> Items:
    items = []
    for text in texts:
        with contextlib.suppress(ValueError):
            items.append(parse(Item(text, is_verbatim=True)))
    return unique(items)


def _split_into_multiword_names(text: str) -> list[Item]:
    """Split only at commas and semicolons, and leave a name of LDAP and what is in quotes whole."""
    if not _has_only_unquoted_items(text):
        return grammar.split_items(text, grammar.always_begins_item)
    return grammar.split_items(text, _begins_multiword_name)


def _begins_multiword_name(previous_item: str, separator: str, part: str) -> bool:
    is_only_space = separator.strip() == ""
    continues_ldap_name = "=" in previous_item and "=" in part and "," in separator
    return not is_only_space and not continues_ldap_name


def _split_without_ldap_parents(text: str) -> list[Item]:
    """Return the names in a line, with only the first part of each unquoted LDAP name; [] if it has no such name.

    A proxy's header is split at commas too, so everybody in the directory has the group DC=example.
    """
    items = grammar.split_items(text, _begins_multiword_name)
    if not any(item.is_bare and _LDAP_NAME.search(item.text) for item in items):
        return []

    names: list[Item] = []
    for item in items:
        if not item.is_bare:
            names.append(item)
        elif ldap_name := _LDAP_NAME.search(item.text):
            names += grammar.split_names(item.text[: ldap_name.start()])
            names += _list_first_ldap_parts(item.text[ldap_name.start() :])
        else:
            names += grammar.split_names(item.text)
    return names


def _list_first_ldap_parts(text: str) -> list[Item]:
    """Return CN=a and CN=b for CN=a,CN=Users,DC=example, CN=b,DC=example, and for CN=a,OU=Groups, CN=b,OU=Groups."""
    parts = [part.strip() for part in text.split(",")]
    ends = [index for index, part in enumerate(parts) if _LAST_PART_OF_LDAP_NAME.match(part)]
    if not ends:
        return [Item(name.partition(",")[0]) for name in re.split(r"(?i),\s+|,(?=!|cn=)", text)]

    first_parts = [Item(parts[0])]
    for index in ends:
        following = parts[index + 1] if index + 1 < len(parts) else ""
        is_whole_name = index < ends[-1] and following.lower().startswith("ou=")
        if is_whole_name or following.lower().startswith(("cn=", "!", _get_attribute(parts[0]))):
            first_parts.append(Item(following))
    return first_parts


def _get_attribute(part: str) -> str:
    return "".join(part.lower().removeprefix("!").partition("=")[:2])


def _has_only_unquoted_items(text: str) -> bool:
    return all(item.is_bare for item in grammar.split_items(text, grammar.always_begins_item))


def _is_whole_name(word: str) -> bool:
    """Return False for a piece of what is in quotes or brackets, and for a sign alone."""
    has_quotes = re.search(r"""^\[?["'`“„‘‚]|["'`“”‘’]\]?$""", word) is not None
    has_one_bracket = word.count("[") != word.count("]")
    has_letter_or_digit = re.search(r"\w", word) is not None
    return has_letter_or_digit and not has_quotes and not has_one_bracket
