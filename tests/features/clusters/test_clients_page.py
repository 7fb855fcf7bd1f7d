"""The Clients page warns about clients that approach a limit."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.builders.client_lists import cons, taken, text
from tests.support.builders.models import statuses_of
from tests.support.fakes.access import FakeAccess, someone
from tests.support.servers.replay import tree
from tests.support.website.site import READS, Site, running_site
from zkdash.access.permissions import Role
from zkdash.apps.application import ClusterApplications
from zkdash.ensemble.clients import ConnectedClients
from zkdash.zookeeper.admin import Command


def census(connections: int) -> ConnectedClients:
    """Return the clients of a server that allows 20 connections from one address."""
    lines = [f"10.0.0.1:{port}[1](queued=0,sid=0x{port:x})" for port in range(1, connections + 1)]
    return taken(
        cons("zk1:2181", *lines), limits=[text(Command.CONF, "clientPort=2181\nmaxClientCnxns=20\n", "zk1:2181")]
    )


@pytest.fixture(scope="module")
async def site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with running_site(tmp_path_factory.mktemp("site"), "a") as running:
        yield running


def there_are(connections: int, monkeypatch: pytest.MonkeyPatch) -> None:
    async def fetch_clients(*_: Any, **__: Any) -> ConnectedClients:
        return census(connections)

    for module in ("clusters.clients_api", "clusters.clients"):
        monkeypatch.setattr(f"zkdash.features.{module}.fetch_clients", fetch_clients)


@pytest.mark.main_way
@READS
async def test_address_near_connection_limit_is_highlighted(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    there_are(17, monkeypatch)

    page = await site.text("/clusters/a/clients")

    alarm = page.partition('class="clients__alarm"')[2].partition("</p>")[0]
    assert "10.0.0.1" in alarm
    assert "is using 17 of 20 allowed connections" in " ".join(alarm.split())
    assert "near limit" in page
    assert '"near_limit":true' in await site.text("/api/v1/clusters/a/clients")


@READS
async def test_connections_of_zkdash_are_marked(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    async def fetch_clients(*_: Any, **__: Any) -> ConnectedClients:
        lines = (f"10.0.0.{end}:1[1](queued=0,sid=0x{end},to={timeout})" for end, timeout in ((1, 10_003), (2, 10_000)))
        return taken(cons("zk1:2181", *lines))

    monkeypatch.setattr("zkdash.features.clusters.clients.fetch_clients", fetch_clients)

    names = re.findall(r'clients__names">([^<]*)<', await site.text("/clusters/a/clients"))

    assert names == ["zkdash"]


@pytest.mark.parametrize("path", ["/clusters/a/clients", "/api/v1/clusters/a/clients"])
async def test_clients_of_shared_servers_need_permission_for_all_their_clusters(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, path: str
) -> None:
    there_are(1, monkeypatch)
    async with running_site(tmp_path, "a", "b") as site:
        site.platform.access = door = FakeAccess()
        door.person = someone(Role.VIEWER, "a")
        await site.text(path)
        site.platform.clusters.paths = ["a", "b"]
        assert "the whole cluster and all others on its servers" in await site.text(path, 403)
        door.person = someone(Role.OPERATOR, "a", "b")
        await site.text(path)
        form = {"of": "/clusters/a/clients", "lasts": "7d", "kind": "fixed"}
        shared = await site.client.post("/shares", data=form, headers={"Sec-Fetch-Site": "same-origin"})
        assert "/s/" in await shared.text()


@READS
async def test_address_below_its_limit_causes_no_warning(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    there_are(16, monkeypatch)

    page = await site.text("/clusters/a/clients")

    assert "clients__alarm" not in page
    assert "16 of 20" in page


@READS
async def test_idle_clients_are_marked(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    lines = [f"10.0.0.{number}:1[1](queued=0,sid=0x{number},lop={last})" for number, last in ((1, "PING"), (2, "GETD"))]
    clients_known = taken(cons("zk1:2181", *lines))

    async def fetch_clients(*_: Any, **__: Any) -> ConnectedClients:
        return clients_known

    monkeypatch.setattr("zkdash.features.clusters.clients.fetch_clients", fetch_clients)

    page = await site.text("/clusters/a/clients")

    rows = {address: page.partition(f">{address}<")[2].partition("</tr>")[0] for address in ("10.0.0.1", "10.0.0.2")}
    assert "ping only" in rows["10.0.0.1"]
    assert "getData" in rows["10.0.0.2"]
    assert "1 idle (last request was a ping)" in page


@READS
async def test_clients_are_named_by_their_role_in_applications(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    kafka = await statuses_of(tree("kafka-broker-down"), "kafka")
    applications = ClusterApplications(tuple(kafka), at=1)
    monkeypatch.setattr(site.platform.apps._get_state(site["a"]), "applications", applications)
    owned = "0x1:\n\t/kafka/brokers/ids/3\n0x2:\n\t/kafka/controller\n"
    dump = text(Command.DUMP, f"Sessions with Ephemerals (2):\n{owned}")
    clients_known = taken(
        cons("zk1:2181", *(f"10.0.0.1:{one}[1](queued=0,sid=0x{one})" for one in (1, 2, 3))), dump=[dump]
    )

    async def fetch_clients(*_: Any, **__: Any) -> ConnectedClients:
        return clients_known

    monkeypatch.setattr("zkdash.features.clusters.clients.fetch_clients", fetch_clients)
    monkeypatch.setattr("zkdash.features.sessions.pages.fetch_clients", fetch_clients)
    names = re.compile(r'clients__names">([^<]*)<')

    assert names.findall(await site.text("/clusters/a/clients")) == ["Kafka broker 3, Kafka controller"]
    sessions = await site.text("/clusters/a/clients/10.0.0.1")
    assert names.findall(sessions) == ["Kafka broker 3", "Kafka controller"]


@pytest.mark.parametrize(
    ("sort", "order", "title"), [("address", "ascending", "Address"), ("waiting", "descending", "Outstanding")]
)
@READS
async def test_sorted_column_is_marked(
    site: Site, monkeypatch: pytest.MonkeyPatch, sort: str, order: str, title: str
) -> None:
    there_are(2, monkeypatch)

    page = await site.text(f"/clusters/a/clients?sort={sort}")

    assert re.findall(r'aria-sort="(\w+)"><a [^>]*>(\w+)<', page) == [(order, title)]
