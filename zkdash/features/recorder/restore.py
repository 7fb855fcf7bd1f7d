"""Compare a recorded subtree's past and current state, and write scripts that restore it. Pure functions.

zkdash never runs these scripts.
"""

from __future__ import annotations

import enum
import re
import shlex
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace

from kazoo.protocol.states import ZnodeStat

from zkdash.common.invisible import visible
from zkdash.features.recorder.changes import Change, Operation
from zkdash.znodes.commands import ShellCommand, pasteable, python, shell
from zkdash.znodes.masking.fields import MARK
from zkdash.znodes.walk import WalkedZnode
from zkdash.zookeeper import paths

TOGETHER_BYTES = 512 * 1024
"""The maximum size of a transaction. By default, servers reject more than 1 MiB."""
OPERATION_BYTES = 200
"""The estimated size of an operation in a transaction, besides its path and data. Includes the ACL."""
COPIED_BYTES = 200
"""Longer data is restored with a script, not with a command."""
CHOOSE_ACL = "Choose the ACL of the restored znodes"
NAMED = 5
"""The maximum number of znodes named in a sentence."""
HIDDEN = MARK.encode()
NO_STAT = ZnodeStat(0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0)


class Since(enum.StrEnum):
    """The kind of change to a znode since a past time."""

    CHANGED = "changed"
    DELETED = "deleted"
    CREATED = "created"


@dataclass(frozen=True, slots=True)
class Restorable:
    """A znode that has changed since a past time.

    `then` and `now` are its last changes up to that time and up to now, None if it didn't exist. `obstacle` says why a
    script can't restore it, empty if it can. `has_children` is whether scripts create znodes below it, so that it must
    exist.
    """

    path: str
    since: Since
    then: Change | None
    now: Change | None
    has_children: bool = False

    @property
    def obstacle(self) -> str:
        then = self.then
        if then is None:
            return "it didn't exist then, and scripts never delete znodes"
        if then.owner:
            return "it was ephemeral, and only its client can create it"
        if self._lost_data and not self.without_data:
            return self._lost_data
        if self.since is Since.CHANGED and (self.now is None or self.now.version is None):
            return "its current version isn't known"
        return ""

    @property
    def without_data(self) -> str:
        """Why scripts create the znode without data, only as a parent for its children; "" if they don't."""
        return self._lost_data if self.has_children and self.since is Since.DELETED else ""

    @property
    def value(self) -> bytes | None:
        """The data that scripts write to the znode."""
        return None if self.then is None or self.without_data else self.then.value

    @property
    def _lost_data(self) -> str:
        then = self.then
        if then is None or not then.has_value:
            return "its data isn't known"
        if not then.is_whole:
            return f"only the beginning of its data was kept ({then.size:,} bytes)"
        return "parts of its data are masked" if HIDDEN in (then.value or b"") else ""


def past_znodes(changes: Iterable[Change]) -> list[WalkedZnode]:
    """Return recorded znodes for an export, parents first. `trouble` marks incomplete or unknown values."""
    there = _existing(changes)
    children = Counter(paths.parent(path) for path in there)
    return [
        WalkedZnode(
            path,
            change.value if change.is_whole else None,
            NO_STAT._replace(numChildren=children[path], mtime=change.at),
            trouble=_lack(change),
        )
        for path, change in sorted(there.items(), key=lambda item: item[0].split("/"))
    ]


def only_counted(parents: Sequence[str]) -> str:
    """Return a warning that some children of these znodes are unknown."""
    names = ", ".join(visible(path) for path in parents[:NAMED])
    if len(parents) > NAMED:
        names += f" and {len(parents) - NAMED:,} other znodes"
    return (
        f"Some children of {names} may be missing: so many were created at once that zkdash only counted them, and "
        "doesn't know their names and data."
    )


def _lack(change: Change) -> str:
    """Return why a znode's data isn't known as a whole; "" if it is."""
    if change.is_whole:
        return ""
    return "only its beginning was kept" if change.has_value else "its data isn't known"


def compare(then: Iterable[Change], now: Iterable[Change]) -> list[Restorable]:
    """Return the znodes that differ, parents first. `then` and `now` contain the last change of each path."""
    before, present = _existing(then), _existing(now)
    differences = []
    for path in sorted(before.keys() | present.keys(), key=lambda path: path.split("/")):
        old, new = before.get(path), present.get(path)
        if old is None:
            differences.append(Restorable(path, Since.CREATED, None, new))
        elif new is None:
            differences.append(Restorable(path, Since.DELETED, old, None))
        elif old.id != new.id and not _same(old, new):
            differences.append(Restorable(path, Since.CHANGED, old, new))
    parents = set()
    for number, difference in reversed(list(enumerate(differences))):
        if difference.path in parents:
            differences[number] = difference = replace(difference, has_children=True)
        if difference.since is Since.DELETED and not difference.obstacle:
            parents.add(paths.parent(difference.path))
    return differences


