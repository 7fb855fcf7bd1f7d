"""Read the outages, disconnects, monitoring gaps and failures of servers in a period, and a page of their list."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import chain

from zkdash.common.clock import now_ms
from zkdash.common.events import State
from zkdash.common.priority import give_way
from zkdash.common.spans import HOUR_MS
from zkdash.common.words import count
from zkdash.features.timeline.address import MIN_TIME_OF_PAGE_MS, TimelineAddress
from zkdash.features.timeline.down_rows import (
    DownRow,
    build_down_rows,
    describe_lead_up,
    find_explained,
    join_with_outages,
    list_foldable,
)
from zkdash.features.timeline.explanation import Explanation, read_election_results, read_explanation
from zkdash.features.timeline.outage_rows import OutageRow, group_into_rows
from zkdash.features.timeline.planned_work import (
    PlannedWork,
    list_failures,
    read_planned_work,
    read_work_of_repeats,
    split_by_work,
)
from zkdash.features.timeline.session_trail import MinorLines, Trail, build_trail, read_minor_lines, slice_lane
from zkdash.status.down_periods import SAME_MOMENT_MS, DownPeriod
from zkdash.status.outage_counts import PeriodsByKind, count_records, keep_one_for_each_failure
from zkdash.status.outage_parts import join_parts
from zkdash.status.outages import Outage
from zkdash.status.story import FaultLocation
from zkdash.status.uptime import Period
from zkdash.store.outages import OutageFilter, OutageKind
from zkdash.timeline.events import LaneSegment
from zkdash.web.components.down_periods import read_down_periods
from zkdash.web.components.outage_kinds import describe_counts, is_election
from zkdash.web.core.visibility import Visible

OUTAGES_PER_PAGE = 30
MAX_RECORDS_PER_KIND = 3_000
MAX_RECORDS_OF_FLAPPING = 500
"""Clusters with more records of a kind share this limit, so that they don't displace the other clusters."""
REPEAT_WINDOWS_PER_PERIOD = 24
"""Outages count as repeats if they are closer together than this part of the shown period."""
MAX_RECONNECT_MS = 1_000
_FAULTS_OF_SERVERS = (FaultLocation.ELECTION, FaultLocation.SERVER, FaultLocation.ENSEMBLE)

Row = OutageRow | DownRow


@dataclass(frozen=True, slots=True)
class OutagesOfPeriod:
    """What the heading, the lanes and the list show. `counts` are by cluster, and complete even if `is_truncated`."""

    sessions: Mapping[str, Sequence[LaneSegment]] = field(default_factory=dict)
    records_by_cluster: Mapping[str, Sequence[Outage]] = field(default_factory=dict)
    down_periods: Mapping[str, Sequence[DownPeriod]] = field(default_factory=dict)
    rows: Sequence[OutageRow] = ()
    down_rows: Sequence[DownRow] = ()
    explained: Sequence[Outage] = ()
    """The disconnects that the row of a server's failure stands for."""
    reconnects: Sequence[Outage] = ()
    """The disconnects that are only in the fold."""
    counts: Mapping[OutageKind, Counter[str]] = field(default_factory=dict)
    totals: Mapping[OutageKind, int] = field(default_factory=dict)
    """What paths of one ensemble had at the same time counts once."""
    is_truncated: bool = False
    is_incomplete: bool = False

    def count_by_kind(self, cluster: str) -> Counter[OutageKind]:
        return Counter({kind: counts[cluster] for kind, counts in self.counts.items()})

    @property
    def unlisted(self) -> list[Outage]:
        return [*self.explained, *self.reconnects]

    @property
    def listed_rows(self) -> list[Row]:
        """The ongoing ones, and then the newest."""
        rows: list[Row] = [*self.rows, *self.down_rows]
        return sorted(rows, key=lambda row: (row.is_ongoing, row.started_at), reverse=True)

    @property
    def has_only_disconnects(self) -> bool:
        return all(kind is OutageKind.DISCONNECT or not number for kind, number in self.totals.items())

    @property
    def totals_text(self) -> str:
        """Disconnects are among the lesser troubles, or have no row of their own."""
        return describe_counts({**self.totals, OutageKind.DISCONNECT: 0})

    @property
    def lesser_troubles_text(self) -> str:
        """Such as "1 cluster was at risk, and 2 had an election."; may be empty."""
        at_risk = {name for name, periods in self.down_periods.items() if any(each.is_at_risk for each in periods)}
        at_risk_now = {name for name, periods in self.down_periods.items() if periods[-1].is_at_risk_now}
        down_now = {name for name, periods in self.down_periods.items() if periods[-1].is_ongoing}
        disconnects = [each for row in self.rows if row.first.is_disconnect for each in row.outages]
        clusters_by_predicate = {
            ("is at risk", "are at risk"): at_risk_now,
            ("has a server down", "have a server down"): down_now - at_risk_now,
            ("was at risk", "were at risk"): at_risk - down_now,
            ("had a server down", "had a server down"): self.down_periods.keys() - at_risk - down_now,
            ("had an election", "had an election"): {each.cluster for each in disconnects if is_election(each)},
            ("had a disconnect", "had a disconnect"): {each.cluster for each in disconnects if not is_election(each)},
        }

        clauses: list[str] = []
        for (singular, plural), names in clusters_by_predicate.items():
            if names:
                subject = f"{len(names):,}" if clauses else count(len(names), "cluster")
                clauses.append(f"{subject} {singular if len(names) == 1 else plural}")
        if clauses[1:]:
            clauses[-1] = f"and {clauses[-1]}"
        return f"{', '.join(clauses)}." if clauses else ""


