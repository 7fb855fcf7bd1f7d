"""The private networks that other tests run in."""

from __future__ import annotations

import socket
import subprocess
import threading
from collections.abc import Iterator

import pytest

from tests.support.network.networks import Host, Network
from tests.support.until import block_until


@pytest.fixture(scope="module")
def hosts(network: Network) -> tuple[Host, Host]:
    return network.host("one", "10.77.0.1", "fd77::1"), network.host("two", "10.77.0.2", "fd77::2")


@pytest.fixture(scope="module")
def service(hosts: tuple[Host, Host]) -> Iterator[None]:
    """Greets everybody who connects to port 2181 of the first host, by IPv4 or IPv6."""
    with hosts[0].entered():
        listener = socket.create_server(("::", 2181), family=socket.AF_INET6, dualstack_ipv6=True)

    def serve() -> None:
        while True:
            try:
                link, _ = listener.accept()
            except OSError:
                return
            with link:
                link.sendall(b"hello")

    threading.Thread(target=serve, daemon=True).start()
    yield
    listener.shutdown(socket.SHUT_RDWR)
    listener.close()


def said_to(host: Host, ip: str, port: int = 2181) -> bytes:
    """Return the greeting that a client on `host` receives; b"" if it can't connect."""
    with host.entered():
        try:
            with socket.create_connection((ip, port), 0.3) as link:
                return link.recv(100)
        except OSError:
            return b""


@pytest.mark.slow
@pytest.mark.usefixtures("service")
def test_hosts_reach_each_other_until_a_firewall_or_a_cut_cable_is_between_them(hosts: tuple[Host, Host]) -> None:
    first, two = hosts
    for address in ("10.77.0.1", "fd77::1"):
        block_until(lambda address=address: said_to(two, address) == b"hello", address)
    first.block(two)
    assert said_to(two, "10.77.0.1") == said_to(two, "fd77::1") == b""
    first.unblock(two)
    first.cut()
    assert said_to(two, "10.77.0.1") == b""
    first.mend()
    block_until(lambda: said_to(two, "10.77.0.1"), "the mended cable")


@pytest.mark.slow
@pytest.mark.usefixtures("service")
def test_forwarded_port_reaches_the_other_host(hosts: tuple[Host, Host]) -> None:
    with hosts[1].forward(12181, "10.77.0.1:2181"):
        assert block_until(lambda: said_to(hosts[1], "127.0.0.1", 12181), "the mapped port") == b"hello"


def test_each_host_has_names_of_its_own(hosts: tuple[Host, Host]) -> None:
    first, two = hosts
    first.resolve({"inside": ["10.77.0.2", "fd77::2"]})
    command = ["getent", "ahosts", "inside"]
    assert b"10.77.0.2" in subprocess.run([*first.shell, *command], capture_output=True, check=True).stdout
    assert subprocess.run([*two.shell, *command], capture_output=True, check=False).returncode != 0
    first.resolve({})
    assert subprocess.run([*first.shell, *command], capture_output=True, check=False).returncode != 0
