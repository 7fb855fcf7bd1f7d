"""The message about the event log."""

from __future__ import annotations

from zkdash.common.bus import Topic
from zkdash.timeline.events import Event

EVENT_RECORDED: Topic[[Event]] = Topic("Event.recorded!")
"""An event has been committed."""
HISTORY_MOVED: Topic[[]] = Topic("History.moved!")
"""All that was stored under a cluster's former name has its new one now."""
