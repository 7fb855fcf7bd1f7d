"""The changes of znodes in many clusters, as lines of the timeline."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from zkdash.common.clock import format_iso_time
from zkdash.features.recorder.changes import Operation
from zkdash.features.recorder.pages import ChangeList, ChangesQuery, read_changes
from zkdash.features.recorder.service import RecorderService
from zkdash.web.core.team_view import current_team_view
from zkdash.web.core.time_range import CUSTOM_RANGE, OptionalRange
from zkdash.znodes.reader import ClusterReader

MAX_LINES = 100
OPERATION_WORDS = {
    Operation.CREATE: "was created",
    Operation.SET: "was changed",
    Operation.DELETE: "was deleted",
    Operation.ACL: "had its ACL changed",
    Operation.CHILDREN: "gained many children",
}


@dataclass(frozen=True, slots=True)
class Happening:
    """What happened in a cluster at a time (UTC ms). The sentence begins with `subject`, a znode."""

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
    is_off: bool = False
    """Whether none of the clusters is recorded."""


async def read_znode_changes(
    recorder: RecorderService | None, clusters: Sequence[ClusterReader], since: int, until: int | None
) -> Happenings:
    """Return the recorded changes of a period that the visitor may see, and the gaps. Raises StoreUnavailable."""
    recorded_clusters = [cluster for cluster in clusters if any(map(cluster.may_list, cluster.config.record))]
    if current_team_view() is not None and not recorded_clusters:
        return Happenings(caveat="No znode changes are recorded for this view.")
    if recorder is None or not recorded_clusters:
        return Happenings(is_off=True)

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
