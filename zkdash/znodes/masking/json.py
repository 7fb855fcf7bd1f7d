"""Mask secrets in JSON, and leave every other character unchanged."""

from __future__ import annotations

import dataclasses
import json
import re
from collections.abc import Callable, Iterable, Iterator
from functools import cache
from typing import NamedTuple

from zkdash.common.invisible import escape_surrogates
from zkdash.znodes.mark import MARK
from zkdash.znodes.masking.commands import find_passwords_in_commands
from zkdash.znodes.masking.fields import (
    FieldRule,
    MaskedText,
    Redaction,
    WorkBudget,
    apply_redactions,
    is_naming_field,
    is_value_field,
    redact_further,
)
from zkdash.znodes.masking.rules import MaskingRules
from zkdash.znodes.masking.shapes import PRIVATE_JWK

JSON_TOKEN = re.compile(r'"[^"\\]*+(?:\\.[^"\\]*+)*+"(\s*+:)?|[{}\[\]]|[^\s{}\[\],:"]++')
MARK_AS_JSON = json.dumps(MARK, ensure_ascii=False)
HALF_CHARACTER = re.compile("[\ud800-\udc7f\udd00-\udfff]")
"""The surrogates that stand for no byte. JSON can only have them as escapes."""
BARE_NAME = re.compile(r"[\w.$/@-]+")
PRIVATE_KEY = FieldRule("private key")
FLAT_ARRAY = re.compile(r"""\[[^\[\]{}]*+\]""")
MaskText = Callable[[str], MaskedText]
Span = tuple[int, int]


class DeferredSecret(NamedTuple):
    """A value that is only known to be secret when its container ends. It may be a container itself."""

    start: int
    end: int
    rule: FieldRule


def select_outermost(secrets: Iterable[DeferredSecret]) -> Iterator[DeferredSecret]:
    """Yield the secrets in order, without those that are inside another one."""
    covered_until = 0
    for secret in sorted(secrets, key=lambda secret: (secret.start, -secret.end)):
        if secret.start >= covered_until:
            covered_until = secret.end
            yield secret


@dataclasses.dataclass(slots=True)
class Container:
    """An open object, array or element, whose values may name one another. `rule` hides all of them."""

    start: int
    rule: FieldRule | None
    location: str = ""
    """The location of a JSON value, see `JsonPaths`."""
    tag: str = ""
    text: str = ""
    """An element's name, and its own text if that may be a name."""
    field: tuple[str, FieldRule | None] | None = None
    """The name and the rule of an object's current field. None in arrays and elements, where the order matters."""
    value_count: int = 0

    # {"name": "password", "value": "x"}
    rule_from_name_field: FieldRule | None = None
    value_spans: list[Span] = dataclasses.field(default_factory=list)

    # ["password", "x"]
    rule_from_first_item: FieldRule | None = None
    second_item_span: Span = (0, 0)

    # ["--password", "x"]
    rule_for_next_item: FieldRule | None = None

    # {"kty": "RSA", "d": "x"}
    is_json_web_key: bool = False
    private_member_spans: list[Span] = dataclasses.field(default_factory=list)

    def take_rule_for_next_value(self, name: str, rule_of_name: FieldRule | None) -> FieldRule | None:
        """Return the rule for the next value, based on its name, the rule for that, and the previous values."""
        rule_of_option = self.rule_for_next_item
        self.rule_for_next_item = None
        if rule := rule_of_option or rule_of_name:
            return rule
        return self.rule_from_name_field if self.rule_from_name_field is not None and is_value_field(name) else None

    def add_value(self, name: str, start: int, end: int) -> None:
        """Remember the position of a value if another one may show that it's a secret."""
        self.value_count += 1
        if is_value_field(name):
            self.value_spans.append((start, end))
        if name in PRIVATE_JWK:
            self.private_member_spans.append((start, end))
        elif name == "kty":
            self.is_json_web_key = True
        if self.value_count == 2:
            self.second_item_span = start, end

    def note_if_it_names_a_sibling(self, name: str, text: str, rules: MaskingRules) -> None:
        """Check whether the last value names another one, and remember the rule for that one."""
        is_bare_name_in_list = self.field is None and BARE_NAME.fullmatch(text) is not None
        if is_bare_name_in_list and text.startswith("-"):
            self.rule_for_next_item = rules.find_rule_of_name(text.lstrip("-"))
        elif text and is_naming_field(name):
            rule = rules.find_rule_of_name(text)
            self.rule_from_name_field = self.rule_from_name_field or rule
            if self.tag and name == "key":  # in a property list, where keys and values are siblings
                self.rule_for_next_item = rule
        elif is_bare_name_in_list and self.value_count == 1:
            self.rule_from_first_item = rules.find_rule_of_name(text)

    def find_secrets_named_by_siblings(self) -> Iterator[DeferredSecret]:
        """Return values that turned out to be secret because of another one: {"value": …, "name": "password"}."""
        if self.rule is not None:
            return  # all values are hidden already

        if self.rule_from_name_field is not None:
            yield from (DeferredSecret(start, end, self.rule_from_name_field) for start, end in self.value_spans)
        elif self.rule_from_first_item is not None and self.value_count == 2:
            start, end = self.second_item_span
            yield DeferredSecret(start, end, self.rule_from_first_item)
        if self.is_json_web_key:
            yield from (DeferredSecret(start, end, PRIVATE_KEY) for start, end in self.private_member_spans)


