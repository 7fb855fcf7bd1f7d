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

from zkdash.common.invisible import escape_invisible
from zkdash.common.storable import is_shortened
from zkdash.features.recorder.changes import Change, Operation
from zkdash.znodes.commands import ShellCommand, build_kazoo_command, build_zkcli_command, keep_if_safe_to_paste
from zkdash.znodes.mark import MARK_BYTES
from zkdash.znodes.masking import MaskedValue
from zkdash.znodes.walk import WalkedZnode
from zkdash.zookeeper import paths

MAX_TRANSACTION_BYTES = 512 * 1024
"""The maximum size of a transaction. By default, servers reject more than 1 MiB."""
OPERATION_BYTES = 200
"""The estimated size of an operation in a transaction, besides its path and data. Includes the ACL."""
MAX_COMMAND_DATA_BYTES = 200
"""Longer data is restored with a script, not with a command."""
CHOOSE_ACL = "Choose the ACL of the restored znodes"
SHORTENED_PATH = "its path is too long for the database, so only the beginning was recorded"
MAX_NAMED_ZNODES = 5
"""The maximum number of znodes named in a sentence."""
EMPTY_STAT = ZnodeStat(0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0)
CONTROL_CHARACTERS = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f]")
"""Control characters that a terminal takes for keystrokes if a script is pasted. Tabs and lines are safe in quotes."""


class DifferenceKind(enum.StrEnum):
    """The kind of change to a znode since a past time."""

    CHANGED = "changed"
    DELETED = "deleted"
    CREATED = "created"


@dataclass(frozen=True, slots=True)
class ZnodeDifference:
    """A znode that has changed since a past time.

    `past` and `current` are its last changes up to that time and up to now, None if it didn't exist. It
    `is_needed_as_parent` if scripts create znodes below it.
    """

    path: str
    kind: DifferenceKind
    past: Change | None
    current: Change | None
    is_needed_as_parent: bool = False

    @property
    def was_deleted(self) -> bool:
        return self.kind is DifferenceKind.DELETED

    @property
    def skip_reason(self) -> str:
        """Why scripts can't restore the znode; "" if they can."""
        if self.past is None:
            return "it didn't exist then, and scripts never delete znodes"
        if self.past.owner:
            return "it was ephemeral, and only its client can create it"
        if is_shortened(self.path):
            return SHORTENED_PATH
        if self._lost_data_reason and not self._is_created_for_children:
            return self._lost_data_reason
        is_current_version_known = self.current is not None and self.current.version is not None
        if self.kind is DifferenceKind.CHANGED and not is_current_version_known:
            return "its current version is unknown"  # a script must fail if the znode has changed again
        return ""

    @property
    def no_data_reason(self) -> str:
        """Why scripts create the znode without data, only as a parent for its children; "" if they don't."""
        return self._lost_data_reason if self._is_created_for_children else ""

    @property
    def value_to_restore(self) -> bytes | None:
        """The data that scripts write to the znode."""
        if self.past is None or self.no_data_reason:
            return None
        return self.past.value

    @property
    def overwritten_zxid(self) -> int | None:
        """The transaction whose data scripts overwrite; None if it's unknown, or if they overwrite nothing.

        A znode that was created after it is another one, even if it has the same version.
        """
        if self.current is None or self.skip_reason:
            return None
        return self.current.zxid

    @property
    def _is_created_for_children(self) -> bool:
        return self.was_deleted and self.is_needed_as_parent

    @property
    def _lost_data_reason(self) -> str:
        if self.past is None or not self.past.was_value_recorded:
            return "its data is unknown"
        if self.past.is_value_truncated:
            return f"its recorded data is truncated (full size: {self.past.size:,} bytes)"
        if MARK_BYTES in (self.past.value or b""):
            return "parts of its data are masked"
        return ""


def to_exported_znodes(changes: Iterable[Change]) -> list[WalkedZnode]:
    """Return recorded znodes for an export, parents first. `read_error` marks incomplete or unknown values."""
    existing_by_path = _index_existing_znodes(changes)
    child_counts = Counter(paths.parent(path) for path in existing_by_path)

    znodes = []
    for path in _sort_parents_first(existing_by_path):
        change = existing_by_path[path]
        znode = WalkedZnode(
            path=path,
            value=_label_masked_parts(change.value) if change.is_value_complete else None,
            stat=EMPTY_STAT._replace(numChildren=child_counts[path], mtime=change.at),
            read_error=_describe_missing_data(change),
        )
        znodes.append(znode)
    return znodes


