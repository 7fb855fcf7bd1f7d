"""SessionService follows the sessions of every ensemble, and records why some of them are lost."""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple

import orjson

from zkdash.common.bus import HOUSEKEEPING, TICK, Bus, Subscriber
from zkdash.common.clock import format_duration
from zkdash.common.events import Cause, EventKind, Observation
from zkdash.common.log import get_logger
from zkdash.common.priority import TimeSlicedQueue
from zkdash.common.sentences import Phrase, Text, to_phrases
from zkdash.common.services import Service
from zkdash.common.spans import MINUTE_MS
from zkdash.common.tasks import add_task, cancel
from zkdash.common.words import count
from zkdash.ensemble.samples import Sample, ServerRole
from zkdash.ensemble.service import EnsembleService
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.features.sessions import queries
from zkdash.features.sessions.counter import Expiries, ExpiryCounter, merge_into_loss_row, reports_expired_sessions
from zkdash.features.sessions.coverage import Coverage, SessionVisibility
from zkdash.features.sessions.facts import RECONNECT_WINDOW_MS, LossFacts
from zkdash.features.sessions.losses import ExplainedLoss, explain_as_rows
from zkdash.features.sessions.revision import LossRowsById, Revision
from zkdash.features.sessions.rules import RULES, ClientCount, ClientCounts
from zkdash.features.sessions.topics import SESSION_VISIBILITY_CHANGED, SESSIONS_LOST
from zkdash.features.sessions.tracker import NO_LEADER, SESSION_RETENTION_MS, SessionTracker
from zkdash.features.sessions.verdict import Finding, LossKind
from zkdash.history.state_log import ServerStateLog
from zkdash.rules.engine import RuleEngine
from zkdash.store import Store
from zkdash.store.errors import StoreUnavailable
from zkdash.timeline.events import SESSIONS_SUBJECT
from zkdash.zookeeper.admin import Command, CommandAnswer, CommandFailure, CommandTarget, FailureReason
from zkdash.zookeeper.admin.commands import MAX_PARSED_ON_LOOP_BYTES, ask
from zkdash.zookeeper.admin.sessions import EXPIRED
from zkdash.zookeeper.admin.stats import is_clickhouse_keeper
from zkdash.zookeeper.members import find_members
from zkdash.zookeeper.observer import SESSIONS_HEARD
from zkdash.zookeeper.protocol import UNSIGNED_64
from zkdash.zookeeper.service import ClusterService
from zkdash.zookeeper.topics import CLUSTERS_CHANGED

if TYPE_CHECKING:
    from zkdash.zookeeper.container import ClusterContainer
    from zkdash.zookeeper.observer import Transaction

L = get_logger("zkdash.sessions.service")  # its name in released versions
POLLS_PER_TIMEOUT = 4
MIN_POLL_INTERVAL_S = 0.5
MAX_POLL_INTERVAL_S = 5.0
"""How often the servers are asked: four times in the shortest session timeout, within these limits."""
MAX_LISTING_AGE_S = 30.0
"""How often a server lists its connections as long as their number and the sessions stay the same."""
NEW_SESSION_DELAY_S = 0.2
"""How soon a server is asked who has opened a new session, because many only live for a moment."""
MAX_BYTES_PER_SECOND = 300_000
"""How much the servers may list, which takes them less than 1 % of a core."""
PAUSE_BETWEEN_ENSEMBLES_S = 0.1
"""The minimum pause between the requests to two ensembles. With more than 50, each is asked less often."""
MAX_MEASURED_INTERVAL_S = 60.0
"""A longer time between two rounds is a pause of zkdash, not its pace."""
REQUESTS_PER_LOAD_BALANCER = 3
"""How often a command is sent to a load balancer, where another server answers each time."""
ANNOUNCE_AFTER_QUIET_MS = 5_000
"""A loss is announced if no further session has ended for so long."""
MAX_ANNOUNCEMENT_DELAY_MS = 60_000
"""If sessions keep ending, it's announced so much later."""
EXPLANATION_DELAYS_MS = (0, 3_000, ANNOUNCE_AFTER_QUIET_MS + 1000, 15_000, 30_000, RECONNECT_WINDOW_MS + 5000)
"""When losses are explained after the last one. Later, more is known: whether clients came back, or servers failed."""
LAST_EXPLANATION_DELAY_MS = EXPLANATION_DELAYS_MS[-1]
MAX_LOADED_LOSSES = 1000
RULE_WINDOW_MS = 300_000
TICKS_PER_EVALUATION = 5
ALL_SERVERS = ()
"""As `only_servers`, which restricts nothing if it's empty."""
EXPLANATION_PAUSE_FACTOR = 50.0
"""How much longer zkdash pauses than it took to explain losses. Further ones wait meanwhile."""
MAX_EXPLANATION_PAUSE_S = 2.5


ReceivedBytes = int


