"""[masking]: which values of znodes are hidden."""

from __future__ import annotations

import contextlib
from dataclasses import dataclass, field, replace
from functools import lru_cache, partial
from typing import Any

import re2

from zkdash.common.files import read_toml
from zkdash.common.globs import glob_to_regex
from zkdash.config import loose_lists
from zkdash.config.cleaning import Form, clean_value
from zkdash.config.grammar import Item
from zkdash.config.ini import Document
from zkdash.config.lists import UnlikelyItems, find_unlikely_items, read_deny_or_mask_list
from zkdash.config.options import SectionReader, option, options_of
from zkdash.config.readings import ListType, NameList, PathList, parse_restricting_list, read_lines, unique
from zkdash.config.values import lines, matching, yes_no

_check_json_path = matching(
    r"""\$(?:\.\.?(?:\*|[^.\[\]\s*"']+)|\[(?:\*|\d+|"[^"]*"|'[^']*')\])+""",
    "write JSON paths such as $.database.user, $..pin or $.users[*].name",
)
_MAX_PATH_CHARS = 1000
_LISTS = read_toml(__file__, "masking.toml")
DEFAULT_FIELDS = tuple(_LISTS["fields"])
FURTHER_FIELDS = tuple(_LISTS["further_fields"])
_DEFAULT_SECRETS = frozenset(pattern for pattern in DEFAULT_FIELDS if not pattern.startswith("!"))


def _parse_field(item: Item) -> str:
    return item.text.lower()


def _parse_masked_path(item: Item) -> str:
    text = item.text
    if ("/" in text and not text.startswith("/")) or len(text) > _MAX_PATH_CHARS:
        raise ValueError("write paths such as /secrets/*, beginning with /, or names of znodes such as *api_key*")
    try:
        _compile_re2(glob_to_regex(text, {}))
    except ValueError:
        raise ValueError("[ and ] enclose a set of characters, such as [a-z]; write [[] for a [") from None
    return text


def _begins_masked_path(previous_item: str, separator: str, part: str) -> bool:
    """A name may also follow another name after a comma."""
    if part.startswith(("/", "*")):
        return True

    follows_name = "/" not in previous_item
    is_separated_by_punctuation = separator.strip() != ""
    return follows_name and is_separated_by_punctuation


def _begins_json_path(_before: str, _separator: str, part: str) -> bool:
    return part.startswith("$")


def _parse_json_path(item: Item) -> str:
    return _check_json_path(item.text)


MASKING_LIST_TYPES: dict[str, ListType] = {
    "fields": NameList(_parse_field, loose_lists.split_fields),
    "json_paths": PathList(_parse_json_path, _begins_json_path, loose_lists.split_json_paths, are_patterns=True),
    "paths": PathList(_parse_masked_path, _begins_masked_path, loose_lists.split_masked_paths, are_patterns=True),
}
_FIELDS_AS_WRITTEN = NameList(lambda item: item.text, loose_lists.split_fields)


@lru_cache(maxsize=8)  # the long default is the same in every configuration
def _parse_fields(text: str, list_type: ListType = MASKING_LIST_TYPES["fields"]) -> tuple[str, ...]:
    """Parse patterns of fields. One that keeps fields readable only counts if every reading has it."""
    fields = []
    for line in read_lines(list_type, text):
        for pattern in line.items_of_all_readings:
            is_exception = pattern.startswith("!")
            if not is_exception or all(pattern in reading for reading in line.possible_readings):
                fields.append(pattern)
    return unique(fields)


def _parse_masked_paths(text: str) -> tuple[str, ...]:
    """Parse paths and names. A path that ends in a slash also stands for everything below it."""
    paths = parse_restricting_list(MASKING_LIST_TYPES["paths"], text)
    descendant_patterns = [f"{path}*" for path in paths if path.endswith("/") and path.strip("/")]
    without_trailing_slash = [path.rstrip("/") or "/" for path in paths]
    return unique(without_trailing_slash + descendant_patterns)


def _parse_expressions(text: str) -> tuple[str, ...]:
    expressions = list(lines(_parse_expression)(text))
    with contextlib.suppress(ValueError):
        as_url, _advice = clean_value(text, Form.EXACT)  # what begins like a URL may have quotes and a comment
        expressions += lines(_parse_expression)(as_url)
    return unique(expressions)


def _compile_re2(expression: str) -> Any:
    options = re2.Options()
    options.log_errors = False
    try:
        return re2.compile(expression, options)
    except re2.error as error:
        reason = error.args[0] if error.args else b""
        message = reason.decode() if isinstance(reason, bytes) else reason
        raise ValueError(f"not a valid RE2 expression: {message}") from None


def _parse_expression(text: str) -> str:
    pattern = _compile_re2(text)
    if pattern.search("") is not None:
        raise ValueError("an expression must not match the empty string")
    return text


