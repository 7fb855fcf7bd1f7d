"""Remove comments and quotes from values. Paths, names and patterns have their own rules, in grammar.py. Pure."""

from __future__ import annotations

import enum
import re
import unicodedata
from collections.abc import Callable, Mapping

from zkdash.common.selector_syntax import has_tag_syntax
from zkdash.config import grammar


class Form(enum.Enum):
    """What a value can contain, which decides what comments and quotes in it mean."""

    WORD = enum.auto()
    """A number, a duration, a keyword: it can't contain " #", " ;" or quotes."""
    LIST = enum.auto()
    """Several of these, such as addresses or names of clusters."""
    SERVERS = enum.auto()
    """A LIST that may end in a path."""
    NAME = enum.auto()
    """One name that zkdash knows nothing about, as in the options of other people's notifiers."""
    PATH = enum.auto()
    """The path of one znode."""
    NAMES = enum.auto()
    """Paths, names or patterns. Only comments are removed here: their parser splits them with grammar.py."""
    PAIRS = enum.auto()
    """The same for items such as NAME=TEXT or TYPE:PATH, to which a doubtful comment belongs."""
    TEXT = enum.auto()
    """Free text. Only quotes around all of it are removed, and a comment after them."""
    EXPRESSION = enum.auto()
    """Regular expressions, which keep every character."""
    EXACT = enum.auto()
    """A secret. It keeps every character, unless it's a URL or a signing key, which can't contain spaces or quotes."""


Forms = Callable[[str, Mapping[str, str | None]], Mapping[str, Form]]
"""Returns the forms of a section's options, by key, from the section's name and its unread values."""

COMMENT_STAYS = "the text after {} belongs to the value: put comments on their own line"
QUOTES_STAY = "the quotes belong to the value: remove them unless that's what you want"
COMMENT_OR_ITEM = '"{}" may be a comment or another item: write # before a comment, and a comma before an item'
ONE_VALUE_PER_LINE = "the text after the comma or semicolon belongs to the value: others need a line of their own"
DOUBLED_DOLLAR = "$$ stands for a single $ here: write $$$$ for two"

_QUOTED = r"""(?<![^\s,;])(?:"[^"\n]*"|'[^'\n]*'|[“„][^“”\n]*[“”]|[‘‚][^‘’\n]*[‘’])(?![^\s,;])"""
_ALL_IN_QUOTES = re.compile(r"""\A(["'“„‘‚])(?P<content>[^"'“”]*)["'“”‘’](?:\s+[#;].*)?\Z""")
_PART_IN_QUOTES = re.compile(r"""^(?:[\w-]+\s*[=:]\s*)?(?:(["'])[^"'\n]*\1|[“„‘‚].*[“”‘’])$""", re.MULTILINE)
_SEVERAL_PAIRS = re.compile(r"^[\w.-]+\s*([:=])\s*[^\s\"',;{}]+[,;]\s*[\w.-]+\1(?!/)", re.MULTILINE)
"""Two pairs with the same sign. In "Content-Type: text/plain; charset=utf-8", the second is a parameter."""
_DOT_BEFORE_THOUSANDS = re.compile(r"(?<![\w.:-])[1-9]\d{0,2}\.\d{3}(?![\d.-])")
_XML_COMMENT = re.compile(r"<!--.*?-->", re.DOTALL)
_YAML_DASHES = re.compile(r"^\s*-\s+", re.MULTILINE)
_COMMENT_IN_LIST = re.compile(rf"(?P<quoted>{_QUOTED})|(?<!\S)(?:#|//(?!\S)).*")
_COMMENT_AFTER_WORD = re.compile(rf"(?P<quoted>{_QUOTED})|(?<!\S)[#;].*")
_CHARACTER_RARE_IN_PROSE = re.compile(r"[*?/:.@$=\d]")
_TIME_RANGE = re.compile(r"\d:\d\d\s*[-–]")
_URL_OR_SIGNING_KEY = re.compile("[\"'“„]?(?:[a-z][a-z0-9+.-]*://|whsec_)", re.IGNORECASE)
_PATH_AFTER_SERVERS = re.compile(r"(?<![/:<])/(?!/)[^\s\"'“”‘’]*")
_PLAIN_SPACES = str.maketrans({"\xa0": " ", "\u202f": " ", "\u3000": " ", "\u200b": None, "\ufeff": None})
_PLAIN_SEPARATORS = str.maketrans({"，": ",", "、": ",", "；": ";", "：": ":"})


