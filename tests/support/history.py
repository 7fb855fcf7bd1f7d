"""Recording events, for tests of the log."""

from __future__ import annotations

from tests.support.until import until
from zkdash.common.events import Observation
from zkdash.timeline.events import Event
from zkdash.timeline.service import EventService


async def record(service: EventService, *observations: Observation) -> list[Event]:
    """Record observations, and return the events after the commit."""
    heard = service._bus.heard["Event.recorded!"]
    before = len(heard)
    for observation in observations:
        service.record(observation)
    await until(lambda: len(heard) == before + len(observations), what="Event.recorded!")
    return heard[before:]
