"""Probe the servers of one ensemble in a loop.

An `EnsembleProber` runs a round every `probe_every`: it sends a cheap command to all servers at once, and judges their
answers (verdict.py). Two tasks run in the background: a full probe every `probe_full_every`, and the search for new
servers and addresses (discovery.py). Servers of other ensembles are recognised by their answers (identity.py). All
samples go through `update`, which publishes them with the verdict. After a disconnect, a few extra rounds may look for
proof of a lost quorum (proof.py).
"""

from __future__ import annotations

import asyncio
import math
import random
import time
from collections.abc import Callable, Collection, Coroutine, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple

from kazoo.exceptions import KazooException

from zkdash.common.clock import ClockWatch, now_ms, wait_for_tick
from zkdash.common.log import get_logger
from zkdash.common.tasks import cancel
from zkdash.ensemble.comebacks import Presence, advance_presence
from zkdash.ensemble.discovery import DiscoveredServers, ServerKnowledge, ServerSearch
from zkdash.ensemble.extra_rounds import EXTRA_ROUND_GAP_S, MAX_EXTRA_ROUNDS, RoundBudget
from zkdash.ensemble.facts import ServerConfig, find_outdated_voter_lists
from zkdash.ensemble.failures import ProvenOutage
from zkdash.ensemble.identity import Endpoint, ForeignServers, to_endpoint
from zkdash.ensemble.offline import Reachability
from zkdash.ensemble.outsiders import Outsiders
from zkdash.ensemble.probe import Probe, discard_request, is_silent, mark_never_reached, wait_for_read
from zkdash.ensemble.proof import is_quorum_loss_proven
from zkdash.ensemble.quiet_probe import CALM_AFTER_S
from zkdash.ensemble.samples import (
    Sample,
    Server,
    ServerRole,
    add_recent_latency,
    choose_first_sample_of_process,
    compute_lag,
    drop_values_of_single_server,
    has_restarted,
    may_have_restarted,
    serves_as_before,
)
from zkdash.ensemble.server_states import ServerState, to_server_state
from zkdash.ensemble.verdict import EnsembleStatus, Health, account_for_stuck_writes, assess_ensemble
from zkdash.zookeeper.addresses import Address, server_name
from zkdash.zookeeper.admin import FailureReason, Members
from zkdash.zookeeper.admin.commands import ProbeClient
from zkdash.zookeeper.members import is_local_only, parse_dynamic_config
from zkdash.zookeeper.states import WriteStatus

if TYPE_CHECKING:
    from zkdash.zookeeper.container import ClusterContainer
    from zkdash.zookeeper.facts import ClusterFacts

L = get_logger(__name__)
ROUND_TIMEOUT_SHARE_OF_INTERVAL = 0.75
MIN_ROUND_TIMEOUT_S = 0.5
MAX_ROUND_TIMEOUT_S = 3.0
MAX_ROUND_JITTER_S = 0.5
LEADER_QUESTION_TIMEOUT_S = 1.0
FULL_PROBE_TIMEOUT_S = 4.0
"""The timeout of a full probe, including all fallbacks."""
BALANCER_TIMEOUT_S = 3.0
"""How long to wait for other servers behind a load balancer after one of them has failed to answer."""
BALANCER_FAILURE_WINDOW_MS = 60_000
"""If several requests to a load balancer fail within this time, one of the servers behind it has failed."""
MOVE_TEST_RETRY_DELAY_S = 60.0
"""How long to wait before testing again whether sessions can move to a member."""
SESSION_READ_TIMEOUT_S = 1.0
"""The timeout for a read by zkdash's own session, which proves that there is a quorum."""
SampleCallback = Callable[["EnsembleProber", list[Sample], bool], None]
"""Called after each round with the prober, the samples, and whether the verdict has changed."""


CONNECTION_FAILURES = (FailureReason.UNREACHABLE, FailureReason.HUNG_UP)
NOTHING_DISCOVERED = DiscoveredServers(servers=(), targets={}, lookup_errors={})


class _VoterLine(NamedTuple):
    """What one server says about a voter. Better lines sort higher."""

    is_usable_from_outside: bool
    is_from_server_itself: bool
    text: str


class _SessionMoveTest(NamedTuple):
    """Whether sessions can move to a member that isn't configured, and when (monotonic) to test that again."""

    has_passed: bool
    repeat_at: float


NOT_TESTED = _SessionMoveTest(has_passed=False, repeat_at=-math.inf)


