"""SessionService follows the sessions of every ensemble, and records why some of them are lost."""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, NamedTuple

import orjson

from zkdash.common.bus import HOUSEKEEPING, TICK, Bus, Subscriber
from zkdash.common.clock import format_duration
from zkdash.common.log import get_logger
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
from zkdash.features.sessions.known import SESSION_RETENTION_MS, SessionTracker
from zkdash.features.sessions.losses import MAX_STORED_SESSIONS, ExplainedLoss, explain_as_rows
from zkdash.features.sessions.revision import LossRowsById, Revision
from zkdash.features.sessions.rules import RULES, ClientCount, ClientCounts
from zkdash.features.sessions.topics import SESSION_VISIBILITY_CHANGED, SESSIONS_LOST
from zkdash.features.sessions.verdict import Finding, LossKind
from zkdash.history.state_log import ServerStateLog
from zkdash.rules.engine import RuleEngine
from zkdash.rules.rule import Evaluation
from zkdash.store import Store
from zkdash.store.errors import StoreUnavailable
from zkdash.timeline.events import SESSIONS_SUBJECT
from zkdash.zookeeper.admin import Command, CommandAnswer, CommandFailure, CommandTarget, FailureReason
from zkdash.zookeeper.admin.commands import MAX_PARSED_ON_LOOP_BYTES, ask
from zkdash.zookeeper.admin.sessions import EXPIRED
from zkdash.zookeeper.members import find_members
from zkdash.zookeeper.observer import SESSIONS_HEARD
from zkdash.zookeeper.protocol import UNSIGNED_64
from zkdash.zookeeper.service import ClusterService
from zkdash.zookeeper.states import Cause, EventKind, Observation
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
RULE_WINDOW_MS = 300_000
TICKS_PER_EVALUATION = 5
REST_FACTOR = 50.0
"""How much longer zkdash rests than it took to explain losses. Further ones wait meanwhile."""
MAX_REST_S = 2.5


class _Listing(NamedTuple):
    """When a server listed its connections (monotonic), and how many it had by its last probe."""

    at: float
    connection_count: float


