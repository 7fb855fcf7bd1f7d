"""What zkdash can and can't see in a cluster. Each feature reports the results of its own checks."""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass

from aiohttp import web

from zkdash.common.checks import CheckResult, Outcome
from zkdash.common.words import as_sentence, count
from zkdash.ensemble.refusals import Refusals, find_refusals
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.znodes.reader import ClusterReader

ReadChecks = Callable[[web.Request, ClusterReader], Awaitable[Sequence[CheckResult]]]
"""Returns a feature's latest results. It asks no server, because open pages call it every few seconds."""
CHECKS: web.AppKey[Sequence[ReadChecks]] = web.AppKey("checks")


@dataclass(frozen=True, slots=True)
class Gap:
    """Checks that weren't made for the same reason. `explanation` has the reason and the remedy, as sentences."""

    titles: tuple[str, ...]
    explanation: str
    since: int | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Coverage:
    """Which checks ran in some clusters. `checked` are the titles of those that were skipped in none."""

    cluster_count: int
    checked: Sequence[str]
    checked_titles_by_cluster_count: Mapping[int, Sequence[str]]
    """By how many clusters they ran in, most first. A cluster doesn't report checks that don't apply to it."""
    clusters_by_skipped_title: Mapping[str, Sequence[str]]
    gaps: Sequence[Gap]
    """Only for a single cluster, because the reasons name servers."""
    refusals: Refusals | None
    """None if no command was refused."""
    refusing_clusters: Sequence[str]
    counted_at: int | None

    @property
    def total(self) -> int:
        return len(self.checked) + len(self.clusters_by_skipped_title)

    @property
    def incomplete_cluster_count(self) -> int:
        return len({cluster for clusters in self.clusters_by_skipped_title.values() for cluster in clusters})

    @property
    def result(self) -> str:
        """How many checks ran, in a few words."""
        if self.cluster_count == 1:
            return f"{len(self.checked)} of {count(self.total, 'check')} ran"
        if self.incomplete_cluster_count:
            return f"Some checks were skipped on {count(self.incomplete_cluster_count, 'cluster')}"
        return "All checks ran"

    @property
    def skipped_titles_by_clusters(self) -> dict[tuple[str, ...], list[str]]:
        """The skipped checks, merged if they were skipped in the same clusters."""
        titles_by_clusters: dict[tuple[str, ...], list[str]] = {}
        for title, clusters in self.clusters_by_skipped_title.items():
            titles_by_clusters.setdefault(tuple(clusters), []).append(title)
        return titles_by_clusters


def summarize_coverage(
    results_by_cluster: Mapping[str, Sequence[CheckResult]], get_status: Callable[[str], EnsembleStatus | None]
) -> Coverage:
    """Return what was and wasn't checked, and the one change of the whitelist that helps."""
    all_results = [result for results in results_by_cluster.values() for result in results]
    clusters_by_skipped_title: dict[str, list[str]] = {}
    for cluster, results in results_by_cluster.items():
        for result in results:
            if result.outcome is Outcome.NOT_CHECKED:
                clusters_by_skipped_title.setdefault(result.title, []).append(cluster)

    checked = Counter(result.title for result in all_results if result.title not in clusters_by_skipped_title)
    checked_titles_by_cluster_count: dict[int, list[str]] = {}
    for title, cluster_count in checked.most_common():
        checked_titles_by_cluster_count.setdefault(cluster_count, []).append(title)

    refusing_clusters = [
        cluster for cluster, results in results_by_cluster.items() if any(one.missing_words for one in results)
    ]
    refusals = Refusals() if refusing_clusters else None
    if refusing_clusters and len(results_by_cluster) == 1:
        refusals = find_refusals(get_status(refusing_clusters[0]), all_results)

    return Coverage(
        cluster_count=len(results_by_cluster),
        checked=list(checked),
        checked_titles_by_cluster_count=checked_titles_by_cluster_count,
        clusters_by_skipped_title=clusters_by_skipped_title,
        gaps=group_by_reason(all_results) if len(results_by_cluster) == 1 else (),
        refusals=refusals,
        refusing_clusters=refusing_clusters,
        counted_at=find_oldest_count_time(all_results),
    )


async def read_all_checks(
    request: web.Request, cluster: ClusterReader, *, without: ReadChecks | None = None
) -> list[CheckResult]:
    """Return the results of all features, `without` those that the caller has already."""
    results: list[CheckResult] = []
    for read_checks_of_feature in request.app[CHECKS]:
        if read_checks_of_feature is not without:
            results += await read_checks_of_feature(request, cluster)
    return results


def find_oldest_count_time(results: Iterable[CheckResult]) -> int | None:
    """Return the time (UTC ms) of the oldest count of znodes that the checks use; None if they use none."""
    return min((result.counted_at for result in results if result.counted_at is not None), default=None)


def group_by_reason(results: Iterable[CheckResult]) -> list[Gap]:
    """Return the checks that weren't made. A group has the latest time of its checks, which is true for all of them."""
    results_by_explanation: dict[str, list[CheckResult]] = {}
    for result in results:
        if result.outcome is Outcome.NOT_CHECKED:
            explanation = f"{as_sentence(result.reason)}. {result.remedy}".rstrip()
            results_by_explanation.setdefault(explanation, []).append(result)

    gaps = []
    for explanation, group in results_by_explanation.items():
        since = max((result.since for result in group if result.since is not None), default=None)
        if group[0].missing_words:
            since = None  # it's a setting, so the time would only be that of zkdash's start
        gaps.append(Gap(tuple(result.title for result in group), explanation, since))
    return gaps
