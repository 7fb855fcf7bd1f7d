"""Reading a znode that somebody is viewing, and URLs of live pages that are invalid."""

from __future__ import annotations

import asyncio
from html import unescape
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from aiohttp import WSServerHandshakeError
from kazoo.protocol.states import ZnodeStat

from tests.support.deadlines import patience_s
from tests.support.website.site import running_site
from zkdash.common.events import State
from zkdash.features.znodes.watched import WatchedZnode
from zkdash.zookeeper import ClusterUnavailable
from zkdash.zookeeper.watches import Subscription

STAT = ZnodeStat(1, 1, 2, 2, 0, 0, 0, 0, 3, 0, 1)


async def test_znode_is_read_again_if_the_server_was_too_slow() -> None:
    answers: list[Any] = [ClusterUnavailable("prod", State.CONNECTED, 0, "no response within 1.8 s"), (b"new", STAT)]

    async def data(_path: str) -> Any:
        answer = answers.pop(0)
        if isinstance(answer, Exception):
            raise answer
        return answer

    async def stat(_path: str) -> ZnodeStat:
        return STAT

    changes = Subscription("/a", False, lambda _: None)
    cluster: Any = SimpleNamespace(data=data, stat=stat, watch=lambda _path: changes)
    znode = WatchedZnode(lambda: cluster, "/a")
    znode.start()
    changes.report_gap()  # as after the watch was set
    async with asyncio.timeout(patience_s()):
        await znode.version.wait_for_change(0)
        trouble = znode.notice.read_error
        await znode.version.wait_for_change(1)
    znode.stop()
    assert (trouble, znode.notice.read_error) == ("prod isn't responding", "")
    assert znode.snapshot is not None
    assert znode.snapshot.value == b"new"


@pytest.mark.parametrize(
    ("address", "reason"),
    [("a?tab=x", "The parameter tab"), ("a?line=x", "The parameter line"), ("%2E%2E", "can't be names of znodes")],
)
async def test_live_page_with_an_invalid_url_is_rejected_with_the_reason(
    tmp_path: Path, address: str, reason: str
) -> None:
    pages = "/frame", f"/clusters/a/znodes/{address}"
    async with running_site(tmp_path, "a") as site:
        polled = await site.client.get("/live", params=[("page", page) for page in pages])
        assert polled.status == 400
        assert reason in unescape(await polled.text())
        with pytest.raises(WSServerHandshakeError) as refused:
            await site.listen(*pages)
        assert refused.value.status == 400
