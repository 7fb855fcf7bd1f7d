"""Slow down guessing: delays after failed sign-ins and wrong share links, and rate limits."""

from __future__ import annotations

import asyncio
import ipaddress
import math
import time
from collections import Counter
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import NamedTuple

from cachetools import FIFOCache

MAX_WAITING_GUESSES = 10
"""The maximum number of guesses from one source that wait for an answer. Further ones are rejected."""
FAILURES_WITHOUT_DELAY = 3
"""The number of failures before there is a delay. The delay then doubles with each further failure."""
MAX_REMEMBERED = 10_000
"""The number of accounts and addresses for which failures are remembered. The oldest are forgotten first."""
MAX_NAME_CHARS = 200


@dataclass(frozen=True, slots=True)
class Delays:
    """The first delay, the longest one, and how long after the last failure all failures are forgotten."""

    first_s: float
    longest_s: float
    forget_s: float


USER_DELAYS = Delays(1.0, 30.0, 3600.0)
"""The longest delay for an account is short, so that an attacker can't lock out its owner."""
ADDRESS_DELAYS = Delays(1.0, 900.0, 3600.0)
SHARE_LINK_DELAYS = Delays(0.5, 8.0, 600.0)


class TooManyGuesses(Exception):
    """Too many guesses from one source are waiting for an answer."""


class FailureKey(NamedTuple):
    delays: Delays
    subject: str
    """The user or the source whose failures are counted."""


@dataclass(slots=True)
class Failures:
    count: int
    last_at: float


class FailureCounter:
    """Counts failed attempts. `clock` returns monotonic seconds."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._failures_by_key: FIFOCache[FailureKey, Failures] = FIFOCache(MAX_REMEMBERED)

    def __len__(self) -> int:
        return len(self._failures_by_key)

    def add(self, key: FailureKey) -> None:
        """Count a failure."""
        count = self._get_recent_failures(key).count + 1
        self._failures_by_key[key] = Failures(count, last_at=self._clock())

    def take_back(self, key: FailureKey) -> None:
        """Subtract one failure."""
        failures = self._failures_by_key.get(key)
        if failures is not None:
            failures.count -= 1
            if failures.count <= 0:
                del self._failures_by_key[key]

    def forget(self, key: FailureKey) -> None:
        """Forget all failures, because an attempt succeeded."""
        self._failures_by_key.pop(key, None)

    def delay_s(self, key: FailureKey) -> float:
        """Return the required delay between the last failure and the next attempt, in seconds."""
        count = self._get_recent_failures(key).count
        if count < FAILURES_WITHOUT_DELAY:
            return 0.0

        doublings = min(count - FAILURES_WITHOUT_DELAY, 30)  # so that the power can't overflow
        return min(key.delays.first_s * 2.0**doublings, key.delays.longest_s)

    def wait_s(self, key: FailureKey) -> float:
        """Return the remaining delay in seconds."""
        return max(0.0, self._get_recent_failures(key).last_at + self.delay_s(key) - self._clock())

    def _get_recent_failures(self, key: FailureKey) -> Failures:
        failures = self._failures_by_key.get(key)
        if failures is None or self._clock() - failures.last_at > key.delays.forget_s:
            return Failures(count=0, last_at=-math.inf)
        return failures


class GuessThrottle:
    """Slows down guessing of share links and their passwords: each source gets one answer at a time, after a delay."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._failures = FailureCounter(clock)
        self._locks: dict[str, asyncio.Lock] = {}
        self._waiting_counts = Counter[str]()

    def delay_s(self, source: str) -> float:
        """Return the delay before the next guess from this source (for example an address) is answered."""
        return self._failures.delay_s(FailureKey(SHARE_LINK_DELAYS, source))

    @asynccontextmanager
    async def turn(self, source: str) -> AsyncIterator[None]:
        """Wait until earlier guesses from the same source have been answered. Raises TooManyGuesses."""
        if self._waiting_counts[source] >= MAX_WAITING_GUESSES:
            raise TooManyGuesses
        self._waiting_counts[source] += 1
        try:
            async with self._locks.setdefault(source, asyncio.Lock()):
                await asyncio.sleep(self.delay_s(source))
                yield
        finally:
            self._waiting_counts[source] -= 1
            if not self._waiting_counts[source]:
                del self._waiting_counts[source], self._locks[source]

    def record_failure(self, source: str) -> None:
        """Count a wrong guess."""
        self._failures.add(FailureKey(SHARE_LINK_DELAYS, source))

    def record_success(self, source: str) -> None:
        """Forget the wrong guesses after a correct one."""
        self._failures.forget(FailureKey(SHARE_LINK_DELAYS, source))


