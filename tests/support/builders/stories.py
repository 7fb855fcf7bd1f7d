"""Made-up evidence of an outage."""

from __future__ import annotations

from typing import Any

from zkdash.common.events import Cause, EventKind, State
from zkdash.ensemble.server_states import ServerState, ServerStateChange
from zkdash.status.evidence import Evidence
from zkdash.timeline.events import Event

T0 = 1_750_000_000_000
LEADING = {"zk1": ServerState.FOLLOWER, "zk2": ServerState.LEADER, "zk3": ServerState.FOLLOWER}


def moved(at_s: float, cause: Cause, before: State, after: State, server: str = "zk1") -> Event:
    return Event("prod", T0 + round(at_s * 1000), EventKind.STATE, cause, before, after, 1, server, 5_000, id=1)


SUSPENDED = moved(0, Cause.CONNECTION_LOST, State.CONNECTED, State.SUSPENDED)
LOST = moved(10, Cause.SESSION_TIMEOUT, State.SUSPENDED, State.LOST)
BACK = moved(20, Cause.CONNECTED, State.LOST, State.CONNECTED)


def change(
    at_s: float,
    server: str,
    was: ServerState | None,
    now: ServerState,
    *,
    restarted: bool = False,
    epoch: int | None = 4,
    since_s: float | None = None,
    **others: Any,
) -> ServerStateChange:
    since = None if since_s is None else T0 + round(since_s * 1000)
    return ServerStateChange("prod", server, T0 + round(at_s * 1000), was, now, restarted, epoch, since=since, **others)


def evidence(
    *changes: ServerStateChange, first: dict[str, ServerState] | None = None, first_s: float = -60, **others: object
) -> Evidence:
    """Return evidence of three servers that were healthy a minute earlier, and of these changes since then."""
    before = [change(first_s, server, None, stand) for server, stand in (LEADING if first is None else first).items()]
    given: dict[str, object] = {"transitions": (SUSPENDED, LOST, BACK), "now": T0 + 60_000, "is_probed_often": True}
    given |= {"servers_with_uptime": frozenset(change.server for change in before), **others}
    return Evidence(changes=(*before, *sorted(changes, key=lambda one: one.at)), **given)  # type: ignore[arg-type]  # a test's shorthand
