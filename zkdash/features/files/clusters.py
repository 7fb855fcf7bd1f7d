"""Tell the files of different clusters from those of one ensemble in which some servers were emptied."""

from __future__ import annotations

from collections.abc import Callable
from itertools import product

from zkdash.features.files.check import CheckedFolder, CheckResult, Outcome

USUAL_ENSEMBLE_SIZES = (3, 5)


def group_by_cluster(folders: list[CheckedFolder]) -> list[list[CheckedFolder]]:
    """Return each cluster's directories. If one has nothing to tell its cluster by, they all stay together."""
    results = [folder.result for folder in folders if folder.result is not None]
    if len(results) < len(folders) or not all(map(_is_recognisable, results)):
        return [folders]

    clusters = []
    for histories in _group(group_by_history(results), _may_be_one_ensemble):
        clusters.append([folder for folder in folders if any(folder.result in history for history in histories)])
    return sorted(clusters, key=lambda cluster: folders.index(cluster[0]))


def group_by_history(results: list[CheckResult]) -> list[list[CheckResult]]:
    """Group the files that have a transaction in common, and leave out those that can't tell."""
    return _group(list(filter(_is_recognisable, results)), _have_same_origin)


def _is_recognisable(result: CheckResult) -> bool:
    return result.outcome is Outcome.COMPLETE or (result.loaded is not None and not result.loaded.is_empty)


def _have_same_origin(result: CheckResult, other: CheckResult) -> bool:
    if result.loaded and other.loaded and result.loaded.digest == other.loaded.digest:
        return True
    may_be_clone = result.origin.has_other_members_than(other.origin)
    return result.origin.shares_history_with(other.origin) and not may_be_clone


def _may_be_one_ensemble(history: list[CheckResult], other: list[CheckResult]) -> bool:
    """Weigh the evidence, the strongest first."""
    results = history + other
    pairs = [(left.origin, right.origin) for left, right in product(history, other)]
    has_distinct_ids = len({result.origin.myid for result in results} - {b""}) == len(results)
    has_usual_size = len(results) in USUAL_ENSEMBLE_SIZES

    if has_distinct_ids and has_usual_size:
        return True  # also if one server was given another cluster's files
    if any(left.was_used_alongside(right) and not left.shares_history_with(right) for left, right in pairs):
        return False  # an ensemble has only one quorum at a time
    if any(left.members & right.members for left, right in pairs):
        return True
    if any(left.myid and left.myid == right.myid for left, right in pairs):
        return False
    if _is_standalone(history) or _is_standalone(other):
        return False
    if has_usual_size or any(result.outcome is not Outcome.COMPLETE for result in results):
        return True
    if any(left.has_other_members_than(right) for left, right in pairs):
        return False
    return has_distinct_ids


def _is_standalone(history: list[CheckResult]) -> bool:
    return all(result.election_epoch == 0 for result in history)


def _group[T](items: list[T], belong_together: Callable[[T, T], bool]) -> list[list[T]]:
    """Group the items that belong together, directly or through others."""
    groups: list[list[T]] = []
    for item in items:
        joined = [item]
        separate = []
        for group in groups:
            if any(belong_together(item, member) for member in group):
                joined += group
            else:
                separate.append(group)
        groups = [*separate, joined]
    return groups
