"""ClickHouse: replicas of tables that are down, lost or behind, and ON CLUSTER statements that don't finish.

Sources: StorageReplicatedMergeTree, ReplicatedMergeTreeQueue and DDLWorker of ClickHouse.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass

from zkdash.apps.application import Names, application_type
from zkdash.apps.model import Membership, Model, NamedPart, Problem, Reading, Rule, Znodes, parse_integer
from zkdash.common.words import count, listed
from zkdash.zookeeper import paths
from zkdash.zookeeper.states import Severity

BEHIND = 100
"""A replica with at least this many outstanding tasks is behind."""
SLOW_MS = 600_000
"""A statement is stuck if some hosts haven't run it after this time."""
UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
HOST = re.compile(r"'([^']+)'")
STATEMENT_CHARS = 300


@dataclass(frozen=True, slots=True)
class TableReplica:
    """A replica of a table. `behind` log entries have yet to be fetched, and `queue` fetched ones to be processed."""

    name: str
    host: str
    active: bool
    lost: bool
    behind: int | None
    queue: int

    @property
    def server(self) -> str:
        """The server's address, or the replica's name if it's unknown."""
        return self.host or self.name


@dataclass(frozen=True, slots=True)
class ReplicatedTable:
    """A replicated table on one shard.

    It counts as `dropped` if a replica was removed while all others were down, and they still are. That is what DROP
    TABLE leaves, but no proof of it: SYSTEM DROP REPLICA during an outage leaves the same.
    """

    path: str
    replicas: tuple[TableReplica, ...]
    dropped: bool = False


@dataclass(frozen=True, slots=True)
class DdlStatement:
    """An ON CLUSTER statement. `waiting` are the hosts that haven't run it, `failed` those on which it failed."""

    path: str
    text: str
    at: int
    waiting: tuple[str, ...]
    failed: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class ClickHouse(Model):
    """All replicated tables of a cluster, and its latest ON CLUSTER statements."""

    tables: tuple[ReplicatedTable, ...]
    statements: tuple[DdlStatement, ...]
    at: int = 0

    def within(self, sees: Callable[[str], bool]) -> ClickHouse | None:
        tables = [table for table in self.tables if sees(table.path)]
        statements = [statement for statement in self.statements if sees(statement.path)]
        return _build_model(tables, statements, self.at) if tables or statements else None

    def named_parts(self, root: str) -> Iterable[NamedPart]:
        return (NamedPart("table", table.path, table.path) for table in self.tables)

    def membership(self) -> Membership:
        return Membership(frozenset(f"server {server}" for server, alive in _servers(self.tables).items() if alive))


def _servers(tables: Iterable[ReplicatedTable]) -> dict[str, bool]:
    """Return whether each server is alive, that is, whether any of its replicas is active."""
    alive: dict[str, bool] = {}
    for table in tables:
        for replica in table.replicas:
            alive[replica.server] = alive.get(replica.server, False) or replica.active
    return alive


def _is_queue(names: Names, path: str) -> bool:
    return paths.last_name(path) == "ddl" and any(name.startswith("query-") for name in names.of(path))


def _is_tree(names: Names, path: str) -> bool:
    uuids = any(UUID.fullmatch(name) for name in names.of(paths.join(path, "tables")))
    return paths.last_name(path) == "clickhouse" or uuids or "ddl" in names.of(paths.join(path, "task_queue"))


def _read_model(reading: Reading) -> ClickHouse:
    ddl_queues = [znodes for znodes in reading.places if paths.last_name(znodes.root) == "ddl"]
    before = {table.path: table for table in reading.before.tables} if isinstance(reading.before, ClickHouse) else {}
    table_roots = [znodes for znodes in reading.places if znodes not in ddl_queues and znodes.has("replicas")]
    tables = [_read_table(znodes, before.get(znodes.root)) for znodes in table_roots]
    statements = [_read_statement(znodes, name) for znodes in ddl_queues for name in reversed(znodes.names())]
    return _build_model(tables, statements, reading.at - reading.at % SLOW_MS)


def _read_table(znodes: Znodes, before: ReplicatedTable | None) -> ReplicatedTable:
    log = [number for name in znodes.names("log") if (number := parse_integer(name.rpartition("-")[2])) is not None]
    replicas = tuple(_read_replica(znodes, name, log) for name in znodes.names("replicas"))
    if any(replica.active for replica in replicas):
        return ReplicatedTable(znodes.root, replicas)

    left = {replica.name for replica in replicas}
    dropped = _saw_removal_while_down(before, left) or _stats_show_removal_while_down(znodes, left)
    return ReplicatedTable(znodes.root, replicas, dropped)


def _saw_removal_while_down(before: ReplicatedTable | None, left: set[str]) -> bool:
    """Return whether zkdash has seen a replica disappear while those that are `left` were already down."""
    if before is None:
        return False
    were_down = {replica.name for replica in before.replicas if not replica.active}
    return left <= were_down and (before.dropped or len(left) < len(before.replicas))


def _stats_show_removal_while_down(znodes: Znodes, left: set[str]) -> bool:
    """Return whether the list of replicas has changed since each of those that are `left` lost its `is_active`."""
    parent = znodes.stat("replicas")
    if not znodes.pzxid_counts_deletions or parent is None or parent.cversion == parent.numChildren:
        return False
    stats = [znodes.stat(f"replicas/{name}") for name in left]
    return all(stat is not None and stat.pzxid < parent.pzxid for stat in stats)


