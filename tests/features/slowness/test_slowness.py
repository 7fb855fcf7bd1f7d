"""The causes of slowness, in situations that were provoked on real servers and recorded."""

from __future__ import annotations

import json
import lzma
import re
from collections import Counter
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from zkdash.common.sentences import Sentence, to_full_text
from zkdash.ensemble.samples import CHARTED_METRICS, Sample, ServerRole
from zkdash.features.slowness.activity import COUNTERS, IDLE_ACTIVITY, IDLE_BASELINES, Activity, measure_activity
from zkdash.features.slowness.causes import ADVICE_BY_KIND
from zkdash.features.slowness.explanation import find_causes
from zkdash.features.slowness.usual import compute_baseline_of_hour
from zkdash.history.rollups import Series
from zkdash.zookeeper.admin.stats import parse_monitor

Recorded = dict[str, dict[str, Any]]
"""Each server's metrics, its clients with their requests so far, and the durations of zkdash's probes (ms)."""
FILE = Path(__file__).parents[2] / "data/slowness.jsonl.xz"
CASES = [json.loads(line) for line in lzma.decompress(FILE.read_bytes()).splitlines()]


def sample(recorded: dict[str, Any]) -> Sample:
    stats = parse_monitor({"server_state": recorded["role"]} | recorded["metrics"])
    assert stats is not None
    role = ServerRole(stats.state)
    return Sample("a", "zk1", round(recorded["at"] * 1000), True, role=role, metrics=stats.metrics, paths=stats.paths)


def activities(before: Recorded, after: Recorded) -> dict[str, Activity]:
    active = {}
    for server, now in after.items():
        seconds = now["at"] - before[server]["at"]
        clients = Counter[str]()
        for client, requests in now["clients"].items():
            clients[client.rpartition(":")[0]] += (requests - before[server]["clients"].get(client, 0)) / seconds
        found = measure_activity(sample(before[server]), sample(now), now["probes"])
        assert found is not None
        active[server] = replace(found, requests_per_s_by_client=clients)
    return active


def usual(before: Recorded, after: Recorded) -> dict[str, Activity]:
    """Return what the history of servers knows."""
    return {
        server: Activity({name: rate for name, rate in active.rate_by_counter.items() if name in CHARTED_METRICS})
        for server, active in activities(before, after).items()
    }


@pytest.mark.parametrize("case", CASES, ids=[f"{number}-{case[0]}" for number, case in enumerate(CASES)])
def test_cause_and_culprit_are_named(case: list[Any]) -> None:
    _, cause, who, normal, before, after = case
    causes = find_causes(activities(before, after), usual(*normal))
    if not cause:
        assert causes == ()
        return
    assert causes[0].kind == cause, causes
    for name in who.split():
        assert name in to_full_text(causes[0].to_phrases())
    assert causes[0].advice


def test_one_slow_disk_delays_nobody() -> None:
    case = next(case for case in CASES if case[0] == "slow disk, follower")
    (disk,) = find_causes(activities(*case[4:]), usual(*case[3]))
    assert not disk.makes_clients_wait
    assert "clients aren't affected, because a majority has faster disks" in to_full_text(disk.to_phrases())


def test_writes_under_load_do_not_wait_for_one_slow_disk() -> None:
    case = next(case for case in CASES if case[0] == "slow disk, leader")
    now = activities(*case[4:])
    acks = now["zk3"].get_rate("cnt_quorum_ack_latency")
    (disk,) = find_causes(now | {"zk3": changed(now["zk3"], sum_quorum_ack_latency=38 * acks)}, usual(*case[3]))
    assert not disk.makes_clients_wait
    assert "client impact is unknown" in to_full_text(disk.to_phrases())


def test_names_can_be_left_out() -> None:
    case = next(case for case in CASES if case[0] == "reads of one client")
    cause = find_causes(activities(*case[4:]), usual(*case[3]))[0]
    hidden = Sentence(cause.to_phrases(), "prod").to_text(lambda _clusters, _path: False)
    assert cause.client not in hidden
    assert cause.path not in hidden
    assert hidden.startswith("a client is sending ")
    assert re.search(
        rf"reads/s to \w+ \(server baseline: \d+ requests/s\), mostly under {cause.path}$",
        to_full_text(cause.to_phrases()),
    )
    assert re.search(r"reads/s to \w+ \(server baseline", hidden)
    now = activities(*case[4:])
    busy = next(server for server in now if now[server].requests_per_s_by_client.get(cause.client, 0) > 1000)
    counted = replace(now[busy], requests_per_s_by_client={cause.client: 1e6})
    cause = find_causes(now | {busy: counted}, usual(*case[3]))[0]
    assert "1,000,000" not in to_full_text(cause.to_phrases()), "it has sent more before"


