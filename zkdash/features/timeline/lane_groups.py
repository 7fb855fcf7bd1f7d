"""Which clusters have a lane of their own, and which are folded into one. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from zkdash.alerts.incidents import Incident
from zkdash.common.clock import format_duration
from zkdash.common.events import Severity
from zkdash.common.spans import MINUTE_MS
from zkdash.common.words import count
from zkdash.features.timeline.outage_rows import OutageRow
from zkdash.status.down_periods import DownPeriod
from zkdash.store.outages import OutageKind
from zkdash.web.components.lanes import SERVER_DOWN, TROUBLE_STATES, LaneSpan, name_lane_state
from zkdash.web.components.outage_kinds import describe_counts

MIN_GAP_FRACTION = 0.01
"""A folded lane mentions gaps if a cluster was watched for so much less of the time than another one."""


@dataclass(frozen=True, slots=True)
class ClusterLane:
    """A cluster's states and incidents in the shown period. `current_state` is empty for a past period.

    `failure` names what affects its clients now, such as "no quorum". It's then shown like a lost cluster, as on all
    other pages, even if zkdash's session still exists.
    """

    name: str
    spans: Sequence[LaneSpan]
    incidents: Sequence[Incident]
    record_counts: Counter[OutageKind]
    current_state: str
    failure: str = ""
    down_periods: Sequence[DownPeriod] = ()
    election_count: int = 0

    @property
    def has_server_down_now(self) -> bool:
        return self.current_state == SERVER_DOWN

    @property
    def is_down_now(self) -> bool:
        return self.current_state in TROUBLE_STATES

    @property
    def is_in_maintenance(self) -> bool:
        return self.current_state == "maintenance"

    @property
    def is_uneventful(self) -> bool:
        if self.is_down_now or self.is_in_maintenance or self.record_counts.total() or self.down_periods:
            return False
        if any(span.state in TROUBLE_STATES for span in self.spans):
            return False
        return all(incident.severity is not Severity.CRITICAL for incident in self.incidents)

    @property
    def down_ms(self) -> int:
        return sum(span.down_ms for span in self.spans)

    @property
    def watched_ms(self) -> int:
        return sum(span.end - span.start for span in self.spans if span.state != "unknown")

    @property
    def note(self) -> str:
        """What stands at the end of the lane: "LOST now", "2 outages", "1 disconnect"."""
        if self.is_down_now or self.is_in_maintenance:
            return f"{self.failure or name_lane_state(self.current_state)} now"
        if self.has_server_down_now:
            return "at risk now" if self.down_periods[-1].is_at_risk_now else "degraded now"

        kind = next((kind for kind in OutageKind if self.record_counts[kind]), None)
        if self.down_periods and kind in (None, OutageKind.DISCONNECT, OutageKind.OWN_FAULT):
            return _sum_up_down_periods(self.down_periods)
        if kind is None:
            return count(len(self.incidents), "alert") if self.incidents else ""
        if kind is OutageKind.DISCONNECT and self.election_count == self.record_counts[kind]:
            return count(self.election_count, "election")
        return "with gaps" if kind is OutageKind.OWN_FAULT else describe_counts({kind: self.record_counts[kind]})


def _sum_up_down_periods(periods: Sequence[DownPeriod]) -> str:
    if any(period.is_rough for period in periods):
        return "server down"
    if at_risk_ms := sum(period.at_risk_ms for period in periods):
        return f"{format_duration(at_risk_ms)} at risk"
    return count(sum(len(period.absences) for period in periods), "server failure")


@dataclass(frozen=True, slots=True)
class LaneGroup:
    """Clusters that share a lane until it's opened. A cluster on its own has no `title`."""

    key: str
    lanes: Sequence[ClusterLane]
    title: str = ""
    note: str = ""


def group_lanes(lanes: Mapping[str, ClusterLane], rows: Sequence[OutageRow], *, is_incomplete: bool) -> list[LaneGroup]:
    """Fold the clusters whose only record was a shared one, and those without an outage. The worst come first.

    If the list of rows `is_incomplete`, no cluster is said to be without an outage.
    """
    ungrouped = dict(lanes)
    groups = []
    for row in rows:
        affected_lanes = [lanes[outage.cluster] for outage in row.outages]
        members = [lane for lane in affected_lanes if lane.record_counts.total() == 1 and not lane.down_periods]
        if row.has_many_clusters and len(members) > 1:
            groups.append(_fold_shared_outage(row, members))
            for member in members:
                del ungrouped[member.name]

    groups += [to_own_group(lane) for lane in ungrouped.values() if not lane.is_uneventful]
    groups.sort(key=_rank_worst_first)

    uneventful = [lane for lane in ungrouped.values() if lane.is_uneventful]
    if len(uneventful) == 1:
        groups.append(to_own_group(uneventful[0]))
    elif uneventful:
        groups.append(_fold_uneventful(uneventful, "clusters" if is_incomplete else "clusters with no outages"))
    return groups


def to_own_group(lane: ClusterLane) -> LaneGroup:
    return LaneGroup(f"of-{lane.name}", [lane])


def _fold_shared_outage(row: OutageRow, members: Sequence[ClusterLane]) -> LaneGroup:
    noun = "more clusters" if len(members) < len(row.outages) else "clusters"
    if row.first.kind is OutageKind.OWN_FAULT:
        note = "with gaps"
    elif row.first.is_ongoing:
        note = f"{row.count_with_noun(len(members))} now"
    else:
        note = row.count_with_noun(len(members))
    return LaneGroup(
        key=f"at-once-{row.id}",
        lanes=members,
        title=f"{len(members)} {noun}{row.location_suffix}",
        note=note,
    )


def _fold_uneventful(lanes: Sequence[ClusterLane], noun: str) -> LaneGroup:
    """Fold lanes without an outage. The note says what that hides: incidents, or times when only some were watched."""
    notes = []
    incident_count = sum(len(lane.incidents) for lane in lanes)
    if incident_count:
        notes.append(count(incident_count, "alert"))

    longest_watched_ms = max(lane.watched_ms for lane in lanes)
    gap_ms = longest_watched_ms - min(lane.watched_ms for lane in lanes)
    if gap_ms > max(MIN_GAP_FRACTION * longest_watched_ms, MINUTE_MS):
        notes.append("with gaps")
    return LaneGroup(key="calm", lanes=lanes, title=f"{len(lanes)} {noun}", note=", ".join(notes))


def _rank_worst_first(group: LaneGroup) -> tuple[int, ...]:
    """Return a key that sorts lost clusters first, then suspended and degraded ones, then the others by downtime."""
    lane = group.lanes[0]
    if lane.current_state == "lost":
        return 0, 0
    if lane.is_down_now:
        return 1, 0
    if lane.has_server_down_now:
        return 2, 0
    return 3, -lane.down_ms, not lane.down_periods
