"""HTTP bodies are read whole, up to a limit, and only in one way."""

from __future__ import annotations

import re
from pathlib import Path

import aiohttp
import pytest

import zkdash
from tests.support.fakes.webhook import How, endless, receiver, status
from zkdash.common.bodies import BodyTooLarge, read_body, stream_body

PACKAGE = Path(zkdash.__file__).parent
OTHER_WAYS = re.compile(r"\.content\.(read|iter_)|in \w+\.content:|await (response|reply|answer)\.(read|text|json)\(")


async def fetch(answer: How, max_bytes: int) -> bytes:
    async with receiver() as hooks, aiohttp.ClientSession() as session:
        hooks.otherwise = answer
        async with session.get(hooks.url) as response:
            return await read_body(response, max_bytes)


async def test_body_in_pieces_is_read_whole_up_to_the_limit() -> None:
    assert await fetch(status(200, "abcdef"), max_bytes=6) == b"abcdef"


async def test_larger_body_is_an_error_with_its_beginning() -> None:
    with pytest.raises(BodyTooLarge) as raised:
        await fetch(status(200, "abcdef"), max_bytes=5)
    assert raised.value.beginning == b"abcde"


async def test_endless_body_is_an_error() -> None:
    with pytest.raises(BodyTooLarge, match="exceeds 100,000 bytes"):
        await fetch(endless, max_bytes=100_000)


def test_every_http_client_uses_read_body() -> None:
    """`content.read(n)` returns what has arrived so far, and `read()`, `text()` and `json()` have no limit."""
    for path in PACKAGE.rglob("*.py"):
        source = path.read_text()
        if "aiohttp.ClientSession(" in source:
            is_limited = "read_body(" in source or "stream_body(" in source
            assert is_limited, f"{path}: read responses with zkdash.common.bodies.read_body"
        if path != PACKAGE / "common/bodies.py":
            assert not OTHER_WAYS.search(source), f"{path}: read responses with zkdash.common.bodies.read_body"


async def test_endless_stream_ends_at_the_limit() -> None:
    async with receiver() as hooks, aiohttp.ClientSession() as session:
        hooks.otherwise = endless
        async with session.get(hooks.url) as response:
            with pytest.raises(BodyTooLarge):
                [piece async for piece in stream_body(response, 100_000)]
