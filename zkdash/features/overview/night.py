"""The outages of the last 24 hours, which include the last night in every reader's time zone."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from zkdash.common.spans import DAY_MS
from zkdash.status.outage_counts import count_records
from zkdash.status.outages import Outage
from zkdash.status.uptime import Period
from zkdash.store.outages import OUTAGE_KINDS, OutageKind
from zkdash.timeline.cluster_log import ClusterLog
from zkdash.web.components.outage_kinds import count_kind

HEADLINE_KINDS = (*OUTAGE_KINDS, OutageKind.PLANNED)
"""The worst comes first. Disconnects are only mentioned after one of these."""


@dataclass(frozen=True, slots=True)
class Night:
    """How many records of each kind there are `since` a time (UTC ms). `outages` are those of the worst kind."""

    since: int
    outages: Sequence[Outage]
    counts: Mapping[OutageKind, int]
    first_record_at: int | None

    @property
    def phrases(self) -> list[str]:
        """Such as "2 outages", "1 planned outage" and "1 disconnect"."""
        return [count_kind(number, kind) for kind, number in self.counts.items()]

    def get_known_since(self, monitored_since: int | None) -> int:
        """Return `since`, or when monitoring began if that was later, but never a time after one of the records."""
        if monitored_since is None:
            return self.since
        return max(self.since, min(monitored_since, self.first_record_at or monitored_since))

    @property
    def longest_ms(self) -> int | None:
        """None if an outage hasn't been seen to end."""
        if any(outage.is_ongoing or outage.is_unwatched for outage in self.outages):
            return None
        return max((outage.duration_ms(self.since) for outage in self.outages), default=None)


def summarize_night(records: Iterable[Outage], log: ClusterLog, now: int) -> Night:
    """Summarise the records of the last 24 hours. What paths of one ensemble had at the same time counts once."""
    since = now - DAY_MS
    recent = [record for record in records if record.end_as_of(now) >= since]
    recent.sort(key=lambda record: record.started_at)

    periods_by_cluster: dict[str, dict[OutageKind, list[Period]]] = {}
    for record in recent:
        if record.kind in HEADLINE_KINDS or record.is_disconnect:
            periods = periods_by_cluster.setdefault(record.cluster, {}).setdefault(record.kind, [])
            periods.append(Period(record.started_at, record.end_as_of(now)))
    counts = count_records(periods_by_cluster, log)

    worst_kind = next((kind for kind in HEADLINE_KINDS if kind in counts), None)
    return Night(
        since=since,
        outages=[record for record in recent if record.kind is worst_kind],
        counts=counts,
        first_record_at=recent[0].started_at if recent else None,
    )
