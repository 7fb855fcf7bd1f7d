"""A peak is that of the samples, whichever resolutions a range is read from."""

from __future__ import annotations

import random
from collections import Counter
from dataclasses import dataclass, field
from itertools import filterfalse
from math import isnan

import pytest

from tests.support.builders.samples import Room, delete_blocks_of_whole_clusters, room, sample
from tests.support.fakes.clock import Clock
from zkdash.common.spans import DAY_MS, HOUR_MS, MINUTE_MS
from zkdash.ensemble.samples import Sample
from zkdash.features.charts.address import CHARTS
from zkdash.history.lines import Line
from zkdash.history.measures import Measure, Rounds
from zkdash.history.rollups import QUARTER_MS, QUARTERS, SUMMARIES, Grid, compute_rates, round_down
from zkdash.history.tracks import SUMMARISED_MEASURES
from zkdash.store import Store, server_history

START = round_down(1_750_000_000_000, SUMMARIES.span_ms)
EVERY_MS = 15_000
SEEDS = (pytest.param(0, marks=pytest.mark.gate), pytest.param(1, marks=pytest.mark.long))
SERVERS = ("zk1:2181", "zk2:2181", "zk3:2181")
CONNECTIONS, REQUESTS, LATENCY, FSYNC = "num_alive_connections", "packets_received", "sync_latency", "fsynctime"


@dataclass
class Story:
    """What was true for a cluster of three servers in each round."""

    chance: random.Random
    truth: dict[int, dict[str, float]] = field(default_factory=dict)

    def add_rounds(self, since: int, count: int) -> list[Sample]:
        """Servers fail and return, so that their clients move, and now and then there is a storm."""
        chance = self.chance
        delay_by_server = dict(zip(SERVERS, (0, chance.randrange(900), chance.randrange(3000)), strict=True))
        counters = {server: Counter[str]() for server in SERVERS}
        samples, dead = [], None
        for at in range(since, since + count * EVERY_MS, EVERY_MS):
            if at > since and chance.random() < 0.15:  # a change of state is stored at once, without the other servers
                changed = dead or chance.choice(SERVERS)
                metrics = {CONNECTIONS: 0} if dead else {}
                samples.append(sample(at - chance.randrange(1, 6000), changed, ok=bool(dead), **metrics))
                dead = None if dead else changed

            truth = self.truth[at] = {CONNECTIONS: 0, LATENCY: chance.randrange(1, 5000)}
            for server, delay in delay_by_server.items():
                if server == dead:
                    samples.append(sample(at + delay, server, ok=False))
                    continue
                clients = (150 if dead else 100) + (chance.randrange(3000) if chance.random() < 0.05 else 0)
                truth[CONNECTIONS] += clients

                rate, fsync_ms, fsyncs = chance.randrange(20_000), chance.randrange(1, 900), chance.randrange(1, 9)
                elapsed_s = (at - counters[server]["at"]) // 1000
                if counters[server]:
                    truth[REQUESTS] = truth.get(REQUESTS, 0) + rate if elapsed_s <= 300 else truth.get(REQUESTS, 0)
                    truth[FSYNC] = max(truth.get(FSYNC, 0), fsync_ms if elapsed_s <= 300 else 0)
                counters[server]["at"] = at
                counters[server].update({REQUESTS: rate * min(elapsed_s, 300)})
                counters[server].update(sum_fsynctime=fsync_ms * fsyncs, cnt_fsynctime=fsyncs)
                metrics = {**counters[server], CONNECTIONS: clients, LATENCY: truth[LATENCY]}
                samples.append(sample(at + delay, server, metrics=metrics))
        return samples

    def find_peak(self, name: str, since: int, until: int) -> float | None:
        values = [each[name] for at, each in self.truth.items() if since <= at < until and name in each]
        return max(values, default=None)

    def choose_range(self, now: int) -> tuple[int, int]:
        """Return a range with an end among the samples. Its ends are as precise as what is still stored there."""
        at = self.chance.choice(list(self.truth)) + self.chance.randrange(-9000, 9000)
        length = self.chance.choice((HOUR_MS, DAY_MS, 7 * DAY_MS, 30 * DAY_MS, 365 * DAY_MS))
        since, until = (at, at + length) if self.chance.random() < 0.5 else (at - length, at)
        return round_to_stored_step(since, now), round_to_stored_step(until, now)


