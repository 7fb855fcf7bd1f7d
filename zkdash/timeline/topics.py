"""The message about the event log."""

from __future__ import annotations

from zkdash.common.bus import Topic
from zkdash.timeline.events import Event

EVENT_RECORDED: Topic[[Event]] = Topic("Event.recorded!")
"""An event has been committed."""
