"""Real ZooKeeper servers with the options that tests need."""

from __future__ import annotations

import re
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from zkdash.demo import LOOPBACK, servers, wait_until
from zkdash.demo.servers import START_TIMEOUT_S


class ZooKeeperServer(servers.ZooKeeperServer):
    """One ZooKeeper server.

    `config` adds or overrides settings in zoo.cfg. `properties` are Java system properties, and `java_options` further
    arguments for java. `whitelist` lists the four-letter words that the server answers. `admin` enables its AdminServer
    on `admin_port`.

    These attributes can be changed before a start: `observer` makes it an observer, without a vote. `dynamic` allows
    reconfiguring the running ensemble. `peer_ports` maps numbers of other members to the ports where this server
    reaches their quorum ports, for example through a proxy. `shell` is put before the java command.
    """

    def __init__(
        self,
        folder: Path | None = None,
        *,
        config: Mapping[str, str] | None = None,
        properties: Mapping[str, str] | None = None,
        whitelist: str = "*",
        admin: bool = False,
        java_options: Sequence[str] = (),
    ) -> None:
        self.config = dict(config or {})
        self.properties = dict(properties or {})
        self.admin = admin
        self.java_options = tuple(java_options)
        self.shell: tuple[str, ...] = ()
        self.observer = False
        self.dynamic = False
        self.peer_ports: dict[int, int] = {}
        super().__init__(folder, whitelist=whitelist)

    def settings(self) -> dict[str, str]:
        ours = super().settings() | {"admin.enableServer": str(self.admin).lower()}
        ours |= {f"server.{member.number}": self._line_of(member) for member in self.members}
        if self.dynamic:
            ours |= {"reconfigEnabled": "true", "standaloneEnabled": "false"}
            ours = {key: value for key, value in ours.items() if not key.startswith("clientPort")}
        if self.observer:
            ours["peerType"] = "observer"
        return {**ours, **self.config}

    def _line_of(self, member: Any) -> str:
        quorum_port = self.peer_ports.get(member.number, member.quorum_port)
        line = f"{LOOPBACK}:{quorum_port}:{member.election_port}"
        return f"{line}:{member.role};{member.address}" if self.dynamic or member.observer else line

    @property
    def own_line(self) -> str:
        """The line about this server in the configuration of its ensemble, as `reconfig` needs it."""
        return f"server.{self.number}={self._line_of(self)}"

    @property
    def role(self) -> str:
        """The server's type in the ensemble: participant or observer."""
        return "observer" if self.observer else "participant"

    def build_java_command(self) -> list[str]:
        properties = (f"-D{key}={value}" for key, value in self.properties.items())
        return [*self.shell, *super().build_java_command(), *self.java_options, *properties]

    def mode(self) -> str:
        """Return the server's mode, such as leader, follower or standalone; empty if it isn't serving requests."""
        match = re.search(r"^Mode: (\w+)", self.send_four_letter_word("srvr"), re.MULTILINE)
        return match[1] if match else ""

    def zxid(self) -> int:
        """Return the last zxid that the server has processed. Raises ConnectionError if it isn't serving requests."""
        match = re.search(r"^Zxid: (0x[0-9a-f]+)", self.send_four_letter_word("srvr"), re.MULTILINE)
        if not match:
            raise ConnectionError(f"{self.address} reports no zxid")
        return int(match[1], 16)


class Ensemble(servers.Ensemble):
    """Several servers that form a ZooKeeper ensemble. `options` are passed to each `ZooKeeperServer`."""

    servers: list[ZooKeeperServer]

    def __init__(self, size: int = 3, folder: Path | None = None, **options: Any) -> None:
        self.folder = folder or Path(tempfile.mkdtemp(prefix="zkdash-zookeeper-"))
        self.servers = [ZooKeeperServer(self.folder / f"server-{number}", **options) for number in range(1, size + 1)]
        for number, server in enumerate(self.servers, 1):
            server.number, server.members = number, self.servers

    def leader(self, deadline_s: float = START_TIMEOUT_S) -> ZooKeeperServer:
        """Return the leader, after waiting for an election if necessary. Raises TimeoutError after `deadline_s`."""
        return wait_until(
            lambda: next((server for server in self.servers if server.running and server.mode() == "leader"), None),
            deadline_s,
            "a leader",
        )

    def followers(self) -> list[ZooKeeperServer]:
        """Return the current followers."""
        return [server for server in self.servers if server.running and server.mode() == "follower"]

    def server_at(self, address: str) -> ZooKeeperServer:
        """Return the server with the client address "host:port"."""
        return next(server for server in self.servers if server.address == address)

    def zxid(self) -> int:
        """Return the highest zxid that any running server has processed."""
        return max(server.zxid() for server in self.servers if server.running)
