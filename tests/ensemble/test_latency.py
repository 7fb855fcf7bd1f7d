"""Latencies of the present, from servers that report averages since their start."""

from __future__ import annotations

import pytest

from tests.support.builders.samples import sample
from zkdash.ensemble.samples import Sample, add_recent_latency


def told(reads: tuple[float, float], writes: tuple[float, float], at: int = 0, **more: object) -> Sample:
    """Return a sample of a server that has answered (number, total ms) reads and writes since its start."""
    names = ("cnt_readlatency", "sum_readlatency", "cnt_updatelatency", "sum_updatelatency")
    metrics = dict(zip(names, (*reads, *writes), strict=True))
    return sample(at, metrics=metrics | {"avg_latency": 1.0, "max_latency": 9.0}, **more)


def test_latency_is_that_since_the_last_sample() -> None:
    before = add_recent_latency(told((1e6, 1e6), (0, 0)), None)
    assert "avg_latency" not in before.metrics, "the average since the start says nothing about the present"
    slow = add_recent_latency(told((1e6 + 10, 1e6 + 5000), (10, 5000)), before)
    assert (slow.metrics["avg_latency"], slow.metrics["max_latency"]) == (500, 9)
    busy = add_recent_latency(told((2e6, 2e6), (20, 10_000)), slow)
    assert busy.metrics["avg_latency"] < 2, "many quick reads"
    assert busy.metrics["recent_latency"] == 500, "but slow writes"
    quick = add_recent_latency(told((0, 0), (0, 0), full=False), slow)
    assert quick.metrics["avg_latency"] == 500, "only full samples contain the numbers"


def test_latency_is_unknown_without_requests_and_after_a_restart() -> None:
    before = told((1000, 1000), (1000, 1000))
    assert "avg_latency" not in add_recent_latency(before, before).metrics
    assert "avg_latency" not in add_recent_latency(told((10, 90), (10, 90)), before).metrics


@pytest.mark.parametrize("metrics", [{"avg_latency": 3.0}, {}])
def test_older_servers_keep_their_average(metrics: dict[str, float]) -> None:
    assert add_recent_latency(sample(0, metrics=metrics), None).metrics == metrics
