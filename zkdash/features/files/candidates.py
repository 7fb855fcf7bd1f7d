"""Choose the trees that an ensemble could go on with: the one that has everything, or else each with something more."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import permutations

from zkdash.common.invisible import escape_invisible
from zkdash.common.moments import MomentKey
from zkdash.common.progress import TerminalProgress
from zkdash.common.words import count, listed
from zkdash.features.files.archive import Archive
from zkdash.features.files.check import CheckedFolder, CheckResult, Outcome, check_files, collect_all_results
from zkdash.features.files.contents import Contents
from zkdash.features.files.errors import FileError
from zkdash.features.files.folders import ServerFiles, find_server_files
from zkdash.features.files.histories import find_lost_paths
from zkdash.features.files.limits import run_in_worker
from zkdash.features.files.lookup import open_moment
from zkdash.features.files.startup import Effect, Finding
from zkdash.features.files.uncommitted import keeps_all_commits
from zkdash.features.files.znodes import RESTORE_EPOCH_MARGIN, epoch_of


@dataclass(frozen=True, slots=True)
class Candidate:
    """A tree in the directory `name`. `losses` say what it lacks of the other candidates."""

    name: str
    result: CheckResult
    contents: Contents
    losses: tuple[str, ...] = ()


def mark_if_superseded(folder: CheckedFolder, folders: list[CheckedFolder]) -> CheckedFolder:
    """Rule out a server that has only uncommitted proposals beyond a later epoch's tree. This may read the files."""
    result = folder.result
    if result is None or result.loaded is None or result.overwritten is not None or result.unread_logs:
        return folder
    tree = result.loaded
    successors = _find_successors(result, folders)
    if not tree.may_be_uncommitted or all(later.contents.is_known_to_include(tree) for later in successors):
        return folder

    latest = max(successors, key=_rank)
    try:
        for later in successors:
            if not run_in_worker(keeps_all_commits, result.files, tree.key, later.result.files, later.contents.key):
                return folder
        lost = run_in_worker(describe_lost_znodes, result.files, tree.key, latest.result.files, latest.contents.key)
    except FileError:
        return folder  # its tree remains a candidate

    findings = list(result.findings)
    if lost:
        description = (
            f"{listed(later.name for later in successors)} went on in a later epoch without its last changes to "
            f"{lost}. It drops them when it rejoins. No client saw them succeed, unless other servers "
            "were restored from a backup: in that case, copy its files first"
        )
        findings.append(Finding("uncommitted", Effect.HARMLESS, description))
    return replace(folder, result=replace(result, findings=tuple(findings), is_superseded=True))


def _find_successors(result: CheckResult, folders: list[CheckedFolder]) -> list[Candidate]:
    """Return the trees of later epochs in a server's history; none if a quorum may have logged all that it has."""
    epoch = epoch_of(result.newest_zxid)
    others = {folder.name: folder.result for folder in folders if folder.result is not None}
    left_behind = [other for other in others.values() if other.election_epoch == epoch]
    if result.election_epoch != epoch or 2 * len(left_behind) > len(folders):
        return []

    successors = []
    for name, other in others.items():
        if other.loaded is None or not other.origin.shares_history_with(result.origin):
            continue
        # Damaged files may have lost what the server had when it joined that epoch.
        reached_epoch = other.election_epoch if other.has_everything else epoch_of(other.loaded.zxid)
        if epoch < reached_epoch < epoch + RESTORE_EPOCH_MARGIN:
            successors.append(Candidate(name, other, other.loaded))
    return [later for later in successors if later.contents.is_exact] or successors


def find_candidates(folders: list[CheckedFolder]) -> list[Candidate]:
    """Return the trees that no later one includes, the largest first. This may read the files again."""
    results = {name: result for name, result in collect_all_results(folders).items() if not result.is_superseded}
    trees = list(_combine_servers(results))
    for name, result in results.items():
        trees += [Candidate(name, result, contents) for contents in result.trees]

    needed: list[Candidate] = []
    for tree in sorted(trees, key=_rank, reverse=True):
        if any(later.contents.is_known_to_include(tree.contents) for later in needed):
            continue
        if all(_describe_loss(tree, kept=later) for later in needed) and not _is_outvoted(tree, results):
            needed.append(tree)

    candidates = []
    for kept in sorted(needed, key=lambda tree: tree.contents.znode_count, reverse=True):
        losses = [_describe_loss(other, kept) for other in needed if other is not kept]
        candidates.append(replace(kept, losses=tuple(filter(None, losses))))
    return candidates


def _combine_servers(results: dict[str, CheckResult]) -> Iterator[Candidate]:
    """Yield confirmed moments from one server's snapshots and another's logs, later than any server has alone."""
    reached_zxid = max((result.last_moment.zxid for result in results.values() if result.last_moment), default=0)
    for (name, result), (other_name, other) in permutations(results.items(), 2):
        if not result.files.snapshots or not other.files.logs or other.newest_zxid <= reached_zxid:
            continue
        try:
            combined = run_in_worker(check_files, find_server_files(result.files.path, other.files.log_folder))
        except FileError:
            continue  # each server's own trees remain

        moment = combined.last_moment
        if moment is not None and moment.is_confirmed and moment.zxid > reached_zxid:
            reached_zxid = moment.zxid
            yield Candidate(f"{name} with the logs of {other_name}", combined, moment)


def _is_outvoted(tree: Candidate, results: dict[str, CheckResult]) -> bool:
    """Return whether a tree isn't exact, and the digest confirms what half of the servers made of its transactions."""
    contents = tree.contents
    if contents.is_exact or contents.time is None:
        return False

    voters = []
    for name, result in results.items():
        moment = result.last_moment
        if moment is None or not moment.is_confirmed or moment.zxid < contents.last_seen_zxid:
            continue
        ends_alike = moment.zxid == contents.zxid and moment.time == contents.time
        if ends_alike or moment.applied.contains(contents.zxid, contents.time):
            voters.append(Candidate(name, result, moment))
    if 2 * len(voters) < len(results):
        return False

    # If its exact state has more, too, the leader that wrote the digests may have lost data.
    exact = tree.result.last_moment
    return exact is None or not _describe_loss(replace(tree, contents=exact), kept=voters[0])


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


def _describe_loss(replaced: Candidate, kept: Candidate) -> str:
    """Say what the kept tree lacks of the replaced one; "" if it's nothing."""
    other = f"{replaced.name} at {replaced.contents.zxid:#x}"
    try:
        lost = run_in_worker(
            describe_lost_znodes, replaced.result.files, replaced.contents.key, kept.result.files, kept.contents.key
        )
    except FileError as error:
        return f"zkdash couldn't compare it with {other}: {error}."
    return f"Compared with {other}, it's missing changes to {lost}." if lost else ""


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
