"""Which changes of servers make a period with a server down, and what its row says. Times are seconds."""

from dataclasses import replace

import pytest

from zkdash.alerts.incidents import CALM_REASON, Incident
from zkdash.common.events import Cause, Severity, State
from zkdash.common.tags import ClusterIdentity
from zkdash.ensemble.server_states import ServerState, ServerStateChange
from zkdash.features.timeline.down_rows import build_down_rows, describe_lead_up, find_explained, join_with_outages
from zkdash.features.timeline.explanation import describe_election, drop_alerts_of_periods
from zkdash.features.timeline.outage_rows import OutageRow
from zkdash.rules.rule import Impact
from zkdash.status.down_periods import ClusterRecord, find_down_periods
from zkdash.status.outages import Outage
from zkdash.status.uptime import Period
from zkdash.timeline.events import LaneSegment

END = 10_000


def change(at, server, was, now, **fields):
    return ServerStateChange("a", server, at * 1000, was and ServerState(was), ServerState(now), **fields)


def absent(start, end, server="zk1", state="down", **recovery):
    return [change(start, server, "follower", state), change(end, server, state, "follower", **recovery)]


def outage(start, end, impact=Impact.UNAVAILABLE, **fields):
    times = {"started_at": start * 1000, "ended_at": end and end * 1000}
    return Outage(id=start, cluster="a", event_id=start, rule="lost", impact=impact, **times, **fields)


def alert(rule, start, end, subject="", **fields):
    opened = {"opened_at": start * 1000, "opened_event_id": 1, "last_seen_at": 0, "resolved_at": end and end * 1000}
    return Incident(1, "a", rule, subject, Severity.WARNING, Cause.FIRING, "", **opened, **fields)


def session(*edges):
    """The session is connected, except from the first edge to the second, and so on."""
    times = [0, *edges, END]
    states = (State.CONNECTED, None)
    return [LaneSegment(states[i % 2], times[i] * 1000, times[i + 1] * 1000) for i in range(len(times) - 1)]


def find(changes, **fields):
    record = ClusterRecord(
        cluster="a",
        window=Period(0, END * 1000),
        reaches_present=True,
        changes=sorted(changes, key=lambda each: each.at),
        exact_since={},
        session=session(),
        outages=(),
        alerts=(),
        is_at_risk_now=False,
    )
    return find_down_periods(replace(record, **fields))


def describe(periods):
    rows = build_down_rows(periods, (), {"a": "a"}, repeats_within_ms=600_000)
    return [
        f"{row.title}. {row.summary} {'ongoing' if row.is_ongoing else row.duration_text} {row.gap_text}".strip()
        for row in rows
    ]


