"""ServerQueries of a znode, combined from all servers' responses. Simultaneous viewers share one request."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest
from kazoo.protocol.states import ZnodeStat

from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.until import until
from zkdash.config.clusters import ClusterConfig, TlsConfig
from zkdash.znodes import holders
from zkdash.znodes.holders import (
    MAX_OTHER_EPHEMERALS,
    GapGroup,
    MissingAnswer,
    ServerQueries,
    ServersReport,
    build_holder_report,
    build_watcher_report,
)
from zkdash.znodes.reader import ClusterReader
from zkdash.znodes.unrestricted import EVERYTHING
from zkdash.zookeeper import addresses, members
from zkdash.zookeeper.admin import Command, CommandAnswer, CommandFailure, CommandTarget, FailureReason, Transport
from zkdash.zookeeper.members import find_members

SESSION = 0x100


def cons(server: str, *lines: str, at: int = 5) -> CommandAnswer:
    return CommandAnswer(server, Command.CONS, Transport.WORD, "".join(f" /{line}\n" for line in lines).encode(), at)


def dump(*paths: str) -> CommandAnswer:
    listed = "".join(f"\t{path}\n" for path in paths)
    return CommandAnswer(
        "zk1", Command.DUMP, Transport.WORD, f"Sessions with Ephemerals (1):\n0x100:\n{listed}".encode(), 3
    )


def test_the_session_is_found_at_its_server_with_the_latest_connection_first() -> None:
    connections = [
        cons("zk1", "10.0.0.1:1[1](queued=0,sid=0x100,est=1000)", "10.0.0.9:1[1](queued=0,sid=0x1001,est=1)"),
        cons("zk2", "10.0.0.1:2[1](queued=0,sid=0x100,est=2000)"),
        cons("zk3"),
    ]
    holding = build_holder_report("/a", "/", "ephemeral", SESSION, connections, [dump("/a", "/b")], ())
    assert [(seat.server, seat.connection.client) for seat in holding.seats] == [
        ("zk2", "10.0.0.1:2"),
        ("zk1", "10.0.0.1:1"),
    ]
    assert (holding.others, holding.others_total, holding.outside) == (("/b",), 1, 0)
    assert (holding.heard, holding.at) == (("zk1", "zk2", "zk3"), 3)


def test_ephemerals_outside_the_cluster_path_are_only_counted() -> None:
    holding = build_holder_report(
        "/a", "/etc", "", SESSION, [], [dump("/etc/a", "/etc/b", "/etc", "/secret", "/etcetera")], ()
    )
    assert (holding.others, holding.others_total, holding.outside) == (("/", "/b"), 2, 2)


def test_many_others_are_counted_and_the_first_of_them_shown() -> None:
    holding = build_holder_report("/a", "/", "", SESSION, [], [dump(*(f"/n{number:04}" for number in range(999)))], ())
    assert (holding.others_total, len(holding.others), holding.others[-1]) == (999, MAX_OTHER_EPHEMERALS, "/n0199")


def test_without_a_dump_the_others_are_unknown_and_not_none() -> None:
    holding = build_holder_report("/a", "/", "", SESSION, [], [], (MissingAnswer("zk1", "dump", "no"),))
    assert (holding.others_total, holding.outside, holding.at) == (None, None, None)


def test_watchers_have_the_client_that_their_own_server_names() -> None:
    wchp = [
        CommandAnswer(name, Command.WCHP, Transport.WORD, b"/etc/a\n\t0x100\n\t0x2\n", 1) for name in ("zk1", "zk2")
    ]
    said = [cons("zk1", "10.0.0.1:1[1](queued=0,sid=0x100)")]
    watching = build_watcher_report("/a", "/etc/a", True, wchp, said, (), own_session=0x7)
    assert [(one.server, one.session, one.connection and one.connection.client) for one in watching.watchers] == [
        ("zk1", 2, None),
        ("zk1", 0x100, "10.0.0.1:1"),
        ("zk2", 2, None),
        ("zk2", 0x100, None),
    ]
    assert (watching.total, watching.watched_by_zkdash) == (4, False)


@pytest.mark.parametrize(
    ("connections", "own_session"),
    [([], 0x100), ([cons("zk1", "10.0.0.1:1[1](queued=0,sid=0x100,to=10003)")], 0x7)],
    ids=["its session, without cons", "another zkdash"],
)
def test_zkdash_is_not_counted_as_a_watcher(connections: list[CommandAnswer], own_session: int) -> None:
    wchp = [CommandAnswer("zk1", Command.WCHP, Transport.WORD, b"/a\n\t0x100\n\t0x2\n", 1)]
    report = build_watcher_report("/a", "/a", True, wchp, connections, (), own_session)
    assert ([watcher.session for watcher in report.watchers], report.total, report.watched_by_zkdash) == ([2], 1, True)


def test_missing_answers_are_grouped_by_server_and_reason() -> None:
    gaps = [
        MissingAnswer("zk3", "cons", "down"),
        MissingAnswer("zk3", "dump", "down"),
        MissingAnswer("zk4", "", "name unknown"),
    ]
    assert ServersReport(gaps=gaps).errors == (
        GapGroup("zk3", ("cons", "dump"), "down"),
        GapGroup("zk4", (), "name unknown"),
    )


class Container:
    """A minimal ClusterContainer. `told` is the data of /zookeeper/config, or None if not connected."""

    def __init__(self, *servers: tuple[str, int], answer: bytes | None = None, **options: Any) -> None:
        self.config = ClusterConfig("c", servers, **options)
        self.name = self.label = "c"
        self.status = SimpleNamespace(server=f"{servers[-1][0]}:{servers[-1][1]}", since=0)
        self.ZooKeeper = SimpleNamespace(Client=self)
        self.told = answer
        self.members = None

    def is_connected(self) -> bool:
        return self.told is not None

    async def get_async(self, path: str) -> tuple[bytes | None, None]:
        assert path == "/zookeeper/config"
        return self.told, None

    async def stat(self, _path: str) -> ZnodeStat:
        return ZnodeStat(1, 1, 0, 0, 0, 0, 0, SESSION, 0, 0, 1)


class Servers:
    """Fake servers that record requests, and answer once `gate` is set."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.asked: list[tuple[str, Command]] = []
        self.gate = asyncio.Event()
        self.refusing: set[str] = set()
        self.connections = b" /h:1[1](queued=0,sid=0x100)\n"
        monkeypatch.setattr(holders, "ask", self.ask)

    async def ask(self, target: CommandTarget, command: Command) -> CommandAnswer | CommandFailure:
        self.asked.append((target.name, command))
        await self.gate.wait()
        if target.name in self.refusing:
            return CommandFailure(target.name, command, FailureReason.UNREACHABLE, "connection refused")
        said = {Command.CONS: self.connections, Command.DUMP: dump("/a").body, Command.WCHP: b"\n"}
        return CommandAnswer(target.name, command, Transport.WORD, said[command], 1)


