"""What the demo prints in the terminal."""

from __future__ import annotations

import contextlib
import sys
import threading
import time
from collections.abc import Iterator

from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError

from zkdash.common import StartError

REMINDER_INTERVAL_S = 10.0


@contextlib.contextmanager
def waiting_for(what: str) -> Iterator[None]:
    """Say now and then what a slow block is waiting for. Raises StartError if the block times out or fails."""
    is_done = threading.Event()
    started_at = time.monotonic()

    def remind() -> None:
        while not is_done.wait(REMINDER_INTERVAL_S):
            print_line(f"still waiting for {what} ({time.monotonic() - started_at:.0f} s)")

    reminder = threading.Thread(target=remind, name="reminder", daemon=True)
    reminder.start()
    try:
        yield
    except (OSError, KazooException, KazooTimeoutError) as error:
        raise StartError(
            f"the demo gave up waiting for {what}: {str(error) or type(error).__name__}. "
            "If this machine is busy, stop other programs, or use --small"
        ) from error
    finally:
        is_done.set()
        reminder.join()


def print_event(line: str) -> None:
    """Print an event with the local time."""
    print_line(f"{time.strftime('%H:%M:%S')}  {line}")


def print_line(line: str) -> None:
    with contextlib.suppress(OSError):  # the output may be closed
        sys.stdout.write(f"{line}\n")
        sys.stdout.flush()
