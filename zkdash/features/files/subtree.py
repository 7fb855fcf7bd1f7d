"""Write the recorder's scripts that bring one subtree of a running cluster back to a moment in the files."""

from __future__ import annotations

from collections import Counter
from pathlib import Path

from zkdash.common.invisible import escape_invisible
from zkdash.common.words import count
from zkdash.features.files.archive import Archive, Moment
from zkdash.features.files.errors import FileError
from zkdash.features.files.folders import ServerFiles, show_path
from zkdash.features.files.output import check_output_folder, create_private_file
from zkdash.features.files.progress import TerminalProgress
from zkdash.features.files.transactions import Operation as WriteOperation
from zkdash.features.files.tree import Tree
from zkdash.features.files.when import find_moment
from zkdash.features.files.znodes import OPEN_ACL, encode_text, parent_path
from zkdash.features.recorder import restore
from zkdash.features.recorder.changes import Change, Operation
from zkdash.features.recorder.restore import DifferenceKind, ZnodeDifference

HOW_TO_FIND_MOMENT = "In zkdash files open, its history leads to the moment before a deletion: give that zxid to --at."


def write_restore_scripts(files: ServerFiles, when: str | None, folder: Path, path: str, servers: str) -> str:
    """Write restore.py and restore.sh into a folder, and return what to tell people. Raises FileError.

    The scripts undo what the files show after the moment. If that's nothing, as in a backup from before a deletion,
    they create the whole subtree.
    """
    check_output_folder(folder, files)
    with TerminalProgress() as progress:
        archive = Archive(files, progress)
        moment = find_moment(archive, when)
        last_moment = archive.last_moment()
        warnings = _warn_of_begun_deletion(archive, moment, last_moment, path)
    if moment.tree.get(path) is None:
        raise FileError(f"{escape_invisible(path)} didn't exist at {moment.describe()}. {HOW_TO_FIND_MOMENT}")

    past = _read_znodes(moment.tree, path)
    differences = restore.find_differences(past, _read_znodes(last_moment.tree, path))
    if differences:
        past += _read_deleted_ancestors(moment.tree, last_moment.tree, path)
        differences = restore.find_differences(past, _read_znodes(last_moment.tree, path))
        assumption = f"They expect the subtree as it was at the end of the files: {last_moment.describe()}."
    else:
        differences = restore.find_differences(past, [])
        assumption = "The files show no later change of the subtree, so the scripts expect that it has been deleted."

    for name, make_script in (("restore.py", restore.build_python_script), ("restore.sh", restore.build_shell_script)):
        with create_private_file(folder / name) as file:
            file.write(encode_text(make_script(differences, servers, "/")))

    lines = [
        f"Wrote restore.py and restore.sh into {show_path(folder)}, "
        f"for {escape_invisible(path)} as of {moment.describe()}.",
        *moment.describe_certainty(),
        _describe_work(differences),
        *warnings,
        assumption,
        *_describe_acls(moment, differences),
        f"Read one of them, and run it. It writes to {escape_invisible(servers)}, "
        "and stops at a znode that has changed again.",
    ]
    return "\n".join(lines)


def _warn_of_begun_deletion(archive: Archive, moment: Moment, last_moment: Moment, path: str) -> list[str]:
    """Clients delete a subtree from its leaves up, so the moment before its root's deletion lacks all the rest."""
    if last_moment.tree.get(path) is not None:
        return []

    for transaction in archive.read_transactions(moment.zxid, moment.zxid):
        deleted_paths = [write.path for write in transaction.writes if write.operation is WriteOperation.DELETE]
        if any(deleted_path.startswith(f"{path}/") for deleted_path in deleted_paths):
            return [f"Warning: a part of the subtree had just been deleted at this moment. {HOW_TO_FIND_MOMENT}"]
    return []


def _read_znodes(tree: Tree, top: str) -> list[Change]:
    return [_to_change(tree, path) for path in tree.walk(top) if not f"{path}/".startswith("/zookeeper/")]


def _read_deleted_ancestors(past: Tree, present: Tree, path: str) -> list[Change]:
    ancestors = []
    while present.get(path := parent_path(path)) is None:
        ancestors.append(_to_change(past, path))
    return ancestors


def _to_change(tree: Tree, path: str) -> Change:
    """Return a znode as the recorder would have seen it. Its mzxid tells one state from another, like a row's id."""
    znode = tree.get(path)
    if znode is None:
        raise FileError(f"the files have children of {escape_invisible(path)}, but not that znode")
    return Change(
        cluster="",
        path=path,
        operation=Operation.SEEN,
        at=znode.mtime,
        version=znode.version,
        owner=tree.find_owning_session(znode) or None,
        value=znode.data,
        size=len(znode.data or b""),
        id=znode.mzxid,
    )


def _describe_work(differences: list[ZnodeDifference]) -> str:
    counts = Counter(znode.kind for znode in differences if not znode.skip_reason)
    deleted_count = counts[DifferenceKind.DELETED]
    sentence = f"They create {count(deleted_count, 'znode')}, and set the data of {counts[DifferenceKind.CHANGED]:,}."
    if skipped_count := len(differences) - counts.total():
        sentence += f" They skip {skipped_count:,}, such as ephemeral or later ones, and say why."
    return sentence


def _describe_acls(moment: Moment, differences: list[ZnodeDifference]) -> list[str]:
    created = [znode.path for znode in differences if znode.kind is DifferenceKind.DELETED and not znode.skip_reason]
    if not created:
        return []

    protected = [path for path in created if (znode := moment.tree.get(path)) and znode.acl != OPEN_ACL]
    if not protected:
        return ["They ask for one ACL for the znodes that they create. All of these were open to everybody."]
    return [
        f"They ask for one ACL for the znodes that they create. {len(protected):,} of these had their own, such as "
        f"{escape_invisible(protected[0])}: zkdash files open shows it."
    ]