def clean_value(text: str, form: Form) -> tuple[str, str]:
    """Return a value without its comments and quotes, and advice if they belong to it. Raises ValueError if unclear."""
    match form:
        case Form.WORD:
            text = _clean_word(text)
            return text, _advise_on_ambiguous_dot(text)
        case Form.LIST:
            return clean_list(text), ""
        case Form.SERVERS:
            return _clean_servers(text), ""
        case Form.NAME:
            text, advice = _remove_comment_after_single_item(text)
            names = [grammar.read_single_item(line).text for line in text.split("\n")]
            return "\n".join(names), advice or _advise_on_doubtful_comment(text)
        case Form.PATH:
            text, advice = _remove_comment_after_single_item(text)
            path = grammar.read_single_item(text)
            return path.text, advice or _advise_on_path(path)
        case Form.NAMES:
            return grammar.remove_comments(text), ""
        case Form.PAIRS:
            text = grammar.remove_comments(text)
            return text, _advise_on_doubtful_comment(text)
        case Form.TEXT:
            return _clean_text(text), _advise_on_text(text)
        case Form.EXPRESSION:
            text = _remove_yaml_dashes(text)
            return text, _advise_on_exact_value(text)
        case Form.EXACT:
            text = _remove_yaml_dashes(text)
            if _URL_OR_SIGNING_KEY.match(text):
                return clean_list(text), ""
            return text, _advise_on_exact_value(text)


def _remove_comment_after_single_item(text: str) -> tuple[str, str]:
    """Remove "; ours" from a value that is no list, where it can't be another item. Also return advice."""
    lines = []
    advice = ""
    for line in text.split("\n"):
        value, comment = grammar.split_at_semicolon(line)
        lines.append(value)
        item = grammar.read_single_item(value)
        if comment and item.is_bare:
            advice = (
                f'"{comment}" is read as a comment. To be clear, begin it with "# ", or write '
                f"{grammar.write_item(value + comment)} if it belongs to the value"
            )
    return "\n".join(lines), advice


def _clean_word(text: str) -> str:
    without_comment = _COMMENT_AFTER_WORD.sub(r"\g<quoted>", text.translate(_PLAIN_SPACES)).strip()
    return _remove_enclosing_quotes(without_comment)


def _remove_enclosing_quotes(line: str) -> str:
    return _ALL_IN_QUOTES.sub(r"\g<content>", line)


def _clean_text(text: str) -> str:
    text = unicodedata.normalize("NFC", text.translate(_PLAIN_SPACES))  # macOS may separate letters and accents
    return "\n".join(_remove_enclosing_quotes(line) for line in text.split("\n"))


def _clean_servers(text: str) -> str:
    """Clean a list of servers, but keep the characters of the path after them."""
    text = _XML_COMMENT.sub("<!---->", text)  # a # or ; in it begins no comment of ours
    servers = clean_list(text)
    path_match = _PATH_AFTER_SERVERS.search(text)
    if path_match is None:
        return servers

    written_path = path_match.group()
    is_repeated_after_each_server = re.search(r"[:：]\d+/", written_path) is not None
    if is_repeated_after_each_server:
        return servers

    # Cleaning has replaced full-width commas and colons, but in a path they belong to a znode's name.
    cleaned_path = written_path.translate(_PLAIN_SEPARATORS)
    return servers.replace(cleaned_path, written_path)


def clean_list(text: str, *, keeps_names: bool = False) -> str:
    """Return a list with plain separators and without comments. With `keeps_names`, quotes stay around each name.

    Raises ValueError if a semicolon may begin either a comment or an item.
    """
    text = text.translate(_PLAIN_SPACES).translate(_PLAIN_SEPARATORS)
    lines = _COMMENT_IN_LIST.sub(r"\g<quoted>", text).split("\n")
    text = "\n".join(map(_remove_comment_after_semicolon, lines)).strip()

    in_brackets = re.fullmatch(r"\[([^\[\]]*)\]", text)
    if in_brackets and re.search(r"[\s,\"']|^[^:-]{3,}$", in_brackets[1]):  # YAML or JSON, but not [::1]
        text = in_brackets[1]
    text = _YAML_DASHES.sub("", text)

    if keeps_names:
        return re.sub(_QUOTED, lambda quoted: _quote_each_name(quoted[0][1:-1]), text)
    return re.sub(_QUOTED, lambda quoted: quoted[0][1:-1], text)


