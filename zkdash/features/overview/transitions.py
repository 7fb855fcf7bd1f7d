"""The latest transitions of zkdash's session. They are kept in memory, so that a card needs no database for them."""

from __future__ import annotations

from typing import NamedTuple

from zkdash.common.events import Cause, State
from zkdash.zookeeper.states import ClusterStatus

MAX_TRANSITIONS = 4
"""Enough for CONNECTED, SUSPENDED, LOST and CONNECTED again."""
PROBE_DELAY_MS = 15_000
"""The session may have moved to another server before a probe finds that its own has failed."""


class Transition(NamedTuple):
    state: State
    at: int


type Transitions = tuple[Transition, ...]
"""The oldest comes first."""


def add_transition(earlier: Transitions, session: ClusterStatus) -> Transitions:
    """Return the transitions up to the session's current state. There are none while zkdash is starting."""
    if session.cause in (Cause.STARTING, Cause.STOPPED):
        return ()
    if earlier and earlier[-1].state is session.state:
        earlier = earlier[:-1]
    return (*earlier, Transition(session.state, session.since))[-MAX_TRANSITIONS:]


def keep_those_of_failure(transitions: Transitions, failed_at: int) -> Transitions:
    """Return the transitions since the session was connected before a failure; none if it wasn't affected."""
    connected = [index for index, each in enumerate(transitions) if each.state is State.CONNECTED]
    is_connected = len(transitions) - 1 in connected
    began_at = failed_at - PROBE_DELAY_MS if is_connected else failed_at
    kept = transitions[max((index for index in connected if transitions[index].at <= began_at), default=0) :]
    return () if is_connected and len(kept) == 1 else kept
