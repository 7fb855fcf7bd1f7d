"""Whether a cluster's applications could be checked, for the line "N of M checks ran"."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace

from aiohttp import web

from zkdash.apps.application import ApplicationStatus, keep_with_problems
from zkdash.common.checks import CheckResult, Outcome
from zkdash.common.words import count, listed
from zkdash.web.components.applications import visible_applications
from zkdash.web.core import ZKDASH
from zkdash.znodes.reader import ClusterReader

APPLICATIONS_CHECK = CheckResult(check="applications", title="Applications", outcome=Outcome.FINE)


async def read_checks(request: web.Request, cluster: ClusterReader) -> Sequence[CheckResult]:
    """Return no result if no application is monitored."""
    statuses = visible_applications(request.app[ZKDASH].apps.latest(cluster.name), cluster).monitored
    if not statuses:
        return []

    gap_counts = Counter(filter(None, map(_describe_gap, statuses)))
    if gap_counts:
        reason = listed(f"{count(number, 'application')} {gap}" for gap, number in gap_counts.items())
        return [APPLICATIONS_CHECK.not_checked(reason, remedy="See the Applications tab for details.")]
    if troubled := keep_with_problems(statuses):
        reason = f"problems in {count(len(troubled), 'application')}"
        return [replace(APPLICATIONS_CHECK, outcome=Outcome.FINDING, reason=reason)]
    return [APPLICATIONS_CHECK]


def _describe_gap(status: ApplicationStatus) -> str:
    if status.outdated or not status.is_checked:
        return "couldn't be read"
    return "could only be read in part" if status.is_partly_checked else ""
