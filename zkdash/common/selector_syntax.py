"""Read and write selectors with tags, such as `env=prod, team in (payments, search)`. Pure.

The operators are those of Kubernetes and Prometheus. What could be read in two ways is an error.
docs/reference/selectors.md has the same rules for people.
"""

from __future__ import annotations

import fnmatch
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Any

import re2

from zkdash.common.tags import KEY, NAME_KEY

MAX_LENGTH = 1000
_OPERATOR = re.compile(r"=|!~|\s(?:not\s*)?in\s*\(")
_PART = re.compile(
    rf"""
    (?P<key>{KEY})
    (?: [ \t]* (?P<operator> =~ | !~ | == | != | = ) [ \t]* (?P<value> "[^"\n]*" | '[^'\n]*' | [^\s,;{{}}]* )
      | [ \t]+ (?P<set_operator> (?:not[ \t]*)?in ) [ \t]* \( (?P<values>[^()]*) \) )
  | !(?P<absent_key>{KEY}) (?![^\s,;}}])
  | [{{}},;\n]
  | [^\s,;{{}}]+
    """,
    re.VERBOSE,
)
_VALUE_PATTERN = re.compile(r"(?:[\w./*?-]|\[!?[\w.-]+\])+")
_NAME = re.compile(r"[\w.-]+")
_PLAIN_QUOTES = str.maketrans("“”„‘’", '"""\'\'')
_JOINERS = (",", ";", "and")


@dataclass(frozen=True, slots=True)
class Requirement:
    """A condition on one tag, or on the name. `values` are shell patterns, or one regular expression."""

    key: str
    values: tuple[str, ...]
    is_negated: bool = False
    is_regex: bool = False

    def matches_value(self, value: str) -> bool:
        """Return whether a value is one of those that it names, whether or not it's negated."""
        if self.is_regex:
            return _compile_regex(self.values[0]).fullmatch(value) is not None
        return _compile_patterns(self.values).match(value) is not None

    def is_met_by(self, values: Sequence[str]) -> bool:
        """`values` is empty if the cluster lacks the tag. To a regular expression, as in Prometheus, that is ""."""
        if self.is_regex and not values:
            values = [""]
        return any(map(self.matches_value, values)) != self.is_negated

    def is_met_ignoring_case(self, values: Sequence[str]) -> bool:
        patterns = tuple(f"(?i){each}" if self.is_regex else each.lower() for each in self.values)
        return replace(self, values=patterns).is_met_by([value.lower() for value in values])

    @property
    def spelt_out(self) -> list[str]:
        """The values that it names without a wildcard, as `a` in `in (a, b*)` and in `=~"a|b.*"`."""
        return list(filter(_NAME.fullmatch, map(self._unescape, self._list_choices())))

    def with_value(self, value: str) -> Requirement:
        """Return it with one more value spelt out."""
        return self._with_choices([*self._list_choices(), self._escape(value)])

    def replace_value(self, value: str, new_values: Sequence[str]) -> Requirement:
        """Return it with other values wherever it spells out this one. It may be left without any."""
        choices: list[str] = []
        for choice in self._list_choices():
            choices += map(self._escape, new_values) if self._unescape(choice) == value else [choice]
        return self._with_choices(choices)

    def _list_choices(self) -> Sequence[str]:
        if not self.is_regex:
            return self.values
        choices: list[str] = []
        for part in self.values[0].split("|"):
            if choices and not _is_valid_regex(choices[-1]):  # this | is within brackets
                choices[-1] += f"|{part}"
            else:
                choices.append(part)
        return choices

    def _with_choices(self, choices: Sequence[str]) -> Requirement:
        values = tuple(dict.fromkeys(choices))
        return replace(self, values=("|".join(values),) if self.is_regex and values else values)

    def _escape(self, value: str) -> str:
        return value.replace(".", "[.]") if self.is_regex else value

    def _unescape(self, choice: str) -> str:
        return choice.replace("[.]", ".").replace("\\.", ".") if self.is_regex else choice

    def __str__(self) -> str:
        if self.is_regex:
            return f'{self.key}{"!~" if self.is_negated else "=~"}"{self.values[0]}"'
        if len(self.values) == 1:
            return f"{self.key}{'!=' if self.is_negated else '='}{self.values[0]}"
        return f"{self.key} {'notin' if self.is_negated else 'in'} ({', '.join(self.values)})"


type Alternatives = tuple[tuple[Requirement, ...], ...]
"""A cluster is selected if it meets all requirements of one alternative."""


def has_tag_syntax(text: str) -> bool:
    """Return whether a text is meant as a selector with tags. No cluster's name contains any of their operators."""
    return _OPERATOR.search(text) is not None


def parse_alternatives(text: str) -> Alternatives:
    """Parse a selector with tags. Raises ValueError with what to write instead."""
    if len(text) > MAX_LENGTH:
        raise ValueError(f"write at most {MAX_LENGTH} characters")

    groups: list[list[Requirement | str]] = [[]]
    for part in _split(text):
        if part == "or":
            groups.append([])
        else:
            groups[-1].append(part)
    return tuple(dict.fromkeys(_parse_alternative(group, is_alone=len(groups) == 1) for group in groups))