def round_to_stored_step(at: int, now: int) -> int:
    if at > now - HOUR_MS:
        return at
    return round_down(at, MINUTE_MS if at > now - DAY_MS else QUARTER_MS)


async def tell_story(there: Room, seed: int) -> Story:
    """Write twenty minutes on each of some days. The last samples aren't rolled up."""
    story = Story(random.Random(seed))
    for age_ms in (40 * DAY_MS, 36 * DAY_MS, 9 * DAY_MS, 3 * DAY_MS, 9 * HOUR_MS, 0):
        since = there.clock.at = START - age_ms - 10 * MINUTE_MS + story.chance.randrange(MINUTE_MS)
        await there.history.run_upkeep()
        await there.write(*story.add_rounds(since, 80))
    there.clock.at += 80 * EVERY_MS
    await there.history.run_upkeep()
    return story


async def read_line(there: Room, name: str, since: int, until: int, cluster: str = "prod") -> Line | None:
    lines = await there.history.read_lines([cluster], [Measure(name)], since=since, until=until)
    return lines[cluster].get(name)


@pytest.mark.parametrize("seed", SEEDS)
async def test_peak_of_any_range_is_that_of_its_rounds(store: Store, seed: int) -> None:
    async with room(store, Clock(START)) as there:
        story = await tell_story(there, seed)
        for _ in range(25):
            since, until = story.choose_range(there.clock.at)
            for name in (CONNECTIONS, REQUESTS, FSYNC):
                line = await read_line(there, name, since, until)
                assert (line and line.peak) == story.find_peak(name, since, until), (name, since, until)
                assert not line or line.peak == line.ceiling == max(filterfalse(isnan, line.values)) >= line.average

        for since in (START - 5 * DAY_MS, START - 365 * DAY_MS):
            line = await read_line(there, LATENCY, since, there.clock.at)
            assert line.peak == story.find_peak(LATENCY, since, there.clock.at)


@pytest.mark.parametrize("seed", SEEDS)
async def test_blocks_of_the_servers_alone_give_bounds_for_the_peak(store: Store, seed: int) -> None:
    async with room(store, Clock(START)) as there:
        story = await tell_story(there, seed)
        await store.write(delete_blocks_of_whole_clusters)
    async with room(store, there.clock) as there:
        await there.history.run_upkeep()
        for _ in range(25):
            since, until = story.choose_range(there.clock.at)
            for name in (CONNECTIONS, FSYNC):
                if line := await read_line(there, name, since, until):
                    assert line.peak <= (story.find_peak(name, since, until) or 0) <= line.ceiling, (name, since, until)


def build_failover(since: int) -> list[Sample]:
    """300 clients stay connected for half an hour, while a server dies."""
    samples = []
    for step in range(120):
        clients = (100, 100, 100) if step < 66 else (150, 150, None)
        for server, count in zip(SERVERS, clients, strict=True):
            metrics = {CONNECTIONS: count} if count else {}
            samples.append(sample(since + step * EVERY_MS, server, ok=bool(count), **metrics))
    return samples


@pytest.mark.gate
@pytest.mark.parametrize("has_own_blocks", [True, False])
async def test_clients_that_move_count_once(store: Store, has_own_blocks: bool) -> None:
    async with room(store, Clock(START + 30 * HOUR_MS)) as there:
        await there.write(*build_failover(START))
        await there.history.run_upkeep()
        if not has_own_blocks:
            await store.write(delete_blocks_of_whole_clusters)
        for days in (1, 7, 365):
            line = await read_line(there, CONNECTIONS, START, START + days * DAY_MS)
            assert (line.peak, round(line.average), line.ceiling) == (300, 300, 300 if has_own_blocks else 400)


