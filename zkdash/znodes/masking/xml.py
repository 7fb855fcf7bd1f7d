"""Mask secrets in XML, and leave every other character unchanged."""

from __future__ import annotations

import html
import re
from collections.abc import Iterator
from functools import cache
from xml.sax.saxutils import escape

from zkdash.znodes.formats.xml import TOKEN as XML_TOKEN
from zkdash.znodes.masking.fields import (
    FieldRule,
    MaskedText,
    Redaction,
    apply_redactions,
    is_naming_field,
    is_value_field,
    redact_further,
)
from zkdash.znodes.masking.json import PRIVATE_KEY, Container, DeferredSecret, MaskText, select_outermost
from zkdash.znodes.masking.rules import MaskingRules

ATTRIBUTE = re.compile(r"""(?<![\w:.-])([\w:.-]++)\s*+=\s*+("[^"]*+"|'[^']*+')""")
TAG = re.compile(r"<([^\s/>]+)")
CDATA = "<![CDATA["
CDATA_END = "]]>"
PRIVATE_RSA = frozenset({"P", "Q", "DP", "DQ", "InverseQ", "D"})
"""The private elements of an RSAKeyValue."""


def _find_rule_of_element(name: str, parent: Container, rules: MaskingRules) -> FieldRule | None:
    if parent.rule is not None and not parent.rule.checks_nested_fields:
        return parent.rule
    if parent.tag == "RSAKeyValue" and name in PRIVATE_RSA:
        return PRIVATE_KEY
    return parent.take_rule_for_next_value(name, rules.find_rule_of_name(name))


def mask_xml(text: str, rules: MaskingRules, mask_text: MaskText) -> MaskedText:
    """Mask the secrets in a well-formed XML document."""
    redactions = _XmlScanner(text, rules, mask_text).find_redactions()
    return redact_further(apply_redactions(text, redactions), rules.find_random_values)


