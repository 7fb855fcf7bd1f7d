"""Find out after each full round of probes why clusters are slow. The causes are in explanation.py."""

from __future__ import annotations

import asyncio
from collections import defaultdict, deque
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import NamedTuple

from zkdash.common.bus import Bus, Subscriber, Topic
from zkdash.common.checks import CheckResult, carry_over_since
from zkdash.common.clock import ClockWatch, now_ms
from zkdash.common.log import get_logger
from zkdash.common.sentences import Text, to_full_text, to_phrases
from zkdash.common.services import Service
from zkdash.common.spans import MINUTE_MS
from zkdash.common.tasks import TimedCache
from zkdash.ensemble.samples import Sample, get_metric
from zkdash.ensemble.service import EnsembleService
from zkdash.ensemble.topics import SERVERS_SAMPLED
from zkdash.features.slowness.activity import (
    CONNECTS_METRIC,
    COUNTERS,
    IDLE_BASELINES,
    REQUESTS_METRIC,
    Activities,
    Activity,
    measure_activity,
)
from zkdash.features.slowness.causes import DISK_KINDS, SINGLE_CLIENT_KINDS, Slowness
from zkdash.features.slowness.checks import RESULTS_WITHOUT_PROBES, check_slowness
from zkdash.features.slowness.explanation import excuse_earlier_loads, find_causes, sort_by_importance
from zkdash.features.slowness.loads import MIN_BUSY_REQUESTS_PER_S, REQUESTS_PER_SESSION, find_reconnects
from zkdash.features.slowness.rules import WHOLE_CLUSTER
from zkdash.features.slowness.senders import Senders, find_senders
from zkdash.features.slowness.stalls import LONGEST_SYNC_METRIC, Stall, StallWatch
from zkdash.features.slowness.usual import Baseline, read_baseline
from zkdash.history import HistoryService
from zkdash.rules.rule import Explanations
from zkdash.store.errors import StoreUnavailable
from zkdash.zookeeper.admin import PathLoad
from zkdash.zookeeper.admin.pacing import CommandPacer
from zkdash.zookeeper.service import ClusterService
from zkdash.zookeeper.topics import CLUSTERS_CHANGED

L = get_logger(__name__)
COMPARED_SAMPLES = 4
"""How many full samples are compared: the first with the last. In between, there are enough quick probes."""
CLIENT_COUNT_DURATION_S = 3.0
"""How long the requests of each client are counted."""
CLIENT_COUNT_TTL_S = 60.0
"""How often clients are counted."""
STALL_SHOWN_FOR_MS = 2 * MINUTE_MS
MAX_QUICK_PROBES = 50
MIN_WRITES_PER_S = 0.2
"""Fewer writes would each need 5 MB to be a cause, which is five times what ZooKeeper accepts by default."""
SLOWNESS_EXPLAINED: Topic[[str, Mapping[str, tuple[str, str]] | None]] = Topic("Slowness.explained!")


class _QuickProbe(NamedTuple):
    at: int
    took_ms: float


