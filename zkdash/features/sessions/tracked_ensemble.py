"""What zkdash keeps in memory about the sessions of one ensemble."""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from zkdash.ensemble.samples import Sample
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.features.sessions.counter import Expiries, ExpiryCounter
from zkdash.features.sessions.coverage import Coverage
from zkdash.features.sessions.facts import RECONNECT_WINDOW_MS
from zkdash.features.sessions.revision import LossRowsById, Revision
from zkdash.features.sessions.session import PINGS_PER_TIMEOUT
from zkdash.features.sessions.tracker import DumpGap, SessionTracker
from zkdash.zookeeper.admin import CommandAnswer, CommandFailure
from zkdash.zookeeper.admin.pacing import CommandPacer

if TYPE_CHECKING:
    from zkdash.zookeeper.container import ClusterContainer

CONNECTIONS_METRIC = "num_alive_connections"
MAX_POLL_INTERVAL_S = 5.0
MAX_LISTING_AGE_S = 30.0
"""How often a server lists its connections as long as their number and the sessions stay the same."""
MAX_MEASURED_INTERVAL_S = 60.0
"""A longer time between two rounds is a pause of zkdash, not its pace."""
ANNOUNCE_AFTER_QUIET_MS = 5_000
"""A loss is announced if no further session has ended for so long."""
EXPLANATION_DELAYS_MS = (0, 3_000, ANNOUNCE_AFTER_QUIET_MS + 1000, 15_000, 30_000, RECONNECT_WINDOW_MS + 5000)
"""When losses are explained after the last one. Later, more is known: whether clients came back, or servers failed."""
RULE_WINDOW_MS = 300_000


class _ConnectionListing(NamedTuple):
    """When a server listed its connections (monotonic), and how many it had by its last probe, if known."""

    monotonic_at: float
    connection_count: float | None


