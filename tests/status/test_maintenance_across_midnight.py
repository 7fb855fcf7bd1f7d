"""After midnight, a window still belongs to the day on which it opened."""

from __future__ import annotations

from datetime import datetime
from zoneinfo import ZoneInfo

import pytest

from zkdash.alerts.silences import Matchers, Silence, SilenceSource
from zkdash.features.alerts.maintenance_times import to_time_fields
from zkdash.features.alerts.silence_schedule import Schedule
from zkdash.status.maintenance import list_current_maintenance
from zkdash.status.uptime import Period

ZONE = "Europe/Prague"
SUNDAY, MONDAY = 1, 2


def at(day, hour):
    return int(datetime(2026, 2, day, hour, tzinfo=ZoneInfo(ZONE)).timestamp() * 1000)


WEEKLY = Silence(
    id=1,
    matchers=Matchers(("prod",)),
    starts_at=0,
    ends_at=None,
    window=f"Sun 22:00-03:00 {ZONE}",
    reason="backup",
    author="ada",
    source=SilenceSource.PAGE,
    created_at=0,
    is_maintenance=True,
)


@pytest.mark.parametrize("hour", [0, 2])
def test_it_is_in_progress_since_the_evening(hour):
    assert WEEKLY.is_active(at(MONDAY, hour))
    assert WEEKLY.until(at(MONDAY, hour)) == at(MONDAY, 3)
    (current,) = list_current_maintenance([WEEKLY], at(MONDAY, hour))
    assert current.period == Period(at(SUNDAY, 22), at(MONDAY, 3))


@pytest.mark.parametrize(("day", "hour"), [(SUNDAY, 2), (MONDAY, 3), (MONDAY, 23)])
def test_it_covers_no_other_night(day, hour):
    assert not WEEKLY.is_active(at(day, hour))
    assert list_current_maintenance([WEEKLY], at(day, hour)) == ()


@pytest.mark.parametrize(
    ("hour", "start", "end"), [(2, "2026-02-01T22:00", "2026-02-02T03:00"), (3, "2026-02-08T22:00", "2026-02-09T03:00")]
)
def test_form_shows_the_occurrence_until_it_ends(hour, start, end):
    fields = to_time_fields(Schedule(None, None, WEEKLY.window), at(MONDAY, hour))
    assert (fields["start"], fields["end"]) == (start, end)
