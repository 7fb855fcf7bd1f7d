"""Shell patterns: match them, convert them to regular expressions (RE2), and explain those that match nothing."""

from __future__ import annotations

import difflib
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from fnmatch import fnmatchcase

import re2

from zkdash.common.regex_slips import looks_like_regex

_MAX_LISTED_NAMES = 20
_SET_OR_CHARACTER = re.compile(r"\[(?:![\s\S]|[^!])[^\]]*\]|[\s\S]")


def is_listed(names: Collection[str], patterns: Iterable[str]) -> bool:
    """Return whether a pattern matches one of the names."""
    return any(fnmatchcase(name, pattern) for pattern in patterns for name in names)


def list_exceptions(patterns: Collection[str], names: Collection[str] = ()) -> list[str]:
    """Return the patterns after a !, without it.

    A group may really be called !Admins. That's so if it's among the `names`, or if the list has Admins too.
    """
    return [each[1:] for each in patterns if each.startswith("!") and each not in names and each[1:] not in patterns]


def glob_to_regex(glob: str, wild: Mapping[str, str]) -> str:
    """Convert a glob to a regular expression. `wild` has the expressions for * and ?, and maybe other characters."""
    expressions = []
    for token in _SET_OR_CHARACTER.findall(glob):
        if wild.get(token):
            expressions.append(wild[token])
        elif len(token) > 1:  # a set in brackets
            expressions.append(_convert_set(token[1:-1]))
        else:
            expressions.append(re2.escape(token))
    return "".join(expressions)


def _convert_set(characters: str) -> str:
    """Convert a glob's character set, such as a-z or !a-z, to a regular expression."""
    escaped = re.sub(r"([\\\[\]^:])", r"\\\1", characters.removeprefix("!"))
    return f"[^{escaped}]" if characters.startswith("!") else f"[{escaped}]"


def unmatched(patterns: Iterable[str], names: Sequence[str], kind: str) -> str:
    """Return an error for the first pattern that matches no name, with a suggestion; "" if all match. * always does."""
    for pattern in patterns:
        if pattern == "*" or any(fnmatchcase(name, pattern) for name in names):
            continue

        if looks_like_regex(pattern) and not pattern.startswith(("!", "-")):
            return f"{pattern} matches no {kind}: patterns aren't regular expressions; write * for any text"
        if kind == "cluster" and (negation := re.fullmatch(r"[!^-](.*)|not|except", pattern)):
            name = negation[1] or "NAME"
            return f"{pattern} isn't a valid exclusion: write cluster!={name}, or cluster=PATTERN, cluster!={name}"
        if kind == "cluster" and re.fullmatch(r"\w+:[\w-]+", pattern):
            return f"{pattern} matches no cluster: for a tag, write {pattern.replace(':', '=')}"

        by_lower_case = {name.casefold(): name for name in names}
        similar = difflib.get_close_matches(pattern.casefold(), by_lower_case, 1)
        if similar:
            return f"{pattern} matches no {kind}: did you mean {by_lower_case[similar[0]]}?"
        rest = f" and {len(names) - _MAX_LISTED_NAMES:,} more" if len(names) > _MAX_LISTED_NAMES else ""
        return f"{pattern} matches no {kind}: there are {', '.join(names[:_MAX_LISTED_NAMES]) or 'none'}{rest}"
    return ""


def has_wildcard(path: str) -> bool:
    """Brackets are none, because names have them, such as [::1]:8080."""
    return "*" in path or "?" in path


def escape_brackets(pattern: str) -> str:
    """Return a pattern for fnmatch, in which only * and ? are special."""
    return pattern.replace("[", "[[]")