@dataclass(frozen=True, slots=True)
class MaskingConfig:
    """Settings for masking secrets in the data of znodes."""

    enabled: bool = option("enabled", "yes", yes_no)
    """Mask secrets in znode data: yes or no."""
    fields: tuple[str, ...] = option("fields", ", ".join(DEFAULT_FIELDS), _parse_fields, form=Form.NAMES)
    """Fields whose values are hidden in JSON, YAML, XML, properties and other text: patterns with * and ?, separated by
    commas, ignoring case. camelCase and kebab-case are treated as snake_case, a.b.c also matches c, and plurals match,
    too. Fields that match a pattern after ! stay readable. Your list adds to this one, unless it's an edited copy
    of it. API keys, values of tokens and the word for password in other languages are hidden besides."""
    json_paths: tuple[str, ...] = option(
        "json_paths", "", partial(parse_restricting_list, MASKING_LIST_TYPES["json_paths"]), form=Form.NAMES
    )
    """JSON paths whose values are hidden, one per line: $.database.user, $..pin, $.users[*].name."""
    paths: tuple[str, ...] = option("paths", "", _parse_masked_paths, form=Form.NAMES)
    """Znodes whose whole data is hidden, with everything below them, one per line: paths such as /vault, patterns such
    as /tenants/*/billing, or names without a slash such as *api_key*. Paths begin below the cluster's own path. Znodes
    called *private_key* and the key stores of YARN, HBase, Hadoop, Hive, Storm and Kerberos are always hidden."""
    expressions: tuple[str, ...] = option("expressions", "", _parse_expressions, form=Form.EXPRESSION)
    """More regular expressions (RE2) for secrets, one per line; if an expression has a group, only the first group is
    hidden. Private keys, well-known access tokens, and passwords in URLs and SQL are always hidden."""
    unmask_without_sign_in: bool = option("unmask_without_sign_in", "no", yes_no)
    """If nobody signs in, let anyone see masked values on request: yes or no. Otherwise use a grant with unmask =
    yes."""
    unlikely: UnlikelyItems = field(default=(), repr=False)
    """Not in the repr, by whose hash stored snapshots recognise their rules: a comment doesn't make them invalid."""
    fields_as_written: tuple[str, ...] = field(default=(), repr=False)
    """The configured `fields` with their capitals, which separate the words of camelCase. Not in the repr either."""

    @property
    def replaces_default_fields(self) -> bool:
        """Whether `fields` is the default list, or an edited copy that has kept at least half of it."""
        return (
            "*password*" in self.fields and len(_DEFAULT_SECRETS.intersection(self.fields)) >= len(_DEFAULT_SECRETS) / 2
        )

    @property
    def inherited_fields(self) -> tuple[str, ...]:
        """The patterns that apply besides `fields`, unless that has an exception for a name."""
        return FURTHER_FIELDS if self.replaces_default_fields else (*DEFAULT_FIELDS, *FURTHER_FIELDS)

    def hides_path(self, path: str) -> bool:
        """Return whether `paths` hide all data of a znode."""
        return any(_compile_re2(path_pattern_to_regex(pattern)).search(path) for pattern in self.paths)


def path_pattern_to_regex(pattern: str) -> str:
    """Convert a pattern of masked paths to a regular expression (RE2), which also matches everything below them.

    A pattern with a slash matches from the root. Any other matches a single name, and its "_" matches any separator or
    none.
    """
    if "/" in pattern:
        path_regex = glob_to_regex(pattern.removesuffix("/"), {"*": ".*", "?": "."})
        return f"(?im)^{path_regex}(?:/|$)"
    name_regex = glob_to_regex(pattern, {"*": "[^/\n]*", "?": "[^/\n]", "_": "[-._ ]?"})
    return f"(?im)(?:^|/){name_regex}(?:/|$)"


def read_masking(document: Document) -> MaskingConfig:
    """Read the masks of all files. A later list adds to an earlier one, of which only the exceptions end."""
    config = _read_section(document)
    for replaced in document.replaced_masks:
        if not replaced.settings.keys().isdisjoint((*MASKING_LIST_TYPES, "expressions")):
            earlier = _read_section(Document(values={"masking": dict(replaced.settings)}))
            config = _add_earlier_masks(config, earlier)
    return config


def _add_earlier_masks(config: MaskingConfig, earlier: MaskingConfig) -> MaskingConfig:
    as_written = [
        pattern
        for pattern in earlier.fields_as_written
        if not pattern.startswith("!") and pattern.lower() not in config.inherited_fields
    ]
    return replace(
        config,
        fields=unique([*config.fields, *map(str.lower, as_written)]),
        fields_as_written=unique([*config.fields_as_written, *as_written]),
        json_paths=unique([*config.json_paths, *earlier.json_paths]),
        paths=unique([*config.paths, *earlier.paths]),
        expressions=unique([*config.expressions, *earlier.expressions]),
    )


def _read_section(document: Document) -> MaskingConfig:
    """Read masks that cover whatever their lines can mean."""
    reader = SectionReader(document, "masking", options_of(MaskingConfig))
    config = MaskingConfig(**reader.fields(MaskingConfig))
    if reader.is_valid and reader.has("fields"):
        config = replace(config, fields_as_written=_parse_fields(reader.text("fields"), _FIELDS_AS_WRITTEN))
    masked_items_by_key = {
        key: read_deny_or_mask_list(reader, key, list_type, "masked") for key, list_type in MASKING_LIST_TYPES.items()
    }

    unlikely = dict(find_unlikely_items(reader, MASKING_LIST_TYPES, masked_items_by_key))
    # An unlikely reading may only mask more, so its exceptions (!name) are dropped.
    unlikely["fields"] = tuple(name for name in unlikely.get("fields", ()) if not name.startswith("!"))
    return replace(config, unlikely=tuple((key, items) for key, items in unlikely.items() if items))