@dataclass(slots=True, eq=False)
class FollowedEnsemble:
    """An ensemble whose sessions are followed. Times are UTC ms, or monotonic seconds if they are floats."""

    container: ClusterContainer
    followed_since: int
    tracker: SessionTracker = field(default_factory=SessionTracker)
    coverage: Coverage = field(default_factory=Coverage)
    server_settings: Mapping[str, str] = field(default_factory=dict)
    max_timeout_ms_by_server: dict[str, int] = field(default_factory=dict)
    tasks: set[asyncio.Task[None]] = field(default_factory=set)

    # Polling the servers
    has_new_transactions: asyncio.Event = field(default_factory=asyncio.Event)
    new_session_ids: set[int] = field(default_factory=set)
    """Sessions that were just opened, whose clients aren't known yet."""
    listing_by_server: dict[str, _Listing] = field(default_factory=dict)
    last_round_at: float = field(default_factory=time.monotonic)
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
    explained_at: int = 0
    rests_until: float = 0.0
    """Losses aren't explained again before this time."""

    # Losses of which only the number is known
    expiry_counter: ExpiryCounter = field(default_factory=ExpiryCounter)
    counted_expiries: list[Expiries] = field(default_factory=list)
    unstored_expiries: list[Expiries] = field(default_factory=list)
    expiries_counted_at: int = 0

    def find_unchanged_servers(self, connections_by_server: Mapping[str, float | None]) -> set[str]:
        """Return the servers that needn't list their connections: they have done so lately, and still have as many."""
        if not self.tracker.is_stable:
            return set()

        oldest_valid_at = time.monotonic() - MAX_LISTING_AGE_S
        unchanged_servers = set()
        for server, listing in self.listing_by_server.items():
            if listing.at > oldest_valid_at and listing.connection_count == connections_by_server.get(server):
                unchanged_servers.add(server)

        # Between two probes, a server can be frozen for long enough to cost these clients their sessions.
        short_timeout_ms = 2 * 1000 * self.container.config.probe_every_s
        sessions = list(self.tracker.by_id.values())
        servers_with_short_timeouts = {
            session.server for session in sessions if 0 < session.timeout_ms < short_timeout_ms
        }
        return unchanged_servers - servers_with_short_timeouts

    def note_listing(self, reply: CommandAnswer | CommandFailure, connection_count: float | None, at: float) -> None:
        """Note when a server was asked for its connections (monotonic), and how many it had by its last probe."""
        if isinstance(reply, CommandFailure):
            self.listing_by_server.pop(reply.server, None)
        elif connection_count is not None:
            self.listing_by_server[reply.server] = _Listing(at, connection_count)

    def learn_settings(self, status: EnsembleStatus) -> None:
        for server, config in status.server_configs.items():
            self.server_settings = config.settings or self.server_settings
            if max_timeout := (config.settings or {}).get("max_session_timeout"):
                self.max_timeout_ms_by_server[server] = int(max_timeout)
        self.tracker.tick_ms = int(self.server_settings.get("tick_time", self.tracker.tick_ms))

    def count_unlisted_expiries(self, full_samples: Collection[Sample], now: int) -> None:
        """Take losses from the servers' counters, but only while no dump or transaction shows them."""
        if self.coverage.does_leader_list_sessions() or self.coverage.receives_transactions(now):
            self.expiry_counter.set_baselines(full_samples)
        elif not self.coverage.needs_expiry_counter(now):
            self.expiry_counter.set_missing_baselines(full_samples)
        elif expiries := self.expiry_counter.count_new_expiries(full_samples):
            self.unstored_expiries += expiries
            self.expiries_counted_at = now

    def count_recent_losses(self, now: int) -> int:
        """Return how many sessions were lost in the last RULE_WINDOW_MS, and forget earlier ones."""
        self.loss_noticed_at_by_session = {
            session_id: at for session_id, at in self.loss_noticed_at_by_session.items() if at >= now - RULE_WINDOW_MS
        }
        self.counted_expiries = [
            expiries for expiries in self.counted_expiries if expiries.until >= now - RULE_WINDOW_MS
        ]
        return len(self.loss_noticed_at_by_session) + sum(expiries.session_count for expiries in self.counted_expiries)

    def apply_revision(self, revision: Revision) -> None:
        self.loss_id_by_session = revision.new_loss_id_by_session
        self.final_loss_ids = revision.final_loss_ids.intersection(revision.new_loss_id_by_session.values())
        for session_id in revision.find_sessions_no_longer_lost():
            self.loss_noticed_at_by_session.pop(session_id, None)

    def needs_explaining(self, now: int) -> bool:
        if self.stored_losses is None:
            return True
        last_loss_at = max(self.tracker.last_loss_noticed_at, self.expiries_counted_at)
        if not last_loss_at:
            return False

        # Losses are explained again after each delay, because more is known by then.
        due_times = [last_loss_at + delay_ms for delay_ms in EXPLANATION_DELAYS_MS]
        return any(self.explained_at < due_at <= now for due_at in due_times)


def _explain_and_measure_cpu_time(cluster: str, facts: LossFacts) -> tuple[list[ExplainedLoss], float]:
    """Explain all losses like `explain_as_rows`, and also return the CPU time (s) that it took."""
    began = time.thread_time()
    return explain_as_rows(cluster, facts), time.thread_time() - began


def _choose_poll_interval_s(tracker: SessionTracker) -> float:
    shortest_timeout_s = tracker.list_timeouts_ms()[0] / 1000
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
    if leader:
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
    # ZooKeeper's versions begin with 3, and Keeper's with the year.
    return any(sample.version and not sample.version.startswith("3.") for sample in samples)


def _find_leader(samples: Mapping[str, Sample], answering_servers: Collection[str]) -> str:
    """Return the server that decides when sessions expire, or the load balancer in front of it; "" for none."""
    # A leader that was frozen may still claim to lead after another one was elected, with a new epoch.
    latest_epoch = max((sample.epoch or 0 for sample in samples.values()), default=0)
    current_samples = {
        server: sample
        for server, sample in samples.items()
        if sample.ok and (sample.epoch or latest_epoch) == latest_epoch
    }
    server_by_role = {sample.role: server for server, sample in current_samples.items() if server in answering_servers}
    return (
        server_by_role.get(ServerRole.LEADER)
        or server_by_role.get(ServerRole.STANDALONE)
        or server_by_role.get(ServerRole.LOAD_BALANCER, "")
    )


