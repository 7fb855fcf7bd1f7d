"""Generated server samples, and a history that stores them."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

from sqlalchemy import delete, select

from tests.support.fakes.bus import Bus
from tests.support.fakes.clock import Clock
from tests.support.until import until
from zkdash.config.store import SamplesConfig
from zkdash.ensemble.samples import Sample, ServerRole
from zkdash.history import HistoryService
from zkdash.store import Store
from zkdash.store.schema import Connection, probed_servers, sample_blocks
from zkdash.store.server_history import WHOLE_CLUSTER
from zkdash.zookeeper.admin import Transport

GIB = 1 << 30


def sample(at: int, server: str = "zk1:2181", cluster: str = "prod", **more: Any) -> Sample:
    """Return a full sample of a healthy follower; further keywords are fields of Sample, or metrics."""
    own = {name: more.pop(name) for name in list(more) if name in Sample.__slots__}
    defaults: dict[str, Any] = {
        "ok": True,
        "way": Transport.ADMIN,
        "role": ServerRole.FOLLOWER,
        "version": "3.9.3",
        "full": True,
    }
    return Sample(cluster, server, at, **(defaults | {"metrics": more} | own))


async def delete_blocks_of_whole_clusters(connection: Connection) -> None:
    """Leave only the blocks of the servers, which is what zkdash 2.0 stored."""
    ids = select(probed_servers.c.id).filter_by(server=WHOLE_CLUSTER)
    await connection.execute(delete(sample_blocks).where(sample_blocks.c.server_id.in_(ids)))
    await connection.execute(delete(probed_servers).filter_by(server=WHOLE_CLUSTER))


@dataclass
class Room:
    """A history with a store, a fixed clock, and as much free disk space as the test sets."""

    history: HistoryService
    bus: Bus
    clock: Clock
    free: int | None = GIB

    async def write(self, *samples: Sample) -> None:
        """Add samples to the history, and wait until they are stored."""
        self.history.record(samples)
        await self.written()

    async def written(self) -> None:
        await self.going_on_until(lambda: not self.history.waiting, "written samples")

    async def going_on_until(self, condition: Callable[[], object], what: str = "") -> None:
        """Skip the writer's delays until the condition is true. Maintenance still waits."""

        def done() -> object:
            for timer in [timer for timer in self.clock.timers if not timer.cancelled]:
                if getattr(timer.callback, "__self__", None) is not self.history._due:
                    timer.cancel()
                    timer.callback()
            return condition()

        await until(done, what=what)


@asynccontextmanager
async def room(store: Store, clock: Clock, **config: Any) -> AsyncIterator[Room]:
    bus = Bus("History.trouble!")
    rooms: list[Room] = []
    history = HistoryService(
        bus, store, SamplesConfig(**config), now=clock.now, later=clock.later, free=lambda: rooms[0].free
    )
    rooms.append(Room(history, bus, clock))
    await history.start()
    try:
        yield rooms[0]
    finally:
        await history.stop()
