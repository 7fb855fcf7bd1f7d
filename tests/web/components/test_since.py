"""Since when the sentence about a cluster has been true."""

from __future__ import annotations

import pytest

from zkdash.alerts.incidents import LOST, Incident
from zkdash.web.components.cluster_state import find_situation_start
from zkdash.zookeeper.container import ClusterStatus
from zkdash.zookeeper.states import Cause, Severity, State


def incident(opened_at: int, flapping_since: int | None = None) -> Incident:
    cause = Cause.SESSION_TIMEOUT
    return Incident(1, "a", LOST, "", Severity.CRITICAL, cause, "", opened_at, 1, opened_at, True, flapping_since)


@pytest.mark.parametrize(
    ("state", "shown", "changed_at", "incidents", "since"),
    [
        (State.CONNECTED, "connected", None, [], 100),
        (State.CONNECTED, "connected", 150, [], 150),
        (State.CONNECTED, "connected", 50, [], 100),
        (State.LOST, "lost", None, [incident(40)], 40),
        (State.LOST, "lost", None, [incident(40, flapping_since=60)], 100),
    ],
)
def test_since_is_when_the_sentence_became_true(
    state: State, shown: str, changed_at: int | None, incidents: list[Incident], since: int
) -> None:
    status = ClusterStatus(state, Cause.CONNECTED, 100, None, None, "", 10.0)
    assert find_situation_start(status, shown, changed_at, incidents) == since
