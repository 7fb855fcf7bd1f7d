"""What the viewers of a znode see while it changes, disappears or can't be read."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from kazoo.exceptions import NoAuthError, NoNodeError, SystemZookeeperError
from kazoo.protocol.states import ZnodeStat

from tests.support.fakes.clock import Clock, skip_ahead
from tests.support.services.logs import logged
from tests.support.until import until
from zkdash.common.events import State
from zkdash.features.znodes import watched
from zkdash.features.znodes.watched import (
    NO_ZNODE,
    WatchedZnode,
    WatchedZnodes,
    ZnodeNotice,
    ZnodeSnapshot,
    build_news_context,
    keep_watching,
)
from zkdash.znodes.diff import compare_texts, describe_changed_lines
from zkdash.zookeeper import ClusterUnavailable, InvalidPath
from zkdash.zookeeper.watches import Subscription

STAT = ZnodeStat(1, 1, 2, 2, 0, 0, 0, 0, 3, 0, 1)


class OneZnode:
    """A cluster that only has /a."""

    def __init__(self):
        self.now = ZnodeSnapshot(b"old", STAT)
        self.error = None
        self.data_reads = 0
        self.subscriptions = []

    def write(self, value, **stat_fields):
        stat = self.now.stat or STAT
        self.now = ZnodeSnapshot(value, stat._replace(**stat_fields or {"mzxid": stat.mzxid + 1}))

    async def stat(self, path):
        if self.error:
            raise self.error
        return self.now.stat if path == "/a" else None

    async def data(self, path):
        if await self.stat(path) is None:
            raise NoNodeError
        self.data_reads += 1
        return self.now.value, self.now.stat

    def watch(self, path):
        if path != "/a":
            raise InvalidPath(path)
        self.subscriptions.append(Subscription(path, False, self.subscriptions.remove))
        return self.subscriptions[-1]


@pytest.fixture
def clock(monkeypatch):
    clock = Clock()
    monkeypatch.setattr(watched, "now_ms", clock.now)
    return clock


@pytest.fixture
def cluster():
    return OneZnode()


@pytest.fixture
async def znode(cluster, clock):
    znode = WatchedZnode(lambda: cluster, "/a")
    await znode.wait_for_first_read()
    yield znode
    znode.stop()


async def test_first_read_is_no_news_and_serves_later_viewers(znode, cluster):
    cluster.write(b"new")

    await znode.wait_for_first_read()

    assert znode.snapshot == ZnodeSnapshot(b"old", STAT)
    assert znode.notice == ZnodeNotice()


async def test_znode_is_watched_once_until_its_last_viewer_leaves(cluster, monkeypatch):
    monkeypatch.setattr(watched, "get_permissions_key", lambda _request: "everything")
    monkeypatch.setattr(WatchedZnodes, "_find_cluster", lambda *_: cluster)
    znodes = WatchedZnodes(Mock())
    request = SimpleNamespace(match_info={"name": "prod"})
    first, second = znodes.follow(request, "/a"), znodes.follow(request, "/a")
    await anext(first)
    await anext(second)
    await until(lambda: len(cluster.subscriptions) == 1)

    await first.aclose()
    cluster.write(b"new")
    cluster.subscriptions[0].report_gap()
    await until(lambda: znodes.get(request, "/a").snapshot.value == b"new")

    await second.aclose()
    await until(lambda: not cluster.subscriptions)


async def test_each_write_is_news_with_the_data_before_it(znode, cluster, clock):
    for value in (b"second", b"third"):
        before = cluster.now
        cluster.write(value)
        clock.advance(1)

        assert await znode.refresh()
        assert znode.snapshot == cluster.now
        assert znode.notice == ZnodeNotice(at=clock.at, previous_snapshot=before)

    assert not await znode.refresh()


async def test_new_child_changes_the_stat_without_reading_the_data_or_its_unmasked_length(znode, cluster):
    cluster.write(b"old", numChildren=1, dataLength=40)

    assert await znode.refresh()

    assert znode.snapshot == ZnodeSnapshot(b"old", STAT._replace(numChildren=1))
    assert znode.notice == ZnodeNotice()
    assert cluster.data_reads == 1


@pytest.mark.parametrize("field", ["aversion", "czxid"])
async def test_data_is_read_again_with_another_acl_or_znode(znode, cluster, field):
    cluster.write(b"old", **{field: 9})

    await znode.refresh()

    assert cluster.data_reads == 2


async def test_deleted_znode_keeps_its_last_data_its_last_change_and_the_time_of_the_deletion(znode, cluster, clock):
    first = cluster.now
    cluster.write(b"last")
    await znode.refresh()
    cluster.now = NO_ZNODE
    clock.advance(1)
    deleted_at = clock.at

    await znode.refresh()
    clock.advance(1)
    await znode.refresh()

    assert znode.snapshot.value == b"last"
    assert znode.notice == ZnodeNotice(at=deleted_at, previous_snapshot=first, deleted=True)


async def test_znode_that_was_missing_is_news_without_earlier_data(cluster, clock):
    cluster.now = NO_ZNODE
    znode = WatchedZnode(lambda: cluster, "/a")
    await znode.wait_for_first_read()
    assert znode.snapshot == NO_ZNODE
    assert znode.notice.deleted

    cluster.write(b"new")
    await znode.refresh()

    assert znode.snapshot == cluster.now
    assert znode.notice == ZnodeNotice(at=clock.at)


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (ClusterUnavailable("prod", State.CONNECTED, 0, "slow"), "prod isn't responding"),
        (ClusterUnavailable("prod", State.LOST, 0, "refused"), "zkdash's session with prod is LOST"),
        (NoAuthError(), "zkdash has no permission to read it"),
        (SystemZookeeperError("out of memory"), "out of memory"),
        (SystemZookeeperError(), "SystemZookeeperError"),
    ],
)
async def test_failed_read_is_explained_until_one_works_and_loses_no_news(znode, cluster, error, reason):
    cluster.write(b"new")
    await znode.refresh()
    news = znode.notice
    cluster.error = error

    await znode.refresh()

    assert znode.notice.read_error == reason
    assert znode.snapshot.value == b"new"

    cluster.error = None
    await znode.refresh()

    assert znode.notice == news


async def test_removed_cluster_is_explained():
    znode = WatchedZnode(lambda: None, "/a")

    await znode.refresh()

    assert znode.notice == ZnodeNotice(read_error="its cluster is no longer configured")


async def test_change_that_no_watch_reports_is_found_after_a_while(znode, cluster):
    znode.start()
    await until(lambda: cluster.subscriptions)
    cluster.write(b"new")

    skip_ahead(watched.CHECK_INTERVAL_S)

    await until(lambda: znode.snapshot.value == b"new")


async def test_unexpected_error_is_logged_and_later_changes_are_followed(znode, cluster, caplog):
    znode.start()
    await until(lambda: cluster.subscriptions)
    cluster.error = ZeroDivisionError()
    cluster.subscriptions[0].report_gap()
    assert await until(lambda: logged(caplog, "Failed to read an open znode.")) == [{"path": "/a"}]

    cluster.error = None
    cluster.write(b"new")
    cluster.subscriptions[0].report_gap()

    await until(lambda: znode.snapshot.value == b"new")


async def test_watch_moves_to_the_cluster_that_a_reload_has_made(monkeypatch):
    monkeypatch.setattr(watched, "CLUSTER_POLL_INTERVAL_S", 0)
    old, new = OneZnode(), OneZnode()
    has_changed = asyncio.Event()
    watching = asyncio.create_task(keep_watching(iter([old, None, new]).__next__, "/a", has_changed.set))
    await until(lambda: old.subscriptions)

    old.subscriptions[0].close()
    await until(lambda: new.subscriptions)
    new.subscriptions[0].report_gap()

    await until(has_changed.is_set)
    watching.cancel()
    await until(lambda: not new.subscriptions)


async def test_invalid_path_is_not_watched(cluster):
    watching = asyncio.create_task(keep_watching(lambda: cluster, "/..", pytest.fail))

    await until(watching.done)

    assert watching.exception() is None


# What has changed


async def build_news(before, after, *, view=None, codec="", deleted=False):
    notice = ZnodeNotice(previous_snapshot=ZnodeSnapshot(before, STAT), deleted=deleted)
    return await build_news_context(notice, ZnodeSnapshot(after, STAT), SimpleNamespace(view=view, codec=codec))


@pytest.mark.parametrize(
    ("before", "after", "options", "old_text", "new_text"),
    [
        (None, b"new", {}, "", "new"),
        (b"old", None, {}, "old", ""),
        ("旧".encode("euc-jp"), "新".encode("euc-jp"), {"codec": "euc-jp"}, "旧", "新"),
        (b'{"a":1}', b'{"a":2}', {"view": "text"}, '{"a":1}', '{"a":2}'),
    ],
    ids=["from null", "to null", "charset", "view"],
)
async def test_data_is_compared_as_the_viewer_sees_it(before, after, options, old_text, new_text):
    news = await build_news(before, after, **options)

    assert news["difference"] == compare_texts(old_text, new_text)
    assert news["line_notes"] == describe_changed_lines(old_text, new_text)
    assert news["now"].value == after
    assert news["masked"] is False


async def test_deletion_has_no_difference():
    news = await build_news(b"old", b"last", deleted=True)

    assert news["news"].deleted
    assert news["difference"] is None
    assert news["line_notes"] == {}
