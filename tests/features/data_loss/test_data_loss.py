"""Servers that go back to an earlier transaction have lost data, and somebody has to see that."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import pytest

from tests.support.builders.samples import sample
from tests.support.builders.verdicts import view_of
from tests.support.fakes.bus import Bus
from tests.support.services.stores import ONE_ENGINE
from zkdash.config.rules import default_rule_settings
from zkdash.ensemble.samples import ServerRole
from zkdash.ensemble.topics import SERVERS_SAMPLED
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.features.data_loss.positions import (
    DataLoss,
    Position,
    Positions,
    advance_positions,
    find_loss,
    suspect_replaced_tree,
)
from zkdash.features.data_loss.queries import read_last_positions
from zkdash.features.data_loss.rules import DATA_LOST, LossStatus
from zkdash.features.data_loss.service import DataLossService
from zkdash.history.rows import sample_to_row
from zkdash.store import Store, server_history
from zkdash.zookeeper.tree_origin import TreeOrigin

THREE = "leader, follower, follower"


def at_zxids(states: str, *zxids: int | None, version: str = "3.9.3") -> EnsembleStatus:
    status = view_of(states)
    samples = {
        name: replace(one, zxid=zxid, version=version)
        for (name, one), zxid in zip(status.samples.items(), zxids, strict=True)
    }
    return replace(status, samples=samples)


def first_loss(*statuses: EnsembleStatus) -> DataLoss | None:
    reached: Positions = {}
    for status in statuses:
        if loss := find_loss(reached, status):
            return loss
        reached = advance_positions(reached, status)
    return None


BEFORE = at_zxids(THREE, 0x2000001F4, 0x2000001F4, 0x2000001F3)
LOSSES = {
    "only server": [at_zxids("standalone", 0x1F4), at_zxids("down", None), at_zxids("standalone", 0)],
    "all servers": [BEFORE, at_zxids(THREE, 0x100000000, 0, 0)],
    "backup": [BEFORE, at_zxids(THREE, 0x200000100, 0x200000100, 0x200000100)],
    "empty majority": [BEFORE, at_zxids("not serving, follower, leader", None, 0, 0x100000000)],
    "only a follower is known": [at_zxids("follower", 0x2000001F4), at_zxids("follower", 0x100000001)],
    "Keeper with another leader": [
        at_zxids(THREE, 900, 900, 900, version="24.8"),
        at_zxids("follower, leader, follower", 3, 3, 3, version="24.8"),
    ],
    "old leader's last answer is late": [
        BEFORE,
        at_zxids("leader, follower, leader", 0x2000001F4, 0x100000001, 0x100000001),
        at_zxids("down, follower, leader", None, 0x100000001, 0x100000001),
    ],
}
HARMLESS = {
    "election": [BEFORE, at_zxids("down, leader, follower", None, 0x300000000, 0x2000001F4)],
    "leader that never wrote": [at_zxids("leader", 0x300000000), at_zxids("follower", 0x2000001F4)],
    "one server is behind": [BEFORE, at_zxids(THREE, 0x2000001F4, 0, 0x2000001F4)],
    "only a lagging follower answers": [BEFORE, at_zxids("silent, silent, follower", None, None, 0x2000001F3)],
    "uncommitted transactions": [at_zxids("read-only", 0x2000001F9), at_zxids("follower", 0x2000001F4)],
    "two standalone servers": [at_zxids("standalone, standalone", 900, 5), at_zxids("down, standalone", None, 5)],
    "follower of Keeper": [at_zxids("follower", 900, version="24.8"), at_zxids("follower", 850, version="24.8")],
}


@pytest.mark.parametrize("name", LOSSES)
def test_loss_is_found(name: str) -> None:
    assert first_loss(*LOSSES[name]) is not None


@pytest.mark.parametrize("name", HARMLESS)
def test_lower_zxid_is_no_loss(name: str) -> None:
    assert first_loss(*HARMLESS[name]) is None


def test_only_an_acknowledgement_resolves_the_rule() -> None:
    settings = default_rule_settings()[DATA_LOST.name]
    assert settings is not None
    loss = DataLoss("zk1:2181", Position(0x1F4, 511), Position(0, 5))

    firing = DATA_LOST.condition(LossStatus(loss), settings)[""]
    assert firing.is_true
    assert "went back from 0x1f4 to 0x0, and its znode count from 511 to 5, so later" in str(firing.summary)
    assert "restart the clients" in firing.advice
    assert DATA_LOST.condition(LossStatus(), settings)[""].is_true is None
    assert DATA_LOST.condition(LossStatus(is_acknowledged=True), settings)[""].is_true is False


async def test_last_positions_are_read_from_the_history(store: Store) -> None:
    stored = [
        sample(1_000, "long gone", zxid=900),
        sample(100_000, "zk1", zxid=5, znode_count=7),
        sample(115_000, "zk1", zxid=6, znode_count=8),
        sample(120_000, "zk1", zxid=7, role=ServerRole.READ_ONLY),
        sample(130_000, "zk1", ok=False, role=ServerRole.UNKNOWN),
        sample(110_000, "zk2", zxid=6),
    ]
    async with store.begin() as connection:
        ids = await server_history.find_or_create_server_ids(connection, {("prod", one.server) for one in stored})
        rows = [sample_to_row(one) | {"server_id": ids["prod", one.server]} for one in stored]
        await server_history.add_samples(connection, rows)

    assert await store.read(read_last_positions) == {"prod": {"zk1": Position(6, 8), "zk2": Position(6)}}


@ONE_ENGINE
async def test_loss_while_zkdash_was_stopped_is_reported_once(store: Store) -> None:
    emptied = at_zxids("standalone", 0)
    (server,) = emptied.samples
    async with store.begin() as connection:
        ids = await server_history.find_or_create_server_ids(connection, {("prod", server)})
        row = sample_to_row(sample(1_000, server, zxid=500)) | {"server_id": ids["prod", server]}
        await server_history.add_samples(connection, [row])

    bus, on_loss = Bus(), Mock()
    bus.ensemble.latest = lambda _cluster: emptied
    no_incidents = Mock(current=Mock(get=lambda _cluster: Mock(groups=())))
    service = DataLossService(
        bus, store=store, clusters=bus.clusters, ensemble=bus.ensemble, alerts=no_incidents, on_loss=on_loss
    )
    await service.start()
    for _ in range(2):
        bus.publish(SERVERS_SAMPLED, ["prod"], list(emptied.samples.values()))
    await service.stop()

    assert service.get_status("prod").loss == DataLoss(server, before=Position(500), after=Position(0))
    on_loss.assert_called_once()


def with_znodes(count: int, status: EnsembleStatus) -> EnsembleStatus:
    samples = {name: replace(one, metrics={"znode_count": count}) for name, one in status.samples.items()}
    return replace(status, samples=samples)


FULL = with_znodes(2006, at_zxids("standalone", 0x7D3))
JOINED = at_zxids("follower", 0x100000002)


@pytest.mark.parametrize(
    ("before", "after", "is_suspected"),
    [
        (FULL, with_znodes(5, JOINED), True),
        (FULL, with_znodes(1500, JOINED), True),
        (with_znodes(90, BEFORE), with_znodes(5, at_zxids(THREE, 0x300000000, 0, 0)), True),
        (FULL, with_znodes(2006, JOINED), False),
        (FULL, JOINED, False),
        (FULL, with_znodes(5, at_zxids("standalone", 0x7D4)), False),
        (FULL, with_znodes(5, at_zxids("not serving", 0x100000002)), False),
        (FULL, with_znodes(5, at_zxids("other ensemble", 0x100000002)), False),
        (with_znodes(5, FULL), with_znodes(4, JOINED), False),
    ],
    ids=["empty", "refilled", "ensemble", "kept", "no count", "same epoch", "syncing", "foreign", "downgrade"],
)
def test_fewer_znodes_in_a_new_epoch_are_suspicious(
    before: EnsembleStatus, after: EnsembleStatus, is_suspected: bool
) -> None:
    assert (suspect_replaced_tree(advance_positions({}, before), after) is not None) is is_suspected


@ONE_ENGINE
@pytest.mark.parametrize(
    ("origins", "is_lost"),
    [
        ([TreeOrigin(1, first_epoch=1)], True),
        ([None, TreeOrigin(0, first_epoch=0), TreeOrigin(1, first_epoch=1)], True),
        ([TreeOrigin(1, first_epoch=0)], False),
        ([TreeOrigin(1, first_epoch=None)], False),
    ],
    ids=["new tree", "session follows later", "old tree", "unknown"],
)
async def test_tree_decides_once_about_a_suspicion_from_before_zkdash_started(
    store: Store, monkeypatch: pytest.MonkeyPatch, origins: list[TreeOrigin | None], is_lost: bool
) -> None:
    (server,) = FULL.samples
    async with store.begin() as connection:
        ids = await server_history.find_or_create_server_ids(connection, {("prod", server)})
        row = sample_to_row(sample(1_000, server, zxid=0x7D3, znode_count=2006)) | {"server_id": ids["prod", server]}
        await server_history.add_samples(connection, [row])

    read_tree_origin = AsyncMock(side_effect=origins)
    monkeypatch.setattr("zkdash.features.data_loss.service.read_tree_origin", read_tree_origin)
    bus, on_loss = Bus(), Mock()
    bus.ensemble.latest = lambda _cluster: with_znodes(5, JOINED)
    no_incidents = Mock(current=Mock(get=lambda _cluster: Mock(groups=())))
    service = DataLossService(
        bus, store=store, clusters=Mock(), ensemble=bus.ensemble, alerts=no_incidents, on_loss=on_loss
    )
    await service.start()
    for _ in range(10):
        bus.publish(SERVERS_SAMPLED, ["prod", "neighbour"], [])
        await asyncio.sleep(0)
    await service.stop()

    assert read_tree_origin.await_count == len(origins)
    assert on_loss.call_count == is_lost
    assert [service.get_status(name).loss is not None for name in ("prod", "neighbour")] == [is_lost, is_lost]