def _label_masked_parts(value: bytes | None) -> bytes | None:
    """Return a stored value like one that was just masked. The store keeps the masks, but not their rules."""
    if value is None or MARK_BYTES not in value:
        return value
    return MaskedValue(value, ["masked when it was recorded"] * value.count(MARK_BYTES))


def describe_unrecorded_children(parents: Sequence[str]) -> str:
    """Return a warning that some children of these znodes are unknown."""
    names = ", ".join(escape_invisible(path) for path in parents[:MAX_NAMED_ZNODES])
    if len(parents) > MAX_NAMED_ZNODES:
        names += f" and {len(parents) - MAX_NAMED_ZNODES:,} other znodes"
    return (
        f"Some children of {names} may be missing: so many were created at once that zkdash only counted them. "
        "Their names and data are unknown."
    )


def _describe_missing_data(change: Change) -> str:
    """Return why a znode's data isn't known as a whole; "" if it is."""
    if is_shortened(change.path):
        return SHORTENED_PATH
    if change.is_value_complete:
        return ""
    return "its recorded data is truncated" if change.was_value_recorded else "its data is unknown"


def find_differences(past_state: Iterable[Change], current_state: Iterable[Change]) -> list[ZnodeDifference]:
    """Return the znodes that differ, parents first.

    `past_state` and `current_state` contain the last change of each path.
    """
    past_by_path = _index_existing_znodes(past_state)
    current_by_path = _index_existing_znodes(current_state)

    differences = []
    for path in _sort_parents_first(past_by_path.keys() | current_by_path.keys()):
        old = past_by_path.get(path)
        new = current_by_path.get(path)
        if old is None:
            differences.append(ZnodeDifference(path, DifferenceKind.CREATED, past=None, current=new))
        elif new is None:
            differences.append(ZnodeDifference(path, DifferenceKind.DELETED, past=old, current=None))
        elif old.id != new.id and not _have_same_data(old, new):
            differences.append(ZnodeDifference(path, DifferenceKind.CHANGED, past=old, current=new))

    return _mark_needed_parents(differences)


def _mark_needed_parents(differences: Sequence[ZnodeDifference]) -> list[ZnodeDifference]:
    """Set `is_needed_as_parent` wherever scripts create a child."""
    needed_parents = set()
    children_first = []
    for znode in reversed(differences):  # children first, so that the need spreads up to all ancestors
        if znode.path in needed_parents:
            znode = replace(znode, is_needed_as_parent=True)
        if znode.was_deleted and not znode.skip_reason:
            needed_parents.add(paths.parent(znode.path))
        children_first.append(znode)
    return list(reversed(children_first))


def _sort_parents_first(znode_paths: Iterable[str]) -> list[str]:
    return sorted(znode_paths, key=lambda path: path.split("/"))


def _index_existing_znodes(changes: Iterable[Change]) -> dict[str, Change]:
    """Return the last changes of znodes that exist, by path.

    A parent that was only counted must also exist if it has a child. Nothing else is known about it.
    """
    last_change_by_path = {change.path: change for change in changes}
    existing_by_path = {
        path: change for path, change in last_change_by_path.items() if change.operation is not Operation.DELETE
    }

    # A znode that was only counted has no change of its own, but it must exist if a descendant does.
    for path, change in list(existing_by_path.items()):
        unrecorded_ancestors = []
        parent = paths.parent(path)
        while parent is not None and parent not in last_change_by_path and parent not in existing_by_path:
            unrecorded_ancestors.append(parent)
            parent = paths.parent(parent)
        if parent is None:
            continue  # they are above the subtree
        for ancestor in unrecorded_ancestors:
            existing_by_path[ancestor] = Change(
                cluster=change.cluster, path=ancestor, operation=Operation.SEEN, at=change.at
            )
    return existing_by_path


def _have_same_data(old: Change, new: Change) -> bool:
    if not old.was_value_recorded or not new.was_value_recorded:
        return False  # unknown data may differ
    return (old.value, old.size, old.hash) == (new.value, new.size, new.hash)


