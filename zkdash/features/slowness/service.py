"""Find out after each full round of probes why clusters are slow. The causes are in causes.py."""

from __future__ import annotations

import asyncio
from collections import defaultdict, deque
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from statistics import median

from zkdash.common.bus import Bus, Subscriber, Topic
from zkdash.common.clock import ClockWatch, now_ms
from zkdash.common.log import get_logger
from zkdash.common.sentences import to_full_text
from zkdash.common.services import Service
from zkdash.common.spans import DAY_MS, HOUR_MS
from zkdash.common.tasks import TimedCache
from zkdash.ensemble.clients import ask_all, received, request_rates
from zkdash.ensemble.samples import CHARTED, Sample, metric
from zkdash.ensemble.topics import SERVERS_SAMPLED
from zkdash.features.slowness.causes import BY_CLIENTS, CALM, IDLE, RATES, Activity, Slowness, activity, explain
from zkdash.history import HistoryService
from zkdash.history.rollups import Series
from zkdash.rules.rule import Explanations
from zkdash.store.errors import StoreUnavailable
from zkdash.zookeeper.admin import PathLoad
from zkdash.zookeeper.service import ClusterService
from zkdash.zookeeper.topics import CLUSTERS_CHANGED

L = get_logger("zkdash.ensemble.slowness_service")  # its name in released versions
ROUNDS = 4
"""How many full samples are compared: the first with the last. In between, there are enough quick probes."""
STORED = tuple(name for name in RATES if name in CHARTED)
CLIENTS_S = 3.0
"""How long the requests of each client are counted."""
AGAIN_S = 60.0
"""How often clients are counted, and how often the history is read while it's empty."""
MAX_QUICK = 50
SLOWNESS_EXPLAINED: Topic[[str, Mapping[str, tuple[str, str]] | None]] = Topic("Slowness.explained!")


@dataclass(slots=True)
class _Watched:
    """What is known of a cluster, by server. `full` samples contain only the metrics that are compared.

    `quick` are the times (UTC ms) and durations (ms) of quick probes. `unusual_since` is when the load began to need an
    explanation.
    """

    full: defaultdict[str, deque[Sample]] = field(default_factory=lambda: defaultdict(lambda: deque(maxlen=ROUNDS)))
    quick: defaultdict[str, deque[tuple[int, float]]] = field(
        default_factory=lambda: defaultdict(lambda: deque(maxlen=MAX_QUICK))
    )
    causes: tuple[Slowness, ...] = ()
    unusual_since: int | None = None
    usual: dict[str, Activity] = field(default_factory=dict)
    usual_at: int = 0
    task: asyncio.Task[None] | None = None


