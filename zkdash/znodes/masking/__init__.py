"""Mask secrets in the data of znodes, whatever its format is.

`mask` detects the format of a value and calls the module for it. `cache.py` calls it in a process with limits, and
only once for each value. `rules.py` has the configured rules, and `shapes.py` recognises secrets that are masked
regardless of configuration.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any

from zkdash.znodes.formats.binary_json import BINARY_JSON, cbor_as_json, message_pack_as_json
from zkdash.znodes.formats.json import is_json
from zkdash.znodes.formats.registry import open_packings
from zkdash.znodes.formats.text import decode
from zkdash.znodes.formats.xml import is_xml
from zkdash.znodes.masking.fields import MARK, NUMBERS, FieldRule, Masked, TooMuchWork, Work
from zkdash.znodes.masking.json import mask_json
from zkdash.znodes.masking.plain_text import mask_plain
from zkdash.znodes.masking.rules import QUOTA_IN_USE, MaskingRules
from zkdash.znodes.masking.shapes import holds_archive, holds_private_key
from zkdash.znodes.masking.xml import mask_xml

HIDDEN = MARK.encode()
UNSURE = "compressed data that can't be checked"
TOO_MUCH = "more possible secrets than zkdash can check"
NOT_CHECKED = "a check for secrets that failed just now (try again)"
WORK_MAX = 20_000
"""The maximum number of names, texts and hidden lines to check in one value. Checking this many takes up to 1 s."""
BLANK = "\ufeff \t\r\n"
SETTINGS_BEGIN = re.compile(
    rf"""[{BLANK}]*+(?:\[++[^\[\]{{}}"',\n]+\]+[ \t\r]*(?:[#;].*)?(?:\n|\Z)"""
    r"|<\?(?:php|=)|<\w+[ \t]+[^<>=]+>[ \t\r]*\n)"
)
"""The beginning of INI files, PHP and Apache configuration, which looks like malformed JSON or XML."""
SECRETS = re.compile(r"(?i)(?:secret|password|credential)s?")
OF_SECRETS = re.compile(rf"{SECRETS.pattern}|.+s")
"""Names of znodes that may have secrets below them, such as "passwords", but not "delegation_token"."""
PRINTABLE = bytes(range(32, 127)) + b"\t\r\n"
CONTROLS = re.compile(r"[\x00-\x08\x0b\x0e-\x1f\x7f]")
DECODED_BYTES, DECODED_RATIO = 1 << 20, 100
"""How many bytes may be decompressed or decoded from base64 in one value: so many, and so many for each of its own."""
NESTED = 4
"""How many levels of nested strings are checked."""


class MaskedValue(bytes):
    """A value with its secrets masked. `rules` has the rule for each hidden part."""

    rules: tuple[str, ...]

    def __new__(cls, value: bytes, rules: Sequence[str]) -> MaskedValue:
        made = super().__new__(cls, value)
        made.rules = tuple(rules)
        return made

    def __reduce__(self) -> tuple[Any, ...]:
        return MaskedValue, (bytes(self), self.rules)


def masked_by(value: bytes | None) -> tuple[str, ...]:
    """Return the rule for each hidden part of a value; empty if nothing is hidden."""
    return value.rules if isinstance(value, MaskedValue) else ()


def mask(value: bytes, path: str, rules: MaskingRules) -> bytes:
    """Mask the secrets in a value. Returns a `MaskedValue`, or the value itself if it has no secrets."""
    try:
        return mask_within(Work(WORK_MAX, DECODED_BYTES + DECODED_RATIO * len(value)), value, path, rules)
    except TooMuchWork:
        return MaskedValue(HIDDEN, [TOO_MUCH])


def mask_within(work: Work, value: bytes, path: str, rules: MaskingRules) -> bytes:
    """Like `mask`, but raises TooMuchWork."""
    if not value or not rules.config.enabled or isinstance(value, MaskedValue):
        return value
    if rules.depend_on(path):
        if rule := rules.of_path(path):
            return MaskedValue(HIDDEN, [rule])
        if masked := _masked_by_names(value, path, rules, work):
            return masked
        if path.endswith(QUOTA_IN_USE):
            return MaskedValue(re.sub(rb"(?<=bytes=)\d+", HIDDEN, value), ["length of masked values"])
    return _mask(value, rules, work)


def _masked_by_names(value: bytes, path: str, rules: MaskingRules, work: Work) -> MaskedValue | None:
    """Return the masked value if its znode or one above it has a name such as "passwords"; otherwise None.

    The fields of JSON and XML are checked one by one, unless one of these znodes has exactly such a name: then all
    texts in them are secret.
    """
    text = value.decode(errors="replace").strip()
    *above, name = path.split("/")
    if text[:1] in ("{", "<"):
        names = [znode for znode in (*above, name) if SECRETS.fullmatch(znode)]
    else:
        names = [name, *(znode for znode in above if OF_SECRETS.fullmatch(znode))]
    hiding = (rule for znode in names if (rule := rules.of_name(znode)) and rule.hides(text.strip("\"'")))
    rule = next(hiding, None)
    if rule is None:
        return None
    if not is_json(text):
        return MaskedValue(HIDDEN, [rule.pattern])
    masked = mask_json(text, rules, work, Masked, FieldRule(rule.pattern, NUMBERS))
    return MaskedValue(masked.text.encode(), masked.rules) if masked.rules else None


def _mask(value: bytes, rules: MaskingRules, work: Work, depth: int = 0) -> bytes:
    if not rules.worth_a_look(value):
        return value
    opened, inner, note = open_packings(value)
    work.take_bytes(sum(layer.size for layer in opened) or (depth and len(inner)))
    if opened and note:
        return MaskedValue(HIDDEN, [UNSURE])  # it contains data that can't be inspected
    if not inner.isascii() and holds_private_key(inner):
        return MaskedValue(HIDDEN, ["private key"])
    if not inner.isascii() and holds_archive(inner):
        return MaskedValue(HIDDEN, [UNSURE])
    if document := message_pack_as_json(inner) or cbor_as_json(inner):
        masked = mask_text(document, rules, work, depth)
        return MaskedValue(masked.text.encode(), masked.rules) if masked.rules else value
    content = decode(inner)
    if content.plain is None:
        rule = rules.in_binary(inner)
        if not rule and content.text is not None and 3 * len(inner.translate(None, PRINTABLE)) < len(inner):
            rule = next(iter(mask_text(content.text, rules, work, depth).rules), "")
        return MaskedValue(HIDDEN, [rule]) if rule else value
    is_record = content.charset != "UTF-8" and inner.startswith(BINARY_JSON)
    if (is_record or CONTROLS.search(content.plain)) and (rule := rules.in_binary(inner)):
        return MaskedValue(HIDDEN, [rule])  # a binary record with short length fields can look like text
    masked = mask_text(content.plain, rules, work, depth)
    if masked.rules and masked.text != content.plain:
        return MaskedValue(masked.text.encode(errors="surrogateescape"), masked.rules)
    return value


def mask_text(text: str, rules: MaskingRules, work: Work, depth: int = 0) -> Masked:
    """Mask the secrets in a text. Malformed JSON or XML that contains secrets is hidden completely.

    Raises TooMuchWork.
    """
    begins = text.lstrip(BLANK)[:1]
    if not rules.in_text(text) and not (rules.ways and begins in ("{", "[")):
        return Masked(text)
    work.take()

    def rule_in(data: bytes) -> str:
        return next(iter(masked_by(_mask(data, rules, work, depth + 1))), "") if depth < NESTED else UNSURE

    if begins not in ("{", "[", "<") or SETTINGS_BEGIN.match(text):
        return mask_plain(text, rules, work, rule_in)
    if depth < NESTED:
        if begins == "<":
            if is_xml(text):
                return mask_xml(text, rules, lambda inside: mask_text(inside, rules, work, depth + 1))
        elif is_json(text) or _is_json_lines(text):
            return mask_json(text, rules, work, lambda inside: mask_text(inside, rules, work, depth + 1))
    masked = mask_plain(text, rules, work, rule_in)
    return Masked(MARK, masked.rules[:1]) if masked.rules else masked


def _is_json_lines(text: str) -> bool:
    lines = text.split("\n")
    return len(lines) > 1 and all(not line.strip() or is_json(line) for line in lines)
