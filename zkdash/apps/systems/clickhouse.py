"""ClickHouse: replicas of tables that are down, lost or behind, and ON CLUSTER statements that don't finish.

Sources: StorageReplicatedMergeTree, ReplicatedMergeTreeQueue and DDLWorker of ClickHouse.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass

from zkdash.apps.application import ChildNames, application_type
from zkdash.apps.model import (
    MAX_LISTED_NAMES,
    MemberGroup,
    Membership,
    Model,
    NamedPart,
    Problem,
    Reading,
    Rule,
    Znodes,
    parse_integer,
)
from zkdash.common.events import Severity
from zkdash.common.words import abridge, count, listed
from zkdash.zookeeper import paths

MIN_TASKS_BEHIND = 100
"""A replica with at least this many outstanding tasks is behind."""
STUCK_AFTER_MS = 600_000
"""A statement is stuck if some hosts haven't run it after this time."""
UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
QUOTED_HOST = re.compile(r"'([^']+)'")
MAX_QUOTED_CHARS = 80
MAX_STATEMENT_CHARS = 300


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
        is_alive_by_server = _find_liveness_by_server(self.tables)
        return Membership(frozenset(f"server {server}" for server, is_alive in is_alive_by_server.items() if is_alive))

    def member_groups(self) -> list[MemberGroup] | None:
        if not self.tables:
            return None  # servers only register as replicas
        return [MemberGroup("server", tuple(self.membership().members), is_counted=False)]  # the tables name them


def _find_liveness_by_server(tables: Iterable[ReplicatedTable]) -> dict[str, bool]:
    """Return whether each server is alive, that is, whether any of its replicas is active."""
    is_alive_by_server: dict[str, bool] = {}
    for table in tables:
        for replica in table.replicas:
            is_alive_by_server[replica.server] = is_alive_by_server.get(replica.server, False) or replica.active
    return is_alive_by_server


def _is_ddl_queue(child_names: ChildNames, path: str) -> bool:
    return paths.last_name(path) == "ddl" and any(name.startswith("query-") for name in child_names.get_children(path))


def _is_clickhouse_root(child_names: ChildNames, path: str) -> bool:
    has_table_uuids = any(UUID.fullmatch(name) for name in child_names.get_children(paths.join(path, "tables")))
    return (
        paths.last_name(path) == "clickhouse"
        or has_table_uuids
        or "ddl" in child_names.get_children(paths.join(path, "task_queue"))
    )


def _find_remnant(table: str) -> str:
    """Return what DROP TABLE leaves: the table's parent, or the parent of the znode that is named after its UUID."""
    with_uuid = (path for path in paths.ancestors(table) if UUID.search(paths.last_name(path)))
    return paths.parent(next(with_uuid, table)) or "/"


def _read_model(reading: Reading) -> ClickHouse:
    ddl_queues = [znodes for znodes in reading.places if paths.last_name(znodes.root) == "ddl"]
    previous_tables = (
        {table.path: table for table in reading.before.tables} if isinstance(reading.before, ClickHouse) else {}
    )
    table_roots = [znodes for znodes in reading.places if znodes not in ddl_queues and znodes.has("replicas")]
    tables = [_read_table(znodes, previous_tables.get(znodes.root)) for znodes in table_roots]
    statements = [_read_statement(znodes, name) for znodes in ddl_queues for name in reversed(znodes.names())]

    rounded_now = reading.at - reading.at % STUCK_AFTER_MS  # so that the model doesn't change with each read
    return _build_model(tables, statements, rounded_now)


def _read_table(znodes: Znodes, previous_table: ReplicatedTable | None) -> ReplicatedTable:
    log_numbers = _read_log_numbers(znodes)
    replicas = tuple(_read_replica(znodes, name, log_numbers) for name in znodes.names("replicas"))
    if any(replica.active for replica in replicas):
        return ReplicatedTable(znodes.root, replicas)

    remaining_names = {replica.name for replica in replicas}
    # DROP TABLE removes one replica, and leaves those that are down.
    if _saw_replica_removed_while_others_were_down(previous_table, remaining_names):
        return ReplicatedTable(znodes.root, replicas, dropped=True)
    return ReplicatedTable(
        znodes.root, replicas, dropped=_was_replica_removed_after_others_went_down(znodes, remaining_names)
    )


