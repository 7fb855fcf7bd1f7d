"""asab's PubSub with typed topics, so that mypy checks the arguments of publishers and handlers.

Declare a `Topic` beside its publisher, usually in the package's `topics.py`. Give a new one a single frozen dataclass
as its argument. docs/reference/extending.md lists the public topics.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Concatenate, ParamSpec

if TYPE_CHECKING:
    import asab

P = ParamSpec("P")


@dataclass(frozen=True)
class Topic[**P]:
    """A type of message, with the types of its arguments: `RENAMED: Topic[[str]] = Topic(name)`."""

    name: str

    def subscriber(self, bus: Bus, handler: Callable[Concatenate[str, P], object]) -> Subscriber:
        """Return a subscriber for `Service.subscribers`. The handler gets the topic's name, and then its arguments."""
        return Subscriber(bus.PubSub, self.name, handler)

    def subscribe(self, bus: Bus, handler: Callable[Concatenate[str, P], object]) -> None:
        """Call a handler for as long as its object exists."""
        self.subscriber(bus, handler).subscribe()


TICK: Topic[[]] = Topic("Application.tick!")
"""Every second."""
MINUTE: Topic[[]] = Topic("Application.tick/60!")
HOUSEKEEPING: Topic[[]] = Topic("Application.housekeeping!")
"""Once a night."""
HUP: Topic[[]] = Topic("Application.hup!")


@dataclass(frozen=True, slots=True)
class Subscriber:
    """A handler for a topic, which a service subscribes while it runs."""

    pubsub: asab.PubSub
    message: str
    handler: Callable[..., object]

    def subscribe(self) -> None:
        self.pubsub.subscribe(self.message, self.handler)

    def unsubscribe(self) -> None:
        self.pubsub.unsubscribe(self.message, self.handler)


class Bus:
    """Delivers messages on the event loop.

    asab keeps only weak references, so a handler must be a method of an object that lives on.
    """

    def __init__(self, pubsub: asab.PubSub) -> None:
        self.PubSub = pubsub

    def publish(self, topic: Topic[P], /, *arguments: P.args, **keywords: P.kwargs) -> None:
        self.PubSub.publish(topic.name, *arguments, **keywords)