@pytest.mark.gate
async def test_clients_of_a_removed_server_count_once_in_the_blocks_of_the_servers(store: Store) -> None:
    async with room(store, Clock(START + 3 * DAY_MS)) as there:
        await there.write(*(each for each in build_failover(START - 10 * MINUTE_MS) if each.ok))
        await there.history.run_upkeep()
        await store.write(delete_blocks_of_whole_clusters)
        assert (await read_line(there, CONNECTIONS, START - DAY_MS, there.clock.at)).peak == 300


@pytest.mark.gate
async def test_long_range_is_read_from_summaries_that_follow_the_quarters(store: Store, monkeypatch) -> None:
    async with room(store, Clock(START + 9 * DAY_MS), keep_quarters_s=20 * DAY_MS / 1000) as there:
        await there.write(*build_failover(START), sample(START + DAY_MS, cluster="old", **{CONNECTIONS: 7}))
        await there.write(sample(START + 2 * DAY_MS, cluster="old", **{CONNECTIONS: 900}))
        await there.write(sample(START, cluster="old", server="zk9:2181", ok=False))
        await there.history.run_upkeep()

        steps = set()
        find_blocks = server_history.find_blocks

        async def note_steps(connection, ids, step_s, **times):
            found = await find_blocks(connection, ids, step_s, **times)
            steps.update([step_s] if found else [])
            return found

        monkeypatch.setattr(server_history, "find_blocks", note_steps)
        assert (await read_line(there, CONNECTIONS, 0, there.clock.at)).peak == 300
        assert steps == {SUMMARIES.step_s}

        await there.history.move("old", "prod")
        assert (await read_line(there, CONNECTIONS, 0, there.clock.at)).peak == 900
        await there.history.run_upkeep()
        assert (await read_line(there, CONNECTIONS, 0, there.clock.at)).peak == 900

        there.clock.at += 20 * DAY_MS
        await there.history.run_upkeep()
        assert await read_line(there, CONNECTIONS, 0, there.clock.at) is None
        assert not {QUARTERS.step_s, SUMMARIES.step_s} & (await store.read(server_history.sum_up_blocks)).keys()


@pytest.mark.gate
async def test_maximum_of_a_series_does_not_depend_on_its_points(store: Store) -> None:
    async with room(store, Clock(START + 9 * DAY_MS)) as there:
        await there.write(
            *(sample(START + hours * HOUR_MS, znode_count=count) for hours, count in enumerate((9, 5, 8)))
        )
        await there.history.run_upkeep()
        for points in (2, 600):
            since = START + QUARTER_MS
            found = await there.history.series("prod", None, ["znode_count"], since, START + 7 * DAY_MS, points)
            assert max(bucket[2] for bucket in found.series["zk1:2181", "znode_count"] if bucket) == 8


def test_rounds_are_found_if_the_samples_begin_within_one() -> None:
    """With a probe each second, the clients change their server between any two rounds."""
    rows = [(server, 1000 * step + server, 10 * ((step + server) % 2)) for server in (0, 1) for step in range(9)]
    buckets = Rounds(rows[1:], [CONNECTIONS]).to_buckets(Measure(CONNECTIONS), Grid(0, 9000, 1), since=0, until=9000)
    assert buckets == [(0, 10, 10)]


def test_probe_right_after_a_change_of_state_is_no_storm_of_requests() -> None:
    assert list(compute_rates([(0, 1), (2, 2), (15_002, 32)])) == [(15_002, 2)]


def test_all_charts_across_clusters_have_summaries() -> None:
    assert {chart.measure for chart in CHARTS.values()} == set(SUMMARISED_MEASURES)
