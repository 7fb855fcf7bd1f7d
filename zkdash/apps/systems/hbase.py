"""Apache HBase: the active master, backup masters and region servers.

Source: ZNodePaths and ZooKeeper.proto of HBase 2.6.
"""

from __future__ import annotations

from dataclasses import dataclass

from zkdash.apps.application import application_type
from zkdash.apps.model import (
    MemberGroup,
    Membership,
    Model,
    Problem,
    ProtobufMessage,
    Reading,
    Rule,
    Znodes,
    parse_integer,
)
from zkdash.common.events import Severity
from zkdash.common.words import count

TABLE_STATES = {0: "enabled", 1: "disabled", 2: "disabling", 3: "enabling"}
DEFAULT_TABLE_STATE = 0


@dataclass(frozen=True, slots=True)
class HBaseServer:
    """A server; `since` is when it started (UTC ms)."""

    address: str
    since: int | None
    draining: bool = False


@dataclass(frozen=True, slots=True)
class HBaseTable:
    """A table whose state is kept in ZooKeeper."""

    name: str
    state: str


@dataclass(frozen=True, slots=True, kw_only=True)
class HBase(Model):
    """An HBase cluster. `meta` is the region server that serves the table hbase:meta."""

    master: str
    backup_masters: tuple[HBaseServer, ...]
    region_servers: tuple[HBaseServer, ...]
    meta: str
    tables: tuple[HBaseTable, ...]

    def membership(self) -> Membership:
        members = frozenset(f"region server {server.address}" for server in self.region_servers)
        return Membership(members, {"master": self.master})

    def member_groups(self) -> list[MemberGroup]:
        masters = (self.master, *(server.address for server in self.backup_masters))
        return [
            MemberGroup("region server", tuple(server.address for server in self.region_servers)),
            MemberGroup("master", tuple(filter(None, masters))),
        ]


def _read_model(reading: Reading) -> HBase:
    znodes = reading.root
    # Both messages have the server's name in their first field.
    master = _parse_address(znodes.message("master").message(field_number=1))
    meta_server = _parse_address(znodes.message("meta-region-server").message(field_number=1))
    backups = tuple(_parse_server_name(name) for name in znodes.names("backup-masters"))
    draining = znodes.names("draining")
    servers = tuple(_parse_server_name(name, draining=name in draining) for name in znodes.names("rs"))
    is_running = znodes.has("running")

    problems = []
    if is_running and not znodes.has("master"):
        problems.append(Problem(Rule.UNAVAILABLE, "No active master.", "master", Severity.CRITICAL, znodes.path()))
    if is_running and not servers:
        text = "No region servers are running: data is unavailable."
        problems.append(Problem(Rule.UNAVAILABLE, text, "region servers", Severity.CRITICAL, znodes.path("rs")))
    summary_parts = [f"master {master}" if master else "no master", count(len(servers), "region server")]

    return HBase(
        summary=", ".join(summary_parts if is_running else ["shut down", *summary_parts]),
        problems=tuple(problems),
        master=master,
        backup_masters=backups,
        region_servers=servers,
        meta=meta_server,
        tables=tuple(_read_table(znodes, name) for name in znodes.names("table")),
    )


def _parse_address(server_name: ProtobufMessage) -> str:
    host = server_name.text(field_number=1)
    port = server_name.number(field_number=2)
    return f"{host}:{port}" if host else ""


def _parse_server_name(name: str, *, draining: bool = False) -> HBaseServer:
    """Parse a server from the name of its znode, HOST,PORT,START."""
    host, _, rest = name.partition(",")
    port, _, started_at = rest.partition(",")
    return HBaseServer(address=f"{host}:{port}" if port else host, since=parse_integer(started_at), draining=draining)


def _read_table(znodes: Znodes, name: str) -> HBaseTable:
    state = znodes.message(f"table/{name}").number(field_number=1)
    return HBaseTable(name, TABLE_STATES.get(DEFAULT_TABLE_STATE if state is None else state, "unknown"))


APPLICATION = application_type(__file__, _read_model)
