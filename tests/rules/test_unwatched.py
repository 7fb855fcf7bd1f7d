"""A rule that zkdash stops checking ends, and not as a recovery."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest

from tests.support.services.rule_desk import NAMES, SERVERS, Desk, list_outcomes, track_incidents
from zkdash.config.clusters import ClusterConfig
from zkdash.config.rules import RuleConfig, RulesConfig
from zkdash.ensemble.verdict import NOT_PROBED, EnsembleStatus
from zkdash.zookeeper.topics import CLUSTERS_CHANGED

ALL_UNWATCHED = [(name, "unwatched") for name in NAMES]


@pytest.fixture
async def desk() -> Desk:
    """A rule fires for each server."""
    desk = await Desk(RulesConfig({"outstanding-requests": RuleConfig(10.0)}, {})).start()
    desk.bus.clusters.names = lambda: ["prod"]
    desk.see(outstanding_requests=30)
    return desk


def turn_rules_off(desk: Desk) -> None:
    desk.bus.config = replace(desk.bus.config, rules=RulesConfig({}, {}))
    desk.bus.publish(CLUSTERS_CHANGED)


async def test_unrelated_reload_ends_nothing(desk: Desk) -> None:
    desk.bus.publish(CLUSTERS_CHANGED)
    desk.see(outstanding_requests=0)
    assert list_outcomes(desk.recorded) == [(name, "recovered") for name in NAMES]


async def test_disabled_rule_ends_without_waiting_for_probes(desk: Desk) -> None:
    turn_rules_off(desk)
    assert list_outcomes(desk.recorded) == ALL_UNWATCHED


async def test_disabled_rule_ends_while_it_is_flapping(desk: Desk) -> None:
    for requests in (0, 30) * 4:
        desk.see(outstanding_requests=requests)
    assert track_incidents(desk.recorded)[-1].is_flapping
    turn_rules_off(desk)
    assert list_outcomes(desk.recorded)[-3:] == ALL_UNWATCHED
    assert not track_incidents(desk.recorded)[-1].is_flapping


async def test_rules_end_when_probing_is_turned_off(desk: Desk) -> None:
    desk.bus.clusters.get = lambda name: SimpleNamespace(config=ClusterConfig(name, (), probe=False))
    desk.bus.ensemble.latest = lambda name: EnsembleStatus(name, verdict=NOT_PROBED)
    desk.bus.publish(CLUSTERS_CHANGED)
    assert list_outcomes(desk.recorded) == ALL_UNWATCHED


async def test_removed_server_has_not_recovered(desk: Desk) -> None:
    desk.service.evaluate(EnsembleStatus("prod", SERVERS[:2]), [], desk.now)
    assert [outcome for _server, outcome in list_outcomes(desk.recorded)] == ["open", "open", "unwatched"]
