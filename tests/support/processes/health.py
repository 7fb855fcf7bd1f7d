"""Log lines that a healthy zkdash never writes."""

from __future__ import annotations

import math
import re

from tests.support.stopwatch import TooSlow

SLOW_S = 0.1
_SLOW = re.compile(r"Executing .* took (\d+\.\d+) seconds")
_BROKEN = re.compile(
    r"Traceback \(most recent call last\)|Task exception was never retrieved|was never awaited"
    r"|Task was destroyed but it is pending|ResourceWarning|Unclosed "
)


def troubles(log: str, *, slow_s: float = SLOW_S) -> list[str]:
    """Return the lines that show a bug: tracebacks, forgotten tasks, slow callbacks."""
    return [line for line in log.splitlines() if _BROKEN.search(line) or _seconds(line) > slow_s]


def assert_healthy(found: list[str], message: str) -> None:
    """Fail if `troubles` has found anything; with TooSlow if that's only slow callbacks."""
    if troubles("\n".join(found), slow_s=math.inf):
        raise AssertionError(message)
    if found:
        raise TooSlow(message)


def _seconds(line: str) -> float:
    match = _SLOW.search(line)
    return float(match[1]) if match else 0.0
