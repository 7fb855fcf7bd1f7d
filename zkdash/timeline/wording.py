"""Say what happened in an event, and not which rule is true. Pure."""

from __future__ import annotations

from zkdash.timeline.events import Event
from zkdash.zookeeper.states import Cause, explain

HAPPENINGS = {
    "restarted": "{subject} restarted.",
    "election": "The servers held an election.",
}
"""The rules that stay true for some minutes after something has happened, and what that was."""


def what_happened(event: Event) -> str:
    """Describe an event in a sentence that needs neither the name of its rule nor its subject beside it."""
    if event.cause is Cause.FIRING and event.rule in HAPPENINGS:
        return HAPPENINGS[event.rule].format(subject=event.subject or "A server")
    return explain(event.cause, event.reason)
