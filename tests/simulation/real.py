"""Play a story in real time, with real servers and zkdash in its own process."""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path

from tests.chaos.referee import SAMPLE_TIMING
from tests.simulation.outcome import Outcome
from tests.simulation.stories import Story
from tests.simulation.world import World
from tests.support.deadlines import IMPATIENT
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.zookeeper import Ensemble


async def play_for_real(story: Story, folder: Path) -> Outcome:
    """Its servers may be killed, frozen and started. There is only one path, and no application."""
    with contextlib.ExitStack() as stack:
        whitelist = ",".join(story.setup.words)
        ensemble = Ensemble(story.setup.voters, folder / "servers", config=SAMPLE_TIMING, whitelist=whitelist)
        await asyncio.to_thread(stack.enter_context, ensemble)
        dash = _RealZkDash(folder / "zkdash")
        stack.callback(dash.process.close)

        world = World(story, lambda _setup, _note: _RealServers(ensemble), dash)
        await world.play()
    return world.outcome


class _RealServers:
    def __init__(self, ensemble: Ensemble) -> None:
        leader = ensemble.leader()
        self._servers = [*(server for server in ensemble.servers if server is not leader), leader]
        """As with scripted servers, the last one leads at first."""
        self._frozen: set[int] = set()
        self.addresses = [server.address for server in self._servers]

    async def open(self) -> None:
        pass

    async def close(self) -> None:
        pass

    async def kill(self, *numbers: int) -> None:
        for number in numbers:
            self._servers[number - 1].kill()

    async def freeze(self, *numbers: int) -> None:
        self._frozen.update(numbers)
        for number in numbers:
            self._servers[number - 1].freeze()

    async def start(self, *numbers: int) -> None:
        for number in numbers:
            if number in self._frozen:
                self._servers[number - 1].thaw()
            else:
                self._servers[number - 1].launch()
        self._frozen.difference_update(numbers)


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
