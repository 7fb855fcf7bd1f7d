"""Keep the forecasts of all clusters up to date. The checks are in checks.py."""

from __future__ import annotations

import asyncio
import time
from collections import defaultdict
from collections.abc import Callable, Collection, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from zkdash.common.bus import Bus, Subscriber, Topic
from zkdash.common.by_cluster import forget_other_clusters
from zkdash.common.checks import CheckResult, carry_over_since
from zkdash.common.clock import now_ms
from zkdash.common.log import get_logger
from zkdash.common.services import Service
from zkdash.common.spans import HOUR_MS, MINUTE_MS
from zkdash.common.tasks import TimedCache, Work, pause_after_work
from zkdash.config import Config
from zkdash.config.releases import Releases
from zkdash.ensemble.notifications import may_send_names
from zkdash.ensemble.service import EnsembleService
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.features.forecast.checks import Forecast, compute_forecasts, find_restart_blocker
from zkdash.features.forecast.coverage import (
    ALL_FORECASTS_CHECK,
    Evidence,
    PeerCertificateStatus,
    ZnodeCount,
    check_coverage,
    fingerprint_sources,
    mark_findings,
)
from zkdash.features.forecast.history import HISTORY_HOURS, METRICS, History
from zkdash.features.forecast.rules import Outlook
from zkdash.history import HistoryService
from zkdash.store.errors import StoreUnavailable
from zkdash.znodes.usage import SUBTREE_COUNTED, CountedSubtree, CrowdedParent, is_near_max_buffer
from zkdash.zookeeper.admin.election_port import NoAnswer, fetch_certificate_expiry
from zkdash.zookeeper.paths import is_within
from zkdash.zookeeper.service import ClusterService
from zkdash.zookeeper.topics import CLUSTERS_CHANGED

L = get_logger(__name__)
MAX_FORECAST_AGE_MS = 15_000
"""Opening a page about forecasts refreshes older ones."""
MAX_REFRESHES_PER_REQUEST = 10
REFRESH_INTERVAL_S = 600.0
REST_FACTOR = 20.0
"""How much longer zkdash rests than it takes to read the history of a cluster, which costs 0.1 s of CPU time."""
CERTIFICATE_TTL_MS = 12 * HOUR_MS
EXPIRED_CERTIFICATE_TTL_MS = 10 * MINUTE_MS
"""An expired certificate may be renewed soon."""
PORT_RETRY_DELAY_MS = MINUTE_MS
"""When an election port that didn't answer is asked again."""
FORECASTS_MADE: Topic[[str, Sequence[Forecast]]] = Topic("Forecast.made!")


@dataclass(frozen=True, slots=True)
class SharedForecast:
    forecast: Forecast
    clusters: list[str]


def merge_by_ensemble(
    forecasts_by_cluster: Mapping[str, Iterable[Forecast]], clusters_on_same_ensemble: Callable[[str], Sequence[str]]
) -> list[SharedForecast]:
    """Return each forecast with its clusters. Those about servers are the same for all clusters on them."""
    shared_by_key: dict[tuple[str, ...], SharedForecast] = {}
    for cluster, forecasts in forecasts_by_cluster.items():
        for forecast in forecasts:
            owning_cluster = cluster if forecast.path else clusters_on_same_ensemble(cluster)[0]
            key = (owning_cluster, forecast.check, forecast.path, forecast.text)
            shared = shared_by_key.setdefault(key, SharedForecast(forecast, clusters=[]))
            shared.clusters.append(cluster)
    return list(shared_by_key.values())


@dataclass(frozen=True, slots=True)
class _ElectionPortAnswer:
    """What an election port said when it was last asked (UTC ms). After a failure, the earlier expiry is kept."""

    asked_at: int = 0
    expires_at: int | None = None
    has_failed: bool = False

    def is_outdated(self, now: int) -> bool:
        if self.has_failed:
            return now - self.asked_at > PORT_RETRY_DELAY_MS
        if self.expires_at is not None and self.expires_at <= now:
            return now - self.asked_at > EXPIRED_CERTIFICATE_TTL_MS
        return now - self.asked_at > CERTIFICATE_TTL_MS


@dataclass(frozen=True, slots=True)
class LastForecast:
    """What was forecast at a time (UTC ms) before a server went down, and the versions that the servers ran."""

    at: int
    forecasts: Sequence[Forecast]
    versions: Collection[str]


