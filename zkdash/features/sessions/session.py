"""One session of a client, as far as zkdash knows it."""

from __future__ import annotations

from dataclasses import dataclass

PINGS_PER_TIMEOUT = 3
"""How often an idle client pings within its session timeout."""


@dataclass(slots=True, eq=False)
class Session:
    """A session. Times are UTC ms by zkdash's clock; None, "" and a timeout of 0 mean unknown."""

    id: int
    opened_at: int | None = None
    timeout_ms: int = 0
    ended_at: int | None = None
    has_expired: bool | None = None
    """Whether the servers ended it, not its client."""
    is_end_confirmed: bool = False
    """Whether a transaction says how it ended."""
    address: str = ""
    server: str = ""
    earlier_servers: tuple[tuple[str, int], ...] = ()
    """The servers that it has left, each with the time when the next one first listed it."""
    first_listed_at: int | None = None
    last_listed_at: int | None = None
    disconnected_at: int | None = None
    """When its server first listed its connections without this one."""
    client_alive_after: int | None = None
    """A server received something from the client after this time."""
    packets_received: int | None = None
    """Its server's count at `last_listed_at`."""
    ephemeral_paths: tuple[str, ...] | None = None
    """The ephemeral znodes that were removed with it."""
    absent_from_dump_at: int | None = None
    """When the leader didn't have it yet."""
    last_renewed_at: int | None = None
    """When the leader first showed its last time of expiry."""

    @property
    def earliest_opened_at(self) -> int | None:
        """The earliest time when it can have been opened. None if it may be much older than zkdash's first sight."""
        return self.opened_at or self.absent_from_dump_at  # without the exact time: the last dump that lacked it

    @property
    def began_at(self) -> int:
        """When it was opened, or first seen."""
        return self.opened_at or self.first_listed_at or 0  # 0: before anything that zkdash has seen

    @property
    def expired_at(self) -> int:
        """For an expired session: when it ended."""
        return self.ended_at or 0  # only asked of expired sessions, which always have an end

    @property
    def silent_since(self) -> int:
        """For an expired session: the last time when its client can have been heard."""
        # A session expires one timeout after the last sign of its client.
        return self.expired_at - self.timeout_ms

    @property
    def last_used_at(self) -> int | None:
        """For an expired session: when its client last used it."""
        is_timeout_known = self.timeout_ms != 0
        return self.silent_since if is_timeout_known else self.last_renewed_at

    @property
    def has_certainly_no_ephemerals(self) -> bool:
        """Whether it certainly had no ephemeral znodes."""
        return self.ephemeral_paths is not None and not self.ephemeral_paths

    @property
    def ping_interval_ms(self) -> int:
        """How often an idle client pings."""
        return self.timeout_ms // PINGS_PER_TIMEOUT

    @property
    def min_outage_to_expire_ms(self) -> int:
        """How long a server must be away to cost the session."""
        # The timeout without one ping interval, which may have passed before the outage began.
        return self.timeout_ms * (PINGS_PER_TIMEOUT - 1) // PINGS_PER_TIMEOUT

    @property
    def had_open_connection(self) -> bool:
        """For an expired session: whether its connection was still listed long after the client's last ping."""
        if self.last_listed_at is None:
            return False
        # A connection that had closed with the last ping would have been gone for almost the whole timeout.
        unlisted_ms = self.expired_at - self.last_listed_at
        return unlisted_ms < self.min_outage_to_expire_ms


def is_brief_use(used_ms: int, timeout_ms: int, tick_ms: int) -> bool:
    """Return whether a session was only used until about when its first ping was due."""
    first_ping_after_ms = timeout_ms // PINGS_PER_TIMEOUT
    tolerance_ms = 2 * tick_ms  # the leader only checks sessions once per tick
    return used_ms < first_ping_after_ms + tolerance_ms
