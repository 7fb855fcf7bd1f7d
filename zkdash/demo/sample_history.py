"""A made-up past, so that the timelines and charts of the demo and of the pictures have something to show."""

from __future__ import annotations

import math
import random
from collections.abc import Collection, Iterator, Mapping
from itertools import groupby
from operator import itemgetter
from typing import Any

from zkdash.alerts.silences import Matchers, SilenceDraft, create_silence
from zkdash.common.clock import now_ms
from zkdash.common.spans import HOUR_MS, MINUTE_MS
from zkdash.config.clusters import ClusterConfig
from zkdash.demo.measuring import Measurement
from zkdash.demo.sample_outages import SampleOutage, invent_outages, invent_server_changes, invent_transitions
from zkdash.demo.sample_problem import invent_loss, invent_problem
from zkdash.store import Store, events, server_history
from zkdash.store.queries import insert_one, update_row
from zkdash.store.schema import FLOAT_METRICS, INTEGER_METRICS, Connection, losses, runs
from zkdash.timeline.events import to_event_row

_MAINTENANCE_MARGIN_MS = 10 * MINUTE_MS
_SAMPLED_PERIOD_MS = 6 * HOUR_MS
_SYNC_LATENCY_MS = 3.0
_COUNTER_PREFIXES = ("sum_", "cnt_", "packets_", "response_")


async def record_history(
    url: str,
    outages: Mapping[str, int],
    servers: Mapping[str, Mapping[str, Measurement]],
    length_ms: int,
    age_ms: int = 0,
    *,
    planned: Collection[str] = (),
    with_kafka: ClusterConfig | None = None,
) -> None:
    """Store the history of a zkdash that watched for `length_ms` and ended `age_ms` ago.

    `outages` has their number for each cluster, and `servers` the present numbers of its servers by address. Only
    outages of clusters with `servers` have a cause. Those of the `planned` clusters happen during maintenance. The
    last outage of the cluster `with_kafka` causes a problem of its Kafka.
    """
    end = now_ms() - age_ms
    begin = end - length_ms
    outages_by_cluster = {cluster: invent_outages(cluster, count, begin, end) for cluster, count in outages.items()}

    transitions: list[dict[str, Any]] = []
    states: list[dict[str, Any]] = []
    for cluster, invented in outages_by_cluster.items():
        transitions += invent_transitions(cluster, invented, begin)
        roles = {address: measurement.role for address, measurement in servers.get(cluster, {}).items()}
        states += invent_server_changes(cluster, invented, roles, begin)
    if with_kafka is not None:
        problem = invent_problem(with_kafka.name, outages_by_cluster[with_kafka.name][-1])
        transitions += [to_event_row(observation, run_id=0, seq=0) for observation in problem]
    transitions.sort(key=lambda row: int(row["at"]))
    states.sort(key=lambda row: int(row["at"]))

    store = Store(url)
    await store.open()
    try:
        async with store.begin() as connection:
            run_row = {"started_at": begin, "alive_at": end}
            run_id = await insert_one(connection, runs, run_row)
            numbered = [row | {"run_id": run_id, "seq": seq} for seq, row in enumerate(transitions, 1)]
            for _, rows in groupby(numbered, key=itemgetter("kind")):  # each kind has other columns
                await events.add(connection, list(rows), run_row | {"id": run_id})
            await update_row(connection, runs, run_id, stopped_at=end)
            if with_kafka is not None:
                loss = invent_loss(with_kafka.name, with_kafka.path, outages_by_cluster[with_kafka.name][-1])
                await insert_one(connection, losses, loss)
            if states:
                await server_history.add_state_changes(connection, states)
            for cluster in planned:
                for outage in outages_by_cluster[cluster]:
                    await _add_maintenance(connection, cluster, outage)
            if not age_ms:  # the samples end in the present numbers
                for cluster, by_address in servers.items():
                    await _add_samples(connection, cluster, by_address, max(begin, end - _SAMPLED_PERIOD_MS), end)
    finally:
        await store.close()


async def _add_maintenance(connection: Connection, cluster: str, outage: SampleOutage) -> None:
    draft = SilenceDraft(
        Matchers(clusters=(cluster,)),
        reason="Sample history: security updates",
        author="Demo",
        ends_at=outage.end + _MAINTENANCE_MARGIN_MS,
        is_maintenance=True,
        public_message="We're installing security updates.",
    )
    await create_silence(connection, draft, now=outage.start - _MAINTENANCE_MARGIN_MS)


async def _add_samples(
    connection: Connection, cluster: str, servers: Mapping[str, Measurement], begin: int, end: int
) -> None:
    ids = await server_history.find_or_create_server_ids(connection, [(cluster, address) for address in servers])
    for address, measurement in servers.items():
        rows = [row | {"server_id": ids[cluster, address]} for row in _invent_samples(address, measurement, begin, end)]
        await server_history.add_samples(connection, rows)


def _invent_samples(address: str, measurement: Measurement, begin: int, end: int) -> Iterator[dict[str, Any]]:
    """Yield a server's samples, newest first. Its load rises and falls around what was measured.

    Counters count backwards from their real values, also below 0, because charts only show their growth.
    """
    generator = random.Random(address)
    wave_ms = generator.uniform(3, 9) * MINUTE_MS
    metrics = {name: measurement.metrics.get(name) for name in (*INTEGER_METRICS, *FLOAT_METRICS)}
    counters = {
        name: value for name, value in metrics.items() if value is not None and name.startswith(_COUNTER_PREFIXES)
    }
    common_columns = {"ok": True, "role": measurement.role, "way": "", "took_ms": 2}

    at = end
    while at >= begin:
        rounded_counters = {name: round(value) for name, value in counters.items()}
        yield common_columns | metrics | rounded_counters | {"at": at}

        age_ms = end - at
        step_ms = 15_000 if age_ms < HOUR_MS else MINUTE_MS
        load = 1 + 0.3 * math.sin(age_ms / wave_ms) + 0.2 * math.sin(age_ms / HOUR_MS) + generator.uniform(-0.1, 0.1)
        for name in counters:
            slowdown = load if name.startswith("sum_") else 1  # busy servers also take longer for each request
            counters[name] -= measurement.growth[name] * load * slowdown * step_ms / 1000
        metrics["avg_latency"] = measurement.metrics.get("avg_latency", 0) * (0.6 + 0.4 * load)
        if measurement.role != "follower":  # zkdash measures this through one server only
            metrics["sync_latency"] = _SYNC_LATENCY_MS * load
        at -= step_ms
