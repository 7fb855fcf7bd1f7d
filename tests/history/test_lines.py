"""The servers of a cluster as one line, from samples and from blocks, in both databases."""

from __future__ import annotations

from math import isnan

import pytest

from tests.support.builders.samples import room, sample
from tests.support.fakes.clock import Clock
from zkdash.common.spans import DAY_MS, HOUR_MS, MINUTE_MS
from zkdash.history.measures import Measure

START = 1_750_000_000_000 // DAY_MS * DAY_MS
MEASURES = tuple(map(Measure, ("num_alive_connections", "sync_latency", "znode_count", "fsynctime")))


def build_minute(minute):
    """Ten clients move from one server to the other and back, and the leader changes after 15 minutes."""
    samples = []
    for step in range(4):
        at = START + minute * MINUTE_MS + step * 15_000
        for number in (0, 1):
            metrics = {"num_alive_connections": 10 * ((step + number) % 2), "znode_count": 85_037 - number}
            metrics |= {"cnt_fsynctime": (at - START) / 15_000, "sum_fsynctime": (at - START) / 15_000 * (3 + number)}
            if number == (minute >= 15):
                metrics["sync_latency"] = 50 if step == 0 else 2
            samples.append(sample(at, f"zk{number}:2181", **metrics))
    return samples


@pytest.mark.gate
@pytest.mark.parametrize("range_ms", [HOUR_MS, DAY_MS, 3 * DAY_MS], ids=["samples", "minutes", "quarters"])
async def test_line_combines_the_servers_and_leaves_out_gaps(store, range_ms):
    clock = Clock(START)
    async with room(store, clock) as there:
        await there.write(*build_minute(0), *build_minute(1))
        clock.at = START + 16 * MINUTE_MS
        await there.history.run_upkeep()
        await there.write(*build_minute(45), *build_minute(46))  # these aren't rolled up
        clock.at = START + 47 * MINUTE_MS
        found = await there.history.read_lines(["prod", "none"], MEASURES, since=clock.at - range_ms, until=clock.at)

    lines = found["prod"]
    assert found["none"] == {}
    assert (lines["num_alive_connections"].average, lines["num_alive_connections"].peak) == (10, 10)
    assert (lines["sync_latency"].average, lines["sync_latency"].peak) == (pytest.approx(14, rel=0.1), 50)
    assert (lines["znode_count"].average, lines["znode_count"].peak) == (85_037, 85_037)
    assert lines["fsynctime"].peak == pytest.approx(4, rel=0.01)

    grid, values = lines["num_alive_connections"].grid, lines["num_alive_connections"].values
    assert values[(START + MINUTE_MS - grid.start) // grid.step] == 10
    assert isnan(values[(START + 30 * MINUTE_MS - grid.start) // grid.step])