class _ConnectionListing(NamedTuple):
    """When a server listed its connections (monotonic), and how many it had by its last probe."""

    monotonic_at: float
    connection_count: float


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

    def find_servers_with_same_connections(self, connection_count_by_server: Mapping[str, float | None]) -> set[str]:
        """Return the servers that needn't list their connections: they have done so lately, and still have as many."""
        if not self.tracker.are_sessions_stable:
            return set()

        oldest_valid_at = time.monotonic() - MAX_LISTING_AGE_S
        unchanged_servers = set()
        for server, listing in self.listing_by_server.items():
            is_recent = listing.monotonic_at > oldest_valid_at
            if is_recent and listing.connection_count == connection_count_by_server.get(server):
                unchanged_servers.add(server)

        # Between two probes, a server can be frozen for long enough to cost these clients their sessions.
        short_timeout_ms = 2 * 1000 * self.container.config.probe_every_s
        sessions = list(self.tracker.session_by_id.values())
        servers_with_short_timeouts = {
            session.server for session in sessions if 0 < session.timeout_ms < short_timeout_ms
        }
        return unchanged_servers - servers_with_short_timeouts

    def note_connection_listing(
        self, reply: CommandAnswer | CommandFailure, connection_count: float | None, monotonic_at: float
    ) -> None:
        """Note when a server was asked for its connections (monotonic), and how many it had by its last probe."""
        if isinstance(reply, CommandFailure):
            self.listing_by_server.pop(reply.server, None)  # so that it's asked again
        elif connection_count is not None:
            self.listing_by_server[reply.server] = _ConnectionListing(monotonic_at, connection_count)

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


def _explain_and_measure_cpu_time(cluster: str, facts: LossFacts) -> tuple[list[ExplainedLoss], float]:
    """Explain all losses like `explain_as_rows`, and also return the CPU time (s) that it took."""
    cpu_time_before_s = time.thread_time()
    explained_losses = explain_as_rows(cluster, facts)
    cpu_time_s = time.thread_time() - cpu_time_before_s
    return explained_losses, cpu_time_s


def _choose_poll_interval_s(tracker: SessionTracker) -> float:
    shortest_timeout_s = min(tracker.list_timeouts_ms()) / 1000
    return min(max(shortest_timeout_s / POLLS_PER_TIMEOUT, MIN_POLL_INTERVAL_S), MAX_POLL_INTERVAL_S)


def _plan_requests(
    coverage: Coverage,
    samples: Mapping[str, Sample],
    answering_targets: Mapping[str, CommandTarget],
    *,
    servers_to_list: Collection[str],
    leader: str,
    now: int,
) -> list[tuple[CommandTarget, Command]]:
    """Return `cons` for the `servers_to_list` and `dump` for the leader, except what they keep refusing."""
    commands = [(server, Command.CONS) for server in answering_targets if server in servers_to_list]
    if leader != NO_LEADER:
        commands.append((leader, Command.DUMP))

    requests = []
    for server, command in commands:
        if not coverage.may_send(server, command, now):
            continue
        is_balanced = server in samples and samples[server].role is ServerRole.LOAD_BALANCER
        repetitions = REQUESTS_PER_LOAD_BALANCER if is_balanced else 1  # another server answers each time
        requests += [(answering_targets[server], command)] * repetitions
    return requests


def _is_clickhouse_keeper(samples: Iterable[Sample]) -> bool:
    """Return whether the servers are ClickHouse Keeper."""
    return any(is_clickhouse_keeper(sample.version) for sample in samples)


def _find_leader(samples: Mapping[str, Sample], answering_servers: Collection[str]) -> str:
    """Return the server that decides when sessions expire, or the load balancer in front of it, or NO_LEADER."""
    # A leader that was frozen may still claim to lead after another one was elected, with a new epoch.
    latest_epoch = max((sample.epoch or 0 for sample in samples.values()), default=0)
    server_by_role = {}
    for server, sample in samples.items():
        has_old_epoch = bool(sample.epoch) and sample.epoch != latest_epoch
        if sample.ok and server in answering_servers and not has_old_epoch:
            server_by_role[sample.role] = server

    return (
        server_by_role.get(ServerRole.LEADER)
        or server_by_role.get(ServerRole.STANDALONE)
        or server_by_role.get(ServerRole.LOAD_BALANCER, NO_LEADER)
    )


def _describe_loss(loss_row: dict[str, Any], max_evidence_sentences: int = 0) -> Phrase:
    """Return what happened, with some evidence."""
    evidence = orjson.loads(loss_row["evidence"])[:max_evidence_sentences]
    full_text = ". ".join([loss_row["sentence"], *evidence])
    # People who may not see clients only read how many were hit.
    text_without_clients = f"{count(loss_row['number'], 'session')} expired"
    return Phrase.about_clients(full_text, instead=text_without_clients)


def _find_newest_explained_loss(stored_losses: LossRowsById) -> dict[str, Any] | None:
    harmful_rows = [row for row in stored_losses.values() if row["kind"] != LossKind.NOT_CLOSED]
    explained_rows = [row for row in harmful_rows if row["finding"] != Finding.ONLY_COUNTED]
    return max(explained_rows, key=lambda row: int(row["last"]), default=None)  # by the last session's expiry


