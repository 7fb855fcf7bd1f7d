"""Fixtures for commands that run in the process of the tests."""

import pytest

from zkdash.cli import backup


@pytest.fixture(autouse=True)
def usual_priority(monkeypatch):
    """A process can't get its priority back."""
    monkeypatch.setattr(backup, "NICENESS", 0)
