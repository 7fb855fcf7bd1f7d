"""The grammar of paths, names and patterns: comments, quotes and separators. Pure.

It never changes a character inside an item. docs/reference/configuration.md has the same rules for people.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass

_SEPARATOR = r"\s,;，、；\u200b\ufeff"
"""What may stand between items, for use in a character class."""
OPENING_QUOTES = tuple("\"'`“„‘‚")
_VERBATIM = r"`(?:[^`\n]|``)++`"
"""Text between backticks, in which two backticks stand for one."""
_QUOTED = "|".join(
    (
        r'""[^"\n]+""',  # "$NAME", with more quotes from an env file
        r'"[^"\n]*"',
        r"'[^'\n]*'",
        r"[“„][^“”\n]*[“”]",
        r"[‘‚][^‘’\n]*[‘’]",
    )
)
_START_OF_ITEM = rf"(?<![^{_SEPARATOR}\[])"
_END_OF_ITEM = rf"(?![^{_SEPARATOR}\]])"
_ENCLOSED = rf"{_START_OF_ITEM}(?:(?P<verbatim>{_VERBATIM})|(?P<quoted>{_QUOTED})){_END_OF_ITEM}"
"""A whole item in backticks or quotes. The quote in O'Brien encloses nothing."""
_COMMENT_SIGN = r"(?<!\S)(?P<sign>#|;|//(?!\S))"
"""What may begin a comment, at the start of a word."""
_ENCLOSED_OR_COMMENT_SIGN = re.compile(f"{_ENCLOSED}|{_COMMENT_SIGN}")
_PART = re.compile(rf"{_ENCLOSED}|[^{_SEPARATOR}]+")
"""What stands between two separators. An item consists of one or several parts."""
_YAML_DASH = re.compile(r"^\s*-\s+")
_LIST_IN_BRACKETS = re.compile(r"\[(?P<items>[^\[\]]*)\](?:\s+#[^\n]*)?")
_SEVERAL_WORDS = re.compile(r"[^\s,;]\s+[^\s,;]")
_CHARACTER_RARE_IN_PROSE = re.compile(r"[*?/:.@$=\d]")
"""Characters of paths, patterns and addresses, which the words of a comment rarely have."""
_PLAIN_ITEM = re.compile(
    r"""
    (?! // | \.\* )                         # neither a comment nor a regular expression
    (?: \$ (?= [.\[] ) | [\w/.@*?!+\\] )    # $ only where it begins a JSON path, and no variable
    [\w/.@*?!+\\\[\]-]*
    """,
    re.VERBOSE,
)
"""An item that needs no backticks."""


@dataclass(frozen=True, slots=True)
class Line:
    """A line without its comment. It may end in a `possible_comment`, which may also be more text: "/a #2"."""

    certain_part: str
    possible_comment: str = ""

    @property
    def text(self) -> str:
        return (self.certain_part + self.possible_comment).strip()


@dataclass(frozen=True, slots=True)
class Item:
    """An item of a list, or a part of one. `text` is without the quotes or backticks around it."""

    text: str
    is_quoted: bool = False
    is_verbatim: bool = False

    @property
    def is_bare(self) -> bool:
        return not self.is_quoted and not self.is_verbatim


type BeginsItem = Callable[[str, str, str], bool]
"""Decides whether a part begins a new item, from the item before it, the separator between them, and the part."""


def split_comment(line: str) -> Line:
    """Remove the comment from a line, and find the part that may be one."""
    start_of_comment = len(line)
    possible_comment_starts = []
    end_of_quotes = None
    for match in _ENCLOSED_OR_COMMENT_SIGN.finditer(line):
        sign = match["sign"]
        if not sign:
            end_of_quotes = match.end()
            continue

        before = line[: match.start()]
        after = line[match.end() :]
        if sign == ";" and _is_list_of_more_items(after):
            continue

        follows_quotes = sign == "#" and len(before.rstrip()) == end_of_quotes
        if follows_quotes or _is_certainly_comment(before, sign, after):
            start_of_comment = match.start()
            break
        possible_comment_starts.append(match.start())

    end_of_certain_part = min(possible_comment_starts, default=start_of_comment)
    return Line(certain_part=line[:end_of_certain_part], possible_comment=line[end_of_certain_part:start_of_comment])


def _is_list_of_more_items(after_semicolon: str) -> bool:
    """Return whether a semicolon is a separator, as in "/a ; /b"."""
    words = re.findall(r"[^\s,;]+", _cut_at_next_comment_sign(after_semicolon))
    return all(_CHARACTER_RARE_IN_PROSE.search(word) for word in words)


def _is_certainly_comment(before: str, sign: str, after: str) -> bool:
    """Return True for "/a # why", "/a  #why" and "/a ; why it is so", but not for "/a #2" or "ada ; bob"."""
    if sign == ";":
        return _SEVERAL_WORDS.search(_cut_at_next_comment_sign(after)) is not None
    if not after or after[0].isspace():
        return True

    is_set_apart = before.endswith(("  ", "\t", "/ "))
    follows_comma = before.rstrip().endswith(",")
    return is_set_apart and not follows_comma


def _cut_at_next_comment_sign(text: str) -> str:
    return re.split(r"\s[#;]", text, maxsplit=1)[0]


def remove_comments(text: str) -> str:
    """Return a value without what is certainly a comment."""
    return "\n".join(split_comment(line).text for line in text.split("\n"))


