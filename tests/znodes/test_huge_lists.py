"""A huge list of children is only read when somebody asks for it. Here, more than 50 children are huge."""

import asyncio
import contextlib
from unittest.mock import AsyncMock, Mock

import pytest
from kazoo.exceptions import NoAuthError, NoNodeError

from tests.support.fakes.tree_server import cluster_with
from zkdash.access.permissions import Grant, Permissions, Role, ZnodePermissions
from zkdash.apps.application import application_types
from zkdash.apps.reading import ApplicationReader
from zkdash.apps.search import add_known_applications, find_applications
from zkdash.apps.znode_rules import describe_unchecked, evaluate_path, to_application
from zkdash.common.events import State
from zkdash.config.rules import ZnodeCondition, ZnodeRuleConfig
from zkdash.features.recorder.changes import KnownZnode
from zkdash.features.recorder.subtree import record_differences
from zkdash.features.znodes.usage import UsageQuery
from zkdash.znodes.children import ChildrenLister, ChildrenReader
from zkdash.znodes.compare import CompareJob, IgnoreRules
from zkdash.znodes.export import _read_batches_across_outages
from zkdash.znodes.huge_lists import HugeLists
from zkdash.znodes.jobs import Phase, create_with_huge_lists
from zkdash.znodes.pages import ChildrenQuery
from zkdash.znodes.reader import ClusterReader
from zkdash.znodes.search import SearchJob, parse_search
from zkdash.znodes.unrestricted import EVERYTHING
from zkdash.znodes.usage import UsageJob
from zkdash.znodes.walk import TreeWalk
from zkdash.zookeeper import MAX_UNASKED_CHILDREN, ClusterUnavailable, HugeList
from zkdash.zookeeper.bulk_reads import BulkReads
from zkdash.zookeeper.read_pipeline import NO_STAT

LIMIT = 50
QUEUE = "/apps/queue"


@contextlib.asynccontextmanager
async def cluster_with_queue(sibling_count=3, **options):
    values = {"/apps": b"", QUEUE: b""} | {f"{QUEUE}/item{number:02}": b"" for number in range(LIMIT + 1)}
    values |= {"/other": b""} | {f"/other/{number}": b"x" * (number % 3 * 900) for number in range(sibling_count)}
    async with cluster_with(values, **options) as (server, cluster):
        cluster.max_unasked_children = LIMIT
        yield server, cluster


@pytest.fixture
async def served():
    async with cluster_with_queue() as server_and_cluster:
        yield server_and_cluster


@pytest.mark.parametrize("has_multi_read", [True, False])
@pytest.mark.parametrize("sibling_count", [3, 1000])
async def test_huge_list_is_left_out_among_any_number_of_others(sibling_count, has_multi_read):
    async with cluster_with_queue(sibling_count, has_multi_read=has_multi_read) as (server, cluster):
        server.put("/other/0/child", b"")
        server.denied = {"/other/1"}
        others = [f"/other/{number}" for number in range(sibling_count)]

        *answers, missing, huge = await BulkReads(cluster).children([*others, "/missing", QUEUE])

        assert (answers[0], type(answers[1]), answers[2:]) == (["child"], NoAuthError, [[]] * (sibling_count - 2))
        assert (type(missing), type(huge), huge.child_count) == (NoNodeError, HugeList, LIMIT + 1)
        assert QUEUE not in server.sent_lists
        assert len((await BulkReads(cluster, whole=True).children([QUEUE]))[0]) == LIMIT + 1


async def test_list_at_the_limit_is_read(served):
    _, cluster = served
    cluster.max_unasked_children = LIMIT + 1

    page, _ = await ChildrenReader().page(ClusterReader(cluster, EVERYTHING, None), QUEUE)

    assert len(page.names) == len((await BulkReads(cluster).children([QUEUE]))[0]) == LIMIT + 1


async def test_rule_is_partly_checked_and_neither_fires_nor_resolves(served):
    server, cluster = served
    for condition, path in (("exists", f"{QUEUE}/item01"), ("missing", f"{QUEUE}/*")):
        rule = ZnodeRuleConfig("queue", f"{QUEUE}/*", ZnodeCondition(condition))
        snapshot = await ApplicationReader(to_application(rule)).read(BulkReads(cluster))

        assert describe_unchecked(rule, snapshot).startswith(f"{QUEUE} has more than")
        assert evaluate_path(rule, snapshot, path, now=0).is_true is None
    assert QUEUE not in server.sent_lists


async def test_search_for_applications_is_incomplete_and_keeps_a_lock_that_has_become_huge(served):
    server, cluster = served
    for lock in ("/first", "/second"):
        server.put(lock, b"")
        server.put(f"{lock}/a__lock__0000000000", b"")
    cluster.max_unasked_children = 1000
    before = await find_applications(BulkReads(cluster), application_types().values())
    for number in range(1, LIMIT + 1):
        server.put(f"/first/a__lock__{number:010}", b"")
    server.sent_lists.clear()

    cluster.max_unasked_children = LIMIT
    after = await find_applications(BulkReads(cluster), application_types().values())

    assert (before.complete, after.complete) == (True, False)
    assert not {QUEUE, "/first"} & server.sent_lists.keys()
    (locks,) = add_known_applications(after, before.applications)
    assert [place.path for place in locks.places] == ["/first", "/second"]


