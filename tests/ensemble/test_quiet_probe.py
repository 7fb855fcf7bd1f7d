"""When a probe without metrics is enough, and what its sample says."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest

from zkdash.ensemble import quiet_probe
from zkdash.ensemble.quiet_probe import MEASURE_INTERVAL_S, QuietSamples, read_zabstate_zxid
from zkdash.ensemble.samples import Sample, ServerRole
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.features.data_loss.positions import read_positions
from zkdash.web.components.numbers import compute_numbers

EPOCH = 2 << 32


@pytest.fixture(autouse=True)
def clock(monkeypatch):
    clock = SimpleNamespace(seconds=100.0)
    monkeypatch.setattr(quiet_probe, "time", SimpleNamespace(monotonic=lambda: clock.seconds))
    return clock


def measured(transactions, *, role=ServerRole.FOLLOWER, at=0, **metrics):
    return Sample("a", "zk1", at, True, role=role, version="3.8.0", zxid=EPOCH + transactions, metrics=metrics)


def after(*samples, uptime_ms=60_000):
    quiet = QuietSamples()
    for sample in samples:
        quiet.note_cheap_sample(sample)
    quiet.note_uptime(uptime_ms)
    return quiet


def test_quiet_sample_has_the_new_zxid_and_no_old_metrics(clock):
    quiet = after(*[measured(5, packets_received=7)] * 3)
    clock.seconds += 2

    sample = quiet.make_sample(EPOCH + 6, took_ms=1)

    assert (sample.zxid, sample.uptime_ms, sample.metrics, sample.role) == (EPOCH + 6, 62_000, {}, "follower")


def test_metrics_are_read_regularly(clock):
    quiet = after(*[measured(5)] * 3)
    clock.seconds += MEASURE_INTERVAL_S - 1
    quiet.note_cheap_sample(quiet.make_sample(EPOCH + 5, took_ms=1))
    assert quiet.is_enough()
    clock.seconds += 1
    assert not quiet.is_enough()


def test_metrics_are_needed_without_an_uptime_with_waiting_requests_and_after_a_change():
    assert not after(measured(5), uptime_ms=None).is_enough()
    assert not after(measured(5, outstanding_requests=3)).is_enough()
    elected = after(measured(5))
    elected.note_cheap_sample(measured(5, role=ServerRole.LEADER))
    assert not elected.is_enough()


@pytest.mark.parametrize(
    ("history", "zxid", "is_enough"),
    [
        pytest.param((5, 5, 5), EPOCH + 5, True, id="idle"),
        pytest.param((5, 5, 7), EPOCH + 7, True, id="a single write"),
        pytest.param((5, 6, 7), EPOCH + 8, True, id="steady writes"),
        pytest.param((5, 6, 7), EPOCH + 7, False, id="writes have stopped"),
        pytest.param((5, 5, 5), EPOCH + 4, False, id="went back"),
        pytest.param((5, 5, 5), 3 << 32, False, id="election"),
    ],
)
def test_surprising_zxid_needs_metrics(history, zxid, is_enough):
    assert (after(*map(measured, history)).make_sample(zxid, took_ms=1) is not None) is is_enough


@pytest.mark.parametrize(
    ("answer", "zxid"),
    [
        ({"zabstate": "broadcast", "is_leader": False, "last_zxid": "0x200000005"}, EPOCH + 5),
        ({"zabstate": "broadcast", "is_leader": True, "last_zxid": "0x200000005"}, None),
        ({"zabstate": "synchronization", "is_leader": False, "last_zxid": "0x200000005"}, None),
        ({"zabstate": "", "voting": False}, None),
        ({"zabstate": "broadcast", "voting": True}, None),
        ({"zabstate": "broadcast", "is_leader": False, "last_zxid": ["\ud800"]}, None),
    ],
    ids=["follower", "now the leader", "catching up", "not serving", "ZooKeeper 3.5", "nonsense"],
)
def test_zabstate_confirms_only_a_serving_follower(answer, zxid):
    assert read_zabstate_zxid(answer, ServerRole.FOLLOWER) == zxid


def test_numbers_and_data_loss_use_the_full_sample_meanwhile():
    full = measured(5, at=10_000, packets_received=300, num_alive_connections=4, znode_count=9)
    quiet = after(full, full, full).make_sample(EPOCH + 6, took_ms=1)
    server = SimpleNamespace(name="zk1", other_ensemble="")
    status = EnsembleStatus("a", (server,), samples={"zk1": quiet}, full_samples={"zk1": full})

    numbers = compute_numbers(status, [measured(1, packets_received=100)])

    assert (numbers.connections, numbers.requests_per_s) == (4, 20)
    position = read_positions(status)["zk1"]
    assert (position.zxid, position.znode_count) == (EPOCH + 6, 9)


@pytest.mark.parametrize(
    ("latest", "uptime_ms"),
    [
        pytest.param(measured(5, at=12_000, packets_received=301), 62_000, id="later"),
        pytest.param(measured(5, at=9_000, packets_received=299), 59_000, id="earlier"),
        pytest.param(replace(measured(5, at=10_005, packets_received=299), took_ms=9), 60_005, id="at the same time"),
        pytest.param(measured(5, at=12_000, packets_received=2), None, id="restart"),
        pytest.param(measured(1 << 32, at=12_000, packets_received=301), None, id="election"),
    ],
)
def test_uptime_of_the_full_probe_counts_on_while_the_server_keeps_serving(latest, uptime_ms):
    full = replace(measured(5, at=10_000, packets_received=300, watch_count=7), uptime_ms=60_000)

    merged = EnsembleStatus("a", samples={"zk1": latest}, full_samples={"zk1": full}).merge_samples("zk1")

    assert (merged.uptime_ms, merged.metrics) == (uptime_ms, {**latest.metrics, "watch_count": 7})
