"""Read the periods with a server down, for the lanes of the overview and for the timeline."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence

from zkdash.alerts.incidents import QUORUM_AT_RISK, SERVER_DOWN, Incident
from zkdash.common.priority import in_slices
from zkdash.ensemble.failures import list_failed_servers
from zkdash.ensemble.server_states import ServerStateChange
from zkdash.ensemble.verdict import EnsembleStatus, Health
from zkdash.status.down_periods import ClusterRecord, DownPeriod, find_down_periods
from zkdash.status.outages import Outage
from zkdash.status.uptime import Period
from zkdash.store.incidents import IncidentFilter
from zkdash.store.rows import from_row
from zkdash.store.server_failures import find_failed_servers
from zkdash.timeline.events import LaneSegment
from zkdash.timeline.wording import MAX_FIRING_DELAY_MS
from zkdash.web.core import Dashboard

MAX_ALERTS = 500
"""Periods whose alerts are older than these don't say that no fault tolerance was left."""


async def read_down_periods(
    dashboard: Dashboard,
    sessions: Mapping[str, Sequence[LaneSegment]],
    outages: Mapping[str, Collection[Outage]],
    window: Period,
    *,
    reaches_present: bool,
) -> dict[str, list[DownPeriod]]:
    """Return the periods of the clusters that have one, oldest first. Raises StoreUnavailable.

    `sessions` and `outages` are those of the window, by cluster. A cluster without a session's lane is left out.
    """
    clusters = [name for name, lane in sessions.items() if lane]
    failed = await dashboard.store.read(find_failed_servers, clusters, window.start, window.end)
    changes: defaultdict[str, list[ServerStateChange]] = defaultdict(list)
    async for row in in_slices(failed.changes):
        changes[row["cluster"]].append(from_row(ServerStateChange, row))
    if not changes:
        return {}

    alerts = await _read_alerts(dashboard, tuple(changes), window)
    periods_by_cluster = {}
    async for name in in_slices(changes):
        status = dashboard.ensemble.latest(name)
        record = ClusterRecord(
            cluster=name,
            window=window,
            reaches_present=reaches_present,
            changes=changes[name],
            exact_since={server: at for (cluster, server), at in failed.exact_since.items() if cluster == name},
            session=sessions[name],
            outages=outages.get(name, ()),
            alerts=alerts[name],
            is_at_risk_now=status is not None and status.verdict.health is Health.AT_RISK,
            has_always_had_three_voters=failed.server_counts[name] == 3 and _has_only_three_voters(status),
            tolerated_failures=_count_tolerated_failures(status, failed.server_counts[name]),
            observers=() if status is None else status.verdict.non_voters,
            failed_now=() if status is None else list_failed_servers(status.verdict),
        )
        if periods := find_down_periods(record):
            periods_by_cluster[name] = periods
    return periods_by_cluster


def _count_tolerated_failures(status: EnsembleStatus | None, server_count: int) -> int:
    voters = status and status.verdict.voters
    return ((voters or server_count) - 1) // 2


def _has_only_three_voters(status: EnsembleStatus | None) -> bool:
    return status is not None and (len(status.servers), status.verdict.voters, status.verdict.quorum_size) == (3, 3, 2)


async def _read_alerts(
    dashboard: Dashboard, clusters: tuple[str, ...], window: Period
) -> defaultdict[str, list[Incident]]:
    filters = IncidentFilter(
        clusters=clusters,
        rules=(SERVER_DOWN, QUORUM_AT_RISK),
        since=window.start,
        until=window.end + MAX_FIRING_DELAY_MS,
    )
    alerts: defaultdict[str, list[Incident]] = defaultdict(list)
    for alert in await dashboard.alerts.incidents(filters, MAX_ALERTS):
        for name in dashboard.alerts.names.affected_clusters(alert):
            alerts[name].append(alert)
    return alerts
