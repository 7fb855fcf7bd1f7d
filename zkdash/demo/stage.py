"""Cause troubles on the demo's own servers and clients, and undo them. All calls block."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence

from zkdash.common.words import listed
from zkdash.demo import troubles
from zkdash.demo.freezing_client import FreezingClient
from zkdash.demo.output import waiting_for
from zkdash.demo.sample_data import StoppableSessions
from zkdash.demo.servers import ZooKeeperServer
from zkdash.demo.troubles import Trouble

PAUSE_BETWEEN_FAILURES_S = 4.0
"""Long enough for probes to tell which server failed first."""
ReportProgress = Callable[[str], None]


class Stage:
    """Has one trouble at a time. In the small demo, `orders_servers` is only the `search_server`."""

    def __init__(
        self,
        orders_servers: Sequence[ZooKeeperServer],
        search_server: ZooKeeperServer,
        client: FreezingClient,
        brokers: StoppableSessions,
        find_connected_address: Callable[[], str | None],
    ) -> None:
        self._orders_servers = orders_servers
        self._search_server = search_server
        self._client = client
        self._brokers = brokers
        self._are_brokers_stopped = False
        self._find_connected_address = find_connected_address
        self._failed_servers: list[ZooKeeperServer] = []

    def cause(self, trouble: Trouble, report: ReportProgress) -> str:
        """Cause a trouble, and return its description. Only a lost quorum may follow a stopped follower at once."""
        if trouble is troubles.FROZEN_CLIENT:
            report("Freezing the client")
            self._client.freeze()
            return trouble.description
        if trouble is troubles.STOPPED_BROKERS:
            report("Stopping the brokers")
            self._brokers.kill()
            self._are_brokers_stopped = True
            return trouble.description

        servers = self._choose_servers(trouble)
        for server in servers:
            if trouble in (troubles.FROZEN_MEMBER, troubles.FROZEN_ONLY_SERVER):
                report(f"Freezing {_name(server)}")
                server.freeze()
            else:
                report(f"Stopping {_name(server)}")
                if server is not servers[0]:
                    time.sleep(PAUSE_BETWEEN_FAILURES_S)
                server.kill()
            self._failed_servers.append(server)
        return trouble.description.format(servers=listed(map(_name, self._failed_servers)))

    def undo(self, report: ReportProgress) -> None:
        """Let the clients go on, and wait until all servers are serving again."""
        self._client.thaw()
        if self._are_brokers_stopped:
            self._brokers.launch()
            self._are_brokers_stopped = False
        if self._failed_servers:
            report(f"Bringing back {listed(map(_name, self._failed_servers))}")
        for server in self._failed_servers:
            if server.running:
                server.thaw()
            else:
                server.launch()

        # Only now, because a server needs the others for a quorum. One that was left alone must rejoin, too.
        with waiting_for("ZooKeeper to serve again"):
            for server in (*self._failed_servers, *self._orders_servers):
                server.wait_ready()
        self._failed_servers = []

    def _choose_servers(self, trouble: Trouble) -> list[ZooKeeperServer]:
        if trouble not in (troubles.STOPPED_FOLLOWER, troubles.LOST_QUORUM, troubles.FROZEN_MEMBER):
            return [self._search_server]

        address = self._find_connected_address()
        connected = next((each for each in self._orders_servers if each.address == address), self._orders_servers[0])
        if trouble is troubles.FROZEN_MEMBER:
            return [connected]

        # zkdash's session stays on its server, and a follower fails first: so there is no needless election.
        others = [each for each in self._orders_servers if each is not connected and each not in self._failed_servers]
        failed_count = 2 if trouble is troubles.LOST_QUORUM else 1
        return sorted(others, key=_is_leader)[: failed_count - len(self._failed_servers)]


def _is_leader(server: ZooKeeperServer) -> bool:
    return "Mode: leader" in server.send_four_letter_word("srvr")


def _name(server: ZooKeeperServer) -> str:
    return f"server.{server.number}" if server.number else "the server"
