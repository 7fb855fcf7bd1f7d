"""Host names with several or changing addresses."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections.abc import AsyncIterator, Iterator

import pytest

from tests.support.builders.responses import SRVR
from tests.support.linux import NEEDS_LOOPBACK_ALIASES
from tests.support.network.serving import serving_tcp
from tests.support.services.probes import Container, watched
from tests.support.until import until
from zkdash.config.clusters import ClusterConfig
from zkdash.demo import free_port
from zkdash.ensemble import discovery
from zkdash.ensemble.verdict import Health
from zkdash.zookeeper import members
from zkdash.zookeeper.addresses import Address

Names = dict[str, list[str]]


@pytest.fixture
def names(monkeypatch: pytest.MonkeyPatch) -> Iterator[Names]:
    """A name service: host -> addresses of the loopback network."""
    known: Names = {}

    async def resolve(host: str, port: int, deadline_s: float) -> list[Address]:
        if host not in known:
            raise OSError("host name not found")
        return [Address(host, port, ip) for ip in known[host]]

    monkeypatch.setattr(members, "resolve", resolve)
    return known


@contextlib.asynccontextmanager
async def server(port: int, *ips: str, role: str = "standalone", received: int = 0) -> AsyncIterator[None]:
    """One server that listens at several addresses and counts what it receives."""
    counts = itertools.count(received)

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readexactly(4)
        said = SRVR.replace(b"Received: 1234", b"Received: %d" % next(counts))
        writer.write(said.replace(b"Mode: leader", b"Mode: " + role.encode()))

    async with serving_tcp(serve, ips, port):
        yield


def cluster(port: int, *hosts: str) -> Container:
    servers = tuple((host, port) for host in hosts)
    return Container(ClusterConfig("c", servers, admin=(), probe_every_s=0.5, probe_full_every_s=0.5))


@pytest.mark.parametrize("listening", [("127.0.0.2",), ("127.0.0.3",), ("127.0.0.2", "127.0.0.3")])
@NEEDS_LOOPBACK_ALIASES
async def test_server_is_probed_at_any_address_that_responds(names: Names, listening: tuple[str, ...]) -> None:
    names["localhost"] = ["127.0.0.2", "127.0.0.3"]
    port = free_port()
    async with server(port, *listening), watched(cluster(port, "localhost")) as probing:
        await probing.verdict(lambda v: v.health is Health.HEALTHY)
        assert [each.name for each in probing.view().servers] == [f"localhost:{port}"]
        assert all(sample.ok for sample in probing.samples)


@NEEDS_LOOPBACK_ALIASES
async def test_servers_behind_one_name_are_distinguished_by_their_replies(names: Names) -> None:
    names["headless"] = ["127.0.0.2", "127.0.0.3", "127.0.0.4"]
    port = free_port()
    async with (
        server(port, "127.0.0.2", role="leader"),
        server(port, "127.0.0.3", role="follower"),
        server(port, "127.0.0.4", role="follower", received=50),
        watched(cluster(port, "headless")) as one,
    ):
        three = await one.verdict(lambda v: v.health is Health.HEALTHY and v.servers == 3)
        assert len(three.followers) == 2


@pytest.mark.long
@NEEDS_LOOPBACK_ALIASES
async def test_a_server_with_a_new_address_is_found_soon(names: Names, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(discovery, "MIN_LOOKUP_INTERVAL_S", 0.5)
    names["pod"] = ["127.0.0.2"]
    port = free_port()
    async with watched(cluster(port, "pod")) as probing:
        async with server(port, "127.0.0.2"):
            await probing.verdict(lambda v: v.health is Health.HEALTHY)
        await until(lambda: not probing.samples[-1].ok)
        names["pod"] = ["127.0.0.3"]
        async with server(port, "127.0.0.3"):
            await probing.verdict(lambda v: v.health is Health.HEALTHY)
        assert [each.name for each in probing.view().servers] == [f"pod:{port}"]


@pytest.mark.long
@NEEDS_LOOPBACK_ALIASES
async def test_a_pod_that_starts_behind_a_shared_name_is_found_soon(
    names: Names, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(discovery, "MIN_LOOKUP_INTERVAL_S", 0.5)
    names["headless"] = ["127.0.0.2", "127.0.0.3"]
    port = free_port()
    async with (
        server(port, "127.0.0.2", role="leader"),
        server(port, "127.0.0.3", role="follower"),
        watched(cluster(port, "headless")) as probing,
    ):
        await probing.verdict(lambda v: v.servers == 2)
        names["headless"].append("127.0.0.4")  # nobody listens there yet
        probing.service._prober_by_cluster["c"]._server_search._searched_at = 0.0
        await until(lambda: probing.service._prober_by_cluster["c"]._server_search._unidentified_since_by_endpoint)
        async with server(port, "127.0.0.4", role="follower", received=50):
            await probing.verdict(lambda v: v.servers == 3)


@pytest.mark.long
@NEEDS_LOOPBACK_ALIASES
async def test_a_load_balancer_is_recognised(names: Names) -> None:
    names["lb"] = ["127.0.0.2"]
    port = free_port()
    counts = [itertools.count(start) for start in (10, 500, 90)]
    turns = itertools.cycle(counts)

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readexactly(4)
        writer.write(SRVR.replace(b"Received: 1234", b"Received: %d" % next(next(turns))))

    async with serving_tcp(serve, "127.0.0.2", port), watched(cluster(port, "lb")) as one:
        await until(lambda: any(each.balanced for each in one.view().servers))
        assert len(one.view().servers) == 1