async def test_recorder_says_so_and_takes_no_unlisted_child_for_deleted(served):
    server, cluster = served

    async def discard(_changes):
        pass

    known = {f"{QUEUE}/item01": KnownZnode(), "/apps/gone": KnownZnode()}
    result = await record_differences(
        cluster, "/apps", known_znodes=known, newest_recorded_zxid=0, gap_start=0, now=lambda: 1, save=discard
    )

    assert result.problem.startswith("Partly checked")
    assert result.missing_paths == {"/apps/gone"}
    assert QUEUE not in server.sent_lists


JOBS = {
    "names": lambda reader: SearchJob(parse_search({"name": "queue"}).search, (reader,)),
    "data": lambda reader: SearchJob(parse_search({"data": "x"}).search, (reader,)),
    "sizes": lambda reader: UsageJob(reader, "/"),
    "comparison": lambda reader: CompareJob((reader, "/other"), (reader, QUEUE), IgnoreRules()),
}


@pytest.mark.parametrize("is_asked_for", [False, True])
@pytest.mark.parametrize("kind", JOBS)
async def test_scan_names_what_it_has_left_out(served, kind, is_asked_for):
    server, cluster = served
    job = JOBS[kind](ClusterReader(cluster, EVERYTHING, None))
    job.reads_huge_lists = is_asked_for
    assert job.is_whole == is_asked_for

    await job.work()

    assert job.parts[-1].huge_lists == ({} if is_asked_for else {QUEUE: LIMIT + 1})
    assert (QUEUE in server.sent_lists) == job.is_whole == is_asked_for
    if kind == "names":
        assert [hit["children"] for hit in job.hits.read_records(0, 10)] == [LIMIT + 1]
    if kind == "comparison":
        assert job.counts.removed == (3 if is_asked_for else 0)
    job.close()


async def test_tree_lists_once_on_request_and_then_pages_through_what_it_has(served):
    server, cluster = served
    reader, lister = ClusterReader(cluster, EVERYTHING, None), ChildrenLister(ChildrenReader())

    *_, level, _ = await lister.reader.read_tree_levels(reader, f"{QUEUE}/item07")
    filtered = await lister.page(reader, QUEUE, ChildrenQuery(filter="item"))
    assert (level.page.names, level.page.total, level.page.is_unlisted) == (("item07",), LIMIT + 1, True)
    assert (filtered.page.names, filtered.page.is_unlisted) == ((), True)
    assert QUEUE not in server.sent_lists

    await asyncio.gather(*(lister.reader.read_if_huge(reader, QUEUE) for _click in range(2)))
    server.put(f"{QUEUE}/item99", b"")
    for query in (ChildrenQuery(after="item48"), ChildrenQuery(filter="item", after="item48")):
        page = (await lister.page(reader, QUEUE, query)).page
        assert (page.names, page.is_unlisted, bool(page.listed_at)) == (("item49", "item50"), False, True)
    *_, level, _ = await lister.reader.read_tree_levels(reader, f"{QUEUE}/item99")
    assert "item99" in level.page.names
    *_, level, _ = await lister.reader.read_tree_levels(reader, f"{QUEUE}/item07")
    assert level.page.names.count("item07") == 1
    assert server.sent_lists[QUEUE] == 1

    await lister.reader.read_if_huge(reader, QUEUE)
    assert (await lister.page(reader, QUEUE, ChildrenQuery(after="item50"))).page.names == ("item99",)


@pytest.mark.parametrize(
    ("granted", "denied", "expected_names", "expected_count"),
    [("/", f"{QUEUE}/item01", (), LIMIT + 1), (f"{QUEUE}/item01", "/other", ("item01",), 1)],
    ids=["one is denied", "one is granted"],
)
async def test_hidden_children_are_neither_counted_nor_listed(served, granted, denied, expected_names, expected_count):
    server, cluster = served
    server.put(f"{QUEUE}/item99", b"")
    grants = {
        Grant("yes", Role.VIEWER, users=("*",), paths=(granted,)),
        Grant("no", None, users=("*",), paths=(denied,)),
    }
    reader = ClusterReader(cluster, ZnodePermissions(Permissions(frozenset(grants)), "c"), None)

    page, _ = await ChildrenReader().page(reader, QUEUE)
    (answer,) = await reader.bulk().children([QUEUE])
    job = UsageJob(reader, "/")
    await job.work()

    assert (page.names, page.total) == (expected_names, expected_count)
    assert (len(answer) if expected_names else answer.child_count) == expected_count
    assert job.parts[0].huge_lists == {QUEUE: LIMIT}
    assert QUEUE not in server.sent_lists


