"""Monitoring rules for servers: when they fire and resolve, and their messages."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.builders.samples import sample
from tests.support.builders.verdicts import NOW, ensemble, readings
from tests.support.services.rule_desk import NAMES, SERVERS, WELL, Desk, view
from zkdash.common import clock
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.common.spans import DAY_MS
from zkdash.config.clusters import ClusterConfig
from zkdash.config.ini import read
from zkdash.config.rule_sections import read_rules
from zkdash.config.rules import RuleConfig, RulesConfig, default_rule_settings, parse, rule_options
from zkdash.ensemble.failures import ProvenOutage
from zkdash.ensemble.samples import Counters, MemberType, Server, ServerRole
from zkdash.ensemble.verdict import EnsembleStatus, Health, Verdict
from zkdash.features.forecast.checks import Forecast
from zkdash.rules.firing import MAX_UNKNOWN_MS, PendingRule, RuleState, apply_evaluations
from zkdash.rules.probes import ELECTION_COUNTERS
from zkdash.rules.rule import Evaluation, Level
from zkdash.timeline.events import read_proven_outage
from zkdash.zookeeper.admin import Command, CommandFailure, FailureReason

KEY = ("outstanding-requests", NAMES[0])
READINGS = st.sampled_from([Evaluation(True), Evaluation(False), Evaluation(None), Evaluation(True, Severity.CRITICAL)])


def rules_of(path: Path, text: str, *clusters: str) -> tuple[RulesConfig, list[str]]:
    path = path / "zkdash.conf"
    path.write_text(text)
    document = read([path], {})
    configs = [ClusterConfig(name, servers=((name, 2181),)) for name in clusters]
    return read_rules(document, configs, clusters), [str(one) for one in document.errors]


@pytest.mark.slow
@given(st.lists(st.tuples(READINGS, st.integers(1, 100_000)), max_size=30), st.sampled_from([0.0, 15.0, 60.0]))
def test_rule_alternates_between_firing_and_resolved_and_ignores_unknown_values(
    seen: list[tuple[Evaluation, int]], for_s: float
) -> None:
    held: dict[tuple[str, str], RuleState] = {}
    now, firing, true_since, last_true = 0, False, None, 0
    for reading, passed in seen:
        now += passed
        held, changes = apply_evaluations(held, {KEY: reading}, lambda _: RuleConfig(1.0, 2.0, for_s), NAMES, now)
        if reading.is_true is None:
            assert changes == ()
            continue
        if reading.is_true and (true_since is None or (not firing and now - last_true > MAX_UNKNOWN_MS)):
            true_since = now
        last_true = now if reading.is_true else last_true
        for change in changes:
            if change.firing and firing:
                assert change.severity is Severity.CRITICAL  # it got worse
            elif change.firing:
                assert true_since is not None
                assert now - true_since >= for_s * 1000
            else:
                assert firing
            firing = change.firing
        if reading.is_true is False:
            true_since = None
            assert not firing
        elif true_since is not None and now - true_since >= for_s * 1000:
            assert firing


def test_a_failed_observer_is_a_warning_and_a_serving_voter_resolves() -> None:
    name = NAMES[2]
    samples = {name: sample(1, name, role=ServerRole.UNKNOWN, ok=False, metrics={})}
    servers = [replace(each, peer=MemberType.OBSERVER) if each.name == name else each for each in SERVERS]

    def reading(verdict: Verdict, servers: Sequence[Server] = SERVERS) -> Evaluation:
        status = EnsembleStatus("prod", tuple(servers), samples, verdict=verdict)
        return readings(status, Counters(()), 1)["server-down", name]

    at_risk = replace(WELL, down=(name,), may_fail=0)
    assert (reading(at_risk).is_true, reading(at_risk).severity) == (True, Severity.CRITICAL)
    assert (reading(at_risk, servers).is_true, reading(at_risk, servers).severity) == (True, Severity.WARNING)
    in_sync = replace(WELL, unreachable=(name,), voters=3, synced=3)
    assert reading(in_sync).is_true is False
    assert reading(replace(in_sync, synced=None)).is_true is None


@pytest.mark.parametrize(
    ("changes", "is_port_closed", "is_down"),
    [
        ({}, True, True),
        ({}, False, None),
        ({"synced": 3}, True, False),
        ({"synced": None}, True, None),
        ({"down": ("its-new-address:2181",)}, True, None),
        ({"followers": ()}, True, None),
    ],
)
def test_server_that_was_never_reached_is_down_only_if_the_leader_misses_it(changes, is_port_closed, is_down):
    name = NAMES[2]
    refusal = CommandFailure(name, Command.SRVR, FailureReason.UNREACHABLE, "failed", is_port_closed=is_port_closed)
    samples = {name: sample(1, name, role=ServerRole.UNKNOWN, ok=False, metrics={}, refusal=refusal)}
    verdict = replace(WELL, followers=(NAMES[1],), unreachable=(name,), synced=2, may_fail=0)
    status = EnsembleStatus("prod", tuple(SERVERS), samples, verdict=replace(verdict, **changes))

    assert readings(status, Counters(()), 1)["server-down", name].is_true is is_down


async def test_no_default_rule_fires_on_a_healthy_ensemble() -> None:
    desk = await Desk().start()
    for number in range(60):
        desk.see(avg_latency=1, outstanding_requests=0, cnt_election_time=1, sum_fsynctime=20 * number, znode_count=9)
    assert desk.said() == []


async def test_rules_are_evaluated_only_after_possible_changes() -> None:
    desk = await Desk().start()
    now = view({name: sample(desk.now, name, metrics={"avg_latency": 1}) for name in NAMES})
    desk.bus.ensemble.latest = lambda name: now
    judged: list[int] = []
    real = desk.service.evaluate
    desk.service.evaluate = lambda *args: (judged.append(1), real(*args))[1]  # type: ignore[method-assign,assignment]  # a spy

    def told(verdict: Verdict, **facts: bool) -> int:
        nonlocal now
        now = replace(now, verdict=verdict)
        judged.clear()
        desk.service._on_sampled("", ["prod"], [sample(desk.now, NAMES[0], **({"full": False} | facts))])
        return len(judged)

    worse = replace(WELL, may_fail=0)
    assert [told(WELL, full=True), told(WELL), told(WELL)] == [1, 0, 0]
    assert [told(WELL, ok=False), told(WELL, full=True), told(WELL)] == [1, 1, 0]
    assert [told(worse), told(worse), told(WELL)] == [1, 1, 1]
    desk.service.forget_quiet_clusters()
    assert [told(WELL), told(WELL)] == [1, 0]
    limit = default_rule_settings()["zxid-lag"].warning
    assert [told(replace(WELL, lag={NAMES[1]: lag})) for lag in (3, limit, limit + 1, limit + 1)] == [0, 0, 1, 1]


async def test_a_high_value_fires_after_its_delay_and_resolves() -> None:
    desk = await Desk().start()
    began = desk.now + 15_000
    for _ in range(4):
        desk.see(outstanding_requests=30)
    assert desk.said() == []
    desk.see(outstanding_requests=30)
    assert desk.said() == [("outstanding-requests", name, Cause.FIRING) for name in NAMES]
    reason = desk.recorded[0].reason
    assert "zk1:2181 has 30 outstanding requests (limit 20, for 1 min), since 1970-01-12T" in reason
    assert "Check fsync time, CPU" in reason
    assert desk.service.tracker.states_by_cluster["prod"][KEY].since == began
    desk.see(outstanding_requests=3)
    assert desk.said()[3:] == [("outstanding-requests", name, Cause.RESOLVED) for name in NAMES]
    assert "3 outstanding requests" in desk.recorded[3].reason


@pytest.mark.parametrize("by_s", [-7200, 7200])
async def test_delays_and_windows_stay_right_if_the_clock_is_set(by_s: int, monkeypatch: pytest.MonkeyPatch) -> None:
    down = replace(WELL, down=(NAMES[2],), may_fail=0, health=Health.AT_RISK)
    desk = await Desk().start()
    real_ms = clock.now_ms
    desk.see(verdict=down, gone=(NAMES[2],), looking_count=1)  # for 1 minute
    monkeypatch.setattr(clock, "now_ms", lambda: real_ms() + by_s * 1000)
    desk.now += by_s * 1000
    for _ in range(3):
        desk.see(verdict=down, gone=(NAMES[2],), looking_count=1)
    assert ("server-down", NAMES[2], Cause.FIRING) not in desk.said()
    desk.see(20, verdict=down, gone=(NAMES[2],), looking_count=2)
    assert ("server-down", NAMES[2], Cause.FIRING) in desk.said()
    assert ("election", "", Cause.FIRING) in desk.said(), "the counters go on"


async def test_loaded_rule_is_not_resolved_twice() -> None:
    other = "outstanding-requests", NAMES[1]
    desk = await Desk(None, *(("prod", *key, Severity.WARNING, 1_000) for key in (KEY, other))).start()
    resolved = Observation("prod", 2_000, EventKind.RULE, Cause.RESOLVED, rule=KEY[0], subject=KEY[1])
    desk.engine.forget_resolved([replace(resolved, cause=Cause.FIRING), resolved])
    desk.see(outstanding_requests=1)
    assert desk.said() == [(*other, Cause.RESOLVED)]


@pytest.mark.parametrize("is_known", [True, False])
async def test_firing_rule_is_kept_while_kubernetes_has_not_listed_its_cluster(is_known: bool) -> None:
    desk = await Desk(None, ("prod", *KEY, Severity.WARNING, 1_000)).start()
    desk.bus.config.kubernetes.is_known = is_known
    desk.engine._on_clusters_changed("")
    desk.see(outstanding_requests=1)
    assert desk.said() == ([] if is_known else [(*KEY, Cause.RESOLVED)])


async def test_current_latency_fires_and_resolves() -> None:
    desk = await Desk().start()
    for _ in range(5):
        desk.see(recent_latency=500, avg_latency=20)
    assert desk.said() == [("average-latency", name, Cause.FIRING) for name in NAMES]
    assert "zk1:2181 has an average latency of 500 ms (limit 100 ms, for 1 min)" in desk.recorded[0].reason
    desk.see(recent_latency=1, avg_latency=1)
    assert desk.said()[3:] == [("average-latency", name, Cause.RESOLVED) for name in NAMES]


async def test_rule_about_slowness_names_the_cause() -> None:
    desk = await Desk().start()
    why = {NAMES[0]: ("the disk of zk2 needs 46 ms", "what else writes to it")}
    desk.slow = why
    for number in range(12):
        desk.see(recent_latency=500, znode_count=2e6, sum_fsynctime=9000 * number)
    reasons = {(change.rule, change.subject): change.reason for change in desk.recorded}
    assert reasons["average-latency", NAMES[0]].endswith(
        "Cause: the disk of zk2 needs 46 ms. Check what else writes to it."
    )
    assert "Cause" not in reasons["average-latency", NAMES[1]], "it isn't slowed down by that"
    assert "disk" not in reasons["znodes", NAMES[0]]
    assert "Cause" not in reasons["fsync", NAMES[0]], "reads may be the clearest cause, but don't write the log"


async def test_cause_of_slowness_is_recorded() -> None:
    desk = await Desk().start()
    desk.see()
    assert not desk.recorded, "a zkdash that has just started doesn't know"
    load = "10.0.0.7 sends 2,081 reads per second to zk1"
    for why in ({"": (load, "what it does")}, None, {}):
        desk.slow = why
        for _ in range(6):
            desk.see()
        assert [change.cause for change in desk.recorded] == [Cause.FIRING, Cause.RESOLVED][: 1 + (why == {})]
    firing = desk.recorded[0]
    assert (firing.rule, firing.subject, firing.severity) == ("slow", "", Severity.INFO)
    assert f"Cause: {load}. Check what it does." in firing.reason


async def test_what_breaks_within_a_week_notifies_only_on_request(tmp_path: Path) -> None:
    config, _ = rules_of(tmp_path, "[rules]\nbreaks_soon = on\n")
    for desk, fires in ((await Desk(config).start(), True), (await Desk().start(), False)):
        later = Forecast("disk", "The disk is full. It stops.", "", at=desk.now + 6 * DAY_MS)
        for forecasts in ([replace(later, at=None)], [replace(later, dated=False)], [later], []):
            desk.forecasts = forecasts
            desk.see()
        rule = [change for change in desk.recorded if change.rule == "breaks-soon"]
        assert [change.cause for change in rule] == ([Cause.FIRING, Cause.RESOLVED] if fires else [])
        if fires:
            assert rule[0].reason.startswith("Within 6 days: The disk is full (limit 7 days), since ")


async def test_average_since_the_start_never_fires() -> None:
    """Servers before 3.6 report nothing else."""
    desk = await Desk(None, ("prod", "average-latency", NAMES[0], Severity.WARNING, 1_000)).start()
    for _ in range(9):
        desk.see(avg_latency=500)
    assert desk.said() == [("average-latency", NAMES[0], Cause.RESOLVED)]


async def test_worsening_notifies_again_and_improvement_does_not() -> None:
    desk = await Desk().start()
    for number in (*[30] * 5, 100, 30):
        desk.see(outstanding_requests=number)
    assert [one.severity for one in desk.recorded if one.subject == NAMES[0]] == [Severity.WARNING, Severity.CRITICAL]


@pytest.mark.parametrize(
    ("rule", "metric", "fine", "warning", "rounds"),
    [
        ("certificate", "certificate_days", 22, 20.5, 1),
        ("disk-use", "disk_bytes", 50 << 30, 51 << 30, 1),
        ("snapshot-overdue", "transactions_since_snapshot", 4_000_000, 4_000_001, 1),
        ("response-size", "max_client_response_size", 900 << 10, 901 << 10, 21),  # for 5 minutes
    ],
)
async def test_slow_dangers_fire_at_their_limit(
    rule: str, metric: str, fine: float, warning: float, rounds: int
) -> None:
    desk = await Desk().start()
    desk.see(**{metric: fine})
    assert desk.said() == []
    for _ in range(rounds):
        assert desk.said() == []
        desk.see(**{metric: warning})
    assert desk.said() == [(rule, name, Cause.FIRING) for name in NAMES]


async def test_a_certificate_about_to_expire_is_critical() -> None:
    desk = await Desk().start()
    desk.see(certificate_days=2.5)
    assert {one.severity for one in desk.recorded} == {Severity.CRITICAL}
    assert "has a TLS certificate that expires in 2.5 days (limit 3 days)" in desk.recorded[0].reason
    desk.see(certificate_days=365)
    assert desk.said()[3:] == [("certificate", name, Cause.RESOLVED) for name in NAMES]


@pytest.mark.parametrize(
    ("metrics", "text"),
    [
        ({"unrecoverable_error_count": 1}, "has had 1 unrecoverable error in the last 5 minutes"),
        ({"unrecoverable_error_count": 2}, "has had 2 unrecoverable errors in the last 5 minutes"),
        ({"certificate_days": -1}, "has a TLS certificate that expired 1 day ago (limit 3 days)"),
        ({"disk_bytes": 51 << 30}, "has 51 GiB of snapshots and transaction logs (limit 50 GiB)"),
        (
            {"transactions_since_snapshot": 4_500_000},
            "has logged at least 4,500,000 transactions since its last snapshot",
        ),
        ({"jvm_pause_time_ms_sum": 1_500}, "has spent 1,500 ms in JVM pauses in the last 5 minutes (limit 1,000 ms)"),
    ],
)
async def test_a_rule_says_the_value_with_its_unit(metrics: dict[str, float], text: str) -> None:
    desk = await Desk().start()
    desk.see(**dict.fromkeys(metrics, 100))
    counted = desk.service._list_counted_metrics()
    desk.see(**{name: 100 + value if name in counted else value for name, value in metrics.items()})
    assert desk.recorded[0].reason.startswith(f"zk1:2181 {text}")


@pytest.mark.parametrize(
    ("zxids", "several"), [((0x500000001, 0x500000002), False), ((0x400000009, 0x500000002), True)]
)
def test_unlisted_address_with_the_same_epoch_is_not_a_second_leader(zxids: tuple[int, int], several: bool) -> None:
    servers, samples = ensemble(("leader", "leader"))
    samples = {name: replace(one, zxid=zxid) for (name, one), zxid in zip(samples.items(), zxids, strict=True)}
    view = EnsembleStatus("c", (replace(servers[0], listed=False), servers[1]), samples)
    assert readings(view, Counters(()), NOW)["several-leaders", ""].is_true is several


@pytest.mark.parametrize(
    ("zxids", "packets", "several"),
    [((900, 903), (0, 0), False), ((900, 900), (50, 51), False), ((400, 900), (50, 70), True)],
    ids=["no clients of its own", "no writes", "replaced"],
)
def test_second_address_of_keepers_leader_is_not_a_second_leader(zxids, packets, several) -> None:
    servers, samples = ensemble(("leader", "leader"))
    for name, zxid, received in zip(samples, zxids, packets, strict=True):
        samples[name] = replace(samples[name], version="24.8", zxid=zxid, metrics={"packets_received": received})
    view = EnsembleStatus("c", tuple(replace(server, listed=False) for server in servers), samples)
    assert readings(view, Counters(()), NOW)["several-leaders", ""].is_true is several


async def test_removed_server_does_not_resolve_as_recovered() -> None:
    desk = await Desk().start()
    for _ in range(5):
        desk.see(outstanding_requests=30)
    before = len(desk.recorded)
    down = replace(WELL, health=Health.AT_RISK, silent=(NAMES[0],), leader=NAMES[1], may_fail=0)
    for _ in range(6):
        desk.see(outstanding_requests=30, verdict=down, gone=(NAMES[0],))
    said = {(one.rule, one.subject): one.severity for one in desk.recorded[before:]}
    assert said == {("server-down", NAMES[0]): Severity.CRITICAL, ("quorum-at-risk", ""): Severity.WARNING}


@pytest.mark.parametrize(
    ("rule", "metric"),
    [
        ("integrity", "digest_mismatches_count"),
        ("thread-errors", "unrecoverable_error_count"),
        ("throttling", "throttled_ops"),
        ("connections-rejected", "connection_rejected"),
    ],
)
async def test_increase_of_error_counter_fires_and_resolves_after_five_quiet_minutes(rule: str, metric: str) -> None:
    desk = await Desk().start()
    for value in (5, 5, 6):
        desk.see(**{metric: value})
    assert {one for one in desk.said() if one[1] == NAMES[0]} == {(rule, NAMES[0], Cause.FIRING)}
    assert f" in the last 5 minutes, according to {metric}, since " in desk.recorded[0].reason
    for _ in range(18):
        desk.see(**{metric: 6})
    assert len(desk.said()) == 3
    for _ in range(3):
        desk.see(**{metric: 6})
    assert desk.said()[3:] == [(rule, name, Cause.RESOLVED) for name in NAMES]


async def test_digest_mismatch_does_not_say_whose_data_is_damaged() -> None:
    """A damaged leader makes the healthy servers report mismatches."""
    desk = await Desk().start()
    for value in (5, 5, 6):
        desk.see(digest_mismatches_count=value)
    assert "the logs of this server and of the leader" in desk.recorded[0].reason


async def test_a_counter_that_a_restart_sets_back_does_not_fire() -> None:
    desk = await Desk().start()
    for value in (900, 900, 0, 0):
        desk.see(throttled_ops=value)
    assert desk.said() == []


async def test_followers_that_lose_their_leader_have_no_internal_error() -> None:
    """FollowerRequestProcessor reports a "severe unrecoverable error" if it can't forward a write."""
    desk = await Desk().start()
    for value in (1, 1, 2, 2):
        desk.see(unrecoverable_error_count=value, looking_count=value)
    assert desk.said() == [("election", "", Cause.FIRING)]


