"""The elections and the changes of znodes in many clusters, as lines of the timeline."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from zkdash.common.clock import iso
from zkdash.common.words import count
from zkdash.ensemble.server_states import ServerState, ServerStateChange, resumed_leaders
from zkdash.features.recorder.changes import Operation
from zkdash.features.recorder.pages import ChangeList, ChangesQuery, read_changes
from zkdash.features.recorder.service import RecorderService
from zkdash.features.timeline import queries
from zkdash.store.rows import of_row
from zkdash.web.core.urls import url_for_server
from zkdash.web.core.visibility import Visible
from zkdash.znodes.reader import ClusterReader

MOST = 100
MOST_LEADERS = 5_000
OPERATION_WORDS = {
    Operation.CREATE: "was created",
    Operation.SET: "was changed",
    Operation.DELETE: "was deleted",
    Operation.ACL: "got a new ACL",
    Operation.CHILDREN: "got many children",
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
    """The newest lines, and whether there are `more`. `unseen` says where zkdash can't see any."""

    lines: Sequence[Happening] = ()
    more: bool = False
    unseen: str = ""


async def read_elections(visible: Visible, clusters: Sequence[ClusterReader], since: int, until: int) -> Happenings:
    """Return the elections of a period. Raises StoreUnavailable."""
    names = [cluster.name for cluster in clusters]
    rows = await visible.whole.store.read(queries.leaders, names, since, until, MOST_LEADERS)
    by_cluster: dict[str, list[ServerStateChange]] = {}
    for row in rows:
        by_cluster.setdefault(row["cluster"], []).append(of_row(ServerStateChange, row))
    lines: list[Happening] = []
    for leaders in by_cluster.values():
        lines += [line for line in elections_in(leaders) if line.at >= since]

    unprobed = sum(not cluster.config.probe for cluster in clusters)
    unseen = f"Elections aren't visible in {count(unprobed, 'cluster')} without probes." if unprobed else ""
    return _newest(lines, unseen, is_cut=len(rows) >= MOST_LEADERS)


def elections_in(leaders: Sequence[ServerStateChange]) -> Iterator[Happening]:
    """Yield the elections among a cluster's changes to a leader, which are sorted by time."""
    resumed = resumed_leaders(leaders)
    previous = None
    for change in leaders:
        if change in resumed:
            continue
        if _is_elected(change, previous):
            href = url_for_server(change.cluster, change.server)
            yield Happening(change.at, change.cluster, change.server, _election_words(change, previous), href)
        previous = change


def _is_elected(change: ServerStateChange, previous: ServerStateChange | None) -> bool:
    if previous is not None and previous.epoch and change.epoch:
        return change.epoch != previous.epoch
    if previous is not None and previous.server != change.server:
        return True
    return change.was not in (None, ServerState.LEADER, ServerState.SILENT, ServerState.NOT_REACHABLE)


def _election_words(change: ServerStateChange, previous: ServerStateChange | None) -> str:
    words = "had been elected when zkdash looked again" if change.was is None else "was elected"
    epoch = f" (epoch {change.epoch})" if change.epoch else ""
    if previous is None:
        return f"{words}{epoch}."
    return f"{words}{epoch}. {'It' if previous.server == change.server else previous.server} led before."


async def read_znode_changes(
    recorder: RecorderService | None, clusters: Sequence[ClusterReader], since: int, until: int | None
) -> Happenings:
    """Return the recorded changes of a period that the visitor may see, and the gaps. Raises StoreUnavailable."""
    recorded = [cluster for cluster in clusters if any(map(cluster.may_list, cluster.config.record))]
    if recorder is None or not recorded:
        return Happenings(unseen="No changes are recorded here. To record them, set the option record of a cluster.")
    lines: list[Happening] = []
    is_cut = False
    for cluster in recorded:
        changes = await read_changes(recorder, cluster, ChangesQuery(cluster.name, start=since, end=until), MOST)
        lines += _lines_of_changes(cluster.name, changes, since)
        is_cut = is_cut or changes.more
    unseen = f"Changes are recorded in {len(recorded)} of {len(clusters)} clusters." if recorded != clusters else ""
    return _newest(lines, unseen, is_cut=is_cut)


def _lines_of_changes(cluster: str, changes: ChangeList, since: int) -> Iterator[Happening]:
    for shown in changes.changes:
        change = shown.change
        by = f" by {change.client}" if change.client else ""
        href = ChangesQuery(cluster, change.path, only=True).url()
        yield Happening(change.at, cluster, change.path, f"{OPERATION_WORDS[change.operation]}{by}.", href)
    for gap in changes.gaps:
        what = "isn't being recorded." if gap.until is None else f"wasn't recorded until {iso(gap.until)}."
        at = gap.since or gap.until or since
        yield Happening(at, cluster, gap.path, what, ChangesQuery(cluster, gap.path).url())


def _newest(lines: Sequence[Happening], unseen: str, *, is_cut: bool) -> Happenings:
    newest = sorted(lines, key=lambda line: line.at, reverse=True)
    return Happenings(newest[:MOST], is_cut or len(newest) > MOST, unseen)