DIES = change(100, "zk1", "follower", "down")
FLAPS = [each for at in range(100, 1000, 180) for each in absent(at, at + 60)]
CASES = {
    "tolerance left": (absent(100, 700), {}, ["Server down. zk1 was down. 10 min"]),
    "no tolerance left": (
        absent(100, 700),
        {"alerts": [alert("quorum-at-risk", 101, 702)]},
        ["At risk. zk1 was down, with no fault tolerance left. 10 min"],
    ),
    "a second server for a while": (
        absent(100, 3700) + absent(400, 700, "zk2"),
        {"alerts": [alert("quorum-at-risk", 400, 700)]},
        ["At risk. zk1 and zk2 were down. No fault tolerance was left for 5 min of that time. 1 h"],
    ),
    "one of three, too briefly for an alert": (
        absent(100, 120),
        {"has_always_had_three_voters": True},
        ["At risk. zk1 was down, with no fault tolerance left. 20 s"],
    ),
    "a flapping alert proves nothing": (
        absent(100, 700),
        {"alerts": [alert("quorum-at-risk", 0, 900, resolved_why=CALM_REASON)]},
        ["Server down. zk1 was down. 10 min"],
    ),
    "at risk before the rule fires": (
        [DIES],
        {"is_at_risk_now": True},
        ["At risk. zk1 is down, with no fault tolerance left. ongoing"],
    ),
    "beyond a past range": ([DIES], {"reaches_present": False}, ["Server down. zk1 was down. at least 2 h 45 min"]),
    "starting up": (
        [DIES, change(690, "zk1", "down", "not serving"), change(700, "zk1", "not serving", "follower")],
        {},
        ["Server down. zk1 was down. 10 min"],
    ),
    "frozen": (absent(100, 700, state="silent"), {}, ["Server down. zk1 was unresponsive. 10 min"]),
    "never stopped": (absent(100, 700, kept_running=True), {}, ["Server down. zk1 was unresponsive. 10 min"]),
    "only zkdash was cut off": (absent(100, 700, state="silent", kept_serving=True), {}, []),
    "an election": (absent(100, 103, state="not serving"), {}, []),
    "can't rejoin": (absent(100, 700, state="not serving"), {}, ["Server down. zk1 was not serving requests. 10 min"]),
    "standalone": ([change(100, "zk1", "standalone", "down"), change(103, "zk1", "down", "standalone")], {}, []),
    "never reached": ([change(1, "zk1", None, "not reachable")], {}, []),
    "never reached, but missed by the leader": (
        [change(1, "zk1", None, "not reachable")],
        {"alerts": [alert("server-down", 2, None, "zk1")]},
        ["Server down. zk1 is unreachable. ongoing"],
    ),
    "refusing from the start, perhaps at an old address": ([change(1, "zk1", None, "down")], {}, []),
    "dead from the start, by the verdict": (
        [change(1, "zk1", None, "down")],
        {"failed_now": ["zk1"]},
        ["Server down. zk1 is down. ongoing"],
    ),
    "across a restart of zkdash": (
        [DIES, change(401, "zk1", None, "down"), change(700, "zk1", "down", "follower")],
        {"session": session(340, 400)},
        ["Server down. zk1 was down. 10 min 1 min not monitored"],
    ),
    "back while not monitored": (
        [DIES, change(5001, "zk1", None, "follower")],
        {"session": session(400, 5000)},
        ["Server down. zk1 was down. at least 5 min"],
    ),
    "failed while not monitored": (
        [change(401, "zk1", None, "down"), change(701, "zk1", "down", "follower")],
        {"session": session(100, 400)},
        ["Server down. zk1 was down. at least 5 min"],
    ),
    "no longer monitored": ([DIES], {"session": session(400)}, ["Server down. zk1 was down. at least 5 min"]),
    "zkdash was offline": (absent(100, 700, state="silent"), {"outages": [outage(98, 703, is_own_fault=True)]}, []),
    "only an outage": (absent(100, 704) + absent(99, 700, "zk2"), {"outages": [outage(101, 701)]}, []),
    "still down after an outage": (
        [DIES, *absent(100, 400, "zk2")],
        {"outages": [outage(100, 400)]},
        ["Server down. zk1 is down. ongoing"],
    ),
    "flapping": (FLAPS, {}, ["Server down. zk1 was down 5 times. 5 min total"]),
    "too often to read": (FLAPS, {"exact_since": {"zk1": 500_000}}, ["Server down. zk1 was down at times."]),
}


@pytest.mark.parametrize("name", CASES)
def test_row_says_what_is_known(name):
    changes, fields, rows = CASES[name]
    assert describe(find(changes, **fields)) == rows


def test_period_that_turns_into_an_outage_shares_its_row():
    record = outage(700, 800)
    periods = find(absent(100, 800) + absent(700, 800, "zk2") + absent(5000, 5060), outages=[record])

    (row,), others = join_with_outages([OutageRow((record,), {"a": ClusterIdentity("a", "a")})], periods)

    assert describe_lead_up(row.lead_up) == "Before that, zk1 was down for 10 min."
    assert [period.start for period in others] == [5_000_000]


def test_only_a_disconnect_at_the_failure_and_its_own_alerts_belong_to_a_period():
    periods = find(absent(100, 7000))
    at_once, later = outage(99, 100, Impact.NONE), outage(3000, 3004, Impact.NONE)
    alerts = [alert("server-down", 101, 7000), alert("disk-use", 200, None), alert("server-down", 9000, None)]

    assert find_explained([at_once, later], {"a": periods}) == [at_once]
    assert drop_alerts_of_periods(alerts, periods) == alerts[1:]


def test_disconnect_just_after_a_brief_absence_is_in_its_row():
    periods, late = find(absent(100, 102)), outage(105, 106, Impact.NONE)

    (row,) = build_down_rows(periods, find_explained([late], {"a": periods}), {"a": "a"}, 0)

    assert row.disconnects == (late,)


def test_paths_of_an_ensemble_share_a_row():
    (period,) = find(absent(100, 700))
    (row,) = build_down_rows([period, replace(period, cluster="b")], (), {"a": "A", "b": "B"}, 0)
    assert row.headline == "A and B: server down"


@pytest.mark.parametrize(
    ("changes", "result"),
    [
        ([("zk3", "leader", "down"), ("zk2", "follower", "leader")], "zk2 took over from zk3."),
        ([("zk2", "follower", "leader"), ("zk3", "leader", "silent")], "zk2 took over from zk3."),
        ([("zk3", "leader", "not serving"), ("zk3", "not serving", "leader")], "zk3 was elected again."),
        ([("zk3", "leader", "silent"), ("zk3", "silent", "leader")], ""),
        ([], ""),
    ],
)
def test_election_names_its_winner(changes, result):
    assert describe_election(change(1, *each) for each in changes) == result
