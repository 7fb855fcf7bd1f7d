"""How long tests wait, adjusted to the speed of the machine.

Only a test that fails reaches a deadline, so deadlines are far longer than necessary. A test that checks durations
measures them with `tests.support.stopwatch` instead.
"""

from __future__ import annotations

import os
import time

PATIENCE_S = 30.0
"""The deadline on two idle cores."""
MAX_SLOWNESS = 8.0
"""Deadlines grow no further, so that a failing test also ends on an overloaded machine."""
_ORDINARY_S = 0.0083
"""The CPU time of `_work` on a core of 2.4 GHz."""


def _work() -> float:
    began = time.thread_time()
    sum(number * number % 7 for number in range(100_000))
    return time.thread_time() - began


CORES = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
SLOW_CORE = max(1.0, min(_work() for _ in range(3)) / _ORDINARY_S)


def slowness() -> float:
    """Return how many times longer things take now than on two idle, ordinary cores; at most MAX_SLOWNESS."""
    # The load is the number of processes that already compute. Another one shares the cores with all of them.
    crowding = max(1.0, (os.getloadavg()[0] + 1) / CORES, 2 / CORES)
    return min(SLOW_CORE * crowding, MAX_SLOWNESS)


def patience_s() -> float:
    """Return how many seconds to wait now for something that must happen."""
    return PATIENCE_S * slowness()


def brief_s() -> float:
    """Return a short deadline in seconds, for tests that let it expire. It leaves time for what must happen before."""
    return round(0.3 * slowness(), 1)


PROBE_S = round(0.5 * min(4.0, slowness()), 1)
"""How often servers are probed in tests, and how long a probe may take."""
SESSION_TIMEOUT_S = round(4.0 * min(3.0, slowness()), 1)
"""The timeout of ZooKeeper sessions that a test lets expire. It survives pauses of the test runner."""
PATIENT = {"ZKDASH_TEST_ANSWERS": f"{patience_s():.0f}"}
"""The environment of each zkdash in tests. Pages wait for a paused ZooKeeper server instead of showing an error."""
IMPATIENT = {"ZKDASH_TEST_ANSWERS": ""}
"""The environment of a zkdash with its real timeouts."""
SLOW_CALLBACKS = {"ZKDASH_TEST_SLOW_CALLBACKS": "yes"}
"""The environment of a zkdash that logs each callback of more than 100 ms."""
ONLY_PUSHES = {"ZKDASH_TEST_ONLY_PUSHES": "yes"}
"""The environment of a zkdash with periodic rendering turned off."""
SAMPLES = {"ZKDASH_TEST_SAMPLES": "2"}
"""The environment of a zkdash that records frequent changes every 2 seconds instead of every 10."""