def _describe_loss(row: dict[str, Any], max_evidence: int = 0) -> Phrase:
    """Return what happened, with some evidence. People who may not see clients only read how many were hit."""
    evidence = orjson.loads(row["evidence"])[:max_evidence]
    text = ". ".join([row["sentence"], *evidence])
    return Phrase.about_clients(text, instead=f"{count(row['number'], 'session')} expired")


def _describe_recent_losses(*, identified_count: int, total_count: int, stored_losses: LossRowsById) -> Text:
    """Describe the sessions that were lost lately. Only those that were identified are known to have had a client."""
    harmful_rows = [row for row in stored_losses.values() if row["kind"] != LossKind.NOT_CLOSED]
    explained_rows = [row for row in harmful_rows if row["finding"] != Finding.ONLY_COUNTED]
    newest_row = max(explained_rows, key=lambda row: int(row["last"]), default=None) if identified_count else None

    if identified_count == total_count:
        their_sessions = "its session" if total_count == 1 else "their sessions"
        summary = f"{count(total_count, 'client')} lost {their_sessions} in 5 minutes"
        if newest_row is None:
            return summary
        covers_all = newest_row["number"] == total_count  # then its own sentence has the total already
        return to_phrases(_describe_loss(newest_row), "" if covers_all else f". {summary}")

    expiry_summary = f"{count(total_count, 'session')} expired in 5 minutes"
    if not identified_count:
        return f"{expiry_summary}, which zkdash could only count"
    summary = f"{expiry_summary}, including {total_count - identified_count:,} that zkdash could only count"
    return summary if newest_row is None else to_phrases(f"{summary}. Among the others: ", _describe_loss(newest_row))


def _waits_for_announcement(row: dict[str, Any]) -> bool:
    kind: str = row["kind"]
    announced_kind: str = row["announced"]
    is_harmless = kind == LossKind.NOT_CLOSED
    return not is_harmless and kind != announced_kind


def _drop_finished_losses(stored_losses: LossRowsById, obsolete_ids: Collection[int], now: int) -> None:
    """Drop the losses from memory that were deleted, or can't change any more."""
    for loss_id, row in list(stored_losses.items()):
        is_finished = row["last"] < now - SESSION_RETENTION_MS and not _waits_for_announcement(row)
        if is_finished or loss_id in obsolete_ids:
            del stored_losses[loss_id]