@dataclass(slots=True)
class _Observations:
    """What is known of a cluster, by server. `full_samples_by_server` contain only the metrics that are compared.

    `unusual_since` is when the load began to need an explanation. For the busy `servers_without_history`, nothing is
    known to be usual.
    """

    full_samples_by_server: defaultdict[str, deque[Sample]] = field(
        default_factory=lambda: defaultdict(lambda: deque(maxlen=COMPARED_SAMPLES))
    )
    quick_probes_by_server: defaultdict[str, deque[_QuickProbe]] = field(
        default_factory=lambda: defaultdict(lambda: deque(maxlen=MAX_QUICK_PROBES))
    )
    stall_watch_by_server: defaultdict[str, StallWatch] = field(default_factory=lambda: defaultdict(StallWatch))
    causes: tuple[Slowness, ...] = ()
    checks: Sequence[CheckResult] = ()
    main_explanations: Explanations | None = None
    unusual_since: int | None = None
    baseline: Baseline = field(default_factory=Baseline)
    servers_without_history: Sequence[str] = ()
    explaining_task: asyncio.Task[None] | None = None

    def add_sample(self, sample: Sample) -> None:
        # One server's disk may make the requests of all servers wait.
        any_server_stuck_at = max((watch.requests_stuck_at for watch in self.stall_watch_by_server.values()), default=0)
        self.stall_watch_by_server[sample.server].add_sample(sample, any_server_stuck_at)
        if not sample.ok:
            self.full_samples_by_server.pop(sample.server, None)
        elif sample.full:  # only the compared metrics are kept, to save memory
            value_by_metric = {name: get_metric(sample.metrics, name) for name in (*COUNTERS, LONGEST_SYNC_METRIC)}
            metrics = {name: value for name, value in value_by_metric.items() if value is not None}
            self.full_samples_by_server[sample.server].append(replace(sample, metrics=metrics))
        else:
            self.quick_probes_by_server[sample.server].append(_QuickProbe(sample.at, sample.took_ms))

    async def parse_path_loads(self) -> None:
        path_loads = [sample.paths for samples in self.full_samples_by_server.values() for sample in samples]
        await asyncio.to_thread(lambda: [len(loads) for loads in path_loads])  # they are parsed on first use

    def drop_older_samples(self, *, except_servers: Collection[str]) -> None:
        """Keep only the latest full sample of each server."""
        for server, samples in self.full_samples_by_server.items():
            if server not in except_servers:
                self.full_samples_by_server[server] = deque([samples[-1]], maxlen=COMPARED_SAMPLES)

    @property
    def comparable_samples_by_server(self) -> dict[str, deque[Sample]]:
        """The full samples of the servers that have enough of them."""
        return {
            server: samples
            for server, samples in self.full_samples_by_server.items()
            if len(samples) == COMPARED_SAMPLES
        }

    @property
    def can_rule_out_causes(self) -> bool:
        """Whether finding no cause means that there is none."""
        return bool(self.comparable_samples_by_server) and not self.servers_without_history

    @property
    def pausing_servers(self) -> set[str]:
        """The servers that have stopped again and again until now."""
        return {server for cause in self.causes if cause.kind == "pauses" for server in cause.servers}


@dataclass(frozen=True, slots=True)
class _ActivityWindows:
    """What the servers have done in all compared rounds, in the last one, and in the earlier ones."""

    overall_by_server: dict[str, Activity] = field(default_factory=dict)
    last_round_by_server: dict[str, Activity] = field(default_factory=dict)
    earlier_by_server: dict[str, Activity] = field(default_factory=dict)

    @property
    def may_have_large_writes(self) -> bool:
        """Whether clients do more than open and close sessions. Only the load by path shows the size of writes."""
        activities = self.overall_by_server.values()
        own_writes_per_s = sum(activity.writes_per_s for activity in activities)
        proposals_per_s = max((activity.get_rate("cnt_proposal_latency") for activity in activities), default=0)
        sessions_per_s = sum(activity.get_rate(CONNECTS_METRIC) for activity in activities)
        return max(own_writes_per_s, proposals_per_s) - REQUESTS_PER_SESSION * sessions_per_s >= MIN_WRITES_PER_S

    def may_be_slow_throughout(self, pausing_servers: Collection[str]) -> bool:
        """Return whether anything would be slow compared with servers without load, in each of the windows."""
        # A load that has ended still shows in the average of all rounds, and so does a single very long write.
        windows = (self.overall_by_server, self.last_round_by_server, self.earlier_by_server)
        return all(self._has_causes_compared_with_idle_servers(activities, pausing_servers) for activities in windows)

    def _has_causes_compared_with_idle_servers(self, activities: Activities, pausing_servers: Collection[str]) -> bool:
        # What isn't slow even compared with idle servers needs no look at the history.
        for idle_activity in IDLE_BASELINES:
            idle_servers = dict.fromkeys(self.overall_by_server, idle_activity)
            if find_causes(activities, usual_by_server=idle_servers, pausing_servers=pausing_servers):
                return True
        return False