def _existing(changes: Iterable[Change]) -> dict[str, Change]:
    """Return the last changes of znodes that exist, by path.

    A parent that was only counted must also exist if it has a child. Nothing else is known about it.
    """
    last = {change.path: change for change in changes}
    existing = {path: change for path, change in last.items() if change.operation is not Operation.DELETE}
    for path, change in list(existing.items()):
        unknown, parent = [], paths.parent(path)
        while parent is not None and parent not in last and parent not in existing:
            unknown.append(parent)
            parent = paths.parent(parent)
        if parent is not None:  # otherwise they are above the subtree
            existing |= {each: Change(change.cluster, each, Operation.SEEN, change.at) for each in unknown}
    return existing


def _same(old: Change, new: Change) -> bool:
    known = old.has_value and new.has_value
    return known and (old.value, old.size, old.hash) == (new.value, new.size, new.hash)


def change_commands(change: Change, before: Change | None, servers: str, base: str) -> list[ShellCommand]:
    """Return commands that read a changed znode or undo the change. Undoing fails if the znode has changed again.

    `before` is the change before this one, None if it isn't known. `base` is the cluster's path on the servers.
    """
    path, version = paths.server_path(base, change.path), change.version
    read = [
        *shell("Read it", servers, "get", "-s", path),
        python("Read it with Python", servers, f"print(zk.get({path!r}))"),
    ]
    match change.operation:
        case Operation.CREATE if version is not None:
            return [
                *read,
                *shell("Delete it", servers, "delete", "-v", f"{version}", path),
                python("Delete it with Python", servers, f"zk.delete({path!r}, version={version})"),
            ]
        case Operation.ACL:
            return [
                *shell("Read its ACL", servers, "getAcl", path),
                python("Read its ACL with Python", servers, f"print(zk.get_acls({path!r}))"),
            ]
        case Operation.SET if before is not None:
            if not _is_short(Restorable(change.path, Since.CHANGED, before, change)):
                return read
            value = before.value or b""
            return [
                *read,
                *_with_data("Restore the data before", shell("", servers, "set", "-v", f"{version}", path), value),
                python("Restore it with Python", servers, f"zk.set({path!r}, {value!r}, version={version})"),
            ]
        case Operation.DELETE:
            if before is None or not _is_short(Restorable(change.path, Since.DELETED, before, None)):
                return []
            value = before.value or b""
            return [
                *_with_data("Create it again, open to everybody", shell("", servers, "create", path), value),
                python("Create it with Python, open to everybody", servers, f"zk.create({path!r}, {value!r})"),
            ]
    return read


KEYSTROKES = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f]")
"""Control characters that a terminal takes for keystrokes if a script is pasted. Tabs and lines are safe in quotes."""


def _is_short(znode: Restorable) -> bool:
    """Return whether a command can restore a znode: longer data needs a script."""
    return not znode.obstacle and znode.then is not None and len(znode.then.value or b"") <= COPIED_BYTES


def _with_data(does: str, commands: Iterable[ShellCommand], value: bytes) -> Iterator[ShellCommand]:
    """Yield the commands with the value as their last argument, if zkCli.sh can write it."""
    text, obstacle = _as_argument(value)
    for command in commands:
        if not obstacle:
            yield from pasteable(ShellCommand(does, f"{command.text} {text}"))


def shell_script(wanted: Sequence[Restorable], servers: str, base: str) -> str:
    """Return a shell script that restores these znodes with zkCli.sh. `base` is the cluster's path on the servers."""
    lines = [
        "#!/bin/sh",
        "# Stops at the first command that fails, such as when a znode has changed since.",
        "# It needs zkCli.sh of ZooKeeper 3.5 or later. The Python script works with all versions.",
        "set -e",
    ]
    if _creates(wanted):
        lines += [
            "# The ACL of all znodes that this creates: zkdash doesn't know the ones that they had.",
            f': "${{ACL:?{CHOOSE_ACL}, such as ACL=world:anyone:cdrwa, which lets everybody read and write them}}"',
        ]
    reminders = []
    for znode in wanted:
        obstacle, without_data, text = znode.obstacle, znode.without_data, ""
        if not obstacle and KEYSTROKES.search(znode.path):
            obstacle = "its name has control characters: use the Python script"
        if not obstacle:
            text, obstacle = _as_argument(znode.value)
            if obstacle and znode.has_children and znode.now is None:
                without_data, obstacle = obstacle, ""
        if reminder := _reminder(znode, obstacle, without_data):
            reminders.append(f"echo {shlex.quote(reminder)} >&2")
        if obstacle:
            lines.append(_left_out(znode, obstacle))
            continue
        path = paths.server_path(base, znode.path)
        command = f"zkCli.sh -server {shlex.quote(servers)}"
        if znode.now is None:
            lines.append(f"""{command} create {shlex.quote(path)} {text or "''"} "$ACL\"""")
        else:
            lines.append(f"{command} set -v {znode.now.version} {shlex.quote(path)} {text}".rstrip())
    return "\n".join([*lines, *reminders]) + "\n"


