"""Let the code in a test's own process wait for a ZooKeeper server that a busy machine has paused."""

from __future__ import annotations

import pytest

from tests.support.deadlines import patience_s

TIMEOUTS = (
    "zkdash.ensemble.prober.FULL_PROBE_TIMEOUT_S",
    "zkdash.features.help.go.ZNODES_TIMEOUT_S",
    "zkdash.web.live.service.MAX_CATCH_UP_S",
    "zkdash.features.znodes.crawls.FIRST_RESULTS_TIMEOUT_S",
    "zkdash.znodes.children.STATS_S",
    "zkdash.znodes.sorting.AT_ONCE_S",
    "zkdash.zookeeper.admin.commands.ADMIN_SERVER_TIMEOUT_S",
    "zkdash.zookeeper.admin.commands.COMMAND_TIMEOUT_S",
    "zkdash.zookeeper.admin.commands.CONNECT_S",
)
"""After these, zkdash goes on with less data."""
LONG_SESSION_S = 40.0
"""The longest session timeout that the servers of the tests grant."""


def extend_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Extend the timeouts until the end of the test."""
    for timeout in TIMEOUTS:
        monkeypatch.setattr(timeout, patience_s())
