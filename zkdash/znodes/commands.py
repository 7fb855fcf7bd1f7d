"""Commands that read or change znodes, for users to copy and run. zkdash itself never runs them."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from string import Template

from zkdash.znodes.patterns import MatchMode
from zkdash.znodes.search import Age, Search
from zkdash.zookeeper.protocol import UNSIGNED_64

SPECIAL = re.compile(r"[][\\.(){}*+?|^$]")
"""Characters with a special meaning in grep's extended regular expressions."""


CONTROLS = re.compile(r"[\x00-\x1f\x7f-\x9f]")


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
        *shell("Read it", servers, "get", "-s", path),
        *shell("List its children", servers, "ls", path),
        python("Read it with Python", servers, f"print(zk.get({path!r}))"),
        *shell("Change it", servers, "set", "-v", f"{version}", path, "NEW DATA"),
        *shell("Delete it", servers, "delete", "-v", f"{version}", path),
    )


def shell(does: str, servers: str, *words: str) -> tuple[ShellCommand, ...]:
    """Return a command for zkCli.sh. There is none for words with control characters."""
    return pasteable(ShellCommand(does, shlex.join(["zkCli.sh", "-server", servers, *words])))


def pasteable(command: ShellCommand) -> tuple[ShellCommand, ...]:
    """Return the command unless it contains control characters.

    A terminal takes them for keystrokes, such as Ctrl+C, even within quotes: the rest would run as another command.
    """
    return () if CONTROLS.search(command.text) else (command,)


def python(does: str, servers: str, call: str) -> ShellCommand:
    """Return a line of Python that calls kazoo's client `zk`."""
    return ShellCommand(
        does, f"from kazoo.client import KazooClient; zk = KazooClient({servers!r}); zk.start(); {call}"
    )


def search_commands(search: Search, clusters: Sequence[str]) -> tuple[ShellCommand, ...]:
    """Return commands that find the same znodes in `clusters`, each given as a connection string with the root path.

    zkCli.sh can only search names. Neither command searches compressed data.
    """
    listing = f'zkCli.sh -server "$servers" ls -R {shlex.quote(search.root)}'
    if pattern := _to_grep_expression(search):
        listing += f" | grep -E{'' if search.case else 'i'} {shlex.quote(pattern)}"
    does = "Find the names" if pattern else "List all names"
    return (
        *pasteable(ShellCommand(f"{does} with zkCli.sh", f"for servers in {shlex.join(clusters)}; do {listing}; done")),
        ShellCommand("Search with Python", _write_script(search, clusters)),
    )


def _to_grep_expression(search: Search) -> str:
    """Return the extended regular expression for paths whose name matches; "" if grep can't express it."""
    if not search.name or search.name_as is MatchMode.REGEX:
        return ""
    if search.name_as is MatchMode.TEXT:
        text = SPECIAL.sub(r"\\\g<0>", search.name)
        return text if "/" in search.name else f"/[^/]*{text}[^/]*$"
    if "[" in search.name:
        return ""
    return "/" + SPECIAL.sub(r"\\\g<0>", search.name).replace(r"\*", "[^/]*").replace(r"\?", "[^/]") + "$"


def _write_script(search: Search, clusters: Sequence[str]) -> str:
    """Return a Python script that prints the servers and the path of each match."""
    conditions = " and ".join(_write_conditions(search)) or "True"
    imports = "".join(f"import {name}\n" for name in ("fnmatch", "re", "time") if f"{name}." in conditions)
    script = Template(Path(__file__).with_name("search_script.txt").read_text(encoding="ascii"))
    values = {"condition": conditions, "clusters": repr(list(clusters)), "root": repr(search.root)}
    return imports + script.substitute(values).rstrip()


def _write_conditions(search: Search) -> Iterator[str]:
    """Yield the conditions that a znode must meet, as Python expressions."""
    if search.name:
        subject = "path" if "/" in search.name and search.name_as is not MatchMode.GLOB else "name"
        yield _write_match_condition(search.name, search.name_as, subject, case=search.case)
    if search.data:
        yield _write_match_condition(search.data, search.data_as, "data.decode(errors='replace')", case=search.case)
    if search.owner is not None:
        yield f"stat.ephemeralOwner & {UNSIGNED_64:#x} == {search.owner:#x}"
    changed = "stat.ctime" if search.age is Age.CREATED else "stat.mtime"
    if search.newer is not None:
        yield f"{changed} >= time.time() * 1000 - {search.newer}"
    if search.older is not None:
        yield f"{changed} <= time.time() * 1000 - {search.older}"
    if search.larger is not None:
        yield f"len(data) > {search.larger}"
    if search.smaller is not None:
        yield f"len(data) < {search.smaller}"


def _write_match_condition(text: str, how: MatchMode, subject: str, *, case: bool) -> str:
    if how is MatchMode.REGEX:
        return f"re.search({text!r}, {subject}{'' if case else ', re.IGNORECASE'})"
    if not case:
        text, subject = text.casefold(), f"{subject}.casefold()"
    return f"fnmatch.fnmatchcase({subject}, {text!r})" if how is MatchMode.GLOB else f"{text!r} in {subject}"
