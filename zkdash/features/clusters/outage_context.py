"""What the store adds to a cluster's status: the recovery, and previous outages."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from zkdash.apps.application import application_types
from zkdash.common.spans import DAY_MS
from zkdash.rules.rule import Impact
from zkdash.status.outages import Outage
from zkdash.store.outages import OutageFilter, OutageKind
from zkdash.web.core.visibility import Visible

RECOVERY_SHOWN_FOR_MS = 3_600_000
"""How long a cluster's page still shows an outage after the recovery."""
LOOKBACK_MS = 30 * DAY_MS
MAX_PREVIOUS_OUTAGES = 3
MIN_MONITORED_FRACTION = 0.99
"""Restarts of zkdash leave short gaps, despite which a period counts as monitored."""


@dataclass(frozen=True, slots=True)
class PreviousOutages:
    """ZooKeeper's own outages in the 30 days before the current problem, and how much of that time was monitored."""

    count: int
    latest: Sequence[Outage]
    monitored_ms: int

    @property
    def is_fully_monitored(self) -> bool:
        return self.monitored_ms >= MIN_MONITORED_FRACTION * LOOKBACK_MS


@dataclass(frozen=True, slots=True)
class OutageContext:
    previous: PreviousOutages | None = None
    """None if they aren't known."""
    recovered: Outage | None = None
    """The outage from which the cluster has recovered within the last hour."""
    application_titles: tuple[str, ...] = ()
    """Those that the log names, if zkdash hasn't read any since it was started."""


async def read_outage_context(
    visible: Visible, cluster: str, recent_outages: Sequence[Outage], now: int
) -> OutageContext:
    """Read what is known about a cluster's current or latest outage. Raises StoreUnavailable."""
    condition = visible.status.get(cluster)
    if condition.is_lost:
        since = _find_start_of_loss(recent_outages, condition.since)
        return OutageContext(
            previous=await _read_previous_outages(visible, cluster, before=since),
            application_titles=await _read_application_titles(visible, cluster, now),
        )

    return OutageContext(recovered=find_recent_recovery(recent_outages, now) if condition.is_connected else None)


def _find_start_of_loss(outages: Sequence[Outage], session_lost_at: int) -> int:
    """Return when the outage of a lost session began. Probes may have noticed it first."""
    starts = [
        _join_earlier_parts(outage, outages).started_at
        for outage in outages
        if outage.is_ongoing and outage.impact is Impact.UNAVAILABLE
    ]
    return min([session_lost_at, *starts])


def _join_earlier_parts(outage: Outage, outages: Sequence[Outage]) -> Outage:
    """Return a record from the start of its first part, if it was split where maintenance began or ended."""
    earlier = next((other for other in outages if outage.continues(other)), None)
    return outage if earlier is None else replace(outage, started_at=_join_earlier_parts(earlier, outages).started_at)


def find_recent_recovery(outages: Sequence[Outage], now: int) -> Outage | None:
    """Return the latest outage if zkdash has seen the cluster recover from it within the last hour."""
    latest = max(outages, key=lambda outage: outage.end_as_of(now), default=None)
    if latest is None or latest.ended_at is None or latest.is_unwatched or latest.is_continued:
        return None
    if latest.kind is OutageKind.NOT_AN_OUTAGE:
        return None
    if latest.impact is Impact.DATA_LOST:
        return None  # it ends with an acknowledgement, which brings no data back
    return _join_earlier_parts(latest, outages) if now - latest.ended_at < RECOVERY_SHOWN_FOR_MS else None


async def _read_previous_outages(visible: Visible, cluster: str, *, before: int) -> PreviousOutages | None:
    if visible.outages.is_incomplete:
        return None
    since, until = before - LOOKBACK_MS, before - 1
    uptime = (await visible.outages.read_uptime([cluster], since))[cluster].compute_uptime(since, until)
    if not uptime.is_known:
        return None
    downtime = OutageFilter([cluster], since=since, until=until, kinds=(OutageKind.DOWNTIME,))
    newest = await visible.outages.find(downtime, limit=MAX_PREVIOUS_OUTAGES)
    return PreviousOutages(uptime.outage_count, latest=newest, monitored_ms=uptime.monitored_ms)


async def _read_application_titles(visible: Visible, cluster: str, now: int) -> tuple[str, ...]:
    dashboard = visible.unfiltered
    if dashboard.apps.latest(cluster).statuses or not visible.permissions.sees_whole(cluster):
        return ()
    type_by_name = application_types()
    logged_types = await dashboard.events.list_application_types(cluster, now - LOOKBACK_MS)
    return tuple(type_by_name[name].title for name in logged_types if name in type_by_name)
