"""When the cause of an outage is looked at again."""

from __future__ import annotations

import pytest

from zkdash.rules.rule import Impact
from zkdash.status.outages import Outage
from zkdash.status.review import plan_next_review
from zkdash.status.story import FaultLocation

STARTED_AT = 1_790_000_000_000
ENDED_AT = STARTED_AT + 600_000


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


@pytest.mark.parametrize("after_ms", [0, 60_000])
def test_outage_is_reviewed_for_a_minute_after_its_end(after_ms):
    assert find_wait_ms(make_outage(ended_at=ENDED_AT), ENDED_AT + after_ms) == 10_000


@pytest.mark.parametrize("fault", [FaultLocation.ENSEMBLE, FaultLocation.ZKDASH])
@pytest.mark.parametrize("after_ms", [60_001, -60_001], ids=["later", "clock was set back"])
def test_reviews_end_when_probes_can_no_longer_change_the_cause(fault, after_ms):
    assert plan_next_review(make_outage(ended_at=ENDED_AT, fault=fault), ENDED_AT + after_ms) is None