class EnsembleProber:
    """Probes one ensemble in a loop. Several `clusters` may be paths of the same ensemble.

    `status` is the current status; `on_sampled` is called after each round.
    """

    def __init__(
        self,
        clusters: Sequence[ClusterContainer],
        client: ProbeClient,
        on_sampled: SampleCallback,
        *,
        initial_delay_s: float,
    ) -> None:
        config = clusters[0].config
        self.name = config.name
        self.clusters = clusters
        self.status = EnsembleStatus(self.name)
        self._last_healthy_status: EnsembleStatus | None = None
        """The status after the last round if it was healthy. Until something else changes it, a round in which all
        servers serve as before can't change the verdict.
        """
        self._troubled_at = time.monotonic()
        """When the ensemble last wasn't known to be healthy."""
        self._any_server_answered_at: int | None = None
        self._client = client
        self._on_sampled = on_sampled
        self._clock_jump_watch = ClockWatch(self._shift_times)
        self._interval_s = config.probe_every_s
        self._full_interval_s = config.probe_full_every_s
        self._round_timeout_s = _choose_round_timeout_s(self._interval_s)
        self._initial_delay_s = initial_delay_s
        self._server_search = ServerSearch(client)
        self._foreign_servers = ForeignServers()
        self._outsiders = Outsiders(client)
        self._probes: list[Probe] = []
        self._overdue_requests: dict[Probe, asyncio.Future[Any]] = {}
        """Requests of the last round that slow servers may still answer in the next one."""
        self._failures_by_balancer: dict[str, list[Sample]] = {}
        """For each load balancer, the failures of the last BALANCER_FAILURE_WINDOW_MS, if others were answered."""
        self._leader_sample_by_balancer: dict[str, Sample] = {}
        """For each load balancer, the last full sample that came from the leader."""
        self._answered_at_by_server: dict[str, int] = {}
        """When (UTC ms) each server last answered, or none did. Without servers that have never answered."""
        self.earlier_servers: Collection[str] = ()
        """The servers that were seen serving before zkdash started."""
        self._last_role_by_server: dict[str, ServerRole] = {}
        """The role that each server had when it last served."""
        self._server_that_answered_read: str | None = None
        """The server that zkdash's session read from in the last round. It only reads if the samples aren't enough."""
        self._was_standalone = False
        """Whether the ensemble was a single standalone server when it last served."""
        self._is_leader_by_admin: dict[str, bool] = {}
        self._last_uptime_samples: dict[str, Sample] = {}
        self._round_lock = asyncio.Lock()
        self._extra_rounds_left = 0
        self._extra_rounds_task: asyncio.Task[None] | None = None
        self._full_round_task: asyncio.Task[None] | None = None
        self._search_task: asyncio.Task[None] | None = None
        self._copied_status: EnsembleStatus | None = None
        self._status_copy_by_cluster: dict[str, EnsembleStatus] = {}
        self._session_move_test_task: asyncio.Task[None] | None = None
        self._session_move_test_by_address: dict[Address, _SessionMoveTest] = {}
        self._loop_task = asyncio.get_running_loop().create_task(self._probe_forever(), name=f"probes of {self.name}")

    def get_status_of(self, cluster: str) -> EnsembleStatus:
        """Return `status` with this cluster's name. It has that of only one of the clusters on this ensemble."""
        if self.status.cluster == cluster:
            return self.status
        if self._copied_status is not self.status:
            self._copied_status = self.status
            self._status_copy_by_cluster = {}
        if cluster not in self._status_copy_by_cluster:
            self._status_copy_by_cluster[cluster] = replace(self.status, cluster=cluster)
        return self._status_copy_by_cluster[cluster]

    async def stop(self) -> None:
        """Stop immediately."""
        for cluster in self.clusters:
            # Withdraw the servers that this prober has offered for commands and for sessions.
            cluster.members = None
            cluster.connection.others = ()
        tasks = (
            self._loop_task,
            self._extra_rounds_task,
            self._full_round_task,
            self._search_task,
            self._session_move_test_task,
        )
        await cancel(*(task for task in tasks if task is not None))
        for request in self._overdue_requests.values():
            discard_request(request)

    def look_for_proof(self, disconnected: ClusterFacts, budget: RoundBudget) -> None:
        """Probe now and a few more times, until the cluster is connected again or its quorum is proven to be lost."""
        if self.status.verdict.servers <= 1:
            return  # there is no survivor to ask, or the first round hasn't ended yet
        self._extra_rounds_left = MAX_EXTRA_ROUNDS
        if _is_absent_or_done(self._extra_rounds_task):
            self._extra_rounds_task = self._start_background_task(partial(self._run_extra_rounds, disconnected, budget))

    async def _run_extra_rounds(self, disconnected: ClusterFacts, budget: RoundBudget) -> None:
        while self._extra_rounds_left > 0:
            self._extra_rounds_left -= 1
            async with self._round_lock:
                if disconnected.is_connected() or is_quorum_loss_proven(self.status) or not budget.take_round():
                    return
                await self._run_round()
            await asyncio.sleep(EXTRA_ROUND_GAP_S)

    def get_reachability(self) -> Reachability | None:
        """Return the reachability of the ensemble's servers, or None before the first round."""
        self._clock_jump_watch.check_for_jump()
        if not self.status.samples:
            return None
        hosts = frozenset(probe.target.ip for probe in self._probes)
        return Reachability(
            answered_at=self._any_server_answered_at, is_silent=not self.has_any_server_answered(), hosts=hosts
        )

    def has_any_server_answered(self) -> bool:
        """Return whether any server answered in the last round."""
        return any(map(is_host_reachable, self.status.samples.values()))

    @property
    def writes(self) -> WriteStatus:
        """Whether the ensemble accepts writes, according to the checks of its clusters."""
        # If writes are stuck for any of the clusters, they are for the ensemble.
        stuck_statuses = (cluster.writes for cluster in self.clusters if cluster.writes.stuck_since)
        return next(stuck_statuses, self.clusters[0].writes)

    def _shift_times(self, by_ms: int) -> None:
        """Shift all remembered times after the wall clock was set, so that the durations since then remain right."""

        def shift_samples(samples: Mapping[str, Sample]) -> dict[str, Sample]:
            return {name: replace(sample, at=sample.at + by_ms) for name, sample in samples.items()}

        def shift_timestamps(times: Mapping[str, int]) -> dict[str, int]:
            return {name: at + by_ms for name, at in times.items()}

        self.status = replace(
            self.status,
            samples=shift_samples(self.status.samples),
            full_samples=shift_samples(self.status.full_samples),
            first_full_samples=shift_samples(self.status.first_full_samples),
            last_serving_samples=shift_samples(self.status.last_serving_samples),
            restarts=shift_timestamps(self.status.restarts),
            last_unavailable_at=shift_timestamps(self.status.last_unavailable_at),
            presence={name: each.shift(by_ms) for name, each in self.status.presence.items()},
        )
        self._answered_at_by_server = shift_timestamps(self._answered_at_by_server)
        self._last_uptime_samples = shift_samples(self._last_uptime_samples)
        self._leader_sample_by_balancer = shift_samples(self._leader_sample_by_balancer)
        self._failures_by_balancer = {}
        if self._any_server_answered_at:
            self._any_server_answered_at += by_ms

    def _clamp_times_and_add_latency(self, samples: Iterable[Sample]) -> list[Sample]:
        """Return new samples with their recent latency. None is from the future, even if the clock was just set."""
        self._clock_jump_watch.check_for_jump()
        now = now_ms()
        # A sample is from the future if the clock was set back since it was taken.
        not_from_future = (sample if sample.at <= now else replace(sample, at=now) for sample in samples)
        return [add_recent_latency(sample, self.status.full_samples.get(sample.server)) for sample in not_from_future]

    @property
    def _connected_cluster(self) -> ClusterContainer:
        """The first cluster with a connected session, or the first of all if none is connected."""
        return next((cluster for cluster in self.clusters if cluster.is_connected()), self.clusters[0])

    async def _probe_forever(self) -> None:
        await asyncio.sleep(self._initial_delay_s)
        round_due_at = time.monotonic()
        full_round_due_at = round_due_at
        # The first full rounds of all clusters run at the same time, so the following ones are spread out.
        full_interval_s = self._full_interval_s * random.uniform(0.2, 1.0)  # noqa: S311 - no secret

        while True:
            try:
                is_full_round_due = time.monotonic() >= full_round_due_at
                if self._server_search.discovered is None:
                    await self._search_servers_and_update_probes()  # there is nothing to probe until it's done
                elif is_full_round_due or self._is_search_due():
                    self._start_search_unless_running()

                async with self._round_lock:
                    await self._run_round()
                self._offer_unconfigured_members_to_sessions()

                if is_full_round_due and _is_absent_or_done(self._full_round_task):
                    full_round_due_at = time.monotonic() + full_interval_s
                    full_interval_s = self._full_interval_s
                    self._full_round_task = self._start_background_task(self._run_full_round)
            except Exception:
                L.exception("A round of probes failed.", struct_data={"cluster": self.name})

            round_due_at = self._choose_next_round_time(round_due_at)
            await wait_for_tick(round_due_at)

    def _start_search_unless_running(self) -> None:
        if _is_absent_or_done(self._search_task):
            self._search_task = self._start_background_task(self._search_servers_and_update_probes)

    def _is_search_due(self) -> bool:
        has_just_connected = not self._server_search.has_asked_for_members and self._connected_cluster.is_connected()
        return has_just_connected or self._server_search.is_due(self._foreign_servers.evidence_by_server)

    def _choose_next_round_time(self, last_due_at: float) -> float:
        """Return when (monotonic) the next round is due. After a slow round, the missed ones are skipped."""
        elapsed_intervals = max(1, math.ceil((time.monotonic() - last_due_at) / self._interval_s))
        # The jitter adds up: it keeps the clusters out of step, and the probes out of step with a server's pauses.
        jitter_s = random.uniform(-1, 1) * min(MAX_ROUND_JITTER_S, self._interval_s / 4)  # noqa: S311 - no secret
        return last_due_at + elapsed_intervals * self._interval_s + jitter_s

    async def _search_servers_and_update_probes(self) -> None:
        """Search for servers, and update the list of servers to probe."""
        server_ids = {
            to_endpoint(probe.target): probe.server_config.number
            for probe in self._probes
            if probe.server_config.number is not None
        }
        knowledge = ServerKnowledge(
            server_ids,
            reached_servers=frozenset(self._answered_at_by_server),
            foreign_servers=self._foreign_servers.evidence_by_server.keys(),
        )
        discovered = await self._server_search.search_if_needed(
            self._connected_cluster,
            follower=self._choose_follower_if_session_is_on_leader(),
            member_list_from_admin_servers=self._merge_voter_lists(),
            knowledge=knowledge,
        )
        if self.status.has_asked_for_members != self._server_search.has_asked_for_members:
            self.status = replace(self.status, has_asked_for_members=self._server_search.has_asked_for_members)
        if discovered is None:
            return  # nothing has changed

        self._probes = [self._reuse_or_create_probe(server, discovered) for server in discovered.servers]

        # Forget the servers that are gone.
        server_names = {server.name for server in discovered.servers}
        self._answered_at_by_server = {
            name: at for name, at in self._answered_at_by_server.items() if name in server_names
        }
        self._last_role_by_server = {
            name: role for name, role in self._last_role_by_server.items() if name in server_names
        }

        self.status = replace(self.status, unprobed_members=discovered.unprobed_members)
        failed_names = {name for name, sample in self.status.samples.items() if not sample.ok}  # rounds show them, too
        self._update_visible_servers(hidden_names=discovered.possible_duplicates - failed_names)
        self._keep_sessions_off_non_members()

    def _choose_follower_if_session_is_on_leader(self) -> Address | None:
        verdict = self.status.verdict
        if not any(probe.server.name == verdict.leader and self._find_session_with(probe) for probe in self._probes):
            return None
        targets = (probe.target for probe in self._probes if probe.server.name in verdict.followers)
        return next((Address(target.host, target.port, target.ip) for target in targets), None)

    def _reuse_or_create_probe(self, server: Server, discovered: DiscoveredServers) -> Probe:
        targets = discovered.targets.get(server.name, ())
        lookup_error = discovered.lookup_errors.get(server.name, "")
        for probe in self._probes:
            if probe.server.name == server.name and probe.targets == targets and probe.lookup_error == lookup_error:
                probe.server = server
                return probe
        return Probe(self.name, server, targets, self._client, lookup_error=lookup_error)

    def _get_server_configs(self, probes: Iterable[Probe]) -> dict[str, ServerConfig]:
        return {probe.server.name: probe.server_config for probe in probes}

    def _update_visible_servers(self, hidden_names: Collection[str] = ()) -> None:
        """Update the servers in `status`. Those in `hidden_names` are left out, because they may be duplicates."""
        servers = self._foreign_servers.mark_foreign_servers(
            probe.server.with_member_type_from_role(self._last_role_by_server.get(probe.server.name))
            for probe in self._probes
            if probe.server.name not in hidden_names
        )
        visible_names = {server.name for server in servers}
        self.status = replace(
            self.status,
            servers=servers,
            samples={name: sample for name, sample in self.status.samples.items() if name in visible_names},
            full_samples={name: sample for name, sample in self.status.full_samples.items() if name in visible_names},
            last_serving_samples={
                name: sample for name, sample in self.status.last_serving_samples.items() if name in visible_names
            },
        )

    def _merge_voter_lists(self) -> bytes:
        """Return the voters according to the AdminServers, in the format of /zookeeper/config.

        Each server knows its own address best, unless it reports 0.0.0.0 or localhost.
        """
        lines_by_id: dict[int, list[_VoterLine]] = {}
        for probe in self._probes:
            for server_id, text in probe.server_config.voters.items():
                members = parse_dynamic_config(text.encode())
                line = _VoterLine(
                    is_usable_from_outside=not any(is_local_only(member.host) for member in members),
                    is_from_server_itself=server_id == probe.server_config.number,
                    text=text,
                )
                lines_by_id.setdefault(server_id, []).append(line)

        # A line is better if its address can be used from here, and then if it's from that server itself.
        best_lines = [max(lines_by_id[server_id]) for server_id in sorted(lines_by_id)]
        return "\n".join(line.text for line in best_lines).encode()

    async def _run_round(self, *, may_repeat: bool = True) -> None:
        """Run a cheap probe of all servers, and update the verdict.

        A server only counts as silent if it hasn't answered by the end of the next round either. The round is repeated
        once if a server turns out to belong to another ensemble.
        """
        probes = self._probes
        raw_samples = await self._run_cheap_probes(probes)
        samples = {sample.server: sample for sample in self._clamp_times_and_add_latency(raw_samples)}
        if self._is_still_healthy(samples):
            self._finish_unchanged_round(samples)
            return

        for probe in probes:
            name = probe.server.name
            if probe.server.balanced:
                samples[name] = await self._sample_load_balancer(probe, samples[name])
            self._note_whether_answered(probe, samples[name])
        if all(map(is_silent, samples.values())):
            # zkdash may be cut off. A server that stays silent afterwards may only just have failed.
            self._answered_at_by_server = dict.fromkeys(self._answered_at_by_server, now_ms())
        self._last_role_by_server |= {name: sample.role for name, sample in samples.items() if sample.ok}
        self._server_search.note_signs_of_change(
            self.status.samples, samples, {probe.server.name: probe.target for probe in probes}
        )

        if self._detect_change_of_foreign_servers(probes, samples):
            self._session_move_test_by_address = {}  # zkdash's session may have been connected to one of them
            self._keep_sessions_off_non_members()
            if may_repeat and _is_absent_or_done(self._search_task):
                # Without that server, the search matches other servers with the ensemble's members.
                await self._search_servers_and_update_probes()
                await self._run_round(may_repeat=False)
                return

        self._update_visible_servers(hidden_names=self._find_possible_duplicates(samples))
        self._count_earlier_servers_as_reached(probes)
        await self._confirm_quorum_and_update(mark_never_reached(probes, samples, self._answered_at_by_server))
        self._last_healthy_status = self.status if self.status.verdict.health is Health.HEALTHY else None

    def _is_still_healthy(self, samples: Mapping[str, Sample]) -> bool:
        if self.status is not self._last_healthy_status:
            return False  # the last round wasn't healthy, or something has changed the status since
        previous_samples = self.status.samples
        return all(serves_as_before(previous_samples.get(name), sample) for name, sample in samples.items())

    def continue_outage(self, outage: ProvenOutage) -> None:
        """Before the first round, take over what had proven an outage before zkdash was restarted."""
        configured = {server_name(host, port) for host, port in self.clusters[0].config.servers}
        if not self.earlier_servers or not configured.issuperset(self.earlier_servers):
            return  # servers that zkdash no longer knows of may be serving
        self._answered_at_by_server = dict.fromkeys(self.earlier_servers, now_ms())
        self._was_standalone = outage is not ProvenOutage.NO_QUORUM and len(configured) == 1

    def _count_earlier_servers_as_reached(self, probes: Sequence[Probe]) -> None:
        """Go on missing a server that failed before zkdash was restarted."""
        if not self._answered_at_by_server:
            return  # zkdash may have moved to a network from which it reaches none
        for probe in probes:
            if probe.server.configured and probe.server.name in self.earlier_servers:
                self._answered_at_by_server.setdefault(probe.server.name, now_ms())

    def _note_whether_answered(self, probe: Probe, sample: Sample) -> None:
        """Remember when a server last answered. If it has only served a session, its first failure counts instead."""
        for cluster in self.clusters:
            if any(has_address(probe, address) for address in cluster.connection.addresses):
                probe.has_ever_accepted_connection = True  # that of a session
        if not probe.has_ever_accepted_connection:
            return

        # A server that accepts connections but has never answered a probe may just be slow, so a timeout doesn't count.
        has_failed = sample.refusal is not None and sample.refusal.kind in CONNECTION_FAILURES
        is_first_failure = has_failed and probe.server.name not in self._answered_at_by_server
        if is_first_failure or not is_silent(sample):
            self._answered_at_by_server[probe.server.name] = sample.at

    def _detect_change_of_foreign_servers(self, probes: Sequence[Probe], samples: Mapping[str, Sample]) -> bool:
        """Find out which servers belong to another ensemble. Return whether that has changed."""
        foreign_before = set(self._foreign_servers.evidence_by_server)
        self._foreign_servers.update_evidence(
            [probe.server for probe in probes], samples, self._get_server_configs(probes)
        )
        return foreign_before != set(self._foreign_servers.evidence_by_server)

    def _finish_unchanged_round(self, samples: Mapping[str, Sample]) -> None:
        """Process a round in which all servers serve as before. Of the verdict, only the lag may differ."""
        self._any_server_answered_at = now_ms()
        self._answered_at_by_server |= {name: sample.at for name, sample in samples.items()}
        verdict = self.status.verdict
        if (current_lag := compute_lag(verdict.leader, samples)) != verdict.lag:
            verdict = replace(verdict, lag=current_lag)
        self.status = replace(self.status, samples=samples, verdict=verdict, writes=self.writes)
        self._last_healthy_status = self.status
        has_verdict_changed = False
        self._on_sampled(self, list(samples.values()), has_verdict_changed)

    def _find_possible_duplicates(self, samples: Mapping[str, Sample]) -> list[str]:
        """Return the servers that may be duplicates of others, and so aren't shown yet."""
        discovered = self._server_search.discovered or NOTHING_DISCOVERED
        uncompared_names = discovered.possible_duplicates  # they haven't been compared with the other servers yet
        duplicates = [name for name in sorted(uncompared_names) if name not in samples or samples[name].ok]

        is_any_other_serving = any(sample.ok for name, sample in samples.items() if name not in uncompared_names)
        if is_any_other_serving:
            return duplicates
        return duplicates[1:]  # no other server answers, so one of these is real

    async def _run_cheap_probes(self, probes: Sequence[Probe]) -> list[Sample]:
        """Send a cheap command to all servers at once, and return their samples."""
        overdue_by_probe = self._overdue_requests
        self._overdue_requests = {}
        for removed_probe in overdue_by_probe.keys() - set(probes):
            discard_request(overdue_by_probe[removed_probe])

        # A server that hasn't answered the last round's request gets no new one.
        is_calm = self._note_whether_calm(has_slow_server=bool(overdue_by_probe))
        requests = {
            probe: overdue_by_probe.get(probe)
            or probe.start_cheap_probe(is_calm=is_calm, session=self._find_session_with(probe))
            for probe in probes
        }
        await _wait_for_requests(
            [request for request in requests.values() if request is not None], self._round_timeout_s
        )

        samples = []
        probes_needing_fallback = []
        for probe, request in requests.items():
            if request is not None and not request.done() and probe not in overdue_by_probe:
                self._overdue_requests[probe] = request  # it has another round to answer
                samples.append(probe.make_pending_sample())
            elif (sample := probe.finish_cheap_probe(request)) is not None:
                samples.append(sample)
            else:
                probes_needing_fallback.append(probe)

        fallback_samples = await asyncio.gather(
            *(probe.probe_with_fallbacks(self._round_timeout_s) for probe in probes_needing_fallback)
        )
        return samples + fallback_samples

    def _note_whether_calm(self, *, has_slow_server: bool) -> bool:
        """Return whether nothing has gone wrong for a while, so that servers may be probed quietly."""
        cluster = self._connected_cluster
        is_session_fine = cluster.is_connected() and cluster.writes.sync.answered is not False
        has_load_balancer = any(server.balanced for server in self.status.servers)
        is_healthy = self.status.verdict.health is Health.HEALTHY and not has_slow_server
        if not is_healthy or not is_session_fine or has_load_balancer:
            self._troubled_at = time.monotonic()
        return time.monotonic() - self._troubled_at >= CALM_AFTER_S

    def _find_session_with(self, probe: Probe) -> ClusterContainer | None:
        cluster = self._connected_cluster
        address = cluster.connection.address
        is_same_endpoint = address is not None and to_endpoint(address) == to_endpoint(probe.target)
        return cluster if is_same_endpoint else None

    async def _sample_load_balancer(self, probe: Probe, sample: Sample) -> Sample:
        """Return the sample for a load balancer, where each request may reach a different server.

        If a request fails, several more are sent at once, to find out whether any server is serving. If several
        requests have failed recently but one is answered, the sample is ok and has a refusal.
        """
        if not was_asked(sample):
            return sample

        earlier_failures = self._failures_by_balancer.get(sample.server, ())
        recent_failures = [
            failure for failure in earlier_failures if sample.at - failure.at < BALANCER_FAILURE_WINDOW_MS
        ]
        if not sample.ok:
            recent_failures.append(sample)
            previous = self.status.samples.get(sample.server)
            if previous is None or previous.ok:
                # Only one of the servers behind it may have failed.
                sample = await probe.ask_other_backends(BALANCER_TIMEOUT_S) or sample
        self._failures_by_balancer[sample.server] = recent_failures if sample.ok else []

        if len(recent_failures) > 1:
            # Even if this request was answered, report that others weren't.
            sample = replace(sample, refusal=recent_failures[-1].refusal)
        return drop_values_of_single_server(sample)

    async def _find_server_that_answers_read(self) -> str | None:
        """Return the server that zkdash's own session can read from, which proves a quorum; None if it can't read."""
        cluster = self._connected_cluster
        if not cluster.is_connected():
            return None
        if cluster.writes.sync.answered is False:
            return None  # the leader doesn't answer, so a successful read would prove nothing

        try:
            async with asyncio.timeout(SESSION_READ_TIMEOUT_S):
                await wait_for_read(cluster)
        except TimeoutError, KazooException, OSError:
            return None
        address = cluster.connection.address
        matching_names = (
            probe.server.name for probe in self._probes if address is not None and has_address(probe, address)
        )
        return next(matching_names, cluster.status.server)

    async def _run_full_round(self) -> None:
        """Run a full probe of all servers, which may take as long as several cheap rounds."""
        probes = [probe for probe in self._probes if probe.server.name in self.status.samples]
        samples = await self._collect_full_samples(probes)
        self._is_leader_by_admin = await _ask_admin_servers_who_leads(probes, samples)
        self._note_restarts(samples)
        self._note_refused_commands()
        await self._confirm_quorum_and_update(self._add_write_latency(samples))

        await self._read_server_configs(probes)
        members = self._list_members_for_commands()
        for cluster in self.clusters:
            cluster.members = members
            cluster.connection.window.voter_count = self.status.verdict.voters

        self._keep_sessions_off_non_members()
        if self._server_search.discovered is not None:
            await self._check_outsiders(self._server_search.discovered)

    async def _collect_full_samples(self, probes: Sequence[Probe]) -> list[Sample]:
        requests = [self._run_full_probe(probe, self.status.samples[probe.server.name]) for probe in probes]
        samples = self._clamp_times_and_add_latency(await asyncio.gather(*requests))
        balancers = {probe.server.name for probe in probes if probe.server.balanced}
        return [drop_values_of_single_server(sample) if sample.server in balancers else sample for sample in samples]

    async def _run_full_probe(self, probe: Probe, cheap_sample: Sample) -> Sample:
        sample = await probe.run_full_probe(cheap_sample, FULL_PROBE_TIMEOUT_S)
        if probe.server.balanced and self.status.verdict.leader is None:
            # A load balancer hides servers that have failed, but the leader misses them.
            leader_sample = await probe.find_leader_behind_balancer(sample, BALANCER_TIMEOUT_S)
            if leader_sample is not None and "synced_followers" in leader_sample.metrics:
                self._leader_sample_by_balancer[probe.server.name] = leader_sample
        return sample

    async def _read_server_configs(self, probes: Sequence[Probe]) -> None:
        await asyncio.gather(*(probe.read_config(FULL_PROBE_TIMEOUT_S) for probe in probes))

        # A list of voters that differs from a newer one is read again, so that `reconfig` doesn't look like drift.
        outdated = find_outdated_voter_lists(self._get_server_configs(probes))
        await asyncio.gather(
            *(probe.read_config(FULL_PROBE_TIMEOUT_S, force=True) for probe in probes if probe.server.name in outdated)
        )
        self.status = replace(self.status, server_configs=self._get_server_configs(probes))

    async def _check_outsiders(self, discovered: DiscoveredServers) -> None:
        foreign_before = set(self._outsiders.evidence_by_foreign_server)
        await self._outsiders.probe_and_compare(discovered.outsider_targets, self.status)
        if foreign_before != self._outsiders.evidence_by_foreign_server.keys():
            self.update(samples=[])  # publishes the new verdict

    def _note_restarts(self, samples: Iterable[Sample]) -> None:
        restarted_at_by_server = dict(self.status.restarts)
        first_sample_by_server = dict(self.status.first_full_samples)
        for sample in samples:
            if sample.uptime_ms is None:
                continue
            previous = self._last_uptime_samples.get(sample.server)
            if has_restarted(previous, sample):
                restarted_at_by_server[sample.server] = sample.at - sample.uptime_ms
                self._forget_server_settings(sample.server)
            first_sample_by_server[sample.server] = choose_first_sample_of_process(
                first_sample_by_server.get(sample.server), previous, sample
            )
            self._last_uptime_samples[sample.server] = sample

        # A server that was unavailable may have restarted, until it has reported its uptime again.
        uptime_reported_at = {name: sample.at for name, sample in self._last_uptime_samples.items()}
        maybe_restarted = {
            name: at for name, at in self.status.last_unavailable_at.items() if uptime_reported_at.get(name, 0) <= at
        }
        self.status = replace(
            self.status,
            restarts=restarted_at_by_server,
            first_full_samples=first_sample_by_server,
            last_unavailable_at=maybe_restarted,
        )

    def _note_refused_commands(self) -> None:
        refusals = {probe.server.name: probe.refusals for probe in self._probes if probe.refusals}
        self.status = replace(self.status, refusals=refusals)

    def _forget_server_settings(self, server: str) -> None:
        for probe in self._probes:
            if probe.server.name == server:
                probe.forget_settings()

    def _keep_sessions_off_non_members(self) -> None:
        """Keep zkdash's sessions away from servers that don't belong to the ensemble."""
        endpoints = self._list_endpoints_of_other_ensembles() | self._list_endpoints_of_unlisted_servers()
        for cluster in self.clusters:
            cluster.connection.avoid(endpoints)

    def _list_endpoints_of_other_ensembles(self) -> frozenset[Endpoint]:
        endpoints: set[Endpoint] = set()
        for probe in self._probes:
            if probe.server.name in self._foreign_servers.evidence_by_server:
                endpoints.update(map(to_endpoint, probe.targets))
        return frozenset(endpoints)

    def _list_endpoints_of_unlisted_servers(self) -> frozenset[Endpoint]:
        """Return the endpoints of configured servers that the ensemble doesn't list as members."""
        discovered = self._server_search.discovered
        if discovered is None:
            return frozenset()
        return frozenset().union(*discovered.outsider_endpoints.values())

    def _offer_unconfigured_members_to_sessions(self) -> None:
        """Let zkdash's sessions use members that aren't configured, in case the configured servers fail."""
        addresses = self._list_serving_unconfigured_addresses()
        # From here, a member's name may lead to another ensemble. So it's only offered after a test.
        tested_addresses = tuple(address for address in addresses if self._get_session_move_test(address).has_passed)
        for cluster in self.clusters:
            cluster.connection.others = tested_addresses
        self._start_due_session_move_tests(addresses)

    def _list_serving_unconfigured_addresses(self) -> list[Address]:
        serving_members = {name for name, sample in self.status.samples.items() if sample.ok}
        serving_members -= self._foreign_servers.evidence_by_server.keys()
        return [
            Address(probe.target.host, probe.target.port, probe.target.ip)
            for probe in self._probes
            if not probe.server.configured and probe.server.name in serving_members
        ]

    def _get_session_move_test(self, address: Address) -> _SessionMoveTest:
        return self._session_move_test_by_address.get(address, NOT_TESTED)

    def _start_due_session_move_tests(self, addresses: Iterable[Address]) -> None:
        now = time.monotonic()
        due_addresses = [address for address in addresses if now > self._get_session_move_test(address).repeat_at]
        if not due_addresses:
            return
        if self._connected_cluster.is_connected() and _is_absent_or_done(self._session_move_test_task):
            self._session_move_test_task = self._start_background_task(partial(self._test_session_moves, due_addresses))

    async def _test_session_moves(self, addresses: Sequence[Address]) -> None:
        results = await asyncio.gather(*map(self._connected_cluster.can_move_to, addresses))
        for address, can_move in zip(addresses, results, strict=True):
            # A test that has passed is never repeated.
            repeat_at = math.inf if can_move else time.monotonic() + MOVE_TEST_RETRY_DELAY_S
            self._session_move_test_by_address[address] = _SessionMoveTest(
                has_passed=bool(can_move), repeat_at=repeat_at
            )

    def _add_write_latency(self, samples: Sequence[Sample]) -> list[Sample]:
        """Return the samples, with the write latency added to the leader's metrics, or else to a serving server's."""
        writes = self.writes
        latencies = {}
        for metric_name, check in (("sync_latency", writes.sync), ("commit_latency", writes.commits)):
            if check.answered and check.latency_ms is not None:
                latencies[metric_name] = check.latency_ms

        # The latency is the whole ensemble's, but metrics belong to a server: the leader, or else any that is serving.
        serving = {sample.server for sample in samples if sample.ok}
        leader = self.status.verdict.leader
        chosen_server = leader if leader in serving else min(serving, default=None)
        return [
            replace(sample, metrics={**sample.metrics, **latencies}) if sample.server == chosen_server else sample
            for sample in samples
        ]

    def _list_members_for_commands(self) -> Members:
        """Return the servers to query for users' requests, each with one address at which it answers."""
        samples = self.status.samples
        unreachable_with_reasons = list(self.status.unprobed_members)
        targets = []
        for probe in self._probes:
            sample = samples.get(probe.server.name)
            if sample is not None and sample.never_reached and sample.refusal is not None:
                unreachable_with_reasons.append((probe.server.name, f"{sample.refusal.kind} ({sample.refusal.reason})"))
            elif probe.targets and probe.server.name not in self._foreign_servers.evidence_by_server:
                targets.append(probe.verified_target)
        return Members(tuple(targets), tuple(unreachable_with_reasons))

    async def _confirm_quorum_and_update(self, samples: Sequence[Sample]) -> None:
        """Process new samples. If they alone don't prove a healthy ensemble, zkdash's session has to read first."""
        status = self._assess_status(self._drop_unusable_samples(samples), session_server=None)
        if status.verdict.health is Health.HEALTHY:
            self._server_that_answered_read = None
            self.update(samples, status)
        else:
            # The server of the last read counts until this one ends, because a full probe may end in the meantime.
            # The samples are then assessed again, with the new evidence.
            self._server_that_answered_read = await self._find_server_that_answers_read()
            self.update(samples)

    def update(self, samples: Sequence[Sample], status: EnsembleStatus | None = None) -> None:
        """Process new samples, if there are any, and publish the verdict. Pass `status` if it's already assessed."""
        samples = self._drop_unusable_samples(samples)
        if any(map(is_host_reachable, samples)):
            self._any_server_answered_at = now_ms()

        previous_status = self.status
        last_unavailable_at = dict(previous_status.last_unavailable_at)
        for sample in samples:
            if not sample.full and may_have_restarted(previous_status.samples.get(sample.server), sample):
                last_unavailable_at[sample.server] = sample.at

        status = status or self._assess_status(samples, session_server=self._server_that_answered_read)
        writes = self.writes
        verdict = account_for_stuck_writes(status.verdict, writes)
        if verdict.serving:
            self._was_standalone = bool(verdict.standalone) and verdict.servers == 1
        # Unchanged rounds don't come here, so the last one brings the counts of packets up to date.
        presence = self._advance_presence(previous_status.presence, previous_status.samples.values())
        presence = self._advance_presence(presence, samples)
        self.status = replace(
            status, verdict=verdict, last_unavailable_at=last_unavailable_at, presence=presence, writes=writes
        )

        # The lag changes all the time, so it's left out of the comparison.
        has_verdict_changed = replace(previous_status.verdict, lag=verdict.lag) != verdict
        self._on_sampled(self, samples, has_verdict_changed)

    def _advance_presence(self, presence: Mapping[str, Presence], samples: Iterable[Sample]) -> dict[str, Presence]:
        without_uptime = [each for each in samples if not each.full and each.server not in self._last_uptime_samples]
        return advance_presence(presence, without_uptime)

    def _drop_unusable_samples(self, samples: Sequence[Sample]) -> list[Sample]:
        current_servers = {server.name for server in self.status.servers}
        return [sample for sample in samples if sample.server in current_servers and was_asked(sample)]

    def _assess_status(self, samples: Sequence[Sample], *, session_server: str | None) -> EnsembleStatus:
        """Return the status of the servers with these new samples, and its verdict.

        Cheap and full samples are kept apart: a cheap one may be newer than a full one, but has fewer metrics.
        """
        cheap_samples = {sample.server: sample for sample in samples if not sample.full}
        full_samples = {sample.server: sample for sample in samples if sample.full}
        status = replace(
            self.status,
            samples={**self.status.samples, **cheap_samples},
            full_samples={**self.status.full_samples, **full_samples},
            last_serving_samples=self.status.keep_last_serving_samples(cheap_samples.values()),
        )

        discovered = self._server_search.discovered or NOTHING_DISCOVERED
        voter_count = discovered.voter_count
        if voter_count is None and self._was_standalone:
            voter_count = 1  # a standalone server lists no members
        server_names = [server.name for server in status.servers]
        server_configs = {name: status.server_configs[name] for name in server_names if name in status.server_configs}
        verdict = assess_ensemble(
            status.servers,
            status.samples,
            now_ms(),
            full_samples=status.full_samples,
            leader_sample_by_balancer=self._leader_sample_by_balancer,
            server_configs=server_configs,
            is_leader_by_admin=self._is_leader_by_admin,
            listed_voter_count=voter_count,
            has_majority_quorum=discovered.has_majority_quorum,
            session_server=session_server,
            servers_with_sessions=self._find_servers_with_sessions(),
            last_answered_at=self._answered_at_by_server,
            outsiders=tuple(discovered.outsider_endpoints),
            foreign_outsiders=self._outsiders.evidence_by_foreign_server,
        )
        return replace(status, verdict=verdict, reached_servers=frozenset(self._answered_at_by_server))

    def _find_servers_with_sessions(self) -> set[str]:
        addresses: set[Address] = set()
        for cluster in self.clusters:
            addresses.update(cluster.session_addresses)

        names: set[str] = set()
        for address in addresses:
            names.update(probe.server.name for probe in self._probes if has_address(probe, address))
        return names

    def _start_background_task(self, work: Callable[[], Coroutine[Any, Any, None]]) -> asyncio.Task[None]:
        """Start a task that rounds don't wait for. Its exceptions are logged."""

        async def run_and_log_errors() -> None:
            try:
                await work()
            except Exception:
                L.exception("Probing failed.", struct_data={"cluster": self.name, "work": repr(work)})

        return asyncio.get_running_loop().create_task(run_and_log_errors())


