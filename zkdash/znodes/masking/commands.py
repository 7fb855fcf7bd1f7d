"""Find secrets in commands, such as `curl -u ada:secret`."""

from __future__ import annotations

import re
from collections.abc import Generator, Iterator
from dataclasses import dataclass
from functools import lru_cache

from zkdash.znodes.masking.fields import WorkBudget
from zkdash.znodes.masking.shapes import SECRETS, to_valid_utf8
from zkdash.znodes.patterns import compile_re2


@dataclass(frozen=True, slots=True)
class PasswordOption:
    """The options of some programs that take a password. secrets.toml explains the fields."""

    programs: str
    options: str
    after: str = ""
    joined: bool = False


PASSWORD_OPTIONS = [PasswordOption(**table) for table in SECRETS["commands"]]
FROM_INPUT = r"(?:-stdin\b|\bsudo +-\w*S\b|\bkinit\b|--with-token\b)"
"""Commands that read a password from their input."""
_PROGRAM = rf"\b(?:{'|'.join(command.programs for command in PASSWORD_OPTIONS)})\b"
COMMANDS_HINT = "|".join([_PROGRAM, *SECRETS["arguments"], "chpasswd", FROM_INPUT])
_PROGRAMS = compile_re2(_PROGRAM)
_ARGUMENTS = compile_re2(
    rf"""(?:{"|".join(SECRETS["arguments"])})("[^"\n]+"|'[^'\n]+'|[^\s"']+)|\w:([^\s"']+)["']?\s*\|\s*(?:sudo\s+)?chpasswd"""
    r"""|\bvault +login +(?:-\S+ +)*["']?([^\s"'=$-][^\s"'=]*)(?:[\s"']|\z)"""
    r"""|\b(?:echo|printf) +(?:-\w+ +|["']?%s(?:\\n)?["']? +)*("[^"\n$][^"\n]*"|'[^'\n]+'|[^\s"'|$][^\s"'|]*)"""
    rf""" *\|[^\n|;]*{FROM_INPUT}"""
)
_WORD_OR_SEPARATOR = re.compile(r"""(?:(?:\\|,[ \t]*+)\r?\n[ \t]*)++|\n[ \t]*-[ \t]|[\n|;&]|[^\s"'\\|;&,()\[\]<>`]++""")
"""A word or separator. Commands may continue after a backslash or comma, or be a list with one word per line."""
_GAP_BEFORE_VALUE = re.compile(r"""["']?,?(?:[ \t]|\\?\r?\n[ \t]*(?:-[ \t])?)++|["'],(?=["'])""")
"""The characters between an option and its value, if the value is a separate word."""
_QUOTED = r"""(?:"(?:[^"\\\n]|\\.)*+"|'[^'\n]*+')"""
_SHELL_WORD = re.compile(rf"""(?:{_QUOTED}(?!,)|\\.|[^\s"'\\|;&)\]])*+{_QUOTED}?|["'][^\n]*""")
"""A shell word, which may be quoted or contain quotes."""


def find_passwords_in_commands(text: str, budget: WorkBudget) -> Iterator[tuple[int, int]]:
    """Find the passwords in all commands of a text: (start, end). Raises TooMuchWork."""
    for match in _ARGUMENTS.finditer(to_valid_utf8(text)):
        budget.spend_check()
        yield match.span(match.lastindex or 0)  # each alternative has one group: the password

    checked_until = 0
    for program in _PROGRAMS.finditer(to_valid_utf8(text)):
        if program.start() >= checked_until:
            checked_until = yield from _find_passwords_in_options(text, program.start(), budget)


def _find_passwords_in_options(
    text: str, command_start: int, budget: WorkBudget
) -> Generator[tuple[int, int], None, int]:
    """Yield the start and end of each password in one command, and return where the command ends."""
    password_option: PasswordOption | None = None
    checked_until = command_start
    for word in _WORD_OR_SEPARATOR.finditer(text, command_start):
        if word[0] in "\n|;&":
            return word.start()
        if word.start() < checked_until:
            continue

        if not word[0].startswith("-"):
            password_option = find_password_option(word[0]) or password_option  # one program may run another
        elif password_option is not None:
            budget.spend_check()
            if password_span := _find_password(text, word, password_option):
                yield password_span
                _, checked_until = password_span
    return len(text)


@lru_cache(maxsize=1000)
def find_password_option(word: str) -> PasswordOption | None:
    """Return the password options of the program that a word names, with or without its path."""
    program = word.rpartition("/")[2]
    return next((option for option in PASSWORD_OPTIONS if re.fullmatch(option.programs, program)), None)


def _find_password(text: str, word: re.Match[str], password_option: PasswordOption) -> tuple[int, int] | None:
    """Return the start and end of the password if the word is an option that takes one."""
    option = re.match(password_option.options, word[0])
    if option is None:
        return None

    option_end = word.start() + option.end()
    if option[0].startswith("--"):
        if text.startswith("=", option_end):
            option_end += 1
        elif word[0] != option[0]:
            return None  # --user-agent

    space = _GAP_BEFORE_VALUE.match(text, option_end)
    if space and password_option.joined:  # like mysql's -p, which then asks for the password
        return None

    character_before = text[word.start() - 1 : word.start()]
    if space:
        start, end = _find_shell_word(text, space.end())
    elif character_before in ("'", '"'):  # option and value are quoted together: ["-ppassword"]
        start = option_end
        end = text.find(character_before, option_end)
    else:
        start, end = _find_shell_word(text, option_end)

    if password_option.after:  # ada:secret
        separator_position = text.find(password_option.after, start, end)
        if separator_position < 0:
            return None
        start = separator_position + 1
    return (start, end) if start < end else None


def _find_shell_word(text: str, start: int) -> tuple[int, int]:
    """Return the start and end of a shell word, without the quotes around it."""
    word = _SHELL_WORD.match(text, start)
    if word is None or not word[0]:
        return start, start
    is_quoted = len(word[0]) > 1 and word[0][0] in "\"'" and word[0][-1] == word[0][0]
    if is_quoted:
        return word.start() + 1, word.end() - 1
    return word.span()