def test_without_a_history_no_load_is_unusual() -> None:
    for case in CASES:
        causes = find_causes(activities(*case[4:]), {})
        assert {cause.kind for cause in causes} <= {"disk", "pauses", "cpu"}, case[0]


def test_distant_server_and_slow_zkdash_are_no_pauses() -> None:
    far, near = (
        Activity(IDLE_ACTIVITY.rate_by_counter, probe_durations_ms=[82.0 + delay for delay in range(20)]),
        Activity(IDLE_ACTIVITY.rate_by_counter, probe_durations_ms=[1.0] * 20),
    )
    assert find_causes({"far": far, "near": near}, {}) == ()
    late = Activity(IDLE_ACTIVITY.rate_by_counter, probe_durations_ms=[1.0, 300.0] * 10)
    assert find_causes({"a": late, "b": late, "c": late}, {}) == ()
    assert find_causes({"a": replace(late, probe_durations_ms=[1.0, 300.0]), "b": near}, {}) == (), "too few probes"
    assert [cause.kind for cause in find_causes({"a": late, "b": near}, {})] == ["pauses"]


def test_restarted_server_has_no_activity() -> None:
    before = Sample("a", "zk1", 0, True, metrics={"packets_received": 900.0})
    after = replace(before, at=5000, metrics={"packets_received": 10.0})
    assert measure_activity(before, after) is None
    assert measure_activity(after, after) is None
    assert measure_activity(before, replace(after, metrics={})) is None
    busy = [
        replace(before, at=at, metrics={"cnt_readlatency": reads, "sum_readlatency": total})
        for at, reads, total in ((0, 199.0, 1033.0), (6700, 266.0, 844.0))
    ]
    assert measure_activity(*busy) is not None, "the sum has fallen, but the server hasn't restarted"


def test_every_cause_has_advice_and_known_metrics() -> None:
    assert {case[1] for case in CASES} - {""} <= set(ADVICE_BY_KIND)
    assert len(set(COUNTERS)) == len(COUNTERS)


def changed(now: Activity, **rates: float) -> Activity:
    return replace(now, rate_by_counter={**now.rate_by_counter, **rates})


def quiet() -> tuple[dict[str, Activity], dict[str, Activity]]:
    """Return what three servers do while nothing is wrong, and what they usually do."""
    case = next(case for case in CASES if case[0] == "nothing")
    return activities(*case[4:]), usual(*case[3])


def test_late_answers_that_only_zkdash_notices_are_no_pauses() -> None:
    now, before = quiet()
    late = [1.0, 300.0] * 10
    for server in now:
        assert find_causes(now | {server: replace(now[server], probe_durations_ms=late)}, before) == (), server
    alone = replace(now["zk1"], role=ServerRole.STANDALONE, probe_durations_ms=late)
    assert find_causes({"zk1": alone}, before) == (), "nobody else can tell whether zkdash is slow"


def test_servers_that_all_answer_late_do_not_pause() -> None:
    """They ran on one overloaded machine. Two answers of one server took much longer than the others."""
    waited = {
        "zk1": [18, 45, 96, 98, 103, 126, 139, 166, 168, 183, 184, 194, 202, 208, 213, 322, 323, 352, 459, 725],
        "zk2": [28, 41, 47, 109, 121, 136, 164, 166, 180, 189, 192, 201, 210, 280, 294, 320, 351, 456, 1213, 1364],
        "zk3": [27, 37, 83, 94, 100, 112, 119, 127, 163, 164, 170, 179, 181, 201, 204, 276, 319, 357, 363, 691],
    }
    assert (
        find_causes(
            {
                server: Activity(IDLE_ACTIVITY.rate_by_counter, probe_durations_ms=probes)
                for server, probes in waited.items()
            },
            {},
        )
        == ()
    )


def test_few_late_answers_suffice_if_other_servers_have_waited() -> None:
    """Regular pauses may miss most probes, and those that meet one may come near its end."""
    case = next(case for case in CASES if case[0] == "pauses, follower")
    now, before = activities(*case[4:]), usual(*case[3])
    late = now | {"zk2": replace(now["zk2"], probe_durations_ms=[2.0] * 19 + [74.0, 171.0])}
    assert [cause.kind for cause in find_causes(late, before)] == ["pauses"]
    assert any(find_causes(late, dict.fromkeys(late, calm)) for calm in IDLE_BASELINES), "then the history is read"