def remove_doubtful_comments(text: str) -> str:
    """Return a value without anything that may be a comment."""
    return "\n".join(split_comment(line).certain_part.strip() for line in text.split("\n"))


def split_lines(text: str) -> list[Line]:
    """Split a list into its lines, without comments, and without the dashes and brackets of YAML and JSON."""
    text = remove_comments(text).strip()
    brackets = _LIST_IN_BRACKETS.fullmatch(text)
    if brackets and not _is_character_class(brackets["items"]):
        text = brackets["items"]

    lines = (split_comment(_YAML_DASH.sub("", line)) for line in text.split("\n"))
    return [line for line in lines if line.text]


def _is_character_class(text: str) -> bool:
    """Return whether what stands in brackets is a pattern, as in [ab] and [a-f], and not a list."""
    if re.search(r"[\s,\"']", text):
        return False
    is_too_short_for_name = len(text) < 3  # [ab]
    has_range_or_colon = "-" in text or ":" in text  # [a-f], [::1]
    return is_too_short_for_name or has_range_or_colon


def split_items(text: str, begins_item: BeginsItem) -> list[Item]:
    """Split a line at its separators. A part that doesn't begin an item belongs to the one before, as it's written."""
    items: list[Item] = []
    start_of_item = 0
    end_of_part = 0
    for match in _PART.finditer(text):
        part = _to_item(match)
        separator = text[end_of_part : match.start()]
        end_of_part = match.end()

        if items and _continues_item(items[-1], separator, part, begins_item):
            items[-1] = Item(text[start_of_item:end_of_part])
        else:
            items.append(part)
            start_of_item = match.start()
    return items


def _continues_item(item: Item, separator: str, part: Item, begins_item: BeginsItem) -> bool:
    if not item.is_bare:
        return False  # its closing quote or backtick has ended it
    if part.is_verbatim and "," in separator:
        return False  # backticks after a comma always begin an item
    return not begins_item(item.text, separator, part.text)


def _to_item(match: re.Match[str]) -> Item:
    if match["verbatim"]:
        return Item(match[0][1:-1].replace("``", "`"), is_verbatim=True)
    if not match["quoted"]:
        return Item(match[0])

    text = match[0][1:-1]
    if re.fullmatch(_QUOTED, text):  # "$NAME", with more quotes from an env file
        text = text[1:-1]
    return Item(text, is_quoted=True)


def split_paths(text: str, begins_path: BeginsItem) -> Iterator[Item]:
    """Split a line into paths. Quotes may contain several, as env files write lists."""
    for item in split_items(text, begins_path):
        if not item.is_quoted:
            yield item
            continue
        for inner in split_items(item.text, begins_path):
            yield Item(inner.text, is_quoted=True)


def split_names(text: str) -> Iterator[Item]:
    """Split a line into names. In quotes, a name may contain spaces; a name of LDAP, which has a =, also commas."""
    for item in split_items(text, always_begins_item):
        is_ldap_name = "=" in item.text  # cn=ops,dc=example is one name
        if not item.is_quoted or is_ldap_name:
            yield item
            continue
        for name in re.split(r"\s*[,;，、；]\s*", item.text):
            if name:
                yield Item(name, is_quoted=True)


def always_begins_item(_before: str, _separator: str, _part: str) -> bool:
    return True


def read_single_item(text: str) -> Item:
    """Read a value that is no list, so that only quotes or backticks around all of it mean something."""
    line = split_comment(text)
    enclosed = re.fullmatch(_ENCLOSED, line.certain_part.strip())
    if enclosed:
        return _to_item(enclosed)
    return Item(line.text.strip("\u200b\ufeff"))  # invisible characters that come with pasted text


def split_at_semicolon(line: str) -> tuple[str, str]:
    """Split a line before a ; that begins a word, outside of quotes and of what is certainly a comment."""
    text = split_comment(line).text
    for match in _ENCLOSED_OR_COMMENT_SIGN.finditer(text):
        if match["sign"] == ";" and match.start() > 0:
            return text[: match.start()], text[match.start() :]
    return line, ""


def remove_enclosed(text: str) -> str:
    """Return a list without its items in quotes or backticks."""
    return re.sub(_ENCLOSED, " ", text)


def remove_verbatim(text: str) -> str:
    """Return a list without its items in backticks."""
    return re.sub(_ENCLOSED, lambda match: ", " if match["verbatim"] else match[0], text)


def write_item(text: str) -> str:
    """Return how to write a path, a name or a pattern in a configuration file, so that it's read back exactly."""
    return text if _PLAIN_ITEM.fullmatch(text) else _format_verbatim(text)


def format_list(items: Collection[str], *, are_patterns: bool = True) -> str:
    """Return how to write a list, so that it's read back exactly."""
    has_paths = any("/" in item for item in items)
    written = []
    for item in items:
        would_continue_path = has_paths and not item.startswith(("/", "*", "$"))
        looks_like_pattern = not are_patterns and ("*" in item or "?" in item)
        if would_continue_path or looks_like_pattern:
            written.append(_format_verbatim(item))
        else:
            written.append(write_item(item))
    return ", ".join(written)


def _format_verbatim(text: str) -> str:
    escaped = text.replace("`", "``").replace("$", "$$")  # a single $ would begin a variable
    return f"`{escaped}`"


def is_verbatim(text: str, item: str) -> bool:
    """Return whether a name or a path of a list is between backticks. /a/ is also read as /a and /a/*."""
    written = split_items(text, always_begins_item)
    return any(each.is_verbatim and each.text.strip("/*") == item.strip("/*") for each in written)