@dataclass(slots=True)
class _ClusterState:
    """What is known about one cluster, and its latest forecasts. Times are UTC ms."""

    certificate_expiries: dict[str, int] = field(default_factory=dict)
    peer_certificate_status: PeerCertificateStatus = PeerCertificateStatus.NOT_ASKED
    crowded_parents: tuple[CrowdedParent, ...] = ()
    large_znode_bytes_by_path: dict[str, int] = field(default_factory=dict)
    last_znode_count: ZnodeCount | None = None

    computed_at: int = 0
    """0 if the forecasts must be made again."""
    sources_fingerprint: Hashable = None
    forecasts: tuple[Forecast, ...] | None = None
    """None if no data from any server."""
    checks: tuple[CheckResult, ...] = ()
    last_forecast: LastForecast | None = None
    forecasts_for_alerts: Sequence[Forecast] | None = None
    """The latest forecasts, without those that name a path if notifications may not name any."""
    predicted_at_by_check: dict[str, int] = field(default_factory=dict)
    """When something breaks, by each check's last dated forecast. It stays when a check finds nothing any more."""

    def mark_forecasts_outdated(self) -> None:
        self.computed_at = 0

    def set_results(
        self, status: EnsembleStatus, *, forecasts: tuple[Forecast, ...] | None, checks: Iterable[CheckResult]
    ) -> None:
        self.computed_at = now_ms()
        self.sources_fingerprint = fingerprint_sources(status)
        self.forecasts = forecasts
        self.checks = carry_over_since(checks, self.checks, self.computed_at)
        if forecasts is not None and (self.last_forecast is None or not _has_missing_servers(status)):
            versions = {sample.version for sample in status.full_samples.values() if sample.ok and sample.version}
            self.last_forecast = LastForecast(self.computed_at, forecasts, versions)


def _has_missing_servers(status: EnsembleStatus) -> bool:
    verdict = status.verdict
    return bool(verdict.down or verdict.silent or verdict.closing or verdict.looking) or not verdict.serving


