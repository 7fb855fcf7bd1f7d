"""Recognise field names that indicate secrets, and replace secrets in a text."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from fnmatch import translate
from functools import lru_cache

import re2

from zkdash.znodes.mark import MARK
from zkdash.znodes.masking.shapes import SECRETS, is_random

CAMEL_CASE_BOUNDARY = re.compile(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])")
SEPARATORS = re.compile(r"[-.\s/:_@#\[\]]+")
_PART_SEPARATOR = re.compile(r"[./:]")
_SEPARATORS_IN_PATTERN = re.compile(r"[-.\s/:_@#]+")
_CHARACTER_SET = re.compile(r"(\[[^\]]*\])")
SUFFIX = re.compile(
    r"(?:_?\d++|_(?:v\d++|prod(?:uction)?|live|stag(?:e|ing)|sandbox|qa|uat|test(?:ing)?|dev(?:elopment)?|local|ci"
    r"|ro|rw|read(?:_?only)?|write|admin|root|old|new|prev(?:ious)?|next|current|primary|secondary|main|backup|default))++\Z"
)
"""Suffixes that distinguish secrets of the same kind: API_KEY_2, apiKeyProd, GITHUB_TOKEN_RO, passwords[0]."""
MIN_NAME_CHARS_IN_BINARY = 4
"""Shorter names occur in any data by chance."""
HARMLESS_VALUES = frozenset({"", "null", "true", "false", "~"})
REFERENCE = re.compile(
    r"\$\{[\w.]+\}|\$[A-Z_]{3,}|%[A-Z_]{3,}%|\{\{[^{}\"']*\}\}"  # a placeholder: ${DB_PASSWORD}
    r"|(?:~|[A-Z]:)?(?:(?:/|\\(?!u[0-9A-Fa-f]{4}))[\w.-]+){2,}"  # a file, but not Unicode escapes
)
NUMBERS = re.compile(r"[\d.,%_]+")
COOKIE = re.compile(r"(?:(?:set|http)_)?cookie")
"""HTTP headers that contain `name=secret`."""
TEXT_WITHOUT_EQUALS_SIGN = re.compile(r"[^=]*")
AUTHENTICATION_METHODS = re.compile(
    r"[01]|on|off|yes|no|none|enabled|disabled|required|optional|anonymous|basic|digest|simple|plain|password|token"
    r"|kerberos|gssapi|sasl|scram[\w-]*|oauth2?|oidc|saml|ldap|jwt|mtls|tls|ssl|x509|certificate|md5|trust|peer|ident"
    r"|(?:[\w.@-]*:)?[cdrwa]{1,5}(?:\W.*)?",  # an access list of ZooKeeper: "auth::cdrwa", "auth:user:r"
    re.IGNORECASE,
)
AUTHENTICATION_FIELDS = frozenset({"auth", "*_auth", "authorization", "encrypt"})
"""Fields that contain a secret or an authentication method. If they contain nested fields, those are checked by their
own names.
"""
NAMING_FIELDS = tuple(SECRETS["naming_fields"])
VALUE_FIELDS = tuple(SECRETS["value_fields"])


@dataclass(frozen=True, slots=True)
class FieldRule:
    """A rule that hides the values of some fields. `pattern` matched the field's name.

    Values that match `harmless_values` are shown. With `checks_nested_fields`, the fields of an object are checked by
    their own names.
    """

    pattern: str
    harmless_values: re.Pattern[str] | None = None
    checks_nested_fields: bool = False

    def hides(self, value: str) -> bool:
        """Return whether this rule hides a value, which is given without quotes."""
        if value.lower() in HARMLESS_VALUES:
            return False
        if self.harmless_values is not None and self.harmless_values.fullmatch(value):
            return False
        return not is_reference(value)


class FieldNames:
    """Finds the rule for the name of a field. Patterns after "!" match names that aren't secret.

    The `inherited` patterns apply to all other names. Their exceptions don't apply to `patterns`.
    The `respelled` ones are a list of their own, which can only hide more.
    """

    def __init__(self, patterns: Sequence[str], inherited: Sequence[str] = (), respelled: Sequence[str] = ()) -> None:
        self._patterns = frozenset(patterns)
        self._inherited = FieldNames(inherited) if inherited else None
        self._respelled = FieldNames(respelled) if respelled else None
        self._secret_patterns = [pattern for pattern in patterns if not pattern.startswith("!")]
        ordinary_patterns = [pattern[1:] for pattern in patterns if pattern.startswith("!")]
        self._secret_name = re.compile(
            "|".join(f"({translate(pattern)})" for pattern in self._secret_patterns) or r"(?!)"
        )
        self._ordinary_name = re.compile("|".join(map(translate, ordinary_patterns)) or r"(?!)")
        self.find_rule = lru_cache(maxsize=20_000)(self._find_rule_uncached)

    def _find_rule_uncached(self, name: str) -> FieldRule | None:
        rule = self._find_own_rule(name)
        if rule is None and self._inherited is not None and not self._is_excepted(name):
            rule = self._inherited.find_rule(name)

        other_rule = None if self._respelled is None else self._respelled.find_rule(name)
        if other_rule is not None and (rule is None or other_rule.harmless_values is None):
            return other_rule
        return rule

    def _is_excepted(self, name: str) -> bool:
        """Return whether a name stays readable. One that is listed exactly beats a pattern after "!"."""
        spellings = _list_spellings(name)
        if any(f"!{spelling}" in self._patterns for spelling in spellings):
            return True
        return self._patterns.isdisjoint(spellings) and any(map(self._ordinary_name.match, spellings))

    def _find_own_rule(self, name: str) -> FieldRule | None:
        if self._is_excepted(name):
            return None
        last_part = _PART_SEPARATOR.split(name)[-1]
        if COOKIE.fullmatch(_to_snake_case(last_part)):
            return FieldRule("cookie", TEXT_WITHOUT_EQUALS_SIGN)

        for spelling in _list_spellings(name):
            if rule := self._find_rule_of_spelling(spelling):
                return rule

        snake_case_name = _to_snake_case(name)
        without_suffix = SUFFIX.sub("", snake_case_name)
        if without_suffix == snake_case_name:
            return None
        rule = self._find_own_rule(without_suffix)
        if rule is not None and rule.pattern in AUTHENTICATION_FIELDS:
            return None  # auth1 is a host
        return rule

    def _find_rule_of_spelling(self, spelling: str) -> FieldRule | None:
        pattern = self._find_pattern(spelling)
        if pattern in AUTHENTICATION_FIELDS:
            return FieldRule(pattern, AUTHENTICATION_METHODS, checks_nested_fields=True)
        if pattern:
            return FieldRule(pattern)

        singular_pattern = self._find_pattern(spelling[:-1]) if spelling.endswith("s") else ""
        if singular_pattern and singular_pattern not in AUTHENTICATION_FIELDS:
            return FieldRule(singular_pattern, NUMBERS)  # "tokens" may be the tokens themselves or their number
        return None

    def is_ordinary(self, name: str) -> bool:
        """Return whether a name matches a pattern after "!"."""
        return any(map(self._ordinary_name.match, (name.lower(), _to_snake_case(name))))

    def _find_pattern(self, name: str) -> str:
        match = self._secret_name.match(name)
        if match is None:
            return ""
        group_number = match.lastindex or 1  # each pattern has its own group
        return self._secret_patterns[group_number - 1]


def _list_spellings(name: str) -> list[str]:
    """Return the spellings that patterns are compared with: of the whole name, and of its last part."""
    last_part = _PART_SEPARATOR.split(name)[-1]
    return list(dict.fromkeys((name.lower(), _to_snake_case(name), _to_snake_case(last_part), last_part.lower())))


def respell_in_snake_case(patterns: Sequence[str]) -> tuple[str, ...]:
    """Return the patterns that are in camelCase or the like in snake_case, which matches all spellings of a name.

    All exceptions follow them, in both spellings.
    """
    secret = []
    exceptions = []
    for pattern in patterns:
        respelled = _pattern_to_snake_case(pattern)
        if pattern.startswith("!"):
            exceptions += [pattern.lower(), respelled]
        elif respelled != pattern.lower():
            secret.append(respelled)
    return (*secret, *exceptions) if secret else ()


def respell_exceptions(patterns: Sequence[str]) -> list[str]:
    """Return the exceptions in snake_case, except those whose name is listed as a secret in another spelling."""
    respelled = [_pattern_to_snake_case(pattern) for pattern in patterns]
    return [pattern for pattern in respelled if pattern.startswith("!") and pattern[1:] not in respelled]


def _pattern_to_snake_case(pattern: str) -> str:
    parts = []
    for part in _CHARACTER_SET.split(pattern):
        if _CHARACTER_SET.fullmatch(part):
            parts.append(part)
        else:
            parts.append(_SEPARATORS_IN_PATTERN.sub("_", CAMEL_CASE_BOUNDARY.sub("_", part)))
    return "".join(parts).lower()


def is_reference(value: str) -> bool:
    """Return whether a value only refers to a secret stored elsewhere: ${DB_PASSWORD}, /run/secrets/db."""
    return REFERENCE.fullmatch(value) is not None and not is_random(value)


@lru_cache(maxsize=20_000)
def is_naming_field(name: str) -> bool:
    """Return whether a field contains another field's name, like "name" in {"name": "password", "value": …}."""
    return name.lower().endswith(NAMING_FIELDS) and _to_snake_case(name).rpartition("_")[2] in NAMING_FIELDS


