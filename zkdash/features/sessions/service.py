"""SessionService follows the sessions of every ensemble, and records why some of them are lost."""

from __future__ import annotations

import asyncio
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
from zkdash.features.sessions.counter import Expiries, ExpiryCounter, add_to_row, has_counter
from zkdash.features.sessions.coverage import Coverage, SessionVisibility
from zkdash.features.sessions.facts import RECONNECT_WINDOW_MS, LossEvidence
from zkdash.features.sessions.known import EXPIRED, SESSION_RETENTION_MS, SessionTracker
from zkdash.features.sessions.losses import MAX_STORED_SESSIONS, ExplainedLoss, explain_as_rows
from zkdash.features.sessions.revision import Revision, Rows
from zkdash.features.sessions.rules import RULES, ClientCount, ClientCounts
from zkdash.features.sessions.topics import SESSIONS_LOST, SESSIONS_SIGHT_CHANGED
from zkdash.features.sessions.verdict import Finding, LossKind
from zkdash.history.state_log import ServerStateLog
from zkdash.rules.engine import RuleEngine
from zkdash.rules.rule import Evaluation
from zkdash.store import Store
from zkdash.store.errors import StoreUnavailable
from zkdash.timeline.events import SESSIONS_SUBJECT
from zkdash.zookeeper.admin import Command, CommandAnswer, CommandFailure, CommandTarget, FailureReason
from zkdash.zookeeper.admin.commands import MAX_PARSED_ON_LOOP_BYTES, ask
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
MIN_POLL_INTERVAL_S = 0.5
MAX_POLL_INTERVAL_S = 5.0
"""How often the servers are asked: four times in the shortest session timeout, within these limits."""
MAX_LISTING_AGE_S = 30.0
"""How often a server lists its connections as long as their number and the sessions stay the same."""
NEW_SESSION_DELAY_S = 0.2
"""How soon a server is asked who has opened a new session, because many only live for a moment."""
MAX_BYTES_PER_SECOND = 300_000
"""How much the servers may list, which takes them less than 1 % of a core."""
ENSEMBLE_GAP_S = 0.1
"""The minimum pause between the requests to two ensembles. With more than 50, each is asked less often."""
MAX_MEASURED_INTERVAL_S = 60.0
"""A longer time between two rounds is a pause of zkdash, not its pace."""
BALANCED_REQUESTS = 3
"""How often a command is sent to a load balancer, where another server answers each time."""
SETTLED_MS = 5_000
"""A loss is announced if no further session has ended for so long."""
MAX_ANNOUNCEMENT_DELAY_MS = 60_000
"""If sessions keep ending, it's announced so much later."""
EXPLAIN_AFTER_MS = (0, 3_000, SETTLED_MS + 1000, 15_000, 30_000, RECONNECT_WINDOW_MS + 5000)
"""When losses are explained after the last one. Later, more is known: whether clients came back, or servers failed."""
RULE_WINDOW_MS = 300_000
TICKS_PER_EVALUATION = 5
REST_FACTOR = 50.0
"""How much longer zkdash rests than it took to explain losses. Further ones wait meanwhile."""
MAX_REST_S = 2.5


class _Listing(NamedTuple):
    """When a server listed its connections (monotonic), and how many it had by its last probe."""

    at: float
    connections: float


