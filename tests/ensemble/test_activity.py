"""What a server's next response proves about the time in which zkdash couldn't reach it, and when that began."""

from dataclasses import replace

import pytest

from zkdash.ensemble.samples import Sample, ServerRole
from zkdash.ensemble.server_states import advance_server_status
from zkdash.zookeeper.admin import Command, CommandFailure, FailureReason

EPOCH = 4 << 32


def response(at_s, *, transactions, packets, connections=5, epoch=EPOCH):
    metrics = {"packets_received": packets, "num_alive_connections": connections}
    return Sample("a", "zk1", at_s * 1000, True, role=ServerRole.LEADER, zxid=epoch + transactions, metrics=metrics)


def timeout(at_s, *, took_s=4):
    refusal = CommandFailure("zk1", Command.SRVR, FailureReason.SILENT, "timed out")
    return Sample("a", "zk1", at_s * 1000, False, refusal=refusal, took_ms=took_s * 1000)


def refusal(at_s):
    failure = CommandFailure("zk1", Command.SRVR, FailureReason.HUNG_UP, "closed the connection")
    return Sample("a", "zk1", at_s * 1000, False, refusal=failure)


def find_last_change(samples):
    status = change = None
    for sample in samples:
        status, change = advance_server_status(status, sample)
    return change


def is_back(*, rate, gap_s=30, growth, reads=0, read_growth=0, connections=5, **others):
    """A server with so many transactions and reads a second is out of reach after 100 s, and then responds again."""
    before = [
        response(at, transactions=rate * at, packets=(rate + reads) * at, connections=connections)
        for at in range(0, 101, 2)
    ]
    packets = (rate + reads) * 100 + growth + read_growth
    back = response(100 + gap_s, transactions=rate * 100 + growth, packets=packets, **others)
    return find_last_change([*before, timeout(106), back])


@pytest.mark.parametrize(
    ("situation", "kept_serving"),
    [
        pytest.param({"rate": 30, "growth": 900}, True, id="writes went on"),
        pytest.param({"rate": 0, "growth": 0, "reads": 50, "read_growth": 1500}, True, id="reads went on"),
        pytest.param({"rate": 30, "growth": 8}, False, id="frozen"),
        pytest.param({"rate": 5000, "growth": 12_000}, False, id="frozen, and busy again before the next probe"),
        pytest.param({"rate": 1, "growth": 3000, "connections": 1000}, False, id="frozen, then sessions expire"),
        pytest.param({"rate": 30, "growth": 300}, False, id="frozen for most of the time"),
        pytest.param({"rate": 20, "growth": 900, "gap_s": 67}, False, id="frozen for a third of the time"),
        pytest.param({"rate": 20, "growth": 68_000, "gap_s": 3600}, True, id="a little less busy for an hour"),
        pytest.param({"rate": 0, "growth": 2}, False, id="idle"),
        pytest.param({"rate": 30, "growth": 900, "epoch": 5 << 32}, False, id="election"),
        pytest.param({"rate": 30, "growth": 900, "read_growth": -3500}, False, id="restart"),
        pytest.param({"rate": 500, "growth": 4000, "gap_s": 8}, False, id="too brief to tell"),
    ],
)
def test_only_usual_activity_proves_that_others_were_served(situation, kept_serving):
    assert is_back(**situation).kept_serving is kept_serving


@pytest.mark.parametrize(("uptime_s", "kept_serving"), [(500, True), (20, False)])
def test_uptime_rules_out_an_election_if_the_response_has_no_zxid(uptime_s, kept_serving):
    before = [response(at, transactions=30 * at, packets=30 * at) for at in (0, 2, 10)]
    from_mntr = replace(response(40, transactions=0, packets=1200), zxid=None, uptime_ms=uptime_s * 1000)
    assert find_last_change([*before, timeout(16), from_mntr]).kept_serving is kept_serving


@pytest.mark.parametrize(
    ("role", "packets", "back", "kept_running"),
    [
        pytest.param(ServerRole.STANDALONE, 100, {"uptime_ms": 500_000}, True, id="uptime"),
        pytest.param(ServerRole.STANDALONE, 100, {"uptime_ms": 20_000}, False, id="restarted meanwhile"),
        pytest.param(ServerRole.STANDALONE, 90_000, {}, True, id="too many requests for a new process"),
        pytest.param(ServerRole.STANDALONE, 100, {}, False, id="a new process may have as many"),
        pytest.param(ServerRole.STANDALONE, 90_000, {"metrics": {"packets_received": 7}}, False, id="counter is reset"),
        pytest.param(ServerRole.LEADER, 100, {}, True, id="same epoch"),
        pytest.param(ServerRole.LEADER, 100, {"zxid": 5 << 32}, False, id="elected again"),
    ],
)
def test_what_proves_that_an_idle_server_never_stopped(role, packets, back, kept_running):
    *before, after = (replace(response(at, transactions=0, packets=packets + at), role=role) for at in (0, 2, 10, 50))
    assert find_last_change([*before, refusal(16), replace(after, **back)]).kept_running is kept_running
    assert not find_last_change([*before, timeout(16), replace(after, **back)]).kept_running


def test_uptime_of_the_next_full_probe_is_reported_once():
    back = response(50, transactions=0, packets=9)
    full = replace(back, at=55_000, uptime_ms=500_000, full=True)
    assert find_last_change([refusal(16), timeout(40), back, full]).kept_running
    assert find_last_change([refusal(16), back, full, replace(full, at=70_000, uptime_ms=515_000)]) is None


def test_recovery_is_dated_by_the_response_although_its_round_waited_for_a_frozen_server():
    back = replace(response(14, transactions=0, packets=0), waited_ms=2000)
    assert find_last_change([timeout(10), back]).since == 11_000


def test_nothing_is_proven_without_knowing_what_is_usual():
    first = response(0, transactions=0, packets=0)
    samples = [first, replace(first, at=2000), timeout(6), response(40, transactions=900, packets=900)]
    assert not find_last_change(samples).kept_serving


@pytest.mark.parametrize(
    ("failure", "since_ms"),
    [(timeout(16), 12_000), (timeout(12, took_s=0), 12_000), (timeout(74), 70_000), (timeout(18), 12_000)],
)
def test_failure_is_dated_by_the_first_request_without_a_response(failure, since_ms):
    last = response(10, transactions=0, packets=0)
    stale_full_sample = replace(last, at=11_900, full=True)
    assert find_last_change([last, stale_full_sample, failure]).since == since_ms


@pytest.mark.parametrize(
    ("transactions", "packets", "kept_serving"),
    [
        pytest.param(900, 0, True, id="writes went on"),
        pytest.param(0, 44 * 80, True, id="reads went on"),
        pytest.param(0, 14 * 80, False, id="frozen"),
        pytest.param(0, 14 * 160, False, id="frozen after twice the load"),
    ],
)
def test_requests_during_quiet_probes_prove_nothing_about_the_gap(transactions, packets, kept_serving):
    with_metrics = [response(at, transactions=30 * at, packets=80 * at) for at in range(0, 101, 2)]
    quiet = replace(response(114, transactions=30 * 114, packets=0), metrics={}, is_quiet=True)
    back = response(144, transactions=30 * 114 + transactions, packets=80 * 100 + packets)

    assert find_last_change([*with_metrics, quiet, timeout(120), back]).kept_serving is kept_serving