@dataclass(slots=True, eq=False)
class TrackedEnsemble:
    """An ensemble whose sessions are followed. Times are UTC ms, or monotonic seconds if they are floats."""

    container: ClusterContainer
    tracked_since: int
    tracker: SessionTracker = field(default_factory=SessionTracker)
    coverage: Coverage = field(default_factory=Coverage)
    server_settings: Mapping[str, str] = field(default_factory=dict)
    max_timeout_ms_by_server: dict[str, int] = field(default_factory=dict)
    tasks: set[asyncio.Task[None]] = field(default_factory=set)

    # Polling the servers
    pacer: CommandPacer = field(default_factory=CommandPacer)
    has_new_transactions: asyncio.Event = field(default_factory=asyncio.Event)
    new_session_ids: set[int] = field(default_factory=set)
    """Sessions that were just opened, whose clients aren't known yet."""
    listing_by_server: dict[str, _ConnectionListing] = field(default_factory=dict)
    last_full_poll_at: float = field(default_factory=time.monotonic)
    """When all servers were last asked."""
    poll_interval_s: float = MAX_POLL_INTERVAL_S
    """The time between the last two rounds."""

    # Losses of known sessions
    stored_losses: LossRowsById | None = None
    """The latest ones; None before they're read."""
    loss_id_by_session: dict[int, int] = field(default_factory=dict)
    final_loss_ids: set[int] = field(default_factory=set)
    """Losses whose explanation doesn't change any more."""
    ignored_session_ids: set[int] = field(default_factory=set)
    """zkdash's own sessions, and those whose loss another process has explained."""
    loss_noticed_at_by_session: dict[int, int] = field(default_factory=dict)
    """The recent losses that the rule counts."""
    last_explained_at: int = 0
    next_explanation_allowed_at: float = 0.0
    """Losses aren't explained again before this time."""

    # Losses of which only the number is known
    expiry_counter: ExpiryCounter = field(default_factory=ExpiryCounter)
    counted_expiries: list[Expiries] = field(default_factory=list)
    unstored_expiries: list[Expiries] = field(default_factory=list)
    expiries_counted_at: int = 0

    def find_servers_with_same_connections(self, samples: Mapping[str, Sample]) -> set[str]:
        """Return the servers that needn't list their connections: they have done so lately, and still have as many."""
        if not self.tracker.are_sessions_stable:
            return set()

        shortest_timeout_s_by_server = self._find_shortest_timeouts_s()
        unchanged_servers = set()
        for server in self.listing_by_server.keys() & samples.keys():
            listing, sample = self.listing_by_server[server], samples[server]
            age_s = time.monotonic() - listing.monotonic_at
            shortest_timeout_s = shortest_timeout_s_by_server.get(server, math.inf)
            if sample.is_quiet:  # without its count, it takes a recent list to tell a frozen client from a dead one
                is_unchanged = age_s < shortest_timeout_s / PINGS_PER_TIMEOUT
            else:
                is_unchanged = listing.connection_count == sample.metrics.get(CONNECTIONS_METRIC, math.nan)

            # Between two probes, a server can be frozen for long enough to cost such clients their sessions.
            has_short_timeout = shortest_timeout_s < 2 * self.container.config.probe_every_s
            if is_unchanged and age_s < MAX_LISTING_AGE_S and not has_short_timeout:
                unchanged_servers.add(server)
        return unchanged_servers

    def _find_shortest_timeouts_s(self) -> dict[str, float]:
        timeout_s_by_server: dict[str, float] = {}
        for session in list(self.tracker.session_by_id.values()):
            if session.timeout_ms:
                shortest_s = timeout_s_by_server.get(session.server, math.inf)
                timeout_s_by_server[session.server] = min(shortest_s, session.timeout_ms / 1000)
        return timeout_s_by_server

    def note_connection_listing(
        self, reply: CommandAnswer | CommandFailure, sample: Sample | None, monotonic_at: float
    ) -> None:
        """Note when a server was asked for its connections (monotonic), and how many it had by its last probe."""
        if isinstance(reply, CommandFailure):
            self.listing_by_server.pop(reply.server, None)  # so that it's asked again
        elif sample is not None and (sample.is_quiet or CONNECTIONS_METRIC in sample.metrics):
            connection_count = sample.metrics.get(CONNECTIONS_METRIC)
            self.listing_by_server[reply.server] = _ConnectionListing(monotonic_at, connection_count)

    def note_gap_between_dumps(self, gap: DumpGap, leader_sample: Sample | None) -> None:
        """Report the sessions that have expired unseen as a number, or else that the gap wasn't checked."""
        if self.coverage.receives_transactions(gap.until):
            return  # they show every loss
        if gap.missed_count is None or leader_sample is None:
            self.coverage.note_unchecked_gap(gap.until - gap.since)
        elif expiries := self.expiry_counter.describe_missed(gap.missed_count, gap.since, gap.until, leader_sample):
            self.unstored_expiries.append(expiries)
            self.expiries_counted_at = gap.until

    def measure_poll_interval(self) -> None:
        """Note that a full poll begins, and how long ago the last one did."""
        self.poll_interval_s = min(time.monotonic() - self.last_full_poll_at, MAX_MEASURED_INTERVAL_S)
        self.last_full_poll_at = time.monotonic()

    def update_server_settings(self, status: EnsembleStatus) -> None:
        for server, config in status.server_configs.items():
            if not config.settings:
                continue
            self.server_settings = config.settings  # those of any server stand for the whole ensemble
            if max_timeout_ms := config.settings.get("max_session_timeout"):
                self.max_timeout_ms_by_server[server] = int(max_timeout_ms)
        self.tracker.tick_ms = int(self.server_settings.get("tick_time", self.tracker.tick_ms))

    def update_expiry_counter(self, full_samples: Collection[Sample], now: int) -> None:
        """Take losses from the servers' counters, but only while no dump or transaction shows them."""
        are_losses_seen = self.coverage.does_leader_list_sessions() or self.coverage.receives_transactions(now)
        if are_losses_seen:  # they mustn't be counted a second time
            self.expiry_counter.set_baselines(full_samples)
        elif not self.coverage.needs_expiry_counter(now):  # the next dump may still show them
            self.expiry_counter.set_missing_baselines(full_samples)
        elif expiries := self.expiry_counter.take_new_expiries(full_samples):
            self.unstored_expiries += expiries
            self.expiries_counted_at = now

    def forget_losses_before_rule_window(self, now: int) -> None:
        window_start = now - RULE_WINDOW_MS
        self.loss_noticed_at_by_session = {
            session_id: at for session_id, at in self.loss_noticed_at_by_session.items() if at >= window_start
        }
        self.counted_expiries = [expiries for expiries in self.counted_expiries if expiries.until >= window_start]

    def count_recent_losses(self) -> int:
        """Return how many sessions were lost in the last RULE_WINDOW_MS."""
        identified_count = len(self.loss_noticed_at_by_session)
        anonymous_count = sum(expiries.session_count for expiries in self.counted_expiries)
        return identified_count + anonymous_count

    def apply_revision(self, revision: Revision) -> None:
        self.loss_id_by_session = revision.new_loss_id_by_session
        self.final_loss_ids = revision.final_loss_ids.intersection(revision.new_loss_id_by_session.values())
        for session_id in revision.find_ids_no_longer_lost():
            self.loss_noticed_at_by_session.pop(session_id, None)

    def needs_explaining(self, now: int) -> bool:
        if self.stored_losses is None:
            return True  # the first explanation reads them, and announces those that still need it
        last_loss_at = max(self.tracker.last_loss_noticed_at, self.expiries_counted_at)
        if last_loss_at == 0:
            return False  # there hasn't been any

        # Losses are explained again after each delay, because more is known by then.
        due_times = [last_loss_at + delay_ms for delay_ms in EXPLANATION_DELAYS_MS]
        return any(self.last_explained_at < due_at <= now for due_at in due_times)
