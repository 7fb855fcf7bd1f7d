"""Services, which run from `start()` to `stop()`, and the list that starts and stops them in order."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import TypeVar

from zkdash.common.bus import Subscriber
from zkdash.common.log import get_logger
from zkdash.common.tasks import Work, cancel

L = get_logger(__name__)
RESTART_DELAY_S = 10.0
"""How long a service waits before it starts failed background work again."""
Stop = Callable[[], Awaitable[object]]


class Service:
    """Handles messages on the bus, and runs background tasks, from start() to stop()."""

    _tasks: Sequence[asyncio.Task[None]] = ()

    def subscribers(self) -> Iterable[Subscriber]:
        """Return the handlers of messages, each made by `Topic.subscriber`."""
        return ()

    def background(self) -> Iterable[Work]:
        """Return what to run in the background. It's started again if it fails."""
        return ()

    async def start(self) -> None:
        for subscriber in self.subscribers():
            subscriber.subscribe()
        name = f"zkdash: {type(self).__name__}"
        self._tasks = [asyncio.create_task(self._keep_running(work), name=name) for work in self.background()]

    async def _keep_running(self, work: Work) -> None:
        while True:
            try:
                return await work()
            except Exception:
                L.exception("A background task failed and is restarting.", struct_data={"service": type(self).__name__})
                await asyncio.sleep(RESTART_DELAY_S)

    async def stop(self) -> None:
        for subscriber in self.subscribers():
            subscriber.unsubscribe()
        await cancel(*self._tasks)


S = TypeVar("S", bound=Service)


class RunningServices:
    """What has been started. It's stopped in reverse order."""

    def __init__(self) -> None:
        self._stops: list[Stop] = []

    async def start(self, *services: Service) -> None:
        for service in services:
            await service.start()
            self._stops.append(service.stop)

    def on_stop(self, stop: Stop) -> None:
        """Add something that was started in another way."""
        self._stops.append(stop)

    async def stop(self) -> None:
        """Stop everything, even if something fails to."""
        while self._stops:
            stop = self._stops.pop()
            try:
                await stop()
            except Exception:
                L.exception("A service did not stop cleanly.")


class Services:
    """The services of features. Each starts after those that were added before it, and stops before them."""

    def __init__(self) -> None:
        self.in_every_replica: list[Service] = []
        self.in_active_replica: list[Service] = []

    def add(self, service: S, *, only_in_active_replica: bool = False) -> S:
        """Add a service, and return it.

        Of several replicas, the active one records events and sends alerts. A service that runs only there is started
        and stopped whenever that changes.
        """
        if only_in_active_replica:
            self.in_active_replica.append(service)
        else:
            self.in_every_replica.append(service)
        return service
