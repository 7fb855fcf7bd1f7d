"""Write the scripts that bring one subtree of a running cluster back to a moment in the files."""

from __future__ import annotations

from pathlib import Path

from zkdash.common.invisible import escape_invisible
from zkdash.common.paths import is_within
from zkdash.common.progress import TerminalProgress
from zkdash.common.words import count
from zkdash.features.files.archive import Archive, Moment
from zkdash.features.files.check import check_loading
from zkdash.features.files.deletions import describe_recent_deletion
from zkdash.features.files.errors import FileError
from zkdash.features.files.folders import ServerFiles, show_path
from zkdash.features.files.loading import Loading
from zkdash.features.files.lookup import find_moment_to_restore, warn_of_later_tree
from zkdash.features.files.output import check_output_folder, create_private_file
from zkdash.features.files.subtree_scripts import WantedZnode, build_python_script, build_shell_script
from zkdash.features.files.tree import SERVERS_OWN_PATH, Tree
from zkdash.features.files.znodes import OPEN_ACL, encode_text, parent_path


def write_restore_scripts(files: ServerFiles, when: str | None, folder: Path, path: str, servers: str) -> str:
    """Write restore.py and restore.sh into a folder, and return what to tell people. Raises FileError."""
    check_output_folder(folder, files)
    with TerminalProgress() as progress:
        loading = Loading(Archive(files, progress))
        moment = find_moment_to_restore(loading, when)
        last_moment = loading.find_furthest_moment()
        deletion = describe_recent_deletion(loading.archive, moment, path)
        warnings = check_loading(loading).warn_of_losses()
        if when is None:
            warnings += warn_of_later_tree(loading, moment)

    subtree = escape_invisible(path)
    top = moment.tree.get(path)
    if top is None:
        raise FileError(f"{subtree} didn't exist at {moment.describe()}. {deletion or 'Check the path and --at.'}")
    if moment.tree.find_owning_session(top) or is_within(path, SERVERS_OWN_PATH):
        raise FileError(f"{subtree} is ephemeral or belongs to ZooKeeper itself, so a script can't restore it")

    znodes = _list_wanted_znodes(moment.tree, last_moment.tree, path)
    for name, build_script in (("restore.py", build_python_script), ("restore.sh", build_shell_script)):
        with create_private_file(folder / name) as file:
            file.write(encode_text(build_script(znodes, servers)))

    lines = [f"Wrote restore.py and restore.sh into {show_path(folder)}, for {subtree} as of {moment.describe()}."]
    if deletion:
        warnings.append(deletion)
    lines += [
        *(f"Warning: {warning}" for warning in warnings),
        *moment.describe_certainty(),
        "",
        f"At the end of the files: {_describe_subtree(last_moment, path)}",
        f"To be restored:          {_describe_subtree(moment, path)}",
        "",
        *_describe_work(moment.tree, znodes),
        f"Review one of them, then run it. It writes to {escape_invisible(servers)}. restore.py is much faster.",
    ]
    return "\n".join(lines)


def _list_wanted_znodes(past: Tree, last: Tree, top: str) -> list[WantedZnode]:
    """Return the ancestors of a subtree and its persistent znodes, parents first."""
    ancestors: list[str] = []
    path = top
    while (path := parent_path(path)) != "/":
        ancestors.insert(0, path)

    wanted = []
    for path in [*ancestors, *past.walk_persistent(top)]:
        znode = past.get(path)
        if znode is None:
            raise FileError(f"the files have children of {escape_invisible(path)}, but not that znode")

        later = last.get(path)
        is_ancestor = path in ancestors
        undone_mzxid = None
        if not is_ancestor and later is not None and later.data != znode.data:
            undone_mzxid = later.mzxid
        wanted.append(WantedZnode(path, znode.data or b"", is_ancestor=is_ancestor, undone_mzxid=undone_mzxid))
    return wanted


def _describe_subtree(moment: Moment, path: str) -> str:
    znode_count = sum(1 for _ in moment.tree.walk_persistent(path))
    return f"{count(znode_count, 'persistent znode')}, last transaction {moment.describe()}"


def _describe_work(tree: Tree, znodes: list[WantedZnode]) -> list[str]:
    lines = ["The scripts create what is missing, including parents. They skip ephemeral znodes, and delete nothing."]
    if changed_count := sum(znode.undone_mzxid is not None for znode in znodes):
        lines.append(f"They also undo the later writes to {count(changed_count, 'znode')} that the files show.")
    lines.append("Data that was written after the end of the files stays as it is; restore.py lists those znodes.")

    protected = [wanted.path for wanted in znodes if (znode := tree.get(wanted.path)) and znode.acl != OPEN_ACL]
    acls = "All of these had an open ACL."
    if protected:
        example = escape_invisible(protected[0])
        acls = f"{len(protected):,} of these had their own, such as {example}: zkdash files open shows it."
    return [*lines, f"They ask for one ACL for the znodes that they create. {acls}"]
