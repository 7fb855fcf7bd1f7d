"""Let the code in a test's own process wait for a ZooKeeper server that a busy machine has paused."""

from __future__ import annotations

import pytest

from tests.support.deadlines import patience_s
from tests.support.in_zkdash.constants import PAGE_TIMEOUTS

TIMEOUTS = (
    *PAGE_TIMEOUTS,
    "zkdash.ensemble.prober.FULL_PROBE_TIMEOUT_S",
    "zkdash.features.znodes.crawls.FIRST_RESULTS_TIMEOUT_S",
    "zkdash.zookeeper.admin.commands.ADMIN_SERVER_TIMEOUT_S",
    "zkdash.zookeeper.admin.commands.CONNECT_S",
)
"""A zkdash in its own process keeps the others as they are, because its tests freeze servers and watch crawls."""
LONG_SESSION_S = 40.0
"""The longest session timeout that the servers of the tests grant."""


def extend_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Extend the timeouts until the end of the test."""
    for timeout in TIMEOUTS:
        monkeypatch.setattr(timeout, patience_s())
