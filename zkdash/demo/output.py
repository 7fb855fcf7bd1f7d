"""What the demo prints in the terminal."""

from __future__ import annotations

import contextlib
import sys
import time


def print_event(line: str) -> None:
    """Print an event with the local time."""
    print_line(f"{time.strftime('%H:%M:%S')}  {line}")


def print_line(line: str) -> None:
    with contextlib.suppress(OSError):  # the output may be closed
        sys.stdout.write(f"{line}\n")
        sys.stdout.flush()
