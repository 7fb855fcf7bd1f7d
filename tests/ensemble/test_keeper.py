"""ClickHouse Keeper doesn't count four-letter commands, and its zxid has no epoch."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from zkdash.ensemble.activity import Activity, has_counted_on, has_kept_serving
from zkdash.ensemble.identity import find_evidence_of_other_data, identify_servers
from zkdash.ensemble.samples import Sample, ServerRole, compute_lag
from zkdash.ensemble.server_states import ServerState, ServerStateChange, find_resumed_leaders
from zkdash.web.components.chronology import list_entries
from zkdash.zookeeper.admin import CommandTarget
from zkdash.zookeeper.admin.commands import ProbeClient

VERSION = "24.8.4.13"
KEEPER = f"ClickHouse Keeper version: v{VERSION}-lts-abc"


async def identify(count_packets, *, title=KEEPER, ips=("127.0.0.1",)):
    """Compare followers, whose counts are `count_packets(ip, number of the request)`."""
    numbers = iter(range(1000))

    class Client(ProbeClient):
        def send_four_letter_word(self, target, command):
            received = count_packets(target.ip, next(numbers))
            response = asyncio.get_running_loop().create_future()
            response.set_result(f"{title}\nReceived: {received}\nZxid: 0x9\nMode: follower\nNode count: 5\n".encode())
            return response

    return await identify_servers(Client(), [CommandTarget(ip, ip, 9181, ip) for ip in ips])


@pytest.mark.parametrize(
    ("title", "counts", "is_balancer"),
    [
        pytest.param(KEEPER, (7, 7, 7, 7, 7, 7), False, id="idle"),
        pytest.param(KEEPER, (7, 7, 7, 8, 8, 9), False, id="light traffic"),
        pytest.param(KEEPER, (7, 90, 7, 90, 7, 90), True, id="two in turn"),
        pytest.param("Zookeeper version: 3.9.3-abc", (7, 7, 7, 8, 8, 9), True, id="ZooKeeper"),
    ],
)
async def test_only_a_falling_count_shows_a_load_balancer(title, counts, is_balancer):
    identities = await identify(lambda _ip, number: counts[number], title=title)
    assert bool(identities.load_balancers) is is_balancer


async def test_addresses_with_light_traffic_are_grouped_by_server():
    first_counts = {"127.0.0.1": 100, "127.0.0.2": 100, "127.0.0.3": 900}
    identities = await identify(lambda ip, number: first_counts[ip] + number // 5, ips=first_counts)
    assert [ip for ip, _ in identities.server_by_endpoint.values()] == ["127.0.0.1", "127.0.0.1", "127.0.0.3"]


def leads(server, at, was):
    return ServerStateChange("a", server, at, was, ServerState.LEADER, version=VERSION)


def test_each_election_is_listed_without_an_epoch():
    changes = [leads(server, 60_000 * at, ServerState.FOLLOWER) for at, server in enumerate("xyx")]

    entries = list_entries([], changes, since=-1)

    assert [entry.text for entry in entries] == ["x elected leader", "y elected leader", "x elected leader"]


def test_leader_that_was_only_silent_is_not_elected_again():
    first, again = leads("x", 1, None), leads("x", 3, ServerState.SILENT)
    assert find_resumed_leaders([first, again]) == {again: True}
    assert find_resumed_leaders([first, leads("y", 2, ServerState.FOLLOWER), again]) == {}


def test_leader_without_an_epoch_that_has_restarted_was_elected_again():
    first, again = (replace(leads("x", at, ServerState.SILENT), version="3.9.3") for at in (1, 3))  # only mntr works
    assert find_resumed_leaders([first, again]) == {again: True}
    assert find_resumed_leaders([first, replace(again, restarted=True)]) == {}


def keeper(zxid, *, at=0, packets=0):
    metrics = {"packets_received": packets}
    return Sample("a", "x", at, True, role=ServerRole.LEADER, version=VERSION, zxid=zxid, metrics=metrics)


def test_follower_that_lags_across_32_bits_is_a_lagging_member():
    samples = {"x": keeper(2**32 + 5), "y": replace(keeper(2**32 - 5), role=ServerRole.FOLLOWER)}
    assert compute_lag("x", samples) == {"y": 10}
    assert not find_evidence_of_other_data("y", "x", samples, samples, member_lists_agree=True)


def test_only_requests_prove_that_it_has_not_stopped():
    first, last = keeper(0), keeper(3_000, at=30_000, packets=3_000)
    activity = Activity(first, first, last, last)

    caught_up = keeper(9_000, at=90_000, packets=3_010)
    assert not has_kept_serving(activity, caught_up)
    assert not has_counted_on(activity, caught_up)
    assert has_kept_serving(activity, keeper(9_000, at=90_000, packets=9_000))
