"""Searches and comparisons for assistants are limited, and their responses say when they are incomplete."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from typing import Any

import aiohttp
import pytest

from zkdash.cli import mcp, mcp_crawls

HIT = {"cluster": "prod", "path": "/café", "children": 0}
CRAWL = {"cluster": "prod", "phase": "done", "denied": 0, "too_large": 0}


def end(**fields: object) -> dict[str, Any]:
    return {"end": {"phase": "done", **fields}}


async def collect(*records: object, then: asyncio.Future[None] | None = None) -> dict[str, Any]:
    async def send_in_pieces() -> AsyncIterator[bytes]:
        body = "".join(f"{json.dumps(record, ensure_ascii=False)}\n" for record in records).encode()
        for start in range(0, len(body), 11):
            yield body[start : start + 11]
        if then is not None:
            await then

    text = await mcp_crawls.collect_results(send_in_pieces())
    assert len(text) <= mcp.MAX_ANSWER_CHARS
    return json.loads(text)


@pytest.mark.parametrize(
    ("rest", "reason"),
    [
        ([], "cut off"),
        ([*[HIT] * 5000, end()], "only the first results"),
        ([end(phase="failed")], "couldn't finish"),
        ([end(phase="stopped")], "couldn't finish"),
        ([end(unreadable=1)], "skipped"),
        ([end(clusters=[CRAWL, CRAWL | {"denied": 1}])], "skipped"),
        ([end(clusters=[CRAWL | {"too_large": 1}])], "skipped"),
        ([end(unopened=1)], "compressed"),
        ([end(masked=1)], "masked"),
        ([end(partly_masked=1)], "masked"),
    ],
)
async def test_incomplete_results_say_why(rest: list[object], reason: str) -> None:
    answer = await collect(HIT, *rest)
    assert (answer["complete"], answer["results"][0]) == (False, HIT)
    assert reason in answer["notes"][0]


async def test_results_are_kept_if_the_connection_breaks() -> None:
    broken = asyncio.Future[None]()
    broken.set_exception(aiohttp.ClientPayloadError())
    answer = await collect(HIT, then=broken)
    assert (answer["complete"], answer["results"]) == (False, [HIT])


async def test_results_are_kept_if_the_time_is_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(mcp_crawls, "MAX_WAIT_S", 0)
    answer = await collect(HIT, then=asyncio.Future())
    assert (answer["complete"], answer["results"]) == (False, [HIT])
    assert "Not finished" in answer["notes"][0]


@pytest.mark.gate
async def test_long_diff_leaves_room_for_other_differences() -> None:
    changed = {"path": "/a", "what": "changed", "data": {"kind": "text", "lines": ["+" * 500] * 200, "note": ""}}
    answer = await collect(changed, {"path": "/b", "what": "added"}, end())
    assert answer["complete"]
    assert [result["path"] for result in answer["results"]] == ["/a", "/b"]
    assert "too long" in answer["results"][0]["data"]["note"]


@pytest.mark.gate
async def test_failed_cluster_is_listed_among_thousands() -> None:
    failed = CRAWL | {"cluster": "far", "phase": "failed"}
    answer = await collect(end(phase="failed", clusters=[*[CRAWL] * 1999, failed]))
    assert answer["end"]["clusters"][0] == failed
    assert "20 of 2,000 clusters" in answer["notes"][-1]