def build_change_commands(change: Change, previous: Change | None, servers: str, chroot: str) -> list[ShellCommand]:
    """Return commands that read a changed znode or undo the change. Undoing fails if the znode has another version.

    `previous` is the change before this one, None if it isn't known. `chroot` is the cluster's path on the servers.
    """
    path = paths.server_path(chroot, change.path)
    if change.operation is Operation.ACL:
        return [
            *build_zkcli_command("Get ACL", servers, "getAcl", path),
            build_kazoo_command("Get ACL (Python)", servers, f"print(zk.get_acls({path!r}))"),
        ]
    if change.operation is Operation.DELETE:
        return _build_commands_to_undo_deletion(
            ZnodeDifference(change.path, DifferenceKind.DELETED, past=previous, current=None), servers, path
        )

    commands = [
        *build_zkcli_command("Get data", servers, "get", "-s", path),
        build_kazoo_command("Get data (Python)", servers, f"print(zk.get({path!r}))"),
    ]
    if change.operation is Operation.CREATE and change.version is not None:
        commands += _build_commands_to_undo_creation(change.version, servers, path)
    elif change.operation is Operation.SET:
        commands += _build_commands_to_undo_write(
            ZnodeDifference(change.path, DifferenceKind.CHANGED, past=previous, current=change), servers, path
        )
    return commands


def _build_commands_to_undo_creation(version: int, servers: str, path: str) -> list[ShellCommand]:
    return [
        *build_zkcli_command("Delete", servers, "delete", "-v", f"{version}", path),
        build_kazoo_command("Delete (Python)", servers, f"zk.delete({path!r}, version={version})"),
    ]


def _build_commands_to_undo_write(znode: ZnodeDifference, servers: str, path: str) -> list[ShellCommand]:
    if znode.current is None or not _fits_in_command(znode):
        return []
    value = znode.value_to_restore or b""
    version = znode.current.version
    return [
        *_append_data_argument(
            build_zkcli_command("Restore previous data", servers, "set", "-v", f"{version}", path), value
        ),
        build_kazoo_command(
            "Restore previous data (Python)", servers, f"zk.set({path!r}, {value!r}, version={version})"
        ),
    ]


def _build_commands_to_undo_deletion(znode: ZnodeDifference, servers: str, path: str) -> list[ShellCommand]:
    if not _fits_in_command(znode):
        return []
    value = znode.value_to_restore or b""
    return [
        *_append_data_argument(build_zkcli_command("Recreate with an open ACL", servers, "create", path), value),
        build_kazoo_command("Recreate with an open ACL (Python)", servers, f"zk.create({path!r}, {value!r})"),
    ]


def _fits_in_command(znode: ZnodeDifference) -> bool:
    """Return whether a command can restore a znode: longer data needs a script."""
    return not znode.skip_reason and len(znode.value_to_restore or b"") <= MAX_COMMAND_DATA_BYTES


def _append_data_argument(commands: Iterable[ShellCommand], value: bytes) -> Iterator[ShellCommand]:
    """Yield the commands with the value as their last argument, if zkCli.sh can write it."""
    argument = to_shell_argument(value)
    if argument is None or not argument.isascii():
        return  # zkCli.sh can't write this value, or corrupts it unless the locale is UTF-8
    for command in commands:
        yield from keep_if_safe_to_paste(replace(command, text=f"{command.text} {argument}"))


def build_shell_script(znodes: Sequence[ZnodeDifference], servers: str, chroot: str) -> str:
    """Return a shell script that restores these znodes with zkCli.sh. `chroot` is the cluster's path on the servers."""
    lines = [
        "#!/bin/sh",
        "# Stops at the first command that fails, such as when a znode has changed since.",
        "# Requires zkCli.sh from ZooKeeper 3.5 or later. The Python script works with all versions.",
        "set -e",
    ]
    if _will_create_any_znode(znodes):
        lines += [
            "# The ACL for all znodes that this script creates. Original ACLs aren't restored.",
            f': "${{ACL:?{CHOOSE_ACL}, such as ACL=world:anyone:cdrwa, which lets anyone read and write them}}"',
        ]
    if _will_check_for_recreation(znodes):
        lines.append(SHELL_RECREATION_CHECK)

    commands = []
    reminders = []
    for znode in znodes:
        plan = _plan_shell_command(znode)
        if plan.skip_reason:
            commands.append(_format_skip_comment(znode, plan.skip_reason))
        else:
            commands += _format_shell_commands(znode, plan.data_argument, servers, chroot)
        if reminder := _describe_remaining_work(znode, plan.skip_reason, plan.no_data_reason):
            reminders.append(f"echo {shlex.quote(reminder)} >&2")
    return "\n".join([*lines, *prepend_locale_check(commands, servers), *reminders]) + "\n"