@dataclass(frozen=True, slots=True)
class OutageList:
    """A page of rows. The next one continues `before` this time (UTC ms); None if there is none.

    `trails`, `notes` and `planned` are by the ids of the rows. The selected row is explained beside the list.
    """

    rows: Sequence[Row] = ()
    before: int | None = None
    trails: Mapping[int | str, Trail] = field(default_factory=dict)
    notes: Mapping[int | str, str] = field(default_factory=dict)
    planned: Mapping[int | str, Sequence[PlannedWork]] = field(default_factory=dict)
    minor: MinorLines = field(default_factory=MinorLines)
    selected: Row | None = None
    explanation: Explanation = field(default_factory=Explanation)


async def read_outages_of_period(
    visible: Visible, sessions: Mapping[str, Sequence[LaneSegment]], window: Period, *, reaches_present: bool
) -> OutagesOfPeriod:
    """Return what happened in a window to the clusters with these lanes. Raises StoreUnavailable."""
    filters = OutageFilter(list(sessions), since=window.start, until=window.end, kinds=tuple(OutageKind))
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
    period = OutagesOfPeriod(
        sessions=sessions,
        records_by_cluster=records_by_cluster,
        counts=_count_by_kind(failure_periods),
        totals=count_records(failure_periods, visible.unfiltered.events.cluster_log),
        is_truncated=sum(count_by_cluster.total() for count_by_cluster in counts.values()) > len(records),
        is_incomplete=visible.outages.is_incomplete,
    )
    if visible.policy.down_periods:
        period = await _add_down_periods(visible, period, window, reaches_present=reaches_present)

    repeats_within_ms = min((window.end - window.start) // REPEAT_WINDOWS_PER_PERIOD, HOUR_MS)
    unlisted_ids = {each.id for each in period.unlisted}
    rows = await asyncio.to_thread(
        group_into_rows,
        join_parts(record for record in records if record.id not in unlisted_ids),
        {name: visible.clusters.identify(name) for name in records_by_cluster},
        cluster_count=len(visible.clusters.names()),
        repeats_within_ms=repeats_within_ms if len(sessions) > 1 else 0,
        cut_ids=cut_ids,
    )
    foldable = chain.from_iterable(list_foldable(each, repeats_within_ms) for each in period.down_periods.values())
    work = await read_work_of_repeats(visible, rows, foldable, now_ms())
    rows = split_by_work(rows, work)
    rows, other_periods = join_with_outages(rows, chain.from_iterable(period.down_periods.values()))
    labels = {name: visible.clusters.label(name) for name in period.down_periods}
    down_rows = build_down_rows(other_periods, period.explained, labels, repeats_within_ms, work.get)
    return replace(period, rows=rows, down_rows=down_rows)


async def _add_down_periods(
    visible: Visible, period: OutagesOfPeriod, window: Period, *, reaches_present: bool
) -> OutagesOfPeriod:
    """Add the periods with a server down, and find the disconnects that need no row of their own."""
    down_periods = await read_down_periods(
        visible.unfiltered, period.sessions, period.records_by_cluster, window, reaches_present=reaches_present
    )
    records = chain.from_iterable(period.records_by_cluster.values())
    disconnects = [each for each in records if each.is_disconnect and not each.is_ongoing]
    explained = find_explained(disconnects, down_periods)
    explained_ids = {each.id for each in explained}
    return replace(
        period,
        down_periods=down_periods,
        explained=explained,
        reconnects=[
            each
            for each in disconnects
            if each.id not in explained_ids and _is_minor(each, period.sessions[each.cluster])
        ],
    )


def _is_minor(disconnect: Outage, lane: Sequence[LaneSegment]) -> bool:
    """Return whether it was over at once, nothing explains it, and the session survived."""
    start, end = disconnect.started_at, disconnect.end_as_of(disconnect.started_at)
    if end - start >= MAX_RECONNECT_MS or disconnect.is_unwatched or disconnect.fault in _FAULTS_OF_SERVERS:
        return False
    return bool(lane) and all(segment.state is not State.LOST for segment in slice_lane(lane, start + 1, end))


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


async def read_page(visible: Visible, period: OutagesOfPeriod, address: TimelineAddress, now: int) -> OutageList:
    """Return the page that the address asks for. Raises StoreUnavailable."""
    rows = period.listed_rows
    ongoing_rows = [row for row in rows if row.is_ongoing]
    past_rows = [row for row in rows if not row.is_ongoing]
    if address.filters.before is not None:
        before = _to_time(address.filters.before, period.rows)
        ongoing_rows = []
        past_rows = [row for row in past_rows if row.started_at < before]

    # Rows that began at the same time stay on one page.
    oldest_start = min((row.started_at for row in past_rows[:OUTAGES_PER_PAGE]), default=0)
    listed_past_rows = [row for row in past_rows if row.started_at >= oldest_start]
    page = [*ongoing_rows, *listed_past_rows]

    selected = await _find_selected_row(visible, period, address) or next(iter(page), None)
    failures = {row.id: list_failures(row, now) for row in (*page, selected) if row is not None}
    outages = OutageList(
        rows=page,
        planned=await read_planned_work(visible, failures, now),
        before=oldest_start if len(listed_past_rows) < len(past_rows) else None,
        selected=selected,
        explanation=Explanation() if selected is None else await read_explanation(visible, selected, now),
    )
    if not visible.policy.down_periods:
        return outages
    return replace(
        outages,
        trails={row.id: _build_trail(visible, row, period, now) for row in page},
        notes=await _read_notes(visible, page, period),
        minor=await read_minor_lines(visible, period.reconnects, period.sessions),
    )


def _to_time(before: int, rows: Sequence[OutageRow]) -> int:
    if before >= MIN_TIME_OF_PAGE_MS:
        return before
    return max((row.started_at + 1 for row in rows if row.first.event_id < before), default=0)


def _build_trail(visible: Visible, row: Row, period: OutagesOfPeriod, now: int) -> Trail:
    start, end = row.started_at, row.end_as_of(now)
    if isinstance(row, DownRow):  # the session may have noticed it before or after the probes
        times = [start + 1, end, *(each.started_at for each in row.disconnects)]
        start, end = min(times), max(times)  # + 1 leaves out an outage that it follows
    elif row.lead_up is not None:
        start = row.lead_up.start - SAME_MOMENT_MS
    return build_trail(visible, row.cluster, period.sessions[row.cluster], start, end)


async def _read_notes(visible: Visible, rows: Sequence[Row], period: OutagesOfPeriod) -> dict[int | str, str]:
    """Return what each row says besides its summary: who won its election, or what came before its outage."""
    elections_by_row = {row.id: _list_elections(row, period) for row in rows}
    results = await read_election_results(visible, [each[0] for each in elections_by_row.values() if len(each) == 1])

    notes: dict[int | str, str] = {}
    for row in rows:
        elections = elections_by_row[row.id]
        result = results.get(elections[0].id, "") if len(elections) == 1 else ""
        if isinstance(row, OutageRow) and row.lead_up is None:
            notes[row.id] = result
            continue

        sentences = [describe_lead_up(row.lead_up)] if row.lead_up else []
        if elections:
            title = count(len(elections), "leader election") if elections[1:] else "Leader election"
            sentences.append(f"{title}: {result}" if result else f"{title}.")
        notes[row.id] = " ".join(sentences)
    return notes


def _list_elections(row: Row, period: OutagesOfPeriod) -> Sequence[Outage]:
    if row.lead_up is None:
        return row.elections
    since, until = row.lead_up.start - SAME_MOMENT_MS, row.lead_up.end
    own = (each for each in period.explained if each.cluster == row.cluster and since <= each.started_at <= until)
    return list(filter(is_election, own))


async def _find_selected_row(visible: Visible, period: OutagesOfPeriod, address: TimelineAddress) -> Row | None:
    if address.down_at is not None:
        own_rows = (row for row in period.down_rows if address.outage_cluster in ("", *row.clusters))
        return next((row for row in own_rows if row.started_at <= address.down_at <= row.last.end), None)
    if address.outage is None:
        return None

    unlisted_rows = (
        OutageRow((each,), {each.cluster: visible.clusters.identify(each.cluster)}) for each in period.unlisted
    )
    rows = [*period.rows, *unlisted_rows]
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
