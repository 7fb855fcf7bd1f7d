"""Decide whether a denial covers somebody, in any plausible reading of the groups that a proxy or provider sent.

This works on the stored groups, so it also covers sessions, tokens and share links of earlier versions.
"""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from email.errors import HeaderParseError
from email.header import decode_header, make_header
from fnmatch import fnmatchcase
from urllib.parse import unquote, unquote_plus

from zkdash.access.groups import UNCLEAR_PREFIX, list_group_names, list_possible_names

_SEPARATOR = re.compile(
    r"""
    [,;|^\t\r\n]      # between the groups of a list
    | " | \B' | '\B   # around a name
    | [/\\:@]         # /staff/ops, CORP\ops, role:ops, ops@example.com
    | \bcn\ ?=        # the name in an LDAP DN
    """,
    re.VERBOSE | re.IGNORECASE,
)
_LIST_SEPARATOR = re.compile("[,;|]")
_LOOSE_SEPARATOR = "[, &#+~!$%*?=<>()`]"
"""For fnmatch. Where anything else separates the groups, these are part of a name, as in Domain Users or R&D."""
_BRACKET = re.compile(r"[\[\]{}]")
_DN_PARENT = re.compile("(ou|dc|o|c|l|st)=[^,]*|cn=(users|groups|accounts)", re.IGNORECASE)
"""A part of a DN that many groups have in common. A denial with an unquoted DN lists such parts as groups."""
_DN_ESCAPE = re.compile(r"\\([0-9a-fA-F]{2})")
_JSON_ESCAPES = re.compile(r"(?:\\u[0-9a-fA-F]{4}|\\[\\tnr])+")


class GroupReadings:
    """All that somebody's groups can mean. `normalize` returns a name in the spelling that is compared."""

    def __init__(self, groups: Sequence[str], normalize: Callable[[str], str]) -> None:
        self._names = set(map(normalize, _drop_copies_without_slash(list_possible_names(groups))))
        has_several_names = len(_drop_copies_without_slash(list_group_names(groups))) > 1

        self._readings: set[str] = set()
        self._pieces: set[str] = set()
        """The readings of entries without a comma, which may be pieces of a name that was split at its commas."""
        self._loose_lists: set[str] = set()
        """The readings that may be a list with spaces or unusual signs between its groups."""
        for group in groups:
            may_be_whole_list = not has_several_names or group.startswith(UNCLEAR_PREFIX)
            for text in _decode(group.removeprefix(UNCLEAR_PREFIX)):
                readings = {_unify_separators(normalize(form)) for form in (text, _BRACKET.sub(",", text))}
                self._readings |= readings
                if may_be_whole_list and not _LIST_SEPARATOR.search(text):
                    self._loose_lists |= readings
                if "," not in group:
                    self._pieces |= readings

    def may_include(self, pattern: str) -> bool:
        """Return whether one of the groups may be the one with this normalized name or pattern."""
        if _DN_PARENT.fullmatch(pattern):
            return False
        if pattern != "*" and not _unify_separators(pattern).strip(",*"):
            return False  # such as *@*, which would cover any list without its separators
        if _occurs_in(pattern, self._readings) or _shorten(pattern) in self._names:
            return True
        if _occurs_in(pattern, self._loose_lists, between=_LOOSE_SEPARATOR):
            return True
        return all(_occurs_in(piece, self._pieces) for piece in pattern.split(","))


def _drop_copies_without_slash(names: Sequence[str]) -> set[str]:
    """Return the names as they were sent: /ops is also stored as ops."""
    return set(names) - {name.removeprefix("/") for name in names if name.startswith("/")}


def _decode(text: str) -> set[str]:
    """Return the text, and what it means in each encoding that it may have."""
    texts = {text, unquote(text), unquote_plus(text), unquote(text, encoding="latin-1")}
    texts.add(unquote(_DN_ESCAPE.sub(r"%\1", text)))
    with suppress(ValueError):  # UTF-8 that was taken for Latin-1
        texts.add(text.encode("latin-1").decode())
    with suppress(ValueError):
        texts.add(base64.urlsafe_b64decode(f"{text}==").decode())
    if text.startswith("=?"):  # RFC 2047
        with suppress(ValueError, LookupError, HeaderParseError):
            texts.add(str(make_header(decode_header(text))))
    return texts | set(map(_unescape_json, texts))


def _unescape_json(text: str) -> str:
    return _JSON_ESCAPES.sub(lambda escapes: json.loads(f'"{escapes[0]}"'), text)


def _unify_separators(text: str) -> str:
    """Return the parts of a text with one comma around each: "ops | /staff/dev" -> ",ops,staff,dev,"."""
    parts = (" ".join(part.split()) for part in _SEPARATOR.split(text))
    return f",{','.join(part for part in parts if part)},"


def _occurs_in(pattern: str, readings: set[str], between: str = ",") -> bool:
    anywhere = f"*{between}{_unify_separators(pattern).strip(',')}{between}*"
    return any(fnmatchcase(reading, anywhere) for reading in readings)


def _shorten(name: str) -> str:
    """Return a group's own name, which is all that some providers send: ops for /staff/ops and cn=ops,dc=example."""
    if name.lower().startswith("cn="):
        return name[len("cn=") :].partition(",")[0]
    return re.split(r"[/\\]", name)[-1]
