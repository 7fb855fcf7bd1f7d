"""The settings of a container in an asab application. tests/integration/test_asab_application.py compares with asab."""

from __future__ import annotations

import pytest

from zkdash.config import ConfigError
from zkdash.config.container import read_container_config


@pytest.fixture(autouse=True)
def _no_servers_in_the_environment(monkeypatch):
    monkeypatch.delenv("ASAB_ZOOKEEPER_SERVERS", raising=False)


def test_relative_url_is_below_the_configured_path():
    assert read_container_config("zk", {"servers": "a", "path": "base/"}, "zookeeper:./etc").path == "/base/etc"


def test_options_for_the_connection_are_used_and_no_further_sessions_are_opened():
    config = read_container_config("zk", {"servers": "a", "timeout": 30, "tls": True, "auth": "me:secret"}, None)

    assert config.session_timeout_s == 30
    assert config.tls is not None
    assert config.auth == (("digest", "me:secret"),)
    assert (config.sync_every_s, config.commit_every_s) == (0, 0)


@pytest.mark.parametrize(
    ("options", "z_path", "message"),
    [
        ({}, None, r"\[zk\]: no servers: .* or set \$ASAB_ZOOKEEPER_SERVERS$"),
        ({}, "zookeper://a/b", "z_path = zookeper://a/b: write zookeeper://"),
        ({"servers": "a:2181/kafka"}, None, "has no chroot"),
        ({"servers": "a", "timeout": "soon"}, None, "timeout = soon"),
        ({"servers": "a", "auth": "secret"}, None, r"auth = \(hidden\): write user:password"),
    ],
)
def test_invalid_settings_are_named(options, z_path, message):
    with pytest.raises(ConfigError, match=message):
        read_container_config("zk", options, z_path)