def _read_log_numbers(znodes: Znodes) -> list[int]:
    numbers = []
    for name in znodes.names("log"):
        _, _, digits = name.rpartition("-")  # log-0000000042
        if (number := parse_integer(digits)) is not None:
            numbers.append(number)
    return numbers


def _saw_replica_removed_while_others_were_down(
    previous_table: ReplicatedTable | None, remaining_names: set[str]
) -> bool:
    """Return whether zkdash has seen a replica disappear while the remaining ones were already down."""
    if previous_table is None:
        return False
    were_down = {replica.name for replica in previous_table.replicas if not replica.active}
    has_lost_replica = previous_table.dropped or len(remaining_names) < len(previous_table.replicas)
    return has_lost_replica and remaining_names <= were_down


def _was_replica_removed_after_others_went_down(znodes: Znodes, remaining_names: set[str]) -> bool:
    """Return whether the list of replicas has changed since each of the remaining ones lost its `is_active`."""
    replica_list = znodes.stat("replicas")
    if replica_list is None or not znodes.pzxid_counts_deletions:
        return False  # it isn't known when a replica was removed
    was_any_replica_removed = replica_list.cversion != replica_list.numChildren  # cversion counts deletions, too
    if not was_any_replica_removed:
        return False

    last_removal_zxid = replica_list.pzxid
    for name in remaining_names:
        replica = znodes.stat(f"replicas/{name}")
        if replica is None:
            return False
        went_down_zxid = replica.pzxid  # when its child is_active was deleted
        if went_down_zxid >= last_removal_zxid:
            return False
    return True


def _read_replica(znodes: Znodes, name: str, log_numbers: Iterable[int]) -> TableReplica:
    path = f"replicas/{name}"
    host_fields = _parse_fields(znodes.text(f"{path}/host"))
    znodes.require(f"{path}/log_pointer")
    log_pointer = znodes.number(f"{path}/log_pointer")

    return TableReplica(
        name=name,
        host=f"{host_fields.get('host', '')}:{host_fields.get('tcp_port', '')}".strip(":"),
        active=znodes.has(f"{path}/is_active"),
        lost=znodes.text(f"{path}/is_lost").strip() == "1",
        behind=None if log_pointer is None else sum(number >= log_pointer for number in log_numbers),
        queue=len(znodes.names(f"{path}/queue")),
    )


def _read_statement(znodes: Znodes, name: str) -> DdlStatement:
    fields = _parse_fields(znodes.text(name))
    stat = znodes.stat(name)
    hosts = QUOTED_HOST.findall(fields.get("hosts", ""))
    result_by_host = {host: znodes.text(f"{name}/finished/{host}").strip() for host in znodes.names(f"{name}/finished")}

    return DdlStatement(
        path=znodes.path(name),
        text=abridge(fields.get("query", "").replace("\\'", "'"), MAX_STATEMENT_CHARS),
        at=0 if stat is None else stat.ctime,
        waiting=tuple(_unescape_host(host) for host in hosts if host not in result_by_host),
        failed=tuple(_unescape_host(host) for host, result in result_by_host.items() if _is_failure(result)),
    )


def _is_failure(result: str) -> bool:
    error_code = result.partition("\n")[0]
    return error_code != "0"


def _parse_fields(text: str) -> dict[str, str]:
    """Parse lines of the form "name: value"."""
    fields = {}
    for line in text.splitlines():
        name, _, value = line.partition(": ")
        fields[name] = value
    return fields


def _unescape_host(name: str) -> str:
    return name.replace("%2E", ".").replace("%2D", "-")


def _build_model(tables: Sequence[ReplicatedTable], statements: Sequence[DdlStatement], now: int) -> ClickHouse:
    tables_in_use = [table for table in tables if not table.dropped]
    dead_servers = frozenset(server for server, alive in _find_liveness_by_server(tables_in_use).items() if not alive)
    stuck_statements = list(_find_stuck_statements(statements, dead_servers, now))

    problems = list(_report_dead_servers(tables_in_use, dead_servers))
    for table in tables:
        problems += _find_problems(table, dead_servers)

    return ClickHouse(
        summary=_summarize(tables_in_use, stuck_statements=len(stuck_statements)),
        problems=(*problems, *stuck_statements),
        tables=tuple(tables),
        statements=tuple(statements),
        at=now,
    )