@lru_cache(maxsize=20_000)
def is_value_field(name: str) -> bool:
    """Return whether a field may contain another field's value, like "value" in {"name": "password", "value": …}."""
    return name.lower().endswith(VALUE_FIELDS) and _to_snake_case(name).rpartition("_")[2] in VALUE_FIELDS


def extract_prefix(name: str) -> str:
    """Return the part of a field name before "name" or "value", such as "parameter" for "parameterValue"."""
    return _to_snake_case(name).rpartition("_")[0]


def choose_keywords(patterns: Iterable[str]) -> list[str]:
    """Return words of which each secret name contains one: the longest of its pattern, or "" if that has none.

    Among equally long ones, one that is needed anyway wins: "api" would be found in many harmless values.
    """
    keywords: set[str] = set()
    for pattern in patterns:
        if not pattern.startswith("!"):
            words = re.findall(r"[^\W_]+", pattern)
            keywords.add(max(words, key=lambda word: (len(word), word in keywords), default=""))
    return sorted(keywords)


def spell_for_binary_search(pattern: str) -> Iterator[str]:
    """Yield expressions (RE2) for matching names in binary data, where names have no recognisable start and end."""
    if pattern.startswith("!"):
        return
    snake_case = max(re.findall(r"[a-z0-9_]+", pattern), key=len, default="")
    capitalized = "".join(word.capitalize() for word in snake_case.split("_"))
    if not capitalized or len(snake_case) < MIN_NAME_CHARS_IN_BINARY:
        return

    yield from {snake_case, snake_case.upper(), snake_case.replace("_", "-"), re2.escape(snake_case.replace("_", "."))}
    if snake_case.startswith("_"):
        yield f"[a-z][a-z]{capitalized}"  # only as the end of a longer name
    else:
        yield capitalized[0].lower() + capitalized[1:]
        yield capitalized