def _describe_recent_losses(*, identified_count: int, total_count: int, stored_losses: LossRowsById) -> Text:
    """Describe the sessions that were lost lately. Only those that were identified are known to have had a client."""
    # Sessions are either identified by dumps or transactions, or only part of a server's count.
    newest_row = _find_newest_explained_loss(stored_losses) if identified_count else None

    if identified_count == total_count:
        their_sessions = "its session" if total_count == 1 else "their sessions"
        summary = f"{count(total_count, 'client')} lost {their_sessions} in 5 minutes"
        if newest_row is None:
            return summary
        covers_all = newest_row["number"] == total_count  # then its own sentence has the total already
        return to_phrases(_describe_loss(newest_row), "" if covers_all else f". {summary}")

    expiry_summary = f"{count(total_count, 'session')} expired in 5 minutes"
    if not identified_count:
        return f"{expiry_summary}, all unidentified"
    summary = f"{expiry_summary}, including {total_count - identified_count:,} unidentified"
    return summary if newest_row is None else to_phrases(f"{summary}. Latest known cause: ", _describe_loss(newest_row))


def _describe_silent_clients(silence_ms_by_session_id: Mapping[int, int], tracker: SessionTracker) -> str:
    silent_count = len(silence_ms_by_session_id)
    description = (
        "1 client has been unresponsive" if silent_count == 1 else f"{silent_count:,} clients have been unresponsive"
    )
    if not silence_ms_by_session_id:
        return description

    longest_silent_id = max(silence_ms_by_session_id, key=lambda session_id: silence_ms_by_session_id[session_id])
    session = tracker.session_by_id.get(longest_silent_id)
    if session is None:
        return description
    whole_seconds = silence_ms_by_session_id[longest_silent_id] // 1000
    silence = format_duration(whole_seconds * 1000)
    return f"{description} for up to {silence} of a {format_duration(session.timeout_ms)} session timeout"


def _collect_session_ids(stored_losses: LossRowsById) -> set[int]:
    session_ids: set[int] = set()
    for row in stored_losses.values():
        session_ids.update(int(session["session_id"], 16) for session in orjson.loads(row["sessions"]))
    return session_ids


def _is_announcement_due(loss_row: dict[str, Any], now: int) -> bool:
    # An unknown cause may still be found, when it turns out whether the clients come back.
    may_be_explained = loss_row["kind"] == LossKind.UNKNOWN and loss_row["finding"] != Finding.ONLY_COUNTED
    wait_ms = RECONNECT_WINDOW_MS if may_be_explained else ANNOUNCE_AFTER_QUIET_MS

    first_expired_at: int = loss_row["first"]
    last_expired_at: int = loss_row["last"]
    have_expiries_stopped = now - last_expired_at >= wait_ms
    is_overdue = now - first_expired_at >= MAX_ANNOUNCEMENT_DELAY_MS + wait_ms
    return have_expiries_stopped or is_overdue


def _needs_announcement(row: dict[str, Any]) -> bool:
    kind: str = row["kind"]
    announced_kind: str = row["announced"]
    is_harmless = kind == LossKind.NOT_CLOSED
    return not is_harmless and kind != announced_kind  # never announced, or with another cause


def _forget_finished_losses(stored_losses: LossRowsById, obsolete_ids: Collection[int], now: int) -> None:
    """Drop the losses from memory that were deleted, or can't change any more."""
    for loss_id, row in list(stored_losses.items()):
        last_expired_at = row["last"]
        are_sessions_forgotten = last_expired_at < now - SESSION_RETENTION_MS
        is_finished = are_sessions_forgotten and not _needs_announcement(row)
        if is_finished or loss_id in obsolete_ids:
            del stored_losses[loss_id]


