"""The periods in which a server was down, and its cluster kept serving. They are no outages. Pure. Times are UTC ms.

They are derived from the log of the servers' states. It lacks the fault tolerance, so with more than three servers,
that comes from the alerts of `quorum-at-risk`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from zkdash.alerts.incidents import QUORUM_AT_RISK, SERVER_DOWN, Incident
from zkdash.common.events import State
from zkdash.ensemble.server_states import ServerState, ServerStateChange
from zkdash.rules.rule import Impact
from zkdash.status.outages import Outage
from zkdash.status.uptime import Period, PeriodIndex, merge_periods, subtract_periods
from zkdash.timeline.events import LaneSegment

SAME_MOMENT_MS = 10_000
"""The session, the probes and the rules may date one failure so far apart."""
MAX_ELECTION_MS = 15_000
"""No server is serving during an election, so a running one only counts as down after this time."""
_MIN_OVERLAP_MS = 1_000
_RUNNING_STATES = (ServerState.READ_ONLY, ServerState.NOT_SERVING)
_STATES_WORST_FIRST = (
    ServerState.DOWN,
    ServerState.SILENT,
    ServerState.CLOSING,
    ServerState.NOT_REACHABLE,
    *_RUNNING_STATES,
)
_WHOLE_CLUSTER_STATES = (ServerState.STANDALONE, ServerState.LOAD_BALANCER)


class Absence(NamedTuple):
    """A time in which one server wasn't serving. `state` is the worst one that it had."""

    server: str
    start: int
    end: int
    state: ServerState
    is_tls_failure: bool = False
    present_state: ServerState | None = None
    """None unless it's ongoing."""
    has_unknown_start: bool = False
    has_unknown_end: bool = False
    is_unproven: bool = False
    """Whether it's not known to have ever served at this address, or to have failed other clients too."""
    is_rough: bool = False
    """Whether it may have been up in between: it has changed too often to read it all."""

    @property
    def is_ongoing(self) -> bool:
        return self.present_state is not None


@dataclass(frozen=True, slots=True)
class DownPeriod:
    """Absences that overlap, oldest first. `at_risk_ms` is how long no fault tolerance is known to have been left."""

    cluster: str
    absences: tuple[Absence, ...]
    start: int
    end: int
    """While it's ongoing, this is when it was read."""
    is_ongoing: bool = False
    is_at_risk_now: bool = False
    at_risk_ms: int = 0
    unmonitored_ms: int = 0
    without_majority: tuple[Period, ...] = ()
    """When too few voters responded for a quorum. A leader only notices that after `syncLimit`, but writes hang."""

    @property
    def is_at_risk(self) -> bool:
        return self.at_risk_ms > 0 or self.is_at_risk_now

    @property
    def duration_ms(self) -> int:
        return self.end - self.start

    @property
    def is_rough(self) -> bool:
        return any(absence.is_rough for absence in self.absences)

    @property
    def has_unknown_end(self) -> bool:
        return any(absence.has_unknown_end and absence.end == self.end for absence in self.absences)

    @property
    def may_be_longer(self) -> bool:
        return self.absences[0].has_unknown_start or self.has_unknown_end


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterRecord:
    """What is stored about a cluster in a window. `changes` are sorted by time."""

    cluster: str
    window: Period
    reaches_present: bool
    changes: Sequence[ServerStateChange]
    exact_since: Mapping[str, int]
    """By server: up to when some of its changes are missing."""
    session: Sequence[LaneSegment]
    outages: Collection[Outage]
    alerts: Collection[Incident]
    is_at_risk_now: bool
    has_always_had_three_voters: bool = False
    tolerated_failures: int | None = None
    observers: Collection[str] = ()
    failed_now: Collection[str] = ()
    """The servers that the verdict counts as failed."""


