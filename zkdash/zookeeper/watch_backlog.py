"""Notice when a server has more watch events than zkdash can receive. Pure.

A server keeps unsent events in its heap, without a limit, for as long as the session lasts. Replies wait in the same
queue, so the events that arrive between a request and its reply show how long that queue was.
"""

from __future__ import annotations

from collections import deque
from typing import NamedTuple

MAX_LAG_S = 5.0
MIN_BACKLOG_BYTES = 64 * 1024
"""Fewer events do a server no harm, however late they are."""


class _Request(NamedTuple):
    """When a request or ping was sent (monotonic), and how many bytes had arrived until then."""

    sent_at: float
    event_bytes: int
    reply_bytes: int


class WatchBacklog:
    """Follows the requests, replies and events of a connection that began at `now` (monotonic)."""

    def __init__(self, now: float) -> None:
        self._event_bytes = 0
        self._reply_bytes = 0
        self._unanswered: deque[_Request] = deque()
        self._last_answered = _Request(now, event_bytes=0, reply_bytes=0)

    @property
    def complete_until(self) -> float:
        """The time (monotonic) up to which the events of all changes have arrived."""
        return self._last_answered.sent_at

    @property
    def needs_ping(self) -> bool:
        """Whether many events are arriving, and no request is under way to measure their lag."""
        return not self._unanswered and self._event_bytes - self._last_answered.event_bytes > MIN_BACKLOG_BYTES

    def note_request(self, now: float) -> None:
        self._unanswered.append(_Request(now, self._event_bytes, self._reply_bytes))

    def note_reply(self, size: int) -> None:
        self._reply_bytes += size
        if self._unanswered:
            self._last_answered = self._unanswered.popleft()

    def note_event(self, size: int) -> None:
        self._event_bytes += size

    def is_too_long(self, now: float) -> bool:
        """Return whether a reply is late, and events are to blame rather than a stall or other replies."""
        if not self._unanswered:
            return False
        oldest = self._unanswered[0]
        event_bytes = self._event_bytes - oldest.event_bytes
        reply_bytes = self._reply_bytes - oldest.reply_bytes
        return now - oldest.sent_at > MAX_LAG_S and event_bytes > max(MIN_BACKLOG_BYTES, reply_bytes)