def test_a_restarted_leader_explains_the_errors_of_its_only_follower() -> None:
    """The leader's own counters begin again, so they don't show the election."""
    counters = Counters({"unrecoverable_error_count", *ELECTION_COUNTERS})
    for at in (0, 15_000):
        seen = {name: sample(at, name, metrics={"unrecoverable_error_count": at}) for name in NAMES[:2]}
        for one in seen.values():
            counters.add(one)
    for restarts, true in (({}, True), ({NAMES[0]: 14_000}, None), ({NAMES[1]: 14_000}, None)):
        status = replace(view(seen), restarts=restarts)
        assert readings(status, counters, 15_000)["thread-errors", NAMES[1]].is_true is true


async def test_election_seen_by_several_servers_fires_once_for_the_cluster() -> None:
    desk = await Desk().start()
    for value in (1, 1, 2, 2):
        desk.see(cnt_election_time=value)
    assert desk.said() == [("election", "", Cause.FIRING)]
    assert "zk1:2181, zk2:2181, zk3:2181" in desk.recorded[0].reason


@pytest.mark.parametrize(("leading_ms", "is_election"), [(3_600_000, False), (4_000, True)])
def test_rejoining_follower_is_no_election(leading_ms, is_election):
    counters = Counters(("looking_count",))
    for at, count in ((0, 1), (15_000, 2)):
        seen = {name: sample(at, name, looking_count=count if name == NAMES[2] else 1) for name in NAMES}
        seen[NAMES[0]] = sample(at, NAMES[0], role=ServerRole.LEADER, uptime_ms=leading_ms, looking_count=1)
        for each in seen.values():
            counters.add(each)

    assert bool(readings(view(seen), counters, 15_000)["election", ""].is_true) is is_election


