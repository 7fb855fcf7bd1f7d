"""A restart of zkdash neither forgets what probes have proven, nor claims more."""

from __future__ import annotations

import pytest

from tests.simulation.player import play_and_judge
from tests.simulation.stories import write

pytestmark = pytest.mark.gate


def read_problems(*steps):
    outcome = play_and_judge(write(*steps, 20, "read clusters/orders", 1, "start 1", 10, voters=1))
    return [cluster["status"]["problem"] for cluster in outcome.responses_by_url["clusters/orders"]]


def test_server_that_was_down_stays_down():
    assert read_problems("kill 1", 20, "read clusters/orders", 1, "restart 2") == ["no-quorum", "no-quorum"]


def test_server_that_was_not_seen_to_fail_is_only_unreachable():
    """zkdash may have moved, for example into a container, whose localhost refuses connections."""
    assert read_problems("restart 5", 2, "kill 1") == ["unreachable"]