def test_few_writes_do_not_disprove_pauses() -> None:
    """They may all fall between the pauses. The clients of the paused server write nothing meanwhile."""
    now, before = quiet()
    late = replace(now["zk2"], probe_durations_ms=[7.0] * 20 + [47.0, 84.0, 124.0, 155.0])
    assert find_causes(now | {"zk2": late}, before) == ()
    few = {server: changed(activity, cnt_updatelatency=1.0) for server, activity in now.items()}
    few["zk2"] = changed(late, cnt_updatelatency=40.0)
    (cause,) = find_causes(few, before)
    assert (cause.kind, cause.servers) == ("pauses", ("zk2",))
    assert "zk2 keeps responding late, by up to 155 ms" in to_full_text(cause.to_phrases())
    assert "or the network between it and zkdash" in to_full_text(cause.to_phrases()), "no other server has waited"
    assert (
        find_causes(few | {"zk2": replace(few["zk2"], probe_durations_ms=[7.0] * 10 + [80.0, 90.0])}, before) == ()
    ), "two late answers"


def test_one_late_answer_shows_that_pauses_go_on() -> None:
    case = next(case for case in CASES if case[0] == "slow link")
    now, before = activities(*case[4:]), usual(*case[3])
    now["zk2"] = replace(now["zk2"], probe_durations_ms=[2.0] * 23 + [171.0])
    assert [cause.kind for cause in find_causes(now, before)] == ["network"]
    assert [cause.kind for cause in find_causes(now, before, {"zk2"})] == ["network", "pauses"], (
        "clear causes come first"
    )
    now["zk2"] = replace(now["zk2"], probe_durations_ms=[2.0] * 24)
    assert [cause.kind for cause in find_causes(now, before, {"zk2"})] == ["network"]


def test_single_late_write_is_no_slow_disk() -> None:
    """It may have met a pause. Without clients, a server writes only now and then."""
    now, before = quiet()
    assert find_causes(now | {"zk2": changed(now["zk2"], sum_fsynctime=180 * 0.04, cnt_fsynctime=0.04)}, before) == ()
    assert find_causes(now | {"zk2": changed(now["zk2"], sum_fsynctime=180.0, cnt_fsynctime=1.0)}, before) != ()


def test_single_late_write_is_no_slow_network() -> None:
    """Hardly anybody writes through zk1. Observers and servers whose clock is behind don't time the messages."""
    now, before = quiet()
    unknown = {"cnt_proposal_latency": 0.0, "sum_proposal_latency": 0.0}
    late = changed(now["zk1"], cnt_updatelatency=0.02, sum_updatelatency=4.0, **unknown)
    before["zk1"] = changed(before["zk1"], **unknown)
    for role in (ServerRole.FOLLOWER, ServerRole.OBSERVER):
        assert find_causes(now | {"zk1": replace(late, role=role)}, before) == ()
    assert find_causes(now | {"zk1": changed(late, cnt_updatelatency=1.0, sum_updatelatency=200.0)}, before) != ()


def test_few_delayed_writes_are_no_slow_network_if_the_server_may_pause() -> None:
    now, before = quiet()
    few = {server: changed(activity, cnt_updatelatency=0.0) for server, activity in now.items()}
    slow = {
        "cnt_updatelatency": 1.0,
        "sum_updatelatency": 60.0,
        "cnt_proposal_latency": 1.0,
        "sum_proposal_latency": 27.0,
    }
    few["zk2"] = replace(changed(now["zk2"], **slow), probe_durations_ms=[8.0] * 24)
    assert [cause.kind for cause in find_causes(few, before)] == ["network"]
    assert find_causes(few | {"zk2": replace(few["zk2"], probe_durations_ms=[8.0] * 23 + [142.0])}, before) == ()


def test_busy_server_neither_pauses_nor_has_a_slow_network() -> None:
    """It answers late, and passes messages on late, because it has so much to do."""
    now, before = quiet()
    slow = {"sum_proposal_latency": 40 * now["zk2"].get_rate("cnt_proposal_latency")}
    load = changed(now["zk2"], packets_received=1441, cnt_readlatency=1419, **slow)
    late = replace(load, probe_durations_ms=[8.0] * 15 + [82.0, 90.0, 99.0, 142.0])
    assert [cause.kind for cause in find_causes(now | {"zk2": late}, before)] == ["reads"]


def test_answer_may_have_to_wait_twice_for_cpu_time() -> None:
    case = next(case for case in CASES if case[0] == "CPU limit, leader")
    now, before = activities(*case[4:]), usual(*case[3])
    waited = [3, 12, 14, 18, 19, 23, 25, 28, 32, 42, 50, 51, 51, 59, 61, 68, 72, 75, 76, 79, 97, 123, 195]
    (cause,) = find_causes(now | {"zk3": replace(now["zk3"], probe_durations_ms=waited)}, before)
    assert (cause.kind, cause.servers) == ("cpu", ("zk3",))


def test_server_that_answers_late_is_no_slow_network() -> None:
    """It may pause, but the other servers answer late as well, so that isn't known."""
    case = next(case for case in CASES if case[0] == "slow link")
    now, before = activities(*case[4:]), usual(*case[3])
    late = {server: replace(now[server], probe_durations_ms=[3.0] * 14 + [60.0] * 10) for server in now}
    assert [cause.kind for cause in find_causes(now, before)] == ["network"]
    assert find_causes(late, before) == ()