class SessionService(Service):
    """Follows the sessions of each ensemble, stores why some are lost, and evaluates the rules about them."""

    def __init__(
        self,
        bus: Bus,
        store: Store,
        clusters: ClusterService,
        ensemble: EnsembleService,
        server_states: ServerStateLog,
        engine: RuleEngine,
    ) -> None:
        self._bus = bus
        self._clusters = clusters
        self._ensemble = ensemble
        self._server_states = server_states
        self._engine = engine
        self._rule_log = engine.log
        self._rules = engine.track(RULES)
        self._store = store
        self._followed: dict[str, FollowedEnsemble] = {}
        self._tick_count = 0
        self._poll_lock = asyncio.Lock()

    def subscribers(self) -> Iterable[Subscriber]:
        yield CLUSTERS_CHANGED.subscriber(self._bus, self._on_clusters_changed)
        yield SESSIONS_HEARD.subscriber(self._bus, self._on_transactions)
        yield TICK.subscriber(self._bus, self._on_tick)
        yield HOUSEKEEPING.subscriber(self._bus, self._on_housekeeping)

    async def start(self) -> None:
        await super().start()
        self._update_followed_ensembles()

    async def stop(self) -> None:
        await super().stop()
        tasks: list[asyncio.Task[None]] = []
        for followed in self._followed.values():
            tasks += followed.tasks
        self._followed = {}
        await cancel(*tasks)

    def list_client_addresses(self, cluster: str) -> set[str] | None:
        """Return the addresses of a cluster's open sessions; None if no server has listed them."""
        followed = self._find_followed_ensemble(cluster)
        if followed is None:
            return None
        sessions = list(followed.tracker.by_id.values())
        addresses = {session.address for session in sessions if session.address and session.ended_at is None}
        return addresses if addresses or followed.listing_by_server else None

    def get_visibility(self, cluster: str) -> SessionVisibility | None:
        """Return what zkdash can see of a cluster's sessions; None if this process doesn't follow them."""
        followed = self._find_followed_ensemble(cluster)
        return None if followed is None else followed.coverage.visibility

    def _find_followed_ensemble(self, cluster: str) -> FollowedEnsemble | None:
        first_cluster_of_ensemble = self._clusters.on_same_ensemble(cluster)[0]
        return self._followed.get(first_cluster_of_ensemble)

    def _on_clusters_changed(self, _message: str) -> None:
        self._update_followed_ensembles()

    def _update_followed_ensembles(self) -> None:
        """Follow each ensemble once, even if several clusters are paths of it."""
        clusters = self._clusters
        container_by_cluster = {
            name: clusters.get(name) for name in clusters.names() if clusters.on_same_ensemble(name)[0] == name
        }
        for name, followed in list(self._followed.items()):
            if container_by_cluster.get(name) is not followed.container:
                for task in self._followed.pop(name).tasks:
                    task.cancel()

        for name, container in container_by_cluster.items():
            if name not in self._followed and container is not None and container.config.probe:
                followed = self._followed[name] = FollowedEnsemble(container, self._rule_log.now())
                add_task(followed.tasks, self._poll_forever(followed), "zkdash: follow sessions")

        # The rules of a cluster that is no longer followed would fire forever.
        clusters_with_rules = self._rules.states_by_cluster.keys() & set(clusters.names())
        for name in clusters_with_rules - self._followed.keys():
            resolved = Evaluation(is_true=False, summary="Its sessions aren't followed here now")
            evaluations = dict.fromkeys(self._rules.states_by_cluster[name], resolved)
            self._rules.report(name, evaluations, self._rule_log.now())
            del self._rules.states_by_cluster[name]

    # Facts

    def _on_transactions(self, _message: str, cluster: str, transactions: Sequence[Transaction]) -> None:
        followed = self._find_followed_ensemble(cluster)
        if followed is None:
            return
        followed.coverage.note_transactions(self._rule_log.now())
        if transactions:
            followed.tracker.add_transactions(transactions, self._rule_log.now())
            # Only the transaction that opens a session has a timeout.
            openings = [transaction for transaction in transactions if transaction.timeout is not None]
            followed.new_session_ids |= {transaction.session for transaction in openings}
            followed.has_new_transactions.set()

    async def _poll_forever(self, followed: FollowedEnsemble) -> None:
        """Poll all servers regularly. In between, ask those that have just opened sessions."""
        next_round_at = 0.0
        while True:
            is_full_round = time.monotonic() >= next_round_at
            if is_full_round:
                await self._wait_for_turn_to_poll(followed)

            began_at = time.monotonic()
            new_session_ids = followed.new_session_ids
            followed.new_session_ids = set()
            followed.has_new_transactions.clear()

            pause_s = NEW_SESSION_DELAY_S
            try:
                only_servers = () if is_full_round else set(map(followed.tracker.guess_first_server, new_session_ids))
                received_bytes = await self._poll_servers(followed, only_servers)
                pause_s = max(pause_s, received_bytes / MAX_BYTES_PER_SECOND)
            except Exception:
                L.exception("Sessions couldn't be followed.", struct_data={"cluster": followed.container.name})
            if is_full_round:
                next_round_at = began_at + max(pause_s, _choose_poll_interval_s(followed.tracker))

            await asyncio.sleep(pause_s)
            with suppress(TimeoutError):
                async with asyncio.timeout(max(next_round_at - time.monotonic(), 0.0)):
                    await followed.has_new_transactions.wait()

    async def _wait_for_turn_to_poll(self, followed: FollowedEnsemble) -> None:
        async with self._poll_lock:
            await asyncio.sleep(PAUSE_BETWEEN_ENSEMBLES_S)
        followed.poll_interval_s = min(time.monotonic() - followed.last_round_at, MAX_MEASURED_INTERVAL_S)
        followed.last_round_at = time.monotonic()

    async def _poll_servers(self, followed: FollowedEnsemble, only_servers: Collection[str]) -> int:
        """Ask servers, by default all, who is connected, and the leader when sessions expire.

        Returns how many bytes they have sent.
        """
        own_session_id = (followed.container.status.session_id or 0) & UNSIGNED_64
        followed.ignored_session_ids.add(own_session_id)

        status = self._ensemble.latest(followed.container.name)
        if status is None or not status.samples:
            return 0
        followed.learn_settings(status)

        samples = status.samples
        if not any(sample.ok for sample in samples.values()):
            followed.tracker.note_no_leader(are_others_serving=False, at=self._rule_log.now())
            followed.coverage.note_servers((), leader="", now=self._rule_log.now())
            return 0
        if _is_clickhouse_keeper(samples.values()):
            followed.coverage.note_clickhouse_keeper()
            return 0

        members = await find_members(followed.container)
        failed_servers = {server for server, sample in samples.items() if not sample.ok}
        answering_targets = {target.name: target for target in members.targets if target.name not in failed_servers}
        leader = _find_leader(samples, answering_targets)
        asked_at = self._rule_log.now()
        followed.coverage.note_servers(answering_targets, leader, asked_at)

        received_bytes = await self._ask_servers(
            followed, samples, answering_targets, leader="" if only_servers else leader, only_servers=only_servers
        )
        if not leader and not only_servers:
            followed.tracker.note_no_leader(are_others_serving=True, at=asked_at)
        if leader and (full_sample := status.full_samples.get(leader)) is not None:
            await self._read_expiry_counter(followed, answering_targets[leader], full_sample, asked_at)
        return received_bytes

    async def _ask_servers(
        self,
        followed: FollowedEnsemble,
        samples: Mapping[str, Sample],
        answering_targets: Mapping[str, CommandTarget],
        leader: str,
        only_servers: Collection[str],
    ) -> int:
        """Send `cons` where connections may have changed, and `dump` to the leader, if any. Returns the bytes."""
        asked_at = self._rule_log.now()
        asked_at_monotonic = time.monotonic()

        # Servers whose number of connections is unchanged needn't list them again.
        probed_servers = answering_targets.keys() & samples.keys()
        connections_by_server = {
            server: samples[server].metrics.get("num_alive_connections") for server in probed_servers
        }
        unchanged_servers = set() if only_servers else followed.find_unchanged_servers(connections_by_server)
        followed.tracker.note_unchanged_connections({server: samples[server].at for server in unchanged_servers})

        servers_to_list = only_servers or (answering_targets.keys() - unchanged_servers)
        requests = _plan_requests(
            followed.coverage, samples, answering_targets, servers_to_list=servers_to_list, leader=leader, now=asked_at
        )
        replies = await asyncio.gather(*(ask(*request) for request in requests))  # at once: a server may be frozen

        answers = [reply for reply in replies if isinstance(reply, CommandAnswer)]
        received_bytes = sum(len(answer.body) for answer in answers)
        if received_bytes > MAX_PARSED_ON_LOOP_BYTES:
            await asyncio.to_thread(followed.tracker.add_answers, answers, asked_at)
        else:
            followed.tracker.add_answers(answers, asked_at)

        for reply in replies:
            if reply.command is Command.CONS:
                followed.note_listing(reply, connections_by_server.get(reply.server), asked_at_monotonic)
                followed.coverage.note_reply(reply, asked_at)
        if dumps := [reply for reply in replies if reply.command is Command.DUMP]:
            self._note_dumps(followed, dumps, asked_at)
        return received_bytes

    def _note_dumps(
        self, followed: FollowedEnsemble, replies: Sequence[CommandAnswer | CommandFailure], asked_at: int
    ) -> None:
        """Note whether the leader has listed its sessions. Behind a load balancer, one of the replies is enough."""
        for reply in replies:
            has_listed_sessions = isinstance(reply, CommandAnswer) and reply.at == followed.tracker.last_dump_at
            if has_listed_sessions:
                followed.coverage.note_reply(reply, asked_at)
                return

        failure = replies[-1]
        if isinstance(failure, CommandAnswer):
            failure = CommandFailure(failure.server, Command.DUMP, FailureReason.NONSENSE, "it lists no sessions")
        followed.coverage.note_reply(failure, asked_at)
        if followed.coverage.needs_expiry_counter(asked_at):
            followed.tracker.forget_expiry_times()  # or the next answer would show the same losses again
        if failure.refuses_word or failure.kind is FailureReason.NONSENSE:
            return  # a server that answers isn't frozen

        # A leader with many sessions may need too long for this answer, or a busy zkdash misses it.
        status = self._ensemble.latest(followed.container.name)
        sample = None if status is None else status.samples.get(failure.server)
        does_leader_answer_probes = sample is not None and sample.ok and sample.at > asked_at

        followed.tracker.note_no_leader(are_others_serving=not does_leader_answer_probes, at=asked_at)

    async def _read_expiry_counter(
        self, followed: FollowedEnsemble, leader: CommandTarget, full_sample: Sample, asked_at: int
    ) -> None:
        """Let the leader's counter decide whether sessions have expired, if the lists leave that open."""
        tracker = followed.tracker
        expired_total = full_sample.metrics.get(EXPIRED, math.nan)  # NaN decides nothing
        tracker.note_expiry_counter(leader.name, expired_total, full_sample.at)

        may_have_counter = EXPIRED in full_sample.metrics or not full_sample.ok
        if tracker.counter_needed_after and may_have_counter:  # it needs a newer value than the last probe's
            answer = await ask(leader, Command.MNTR)
            if isinstance(answer, CommandAnswer):
                tracker.add_answers([answer], asked_at)

    # Causes

    def _on_tick(self, _message: str) -> None:
        now = self._rule_log.now()
        self._tick_count += 1
        for name, followed in self._followed.items():
            self._use_latest_samples(followed, now)

            is_idle = len(followed.tasks) == 1  # the task that polls is always there
            has_rested = time.monotonic() >= followed.rests_until
            if followed.needs_explaining(now) and is_idle and has_rested:
                add_task(followed.tasks, self._explain_losses(followed, now))
            if self._tick_count % TICKS_PER_EVALUATION == 0:
                self._rules.evaluate(name, self._count_clients(followed, now))

    def _use_latest_samples(self, followed: FollowedEnsemble, now: int) -> None:
        full_samples: Collection[Sample] = ()
        if (status := self._ensemble.latest(followed.container.name)) is not None:
            followed.tracker.note_answer_times(
                {server: sample.at for server, sample in status.samples.items() if sample.ok}
            )
            full_samples = status.full_samples.values()
        for sample in full_samples:
            if sample.ok and sample.uptime_ms is not None:
                followed.tracker.note_server_start(sample.server, sample.at - sample.uptime_ms)

        followed.count_unlisted_expiries(full_samples, now)
        self._update_visibility(followed, full_samples, now)

    def _update_visibility(self, followed: FollowedEnsemble, full_samples: Collection[Sample], now: int) -> None:
        """Announce if zkdash can see more or less than before."""
        coverage = followed.coverage
        old_visibility = coverage.visibility
        coverage.update_visibility(
            now,
            recent_losses=followed.count_recent_losses(now),
            has_expiry_counter=any(map(reports_expired_sessions, full_samples)),
        )
        if coverage.visibility != old_visibility:
            self._bus.publish(SESSION_VISIBILITY_CHANGED, followed.container.name)

    async def _explain_losses(self, followed: FollowedEnsemble, now: int) -> None:
        """Explain all sessions that were lost lately, store the causes, and announce them."""
        cluster = followed.container.name
        try:
            if followed.stored_losses is None:
                followed.stored_losses = await self._read_stored_losses(followed)
            facts = await self._gather_facts(followed, now)
            explained_losses, took_s = await asyncio.to_thread(_explain_and_measure_cpu_time, cluster, facts)
            # Explaining may only take a small share of the CPU time.
            followed.rests_until = time.monotonic() + min(REST_FACTOR * took_s, MAX_REST_S, followed.poll_interval_s)

            await self._store_losses(followed, followed.stored_losses, explained_losses)
            await self._store_counted_losses(followed, followed.stored_losses)
            await self._announce_losses(cluster, followed.stored_losses, now)
        except StoreUnavailable:
            return  # pages say that the database can't be used, and the next tick tries again
        except Exception:
            L.exception("Lost sessions couldn't be explained.", struct_data={"cluster": cluster})
        followed.explained_at = now

    async def _read_stored_losses(self, followed: FollowedEnsemble) -> LossRowsById:
        """Return the latest losses, and ignore their sessions: their transactions may arrive again after a restart."""
        rows = await self._store.read(queries.find, [followed.container.name], limit=MAX_STORED_SESSIONS)
        for row in rows:
            followed.ignored_session_ids |= {
                int(session["session_id"], 16) for session in orjson.loads(row["sessions"])
            }
        return {row["id"]: dict(row) for row in rows}

    async def _gather_facts(self, followed: FollowedEnsemble, now: int) -> LossFacts:
        tracker = followed.tracker
        sessions = [
            session for session in list(tracker.by_id.values()) if session.id not in followed.ignored_session_ids
        ]
        since = min((session.silent_since for session in sessions if session.has_expired), default=now)
        return LossFacts(
            sessions=sessions,
            state_changes=await self._server_states.between(followed.container.name, since - SESSION_RETENTION_MS, now),
            now=now,
            tick_ms=tracker.tick_ms,
            notice_delay_ms=round(1000 * max(followed.container.config.probe_every_s, followed.poll_interval_s)),
            max_client_cnxns=int(followed.server_settings.get("max_client_cnxns", 0)),
            answer_times_by_server={server: list(times) for server, times in tracker.answer_times_by_server.items()},
            start_times_by_server={server: list(times) for server, times in tracker.start_times_by_server.items()},
            max_timeout_ms_by_server=dict(followed.max_timeout_ms_by_server),
        )

    async def _store_counted_losses(self, followed: FollowedEnsemble, stored_losses: LossRowsById) -> None:
        """Store the sessions of which only the number is known."""
        cluster = followed.container.name
        while followed.unstored_expiries:
            expiries = followed.unstored_expiries[0]
            loss_id, row = merge_into_loss_row(
                cluster, expiries, stored_losses, is_dump_refused=followed.coverage.visibility.is_ruled_out
            )
            async with self._store.begin_recording() as connection:
                loss_id = await queries.put(connection, loss_id, row)
            stored_losses[loss_id] = row
            del followed.unstored_expiries[0]

            if expiries.seem_harmless:
                self._bus.publish(SESSIONS_LOST, cluster, {})
            else:
                followed.counted_expiries.append(expiries)
                self._bus.publish(SESSIONS_LOST, cluster, {row["kind"]: expiries.session_count})

    async def _store_losses(
        self, followed: FollowedEnsemble, stored_losses: LossRowsById, explained_losses: Iterable[ExplainedLoss]
    ) -> None:
        """Store the losses that are new or have changed. Memory only changes once the database has."""
        cluster = followed.container.name
        now = self._rule_log.now()
        revision = Revision(
            stored_losses=stored_losses,
            old_loss_id_by_session=followed.loss_id_by_session,
            sessions=followed.tracker.by_id,
            final_loss_ids=followed.final_loss_ids,
        )

        async with self._store.begin_recording() as connection:
            for row, session_ids in explained_losses:
                age_ms = now - row["last"]  # since its last session expired
                is_too_old = age_ms > LAST_EXPLANATION_DELAY_MS + MAX_ANNOUNCEMENT_DELAY_MS
                if revision.keep_if_settled(session_ids, is_too_old=is_too_old):
                    continue  # zkdash may have forgotten the evidence by now, so the stored cause stays

                await revision.store_loss(connection, row, session_ids, is_final=age_ms >= LAST_EXPLANATION_DELAY_MS)
                if row["kind"] != LossKind.NOT_CLOSED and age_ms < RULE_WINDOW_MS:
                    followed.loss_noticed_at_by_session |= dict.fromkeys(revision.find_new_sessions(session_ids), now)

            obsolete_ids = revision.find_obsolete_loss_ids()
            await queries.delete_losses(connection, obsolete_ids)

        self._withdraw_announcements(cluster, revision, obsolete_ids)
        followed.apply_revision(revision)
        stored_losses |= revision.changed_rows
        _drop_finished_losses(stored_losses, obsolete_ids, now)
        if revision.changed_rows or obsolete_ids:
            self._bus.publish(SESSIONS_LOST, cluster, revision.new_session_count_by_kind)

    def _withdraw_announcements(self, cluster: str, revision: Revision, obsolete_ids: set[int]) -> None:
        """Correct the event log where the sessions of an announced loss have turned out to be open."""
        reopened_count_by_loss_id = revision.count_reopened_sessions()
        for loss_id in obsolete_ids & reopened_count_by_loss_id.keys():
            row = revision.stored_losses[loss_id]
            if row["announced"]:
                text = f"{count(reopened_count_by_loss_id[loss_id], 'session')} that seemed lost didn't expire"
                self._add_to_event_log(cluster, row["last"], text)

    async def _announce_losses(self, cluster: str, stored_losses: LossRowsById, now: int) -> None:
        """Add losses to the event log once no more sessions follow, and once more if another cause was found."""
        for loss_id, row in stored_losses.items():
            may_be_explained = row["kind"] == LossKind.UNKNOWN and row["finding"] != Finding.ONLY_COUNTED
            quiet_ms = RECONNECT_WINDOW_MS if may_be_explained else ANNOUNCE_AFTER_QUIET_MS
            is_quiet = now - row["last"] >= quiet_ms
            is_overdue = now - row["first"] >= MAX_ANNOUNCEMENT_DELAY_MS + quiet_ms
            if (is_quiet or is_overdue) and _waits_for_announcement(row):
                correction = "Correction: " if row["announced"] else ""
                self._add_to_event_log(
                    cluster, row["last"], to_phrases(correction, _describe_loss(row, max_evidence=1))
                )
                await self._store.write(queries.put, loss_id, {"announced": row["kind"]})
                row["announced"] = row["kind"]

    def _add_to_event_log(self, cluster: str, at: int, text: Text) -> None:
        observation = Observation(cluster, at, EventKind.APPLICATION, Cause.APPLICATION, subject=SESSIONS_SUBJECT)
        self._engine.record(observation, text)

    # Rules

    def _count_clients(self, followed: FollowedEnsemble, now: int) -> ClientCounts:
        """Return how many clients have lost their sessions, and how many soon will."""
        return ClientCounts(
            lost=self._count_lost_clients(followed, now), silent=self._count_silent_clients(followed, now)
        )

    def _count_lost_clients(self, followed: FollowedEnsemble, now: int) -> ClientCount:
        lost_count = followed.count_recent_losses(now)
        visibility = followed.coverage.visibility
        can_see_losses = visibility.checked_since is not None or visibility.has_only_counts
        is_complete = can_see_losses and now >= followed.followed_since + RULE_WINDOW_MS

        description = _describe_recent_losses(
            identified_count=len(followed.loss_noticed_at_by_session),
            total_count=lost_count,
            stored_losses=followed.stored_losses or {},
        )
        return ClientCount(lost_count, description, is_complete)

    def _count_silent_clients(self, followed: FollowedEnsemble, now: int) -> ClientCount:
        if not followed.coverage.does_leader_list_sessions():
            return ClientCount(total=0, description="", is_complete=False)

        tracker = followed.tracker
        silent_ms_by_id = {}
        for session_id, silent_ms in tracker.silent_ms_by_id.items():
            session = tracker.by_id.get(session_id)
            # After an outage, the servers wait for each client as long as its session timeout again.
            if session is None or silent_ms < session.timeout_ms + 2 * tracker.tick_ms:
                silent_ms_by_id[session_id] = silent_ms

        silent_count = len(silent_ms_by_id)
        description = "1 client has been silent" if silent_count == 1 else f"{silent_count:,} clients have been silent"
        longest_silent_id = max(silent_ms_by_id, key=lambda session_id: silent_ms_by_id[session_id], default=0)
        if (session := tracker.by_id.get(longest_silent_id)) is not None:
            whole_seconds = silent_ms_by_id.get(longest_silent_id, 0) // 1000
            description += (
                f" for up to {format_duration(whole_seconds * 1000)} of {format_duration(session.timeout_ms)}"
            )
        return ClientCount(silent_count, description, is_complete=now >= followed.followed_since + MINUTE_MS)

    async def _on_housekeeping(self, _message: str) -> None:
        for cluster in await queries.prune_to_size(self._store):
            if cluster in self._followed:
                self._followed[cluster].coverage.reset_checked_since(self._rule_log.now())
