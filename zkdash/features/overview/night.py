"""The outages of the last 24 hours, which include the last night in every reader's time zone."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from zkdash.common.spans import DAY_MS
from zkdash.status.outage_counts import count_records
from zkdash.status.outage_parts import join_parts
from zkdash.status.outages import Outage
from zkdash.status.uptime import Period
from zkdash.store.outages import OUTAGE_KINDS, OutageKind
from zkdash.timeline.cluster_log import ClusterLog
from zkdash.web.components.outage_kinds import count_kind

HEADLINE_KINDS = (*OUTAGE_KINDS, OutageKind.PLANNED)
"""The worst comes first."""


@dataclass(frozen=True, slots=True)
class Night:
    """The `outages` of the worst kind that there has been `since` a time (UTC ms), oldest first."""

    since: int
    outages: Sequence[Outage] = ()
    number: int = 0
    """What paths of one ensemble had at the same time counts once."""

    @property
    def phrase(self) -> str:
        """Such as "2 outages" or "1 planned outage"."""
        return count_kind(self.number, self.outages[0].kind)

    def get_known_since(self, monitored_since: int | None) -> int:
        """Return `since`, or when monitoring began if that was later, but never a time after one of the records."""
        if monitored_since is None:
            return self.since
        first_start = self.outages[0].started_at if self.outages else monitored_since
        return max(self.since, min(monitored_since, first_start))


def summarize_night(records: Iterable[Outage], log: ClusterLog, now: int) -> Night:
    since = now - DAY_MS
    recent = [record for record in join_parts(records) if record.end_as_of(now) >= since]
    kinds = {record.kind for record in recent}
    worst_kind = next((kind for kind in HEADLINE_KINDS if kind in kinds), None)
    if worst_kind is None:
        return Night(since)

    outages = sorted((record for record in recent if record.kind is worst_kind), key=lambda each: each.started_at)
    periods_by_cluster: dict[str, dict[OutageKind, list[Period]]] = {}
    for outage in outages:
        periods = periods_by_cluster.setdefault(outage.cluster, {worst_kind: []})[worst_kind]
        periods.append(Period(outage.started_at, outage.end_as_of(now)))
    return Night(since, outages, count_records(periods_by_cluster, log)[worst_kind])