def find_down_periods(record: ClusterRecord) -> list[DownPeriod]:
    """Return the periods, oldest first. An outage ends one, but a gap in the monitoring doesn't."""
    end = record.window.end
    failures = [each for each in record.outages if each.impact in (Impact.UNAVAILABLE, Impact.NO_WRITES)]
    outages = PeriodIndex.of([_to_period(each, end) for each in failures if not each.is_own_fault])
    unknown_times = [Period(each.start, each.end) for each in record.session if each.state in (None, State.LOST)]
    unknown = PeriodIndex.of(merge_periods([*unknown_times, *(_to_period(each, end) for each in failures)]))
    connected = PeriodIndex.of([Period(each.start, each.end) for each in record.session if _has_connected(each)])

    parts = []
    for absence in _list_absences(record):
        for part in _cut_out(absence, outages, unknown):
            if _is_noteworthy(part, absence, record) and connected.sum_ms(part.start, part.end):
                parts.append(part)

    # A flapping alert stays open while the fault tolerance comes and goes.
    risks = [each for each in record.alerts if each.rule == QUORUM_AT_RISK]
    lasting_risks = [each for each in risks if not each.is_flapping and not each.came_and_went]
    at_risk = PeriodIndex.of([Period(each.began_at, each.resolved_at or end) for each in lasting_risks])
    return [_join(record, group, at_risk, unknown) for group in _group_overlapping(parts)]


def _to_period(outage: Outage, now: int) -> Period:
    return Period(outage.started_at, outage.end_as_of(now))


def _has_connected(segment: LaneSegment) -> bool:
    return segment.state is State.CONNECTED or segment.flapping is not None


def _list_absences(record: ClusterRecord) -> list[Absence]:
    absences: list[Absence] = []
    failures_by_server: dict[str, list[ServerStateChange]] = {}
    for change in record.changes:
        if change.now in _STATES_WORST_FIRST:
            failures_by_server.setdefault(change.server, []).append(change)
        elif failures := failures_by_server.pop(change.server, None):
            absences += _to_absence(record, failures, recovery=change)
        if change.kept_running:
            _doubt_last_stop(absences, change.server)

    for failures in failures_by_server.values():
        absences += _to_absence(record, failures, recovery=None)
    return absences


def _to_absence(
    record: ClusterRecord, failures: Sequence[ServerStateChange], recovery: ServerStateChange | None
) -> Iterator[Absence]:
    """Yield nothing if it was the whole cluster, or if only zkdash couldn't reach it."""
    first = failures[0]
    if first.was in _WHOLE_CLUSTER_STATES:
        return
    if recovery is not None and (recovery.kept_serving or recovery.now in _WHOLE_CLUSTER_STATES):
        return

    is_ongoing = recovery is None and record.reaches_present
    worst = min(failures, key=lambda change: _STATES_WORST_FIRST.index(change.now))
    end = record.window.end if recovery is None else recovery.began_at
    is_end_seen = recovery is not None and recovery.was is not None and recovery.now is not ServerState.NOT_PROBED
    if recovery is not None and recovery.was is None:  # it came back while zkdash wasn't monitoring
        gaps = (each.start for each in record.session if each.state is None and each.end > failures[-1].at)
        end = min(next(gaps, end), end)

    has_served = first.was is not None or (recovery is not None and recovery.now.serves)
    yield Absence(
        server=first.server,
        start=first.began_at,
        end=end,
        state=worst.now,
        is_tls_failure=worst.is_tls_failure,
        present_state=failures[-1].now if is_ongoing else None,
        has_unknown_start=first.was is None or not first.was.serves,
        has_unknown_end=not is_ongoing and not is_end_seen,
        is_unproven=worst.now is ServerState.NOT_REACHABLE or not has_served,
        is_rough=record.window.start < first.at <= record.exact_since.get(first.server, 0),
    )


def _doubt_last_stop(absences: list[Absence], server: str) -> None:
    """A server that turned out never to have stopped has only failed to respond."""
    for index in reversed(range(len(absences))):
        if absences[index].server == server:
            absences[index] = absences[index]._replace(state=ServerState.SILENT)
            return


