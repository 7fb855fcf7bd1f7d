"""What the pages of clusters and servers show, and what zkdash remembers for them."""

from __future__ import annotations

import time
from collections.abc import Iterable
from dataclasses import dataclass

from aiohttp import web
from cachetools import TLRUCache

from zkdash.common.bus import Subscriber
from zkdash.common.clock import now_ms
from zkdash.common.spans import HOUR_MS
from zkdash.ensemble.samples import Server
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.features.clusters import servers
from zkdash.features.clusters.vitals import VITAL_TITLE_BY_METRIC
from zkdash.history.rollups import Series
from zkdash.web.components.numbers import LATENCY, get_maximum
from zkdash.web.components.sparkline import SPARKLINE_POINTS, build_latency_sparkline
from zkdash.web.core import Dashboard, SitePart
from zkdash.zookeeper.topics import CLUSTERS_CHANGED

START_TIME_TOLERANCE_MS = 5_000
"""Smaller changes of a server's start time are ignored, because some versions round the uptime to seconds."""
MIN_HISTORY_TTL_S = 3.0
MAX_CACHED_HISTORIES = 1000
CLUSTER_VIEWS: web.AppKey[ClusterViews] = web.AppKey("cluster_views")


@dataclass(frozen=True, slots=True)
class CachedHistory:
    """What the sparklines of a cluster show, and when to read it again (monotonic)."""

    series: Series
    expires_at: float


class ClusterViews(SitePart):
    """Renders the parts of the pages of clusters and servers."""

    def __init__(self, dashboard: Dashboard) -> None:
        super().__init__(dashboard)
        # The margin covers the time between a refresh and the rendering. Beyond it, show no outdated lines.
        self._history_by_cluster: TLRUCache[str, CachedHistory] = TLRUCache(
            MAX_CACHED_HISTORIES, ttu=lambda _name, history, _now: history.expires_at + MIN_HISTORY_TTL_S
        )
        self._serving_since_by_server: dict[tuple[str, str], int] = {}
        """By (cluster, server)."""

    def subscribers(self) -> Iterable[Subscriber]:
        yield CLUSTERS_CHANGED.subscriber(self._bus, self._on_clusters_changed)

    async def refresh_sparkline_history(self, cluster: str, watched_ms: int) -> None:
        """Read the last hour for the sparklines, once a minute. Raises StoreUnavailable.

        If zkdash has only just begun to watch the cluster, it's read more often, so that lines appear soon.
        """
        cached = self._history_by_cluster.get(cluster)
        if cached is not None and time.monotonic() < cached.expires_at:
            return

        now = now_ms()
        series = await self._dashboard.history.series(
            cluster, None, VITAL_TITLE_BY_METRIC, now - HOUR_MS, now, SPARKLINE_POINTS
        )
        # Read it again when there is a new point, which is sooner if less than an hour has been watched.
        seconds_per_point = min(watched_ms, HOUR_MS) / 1000 / SPARKLINE_POINTS
        ttl_s = max(seconds_per_point, MIN_HISTORY_TTL_S)
        self._history_by_cluster[cluster] = CachedHistory(series, expires_at=time.monotonic() + ttl_s)

    def get_sparkline_history(self, cluster: str) -> Series | None:
        """Return what `refresh_sparkline_history` has read last; None if that's out of date."""
        cached = self._history_by_cluster.get(cluster)
        return cached.series if cached else None

    # Rendering

    def latest_status(self, cluster: str) -> EnsembleStatus:
        """Return the latest status of a cluster's ensemble; an empty one if there's no data."""
        return self._dashboard.ensemble.latest(cluster) or EnsembleStatus(cluster)

    def _update_serving_since(self, ensemble: EnsembleStatus, server: str) -> int | None:
        """Return the time (UTC ms) when a server started serving. It only changes after a restart."""
        sample = ensemble.merge_samples(server)
        if sample is None or sample.uptime_ms is None:
            return None

        started_at = sample.at - sample.uptime_ms
        key = (ensemble.cluster, server)
        # Some versions round the uptime to seconds. Keep the earlier result, so that the time on pages doesn't jitter.
        if abs(self._serving_since_by_server.get(key, 0) - started_at) > START_TIME_TOLERANCE_MS:
            self._serving_since_by_server[key] = started_at
        return self._serving_since_by_server[key]

    def build_row(self, ensemble: EnsembleStatus, server: Server) -> servers.ServerRow:
        """Return the table row for a server."""
        history = self.get_sparkline_history(ensemble.cluster)
        buckets = history.series.get((server.name, LATENCY), ()) if history else ()
        sparkline = build_latency_sparkline([get_maximum(bucket) for bucket in buckets])
        return servers.build_row(ensemble, server, sparkline, self._update_serving_since(ensemble, server.name))

    def _on_clusters_changed(self, _message: str) -> None:
        # Forget the clusters that were removed.
        watched_names = set(self._dashboard.clusters.names())
        self._serving_since_by_server = {
            (name, server): at for (name, server), at in self._serving_since_by_server.items() if name in watched_names
        }
