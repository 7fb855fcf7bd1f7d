"""A host name whose address changes, in a hosts file that only zkdash sees, if the user has permission to mount one."""

from __future__ import annotations

from pathlib import Path

from tests.support.network.faults import Proxy
from tests.support.network.networks import with_hosts
from zkdash.demo import stop_process

HOSTS = ("127.0.0.1", "127.0.0.2")
"""All have the same length, so that the file always has a complete line."""


class Named:
    """A server with a name, a port and two addresses, one of them in use. `pid` is a process that can resolve the name.

    Without permission to mount, there is no such process, and the address is used instead of the name. Faults affect
    the network in use.
    """

    def __init__(self, name: str, target: str, file: Path) -> None:
        self._file = file
        first = Proxy(target)
        self._networks = (first, Proxy(target, host=HOSTS[1], port=first.port))
        self._used = 0
        file.write_text(f"{HOSTS[0]} {name}\n127.0.0.1 localhost\n")
        self._seeing = with_hosts(file)
        self.pid = self._seeing.pid if self._seeing else 0
        self.address = f"{name}:{first.port}" if self.pid else first.address

    @property
    def network(self) -> Proxy:
        """Return the network in use."""
        return self._networks[self._used]

    def leave(self) -> None:
        """Stop listening at the address."""
        self.network.refuse()

    def move(self) -> None:
        """Move the server and its name to the other address."""
        self._used = 1 - self._used
        self.network.heal()
        with self._file.open("r+") as file:
            file.write(HOSTS[self._used])

    def __enter__(self) -> Named:
        self.network.start()
        return self

    def __exit__(self, *_: object) -> None:
        for network in self._networks:
            network.close()
        if self._seeing:
            stop_process(self._seeing)
