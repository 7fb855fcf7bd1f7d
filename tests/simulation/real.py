"""Play a story in real time, with real servers and zkdash in its own process."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable
from pathlib import Path

from tests.chaos.referee import SAMPLE_TIMING
from tests.simulation.outcome import Outcome
from tests.simulation.stories import Story
from tests.simulation.world import World
from tests.support.deadlines import IMPATIENT, patience_s
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.zookeeper import Ensemble
from zkdash.demo import wait_until


async def play_for_real(story: Story, folder: Path) -> Outcome:
    """Its servers may be killed, frozen and started, a majority at a time. It has one path, and no application."""
    with contextlib.ExitStack() as stack:
        whitelist = ",".join(story.setup.words)
        ensemble = Ensemble(story.setup.voters, folder / "servers", config=SAMPLE_TIMING, whitelist=whitelist)
        await asyncio.to_thread(stack.enter_context, ensemble)
        dash = _RealZkDash(folder / "zkdash")
        stack.callback(dash.process.close)

        world = World(story, lambda _setup, note: _RealServers(ensemble, note), dash)
        await world.play()
    return world.outcome


class _RealServers:
    def __init__(self, ensemble: Ensemble, note: Callable[[str, bool], None]) -> None:
        leader = ensemble.leader()
        self._servers = [*(server for server in ensemble.servers if server is not leader), leader]
        """As with scripted servers, the last one leads at first."""
        self._note = note
        self.addresses = [server.address for server in self._servers]

    async def open(self) -> None:
        pass

    async def close(self) -> None:
        pass

    async def kill(self, *numbers: int) -> None:
        self._note("down", True)
        for number in numbers:
            self._servers[number - 1].kill()

    async def freeze(self, *numbers: int) -> None:
        self._note("down", True)
        for number in numbers:
            self._servers[number - 1].freeze()

    async def start(self, *numbers: int) -> float:
        """Start killed servers that complete a quorum, and return the seconds until they were serving."""
        began = time.monotonic()
        servers = [self._servers[number - 1] for number in numbers]
        for server in servers:
            server.launch()
        await asyncio.to_thread(wait_until, lambda: any(server.mode() for server in servers), patience_s(), "a quorum")
        self._note("down", False)
        return time.monotonic() - began


class _RealZkDash:
    def __init__(self, folder: Path) -> None:
        self.process = ZkDashProcess(folder, environment=IMPATIENT)

    @property
    def url(self) -> str:
        return self.process.url("")

    async def start(self, config: str) -> None:
        self.process.configure(config)
        await asyncio.to_thread(self.process.start)

    async def stop(self) -> None:
        await asyncio.to_thread(self.process.sigterm)
