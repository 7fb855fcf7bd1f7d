"""Tell sentences and comments from settings, where the same word can mean something else."""

from __future__ import annotations

import re

MAX_CHECKED_CHARS = 200
"""How many characters of a line are checked."""
FUNCTION_WORDS = (
    "an?|the|this|that|which|is|are|was|were|has|have|had|be|been|must|should|can|cannot|could|will|would|may|might|does|do"
    "|did|of|for|to|from|in|on|at|by|with|without|via|and|or|but|not|no|if|when|as|it|its|your|our"
)
"""Words that occur in most sentences, but hardly ever in settings."""
USUAL_NEXT_WORDS = (
    "authentication|based|changed?|created|encrypted|expire[ds]?|failed|field|file|found|incorrect|invalid|loaded|manager"
    "|mismatch|missing|policy|protected|refreshed|rejected|reset|rotated|rotation|storage|updated|wrong"
    "|include|optional|required|requisite|substack|sufficient"  # in PAM, "password" is a kind of module
)
"""Other words that may follow "password" but aren't one."""
_FUNCTION_WORD = re.compile(FUNCTION_WORDS)
_USUAL_NEXT_WORD = re.compile(USUAL_NEXT_WORDS)
_COMMENT = re.compile(r"\s*(?:#|//|--\s|;|\*\s|/\*|<!--)")
_REST_OF_PHRASE = re.compile(r"""(?:(?![ \t](?:#|//))[^\n"'=])*+""")
_WORD = re.compile(r"[\w'-]+")


def is_sentence(text: str, position: int) -> bool:
    """Return whether a name is followed by the rest of a sentence instead of a value."""
    phrase = _REST_OF_PHRASE.match(text, position, position + MAX_CHECKED_CHARS)
    words = _WORD.findall(phrase[0]) if phrase else []
    if phrase is None or not words:
        return False

    first_word = words[0]
    if _USUAL_NEXT_WORD.fullmatch(first_word):
        return True
    if text.startswith("=", phrase.end()):
        return False
    if _FUNCTION_WORD.fullmatch(first_word):
        return True

    begins_like_prose = len(words) > 2 and first_word.isalpha() and first_word.islower()
    return begins_like_prose and any(map(_FUNCTION_WORD.fullmatch, words))


def has_sentence(text: str, start: int, end: int) -> bool:
    """Return whether a part of the text contains words that occur in most sentences."""
    return any(map(_FUNCTION_WORD.fullmatch, _WORD.findall(text, start, end)))


def is_comment(text: str, position: int = 0) -> bool:
    """Return whether the line at this position is a comment."""
    line_start = text.rfind("\n", max(0, position - MAX_CHECKED_CHARS), position) + 1
    return _COMMENT.match(text, line_start) is not None
