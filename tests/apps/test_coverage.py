"""What zkdash can't read, parse or read at once is never fine, and resolves no alert."""

from __future__ import annotations

import gzip
import json
import zlib

import pytest

from tests.apps.test_lifecycle import A_WHILE, UNAVAILABLE, run, take_offline
from tests.support.servers.replay import names, tree
from tests.support.services.application_desk import ApplicationDesk
from tests.support.website.application_pages import rendered
from zkdash.apps.standing import Phase
from zkdash.common.spans import HOUR_MS


@pytest.mark.gate
@pytest.mark.long
@pytest.mark.parametrize("name", [name for name in names() if name not in ("curator", "kazoo")])
async def test_no_denied_subtree_causes_a_problem(desk: ApplicationDesk, name: str) -> None:
    desk.plant(tree(name))
    await desk.watch()
    known_ids = {problem.id for status in desk.statuses for problem in status.problems}
    known_keys = {status.application.key for status in desk.statuses}

    for path in [znode.path for znode in tree(name) if znode.path.count("/") <= 4 and "%" not in znode.path][:60]:
        desk.denied = f"^{path}($|/)"
        await desk.watch()
        new_problems = [one.text for status in desk.statuses for one in status.problems if one.id not in known_ids]
        assert new_problems == [], path
        assert {status.application.key for status in desk.statuses} >= known_keys, path


@pytest.mark.gate
@pytest.mark.parametrize("is_denied", [True, False], ids=["denied", "undecodable"])
async def test_problem_that_can_no_longer_be_read_does_not_resolve(desk: ApplicationDesk, is_denied: bool) -> None:
    desk.plant(tree("kafka"))
    take_offline(desk, "test")
    await desk.watch(A_WHILE)
    if is_denied:
        desk.denied = "/topics/test"
    else:
        desk.put("/kafka/brokers/topics/test/partitions/0/state", b"\x00\x01")
    await desk.restart()
    await desk.watch(HOUR_MS)
    assert (desk.status.phase, desk.firing) == (Phase.PARTLY_CHECKED, {UNAVAILABLE})
    assert "its alert doesn't resolve" in rendered(desk.status)

    desk.denied = ""
    take_offline(desk, "test", leader=1)
    await desk.watch()
    assert (desk.status.phase, desk.firing) == (Phase.OK, set())


async def test_huge_list_resolves_nothing_and_is_not_counted_as_empty(desk: ApplicationDesk) -> None:
    desk.plant(tree("kafka"))
    take_offline(desk, "test")
    await desk.watch(A_WHILE)
    assert not desk.status.summary.startswith("in what was read")

    desk.huge = "/kafka/brokers/topics"
    await desk.restart()
    await desk.watch(HOUR_MS)
    assert (desk.status.phase, desk.firing) == (Phase.PARTLY_CHECKED, {UNAVAILABLE})
    assert desk.status.summary.startswith("in what was read: ")
    assert "No topics were read" in rendered(desk.status)


@pytest.mark.parametrize(
    ("name", "denied", "all_clear"),
    [("kafka", "/topics/single", ">in sync<"), ("helix", "/EXTERNALVIEW/", ">in ideal state<")],
)
async def test_unreadable_row_is_not_green(desk: ApplicationDesk, name: str, denied: str, all_clear: str) -> None:
    desk.plant(tree(name))
    await desk.watch()
    green_count = rendered(desk.status).count(all_clear)
    desk.denied = denied
    await desk.watch()
    assert rendered(desk.status).count(all_clear) == green_count - 1


async def test_recovery_that_was_seen_resolves_beside_an_old_gap(desk: ApplicationDesk) -> None:
    desk.plant(tree("kafka"))
    desk.denied = "/topics/single"
    take_offline(desk, "test")
    await desk.watch(A_WHILE)
    take_offline(desk, "test", leader=1)
    await desk.watch()
    assert (desk.status.phase, desk.history_of(UNAVAILABLE)) == (Phase.PARTLY_CHECKED, ["critical", "recovered"])


async def test_kafka_that_protects_its_credentials_is_fully_checked(desk: ApplicationDesk) -> None:
    desk.plant(tree("kafka"))
    desk.denied = "/config/(users|brokers)"
    await desk.watch()
    assert desk.status.phase is Phase.OK
    desk.delete("/brokers/ids/2")
    await desk.watch()
    assert "broker 2 left" in desk.timeline


