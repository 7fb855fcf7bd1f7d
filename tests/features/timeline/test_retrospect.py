"""What the verdict on a time range makes of the facts."""

from dataclasses import replace

import pytest

from zkdash.ensemble.server_states import ServerState, ServerStateChange
from zkdash.features.sessions.coverage import ADDRESSES_CHECK, LOSSES_CHECK, SessionVisibility
from zkdash.features.sessions.verdict import LossKind
from zkdash.features.timeline.latency import Interval, Latency
from zkdash.features.timeline.leadership import Leadership, find_leadership
from zkdash.features.timeline.retrospect import has_long_gap, judge_range
from zkdash.features.timeline.retrospect_facts import Expiries, Facts, SimilarRecords, SlownessAlert
from zkdash.rules.rule import Impact
from zkdash.status.outages import UNREACHABLE, Outage
from zkdash.status.story import FaultLocation
from zkdash.status.uptime import Period
from zkdash.store.outages import OutageMark

CHECKED = SessionVisibility(losses_check=LOSSES_CHECK, addresses_check=ADDRESSES_CHECK, checked_since=1)
STOCK = replace(
    CHECKED, losses_check=LOSSES_CHECK.needs_word("dump", ["zk1"]), checked_since=None, is_prevented_by_servers=True
)


def seconds(start, end):
    return Period(start * 1000, end * 1000)


WINDOW = seconds(1000, 2000)
CALM = Facts(
    cluster="a",
    window=WINDOW,
    now=3_000_000,
    monitored=[WINDOW],
    leadership=Leadership(leader="zk1"),
    expiries=Expiries(count_by_kind={}, visibility=CHECKED),
    latency=Latency(peak_ms=6, usual_ms=4, slowest=Interval(0, 0, 60_000)),
    range_parameters={"range": "1h"},
)


def judge(**changes):
    facts = replace(CALM, **changes)
    around = [seconds(0, 1000), seconds(2000, 3000)]
    return judge_range(replace(facts, has_long_gap=has_long_gap(WINDOW, [*around, *facts.monitored], facts.now)))


def record(lasts_s=23, count=1, **fields):
    known = {"impact": Impact.UNAVAILABLE, "name": "no quorum", "fault": FaultLocation.ENSEMBLE, "rule": "lost"}
    ended_at = lasts_s and 1_500_000 + int(lasts_s * 1000)
    outage = Outage(id=7, cluster="a", event_id=1, started_at=1_500_000, ended_at=ended_at, **known | fields)
    return SimilarRecords(outage, count)


def disconnect(lasts_s, fault):
    return record(lasts_s, impact=Impact.NONE, name="", rule="suspended", fault=fault)


def test_calm_range_says_what_was_checked():
    found = judge()
    assert (found.title, found.remark) == ("No sign of trouble", "")
    assert [row.sentence for row in (found.outages, found.elections, found.sessions, found.latency)] == [
        "Quorum throughout.",
        "None. zk1 was the leader.",
        "None.",
        "Up to 6 ms. Usually 4 ms.",
    ]


@pytest.mark.parametrize(
    ("similar", "verdict", "text"),
    [
        (record(), "trouble", "No quorum for 23 s"),
        (record(None), "trouble", "No quorum"),
        (record(is_planned=True), "trouble", "No quorum for 23 s"),
        (record(mark=OutageMark.PLANNED), "trouble", "No quorum for 23 s"),
        (record(impact=Impact.NO_WRITES, fault=FaultLocation.UNKNOWN), "trouble", "Writes stalled for 23 s"),
        (record(impact=Impact.DATA_LOST, fault=FaultLocation.UNKNOWN), "trouble", "Data loss for 23 s"),
        (record(name=UNREACHABLE), "trouble", "Unreachable for 23 s"),
        (disconnect(2, FaultLocation.ENSEMBLE), "trouble", "Not serving for 2 s"),
        (disconnect(2, FaultLocation.ELECTION), "trouble", "No outage"),
        (record(name=UNREACHABLE, fault=FaultLocation.UNREACHABLE), "partly-monitored", "Unreachable for 23 s"),
        (record(name=UNREACHABLE, fault=FaultLocation.LINK), "partly-monitored", "Unreachable for 23 s"),
        (disconnect(6, FaultLocation.UNKNOWN), "partly-monitored", "Disconnected for 6 s"),
        (disconnect(None, FaultLocation.UNKNOWN), "partly-monitored", "Disconnected"),
        (disconnect(0.2, FaultLocation.UNKNOWN), "no-sign", "No outage"),
        (disconnect(6, FaultLocation.SERVER), "no-sign", "No outage"),
        (record(mark=OutageMark.NOT_AN_OUTAGE), "no-sign", "No outage"),
    ],
)
def test_only_a_proven_failure_is_trouble(similar, verdict, text):
    found = judge(records=[similar])
    assert (found.verdict, found.outages.text) == (verdict, text)


