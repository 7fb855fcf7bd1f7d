"""The rows of the list for periods with a server down, and which other records they stand for. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from zkdash.common.clock import format_duration
from zkdash.common.words import listed
from zkdash.ensemble.server_states import ServerState
from zkdash.features.timeline.address import Selection
from zkdash.features.timeline.outage_rows import MAX_NAMED_CLUSTERS, MIN_REPEATS_TO_FOLD, OutageRow
from zkdash.status.down_periods import SAME_MOMENT_MS, Absence, DownPeriod
from zkdash.status.outages import Outage
from zkdash.status.uptime import PeriodIndex
from zkdash.web.components.outage_kinds import is_election

_WORDS_BY_STATE = {
    ServerState.DOWN: "down",
    ServerState.SILENT: "unresponsive",
    ServerState.CLOSING: "closing connections",
    ServerState.NOT_REACHABLE: "unreachable",
    ServerState.READ_ONLY: "read-only",
    ServerState.NOT_SERVING: "not serving requests",
}
_CAUSE_BY_STATE = _WORDS_BY_STATE | {
    ServerState.DOWN: "refusing connections",
    ServerState.NOT_SERVING: "up but not serving requests",
}
_ABOUT_AS_LONG_MS = 3 * SAME_MOMENT_MS


@dataclass(frozen=True, slots=True)
class DownRow:
    """One period, or many in short succession, oldest first. `clusters` are the paths of its ensemble, with labels."""

    periods: tuple[DownPeriod, ...]
    clusters: Mapping[str, str]
    disconnects: tuple[Outage, ...] = ()
    """Those that it stands for."""

    # Templates treat it like an `OutageRow`.
    symbol = "suspended"
    outages = unplanned_parts = ()
    remark = ""
    lead_up = None

    @property
    def last(self) -> DownPeriod:
        return self.periods[-1]

    @property
    def cluster(self) -> str:
        return self.last.cluster

    @property
    def id(self) -> str:
        return f"down-{self.started_at}-{self.cluster}"

    @property
    def selection(self) -> Selection:
        """This also selects it in a range in which it has further periods."""
        return {"down": self.last.start, "in": self.cluster}

    @property
    def started_at(self) -> int:
        return self.periods[0].start

    @property
    def is_ongoing(self) -> bool:
        return self.last.is_ongoing

    @property
    def has_unknown_start(self) -> bool:
        return self.periods[0].absences[0].has_unknown_start

    def end_as_of(self, now: int) -> int:
        return max(now, self.last.end) if self.is_ongoing else self.last.end

    @property
    def is_repeated(self) -> bool:
        return len(self.periods) > 1 or self.last.is_rough

    @property
    def is_at_risk(self) -> bool:
        return any(period.is_at_risk for period in self.periods)

    @property
    def elections(self) -> list[Outage]:
        return [each for each in self.disconnects if is_election(each) and each.cluster == self.cluster]

    @property
    def name(self) -> str:
        return listed(self.clusters.values(), MAX_NAMED_CLUSTERS)

    @property
    def title(self) -> str:
        return "At risk" if self.is_at_risk else "Server down"

    @property
    def headline(self) -> str:
        return f"{self.name}: {self.title.lower()}"

    @property
    def summary(self) -> str:
        """Such as "zk1 was down, with no fault tolerance left."."""
        sentence = describe_absences(self.periods, _WORDS_BY_STATE)
        if any(period.is_rough for period in self.periods):
            return f"{sentence} at times."
        if self.is_repeated:
            return f"{sentence} {len(self.periods):,} times."
        if not self.is_at_risk:
            return f"{sentence}."
        if self._partly_at_risk:
            return f"{sentence}. No fault tolerance was left{self._partly_at_risk}."
        return f"{sentence}, with no fault tolerance left."

    @property
    def cause(self) -> str:
        return f"{describe_absences(self.periods, _CAUSE_BY_STATE)}."

    @property
    def impact(self) -> str:
        doubtful = [time for period in self.periods for time in period.without_majority]
        if doubtful and (not self.is_ongoing or doubtful[-1].end == self.last.end):
            return "For a while, too few servers responded for a quorum, so writes may have hung."
        is_any_silent = any(each.state is ServerState.SILENT for period in self.periods for each in period.absences)
        hanging = " An unresponsive server holds up its own clients until they move." if is_any_silent else ""
        return self._impact_with_quorum + hanging

    @property
    def _impact_with_quorum(self) -> str:
        if self.is_ongoing:
            risk = " One more failure would take the cluster down." if self.last.is_at_risk_now else ""
            return f"Clients can read and write.{risk}"
        exception = f", except during {'elections' if self.elections[1:] else 'the election'}" if self.elections else ""
        if not self.is_at_risk:
            return f"Clients could read and write{exception}."
        risk = f"One more failure would have taken the cluster down{self._partly_at_risk}."
        return f"Clients could read and write{exception}. {risk}"

    @property
    def _partly_at_risk(self) -> str:
        at_risk_ms = sum(period.at_risk_ms for period in self.periods)
        monitored_ms = self._total_ms - sum(period.unmonitored_ms for period in self.periods)
        is_throughout = monitored_ms - at_risk_ms <= _ABOUT_AS_LONG_MS
        return "" if is_throughout else f" for {format_duration(at_risk_ms)} of that time"

    @property
    def _total_ms(self) -> int:
        return sum(period.duration_ms for period in self.periods)

    @property
    def duration_text(self) -> str:
        """How long it took: "3 min", "at least 3 min" or "9 min total". Empty if that isn't known."""
        if any(period.is_rough for period in self.periods):
            return ""
        at_least = "at least " if any(period.may_be_longer for period in self.periods) else ""
        return f"{at_least}{format_duration(self._total_ms)}{' total' if self.is_repeated else ''}"

    @property
    def gap_text(self) -> str:
        unmonitored_ms = sum(period.unmonitored_ms for period in self.periods)
        return f"{format_duration(unmonitored_ms)} not monitored" if unmonitored_ms >= 1000 else ""


