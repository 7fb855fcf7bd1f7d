"""`make test-apps` runs these tests: they start real software, which takes minutes and a lot of memory."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.fakes.webhook import HookSink
from tests.support.servers.keycloak import Keycloak
from tests.support.servers.software import Programs


@pytest.fixture
def programs(tmp_path: Path) -> Iterator[Programs]:
    """The programs of a test."""
    one = Programs(tmp_path)
    yield one
    one.close()


@pytest.fixture
def sink() -> Iterator[HookSink]:
    """A receiver of notifications."""
    with HookSink().serving() as one:
        yield one


@pytest.fixture(scope="session")
def keycloak(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Keycloak]:
    """One Keycloak for all tests, because it starts slowly."""
    with closing(Programs(tmp_path_factory.mktemp("keycloak"))) as programs:
        yield Keycloak(programs)