class _XmlScanner:
    """Reads the tokens of a document once, and keeps a stack of the open elements, like the scanner of JSON."""

    def __init__(self, text: str, rules: MaskingRules, mask_text: MaskText) -> None:
        self._document = text
        self._rules = rules
        self._mask_text = cache(mask_text)  # many texts occur repeatedly
        self._hints = rules.find_hints(text)
        self._stack = [Container(start=0, rule=None)]
        self._deferred_secrets: list[DeferredSecret] = []
        self._redactions: list[Redaction] = []

    def find_redactions(self) -> list[Redaction]:
        for token in XML_TOKEN.finditer(self._document):
            markup = token[0]
            if markup.startswith("</"):
                self._close_element(token.start())
            elif markup.startswith("<") and not markup.startswith(("<!", "<?")):
                self._open_element(token)
            else:
                self._read_text(token)

        for secret in select_outermost(self._deferred_secrets):
            for token in XML_TOKEN.finditer(self._document, secret.start, secret.end):
                if _is_character_data(token[0]):
                    self._redact_content(token, secret.rule)
        return self._redactions

    def _open_element(self, token: re.Match[str]) -> None:
        start, end = token.span()
        parent = self._stack[-1]
        tag = TAG.match(token[0])
        name = tag[1].rpartition(":")[2] if tag else ""

        rule = _find_rule_of_element(name, parent, self._rules)
        if rule is not None or self._may_have_secrets(start, end):
            rule_from_attribute = self._read_attributes(start, end, rule)
            rule = rule or rule_from_attribute

        if token[0].endswith("/>"):
            parent.add_value(name, end, end)
        else:
            self._stack.append(Container(end, rule, tag=name))

    def _close_element(self, content_end: int) -> None:
        if len(self._stack) == 1:
            return
        closed = self._stack.pop()
        self._deferred_secrets += closed.find_secrets_named_by_siblings()
        parent = self._stack[-1]
        parent.add_value(closed.tag, closed.start, content_end)
        parent.note_if_it_names_a_sibling(closed.tag, closed.text, self._rules)

    def _read_text(self, token: re.Match[str]) -> None:
        """Read text, CDATA, a comment or an instruction."""
        element = self._stack[-1]
        if element.rule is not None and _is_character_data(token[0]):
            self._redact_content(token, element.rule)
            return
        if not self._may_have_secrets(*token.span()):
            return

        start, end = _find_content(token)
        is_escaped = not token[0].startswith("<")
        value = html.unescape(self._document[start:end]) if is_escaped else self._document[start:end]
        element.text = "" if element.value_count else value.strip()
        self._redact_within_text(start, end, value, is_escaped=is_escaped)

    def _read_attributes(self, tag_start: int, tag_end: int, element_rule: FieldRule | None) -> FieldRule | None:
        """Hide the secrets in a tag. Returns the rule for its element if an attribute names it: name="password"."""
        rule_from_attribute = None
        value_spans = []
        for attribute in ATTRIBUTE.finditer(self._document, tag_start, tag_end):
            name = attribute[1].rpartition(":")[2]
            start = attribute.start(2) + 1
            end = attribute.end(2) - 1
            if rule := self._find_rule_of_attribute(attribute, name, element_rule):
                self._redactions += _redact_trimmed_range(self._document, start, end, rule)
                continue

            if is_value_field(name):
                value_spans.append((start, end))
            if self._may_have_secrets(start, end):
                value = html.unescape(self._document[start:end])
                if is_naming_field(name):
                    rule_from_attribute = rule_from_attribute or self._rules.find_rule_of_name(value)
                self._redact_within_text(start, end, value, is_escaped=True)

        if rule_from_attribute is not None:
            for start, end in value_spans:
                self._redactions += _redact_trimmed_range(self._document, start, end, rule_from_attribute)
        return rule_from_attribute

    def _find_rule_of_attribute(
        self, attribute: re.Match[str], name: str, element_rule: FieldRule | None
    ) -> FieldRule | None:
        """Return the rule for an attribute's name, or else that of its element unless the attribute only names it."""
        if self._hints.overlaps(*attribute.span(1)) and (rule := self._rules.find_rule_of_name(name)):
            return rule
        if element_rule is None or element_rule.checks_nested_fields:
            return None
        declares_namespace = attribute[1].startswith("xmlns")
        return None if declares_namespace or is_naming_field(name) else element_rule

    def _redact_content(self, token: re.Match[str], rule: FieldRule) -> None:
        start, end = _find_content(token)
        self._redactions += _redact_trimmed_range(self._document, start, end, rule)

    def _may_have_secrets(self, start: int, end: int) -> bool:
        return self._rules.has_custom_expressions or self._hints.overlaps(start, end)

    def _redact_within_text(self, start: int, end: int, value: str, *, is_escaped: bool) -> None:
        masked = self._mask_text(value)
        if not masked.rules or masked.text == value:
            return

        replacement = escape(masked.text, {'"': "&quot;"}) if is_escaped else masked.text
        original = self._document[start:end]
        leading_space = original[: len(original) - len(original.lstrip())]
        trailing_space = original[len(original.rstrip()) :]
        if replacement.startswith(leading_space) and replacement.endswith(trailing_space):
            # Hide the same range as `_redact_trimmed_range`.
            start += len(leading_space)
            end -= len(trailing_space)
            replacement = replacement.strip()
        if "\n" in value:
            replacement = replacement.replace("\n", " ")  # the line breaks are added after the replacement

        first_rule, *other_rules = masked.rules
        self._redactions.append(Redaction(start, end, first_rule, replacement))
        self._redactions += [Redaction(end, end, rule, replacement="") for rule in other_rules]


def _is_character_data(token: str) -> bool:
    return not token.startswith("<") or token.startswith(CDATA)


def _find_content(token: re.Match[str]) -> tuple[int, int]:
    """Return the start and end of a token, without the markup around CDATA."""
    if token[0].startswith(CDATA):
        return token.start() + len(CDATA), token.end() - len(CDATA_END)
    return token.span()


def _redact_trimmed_range(document: str, start: int, end: int, rule: FieldRule) -> Iterator[Redaction]:
    """Hide a text, except for the white space around it, unless it's an ordinary value."""
    content = document[start:end].strip()
    if rule.hides(content):
        content_start = document.index(content, start, end)
        yield Redaction(content_start, content_start + len(content), rule.pattern)
