"""Scripts that restore a subtree. Files don't say what the cluster has now, so the scripts look when they run."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from dataclasses import dataclass

from zkdash.features.files.znodes import parent_path
from zkdash.features.recorder.restore import (
    CHOOSE_ACL,
    COMMIT_FUNCTION,
    CONTROL_CHARACTERS,
    MAX_TRANSACTION_BYTES,
    OPERATION_BYTES,
    prepend_locale_check,
    to_shell_argument,
)

MAX_ARGUMENT_BYTES = 100_000
"""Linux refuses an argument of 128 KiB."""

PYTHON_PROGRAM = f"""\
import atexit, sys
from kazoo.client import KazooClient
from kazoo.exceptions import RolledBackError, RuntimeInconsistency
from kazoo.security import CREATOR_ALL_ACL, OPEN_ACL_UNSAFE, make_digest_acl

# The ACL for all znodes that this script creates. Original ACLs aren't restored.
# OPEN_ACL_UNSAFE lets anyone read and write them.
ACL = None
# Whether to replace data that was written after the end of the files.
OVERWRITE = False

writes = []  # the path, the data, and the version to replace, or None to create the znode
kept = []

def create_if_missing(path, data):
    if zk.exists(path):
        return False
    if ACL is None:
        sys.exit("{CHOOSE_ACL}: set ACL at the top of this script, for example to OPEN_ACL_UNSAFE.")
    writes.append((path, data, None))
    return True

def restore(path, data, undone_mzxid=None):
    if create_if_missing(path, data):
        return
    current, stat = zk.get(path)
    if (current or b"") == data:
        return
    is_placeholder = not current and stat.version == 0  # as applications create them when they start
    if not stat.ephemeralOwner and (OVERWRITE or is_placeholder or stat.mzxid == undone_mzxid):
        writes.append((path, data, stat.version))
    else:
        kept.append(path)

{COMMIT_FUNCTION}
def write_all():
    change, change_bytes = zk.transaction(), 0
    for path, data, version in writes:
        write_bytes = {OPERATION_BYTES} + len(path.encode()) + len(data)
        if change.operations and change_bytes + write_bytes > {MAX_TRANSACTION_BYTES}:
            commit(change)
            change, change_bytes = zk.transaction(), 0
        change_bytes += write_bytes
        if version is None:
            change.create(path, data, ACL)
        else:
            change.set_data(path, data, version)
    if change.operations:
        commit(change)
    else:
        print("No znodes are missing.")
    for path in kept:
        print(repr(path), "has newer data, which was kept.", file=sys.stderr)
    if kept:
        sys.exit("To replace that data, set OVERWRITE at the top of this script, and run it again.")
"""

SHELL_PROGRAM = f"""\
#!/bin/sh
# Requires zkCli.sh from ZooKeeper 3.5 or later. restore.py works with all versions and all data.
# $ACL is the ACL for all znodes that this script creates. Original ACLs aren't restored.
set -e
status=0
newline='
'

# restore PATH DATA [MZXID]: creates a missing znode, or replaces the data that the transaction MZXID wrote.
restore() {{
  if ! stat=$(zkCli.sh -server "$servers" stat "$1" 2>/dev/null </dev/null); then
    : "${{ACL:?{CHOOSE_ACL}, such as ACL=world:anyone:cdrwa, which lets anyone read and write them}}"
    zkCli.sh -server "$servers" create "$1" "$2" "$ACL"
  elif printf '%s\\n' "$stat" | grep -qx "mZxid = $3"; then
    zkCli.sh -server "$servers" set -v "$(printf '%s\\n' "$stat" | sed -n 's/^dataVersion = //p')" "$1" "$2"
  elif [ -n "$3" ] && has_data "$1" "$2" "$stat"; then
    printf '%s is already restored.\\n' "$1"
  else
    printf '%s already exists; its data was kept.\\n' "$1" >&2
    [ -z "$3" ] || status=1
  fi
}}

# has_data PATH DATA STAT. zkCli.sh prints the data between lines of its own, so this also compares the length.
has_data() {{
  printf '%s\\n' "$3" | grep -qx "dataLength = $(($(printf %s "$2" | wc -c)))" || return 1
  output=$(zkCli.sh -server "$servers" get "$1" 2>/dev/null </dev/null && echo end) || return 1
  case $output in
    *"$newline$2$newline"*) return 0 ;;
    *) return 1 ;;
  esac
}}

skip() {{
  printf '%s was not restored, because zkCli.sh cannot write its name or data: use restore.py.\\n' "$1" >&2
  status=1
}}
"""


@dataclass(frozen=True, slots=True)
class WantedZnode:
    """An ancestor of the subtree is only created. `undone_mzxid` is the znode's last write in the files, if later."""

    path: str
    data: bytes
    is_ancestor: bool
    undone_mzxid: int | None


def build_python_script(znodes: Sequence[WantedZnode], servers: str) -> str:
    lines = [PYTHON_PROGRAM, f"zk = KazooClient({servers!r})", "zk.start()", "atexit.register(zk.stop)"]
    for znode in znodes:
        if znode.is_ancestor:
            lines.append(f"create_if_missing({znode.path!r}, {znode.data!r})")
        elif znode.undone_mzxid is None:
            lines.append(f"restore({znode.path!r}, {znode.data!r})")
        else:
            lines.append(f"restore({znode.path!r}, {znode.data!r}, undone_mzxid={znode.undone_mzxid:#x})")
    return "\n".join([*lines, "write_all()", ""])


def build_shell_script(znodes: Sequence[WantedZnode], servers: str) -> str:
    parents = {parent_path(znode.path) for znode in znodes}
    calls = []
    for znode in znodes:
        calls += _format_shell_calls(znode, is_parent=znode.path in parents)
    calls = prepend_locale_check(calls, servers)
    return "\n".join([SHELL_PROGRAM, f"servers={shlex.quote(servers)}", *calls, 'exit "$status"', ""])


def _format_shell_calls(znode: WantedZnode, is_parent: bool) -> list[str]:
    if CONTROL_CHARACTERS.search(znode.path):
        return [f"skip {shlex.quote(ascii(znode.path))}"]

    path = shlex.quote(znode.path)
    data = to_shell_argument(znode.data)
    if data is None or len(znode.data) > MAX_ARGUMENT_BYTES:
        return [f"restore {path} ''", f"skip {path}"] if is_parent else [f"skip {path}"]
    if znode.undone_mzxid is None:
        return [f"restore {path} {data}"]
    return [f"restore {path} {data} {znode.undone_mzxid:#x}"]
