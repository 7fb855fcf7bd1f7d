"""What zkdash says and advises if it only sees the servers through a load balancer."""

from __future__ import annotations

from tests.support.builders.verdicts import NOW, readings, view_of
from zkdash.ensemble.samples import Counters
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.features.forecast.failures import predict_failure
from zkdash.features.restart.advice import advise
from zkdash.status.server_wording import describe_connected_cluster

BALANCER = "zk1:2181"


def with_followers(count: int, minutes_ago: int = 0) -> EnsembleStatus:
    report = f"the hidden leader reported synced_followers={count} {minutes_ago} min ago"
    return view_of("load-balancer", f"3 servers vote; {report}")


def is_at_risk(status: EnsembleStatus) -> bool | None:
    return readings(status, Counters(()), NOW)["quorum-at-risk", ""].is_true


def test_only_the_leaders_count_resolves_the_alert() -> None:
    assert is_at_risk(with_followers(1)) is True
    assert is_at_risk(with_followers(1, minutes_ago=11)) is None
    assert is_at_risk(with_followers(2)) is False


def test_old_count_promises_no_fault_tolerance() -> None:
    assert [with_followers(2, minutes).verdict.may_fail for minutes in (1, 3)] == [1, None]


def test_no_restart_is_recommended() -> None:
    waiting, complete = (advise(with_followers(count), NOW) for count in (1, 2))
    assert (waiting.next, complete.next) == ("", "")
    assert waiting.sentence.startswith("Wait: 2 of 3")
    assert "own address" in complete.sentence


def test_failure_scenario_counts_the_address_as_one_voter() -> None:
    statuses = with_followers(2), with_followers(1), with_followers(2, minutes_ago=3)
    assert [predict_failure(status, [BALANCER]).quorum_survives for status in statuses] == [True, False, None]


def test_summary_warns_against_restarts_while_a_voter_is_missing() -> None:
    missing, complete = (describe_connected_cluster(with_followers(count)) for count in (1, 2))
    assert missing.sentence.startswith("2 of 3")
    assert "don't restart" in missing.effect_on_clients
    assert "restart" not in complete.effect_on_clients
