"""Whether a cluster accepts writes, decided from two checks."""

from __future__ import annotations

import pytest

from tests.support.builders.verdicts import NOW, ensemble, readings
from zkdash.common.events import Severity
from zkdash.ensemble.samples import Counters
from zkdash.ensemble.verdict import EnsembleStatus, Health, account_for_stuck_writes, assess_ensemble
from zkdash.zookeeper.states import NOT_CHECKED, CheckStatus, WriteStatus

NEW = CheckStatus()


def test_write_status_is_unknown_before_the_first_answer() -> None:
    assert NEW.answered is None
    assert WriteStatus(NEW, NEW).stuck_since is None
    assert NOT_CHECKED.stuck_since is None


def test_an_answer_confirms_writes() -> None:
    assert NEW.confirmed(1000, 6.5) == CheckStatus(answered=True, confirmed_at=1000, latency_ms=6.5)


def test_writes_are_stuck_since_the_first_request_without_an_answer() -> None:
    silent = NEW.confirmed(1000, 6.5).unanswered(2000).unanswered(9000)
    assert (silent.answered, silent.unanswered_since) == (False, 2000)
    assert (silent.confirmed_at, silent.latency_ms) == (1000, 6.5)
    assert WriteStatus(sync=silent, commits=NEW).stuck_since == 2000
    assert WriteStatus(sync=silent, commits=NEW.unanswered(500)).stuck_since == 500
    assert silent.confirmed(9500, 3.0).unanswered_since is None


def test_lost_connection_proves_nothing_about_writes() -> None:
    lost = NEW.confirmed(1000, 6.5).unanswered(2000).as_unknown("connection refused")
    assert (lost.answered, lost.unanswered_since, lost.reason) == (None, None, "connection refused")
    assert lost.confirmed_at == 1000
    assert lost.confirmed(9000, 1.0).reason == ""


def test_cluster_with_stuck_writes_is_not_healthy() -> None:
    servers, samples = ensemble(("leader", "follower", "follower"))
    well = assess_ensemble(servers, samples, NOW)
    stuck = account_for_stuck_writes(well, WriteStatus(sync=NEW.unanswered(NOW)))
    assert (well.health, stuck.health) == (Health.HEALTHY, Health.NO_WRITES)
    assert stuck.sentence == f"writes stalled; {well.sentence}"
    assert (
        account_for_stuck_writes(well, WriteStatus(NEW.confirmed(NOW, 5.0), NEW.as_unknown("connection refused")))
        == well
    )


@pytest.mark.slow
def test_each_check_has_a_critical_rule_and_both_together_are_one_incident() -> None:
    def rules(writes: WriteStatus) -> dict[str, bool | None]:
        found = readings(EnsembleStatus("c", writes=writes), Counters(()), NOW)
        both = {name: found[name, ""] for name in ("sync-timeout", "commit-timeout")}
        assert {one.severity for one in both.values() if one.is_true} <= {Severity.CRITICAL}
        return {name: one.is_true for name, one in both.items()}

    well, silent = NEW.confirmed(NOW, 5.0), NEW.unanswered(NOW)
    assert rules(WriteStatus(well, well)) == {"sync-timeout": False, "commit-timeout": False}
    assert rules(WriteStatus(silent, well)) == {"sync-timeout": True, "commit-timeout": None}
    assert rules(WriteStatus(well, silent)) == {"sync-timeout": False, "commit-timeout": True}
    assert rules(WriteStatus(silent, silent)) == {"sync-timeout": True, "commit-timeout": None}
    assert rules(NOT_CHECKED) == {"sync-timeout": None, "commit-timeout": None}
    assert rules(WriteStatus(CheckStatus(is_switched_off=True), NEW))["sync-timeout"] is False  # else it'd fire forever
