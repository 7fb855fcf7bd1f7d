"""How many extra rounds of probes follow a disconnect."""

from __future__ import annotations

import asyncio
from collections import Counter
from dataclasses import replace

import pytest

from tests.support.builders.verdicts import view_of
from tests.support.services.past import to
from tests.support.services.probes import Container, watched
from zkdash.config.clusters import ClusterConfig
from zkdash.ensemble import prober, service
from zkdash.ensemble.extra_rounds import MAX_EXTRA_ROUNDS, MAX_SAVED_ROUNDS, NEW_ROUNDS_PER_S, RoundBudget
from zkdash.zookeeper.topics import CLUSTER_SUSPENDED

ASKING = to(on=frozenset({"LOST", "no-leader"}))
ELECTION = "down, 2 × not serving"


@pytest.fixture
def rounds(monkeypatch):
    """Counts the rounds by cluster. There are no regular ones, none sends a request, and the budget doesn't grow."""
    counts = Counter()

    async def count_round(self):
        counts[self.name] += 1

    monkeypatch.setattr(prober.EnsembleProber, "_run_round", count_round)
    monkeypatch.setattr(prober, "EXTRA_ROUND_GAP_S", 0)
    monkeypatch.setattr(service, "SESSION_HEAD_START_S", 3600)
    monkeypatch.setattr(service, "RoundBudget", lambda: RoundBudget(now=lambda: 0.0))
    return counts


def cluster(number=0):
    return Container(ClusterConfig(f"c{number}", (("127.0.0.1", 1 + number),)))


async def disconnect(clusters, *, route=ASKING, servers=ELECTION, times=1):
    """Report that these clusters have lost their connection, and wait for all extra rounds."""
    status = view_of(servers)
    async with watched(*clusters) as probing:
        probing.bus.config = replace(probing.bus.config, alerts=(route,))
        probers = probing.service._prober_by_ensemble.values()
        for each in probers:
            each.status = status
        for _ in range(times):
            for each in clusters:
                probing.bus.publish(CLUSTER_SUSPENDED, each)
            await asyncio.gather(*(each._extra_rounds_task for each in probers if each._extra_rounds_task))


async def test_each_disconnect_is_followed_by_a_few_rounds(rounds):
    await disconnect([cluster()], times=2)
    assert rounds == {"c0": 2 * MAX_EXTRA_ROUNDS}


@pytest.mark.parametrize(
    "route",
    [to(), to(on=frozenset({"*", "no-*"})), replace(ASKING, clusters=("other",))],
    ids=["default", "patterns", "another cluster"],
)
async def test_no_extra_rounds_unless_a_route_asks(rounds, route):
    await disconnect([cluster()], route=route)
    assert not rounds


@pytest.mark.parametrize("servers", ["2 × down, not serving", "standalone"], ids=["proven", "standalone"])
async def test_no_extra_rounds_if_there_is_nothing_to_prove(rounds, servers):
    await disconnect([cluster()], servers=servers)
    assert not rounds


async def test_no_extra_rounds_once_the_session_is_back(rounds):
    reconnected = cluster()
    reconnected.session = "127.0.0.1:1"
    await disconnect([reconnected])
    assert not rounds


async def test_thousand_clusters_share_one_budget(rounds):
    await disconnect([cluster(number) for number in range(1000)])
    assert rounds.total() == MAX_SAVED_ROUNDS


def test_budget_grows_back_up_to_its_limit():
    seconds = 0.0
    budget = RoundBudget(now=lambda: seconds)

    granted = []
    for pause_s in (0, 1, 3600):
        seconds += pause_s
        granted.append(sum(budget.take_round() for _ in range(1000)))
    assert granted == [MAX_SAVED_ROUNDS, NEW_ROUNDS_PER_S, MAX_SAVED_ROUNDS]
