"""The report of an outage as lines and as Markdown."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from tests.support.builders.outages import outage, told
from tests.support.builders.stories import BACK, LOST, SUSPENDED, T0, change, evidence, moved
from tests.support.fakes.ensembles import serving
from tests.support.website.site import running_site
from zkdash.alerts.deliveries import DeliveryKind
from zkdash.common.events import Cause, EventKind, State
from zkdash.ensemble.server_states import ServerState
from zkdash.features.timeline.story_report import list_story_lines, read_own_evidence, read_report
from zkdash.status.evidence import Evidence
from zkdash.status.story import FaultLocation
from zkdash.store import Store
from zkdash.store.deliveries import was_any_alert_delivered
from zkdash.store.schema import deliveries
from zkdash.timeline.events import Event, LaneSegment


def killed() -> Evidence:
    return evidence(
        change(-1, "zk2", ServerState.LEADER, ServerState.DOWN),
        change(2, "zk3", ServerState.FOLLOWER, ServerState.LEADER, epoch=5),
    )


def test_story_lists_session_and_servers_in_order_of_time() -> None:
    found = [(line.at - T0, line.who, line.is_bad) for line in list_story_lines(killed())]
    assert found == [
        (-1_000, "zk2", True),
        (0, "session", True),
        (2_000, "zk3", False),
        (10_000, "session", True),
        (20_000, "session", False),
    ]


def test_events_are_described_in_words() -> None:
    rule = replace(SUSPENDED, kind=EventKind.RULE, rule="no-leader", cause=Cause.FIRING, reason="2 of 3 are down.")
    resolved = replace(rule, cause=Cause.RESOLVED, reason="zk1 leads again.")
    described = [line.what for line in list_story_lines(replace(evidence(), rule_events=(rule, resolved)))]
    assert described == [
        "Session SUSPENDED: disconnected",
        "2 of 3 are down",
        "zk1 leads again",
        "Session LOST: zkdash couldn't reconnect within the session timeout",
        "Session CONNECTED to zk1: connected (new session)",
    ]


def test_frozen_leader_that_answers_again_was_not_elected() -> None:
    seen = evidence(
        change(1, "zk2", ServerState.LEADER, ServerState.SILENT),
        change(5, "zk3", ServerState.FOLLOWER, ServerState.LEADER, epoch=5),
        change(9, "zk2", ServerState.SILENT, ServerState.LEADER),
    )
    described = [line.what for line in list_story_lines(seen) if line.who != "session"]
    assert described == [
        "leader → silent",
        "follower → leader; elected leader (epoch 5)",
        "silent → leader; another server is the leader now",
    ]


def test_story_omits_earlier_states() -> None:
    assert {line.who for line in list_story_lines(evidence())} == {"session"}


def test_the_sequence_begins_shortly_before_the_outage() -> None:
    earlier = [
        change(-40, "zk2", ServerState.LEADER, ServerState.DOWN),
        change(-30, "zk2", ServerState.DOWN, ServerState.LEADER),
    ]
    seen = replace(killed(), notices=(replace(SUSPENDED, at=T0 - 35_000, kind=EventKind.NOTICE),))
    seen = replace(seen, changes=(*seen.changes[:3], *earlier, *seen.changes[3:]))
    assert min(line.at for line in list_story_lines(seen)) == T0 - 1_000


def test_the_sequence_ends_with_the_outage() -> None:
    later = change(300, "zk1", ServerState.FOLLOWER, ServerState.DOWN)
    assert max(line.at for line in list_story_lines(evidence(later, now=T0 + 600_000))) == T0 + 20_000


def sources(paths: tuple[str, ...] = (), later: Sequence[Event] = (LOST, BACK), watched: Sequence[str] = ()) -> Any:
    """Return an event log in which `later` follows the suspension, with other clusters that it can be compared with."""

    async def find(
        *, clusters: list[str], after: int | None = None, before: int | None = None, **_: Any
    ) -> list[Event]:
        if clusters != ["prod"]:
            return []
        return [*later] if after is not None else [SUSPENDED] if before else []

    async def lanes(clusters: list[str], since: int, until: int) -> dict[str, tuple[LaneSegment, ...]]:
        states = {"long gone": [State.LOST], "just back": [State.LOST, State.CONNECTED], "not watched": [None]}
        return {
            name: tuple(LaneSegment(state, since, until) for state in states.get(name, [State.CONNECTED]))
            for name in clusters
        }

    async def nothing(*_: object) -> Any:
        return []

    async def series(*_: object, **__: object) -> Any:
        return SimpleNamespace(series={})

    return SimpleNamespace(
        store=SimpleNamespace(read=nothing),
        events=SimpleNamespace(find=find, lanes=lanes, find_notices_about=nothing),
        server_states=SimpleNamespace(between=nothing),
        ensemble=SimpleNamespace(latest=lambda _: None),
        history=SimpleNamespace(series=series),
        blind_periods=SimpleNamespace(covers=AsyncMock(return_value=None)),
        clusters=SimpleNamespace(
            names=lambda: watched, get=lambda _: None, on_same_ensemble=lambda name: paths if name in paths else (name,)
        ),
    )


@pytest.mark.parametrize("paths", [(), ("prod", "same servers"), ("fine", "same servers")])
async def test_cluster_is_compared_with_connected_clusters_of_other_ensembles(paths: tuple[str, ...]) -> None:
    watched = ["prod", "long gone", "just back", "fine", "not watched", *paths[1:]]
    report = await read_report(sources(paths, watched=watched), SUSPENDED, watched, T0 + 60_000)
    assert report is not None
    others = {"just back": "just back", "fine": "fine"} | ({"same servers": "fine"} if "fine" in paths else {})
    assert (report.evidence.already_disconnected, report.evidence.other_clusters) == (("long gone",), others)


@pytest.mark.parametrize(
    ("visible", "affected", "location"),
    [
        (["prod", "shop"], ["shop"], FaultLocation.UNREACHABLE),
        (["prod"], [], FaultLocation.UNREACHABLE),
        (["prod", "shop"], ["shop", "hidden1", "hidden2"], FaultLocation.ZKDASH),
    ],
)
async def test_fault_is_located_among_all_clusters_without_naming_hidden_ones(
    visible: list[str], affected: list[str], location: FaultLocation
) -> None:
    log = sources(watched=["prod", "shop", "hidden1", "hidden2", "long gone"])
    silent = evidence(
        change(1, "zk1", ServerState.STANDALONE, ServerState.SILENT), first={"zk1": ServerState.STANDALONE}
    )
    log.server_states.between = AsyncMock(return_value=silent.changes)
    find_own_events = log.events.find

    async def find(*, clusters: list[str], **filters: Any) -> list[Event]:
        suspensions = [replace(SUSPENDED, cluster=name) for name in affected if name in clusters]
        return suspensions or await find_own_events(clusters=clusters, **filters)

    log.events.find = find
    report = await read_report(log, SUSPENDED, visible, T0 + 60_000)
    assert report is not None
    assert report.story.whose is location
    assert report.story.why == ("zkdash also compared it with clusters that you don't have access to.",)
    assert "hidden1" not in repr(report)
    assert "long gone" not in repr(report)

    # An alert that got through during the outage speaks against zkdash's own network.
    log.store.read = AsyncMock(return_value=True)
    report = await read_report(log, SUSPENDED, visible, T0 + 60_000)
    assert report is not None
    assert report.story.whose is FaultLocation.UNREACHABLE


@pytest.mark.parametrize(
    ("tries", "sent_at", "counts"), [(1, 15, True), (3, 15, False), (1, 21, False), (1, None, False)]
)
async def test_only_first_attempts_during_an_outage_count(
    store: Store, tries: int, sent_at: int | None, counts: bool
) -> None:
    delivery = replace(told(DeliveryKind.FIRING, outage("orders")), incident_id=None, event_id=None)
    row = replace(delivery, created_at=12, tries=tries, sent_at=sent_at).row
    await store.write(lambda connection: connection.execute(deliveries.insert().values(row)))
    assert await store.read(was_any_alert_delivered, 10, 20) is counts


async def test_outage_goes_on_while_zkdash_is_restarted() -> None:
    stopped = moved(8, Cause.STOPPED, State.SUSPENDED, State.LOST)
    started = replace(moved(12, Cause.STARTING, State.LOST, State.LOST), from_state=None)
    for later in ([LOST, started, BACK], [stopped, started, BACK]):
        report = await read_report(sources(later=later), SUSPENDED, [], T0 + 60_000)
        assert report is not None
        assert (report.evidence.start, report.evidence.end) == (T0, T0 + 20_000)


@pytest.mark.parametrize(("last_s", "with_uptime"), [(40, {"zk1"}), (0, set())])
async def test_uptime_must_be_known_before_and_after(tmp_path: Path, last_s: int, with_uptime: set[str]) -> None:
    samples = [
        replace(sample, cluster="prod", at=T0 + at_s * 1000)
        for at_s in range(-30, last_s, 10)
        for sample in (serving("zk1", cnt_fsynctime=5.0), replace(serving("zk2"), metrics={}))
    ]
    async with running_site(tmp_path, "prod") as site:
        stored = sources()
        stored.server_states.between = AsyncMock(return_value=evidence().changes)
        stored.history = site.platform.history
        await stored.history._save([("prod", sample) for sample in samples])
        seen = await read_own_evidence(stored, SUSPENDED, T0 + 60_000)

    assert seen is not None
    assert seen.servers_with_uptime == with_uptime