def _cut_out(absence: Absence, outages: PeriodIndex, unknown: PeriodIndex) -> Iterator[Absence]:
    """Yield the parts before, between and after the outages. Each begins and ends in monitored time."""
    if absence.end <= absence.start:
        return
    if not unknown.count(absence.start, absence.end):
        yield absence
        return

    whole = Period(absence.start, absence.end)
    for part in subtract_periods([whole], outages.list_pieces(whole)):
        known = subtract_periods([part], unknown.list_pieces(part))
        if not known:
            continue
        start, end = known[0].start, known[-1].end
        yield absence._replace(
            start=start,
            end=end,
            present_state=absence.present_state if end == absence.end else None,
            has_unknown_start=part.start == absence.start and (absence.has_unknown_start or start > part.start),
            has_unknown_end=part.end == absence.end and (absence.has_unknown_end or end < part.end),
        )


def _is_noteworthy(part: Absence, whole: Absence, record: ClusterRecord) -> bool:
    if part.state in _RUNNING_STATES:
        return part.end - part.start >= MAX_ELECTION_MS and not part.is_rough
    if part.is_unproven and not (whole.is_ongoing and part.server in record.failed_now):
        own_alerts = (each for each in record.alerts if each.rule == SERVER_DOWN and each.subject == part.server)
        return any(each.began_at < part.end and (each.resolved_at or part.end) > part.start for each in own_alerts)
    is_remainder = (part.start, part.end) != (whole.start, whole.end)
    return not is_remainder or part.is_ongoing or part.end - part.start >= SAME_MOMENT_MS


def _group_overlapping(absences: Iterable[Absence]) -> list[list[Absence]]:
    groups: list[list[Absence]] = []
    end = 0
    for absence in sorted(absences, key=lambda absence: absence.start):
        if absence.start > end:
            groups.append([])
        groups[-1].append(absence)
        end = max(end, absence.end)
    return groups


def _join(record: ClusterRecord, absences: Sequence[Absence], at_risk: PeriodIndex, unknown: PeriodIndex) -> DownPeriod:
    start, end = absences[0].start, max(absence.end for absence in absences)
    is_ongoing = any(absence.is_ongoing for absence in absences)
    unmonitored_ms = unknown.sum_ms(start, end)
    at_risk_ms = end - start if record.has_always_had_three_voters else at_risk.sum_ms(start, end)
    if is_ongoing and record.is_at_risk_now and not at_risk_ms:  # the rule hasn't fired yet
        at_risk_ms = end - max(absence.start for absence in absences if absence.is_ongoing)
    return DownPeriod(
        cluster=record.cluster,
        absences=tuple(absences),
        start=start,
        end=end,
        is_ongoing=is_ongoing,
        is_at_risk_now=is_ongoing and record.is_at_risk_now,
        at_risk_ms=min(at_risk_ms, end - start - unmonitored_ms),
        unmonitored_ms=unmonitored_ms,
        without_majority=tuple(_find_times_without_majority(record, absences)),
    )


def _find_times_without_majority(record: ClusterRecord, absences: Sequence[Absence]) -> Iterator[Period]:
    """A leader notices at once that servers have stopped, so at least one of them must be silent."""
    if record.tolerated_failures is None:
        return
    proven = [each for each in absences if not (each.is_unproven or each.is_rough or each.server in record.observers)]
    if len({each.server for each in proven}) <= record.tolerated_failures:
        return
    for last in proven:
        together = [each for each in proven if each.start <= last.start <= each.end - _MIN_OVERLAP_MS]
        if len(together) > record.tolerated_failures and any(each.state is ServerState.SILENT for each in together):
            # If the leader stays beyond an election's time, it has only been zkdash that couldn't reach them.
            yield Period(last.start, min(last.start + MAX_ELECTION_MS, *(each.end for each in together)))
