"""A failure that was split at the edges of a maintenance has the totals of its parts."""

from __future__ import annotations

from dataclasses import replace

import pytest

from zkdash.rules.rule import Impact
from zkdash.status.outage_parts import join_parts
from zkdash.status.outages import Outage

FAILURE = Outage(id=1, cluster="a", event_id=1, rule="lost", impact=Impact.UNAVAILABLE, started_at=100)
BEFORE = replace(FAILURE, ended_at=200, unmonitored_ms=1, is_continued=True)
PLANNED = replace(BEFORE, id=2, started_at=200, ended_at=500, unmonitored_ms=20, is_continuation=True, is_planned=True)
AFTER = replace(FAILURE, id=3, started_at=500, ended_at=900, unmonitored_ms=300, is_continuation=True)


def test_joined_outage_has_the_totals_of_all_parts():
    (joined,) = join_parts([AFTER, BEFORE, PLANNED])

    assert (joined.duration_ms(1000), joined.unmonitored_ms) == (800, 321)
    assert joined.ids == [1, 2, 3]
    assert joined.unplanned_parts == [BEFORE, AFTER]


@pytest.mark.parametrize(("ended_at", "is_unwatched"), [(None, False), (500, True)])
def test_it_ends_like_its_last_part_even_if_an_earlier_one_was_worse(ended_at, is_unwatched):
    (joined,) = join_parts([BEFORE, replace(PLANNED, ended_at=ended_at, is_unwatched=is_unwatched, is_continued=False)])

    assert joined.is_downtime
    assert (joined.ended_at, joined.is_unwatched, joined.is_continued) == (ended_at, is_unwatched, False)


@pytest.mark.parametrize("other", [AFTER, replace(PLANNED, cluster="b"), replace(PLANNED, event_id=2)])
def test_record_that_does_not_continue_it_is_not_added(other):
    assert set(join_parts([BEFORE, other])) == {BEFORE, other}
