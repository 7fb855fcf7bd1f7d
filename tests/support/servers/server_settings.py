"""Servers as people configure them. A test with the fixture `configured_server` runs with each of the settings."""

from __future__ import annotations

import contextlib
import enum
from collections.abc import Callable, Iterator
from functools import cache

import pytest

from tests.support.servers.zookeeper import ZooKeeperServer
from zkdash.demo import LOOPBACK


class ServerSettings(enum.Enum):
    """(The allowed four-letter words, whether AdminServer is on)."""

    DEFAULTS = ("srvr", True)
    """ZooKeeper's own defaults, from 3.5 to 3.9."""
    CHART = ("srvr,mntr,ruok", False)
    """What images and Helm charts set."""
    EVERYTHING = ("*", True)

    def __init__(self, whitelist: str, admin: bool) -> None:
        self.whitelist = whitelist
        self.admin = admin


@pytest.fixture(scope="session")
def server_with(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Callable[[ServerSettings], ZooKeeperServer]]:
    """A function that returns the server with these settings. All tests share it: never stop or freeze it."""
    with contextlib.ExitStack() as stack:

        @cache
        def start(settings: ServerSettings) -> ZooKeeperServer:
            folder = tmp_path_factory.mktemp(settings.name.lower())
            return stack.enter_context(ZooKeeperServer(folder, whitelist=settings.whitelist, admin=settings.admin))

        yield start


@pytest.fixture(params=ServerSettings, ids=lambda settings: settings.name.lower())
def server_settings(request: pytest.FixtureRequest) -> ServerSettings:
    """Each of the settings in turn."""
    settings: ServerSettings = request.param
    return settings


@pytest.fixture
def configured_server(
    server_with: Callable[[ServerSettings], ZooKeeperServer], server_settings: ServerSettings
) -> ZooKeeperServer:
    """The shared server with `server_settings`."""
    return server_with(server_settings)


def admin_url(server: ZooKeeperServer) -> str:
    """Return the value for zkdash's option `admin`. Without an AdminServer, nothing listens there."""
    return f"http://{LOOPBACK}:{server.admin_port}/commands"
