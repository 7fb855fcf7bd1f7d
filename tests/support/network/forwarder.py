"""`python -m tests.support.network.forwarder PORT HOST:PORT…`: forward connections to the targets in turn."""

from __future__ import annotations

import asyncio
import itertools
import sys
from collections.abc import Sequence

from tests.support.network.serving import connected_to, copy, serving_tcp


async def forward(port: int, targets: Sequence[str], delays_s: Sequence[float] = (0.0,)) -> None:
    """Serve until the task or process ends. Each connection waits for the next of `delays_s` first."""
    turns, delays = itertools.cycle(targets), itertools.cycle(delays_s)

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        host, _, its_port = next(turns).rpartition(":")
        await asyncio.sleep(next(delays))
        async with connected_to(host.strip("[]"), int(its_port)) as (far_reader, far_writer):
            await asyncio.gather(copy(reader, far_writer), copy(far_reader, writer))

    async with serving_tcp(serve, None, port):
        await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(forward(int(sys.argv[1]), sys.argv[2:]))
