"""Locks, elections and semaphores, as Curator's and kazoo's recipes leave them in ZooKeeper."""

from __future__ import annotations

from dataclasses import replace

from tests.support.builders.models import model_of, statuses_of
from tests.support.servers.replay import Captured, Replayed, tree
from zkdash.apps.parsing import build_status
from zkdash.apps.reading import ApplicationReader
from zkdash.apps.systems import locks
from zkdash.apps.systems.locks import Entry, Locks, Queue, QueueKind, find_deadlocks


async def queues(name: str) -> dict[str, Queue]:
    model = await model_of(name, "locks")
    assert isinstance(model, Locks)
    return {queue.path.partition("/")[2].partition("/")[2]: queue for queue in model.queues}


async def test_the_lowest_number_holds_a_lock_and_the_others_wait_in_order() -> None:
    lock = (await queues("curator"))["locks/nightly-export"]
    assert (lock.kind, lock.recipe) == (QueueKind.LOCK, "Curator")
    assert [entry.data for entry in lock.holders] == ["worker-1@10.0.0.1"]
    assert [entry.data for entry in lock.waiting] == [f"worker-{number}@10.0.0.{number}" for number in (2, 3, 4)]
    kazoo = (await queues("kazoo"))["lock/deploy"]
    assert [(entry.data, entry.holds) for entry in kazoo.entries] == [
        ("deployer-0", True),
        ("deployer-1", False),
        ("deployer-2", False),
    ]


async def test_holder_of_a_lock_is_told_from_those_who_wait() -> None:
    model = await model_of("kazoo", "locks")
    assert isinstance(model, Locks)
    deploy = next(queue for queue in model.queues if queue.path.endswith("lock/deploy"))
    roles = [model.owner_roles[entry.path] for entry in deploy.entries]
    assert roles == ["lock holder", "waiting for a lock", "waiting for a lock"]


async def test_readers_before_the_first_writer_hold_a_lock_together() -> None:
    found = (await queues("curator"))["locks/catalogue"]
    assert found.kind is QueueKind.READ_WRITE_LOCK
    assert [(entry.shared, entry.holds) for entry in found.entries] == [(True, True), (True, True), (False, False)]
    kazoo = (await queues("kazoo"))["lock/table"]
    assert [(entry.data, entry.holds) for entry in kazoo.entries] == [("reader", True), ("writer", False)]


async def test_connection_above_the_limit_waits() -> None:
    """With a limit of two, the third client has created its lease znode, but waits until another is returned."""
    found = (await queues("curator"))["semaphores/licences"]
    assert (found.kind, len(found.holders), len(found.waiting)) == (QueueKind.SEMAPHORE, 2, 2)
    assert not {one.session for one in found.holders} & {one.session for one in found.waiting}


async def test_a_semaphore_of_kazoo_knows_its_limit() -> None:
    semaphore = (await queues("kazoo"))["semaphore/gpu"]
    assert (semaphore.kind, semaphore.limit) == (QueueKind.SEMAPHORE, 2)
    assert [entry.data for entry in semaphore.holders] == ["job-0", "job-1"]
    assert len(semaphore.waiting) == 1


async def test_elections_are_recognised_by_their_names() -> None:
    curator, kazoo = await queues("curator"), await queues("kazoo")
    elections = [curator["leaders/scheduler"], curator["leaders/reports"], kazoo["election/master"]]
    assert {one.kind for one in elections} == {QueueKind.ELECTION}
    assert [one.holders[0].data for one in elections] == ["scheduler-1:9000", "reporter-1", "node-0"]


async def test_task_queues_and_group_members_are_not_locks() -> None:
    found = {*await queues("curator"), *await queues("kazoo")}
    assert not [path for path in found if path.startswith(("queue", "lockingqueue", "party", "group", "service"))]


async def test_clients_in_order_hold_no_lock_unless_a_name_says_so() -> None:
    """A program may register its instances with sequential ephemeral znodes, without any of them waiting."""
    names = [f"/{queue}-0000000{number}" for queue in ("workers/instance", "jobs/lock") for number in (101, 102)]
    znodes = [Captured("/workers", None, 0, 1, 2), Captured("/jobs", None, 0, 1, 2)]
    (status,) = await statuses_of((*znodes, *(Captured(name, b"", 7, 1, 0) for name in names)), "locks")
    assert isinstance(status.model, Locks)
    shown = {queue.path: (queue.kind, len(queue.holders), len(queue.waiting)) for queue in status.model.queues}
    assert shown == {"/jobs": (QueueKind.LOCK, 1, 1), "/workers": (QueueKind.QUEUE, 0, 0)}
    assert status.model.summary == "1 lock, 1 other queue, longest wait"
    assert status.model.owner_roles.keys() == {name for name in names if name.startswith("/jobs")}


async def test_summary_has_counts_and_the_longest_wait() -> None:
    model = await model_of("kazoo", "locks")
    assert model is not None
    assert model.summary == "2 locks, 1 semaphore, 1 election, longest wait"
    assert model.since == 1797522736817
    (status,) = await statuses_of(tree("kazoo"), "locks")
    assert status.summary_at(model.since + 240_000) == "2 locks, 1 semaphore, 1 election, longest wait 4 min"
    assert not model.problems


async def test_lock_may_have_changed_hands_since_the_last_read() -> None:
    (before,) = await statuses_of(tree("kazoo"), "locks")
    assert isinstance(before.model, Locks)
    held = before.model.find_queue("/kazoo/lock/deploy")
    assert held is not None
    left = Replayed(tuple(one for one in tree("kazoo") if one.path != held.holders[0].path))
    snapshot = await ApplicationReader(before.application).read(left)
    seen_at = snapshot.at - 3_600_000
    after = await build_status(before.application, snapshot, replace(before, at=seen_at))
    assert after is not None
    assert isinstance(after.model, Locks)
    now_held = after.model.find_queue("/kazoo/lock/deploy")
    assert now_held is not None
    assert (now_held.holders[0].data, now_held.at_least) == ("deployer-1", True)
    assert (now_held.held_earliest, now_held.held_since) == (seen_at, snapshot.at)
    assert after.model.owner_roles[held.holders[0].path] == "lock holder"  # if it lost its session, pages name it


def entry(session: str, *, holds: bool = False) -> Entry:
    return Entry(f"/{session}", 0, holds, False, "", session, 0)


def queue(path: str, holder: str, *waiting: str) -> Queue:
    return Queue(path, QueueKind.LOCK, "", (entry(holder, holds=True), *map(entry, waiting)))


def test_sessions_that_wait_for_one_another_are_a_deadlock() -> None:
    circle = [queue("/a", "1", "2"), queue("/b", "2", "3"), queue("/c", "3", "1", "4"), queue("/d", "5", "4")]
    (found,) = find_deadlocks(circle)
    assert {one.path for _, one in found} == {"/a", "/b", "/c"}
    assert list(find_deadlocks(circle[:2])) == []


def test_threads_of_one_session_are_not_a_deadlock() -> None:
    assert list(find_deadlocks([queue("/a", "1", "1"), queue("/b", "1", "1", "2")])) == []


def test_a_deadlock_is_a_critical_problem_with_its_locks() -> None:
    (problem,) = locks._build_model([queue("/a", "1", "2"), queue("/b", "2", "1")]).problems
    assert (problem.severity, problem.subject) == ("critical", "/a /b")
    assert "session 2 is waiting for /a" in problem.text
