"""The daily bars of a status page."""

from __future__ import annotations

from zkdash.common.spans import DAY_MS, HOUR_MS, MINUTE_MS
from zkdash.features.sharing.status_days import DayState, build_day_runs
from zkdash.rules.rule import Impact
from zkdash.status.uptime import Period, PeriodIndex, UptimeHistory

TODAY = 20_000 * DAY_MS
NOW = TODAY + 8 * HOUR_MS
ALWAYS = (Period(0, NOW),)


def list_runs(history: UptimeHistory, now: int = NOW) -> list[tuple[int, DayState, str]]:
    return [(run.length, run.state, run.text) for run in build_day_runs(history, PeriodIndex(), now)]


def test_days_without_outages_are_one_run() -> None:
    assert list_runs(UptimeHistory(ALWAYS)) == [(90, DayState.UP, "No downtime")]


def test_days_that_were_not_monitored_are_not_shown_as_up() -> None:
    history = UptimeHistory([Period(TODAY - 2 * HOUR_MS, NOW)])
    assert list_runs(history) == [
        (88, DayState.NOT_MONITORED, "Not monitored"),
        (1, DayState.PARTLY_MONITORED, "Monitored for 2 h, with no downtime"),
        (1, DayState.UP, "No downtime"),
    ]


def test_restart_of_zkdash_leaves_a_day_monitored() -> None:
    history = UptimeHistory([Period(0, TODAY - HOUR_MS), Period(TODAY - HOUR_MS + MINUTE_MS, NOW)])
    assert list_runs(history) == [(90, DayState.UP, "No downtime")]


def test_outage_over_midnight_is_split_and_overlaps_count_once() -> None:
    outages = [Period(TODAY - 10 * MINUTE_MS, TODAY + 5 * MINUTE_MS), Period(TODAY, TODAY + 7 * MINUTE_MS)]
    assert list_runs(UptimeHistory(ALWAYS, PeriodIndex.of(outages))) == [
        (88, DayState.UP, "No downtime"),
        (1, DayState.OUTAGE, "Outage for 10 min"),
        (1, DayState.OUTAGE, "Outage for 7 min"),
    ]


def test_today_shows_an_outage_before_it_is_recorded() -> None:
    runs = build_day_runs(UptimeHistory(ALWAYS), PeriodIndex(), NOW, Impact.UNAVAILABLE)
    assert [(run.length, run.text) for run in runs] == [(89, "No downtime"), (1, "Ongoing outage")]


def test_there_are_90_days_at_midnight() -> None:
    assert sum(run.length for run in build_day_runs(UptimeHistory(ALWAYS), PeriodIndex(), TODAY)) == 90


def test_outage_wins_over_a_disruption_and_that_over_maintenance() -> None:
    def on_days(days_ago: range, hour: int) -> PeriodIndex:
        starts = [TODAY - days * DAY_MS + hour * HOUR_MS for days in days_ago]
        return PeriodIndex(starts, [start + HOUR_MS for start in starts])

    history = UptimeHistory(ALWAYS, outages=on_days(range(1), 1), maintenance=on_days(range(3), 2))
    assert [(run.state, run.text) for run in build_day_runs(history, on_days(range(2), 3), NOW)] == [
        (DayState.UP, "No downtime"),
        (DayState.MAINTENANCE, "Maintenance for 1 h"),
        (DayState.DISRUPTION, "Disruption without downtime, and maintenance for 1 h"),
        (DayState.OUTAGE, "Outage for 1 h, and maintenance for 1 h"),
    ]