def _choose_round_timeout_s(interval_s: float) -> float:
    return min(MAX_ROUND_TIMEOUT_S, max(MIN_ROUND_TIMEOUT_S, interval_s * ROUND_TIMEOUT_SHARE_OF_INTERVAL))


async def _wait_for_requests(requests: Sequence[asyncio.Future[Any]], timeout_s: float) -> None:
    """Wait until all are done. They keep running after the timeout, but not if the waiting is cancelled."""
    if not requests:
        return
    try:
        await asyncio.wait(requests, timeout=timeout_s)
    except asyncio.CancelledError:
        for request in requests:
            request.cancel()
        raise


async def _ask_admin_servers_who_leads(probes: Sequence[Probe], samples: Sequence[Sample]) -> dict[str, bool]:
    """Return whether the servers that claim to lead do so according to their AdminServers, as far as that's known."""
    claimants = [probe for probe, sample in zip(probes, samples, strict=True) if sample.role is ServerRole.LEADER]
    replies = await asyncio.gather(*(probe.ask_whether_leader(LEADER_QUESTION_TIMEOUT_S) for probe in claimants))
    return {
        probe.server.name: is_leader
        for probe, is_leader in zip(claimants, replies, strict=True)
        if is_leader is not None
    }


def is_host_reachable(sample: Sample) -> bool:
    """Return whether the server's host can be reached."""
    # Even a refused connection or a failed TLS handshake is an answer from the host.
    if sample.is_tls_failure:
        return True
    return was_asked(sample) and to_server_state(sample) not in (ServerState.SILENT, ServerState.NOT_REACHABLE)


def has_address(probe: Probe, address: Address) -> bool:
    """Return whether an address belongs to this server, by name or IP address: the name may resolve differently now."""
    endpoint = address.ip, address.port
    return address.server == probe.server.name or any(to_endpoint(target) == endpoint for target in probe.targets)


def was_asked(sample: Sample) -> bool:
    """Return whether the server was really probed. If not, its previous status is kept."""
    return sample.refusal is None or sample.refusal.kind is not FailureReason.NOT_ASKED


def _is_absent_or_done(task: asyncio.Task[None] | None) -> bool:
    return task is None or task.done()
