"""Recognise regular expressions that were written where zkdash expects a text or a shell pattern."""

from __future__ import annotations

import re

_REGEX_IDIOM = re.compile(r"\.[*+]|\\[dw.]|\$$")


def looks_like_regex(text: str) -> bool:
    """Return whether a text has what is common in regular expressions, and rare in names and shell patterns."""
    return _REGEX_IDIOM.search(text) is not None
