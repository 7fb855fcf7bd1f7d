"""The silence of a rolling restart."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

from zkdash.alerts.rolling_restart import is_rolling_restart
from zkdash.alerts.service import AlertService
from zkdash.alerts.silences import Silence
from zkdash.common.bus import Bus, Subscriber
from zkdash.common.clock import now_ms
from zkdash.common.services import Service
from zkdash.ensemble.service import EnsembleService
from zkdash.ensemble.topics import SERVERS_SAMPLED
from zkdash.features.restart.advice import has_settled
from zkdash.store.errors import StoreUnavailable


def is_for_restart(silence: Silence, cluster: str) -> bool:
    return is_rolling_restart(silence) and cluster in silence.matchers.clusters and silence.is_active(now_ms())


class RestartSilences(Service):
    """Ends the silence of a rolling restart when the restart is complete."""

    def __init__(self, bus: Bus, ensemble: EnsembleService, alerts: AlertService) -> None:
        self._bus = bus
        self._ensemble = ensemble
        self._alerts = alerts
        self._ending_tasks: dict[int, asyncio.Task[None]] = {}
        """The tasks that end silences, by the id of the silence."""

    def subscribers(self) -> Iterable[Subscriber]:
        yield SERVERS_SAMPLED.subscriber(self._bus, self._on_servers_sampled)

    async def stop(self) -> None:
        await super().stop()
        await asyncio.gather(*self._ending_tasks.values())

    def _on_servers_sampled(self, _message: str, clusters: Iterable[str], *_: object) -> None:
        for cluster in clusters:
            for silence in self._alerts.current.get(cluster).partial_silences:
                if silence.id in self._ending_tasks or not is_for_restart(silence, cluster):
                    continue
                status = self._ensemble.latest(cluster)
                if status is not None and has_settled(status, silence.starts_at, now_ms()):
                    self._ending_tasks[silence.id] = asyncio.create_task(self._end_silence(silence))

    async def _end_silence(self, silence: Silence) -> None:
        try:
            await self._alerts.actions.end_silence(silence.id, by="zkdash")
        except LookupError, StoreUnavailable:
            pass  # somebody else has ended it, or the next round tries again
        finally:
            del self._ending_tasks[silence.id]
