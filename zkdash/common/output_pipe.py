"""Read the output of a program whose children may outlive it, and zkdash too."""

from __future__ import annotations

import asyncio
import contextlib
import os
import subprocess
import threading

from zkdash.common.log import get_logger

L = get_logger(__name__)
_READ_CHUNK_BYTES = 65_536
_DISCARD_IN_BACKGROUND = ("/bin/sh", "-c", "exec 3<&0; cat <&3 &")
"""Without the copy in descriptor 3, the shell would give a background command /dev/null as its input."""


class OutputPipe:
    """Keeps the first `max_bytes` that programs write to `write_end`, and discards the rest. Raises OSError."""

    def __init__(self, max_bytes: int) -> None:
        self.beginning = bytearray()
        self._max_bytes = max_bytes
        self._has_ended = asyncio.Event()
        self._read_end, write_end = os.pipe()
        self.write_end = os.fdopen(write_end, "wb")
        asyncio.get_running_loop().add_reader(self._read_end, self._read)

    async def wait_for_end(self, at_most_s: float) -> None:
        """Wait until all programs have closed the pipe."""
        self.write_end.close()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(at_most_s):
                await self._has_ended.wait()

    def close(self) -> None:
        """Stop reading. Programs that still have the pipe can go on writing to it."""
        asyncio.get_running_loop().remove_reader(self._read_end)
        self.write_end.close()
        try:
            if not self._has_ended.is_set():
                _discard_until_end(self._read_end)
        except OSError as error:
            L.warning("Processes that a command has started can't write output.", struct_data={"error": f"{error}"})
        finally:
            os.close(self._read_end)

    def _read(self) -> None:
        chunk = os.read(self._read_end, _READ_CHUNK_BYTES)  # doesn't block: it's ready, and has no other reader
        self.beginning += chunk[: self._max_bytes - len(self.beginning)]
        if not chunk:
            asyncio.get_running_loop().remove_reader(self._read_end)
            self._has_ended.set()


def _discard_until_end(read_end: int) -> None:
    """Leave a pipe to a process that ends with its last writer. Without a reader, SIGPIPE would kill the writers."""
    shell = subprocess.Popen(  # noqa: S603 - fixed arguments
        _DISCARD_IN_BACKGROUND,
        stdin=read_end,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        env={"PATH": os.defpath},
        cwd="/",
        start_new_session=True,
    )
    threading.Thread(target=shell.wait, name="zkdash: reap a shell", daemon=True).start()