SHELL_RECREATION_CHECK = """\
# stop_if_recreated SERVERS PATH ZXID. A znode that was created after ZXID may have the same version as the old one.
stop_if_recreated() {
  stat=$(zkCli.sh -server "$1" stat "$2" </dev/null)
  czxid=$(printf '%s\\n' "$stat" | sed -n 's/^cZxid = //p')
  is_recreated=$(($czxid > $3))
  if [ "$is_recreated" = 1 ]; then
    printf '%s was recreated after this script was generated. Its data was kept.\\n' "$2" >&2
    exit 1
  fi
}"""

LOCALE_FUNCTION = """\
# Java decodes arguments by the locale. Unless that is UTF-8, it corrupts data, and rejects this path as invalid.
choose_utf8_locale() {
  for locale in C.UTF-8 en_US.UTF-8 "$LC_ALL"; do
    export LC_ALL="$locale"
    output=$(zkCli.sh -server "$1" stat /zookeeper/€ 2>&1 </dev/null) || true
    case $output in
      *"Node does not exist: /zookeeper/€"*) return 0 ;;
    esac
  done
  printf '%s\\n' "$output" >&2
  echo 'Nothing was changed: zkCli.sh cannot connect, or has no UTF-8 locale. Fix that, or use the Python script.' >&2
  exit 1
}"""


def prepend_locale_check(commands: list[str], servers: str) -> list[str]:
    """Return the lines of a script, after those that choose a UTF-8 locale if zkCli.sh needs one for them."""
    if all(command.isascii() for command in commands):
        return commands
    return [LOCALE_FUNCTION, f"choose_utf8_locale {shlex.quote(servers)}", *commands]


@dataclass(frozen=True, slots=True)
class _ShellPlan:
    """How zkCli.sh restores a znode. It can do less than kazoo, so it skips more znodes and more data."""

    data_argument: str = ""
    skip_reason: str = ""
    no_data_reason: str = ""


def _plan_shell_command(znode: ZnodeDifference) -> _ShellPlan:
    if znode.skip_reason:
        return _ShellPlan(skip_reason=znode.skip_reason, no_data_reason=znode.no_data_reason)
    if CONTROL_CHARACTERS.search(znode.path):
        skip_reason = "its name has control characters: use the Python script"
        return _ShellPlan(skip_reason=skip_reason, no_data_reason=znode.no_data_reason)

    argument = to_shell_argument(znode.value_to_restore)
    if argument is not None:
        return _ShellPlan(data_argument=argument, no_data_reason=znode.no_data_reason)

    reason = "zkCli.sh can't write this data: use the Python script"
    if znode.is_needed_as_parent and znode.current is None:
        return _ShellPlan(no_data_reason=reason)  # its children need it
    return _ShellPlan(skip_reason=reason)


def _format_shell_commands(znode: ZnodeDifference, data_argument: str, servers: str, chroot: str) -> list[str]:
    zkcli = f"zkCli.sh -server {shlex.quote(servers)}"
    path = shlex.quote(paths.server_path(chroot, znode.path))
    if znode.current is None:
        data = data_argument or "''"  # the ACL must follow an argument for the data
        return [f'{zkcli} create {path} {data} "$ACL"']

    write = f"{zkcli} set -v {znode.current.version} {path} {data_argument}".rstrip()
    if znode.overwritten_zxid is None:
        return [write]
    return [f"stop_if_recreated {shlex.quote(servers)} {path} {znode.overwritten_zxid:#x}", write]


def to_shell_argument(value: bytes | None) -> str | None:
    """Return a value as a shell argument: "" for no data, and None if zkCli.sh can't write it."""
    if value is None:
        return ""  # no data, so no argument
    try:
        text = value.decode()
    except UnicodeDecodeError:
        return None  # zkCli.sh takes only text
    if CONTROL_CHARACTERS.search(text) or text.startswith("-"):
        return None  # a terminal would take it for keystrokes, or zkCli.sh for an option
    return shlex.quote(text)


