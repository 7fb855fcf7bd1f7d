"""When the cause of an outage is looked at again, and what other zones prove about it."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from tests.support.builders.observations import connected, lost, suspended
from tests.support.services.past import event
from zkdash.alerts.incidents import CLUSTER_IS_GONE
from zkdash.apps.application import ClusterApplications
from zkdash.rules.rule import Impact
from zkdash.status import review
from zkdash.status.evidence import Evidence
from zkdash.status.outages import Outage
from zkdash.status.review import plan_next_review
from zkdash.status.story import FaultLocation
from zkdash.status.tracker import TrackedOutage
from zkdash.store.incidents import IncidentFilter

STARTED_AT = 1_790_000_000_000
ENDED_AT = STARTED_AT + 600_000
ONLY_THIS_ZONE = "The cluster was unreachable from this zone, but other zones stayed connected."


def make_outage(**fields):
    return Outage(
        id=1, cluster="a", event_id=1, rule="lost", impact=Impact.UNAVAILABLE, started_at=STARTED_AT, **fields
    )


def find_wait_ms(outage, now):
    return plan_next_review(outage, now) - now


@pytest.mark.parametrize(("age_ms", "wait_ms"), [(0, 2_000), (40_000, 10_000), (3_600_000, 60_000)])
def test_ongoing_outage_is_reviewed_less_often_as_it_ages(age_ms, wait_ms):
    assert find_wait_ms(make_outage(), STARTED_AT + age_ms) == wait_ms


def test_own_fault_is_reviewed_often_because_it_may_hide_an_outage():
    assert find_wait_ms(make_outage(fault=FaultLocation.ZKDASH), STARTED_AT + 3_600_000) == 2_000


@pytest.mark.parametrize(("after_ms", "wait_ms"), [(0, 2_000), (2_000, 10_000), (60_000, 10_000)])
def test_outage_is_reviewed_for_a_minute_after_its_end(after_ms, wait_ms):
    assert find_wait_ms(make_outage(ended_at=ENDED_AT), ENDED_AT + after_ms) == wait_ms


@pytest.mark.parametrize("fault", [FaultLocation.ENSEMBLE, FaultLocation.ZKDASH])
@pytest.mark.parametrize("after_ms", [60_001, -60_001], ids=["later", "clock was set back"])
def test_reviews_end_when_probes_can_no_longer_change_the_cause(fault, after_ms):
    assert plan_next_review(make_outage(ended_at=ENDED_AT, fault=fault), ENDED_AT + after_ms) is None


@pytest.mark.parametrize(
    ("lost_from", "alerts", "is_own_fault"), [("all", [], True), ("all", ["an alert"], False), ("any", [], False)]
)
async def test_loss_that_other_zones_did_not_confirm_is_no_outage(monkeypatch, lost_from, alerts, is_own_fault):
    observations = suspended("a", STARTED_AT), lost("a", STARTED_AT + 10_000), connected("a", ENDED_AT)
    evidence = Evidence(tuple(map(event, observations)), was_blind=False, now=ENDED_AT)
    monkeypatch.setattr(review, "read_own_evidence", AsyncMock(return_value=evidence))
    monkeypatch.setattr(review, "measure_unmonitored_ms", AsyncMock(return_value=0))
    sources = AsyncMock(config=SimpleNamespace(alerting=SimpleNamespace(lost_from=lost_from)))
    sources.store.read.return_value = []
    sources.apps.latest = lambda _cluster: ClusterApplications()
    during_outage = IncidentFilter(("a",), rules=CLUSTER_IS_GONE, since=STARTED_AT, until=ENDED_AT + 1)
    sources.alerts.incidents.side_effect = lambda wanted, *_, **__: alerts if wanted == during_outage else []
    sources.blind_periods.find_start.side_effect = lambda at: at

    outage, _ = await review.review_cause(sources, TrackedOutage(make_outage(ended_at=ENDED_AT), set(), 1), ENDED_AT)

    assert outage.is_own_fault is is_own_fault
    assert outage.started_at == STARTED_AT
    assert (outage.cause == ONLY_THIS_ZONE) is is_own_fault