def _read_replica(znodes: Znodes, name: str, log: Iterable[int]) -> TableReplica:
    path = f"replicas/{name}"
    host = dict(line.partition(": ")[::2] for line in znodes.text(f"{path}/host").splitlines())
    pointer = znodes.number(f"{path}/log_pointer")

    return TableReplica(
        name=name,
        host=f"{host.get('host', '')}:{host.get('tcp_port', '')}".strip(":"),
        active=znodes.has(f"{path}/is_active"),
        lost=znodes.text(f"{path}/is_lost").strip() == "1",
        behind=None if pointer is None else sum(number >= pointer for number in log),
        queue=len(znodes.names(f"{path}/queue")),
    )


def _read_statement(znodes: Znodes, name: str) -> DdlStatement:
    fields = dict(line.partition(": ")[::2] for line in znodes.text(name).splitlines())
    stat = znodes.stat(name)
    hosts = HOST.findall(fields.get("hosts", ""))
    done = {host: znodes.text(f"{name}/finished/{host}").strip() for host in znodes.names(f"{name}/finished")}

    return DdlStatement(
        path=znodes.path(name),
        text=fields.get("query", "").replace("\\'", "'")[:STATEMENT_CHARS],
        at=0 if stat is None else stat.ctime,
        waiting=tuple(_unescape_host(host) for host in hosts if host not in done),
        failed=tuple(_unescape_host(host) for host, code in done.items() if code.partition("\n")[0] != "0"),
    )


def _unescape_host(name: str) -> str:
    return name.replace("%2E", ".").replace("%2D", "-")


def _build_model(tables: Sequence[ReplicatedTable], statements: Sequence[DdlStatement], at: int) -> ClickHouse:
    in_use = [table for table in tables if not table.dropped]
    dead = frozenset(server for server, alive in _servers(in_use).items() if not alive)
    stuck = list(_find_stuck_statements(statements, dead, at))

    problems = list(_report_dead_servers(in_use, dead))
    for table in tables:
        problems += _find_problems(table, dead)

    return ClickHouse(
        summary=_summarize(in_use, stuck_statements=len(stuck)),
        problems=(*problems, *stuck),
        tables=tuple(tables),
        statements=tuple(statements),
        at=at,
    )


def _summarize(tables: Sequence[ReplicatedTable], stuck_statements: int) -> str:
    replicas = [replica for table in tables for replica in table.replicas]
    down = sum(not replica.active for replica in replicas)

    parts = [count(len(tables), "replicated table")]
    parts.append(f"{count(down, 'replica')} down" if down else f"{len(replicas)} replicas")
    if stuck_statements:
        parts.append(f"{count(stuck_statements, 'statement')} stuck")
    return ", ".join(parts)


def _find_stuck_statements(statements: Iterable[DdlStatement], dead: Iterable[str], at: int) -> Iterator[Problem]:
    """Report the statements that have waited for long, or wait for a server that is down."""
    down_hosts = {_strip_domain(server) for server in dead}
    for statement in statements:
        is_slow = bool(statement.waiting) and at - statement.at > SLOW_MS
        if is_slow or any(_strip_domain(host) in down_hosts for host in statement.waiting):
            hosts = [f"{host} (down)" if _strip_domain(host) in down_hosts else host for host in statement.waiting]
            text = f"An ON CLUSTER statement hasn't run on {listed(hosts, 5)}: {statement.text[:80]}"
            yield Problem(Rule.BEHIND, text, paths.last_name(statement.path), path=statement.path)


def _strip_domain(address: str) -> str:
    """Return an address without the domain, which a cluster's configuration may omit."""
    host, _, port = address.rpartition(":")
    return address if host.replace(".", "").isdigit() else f"{host.partition('.')[0]}:{port}"


def _report_dead_servers(tables: Iterable[ReplicatedTable], dead: Iterable[str]) -> Iterator[Problem]:
    """Report each server that is down once, however many tables it has."""
    for server in sorted(dead):
        replicas = [(table, replica) for table in tables for replica in table.replicas if replica.server == server]
        tasks = sum((replica.behind or 0) + replica.queue for _, replica in replicas)
        late = f", {count(tasks, 'task')} behind" if tasks else ""
        text = f"{server} is down: it has replicas of {count(len(replicas), 'table')}{late}."
        first_table, first_replica = replicas[0]
        yield Problem(Rule.MEMBER_MISSING, text, server, path=f"{first_table.path}/replicas/{first_replica.name}")


def _find_problems(table: ReplicatedTable, dead: Collection[str]) -> Iterator[Problem]:
    if table.dropped and table.replicas:
        names = listed([replica.name for replica in table.replicas], 5)
        text = (
            f"{table.path} may have been dropped: a replica was removed while the others ({names}) were down. "
            "If the table is still in use, it's unavailable until one of them returns."
        )
        yield Problem(Rule.BEHIND, text, table.path, path=table.path)
        return
    if table.replicas and not any(replica.active for replica in table.replicas):
        text = f"{table.path} is unavailable, because all of its replicas are down."
        yield Problem(Rule.UNAVAILABLE, text, table.path, Severity.CRITICAL, table.path)
    for replica in table.replicas:
        path = f"{table.path}/replicas/{replica.name}"
        subject = f"{table.path} {replica.name}"
        tasks = (replica.behind or 0) + replica.queue
        late = f", {count(tasks, 'task')} behind" if tasks else ""
        if replica.lost:
            text = f"{replica.name} of {table.path} is lost: it has to be cloned."
            yield Problem(Rule.MEMBER_MISSING, text, subject, path=path)
        elif not replica.active and replica.server not in dead:
            text = f"{replica.name} of {table.path} is down{late}, though its server {replica.server} is up."
            yield Problem(Rule.MEMBER_MISSING, text, subject, path=path)
        elif replica.active and tasks >= BEHIND:
            text = f"{replica.name} of {table.path} is {count(tasks, 'task')} behind."
            yield Problem(Rule.BEHIND, text, subject, path=path)


APPLICATION = application_type(__file__, _read_model, fits=_is_queue, tree=_is_tree)
