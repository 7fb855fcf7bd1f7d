"""Many viewers in one process, for bench.viewers: bare sockets with a minimal websocket implementation.

python -m bench.live_viewers PORT COUNT PATHS [WORD]: the viewers open the PATHS in turn, which are separated by spaces.
It prints "ready" when all have received their first state. For each input line, it waits until all have received
another message (containing WORD), and prints the median, the 99th percentile and the maximum of their arrival times
(monotonic ns), and the size of the first message in bytes.
"""

from __future__ import annotations

import asyncio
import itertools
import sys
import time

AT_ONCE = 200
QUIET_S = 0.3
LONGEST_S = 60.0
PING, PONG = 0x89, b"\x8a\x80" + bytes(4)
HEARTBEAT = b'{"now"'
BUFFER = bytearray(1 << 16)
"""Shared by all viewers. asyncio would allocate 256 KiB for each read, which takes longer than the server's write."""


def header(data: bytes, at: int) -> tuple[int, int, int] | None:
    """Return a frame's type, and the start and length of its payload; None if its header is incomplete."""
    short = data[at + 1] if at + 1 < len(data) else 0
    begin = at + (4 if short == 126 else 10 if short == 127 else 2)
    if len(data) < begin:
        return None
    return data[at], begin, short if short < 126 else int.from_bytes(data[at + 2 : begin])


class Viewer(asyncio.BufferedProtocol):
    """Receives messages. `at` is when the first one arrived since the last request."""

    def __init__(self, path: str, word: bytes) -> None:
        self.path = path
        self.word = word
        self.opened = asyncio.get_running_loop().create_future()
        self.at = 0
        self.size = 0
        self._rest = b""
        self._to_come = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        head = f"GET {self.path} HTTP/1.1\r\nHost: 127.0.0.1\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
        key = "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
        assert isinstance(transport, asyncio.Transport)
        self.transport = transport
        transport.write((head + key).encode())

    def get_buffer(self, _size: int) -> bytearray:
        return BUFFER

    def buffer_updated(self, size: int) -> None:
        data = bytes(BUFFER[:size])
        if not self.opened.done():
            assert data.startswith(b"HTTP/1.1 101"), data[:200]
            self.opened.set_result(None)
            data = data.partition(b"\r\n\r\n")[2]
        data = self._rest + data
        at, self._rest = self._to_come, b""
        while at < len(data):
            head = header(data, at)
            if head is None:
                self._rest, at = data[at:], len(data)
                break
            kind, begin, size = head
            if self.word and begin + size > len(data):  # the rest of the message may contain the word
                self._rest, at = data[at:], len(data)
                break
            if kind == PING:
                self.transport.write(PONG)  # silent clients are disconnected
            elif not data.startswith(HEARTBEAT, begin) and self.word in data[begin : begin + size]:
                self.at = self.at or time.monotonic_ns()
                self.size = self.size or size
            at = begin + size
        self._to_come = at - len(data)

    def connection_lost(self, error: Exception | None) -> None:
        if not self.opened.done():
            self.opened.set_exception(error or ConnectionResetError())


async def open_all(port: int, count: int, paths: list[str], word: bytes) -> list[Viewer]:
    loop, viewers = asyncio.get_running_loop(), []
    next_paths = itertools.cycle(paths)
    for begin in range(0, count, AT_ONCE):
        several = range(min(AT_ONCE, count - begin))
        opening = (loop.create_connection(lambda: Viewer(next(next_paths), word), "127.0.0.1", port) for _ in several)
        made = await asyncio.gather(*opening)
        viewers += [viewer for _, viewer in made]
        await asyncio.gather(*(viewer.opened for _, viewer in made))
    return viewers


async def main() -> None:
    port, count, paths, word = int(sys.argv[1]), int(sys.argv[2]), sys.argv[3].split(), "".join(sys.argv[4:])
    viewers = await open_all(port, count, paths, word.encode())
    await asyncio.sleep(QUIET_S)
    loop = asyncio.get_running_loop()
    print("ready", flush=True)
    while await loop.run_in_executor(None, sys.stdin.readline):
        for viewer in viewers:
            viewer.at = viewer.size = 0
        print("looking", flush=True)
        end = time.monotonic() + LONGEST_S
        while missing := sum(not viewer.at for viewer in viewers):
            assert time.monotonic() < end, f"{missing} viewers got nothing within {LONGEST_S} s"
            await asyncio.sleep(0.05)
        times = sorted(viewer.at for viewer in viewers)
        print(times[count // 2], times[min(count - 1, count * 99 // 100)], times[-1], viewers[0].size, flush=True)
        await asyncio.sleep(QUIET_S)


if __name__ == "__main__":
    asyncio.run(main())
