"""Convert shell patterns to regular expressions (RE2)."""

from __future__ import annotations

import re
from collections.abc import Mapping

import re2


def glob_body(text: str, wild: Mapping[str, str]) -> str:
    """Convert a glob to a regular expression. `wild` has the expressions for * and ?, and maybe other characters."""
    parts = re.findall(r"\[(?:![\s\S]|[^!])[^\]]*\]|[\s\S]", text)
    return "".join(wild.get(part) or (_set(part[1:-1]) if len(part) > 1 else re2.escape(part)) for part in parts)


def _set(characters: str) -> str:
    """Convert a glob's character set, such as a-z or !a-z, to a regular expression."""
    escaped = re.sub(r"([\\\[\]^:])", r"\\\1", characters.removeprefix("!"))
    return f"[^{escaped}]" if characters.startswith("!") else f"[{escaped}]"