def test_several_outages_are_counted_and_the_longest_is_linked():
    longest = record(90, cause="zk1 and zk2 stopped. Then more.")
    found = judge(records=[record(count=2), SimilarRecords(replace(longest.longest, id=9), 1)])
    assert found.outages.context == ["The longest of 3 outages", "zk1 and zk2 stopped"]
    assert found.outages.evidence == "/timeline/outages/9"


def test_what_does_not_count_is_mentioned():
    denied = record(mark=OutageMark.NOT_AN_OUTAGE)
    found = judge(records=[denied], just_before=[record().longest], down_servers=["zk3"])
    assert found.verdict == "no-sign"
    assert found.outages.context == [
        "An outage ended just before, at 1970-01-01T00:25:23.000Z",
        "1 record is marked as not an outage",
        "zk3 was down",
    ]


@pytest.mark.parametrize(
    ("monitored", "title", "text"),
    [
        ([], "Not monitored", "Not monitored"),
        ([seconds(1500, 2000)], "Only partly monitored", "Not monitored until 1970-01-01T00:25:00.000Z"),
        ([seconds(1000, 1500)], "Only partly monitored", "Not monitored from 1970-01-01T00:25:00.000Z on"),
        ([seconds(1000, 1500), seconds(1511, 2000)], "Only partly monitored", "Not monitored for 11 s from 1970"),
        ([seconds(1000, 1500), seconds(1510, 2000)], "No sign of trouble", "No outage"),
    ],
)
def test_gap_above_ten_seconds_leaves_no_row_at_none(monitored, title, text):
    found = judge(monitored=monitored)
    assert found.title == title
    assert found.outages.sentence.startswith(text)
    assert (found.elections.text == "None") == (found.sessions.text == "None") == (found.verdict == "no-sign")


@pytest.mark.parametrize(
    ("gap", "window", "is_long"),
    [
        (seconds(100, 130), seconds(50, 102), True),
        (seconds(100, 130), seconds(50, 100), False),
        (seconds(100, 109), seconds(50, 150), False),
        (seconds(100, 109), seconds(98, 108), True),
    ],
)
def test_gap_counts_as_a_whole_or_as_half_of_the_range(gap, window, is_long):
    assert has_long_gap(window, [Period(0, gap.start), Period(gap.end, 200_000)], now=200_000) == is_long


def test_trouble_outweighs_a_gap_and_names_it():
    found = judge(records=[record()], monitored=[seconds(1400, 2000)])
    assert found.verdict == "trouble"
    assert found.outages.context[-1].startswith("Not monitored until")


def test_outage_is_only_trouble_where_zkdash_saw_it():
    across_restart = record(900, unmonitored_ms=600_000)
    assert judge(records=[across_restart], monitored=[]).title == "Not monitored"
    assert judge(records=[across_restart], monitored=[seconds(1000, 1600)]).verdict == "trouble"


def test_missing_records_are_no_all_clear():
    assert judge(may_lack_records=True).title == "Not known yet"


@pytest.mark.parametrize(
    ("counts", "visibility", "outcome", "sentence"),
    [
        ({}, STOCK, "unknown", "Not checked. The servers don't allow the command dump."),
        ({}, replace(STOCK, has_only_counts=True), "unknown", "None recorded."),
        ({}, replace(CHECKED, checked_since=1_000_001), "unknown", "None recorded. Only known to be complete since"),
        ({LossKind.CLIENT: 2}, CHECKED, "fine", "2 expired. Because of the client."),
        ({LossKind.CLIENT: 2}, STOCK, "unknown", "2 expired. Because of the client. Others may have gone unseen."),
        ({LossKind.UNKNOWN: 1}, CHECKED, "unknown", "1 expired. For an unknown reason."),
        ({LossKind.CLIENT: 1, LossKind.ELECTION: 2}, STOCK, "trouble", "3 expired. 2 because of an election. 1 bec"),
        *(
            ({kind: 1}, CHECKED, "trouble", "1 expired")
            for kind in (LossKind.SERVER, LossKind.ENSEMBLE, LossKind.LIMIT)
        ),
    ],
)
def test_expired_sessions(counts, visibility, outcome, sentence):
    found = judge(expiries=Expiries(count_by_kind=counts, visibility=visibility))
    assert found.sessions.outcome == outcome
    assert found.sessions.sentence.startswith(sentence)
    assert found.verdict == ("trouble" if outcome == "trouble" else "no-sign")
    assert bool(found.remark) == (outcome == "unknown")


