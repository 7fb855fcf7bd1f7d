"""What a cluster's container would have seen, and its recording in the event log."""

from __future__ import annotations

from tests.support.until import until
from zkdash.common.events import Cause, EventKind, Observation, State
from zkdash.timeline.events import Event
from zkdash.timeline.service import EventService

T0 = 1_750_000_000_000


def starting(cluster: str, at: int = T0) -> Observation:
    return Observation(cluster, at, EventKind.STATE, Cause.STARTING, None, State.LOST)


def connected(cluster: str, at: int = T0, lasted_ms: int = 100) -> Observation:
    return Observation(
        cluster, at, EventKind.STATE, Cause.CONNECTED, State.LOST, State.CONNECTED, -2, "127.0.0.1:2181", lasted_ms
    )


def suspended(cluster: str, at: int = T0) -> Observation:
    return Observation(
        cluster, at, EventKind.STATE, Cause.CONNECTION_LOST, State.CONNECTED, State.SUSPENDED, -2, "127.0.0.1:2181", 900
    )


def lost(cluster: str, at: int = T0, cause: Cause = Cause.SESSION_TIMEOUT, reason: str = "no answer") -> Observation:
    return Observation(
        cluster, at, EventKind.STATE, cause, State.SUSPENDED, State.LOST, -2, "127.0.0.1:2181", 10_000, reason
    )


def notice(cluster: str, cause: Cause, at: int = T0, reason: str = "") -> Observation:
    return Observation(cluster, at, EventKind.NOTICE, cause, reason=reason)


async def record(service: EventService, *observations: Observation) -> list[Event]:
    """Record observations, and return the events after the commit."""
    heard = service._bus.heard["Event.recorded!"]
    before = len(heard)
    for observation in observations:
        service.record(observation)
    await until(lambda: len(heard) == before + len(observations), what="Event.recorded!")
    return heard[before:]
