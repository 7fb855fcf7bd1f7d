"""The recorder with servers that report their version late, or that aren't Apache ZooKeeper."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from tests.support.deadlines import patience_s
from tests.support.servers.trees import Tree
from tests.support.until import until
from tests.support.website.watching import looking_at
from zkdash.common.clock import now_ms
from zkdash.common.tasks import cancel
from zkdash.config.masking import MaskingConfig
from zkdash.features.recorder import subtree
from zkdash.features.recorder.changes import Operation
from zkdash.features.recorder.subtree import VERSION_UNKNOWN, SubtreeRecorder
from zkdash.znodes.masking.rules import MaskingRules
from zkdash.zookeeper import features, watches
from zkdash.zookeeper.admin.stats import find_zookeeper_version


@pytest.fixture(autouse=True)
def _modern_server(tree: Tree, monkeypatch: pytest.MonkeyPatch) -> None:
    if find_zookeeper_version(tree.server.send_four_letter_word("srvr")) < (3, 6, 0):
        pytest.skip("a server before 3.6 has no recursive watches")
    monkeypatch.setattr(features, "ANSWER_TIMEOUT_S", patience_s())


@asynccontextmanager
async def recording(tmp_path: Path, tree: Tree) -> AsyncIterator[SubtreeRecorder]:
    async with looking_at(tmp_path, tree) as site:
        recorder = SubtreeRecorder(
            site.platform.clusters.all["prod"],
            "/",
            store=site.platform.store,
            writer_lookup=Mock(find_by_zxid=AsyncMock(return_value={}), find_addresses=AsyncMock(return_value={})),
            get_masking_rules=lambda: MaskingRules(MaskingConfig()),
            now=now_ms,
            previous_run_ended_at=None,
            publish_update=Mock(),
        )
        task = asyncio.create_task(recorder.run())
        try:
            yield recorder
        finally:
            await cancel(task)


@pytest.mark.gate
async def test_recording_begins_when_a_slow_server_has_reported_its_version(
    tmp_path: Path, tree: Tree, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(features, "UNKNOWN_RESULT_TTL_S", 0.0)
    monkeypatch.setattr(watches, "WATCH_KIND_CHECK_INTERVAL_S", 0.05)
    monkeypatch.setattr(subtree, "RETRY_DELAY_S", 0.05)
    monkeypatch.setattr(features, "WORDS_WITH_VERSION", ())
    monkeypatch.setattr(features, "_try_requests", AsyncMock(side_effect=TimeoutError))

    async with recording(tmp_path, tree) as recorder:
        await until(lambda: recorder.problem == VERSION_UNKNOWN, what="the reason")
        monkeypatch.setattr(features, "WORDS_WITH_VERSION", ("srvr",))
        await until(lambda: "/" in recorder.known_znodes, what="the first read")
        assert recorder.problem == ""

        await asyncio.to_thread(tree.make, "/a/b")
        await until(lambda: "/a/b" in recorder.known_znodes, what="a change deep in the subtree")


@pytest.mark.parametrize("is_apache", [True, False])
async def test_deletion_gets_its_parents_pzxid_only_from_apache_zookeeper(
    tmp_path: Path, tree: Tree, monkeypatch: pytest.MonkeyPatch, is_apache: bool
) -> None:
    if not is_apache:
        monkeypatch.setattr(features, "find_zookeeper_version", lambda _answer: None)
    add = AsyncMock()
    monkeypatch.setattr("zkdash.features.recorder.queries.insert_changes", add)

    def deletions() -> list[int | None]:
        rows = (row for call in add.call_args_list for row in call.args[1])
        return [row["zxid"] for row in rows if row["operation"] == Operation.DELETE and row["since"] is None]

    path = tree.root + tree.make("/a")
    async with recording(tmp_path, tree) as recorder:
        await until(lambda: recorder.publish_update.called, what="the first read")
        await asyncio.to_thread(tree.client.delete, path)
        await until(lambda: bool(deletions()), what="the deletion")

    assert deletions() == [tree.client.exists(tree.root).pzxid if is_apache else None]