@dataclass(slots=True, eq=False)
class FollowedEnsemble:
    """An ensemble whose sessions are followed `since` a time (UTC ms)."""

    container: ClusterContainer
    since: int
    tracker: SessionTracker = field(default_factory=SessionTracker)
    coverage: Coverage = field(default_factory=Coverage)
    settings: Mapping[str, str] = field(default_factory=dict)
    max_timeouts: dict[str, int] = field(default_factory=dict)
    tasks: set[asyncio.Task[None]] = field(default_factory=set)

    # Polling the servers
    wake: asyncio.Event = field(default_factory=asyncio.Event)
    new_session_ids: set[int] = field(default_factory=set)
    """Sessions that were just opened, whose clients aren't known yet."""
    listings: dict[str, _Listing] = field(default_factory=dict)
    asked_at: float = field(default_factory=time.monotonic)
    """When all servers were last asked."""
    poll_interval_s: float = MAX_POLL_INTERVAL_S
    """The time between the last two rounds."""

    # Losses of known sessions
    stored_losses: Rows | None = None
    """The latest ones; None before they're read."""
    loss_id_by_session: dict[int, int] = field(default_factory=dict)
    final_loss_ids: set[int] = field(default_factory=set)
    """Losses whose explanation doesn't change any more."""
    ignored_ids: set[int] = field(default_factory=set)
    """zkdash's own sessions, and those whose loss another process has explained."""
    noticed_at_by_session: dict[int, int] = field(default_factory=dict)
    """The recent losses that the rule counts."""
    explained_at: int = 0
    rests_until: float = 0.0

    # Losses of which only the number is known
    counter: ExpiryCounter = field(default_factory=ExpiryCounter)
    counted_expiries: list[Expiries] = field(default_factory=list)
    unstored_expiries: list[Expiries] = field(default_factory=list)
    counted_at: int = 0

    def find_unchanged_servers(self, connections_by_server: Mapping[str, float | None]) -> set[str]:
        """Return the servers that needn't list their connections: they have done so lately, and still have as many."""
        if not self.tracker.is_stable:
            return set()

        cutoff = time.monotonic() - MAX_LISTING_AGE_S
        unchanged = set()
        for server, listing in self.listings.items():
            if listing.at > cutoff and listing.connections == connections_by_server.get(server):
                unchanged.add(server)

        # Between two probes, a server can be frozen for long enough to cost these clients their sessions.
        short_timeout_ms = 2000 * self.container.config.probe_every_s
        sessions = list(self.tracker.by_id.values())
        return unchanged - {session.server for session in sessions if 0 < session.timeout_ms < short_timeout_ms}

    def note_connections(self, reply: CommandAnswer | CommandFailure, connections: float | None, at: float) -> None:
        """Note when a server was asked for its connections (monotonic), and how many it had by its last probe."""
        if isinstance(reply, CommandFailure):
            self.listings.pop(reply.server, None)
        elif connections is not None:
            self.listings[reply.server] = _Listing(at, connections)

    def learn_settings(self, status: EnsembleStatus) -> None:
        for server, config in status.facts.items():
            self.settings = config.settings or self.settings
            if longest := (config.settings or {}).get("max_session_timeout"):
                self.max_timeouts[server] = int(longest)
        self.tracker.tick_ms = int(self.settings.get("tick_time", self.tracker.tick_ms))

    def count_lost(self, now: int) -> int:
        """Return how many sessions were lost in the last RULE_WINDOW_MS, and forget earlier ones."""
        self.noticed_at_by_session = {
            id: at for id, at in self.noticed_at_by_session.items() if at >= now - RULE_WINDOW_MS
        }
        self.counted_expiries = [
            expiries for expiries in self.counted_expiries if expiries.until >= now - RULE_WINDOW_MS
        ]
        return len(self.noticed_at_by_session) + sum(expiries.number for expiries in self.counted_expiries)

    def apply_revision(self, revision: Revision) -> None:
        self.loss_id_by_session = revision.new_loss_ids
        self.final_loss_ids = revision.final_loss_ids.intersection(revision.new_loss_ids.values())
        for session_id in revision.find_cleared_sessions():
            self.noticed_at_by_session.pop(session_id, None)

    def needs_explaining(self, now: int) -> bool:
        if self.stored_losses is None:
            return True
        lost_at = max(self.tracker.lost_at, self.counted_at)
        return lost_at > 0 and any(self.explained_at <= lost_at + after <= now for after in EXPLAIN_AFTER_MS)


def _explain_and_measure(cluster: str, facts: LossEvidence) -> tuple[list[ExplainedLoss], float]:
    """Explain all losses like `explain_as_rows`, and also return the CPU time (s) that it took."""
    began = time.thread_time()
    return explain_as_rows(cluster, facts), time.thread_time() - began


