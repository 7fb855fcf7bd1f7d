"""Hostile clients for some seconds. For longer runs: python -m tests.chaos.hostile."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.chaos.attackers import LIES_S
from tests.chaos.hostile import attack

LENGTH_S = LIES_S
"""Long enough for each kind of attack, and for an outage in the middle of them."""


@pytest.mark.realtime  # how late LOST is reported
@pytest.mark.zookeeper
@pytest.mark.timeout(600)
def test_hostile_clients_do_not_disturb_the_monitoring(tmp_path: Path) -> None:
    assert attack(tmp_path, LENGTH_S) == []