class SlownessService(Service):
    """Keeps the causes of slowness of each ensemble.

    Servers are only asked for their connections while one of them has an unusual load.
    """

    def __init__(self, bus: Bus, clusters: ClusterService, history: HistoryService) -> None:
        self._bus = bus
        self._clusters = clusters
        self._history = history
        self._clearest: dict[str, Explanations | None] = {}
        self._watched: dict[str, _Watched] = {}
        self._clock = ClockWatch(lambda _moved_ms: self._watched.clear())
        self._kept = TimedCache[dict[str, dict[str, float]]]()

    def subscribers(self) -> Iterable[Subscriber]:
        yield SERVERS_SAMPLED.subscriber(self._bus, self._on_sampled)
        yield CLUSTERS_CHANGED.subscriber(self._bus, self._on_clusters)

    async def stop(self) -> None:
        self._tasks = [watched.task for watched in self._watched.values() if watched.task is not None]
        await super().stop()
        await self._kept.stop()

    def causes(self, cluster: str) -> tuple[Slowness, ...]:
        """Return why a cluster is slow, the clearest cause first; empty if it isn't, or if that isn't known."""
        return self._watched.get(self._first(cluster), _Watched()).causes

    def clearest(self, cluster: str) -> Explanations | None:
        """Return the clearest cause for each server that it slows down, and for the cluster if clients feel it.

        It's None until there are enough samples.
        """
        return self._clearest.get(cluster)

    def loads(self, cluster: str) -> dict[str, PathLoad]:
        """Return the requests per second below each top-level znode of the servers in the last minute.

        Each server counts its own reads, but the writes of all.
        """
        watched, loads = self._watched.get(self._first(cluster), _Watched()), dict[str, PathLoad]()
        for full in watched.full.values():
            for path, load in (activity(full[0], full[-1]) or IDLE).paths.items():
                reads, writes, read, written = loads.get(path, PathLoad())
                loads[path] = PathLoad(reads + load[0], max(writes, load[1]), read + load[2], max(written, load[3]))
        return loads

    def _first(self, cluster: str) -> str:
        """Return the first of the clusters that are paths of the same ensemble."""
        return next(iter(self._clusters.together(cluster)), cluster)

    def _on_clusters(self, _message: str) -> None:
        self._watched = {name: watched for name, watched in self._watched.items() if self._clusters.get(name)}

    def _on_sampled(self, _message: str, clusters: Sequence[str], samples: Collection[Sample]) -> None:
        cluster = clusters[0]
        self._clock.look()
        if self._first(cluster) != cluster:
            return
        watched = self._watched.setdefault(cluster, _Watched())
        for sample in samples:
            if not sample.ok:
                watched.full.pop(sample.server, None)
            elif sample.full:
                known = {name: value for name in RATES if (value := metric(sample.metrics, name)) is not None}
                watched.full[sample.server].append(replace(sample, metrics=known))
            else:
                watched.quick[sample.server].append((sample.at, sample.took_ms))
        is_due = not watched.full or any(sample.full for sample in samples)
        if is_due and (watched.task is None or watched.task.done()):
            watched.task = asyncio.get_running_loop().create_task(self._explain(cluster, watched))

    async def _explain(self, cluster: str, watched: _Watched) -> None:
        try:
            watched.causes = await self._causes(cluster, watched)
        except Exception:
            L.exception("The causes of slowness could not be found.", struct_data={"cluster": cluster})
        containers = map(self._clusters.get, self._clusters.together(cluster))
        with_path = all(container is not None and container.config.path == "/" for container in containers)
        clearest = {
            server: (cause.to_phrases(with_path=with_path), cause.advice)
            for cause in reversed(watched.causes)
            for server in (*(watched.full if cause.everywhere else cause.servers), *([""] if cause.felt else []))
        }
        is_known = any(len(full) == ROUNDS for full in watched.full.values())
        self._clearest[cluster] = clearest if clearest or is_known else None
        in_words = {server: (to_full_text(cause), advice) for server, (cause, advice) in clearest.items()}
        self._bus.publish(SLOWNESS_EXPLAINED, cluster, in_words if clearest or is_known else None)

    async def _causes(self, cluster: str, watched: _Watched) -> tuple[Slowness, ...]:
        now, latest, earlier = dict[str, Activity](), dict[str, Activity](), dict[str, Activity]()
        stopping = {server for cause in watched.causes if cause.cause == "pauses" for server in cause.servers}
        # Late answers are compared with those of the other servers at the same time.
        since = max((full[0].at for full in watched.full.values()), default=0)
        for server, full in watched.full.items():
            # One round may miss pauses that go on, so they are only over after a longer time without any.
            longer_ms = (full[-1].at - full[0].at) // 2 if server in stopping else 0
            probes = [took for at, took in watched.quick[server] if since - longer_ms < at <= full[-1].at]
            if (found := activity(full[0], full[-1], probes)) is not None:
                now[server], latest[server] = found, activity(full[-2], full[-1], probes) or found
                earlier[server] = activity(full[0], full[-2], probes) or found
            else:  # it has restarted, or there's only one sample
                watched.full[server] = deque([full[-1]], ROUNDS)
        # A load that has ended is still one on average, and so is a single write that took very long.
        times = now, latest, earlier
        unusual = (any(explain(each, dict.fromkeys(now, calm), stopping) for calm in CALM) for each in times)
        if not all(unusual):
            watched.unusual_since = None
            return ()
        if watched.unusual_since is None:
            watched.unusual_since = min(full[0].at for full in watched.full.values())
        usual = await self._usual(cluster, watched)
        causes = explain(now, usual, stopping)
        loaded = frozenset((cause.servers[0], cause.cause) for cause in causes if cause.cause in BY_CLIENTS)
        if not loaded:
            return causes
        ask = partial(self._clients, cluster, {server for server, _ in loaded})
        clients = await self._kept.get((cluster, watched.unusual_since, loaded), ask, AGAIN_S)
        named = {server: replace(now[server], clients=clients.get(server, {})) for server in now}
        return explain(named, usual, stopping)

    async def _usual(self, cluster: str, watched: _Watched) -> dict[str, Activity]:
        """Return what the servers do at this hour in the last week, without the present trouble."""
        if now_ms() - watched.usual_at < (HOUR_MS if watched.usual else AGAIN_S * 1000):
            return watched.usual
        until = max(watched.unusual_since or 0, now_ms() - HOUR_MS)
        try:
            week = await self._history.series(cluster, None, STORED, until - 7 * DAY_MS, until, 7 * 24 + 1)
        except StoreUnavailable:
            return watched.usual
        watched.usual, watched.usual_at = at_this_hour(week, until), now_ms()
        return watched.usual

    async def _clients(self, cluster: str, servers: Collection[str]) -> dict[str, dict[str, float]]:
        """Return the requests per second of each client address, by server."""
        container = self._clusters.get(cluster)
        if container is None or container.members is None:
            return {}
        targets = [target for target in container.members.targets if target.name in servers]
        before = received(await ask_all(targets))
        await asyncio.sleep(CLIENTS_S)
        after = received(await ask_all(targets))
        clients: dict[str, dict[str, float]] = {server: defaultdict(float) for server in servers}
        if 0 < before[0] < after[0]:
            for (server, client), rate in request_rates(before, after).items():
                clients[server][client.rpartition(":")[0].strip("[]")] += rate
        return clients


def at_this_hour(week: Series, until: int) -> dict[str, Activity]:
    """Return what servers usually do around this time of the day (UTC ms): the median of each day's busiest hour.

    So a job that runs every night is usual, even if it's over within the hour or begins a little earlier.
    """
    days, rates = defaultdict[int, list[int]](list), defaultdict[str, dict[str, float]](dict)
    for index, at in enumerate(week.times):
        day, before_ms = divmod(until - at + HOUR_MS, DAY_MS)
        if before_ms <= 3 * HOUR_MS:
            days[day].append(index)
    for (server, name), points in week.series.items():
        place = 1 if name.startswith(("sum_", "cnt_")) else 2  # a short job hardly changes the average of an hour
        known = ([point[place] for index in hours if (point := points[index]) is not None] for hours in days.values())
        if busiest := [max(values) for values in known if values]:
            rates[server][name] = median(busiest)
    return {server: Activity(known) for server, known in rates.items()}
