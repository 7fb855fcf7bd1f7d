"""The uptime of many clusters in a calendar month, for its page, CSV and API. Times are UTC ms."""

from __future__ import annotations

import enum
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import chain

from zkdash.common.priority import in_slices
from zkdash.common.spans import DAY_MS
from zkdash.features.timeline.months import Month
from zkdash.status.outage_counts import PeriodsByKind, count_records, drop_planned_parts, group_by_ensemble
from zkdash.status.uptime import Period, PeriodIndex, Uptime, UptimeHistory, intersect_periods
from zkdash.store.outages import OutageFilter, OutageKind
from zkdash.timeline.cluster_log import ClusterLog
from zkdash.web.components.uptime_bars import REPORTED_KINDS
from zkdash.web.core.visibility import Visible


class LateStart(enum.StrEnum):
    """Why a cluster's figures begin after the start of the month."""

    RETENTION = "retention"
    ADDED = "added"
    NEW_ADDRESSES = "new-addresses"


@dataclass(frozen=True, slots=True)
class ClusterMonth:
    """A cluster's row. `uptime` begins late if there is a `late_start`, and `records` are cut to the month."""

    name: str
    label: str
    history: UptimeHistory
    uptime: Uptime
    late_start: LateStart | None
    records: PeriodsByKind
    longest_outage: Period | None
    longest_outage_ms: int
    """Its monitored part, like all downtime."""
    earlier_outage_count: int
    """The month's outages before the addresses were replaced, which don't count."""

    def count(self, kind: OutageKind) -> int:
        """An outage that outlasted its maintenance isn't also a planned one."""
        return len(drop_planned_parts(self.records).get(kind, ()))


@dataclass(frozen=True, slots=True)
class UptimeReport:
    """The worst cluster comes first. `period` is the part of the month that has passed and is still kept."""

    month: Month
    period: Period
    retention_days: int
    rows: Sequence[ClusterMonth]
    counts: Mapping[OutageKind, int]
    down_ms: int
    """Like in `counts`, what paths of one ensemble had at the same time counts once."""
    is_incomplete: bool

    @property
    def is_known(self) -> bool:
        return all(row.uptime.is_known for row in self.rows)

    @property
    def is_cut_by_retention(self) -> bool:
        return self.period.start > self.month.start

    @property
    def is_past_retention(self) -> bool:
        return self.period.start == self.month.end

    @property
    def is_in_progress(self) -> bool:
        return self.period.end < self.month.end

    @property
    def ratio(self) -> float | None:
        """The uptime of all rows together; None if none has one, or if any is unknown."""
        down_ms = sum(row.uptime.down_ms for row in self.rows)
        counted_ms = down_ms + sum(row.uptime.up_ms for row in self.rows)
        return 1 - down_ms / counted_ms if counted_ms and self.is_known else None


async def read_report(visible: Visible, clusters: Sequence[str], month: Month, now: int) -> UptimeReport:
    """Raises StoreUnavailable."""
    retention_days = visible.unfiltered.config.store.keep_events_days
    until = min(month.end, now)
    period = Period(min(max(month.start, now - retention_days * DAY_MS), until), until)

    histories = await visible.outages.read_uptime(clusters, period.start, period.end)
    filters = OutageFilter(clusters, since=period.start, until=period.end, kinds=REPORTED_KINDS)
    records = await visible.outages.read_periods(filters)
    is_cut = period.start > month.start  # then the first monitored time that is still known may not be the first
    added_at = {} if is_cut else await visible.outages.find_first_watched(clusters)

    rows = []
    async for name in in_slices(clusters):
        starts = {
            LateStart.RETENTION: period.start,
            LateStart.ADDED: added_at.get(name, 0),
            LateStart.NEW_ADDRESSES: histories[name].new_addresses_at,
        }
        latest = max(starts, key=lambda reason: starts[reason])
        rows.append(
            _build_row(
                name=name,
                label=visible.clusters.label(name),
                history=histories[name],
                records=_cut_to_period(records.get(name, {}), period),
                counted=Period(min(starts[latest], until), until),
                late_start=latest if starts[latest] > month.start else None,
            )
        )

    log = visible.unfiltered.events.cluster_log
    return UptimeReport(
        month=month,
        period=period,
        retention_days=retention_days,
        rows=sorted(rows, key=_rank_worst_first),
        counts=count_records({row.name: drop_planned_parts(row.records) for row in rows}, log),
        down_ms=_sum_downtime(rows, period, log),
        is_incomplete=visible.outages.is_incomplete or not all(history.is_known for history in histories.values()),
    )


def _cut_to_period(records: PeriodsByKind, period: Period) -> dict[OutageKind, list[Period]]:
    """Return the parts of the records in a period. One that only touches it belongs to the month before or after."""
    parts: dict[OutageKind, list[Period]] = {}
    for kind, times in records.items():
        for record in times:
            if period.start <= record.start <= record.end < period.end:
                parts.setdefault(kind, []).append(record)
            elif max(record.start, period.start) < min(record.end, period.end):
                parts.setdefault(kind, []).append(Period(max(record.start, period.start), min(record.end, period.end)))
    return parts


def _build_row(
    *,
    name: str,
    label: str,
    history: UptimeHistory,
    records: PeriodsByKind,
    counted: Period,
    late_start: LateStart | None,
) -> ClusterMonth:
    all_outages = records.get(OutageKind.DOWNTIME, ())
    outages = [outage for outage in all_outages if outage.end > history.new_addresses_at]
    monitored = PeriodIndex.of(history.monitored)
    longest = max(outages, key=lambda outage: monitored.sum_ms(outage.start, outage.end), default=None)
    return ClusterMonth(
        name=name,
        label=label,
        history=history,
        uptime=history.compute_uptime(counted.start, counted.end),
        late_start=late_start,
        records={**records, OutageKind.DOWNTIME: outages},
        longest_outage=longest,
        longest_outage_ms=0 if longest is None else monitored.sum_ms(longest.start, longest.end),
        earlier_outage_count=len(all_outages) - len(outages),
    )


def _rank_worst_first(row: ClusterMonth) -> tuple[bool, float, int, int, str]:
    ratio = row.uptime.ratio
    data_losses = row.count(OutageKind.DATA_LOSS)
    return ratio is None, ratio or 0, -data_losses, -row.count(OutageKind.APPLICATION), row.label.casefold()


def _sum_downtime(rows: Sequence[ClusterMonth], period: Period, log: ClusterLog) -> int:
    total_ms = 0
    downtimes = {}
    path_counts = Counter(home.ensemble for row in rows for home in log.list_homes(row.name))
    for row in rows:
        if all(path_counts[home.ensemble] == 1 for home in log.list_homes(row.name)):
            total_ms += row.uptime.down_ms
        else:
            downtimes[row.name] = intersect_periods(row.records[OutageKind.DOWNTIME], row.history.monitored)
    for periods_of_paths in group_by_ensemble(downtimes, log):
        total_ms += PeriodIndex.of(list(chain.from_iterable(periods_of_paths))).sum_ms(period.start, period.end)
    return total_ms
