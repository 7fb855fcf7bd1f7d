"""Servers from SRV records, with a real DNS server on this machine."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from socket import AF_INET, SOCK_DGRAM, socket
from threading import Thread
from unittest.mock import AsyncMock

import pytest

from tests.support.builders.config import ENVIRON, Configured, load_here
from tests.support.deadlines import patience_s
from tests.support.servers.certificates import self_signed
from tests.support.until import until
from zkdash.config import SourceWatch
from zkdash.config.discovery import Answers

pytest.importorskip("dns", reason="SRV records are an extra: pip install dnspython")
NAME = "_zookeeper._tcp.prod.example.com"
CLUSTER = f"[zookeeper:prod]\nservers = {NAME}\n"


class NameServer:
    """Answers with `records`, or says that the name doesn't exist if there are none."""

    def __init__(self) -> None:
        self.records: list[str] = []
        self._socket = socket(AF_INET, SOCK_DGRAM)
        self._socket.bind(("127.0.0.1", 0))
        self.port = self._socket.getsockname()[1]
        self._thread = Thread(target=self._answer)
        self._thread.start()

    def _answer(self) -> None:
        import dns.message
        import dns.rcode
        import dns.rrset

        while True:
            data, sender = self._socket.recvfrom(1500)
            if not data:
                return
            query = dns.message.from_wire(data)
            answer = dns.message.make_response(query)
            if self.records and query.question[0].name.to_text() == f"{NAME}.":
                answer.answer.append(dns.rrset.from_text(f"{NAME}.", 5, "IN", "SRV", *self.records))
            else:
                answer.set_rcode(dns.rcode.NXDOMAIN)
            self._socket.sendto(answer.to_wire(), sender)

    def stop(self) -> None:
        with socket(AF_INET, SOCK_DGRAM) as last:
            last.sendto(b"", ("127.0.0.1", self.port))
        self._thread.join()
        self._socket.close()


@pytest.fixture
def configured(tmp_path: Path) -> Configured:
    return Configured(tmp_path)


@pytest.fixture
def server(monkeypatch: pytest.MonkeyPatch) -> Iterator[NameServer]:
    """The name server that zkdash uses."""
    import dns.asyncresolver

    def resolver() -> dns.asyncresolver.Resolver:
        found = dns.asyncresolver.Resolver(configure=False)
        found.nameservers, found.port = ["127.0.0.1"], server.port
        return found

    server = NameServer()
    monkeypatch.setattr("zkdash.config.discovery._create_resolver", resolver)
    monkeypatch.setattr("zkdash.config.discovery.DNS_TIMEOUT_S", patience_s())
    yield server
    server.stop()


@pytest.mark.gate
def test_servers_from_dns_are_kept_while_dns_returns_none(configured: Configured, server: NameServer) -> None:
    file, answers = configured.file(CLUSTER), Answers()

    def servers() -> tuple[tuple[str, int], ...]:
        return load_here([file], ENVIRON, dns=answers).clusters[0].servers

    assert servers() == ((NAME, 2181),)  # pages will say that this host wasn't found
    server.records = ["0 0 2182 zk2.example.com.", "0 0 2181 zk1.example.com."]
    assert servers() == (("zk1.example.com", 2181), ("zk2.example.com", 2182))
    server.records = []
    assert servers() == (("zk1.example.com", 2181), ("zk2.example.com", 2182))


async def test_the_configuration_is_reloaded_when_dns_names_other_servers(
    configured: Configured, server: NameServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("zkdash.config.FILE_POLL_INTERVAL_S", 0.01)
    monkeypatch.setattr("zkdash.config.DNS_POLL_INTERVAL_S", 0.0)
    server.records = ["0 0 2181 zk1.example.com."]
    config = await asyncio.to_thread(configured, CLUSTER)
    reloads: list[int] = []
    watch = SourceWatch(lambda: config, lambda: reloads.append(1), AsyncMock())
    assert not await watch._have_servers_moved()
    server.records = ["0 0 2181 zk3.example.com."]
    await watch.start()
    await until(lambda: bool(reloads))
    config = replace(config, clusters=(replace(config.clusters[0], servers=(("zk3.example.com", 2181),)),))
    assert not await watch._have_servers_moved()
    await watch.stop()


@pytest.mark.parametrize(
    ("text", "said"),
    [
        (f"servers = {NAME}:2181", "without a port"),
        (f"servers = zk1:2181, {NAME}", "alone"),
        (f"servers = {NAME}\nadmin = http://a:8080/commands", "{host}"),
    ],
)
def test_srv_name_cannot_be_combined_with_other_servers(configured: Configured, text: str, said: str) -> None:
    assert said in configured.error(f"[zookeeper:prod]\n{text}\n")


@pytest.mark.usefixtures("server")
def test_servers_from_dns_or_a_folder_inherit_no_credentials(configured: Configured, tmp_path: Path) -> None:
    ca, _ = self_signed(tmp_path)
    secret, srv = "[zookeeper]\nauth = ada:hunter2\n", "servers = _zookeeper._tcp.example.invalid\n"
    folder = "[general]\ninclude = conf.d/*.conf\n"
    configured.file("[zookeeper:new]\nservers = zk1\n", "conf.d/new.conf")
    for text in (f"{secret}[zookeeper:a]\n{srv}", folder + secret):
        config = configured(text)
        assert [one.auth for one in config.clusters] == [()]
        assert "doesn't get auth from [zookeeper]" in config.warnings[0]
        verified = configured(text.replace("[zookeeper]\n", f"[zookeeper]\ntls = yes\nca = {ca}\n"))
        assert [len(one.auth) for one in verified.clusters] == [1]
    own = configured(f"{secret}[zookeeper:a]\n{srv}auth = a:b\n")
    assert (own.clusters[0].auth, own.warnings) == ((("digest", "a:b"),), ())
    assert configured(secret + srv).clusters[0].auth, "they are set in the same section"
    named = configured(f"[general]\ninclude = conf.d/new.conf\n{secret}")
    assert named.clusters[0].auth, "the configuration names the file"
    configured.file(f"[zookeeper:new]\nservers = zk1\ntls = yes\nca = {ca}\n", "conf.d/new.conf")
    assert not configured(folder + secret).clusters[0].auth, "whoever writes the file chooses the authority"
