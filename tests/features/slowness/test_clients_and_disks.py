"""Causes of slowness that averages and totals hide, and clients that their address doesn't identify."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.support.builders.samples import sample
from zkdash.common.checks import Outcome
from zkdash.common.events import Severity
from zkdash.common.sentences import Sentence, to_full_text
from zkdash.common.spans import DAY_MS, HOUR_MS
from zkdash.config.rules import RuleConfig
from zkdash.ensemble.samples import Sample, ServerRole
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.features.slowness.activity import IDLE_ACTIVITY, RESUMED_SESSIONS_METRIC, Activity, measure_activity
from zkdash.features.slowness.causes import Slowness
from zkdash.features.slowness.checks import check_slowness
from zkdash.features.slowness.explanation import excuse_earlier_loads, find_causes
from zkdash.features.slowness.loads import find_reconnects
from zkdash.features.slowness.rules import DISK_STALL, LastStalls
from zkdash.features.slowness.senders import ConnectionList, find_busiest_sender, find_reconnecting_sender
from zkdash.features.slowness.stalls import Stall, StallWatch
from zkdash.features.slowness.usual import compute_baseline_of_hour, compute_recent_baseline
from zkdash.history.rollups import Series
from zkdash.zookeeper.admin import PathLoad
from zkdash.zookeeper.admin.answers import ClientConnection
from zkdash.zookeeper.admin.stats import MAX_PATHS

USUAL = {"zk1": Activity({**IDLE_ACTIVITY.rate_by_counter, "packets_received": 30.0})}


def only_cause(paths: dict[str, PathLoad], **rates: float) -> tuple[str, str]:
    (cause,) = find_causes({"zk1": Activity(rates, ServerRole.STANDALONE, load_by_path=paths)}, USUAL)
    return cause.kind, to_full_text(cause.to_phrases())


@pytest.mark.parametrize("counted_as", ["cnt_updatelatency", "cnt_readlatency"], ids=["global", "local"])
def test_opening_sessions_is_neither_writing_nor_reading(counted_as: str) -> None:
    rates = {"packets_received": 562.0, "connection_request_count": 276.0, counted_as: 562.0}
    assert only_cause({"/app": PathLoad(writes=10)}, **rates) == (
        "sessions",
        "clients are opening 276 sessions/s on zk1 (server baseline: 30 requests/s)",
    )


@pytest.mark.parametrize(("kind", "counter"), [("reads", "cnt_readlatency"), ("writes", "cnt_updatelatency")])
def test_path_is_not_blamed_for_requests_that_no_path_counts(kind: str, counter: str) -> None:
    """Such as reads of missing znodes, and writes that fail."""
    rates = {"packets_received": 2030.0, counter: 2030.0}
    assert (
        only_cause({"/app": PathLoad(30, 30)}, **rates)[1]
        == f"zk1 is receiving 2,030 {kind}/s (server baseline: 30 requests/s)"
    )


def test_usual_number_stands_beside_the_present_one() -> None:
    _, text = only_cause({"/job": PathLoad(writes=2000)}, packets_received=2030.0, cnt_updatelatency=2030.0)
    assert text == "zk1 is receiving 2,030 writes/s (server baseline: 30 requests/s), mostly under /job"


def test_path_is_not_blamed_for_writes_through_other_servers() -> None:
    paths = {"/app": PathLoad(writes=900), "/flood": PathLoad(writes=600)}
    now = {
        "zk1": Activity({"packets_received": 600.0, "cnt_updatelatency": 600.0}, load_by_path=paths),
        "zk2": Activity({"packets_received": 900.0, "cnt_updatelatency": 900.0}, load_by_path=paths),
    }
    (cause,) = find_causes(now, USUAL | {"zk2": now["zk2"]})
    assert cause.path != "/app"


def two_slow_disks_and_a_reader(read_ms: float) -> dict[str, Activity]:
    slow_disk = {"sum_fsynctime": 900.0, "cnt_fsynctime": 20.0}
    acks = {"sum_quorum_ack_latency": 960.0, "cnt_quorum_ack_latency": 20.0}
    reads = {"packets_received": 8000.0, "cnt_readlatency": 8000.0, "sum_readlatency": 8000 * read_ms}
    return {
        "zk1": Activity(reads, ServerRole.FOLLOWER),
        "zk2": Activity(slow_disk, ServerRole.FOLLOWER),
        "zk3": Activity(slow_disk | acks, ServerRole.LEADER),
    }


@pytest.mark.parametrize(("read_ms", "kinds"), [(0.3, ["disk", "reads"]), (400, ["reads", "disk"])])
def test_cause_that_clients_wait_longest_for_comes_first(read_ms: float, kinds: list[str]) -> None:
    """The reads are 32 times their limit, and the disks only twice theirs."""
    assert [cause.kind for cause in find_causes(two_slow_disks_and_a_reader(read_ms), USUAL)] == kinds


@pytest.mark.parametrize(
    ("kind", "read_wait_ms", "was_there_before", "is_blamed"),
    [("reads", 0, True, False), ("reads", 0, False, True), ("reads", 400, True, True), ("writes", 0, True, True)],
)
def test_fast_reader_from_before_slow_disks_is_not_blamed(kind, read_wait_ms, was_there_before, is_blamed) -> None:
    load = Slowness(kind, ("zk1",), "", 32, wait_ms=read_wait_ms)
    disk = Slowness("disk", ("zk2", "zk3"), "", 2, wait_ms=48)

    causes = [load] if was_there_before else []
    for _round in range(2):
        causes = excuse_earlier_loads([load, disk], causes)
        assert [cause.makes_clients_wait for cause in causes] == [is_blamed, True]
    assert excuse_earlier_loads([load], causes) == [load]


def test_mixed_load_is_called_requests() -> None:
    _, text = only_cause({}, packets_received=1900, cnt_readlatency=1000, cnt_updatelatency=900)
    assert "1,900 requests/s" in text


def test_new_path_counts_unless_the_earlier_list_was_cut() -> None:
    before = sample(0, packets_received=0, paths={"/app": PathLoad(10)})
    after = sample(10_000, packets_received=20_300, paths={"/app": PathLoad(310), "/solr": PathLoad(20_000)})
    measured = measure_activity(before, after)
    assert measured is not None
    assert measured.load_by_path == {"/app": PathLoad(30), "/solr": PathLoad(2000)}

    measured = measure_activity(replace(before, paths={f"/{n}": PathLoad(1) for n in range(MAX_PATHS)}), after)
    assert measured is not None
    assert measured.load_by_path == {}


def test_large_writes_are_named_and_only_felt_if_writes_take_longer() -> None:
    paths = {"/app": PathLoad(writes=100, written_bytes=5000), "/big": PathLoad(writes=10, written_bytes=9e6)}
    text = "clients are writing 9.0 MB/s under /big, 900 kB per write on average"
    assert only_cause(paths, packets_received=110) == ("large-writes", text)
    for took_ms, felt in ((2, False), (40, True)):
        now = Activity({"cnt_updatelatency": 110.0, "sum_updatelatency": 110.0 * took_ms}, load_by_path=paths)
        assert [cause.makes_clients_wait for cause in find_causes({"zk1": now}, USUAL)] == [felt]


def resumed(*counts: int) -> list[Sample]:
    return [sample(15_000 * number, metrics={RESUMED_SESSIONS_METRIC: count}) for number, count in enumerate(counts)]


def test_client_that_reconnects_to_one_server_after_another_is_noticed() -> None:
    cause = find_reconnects({"zk1": resumed(0, 9, 9, 12), "zk2": resumed(0, 0, 9, 15), "zk3": resumed(4, 4, 4, 4)})
    assert cause is not None
    assert cause.servers == ("zk1", "zk2")
    assert "36 reconnects/min" in cause.text
    assert "-Djute.maxbuffer" in cause.advice


@pytest.mark.parametrize("counts", [(0, 0, 0, 0), (0, 300, 500, 500), (0, 1, 2, 3)])
def test_reconnects_after_a_restart_or_now_and_then_are_no_cause(counts: tuple[int, ...]) -> None:
    assert find_reconnects({"zk1": resumed(*counts)}) is None


def listing(at: int, *connections: tuple[int, str, int]) -> ConnectionList:
    return ConnectionList(
        at, [ClientConnection(session, client, received=sent) for session, client, sent in connections]
    )


@pytest.mark.parametrize(
    ("address", "of_other_session", "name"),
    [
        ("127.0.0.6", 10, "session 0xa"),
        ("127.0.0.6", 900, "session 0xa"),
        ("10.0.0.7", 10, "10.0.0.7 with session 0xa"),
        ("10.0.0.7", 900, "10.0.0.7"),
    ],
)
def test_session_is_named_if_the_address_is_not_enough(address: str, of_other_session: int, name: str) -> None:
    after = listing(1000, (10, f"{address}:1", 1000), (11, f"{address}:2", of_other_session))
    sender = find_busiest_sender(listing(0), after)
    assert sender is not None
    assert sender.name == name


def test_reconnecting_client_is_only_named_if_it_is_the_only_one() -> None:
    before = [listing(0, (10, "10.0.0.7:1", 1), (11, "10.0.0.8:1", 1))]
    sender = find_reconnecting_sender(before, [listing(1, (11, "10.0.0.8:1", 1)), listing(1, (10, "10.0.0.7:2", 1))])
    assert sender is not None
    assert sender.name == "10.0.0.7 with session 0xa"
    assert find_reconnecting_sender(before, [listing(1, (10, "10.0.0.7:2", 1), (11, "10.0.0.8:2", 1))]) is None


def test_znodes_of_a_session_are_only_for_those_who_may_see_them() -> None:
    cause = Slowness(
        "reads", ("zk1",), "{client} reads", 2.0, client="session 0xa", client_ephemerals=("/brokers/ids/3",)
    )
    assert to_full_text(cause.to_phrases()) == "session 0xa (owner of /brokers/ids/3) reads"
    assert to_full_text(cause.to_phrases(with_path=False)) == "session 0xa reads"
    assert Sentence(cause.to_phrases(), "prod").to_text(lambda _clusters, _path: False) == "a client reads"


def stall_after(*samples: Sample, any_stuck_at: int = 0) -> Stall | None:
    watch = StallWatch()
    for one in samples:
        watch.add_sample(one, any_stuck_at)
    return watch.last_stall


def test_longest_write_so_far_is_a_stall() -> None:
    samples = sample(10_000, sum_fsynctime=100, max_fsynctime=9), sample(25_000, sum_fsynctime=5250, max_fsynctime=5003)
    assert stall_after(*samples) == Stall("zk1:2181", 25_000, 5003, makes_clients_wait=False)
    felt = stall_after(*samples, any_stuck_at=20_000)
    assert felt is not None
    assert felt.describe() == ("the disk on zk1:2181 stalled: a single fsync took up to 5 s, and clients had to wait")


@pytest.mark.parametrize(("zxids", "is_stall"), [((7, 7), True), ((7, 25), False)])
def test_later_stall_is_told_from_a_slow_disk_by_requests_that_hang(zxids: tuple[int, int], is_stall: bool) -> None:
    stall = stall_after(
        sample(10_000, sum_fsynctime=9000, max_fsynctime=5003),
        sample(12_000, full=False, zxid=zxids[0], outstanding_requests=1),
        sample(14_000, full=False, zxid=zxids[1], outstanding_requests=1),
        sample(25_000, sum_fsynctime=14_100, max_fsynctime=5003),
    )
    assert (stall is not None) is is_stall


def test_average_of_a_disk_that_has_stalled_is_called_an_average() -> None:
    now = Activity({"sum_fsynctime": 1050.0, "cnt_fsynctime": 10.0}, longest_sync_ms=5000)
    (cause,) = find_causes({"zk1": now}, USUAL)
    assert "is taking 105 ms on average, and the slowest since startup took 5 s" in cause.text


def test_stall_is_an_incident_for_five_minutes() -> None:
    stalls = LastStalls({"zk1": Stall("zk1", 0, 5000, makes_clients_wait=True), "zk2": None}, now=1000, watched_ms=1000)
    (reading,) = DISK_STALL.condition(stalls, RuleConfig()).values()
    assert (reading.is_true, reading.severity) == (True, Severity.WARNING)
    later = DISK_STALL.condition(replace(stalls, now=300_000, watched_ms=300_000), RuleConfig())
    assert [reading.is_true for reading in later.values()] == [False, False]


def series(step_ms: int, rates: list[float]) -> Series:
    times = [number * step_ms for number in range(len(rates))]
    return Series(times, {("zk1", "packets_received"): [(rate, rate, rate) for rate in rates]}, step_ms, rolled=False)


@pytest.mark.parametrize(
    ("rates", "usual"),
    [([30.0] * 3 + [2000.0] * 500, 30), ([400.0] * 20 + [900.0, 3200.0], 400), ([400.0, 390.0, 410.0], 400)],
    ids=["long flood", "busy before", "steady"],
)
def test_on_the_first_day_the_time_before_a_load_is_usual(rates: list[float], usual: float) -> None:
    present = {"zk1": Activity({"packets_received": rates[-1]})}
    assert compute_recent_baseline(series(15_000, rates), present)["zk1"].get_rate("packets_received") == usual


def test_flood_of_today_does_not_count_beside_earlier_days() -> None:
    week = series(HOUR_MS, [30.0] * 27 + [2000.0] * 3)
    assert compute_baseline_of_hour(week, DAY_MS + 6 * HOUR_MS)["zk1"].get_rate("packets_received") == 30


def outcomes(*, servers_without_history: tuple[str, ...] = (), **metrics: float) -> dict[str, Outcome]:
    status = EnsembleStatus("prod", full_samples={"zk1": sample(0, "zk1", metrics=metrics)})
    results = check_slowness(
        status, (), servers_with_enough_samples=["zk1"], servers_without_history=servers_without_history
    )
    return {result.check: result.outcome for result in results}


def test_no_cause_is_only_fine_where_zkdash_can_look() -> None:
    fine, not_checked = Outcome.FINE, Outcome.NOT_CHECKED
    assert outcomes(cnt_readlatency=1, response_bytes=1) == {"slowness": fine, "unusual-load": fine}
    assert outcomes(cnt_readlatency=1)["huge-replies"] is not_checked, "ZooKeeper 3.6"
    assert outcomes() == {"slowness": not_checked, "unusual-load": fine}
    assert outcomes(servers_without_history=("zk1",))["unusual-load"] is not_checked
