"""Read the records of outages, and the uptime that follows from them."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence

from zkdash.alerts.causes import get_cause_name
from zkdash.alerts.incidents import LOST, Incident
from zkdash.common.events import Cause, EventKind
from zkdash.common.priority import in_slices
from zkdash.common.spans import DAY_MS
from zkdash.status.application_causes import ReadExpiries
from zkdash.status.blindness import merge_blind_periods
from zkdash.status.evidence import MAX_RECONNECT_DELAY_MS
from zkdash.status.evidence_reader import Sources, read_maintenance, read_outage_transitions
from zkdash.status.maintenance import Maintenance, list_excused_periods
from zkdash.status.marks import Marking, read_marking
from zkdash.status.monitoring import build_watching, was_proven_afterwards
from zkdash.status.outage_parts import join_parts
from zkdash.status.outages import Outage
from zkdash.status.recorder import OutageRecorder
from zkdash.status.review import SETTLING_TIME_MS, review_cause
from zkdash.status.rows import outage_from_row, repeats_from_row, tracked_from_row
from zkdash.status.uptime import Period, PeriodIndex, UptimeHistory, intersect_periods, subtract_periods
from zkdash.store import outage_alerts as link_rows
from zkdash.store import outages as outage_rows
from zkdash.store.outages import OutageFilter, OutageKind
from zkdash.store.periods import ClusterPeriod
from zkdash.store.queries import fetch_together, find_row, parse_numbers
from zkdash.store.rows import Row
from zkdash.store.schema import outages
from zkdash.store.teams import Teams
from zkdash.timeline.events import Event
from zkdash.timeline.wording import is_momentary

_MAX_CANDIDATES = 50
"""How many records around an event are looked at."""
MAX_SEPARATE_REPEATS = 100


class OutageLog:
    """The stored outages of all clusters. Every coroutine raises StoreUnavailable."""

    def __init__(self, sources: Sources, recorder: OutageRecorder, now: Callable[[], int]) -> None:
        self._sources = sources
        self._store = sources.store
        self._recorder = recorder
        self._now = now
        self._started_at = now()

    def provide_expiries(self, read_expiries: ReadExpiries) -> None:
        """Let reviews see expired sessions. Without them, no outage is the cause of an application's problem."""
        self._sources.read_expiries = read_expiries

    @property
    def is_incomplete(self) -> bool:
        """Whether outages may be missing: they are still being derived, or events can't be saved."""
        return self._recorder.is_incomplete

    async def wait_until_current(self) -> None:
        """Wait briefly until the changes from all recorded events are published."""
        await self._recorder.wait_for_recorded_events()

    async def get(self, outage_id: int) -> Outage | None:
        await self._recorder.wait_for_recorded_events()
        row = await self._store.read(find_row, outages, id=outage_id)
        return None if row is None else await self._review_if_overdue(row)

    async def _review_if_overdue(self, row: Row) -> Outage:
        now = self._now()
        is_review_overdue = row["review_at"] is not None and now - row["review_at"] > SETTLING_TIME_MS
        if is_review_overdue:  # after an upgrade, thousands wait for theirs
            return (await review_cause(self._sources, tracked_from_row(row), now)).outage
        return outage_from_row(row)

    async def read_marking(self, outage_id: int) -> Marking | None:
        return await self._store.read(read_marking, outage_id)

    async def mark(self, seen: Sequence[Outage], marking: Marking) -> None:
        """Mark all of these records, or raise MarkConflict if one isn't as its operator has seen it."""
        await self._recorder.mark(seen, marking)

    async def find(self, filters: OutageFilter, limit: int) -> list[Outage]:
        """Return the latest records that match the filter, highest id first."""
        return await self._read_records(outage_rows.find, filters, limit)

    async def find_each(self, *searches: tuple[OutageFilter, int]) -> list[list[Outage]]:
        """Like `find` for each (filter, limit), with a single request."""
        await self._recorder.wait_for_recorded_events()
        return [await self._to_records(rows) for rows in await self._store.read(outage_rows.find_each, searches)]

    async def find_page(self, filters: OutageFilter, limit: int) -> list[Outage]:
        """Like `find`, but strictly by id, so that `before` continues without a gap. It's slower with `since`."""
        return await self._read_records(outage_rows.find_page, filters, limit)

    async def find_latest_in_turns(self, filters: OutageFilter, counts: Mapping[str, int], limit: int) -> list[Outage]:
        """Return the latest records in any order. The clusters, for which `count` gave `counts`, share the limit."""
        return await self._read_records(outage_rows.find_latest_in_turns, filters, counts, limit)

    async def find_during(self, periods: Sequence[ClusterPeriod]) -> list[Outage]:
        """Return the records that overlap any period, in any order, except disconnects."""
        kinds = [kind for kind in OutageKind if kind is not OutageKind.DISCONNECT]
        return await self._read_records(outage_rows.find_during, periods, kinds)

    async def find_marked(self, clusters: Collection[str], since: int, limit: int, teams: Teams) -> dict[Outage, int]:
        """Return the records whose marks were set or removed last, and when that was (UTC ms)."""
        rows = await self._store.read(outage_rows.find_marked, clusters, since, limit, teams)
        return {outage_from_row(row): row["marked_at"] for row in rows}

    async def _read_records(self, query: Callable[..., Awaitable[list[Row]]], *arguments: object) -> list[Outage]:
        await self._recorder.wait_for_recorded_events()
        return await self._to_records(await self._store.read(query, *arguments))

    async def _to_records(self, rows: Sequence[Row]) -> list[Outage]:
        records = [outage_from_row(row) async for row in in_slices(rows)]
        if self._recorder.is_far_behind:  # the end of an old one may not have been derived yet
            return [record for record in records if not record.is_ongoing or record.started_at >= self._started_at]
        return records

    async def find_ongoing(self) -> list[Outage]:
        """Return the records of all kinds that haven't ended, without waiting for the latest events."""
        return [outage_from_row(row) async for row in in_slices(await self._store.read(outage_rows.find_ongoing))]

    async def join_continuations(self, records: Iterable[Outage]) -> list[Outage]:
        """Return the whole failure for each of these records that continues another."""
        event_ids = {record.event_id for record in records if record.is_continuation}
        if not event_ids:
            return []
        rows = await self._store.read(outage_rows.find_begun_by, event_ids)
        return join_parts([outage_from_row(row) async for row in in_slices(rows)])

    async def count(self, filters: OutageFilter) -> dict[str, int]:
        """Return how many records match the filter, for each cluster that has any."""
        await self._recorder.wait_for_recorded_events()
        return await self._store.read(outage_rows.count_by_cluster, filters)

    async def read_periods(self, filters: OutageFilter) -> dict[str, dict[OutageKind, list[Period]]]:
        """Return the times of all records that match the filter, by cluster and kind. Ongoing ones end now."""
        await self._recorder.wait_for_recorded_events()
        periods: dict[str, dict[OutageKind, list[Period]]] = {}
        ongoing_until = 0 if self._recorder.is_far_behind else self._now()  # their ends may not have been derived yet
        async for row in in_slices(await self._store.read(outage_rows.find_times_by_kind, filters, ongoing_until)):
            starts = parse_numbers(row["starts"])
            ends = map(max, starts, parse_numbers(row["ends"]), strict=False)
            periods.setdefault(row["cluster"], {})[OutageKind(row["kind"])] = list(
                map(Period, starts, ends, strict=False)
            )
        return periods

    async def find_first_watched(self, clusters: Collection[str]) -> dict[str, int]:
        """Return when zkdash began to watch each cluster (UTC ms), as far as retention has kept that."""
        return await self._store.read(outage_rows.find_first_watched, clusters)

    async def find_of_event(self, event: Event) -> Outage | None:
        """Return the record that an event began or ended, or in which it happened with the same cause."""
        if event.kind is EventKind.APPLICATION:
            return None
        outage = await self._find_around(event)
        if outage is not None:
            return outage
        # If the cluster was back when zkdash started again, the record has ended before its last transitions.
        transitions = await read_outage_transitions(self._sources.events, event)
        return await self._find_around(transitions[0]) if transitions else None

    async def _find_around(self, event: Event) -> Outage | None:
        cause_name = get_cause_name(event.rule or LOST, event.subject)
        # Probes may date a record before its first event, and end it before its last.
        since = event.at - MAX_RECONNECT_DELAY_MS if event.cause is Cause.RESOLVED else event.at
        filters = OutageFilter((event.cluster,), since=since, until=event.at, kinds=tuple(OutageKind))
        for outage in await self.find(filters, _MAX_CANDIDATES):
            has_begun = outage.event_id <= event.id or (outage.started_at <= event.at and not outage.is_disconnect)
            if has_begun and outage.cause_name == cause_name:
                return await self.get(outage.id)
        return None

    async def find_alert_ids(self, outage_ids: Collection[int]) -> set[int]:
        """Return the alerts that belong to any of these records."""
        await self._recorder.wait_for_recorded_events()
        return await self._store.read(link_rows.find_alert_ids, outage_ids)

    async def are_alerts_missing(self) -> bool:
        """Return whether some outages haven't got their alerts yet, as after an upgrade."""
        return await self._store.read(link_rows.has_records_without_links)

    async def find_of_incident(self, incident: Incident) -> Outage | None:
        """Return the latest outage that an alert belongs to, or else the disconnect that it's about."""
        await self._recorder.wait_for_recorded_events()
        row = await self._store.read(
            link_rows.find_last_record, incident.id, incident.cluster, or_disconnect=not incident.is_from_rule
        )
        return None if row is None else await self._review_if_overdue(row)

    async def find_first_of_alerts(self, alerts: Sequence[Incident]) -> dict[int, Outage]:
        """Return the outage in which each alert opened, or else the one that it led to, by the alert's id."""
        if not alerts:
            return {}
        await self._recorder.wait_for_recorded_events()
        rows = await self._store.read(link_rows.find_first_and_last, [(alert.id, alert.cluster) for alert in alerts])
        # A restart also belongs to an outage that had ended just before the one in which it happened.
        momentary_ids = {alert.id for alert in alerts if is_momentary(alert.rule)}
        ids = {row["alert_id"]: row["last_id" if row["alert_id"] in momentary_ids else "first_id"] for row in rows}
        records = {each.id: each for each in await self._read_by_ids(set(filter(None, ids.values())))}
        return {alert_id: records[outage_id] for alert_id, outage_id in ids.items() if outage_id in records}

    async def find_all_of_alerts(self, alerts: Sequence[Incident]) -> Mapping[tuple[int, str], Sequence[Outage]]:
        """Return the records of alerts, except disconnects, by the alert's id and cluster.

        Very many outages with the same alerts are summed up.
        """
        await self._recorder.wait_for_recorded_events()
        keys_by_record_id = defaultdict(list)
        for row in await self._store.read(link_rows.find_all_outage_ids, {(each.id, each.cluster) for each in alerts}):
            async for record_id in in_slices(parse_numbers(row["outage_ids"])):
                keys_by_record_id[record_id].append((row["alert_id"], row["cluster"]))

        ids_by_keys = defaultdict(list)
        async for record_id, keys in in_slices(keys_by_record_id.items()):
            ids_by_keys[tuple(keys)].append(record_id)
        records: list[Outage] = []
        for ids in ids_by_keys.values():
            if len(ids) > MAX_SEPARATE_REPEATS:
                records += map(repeats_from_row, await self._store.read(outage_rows.sum_up_repeats, ids))
        records += await self._read_by_ids(set(keys_by_record_id).difference(*(each.ids for each in records)))

        records_by_key = defaultdict(list)
        for record in records:
            for key in keys_by_record_id[record.id]:
                records_by_key[key].append(record)
        return records_by_key

    async def _read_by_ids(self, ids: Collection[int]) -> list[Outage]:
        return await self._read_records(outage_rows.find_by_ids, ids) if ids else []

    async def read_disruptions(self, clusters: Collection[str], since: int, teams: Teams) -> dict[str, PeriodIndex]:
        """Return when each cluster had lost data, or an outage of an application. That is no downtime."""
        times = _group_by_cluster(await self._store.read(outage_rows.find_disruptions, clusters, since, teams))
        now = self._now()
        return {name: PeriodIndex(*_parse_starts_and_ends(times[name], "disruption", now)) for name in clusters}

    async def read_maintenance(self, clusters: Collection[str], since: int, until: int) -> dict[str, list[Maintenance]]:
        """Return the planned maintenance that overlaps a window (UTC ms), which may lie in the future."""
        return await read_maintenance(self._sources, clusters, since, until)

    async def read_uptime(
        self, clusters: Collection[str], since: int, until: int | None = None
    ) -> dict[str, UptimeHistory]:
        """Return what the uptime of these clusters is computed from, from `since` to `until` (UTC ms) or now.

        Addresses that were replaced after `until` change nothing.
        """
        return await self._read_histories(clusters, since, until, with_announced=True)

    async def measure_monitored_ms(self, cluster: str, since: int, until: int) -> int | None:
        """Return for how long a cluster was monitored in a period, at its present addresses; None if unknown."""
        history = (await self._read_histories([cluster], since, None, with_announced=False))[cluster]
        return history.compute_uptime(since, until).monitored_ms if history.is_known else None

    async def read_monitored(self, cluster: str, since: int, until: int) -> Sequence[Period] | None:
        """Return when a cluster was monitored, at least from `since` to `until`; None if that isn't known yet.

        Unlike in the uptime, an outage that zkdash could only prove afterwards doesn't count as monitored.
        """
        history = (await self._read_histories([cluster], since, until, with_announced=False, only_gaps=True))[cluster]
        return history.monitored if history.is_known else None

    async def _read_histories(
        self, clusters: Collection[str], since: int, until: int | None, *, with_announced: bool, only_gaps: bool = False
    ) -> dict[str, UptimeHistory]:
        await self._recorder.wait_for_recorded_events()
        if self._recorder.is_far_behind:
            return dict.fromkeys(clusters, UptimeHistory(is_known=False))
        moving_names = self._sources.events.renames.moving_names.intersection(clusters)  # some outages are missing
        unsaved_blind = self._sources.blind_periods.list_unsaved()
        time_rows, watch_rows, run_rows, blind_rows = await self._store.read(
            fetch_together,
            outage_rows.select_periods(only_own_faults=only_gaps),
            *outage_rows.select_watch_periods_and_runs(),
            outage_rows.select_blind_periods(),
            **outage_rows.to_window_parameters(clusters, since, until),
        )
        times = _group_by_cluster(time_rows)
        watching = build_watching(self._sources, watch_rows, run_rows)
        blind = merge_blind_periods(unsaved_blind, blind_rows)

        now = self._now()
        deleted = Period(0, now - self._sources.config.store.keep_events_days * DAY_MS)  # its outages are gone
        downtimes = {}
        async for cluster in in_slices(clusters):
            downtimes[cluster] = PeriodIndex(*_parse_starts_and_ends(times[cluster], "downtime", now))
        proven = await self._find_proven_afterwards(downtimes, blind, now)
        announced = await self.read_maintenance(clusters, since, until or now) if with_announced else {}

        histories = {}
        async for cluster in in_slices(clusters):
            gaps = [deleted, *subtract_periods(blind, proven[cluster])]
            for own_fault in map(Period, *_parse_starts_and_ends(times[cluster], "own_fault", now), strict=False):
                gaps += subtract_periods([own_fault], downtimes[cluster].list_pieces(own_fault))
            monitored = subtract_periods(watching[cluster].periods, gaps)
            planned = list(map(Period, *_parse_starts_and_ends(times[cluster], "planned", now), strict=False))
            maintenance = [*list_excused_periods(announced.get(cluster, [])), *planned]
            histories[cluster] = UptimeHistory(
                monitored,
                downtimes[cluster],
                new_addresses_at=watching[cluster].new_addresses_at,
                maintenance=_index_maintenance(maintenance, monitored, downtimes[cluster]),
            )
        return histories | dict.fromkeys(moving_names, UptimeHistory(is_known=False))

    async def _find_proven_afterwards(
        self, downtimes_by_cluster: Mapping[str, PeriodIndex], blind: Sequence[Period], now: int
    ) -> Mapping[str, list[Period]]:
        """Return the outages that count although zkdash believed that it was offline."""
        suspects = []
        async for cluster, downtimes in in_slices(downtimes_by_cluster.items()):
            suspects += [
                ClusterPeriod(cluster, gap.start, gap.end) for gap in blind if downtimes.count(gap.start, gap.end)
            ]

        proven: dict[str, list[Period]] = defaultdict(list)
        if not suspects:
            return proven
        for outage in await self.find_during(suspects):
            if was_proven_afterwards(outage, blind):
                proven[outage.cluster].append(Period(outage.started_at, outage.end_as_of(now)))
        return proven


def _index_maintenance(periods: Sequence[Period], monitored: Sequence[Period], downtimes: PeriodIndex) -> PeriodIndex:
    """Return the monitored part of the maintenance. What was recorded as downtime stays that."""
    periods = intersect_periods(periods, monitored)
    overlapping = [piece for period in periods for piece in downtimes.list_pieces(period)]
    return PeriodIndex.of(subtract_periods(periods, overlapping))


def _group_by_cluster(rows: Sequence[Row]) -> Mapping[str, list[Row]]:
    rows_by_cluster = defaultdict(list)
    for row in rows:
        rows_by_cluster[row["cluster"]].append(row)
    return rows_by_cluster


def _parse_starts_and_ends(rows: Iterable[Row], kind: str, now: int) -> tuple[list[int], list[int]]:
    """Return the sorted times of one kind in the rows of `store.outages.select_periods`."""
    starts = []
    ends = []
    for row in rows:
        row_starts = parse_numbers(row[f"{kind}_starts"])
        starts += row_starts
        ends += parse_numbers(row[f"{kind}_ends"]) or [max(start, now) for start in row_starts]
    return sorted(starts), sorted(ends)
