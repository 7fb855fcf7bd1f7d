"""The service that follows sessions, on a made-up ensemble."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

from tests.support.builders.ending_sessions import dump
from tests.support.fakes.bus import Bus
from tests.support.fakes.clock import Clock
from tests.support.until import until
from zkdash.common.events import Observation
from zkdash.config.clusters import ClusterConfig
from zkdash.ensemble.server_states import ServerState, ServerStateChange
from zkdash.features.sessions import queries
from zkdash.features.sessions.service import SessionService
from zkdash.rules.engine import FiringRule, RuleLog
from zkdash.store import Store
from zkdash.store.rows import Row
from zkdash.zookeeper.admin import (
    Members,
)
from zkdash.zookeeper.observer import Transaction, WriteKind, ZnodeWrite

T0 = 1_700_000_000_000


class Ensemble:
    """An ensemble whose transactions the test sends, with a clock of its own."""

    def __init__(self, store: Store, clock: Clock, bus: Any, service: SessionService) -> None:
        self.store, self.clock, self.bus, self.service = store, clock, bus, service
        self.recorded: list[Observation] = []
        self.sent = 0

    def send(self, session: int, *, timeout: int | None = None, closed_by: int | None = None) -> None:
        self.sent += 1
        removed = (ZnodeWrite(WriteKind.DELETE, f"/ids/{session}", ephemeral=True),) if closed_by is not None else ()
        one = Transaction(self.sent, session, self.clock.now(), removed, 0, timeout, closed_by)
        self.bus.PubSub.publish("Sessions.heard!", "prod", [one])

    def expire(self, session: int) -> None:
        """Let a session expire that had a connection until then."""
        self.send(session, timeout=6000)
        self.clock.advance(20)
        self.send(session, closed_by=0)

    async def tick(self, seconds: int = 0) -> None:
        """Let time pass, and wait until the service has done its work."""
        await asyncio.sleep(0)  # in a new slice of its queue, the service handles the tick at once
        self.clock.advance(seconds)
        followed = self.service._ensemble_by_cluster["prod"]
        followed.next_explanation_allowed_at = 0.0
        self.bus.PubSub.publish("Application.tick!")
        await until(lambda: len(followed.tasks) == 1, what="losses to be explained")

    async def losses(self) -> list[Row]:
        return await self.store.read(queries.find_losses, "prod", limit=100)


@asynccontextmanager
async def following(
    store: Store, clock: Clock | None = None, firing: tuple[Any, ...] = (), is_listed: bool = True, **config: Any
) -> AsyncIterator[Ensemble]:
    """Run the service. With `is_listed`, the leader has listed its sessions before."""
    clock, recorded = clock or Clock(T0), list[Observation]()
    bus: Any = Bus("Sessions.lost!")
    container = SimpleNamespace(
        name="prod",
        config=ClusterConfig("prod", (("zk1", 2181),)),
        members=Members(()),
        status=SimpleNamespace(session_id=99),
        connection=SimpleNamespace(check_session_ids=[]),
    )
    bus.clusters = SimpleNamespace(
        names=lambda: ["prod"], get=lambda _: container, on_same_ensemble=lambda _: ("prod",), __iter__=lambda: iter(())
    )
    bus.config = replace(bus.config, **config)

    async def between(*_: object) -> list[ServerStateChange]:
        return [ServerStateChange("prod", "zk2:2181", T0 - 1000, None, ServerState.LEADER, epoch=5)]

    engine = bus.rule_engine(RuleLog(recorded.append, now=clock.now))
    service = SessionService(bus, store, bus.late("clusters"), bus.ensemble, SimpleNamespace(between=between), engine)
    engine.load(FiringRule(*entry) for entry in firing)
    await service.start()
    ensemble = Ensemble(store, clock, bus, service)
    ensemble.recorded = recorded
    if is_listed:
        coverage = service._ensemble_by_cluster["prod"].coverage
        coverage.note_servers(["zk1:2181"], "zk1:2181", clock.now())
        coverage.note_reply(dump(0, None), clock.now())
    try:
        yield ensemble
    finally:
        await service.stop()