def mask_json(
    text: str, rules: MaskingRules, budget: WorkBudget, mask_text: MaskText, rule_for_all: FieldRule | None = None
) -> MaskedText:
    """Mask the secrets in valid JSON. `mask_text` masks the strings in it. Raises TooMuchWork."""

    def find_secrets_across_tokens(masked_text: str) -> list[Redaction]:
        return [*_find_passwords_in_arrays(masked_text, budget), *rules.find_random_values(masked_text)]

    redactions = _JsonScanner(text, rules, mask_text, rule_for_all).find_redactions()
    return redact_further(apply_redactions(text, redactions), find_secrets_across_tokens)


class _JsonScanner:
    """Reads the tokens of a document once, and keeps a stack of the open objects and arrays.

    Most secrets are known when they are reached: by their name, by a container above them or by a JSON path. Those
    that only a later value reveals are redacted at the end.
    """

    def __init__(self, text: str, rules: MaskingRules, mask_text: MaskText, rule_for_all: FieldRule | None) -> None:
        self._text = text
        self._rules = rules
        self._mask_text = cache(mask_text)  # many texts occur repeatedly
        self._hints = rules.find_hints(text)
        self._stack = [Container(start=0, rule=rule_for_all)]
        self._name_and_rule_by_token: dict[str, tuple[str, FieldRule | None]] = {}
        self._deferred_secrets: list[DeferredSecret] = []

    def find_redactions(self) -> list[Redaction]:
        redactions: list[Redaction] = []
        for token in JSON_TOKEN.finditer(self._text):
            if token[1] is not None:  # a colon follows
                self._stack[-1].field = self._name_and_rule_by_token.get(token[0]) or self._parse_name(token)
            elif token[0] in "}]":
                self._close_container(token.end())
            else:
                self._read_value(token, redactions)

        for secret in select_outermost(self._deferred_secrets):
            redactions += self._redact_all_literals(secret)
        return redactions

    def _parse_name(self, token: re.Match[str]) -> tuple[str, FieldRule | None]:
        """Return the name in a token with a colon, and its rule."""
        name = _parse_string(token[0].removesuffix(token[1]))
        may_be_secret = self._hints.overlaps(*token.span()) or "\\" in token[0]
        rule = self._rules.find_rule_of_name(name) if may_be_secret else None
        self._name_and_rule_by_token[token[0]] = name, rule
        return name, rule

    def _close_container(self, end: int) -> None:
        closed = self._stack.pop()
        self._deferred_secrets += closed.find_secrets_named_by_siblings()
        parent = self._stack[-1]
        name, _ = parent.field or ("", None)
        parent.add_value(name, closed.start, end)

    def _read_value(self, token: re.Match[str], redactions: list[Redaction]) -> None:
        """Open a container, or add the redactions for a literal."""
        literal = token[0]
        start, end = token.span()
        parent = self._stack[-1]
        name, rule_of_name = parent.field or ("", None)

        rule = parent.rule or parent.take_rule_for_next_value(name, rule_of_name)
        location = parent.location
        if self._rules.json_paths and len(self._stack) > 1:
            location = self._rules.json_paths.extend_location(
                location, parent.value_count if parent.field is None else name
            )
            if rule is None and (json_path := self._rules.json_paths.find_matching_path(location)):
                rule = FieldRule(json_path)

        if literal in "{[":
            checks_fields_by_name = rule is not None and rule.checks_nested_fields and literal == "{"
            self._stack.append(Container(start, None if checks_fields_by_name else rule, location))
            return

        parent.add_value(name, start, end)
        if rule is not None:
            redactions += _redact_literal(start, end, literal, rule)
        elif literal[0] == '"' and self._may_have_secrets(literal, start, end):
            value = _parse_string(literal)
            parent.note_if_it_names_a_sibling(name, value, self._rules)
            redactions += _redact_within_string(start, end, value, self._mask_text)

    def _may_have_secrets(self, literal: str, start: int, end: int) -> bool:
        return self._hints.overlaps(start, end) or self._rules.has_custom_expressions or "\\" in literal

    def _redact_all_literals(self, secret: DeferredSecret) -> Iterator[Redaction]:
        for token in JSON_TOKEN.finditer(self._text, secret.start, secret.end):
            is_field_name = token[1] is not None
            if not is_field_name and token[0] not in "{}[]":
                yield from _redact_literal(token.start(), token.end(), token[0], secret.rule)


def _find_passwords_in_arrays(text: str, budget: WorkBudget) -> Iterator[Redaction]:
    """Find passwords in commands that are arrays: ["curl", "-u", "ada:secret"]."""
    for array in FLAT_ARRAY.finditer(text):
        for start, end in find_passwords_in_commands(array[0].replace("\n", " "), budget):
            yield Redaction(array.start() + start, array.start() + end, "password in a command")


def _redact_literal(start: int, end: int, literal: str, rule: FieldRule) -> Iterator[Redaction]:
    if rule.hides(literal.strip('"')):
        yield Redaction(start, end, rule.pattern, MARK_AS_JSON)


def _redact_within_string(start: int, end: int, value: str, mask_text: MaskText) -> Iterator[Redaction]:
    masked = mask_text(value)
    if not masked.rules or masked.text == value:
        return

    first_rule, *other_rules = masked.rules
    literal = HALF_CHARACTER.sub(lambda half: escape_surrogates(half[0]), json.dumps(masked.text, ensure_ascii=False))
    yield Redaction(start, end, first_rule, literal)
    for rule in other_rules:
        yield Redaction(end, end, rule, replacement="")  # it only names the rule


def _parse_string(literal: str) -> str:
    return str(json.loads(literal)) if "\\" in literal else literal[1:-1]