def _as_argument(value: bytes | None) -> tuple[str, str]:
    """Return a value as a shell argument, and the reason if zkCli.sh can't write it, otherwise ""."""
    if value is None:
        return "", ""
    try:
        text = value.decode()
    except UnicodeDecodeError:
        text = "\0"
    if KEYSTROKES.search(text) or text.startswith("-"):
        return "", "zkCli.sh can't write this data: use the Python script"
    return shlex.quote(text), ""


COMMIT = """\
def commit(change):
    results = zip(change.operations, change.commit())
    failed = [(one.path, error) for one, error in results if isinstance(error, Exception)]
    # The others were only rolled back because of the one that failed.
    failed.sort(key=lambda one: isinstance(one[1], (RolledBackError, RuntimeInconsistency)))
    for path, error in failed:
        sys.exit(f"{path}: {type(error).__name__}. None of these {len(change.operations)} znodes was restored.")
    print(f"{len(change.operations)} znodes restored.")
"""
"""Makes the Python script exit with an error if a transaction fails, because kazoo only returns the exceptions."""


def python_script(wanted: Sequence[Restorable], servers: str, base: str) -> str:
    """Return a Python script that restores these znodes with kazoo, in transactions."""
    lines = [
        "import atexit, sys",
        "from kazoo.client import KazooClient",
        "from kazoo.exceptions import RolledBackError, RuntimeInconsistency",
    ]
    if _creates(wanted):
        lines += [
            "from kazoo.security import CREATOR_ALL_ACL, OPEN_ACL_UNSAFE, make_digest_acl",
            "",
            "# The ACL of all znodes that this creates: zkdash doesn't know the ones that they had.",
            "# OPEN_ACL_UNSAFE lets everybody read and write them.",
            "ACL = None",
            "if ACL is None:",
            f"    sys.exit({f'{CHOOSE_ACL}: set ACL at the top of this script, such as to OPEN_ACL_UNSAFE.'!r})",
        ]
    lines += ["", COMMIT, f"zk = KazooClient({servers!r})", "zk.start()", "atexit.register(zk.stop)"]
    reminders, size = [], None
    for znode in wanted:
        if reminder := _reminder(znode, znode.obstacle, znode.without_data):
            reminders.append(f"print({reminder!r}, file=sys.stderr)")
        if obstacle := znode.obstacle:
            lines.append(_left_out(znode, obstacle))
            continue
        path, value = paths.server_path(base, znode.path), znode.value or b""
        own_size = OPERATION_BYTES + len(path.encode()) + len(value)
        if size is None or size + own_size > TOGETHER_BYTES:
            lines += [*_commit(size), "change = zk.transaction()"]
            size = 0
        size += own_size
        if znode.now is None:
            lines.append(f"change.create({path!r}, {value!r}, ACL)")
        else:
            lines.append(f"change.set_data({path!r}, {value!r}, version={znode.now.version})")
    return "\n".join([*lines, *_commit(size), *reminders]) + "\n"


def _creates(wanted: Iterable[Restorable]) -> bool:
    return any(znode.now is None and not znode.obstacle for znode in wanted)


def _commit(size: int | None) -> Iterator[str]:
    if size is not None:
        yield "commit(change)"


def _left_out(znode: Restorable, obstacle: str) -> str:
    return f"# {ascii(znode.path)[1:-1]}: {obstacle}"


def _reminder(znode: Restorable, obstacle: str, without_data: str) -> str:
    """Return a reminder of what to do by hand after running a script; "" if nothing is left to do."""
    path = ascii(znode.path)[1:-1]
    if without_data:
        return f"{path} was created without data: set it yourself ({without_data})."
    if obstacle and znode.then is not None and not znode.then.owner:
        return f"{path} was not restored: {obstacle}."
    return ""
