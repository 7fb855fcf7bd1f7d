"""A made-up past, so that the timelines of the demo and of the pictures have something to show."""

from __future__ import annotations

import random
from collections.abc import Iterator, Mapping
from typing import Any

from zkdash.common.clock import now_ms
from zkdash.store import Store, events, server_history
from zkdash.store.queries import change, insert_one
from zkdash.store.schema import runs

_SESSION_TIMEOUT_MS = 6_000


async def record_history(
    url: str, outages: Mapping[str, int], roles: Mapping[str, Mapping[str, str]], length_ms: int
) -> None:
    """Store the history of a zkdash that watched for `length_ms` and has just ended.

    `outages` has their number for each cluster, and `roles` the role of each server of some clusters.
    """
    now = now_ms()
    begin = now - length_ms
    transitions = [row for name, number in outages.items() for row in _transitions(name, number, begin, now)]
    transitions.sort(key=lambda row: int(row["at"]))
    unchanged = {"at": begin, "was": None, "restarted": False, "epoch": None, "version": "", "why": ""}
    states = [
        unchanged | {"cluster": cluster, "server": address, "now": role}
        for cluster, servers in roles.items()
        for address, role in servers.items()
    ]

    store = Store(url)
    await store.open()
    try:
        async with store.begin() as connection:
            state = {"started_at": begin, "alive_at": now}
            run = await insert_one(connection, runs, state)
            numbered = [row | {"run_id": run, "seq": seq} for seq, row in enumerate(transitions, 1)]
            await events.add(connection, numbered, state | {"id": run})
            await change(connection, runs, run, stopped_at=now)
            await server_history.add_state_changes(connection, states)
    finally:
        await store.close()


def _transitions(cluster: str, outages: int, begin: int, end: int) -> Iterator[dict[str, Any]]:
    """Yield the events of one cluster. Each outage has its own share of the time, so that none overlap."""
    chance = random.Random(cluster)  # noqa: S311 - a made-up history need not be unguessable
    steps = [(begin, "LOST", "starting"), (begin + 300, "CONNECTED", "connected")]
    for number in range(outages):
        start = begin + int((number + chance.uniform(0.1, 0.7)) * (end - begin) / outages)
        steps.append((start, "SUSPENDED", "connection-lost"))
        if number == 0 or chance.random() < 0.5:
            steps.append((start + _SESSION_TIMEOUT_MS, "LOST", "session-timeout"))
            steps.append((start + chance.randrange(90_000, 420_000), "CONNECTED", "connected"))
        else:
            steps.append((start + chance.randrange(800, 4_000), "CONNECTED", "reconnected"))

    same = {"kind": "state", "cluster": cluster, "session_id": None, "server": None, "about": None}
    same |= {"reason": "", "rule": "", "subject": ""}
    was, since = None, begin
    for at, state, cause in steps:
        lasted_ms = None if was is None else at - since
        yield same | {"at": at, "cause": cause, "from_state": was, "to_state": state, "lasted_ms": lasted_ms}
        was, since = state, at