async def test_denied_lock_does_not_count_as_released(desk: ApplicationDesk) -> None:
    desk.put("/locks/export/a__lock__0000000001", is_ephemeral=True)
    await desk.watch()
    desk.denied = "/locks"
    await desk.watch()
    assert desk.status.phase is Phase.NOT_CHECKED


async def test_search_says_where_it_was_denied(desk: ApplicationDesk) -> None:
    desk.plant(tree("solr"))
    run(desk, "web", 1)
    desk.denied = "/solr"
    await desk.watch()
    assert desk.apps.latest("prod").denied_paths == ("/solr",)


def write_helix_view(desk: ApplicationDesk, compress) -> str:
    (path,) = [path for path in desk.znodes if "/EXTERNALVIEW/" in path]
    view = json.loads(desk.znodes[path].value)
    partition = next(iter(view["mapFields"].values()))
    partition[next(iter(partition))] = "ERROR"
    desk.put(path, compress(json.dumps(view).encode()))
    return path


@pytest.mark.parametrize("compress", [gzip.compress, zlib.compress])
async def test_compressed_state_is_read(desk: ApplicationDesk, compress) -> None:
    desk.plant(tree("helix"))
    write_helix_view(desk, compress)
    await desk.watch()
    assert desk.status.unclear == ()
    assert "ERROR state" in desk.problems[0]


@pytest.mark.parametrize(
    "compress",
    [lambda data: gzip.compress(data)[:-30], lambda data: gzip.compress(data + b" " * (5 << 20))],
    ids=["cut", "huge"],
)
async def test_state_that_cannot_be_decompressed_is_not_fine(desk: ApplicationDesk, compress) -> None:
    desk.plant(tree("helix"))
    path = write_helix_view(desk, compress)
    await desk.watch()
    assert (desk.status.phase, [znode.path for znode in desk.status.unclear]) == (Phase.PARTLY_CHECKED, [path])


async def test_decompression_has_a_budget_for_the_whole_reading(desk: ApplicationDesk, monkeypatch) -> None:
    monkeypatch.setattr("zkdash.apps.model.MAX_DECOMPRESSED_BYTES", 0)
    desk.plant(tree("helix"))
    write_helix_view(desk, gzip.compress)
    await desk.watch()
    assert desk.status.phase is Phase.PARTLY_CHECKED


@pytest.mark.long
@pytest.mark.parametrize(("topic_count", "partition_count"), [(40, 20), (500, 1)])
async def test_large_application_is_covered_in_parts(
    desk: ApplicationDesk, monkeypatch, topic_count: int, partition_count: int
) -> None:
    monkeypatch.setattr("zkdash.apps.reading.MAX_ZNODES", 400)
    desk.plant(tree("kafka"))
    for number in range(topic_count):
        take_offline(desk, f"t{number}", partition_count, leader=1)
    await desk.watch(A_WHILE, readings=8)
    assert (desk.status.phase, desk.firing) == (Phase.PARTLY_CHECKED, set())

    broken = [f"t{number}" for number in range(0, topic_count, topic_count // 8)]
    for topic in broken:
        take_offline(desk, topic, partition_count)
    await desk.watch(A_WHILE, readings=8)
    assert sorted(problem.subject for problem in desk.status.problems) == sorted(broken)

    fired = ["critical", "critical"]  # the second event adds the topics of the other parts to its paths
    for topic in broken:
        assert desk.history_of(UNAVAILABLE) == fired
        take_offline(desk, topic, partition_count, leader=1)
        await desk.restart()
        await desk.watch(A_WHILE, readings=8)
    assert desk.history_of(UNAVAILABLE) == [*fired, "recovered"]


@pytest.mark.gate
async def test_problem_of_an_unread_part_is_no_evidence_that_it_lasts(desk: ApplicationDesk, monkeypatch) -> None:
    monkeypatch.setattr("zkdash.apps.reading.MAX_ZNODES", 400)
    desk.plant(tree("kafka"))
    for number in range(40):
        take_offline(desk, f"t{number}", 20, leader=1)
    take_offline(desk, "t0", 20)
    for _ in range(8):
        await desk.watch()
        if desk.problems:
            break
    assert desk.problems

    take_offline(desk, "t0", 20, leader=1)
    await desk.watch(HOUR_MS, readings=8)
    assert desk.history_of(UNAVAILABLE) == []