class SlownessService(Service):
    """Keeps the causes of slowness of each ensemble. `on_stall` is called when a disk has stalled.

    Servers are only asked for their connections while there is a cause that may be a single client.
    """

    def __init__(
        self,
        bus: Bus,
        *,
        clusters: ClusterService,
        ensemble: EnsembleService,
        history: HistoryService,
        on_stall: Callable[[], None],
    ) -> None:
        self._bus = bus
        self._clusters = clusters
        self._ensemble = ensemble
        self._history = history
        self._on_stall = on_stall
        self._observations_by_cluster: dict[str, _Observations] = {}
        # Samples from before and after the clock was set can't be compared.
        self._clock_watch = ClockWatch(lambda _moved_ms: self._observations_by_cluster.clear())
        self._senders_cache = TimedCache[Senders]()
        self._pacer = CommandPacer()

    def subscribers(self) -> Iterable[Subscriber]:
        yield SERVERS_SAMPLED.subscriber(self._bus, self._on_servers_sampled)
        yield CLUSTERS_CHANGED.subscriber(self._bus, self._on_clusters_changed)

    async def stop(self) -> None:
        # The base class cancels these.
        self._tasks = [
            observations.explaining_task
            for observations in self._observations_by_cluster.values()
            if observations.explaining_task is not None
        ]
        await super().stop()
        await self._senders_cache.stop()

    def get_causes(self, cluster: str) -> tuple[Slowness, ...]:
        """Return why a cluster is slow, the most important cause first; empty if it isn't, or if that isn't known."""
        return self._get_observations(cluster).causes

    def get_checks(self, cluster: str) -> Sequence[CheckResult]:
        """Return what has been checked."""
        return self._get_observations(cluster).checks or RESULTS_WITHOUT_PROBES

    def get_main_explanations(self, cluster: str) -> Explanations | None:
        """Return the clearest cause for each server that it slows down, and for the cluster if clients feel it.

        It's None while nothing can be ruled out: until there are enough samples, and what is usual is known.
        """
        return self._get_observations(cluster).main_explanations

    def explain_disks(self, cluster: str) -> Explanations:
        """Return what the cluster's page says about each server's disk."""
        explanations: dict[str, tuple[Text, str]] = {}
        for cause in self.get_causes(cluster):
            if cause.kind in DISK_KINDS:
                explanations |= dict.fromkeys(cause.servers, (cause.to_phrases(), cause.advice))
        return explanations

    def get_last_stalls(self, cluster: str) -> dict[str, Stall | None]:
        """Return the last stall of each server's disk."""
        return {
            server: watch.last_stall for server, watch in self._get_observations(cluster).stall_watch_by_server.items()
        }

    async def measure_path_loads(self, cluster: str) -> dict[str, PathLoad]:
        """Return the requests per second below each top-level znode of the servers in the last minute."""
        observations = self._get_observations(cluster)
        await observations.parse_path_loads()

        total_by_path: dict[str, PathLoad] = {}
        for samples in observations.full_samples_by_server.values():
            server_activity = measure_activity(samples[0], samples[-1])
            if server_activity is None:
                continue
            for path, load in server_activity.load_by_path.items():
                total = total_by_path.get(path, PathLoad())
                # Each server counts its own reads, but the writes of all.
                total_by_path[path] = PathLoad(
                    reads=total.reads + load.reads,
                    writes=max(total.writes, load.writes),
                    read_bytes=total.read_bytes + load.read_bytes,
                    written_bytes=max(total.written_bytes, load.written_bytes),
                )
        return total_by_path

    def _get_observations(self, cluster: str) -> _Observations:
        # Clusters that share their servers are observed once, under the name of the first.
        first_cluster = self._get_first_cluster_of_ensemble(cluster)
        return self._observations_by_cluster.get(first_cluster) or _Observations()

    def _get_first_cluster_of_ensemble(self, cluster: str) -> str:
        """Return the first of the clusters that are paths of the same ensemble."""
        return next(iter(self._clusters.on_same_ensemble(cluster)), cluster)

    def _on_clusters_changed(self, _message: str) -> None:
        # Forget the clusters that were removed.
        self._observations_by_cluster = {
            name: observations
            for name, observations in self._observations_by_cluster.items()
            if self._clusters.get(name)
        }

    def _on_servers_sampled(self, _message: str, clusters: Sequence[str], samples: Collection[Sample]) -> None:
        cluster = clusters[0]
        self._clock_watch.check_for_jump()
        if self._get_first_cluster_of_ensemble(cluster) != cluster:  # an ensemble is observed only once
            return
        if cluster not in self._observations_by_cluster:
            self._observations_by_cluster[cluster] = _Observations()
        observations = self._observations_by_cluster[cluster]

        for sample in samples:
            last_stall = observations.stall_watch_by_server[sample.server].last_stall
            observations.add_sample(sample)
            if observations.stall_watch_by_server[sample.server].last_stall != last_stall:
                self._on_stall()

        # Only full samples change the causes, but if no server answers, the old ones must go too.
        has_new_full_samples = any(sample.full for sample in samples)
        needs_explaining = has_new_full_samples or not observations.full_samples_by_server
        is_explaining = observations.explaining_task is not None and not observations.explaining_task.done()
        if needs_explaining and not is_explaining:
            observations.explaining_task = asyncio.get_running_loop().create_task(
                self._explain_and_publish(cluster, observations)
            )

    async def _explain_and_publish(self, cluster: str, observations: _Observations) -> None:
        try:
            observations.causes = await self._find_all_causes(cluster, observations)
        except Exception:
            L.exception("Failed to analyze slowness.", struct_data={"cluster": cluster})
        self._update_checks(cluster, observations)

        explanations = self._choose_main_explanations(cluster, observations)
        is_known = bool(explanations) or observations.can_rule_out_causes
        observations.main_explanations = explanations if is_known else None
        self._bus.publish(SLOWNESS_EXPLAINED, cluster, _to_plain_texts(explanations) if is_known else None)

    def _update_checks(self, cluster: str, observations: _Observations) -> None:
        status = self._ensemble.latest(cluster)
        if status is None:
            return
        results = check_slowness(
            status,
            observations.causes,
            servers_with_enough_samples=observations.comparable_samples_by_server,
            servers_without_history=observations.servers_without_history,
        )
        observations.checks = carry_over_since(results, observations.checks, now_ms())

    def _choose_main_explanations(self, cluster: str, observations: _Observations) -> Explanations:
        # The servers' paths mean nothing to a cluster with a chroot.
        containers = map(self._clusters.get, self._clusters.on_same_ensemble(cluster))
        has_no_chroot = all(container is not None and container.config.path == "/" for container in containers)

        all_servers = list(observations.full_samples_by_server)

        # The causes are sorted, so the first one for each subject is the clearest.
        explanations: dict[str, tuple[Text, str]] = {}
        for cause in observations.causes:
            subjects = [WHOLE_CLUSTER] if cause.makes_clients_wait else []
            if cause.kind != "reconnects":  # they don't slow a server down
                subjects += all_servers if cause.affects_all_servers else cause.servers
            for subject in subjects:
                explanations.setdefault(subject, (cause.to_phrases(with_path=has_no_chroot), cause.advice))
        return explanations

    async def _find_all_causes(self, cluster: str, observations: _Observations) -> tuple[Slowness, ...]:
        activity_causes = await self._find_unusual_activity(cluster, observations)

        causes = [stall.to_cause() for stall in _find_recent_stalls(observations)]
        stalled_servers = {server for cause in causes for server in cause.servers}
        for cause in activity_causes:
            # The average of a disk that has stalled says nothing about its other writes.
            is_explained_by_stalls = cause.kind == "disk" and stalled_servers.issuperset(cause.servers)
            if not is_explained_by_stalls:
                causes.append(cause)

        if reconnect_cause := find_reconnects(observations.comparable_samples_by_server):
            causes.append(await self._add_reconnecting_client(cluster, observations, reconnect_cause))
        return sort_by_importance(excuse_earlier_loads(causes, observations.causes))

    async def _find_unusual_activity(self, cluster: str, observations: _Observations) -> list[Slowness]:
        windows = _measure_activity_windows(observations, with_paths=False)
        if windows.may_have_large_writes or windows.may_be_slow_throughout(observations.pausing_servers):
            await observations.parse_path_loads()
            windows = _measure_activity_windows(observations, with_paths=True)
        # A server without overall activity has restarted, so its older samples can't be compared.
        observations.drop_older_samples(except_servers=windows.overall_by_server.keys())
        pausing_servers = observations.pausing_servers
        if not windows.may_be_slow_throughout(pausing_servers):
            observations.unusual_since = None
            observations.servers_without_history = ()
            return []
        if observations.unusual_since is None:
            observations.unusual_since = now_ms()

        current_by_server = windows.overall_by_server
        await self._refresh_baseline_if_outdated(cluster, observations, current_by_server)
        usual_by_server = observations.baseline.by_server
        observations.servers_without_history = _find_busy_servers_without_history(current_by_server, usual_by_server)

        causes = find_causes(current_by_server, usual_by_server, pausing_servers)
        single_client_causes = [cause for cause in causes if cause.kind in SINGLE_CLIENT_KINDS]
        if not single_client_causes:
            return list(causes)

        # A single client may be behind them, so explain them again with the busiest one of each server.
        senders = await self._find_senders_behind_causes(cluster, observations, single_client_causes)
        causes = find_causes(_add_busiest_clients(current_by_server, senders), usual_by_server, pausing_servers)
        return [
            replace(cause, client_ephemerals=senders.ephemerals_by_client.get(cause.client, ())) for cause in causes
        ]

    async def _find_senders_behind_causes(
        self, cluster: str, observations: _Observations, causes: Sequence[Slowness]
    ) -> Senders:
        servers = {cause.servers[0] for cause in causes}  # each of these causes is about one server
        find_busiest_senders = partial(self._find_senders_on_servers, cluster, servers)

        # Clients are counted again at once if the load has ended and begun again, or is of another kind.
        servers_and_kinds = frozenset((cause.servers[0], cause.kind) for cause in causes)
        cache_key = (cluster, observations.unusual_since, servers_and_kinds)
        return await self._senders_cache.get(cache_key, find_busiest_senders, CLIENT_COUNT_TTL_S)

    async def _add_reconnecting_client(self, cluster: str, observations: _Observations, cause: Slowness) -> Slowness:
        find_senders = partial(self._find_senders_on_servers, cluster, set(observations.full_samples_by_server))
        cache_key = (cluster, cause.kind)
        senders = await self._senders_cache.get(cache_key, find_senders, CLIENT_COUNT_TTL_S)
        if senders.reconnecting_sender is None:
            return cause
        client = senders.reconnecting_sender.name
        return replace(cause, client=client, client_ephemerals=senders.ephemerals_by_client.get(client, ()))

    async def _refresh_baseline_if_outdated(
        self, cluster: str, observations: _Observations, current_by_server: Activities
    ) -> None:
        if now_ms() >= observations.baseline.valid_until:
            with suppress(StoreUnavailable):  # the old one serves meanwhile
                observations.baseline = await read_baseline(self._history, cluster, current_by_server, now_ms())

    async def _find_senders_on_servers(self, cluster: str, servers: Collection[str]) -> Senders:
        container = self._clusters.get(cluster)
        if container is None or container.members is None:
            return Senders()
        targets = [target for target in container.members.targets if target.name in servers]
        return await find_senders(targets, CLIENT_COUNT_DURATION_S, self._pacer)