async def test_only_existing_children_count_as_denied_or_granted(served):
    _, cluster = served

    async def count(granted, denied):
        grants = {Grant("yes", Role.VIEWER, users=("*",), paths=granted), Grant("no", None, users=("*",), paths=denied)}
        reader = ClusterReader(cluster, ZnodePermissions(Permissions(frozenset(grants)), "c"), None)
        return (await ChildrenReader().page(reader, QUEUE))[0].total

    assert await count(("/",), (f"{QUEUE}/gone", f"{QUEUE}/item01", f"{QUEUE}/item02", "/other")) == LIMIT - 1
    assert await count((f"{QUEUE}/gone", f"{QUEUE}/item01"), ("/other",)) == 1


async def test_denied_znodes_elsewhere_do_not_lower_the_count_of_a_huge_list(served):
    denial = Grant("no", None, users=("*",), paths=(f"{QUEUE}/item01", "/other"))
    permissions = Permissions(frozenset({Grant("yes", Role.VIEWER, users=("*",)), denial}))
    reader = ClusterReader(served[1], ZnodePermissions(permissions, "c"), None)

    assert (await reader.stat(QUEUE)).numChildren == LIMIT


async def test_failures_of_a_scan_only_change_if_they_would_count_hidden_children(served):
    grants = {Grant("yes", Role.VIEWER, users=("*",)), Grant("no", None, users=("*",), paths=(f"{QUEUE}/item01",))}
    reader = ClusterReader(served[1], ZnodePermissions(Permissions(frozenset(grants)), "c"), None)
    huge, denied = HugeList(LIMIT + 7), NoAuthError()

    assert (await reader._to_visible_error(QUEUE, huge)).child_count == LIMIT
    assert await reader._to_visible_error(QUEUE, denied) is denied
    assert await reader._to_visible_error("/other", huge) is huge


async def test_children_are_only_looked_up_by_name_above_a_grant_in_a_huge_list(served):
    server, cluster = served
    grant = Grant("yes", Role.VIEWER, users=("*",), paths=("/other/0",))
    reader = ClusterReader(cluster, ZnodePermissions(Permissions(frozenset({grant})), "c"), None)

    assert (await reader.children("/other"))[0] == ["0"]
    assert server.sent_lists["/other"]
    assert len((await ClusterReader(cluster, EVERYTHING, None).children(QUEUE))[0]) == LIMIT + 1


@pytest.mark.parametrize("change", [{"czxid": 2}, {"aversion": 1}], ids=["recreated", "new ACL"])
async def test_kept_list_is_only_for_the_znode_and_the_acl_that_it_was_read_with(served, change):
    reader, lists = ClusterReader(served[1], EVERYTHING, None), HugeLists()
    stat = await reader.stat(QUEUE)
    await lists.read(reader, QUEUE, stat)

    assert lists.find(reader, QUEUE, stat)
    assert lists.find(reader, QUEUE, stat._replace(**change)) is None


async def test_comparison_skips_a_huge_list_on_the_left_too(served):
    reader = ClusterReader(served[1], EVERYTHING, None)
    job = CompareJob((reader, QUEUE), (reader, "/other"), IgnoreRules())

    await job.work()

    assert job.counts.added == 0
    job.close()


@pytest.mark.parametrize(
    ("may_recover", "is_disconnected", "state", "can_recover"),
    [
        (True, True, State.CONNECTED, True),
        (False, True, State.CONNECTED, False),
        (True, False, State.CONNECTED, False),
        (True, True, State.SUSPENDED, False),
    ],
)
def test_comparison_only_starts_again_after_a_disconnect_that_is_over(may_recover, is_disconnected, state, can_recover):
    reader = Mock(status=Mock(state=state))
    job = CompareJob((reader, "/a"), (reader, "/b"), IgnoreRules())
    job.phase, job.may_recover, job._is_disconnected = Phase.FAILED, may_recover, is_disconnected

    assert job.can_recover is can_recover
    job.phase = Phase.DONE
    assert not job.can_recover
    job.close()


@pytest.mark.parametrize(
    ("child_count", "expected_attempts"), [(MAX_UNASKED_CHILDREN, 2), (MAX_UNASKED_CHILDREN + 1, 1)]
)
async def test_export_does_not_take_a_huge_list_to_the_next_server(child_count, expected_attempts):
    reads = Mock(
        size=10,
        first_data=AsyncMock(return_value=[(b"", NO_STAT._replace(numChildren=child_count))]),
        first_children=AsyncMock(side_effect=ClusterUnavailable("c", State.SUSPENDED, 0, "closed by server")),
        wait_until_connected=AsyncMock(side_effect=[True, False]),
    )

    with pytest.raises(ClusterUnavailable):
        async for _ in _read_batches_across_outages(reads, TreeWalk(reads, "/", data=True), wait_s=60):
            pass

    assert reads.first_children.await_count == expected_attempts


async def test_page_does_not_take_a_huge_list_to_the_next_server(served):
    _, cluster = served
    query = UsageQuery(ClusterReader(cluster, EVERYTHING, None))
    ordinary, whole = query.create_job(), create_with_huge_lists(query.create_job)
    for job in (ordinary, whole):
        job.phase = Phase.FAILED
        job.parts[0].is_disconnected = True

    assert (ordinary.can_recover, whole.can_recover) == (True, False)
    ordinary.phase = Phase.DONE
    assert not ordinary.can_recover