class Throttle:
    """Slows down repeated failed sign-ins, by account and by address.

    It remembers from which addresses a user has signed in. At such an address, only their own failures there count, so
    that others can't lock them out. `clock` returns monotonic seconds.
    """

    def __init__(self, clock: Callable[[], float]) -> None:
        self._failures = FailureCounter(clock)
        self._trusted_user_networks: FIFOCache[tuple[str, str], None] = FIFOCache(MAX_REMEMBERED)

    def trust(self, user: str, address: str) -> None:
        """Remember that this user has signed in from this address."""
        self._trusted_user_networks[user[:MAX_NAME_CHARS], to_network_key(address)] = None

    def trusts(self, user: str, address: str) -> bool:
        """Return whether this user has signed in from this address before."""
        return (user[:MAX_NAME_CHARS], to_network_key(address)) in self._trusted_user_networks

    def is_known(self, address: str) -> bool:
        """Return whether anybody has signed in from this address before."""
        return to_network_key(address) in (network for _, network in self._trusted_user_networks)

    def wait_s(self, user: str, address: str) -> float:
        """Return how many seconds the user must wait before the next attempt; 0 if there is no delay."""
        return max(self._failures.wait_s(key) for key in self._list_failure_keys(user, address))

    def record_attempt(self, user: str, address: str) -> None:
        """Count an attempt as failed until it succeeds, so that simultaneous attempts can't avoid the delay."""
        for key in self._list_failure_keys(user, address):
            self._failures.add(key)

    def record_success(self, user: str, address: str) -> None:
        """Forget the account's failures after a successful sign-in, and don't count this attempt for the address."""
        account_key, *address_keys = self._list_failure_keys(user, address)
        self._failures.forget(account_key)
        for key in address_keys:
            self._failures.take_back(key)
        self.trust(user, address)

    def __len__(self) -> int:
        return len(self._failures)

    def _list_failure_keys(self, user: str, address: str) -> tuple[FailureKey, ...]:
        """Return the keys by which failures are counted, the account first."""
        name = user[:MAX_NAME_CHARS]
        network = to_network_key(address)
        if self.trusts(user, address):
            return (FailureKey(USER_DELAYS, f"{name} at {network}"),)
        return FailureKey(USER_DELAYS, name), FailureKey(ADDRESS_DELAYS, network)


class RateLimit:
    """Limits the number of events in each period, for each address and in total.

    The total limit doesn't apply to addresses for which `is_known` is true, so that a flood from elsewhere can't lock
    them out.
    """

    def __init__(
        self,
        per_address: int,
        in_total: int,
        period_s: float,
        clock: Callable[[], float] = time.monotonic,
        is_known: Callable[[str], bool] = lambda _: False,
    ) -> None:
        self._max_per_address = per_address
        self._max_in_total = in_total
        self._period_s = period_s
        self._clock = clock
        self._is_known = is_known
        self._period_ends_at = 0.0
        self._count_by_network: Counter[str] = Counter()

    def allows(self, address: str) -> bool:
        """Count an event and return True, or return False if the limit has been reached."""
        now = self._clock()
        if now >= self._period_ends_at:
            self._period_ends_at = now + self._period_s
            self._count_by_network.clear()

        network = to_network_key(address)
        if self._count_by_network[network] >= self._max_per_address:
            return False
        if self._count_by_network.total() >= self._max_in_total and not self._is_known(address):
            return False
        self._count_by_network[network] += 1
        return True

    def forgive(self, address: str) -> None:
        """Subtract an event that was counted earlier."""
        network = to_network_key(address)
        if self._count_by_network[network] > 0:
            self._count_by_network[network] -= 1


def to_network_key(address: str) -> str:
    """Return the key for rate limits: the IPv4 address, or the /64 network of an IPv6 address."""
    try:
        ip = ipaddress.ip_address(address)
    except ValueError:
        return address
    if isinstance(ip, ipaddress.IPv6Address):
        return str(ip.ipv4_mapped or ipaddress.ip_network((ip, 64), strict=False))
    return address
