"""Choose the trees that an ensemble could go on with: the one that has everything, or else each with something more."""

from __future__ import annotations

from dataclasses import dataclass, replace

from zkdash.common.invisible import escape_invisible
from zkdash.common.moments import MomentKey
from zkdash.common.words import count
from zkdash.features.files.archive import Archive
from zkdash.features.files.check import CheckedFolder, CheckResult, Outcome
from zkdash.features.files.contents import Contents
from zkdash.features.files.errors import FileError
from zkdash.features.files.folders import ServerFiles
from zkdash.features.files.histories import find_lost_paths
from zkdash.features.files.limits import run_in_worker
from zkdash.features.files.lookup import open_moment
from zkdash.features.files.progress import TerminalProgress


@dataclass(frozen=True, slots=True)
class Candidate:
    """A tree in the directory `name`. `advantage` says what it has that a candidate with a higher zxid lacks."""

    name: str
    result: CheckResult
    contents: Contents
    advantage: str = ""


def find_candidates(folders: list[CheckedFolder]) -> list[Candidate]:
    """Return the trees that no later one includes, the largest first. This may read the files again."""
    trees = []
    for folder in folders:
        if folder.result is not None:
            trees += [Candidate(folder.name, folder.result, contents) for contents in folder.result.trees]

    candidates: list[Candidate] = []
    for tree in sorted(trees, key=_rank, reverse=True):
        if any(later.contents.is_known_to_include(tree.contents) for later in candidates):
            continue
        advantages = [_describe_advantage(tree, later) for later in candidates]
        if all(advantages):
            candidates.append(replace(tree, advantage=" ".join(advantages)))
    return sorted(candidates, key=lambda candidate: candidate.contents.znode_count, reverse=True)


def _rank(candidate: Candidate) -> tuple[int, ...]:
    contents = candidate.contents
    return (
        not contents.is_unused,
        contents.last_seen_zxid,
        contents.is_exact,
        candidate.result.outcome is Outcome.COMPLETE,
        candidate.result.has_everything,
        contents.is_confirmed,
    )


def _describe_advantage(tree: Candidate, later: Candidate) -> str:
    """Return what a tree has that a later one lacks; "" if it's nothing."""
    other = f"{later.name} at {later.contents.zxid:#x}"
    try:
        lost = run_in_worker(
            describe_lost_znodes, tree.result.files, tree.contents.key, later.result.files, later.contents.key
        )
    except FileError as error:
        return f"zkdash couldn't compare it with {other}: {error}."
    return f"{other} lacks its changes to {lost}." if lost else ""


def describe_lost_znodes(files: ServerFiles, key: MomentKey, kept_files: ServerFiles, kept_key: MomentKey) -> str:
    """Return "12 znodes, such as /app" for what is lost with the first tree; "" if it's nothing. Raises FileError."""
    with TerminalProgress() as progress:
        replaced = open_moment(Archive(files, progress), key)
        kept = open_moment(Archive(kept_files, progress), kept_key)
        paths = list(find_lost_paths(replaced, kept, progress))

    if not paths:
        return ""
    example = escape_invisible(paths[0])
    return example if len(paths) == 1 else f"{count(len(paths), 'znode')}, such as {example}"
