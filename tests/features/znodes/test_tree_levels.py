"""When a level of the tree can't be loaded, the rest of the page still works."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import AsyncMock

from kazoo.exceptions import NoAuthError, NoNodeError

from tests.support.website.site import running_site
from zkdash.common.events import State
from zkdash.features.recorder.restore import EMPTY_STAT
from zkdash.zookeeper import ClusterUnavailable, InvalidPath, ReplyTooLarge


async def test_unreadable_level_is_a_single_row(tmp_path: Path) -> None:
    async with running_site(tmp_path, "prod") as site:
        children = site["prod"].children = AsyncMock()
        site["prod"].stat = AsyncMock(return_value=EMPTY_STAT._replace(numChildren=1))
        for error, status, message in (
            (NoNodeError(), 404, "Znode not found"),
            (NoAuthError(), 403, "No read permission"),
            (ClusterUnavailable("prod", State.LOST, 0, "gone"), 503, "Try again"),
            (InvalidPath("a path that ZooKeeper refuses"), 400, "Invalid path"),
            (ReplyTooLarge("/a", 1 << 28, 1 << 26), 502, "Too large to read"),
        ):
            children.side_effect = error
            row = await site.text("/clusters/prod/znodes/a?tree=more", status)
            assert row.count("<li") == 1
            assert message in row
            assert "<option" not in await site.text("/clusters/prod/znodes?complete=1&path=/a/b")
