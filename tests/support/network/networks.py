"""Hosts on a private network: names that change, dual stack, firewalls, mapped ports and load balancers.

Each host is a network namespace on a bridge, with its own hosts file, and isolated from the outside. Needs Linux, root,
util-linux and iproute2: `skip_without_namespaces` skips a test where they are missing.
"""

from __future__ import annotations

import contextlib
import ctypes
import functools
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Self

import pytest

from tests.support.deadlines import patience_s
from tests.support.network.http import Answer
from tests.support.processes.zkdash_process import REPO, ZkDashProcess
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.until import block_until
from zkdash.demo import python_environment, spawn, stop_process
from zkdash.demo.servers import ANSWER_TIMEOUT_S

CLONE_NEWNET = 0x40000000
LOCALHOST = "127.0.0.1 localhost\n::1 localhost ip6-localhost\n"


@functools.cache
def _missing() -> str:
    if sys.platform != "linux" or os.geteuid() != 0:
        return "root on Linux"
    for tool in ("unshare", "nsenter", "ip"):
        if shutil.which(tool) is None:
            return tool
    command = ["unshare", "--net", "--mount", "ip", "link", "add", "br0", "type", "bridge"]
    tried = subprocess.run(command, capture_output=True, check=False)
    return "the right to make network namespaces and bridges" if tried.returncode else ""


def skip_without_namespaces() -> None:
    """Skip the current test if private networks can't be created."""
    if missing := _missing():
        pytest.skip(f"private network namespaces need {missing}")


def with_hosts(file: Path) -> subprocess.Popen[bytes] | None:
    """Start a process for which `file` is /etc/hosts, for others to share its mounts. None if not permitted."""
    if sys.platform != "linux":
        return None
    script = 'mount --bind "$0" /etc/hosts && echo ready && exec sleep infinity'
    command = ["unshare", "--map-root-user", "--mount", "sh", "-c", script, str(file)]
    process = spawn(command, folder=file.parent, output=subprocess.PIPE)
    assert process.stdout
    with process.stdout as said:
        if said.readline() == b"ready\n":
            return process
    process.wait()
    return None


class Host:
    """A host with the namespaces of the process `pid`. Commands that start with `shell` run on it."""

    def __init__(self, network: Network, name: str, addresses: Sequence[str], number: int) -> None:
        self.name = name
        self.addresses: tuple[str, ...] = ()
        self._network = network
        self.folder = network.folder / name
        self.folder.mkdir(parents=True)
        self._hosts = self.folder / "hosts"
        self._hosts.write_text(LOCALHOST)
        (self.folder / "nsswitch.conf").write_text("hosts: files\npasswd: files\ngroup: files\n")
        mounts = " && ".join(f"mount --bind {self.folder / file} /etc/{file}" for file in ("hosts", "nsswitch.conf"))
        script = f"{mounts} && ip link set lo up && touch ready && exec sleep infinity"
        self._holder = spawn(
            ["unshare", "--net", "--mount", "--propagation", "private", "sh", "-c", script],
            folder=self.folder,
            output=subprocess.DEVNULL,
        )
        block_until((self.folder / "ready").exists, f"the namespaces of {name}")
        self.pid = self._holder.pid
        self.shell = ("nsenter", "--target", str(self.pid), "--net", "--mount", "--")
        self._link = f"v{number}"
        network.ip(
            f"link add {self._link} type veth peer name eth0 netns {self.pid}",
            f"link set {self._link} master br0 up",
        )
        self.ip("link set eth0 up")
        self.move(*addresses)

    def ip(self, *commands: str) -> None:
        """Run `ip` commands on this host."""
        _ip(self.shell, *commands)

    def move(self, *addresses: str) -> None:
        """Replace the host's addresses with these: IPv4 in a /24, IPv6 in a /64."""
        self.ip(
            *(f"addr del {one}/{'64' if ':' in one else '24'} dev eth0" for one in self.addresses),
            *(f"addr add {one}/{'64 nodad' if ':' in one else '24'} dev eth0" for one in addresses),
        )
        self.addresses = addresses

    def resolve(self, names: Mapping[str, str | Sequence[str]]) -> None:
        """Set the names that this host can resolve: name -> address or addresses. localhost is always included."""
        lines = [
            f"{ip} {name}\n" for name, ips in names.items() for ip in ([ips] if isinstance(ips, str) else list(ips))
        ]
        self._hosts.write_text(LOCALHOST + "".join(lines))  # in place: the file is mounted

    def block(self, *others: Host) -> None:
        """Drop everything that this host sends to others, like a firewall, so that they get no answer."""
        self.ip(*(f"route add blackhole {one}" for other in others for one in other.addresses))

    def unblock(self, *others: Host) -> None:
        """End a `block`."""
        self.ip(*(f"route del blackhole {one}" for other in others for one in other.addresses))

    def cut(self) -> None:
        """Pull its network cable."""
        self._network.ip(f"link set {self._link} down")

    def mend(self) -> None:
        """Plug the cable in again."""
        self._network.ip(f"link set {self._link} up")

    @contextlib.contextmanager
    def entered(self) -> Iterator[None]:
        """Create the current thread's sockets on this host. Names are still resolved outside it."""
        with Path("/proc/thread-self/ns/net").open() as home, Path(f"/proc/{self.pid}/ns/net").open() as there:
            _setns(there.fileno())
            try:
                yield
            finally:
                _setns(home.fileno())

    def forward(self, port: int, *targets: str) -> Forwarder:
        """Listen on `port` and forward connections to `targets` ("host:port") in turn."""
        return Forwarder(self, port, targets)

    def close(self) -> None:
        stop_process(self._holder)


