"""Changes of clusters' states.

50 clusters go down and recover in turn, 100 times a second, with and without an open overview: the delay until each
change is committed, and its cost. The comparison writes one row in a transaction of its own, with the same settings of
SQLite.
"""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys
import tempfile
import time
from collections import defaultdict, deque
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import aiosqlite

from bench.processes import sampled
from bench.results import Figures, Measured, alternate
from tests.support.website.site import running_site

CLUSTERS, RATE, SECONDS = 50, 100, 5
UNITS = {"median": "ms to the commit", "p99": "ms", "CPU": "ms"}


async def paced(act: Callable[[int], object]) -> int:
    """Call `act(number)` at this rate for a while. Returns the number of calls."""
    loop, count = asyncio.get_running_loop(), RATE * SECONDS
    began = loop.time()
    for number in range(count):
        act(number)
        await asyncio.sleep(max(0.0, began + (number + 1) / RATE - loop.time()))
    return count


def figures(took: list[float], cpu_s: float) -> Figures:
    took.sort()
    return {"median": took[len(took) // 2], "p99": took[len(took) * 99 // 100], "CPU": 1000 * cpu_s / len(took)}


async def of_zkdash(*pages: str) -> Figures:
    with tempfile.TemporaryDirectory(prefix="zkdash-bench-") as folder:
        async with running_site(Path(folder), *(f"c{number}" for number in range(CLUSTERS))) as site:
            viewers = [await site.listen(*pages)] if pages else []
            reading = asyncio.gather(*map(_read, viewers))
            began_at: dict[str, deque[float]] = defaultdict(deque)
            took: list[float] = []

            class Heard:
                def on(self, _message: str, event: Any) -> None:
                    if began_at[event.cluster]:
                        took.append(1000 * (time.perf_counter() - began_at[event.cluster].popleft()))

            heard = Heard()
            site.bus.PubSub.subscribe("Event.recorded!", heard.on)

            def change(number: int) -> None:
                cluster = site[f"c{number % CLUSTERS}"]
                began_at[cluster.name].append(time.perf_counter())
                if cluster.status.state == "CONNECTED":
                    cluster.drop()
                else:
                    cluster.connect(number + 2)

            cpu = time.process_time()
            count = await paced(change)
            while len(took) < count:  # noqa: ASYNC110 - an event for each would be measured with it
                await asyncio.sleep(0.005)
            measured = figures(took, time.process_time() - cpu)
            for viewer in viewers:
                await viewer.close()
            await reading
            return measured


async def _read(viewer: Any) -> None:
    async for _ in viewer:
        pass


async def of_sqlite() -> Figures:
    with tempfile.TemporaryDirectory(prefix="zkdash-bench-") as folder:
        async with aiosqlite.connect(f"{folder}/bare.sqlite") as connection:
            for setting in ("journal_mode = WAL", "synchronous = FULL"):
                await connection.execute(f"PRAGMA {setting}")
            await connection.execute(
                "CREATE TABLE events (id INTEGER PRIMARY KEY, at INTEGER, cluster TEXT, state TEXT)"
            )
            waiting: asyncio.Queue[float] = asyncio.Queue()
            took: list[float] = []

            async def write() -> None:
                while True:
                    began = await waiting.get()
                    await connection.execute("INSERT INTO events (at, cluster, state) VALUES (1, 'c1', 'LOST')")
                    await connection.commit()
                    took.append(1000 * (time.perf_counter() - began))

            writing = asyncio.create_task(write())
            cpu = time.process_time()
            count = await paced(lambda _number: waiting.put_nowait(time.perf_counter()))
            while len(took) < count:  # noqa: ASYNC110 - as above
                await asyncio.sleep(0.005)
            measured = figures(took, time.process_time() - cpu)
            writing.cancel()
            return measured


WAYS = {"zkdash": partial(of_zkdash, "/", "/frame"), "zkdash, no open page": of_zkdash, "SQLite, a row each": of_sqlite}


def in_its_own_process(name: str) -> Figures:
    with subprocess.Popen([sys.executable, "-m", "bench.transitions", name], stdout=subprocess.PIPE) as process:
        with sampled(process.pid):
            measured: Figures = json.loads(process.communicate()[0])
        return measured


def measure(runs: int) -> Measured:
    return alternate({name: partial(in_its_own_process, name) for name in WAYS}, runs)


if __name__ == "__main__":
    print(json.dumps(asyncio.run(WAYS[sys.argv[1]]())))