def format_alternatives(alternatives: Alternatives) -> str:
    """Return the one spelling in which zkdash stores and shows a selector."""
    texts = []
    for requirements in alternatives:
        text = ", ".join(map(str, requirements))
        needs_braces = len(alternatives) > 1 and len(requirements) > 1
        texts.append(f"{{{text}}}" if needs_braces else text)
    return " or ".join(texts)


def _split(text: str) -> Iterator[Requirement | str]:
    for match in _PART.finditer(text.translate(_PLAIN_QUOTES)):
        if match["absent_key"]:
            yield Requirement(match["absent_key"], ("*",), is_negated=True)
        elif match["set_operator"]:
            values = [value.strip().strip("\"'") for value in match["values"].split(",")]
            yield _require_values(match["key"], values, is_negated=match["set_operator"] != "in")
        elif match["operator"]:
            yield _parse_comparison(match["key"], match["operator"], match["value"])
        else:
            yield match[0].lower() if match[0] in ("OR", "AND") else match[0]


def _parse_comparison(key: str, operator: str, value: str) -> Requirement:
    is_quoted = len(value) > 1 and value[0] == value[-1] and value[0] in "\"'"
    if is_quoted:
        value = value[1:-1]
    is_negated = operator.startswith("!")
    if "~" not in operator or not value:
        return _require_values(key, [value], is_negated=is_negated)

    expression = re.sub(r"\\+", r"\\", value)  # Prometheus doubles them, and no value contains one
    if re.search("[\"']", expression) or not expression.isprintable() or not _is_valid_regex(expression):
        raise ValueError(f'write a regular expression (RE2) in quotes after {operator}, such as {key}{operator}"a|b"')
    return Requirement(key, (expression,), is_negated=is_negated, is_regex=True)


def _require_values(key: str, values: Sequence[str], *, is_negated: bool) -> Requirement:
    if "" in values:  # as when a variable is empty
        raise ValueError(f"a value of {key} is missing: write one, or {key}!=* for the clusters without this tag")
    if not all(map(_VALUE_PATTERN.fullmatch, values)):
        raise ValueError(f"write the value of {key} with letters, digits and -_./*, or {key} in (A, B) for several")
    return Requirement(key, tuple(dict.fromkeys(values)), is_negated=is_negated)


def _is_valid_regex(expression: str) -> bool:
    try:
        _compile_regex(expression)
    except re2.error:
        return False
    return True


@lru_cache(maxsize=4096)
def _compile_patterns(patterns: tuple[str, ...]) -> re.Pattern[str]:
    return re.compile("|".join(map(fnmatch.translate, patterns)) or "(?!)")


@lru_cache(maxsize=1024)
def _compile_regex(expression: str) -> Any:
    options = re2.Options()
    options.log_errors = False
    return re2.compile(expression, options)


def _parse_alternative(parts: Sequence[Requirement | str], *, is_alone: bool) -> tuple[Requirement, ...]:
    marks = [part for part in parts if part != "\n"]
    is_in_braces = marks[:1] == ["{"] and marks[-1:] == ["}"]
    requirements = tuple(dict.fromkeys(part for part in parts if isinstance(part, Requirement)))

    for part in marks[1:-1] if is_in_braces else marks:
        if isinstance(part, str) and part not in _JOINERS:
            raise ValueError(_advise_on_stray_word(part))
    if not requirements:
        raise ValueError("write a tag on both sides of or, such as env=prod or team=payments")
    if not is_in_braces and _has_bare_line_break(parts):
        raise ValueError("a new line may mean and or or: end the line with a comma if both must match, or with or")
    if len(requirements) > 1 and not (is_alone or is_in_braces):
        raise ValueError("with or, put braces around what must match together: {env=prod, team=a} or team=b")

    _check_for_repeated_keys(requirements)
    return requirements


def _advise_on_stray_word(word: str) -> str:
    if word in "{}":
        return "put braces only around a whole alternative: {env=prod, team=a} or {env=test, team=b}"
    if not _VALUE_PATTERN.fullmatch(word):
        return "write tags such as env=prod, team!=payments or region in (eu, us)"
    return (
        f"{word} may be a name or another value: write {NAME_KEY}={word} for a name, and KEY in (A, B) for several "
        "values. With tags, a comma means that both must match"
    )


def _has_bare_line_break(parts: Sequence[Requirement | str]) -> bool:
    """Return whether only a line break separates two requirements. In lists of names it means or, and in YAML and."""
    shape = "".join("R" if isinstance(part, Requirement) else part[0] for part in parts)
    return re.search(r"R\n+R", shape) is not None


def _check_for_repeated_keys(requirements: Sequence[Requirement]) -> None:
    """Refuse `env=prod, env=test`, whose author most likely means either of them."""
    first_by_key: dict[str, Requirement] = {}
    for requirement in requirements:
        if requirement.is_negated or requirement.is_regex:
            continue
        first = first_by_key.setdefault(requirement.key, requirement)
        if first is not requirement:
            either = Requirement(first.key, first.values + requirement.values)
            raise ValueError(f"with tags, a comma means that both must match: write {either} for either of them")
