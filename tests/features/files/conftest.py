"""Fixtures for the tests of ZooKeeper's files."""

import pytest

from tests.support.servers.server_files import recording  # noqa: F401  # a fixture


@pytest.fixture
def tmp_path(tmp_path):
    """A directory without neighbours, because zkdash looks for a dataLogDir among them."""
    (tmp_path / "only").mkdir()
    return tmp_path / "only"