def _summarize(tables: Sequence[ReplicatedTable], stuck_statements: int) -> str:
    replicas = [replica for table in tables for replica in table.replicas]
    down_count = sum(not replica.active for replica in replicas)

    summary_parts = [count(len(tables), "replicated table")]
    summary_parts.append(f"{count(down_count, 'replica')} down" if down_count else f"{len(replicas)} replicas")
    if stuck_statements:
        summary_parts.append(f"{count(stuck_statements, 'statement')} stuck")
    return ", ".join(summary_parts)


def _find_stuck_statements(
    statements: Iterable[DdlStatement], dead_servers: Iterable[str], now: int
) -> Iterator[Problem]:
    """Report the statements that have waited for long, or wait for a server that is down."""
    down_hosts = {_strip_domain(server) for server in dead_servers}
    for statement in statements:
        is_slow = bool(statement.waiting) and now - statement.at > STUCK_AFTER_MS
        if is_slow or any(_strip_domain(host) in down_hosts for host in statement.waiting):
            hosts = [f"{host} (down)" if _strip_domain(host) in down_hosts else host for host in statement.waiting]
            quoted = abridge(statement.text, MAX_QUOTED_CHARS)
            text = f"An ON CLUSTER statement hasn't run on {listed(hosts, MAX_LISTED_NAMES)}: {quoted}"
            yield Problem(Rule.BEHIND, text, paths.last_name(statement.path), path=statement.path)


def _strip_domain(address: str) -> str:
    """Return an address without the domain, which a cluster's configuration may omit."""
    host, _, port = address.rpartition(":")
    is_ip_address = host.replace(".", "").isdigit()
    return address if is_ip_address else f"{host.partition('.')[0]}:{port}"


def _report_dead_servers(tables: Iterable[ReplicatedTable], dead_servers: Iterable[str]) -> Iterator[Problem]:
    """Report each server that is down once, however many tables it has."""
    for server in sorted(dead_servers):
        replicas = [(table, replica) for table in tables for replica in table.replicas if replica.server == server]
        task_count = sum((replica.behind or 0) + replica.queue for _, replica in replicas)
        backlog_note = f", {count(task_count, 'task')} behind" if task_count else ""
        text = f"{server} is down: it hosts replicas of {count(len(replicas), 'table')}{backlog_note}."
        first_table, first_replica = replicas[0]
        path = f"{first_table.path}/replicas/{first_replica.name}"
        affected_paths = tuple(table.path for table, _ in replicas)
        yield Problem(Rule.MEMBER_MISSING, text, server, path=path, affected_paths=affected_paths)


def _find_problems(table: ReplicatedTable, dead_servers: Collection[str]) -> Iterator[Problem]:
    if table.dropped and table.replicas:
        names = listed([replica.name for replica in table.replicas], MAX_LISTED_NAMES)
        text = (
            f"{table.path} may have been dropped: a replica was removed while the others ({names}) were down. "
            "If the table is still in use, it's unavailable until one of them returns."
        )
        yield Problem(Rule.BEHIND, text, table.path, path=table.path)
        return
    if table.replicas and not any(replica.active for replica in table.replicas):
        text = f"{table.path} is unavailable: all replicas are down."
        yield Problem(Rule.UNAVAILABLE, text, table.path, Severity.CRITICAL, table.path)
    for replica in table.replicas:
        path = f"{table.path}/replicas/{replica.name}"
        subject = f"{table.path} {replica.name}"
        task_count = (replica.behind or 0) + replica.queue
        backlog_note = f", {count(task_count, 'task')} behind" if task_count else ""
        if replica.lost:
            text = f"{replica.name} of {table.path} is marked as lost and must be re-cloned."
            yield Problem(Rule.MEMBER_MISSING, text, subject, path=path)
        elif not replica.active and replica.server not in dead_servers:
            text = f"{replica.name} of {table.path} is down{backlog_note}, though its server {replica.server} is up."
            yield Problem(Rule.MEMBER_MISSING, text, subject, path=path)
        elif replica.active and task_count >= MIN_TASKS_BEHIND:
            text = f"{replica.name} of {table.path} is {count(task_count, 'task')} behind."
            yield Problem(Rule.BEHIND, text, subject, path=path)


APPLICATION = application_type(
    __file__, _read_model, fits=_is_ddl_queue, tree=_is_clickhouse_root, find_remnant=_find_remnant
)