def _choose_poll_interval_s(tracker: SessionTracker) -> float:
    shortest_timeout_s = tracker.list_timeouts()[0] / 1000
    return min(max(shortest_timeout_s / 4, MIN_POLL_INTERVAL_S), MAX_POLL_INTERVAL_S)


def _plan_requests(
    coverage: Coverage,
    samples: Mapping[str, Sample],
    answering: Mapping[str, CommandTarget],
    *,
    to_list: Collection[str],
    leader: str,
    now: int,
) -> list[tuple[CommandTarget, Command]]:
    """Return `cons` for the servers `to_list` and `dump` for the leader, except what they keep refusing."""
    commands = [(server, Command.CONS) for server in answering if server in to_list]
    if leader:
        commands.append((leader, Command.DUMP))

    requests = []
    for server, command in commands:
        if not coverage.may_send(server, command, now):
            continue
        is_balanced = server in samples and samples[server].role is ServerRole.LOAD_BALANCER
        repetitions = BALANCED_REQUESTS if is_balanced else 1
        requests += [(answering[server], command)] * repetitions
    return requests


def _is_keeper(samples: Iterable[Sample]) -> bool:
    """Return whether the servers are ClickHouse Keeper, whose versions begin with the year."""
    return any(sample.version and not sample.version.startswith("3.") for sample in samples)


def _find_leader(samples: Mapping[str, Sample], answering: Collection[str]) -> str:
    """Return the server that decides when sessions expire, or the load balancer in front of it; "" for none."""
    # A leader that was frozen may still claim to lead after another one was elected, with a new epoch.
    epoch = max((sample.epoch or 0 for sample in samples.values()), default=0)
    newest = {name: sample for name, sample in samples.items() if sample.ok and (sample.epoch or epoch) == epoch}
    roles = {sample.role: name for name, sample in newest.items() if name in answering}
    return roles.get(ServerRole.LEADER) or roles.get(ServerRole.STANDALONE) or roles.get(ServerRole.LOAD_BALANCER, "")


def _describe_loss(row: dict[str, Any], max_evidence: int = 0) -> Phrase:
    """Return what happened, with some evidence. People who may not see clients only read how many were hit."""
    text = ". ".join([row["sentence"], *orjson.loads(row["evidence"])[:max_evidence]])
    return Phrase.about_clients(text, instead=f"{count(row['number'], 'session')} expired")


def _describe_recent_losses(*, listed: int, total: int, stored: Rows) -> Text:
    """Describe the sessions that were lost lately. Only those that were `listed` are known to have had a client."""
    harmful = [row for row in stored.values() if row["kind"] != LossKind.NOT_CLOSED]
    explained = [row for row in harmful if row["finding"] != Finding.ONLY_COUNTED]
    newest = max(explained, key=lambda row: int(row["last"]), default=None) if listed else None

    if listed == total:
        summary = f"{count(total, 'client')} lost {'its session' if total == 1 else 'their sessions'} in 5 minutes"
        if newest is None:
            return summary
        # Its sentence says how many clients it cost.
        return to_phrases(_describe_loss(newest), f". {summary}" if newest["number"] != total else "")

    expired = f"{count(total, 'session')} expired in 5 minutes"
    if not listed:
        return f"{expired}, which zkdash could only count"
    summary = f"{expired}, including {total - listed:,} that zkdash could only count"
    return summary if newest is None else to_phrases(f"{summary}. Among the others: ", _describe_loss(newest))


def _waits_for_announcement(row: dict[str, Any]) -> bool:
    return row["kind"] not in (row["announced"], LossKind.NOT_CLOSED)


