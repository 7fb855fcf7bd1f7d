"""kill -9 at random moments loses nothing: `python -m tests.support.processes.kills 1000` does it more often."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.processes.kills import kill

pytestmark = [pytest.mark.gate, pytest.mark.slow]  # it starts several processes


async def test_random_kills_lose_no_notification(tmp_path: Path) -> None:
    found = await kill(10, tmp_path)
    assert found["runs"] == 10
    assert found["incidents"] >= 1