class SessionService(Service):
    """Follows the sessions of each ensemble, stores why some are lost, and evaluates the rules about them."""

    def __init__(
        self,
        bus: Bus,
        store: Store,
        clusters: ClusterService,
        ensemble_service: EnsembleService,
        server_states: ServerStateLog,
        engine: RuleEngine,
    ) -> None:
        self._bus = bus
        self._clusters = clusters
        self._ensemble_service = ensemble_service
        self._server_states = server_states
        self._rule_engine = engine
        self._rule_log = engine.log
        self._rules = engine.track(RULES)
        self._store = store
        self._ensemble_by_cluster: dict[str, TrackedEnsemble] = {}
        self._tick_count = 0
        self._work_queue = TimeSlicedQueue()
        self._poll_lock = asyncio.Lock()

    def subscribers(self) -> Iterable[Subscriber]:
        yield CLUSTERS_CHANGED.subscriber(self._bus, self._on_clusters_changed)
        yield SESSIONS_HEARD.subscriber(self._bus, self._on_transactions)
        yield TICK.subscriber(self._bus, self._on_tick)
        yield HOUSEKEEPING.subscriber(self._bus, self._on_housekeeping)

    async def start(self) -> None:
        await super().start()
        self._update_tracked_ensembles()

    async def stop(self) -> None:
        await super().stop()
        tasks: list[asyncio.Task[None]] = []
        for ensemble in self._ensemble_by_cluster.values():
            tasks += ensemble.tasks
        self._ensemble_by_cluster = {}
        await cancel(*tasks)

    def _now_ms(self) -> int:
        return self._rule_log.now()  # the clock of the rules, so that their times agree with those of the losses

    def list_client_addresses(self, cluster: str) -> set[str] | None:
        """Return the addresses of a cluster's open sessions; None if no server has listed them."""
        ensemble = self._find_tracked_ensemble(cluster)
        if ensemble is None:
            return None
        sessions = list(ensemble.tracker.session_by_id.values())
        addresses = {session.address for session in sessions if session.address and session.ended_at is None}
        if not addresses and not ensemble.listing_by_server:
            return None  # not known: no server has listed its connections
        return addresses

    def get_visibility(self, cluster: str) -> SessionVisibility | None:
        """Return what zkdash can see of a cluster's sessions; None if this process doesn't follow them."""
        ensemble = self._find_tracked_ensemble(cluster)
        return None if ensemble is None else ensemble.coverage.visibility

    def _find_tracked_ensemble(self, cluster: str) -> TrackedEnsemble | None:
        first_cluster_of_ensemble = self._clusters.on_same_ensemble(cluster)[0]
        return self._ensemble_by_cluster.get(first_cluster_of_ensemble)

    def _on_clusters_changed(self, _message: str) -> None:
        self._update_tracked_ensembles()

    def _update_tracked_ensembles(self) -> None:
        # Several clusters may be paths of one ensemble, which is tracked under the name of the first.
        clusters = self._clusters
        container_by_cluster = {
            name: clusters.get(name) for name in clusters.names() if clusters.on_same_ensemble(name)[0] == name
        }
        for cluster, ensemble in list(self._ensemble_by_cluster.items()):
            is_removed_or_replaced = container_by_cluster.get(cluster) is not ensemble.container
            if is_removed_or_replaced:
                self._stop_tracking(cluster)

        for cluster, container in container_by_cluster.items():
            if cluster not in self._ensemble_by_cluster and container is not None and container.config.probe:
                self._start_tracking(cluster, container)

        self._resolve_rules_of_untracked_clusters()

    def _start_tracking(self, cluster: str, container: ClusterContainer) -> None:
        ensemble = TrackedEnsemble(container, tracked_since=self._now_ms())
        self._ensemble_by_cluster[cluster] = ensemble
        add_task(ensemble.tasks, self._poll_forever(ensemble), "zkdash: follow sessions")

    def _stop_tracking(self, cluster: str) -> None:
        ensemble = self._ensemble_by_cluster.pop(cluster)
        for task in ensemble.tasks:
            task.cancel()

    def _resolve_rules_of_untracked_clusters(self) -> None:
        # They would fire forever, because nothing evaluates them any more.
        clusters_with_rules = self._rules.states_by_cluster.keys() & set(self._clusters.names())
        for cluster in clusters_with_rules - self._ensemble_by_cluster.keys():
            self._rules.end_unwatched(cluster, lambda _key: "Its sessions are no longer tracked here")
            del self._rules.states_by_cluster[cluster]

    # Facts

    def _on_transactions(self, _message: str, cluster: str, transactions: Sequence[Transaction]) -> None:
        ensemble = self._find_tracked_ensemble(cluster)
        if ensemble is None:
            return
        ensemble.coverage.note_transactions(self._now_ms())
        if transactions:
            ensemble.tracker.add_transactions(transactions, self._now_ms())
            # Only the transaction that opens a session has a timeout.
            openings = [transaction for transaction in transactions if transaction.timeout is not None]
            ensemble.new_session_ids |= {transaction.session for transaction in openings}
            ensemble.has_new_transactions.set()

    async def _poll_forever(self, ensemble: TrackedEnsemble) -> None:
        """Poll all servers regularly. In between, ask those that have just opened sessions."""
        next_full_poll_at = 0.0
        while True:
            is_full_poll = time.monotonic() >= next_full_poll_at
            if is_full_poll:
                await self._wait_for_turn_to_poll()
                ensemble.measure_poll_interval()

            began_at = time.monotonic()
            new_session_ids = ensemble.new_session_ids
            ensemble.new_session_ids = set()
            ensemble.has_new_transactions.clear()

            pause_s = NEW_SESSION_DELAY_S
            try:
                opening_servers = map(ensemble.tracker.guess_opening_server, new_session_ids)
                only_servers = ALL_SERVERS if is_full_poll else set(opening_servers)
                received_bytes = await self._poll_servers(ensemble, only_servers)
                pause_s = max(pause_s, received_bytes / MAX_BYTES_PER_SECOND)  # limits the load on the servers
            except Exception:
                L.exception("Session tracking failed.", struct_data={"cluster": ensemble.container.name})
            if is_full_poll:
                next_full_poll_at = began_at + max(pause_s, _choose_poll_interval_s(ensemble.tracker))

            # After the pause, wait for the next full poll, or for transactions if they come first.
            await asyncio.sleep(pause_s)
            with suppress(TimeoutError):
                async with asyncio.timeout(max(next_full_poll_at - time.monotonic(), 0.0)):
                    await ensemble.has_new_transactions.wait()

    async def _wait_for_turn_to_poll(self) -> None:
        # All ensembles share the lock, which spreads their polls over time.
        async with self._poll_lock:
            await asyncio.sleep(PAUSE_BETWEEN_ENSEMBLES_S)

    async def _poll_servers(self, ensemble: TrackedEnsemble, only_servers: Collection[str]) -> ReceivedBytes:
        """Ask servers, by default all, who is connected, and the leader when sessions expire."""
        own_session_id = (ensemble.container.status.session_id or 0) & UNSIGNED_64  # as the servers list it
        ensemble.ignored_session_ids.add(own_session_id)

        status = self._ensemble_service.latest(ensemble.container.name)
        if status is None or not status.samples:
            return 0
        ensemble.update_server_settings(status)

        samples = status.samples
        if not any(sample.ok for sample in samples.values()):
            ensemble.tracker.note_no_leader(are_others_serving=False, at=self._now_ms())
            ensemble.coverage.note_servers((), leader=NO_LEADER, now=self._now_ms())
            return 0
        if _is_clickhouse_keeper(samples.values()):
            ensemble.coverage.note_clickhouse_keeper()
            return 0  # it doesn't report when sessions expire

        members = await find_members(ensemble.container)
        failed_servers = {server for server, sample in samples.items() if not sample.ok}
        answering_targets = {target.name: target for target in members.targets if target.name not in failed_servers}
        leader = _find_leader(samples, answering_targets)
        asked_at = self._now_ms()
        ensemble.coverage.note_servers(answering_targets, leader, asked_at)

        is_full_poll = not only_servers
        leader_to_ask = leader if is_full_poll else NO_LEADER
        received_bytes = await self._ask_servers(
            ensemble, samples, answering_targets, leader=leader_to_ask, only_servers=only_servers
        )
        if is_full_poll and leader == NO_LEADER:
            ensemble.tracker.note_no_leader(are_others_serving=True, at=asked_at)
        if leader != NO_LEADER and (full_sample := status.full_samples.get(leader)) is not None:
            await self._read_expiry_counter(ensemble, answering_targets[leader], full_sample, asked_at)
        return received_bytes

    async def _ask_servers(
        self,
        ensemble: TrackedEnsemble,
        samples: Mapping[str, Sample],
        answering_targets: Mapping[str, CommandTarget],
        leader: str,
        only_servers: Collection[str],
    ) -> ReceivedBytes:
        """Send `cons` where connections may have changed, and `dump` to the leader, if any."""
        asked_at = self._now_ms()
        asked_at_monotonic = time.monotonic()

        # Servers whose number of connections is unchanged needn't list them again.
        probed_servers = answering_targets.keys() & samples.keys()
        connection_count_by_server = {
            server: samples[server].metrics.get("num_alive_connections") for server in probed_servers
        }
        is_full_poll = not only_servers
        unchanged_servers = (
            ensemble.find_servers_with_same_connections(connection_count_by_server) if is_full_poll else set()
        )
        ensemble.tracker.note_unchanged_connections({server: samples[server].at for server in unchanged_servers})

        servers_to_list = answering_targets.keys() - unchanged_servers if is_full_poll else only_servers
        requests = _plan_requests(
            ensemble.coverage, samples, answering_targets, servers_to_list=servers_to_list, leader=leader, now=asked_at
        )
        # All at once, because a server may be frozen.
        replies = await asyncio.gather(*(ask(target, command) for target, command in requests))

        answers = [reply for reply in replies if isinstance(reply, CommandAnswer)]
        received_bytes = sum(len(answer.body) for answer in answers)
        if received_bytes > MAX_PARSED_ON_LOOP_BYTES:
            await asyncio.to_thread(ensemble.tracker.add_answers, answers, asked_at)
        else:
            ensemble.tracker.add_answers(answers, asked_at)

        for reply in replies:
            if reply.command is Command.CONS:
                ensemble.note_connection_listing(
                    reply, connection_count_by_server.get(reply.server), asked_at_monotonic
                )
                ensemble.coverage.note_reply(reply, asked_at)
        if dumps := [reply for reply in replies if reply.command is Command.DUMP]:
            self._note_dump_replies(ensemble, dumps, asked_at)
        return received_bytes

    def _note_dump_replies(
        self, ensemble: TrackedEnsemble, replies: Sequence[CommandAnswer | CommandFailure], asked_at: int
    ) -> None:
        """Note whether the leader has listed its sessions."""
        # Behind a load balancer, several servers reply, and it's enough if the leader is one of them.
        for reply in replies:
            has_listed_sessions = isinstance(reply, CommandAnswer) and reply.at == ensemble.tracker.last_dump_at
            if has_listed_sessions:
                ensemble.coverage.note_reply(reply, asked_at)
                return

        last_reply = replies[-1]
        if isinstance(last_reply, CommandFailure):
            failure = last_reply
        else:
            failure = CommandFailure(last_reply.server, Command.DUMP, FailureReason.NONSENSE, "it lists no sessions")
        self._note_failed_dump(ensemble, failure, asked_at)

    def _note_failed_dump(self, ensemble: TrackedEnsemble, failure: CommandFailure, asked_at: int) -> None:
        ensemble.coverage.note_reply(failure, asked_at)
        if ensemble.coverage.needs_expiry_counter(asked_at):
            ensemble.tracker.forget_expiry_times()  # or the next answer would show the counted losses again

        has_leader_replied = failure.refuses_word or failure.kind is FailureReason.NONSENSE
        if has_leader_replied:
            return  # so it isn't frozen

        # A leader with many sessions may need too long for this answer, or a busy zkdash misses it.
        status = self._ensemble_service.latest(ensemble.container.name)
        sample = None if status is None else status.samples.get(failure.server)
        does_leader_answer_probes = sample is not None and sample.ok and sample.at > asked_at

        # Only if it doesn't answer probes either is it the one server that is frozen while the others serve.
        ensemble.tracker.note_no_leader(are_others_serving=not does_leader_answer_probes, at=asked_at)

    async def _read_expiry_counter(
        self, ensemble: TrackedEnsemble, leader: CommandTarget, full_sample: Sample, asked_at: int
    ) -> None:
        """Let the leader's counter decide whether sessions have expired, if the lists leave that open."""
        tracker = ensemble.tracker
        expired_total = full_sample.metrics.get(EXPIRED, math.nan)  # NaN decides nothing
        tracker.note_expiry_counter(leader.name, expired_total, full_sample.at)

        may_have_counter = EXPIRED in full_sample.metrics or not full_sample.ok
        if tracker.needs_counter_reading and may_have_counter:  # it needs a newer value than the last probe's
            answer = await ask(leader, Command.MNTR)
            if isinstance(answer, CommandAnswer):
                tracker.add_answers([answer], asked_at)

    # Causes

    def _on_tick(self, _message: str) -> None:
        self._tick_count += 1
        evaluates_rules = self._tick_count % TICKS_PER_EVALUATION == 0
        for cluster in self._ensemble_by_cluster:
            self._work_queue.do(partial(self._update_ensemble, cluster, evaluates_rules=evaluates_rules))

    def _update_ensemble(self, cluster: str, *, evaluates_rules: bool) -> None:
        ensemble = self._ensemble_by_cluster.get(cluster)
        if ensemble is None:
            return  # it was removed while this was waiting

        now = self._now_ms()
        ensemble.forget_losses_before_rule_window(now)
        self._update_from_latest_samples(ensemble, now)

        is_explaining = len(ensemble.tasks) != 1  # the task that polls is always there
        is_pause_over = time.monotonic() >= ensemble.next_explanation_allowed_at
        if ensemble.needs_explaining(now) and is_pause_over and not is_explaining:
            add_task(ensemble.tasks, self._explain_store_and_announce(ensemble, now))
        if evaluates_rules:
            self._rules.evaluate(cluster, self._count_clients(ensemble, now))

    def _update_from_latest_samples(self, ensemble: TrackedEnsemble, now: int) -> None:
        full_samples: Collection[Sample] = ()
        if (status := self._ensemble_service.latest(ensemble.container.name)) is not None:
            ensemble.tracker.note_answer_times(
                {server: sample.at for server, sample in status.samples.items() if sample.ok}
            )
            full_samples = status.full_samples.values()
        for sample in full_samples:
            if sample.ok and sample.uptime_ms is not None:
                ensemble.tracker.note_server_start(sample.server, sample.at - sample.uptime_ms)

        ensemble.update_expiry_counter(full_samples, now)
        self._update_and_publish_visibility(ensemble, full_samples, now)

    def _update_and_publish_visibility(
        self, ensemble: TrackedEnsemble, full_samples: Collection[Sample], now: int
    ) -> None:
        """Announce if zkdash can see more or less than before."""
        coverage = ensemble.coverage
        old_visibility = coverage.visibility
        coverage.update_visibility(
            now,
            recent_loss_count=ensemble.count_recent_losses(),
            has_expiry_counter=any(map(reports_expired_sessions, full_samples)),
        )
        if coverage.visibility != old_visibility:
            self._bus.publish(SESSION_VISIBILITY_CHANGED, ensemble.container.name)

    async def _explain_store_and_announce(self, ensemble: TrackedEnsemble, now: int) -> None:
        """Explain all sessions that were lost lately, store the causes, and announce them."""
        cluster = ensemble.container.name
        try:
            if ensemble.stored_losses is None:
                stored_losses = await self._read_stored_losses(cluster)
                # After a restart, the transactions of their sessions may arrive again.
                ensemble.ignored_session_ids |= _collect_session_ids(stored_losses)
                ensemble.stored_losses = stored_losses
            facts = await self._gather_facts(ensemble, now)
            explained_losses, cpu_time_s = await asyncio.to_thread(_explain_and_measure_cpu_time, cluster, facts)
            # Explaining may only take a small share of the CPU time.
            pause_s = min(EXPLANATION_PAUSE_FACTOR * cpu_time_s, MAX_EXPLANATION_PAUSE_S, ensemble.poll_interval_s)
            ensemble.next_explanation_allowed_at = time.monotonic() + pause_s

            await self._store_and_publish_losses(ensemble, ensemble.stored_losses, explained_losses)
            await self._store_and_publish_counted_losses(ensemble, ensemble.stored_losses)
            await self._announce_losses(cluster, ensemble.stored_losses, now)
        except StoreUnavailable:
            return  # pages say that the database can't be used, and the next tick tries again
        except Exception:
            L.exception("Failed to analyze expired sessions.", struct_data={"cluster": cluster})
        ensemble.last_explained_at = now

    async def _read_stored_losses(self, cluster: str) -> LossRowsById:
        """Return the losses that an earlier process may still have had in memory."""
        newest_at = await self._store.read(queries.find_time_of_last_loss, cluster)
        if newest_at is None:
            return {}
        since = min(newest_at, self._now_ms()) - 2 * SESSION_RETENTION_MS
        rows = await self._store.read(queries.find_losses, [cluster], since=since, limit=MAX_LOADED_LOSSES)
        return {row["id"]: dict(row) for row in rows}

    async def _gather_facts(self, ensemble: TrackedEnsemble, now: int) -> LossFacts:
        tracker = ensemble.tracker
        sessions = [
            session
            for session in list(tracker.session_by_id.values())
            if session.id not in ensemble.ignored_session_ids
        ]
        first_silence_at = min((session.silent_since for session in sessions if session.has_expired), default=now)
        return LossFacts(
            sessions=sessions,
            state_changes=await self._server_states.between(
                ensemble.container.name, first_silence_at - SESSION_RETENTION_MS, now
            ),
            now=now,
            tick_ms=tracker.tick_ms,
            polling_delay_ms=round(1000 * max(ensemble.container.config.probe_every_s, ensemble.poll_interval_s)),
            max_client_cnxns=int(ensemble.server_settings.get("max_client_cnxns", 0)),
            answer_times_by_server={server: list(times) for server, times in tracker.answer_times_by_server.items()},
            start_times_by_server={server: list(times) for server, times in tracker.start_times_by_server.items()},
            max_timeout_ms_by_server=dict(ensemble.max_timeout_ms_by_server),
        )

    async def _store_and_publish_counted_losses(self, ensemble: TrackedEnsemble, stored_losses: LossRowsById) -> None:
        """Store the sessions of which only the number is known."""
        cluster = ensemble.container.name
        while ensemble.unstored_expiries:
            expiries = ensemble.unstored_expiries[0]
            loss_id, row = merge_into_loss_row(
                cluster, expiries, stored_losses, is_dump_refused=ensemble.coverage.visibility.is_prevented_by_servers
            )
            async with self._store.begin_recording() as connection:
                loss_id = await queries.save_loss(connection, loss_id, row)
            stored_losses[loss_id] = row
            del ensemble.unstored_expiries[0]  # only now, so that it's tried again if the database fails

            if expiries.seem_harmless:
                self._bus.publish(SESSIONS_LOST, cluster, {})  # pages are refreshed, but no metric counts them
            else:
                ensemble.counted_expiries.append(expiries)
                self._bus.publish(SESSIONS_LOST, cluster, {row["kind"]: expiries.session_count})

    async def _store_and_publish_losses(
        self, ensemble: TrackedEnsemble, stored_losses: LossRowsById, explained_losses: Iterable[ExplainedLoss]
    ) -> None:
        """Store the losses that are new or have changed. Memory only changes once the database has."""
        cluster = ensemble.container.name
        now = self._now_ms()
        revision = Revision(
            stored_losses=stored_losses,
            old_loss_id_by_session=ensemble.loss_id_by_session,
            sessions=ensemble.tracker.session_by_id,
            final_loss_ids=ensemble.final_loss_ids,
        )

        async with self._store.begin_recording() as connection:
            for row, session_ids in explained_losses:
                age_ms = now - row["last"]  # since its last session expired
                is_too_old = age_ms > LAST_EXPLANATION_DELAY_MS + MAX_ANNOUNCEMENT_DELAY_MS
                newly_lost_ids = revision.find_newly_lost_ids(session_ids)
                if not newly_lost_ids and (is_too_old or revision.are_all_in_final_losses(session_ids)):
                    revision.keep_in_stored_losses(session_ids)  # zkdash may have forgotten the evidence by now
                    continue

                await revision.store_loss(connection, row, session_ids, is_final=age_ms >= LAST_EXPLANATION_DELAY_MS)
                counts_for_rule = row["kind"] != LossKind.NOT_CLOSED and age_ms < RULE_WINDOW_MS
                if counts_for_rule:
                    ensemble.loss_noticed_at_by_session |= dict.fromkeys(newly_lost_ids, now)

            obsolete_ids = revision.find_obsolete_loss_ids()
            await queries.delete_losses(connection, obsolete_ids)

        self._withdraw_announcements(cluster, revision, obsolete_ids)
        ensemble.apply_revision(revision)
        stored_losses |= revision.changed_rows
        _forget_finished_losses(stored_losses, obsolete_ids, now)
        if revision.changed_rows or obsolete_ids:
            self._bus.publish(SESSIONS_LOST, cluster, revision.newly_lost_count_by_kind)

    def _withdraw_announcements(self, cluster: str, revision: Revision, obsolete_ids: set[int]) -> None:
        """Correct the event log where the sessions of an announced loss have turned out to be open."""
        reopened_count_by_loss_id = revision.count_reopened_sessions_by_loss()
        for loss_id in obsolete_ids & reopened_count_by_loss_id.keys():
            row = revision.stored_losses[loss_id]
            if row["announced"]:
                text = (
                    f"{count(reopened_count_by_loss_id[loss_id], 'session')} reported as expired turned out to be alive"
                )
                self._add_to_event_log(cluster, at=row["last"], text=text)

    async def _announce_losses(self, cluster: str, stored_losses: LossRowsById, now: int) -> None:
        """Add losses to the event log once no more sessions follow, and once more if another cause was found."""
        for loss_id, row in stored_losses.items():
            if not (_is_announcement_due(row, now) and _needs_announcement(row)):
                continue

            was_announced = row["announced"] != queries.NOT_ANNOUNCED
            prefix = "Correction: " if was_announced else ""
            text = to_phrases(prefix, _describe_loss(row, max_evidence_sentences=1))
            self._add_to_event_log(cluster, at=row["last"], text=text)

            # The column has the announced kind, so that another cause is announced again.
            await self._store.write(queries.save_loss, loss_id, {"announced": row["kind"]})
            row["announced"] = row["kind"]

    def _add_to_event_log(self, cluster: str, at: int, text: Text) -> None:
        observation = Observation(cluster, at, EventKind.APPLICATION, Cause.APPLICATION, subject=SESSIONS_SUBJECT)
        self._rule_engine.record(observation, text)

    # Rules

    def _count_clients(self, ensemble: TrackedEnsemble, now: int) -> ClientCounts:
        """Return how many clients have lost their sessions, and how many soon will."""
        return ClientCounts(
            lost_clients=self._count_lost_clients(ensemble, now),
            silent_clients=self._count_silent_clients(ensemble, now),
        )

    def _count_lost_clients(self, ensemble: TrackedEnsemble, now: int) -> ClientCount:
        lost_count = ensemble.count_recent_losses()
        visibility = ensemble.coverage.visibility
        can_see_losses = visibility.checked_since is not None or visibility.has_only_counts
        has_tracked_whole_window = now >= ensemble.tracked_since + RULE_WINDOW_MS

        description = _describe_recent_losses(
            identified_count=len(ensemble.loss_noticed_at_by_session),
            total_count=lost_count,
            stored_losses=ensemble.stored_losses or {},
        )
        return ClientCount(lost_count, description, is_complete=can_see_losses and has_tracked_whole_window)

    def _count_silent_clients(self, ensemble: TrackedEnsemble, now: int) -> ClientCount:
        if not ensemble.coverage.does_leader_list_sessions():
            return ClientCount(total=0, description="", is_complete=False)  # only its dumps show silence

        tracker = ensemble.tracker
        silence_ms_by_session_id = {}
        for session_id, silence_ms in tracker.silence_ms_by_session_id.items():
            session = tracker.session_by_id.get(session_id)
            # After an outage, the servers wait for each client as long as its session timeout again.
            has_outlived_timeout = session is not None and silence_ms >= session.timeout_ms + 2 * tracker.tick_ms
            if not has_outlived_timeout:
                silence_ms_by_session_id[session_id] = silence_ms

        return ClientCount(
            total=len(silence_ms_by_session_id),
            description=_describe_silent_clients(silence_ms_by_session_id, tracker),
            is_complete=now >= ensemble.tracked_since + MINUTE_MS,  # silence takes some dumps to show
        )

    async def _on_housekeeping(self, _message: str) -> None:
        pruned_clusters = await queries.prune_to_size(self._store)
        for cluster in pruned_clusters:
            if cluster in self._ensemble_by_cluster:  # its list of losses is only complete from now on
                self._ensemble_by_cluster[cluster].coverage.reset_checked_since(self._now_ms())