@pytest.mark.parametrize(("second_probe_at", "is_election"), [(2_000, False), (15_000, True)])
def test_only_address_may_be_a_load_balancer_at_first(second_probe_at, is_election):
    counters = Counters(("looking_count",))
    for at, count in ((0, 1), (second_probe_at, 2)):
        seen = {NAMES[0]: sample(at, NAMES[0], looking_count=count)}
        counters.add(seen[NAMES[0]])

    status = view(seen)
    status = replace(status, servers=status.servers[:1])
    assert bool(readings(status, counters, second_probe_at)["election", ""].is_true) is is_election


async def test_missing_leader_is_critical_but_unknown_leader_is_not() -> None:
    desk = await Desk().start()
    lost = Verdict(Health.NO_QUORUM, "no quorum", quorum=False, looking=NAMES, voters=3, quorum_size=2)
    for _ in range(3):
        desk.see(verdict=Verdict(Health.UNKNOWN, "nobody answers", unknown=NAMES), gone=NAMES)
    assert desk.said() == []
    for _ in range(3):
        desk.see(verdict=lost)
    assert ("no-leader", "", Cause.FIRING) in desk.said()
    assert next(one for one in desk.recorded if one.rule == "no-leader").severity is Severity.CRITICAL


@pytest.mark.parametrize(("servers", "outage"), [(3, ProvenOutage.NO_QUORUM), (1, ProvenOutage.DOWN)])
async def test_start_and_end_of_an_outage_are_recorded_with_its_name(servers: int, outage: ProvenOutage) -> None:
    desk = await Desk().start()

    for _ in range(2):
        desk.see(verdict=Verdict(Health.NO_QUORUM, "", quorum=False, down=NAMES[:servers], servers=servers))
    desk.see(verdict=WELL)

    names = [read_proven_outage(event.reason_phrases) for event in desk.recorded if event.rule == "no-leader"]
    assert names == [outage, outage]


