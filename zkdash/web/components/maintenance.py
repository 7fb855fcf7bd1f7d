"""The planned maintenance that the overview and a cluster's page announce. It's read from memory."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from zkdash.alerts.silences import Silence
from zkdash.common.spans import DAY_MS
from zkdash.common.words import listed
from zkdash.status.maintenance import Maintenance, find_next_maintenance
from zkdash.web.core import Dashboard
from zkdash.zookeeper.facts import ClusterFacts

ANNOUNCED_AHEAD_MS = 7 * DAY_MS
_MAX_NAMED_CLUSTERS = 6


@dataclass(frozen=True, slots=True)
class UpcomingMaintenance:
    maintenance: Maintenance
    cluster_labels: str


def list_upcoming_maintenance(
    dashboard: Dashboard, clusters: Iterable[ClusterFacts], now: int
) -> list[UpcomingMaintenance]:
    """Return the next occurrence of each maintenance of these clusters, the earliest first. It names no others."""
    silence_by_id: dict[int, Silence] = {}
    labels_by_silence_id: dict[int, list[str]] = {}
    for cluster in clusters:
        for silence in dashboard.alerts.current.get(cluster.name).scheduled_maintenance:
            silence_by_id[silence.id] = silence
            labels_by_silence_id.setdefault(silence.id, []).append(cluster.label)

    upcoming = []
    for silence in silence_by_id.values():
        if maintenance := find_next_maintenance(silence, now, now + ANNOUNCED_AHEAD_MS):
            labels = listed(labels_by_silence_id[silence.id], _MAX_NAMED_CLUSTERS)
            upcoming.append(UpcomingMaintenance(maintenance, labels))
    return sorted(upcoming, key=lambda each: each.maintenance.period.start)
