"""A cluster's state as seen from several zones, and whether it counts as lost."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest

from tests.support.builders.observations import T0, connected, lost
from tests.support.fakes.bus import Bus
from tests.support.fakes.clock import Clock
from tests.support.fakes.webhook import receiver
from tests.support.services.alerting import alerting, route
from zkdash.common.events import Cause, Observation, Severity, State
from zkdash.config.alerts import AlertingConfig
from zkdash.replicas.rule_service import ZoneRules
from zkdash.replicas.zones import UNKNOWN_STATE, ZoneStates, group_zones_by_state
from zkdash.rules.engine import RuleLog
from zkdash.store import Store
from zkdash.store.incidents import IncidentFilter


def test_best_state_in_a_zone_counts() -> None:
    seen = [("a", State.LOST), ("a", State.CONNECTED), ("b", State.LOST), ("b", State.SUSPENDED), ("c", State.LOST)]
    states = group_zones_by_state([*seen, ("d", UNKNOWN_STATE), ("e", State.LOST)])
    assert states == ZoneStates(connected=("a",), suspended=("b",), lost=("c", "e"), unknown=("d",))
    assert states.has_disagreement
    assert str(states) == "unreachable from c and e, reachable from a"
    assert not group_zones_by_state(
        [("a", State.CONNECTED), ("b", State.SUSPENDED)]
    ).has_disagreement  # b may just notice it first


@pytest.mark.parametrize(
    ("seen", "counts"),
    [
        ("", ["any", "majority", "all"]),  # without zones, this replica's own state counts
        ("C", []),
        ("CL", ["any"]),
        ("CLL", ["any", "majority"]),
        ("CSL", ["any", "majority"]),
        ("LL", ["any", "majority", "all"]),
    ],
)
def test_lost_from_selects_any_majority_or_all_zones(seen: str, counts: list[str]) -> None:
    of = {"C": State.CONNECTED, "S": State.SUSPENDED, "L": State.LOST}
    states = group_zones_by_state((f"zone {number}", of[one]) for number, one in enumerate(seen))
    assert [choice for choice in ("any", "majority", "all") if states.is_lost_in_enough_zones(choice)] == counts


async def test_the_rule_fires_while_zones_disagree_and_resolves_once_every_zone_knows() -> None:
    clock, recorded = Clock(T0), list[Observation]()
    a, b = ("zone a",), ("zone b",)
    zones = {"prod": ZoneStates(lost=a, connected=b)}
    divided = {"prod": str(zones["prod"])}

    bus = Bus()
    bus.config = replace(bus.config, alerting=AlertingConfig(lost_from="all"))
    clusters = SimpleNamespace(get=str, on_same_ensemble=lambda name: (name,))
    comparison = SimpleNamespace(disagreements=divided, get_zone_states=zones.__getitem__)
    engine = bus.rule_engine(RuleLog(recorded.append, now=clock.now))
    rules = ZoneRules(bus, lambda: bus.config, clusters, comparison, engine)
    for _ in range(7):
        rules._on_tick("")
        clock.advance(10)
    assert [(one.cause, one.severity) for one in recorded] == [(Cause.FIRING, Severity.WARNING)]
    assert recorded[0].reason.startswith("The cluster is unreachable from zone a, reachable from zone b")
    divided.clear()
    zones["prod"] = ZoneStates(unknown=a, connected=b)  # the replica in zone a has just started
    rules._on_tick("")
    assert len(recorded) == 1
    zones["prod"] = ZoneStates(connected=a + b)
    rules._on_tick("")
    assert recorded[1].cause is Cause.RESOLVED
    assert rules._rule_tracker.states_by_cluster == {"prod": {}}


@pytest.mark.gate
async def test_a_lost_cluster_is_notified_once_enough_zones_have_lost_it(store: Store) -> None:
    clock, enough = Clock(T0), False
    zones = ZoneStates(lost=("zone a",), connected=("zone b",))
    async with receiver() as there, alerting(store, clock, route(there)) as here:
        here.bus.replicas.counts_as_lost = lambda *_: enough
        here.bus.replicas.describe_disagreement = lambda _: str(zones)
        await here.record(lost("a", clock.now()))
        await here.rests()
        assert await here.alerts.incidents(IncidentFilter(is_open=True)) == []
        clock.advance(60)
        await here.rests()
        assert await here.alerts.incidents(IncidentFilter(is_open=True)) == []
        enough = True
        clock.advance(2)
        await here.tried(1)
        assert there.whats == [("a", "cluster.lost")]
        assert "The cluster is unreachable from zone a, reachable from zone b." in there.hits[0].json()["data"]["text"]
        await here.record(connected("a", clock.now()))
        await here.tried(2)
        assert there.whats == [("a", "cluster.lost"), ("a", "cluster.recovered")]