def _quote_each_name(text: str) -> str:
    is_ldap_name = "=" in text  # cn=ops,dc=example is one name
    names = [text] if is_ldap_name else re.split(r"\s*[,;]\s*", text)
    return ", ".join(f'"{name}"' for name in names)


def _remove_comment_after_semicolon(line: str) -> str:
    kept_text, *parts = re.split(r"(?<!\S);", line)
    for part in filter(str.strip, parts):
        words = re.split(r"[\s,;]+", part.strip(" ,;"))
        looks_like_items = all(map(_CHARACTER_RARE_IN_PROSE.search, words))
        has_several_words = re.search(r"[^\s,;]\s+[^\s,;]", part) is not None
        if looks_like_items or _TIME_RANGE.search(part):
            kept_text += f";{part}"
        elif has_several_words:
            break  # prose: the comment begins here
        else:
            raise ValueError(COMMENT_OR_ITEM.format(part.strip()))
    return kept_text


def advise_on_semicolon_in_selector(text: str) -> str:
    """Say how " ;" is read if a condition on a tag follows it: as one more condition, or as a comment."""
    for line in _COMMENT_IN_LIST.sub(r"\g<quoted>", text).split("\n"):
        _, *parts = re.split(r"(?<!\S);", line.strip())
        for part in filter(has_tag_syntax, parts):
            meaning = "a condition" if f";{part}" in _remove_comment_after_semicolon(line) else "a comment"
            return f'";{part.rstrip()}" is read as {meaning}: write # before a comment, and a comma before a condition'
    return ""


def _remove_yaml_dashes(text: str) -> str:
    is_template = "{{" in text
    begins_below_key = text.startswith("\n")  # as a list in YAML does
    if begins_below_key and not is_template:
        return _YAML_DASHES.sub("", text)
    return text


def _advise_on_path(path: grammar.Item) -> str:
    looks_like_several_items = re.search(r"[\s,;|]|:/", path.text) is not None
    if not path.is_bare or not looks_like_several_items:
        return ""
    advice = f"all of this is a single path. To be clear, write {grammar.write_item(path.text)}"
    if grammar.split_comment(path.text).possible_comment.startswith("#"):
        advice += ", or put a space after the sign that begins a comment"
    return advice


def _advise_on_doubtful_comment(text: str) -> str:
    possible_comments = [line.possible_comment.strip() for line in grammar.split_lines(text) if line.possible_comment]
    if not possible_comments:
        return ""
    return (
        f'"{possible_comments[0]}" is read as a part of the value: put the item between backticks, or begin a comment '
        'with "# "'
    )


def _advise_on_ambiguous_dot(text: str) -> str:
    match = _DOT_BEFORE_THOUSANDS.search(text)
    if match is None:
        return ""

    number = match.group()
    as_thousands = number.replace(".", "")
    # Only three decimals are ambiguous, so 1.500 becomes 1.5, and 1.234 becomes 1.2340.
    as_decimal = f"{float(number):g}" if number.endswith("0") else f"{number}0"
    return f"the dot is read as a decimal point: write {as_thousands} if it separates thousands, or else {as_decimal}"


def _advise_on_text(text: str) -> str:
    """Within quotes, # and ; can't be meant as a comment."""
    lines = text.translate(_PLAIN_SPACES).split("\n")
    return _advise_on_comment_sign("\n".join(line for line in lines if not _ALL_IN_QUOTES.match(line)))


def _advise_on_comment_sign(text: str) -> str:
    sign = re.search(r"\s(?P<after_space>[#;])|^(?P<at_start>[#;])\s", text)
    return COMMENT_STAYS.format(sign["after_space"] or sign["at_start"]) if sign else ""


def _advise_on_exact_value(text: str) -> str:
    if advice := _advise_on_comment_sign(text):
        return advice
    if _SEVERAL_PAIRS.search(text):
        return ONE_VALUE_PER_LINE
    if _PART_IN_QUOTES.search(text):
        return QUOTES_STAY
    return ""