COMMIT_FUNCTION = """\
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

PYTHON_RECREATION_CHECK = """\
def stop_if_recreated(path, zxid):
    # A znode that was created after this transaction may have the same version as the old one.
    stat = zk.exists(path)
    if stat and stat.czxid > zxid:
        sys.exit(f"{path} was recreated after this script was generated. Its data was kept.")
"""


def build_python_script(znodes: Sequence[ZnodeDifference], servers: str, chroot: str) -> str:
    """Return a Python script that restores these znodes with kazoo, in transactions."""
    lines = [
        "import atexit, sys",
        "from kazoo.client import KazooClient",
        "from kazoo.exceptions import RolledBackError, RuntimeInconsistency",
    ]
    if _will_create_any_znode(znodes):
        lines += [
            "from kazoo.security import CREATOR_ALL_ACL, OPEN_ACL_UNSAFE, make_digest_acl",
            "",
            "# The ACL for all znodes that this script creates. Original ACLs aren't restored.",
            "# OPEN_ACL_UNSAFE lets anyone read and write them.",
            "ACL = None",
            "if ACL is None:",
            f"    sys.exit({f'{CHOOSE_ACL}: set ACL at the top of this script, for example to OPEN_ACL_UNSAFE.'!r})",
        ]
    lines += ["", COMMIT_FUNCTION]
    if _will_check_for_recreation(znodes):
        lines.append(PYTHON_RECREATION_CHECK)
    lines += [f"zk = KazooClient({servers!r})", "zk.start()", "atexit.register(zk.stop)"]
    lines += _format_transactions(znodes, chroot)

    for znode in znodes:
        if reminder := _describe_remaining_work(znode, znode.skip_reason, znode.no_data_reason):
            lines.append(f"print({reminder!r}, file=sys.stderr)")
    return "\n".join(lines) + "\n"


def _format_transactions(znodes: Iterable[ZnodeDifference], chroot: str) -> Iterator[str]:
    """Yield the lines of Python that restore the znodes, with a new transaction whenever one is full."""
    transaction_bytes = 0  # 0 while no transaction is open
    for znode in znodes:
        if znode.skip_reason:
            yield _format_skip_comment(znode, znode.skip_reason)
            continue

        path = paths.server_path(chroot, znode.path)
        value = znode.value_to_restore or b""
        operation_bytes = OPERATION_BYTES + len(path.encode()) + len(value)
        if transaction_bytes and transaction_bytes + operation_bytes > MAX_TRANSACTION_BYTES:
            yield "commit(change)"
            transaction_bytes = 0
        if not transaction_bytes:
            yield "change = zk.transaction()"
        transaction_bytes += operation_bytes

        if znode.overwritten_zxid is not None:
            yield f"stop_if_recreated({path!r}, {znode.overwritten_zxid:#x})"
        if znode.current is None:
            yield f"change.create({path!r}, {value!r}, ACL)"
        else:
            yield f"change.set_data({path!r}, {value!r}, version={znode.current.version})"

    if transaction_bytes:
        yield "commit(change)"


def _will_create_any_znode(znodes: Iterable[ZnodeDifference]) -> bool:
    return any(znode.current is None and not znode.skip_reason for znode in znodes)


def _will_check_for_recreation(znodes: Iterable[ZnodeDifference]) -> bool:
    return any(znode.overwritten_zxid is not None for znode in znodes)


def _escape_path(path: str) -> str:
    """Return a path in printable ASCII, so that it can't end a comment of a script."""
    quoted = ascii(path)  # a line break would end a script's comment
    return quoted[1:-1]


def _format_skip_comment(znode: ZnodeDifference, skip_reason: str) -> str:
    return f"# {_escape_path(znode.path)}: {skip_reason}"


def _describe_remaining_work(znode: ZnodeDifference, skip_reason: str, no_data_reason: str) -> str:
    """Return a reminder of what to do by hand after running a script; "" if nothing is left to do."""
    path = _escape_path(znode.path)
    if no_data_reason:
        return f"{path} was created without data: set it manually ({no_data_reason})."
    was_persistent = znode.past is not None and not znode.past.owner
    if skip_reason and was_persistent:
        return f"{path} was not restored: {skip_reason}."
    return ""
