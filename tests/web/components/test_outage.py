"""What a cluster's page says about an outage: the first step, and the affected clients."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import AsyncMock

import pytest

from tests.support.builders.verdicts import view_of
from zkdash.ensemble.failures import choose_first_step
from zkdash.history import HistoryService
from zkdash.web.components.outage import (
    AffectedClients,
    read_impact,
)

ADDRESS = ("zk9", 2181)
STATUS = """ssh -- zk1 "systemctl status '*keeper*'\""""


@pytest.mark.parametrize(
    ("servers", "what", "why", "command"),
    [
        ("2 × down, not serving", "Check that ZooKeeper is running on zk1 or zk2.",
         "Bringing one back restores quorum.", STATUS),
        ("3 × down", "Check that ZooKeeper is running on zk1 or zk2 or zk3.", "Bringing two back restores quorum.",
         STATUS),
        ("3 × silent", "Check the host and network of zk1 or zk2 or zk3.",
         "Bringing two back restores quorum.", "echo srvr | nc -w 5 zk1 2181"),
        ("3 × not serving", "Check the log on zk1 or zk2 or zk3, and the network between the servers.", "",
         "echo srvr | nc zk1 2181"),
        ("down", "Check that ZooKeeper is running on zk1.", "", STATUS),
        ("not serving", "Check the log on zk1.", "", "echo srvr | nc zk1 2181"),
        ("not reachable", "The rule's advice.", "", "nc -vz zk9 2181"),
    ],
)  # fmt: skip
def test_first_step_names_servers_and_a_command(servers: str, what: str, why: str, command: str) -> None:
    step = choose_first_step(view_of(servers), "The rule's advice.", ADDRESS)
    assert (step.what, step.why, step.command) == (what, why, command)


def test_a_host_is_quoted_in_the_command() -> None:
    assert choose_first_step(view_of("not reachable"), "", ("a;reboot", 2181)).command == "nc -vz 'a;reboot' 2181"


def test_impact_has_singular_and_plural() -> None:
    assert AffectedClients(0, 1, 0).impact.startswith("1 client connection was affected")
    assert AffectedClients(0, 122, 393).impact == (
        "122 client connections were affected, not counting zkdash's own. The cluster had 393 ephemeral znodes."
    )


def history_with(own_sessions: int = 0, **metrics: dict[str, list[Any]]) -> HistoryService:
    """Return a history with these values by server. Each is a number, (minimum, average, maximum) or None."""
    series = {
        (server, metric): [(value, value, value) if isinstance(value, int) else value for value in values]
        for metric, servers in metrics.items()
        for server, values in servers.items()
    }
    read_series = AsyncMock(return_value=SimpleNamespace(series=series, step_ms=10_000))
    return cast(HistoryService, SimpleNamespace(series=read_series, count_own_sessions=lambda *_: own_sessions))


async def test_impact_is_the_most_that_the_servers_reported_at_once() -> None:
    """After an earlier outage, the clients of zk1 had gone to zk2, and only some had come back."""
    history = history_with(
        num_alive_connections={"zk1": [20, None, 3], "zk2": [None, 20, 1]},
        ephemerals_count={"zk1": [7, None, 2], "zk2": [7, 7, 2]},
    )

    assert await read_impact(history, "prod", 5) == AffectedClients(5, 20, 7)


async def test_clients_that_moved_to_another_server_are_counted_once() -> None:
    history = history_with(num_alive_connections={"zk1": [5, 5, None], "zk2": [11, (11, 13, 16), 16]})

    assert await read_impact(history, "prod", 5) == AffectedClients(5, 16, 0)


async def test_own_connections_are_not_affected_clients() -> None:
    with_commit_check = history_with(own_sessions=2, num_alive_connections={"zk1": [1, 2, 3, 2]})
    with_new_clients = history_with(own_sessions=2, num_alive_connections={"zk1": [2, 2, 7]})

    assert await read_impact(with_commit_check, "prod", 5) is None
    assert await read_impact(with_new_clients, "prod", 5) == AffectedClients(5, 5, 0)