def test_reads_after_notifications_are_caused_by_watches() -> None:
    """Clients that watch a list of children read it again after each change."""
    now, before = quiet()
    fired = {"sum_node_children_watch_count": 1900.0, "cnt_node_children_watch_count": 10.0}
    load = changed(now["zk2"], packets_received=2045, cnt_readlatency=2020, **fired)
    (cause,) = find_causes(now | {"zk2": load}, before)
    assert cause.kind == "watches"
    assert "zk2 is sending 1,900 watch notifications/s, 190 per change" in to_full_text(cause.to_phrases())
    few = changed(load, sum_node_children_watch_count=200)
    assert [cause.kind for cause in find_causes(now | {"zk2": few}, before)] == ["reads"]


def test_clock_that_was_set_is_no_slow_network() -> None:
    now, before = quiet()
    writes = now["zk1"].get_rate("cnt_proposal_latency")
    assert find_causes(now | {"zk1": changed(now["zk1"], sum_proposal_latency=5000 * writes)}, before) == ()


def test_clients_of_a_restarted_server_are_no_unusual_load_elsewhere() -> None:
    """They all connect to another one, and stay there."""
    now, before = quiet()
    before |= {"zk1": changed(before["zk1"], packets_received=1000.0, response_bytes=8e6)}
    moved = changed(now["zk2"], packets_received=1000.0, cnt_readlatency=950.0, response_bytes=8e6)
    assert find_causes({"zk2": moved, "zk3": now["zk3"]}, before) == ()
    assert find_causes(now | {"zk1": changed(now["zk1"], packets_received=3.0), "zk2": moved}, before) == ()
    stays = now | {"zk1": changed(now["zk1"], packets_received=1000.0)}
    assert find_causes(stays | {"zk2": moved}, before), "nobody has left zk1"


def test_observers_do_not_make_up_for_slow_disks() -> None:
    now, before = quiet()
    acks = now["zk3"].get_rate("cnt_quorum_ack_latency")
    now["zk3"] = changed(now["zk3"], sum_quorum_ack_latency=47 * acks)
    for server in ("zk1", "zk2"):
        now[server] = changed(now[server], sum_fsynctime=45 * now[server].get_rate("cnt_fsynctime"))
    observer = replace(quiet()[0]["zk1"], role=ServerRole.OBSERVER)
    (disk,) = find_causes(now | {"zk4": observer, "zk5": observer}, before)
    assert disk.makes_clients_wait


def test_servers_that_do_not_count_reads_get_requests() -> None:
    """Such as those before 3.6, and ClickHouse Keeper."""
    busy, before = Activity({"packets_received": 2000.0}), Activity({"packets_received": 30.0})
    (load,) = find_causes({"zk1": busy}, {"zk1": before})
    assert to_full_text(load.to_phrases()) == "zk1 is receiving 2,000 requests/s (server baseline: 30 requests/s)"


def test_job_that_runs_every_night_is_usual() -> None:
    """Even at its very beginning, and if it's over within the hour."""
    hour, now = 3_600_000, 8 * 24 * 3_600_000 + 2 * 3_600_000
    times = [now - before * hour for before in range(7 * 24, 0, -1)]
    for job_hour in (1, 2):
        rates = [3000.0 if at // hour % 24 == job_hour else 33.0 for at in times]
        week = Series(
            times, {("zk1", "packets_received"): [(1.0, rate / 9, rate) for rate in rates]}, hour, rolled=True
        )
        assert compute_baseline_of_hour(week, now + 60_000)["zk1"].get_rate("packets_received") == 3000
        assert compute_baseline_of_hour(week, now + 12 * hour)["zk1"].get_rate("packets_received") == 33


@pytest.mark.parametrize(("probe_count", "neighbours_ms"), [(24, 90.0), (12, 2.0), (12, 90.0)])
def test_long_pauses_outweigh_late_neighbours_and_few_probes(probe_count: int, neighbours_ms: float) -> None:
    def answering(*durations_ms: float) -> Activity:
        return Activity(IDLE_ACTIVITY.rate_by_counter, probe_durations_ms=durations_ms * (probe_count // 4))

    others = dict.fromkeys(("zk1", "zk3"), answering(2.0, 2.0, 2.0, neighbours_ms))
    (cause,) = find_causes(others | {"zk2": answering(2.0, 2.0, 1400.0, 2800.0)}, {})
    assert (cause.kind, cause.servers) == ("pauses", ("zk2",))
    assert find_causes(dict.fromkeys(("zk1", "zk2", "zk3"), answering(2.0, 2.0, 1400.0, 2800.0)), {}) == ()
