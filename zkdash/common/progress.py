"""Show how far long work has come."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from typing import Self

Progress = Callable[[str, float], None]
"""Receives the current step, such as "Reading snapshot.1f4", and how much of it is done, from 0 to 1."""

TERMINAL_INTERVAL_S = 1.0
LOG_INTERVAL_S = 10.0
_CLEAR_LINE = "\r\x1b[K"


def no_progress(step: str, share_done: float) -> None:
    """Show nothing."""


class TerminalProgress:
    """Writes progress to standard error: a terminal gets one line that changes, a log gets a line now and then."""

    def __init__(self) -> None:
        self._is_terminal = sys.stderr.isatty()
        self._interval_s = TERMINAL_INTERVAL_S if self._is_terminal else LOG_INTERVAL_S
        self._written_at = time.monotonic()
        self._has_open_line = False

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.clear()

    def __call__(self, step: str, share_done: float) -> None:
        if time.monotonic() - self._written_at < self._interval_s:
            return

        line = f"{step}: {share_done:.0%}"
        sys.stderr.write(f"{_CLEAR_LINE}{line}" if self._is_terminal else f"{line}\n")
        sys.stderr.flush()
        self._written_at = time.monotonic()
        self._has_open_line = self._is_terminal

    def clear(self) -> None:
        """Remove the line from the terminal, before the result is printed."""
        if self._has_open_line:
            sys.stderr.write(_CLEAR_LINE)
            sys.stderr.flush()
            self._has_open_line = False
