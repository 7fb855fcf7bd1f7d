"""Convert shell patterns to regular expressions (RE2)."""

from __future__ import annotations

import re
from collections.abc import Mapping

import re2

_SET_OR_CHARACTER = re.compile(r"\[(?:![\s\S]|[^!])[^\]]*\]|[\s\S]")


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
