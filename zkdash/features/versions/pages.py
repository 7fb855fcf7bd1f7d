"""The versions of all servers, and what is known about them: GET /versions."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace

from aiohttp import web

from zkdash.common.checks import CheckResult, Outcome
from zkdash.common.priority import in_slices
from zkdash.config.releases import Releases, ReleaseStatus
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.web.core import ZKDASH
from zkdash.web.core.query import check_for_unknown_parameters
from zkdash.web.core.rendering import render
from zkdash.web.core.visibility import visible_to
from zkdash.znodes.reader import ClusterReader

RELEASES: web.AppKey[Callable[[], Releases]] = web.AppKey("releases")
RELEASES_CHECK = CheckResult(check="releases", title="CVEs and end of life", outcome=Outcome.FINE)


@dataclass(frozen=True, slots=True)
class ClusterVersions:
    """Which release each server of a cluster runs."""

    cluster: ClusterReader
    servers_by_release: dict[ReleaseStatus, list[str]]
    servers_without_version: list[str]


async def show_versions(request: web.Request) -> web.Response:
    """GET /versions"""
    check_for_unknown_parameters(request)
    releases = request.app[RELEASES]()
    clusters = list(visible_to(request).clusters)
    cluster_versions = [_collect_versions(request, cluster) async for cluster in in_slices(clusters)]

    running_releases: set[ReleaseStatus] = set()
    for versions in cluster_versions:
        running_releases.update(versions.servers_by_release)

    return render(
        request,
        "versions/page.html",
        cluster_versions=cluster_versions,
        running_releases=sorted(running_releases, key=lambda release: _extract_numbers(release.version)),
        clusters_to_upgrade=sum(
            any(release.upgrade for release in versions.servers_by_release) for versions in cluster_versions
        ),
        as_of=releases.as_of,
    )


async def group_clusters_by_release(
    request: web.Request, clusters: Iterable[ClusterReader]
) -> dict[ReleaseStatus, list[str]]:
    """Return the names of the clusters that run each release, oldest first."""
    clusters_by_release: dict[ReleaseStatus, list[str]] = {}
    async for cluster in in_slices(clusters):
        for release in _collect_versions(request, cluster).servers_by_release:
            clusters_by_release.setdefault(release, []).append(cluster.name)
    return dict(sorted(clusters_by_release.items(), key=lambda item: _extract_numbers(item[0].version)))


async def read_checks(request: web.Request, cluster: ClusterReader) -> Sequence[CheckResult]:
    """Return whether the versions of all servers could be looked up."""
    versions = _collect_versions(request, cluster)
    if versions.servers_without_version or not versions.servers_by_release:
        return [RELEASES_CHECK.not_checked("not all servers are reporting their version right now")]
    if any(release.branch is None for release in versions.servers_by_release):
        return [RELEASES_CHECK.not_checked("a server's version isn't a known Apache ZooKeeper release")]
    if any(release.upgrade or release.vulnerabilities for release in versions.servers_by_release):
        return [
            replace(RELEASES_CHECK, outcome=Outcome.FINDING, reason="a server runs an outdated or vulnerable release")
        ]
    return [RELEASES_CHECK]


def _collect_versions(request: web.Request, cluster: ClusterReader) -> ClusterVersions:
    status = request.app[ZKDASH].ensemble.latest(cluster.name) or EnsembleStatus(cluster.name)

    servers_by_version: dict[str, list[str]] = {}
    servers_without_version = []
    for server in status.servers:
        sample = status.samples.get(server.name)
        if sample is not None and sample.version:
            servers_by_version.setdefault(sample.version, []).append(server.name)
        else:
            servers_without_version.append(server.name)

    releases = request.app[RELEASES]()
    servers_by_release = {
        releases.get_status(version): servers for version, servers in sorted(servers_by_version.items())
    }
    return ClusterVersions(cluster, servers_by_release, servers_without_version)


def _extract_numbers(version: str) -> list[int]:
    return [int(number) for number in re.findall(r"\d{1,9}", version)]
