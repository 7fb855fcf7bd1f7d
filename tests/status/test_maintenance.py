"""What planned maintenance does to the records and the uptime. Times are seconds after the log's start."""

from dataclasses import replace
from datetime import UTC, datetime

import pytest

from tests.support.builders.event_logs import (
    ALL_KINDS,
    LOSS,
    NEW_SESSION,
    T0,
    at,
    fires,
    one_run,
    resolves,
    site_after,
)
from zkdash.alerts.silences import Matchers, SilenceDraft
from zkdash.common.clock import now_ms
from zkdash.common.spans import DAY_MS, MINUTE_MS
from zkdash.config.windows import parse_windows
from zkdash.status import recorder
from zkdash.store.outages import OutageFilter, OutageKind

OUTAGE = LOSS | {60: NEW_SESSION}


def planned(start, end, *, created=0, **matchers):
    filters = Matchers(**{"clusters": ("a",)} | matchers)
    return SilenceDraft(filters, "upgrade", "ada", at(start), at(end), is_maintenance=True), at(created)


def silenced(start, end):
    draft, created_at = planned(start, end)
    return replace(draft, is_maintenance=False), created_at


async def describe(site):
    records = sorted(await site.platform.outages.find(ALL_KINDS, 10), key=lambda record: record.started_at)
    for kind in OutageKind:  # the database agrees about the kinds
        found = await site.platform.outages.find(OutageFilter(kinds=[kind]), 10)
        assert set(found) == {record for record in records if record.kind is kind}

    uptime = (await site.platform.outages.read_uptime(["a"], T0))["a"].compute_uptime(T0, now_ms())
    lines = [f"{each.kind} {(each.started_at - T0) // 1000}-{(each.ended_at - T0) // 1000}" for each in records]
    return [
        *lines,
        f"up {uptime.up_ms // 1000}, down {uptime.down_ms // 1000}, neither {uptime.maintenance_ms // 1000}",
    ]


UNEXCUSED = ["downtime 10-60", "up 50, down 50, neither 0"]
CASES = {
    "no outage": ({}, [planned(5, 80)], ["up 25, down 0, neither 75"]),
    "within": (OUTAGE, [planned(5, 80)], ["planned 10-60", "up 25, down 0, neither 75"]),
    "beyond its end": (OUTAGE, [planned(5, 40)], ["planned 10-40", "downtime 40-60", "up 45, down 20, neither 35"]),
    "reconnect just after its end": (OUTAGE, [planned(5, 57)], ["planned 10-60", "up 45, down 0, neither 55"]),
    "before its start": (OUTAGE, [planned(30, 80)], ["downtime 10-30", "planned 30-60", "up 30, down 20, neither 50"]),
    "around": (
        OUTAGE,
        [planned(25, 45)],
        ["downtime 10-25", "planned 25-45", "downtime 45-60", "up 50, down 30, neither 20"],
    ),
    "one after another": (OUTAGE, [planned(5, 30), planned(30, 80)], ["planned 10-60", "up 25, down 0, neither 75"]),
    "just after it": (OUTAGE, [planned(2, 9)], ["downtime 10-60", "up 43, down 50, neither 7"]),
    "dated back": (OUTAGE, [planned(5, 80, created=70)], ["downtime 10-60", "up 40, down 50, neither 10"]),
    "ordinary silence": (OUTAGE, [silenced(5, 80)], UNEXCUSED),
    "of one server": (OUTAGE, [planned(5, 80, subjects=("zk1:2181",))], UNEXCUSED),
    "of one rule": (OUTAGE, [planned(5, 80, rules=("server-down",))], UNEXCUSED),
    "of another cluster": (OUTAGE, [planned(5, 80, clusters=("b",))], UNEXCUSED),
    "data loss": (
        {10: fires("data-lost"), 90: resolves("data-lost")},
        [planned(5, 80)],
        ["data-loss 10-90", "up 25, down 0, neither 75"],
    ),
    "application": (
        {10: fires("app-unavailable"), 90: resolves("app-unavailable")},
        [planned(5, 80)],
        ["planned 10-80", "application 80-90", "up 25, down 0, neither 75"],
    ),
    "rule that dates it back to before its start": (
        {
            21: fires("sync-timeout"),
            30: fires("no-leader", since=5),
            60: resolves("no-leader"),
            61: resolves("sync-timeout"),
        },
        [planned(20, 80)],
        ["downtime 5-20", "planned 20-61", "up 25, down 15, neither 60"],
    ),
    "rule that fires after its end, about a time before": (
        LOSS | {48: fires("server-down"), 50: fires("no-leader", since=9), 60: NEW_SESSION, 61: resolves("no-leader")},
        [planned(5, 40)],
        ["planned 9-40", "downtime 40-61", "up 44, down 21, neither 35"],
    ),
}


@pytest.mark.parametrize("case", CASES)
async def test_only_maintenance_of_the_whole_cluster_excuses_an_outage(tmp_path, case):
    steps, silences, expected = CASES[case]
    async with site_after(tmp_path, one_run(steps), silences=silences) as site:
        assert await describe(site) == expected


@pytest.mark.parametrize("case", ["beyond its end", "around"])
async def test_records_are_split_once_when_continued_from_the_store(tmp_path, store_url, monkeypatch, case):
    monkeypatch.setattr(recorder, "EVENTS_PER_STEP", 1)
    steps, silences, expected = CASES[case]
    warnings = {second: fires("server-down") for second in (28, 33, 47, 52, 55)}
    async with site_after(tmp_path, one_run(steps | warnings), store_url=store_url, silences=silences) as site:
        assert await describe(site) == expected


@pytest.mark.parametrize(
    "window",
    [
        "02:30-03:30 Europe/Prague",
        "Sat 23:00-02:15 America/New_York; Sun 01:00-04:00 Australia/Lord_Howe",
        "Sun 00:00-24:00 Asia/Kathmandu",
    ],
)
@pytest.mark.parametrize("day", ["2026-03-07", "2026-03-28", "2026-04-03", "2026-10-24", "2026-10-31"])
def test_recurring_maintenance_is_when_its_silence_is_active_also_when_clocks_change(window, day):
    windows = parse_windows(window)
    since = round(datetime.fromisoformat(day).replace(tzinfo=UTC).timestamp() * 1000) + 7 * MINUTE_MS
    times = windows.list_open_times(since, since + 3 * DAY_MS)

    moments = range(since, since + 3 * DAY_MS, 4 * MINUTE_MS)
    listed = [moment for moment in moments if any(start <= moment < end for start, end in times)]
    assert listed
    assert listed == list(filter(windows.contains, moments))
