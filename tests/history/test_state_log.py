"""The log of servers' states, and servers that have disappeared from the list."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from tests.support.fakes.bus import Bus
from tests.support.services.store_work import count_work
from tests.support.services.stores import sqlite_store
from tests.support.until import until
from zkdash.common import clock
from zkdash.common.events import Cause, EventKind, Observation, State
from zkdash.config.clusters import ClusterConfig
from zkdash.ensemble.connection_advice import find_connection_step
from zkdash.ensemble.samples import Sample, Server, ServerRole
from zkdash.ensemble.server_states import ServerState, ServerStateChange, ServerStatus, advance_server_status
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.history.state_log import ServerStateLog
from zkdash.store import Store
from zkdash.timeline.service import EventService
from zkdash.zookeeper.admin import Command, CommandFailure, FailureReason

T0 = 1_750_000_000_000


def sample(role: ServerRole = ServerRole.FOLLOWER, at: int = T0, **more: Any) -> Sample:
    return Sample("prod", "zk1:2181", at, True, role=role, **more)


def refused(trouble: FailureReason, reason: str, at: int = T0) -> Sample:
    return Sample(
        "prod",
        "zk1:2181",
        at,
        False,
        refusal=CommandFailure("zk1:2181", Command.SRVR, trouble, reason, is_port_closed="refused" in reason),
    )


def changes(*samples: Sample) -> list[ServerStateChange]:
    changes, known = [], None
    for one in samples:
        known, change = advance_server_status(known, one)
        if change is not None:
            changes.append(change)
    return changes


@pytest.mark.parametrize(
    ("said", "state"),
    [
        (sample(ServerRole.LEADER), ServerState.LEADER),
        (sample(ServerRole.LOOKING), ServerState.NOT_SERVING),
        (sample(ServerRole.READ_ONLY), ServerState.READ_ONLY),
        (sample(ServerRole.UNKNOWN), ServerState.ODD),
        (refused(FailureReason.NOT_SERVING, "it's not serving requests"), ServerState.NOT_SERVING),
        (refused(FailureReason.UNREACHABLE, "connection refused"), ServerState.DOWN),
        (refused(FailureReason.UNREACHABLE, "no route to host"), ServerState.SILENT),
        (refused(FailureReason.SILENT, "no complete answer within 2 s"), ServerState.SILENT),
        (refused(FailureReason.HUNG_UP, "it's closing connections without responding"), ServerState.CLOSING),
        (refused(FailureReason.NOT_ALLOWED, "not allowed"), ServerState.ODD),
        (refused(FailureReason.NONSENSE, "what it answered is no answer"), ServerState.ODD),
    ],
)
def test_state_follows_from_a_sample(said: Sample, state: ServerState) -> None:
    assert [change.now for change in changes(said)] == [state]


def test_unchanged_state_is_not_logged() -> None:
    same = [sample(at=T0 + second * 1000, uptime_ms=second * 1000 + 300, zxid=1 << 32) for second in range(5)]
    assert len(changes(*same)) == 1


def test_restart_is_detected_by_uptime_although_cheap_samples_have_none() -> None:
    first = sample(uptime_ms=100_000, version="3.8.4", metrics={"looking_count": 4})
    cheap = sample(at=T0 + 2_000)
    anew = sample(at=T0 + 15_000, uptime_ms=3_000, version="3.9.3", metrics={"looking_count": 1})
    found = changes(first, cheap, anew)
    assert [(one.was, one.restarted, one.version) for one in found] == [
        (None, False, "3.8.4"),
        (ServerState.FOLLOWER, True, "3.9.3"),
    ]


def test_election_resets_the_uptime_without_a_restart() -> None:
    first = sample(uptime_ms=100_000, metrics={"looking_count": 4, "commit_count": 7})
    elected = sample(ServerRole.LEADER, T0 + 15_000, uptime_ms=3_000, metrics={"looking_count": 5, "commit_count": 7})
    assert [(one.now, one.restarted) for one in changes(first, elected)] == [
        (ServerState.FOLLOWER, False),
        (ServerState.LEADER, False),
    ]


def test_new_epoch_is_logged_for_every_server() -> None:
    found = changes(sample(zxid=1 << 32), sample(zxid=(1 << 32) + 9), sample(zxid=2 << 32))
    assert [one.epoch for one in found] == [1, 2]


def test_values_missing_in_a_sample_keep_their_last_state() -> None:
    before = ServerStatus(ServerState.FOLLOWER, sample(uptime_ms=9), 7, "3.8.4")
    known, _ = advance_server_status(before, sample())
    assert replace(known, probed_at=None, activity=None) == before


async def test_log_returns_changes_with_their_previous_state(store: Store) -> None:
    bus = Bus("Ensemble.sampled!")
    bus.ensemble = SimpleNamespace(latest=EnsembleStatus)
    log = ServerStateLog(bus, store, bus.late("clusters"), bus.late("ensemble"), now=lambda: T0)
    await log.start()
    for state in (
        sample(at=T0 - 60_000),
        refused(FailureReason.UNREACHABLE, "connection refused\0" + "x" * 999, T0),
        sample(ServerRole.LEADER, T0 + 5_000, zxid=3 << 32),
    ):
        bus.PubSub.publish("Ensemble.sampled!", ["prod"], [state])

    await log.stop()
    found = await log.between("prod", T0 - 1_000, T0 + 10_000)
    assert [(one.at - T0, one.was, one.now, one.epoch) for one in found] == [
        (-60_000, None, ServerState.FOLLOWER, None),
        (0, ServerState.FOLLOWER, ServerState.DOWN, None),
        (5_000, ServerState.DOWN, ServerState.LEADER, 3),
    ]
    assert await log.between("other", 0, T0 * 2) == []


async def test_first_probes_of_many_clusters_are_compared_in_one_statement(tmp_path) -> None:
    store = Store(url := sqlite_store(tmp_path))
    await store.open()
    bus = Bus("Ensemble.sampled!")
    bus.ensemble = SimpleNamespace(latest=lambda _: SimpleNamespace(servers=[Server("zk1:2181", "zk1", 2181)]))
    log = ServerStateLog(bus, store, bus.late("clusters"), bus.late("ensemble"), now=lambda: T0)
    await log.start()

    with count_work(url, includes_background=True) as work:
        for number in range(100):
            bus.PubSub.publish("Ensemble.sampled!", [f"c{number}"], [sample()])
        await log.stop()

    await store.close()
    assert len(work.statements) == 1


async def test_each_path_of_an_ensemble_has_all_changes(store: Store) -> None:
    bus = Bus()
    bus.ensemble = SimpleNamespace(latest=EnsembleStatus)
    log = ServerStateLog(bus, store, bus.late("clusters"), bus.late("ensemble"), now=lambda: T0)
    await log.start()
    for at, role in ((T0, ServerRole.FOLLOWER), (T0 + 1, ServerRole.FOLLOWER), (T0 + 2, ServerRole.LEADER)):
        bus.PubSub.publish("Ensemble.sampled!", ["prod", "kafka"], [sample(role, at)])
    await log.stop()
    for cluster in ("prod", "kafka"):
        found = await log.between(cluster, T0 - 1, T0 + 2)
        assert [(one.at - T0, one.now) for one in found] == [(0, ServerState.FOLLOWER), (2, ServerState.LEADER)]


async def test_late_result_of_a_full_probe_does_not_end_a_failure(store: Store) -> None:
    """A full probe of a server that freezes returns the answer from before, once it has given up."""
    bus = Bus("Ensemble.sampled!")
    bus.ensemble = SimpleNamespace(latest=EnsembleStatus)
    log = ServerStateLog(bus, store, bus.late("clusters"), bus.late("ensemble"), now=lambda: T0)
    await log.start()
    silent = refused(FailureReason.SILENT, "timed out", T0 + 5_000)
    for one in (sample(at=T0), silent, sample(at=T0 + 2_000, full=True), sample(at=T0 + 9_000)):
        bus.PubSub.publish("Ensemble.sampled!", ["prod"], [one])
    await log.stop()
    found = [(one.at - T0, one.now) for one in await log.between("prod", T0 - 1_000, T0 + 10_000)]
    assert found == [(0, ServerState.FOLLOWER), (5_000, ServerState.SILENT), (9_000, ServerState.FOLLOWER)]


async def test_log_contains_restarts_seen_by_an_earlier_process(store: Store) -> None:
    bus = Bus("Ensemble.sampled!")
    bus.ensemble = SimpleNamespace(latest=EnsembleStatus)
    log = ServerStateLog(bus, store, bus.late("clusters"), bus.late("ensemble"), now=lambda: T0)
    await log.start()
    for at, uptime_ms, looked in ((T0, 90_000, 2), (T0 + 20_000, 5_000, 1), (T0 + 30_000, 15_000, 1)):
        one = sample(at=at, uptime_ms=uptime_ms, metrics={"looking_count": looked})
        bus.PubSub.publish("Ensemble.sampled!", ["prod"], [one])
    await log.stop()
    changes = (await log.changes_since(T0))["prod"]
    assert [(change.server, change.at) for change in changes if change.restarted] == [("zk1:2181", T0 + 20_000)]
    assert await log.changes_since(T0 + 20_001) == {}


@pytest.mark.parametrize(("servers", "known"), [(("zk1", "zk2"), True), (("other",), False)])
async def test_an_address_that_worked_before_a_restart_of_zkdash_is_not_questioned(
    store: Store, servers: tuple[str, ...], known: bool
) -> None:
    bus = Bus("Cluster.reason!")
    _log = ServerStateLog(bus, store, bus.late("clusters"), bus.late("ensemble"))  # the bus holds it only weakly
    events = EventService(bus, store)
    await events.start()
    up = Observation("prod", T0, EventKind.STATE, Cause.CONNECTED, State.LOST, State.CONNECTED, 1, "zk2:2181")
    events.record(up)
    await events.stop()
    container = SimpleNamespace(
        name="prod",
        config=ClusterConfig("prod", tuple((host, 2181) for host in servers)),
        observation=Observation("prod", T0 + 1, EventKind.NOTICE, Cause.NEVER_CONNECTED),
        status=SimpleNamespace(cause=Cause.NEVER_CONNECTED, diagnosis=None),
        has_worked=False,
    )
    bus.clusters.get = lambda _: container
    bus.PubSub.publish("ZooKeeperContainer.notice!", container)
    await until(lambda: bus.heard["Cluster.reason!"])
    assert container.has_worked is known
    assert (find_connection_step(container, None) is None) is known


async def test_a_clock_that_is_set_forward_is_no_restart(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    bus = Bus("Ensemble.sampled!")
    bus.ensemble = SimpleNamespace(latest=EnsembleStatus)
    log = ServerStateLog(bus, store, bus.late("clusters"), bus.late("ensemble"), now=lambda: T0)
    await log.start()
    real_ms = clock.now_ms
    for seconds, set_s in ((0, 0), (15, 7200), (30, 7200), (45, -3600)):
        monkeypatch.setattr(clock, "now_ms", lambda by_ms=set_s * 1000: real_ms() + by_ms)
        alone = sample(ServerRole.STANDALONE, T0 + (seconds + set_s) * 1000, uptime_ms=(100 + seconds) * 1000)
        bus.PubSub.publish("Ensemble.sampled!", ["prod"], [alone])
    await log.stop()
    assert len(await log.between("prod", 0, 2 * T0)) == 1


async def test_log_records_when_probing_of_a_server_ends(store: Store) -> None:
    bus = Bus()
    log = ServerStateLog(bus, store, bus.late("clusters"), bus.late("ensemble"), now=lambda: T0)

    def probe(at: int, *names: str) -> None:
        servers = tuple(Server(name, name, 2181) for name in names)
        bus.ensemble = SimpleNamespace(latest=lambda cluster: EnsembleStatus(cluster, servers))
        bus.PubSub.publish("Ensemble.sampled!", ["prod"], [replace(sample(at=at), server=name) for name in names])

    await log.start()
    probe(T0, "zk1", "zk2")
    probe(T0 + 1_000, "zk1")
    probe(T0 + 2_000, "zk1", "zk2")
    await log.stop()
    probe(T0 + 3_000, "zk3")  # while no replica records
    await log.start()
    probe(T0 + 4_000, "zk3")
    await log.stop()

    found = await log.between("prod", T0 - 1, T0 + 10_000)
    assert [(one.at - T0, one.server, one.now) for one in found if one.server != "zk3"] == [
        (0, "zk1", ServerState.FOLLOWER),
        (0, "zk2", ServerState.FOLLOWER),
        (1_000, "zk2", ServerState.NOT_PROBED),
        (2_000, "zk2", ServerState.FOLLOWER),
        (4_000, "zk1", ServerState.NOT_PROBED),
        (4_000, "zk2", ServerState.NOT_PROBED),
    ]


async def test_log_continues_a_state_when_a_reload_replaces_the_cluster(store: Store) -> None:
    now = T0
    bus = Bus()
    bus.ensemble = SimpleNamespace(latest=EnsembleStatus)
    log = ServerStateLog(bus, store, bus.late("clusters"), bus.late("ensemble"), now=lambda: now)

    def reload(container: object) -> None:
        bus.clusters = SimpleNamespace(
            names=lambda: ["prod"], get=lambda name: container, on_same_ensemble=lambda name: [name]
        )
        bus.PubSub.publish("Clusters.changed!")

    await log.start()
    first, second = object(), object()
    for at, container in ((0, first), (2_000, first), (4_000, second), (6_000, second)):
        now = T0 + at
        reload(container)
        for probed_at in (now - 1, now + 1, now + 2):  # the first was still running
            bus.PubSub.publish("Ensemble.sampled!", ["prod"], [sample(at=probed_at)])
    await log.stop()
    found = await log.between("prod", T0 - 10_000, T0 + 10_000)
    assert {one.now for one in found} == {ServerState.FOLLOWER}
    assert [one.at - T0 for one in found] == [-1, 1, 3_999, 4_001]
