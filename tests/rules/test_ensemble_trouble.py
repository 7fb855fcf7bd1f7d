"""Trouble in an ensemble that looks healthy at each moment: restarts, elections, and servers with other data."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

import pytest

from tests.support.builders.verdicts import NOW, sample, view_of
from zkdash.common.events import Severity
from zkdash.common.spans import MINUTE_MS
from zkdash.config.rules import default_rule_settings
from zkdash.ensemble.outsiders import Outsiders
from zkdash.ensemble.samples import Counters
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.rules.ensemble import RULES
from zkdash.rules.firing import RuleKey, RuleState, RuleTransition, apply_evaluations
from zkdash.rules.interruptions import Interruptions
from zkdash.rules.probes import Probes
from zkdash.zookeeper.admin.commands import ProbeClient

DECLARED = {rule.name: rule for rule in RULES}


def transitions(name: str, statuses: Iterable[EnsembleStatus], every_ms: int = 5_000) -> list[RuleTransition]:
    """Return when a rule fires and resolves while zkdash sees these statuses."""
    settings = default_rule_settings()[name]
    assert settings is not None
    interruptions = Interruptions(since=NOW)
    held: dict[RuleKey, RuleState] = {}
    changes: list[RuleTransition] = []
    for number, status in enumerate(statuses):
        now = NOW + number * every_ms
        interruptions.add(status, now)
        reading = DECLARED[name].condition(Probes(status, Counters(()), now, interruptions), settings)[""]
        held, changed = apply_evaluations(held, {(name, ""): reading}, lambda _: settings, (), now)
        changes += changed
    return changes


def led_by(leader: int, epoch: int, *, down: int | None = None, size: int = 3) -> EnsembleStatus:
    states = ["follower"] * size
    states[leader] = "leader"
    if down is not None:
        states[down] = "down"
    status = view_of(", ".join(states))
    return replace(status, samples={name: replace(one, zxid=epoch << 32) for name, one in status.samples.items()})


def test_leader_that_is_killed_again_and_again_warns_once() -> None:
    """It's back so soon that no probe finds it down."""
    killed = [led_by(epoch % 2, epoch) for epoch in range(1, 14)]
    fired, widened, resolved = transitions("unstable", killed + killed[-1:] * 200)
    assert (fired.caused_by, set(widened.caused_by)) == (("zk2:2181",), {"zk1:2181", "zk2:2181"})
    assert (fired.firing, fired.severity, resolved.firing) == (True, Severity.WARNING, False)
    assert "zk2:2181 has lost leadership at least 3 times within 15 minutes" in str(fired.reason)


def test_leader_that_is_elected_again_and_again_warns() -> None:
    assert len(transitions("unstable", [led_by(0, epoch) for epoch in range(1, 5)])) == 1


def test_server_that_has_gone_down_once_is_no_cause_of_instability():
    once = [led_by(0, 1), led_by(0, 1, down=2)]
    (fired,) = transitions("unstable", once + [led_by(0, 1), led_by(0, 1, down=1)] * 3)
    assert fired.caused_by == ("zk2:2181",)


@pytest.mark.parametrize("name", ["drift", "diverged"])
def test_servers_do_not_agree_because_one_of_them_is_down(name):
    probes = Probes(led_by(0, 1, down=2), Counters(()), NOW + 16 * MINUTE_MS, Interruptions(since=NOW))
    assert DECLARED[name].condition(probes, default_rule_settings()[name])[""].is_true is None


def test_slow_crash_loop_is_one_incident() -> None:
    five_minutes = [view_of("standalone")] + [view_of("down")] * 4
    eight_minutes = [view_of("standalone")] + [view_of("down")] * 7
    (fired,) = transitions("unstable", five_minutes * 3 + eight_minutes * 5, every_ms=MINUTE_MS)
    assert "zk1:2181 has gone down at least 3 times" in str(fired.reason)


def test_restarts_between_two_probes_count() -> None:
    statuses = [replace(view_of("standalone"), restarts={"zk1:2181": NOW + number * 4_000}) for number in range(4)]
    (fired,) = transitions("unstable", statuses)
    assert "zk1:2181 has restarted at least 3 times" in str(fired.reason)

    rule = DECLARED["unstable"]
    said = f"{fired.reason} {rule.firing} {rule.resolved} {rule.affected}"
    assert "election" not in said
    assert "servers" not in said


@pytest.mark.parametrize("size", [3, 5, 7])
def test_two_rolling_restarts_in_the_worst_order_stay_quiet(size: int) -> None:
    statuses = [led_by(0, 1, size=size)]
    for number in range(2 * size):
        leader, epoch = (number + 1) % size, number + 2
        statuses += [led_by(leader, epoch, down=number % size, size=size), led_by(leader, epoch, size=size)]
    assert transitions("unstable", statuses) == []


@pytest.mark.parametrize("name", ["unstable", "foreign-server", "drift", "diverged"])
def test_incident_does_not_resolve_because_zkdash_has_restarted(name: str) -> None:
    settings = default_rule_settings()[name]
    assert settings is not None
    probes = Probes(led_by(0, 1), Counters(()), NOW + MINUTE_MS, Interruptions(since=NOW))
    assert DECLARED[name].condition(probes, settings)[""].is_true is None
    assert DECLARED[name].condition(replace(probes, now=NOW + 16 * MINUTE_MS), settings)[""].is_true is False


@pytest.mark.parametrize("states", ["leader, follower, follower, other ensemble", "standalone, standalone"])
def test_configured_server_with_other_data_warns(states: str) -> None:
    (fired,) = transitions("foreign-server", [view_of(states)] * 10)
    assert fired.severity is Severity.WARNING


def test_outsider_warns_only_if_it_serves_another_ensemble() -> None:
    status = view_of("leader, follower, follower", "zk4 is configured, but not listed")
    assert transitions("foreign-server", [status] * 10) == []
    status = replace(status, verdict=replace(status.verdict, foreign_outsiders={"zk4": "it's running standalone"}))
    (fired,) = transitions("foreign-server", [status] * 10)
    assert "zk4 belongs to another ensemble: it's running standalone" in str(fired.reason)


@pytest.mark.parametrize(("difference", "is_foreign"), [(0, False), (-3, False), (-400, True), (1 << 32, True)])
async def test_outsider_is_compared_with_the_leader(difference: int, is_foreign: bool) -> None:
    """A server that was removed keeps following the leader."""
    client = ProbeClient()
    outsiders = Outsiders(client)
    for now_s, zxid in ((0, 0x100000200), (30, 0x100000210)):
        status = view_of("leader, follower, follower")
        status = replace(status, samples={name: replace(one, zxid=zxid) for name, one in status.samples.items()})
        outsiders.compare_with_member([replace(sample("zk4", "follower"), zxid=zxid + difference)], status, now_s)
    await client.close()
    assert ("zk4" in outsiders.evidence_by_foreign_server) is is_foreign


def test_notifications_promise_no_other_server_and_no_service() -> None:
    assert "the other servers" not in DECLARED["server-down"].affected
    assert "still serves" not in DECLARED["quorum-at-risk"].affected