def _to_snake_case(name: str) -> str:
    return SEPARATORS.sub("_", CAMEL_CASE_BOUNDARY.sub("_", name)).strip("_").lower()


@dataclass(frozen=True, slots=True)
class Redaction:
    """A part of a text to hide, its rule and its replacement. Without a rule, it belongs to the previous redaction."""

    start: int
    end: int
    rule: str
    replacement: str = MARK


class TooMuchWork(Exception):
    """Raised if a value has too many possible secrets to check, so all of it must be hidden."""


@dataclass(slots=True)
class WorkBudget:
    """How many names and texts may still be checked in a value, and how many bytes decoded."""

    checks_left: int
    bytes_left: int

    def spend_check(self) -> None:
        """Count one check. Raises TooMuchWork if the limit is exceeded."""
        self.checks_left -= 1
        if self.checks_left < 0:
            raise TooMuchWork

    def spend_bytes(self, size: int) -> None:
        """Count decoded bytes. Raises TooMuchWork if the limit is exceeded."""
        self.bytes_left -= size
        if self.bytes_left < 0:
            raise TooMuchWork


@dataclass(frozen=True, slots=True)
class MaskedText:
    """A text with its secrets masked, and the rule that applied to each of them."""

    text: str
    rules: tuple[str, ...] = ()


def apply_redactions(text: str, redactions: Iterable[Redaction]) -> MaskedText:
    """Apply redactions to a text. The number of lines stays the same.

    If redactions overlap, the first and longest wins; if they are equal, the one with the shortest replacement.
    Adjacent redactions share one mark.
    """
    pieces: list[str] = []
    rules: list[str] = []
    handled_until = 0
    ends_with_mark = False
    for redaction in sorted(
        redactions, key=lambda redaction: (redaction.start, -redaction.end, len(redaction.replacement))
    ):
        overlaps_previous = redaction.start < handled_until
        continues_mark = ends_with_mark and redaction.start == handled_until and redaction.replacement == MARK
        if overlaps_previous or continues_mark:
            if redaction.end > handled_until:  # the rest of it is hidden too
                pieces.append("\n" * text.count("\n", handled_until, redaction.end))
                handled_until = redaction.end
            continue

        line_breaks = "\n" * text.count("\n", redaction.start, redaction.end)
        pieces += (text[handled_until : redaction.start], redaction.replacement, line_breaks)
        if redaction.rule:
            rules.append(redaction.rule)
        handled_until = redaction.end
        ends_with_mark = redaction.replacement == MARK

    pieces.append(text[handled_until:])
    return MaskedText("".join(pieces), tuple(rules))


def redact_further(masked: MaskedText, find_secrets: Callable[[str], Iterable[Redaction]]) -> MaskedText:
    """Search a masked text for more secrets with `find_secrets`, and mask those too."""
    text = masked.text
    not_yet_masked = [secret for secret in find_secrets(text) if text[secret.start : secret.end] != MARK]
    masked_again = apply_redactions(text, not_yet_masked)
    return MaskedText(masked_again.text, masked.rules + masked_again.rules)
