"""Ask the servers who is connected, and when their sessions expire."""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress

from zkdash.common.log import get_logger
from zkdash.ensemble.samples import Sample, ServerRole
from zkdash.ensemble.service import EnsembleService
from zkdash.features.sessions.coverage import Coverage
from zkdash.features.sessions.tracked_ensemble import MAX_POLL_INTERVAL_S, TrackedEnsemble
from zkdash.features.sessions.tracker import NO_LEADER, SessionTracker
from zkdash.zookeeper.admin import Command, CommandAnswer, CommandFailure, CommandTarget, FailureReason
from zkdash.zookeeper.admin.commands import MAX_PARSED_ON_LOOP_BYTES, ask
from zkdash.zookeeper.admin.pacing import CommandPacer, choose_pause_s
from zkdash.zookeeper.admin.sessions import EXPIRED
from zkdash.zookeeper.members import find_members
from zkdash.zookeeper.protocol import UNSIGNED_64

L = get_logger(__name__)
POLLS_PER_TIMEOUT = 4
MIN_POLL_INTERVAL_S = 0.5
"""The servers are asked four times in the shortest session timeout, between this and MAX_POLL_INTERVAL_S."""
NEW_SESSION_DELAY_S = 0.2
"""How soon a server is asked who has opened a new session, because many only live for a moment."""
PAUSE_BETWEEN_ENSEMBLES_S = 0.1
"""The minimum pause between the requests to two ensembles. With more than 50, each is asked less often."""
REQUESTS_PER_LOAD_BALANCER = 3
"""How often a command is sent to a load balancer, where another server answers each time."""
ALL_SERVERS = ()
"""As `only_servers`, which restricts nothing if it's empty."""


ReceivedBytes = int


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


async def _ask_unless_pausing(
    pacer: CommandPacer, target: CommandTarget, command: Command
) -> CommandAnswer | CommandFailure:
    """Send a command. During a pause it counts as failing still, so that this time doesn't pass for checked."""
    if failure := pacer.find_reason_to_wait(target.name, command):
        return failure
    reply = await ask(target, command)
    pacer.note_reply(reply)
    return reply


class SessionPoller:
    """Polls the servers of all ensembles in turn, and passes their responses to each one's tracker and coverage."""

    def __init__(
        self,
        ensemble_service: EnsembleService,
        now_ms: Callable[[], int],
        list_check_sessions: Callable[[str], Collection[int]],
    ) -> None:
        self._list_check_sessions = list_check_sessions
        self._ensemble_service = ensemble_service
        self._now_ms = now_ms
        self._poll_lock = asyncio.Lock()

    async def poll_forever(self, ensemble: TrackedEnsemble) -> None:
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
                pause_s = max(pause_s, choose_pause_s(received_bytes))  # limits the load on the servers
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
        ensemble.pacer.note_answering_servers({server for server, sample in samples.items() if sample.ok})
        if not any(sample.ok for sample in samples.values()):
            ensemble.tracker.note_no_leader(are_others_serving=False, at=self._now_ms())
            ensemble.coverage.note_servers((), leader=NO_LEADER, now=self._now_ms())
            return 0
        if any(sample.is_from_keeper for sample in samples.values()):
            ensemble.coverage.note_clickhouse_keeper()
            return 0  # it doesn't report when sessions expire

        members = await find_members(ensemble.container)
        failed_servers = {server for server, sample in samples.items() if not sample.ok}
        answering_targets = {target.name: target for target in members.targets if target.name not in failed_servers}
        leader = _find_leader(samples, answering_targets)
        asked_at = self._now_ms()
        ensemble.coverage.note_servers(answering_targets, leader, asked_at)
        ensemble.tracker.note_zkdash_sessions(self._list_check_sessions(ensemble.container.name), asked_at)

        is_full_poll = not only_servers
        leader_to_ask = leader if is_full_poll else NO_LEADER
        received_bytes = await self._ask_servers(
            ensemble, samples, answering_targets, leader=leader_to_ask, only_servers=only_servers
        )
        if is_full_poll and leader == NO_LEADER:
            ensemble.tracker.note_no_leader(are_others_serving=True, at=asked_at)
        if leader != NO_LEADER:
            will_pause = choose_pause_s(received_bytes) > MAX_POLL_INTERVAL_S
            await self._account_for_expiries(ensemble, answering_targets[leader], asked_at, will_pause=will_pause)
        return received_bytes

    async def _account_for_expiries(
        self, ensemble: TrackedEnsemble, leader: CommandTarget, asked_at: int, *, will_pause: bool
    ) -> None:
        status = self._ensemble_service.latest(ensemble.container.name)
        full_sample = None if status is None else status.full_samples.get(leader.name)
        if full_sample is not None:
            await self._read_expiry_counter(ensemble, leader, full_sample, asked_at)
        elif will_pause:  # the counter must be known from the start of the pause
            await self._ask_for_expiry_counter(ensemble, leader, asked_at)

        if ensemble.tracker.last_dump_at >= asked_at:
            ensemble.coverage.note_unchecked_gap(0)
        if (gap := ensemble.tracker.take_long_gap()) is not None:
            ensemble.note_gap_between_dumps(gap, full_sample)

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
        is_full_poll = not only_servers
        unchanged_servers = ensemble.find_servers_with_same_connections(samples) if is_full_poll else set()
        unchanged_servers &= answering_targets.keys()
        ensemble.tracker.note_unchanged_connections(
            {server: samples[server].at for server in unchanged_servers if not samples[server].is_quiet}
        )

        servers_to_list = answering_targets.keys() - unchanged_servers if is_full_poll else only_servers
        requests = _plan_requests(
            ensemble.coverage, samples, answering_targets, servers_to_list=servers_to_list, leader=leader, now=asked_at
        )
        # All at once, because a server may be frozen.
        replies = await asyncio.gather(
            *(_ask_unless_pausing(ensemble.pacer, target, command) for target, command in requests)
        )

        answers = [reply for reply in replies if isinstance(reply, CommandAnswer)]
        received_bytes = sum(answer.received_bytes for answer in answers)  # a failure only delays its own command
        if received_bytes > MAX_PARSED_ON_LOOP_BYTES:
            await asyncio.to_thread(ensemble.tracker.add_answers, answers, asked_at)
        else:
            ensemble.tracker.add_answers(answers, asked_at)

        for reply in replies:
            if reply.command is Command.CONS:
                ensemble.note_connection_listing(reply, samples.get(reply.server), asked_at_monotonic)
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

        has_leader_replied = failure.refuses_word or failure.is_cut_off or failure.kind is FailureReason.NONSENSE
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
            await self._ask_for_expiry_counter(ensemble, leader, asked_at)

    async def _ask_for_expiry_counter(self, ensemble: TrackedEnsemble, leader: CommandTarget, asked_at: int) -> None:
        answer = await _ask_unless_pausing(ensemble.pacer, leader, Command.MNTR)
        if isinstance(answer, CommandAnswer):
            ensemble.tracker.add_answers([answer], asked_at)
