"""The totals of a month's report count as its rows do: without maintenance, and without unmonitored time."""

from __future__ import annotations

from zoneinfo import ZoneInfo

import pytest

from tests.support.builders.cluster_logs import always_together
from zkdash.features.timeline.months import Month
from zkdash.features.timeline.uptime_report import UptimeReport, _build_row, _sum_downtime
from zkdash.status.uptime import Period, PeriodIndex, UptimeHistory
from zkdash.store.outages import OutageKind
from zkdash.timeline.cluster_log import ClusterLog

WHOLE = Period(0, 1000)


def row(name, *outages, monitored=(WHOLE,), maintenance=()):
    history = UptimeHistory(monitored, PeriodIndex.of(outages), maintenance=PeriodIndex.of(maintenance))
    records = {OutageKind.DOWNTIME: outages}
    return _build_row(name=name, label=name, history=history, records=records, counted=WHOLE, late_start=None)


def total_ratio(*rows):
    month = Month.containing(0, ZoneInfo("UTC"))
    return UptimeReport(month, WHOLE, retention_days=90, rows=rows, counts={}, down_ms=0, is_incomplete=False).ratio


PLAIN = row("plain", Period(100, 200))
MAINTAINED = row("maintained", Period(150, 250), maintenance=[Period(500, 1000)])
WITH_GAP = row("with-gap", Period(100, 900), monitored=[Period(0, 200), Period(800, 1000)])
NEVER_MONITORED = row("never", monitored=[])


@pytest.mark.parametrize(("only", "ratio"), [(PLAIN, 0.9), (MAINTAINED, 0.8), (WITH_GAP, 0.5), (NEVER_MONITORED, None)])
def test_total_of_one_row_is_that_row(only, ratio):
    assert total_ratio(only) == only.uptime.ratio == ratio


def test_rows_weigh_as_much_as_their_counted_time():
    assert total_ratio(PLAIN, MAINTAINED, WITH_GAP, NEVER_MONITORED) == 1 - (100 + 100 + 200) / (1000 + 500 + 400)


def test_downtime_of_separate_ensembles_adds_up():
    assert _sum_downtime([PLAIN, MAINTAINED, WITH_GAP], WHOLE, ClusterLog()) == 100 + 100 + 200


def test_paths_of_one_ensemble_count_their_monitored_downtime_once():
    rows = [PLAIN, MAINTAINED, WITH_GAP]
    assert _sum_downtime(rows, WHOLE, always_together(*(each.name for each in rows))) == (250 - 100) + (900 - 800)
