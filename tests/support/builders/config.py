"""Configurations from text, for tests."""

from __future__ import annotations

import os
import textwrap
from collections.abc import Mapping
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from tests.support.deadlines import slowness
from tests.support.servers.timeouts import LONG_SESSION_S
from zkdash.config import Config, load
from zkdash.config.ini import ConfigError
from zkdash.config.rules import rule_options
from zkdash.rules.catalog import is_about_data

QUIET = "\n".join(
    [
        "[rules]",
        *(f"{rule.key} = off" for rule in rule_options().values() if rule.unit is not None or is_about_data(rule.name)),
    ]
)
"""Disables the rules that depend on the machine's load or on the applications in sample data."""
ENVIRON = {"HOME": "/home/ada"}


def scaled_delays(cluster_options: str = "") -> str:
    """Return [zookeeper], [alerts] and [rules] for restarts and elections, which take longer on a slow machine.

    These are the default delays and session timeout, multiplied by its slowness. The rules about slow servers are off.
    """
    times = slowness()
    return f"""\
[zookeeper]
session_timeout = {min(10 * times, LONG_SESSION_S):.0f}s
{cluster_options}
[alerts]
suspended_for = {5 * times:.0f}s
[rules]
no_leader = for {5 * times:.0f}s
quorum_at_risk = for {30 * times:.0f}s
server_down = for {60 * times:.0f}s
average_latency = off
outstanding_requests = off
fsync = off
"""


def load_here(files: list[Path], environ: Mapping[str, str], clusters: tuple[str, ...] = (), **more: Any) -> Config:
    """Call `load` with `os.environ` set to `environ`. Unlike a dict, `os.environ` rejects invalid keys."""
    with mock.patch.dict(os.environ, environ, clear=True):
        return load(files, os.environ, clusters, **more)


class Configured:
    """Writes text to real files of one folder and loads them."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder

    def file(self, text: str | bytes, name: str = "zkdash.conf") -> Path:
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(text if isinstance(text, bytes) else textwrap.dedent(text).encode())
        return path

    def __call__(
        self, text: str | bytes, environ: Mapping[str, str] | None = None, clusters: tuple[str, ...] = ()
    ) -> Config:
        return load_here([self.file(text)], ENVIRON | dict(environ or {}), clusters)

    def errors(
        self, text: str | bytes, environ: Mapping[str, str] | None = None, clusters: tuple[str, ...] = ()
    ) -> list[str]:
        """Return the error messages as users see them, without the folder; [] if the text is valid."""
        try:
            self(text, environ, clusters)
        except ConfigError as error:
            return [str(one).replace(f"{self.folder}/", "") for one in error.errors]
        return []

    def error(self, text: str | bytes, environ: Mapping[str, str] | None = None, clusters: tuple[str, ...] = ()) -> str:
        """Return the only error."""
        lines = self.errors(text, environ, clusters)
        if len(lines) != 1:
            pytest.fail(f"{len(lines)} errors instead of one: {lines}")
        return lines[0]
