"""The clock that gives events their times, which is the same in all replicas: the machine's clock plus an offset.

A standby replica chooses the offset to match the active one, and the active one slowly reduces its offset to 0. The
timeline calls this "the log's time".
"""

from __future__ import annotations

from zkdash.common.clock import now_ms
from zkdash.replicas.lease import choose_clock_offset_ms, step_offset_towards_zero
from zkdash.replicas.peers import Peers


class EventClock:
    """This replica's event clock."""

    def __init__(self, peers: Peers) -> None:
        self.offset_ms = 0
        """How far the event clock is ahead of this machine's clock."""
        self.clock_minus_database_ms = 0
        """How far this machine's clock is ahead of PostgreSQL's."""
        self._peers = peers
        self._last_measured_clock_offset_ms: int | None = None

    def read_ms(self) -> int:
        """Return the time that an event would get now (UTC ms)."""
        return now_ms() + self.offset_ms

    def follow_active_replica(self, active_id: str) -> None:
        """Give events the same times as the active replica does, even if the machines' clocks differ."""
        active = self._peers.find_replica(active_id)
        if active is None or active.id == self._peers.own_id:
            return

        # Both replicas know how their clocks differ from PostgreSQL's, which tells how they differ from each other.
        measured_offset_ms = active.event_clock_minus_database_ms - self.clock_minus_database_ms
        if self._last_measured_clock_offset_ms is None:
            self._last_measured_clock_offset_ms = measured_offset_ms  # the first measurement needs no confirmation

        self.offset_ms = choose_clock_offset_ms(
            current_offset_ms=self.offset_ms,
            previous_measurement_ms=self._last_measured_clock_offset_ms,
            latest_measurement_ms=measured_offset_ms,
        )
        self._last_measured_clock_offset_ms = measured_offset_ms

    def approach_own_clock(self) -> None:
        """Shrink an offset adopted from the previous active replica, slowly so that event times don't jump."""
        self.offset_ms = step_offset_towards_zero(self.offset_ms)