THREE = (("127.0.0.1", 1), ("127.0.0.2", 2), ("127.0.0.3", 3))


def reader_of_three() -> ClusterReader:
    return ClusterReader(Container(*THREE), EVERYTHING, None)  # type: ignore[arg-type]  # all it needs


async def test_concurrent_viewers_share_one_query(monkeypatch: pytest.MonkeyPatch) -> None:
    servers, reader = Servers(monkeypatch), reader_of_three()
    asking = ServerQueries(ttl_s=0.05)
    viewers = [asyncio.create_task(asking.find_owner(reader, "/a")) for _ in range(10)]
    await until(lambda: len(servers.asked) == 4)
    viewers[0].cancel()
    servers.gate.set()
    told = await asyncio.gather(*viewers[1:])
    assert len({one.seats for one in told}) == 1
    assert sorted(command.name for _, command in servers.asked) == ["CONS", "CONS", "CONS", "DUMP"]
    await until(lambda: not asking._cache)
    await asking.find_owner(reader, "/a")
    assert len(servers.asked) == 8
    await asking.stop()


async def test_answers_from_before_a_reconnect_are_not_used(monkeypatch: pytest.MonkeyPatch) -> None:
    servers, reader, asking = Servers(monkeypatch), reader_of_three(), ServerQueries()
    servers.gate.set()
    servers.refusing = {f"{host}:{port}" for host, port in THREE}
    assert not (await asking.find_owner(reader, "/a")).heard

    servers.refusing = set()
    reader.status.since += 1
    assert (await asking.find_owner(reader, "/a")).heard
    await asking.stop()


