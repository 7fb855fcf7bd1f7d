"""Commands that read or change znodes, for users to copy and run. zkdash itself never runs them."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from string import Template

from zkdash.znodes.patterns import MatchMode, split_into_words
from zkdash.znodes.search import Age, Search
from zkdash.zookeeper.protocol import UNSIGNED_64

GREP_SPECIAL_CHARACTERS = re.compile(r"[][\\.(){}*+?|^$]")
"""Characters with a special meaning in grep's extended regular expressions."""


CONTROL_CHARACTERS = re.compile(r"[\x00-\x1f\x7f-\x9f]")


@dataclass(frozen=True, slots=True)
class ShellCommand:
    """A command for users to copy, with a description."""

    does: str
    text: str


def commands(servers: str, path: str, version: int) -> tuple[ShellCommand, ...]:
    """Return commands for a znode. `path` is its full path in the cluster, and `version` the version of its data.

    Commands that change or delete the znode fail if its data has changed since.
    """
    return (
        *build_zkcli_command("Get data", servers, "get", "-s", path),
        *build_zkcli_command("List children", servers, "ls", path),
        build_kazoo_command("Get data (Python)", servers, f"print(zk.get({path!r}))"),
        *build_zkcli_command("Set data", servers, "set", "-v", f"{version}", path, "NEW DATA"),
        *build_zkcli_command("Delete", servers, "delete", "-v", f"{version}", path),
    )


def build_zkcli_command(description: str, servers: str, *arguments: str) -> tuple[ShellCommand, ...]:
    """Return a command for zkCli.sh. There is none for arguments with control characters."""
    return keep_if_safe_to_paste(ShellCommand(description, shlex.join(["zkCli.sh", "-server", servers, *arguments])))


def keep_if_safe_to_paste(command: ShellCommand) -> tuple[ShellCommand, ...]:
    """Return the command unless it contains control characters.

    A terminal takes them for keystrokes, such as Ctrl+C, even within quotes: the rest would run as another command.
    """
    return () if CONTROL_CHARACTERS.search(command.text) else (command,)


def build_kazoo_command(description: str, servers: str, code: str) -> ShellCommand:
    """Return a line of Python that calls kazoo's client `zk`."""
    return ShellCommand(
        description, f"from kazoo.client import KazooClient; zk = KazooClient({servers!r}); zk.start(); {code}"
    )


def build_search_commands(search: Search, connection_strings: Sequence[str]) -> tuple[ShellCommand, ...]:
    """Return commands that find the same znodes in `connection_strings`, each given as a connection string with the
    root path.

    zkCli.sh can only search names. Neither command searches compressed data, or decodes URLs in names.
    """
    list_command = f'zkCli.sh -server "$servers" ls -R {shlex.quote(search.root)}'
    patterns = _list_grep_expressions(search)
    for pattern in patterns:
        list_command += f" | grep -E{'' if search.case else 'i'} {shlex.quote(pattern)}"
    description = "Find names" if patterns else "List all names"
    return (
        *keep_if_safe_to_paste(
            ShellCommand(
                f"{description} with zkCli.sh",
                f"for servers in {shlex.join(connection_strings)}; do {list_command}; done",
            )
        ),
        ShellCommand("Search with Python", _write_script(search, connection_strings)),
    )


def _list_grep_expressions(search: Search) -> list[str]:
    """Return the extended regular expressions that a path must all match; none if grep can't express the name."""
    if not search.name or search.name_as is MatchMode.REGEX:
        return []

    escaped_name = GREP_SPECIAL_CHARACTERS.sub(r"\\\g<0>", search.name)
    if search.name_as is MatchMode.TEXT:
        words = split_into_words(escaped_name)
        if "/" in search.name:
            return [f"({word})" if word.startswith("-") else word for word in words]  # or grep takes it for an option
        return [f"/[^/]*{word}[^/]*$" for word in words]
    if "[" in search.name:
        return []
    name_expression = escaped_name.replace(r"\*", "[^/]*").replace(r"\?", "[^/]")
    return [f"/{name_expression}$"]


def _write_script(search: Search, connection_strings: Sequence[str]) -> str:
    """Return a Python script that prints the servers and the path of each match."""
    conditions = " and ".join(_write_conditions(search)) or "True"
    imports = "".join(f"import {name}\n" for name in ("fnmatch", "re", "time") if f"{name}." in conditions)
    script = Template(Path(__file__).with_name("search_script.txt").read_text(encoding="ascii"))
    values = {"condition": conditions, "clusters": repr(list(connection_strings)), "root": repr(search.root)}
    return imports + script.substitute(values).rstrip()


def _write_conditions(search: Search) -> Iterator[str]:
    """Yield the conditions that a znode must meet, as Python expressions."""
    if search.name:
        operand = "path" if "/" in search.name and search.name_as is not MatchMode.GLOB else "name"
        for text in split_into_words(search.name) if search.name_as is MatchMode.TEXT else [search.name]:
            yield _write_match_condition(text, search.name_as, operand, case_sensitive=search.case)
    if search.data:
        yield _write_match_condition(
            search.data, search.data_as, "data.decode(errors='replace')", case_sensitive=search.case
        )
    if search.owner is not None:
        yield f"stat.ephemeralOwner & {UNSIGNED_64:#x} == {search.owner:#x}"
    timestamp = "stat.ctime" if search.age is Age.CREATED else "stat.mtime"
    if search.newer is not None:
        yield f"{timestamp} >= time.time() * 1000 - {search.newer}"
    if search.older is not None:
        yield f"{timestamp} <= time.time() * 1000 - {search.older}"
    if search.larger is not None:
        yield f"len(data) > {search.larger}"
    if search.smaller is not None:
        yield f"len(data) < {search.smaller}"


def _write_match_condition(text: str, mode: MatchMode, operand: str, *, case_sensitive: bool) -> str:
    """Return a Python expression that tests whether the expression `operand` matches `text`."""
    if mode is MatchMode.REGEX:
        flags = "" if case_sensitive else ", re.IGNORECASE"
        return f"re.search({text!r}, {operand}{flags})"

    if not case_sensitive:
        text = text.casefold()
        operand = f"{operand}.casefold()"
    if mode is MatchMode.GLOB:
        return f"fnmatch.fnmatchcase({operand}, {text!r})"
    return f"{text!r} in {operand}"