def _forget_losses(stored: Rows, obsolete_ids: Collection[int], now: int) -> None:
    """Drop the losses from memory that were deleted, or can't change any more."""
    for loss_id, row in list(stored.items()):
        is_finished = row["last"] < now - SESSION_RETENTION_MS and not _waits_for_announcement(row)
        if is_finished or loss_id in obsolete_ids:
            del stored[loss_id]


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
        self._log = engine.log
        self._rules = engine.track(RULES)
        self._store = store
        self._followed: dict[str, FollowedEnsemble] = {}
        self._ticks = 0
        self._poll_lock = asyncio.Lock()

    def subscribers(self) -> Iterable[Subscriber]:
        yield CLUSTERS_CHANGED.subscriber(self._bus, self._on_clusters)
        yield SESSIONS_HEARD.subscriber(self._bus, self._on_transactions)
        yield TICK.subscriber(self._bus, self._on_tick)
        yield HOUSEKEEPING.subscriber(self._bus, self._on_housekeeping)

    async def start(self) -> None:
        await super().start()
        self._on_clusters("")

    async def stop(self) -> None:
        await super().stop()
        tasks: list[asyncio.Task[None]] = []
        for followed in self._followed.values():
            tasks += followed.tasks
        self._followed = {}
        await cancel(*tasks)

    def client_addresses(self, cluster: str) -> set[str] | None:
        """Return the addresses of a cluster's open sessions; None if no server has listed them."""
        followed = self._followed.get(self._clusters.together(cluster)[0])
        if followed is None:
            return None
        sessions = list(followed.tracker.by_id.values())
        addresses = {session.address for session in sessions if session.address and session.ended_at is None}
        return addresses if addresses or followed.listings else None

    def get_sight(self, cluster: str) -> SessionVisibility | None:
        """Return what zkdash can see of a cluster's sessions; None if this process doesn't follow them."""
        followed = self._followed.get(self._clusters.together(cluster)[0])
        return None if followed is None else followed.coverage.sight

    def _on_clusters(self, _message: str) -> None:
        """Follow each ensemble once, even if several clusters are paths of it."""
        clusters = self._clusters
        containers = {name: clusters.get(name) for name in clusters.names() if clusters.together(name)[0] == name}
        for name, followed in list(self._followed.items()):
            if containers.get(name) is not followed.container:
                for task in self._followed.pop(name).tasks:
                    task.cancel()

        for name, container in containers.items():
            if name not in self._followed and container is not None and container.config.probe:
                followed = self._followed[name] = FollowedEnsemble(container, self._log.now())
                add_task(followed.tasks, self._follow(followed), "zkdash: follow sessions")

        # The rules of a cluster that is no longer followed would fire forever.
        for name in (self._rules.states_by_cluster.keys() & set(clusters.names())) - self._followed.keys():
            readings = dict.fromkeys(
                self._rules.states_by_cluster[name], Evaluation(False, summary="Its sessions aren't followed here now")
            )
            self._rules.report(name, readings, self._log.now())
            del self._rules.states_by_cluster[name]

    # Facts

    def _on_transactions(self, _message: str, cluster: str, transactions: Sequence[Transaction]) -> None:
        followed = self._followed.get(self._clusters.together(cluster)[0])
        if followed is None:
            return
        followed.coverage.note_listening(self._log.now())
        if transactions:
            followed.tracker.add_transactions(transactions, self._log.now())
            followed.new_session_ids |= {
                transaction.session for transaction in transactions if transaction.timeout is not None
            }
            followed.wake.set()

    async def _follow(self, followed: FollowedEnsemble) -> None:
        """Poll all servers regularly. In between, ask those that have just opened sessions."""
        next_round_at = 0.0
        while True:
            is_full_round = time.monotonic() >= next_round_at
            if is_full_round:
                await self._wait_for_other_ensembles(followed)

            began_at = time.monotonic()
            new_session_ids = followed.new_session_ids
            followed.new_session_ids = set()
            followed.wake.clear()

            pause_s = NEW_SESSION_DELAY_S
            try:
                only = () if is_full_round else set(map(followed.tracker.guess_first_server, new_session_ids))
                received_bytes = await self._poll(followed, only)
                pause_s = max(pause_s, received_bytes / MAX_BYTES_PER_SECOND)
            except Exception:
                L.exception("Sessions couldn't be followed.", struct_data={"cluster": followed.container.name})
            if is_full_round:
                next_round_at = began_at + max(pause_s, _choose_poll_interval_s(followed.tracker))

            await asyncio.sleep(pause_s)
            with suppress(TimeoutError):
                async with asyncio.timeout(max(next_round_at - time.monotonic(), 0.0)):
                    await followed.wake.wait()

    async def _wait_for_other_ensembles(self, followed: FollowedEnsemble) -> None:
        async with self._poll_lock:
            await asyncio.sleep(ENSEMBLE_GAP_S)
        followed.poll_interval_s = min(time.monotonic() - followed.asked_at, MAX_MEASURED_INTERVAL_S)
        followed.asked_at = time.monotonic()

    async def _poll(self, followed: FollowedEnsemble, only: Collection[str]) -> int:
        """Ask servers, by default all, who is connected, and the leader when sessions expire.

        Returns how many bytes they have sent.
        """
        followed.ignored_ids.add((followed.container.status.session_id or 0) & UNSIGNED_64)
        status = self._ensemble.latest(followed.container.name)
        if status is None or not status.samples:
            return 0
        followed.learn_settings(status)

        samples = status.samples
        if not any(sample.ok for sample in samples.values()):
            followed.tracker.note_no_leader(reached=False, at=self._log.now())
            followed.coverage.note_servers((), "", self._log.now())
            return 0
        if _is_keeper(samples.values()):
            followed.coverage.note_keeper()
            return 0

        members = await find_members(followed.container)
        failed = {server for server, sample in samples.items() if not sample.ok}
        answering = {target.name: target for target in members.targets if target.name not in failed}
        leader = _find_leader(samples, answering)
        asked_at = self._log.now()
        followed.coverage.note_servers(answering, leader, asked_at)

        received_bytes = await self._ask_servers(followed, samples, answering, leader="" if only else leader, only=only)
        if not leader and not only:
            followed.tracker.note_no_leader(reached=True, at=asked_at)
        if leader and (full_sample := status.full.get(leader)) is not None:
            await self._ask_counter(followed, answering[leader], full_sample, asked_at)
        return received_bytes

    async def _ask_servers(
        self,
        followed: FollowedEnsemble,
        samples: Mapping[str, Sample],
        answering: Mapping[str, CommandTarget],
        leader: str,
        only: Collection[str],
    ) -> int:
        """Send `cons` where connections may have changed, and `dump` to the leader, if any. Returns the bytes."""
        asked_at = self._log.now()
        began_at = time.monotonic()
        probed = answering.keys() & samples.keys()
        connections_by_server = {server: samples[server].metrics.get("num_alive_connections") for server in probed}
        unchanged = set() if only else followed.find_unchanged_servers(connections_by_server)
        followed.tracker.note_unchanged_connections({server: samples[server].at for server in unchanged})

        to_list = only or answering.keys() - unchanged
        requests = _plan_requests(followed.coverage, samples, answering, to_list=to_list, leader=leader, now=asked_at)
        replies = await asyncio.gather(*(ask(*request) for request in requests))  # at once: a server may be frozen

        answers = [reply for reply in replies if isinstance(reply, CommandAnswer)]
        received_bytes = sum(len(answer.body) for answer in answers)
        if received_bytes > MAX_PARSED_ON_LOOP_BYTES:
            await asyncio.to_thread(followed.tracker.add_answers, answers, asked_at)
        else:
            followed.tracker.add_answers(answers, asked_at)

        for reply in replies:
            if reply.command is Command.CONS:
                followed.note_connections(reply, connections_by_server.get(reply.server), began_at)
                followed.coverage.note_reply(reply, asked_at)
        if dumps := [reply for reply in replies if reply.command is Command.DUMP]:
            self._note_dumps(followed, dumps, asked_at)
        return received_bytes

    def _note_dumps(
        self, followed: FollowedEnsemble, replies: Sequence[CommandAnswer | CommandFailure], asked_at: int
    ) -> None:
        """Note whether the leader has listed its sessions. Behind a load balancer, one of the replies is enough."""
        for reply in replies:
            if isinstance(reply, CommandAnswer) and reply.at == followed.tracker.dumped_at:
                followed.coverage.note_reply(reply, asked_at)
                return

        failure = replies[-1]
        if isinstance(failure, CommandAnswer):
            failure = CommandFailure(failure.server, Command.DUMP, FailureReason.NONSENSE, "it lists no sessions")
        followed.coverage.note_reply(failure, asked_at)
        if followed.coverage.needs_counter(asked_at):
            followed.tracker.forget_expiry_times()  # or the next answer would show the same losses again
        if failure.refuses_word or failure.trouble is FailureReason.NONSENSE:
            return  # a server that answers isn't frozen

        # A leader with many sessions may need too long for this answer, or a busy zkdash misses it.
        status = self._ensemble.latest(followed.container.name)
        sample = None if status is None else status.samples.get(failure.server)
        is_serving = sample is not None and sample.ok and sample.at > asked_at
        followed.tracker.note_no_leader(reached=not is_serving, at=asked_at)

    async def _ask_counter(
        self, followed: FollowedEnsemble, leader: CommandTarget, full_sample: Sample, asked_at: int
    ) -> None:
        """Let the leader's counter decide whether sessions have expired, if the lists leave that open."""
        tracker = followed.tracker
        tracker.count_expired(leader.name, full_sample.metrics.get(EXPIRED, float("nan")), full_sample.at)
        if tracker.needs_counter_after and (EXPIRED in full_sample.metrics or not full_sample.ok):
            answer = await ask(leader, Command.MNTR)
            if isinstance(answer, CommandAnswer):
                tracker.add_answers([answer], asked_at)

    # Causes

    def _on_tick(self, _message: str) -> None:
        now = self._log.now()
        self._ticks += 1
        for name, followed in self._followed.items():
            self._use_latest_samples(followed, now)
            if followed.needs_explaining(now) and len(followed.tasks) == 1 and time.monotonic() >= followed.rests_until:
                add_task(followed.tasks, self._explain(followed, now))
            if self._ticks % TICKS_PER_EVALUATION == 0:
                self._rules.evaluate(name, self._count_clients(followed, now))

    def _use_latest_samples(self, followed: FollowedEnsemble, now: int) -> None:
        """Use the latest probes, and announce if zkdash can see more or less than before."""
        full_samples: Collection[Sample] = ()
        if (status := self._ensemble.latest(followed.container.name)) is not None:
            followed.tracker.note_answers({server: sample.at for server, sample in status.samples.items() if sample.ok})
            full_samples = status.full.values()
        for sample in full_samples:
            if sample.ok and sample.uptime_ms is not None:
                followed.tracker.note_start(sample.server, sample.at - sample.uptime_ms)

        coverage = followed.coverage
        if coverage.lists_sessions() or coverage.is_listening(now):
            followed.counter.skip(full_samples)
        elif not coverage.needs_counter(now):
            followed.counter.hold(full_samples)
        elif expiries := followed.counter.count(full_samples):
            followed.unstored_expiries += expiries
            followed.counted_at = now

        old_sight = coverage.sight
        coverage.update(now, lost=followed.count_lost(now), has_counter=any(map(has_counter, full_samples)))
        if coverage.sight != old_sight:
            self._bus.publish(SESSIONS_SIGHT_CHANGED, followed.container.name)

    async def _explain(self, followed: FollowedEnsemble, now: int) -> None:
        """Explain all sessions that were lost lately, store the causes, and announce them."""
        cluster = followed.container.name
        try:
            if followed.stored_losses is None:
                followed.stored_losses = await self._read_stored(followed)
            facts = await self._gather_facts(followed, now)
            explained, took_s = await asyncio.to_thread(_explain_and_measure, cluster, facts)
            followed.rests_until = time.monotonic() + min(REST_FACTOR * took_s, MAX_REST_S, followed.poll_interval_s)

            await self._store_losses(followed, followed.stored_losses, explained)
            await self._store_counted_losses(followed, followed.stored_losses)
            await self._announce(cluster, followed.stored_losses, now)
        except StoreUnavailable:
            return  # pages say that the database can't be used, and the next tick tries again
        except Exception:
            L.exception("Lost sessions couldn't be explained.", struct_data={"cluster": cluster})
        followed.explained_at = now + 1

    async def _read_stored(self, followed: FollowedEnsemble) -> Rows:
        """Return the latest losses, and ignore their sessions: their transactions may arrive again after a restart."""
        rows = await self._store.read(queries.find, [followed.container.name], limit=MAX_STORED_SESSIONS)
        for row in rows:
            followed.ignored_ids |= {int(session["session_id"], 16) for session in orjson.loads(row["sessions"])}
        return {row["id"]: dict(row) for row in rows}

    async def _gather_facts(self, followed: FollowedEnsemble, now: int) -> LossEvidence:
        tracker = followed.tracker
        sessions = [session for session in list(tracker.by_id.values()) if session.id not in followed.ignored_ids]
        since = min((session.silent_since for session in sessions if session.expired), default=now)
        return LossEvidence(
            sessions=sessions,
            changes=await self._server_states.between(followed.container.name, since - SESSION_RETENTION_MS, now),
            now=now,
            tick_ms=tracker.tick_ms,
            late_ms=round(1000 * max(followed.container.config.probe_every_s, followed.poll_interval_s)),
            limit=int(followed.settings.get("max_client_cnxns", 0)),
            answers={server: list(times) for server, times in tracker.answers.items()},
            starts={server: list(times) for server, times in tracker.starts.items()},
            max_timeouts=dict(followed.max_timeouts),
        )

    async def _store_counted_losses(self, followed: FollowedEnsemble, stored: Rows) -> None:
        """Store the sessions of which only the number is known."""
        cluster = followed.container.name
        while followed.unstored_expiries:
            expiries = followed.unstored_expiries[0]
            loss_id, row = add_to_row(cluster, expiries, stored, is_refused=followed.coverage.sight.is_ruled_out)
            async with self._store.begin_recording() as connection:
                loss_id = await queries.put(connection, loss_id, row)
            stored[loss_id] = row
            del followed.unstored_expiries[0]

            if expiries.seem_harmless:
                self._bus.publish(SESSIONS_LOST, cluster, {})
            else:
                followed.counted_expiries.append(expiries)
                self._bus.publish(SESSIONS_LOST, cluster, {row["kind"]: expiries.number})

    async def _store_losses(self, followed: FollowedEnsemble, stored: Rows, explained: Iterable[ExplainedLoss]) -> None:
        """Store the losses that are new or have changed. Memory only changes once the database has."""
        cluster = followed.container.name
        now = self._log.now()
        revision = Revision(
            stored=stored,
            old_loss_ids=followed.loss_id_by_session,
            sessions=followed.tracker.by_id,
            final_loss_ids=followed.final_loss_ids,
        )

        async with self._store.begin_recording() as connection:
            for row, session_ids in explained:
                age_ms = now - row["last"]
                is_too_old = age_ms > EXPLAIN_AFTER_MS[-1] + MAX_ANNOUNCEMENT_DELAY_MS
                if revision.keep_if_settled(session_ids, is_too_old=is_too_old):
                    continue  # what proved the reason may be forgotten

                await revision.store_loss(connection, row, session_ids, is_final=age_ms >= EXPLAIN_AFTER_MS[-1])
                if row["kind"] != LossKind.NOT_CLOSED and age_ms < RULE_WINDOW_MS:
                    followed.noticed_at_by_session |= dict.fromkeys(revision.find_new_sessions(session_ids), now)

            obsolete_ids = revision.find_obsolete_losses()
            await queries.forget(connection, obsolete_ids)

        self._withdraw_announcements(cluster, revision, obsolete_ids)
        followed.apply_revision(revision)
        stored |= revision.changed_rows
        _forget_losses(stored, obsolete_ids, now)
        if revision.changed_rows or obsolete_ids:
            self._bus.publish(SESSIONS_LOST, cluster, revision.new_sessions_by_kind)

    def _withdraw_announcements(self, cluster: str, revision: Revision, obsolete_ids: set[int]) -> None:
        """Correct the event log where the sessions of an announced loss have turned out to be open."""
        reopened = revision.count_reopened_sessions()
        for loss_id in obsolete_ids & reopened.keys():
            row = revision.stored[loss_id]
            if row["announced"]:
                text = f"{count(reopened[loss_id], 'session')} that seemed lost didn't expire"
                self._record_loss(cluster, row["last"], text)

    async def _announce(self, cluster: str, stored: Rows, now: int) -> None:
        """Add losses to the event log once no more sessions follow, and once more if another cause was found."""
        for loss_id, row in stored.items():
            may_be_explained = row["kind"] == LossKind.UNKNOWN and row["finding"] != Finding.ONLY_COUNTED
            quiet_ms = RECONNECT_WINDOW_MS if may_be_explained else SETTLED_MS
            is_settled = now - row["last"] >= quiet_ms or now - row["first"] >= MAX_ANNOUNCEMENT_DELAY_MS + quiet_ms
            if is_settled and _waits_for_announcement(row):
                correction = "Correction: " if row["announced"] else ""
                self._record_loss(cluster, row["last"], to_phrases(correction, _describe_loss(row, max_evidence=1)))
                await self._store.write(queries.put, loss_id, {"announced": row["kind"]})
                row["announced"] = row["kind"]

    def _record_loss(self, cluster: str, at: int, text: Text) -> None:
        observation = Observation(cluster, at, EventKind.APPLICATION, Cause.APPLICATION, subject=SESSIONS_SUBJECT)
        self._engine.record(observation, text)

    # Rules

    def _count_clients(self, followed: FollowedEnsemble, now: int) -> ClientCounts:
        """Return how many clients have lost their sessions, and how many soon will."""
        return ClientCounts(lost=self._count_lost(followed, now), silent=self._count_silent(followed, now))

    def _count_lost(self, followed: FollowedEnsemble, now: int) -> ClientCount:
        number = followed.count_lost(now)
        sight = followed.coverage.sight
        can_see = sight.checked_since is not None or sight.is_counting
        complete = can_see and now >= followed.since + RULE_WINDOW_MS

        description = _describe_recent_losses(
            listed=len(followed.noticed_at_by_session), total=number, stored=followed.stored_losses or {}
        )
        return ClientCount(number, description, complete)

    def _count_silent(self, followed: FollowedEnsemble, now: int) -> ClientCount:
        if not followed.coverage.lists_sessions():
            return ClientCount(0, "", complete=False)

        tracker = followed.tracker
        silent_ms_by_id = {}
        for id, silent_ms in tracker.silent_ms_by_id.items():
            session = tracker.by_id.get(id)
            # After an outage, the servers wait for each client as long as its session timeout again.
            if session is None or silent_ms < session.timeout_ms + 2 * tracker.tick_ms:
                silent_ms_by_id[id] = silent_ms

        number = len(silent_ms_by_id)
        description = "1 client has been silent" if number == 1 else f"{number:,} clients have been silent"
        longest_id = max(silent_ms_by_id, key=lambda id: silent_ms_by_id[id], default=0)
        if (session := tracker.by_id.get(longest_id)) is not None:
            whole_seconds = silent_ms_by_id.get(longest_id, 0) // 1000
            description += (
                f" for up to {format_duration(whole_seconds * 1000)} of {format_duration(session.timeout_ms)}"
            )
        return ClientCount(number, description, complete=now >= followed.since + MINUTE_MS)

    async def _on_housekeeping(self, _message: str) -> None:
        for cluster in await queries.prune_to_size(self._store):
            if cluster in self._followed:
                self._followed[cluster].coverage.forget_the_past(self._log.now())