async def test_client_is_not_called_disconnected_because_it_is_newer_than_the_cache(monkeypatch) -> None:
    servers, reader, asking = Servers(monkeypatch), reader_of_three(), ServerQueries(ttl_s=0.3)
    servers.gate.set()
    with_owner, servers.connections = servers.connections, b" /h:2[1](queued=0,sid=0x200)\n"
    await asking.ask_all(reader, await asking.members(reader), Command.CONS)

    servers.connections = with_owner
    assert (await asking.find_owner(reader, "/a")).seats
    await asking.stop()


async def test_dump_is_sent_to_other_servers_only_if_ours_is_silent(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    servers, asking = Servers(monkeypatch), ServerQueries()
    servers.gate.set()
    await asking.find_owner(reader_of_three(), "/a")
    assert [name for name, command in servers.asked if command is Command.DUMP] == ["127.0.0.3:3"]
    await asking.stop()
    asking = ServerQueries()
    servers.refusing = {"127.0.0.3:3"}
    holding = await asking.find_owner(reader_of_three(), "/a")
    assert holding.others_total == 0
    assert holding.errors == (GapGroup("127.0.0.3:3", ("cons",), "connection refused"),)
    await asking.stop()


async def test_stopping_cancels_open_requests(monkeypatch: pytest.MonkeyPatch) -> None:
    servers, asking = Servers(monkeypatch), ServerQueries()
    viewer = asyncio.create_task(asking.find_owner(reader_of_three(), "/a"))
    await until(lambda: servers.asked)
    await asking.stop()
    with pytest.raises(asyncio.CancelledError):
        await viewer


# Which servers to ask


async def test_ensemble_members_are_queried_once_per_address() -> None:
    told = b"server.1=127.0.0.1:2:3;1\nserver.2=127.0.0.9:2:3:participant;0.0.0.0:9\n"
    found = await find_members(Container(*THREE, answer=told))
    assert [target.name for target in found.targets] == [*(f"{host}:{port}" for host, port in THREE), "127.0.0.9:9"]
    assert found.unknown == ()


async def test_members_without_a_known_client_port_are_reported() -> None:
    told = b"".join(b"server.%d=127.0.0.%d:2:3\n" % (number, number) for number in range(1, 6))
    found = await find_members(Container(*THREE, answer=told))
    assert found.unknown == (("2 more of the ensemble", "their client ports aren't known"),)


async def test_unknown_host_name_of_a_server_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    real = addresses.resolve

    async def resolve(host: str, port: int, deadline_s: float) -> Any:
        if host == "gone":
            raise OSError("host name not found")
        return await real(host, port, deadline_s)

    monkeypatch.setattr(members, "resolve", resolve)
    found = await find_members(Container(("127.0.0.1", 1), ("gone", 2)))
    assert ([target.name for target in found.targets], found.unknown) == (
        ["127.0.0.1:1"],
        (("gone:2", "host name not found"),),
    )


async def test_localhost_is_one_server(zookeeper: ZooKeeperServer, monkeypatch: pytest.MonkeyPatch) -> None:
    async def resolve(host: str, port: int, deadline_s: float) -> list[addresses.Address]:
        return [addresses.Address(host, port, ip) for ip in ("::1", "127.0.0.1")]

    monkeypatch.setattr(members, "resolve", resolve)
    found = await find_members(Container(("localhost", zookeeper.client_port)))
    assert [(target.name, target.ip) for target in found.targets] == [
        (f"localhost:{zookeeper.client_port}", "127.0.0.1")
    ]


async def test_admin_server_addresses_are_derived() -> None:
    async def admins(*servers: tuple[str, int], **options: Any) -> list[tuple[str, bool]]:
        return [(one.admin, one.guessed) for one in (await find_members(Container(*servers, **options))).targets]

    first, two = ("127.0.0.1", 1), ("127.0.0.1", 2)
    assert await admins(first, ("::1", 2)) == [
        ("http://127.0.0.1:8080/commands", True),
        ("http://[::1]:8080/commands", True),
    ]
    assert await admins(first, two, admin=("http://a:1/c", "http://b:2/c")) == [
        ("http://a:1/c", False),
        ("http://b:2/c", False),
    ]
    assert await admins(first, admin=()) == [("", True)]
    # With TLS, there is no port to compare, so it isn't known whose AdminServer it is.
    assert await admins(first, ("::1", 2), tls=TlsConfig()) == [("", True), ("", True)]
