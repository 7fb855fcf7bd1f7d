"""A follower is asked for the members if zkdash's session is on the leader, but not more often than needed."""

from __future__ import annotations

from unittest.mock import AsyncMock

import pytest

from tests.support.services.probes import Container
from zkdash.config.clusters import ClusterConfig
from zkdash.ensemble import member_list
from zkdash.ensemble.member_list import MemberList
from zkdash.zookeeper.addresses import Address

FOLLOWER = Address("zk2", 2181, "127.0.0.2")


@pytest.fixture
def cluster():
    container = Container(ClusterConfig("c", (("zk1", 2181),)), lambda: b"own")
    container.read_at = AsyncMock(side_effect=[b"first", b"second", b"third"])
    return container


async def test_session_on_a_follower_asks_nobody_else(cluster):
    assert await MemberList().read(cluster, None) == b"own"
    cluster.read_at.assert_not_awaited()


async def test_server_without_a_list_is_not_compared_with_a_follower(cluster):
    cluster.told = lambda: b""
    assert await MemberList().read(cluster, FOLLOWER) == b""
    cluster.read_at.assert_not_awaited()


async def test_follower_is_only_asked_again_after_a_change_of_a_server_or_of_the_list(cluster):
    members = MemberList()
    assert [await members.read(cluster, FOLLOWER) for _ in range(2)] == [b"first"] * 2

    members.note_server_change()
    assert [await members.read(cluster, FOLLOWER) for _ in range(2)] == [b"second"] * 2

    cluster.told = lambda: b"after reconfig"
    assert [await members.read(cluster, FOLLOWER) for _ in range(2)] == [b"third"] * 2


@pytest.mark.parametrize(("delay_s", "second_result"), [(3600, b"own"), (0, b"first")])
async def test_list_of_the_leader_counts_until_a_follower_can_be_read(cluster, monkeypatch, delay_s, second_result):
    monkeypatch.setattr(member_list, "RETRY_DELAY_S", delay_s)
    cluster.read_at.side_effect = [None, b"first"]
    members = MemberList()
    assert [await members.read(cluster, FOLLOWER) for _ in range(2)] == [b"own", second_result]


async def test_failed_read_keeps_what_a_follower_said_unless_the_leader_has_a_new_list(cluster):
    cluster.read_at.side_effect = [b"first", None, None]
    members = MemberList()
    await members.read(cluster, FOLLOWER)

    members.note_server_change()
    assert await members.read(cluster, FOLLOWER) == b"first"

    cluster.told = lambda: b"after reconfig"
    assert await members.read(cluster, FOLLOWER) == b"after reconfig"
