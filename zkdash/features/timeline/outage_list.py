"""Read the outages, disconnects and monitoring gaps of a period, and a page of their list."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

from zkdash.common.priority import give_way
from zkdash.common.spans import HOUR_MS
from zkdash.features.timeline.address import TimelineAddress
from zkdash.features.timeline.outage_rows import OutageRow, group_into_rows
from zkdash.features.timeline.outage_steps import Step, read_steps
from zkdash.status.outage_counts import PeriodsByKind, count_records, keep_one_for_each_failure
from zkdash.status.outage_parts import join_parts
from zkdash.status.outages import Outage
from zkdash.store.outages import OutageFilter, OutageKind
from zkdash.web.components.outage_kinds import describe_counts
from zkdash.web.core.visibility import Visible

OUTAGES_PER_PAGE = 30
MAX_RECORDS_PER_KIND = 3_000
MAX_RECORDS_OF_FLAPPING = 500
"""Clusters with more records of a kind share this limit, so that they don't displace the other clusters."""
REPEAT_WINDOWS_PER_PERIOD = 24
"""Outages count as repeats if they are closer together than this part of the shown period."""


@dataclass(frozen=True, slots=True)
class OutagesOfPeriod:
    """What the heading, the lanes and the list show. `counts` are by cluster, and complete even if `is_truncated`."""

    records_by_cluster: Mapping[str, Sequence[Outage]] = field(default_factory=dict)
    rows: Sequence[OutageRow] = ()
    counts: Mapping[OutageKind, Counter[str]] = field(default_factory=dict)
    totals: Mapping[OutageKind, int] = field(default_factory=dict)
    """What paths of one ensemble had at the same time counts once."""
    is_truncated: bool = False
    is_incomplete: bool = False

    def count_by_kind(self, cluster: str) -> Counter[OutageKind]:
        return Counter({kind: counts[cluster] for kind, counts in self.counts.items()})

    @property
    def totals_text(self) -> str:
        return describe_counts(self.totals)


@dataclass(frozen=True, slots=True)
class OutageList:
    """A page of rows. The next one continues `before` this event; None if there is none.

    The selected row is explained beside the list, with the `steps` of its first record.
    """

    rows: Sequence[OutageRow] = ()
    before: int | None = None
    selected: OutageRow | None = None
    steps: Sequence[Step] = ()


async def read_outages_of_period(
    visible: Visible, clusters: Collection[str], since: int, until: int
) -> OutagesOfPeriod:
    """Return the records that overlap a period (UTC ms). Raises StoreUnavailable."""
    filters = OutageFilter(clusters, since=since, until=until, kinds=tuple(OutageKind))
    periods_by_cluster = await visible.outages.read_periods(filters)
    counts = _count_by_kind(periods_by_cluster)

    records = []
    cut_ids: set[int] = set()
    for kind, count_by_cluster in counts.items():  # each has its own limit, so that disconnects don't displace outages
        newest = await _read_newest(visible, replace(filters, kinds=(kind,)), count_by_cluster)
        records += newest
        cut_ids |= _find_where_cut(newest, count_by_cluster)

    records_by_cluster: dict[str, list[Outage]] = {}
    for record in records:
        records_by_cluster.setdefault(record.cluster, []).append(record)

    await give_way()
    failure_periods = {name: keep_one_for_each_failure(periods) for name, periods in periods_by_cluster.items()}
    rows = await asyncio.to_thread(
        group_into_rows,
        join_parts(records),
        {name: visible.clusters.identify(name) for name in records_by_cluster},
        cluster_count=len(visible.clusters.names()),
        repeats_within_ms=min((until - since) // REPEAT_WINDOWS_PER_PERIOD, HOUR_MS) if len(clusters) > 1 else 0,
        cut_ids=cut_ids,
    )
    return OutagesOfPeriod(
        records_by_cluster=records_by_cluster,
        rows=rows,
        counts=_count_by_kind(failure_periods),
        totals=count_records(failure_periods, visible.unfiltered.events.cluster_log),
        is_truncated=sum(count_by_cluster.total() for count_by_cluster in counts.values()) > len(records),
        is_incomplete=visible.outages.is_incomplete,
    )


def _count_by_kind(periods_by_cluster: Mapping[str, PeriodsByKind]) -> dict[OutageKind, Counter[str]]:
    counts: dict[OutageKind, Counter[str]] = {}
    for cluster, periods_by_kind in periods_by_cluster.items():
        for kind, periods in periods_by_kind.items():
            counts.setdefault(kind, Counter())[cluster] = len(periods)
    return counts


async def _read_newest(visible: Visible, filters: OutageFilter, count_by_cluster: Mapping[str, int]) -> list[Outage]:
    flapping = {cluster for cluster, number in count_by_cluster.items() if number > MAX_RECORDS_OF_FLAPPING}
    calm = count_by_cluster.keys() - flapping

    records = []
    for clusters, limit in ((calm, MAX_RECORDS_PER_KIND), (flapping, MAX_RECORDS_OF_FLAPPING)):
        if clusters:
            records += await visible.outages.find(replace(filters, clusters=clusters), limit)
    return records


def _find_where_cut(newest_first: Sequence[Outage], count_by_cluster: Mapping[str, int]) -> set[int]:
    """Return the id of the oldest record of each cluster that has older ones which weren't read."""
    read_counts = Counter(record.cluster for record in newest_first)
    oldest_ids = {record.cluster: record.id for record in newest_first}
    return {oldest_ids[cluster] for cluster, number in read_counts.items() if number < count_by_cluster[cluster]}


async def read_page(visible: Visible, rows: Sequence[OutageRow], address: TimelineAddress, now: int) -> OutageList:
    """Return the page that the address asks for. Raises StoreUnavailable."""
    ongoing_rows = [row for row in rows if row.first.is_ongoing]
    past_rows = [row for row in rows if not row.first.is_ongoing]
    if address.filters.before is not None:
        ongoing_rows = []
        past_rows = [row for row in past_rows if row.first.event_id < address.filters.before]

    # Rows that began with the same event stay on one page.
    oldest_event_id = min((row.first.event_id for row in past_rows[:OUTAGES_PER_PAGE]), default=0)
    listed_past_rows = [row for row in past_rows if row.first.event_id >= oldest_event_id]
    page = [*ongoing_rows, *listed_past_rows]
    page.sort(key=lambda row: (row.first.is_ongoing, row.first.started_at), reverse=True)

    selected = await _find_selected_row(visible, rows, address) or next(iter(page), None)
    return OutageList(
        rows=page,
        before=oldest_event_id if len(listed_past_rows) < len(past_rows) else None,
        selected=selected,
        steps=() if selected is None else await read_steps(visible, selected.first, now),
    )


async def _find_selected_row(visible: Visible, rows: Sequence[OutageRow], address: TimelineAddress) -> OutageRow | None:
    if address.outage is None:
        return None
    for row in rows:
        for outage in row.outages:
            if outage.event_id == address.outage and address.outage_cluster in ("", outage.cluster):
                return row

    # Links of earlier versions name the first transition, but a rule may have begun the outage before it.
    event = await visible.events.get(address.outage)
    record = None if event is None else await visible.outages.find_of_event(event)
    if record is None:
        return None
    return next((row for row in rows if any(record.id in outage.ids for outage in row.outages)), None)
