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
    is_confirmed: bool = False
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
    packets_received: int = -1
    paths: tuple[str, ...] | None = None
    """The ephemeral znodes that were removed with it."""
    last_absent_at: int | None = None
    """When the leader didn't have it yet."""
    renewed_at: int | None = None
    """When the leader first showed its last time of expiry."""

    @property
    def opened_after(self) -> int | None:
        """The earliest time when it can have been opened. None if it may be much older than zkdash's first sight."""
        return self.opened_at or self.last_absent_at  # without the exact time: the last dump that lacked it

    @property
    def began_at(self) -> int:
        """When it was opened, or first seen."""
        return self.opened_at or self.first_listed_at or 0

    @property
    def expired_at(self) -> int:
        """For an expired session: when it ended."""
        return self.ended_at or 0

    @property
    def silent_since(self) -> int:
        """For an expired session: the last time when its client can have been heard."""
        return self.expired_at - self.timeout_ms

    @property
    def last_used_at(self) -> int | None:
        """For an expired session: when its client last used it. Without a timeout, only the leader's dumps tell."""
        return self.silent_since if self.timeout_ms else self.renewed_at

    @property
    def is_known_to_own_nothing(self) -> bool:
        """Whether it certainly had no ephemeral znodes."""
        return self.paths is not None and not self.paths

    @property
    def ping_interval_ms(self) -> int:
        """How often an idle client pings."""
        return self.timeout_ms // PINGS_PER_TIMEOUT

    @property
    def fatal_gap_ms(self) -> int:
        """How long a server must be away to cost the session. One interval may have passed since the last ping."""
        return self.timeout_ms * (PINGS_PER_TIMEOUT - 1) // PINGS_PER_TIMEOUT

    @property
    def had_open_connection(self) -> bool:
        """For an expired session: whether its connection was still listed long after the client's last ping."""
        if self.last_listed_at is None:
            return False
        # A connection that had closed with the last ping would have been gone for almost the whole timeout.
        unlisted_ms = self.expired_at - self.last_listed_at
        return unlisted_ms < self.fatal_gap_ms


def is_brief_use(used_ms: int, timeout_ms: int, tick_ms: int) -> bool:
    """Return whether a session was only used until about when its first ping was due."""
    first_ping_after_ms = timeout_ms // PINGS_PER_TIMEOUT
    return used_ms < first_ping_after_ms + 2 * tick_ms