async def test_quorum_loss_alerts_without_extra_delay_once_it_is_certain() -> None:
    losing = Verdict(Health.UNKNOWN, "can't tell", leader=NAMES[0], down=NAMES[1:], voters=3, losing=True)
    lost = Verdict(Health.NO_QUORUM, "no quorum", quorum=False, down=NAMES[1:], looking=NAMES[:1], voters=3)
    desk = await Desk().start()
    for _ in range(9):
        desk.see(2, verdict=losing)
    assert ("no-leader", "", Cause.FIRING) not in desk.said()  # a leader serving for this long has a quorum
    desk.see(2, verdict=WELL)
    desk.see(2, verdict=losing)
    for _ in range(2):
        desk.see(2, verdict=lost)
    assert ("no-leader", "", Cause.FIRING) not in desk.said()
    desk.see(2, verdict=lost)
    assert desk.said().count(("no-leader", "", Cause.FIRING)) == 1


async def test_advice_for_one_server_does_not_mention_the_network_between_servers() -> None:
    desk = await Desk().start()
    for _ in range(2):
        desk.see(verdict=Verdict(Health.NO_QUORUM, "zk1 is down", quorum=False, down=NAMES[:1], servers=1, voters=1))
    reason = next(one.reason for one in desk.recorded if one.rule == "no-leader")
    assert "network" not in reason
    assert reason.endswith("Check the ZooKeeper process and the server log.")


