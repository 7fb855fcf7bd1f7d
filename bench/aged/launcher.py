"""zkdash, which does its nightly housekeeping when it gets SIGUSR2. Takes zkdash's arguments.

From then on, it keeps the longest stall of its event loop (ms) in the file STALL_FILE beside its configuration.
"""

from __future__ import annotations

import asyncio
import signal
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from zkdash.cli.program import main

STALL_FILE = "longest-stall"
TICK_S = 0.005
WRITER = ThreadPoolExecutor(1)
"""On the event loop, writing during a backup would be a stall itself."""


def note_stall(due_at: float | None = None, longest_s: float = 0.0) -> None:
    """Run again and again on the event loop. It has stood for as long as a call is late."""
    loop = asyncio.get_running_loop()
    if due_at is not None and loop.time() - due_at > longest_s:
        longest_s = loop.time() - due_at
        WRITER.submit(save_stall, longest_s)
    loop.call_later(TICK_S, note_stall, loop.time() + TICK_S, longest_s)


def save_stall(longest_s: float) -> None:
    draft = Path(sys.argv[-1]).with_name(f"{STALL_FILE}.draft")
    draft.write_text(f"{1000 * longest_s}")
    draft.replace(draft.with_name(STALL_FILE))


def start_housekeeping(*_: object) -> None:
    import asab.abc.singleton

    from zkdash.common.bus import HOUSEKEEPING

    (app,) = (each for each in asab.abc.singleton.Singleton._instances.values() if isinstance(each, asab.Application))
    app.Loop.call_soon_threadsafe(app.PubSub.publish, HOUSEKEEPING.name)
    app.Loop.call_soon_threadsafe(note_stall)


if __name__ == "__main__":
    signal.signal(signal.SIGUSR2, start_housekeeping)
    sys.exit(main())
