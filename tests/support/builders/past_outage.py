"""Record a past outage of three servers, with their samples."""

from __future__ import annotations

from collections.abc import Iterator

from tests.support.until import until
from tests.support.website.site import Site, config_of
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind, Observation, State
from zkdash.common.spans import MINUTE_MS
from zkdash.ensemble.server_states import ServerState, ServerStateChange
from zkdash.status.outages import Outage
from zkdash.store import server_history
from zkdash.store.outages import OutageFilter
from zkdash.store.rows import to_row
from zkdash.store.schema import Connection

SERVERS = ZK1, ZK2, ZK3 = "zk1:2181", "zk2:2181", "zk3:2181"
MARGIN_MS = 5 * MINUTE_MS


async def record_past_outage(site: Site, name: str, duration_ms: int = 200_000, *, flaps: int = 0) -> Outage:
    """Add a cluster that lost its quorum a while ago. Meanwhile, its third server went down so many times."""
    end = now_ms() - 2 * MARGIN_MS
    start = end - duration_ms
    change_rows = [to_row(change) for change in _list_changes(name, start, end, flaps)]
    await site.platform.store.write(server_history.add_state_changes, change_rows)
    await site.platform.store.write(_add_samples, name, start, end)

    transitions = (
        (start - MARGIN_MS, Cause.STARTING, None, State.LOST),
        (start - MARGIN_MS, Cause.CONNECTED, State.LOST, State.CONNECTED),
        (start, Cause.CONNECTION_LOST, State.CONNECTED, State.SUSPENDED),
        (start + 40_000, Cause.SESSION_TIMEOUT, State.SUSPENDED, State.LOST),
        (end, Cause.CONNECTED, State.LOST, State.CONNECTED),
    )
    for at, cause, *states in transitions:
        site.platform.events.record(Observation(name, at, EventKind.STATE, cause, *states, session_id=1, server=ZK1))
    site.add(config_of(name))
    site[name].connect()
    await until(lambda: site.platform.outages.find(OutageFilter((name,)), 1), what="the outage's record")
    await site.settled()
    (outage,) = await site.platform.outages.find(OutageFilter((name,)), 2)
    return outage


def _list_changes(name: str, start: int, end: int, flaps: int) -> Iterator[ServerStateChange]:
    steps = [
        (start - MARGIN_MS, ZK1, ServerState.LEADER),
        (start - MARGIN_MS, ZK2, ServerState.FOLLOWER),
        (start - MARGIN_MS, ZK3, ServerState.FOLLOWER),
        (start - 80_000, ZK2, ServerState.DOWN),
        (start, ZK1, ServerState.DOWN),
        (start, ZK3, ServerState.NOT_SERVING),
        (end - 1000, ZK1, ServerState.FOLLOWER),
        (end - 1000, ZK3, ServerState.LEADER),
        (end + 45_000, ZK2, ServerState.FOLLOWER),
    ]
    for number in range(1, flaps + 1):
        at = start + number * (end - start) // (flaps + 1)
        steps += [(at, ZK3, ServerState.DOWN), (at + 5000, ZK3, ServerState.NOT_SERVING)]

    states: dict[str, ServerState] = {}
    for at, server, state in sorted(steps):
        why = "connection refused" if state is ServerState.DOWN else ""
        yield ServerStateChange(name, server, at, states.get(server), state, version="3.9.3", why=why)
        states[server] = state


async def _add_samples(connection: Connection, name: str, start: int, end: int) -> None:
    ids = await server_history.find_or_create_server_ids(connection, [(name, server) for server in SERVERS])
    times = [*range(start - MARGIN_MS, start, 10_000), *range(end, end + 2 * MARGIN_MS, 10_000)]
    for server_id in ids.values():
        rows = [
            {
                "server_id": server_id,
                "at": at,
                "ok": True,
                "role": "follower",
                "way": "admin",
                "took_ms": 1,
                "num_alive_connections": 270,
                "packets_received": at + at % 7001,
            }
            for at in times
        ]
        await server_history.add_samples(connection, rows)
