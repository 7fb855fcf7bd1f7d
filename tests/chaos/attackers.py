"""Hostile clients of one zkdash on this machine: `python -m tests.chaos.attackers PORT SHARE_PATH SECONDS`.

They connect only to 127.0.0.1, from several loopback addresses, and stop by themselves. The number of attacks of each
kind is printed as JSON.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import resource
import socket
import sys
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from urllib.parse import urlencode

HOST = "127.0.0.1"
CROWDED = tuple(f"127.0.0.{number}" for number in range(2, 7))
"""The source addresses of half-open requests, which exceed the allowed number of connections."""
ADDRESSES = tuple(f"127.0.0.{number}" for number in range(10, 30))
"""The source addresses of all other attacks, with a few attackers each. 127.0.0.1 is for normal users."""
HALF_OPEN, SLOW_READERS, GUESSERS, VIEWERS, SCRAMBLERS = 900, 20, 20, 6, 4
"""The number of concurrent attackers of each kind."""
WANTED = ("half_open", "read_nothing", "guess: 429", "view: 200", "scramble: 400")
"""The attacks that must have taken place, with their expected results."""
MOST_S = 300.0
"""How much longer they may continue if the machine is too busy for some attacks."""
READ_S, LIES_S = 20.0, 8.0
"""How long they wait for a response, and how long they leave one unread."""
PAUSE_S = 0.05
USER = "ada"
UNDER_WAY = "under way\n"
"""The first line of the output, as soon as zkdash has reacted to an attack."""
Attack = Callable[[int], Awaitable[str]]


class Attackers:
    """All attackers. `done` counts the completed attacks of each kind."""

    def __init__(self, port: int, share: str, lasts_s: float) -> None:
        self.done: Counter[str] = Counter()
        self._port = port
        self._share = share
        self._until = time.monotonic() + lasts_s

    async def attack(self) -> None:
        """Attack until the time is up and every kind of attack has taken place."""
        kinds: dict[Attack, int] = {
            self._half_open: HALF_OPEN,
            self._read_nothing: SLOW_READERS,
            self._guess: GUESSERS,
            self._view: VIEWERS,
            self._scramble: SCRAMBLERS,
        }
        everybody = asyncio.gather(
            *(self._again(attack, number) for attack, count in kinds.items() for number in range(count))
        )
        while time.monotonic() < self._until + (MOST_S if missing(self.done) else 0):  # noqa: ASYNC110 - it is a time
            await asyncio.sleep(PAUSE_S)
        everybody.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await everybody

    async def _again(self, attack: Attack, number: int) -> None:
        while True:
            try:
                result = await attack(number)
            except (OSError, EOFError, TimeoutError) as error:
                result = type(error).__name__
            if not self.done:
                sys.stdout.write(UNDER_WAY)
                sys.stdout.flush()
            self.done[f"{attack.__name__.strip('_')}: {result}"] += 1
            await asyncio.sleep(PAUSE_S)

    @contextlib.asynccontextmanager
    async def _connected(  # type: ignore[no-untyped-def]  # a reader and a writer
        self, number: int, *, window: int = 0, addresses: tuple[str, ...] = ADDRESSES
    ):
        connection = socket.socket()
        connection.setblocking(False)
        connection.bind((addresses[number % len(addresses)], 0))
        if window:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, window)
        try:
            await asyncio.get_running_loop().sock_connect(connection, (HOST, self._port))
            reader, writer = await asyncio.open_connection(sock=connection, limit=window or 1 << 16)
        except BaseException:
            connection.close()
            raise
        try:
            yield reader, writer
        finally:
            writer.transport.abort()

    async def _half_open(self, number: int) -> str:
        """Start a request, and slowly add headers."""
        async with self._connected(number, addresses=CROWDED) as (reader, writer):
            writer.write(b"GET / HTTP/1.1\r\nHost: localhost\r\n")
            while True:
                writer.write(b"X-More: more\r\n")
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(1.0):
                        return "answered" if await reader.read(1) else "closed"

    async def _read_nothing(self, number: int) -> str:
        """Request a long page, and don't read it."""
        async with self._connected(number, window=4096) as (_, writer):
            writer.write(self._request("GET", self._share) * 3)
            await asyncio.sleep(LIES_S)
        return "left"

    async def _guess(self, number: int) -> str:
        """Try a password for an existing or unknown user."""
        user = USER if number % 2 else f"user{number}"
        form = urlencode({"user": user, "password": f"{time.monotonic()}", "next": "/"}).encode()
        return await self._ask(number, self._request("POST", "/sign-in", form))

    async def _view(self, number: int) -> str:
        """Open the share link."""
        return await self._ask(number, self._request("GET", self._share))

    async def _scramble(self, number: int) -> str:
        """Send invalid HTTP."""
        return await self._ask(number, b"GET / HTTP/1.1\r\nBad Header: s3cret\r\n\r\n" * 10)

    async def _ask(self, number: int, request: bytes) -> str:
        async with self._connected(number) as (reader, writer):
            writer.write(request)
            async with asyncio.timeout(READ_S):
                status = (await reader.readline()).decode().split(" ")[1:2]
                while await reader.read(1 << 16):
                    pass
            return "".join(status) or "closed"

    def _request(self, method: str, path: str, form: bytes = b"") -> bytes:
        lines = [f"{method} {path} HTTP/1.1", f"Host: localhost:{self._port}", "Sec-Fetch-Site: same-origin"]
        lines += ["Content-Type: application/x-www-form-urlencoded", f"Content-Length: {len(form)}"] if form else []
        return "\r\n".join([*lines, "Connection: close", "", ""]).encode() + form


def missing(done: Mapping[str, int]) -> list[str]:
    """Return the attacks that haven't taken place."""
    return [name for name in WANTED if not any(one.startswith(name) for one in done)]


def main() -> None:
    port, share, lasts_s = int(sys.argv[1]), sys.argv[2], float(sys.argv[3])
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    attackers = Attackers(port, share, lasts_s)
    asyncio.run(attackers.attack())
    sys.stdout.write(json.dumps(attackers.done))


if __name__ == "__main__":
    main()