@pytest.mark.parametrize(
    ("well", "text"),
    [
        (WELL, f"{WELL.leader} is the leader (resolved after 30 s)."),
        (Verdict(Health.HEALTHY, "fine", quorum=True, servers=1), "the server is back up (resolved after 30 s)."),
        (Verdict(Health.HEALTHY, "fine", quorum=True, servers=3), "quorum is restored (resolved after 30 s)."),
    ],
)
async def test_recovery_is_worded_as_a_recovery(well: Verdict, text: str) -> None:
    desk = await Desk().start()
    for _ in range(2):
        desk.see(verdict=Verdict(Health.NO_QUORUM, "no quorum", quorum=False, down=NAMES[:1], servers=1, voters=1))
    desk.see(verdict=well)
    assert [one.reason for one in desk.recorded if one.rule == "no-leader"][1:] == [text]


async def test_firing_rule_survives_restart_without_second_notification() -> None:
    desk = await Desk(None, ("prod", *KEY, Severity.WARNING, 5), ("prod", "lost", "", Severity.CRITICAL, 5)).start()
    desk.see(gone=(NAMES[0],))
    assert desk.said() == []
    for _ in range(9):
        desk.see(outstanding_requests=30)
    assert [one for one in desk.said() if one[1] == NAMES[0]] == []
    desk.see(outstanding_requests=2)
    assert (*KEY, Cause.RESOLVED) in desk.said()