@pytest.mark.parametrize(
    ("peak_ms", "slowest_ms", "usual_ms", "outcome"),
    [
        (99, 0, 1, "fine"),
        (140, 120, 110, "fine"),
        (900, 99, 4, "unknown"),
        (900, 300, None, "unknown"),
        (900, 100, 4, "trouble"),
        (900, 330, 110, "trouble"),
    ],
)
def test_latency_must_be_high_unusual_and_lasting(peak_ms, slowest_ms, usual_ms, outcome):
    latency = Latency(peak_ms=peak_ms, usual_ms=usual_ms, slowest=Interval(slowest_ms, 0, 60_000))
    assert judge(latency=latency).latency.outcome == outcome


def test_alert_about_slowness_is_trouble_without_a_measurement():
    found = judge(latency=None, slowness_alerts=[SlownessAlert(3, "JVM pauses", 1_500_000)])
    assert (found.verdict, found.latency.text, found.latency.evidence) == (
        "trouble",
        "JVM pauses",
        "/alerts/incidents/3",
    )
    assert judge(latency=None).remark == "Latency wasn't measured."


def change(at_s, server, was, now, epoch=None, **fields):
    return ServerStateChange(
        "a", server, at_s * 1000, was and ServerState(was), ServerState(now), epoch=epoch, **fields
    )


LEADS = change(500, "zk1", None, "leader", 1)


@pytest.mark.parametrize(
    ("changes", "verdict", "sentence"),
    [
        (
            [change(1500, "zk1", "leader", "down"), change(1501, "zk2", "follower", "leader", 2)],
            "trouble",
            "1 election",
        ),
        ([change(1500, "zk1", "leader", "leader", 2)], "trouble", "1 election"),
        ([change(1995, "zk1", "leader", "silent"), change(2006, "zk2", "follower", "leader", 2)], "trouble", "1 elec"),
        ([change(2003, "zk1", "leader", "down"), change(2004, "zk2", "follower", "leader", 2)], "no-sign", "None. zk1"),
        ([change(1500, "zk1", None, "leader", 1)], "no-sign", "None."),
        ([change(1500, "zk1", "leader", "silent"), change(1506, "zk1", "silent", "leader", 1)], "partly-monitored", ""),
        (
            [change(1500, "zk1", "leader", "silent"), change(1506, "zk1", "silent", "leader", 1, kept_serving=True)],
            "no-sign",
            "None.",
        ),
    ],
    ids=["failover", "same leader", "began within", "began after", "restart of zkdash", "freeze", "cut"],
)
def test_elections(changes, verdict, sentence):
    found = judge(leadership=find_leadership([LEADS, *changes], WINDOW, [WINDOW]))
    assert found.verdict == verdict
    assert found.elections.sentence.startswith(sentence)


@pytest.mark.parametrize(
    ("monitored", "epoch", "sentence"),
    [
        ([seconds(1000, 1200), seconds(1500, 2000)], 1, "None. The epoch was the same before and after the gap."),
        ([seconds(1000, 1200), seconds(1500, 2000)], 2, "1 election before 1970-01-01T00:25:01"),
        ([seconds(1500, 2000)], 2, "None recorded. A leader was elected while zkdash wasn't monitoring, perhaps"),
    ],
)
def test_election_in_a_gap_only_counts_if_the_range_has_the_whole_gap(monitored, epoch, sentence):
    leadership = find_leadership([LEADS, change(1501, "zk1", None, "leader", epoch)], WINDOW, monitored)
    assert judge(leadership=leadership, monitored=monitored).elections.sentence.startswith(sentence)


def test_no_leader_in_sight_is_not_no_election():
    followers_only = find_leadership([change(500, "zk2", None, "follower")], WINDOW, [WINDOW])
    assert judge(leadership=followers_only).remark == "Elections may have gone unseen."
    standalone = find_leadership([change(500, "zk1", None, "standalone")], WINDOW, [WINDOW])
    assert judge(leadership=standalone).elections.outcome == "fine"
