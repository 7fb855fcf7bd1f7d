"""Keep the forecasts of all clusters up to date. The checks are in checks.py."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial

from zkdash.common.bus import Bus, Subscriber, Topic
from zkdash.common.clock import now_ms
from zkdash.common.log import get_logger
from zkdash.common.services import Service
from zkdash.common.spans import HOUR_MS
from zkdash.common.tasks import TimedCache, Work, rest_after
from zkdash.config import Config
from zkdash.ensemble.notifications import may_send_names
from zkdash.ensemble.service import EnsembleService
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.features.forecast.checks import METRICS, WEEK_H, WEEKS, Forecast, History, forecasts, obstacle
from zkdash.features.versions.releases import Releases
from zkdash.history import HistoryService
from zkdash.store.errors import StoreUnavailable
from zkdash.znodes.usage import SUBTREE_COUNTED, CountedSubtree, CrowdedParent
from zkdash.zookeeper.admin.election_port import certificate_expiry
from zkdash.zookeeper.paths import is_within
from zkdash.zookeeper.service import ClusterService

L = get_logger("zkdash.ensemble.forecast_service")  # its name in released versions
FRESH_MS = 15_000
"""A page about forecasts that is opened renews older ones, a few at a time."""
AT_ONCE = 10
LOOK_S = 600.0
REST_TIMES = 20.0
"""How much longer zkdash rests than it takes to read the history of a cluster, which costs 0.1 s of CPU time."""
KEEP_MS, RENEWED_MS = 12 * HOUR_MS, HOUR_MS // 6
"""How long the expiry of a certificate is kept. An expired one may be renewed soon."""
FORECASTS_MADE: Topic[[str, Sequence[Forecast]]] = Topic("Forecast.made!")


def by_ensemble(
    known: Mapping[str, Iterable[Forecast]], together: Callable[[str], Sequence[str]]
) -> list[tuple[list[str], Forecast]]:
    """Return each forecast with its clusters. Those about servers are the same for all clusters on them."""
    rows: dict[tuple[str, ...], tuple[list[str], Forecast]] = {}
    for name, made in known.items():
        for forecast in made:
            place = name if forecast.path else together(name)[0]
            rows.setdefault((place, forecast.check, forecast.path, forecast.text), ([], forecast))[0].append(name)
    return list(rows.values())


class ForecastService(Service):
    """Looks regularly what will break in each cluster."""

    def __init__(
        self,
        bus: Bus,
        config: Callable[[], Config],
        clusters: ClusterService,
        ensemble: EnsembleService,
        history: HistoryService,
        releases: Releases,
    ) -> None:
        self._bus = bus
        self._config = config
        self._clusters = clusters
        self._ensemble = ensemble
        self._history = history
        self._releases = releases
        self._made: dict[str, tuple[int, tuple[Forecast, ...] | None]] = {}
        self._sendable: dict[str, Sequence[Forecast]] = {}
        self._kept = TimedCache[History]()
        self._certificates: dict[str, dict[str, int]] = {}
        self._asked: dict[tuple[str, int, int | None], tuple[int, int | None]] = {}
        """When each server was asked for its certificate, and when that expires (UTC ms)."""
        self._crowded: dict[str, tuple[CrowdedParent, ...]] = {}

    async def stop(self) -> None:
        await super().stop()
        await self._kept.stop()

    def subscribers(self) -> Iterable[Subscriber]:
        yield SUBTREE_COUNTED.subscriber(self._bus, self._on_counted)

    def _on_counted(self, _message: str, count: CountedSubtree) -> None:
        """Remember the largest parents of a subtree, as far as the count has seen all their children, and the rest."""

        def is_counted(parent: CrowdedParent) -> bool:
            return is_within(parent.path, count.root) and count.is_seen(parent.path)

        others = [parent for parent in self._crowded.get(count.cluster, ()) if not is_counted(parent)]
        self._crowded[count.cluster] = (*others, *filter(is_counted, count.crowded))
        self._made.pop(count.cluster, None)

    def background(self) -> Iterable[Work]:
        return (self._look_regularly,)

    async def _look_regularly(self) -> None:
        while True:
            await asyncio.sleep(LOOK_S)
            for name in self._clusters.names():
                began = time.monotonic()
                try:
                    await self._make(name)
                except StoreUnavailable as error:
                    L.warning("What breaks next isn't known.", struct_data={"cluster": name, "why": str(error)})
                except Exception:
                    L.exception("What breaks next couldn't be found out.", struct_data={"cluster": name})
                await rest_after(began, REST_TIMES)

    async def of(self, names: Iterable[str], fresh_ms: int = FRESH_MS) -> dict[str, tuple[Forecast, ...]]:
        """Return the forecasts of these clusters, without those that aren't known. Raises StoreUnavailable."""
        wanted, now = list(names), now_ms()
        outdated = [name for name in wanted if now - self._made.get(name, (0, ()))[0] > fresh_ms]
        for name in sorted(outdated, key=lambda name: self._made.get(name, (0, ()))[0])[:AT_ONCE]:
            await self._make(name)
        return {name: made for name in wanted if (made := self._made.get(name, (0, None))[1]) is not None}

    def sendable(self, cluster: str) -> Sequence[Forecast] | None:
        """Return the latest forecasts that notifications may mention; None if none have been made yet."""
        return self._sendable.get(cluster)

    def unchecked(self, names: Iterable[str]) -> list[str]:
        """Return the clusters that haven't been checked since zkdash started. `of` checks some of them each time."""
        return [name for name in names if name not in self._made]

    async def obstacle(self, name: str) -> str:
        """Return why a server that is restarted now may not get back in, "" if nothing speaks against it."""
        view, certificates = self._ensemble.latest(name) or EnsembleStatus(name), await self.certificates(name)
        try:
            return obstacle(view, await self._get_history(name), certificates, now_ms())
        except StoreUnavailable:
            return obstacle(view, History(), certificates, now_ms())

    async def certificates(self, name: str) -> dict[str, int]:
        """Return when the certificates that the servers show to each other expire (UTC ms), as far as that's known.

        Each server logs that it's asked, so this is only for pages that somebody opens, and kept for half a day, unless
        the server restarts.
        """
        known = await self._read_expiries(name)
        if known != self._certificates.get(name, {}):
            self._certificates[name] = known
            self._made.pop(name, None)
        return known

    async def _read_expiries(self, cluster: str) -> dict[str, int]:
        status, container = self._ensemble.latest(cluster), self._clusters.get(cluster)
        if status is None or container is None or container.members is None:
            return {}

        expiries = {}
        for server in container.members.targets:
            facts = status.facts.get(server.name)
            if facts is None or facts.election_port is None:
                continue
            expires_at = await self._get_expiry(server.ip, facts.election_port, status.restarts.get(server.name))
            if expires_at is not None:
                expiries[server.name] = expires_at
        return expiries

    async def _get_expiry(self, ip: str, port: int, restarted_at: int | None) -> int | None:
        key, now = (ip, port, restarted_at), now_ms()
        asked_at, expires_at = self._asked.get(key, (0, None))
        has_expired = expires_at is not None and expires_at <= now
        if now - asked_at > (RENEWED_MS if has_expired else KEEP_MS):
            expires_at = await certificate_expiry(ip, port)
            self._asked[key] = now, expires_at
        return expires_at

    async def _get_history(self, name: str) -> History:
        return await self._kept.get(name, partial(self._read, name), FRESH_MS / 1000)

    async def _read(self, name: str) -> History:
        now, first = now_ms(), next(iter(self._clusters.together(name)), name)
        since = now - WEEKS * WEEK_H * HOUR_MS
        series = await self._history.series(first, None, METRICS, since, now, WEEKS * WEEK_H + 1)
        known = series.series.items()
        return History({key: [None if hour is None else hour[1] for hour in hours] for key, hours in known})

    async def _make(self, name: str) -> None:
        view, now = self._ensemble.latest(name), now_ms()
        if view is None or not any(sample.ok for sample in view.full.values()):
            self._made[name] = now, None
            return
        rule = self._config().rules.of(name).get("disk-use")
        limit = None if rule is None else rule.critical or rule.warning
        history, certificates = await self._get_history(name), self._certificates.get(name, {})
        made = forecasts(view, history, self._releases, limit, now, certificates, self._crowded.get(name, ()))
        self._made[name] = now, made
        named = may_send_names(self._config().access, [name])
        self._sendable[name] = [forecast for forecast in made if named or not forecast.path]
        self._bus.publish(FORECASTS_MADE, name, self._sendable[name])
