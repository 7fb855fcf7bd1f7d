"""ClickHouse's tables in the layouts that people use, and what is said about servers that are down."""

from __future__ import annotations

import uuid
from dataclasses import replace

import pytest

from tests.support.builders.models import statuses_of
from tests.support.servers.replay import Captured, Replayed, tree
from zkdash.apps.application import application_types
from zkdash.apps.model import Rule
from zkdash.apps.parsing import build_status
from zkdash.apps.reading import ApplicationReader
from zkdash.apps.search import find_applications
from zkdash.apps.systems.clickhouse import ClickHouse
from zkdash.common.events import Severity

TABLES = "/clickhouse/tables/1"
HOST = "127.0.0.1:18512"


def table(path: str) -> tuple[Captured, ...]:
    """Return a table with one active replica, without the znodes that zkdash doesn't read."""
    below = ("", "/log", "/block_numbers", "/leader_election", "/replicas", "/replicas/ch1", "/replicas/ch1/is_active")
    entry = "/leader_election/leader_election-0000000000"
    owners = {"/replicas/ch1/is_active": 1, entry: 1}
    return tuple(Captured(path + one, b"", owners.get(one, 0), 1, 0) for one in (*below, entry))


def with_parents(znodes: tuple[Captured, ...]) -> tuple[Captured, ...]:
    paths = {one.path.rsplit("/", depth)[0] for one in znodes for depth in range(1, one.path.count("/"))}
    there = {one.path for one in znodes}
    return (*(Captured(path, b"", 0, 1, 0) for path in sorted(paths - there)), *znodes)


@pytest.mark.gate
@pytest.mark.parametrize(
    ("paths", "named"),
    [
        ([f"/clickhouse/tables/{uuid.UUID(int=number)}/{1 + number % 2}" for number in range(700)], ""),
        ([f"/tables/{uuid.UUID(int=number)}/1" for number in range(700)], ""),
        ([f"/analytics/shop/all/tables/{shard}/sales/orders" for shard in range(3)], "/analytics"),
        ([f"/clickhouse/shop/all/tables/{shard}/sales/orders" for shard in range(3)], ""),
        ([f"/data/of/shop/all/tables/{shard}/sales/orders" for shard in range(3)], "/data/of"),
    ],
)
async def test_tables_are_found_wherever_people_keep_them(paths: list[str], named: str) -> None:
    server = Replayed(with_parents(tuple(znode for path in paths for znode in table(path))))
    types = application_types()
    recognised = await find_applications(server, tuple(types.values()), [(types["clickhouse"], named)] if named else ())
    assert [one.type.name for one in recognised.applications] == ["clickhouse"]
    assert sorted(place.path for place in recognised.applications[0].places) == sorted(paths)
    assert recognised.complete


async def test_tables_that_do_not_fit_are_not_read_in_part(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("zkdash.apps.reading.MAX_ZNODES", 100)
    server = Replayed(with_parents(tuple(znode for at in range(40) for znode in table(f"/clickhouse/tables/{at}"))))
    (application,) = (await find_applications(server, tuple(application_types().values()))).applications
    part_count = (await ApplicationReader(application).read(server, turn=0)).part_count
    all_read = []
    for turn in range(part_count):
        snapshot = await ApplicationReader(application).read(server, turn)
        read = [path for path in snapshot.znodes if path.endswith("is_active")]
        assert len(snapshot.znodes) <= 100
        assert len(read) == sum(path.endswith("/replicas") for path in snapshot.znodes) < 40
        all_read += read
    assert len(set(all_read)) == 40


async def clickhouse(znodes: tuple[Captured, ...]) -> ClickHouse:
    (status,) = await statuses_of(znodes, "clickhouse")
    assert isinstance(status.model, ClickHouse)
    return status.model


async def test_a_dead_server_is_one_problem_and_statements_say_at_once_that_they_wait_for_it() -> None:
    down = tree("clickhouse-replica-down")
    (problem,) = (await clickhouse(down)).problems
    assert (problem.rule, problem.text) == (
        Rule.MEMBER_MISSING,
        "127.0.0.1:18512 is down: it hosts replicas of 2 tables, 3 tasks behind.",
    )
    waiting = tuple(one for one in down if not one.path.endswith("finished/127%2E0%2E0%2E1:18512"))
    texts = [one.text for one in (await clickhouse(waiting)).problems if one.rule is Rule.BEHIND]
    assert texts
    assert all(f"hasn't run on {HOST} (down): " in text for text in texts)


async def test_a_replica_that_is_down_on_a_live_server_is_named() -> None:
    gone = f"{TABLES}/events/replicas/ch2/is_active"
    (problem,) = (await clickhouse(tuple(one for one in tree("clickhouse") if one.path != gone))).problems
    assert problem.text == f"ch2 of {TABLES}/events is down, though its server {HOST} is up."


EVENTS = f"{TABLES}/events"


def only_ch2_left(*, replicas_pzxid: int, ch2_pzxid: int) -> tuple[Captured, ...]:
    """Return a tree in which ch2 is down, and ch1 has been removed from the table `events`."""
    znodes = []
    for znode in tree("clickhouse-replica-down"):
        if znode.path == f"{EVENTS}/replicas":
            znodes.append(replace(znode, pzxid=replicas_pzxid, cversion=3))
        elif not znode.path.startswith(f"{EVENTS}/replicas/ch1"):
            znodes.append(replace(znode, pzxid=ch2_pzxid))
    return tuple(znodes)


async def severities_of_events(*trees: tuple[Captured, ...], is_apache: bool) -> list[Severity]:
    """Read the trees one after the other, and return the severities of the table's problems in the last one."""
    (status,) = await statuses_of(trees[0], "clickhouse")
    application, last = status.application, None
    for znodes in trees:
        snapshot = await ApplicationReader(application).read(Replayed(znodes))
        last = await build_status(application, replace(snapshot, pzxid_counts_deletions=is_apache), last)

    assert last is not None
    assert not any("DROP" in problem.text for problem in last.problems)
    return [problem.severity for problem in last.problems if problem.subject == EVENTS]


@pytest.mark.parametrize(
    ("is_apache", "replicas_pzxid", "severity"),
    [(True, 300, Severity.WARNING), (True, 100, Severity.CRITICAL), (False, 300, Severity.CRITICAL)],
)
async def test_stats_show_a_dropped_table_only_where_deletions_change_pzxid(
    is_apache: bool, replicas_pzxid: int, severity: Severity
) -> None:
    """On Keeper, a higher pzxid only means that another replica was added after ch2 had started."""
    znodes = only_ch2_left(replicas_pzxid=replicas_pzxid, ch2_pzxid=200)
    assert await severities_of_events(znodes, is_apache=is_apache) == [severity]


@pytest.mark.parametrize(
    ("before", "severity"), [("clickhouse-replica-down", Severity.WARNING), ("clickhouse", Severity.CRITICAL)]
)
async def test_table_on_keeper_counts_as_dropped_if_zkdash_saw_the_other_replica_down_before(
    before: str, severity: Severity
) -> None:
    after = only_ch2_left(replicas_pzxid=200, ch2_pzxid=210)
    assert await severities_of_events(tree(before), after, after, is_apache=False) == [severity]
