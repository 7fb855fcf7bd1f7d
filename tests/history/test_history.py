"""Server metrics in both databases: written, rolled up, pruned, and read for charts."""

from __future__ import annotations

from pathlib import Path

import pytest
from sqlalchemy import text

from tests.support.builders.samples import GIB, Room, room, sample
from tests.support.fakes.clock import Clock
from zkdash.common.spans import DAY_MS, HOUR_MS, MINUTE_MS
from zkdash.config.store import SamplesConfig
from zkdash.ensemble.samples import Sample, ServerRole
from zkdash.store import Store, server_history

START = 1_750_000_000_000 // DAY_MS * DAY_MS
EVERY_MS = 15_000


@pytest.fixture
def clock() -> Clock:
    return Clock(START)


async def fill(there: Room, hours: float, *servers: str) -> None:
    """Write samples every 15 s: a latency that rises and falls each minute, and 10 packets a second."""
    begin = there.clock.at
    made = [
        sample(at, server, avg_latency=float(at // MINUTE_MS % 10), packets_received=float((at - START) // 100))
        for at in range(begin, begin + round(hours * HOUR_MS), EVERY_MS)
        for server in (servers or ("zk1:2181",))
    ]
    await there.write(*made)
    there.clock.at = begin + round(hours * HOUR_MS)


async def counts(store: Store) -> dict[int, int]:
    """Return the number of samples (key 0), and of blocks by their step in seconds."""
    async with store.connect() as connection:
        samples, _ = await server_history.count_samples_and_legacy_bytes(connection)
        totals = await server_history.sum_up_blocks(connection)
    return {0: samples} | {step_s: total.blocks for step_s, total in totals.items()}


async def test_samples_are_read_back_per_server(store: Store, clock: Clock) -> None:
    async with room(store, clock) as there:
        await there.write(*(sample(START + at, "zk1:2181", znode_count=5) for at in (0, 15_000)))
        await there.write(sample(START + 15_000, "zk2:2181", znode_count=7))
        found = await there.history.series("prod", None, ["znode_count"], START, START + 30_000)
        assert {key: [value for value in values if value] for key, values in found.series.items()} == {
            ("zk1:2181", "znode_count"): [(5, 5, 5), (5, 5, 5)],
            ("zk2:2181", "znode_count"): [(7, 7, 7)],
        }
        only = await there.history.series("prod", ["zk2:2181"], ["znode_count"], START, START + 30_000)
        assert list(only.series) == [("zk2:2181", "znode_count")]
        assert not only.rolled


async def test_metrics_of_a_lost_cluster_are_missing_and_up_is_0(store: Store, clock: Clock) -> None:
    async with room(store, clock) as there:
        await there.write(
            sample(START, znode_count=5),
            sample(START + EVERY_MS, ok=False, role=ServerRole.UNKNOWN, metrics={}),
            sample(START + 2 * EVERY_MS, znode_count=5),
        )
        found = await there.history.series("prod", None, ["znode_count", "up"], START, START + 3 * EVERY_MS)
        assert [value and value[0] for value in found.series["zk1:2181", "znode_count"][:3]] == [5, None, 5]
        assert [value and value[0] for value in found.series["zk1:2181", "up"][:3]] == [1, 0, 1]


@pytest.mark.slow
async def test_seven_days_are_at_most_600_points_with_minimum_average_and_maximum(store: Store, clock: Clock) -> None:
    async with room(store, clock) as there:
        await fill(there, 3)
        await there.history.run_upkeep()
        until = clock.at
        recorded = await there.history.series(
            "prod", None, ["avg_latency", "packets_received"], until - 7 * DAY_MS, until
        )
        assert recorded.rolled
        assert len(recorded.times) <= 600
        latency = [value for value in recorded.series["zk1:2181", "avg_latency"] if value]
        assert len(latency) == 3 * HOUR_MS // recorded.step_ms
        assert all(value == (0, pytest.approx(4.5, abs=0.6), 9) for value in latency)
        assert all(
            value[1] == pytest.approx(10, rel=0.01)
            for value in recorded.series["zk1:2181", "packets_received"]
            if value
        )


@pytest.mark.slow
async def test_server_restart_causes_no_negative_rates(store: Store, clock: Clock) -> None:
    async with room(store, clock) as there:
        counter = [1000.0 + 150 * number for number in range(100)] + [150.0 * number for number in range(140)]
        await there.write(*(sample(START + EVERY_MS * n, packets_received=value) for n, value in enumerate(counter)))
        clock.at = START + HOUR_MS + MINUTE_MS
        for range_ms in (HOUR_MS, DAY_MS, 7 * DAY_MS):
            await there.history.run_upkeep()
            found = await there.history.series("prod", None, ["packets_received"], clock.at - range_ms, clock.at)
            values = [value for value in found.series["zk1:2181", "packets_received"] if value]
            assert min(value[0] for value in values) == 0  # the first after the restart, which reset the counter
            assert max(value[2] for value in values) == pytest.approx(10, rel=0.01)


async def test_chart_includes_samples_not_yet_rolled_up(store: Store, clock: Clock) -> None:
    async with room(store, clock) as there:
        await fill(there, 0.5)
        await there.history.run_upkeep()
        await fill(there, 0.2)
        found = await there.history.series("prod", None, ["avg_latency"], clock.at - DAY_MS, clock.at)
        assert found.step_ms == 3 * MINUTE_MS
        assert sum(value is not None for value in found.series["zk1:2181", "avg_latency"]) == 42 // 3


@pytest.mark.slow
async def test_rolling_up_again_after_a_restart_changes_nothing(store: Store, clock: Clock) -> None:
    ranges = (HOUR_MS, DAY_MS, 7 * DAY_MS)
    async with room(store, clock) as there:
        await fill(there, 2.3)
        await there.history.run_upkeep()
        before = [await there.history.series("prod", None, ["avg_latency"], clock.at - one, clock.at) for one in ranges]
    async with room(store, clock) as there:
        await there.history.run_upkeep()
        await there.history.run_upkeep()
        after = [await there.history.series("prod", None, ["avg_latency"], clock.at - one, clock.at) for one in ranges]
    assert after == before


async def test_history_is_complete_right_after_a_restart(store: Store, clock: Clock) -> None:
    async with room(store, clock) as there:
        await fill(there, 1.6)
        await there.history.run_upkeep()
        before = await there.history.series("prod", None, ["avg_latency"], clock.at - DAY_MS, clock.at)
    async with room(store, clock) as there:
        assert await there.history.series("prod", None, ["avg_latency"], clock.at - DAY_MS, clock.at) == before


@pytest.mark.gate
async def test_rolled_up_samples_are_deleted_and_the_chart_stays(store: Store, clock: Clock) -> None:
    async with room(store, clock, keep_samples_s=3600) as there:
        await fill(there, 3, "zk1:2181", "zk2:2181")
        await there.history.run_upkeep()
        assert await counts(store) == {0: 240 * 2, 60: 3 * 3, 900: 3}  # the cluster has its own blocks
        found = await there.history.series("prod", None, ["avg_latency"], START, clock.at)
        assert all(value is not None for value in found.series["zk2:2181", "avg_latency"])


@pytest.mark.slow
async def test_each_level_expires_after_its_retention_time(store: Store, clock: Clock) -> None:
    async with room(store, clock, keep_minutes_s=7200, keep_quarters_s=86400) as there:
        await fill(there, 1)
        await there.history.run_upkeep()
        clock.at += 4 * HOUR_MS
        await there.history.run_upkeep()
        assert await counts(store) == {0: 0, 900: 2}  # of the server and its cluster
        clock.at += 3 * DAY_MS
        await there.history.run_upkeep()
        assert await counts(store) == {0: 0}
        await there.write(sample(clock.at, znode_count=1))  # the server's id was deleted, so it gets a new one
        assert await counts(store) == {0: 1}


@pytest.mark.gate
async def test_size_limit_deletes_the_oldest_data(store: Store, clock: Clock) -> None:
    async with room(store, clock, max_bytes=150_000, keep_samples_s=86400) as there:
        await fill(there, 8)
        await there.history.run_upkeep()
        size = there.history.size()
        assert 0 < size.bytes <= size.limit == 150_000
        assert size.oldest[0] >= START + 2 * HOUR_MS
        found = await there.history.series("prod", None, ["avg_latency"], clock.at - HOUR_MS, clock.at)
        assert all(found.series["zk1:2181", "avg_latency"][:-1])


async def test_nearly_full_disk_pauses_history_with_a_warning(store: Store, clock: Clock) -> None:
    async with room(store, clock) as there:
        there.free = 100
        there.history.record([sample(START, znode_count=5)])
        await there.going_on_until(lambda: there.history.trouble)
        assert "0 MiB is free" in there.history.trouble
        assert "keep_free" in there.history.trouble
        assert len(there.bus.heard["History.trouble!"]) == 1
        there.free = GIB
        await there.written()
        assert there.history.trouble == ""
        assert len(there.bus.heard["History.trouble!"]) == 2
        assert await counts(store) == {0: 1}


async def test_unwritable_store_pauses_the_history(store: Store, clock: Clock) -> None:
    async with room(store, clock) as there:
        async with store.begin() as connection:
            await connection.execute(text("ALTER TABLE samples RENAME TO away"))
        there.history.record([sample(START), sample(START + EVERY_MS)])
        await there.going_on_until(lambda: there.history.trouble)
        async with store.begin() as connection:
            await connection.execute(text("ALTER TABLE away RENAME TO samples"))
        await there.written()
        assert there.history.trouble == ""
        assert await counts(store) == {0: 2}


@pytest.mark.slow
async def test_full_database_pauses_only_the_history(tmp_path: Path, clock: Clock) -> None:
    store = Store(f"sqlite:///{tmp_path}/zkdash.sqlite")
    await store.open()
    async with room(store, clock) as there:
        async with store.begin() as connection:
            pages = await connection.scalar(text("PRAGMA page_count"))
            await connection.execute(text(f"PRAGMA max_page_count = {pages + 2}"))
        there.history.record([sample(START + EVERY_MS * number) for number in range(200)])
        await there.going_on_until(lambda: there.history.trouble)
        assert "the disk is full" in there.history.trouble
        async with store.begin() as connection:
            await connection.execute(text("PRAGMA max_page_count = 100000"))
        await there.written()
        assert there.history.trouble == ""
    await store.close()


async def test_each_path_of_an_ensemble_has_its_own_history(store: Store, clock: Clock) -> None:
    async with room(store, clock) as there:
        there.bus.PubSub.publish("Ensemble.sampled!", ["prod", "kafka"], [sample(START, avg_latency=2.0)])
        await there.written()
        for cluster in ("prod", "kafka"):
            found = await there.history.series(cluster, None, ["avg_latency"], START, START + HOUR_MS)
            assert any(found.series["zk1:2181", "avg_latency"])


async def test_partial_samples_are_stored_only_if_something_changed(store: Store, clock: Clock) -> None:
    async with room(store, clock) as there:
        await there.write(sample(START))
        there.history.record([sample(START + 2000 * number, full=False) for number in range(1, 5)])
        assert there.history.waiting == 0
        await there.write(sample(START + 10_000, full=False, ok=False, role=ServerRole.UNKNOWN))
        there.history.record([sample(START + 12_000, full=False, ok=False, role=ServerRole.UNKNOWN)])
        assert there.history.waiting == 0
        await there.write(sample(START + 14_000, full=False, role=ServerRole.LEADER))
        async with store.connect() as connection:
            ids = [row["id"] for row in await server_history.find_servers(connection)]
            said = await server_history.read_samples(connection, ids, ["role", "ok"], START, START + HOUR_MS)
        assert [(at - START, role, ok) for _, at, role, ok in said] == [
            (0, "follower", True),
            (10_000, "unknown", False),
            (14_000, "leader", True),
        ]


async def test_any_metric_value_is_stored_or_skipped_without_errors(store: Store, clock: Clock) -> None:
    hostile: list[Sample] = [
        sample(START, "a\0b\ud800:1", znode_count=float("nan"), packets_sent=1e300, zxid=2**64 - 1, uptime_ms=-1),
        sample(START + 1, "a\0b\ud800:1", version="\ud800\0", took_ms=1e12, avg_latency=float("inf")),
        sample(START + 2, "x" * 5000, metrics={f"m{n}\ud800\0": float(n) for n in range(5000)}),
    ]
    async with room(store, clock) as there:
        await there.write(*hostile)
        assert await counts(store) == {0: 3}
        clock.at += HOUR_MS
        await there.history.run_upkeep()


async def test_two_dashboards_on_one_store_write_the_same_sample_once(store: Store, clock: Clock) -> None:
    async with room(store, clock) as one, room(store, clock) as other:
        await one.write(sample(START))
        await other.write(sample(START), sample(START + EVERY_MS))
        assert await counts(store) == {0: 2}


async def test_waiting_samples_are_written_on_shutdown(store: Store, clock: Clock) -> None:
    async with room(store, clock) as there:
        there.history.record([sample(START)])
    assert await counts(store) == {0: 1}


async def test_unknown_metric_and_invalid_range_are_reported(store: Store, clock: Clock) -> None:
    async with room(store, clock) as there:
        with pytest.raises(ValueError, match="nonsense has no history; there are up, "):
            await there.history.series("prod", None, ["nonsense"], 0, 1)
        with pytest.raises(ValueError, match="the end must be after the start"):
            await there.history.series("prod", None, ["up"], 5, 5)
        assert (await there.history.series("nobody", None, ["up"], 0, 5)).series == {}


@pytest.mark.realtime
@pytest.mark.usefixtures("quick_loop")
async def test_writing_many_samples_does_not_block_the_event_loop(store: Store, clock: Clock) -> None:
    async with room(store, clock) as there:
        await fill(there, 2, *(f"zk{number}:2181" for number in range(3)))
        await there.history.run_upkeep()
        assert (await counts(store))[60] == 2 * (3 + 1)


def test_coarser_data_is_kept_longer_by_default() -> None:
    config = SamplesConfig()
    assert config.keep_samples_s <= config.keep_minutes_s <= config.keep_quarters_s
