"""Recurring maintenance stops when it expires or somebody ends it, whichever comes first."""

from __future__ import annotations

from dataclasses import replace

import pytest

from zkdash.alerts.silences import Matchers, Silence, SilenceSource
from zkdash.common.spans import DAY_MS, HOUR_MS
from zkdash.common.tags import ClusterIdentity
from zkdash.features.sharing.status_maintenance import MaintenanceState, _build_entry
from zkdash.status.maintenance import find_next_maintenance, list_current_maintenance, list_maintenance
from zkdash.status.uptime import Period
from zkdash.timeline.cluster_log import DatedIdentity

PROD = ClusterIdentity("prod", "prod")


def at(day, hour=0):
    return (20_000 + day) * DAY_MS + hour * HOUR_MS


NIGHTLY = Silence(
    id=1,
    matchers=Matchers(("prod",)),
    starts_at=at(0),
    ends_at=None,
    window="Mon-Sun 02:00-04:00 UTC",
    reason="backup",
    author="ada",
    source=SilenceSource.PAGE,
    created_at=at(0),
    is_maintenance=True,
    public_message="Nightly backup",
)
ENDS = {
    "ended": {"ended_at": at(1, 3)},
    "expired": {"ends_at": at(1, 3)},
    "ended before it expires": {"ended_at": at(1, 3), "ends_at": at(9)},
    "removed after it expired": {"ends_at": at(1, 3), "ended_at": at(2)},
}


@pytest.fixture(params=ENDS)
def stopped(request):
    """The nightly maintenance, which has stopped halfway through its second night."""
    return replace(NIGHTLY, **ENDS[request.param])


def test_maintenance_without_an_end_recurs():
    assert NIGHTLY.is_active(at(2, 3))
    assert [each.period for each in list_current_maintenance([NIGHTLY], at(2, 3))] == [Period(at(2, 2), at(2, 4))]
    assert find_next_maintenance(NIGHTLY, at(2, 3), at(9)).period == Period(at(3, 2), at(3, 4))


def test_only_the_time_before_the_end_is_maintenance(stopped):
    occurrences = list_maintenance([stopped], {"prod": [DatedIdentity(PROD)]}, at(0), at(9))["prod"]
    assert [each.period for each in occurrences] == [Period(at(0, 2), at(0, 4)), Period(at(1, 2), at(1, 3))]


def test_later_nights_are_neither_silenced_nor_announced(stopped):
    assert not stopped.is_active(at(2, 3))
    assert list_current_maintenance([stopped], at(2, 3)) == ()
    assert find_next_maintenance(stopped, at(2, 3), at(9)) is None


def test_status_page_says_that_it_is_completed(stopped):
    entry = _build_entry(stopped, [PROD], service_count=1, since=at(0), now=at(2, 3))
    assert (entry.state, entry.ends_at, entry.message) == (MaintenanceState.COMPLETED, at(1, 3), "")