class Network:
    """A bridge, and the hosts on it."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._switch = spawn(
            [
                "unshare",
                "--net",
                "sh",
                "-c",
                "ip link add br0 type bridge && ip link set br0 up && exec sleep infinity",
            ],
            folder=folder,
            output=subprocess.DEVNULL,
        )
        self._shell = ("nsenter", "--target", str(self._switch.pid), "--net", "--")
        self._hosts: list[Host] = []
        block_until(self._has_bridge, "the bridge")

    def _has_bridge(self) -> bool:
        asked = subprocess.run(
            [*self._shell, "ip", "-brief", "link", "show", "br0", "up"], capture_output=True, check=False
        )
        return asked.returncode == 0 and b"br0" in asked.stdout

    def ip(self, *commands: str) -> None:
        """Run `ip` commands in the bridge's namespace."""
        _ip(self._shell, *commands)

    def host(self, name: str, *addresses: str) -> Host:
        """Add a host. No host can resolve its name until it's added with `Host.resolve`."""
        one = Host(self, name, addresses, len(self._hosts) + 1)
        self._hosts.append(one)
        return one

    def close(self) -> None:
        """Close all hosts. Processes on them must have been stopped before."""
        for host in self._hosts:
            host.close()
        stop_process(self._switch)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Forwarder:
    """A port that forwards to one server, like `docker run -p`, or to several, like a load balancer."""

    def __init__(self, host: Host, port: int, targets: Sequence[str]) -> None:
        self.targets = tuple(targets)
        self._process = spawn(
            [*host.shell, sys.executable, "-m", "tests.support.network.forwarder", str(port), *targets],
            folder=REPO,
            output=subprocess.DEVNULL,
            environment=python_environment(),
        )

    def close(self) -> None:
        stop_process(self._process)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class NetworkedServer(ZooKeeperServer):
    """A real ZooKeeper server on a host, with the standard ports. `address` is its own name and client port."""

    def __init__(self, host: Host, folder: Path, *, name: str = "", **options: Any) -> None:
        super().__init__(folder, **options)
        self.properties = {"java.net.preferIPv4Stack": "false", **self.properties}
        self.host = host
        self.name = name or host.name
        self.shell = host.shell

    def choose_ports(self) -> None:
        self.client_port, self.quorum_port, self.election_port, self.admin_port = 2181, 2888, 3888, 8080

    @property
    def address(self) -> str:
        return f"{self.name}:{self.client_port}"

    def launch(self) -> None:
        with self.host.entered():
            super().launch()

    def settings(self) -> dict[str, str]:
        ours = super().settings() | {"admin.serverAddress": "::", "quorumListenOnAllIPs": "true"}
        del ours["clientPortAddress"]
        if self.members:
            del ours["clientPort"]
        lines = {f"server.{one.number}": one.line for one in self.members if isinstance(one, NetworkedServer)}
        return {**ours, **lines, **self.config}

    @property
    def line(self) -> str:
        """Return this server's line in the ensemble's configuration."""
        return f"{self.name}:{self.quorum_port}:{self.election_port}:{self.role};{self.client_port}"

    def send_four_letter_word(self, word: str, timeout_s: float = ANSWER_TIMEOUT_S) -> str:
        with self.host.entered():
            return super().send_four_letter_word(word, timeout_s)


@contextlib.contextmanager
def ensemble_on(hosts: Sequence[Host], **options: Any) -> Iterator[list[NetworkedServer]]:
    """Run an ensemble with one server on each host. Each host must be able to resolve all names."""
    servers = [NetworkedServer(host, host.folder / "zookeeper", **options) for host in hosts]
    for number, server in enumerate(servers, 1):
        server.number, server.members = number, list(servers)
    try:
        for server in servers:
            server.launch()
        for server in servers:
            server.wait_ready(2 * patience_s())
        yield servers
    finally:
        for server in servers:
            server.close()


class NetworkedZkDash(ZkDashProcess):
    """zkdash on a host of a network."""

    def __init__(self, host: Host, folder: Path, config: str = "", *clusters: str) -> None:
        super().__init__(folder, config, *clusters, beside=host.pid)
        self._host = host

    def get(self, path: str, /, **headers: str) -> Answer:
        with self._host.entered():
            return super().get(path, **headers)


def _ip(shell: Sequence[str], *commands: str) -> None:
    subprocess.run([*shell, "ip", "-batch", "-"], input="\n".join(commands).encode(), check=True)


def _setns(descriptor: int) -> None:
    if ctypes.CDLL(None, use_errno=True).setns(descriptor, CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "setns")