async def test_disabled_rules_and_removed_servers_resolve() -> None:
    desk = await Desk(
        None, ("prod", *KEY, Severity.WARNING, 5), ("prod", "server-down", "old:2181", Severity.CRITICAL, 5)
    ).start()
    desk.bus.config = replace(
        desk.bus.config, rules=RulesConfig(default_rule_settings() | {"outstanding-requests": None}, {})
    )
    desk.see(outstanding_requests=30)
    assert {one.reason for one in desk.recorded} == {
        "The rule is disabled.", "The address isn't configured any more, and the ensemble doesn't list it.",
    }  # fmt: skip


def test_rules_are_changed_and_switched_for_all_and_for_one_cluster(tmp_path: Path) -> None:
    text = (
        "[rules]\naverage_latency = 50 for 30s\nheap = off\n[rules:prod]\nznodes = 5\ndata_size = off / 2 GiB for 1h\n"
    )
    config, errors = rules_of(tmp_path, text, "prod")
    assert errors == []
    assert config.for_cluster("dev")["average-latency"] == RuleConfig(50.0, 1000.0, 30.0)
    assert config.for_cluster("dev")["znodes"] == default_rule_settings()["znodes"]
    assert config.for_cluster("prod")["average-latency"] == RuleConfig(50.0, 1000.0, 30.0)
    assert config.for_cluster("prod")["znodes"] == RuleConfig(5.0, None, 60.0)
    assert config.for_cluster("prod")["data-size"] == RuleConfig(None, 2.0**31, 3600.0)
    assert config.for_cluster("prod")["heap"] is None


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("average_latency = fast", "write off, on, or LIMIT for DURATION, such as 100 / 1000 for 1m"),
        ("average_latency = 10 / 5", "the critical limit comes second"),
        ("certificate = 3 / 21", "the critical limit comes second and must be lower"),
        ("average_latency = 10 for ever", "write a duration from 0s to 24h"),
        ("file_descriptors = 120%", "such as 85% for 1m"),
        ("server_down = 3 for 1m", "this rule has no limit"),
        ("znodes = off / off", "a single off disables the rule"),
        ("znodes = -1", "such as 1000000 for 1m"),
    ],
)
def test_invalid_rule_option_names_the_allowed_values(tmp_path: Path, line: str, message: str) -> None:
    _, errors = rules_of(tmp_path, f"[rules]\n{line}\n")
    assert len(errors) == 1
    assert message in errors[0]
    assert line.partition(" ")[0] in errors[0]


