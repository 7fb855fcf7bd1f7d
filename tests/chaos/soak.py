"""Eight simulated hours under load: the growth of memory and database per hour. `python -m tests.chaos.soak`.

The whole site runs in one process, with the real log, alerts, history and pages. The wall clock is advanced. State
changes and samples (recorded from a real server under load) arrive as fast as they can be processed, with a full probe
of each server for every simulated 15 s. Timers use the monotonic clock, which isn't advanced, so the history's
maintenance is called every simulated 15 minutes. `python -m tests.chaos.hours` runs real servers.
"""

from __future__ import annotations

import argparse
import asyncio
import gc
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

import aiohttp
import psutil

from tests.support.fakes.ensembles import serving
from tests.support.servers.real_metrics import real_metrics, replay
from tests.support.until import until
from tests.support.website.site import Site, running_site
from zkdash.ensemble.samples import ServerRole

CLUSTERS = tuple(f"cluster-{number}" for number in range(5))
SERVERS = tuple(f"zk{number}.example:2181" for number in range(1, 4))
PROBED_EVERY_S, LOST_EVERY_S, TIDIED_EVERY_S, HOUR_S = 15, 120, 900, 3600
PAGES = ("/", "/timeline", "/clusters/cluster-0", "/clusters/cluster-0/charts", "/api/v1/events?limit=200")
WRITTEN_S = 60.0


class Clock:
    """A wall clock that can be advanced. The monotonic clock stays unchanged."""

    def __init__(self) -> None:
        self._ahead_s = 0.0
        real_s, real_ns = time.time, time.time_ns
        time.time = lambda: real_s() + self._ahead_s
        time.time_ns = lambda: real_ns() + round(self._ahead_s * 1e9)

    def move_on(self, seconds: float) -> None:
        self._ahead_s += seconds

    def ms(self) -> int:
        return time.time_ns() // 1_000_000


class Soak:
    """A site with its viewers and the answers of its servers."""

    def __init__(
        self, site: Site, people: aiohttp.ClientSession, figures: dict[str, Iterator[dict[str, float]]]
    ) -> None:
        self._site = site
        self._people = people
        self._said = figures
        self._clock = Clock()
        self._began = self._clock.ms()

    async def hour(self) -> None:
        history = self._site.platform.history
        for passed_s in range(PROBED_EVERY_S, HOUR_S + 1, PROBED_EVERY_S):
            self._clock.move_on(PROBED_EVERY_S)
            self._probe()
            if passed_s % LOST_EVERY_S == 0:
                await self._lose()
                await self._look()
            if passed_s % TIDIED_EVERY_S == 0:
                await until(lambda: not history.waiting, WRITTEN_S, "written samples")
                await history.run_upkeep()
        self._site.bus.heard.clear()

    def _probe(self) -> None:
        for cluster in CLUSTERS:
            roles = zip(SERVERS, (ServerRole.LEADER, ServerRole.FOLLOWER, ServerRole.FOLLOWER), strict=True)
            at = self._clock.ms()
            told = [serving(name, role, at, cluster, **next(self._said[name])) for name, role in roles]
            samples = [replace(one, uptime_ms=at - self._began) for one in told]
            self._site.platform.ensemble.told(*samples)

    async def _lose(self) -> None:
        """Let each cluster lose its connection, and recover."""
        before = len(self._site.bus.heard["Event.recorded!"])
        for name in CLUSTERS:
            self._site[name].drop()
            self._site[name].connect()
        await self._site.recorded(before + 2 * len(CLUSTERS))

    async def _look(self) -> None:
        for path in PAGES:
            async with self._people.get(self._site.client.make_url(path)) as answer:
                assert answer.status == 200, path
                await answer.read()


async def soak(folder: Path, hours: int) -> None:
    """Print the memory and the database size after each hour."""
    patch("zkdash.history.GATHER_S", 0.05).start()
    real = await asyncio.to_thread(real_metrics, 20)
    async with (
        running_site(folder, *CLUSTERS) as site,
        aiohttp.ClientSession() as people,  # aiohttp's test client keeps every response in memory
        people.ws_connect(site.client.make_url("/live?page=/")) as viewer,
    ):
        there = Soak(site, people, {name: replay(real, number) for number, name in enumerate(SERVERS)})
        reading = asyncio.create_task(_read(viewer))
        for hour in range(hours + 1):
            if hour:
                await there.hour()
            gc.collect()
            _say(folder, hour, site.platform.history.size().bytes)
        reading.cancel()


def _say(folder: Path, hour: int, samples_bytes: int) -> None:
    memory_mib = psutil.Process().memory_info().rss / 2**20
    stored = sum(file.stat().st_size for file in folder.rglob("*.sqlite*")) / 2**20
    history = samples_bytes / 2**20
    sys.stdout.write(
        f"{hour:2} h  {memory_mib:7.1f} MiB of memory  {stored:6.2f} MiB of database, "
        f"of that {history:.2f} MiB of history\n"
    )
    sys.stdout.flush()


async def _read(viewer: aiohttp.ClientWebSocketResponse) -> None:
    async for _ in viewer:
        pass


if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="python -m tests.chaos.soak", description=__doc__)
    parser.add_argument("--hours", type=int, default=8)
    with tempfile.TemporaryDirectory() as fresh:
        asyncio.run(soak(Path(fresh), parser.parse_args().hours))