class ForecastService(Service):
    """Checks regularly what will break in each cluster."""

    def __init__(
        self,
        bus: Bus,
        config: Callable[[], Config],
        clusters: ClusterService,
        ensemble: EnsembleService,
        history: HistoryService,
        releases: Callable[[], Releases],
    ) -> None:
        self._bus = bus
        self._config = config
        self._clusters = clusters
        self._ensemble = ensemble
        self._history = history
        self._releases = releases
        self._state_by_cluster: defaultdict[str, _ClusterState] = defaultdict(_ClusterState)
        self._history_cache = TimedCache[History]()
        self._answer_by_election_port: dict[tuple[str, int, int | None], _ElectionPortAnswer] = {}

    async def stop(self) -> None:
        await super().stop()
        await self._history_cache.stop()

    def subscribers(self) -> Iterable[Subscriber]:
        yield SUBTREE_COUNTED.subscriber(self._bus, self._on_subtree_counted)
        yield CLUSTERS_CHANGED.subscriber(self._bus, self._on_clusters_changed)

    def _on_clusters_changed(self, _message: str) -> None:
        forget_other_clusters(set(self._clusters.names()), self._state_by_cluster)
        unused_before = now_ms() - 2 * CERTIFICATE_TTL_MS  # the others were renewed in time
        self._answer_by_election_port = {
            key: answer for key, answer in self._answer_by_election_port.items() if answer.asked_at > unused_before
        }

    def _on_subtree_counted(self, _message: str, subtree: CountedSubtree) -> None:
        """Replace what is known about the znodes that the count has seen with all their children. Keep the rest."""

        def is_counted(path: str) -> bool:
            return is_within(path, subtree.root) and subtree.is_seen(path)

        state = self._state_by_cluster[subtree.cluster]
        uncounted_parents = [parent for parent in state.crowded_parents if not is_counted(parent.path)]
        counted_parents = [parent for parent in subtree.crowded if is_counted(parent.path)]
        state.crowded_parents = (*uncounted_parents, *counted_parents)

        state.large_znode_bytes_by_path = {
            path: size for path, size in state.large_znode_bytes_by_path.items() if not is_counted(path)
        }
        state.large_znode_bytes_by_path |= {
            path: size for path, size in subtree.largest.items() if is_near_max_buffer(size)
        }

        if subtree.is_whole:
            state.last_znode_count = ZnodeCount(at=now_ms(), unread=subtree.unread)
        state.mark_forecasts_outdated()

    def background(self) -> Iterable[Work]:
        return (self._refresh_regularly,)

    async def _refresh_regularly(self) -> None:
        while True:
            await asyncio.sleep(REFRESH_INTERVAL_S)
            for cluster in self._clusters.names():
                began = time.monotonic()
                try:
                    await self._compute_forecasts(cluster)
                except StoreUnavailable as error:
                    L.warning("Forecasts are unavailable.", struct_data={"cluster": cluster, "why": str(error)})
                except Exception:
                    L.exception("Failed to compute forecasts.", struct_data={"cluster": cluster})
                await pause_after_work(began, REST_FACTOR)

    async def get_forecasts(
        self, clusters: Collection[str], max_age_ms: int = MAX_FORECAST_AGE_MS
    ) -> dict[str, tuple[Forecast, ...]]:
        """Return the forecasts of those clusters that have any data. Raises StoreUnavailable."""
        await self._refresh_oldest_forecasts(clusters, max_age_ms)

        forecasts_by_cluster = {}
        for cluster in clusters:
            forecasts = self._state_by_cluster[cluster].forecasts
            if forecasts is not None:
                forecasts_by_cluster[cluster] = forecasts
        return forecasts_by_cluster

    async def _refresh_oldest_forecasts(self, clusters: Collection[str], max_age_ms: int) -> None:
        """Recompute only a few, so that one request doesn't read the history of all clusters."""
        outdated_clusters = [cluster for cluster in clusters if self._are_forecasts_outdated(cluster, max_age_ms)]
        outdated_clusters.sort(key=lambda cluster: self._state_by_cluster[cluster].computed_at)
        for cluster in outdated_clusters[:MAX_REFRESHES_PER_REQUEST]:
            await self._compute_forecasts(cluster)

    def _are_forecasts_outdated(self, cluster: str, max_age_ms: int) -> bool:
        state = self._state_by_cluster[cluster]
        if now_ms() - state.computed_at > max_age_ms:
            return True
        return state.sources_fingerprint != fingerprint_sources(self._get_status(cluster))

    def _get_status(self, cluster: str) -> EnsembleStatus:
        return self._ensemble.latest(cluster) or EnsembleStatus(cluster)

    def find_last_forecast(self, cluster: str) -> LastForecast | None:
        """Return what is missing from a cluster's forecasts while a server is down; None if none is, or ever was up."""
        state = self._state_by_cluster[cluster]
        last = state.last_forecast
        if last is None or (state.forecasts is not None and not _has_missing_servers(self._get_status(cluster))):
            return None
        current = {(each.check, each.path) for each in state.forecasts or ()}
        missing = [replace(each, as_of=last.at) for each in last.forecasts if (each.check, each.path) not in current]
        return replace(last, forecasts=missing)

    def get_checks(self, cluster: str) -> Sequence[CheckResult]:
        """Return the results of the checks behind the latest forecasts, also of those about hidden znodes."""
        return self._state_by_cluster[cluster].checks

    def get_outlook(self, cluster: str, now: int) -> Outlook:
        """Return the evidence for the rule breaks-soon."""
        state = self._state_by_cluster[cluster]
        return Outlook(
            forecasts=state.forecasts_for_alerts,
            now=now,
            checks=state.checks,
            predicted_at_by_check=state.predicted_at_by_check,
        )

    def find_unchecked_clusters(self, clusters: Iterable[str]) -> list[str]:
        """Return the clusters that haven't been checked since zkdash started. `get_forecasts` checks some each time."""
        return [cluster for cluster in clusters if not self._state_by_cluster[cluster].checks]

    async def find_restart_blocker(self, cluster: str) -> str:
        """Return why a server that is restarted now may not get back in, "" if nothing speaks against it."""
        status = self._get_status(cluster)
        expiries = await self.read_certificate_expiries(cluster)
        try:
            history = await self._get_history(cluster)
        except StoreUnavailable:
            history = History()
        return find_restart_blocker(status, history, expiries, now_ms())

    async def read_certificate_expiries(self, cluster: str) -> dict[str, int]:
        """Return when the certificates that the servers show to each other expire (UTC ms), as far as that's known.

        Each server logs that it's asked, so this is only for pages that somebody opens, and kept for half a day, unless
        the server restarts.
        """
        answer_by_server = await self._ask_election_ports(cluster)
        expiries = {
            server: answer.expires_at for server, answer in answer_by_server.items() if answer.expires_at is not None
        }
        if not answer_by_server:
            certificate_status = PeerCertificateStatus.NOT_ASKED
        elif any(answer.has_failed for answer in answer_by_server.values()):
            certificate_status = PeerCertificateStatus.NO_ANSWER
        else:
            certificate_status = PeerCertificateStatus.ANSWERED

        state = self._state_by_cluster[cluster]
        if expiries != state.certificate_expiries or certificate_status is not state.peer_certificate_status:
            state.certificate_expiries = expiries
            state.peer_certificate_status = certificate_status
            state.mark_forecasts_outdated()
        return expiries

    async def _ask_election_ports(self, cluster: str) -> dict[str, _ElectionPortAnswer]:
        status = self._get_status(cluster)
        container = self._clusters.get(cluster)
        if container is None or container.members is None:
            return {}

        requests_by_server = {}
        for server in container.members.targets:
            config = status.server_configs.get(server.name)
            if config is not None and config.election_port is not None:
                restarted_at = status.restarts.get(server.name)
                requests_by_server[server.name] = self._ask_election_port(server.ip, config.election_port, restarted_at)

        answers = await asyncio.gather(*requests_by_server.values())
        return dict(zip(requests_by_server, answers, strict=True))

    async def _ask_election_port(self, ip: str, port: int, restarted_at: int | None) -> _ElectionPortAnswer:
        key = (ip, port, restarted_at)  # after a restart, the server may have another certificate
        now = now_ms()
        answer = self._answer_by_election_port.get(key, _ElectionPortAnswer())
        if answer.is_outdated(now):
            try:
                answer = _ElectionPortAnswer(asked_at=now, expires_at=await fetch_certificate_expiry(ip, port))
            except NoAnswer:
                answer = _ElectionPortAnswer(asked_at=now, expires_at=answer.expires_at, has_failed=True)
            self._answer_by_election_port[key] = answer
        return answer

    async def _get_history(self, cluster: str) -> History:
        return await self._history_cache.get(cluster, partial(self._read_history, cluster), MAX_FORECAST_AGE_MS / 1000)

    async def _read_history(self, cluster: str) -> History:
        first_cluster = next(iter(self._clusters.on_same_ensemble(cluster)), cluster)  # an ensemble has one history
        now = now_ms()
        since = now - HISTORY_HOURS * HOUR_MS
        stored = await self._history.series(
            first_cluster, servers=None, metrics=METRICS, since=since, until=now, points=HISTORY_HOURS + 1
        )
        return History(
            {
                server_and_metric: [_get_bucket_average(bucket) for bucket in buckets]
                for server_and_metric, buckets in stored.series.items()
            }
        )

    async def _compute_forecasts(self, cluster: str) -> None:
        status = self._get_status(cluster)
        state = self._state_by_cluster[cluster]
        if not any(sample.ok for sample in status.full_samples.values()):
            state.set_results(
                status, forecasts=None, checks=[ALL_FORECASTS_CHECK.not_checked("no metrics from any server")]
            )
            return

        evidence = await self._gather_evidence(cluster, status)
        forecasts = compute_forecasts(
            status,
            evidence.history,
            self._releases(),
            disk_limit_bytes=evidence.disk_limit_bytes,
            now=evidence.now,
            certificate_expiries=state.certificate_expiries,
            crowded_parents=state.crowded_parents,
            large_znode_bytes_by_path=state.large_znode_bytes_by_path,
        )
        state.set_results(status, forecasts=forecasts, checks=mark_findings(check_coverage(evidence), forecasts))
        self._publish_for_alerts(cluster, state, forecasts)

    def _publish_for_alerts(self, cluster: str, state: _ClusterState, forecasts: Iterable[Forecast]) -> None:
        may_send_paths = may_send_names(self._config().access, [cluster])
        state.forecasts_for_alerts = [forecast for forecast in forecasts if may_send_paths or not forecast.path]
        for forecast in reversed(state.forecasts_for_alerts):  # so that the nearest date of each check remains
            if forecast.dated and forecast.at is not None:
                state.predicted_at_by_check[forecast.check] = forecast.at
        self._bus.publish(FORECASTS_MADE, cluster, state.forecasts_for_alerts)

    async def _gather_evidence(self, cluster: str, status: EnsembleStatus) -> Evidence:
        history = await self._get_history(cluster)
        disk_rule = self._config().rules.for_cluster(cluster).get("disk-use")
        container = self._clusters.get(cluster)
        state = self._state_by_cluster[cluster]
        return Evidence(
            status=status,
            history=history,
            now=now_ms(),
            disk_limit_bytes=None if disk_rule is None else disk_rule.critical or disk_rule.warning,
            uses_tls=container is not None and container.config.tls is not None,
            peer_certificate_status=state.peer_certificate_status,
            last_znode_count=state.last_znode_count,
        )


def _get_bucket_average(bucket: tuple[float, float, float] | None) -> float | None:
    if bucket is None:
        return None
    _minimum, average, _maximum = bucket
    return average