def test_rules_for_unknown_cluster_are_an_error(tmp_path: Path) -> None:
    _, errors = rules_of(tmp_path, "[rules:prdo]\nheap = off\n", "prod")
    assert len(errors) == 1
    assert "cluster prdo not found; configured: prod" in errors[0]


@pytest.mark.gate
@given(st.text(max_size=20), st.sampled_from(sorted(rule_options())))
def test_any_rule_text_is_valid_or_a_config_error(text: str, rule: str) -> None:
    try:
        config = parse(rule_options()[rule], text)
    except ValueError:
        return
    assert config is None or config.for_s >= 0


def test_every_rule_has_a_valid_default() -> None:
    assert {"pending-syncs", "breaks-soon", "app-lock-held"} <= {
        name for name, config in default_rule_settings().items() if not config
    }
    assert all(parse(rule, "on") is not None for rule in rule_options().values())


async def test_paths_of_one_ensemble_are_judged_once_and_a_new_first_one_ends_no_alert() -> None:
    desk = await Desk(None, ("solr", "server-down", NAMES[0], Severity.WARNING, 1)).start()
    desk.bus.clusters.names = lambda: ["kafka", "solr"]
    desk.bus.clusters.on_same_ensemble = lambda name: ["kafka", "solr"]
    desk.bus.ensemble.latest = lambda name: replace(view({}), cluster=name)
    judged: list[str] = []
    desk.service.evaluate = lambda view, *_: judged.append(view.cluster)  # type: ignore[method-assign,assignment]  # a spy
    desk.service._on_sampled("", ["kafka", "solr"], [sample(desk.now, NAMES[0])])
    desk.service._on_clusters_changed("")
    assert (judged, desk.recorded) == (["solr"], [])

    desk.service.tracker.states_by_cluster.clear()
    desk.service._on_sampled("", ["kafka", "solr"], [sample(desk.now, NAMES[0])])
    assert judged == ["solr", "kafka"]


async def test_pending_rule_has_the_time_at_which_it_will_fire() -> None:
    desk = await Desk().start()
    down = replace(WELL, health=Health.AT_RISK, followers=NAMES[1:2], down=NAMES[2:], may_fail=0)
    for _ in range(2):
        desk.see(verdict=WELL)
        desk.see(verdict=down, gone=NAMES[2:])
    began = desk.now
    first = [one for one in desk.expected[-1] if one.rule == "server-down"]
    assert first == [PendingRule("server-down", NAMES[2], Severity.CRITICAL, began + 60_000, began, Level.EXPOSED)]
    desk.see(60, verdict=down, gone=NAMES[2:])
    assert ("server-down", NAMES[2], Cause.FIRING) in desk.said()
    assert first[0] in desk.expected[-1]  # until its incident is open
    desk.see(verdict=down, gone=NAMES[2:])
    assert "server-down" not in {one.rule for one in desk.expected[-1]}
