"""Fill a store with the rows of many days of use. The rates of outages and the noise in the metrics are made up.

Each cluster is lost once a week, reconnects every other day, and has a client that loses its session three times a day.
zkdash restarts every 30 days. One cluster was lost every 3 minutes for three weeks, until two days ago. One of the two
receivers has been down for three days. A store of fewer days is the end of one with more.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import random
import sqlite3
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass
from typing import Any

import sqlalchemy as sa
from sqlalchemy.dialects import sqlite

from zkdash.alerts.candidates import NEVER
from zkdash.alerts.deliveries import DeliveryKind
from zkdash.alerts.incidents import ClusterLookup, Incident
from zkdash.alerts.message import MessageContext, build_message
from zkdash.common.clock import now_ms
from zkdash.common.spans import DAY_MS, HOUR_MS, MINUTE_MS
from zkdash.common.team_paths import to_stored_paths
from zkdash.history import blocks, rollups
from zkdash.history.measures import COMBINED_MEASURES, ROLLED_UP
from zkdash.store import schema, to_asyncpg_arguments
from zkdash.store.rows import from_row
from zkdash.store.server_history import WHOLE_CLUSTER

FLAPPING_CLUSTER = "c001"
WORKING_ROUTE, FAILING_ROUTE = "ops", "chat"
CLUSTER_WITH_FLAPPING_SERVER = "c004"
FLAP_EVERY_MINUTES = 3
FLAP_OF_SERVER = ((0, "follower", "down"), (58_000, "down", "not serving"), (60_000, "not serving", "follower"))
MINUTES_PER_DAY = 1440
SESSION_TIMEOUT_MS, OUTAGE_MS, DISCONNECT_MS = 10_000, 36_000, 1_000
DELIVERIES_KEPT_MS = 91 * DAY_MS
RETRY_EVERY_MS = 5 * MINUTE_MS

Row = dict[str, Any]


def name_cluster(number: int) -> str:
    return f"c{number:03}"


@dataclass(frozen=True)
class Age:
    """`address_of` returns the server of a cluster by its number."""

    clusters: int
    days: int
    flapping_days: int = 21
    flapping_server_days: int = 0
    """For so long, until now, a follower of one cluster has been down for one minute of every three."""
    failing_receiver_days: int = 3
    znode_alerts: int = 0
    """A znode rule of the first cluster has fired so often, every second until now, for `znodes` in turn."""
    znodes: int = 1
    has_metrics: bool = True
    metrics_every: int = 10
    """One of so many clusters has metrics of three servers."""
    address_of: Callable[[int], str] = lambda _number: "zk1.example:2181"


def fill_stores(urls: Sequence[str], age: Age) -> None:
    """Add the same rows to stores that have their tables, and nothing else."""
    rows_by_table = _Past(age).build_rows()
    with ThreadPoolExecutor(len(urls)) as threads:  # the current thread may already run an event loop
        list(threads.map(lambda url: _insert(url, rows_by_table), urls))


class _Past:
    """Each episode has a minute of its cluster to itself."""

    def __init__(self, age: Age) -> None:
        self.age = age
        self.end = now_ms() - MINUTE_MS
        self.rows: dict[sa.Table, list[Row]] = defaultdict(list)
        self.last_transition: dict[str, Row] = {}
        self.watch: dict[str, Row] = {}
        self.run: Row = {}
        self.flapping_incident: Row | None = None

    def build_rows(self) -> dict[sa.Table, list[Row]]:
        for (minutes_ago, number), episode in sorted(self._plan().items(), reverse=True):
            episode(name_cluster(number), self.age.address_of(number), self.end - minutes_ago * MINUTE_MS)
        self._add_znode_alerts()

        progress = {"last_event_id": len(self.rows[schema.events]), "revision": 1}
        progress["last_alert_id"] = len(self.rows[schema.incidents])
        self._add(schema.outage_progress, started_at=self.end - self.age.days * DAY_MS, **progress)
        self._add_flapping_server()
        if self.age.has_metrics:
            self._add_metrics()
        return self.rows

    def _plan(self) -> dict[tuple[int, int], Callable[[str, str, int], None]]:
        """Return the episodes by minutes before the end, and by the cluster's number."""
        plan = {}
        total_minutes = self.age.days * MINUTES_PER_DAY
        for day, number in itertools.product(range(self.age.days), range(self.age.clusters)):
            minute = day * MINUTES_PER_DAY + 90 + number * 37 % 400
            for third in range(3):
                plan[minute + 440 * third, number] = self._lose_client
            if (day + number) % 2 == 1:
                plan[minute + 200, number] = self._disconnect
            if (day + number) % 7 == 1:
                plan[minute + 600, number] = self._lose_and_alert
            if (day + number) % 30 == 1:
                plan[minute + 700, number] = self._silence

        flapping_until = 2 * MINUTES_PER_DAY + 1
        flapping_since = min(flapping_until + self.age.flapping_days * MINUTES_PER_DAY, total_minutes)
        for minute in range(flapping_until, flapping_since, FLAP_EVERY_MINUTES):
            plan[minute, 1] = self._flap

        for stop, number in itertools.product(range(0, total_minutes, 30 * MINUTES_PER_DAY), range(self.age.clusters)):
            plan[stop, number] = self._stop
            plan[min(stop + 30 * MINUTES_PER_DAY, total_minutes) - 1, number] = self._start
        return plan

    def _add(self, table: sa.Table, /, **row: Any) -> Row:
        if "id" in table.c:
            row.setdefault("id", len(self.rows[table]) + 1)
        self.rows[table].append(row)
        return row

    def _add_event(self, **columns: Any) -> Row:
        return self._add(schema.events, run_id=self.run["id"], seq=len(self.rows[schema.events]) + 1, **columns)

    def _change_state(self, cluster: str, server: str, at: int, state: str, cause: str, **columns: Any) -> Row:
        if cause != "starting":
            previous = self.last_transition[cluster]
            columns |= {"from_state": previous["to_state"], "lasted_ms": at - previous["at"]}
            columns |= {"server": server, "session_id": 0x100001B237B0005}
        event = self._add_event(cluster=cluster, at=at, kind="state", cause=cause, to_state=state, **columns)
        self.last_transition[cluster] = event
        return event

    def _change_server(self, cluster: str, server: str, at: int, was: str | None, now: str) -> None:
        self._add(schema.server_changes, cluster=cluster, server=server, at=at, was=was, now=now, version="3.8.0")

    # Episodes

    def _start(self, cluster: str, server: str, at: int) -> None:
        if self.run.get("started_at") != at:
            self.run = self._add(schema.runs, started_at=at)
        start = self._change_state(cluster, server, at, "LOST", "starting", subject=server)
        connection = self._change_state(cluster, server, at + 500, "CONNECTED", "connected")
        self._change_server(cluster, server, at + 500, None, "standalone")
        self.watch[cluster] = self._add(
            schema.watch_periods,
            event_id=start["id"],
            cluster=cluster,
            run_id=self.run["id"],
            started_at=connection["at"],
        )

    def _stop(self, cluster: str, server: str, at: int) -> None:
        self._change_state(cluster, server, at, "LOST", "stopped", reason="zkdash stopped watching")
        self.watch[cluster]["ended_at"] = at
        self.run |= {"alive_at": at, "stopped_at": at}

    def _disconnect(self, cluster: str, server: str, at: int) -> None:
        suspension = self._suspend(cluster, server, at)
        self._change_state(cluster, server, at + DISCONNECT_MS, "CONNECTED", "connected")
        self._add_outage(suspension, rule="suspended", impact="none", ended_at=at + DISCONNECT_MS)

    def _suspend(self, cluster: str, server: str, at: int) -> Row:
        reason = "closed by server"
        return self._change_state(cluster, server, at, "SUSPENDED", "connection-lost", reason=reason)

    def _lose(self, cluster: str, server: str, at: int) -> tuple[Row, Row]:
        """Return the transitions to LOST, and back to CONNECTED."""
        suspension = self._suspend(cluster, server, at)
        reason = f"{server}: connection refused"
        loss = self._change_state(cluster, server, at + SESSION_TIMEOUT_MS, "LOST", "session-timeout", reason=reason)
        recovery = self._change_state(cluster, server, at + OUTAGE_MS, "CONNECTED", "connected")
        self._change_server(cluster, server, at + 1_500, "standalone", "down")
        self._change_server(cluster, server, at + OUTAGE_MS, "down", "standalone")
        self._add_outage(suspension, rule="lost", impact="unavailable", ended_at=recovery["at"])
        return loss, recovery

    def _add_outage(self, suspension: Row, **columns: Any) -> None:
        self._add(
            schema.outages,
            cluster=suspension["cluster"],
            event_id=suspension["id"],
            session_event_id=suspension["id"],
            started_at=suspension["at"],
            fault="ensemble",
            cause="Its only server was down.",
            reasons=json.dumps([f"{suspension['server']} refused connections.", "Other clusters were connected."]),
            conditions="[]",
            revision=1,
            linked_revision=1,
            **columns,
        )

    def _lose_and_alert(self, cluster: str, server: str, at: int) -> Row:
        loss, recovery = self._lose(cluster, server, at)
        incident = self._add(
            schema.incidents,
            cluster=cluster,
            rule="lost",
            severity="critical",
            cause=loss["cause"],
            reason=loss["reason"],
            opened_at=at,
            opened_event_id=loss["id"],
            last_seen_at=recovery["at"],
            resolved_at=recovery["at"],
            resolved_event_id=recovery["id"],
            resolved_why="it is connected",
        )
        self._link_to_last_outage(incident)
        for route in (WORKING_ROUTE, FAILING_ROUTE):
            told = {"told_at": loss["at"], "last_told_at": loss["at"], "resolved_told_at": recovery["at"]}
            notification = {"route": route, "incident_id": incident["id"], "since": at, "severity": "critical"}
            self._add(schema.notifications, state="done", next_at=NEVER, **notification, **told)
            if at > self.end - DELIVERIES_KEPT_MS:
                self._deliver(route, DeliveryKind.FIRING, incident, loss)
                self._deliver(route, DeliveryKind.RESOLVED, incident, recovery)
        return incident

    def _flap(self, cluster: str, server: str, at: int) -> None:
        """All flaps are one incident."""
        if self.flapping_incident is None:
            self.flapping_incident = self._lose_and_alert(cluster, server, at)
            return
        _, recovery = self._lose(cluster, server, at)
        self.flapping_incident |= {"last_seen_at": recovery["at"], "resolved_at": recovery["at"]}
        self._link_to_last_outage(self.flapping_incident)

    def _link_to_last_outage(self, incident: Row) -> None:
        outage_id = len(self.rows[schema.outages])
        self._add(schema.outage_alerts, outage_id=outage_id, incident_id=incident["id"], cluster=incident["cluster"])

    def _deliver(self, route: str, kind: DeliveryKind, incident: Row, event: Row) -> None:
        at = event["at"]
        reported = from_row(Incident, _fill_in(schema.incidents) | incident)
        context = MessageContext(events={}, histories={}, cluster_lookup=ClusterLookup(), public_url="")
        payload = build_message(kind, [reported], route, at, context)

        outcome = {"state": "sent", "tries": 1, "sent_at": at + 30, "last_status": 200, "last_error": ""}
        if route == FAILING_ROUTE and at > self.end - self.age.failing_receiver_days * DAY_MS:
            # It's retried for a day. The resolved notice waits behind it, and is then tried once.
            is_given_up = at < self.end - DAY_MS
            tries = min(self.end - at, DAY_MS) // RETRY_EVERY_MS if kind is DeliveryKind.FIRING else int(is_given_up)
            outcome = {"state": "failed" if is_given_up else "owed", "tries": tries}
            outcome |= {"last_status": 502, "last_error": "answered 502 Bad Gateway"}

        number = len(self.rows[schema.deliveries]) + 1
        delivery_id = f"msg_{random.Random(number).getrandbits(128):032x}"
        about = {"incident_id": incident["id"], "event_id": event["id"]}
        message = {"kind": kind.value, "route": route, "cluster": incident["cluster"], "payload": payload}
        times = {"created_at": at, "next_try_at": at}
        self._add(schema.deliveries, id=delivery_id, number=number, **about, **message, **times, **outcome)
        self._add(schema.delivery_incidents, delivery_id=delivery_id, about=f"{incident['cluster']} lost ", **about)
        for earlier_tries in range(outcome["tries"]):
            self._add(
                schema.attempts,
                delivery_id=delivery_id,
                n=earlier_tries + 1,
                at=at + earlier_tries * RETRY_EVERY_MS,
                took_ms=30,
                status=outcome["last_status"],
                error=outcome["last_error"],
                request=f"POST http://hook.example/(hidden)\n\n{payload}"[:2000],  # as versions up to 1.2 stored it
                response=str(outcome["last_status"]),
            )

    def _lose_client(self, cluster: str, server: str, at: int) -> None:
        sentence = "A client on 10.0.0.7 lost its session: it ended without closing it, or didn't reconnect within 6 s"
        session = {"session_id": f"0x{at:x}", "client": "10.0.0.7", "server": server, "timeout_ms": 6000}
        session |= {"opened": None, "silent": at - 6000, "ended": at, "back": None, "ephemerals": 1, "paths": ["/lock"]}
        self._add_event(
            cluster=cluster, at=at, kind="application", cause="application", subject="sessions", reason=sentence
        )
        self._add(
            schema.losses,
            cluster=cluster,
            first=at,
            last=at,
            number=1,
            kind="client",
            announced="client",
            finding="ended client",
            subject=session["client"],
            sentence=sentence,
            evidence=json.dumps([f"1 other session on {server} wasn't affected."]),
            sessions=json.dumps([session], separators=(",", ":")),
        )
        self._add(schema.audit, at=at, who="ann", via="password", action="sign-in", address="10.0.0.9", details="{}")

    def _silence(self, cluster: str, _server: str, at: int) -> None:
        matchers = {"clusters": [cluster], "rules": [], "severities": [], "labels": [], "subjects": []}
        times = {"created_at": at, "starts_at": at, "ends_at": at + MINUTE_MS}
        self._add(schema.silences, matchers=json.dumps(matchers), reason="kernels", author="Ann", source="api", **times)

    def _add_znode_alerts(self) -> None:
        for number in range(self.age.znode_alerts):
            at = self.end - (self.age.znode_alerts - number) * 1000
            path = f"/jobs/{number % self.age.znodes}"
            about = {"cluster": name_cluster(0), "rule": "znode", "subject": f"jobs {path}", "severity": "warning"}
            about["paths"] = to_stored_paths([path])
            firing = self._add_event(kind="rule", cause="firing", at=at, **about)
            resolution = self._add_event(kind="rule", cause="resolved", at=at + 500, **about)
            times = {"opened_at": at, "last_seen_at": resolution["at"], "resolved_at": resolution["at"]}
            event_ids = {"opened_event_id": firing["id"], "resolved_event_id": resolution["id"]}
            self._add(schema.incidents, cause="firing", **about, **times, **event_ids)

    def _add_flapping_server(self) -> None:
        since = self.end - min(self.age.flapping_server_days, self.age.days) * DAY_MS
        for at in range(since, self.end - 2 * MINUTE_MS, FLAP_EVERY_MINUTES * MINUTE_MS):
            for delay_ms, was, now in FLAP_OF_SERVER:
                self._change_server(CLUSTER_WITH_FLAPPING_SERVER, "zk2.example:2181", at + delay_ms, was, now)

    def _add_metrics(self) -> None:
        server_ids, cluster_ids = [], []
        for number in range(1 % self.age.metrics_every, self.age.clusters, self.age.metrics_every):
            for server in (self.age.address_of(number), "zk2.example:2181", "zk3.example:2181"):
                server_ids.append(self._add(schema.probed_servers, cluster=name_cluster(number), server=server)["id"])
            cluster_ids.append(
                self._add(schema.probed_servers, cluster=name_cluster(number), server=WHOLE_CLUSTER)["id"]
            )

        combined_names = [ROLLED_UP, *(measure.combined_name for measure in COMBINED_MEASURES)]
        for resolution, days in ((rollups.QUARTERS, self.age.days), (rollups.MINUTES, min(self.age.days, 2))):
            first_at = (self.end - days * DAY_MS) // resolution.span_ms * resolution.span_ms
            for ids, names in ((server_ids, rollups.CHARTED_METRICS), (cluster_ids, combined_names)):
                data = _make_noisy_block(names, resolution.buckets_per_block)
                block = {"step_s": resolution.step_s, "bytes": len(data), "data": data}
                for at, server_id in itertools.product(range(first_at, self.end, resolution.span_ms), ids):
                    self._add(schema.sample_blocks, server_id=server_id, at=at, **block)

        for at, server_id in itertools.product(range(self.end - 2 * HOUR_MS, self.end, 15_000), server_ids):
            metrics = dict.fromkeys(schema.INTEGER_METRICS, at // 1000 % 1_000_000) | {"avg_latency": 1.5, "zxid": 1}
            self._add(schema.samples, server_id=server_id, at=at, ok=True, role="standalone", way="words", **metrics)


def _make_noisy_block(metrics: Sequence[str], bucket_count: int) -> bytes:
    chance = random.Random(1)
    buckets_by_metric = {}
    for metric in metrics:
        noise = 20 if metric in rollups.COUNTERS or "latency" in metric else 0
        values = [100 + chance.uniform(-noise, noise) for _ in range(bucket_count)]
        buckets_by_metric[metric] = [(value - noise, value, value + noise) for value in values]
    return blocks.pack(buckets_by_metric)


# Inserting


def _fill_in(table: sa.Table) -> Row:
    """Return a row with NULL where that's allowed, and with "", 0 or False elsewhere."""
    return {column.name: None if column.nullable else column.type.python_type() for column in table.columns}


def _to_tuples(table: sa.Table, rows: list[Row]) -> Iterator[tuple[Any, ...]]:
    empty_row = _fill_in(table)
    return (tuple((empty_row | row).values()) for row in rows)


def _insert(url: str, rows_by_table: dict[sa.Table, list[Row]]) -> None:
    if url.startswith("sqlite"):
        _insert_into_sqlite(url.removeprefix("sqlite:///"), rows_by_table)
    else:
        asyncio.run(_copy_into_postgresql(url, rows_by_table))


def _insert_into_sqlite(file: str, rows_by_table: dict[sa.Table, list[Row]]) -> None:
    with closing(sqlite3.connect(file)) as database:
        database.executescript("PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; PRAGMA cache_size = -400000")
        for table, rows in rows_by_table.items():
            statement = str(table.insert().compile(dialect=sqlite.dialect()))
            database.executemany(statement, _to_tuples(table, rows))
        database.commit()


async def _copy_into_postgresql(url: str, rows_by_table: dict[sa.Table, list[Row]]) -> None:
    import asyncpg

    connection = await asyncpg.connect(**to_asyncpg_arguments(url))
    await connection.execute("SET session_replication_role = replica")  # skips the checks of foreign keys
    for table, rows in rows_by_table.items():
        await connection.copy_records_to_table(table.name, records=_to_tuples(table, rows), columns=table.c.keys())
        if table.autoincrement_column is not None:
            await connection.execute("SELECT setval(pg_get_serial_sequence($1, 'id'), $2)", table.name, len(rows) or 1)
    await connection.execute("VACUUM ANALYZE")  # as autovacuum would have
    await connection.close()
