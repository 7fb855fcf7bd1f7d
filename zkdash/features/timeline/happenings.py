"""The elections and the changes of znodes in many clusters, as lines of the timeline."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from zkdash.common.clock import format_iso_time
from zkdash.common.words import count
from zkdash.ensemble.server_states import ServerState, ServerStateChange, find_resumed_leaders
from zkdash.features.recorder.changes import Operation
from zkdash.features.recorder.pages import ChangeList, ChangesQuery, read_changes
from zkdash.features.recorder.service import RecorderService
from zkdash.features.timeline import queries
from zkdash.store.rows import from_row
from zkdash.web.core.team_view import current_team_view
from zkdash.web.core.time_range import CUSTOM_RANGE, OptionalRange
from zkdash.web.core.urls import url_for_server
from zkdash.web.core.visibility import Visible
from zkdash.znodes.reader import ClusterReader

MAX_LINES = 100
MAX_LEADER_CHANGES = 5_000
OPERATION_WORDS = {
    Operation.CREATE: "was created",
    Operation.SET: "was changed",
    Operation.DELETE: "was deleted",
    Operation.ACL: "had its ACL changed",
    Operation.CHILDREN: "gained many children",
}


@dataclass(frozen=True, slots=True)
class Happening:
    """What happened in a cluster at a time (UTC ms). The sentence begins with `subject`, a server or a znode."""

    at: int
    cluster: str
    subject: str
    what: str
    href: str


@dataclass(frozen=True, slots=True)
class Happenings:
    """The newest lines. `caveat` says where zkdash can't see any."""

    lines: Sequence[Happening] = ()
    has_more: bool = False
    caveat: str = ""


async def read_elections(visible: Visible, clusters: Sequence[ClusterReader], since: int, until: int) -> Happenings:
    """Return the elections of a period. Raises StoreUnavailable."""
    names = [cluster.name for cluster in clusters]
    rows = await visible.unfiltered.store.read(queries.find_leader_changes, names, since, until, MAX_LEADER_CHANGES)
    changes_by_cluster: dict[str, list[ServerStateChange]] = {}
    for row in rows:
        changes_by_cluster.setdefault(row["cluster"], []).append(from_row(ServerStateChange, row))

    elections: list[Happening] = []
    for leader_changes in changes_by_cluster.values():
        elections += [election for election in _find_elections(leader_changes) if election.at >= since]

    unprobed_count = sum(not cluster.config.probe for cluster in clusters)
    caveat = f"Elections aren't visible in {count(unprobed_count, 'cluster')} without probes." if unprobed_count else ""
    return _keep_newest(elections, caveat, is_truncated=len(rows) >= MAX_LEADER_CHANGES)


def _find_elections(leader_changes: Sequence[ServerStateChange]) -> Iterator[Happening]:
    """Yield the elections among a cluster's changes to a leader, which are sorted by time."""
    resumed = find_resumed_leaders(leader_changes)
    previous = None
    for change in leader_changes:
        if change in resumed:
            continue
        if _is_elected(change, previous):
            yield Happening(
                at=change.at,
                cluster=change.cluster,
                subject=change.server,
                what=_describe_election(change, previous),
                href=url_for_server(change.cluster, change.server),
            )
        previous = change


def _is_elected(change: ServerStateChange, previous: ServerStateChange | None) -> bool:
    if previous is not None and previous.epoch and change.epoch:
        return change.epoch != previous.epoch
    if previous is not None and previous.server != change.server:
        return True
    may_have_led_before = change.was in (None, ServerState.LEADER, ServerState.SILENT, ServerState.NOT_REACHABLE)
    return not may_have_led_before


def _describe_election(change: ServerStateChange, previous: ServerStateChange | None) -> str:
    text = "elected leader while not monitored" if change.was is None else "elected leader"
    if change.epoch:
        text += f" (epoch {change.epoch})"

    if previous is None:
        return f"{text}."
    if previous.server == change.server:
        return f"{text}. Same leader as before."
    return f"{text}. Previous leader: {previous.server}."


async def read_znode_changes(
    recorder: RecorderService | None, clusters: Sequence[ClusterReader], since: int, until: int | None
) -> Happenings:
    """Return the recorded changes of a period that the visitor may see, and the gaps. Raises StoreUnavailable."""
    recorded_clusters = [cluster for cluster in clusters if any(map(cluster.may_list, cluster.config.record))]
    if current_team_view() is not None and not recorded_clusters:
        return Happenings(caveat="No znode changes are recorded for this view.")
    if recorder is None or not recorded_clusters:
        return Happenings(caveat="Recording is off. Set a cluster's record option to record znode changes.")

    lines: list[Happening] = []
    is_truncated = False
    for cluster in recorded_clusters:
        query = ChangesQuery(cluster.name, period=OptionalRange(CUSTOM_RANGE, since, until))
        changes = await read_changes(recorder, cluster, query, MAX_LINES)
        lines += _describe_changes(cluster.name, changes)
        lines += _describe_gaps(cluster.name, changes, since)
        is_truncated = is_truncated or changes.has_more

    caveat = ""
    if len(recorded_clusters) < len(clusters):
        caveat = f"Changes are recorded in {len(recorded_clusters)} of {len(clusters)} clusters."
    return _keep_newest(lines, caveat, is_truncated=is_truncated)


def _describe_changes(cluster: str, changes: ChangeList) -> Iterator[Happening]:
    for row in changes.changes:
        change = row.change
        operation = OPERATION_WORDS[change.operation]
        yield Happening(
            at=change.at,
            cluster=cluster,
            subject=change.path,
            what=f"{operation} by {change.client}." if change.client else f"{operation}.",
            href=ChangesQuery(cluster, change.path, excludes_descendants=True).url(),
        )


def _describe_gaps(cluster: str, changes: ChangeList, since: int) -> Iterator[Happening]:
    for gap in changes.gaps:
        yield Happening(
            at=gap.since or gap.until or since,
            cluster=cluster,
            subject=gap.path,
            what="isn't being recorded."
            if gap.until is None
            else f"wasn't recorded until {format_iso_time(gap.until)}.",
            href=ChangesQuery(cluster, gap.path).url(),
        )


def _keep_newest(lines: Sequence[Happening], caveat: str, *, is_truncated: bool) -> Happenings:
    newest_first = sorted(lines, key=lambda line: line.at, reverse=True)
    return Happenings(lines=newest_first[:MAX_LINES], has_more=is_truncated or len(lines) > MAX_LINES, caveat=caveat)