def _find_busy_servers_without_history(current_by_server: Activities, usual_by_server: Activities) -> list[str]:
    servers = []
    for server, activity in current_by_server.items():
        is_busy = activity.get_rate(REQUESTS_METRIC) >= MIN_BUSY_REQUESTS_PER_S
        has_history = server in usual_by_server and REQUESTS_METRIC in usual_by_server[server].rate_by_counter
        if is_busy and not has_history:
            servers.append(server)
    return servers


def _add_busiest_clients(current_by_server: Activities, senders: Senders) -> Activities:
    activity_by_server = dict(current_by_server)
    for server, sender in senders.busiest_by_server.items():
        if server in activity_by_server:
            activity_by_server[server] = replace(
                activity_by_server[server], requests_per_s_by_client={sender.name: sender.requests_per_s}
            )
    return activity_by_server


def _to_plain_texts(explanations: Explanations) -> dict[str, tuple[str, str]]:
    """Return the explanations with all names in them, for plugins."""
    return {subject: (to_full_text(to_phrases(text)), advice) for subject, (text, advice) in explanations.items()}


def _measure_activity_windows(observations: _Observations, *, with_paths: bool) -> _ActivityWindows:
    """Return what the servers have done, except those that have restarted or have only one sample."""
    windows = _ActivityWindows()
    pausing_servers = observations.pausing_servers
    # Late answers are compared with those of the other servers at the same time.
    since = max((samples[0].at for samples in observations.full_samples_by_server.values()), default=0)

    for server, samples in observations.full_samples_by_server.items():
        # One round may miss pauses that go on, so they are only over after a longer time without any.
        extra_lookback_ms = (samples[-1].at - samples[0].at) // 2 if server in pausing_servers else 0
        probe_durations_ms = [
            took_ms
            for at, took_ms in observations.quick_probes_by_server[server]
            if since - extra_lookback_ms < at <= samples[-1].at
        ]
        measure = partial(measure_activity, probe_durations_ms=probe_durations_ms, with_paths=with_paths)
        overall_activity = measure(samples[0], samples[-1])
        if overall_activity is None:  # it has restarted, or there's only one sample
            continue

        # With only two samples, there are no earlier rounds to tell apart.
        windows.overall_by_server[server] = overall_activity
        windows.last_round_by_server[server] = measure(samples[-2], samples[-1]) or overall_activity
        windows.earlier_by_server[server] = measure(samples[0], samples[-2]) or overall_activity
    return windows


def _find_recent_stalls(observations: _Observations) -> list[Stall]:
    since = now_ms() - STALL_SHOWN_FOR_MS
    return [
        watch.last_stall
        for watch in observations.stall_watch_by_server.values()
        if watch.last_stall is not None and watch.last_stall.noticed_at > since
    ]
