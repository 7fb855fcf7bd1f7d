"""Only one of several replicas records, and no other one can write."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack
from dataclasses import replace
from typing import Any

import pytest
from sqlalchemy import text, update

from tests.support.deadlines import patience_s
from tests.support.fakes.broken_store import away
from tests.support.services.past import to
from tests.support.services.stores import PostgreSQL
from tests.support.until import until
from tests.support.website.site import config_of
from zkdash.common.clock import now_ms
from zkdash.common.spans import HOUR_MS
from zkdash.config import Config
from zkdash.config.store import StoreConfig
from zkdash.config.web import WebConfig
from zkdash.replicas import event_clock, peers, service, succession
from zkdash.replicas.comparison import describe_unwatched_clusters, hash_shared_config
from zkdash.replicas.service import ReplicaService
from zkdash.store import Store
from zkdash.store.errors import StoreUnavailable
from zkdash.store.events import take_event_lock
from zkdash.store.replicas import Lease, LeaseLost
from zkdash.store.schema import leases

CONFIG = Config((), WebConfig(), StoreConfig(""))


class Dash:
    """A replica that lists its changes of role in `did`."""

    def __init__(self, url: str, name: str) -> None:
        self.did: list[str] = []
        self.offline_reason = self.recording_error = ""
        self.state = "CONNECTED"
        self.config = CONFIG
        self.store = Store(url)
        self.replicas = ReplicaService(self.store, name, self)

    async def start(self) -> None:
        await self.store.open()
        await self.replicas.start()

    async def stop(self) -> None:
        await self.replicas.hand_over()
        await self.replicas.stop()
        await self.store.close()

    async def write(self) -> None:
        async with self.store.begin_recording():
            pass

    async def become_active(self, alongside: bool) -> None:
        self.did.append("continue" if alongside else "begin")

    async def become_standby(self, in_time: bool) -> None:
        self.did.append("hand over" if in_time else "follow")

    def get_cluster_state(self, cluster: str) -> str:
        return self.state

    async def has_savable_memory(self) -> bool:
        return False

    async def forget_stored_observations(self) -> None:
        """Do nothing."""

    async def on_replicas_changed(self) -> None:
        """Do nothing."""


@pytest.fixture
async def make(postgresql: PostgreSQL, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Callable[[str], Dash]]:
    """A function that creates replicas on one database, which renew their lease quickly."""
    monkeypatch.setattr(service, "LEASE_RENEWAL_INTERVAL_S", 0.05)
    monkeypatch.setattr(succession, "LEASE_RENEWAL_INTERVAL_S", 0.05)
    monkeypatch.setattr(
        service, "MIN_PAUSE_S", patience_s()
    )  # they would change roles if a busy machine paused the test
    url, made = postgresql.new_database(), list[Dash]()

    def make(name: str) -> Dash:
        made.append(Dash(url, name))
        return made[-1]

    yield make
    for dash in made:
        await dash.stop()


@pytest.mark.gate
async def test_the_first_one_records_until_it_stops_and_the_next_one_continues(make: Callable[[str], Dash]) -> None:
    first, second = make("first"), make("second")
    await first.start()
    await second.start()
    assert (first.did, second.did) == (["follow", "begin"], ["follow"])
    await first.write()
    with pytest.raises(LeaseLost):
        await second.write()
    await until(lambda: [one.name for one in first.replicas.peers.running_replicas] == ["first", "second"])
    assert first.replicas.may_send()
    assert not second.replicas.may_send()
    await first.replicas.hand_over()
    await until(lambda: second.replicas.may_send() and len(second.did) > 1)
    assert (first.did[2:], second.did[1:]) == (["hand over"], ["continue"])
    await second.write()


@pytest.mark.gate
@pytest.mark.slow  # it waits until a lease expires
async def test_replica_that_lost_the_lease_can_neither_send_nor_write(
    make: Callable[[str], Dash], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(service, "LEASE_RENEWAL_INTERVAL_S", 0.5)
    first, second = make("first"), make("second")
    await first.start()
    await second.start()
    with away(first.store):
        await until(lambda: second.replicas.is_active)
        assert not first.replicas.may_send()
    with pytest.raises(LeaseLost):
        await first.write()
    await until(lambda: first.did[-1] == "follow")
    assert first.replicas.active_id == second.replicas.id


@pytest.mark.gate
async def test_offline_replica_gives_up_the_lease(make: Callable[[str], Dash]) -> None:
    first, second = make("first"), make("second")
    first.offline_reason = "all clusters are silent"
    await first.start()
    assert first.replicas.is_active  # there is no other replica
    await second.start()
    await until(lambda: second.replicas.is_active)
    assert first.did[-1] == "follow"
    second.offline_reason = "all clusters are silent"
    first.offline_reason = ""
    await until(lambda: first.replicas.is_active)


@pytest.mark.gate
async def test_replica_without_connections_gives_up_the_lease(make: Callable[[str], Dash]) -> None:
    first, second = make("first"), make("second")
    for dash in (first, second):
        dash.config = replace(CONFIG, clusters=(config_of("a"), config_of("b")))
        await dash.start()
    await until(lambda: len(first.replicas.peers.running_replicas) == 2)

    def away(of: Dash) -> set[str]:
        return next(
            (
                set(replica.state_by_disconnected_cluster)
                for replica in first.replicas.peers.running_replicas
                if replica.id == of.replicas.id
            ),
            set(),
        )

    for dash in (second, first):
        dash.state = "LOST"
        await until(lambda dash=dash: away(dash) == {"a", "b"})
    assert first.replicas.is_active  # no other replica reaches more clusters
    second.state = "CONNECTED"
    await until(lambda: second.replicas.is_active)
    assert first.did[-1] == "follow"
    await until(
        lambda: any("another one reaches them" in one.offline_reason for one in second.replicas.peers.offline_replicas)
    )


@pytest.mark.gate
async def test_stopping_replica_always_hands_over(
    make: Callable[[str], Dash],
) -> None:
    first, second = make("first"), make("second")
    second.offline_reason = "zkdash was stopped"
    await first.start()
    await second.start()
    await until(
        lambda: [one.offline_reason for one in first.replicas.peers.running_replicas] == ["", "zkdash was stopped"]
    )
    await first.replicas.hand_over()
    assert first.did[-1] == "hand over"
    await until(lambda: second.replicas.is_active)


@pytest.mark.gate
async def test_holder_takes_the_lease_again_when_the_database_has_an_older_one(make: Callable[[str], Dash]) -> None:
    first, second = make("first"), make("second")
    await first.start()
    await second.start()
    async with second.store.begin() as connection:
        await connection.execute(update(leases).values(renewed_at=leases.c.renewed_at - 5_000))
    await until(lambda: len(first.did) == 4)  # it follows, and begins or continues
    await until(first.replicas.may_send)
    await first.write()
    assert second.did == ["follow"]


@pytest.mark.gate
async def test_lease_is_renewed_while_all_other_connections_are_in_use(make: Callable[[str], Dash]) -> None:
    first = make("first")
    await first.start()
    async with AsyncExitStack() as connections:
        for _ in range(3):
            await connections.enter_async_context(first.store.begin())
        renewed_at = first.replicas._held_lease.renewed_at
        await until(lambda: first.replicas._held_lease.renewed_at > renewed_at)


@pytest.mark.gate
async def test_replica_that_stood_still_lets_another_one_record(
    make: Callable[[str], Dash], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(service, "MIN_PAUSE_S", 0.6)
    first, second = make("first"), make("second")
    await first.start()
    await second.start()
    await until(lambda: len(first.replicas.peers.running_replicas) == 2)
    time.sleep(1.0)  # noqa: ASYNC251  # it blocks the event loop, like a pause of the process
    await until(lambda: "hand over" not in first.did and "follow" in first.did[1:])
    await until(lambda: "begin" in (first.did[-1], second.did[-1]))  # both stood still, so nobody was watching


@pytest.mark.gate
async def test_replica_that_is_paused_while_it_takes_the_lease_begins_a_new_run(
    make: Callable[[str], Dash], monkeypatch: pytest.MonkeyPatch
) -> None:
    first, second = make("first"), make("second")
    await first.start()
    await second.start()
    await until(lambda: len(first.replicas.peers.running_replicas) == 2)
    take = service.rows.take_lease

    async def take_with_pause(*arguments: Any) -> Lease | None:
        second.replicas._unpaused_since_ms = 0  # as when it notices a pause
        return await take(*arguments)

    monkeypatch.setattr(service.rows, "take_lease", take_with_pause)
    await first.replicas.hand_over()
    await until(lambda: len(second.did) > 1)
    assert second.did == ["follow", "begin"]


@pytest.mark.gate
async def test_trouble_of_the_recording_replica_is_known_to_the_others(make: Callable[[str], Dash]) -> None:
    first, second = make("first"), make("second")
    await first.start()
    await second.start()
    first.recording_error = "the disk is full"
    await until(lambda: second.replicas.active_replica_error == "first: the disk is full")
    assert first.replicas.active_replica_error == ""  # its own pages say so anyway


@pytest.mark.gate
async def test_replica_keeps_a_lease_that_it_has_taken_without_an_answer(
    make: Callable[[str], Dash], monkeypatch: pytest.MonkeyPatch
) -> None:
    first, second = make("first"), make("second")
    await first.start()
    await second.start()
    await until(lambda: len(first.replicas.peers.running_replicas) == 2)  # it hands over only to one that it knows
    take, lost = service.rows.take_lease, list[Lease | None]()

    async def lose_answer(*arguments: Any) -> Lease | None:
        lease = await take(*arguments)
        if not lost:
            lost.append(lease)
            raise StoreUnavailable("the connection was lost")
        return lease

    monkeypatch.setattr(service.rows, "take_lease", lose_answer)
    monkeypatch.setattr(service, "LEASE_S", 3600.0)  # so that it can't wait until its own lease has expired
    await first.replicas.hand_over()
    await until(lambda: second.replicas.is_active)
    assert lost[0] is not None


@pytest.mark.gate
async def test_replica_that_waited_for_its_turn_sees_who_has_taken_the_lease_meanwhile(
    make: Callable[[str], Dash],
) -> None:
    first = make("first")
    await first.start()
    for task in first.replicas._background_tasks:
        task.cancel()
    async with first.store.begin() as earlier:
        await take_event_lock(earlier)
        waiting = asyncio.create_task(first.write())
        locks = text("SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted")
        while not await earlier.scalar(locks):  # noqa: ASYNC110 - PostgreSQL sends no event
            await asyncio.sleep(0.01)
        await earlier.execute(update(leases).values(holder="another", term=leases.c.term + 1))
    with pytest.raises(LeaseLost):
        await waiting


@pytest.mark.gate
async def test_replica_that_watches_more_clusters_records(
    make: Callable[[str], Dash], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(succession, "MIN_DISAGREEMENT_S", 0.1)
    first, second = make("first"), make("second")
    second.config = replace(CONFIG, clusters=(config_of("a"),))
    await first.start()
    await second.start()
    await until(lambda: second.replicas.is_active)
    assert not first.replicas.is_active
    first.config = replace(CONFIG, clusters=(config_of("a"), config_of("b")))
    await until(lambda: first.replicas.is_active)


@pytest.mark.gate
async def test_another_configuration_is_remembered_for_a_while_after_its_replica_has_gone(
    make: Callable[[str], Dash], monkeypatch: pytest.MonkeyPatch
) -> None:
    first, second = make("first"), make("second")
    first.config = replace(CONFIG, clusters=(config_of("a"),))
    await first.start()
    await second.start()
    await until(lambda: second.replicas.peers.what_differs == "configurations")
    await first.replicas.hand_over()
    await first.replicas.stop()
    await until(lambda: second.replicas.may_send() and not second.replicas.peers.what_differs)
    assert second.replicas.peers.config_differed_recently
    monkeypatch.setattr(peers, "RESTART_GRACE_S", 0.0)
    assert not second.replicas.peers.config_differed_recently


@pytest.mark.gate
async def test_clusters_that_the_recording_replica_does_not_watch_are_named(make: Callable[[str], Dash]) -> None:
    first, second = make("first"), make("second")
    for dash, name in ((first, "a"), (second, "b")):
        dash.config = replace(CONFIG, clusters=(config_of(name),), store=StoreConfig(dash.store._configured_url))
        await dash.start()
    await until(lambda: first.replicas.unrecorded_clusters == second.replicas.unrecorded_clusters == ["b"])
    assert (
        await describe_unwatched_clusters(first.config)
        == "first records events and sends alerts about all of these clusters"
    )
    assert (
        await describe_unwatched_clusters(second.config)
        == "Until first has this configuration, nobody is notified about b"
    )
    other_routes = replace(first.config, alerts=(to(),))
    assert (await describe_unwatched_clusters(other_routes)).endswith(
        "with another configuration: only its own routes are notified"
    )
    second.state = "LOST"
    await until(
        lambda: any("b" in replica.state_by_disconnected_cluster for replica in first.replicas.peers.running_replicas)
    )
    assert first.replicas.unrecorded_clusters == ["b"]


@pytest.mark.gate
async def test_the_log_keeps_its_time_when_a_replica_with_another_clock_takes_over(
    make: Callable[[str], Dash], monkeypatch: pytest.MonkeyPatch
) -> None:
    first, second = make("first"), make("second")
    began = now_ms()
    await first.start()
    first.replicas._background_tasks[0].cancel()  # it shares the clock of this process
    monkeypatch.setattr(service, "now_ms", lambda: now_ms() + HOUR_MS)
    monkeypatch.setattr(event_clock, "now_ms", lambda: now_ms() + HOUR_MS)
    await second.start()
    assert (
        abs(second.replicas.event_clock.read_ms() - now_ms()) <= now_ms() - began
    )  # clocks are compared during the starts
    assert abs(second.replicas.event_clock.offset_ms + HOUR_MS) <= now_ms() - began


def test_configuration_fingerprint_excludes_options_of_single_replicas() -> None:
    other = Config((), WebConfig(public_url="https://zkdash.example"), StoreConfig("sqlite:///x"))
    assert hash_shared_config(other) == hash_shared_config(CONFIG)
    assert hash_shared_config(Config((), WebConfig(), StoreConfig(""), silences=("x",))) != hash_shared_config(CONFIG)  # type: ignore[arg-type]  # anything else