def describe_absences(periods: Iterable[DownPeriod], words_by_state: Mapping[ServerState, str]) -> str:
    """Return "zk1 and zk2 were down", or "zk1 is down, and zk2 was unresponsive"."""
    last_by_server = {absence.server: absence for period in periods for absence in period.absences}
    servers_by_predicate: dict[tuple[bool, str], list[str]] = {}
    for server, absence in sorted(last_by_server.items(), key=lambda item: (not item[1].is_ongoing, item[0])):
        servers_by_predicate.setdefault((absence.is_ongoing, _name_state(absence, words_by_state)), []).append(server)

    clauses = []
    for (is_ongoing, words), servers in servers_by_predicate.items():
        singular, plural = ("is", "are") if is_ongoing else ("was", "were")
        clauses.append(f"{listed(servers)} {plural if servers[1:] else singular} {words}")
    return ", and ".join(clauses)


def _name_state(absence: Absence, words_by_state: Mapping[ServerState, str]) -> str:
    state = absence.present_state or absence.state
    return "failing with a TLS error" if absence.is_tls_failure else words_by_state[state]


def describe_lead_up(period: DownPeriod) -> str:
    """Say what came before an outage: "Before that, zk1 was down for 40 min."."""
    at_least = "at least " if period.may_be_longer else ""
    duration = "at times" if period.is_rough else f"for {at_least}{format_duration(period.duration_ms)}"
    return f"Before that, {describe_absences([period], _WORDS_BY_STATE)} {duration}."


def join_with_outages(
    rows: Sequence[OutageRow], periods: Iterable[DownPeriod]
) -> tuple[list[OutageRow], list[DownPeriod]]:
    """Give each row of a single outage the period that turned into it. Return the rows, and the other periods."""
    period_by_end = {(period.cluster, period.end): period for period in periods}
    joined = []
    for row in rows:
        is_single_outage = len(row.outages) == 1 and not row.first.is_disconnect and not row.first.is_own_fault
        lead_up = period_by_end.pop((row.cluster, row.started_at), None) if is_single_outage else None
        joined.append(row if lead_up is None else replace(row, lead_up=lead_up))
    return joined, list(period_by_end.values())


def find_explained(disconnects: Iterable[Outage], periods: Mapping[str, Sequence[DownPeriod]]) -> list[Outage]:
    """Return the disconnects that began when a server failed."""
    failures = {}
    for cluster, own_periods in periods.items():
        starts = [absence.start for period in own_periods for absence in period.absences]
        failures[cluster] = PeriodIndex(starts, starts)
    return [
        each
        for each in disconnects
        if each.cluster in failures
        and failures[each.cluster].count(each.started_at - SAME_MOMENT_MS, each.started_at + SAME_MOMENT_MS)
    ]


def build_down_rows(
    periods: Iterable[DownPeriod],
    disconnects: Sequence[Outage],
    labels: Mapping[str, str],
    repeats_within_ms: int,
    get_work: Callable[[DownPeriod], object] = lambda _period: None,
) -> list[DownRow]:
    """Return the rows of periods that are in order for each cluster. The paths of an ensemble share a row.

    Periods are only folded if they are part of the same planned work, or of none.
    """
    periods_by_cluster: dict[str, list[DownPeriod]] = {}
    for period in periods:
        periods_by_cluster.setdefault(period.cluster, []).append(period)

    row_by_fact: dict[object, DownRow] = {}
    for cluster in sorted(periods_by_cluster):
        own_disconnects = [each for each in disconnects if each.cluster == cluster]
        for run in _fold_repeats(periods_by_cluster[cluster], repeats_within_ms, get_work):
            start, end = run[0].start, run[-1].end
            until = max(end, run[-1].absences[-1].start + SAME_MOMENT_MS)
            within = tuple(each for each in own_disconnects if start - SAME_MOMENT_MS <= each.started_at <= until)
            fact = (start, end, run[0].absences[0].server)
            row = row_by_fact.get(fact, DownRow(tuple(run), {}))
            clusters = {**row.clusters, cluster: labels[cluster]}
            row_by_fact[fact] = DownRow(row.periods, clusters, row.disconnects + within)
    return list(row_by_fact.values())


def list_foldable(periods: Sequence[DownPeriod], repeats_within_ms: int) -> list[DownPeriod]:
    """Return those of a cluster's periods that would share a row if nothing was planned."""
    runs = _fold_repeats(periods, repeats_within_ms, get_work=lambda _period: None)
    return [period for run in runs if len(run) > 1 for period in run]


def _fold_repeats(
    periods: Sequence[DownPeriod], max_gap_ms: int, get_work: Callable[[DownPeriod], object]
) -> list[list[DownPeriod]]:
    runs: list[list[DownPeriod]] = []
    for period in periods:
        last = runs[-1][-1] if runs else None
        is_repeat = last is not None and period.start - last.end < max_gap_ms and get_work(period) == get_work(last)
        if period.is_ongoing or not is_repeat:
            runs.append([])
        runs[-1].append(period)

    folded = []
    for run in runs:
        folded += [run] if len(run) >= MIN_REPEATS_TO_FOLD else [[period] for period in run]
    return folded
