"""Find out on which line a secret value in plain text ends. When in doubt, it continues."""

from __future__ import annotations

import re
from collections.abc import Iterator

from zkdash.znodes.masking.columns import find_line_end
from zkdash.znodes.masking.named_values import Secret
from zkdash.znodes.masking.sentences import is_comment

DELIMITER = re.compile(r"""(?:^|[=:,(\[{+])\s*("{3}|'{3}|["'])|<<[-~]?\s*\\?["']?(\w+)|([\[({])|([\])}])""")
QUOTED_VALUE = re.compile(r"""(["'])(?:(?!\1)[^\\\n]|\\.)++\1[)\]} ]*[,;][^\n"']*(?:\n|\Z)""")
"""A quoted value followed by the end of a field or statement."""
SINGLE_LINE_VALUE = re.compile(r"""[^\n"'\[({<\\]+\n[\w#]""")
"""A value that ends on its line: it has no open quotes or brackets, and the next line isn't indented."""
UP_TO_QUOTE = {mark: re.compile(rf"(?:[^\\]|\\.)*?{mark}", re.DOTALL) for mark in ('"""', "'''", '"', "'")}
INDENTATION = re.compile(r"\s*(?:(?:#|//|;)+\s*)?(?:-\s+)*")
OPENING_BRACKETS = ("[", "(", "{")


def find_value_lines(text: str, secret: Secret) -> Iterator[tuple[int, int]]:
    """Yield the start and end of each line of a value."""
    if secret.end:
        yield secret.start, secret.end
        return

    end = find_line_end(text, secret.start)
    yield secret.start, end
    is_complete = SINGLE_LINE_VALUE.fullmatch(text, secret.start, end + 2) or QUOTED_VALUE.match(text, secret.start)
    if is_complete and not secret.is_section and not secret.is_in_call:
        return

    line_start = text.rfind("\n", 0, secret.start) + 1
    value = _OpenValue(first_line=text[line_start:end], beginning=text[secret.start : end], secret=secret)
    while end < len(text):
        start = end + 1
        end = find_line_end(text, start)
        if not value.accept_line(text[start:end]):
            return
        yield start, end


class _OpenValue:
    """A value that may continue: while something in it is still open, or while lines are nested below its first."""

    def __init__(self, first_line: str, beginning: str, secret: Secret) -> None:
        beginning = beginning.strip()
        self._indentation = _measure_indentation(first_line)
        self._is_in_comment = is_comment(first_line)
        self._is_section = secret.is_section
        self._is_yaml_block = first_line.rstrip().endswith((":", "|", "|-", ">", ">-"))
        self._may_be_list = not beginning
        self._is_in_brackets = (
            secret.is_in_call or beginning.startswith(OPENING_BRACKETS) or beginning.endswith(OPENING_BRACKETS)
        )

        self._open_brackets = int(secret.is_in_call)
        self._open_quote = ""
        self._heredoc_end = ""
        self._ends_with_backslash = False
        self._track_delimiters(beginning)

    def accept_line(self, line: str) -> bool:
        """Read the next line, and return whether it belongs to the value."""
        if self._heredoc_end:
            if line.strip() == self._heredoc_end:
                self._heredoc_end = ""
            return True

        has_open_brackets = self._is_in_brackets and self._open_brackets > 0
        if self._ends_with_backslash or self._open_quote or has_open_brackets:
            self._track_delimiters(line)
            return True
        return not line.strip() or self._is_nested(line)

    def _is_nested(self, line: str) -> bool:
        if self._is_section:
            return not line.lstrip().startswith("[")
        if self._is_in_comment:
            return self._is_yaml_block and is_comment(line) and _measure_indentation(line) > self._indentation

        content = line.lstrip()
        indentation = len(line) - len(content)
        if indentation == self._indentation:  # YAML doesn't require lists to be indented
            return self._may_be_list and content.startswith(("- ", ": ", "-\r"))
        return indentation > self._indentation

    def _track_delimiters(self, line: str) -> None:
        """Remember what is still open after a line: a quote, brackets, a here-document or an escaped line end."""
        self._ends_with_backslash = line.rstrip("\r").endswith("\\")
        position = 0
        while True:
            if self._open_quote:
                closing_quote = UP_TO_QUOTE[self._open_quote].match(line, position)
                if closing_quote is None:
                    return
                self._open_quote = ""
                position = closing_quote.end()

            delimiter = DELIMITER.search(line, position)
            if delimiter is None:
                return
            position = delimiter.end()

            quote, heredoc_end, opening_bracket, _ = delimiter.groups()
            if quote:
                self._open_quote = quote
            elif heredoc_end:
                self._heredoc_end = heredoc_end
            else:
                self._open_brackets += 1 if opening_bracket else -1


def _measure_indentation(line: str) -> int:
    """Return the indentation that nested lines must exceed. For "- a:", it's the indentation of "a"."""
    indentation = INDENTATION.match(line)
    return len(indentation[0]) if indentation else 0
