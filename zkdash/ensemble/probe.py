"""Probe one server: a cheap probe every few seconds, and a full one less often.

The caller sets a timeout for each probe.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import math
import random
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from kazoo.exceptions import KazooException, NoAuthError

from zkdash.common.clock import now_ms
from zkdash.ensemble.facts import ServerConfig, add_conf_answer, parse_server_config, to_config_metrics
from zkdash.ensemble.networks import guess_network
from zkdash.ensemble.quiet_probe import QUIET_TIMEOUT_S, QuietSamples, read_zabstate_zxid
from zkdash.ensemble.samples import Sample, Server, ServerRole
from zkdash.ensemble.server_states import ServerState, to_server_state
from zkdash.zookeeper.addresses import Address
from zkdash.zookeeper.admin import (
    NO_ANSWER_FAILURES,
    Command,
    CommandError,
    CommandFailure,
    CommandRejected,
    CommandTarget,
    FailureReason,
    LateAnswer,
    ProbeTimeout,
    Transport,
    is_clickhouse_keeper,
    to_command_failure,
)
from zkdash.zookeeper.admin.commands import ProbeClient, make_foreign_admin_error
from zkdash.zookeeper.admin.four_letter import RawSocketAnswer, validate_answer
from zkdash.zookeeper.admin.stats import (
    ServerStats,
    parse_mntr,
    parse_monitor,
    parse_server_stats,
    parse_srvr,
)
from zkdash.zookeeper.handshake import explain_wrong_server

if TYPE_CHECKING:
    from zkdash.zookeeper.container import ClusterContainer

_LONG_AGO = -math.inf
"""A monotonic time after which anything is due again."""
CONFIG_READ_INTERVAL_S = 300.0
"""How often rarely changing information is read."""
CLIENT_PORT_INTERVAL_S = 15.0
"""How often to probe the client port if AdminServer answers, whose connection is kept."""
KNOWN_ADMIN_TIMEOUT_S = 0.3
"""The timeout for an AdminServer that has answered before. Then the client port is probed in the same round."""
ADMIN_TIMEOUT_S = 0.9
"""The timeout for AdminServer in a cheap probe."""
ADMIN_TIMEOUT_SHARE = 0.6
"""The share of a full probe's timeout that AdminServer may use."""
ADMIN_CHECK_PACKET_COUNT = 3
"""How many packets to a TLS port an AdminServer must count to prove that both belong to the same server."""
WORD_SRVR: StatsRequest = (Transport.WORD, Command.SRVR)
ADMIN_STATS: StatsRequest = (Transport.ADMIN, Command.SRVR)
WORD_MNTR: StatsRequest = (Transport.WORD, Command.MNTR)
ADMIN_MONITOR: StatsRequest = (Transport.ADMIN, Command.MNTR)
CONFIG_COMMANDS = (Command.CONF, Command.VOTING_VIEW, Command.HASH, Command.LAST_SNAPSHOT, Command.DIRS)
RETRY_DELAYS_S = (10.0, 60.0, 600.0)
"""The delays before a failed command is sent again."""
DELIBERATE_REFUSALS = frozenset({FailureReason.NOT_ALLOWED, FailureReason.FOREIGN_ADMIN_SERVER})
"""Deliberate refusals: the command is only retried after the longest delay."""
LASTING_FAILURES = DELIBERATE_REFUSALS | {FailureReason.NO_ADMIN_SERVER, FailureReason.NONSENSE, FailureReason.HUNG_UP}
StatsRequest = tuple[Transport, Command]
MAX_PARSED_ON_LOOP_BYTES = 256 * 1024
MAX_PARSED_ON_LOOP_METRICS = 5000
PARALLEL_BALANCER_REQUESTS = 5
"""How many requests to send to a load balancer at once: more than the number of servers behind most of them."""
FAILURES_WITHOUT_ANSWER = {*NO_ANSWER_FAILURES, FailureReason.NEVER_REACHED}
TIMEOUT_REASON = "timed out"
"""The reason of a server that may only be slow."""
SITE_PREFIX_BITS = 16, 48
"""The prefix length that the IP addresses of one site share: IPv4, IPv6."""


class Probe:
    """Probes one server, at whichever of its addresses answers. `lookup_error` says why it has no address."""

    def __init__(
        self,
        cluster: str,
        server: Server,
        targets: Sequence[CommandTarget],
        client: ProbeClient,
        *,
        lookup_error: str = "",
    ) -> None:
        self.server = server
        self.targets = tuple(targets)
        self.target = targets[0] if targets else CommandTarget(server.name, server.host, server.port, "")
        """The address that answered last."""
        self.lookup_error = lookup_error
        self.server_config = ServerConfig()
        self._cluster = cluster
        self._client = client
        self._refused_commands = RefusedCommands()
        self._first_attempt_failure = CommandError(FailureReason.SILENT, "not probed yet")
        """Why the first attempt of the last cheap probe failed."""
        self.has_ever_accepted_connection = False
        """Whether its host has ever accepted a connection. Frozen and slow servers do that, too."""
        self._was_serving_last_time = False
        self._has_ever_served = False
        self._did_last_probe_hang_up = False
        self._wrong_server_reason = ""
        """Why the port doesn't seem to be ZooKeeper's, if no ZooKeeper server has answered there yet; "" if unknown."""
        self._cheap_probe_started_at = 0.0
        self._config_read_at = _LONG_AGO
        self._config_timeout_count = 0
        self._config_pause_ends_at = _LONG_AGO
        self._is_admin_url_verified = not self.target.guessed  # a configured URL is trusted
        self._does_admin_answer = False
        self._last_srvr_at = _LONG_AGO
        self._last_zxid: int | None = None
        self._last_packet_count = 0.0
        self._quiet_samples = QuietSamples()

    @property
    def refusals(self) -> tuple[CommandFailure, ...]:
        """The commands that this server refuses, with the settings that would allow them."""
        return self._refused_commands.list_failures(self.target)

    @property
    def verified_target(self) -> CommandTarget:
        """The address that answered last, without its AdminServer if that may belong to another server."""
        # A guessed AdminServer may be another server's. Without TLS, each request notices that by comparing the ports.
        is_admin_url_safe = self.target.tls is None or self._is_admin_url_verified
        return self.target if is_admin_url_safe else replace(self.target, admin="")

    # The cheap probe
    #
    # It usually sends `srvr` over a bare socket, without a task, and parses the bytes when it's finished. If the server
    # refuses that word, or its AdminServer is preferred, a task tries one request after another and returns a sample.

    def start_cheap_probe(
        self, *, is_calm: bool = False, session: ClusterContainer | None = None
    ) -> asyncio.Future[Any] | None:
        """Start with the first usable command. Pass the result to `finish_cheap_probe`, even after a timeout.

        `session` is a cluster that is connected to this server. Returns None if the server has no address.
        """
        self._cheap_probe_started_at = time.monotonic()
        if self.lookup_error:
            return None  # it has no address

        can_ask_quietly = session is not None or self._does_admin_answer
        if is_calm and can_ask_quietly and self._quiet_samples.is_enough():
            return asyncio.ensure_future(self._probe_quietly(session))
        return self._start_measuring()

    async def _probe_quietly(self, session: ClusterContainer | None) -> Sample | bytes:
        """Return a sample if the server serves as before, and otherwise the result of a probe with metrics."""
        with contextlib.suppress(TimeoutError, CommandError, KazooException, OSError):
            async with asyncio.timeout(QUIET_TIMEOUT_S):
                zxid = await self._fetch_zxid_quietly(session)
            took_ms = (time.monotonic() - self._cheap_probe_started_at) * 1000
            if zxid is not None and (sample := self._quiet_samples.make_sample(zxid, took_ms)):
                self._last_zxid = zxid
                self._quiet_samples.note_cheap_sample(sample)
                return sample

        self._last_srvr_at = _LONG_AGO  # the client port says best what is wrong
        return await self._start_measuring()

    async def _fetch_zxid_quietly(self, session: ClusterContainer | None) -> int | None:
        if session is None:
            answer = await self._client.ask_admin_server(self.target, Command.ZABSTATE)
            return read_zabstate_zxid(answer, self._quiet_samples.role)

        # A server closes its sessions' connections when it stops serving or changes its role.
        address = session.connection.address
        await wait_for_read(session)
        return int(session.ZooKeeper.Client.last_zxid) if session.connection.address == address else None

    def _start_measuring(self) -> asyncio.Future[bytes] | asyncio.Future[Sample]:
        requests = self._list_usable_cheap_requests()
        is_address_uncertain = len(self.targets) > 1 and not self._was_serving_last_time
        if requests[0] != WORD_SRVR:
            if is_address_uncertain:
                self._switch_to_next_address()
            return asyncio.ensure_future(self._try_requests_in_turn(requests))

        if is_address_uncertain:
            return asyncio.ensure_future(self._ask_all_addresses_and_keep_fastest())
        return self._client.send_four_letter_word(self.target, Command.SRVR)  # the usual case, which needs no task

    def _switch_to_next_address(self) -> None:
        next_index = (self.targets.index(self.target) + 1) % len(self.targets)
        self.target = self.targets[next_index]

    async def _ask_all_addresses_and_keep_fastest(self) -> bytes:
        """Return the first answer from any address, and use that address from now on. Raises CommandError."""
        target_by_future = {self._client.send_four_letter_word(target, Command.SRVR): target for target in self.targets}
        failures: list[CommandError] = []
        pending = set(target_by_future)
        try:
            while pending:
                done, pending = await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)
                for future in done:
                    try:
                        body = future.result()
                    except CommandError as failure:
                        failures.append(failure)
                    else:
                        self.target = target_by_future[future]
                        return body
        finally:
            for future in target_by_future:
                if _has_connected(future) and not future.done():
                    self.has_ever_accepted_connection = True
                discard_request(future)
        # A failure after the connection was accepted says more about the server than a refused connection.
        raise next((failure for failure in failures if failure.kind is not FailureReason.UNREACHABLE), failures[0])

    def finish_cheap_probe(self, future: asyncio.Future[Any] | None) -> Sample | None:
        """Return the result, or None if `probe_with_fallbacks` should be tried. A pending task counts as timed out."""
        if future is None:  # nothing was sent, because the server has no address
            return self._record_failure(CommandError(FailureReason.UNREACHABLE, self.lookup_error))
        if not future.done():
            future.cancel()
            if _has_connected(future):
                self.has_ever_accepted_connection = True
            return self._record_timeout()

        answered_at = future.answered_at if isinstance(future, RawSocketAnswer) else None
        try:
            answer = future.result()
            if isinstance(answer, Sample):
                return answer  # a task has already parsed and recorded it
            stats = _require_stats(parse_srvr(validate_answer("srvr", answer)))
            return self._record_success(WORD_SRVR, stats, answered_at)
        except CommandError as failure:
            self._first_attempt_failure = failure
            self._refused_commands.add(WORD_SRVR, failure)
            if self._can_try_other_request(failure):
                return None  # the caller continues with `probe_with_fallbacks`
            return self._record_failure(failure, answered_at)

    async def probe_with_fallbacks(self, timeout_s: float) -> Sample:
        """Repeat the cheap probe with other commands after the first one has failed."""
        requests = [request for request in self._list_usable_cheap_requests() if request != WORD_SRVR]
        try:
            async with asyncio.timeout(timeout_s):
                return await self._try_requests_in_turn(requests, self._first_attempt_failure)
        except TimeoutError:
            return self._record_timeout()

    async def ask_other_backends(self, timeout_s: float) -> Sample | None:
        """Send several requests to a load balancer, and return the first answer; None if there is none."""
        client_port_requests = [request for request in self._list_usable_cheap_requests() if request != ADMIN_STATS]
        request = client_port_requests[0] if client_port_requests else WORD_SRVR

        # The load balancer probably passes each of these to another server.
        futures = [
            asyncio.ensure_future(self._fetch_stats(request, timeout_s)) for _ in range(PARALLEL_BALANCER_REQUESTS)
        ]
        try:
            for answer in asyncio.as_completed(futures, timeout=timeout_s):
                with contextlib.suppress(CommandError, TimeoutError):
                    return self._record_success(request, await answer)
        finally:
            for future in futures:
                discard_request(future)
        return None

    def make_pending_sample(self) -> Sample:
        """Return the sample of a server that may just be slow, so that its previous status is kept."""
        # NOT_ASKED makes the prober keep the server's previous status.
        refusal = to_command_failure(self.target, Command.SRVR, [ProbeTimeout(FailureReason.NOT_ASKED, TIMEOUT_REASON)])
        return Sample(self._cluster, self.server.name, now_ms(), ok=False, refusal=refusal)

    def _record_timeout(self) -> Sample:
        """Note that the server didn't answer in time, and return its sample."""
        return self._record_failure(ProbeTimeout(FailureReason.SILENT, TIMEOUT_REASON))

    def _list_usable_cheap_requests(self) -> list[StatsRequest]:
        # AdminServer comes first if it answers, because each four-letter word takes a new connection.
        was_client_port_probed_lately = self._cheap_probe_started_at - self._last_srvr_at < CLIENT_PORT_INTERVAL_S
        if self._does_admin_answer and was_client_port_probed_lately:
            requests = [ADMIN_STATS, WORD_SRVR, WORD_MNTR]
        else:
            requests = [WORD_SRVR, ADMIN_STATS, WORD_MNTR]

        usable_requests = [request for request in requests if self._may_send(request)]
        return usable_requests or [WORD_SRVR]  # even a refusal shows that the server runs

    def _can_try_other_request(self, failure: CommandError) -> bool:
        if failure.kind is FailureReason.NOT_SERVING:
            # A leader with leaderServes=no isn't serving on its client port, but its AdminServer reports its role.
            return self._may_send(ADMIN_STATS) and self._is_admin_url_verified
        # AdminServer still answers when the server accepts no more clients.
        may_answer_otherwise = failure.kind in (
            FailureReason.NOT_ALLOWED,
            FailureReason.NONSENSE,
            FailureReason.HUNG_UP,
        )
        return may_answer_otherwise and (self._may_send(ADMIN_STATS) or self._may_send(WORD_MNTR))

    async def _try_requests_in_turn(self, requests: list[StatsRequest], failure: CommandError | None = None) -> Sample:
        """Return the sample from the first answer. `failure` is that of an earlier attempt."""
        for request in requests:
            transport, _ = request
            is_not_serving = failure is not None and failure.kind is FailureReason.NOT_SERVING
            if is_not_serving and transport is Transport.WORD:
                break  # the client port would only say that again

            admin_timeout_s = KNOWN_ADMIN_TIMEOUT_S if self._does_admin_answer else ADMIN_TIMEOUT_S
            try:
                return self._record_success(request, await self._fetch_stats(request, admin_timeout_s))
            except CommandError as error:
                self._refused_commands.add(request, error)
                if transport is Transport.ADMIN:
                    self._does_admin_answer = False
                if error.kind is FailureReason.NOT_SERVING:
                    return self._record_failure(error)
                # Why the client port failed is more informative than why AdminServer did.
                if failure is None or transport is Transport.WORD:
                    failure = error

        return self._record_failure(failure or CommandError(FailureReason.SILENT, "no usable commands"))

    # The full probe

    async def run_full_probe(self, cheap_sample: Sample, timeout_s: float) -> Sample:
        """Run a full probe, and return its results combined with `cheap_sample`. Raises nothing."""
        if cheap_sample.is_quiet:
            cheap_sample = replace(cheap_sample, is_quiet=False, uptime_ms=None)  # that uptime isn't the server's word
        sample = cheap_sample
        if cheap_sample.ok and not self.lookup_error:
            sample = await self._add_all_metrics(cheap_sample, timeout_s)
            self._quiet_samples.note_uptime(None if sample is cheap_sample else sample.uptime_ms)

        is_zookeeper = sample.ok or self._has_ever_served or sample.role is ServerRole.LOOKING
        is_something_listening = self.has_ever_accepted_connection or self._did_last_probe_hang_up
        if is_something_listening and not is_zookeeper:
            # Find out what listens there, so that later failures can say it.
            address = Address(self.target.host, self.target.port, self.target.ip)
            self._wrong_server_reason = await explain_wrong_server(address, uses_tls=self.target.tls is not None)

        config_metrics = to_config_metrics(self.server_config, sample.at) if sample.ok else {}
        return replace(sample, metrics={**sample.metrics, **config_metrics}, full=True)

    async def _add_all_metrics(self, cheap_sample: Sample, timeout_s: float) -> Sample:
        """Ask AdminServer, or else the client port. Return the sample unchanged if neither answers."""
        started_at = time.monotonic()
        for request in (ADMIN_MONITOR, WORD_MNTR):
            remaining_s = timeout_s - (time.monotonic() - started_at)
            if not self._may_send(request) or remaining_s <= 0:
                continue

            request_timeout_s = remaining_s * ADMIN_TIMEOUT_SHARE if request is ADMIN_MONITOR else remaining_s
            stats = await self._fetch_metrics_or_note_refusal(request, request_timeout_s)
            if stats is None:
                continue

            self._does_admin_answer = request is ADMIN_MONITOR
            was_config_ever_read = bool(self.server_config.read_at)
            if self._does_admin_answer and not was_config_ever_read:
                self._config_read_at = _LONG_AGO  # so that it's read now
            transport, _ = request
            return _merge_stats(cheap_sample, transport, stats, took_ms=(time.monotonic() - started_at) * 1000)
        return cheap_sample

    async def _fetch_metrics_or_note_refusal(self, request: StatsRequest, timeout_s: float) -> ServerStats | None:
        try:
            async with asyncio.timeout(timeout_s):
                stats = await self._fetch_stats(request, timeout_s)
        except TimeoutError:
            self._refused_commands.add(request, LateAnswer(FailureReason.NONSENSE, "mntr timed out"))
            return None
        except CommandError as failure:
            self._refused_commands.add(request, failure)
            return None

        self._refused_commands.note_answer(request)
        return stats

    async def find_leader_behind_balancer(self, full_sample: Sample, timeout_s: float) -> Sample | None:
        """Return the leader's full sample, which may be this one; None if it doesn't answer. Raises nothing."""
        if full_sample.role is ServerRole.LEADER:
            return full_sample
        # AdminServer is no use here: its connection is kept, so it always leads to the same server.
        if not full_sample.ok or not self._may_send(WORD_MNTR):
            return None

        started_at = time.monotonic()
        futures = [
            asyncio.ensure_future(self._fetch_stats(WORD_MNTR, timeout_s)) for _ in range(PARALLEL_BALANCER_REQUESTS)
        ]
        try:
            for answer in asyncio.as_completed(futures, timeout=timeout_s):
                try:
                    stats = await answer
                except CommandError as failure:
                    if failure.kind is FailureReason.NOT_ALLOWED:  # other failures are those of a single server
                        self._refused_commands.add(WORD_MNTR, failure)
                    continue
                if stats.state == ServerRole.LEADER:
                    return _merge_stats(full_sample, Transport.WORD, stats, (time.monotonic() - started_at) * 1000)
        except TimeoutError:
            return None
        finally:
            for future in futures:
                discard_request(future)
        return None

    async def read_config(self, timeout_s: float, *, force: bool = False) -> None:
        """Read rarely changing information, if it's due or `force`. Raises nothing."""
        is_due = force or time.monotonic() - self._config_read_at > CONFIG_READ_INTERVAL_S
        if not is_due or not self._was_serving_last_time or time.monotonic() < self._config_pause_ends_at:
            return
        try:
            async with asyncio.timeout(timeout_s):
                expiry = await self._client.fetch_certificate_expiry(self.target)
                self.server_config = replace(self.server_config, certificate_expiry=expiry)
                await self._read_config_from_admin_server(certificate_expiry=expiry)

                jitter_s = random.uniform(0, CONFIG_READ_INTERVAL_S / 10)  # noqa: S311 - no secret
                self._config_read_at = time.monotonic() + jitter_s
                await self._read_config_from_client_port()
        except TimeoutError:
            # The server goes on working: for `dirs`, it walks through all its files.
            delay_s = RETRY_DELAYS_S[min(self._config_timeout_count, len(RETRY_DELAYS_S) - 1)]
            self._config_pause_ends_at = time.monotonic() + delay_s
            self._config_timeout_count += 1
        except CommandError:
            pass  # the next full round tries again
        else:
            self._config_timeout_count = 0

    async def _read_config_from_admin_server(self, *, certificate_expiry: int | None) -> None:
        # An AdminServer that is too slow for all metrics may still answer these smaller commands.
        is_admin_server_usable = self._has_admin_server() or self._refused_commands.was_late(ADMIN_MONITOR)
        if not is_admin_server_usable:
            # An old size must not pass for today's.
            self.server_config = replace(self.server_config, disk_bytes=None)
            return

        await self._verify_admin_url()
        answers = {command: await self._ask_admin_if_supported(command) for command in CONFIG_COMMANDS}
        config = parse_server_config(answers, self._last_zxid)
        self.server_config = replace(config, certificate_expiry=certificate_expiry, read_at=time.monotonic())

    async def _read_config_from_client_port(self) -> None:
        try:
            answer = validate_answer("conf", await self._client.send_four_letter_word(self.target, Command.CONF))
        except CommandError as failure:
            self.server_config = replace(self.server_config, refuses_conf=failure.kind is FailureReason.NOT_ALLOWED)
        else:
            self.server_config = add_conf_answer(self.server_config, answer)

    async def ask_whether_leader(self, timeout_s: float) -> bool | None:
        """Return whether the server is the leader, according to its AdminServer (None: unknown). Raises nothing."""
        is_admin_server_usable = self._has_admin_server() and self._is_admin_url_verified
        if not is_admin_server_usable:
            return None
        try:
            async with asyncio.timeout(timeout_s):
                is_leader = (await self._client.ask_admin_server(self.target, Command.LEADER)).get("is_leader")
        except CommandError as failure:
            return False if failure.kind is FailureReason.NOT_SERVING else None
        except TimeoutError:
            return None
        return is_leader if isinstance(is_leader, bool) else None

    # Sending commands

    def _may_send(self, request: StatsRequest) -> bool:
        transport, _ = request
        if transport is Transport.ADMIN and not self.target.admin:
            return False
        return self._refused_commands.may_ask(request)

    def _has_admin_server(self) -> bool:
        return self._may_send(ADMIN_MONITOR) or self._refused_commands.was_too_large(ADMIN_MONITOR)

    async def _fetch_stats(self, request: StatsRequest, admin_timeout_s: float) -> ServerStats:
        transport, command = request
        if transport is Transport.WORD:
            body = validate_answer(command.word, await self._client.send_four_letter_word(self.target, command))
            parse_body = parse_srvr if command is Command.SRVR else parse_mntr
            return _require_stats(await _parse_in_thread_if_large(parse_body, body))
        try:
            async with asyncio.timeout(admin_timeout_s):
                await self._verify_admin_url()
                answer = await self._client.ask_admin_server(self.target, command)
        except TimeoutError:
            reason = f"AdminServer at {self.target.admin} timed out"
            raise LateAnswer(FailureReason.NO_ADMIN_SERVER, reason) from None
        parse_answer = parse_server_stats if command is Command.SRVR else parse_monitor
        return _require_stats(await _parse_in_thread_if_large(parse_answer, answer))

    async def _verify_admin_url(self) -> None:
        """Check that the AdminServer belongs to this server, because several may share an address."""
        if self._is_admin_url_verified:
            return
        port = await self._client.fetch_client_port_from_admin(self.target)
        if port != self.target.port:
            if self.target.tls is None:
                raise make_foreign_admin_error(self.target, port)
            if not await self._does_admin_count_our_packets():  # AdminServer doesn't report the TLS port
                reason = f"the AdminServer at {self.target.admin} belongs to another server (check [zookeeper] admin)"
                raise CommandError(FailureReason.FOREIGN_ADMIN_SERVER, reason)
        self._is_admin_url_verified = True

    async def _does_admin_count_our_packets(self) -> bool:
        """Return whether the AdminServer counts the packets that the client port receives. Raises CommandError."""

        async def fetch_admin_stats() -> ServerStats | None:
            return parse_server_stats(await self._client.ask_admin_server(self.target, Command.SRVR))

        # If both belong to one server, the client port's counts lie between AdminServer's two.
        admin_count_before = _get_packets_received(await fetch_admin_stats())
        port_counts = []
        for _ in range(ADMIN_CHECK_PACKET_COUNT):
            body = await self._client.send_four_letter_word(self.target, Command.SRVR)
            port_counts.append(_get_packets_received(parse_srvr(validate_answer("srvr", body))))
        admin_count_after = _get_packets_received(await fetch_admin_stats())

        count_pairs = itertools.pairwise([admin_count_before, *port_counts])
        has_each_packet_counted = all(earlier < later for earlier, later in count_pairs)
        return has_each_packet_counted and port_counts[-1] <= admin_count_after

    async def _ask_admin_if_supported(self, command: Command) -> Mapping[str, Any]:
        """Return AdminServer's answer to a command, {} if its version doesn't support it."""
        try:
            return await self._client.ask_admin_server(self.target, command)
        except CommandRejected:
            return {}  # this version doesn't have the command

    # Restarts

    def forget_settings(self) -> None:
        """Try refused commands and read the configuration again."""
        # The server may have restarted with other settings, such as another whitelist.
        self._refused_commands.forget_all_but_srvr()
        self._config_read_at = _LONG_AGO  # so that it's due
        self._config_timeout_count = 0
        self._config_pause_ends_at = _LONG_AGO

    def _forget_settings_if_packet_count_dropped(self, stats: ServerStats) -> None:
        # A lower count suggests a restart between two probes, also of a server that doesn't report its uptime.
        packet_count = stats.metrics.get("packets_received", self._last_packet_count)
        has_count_dropped = packet_count < self._last_packet_count
        if has_count_dropped and not self.server.balanced:  # a load balancer's count jumps between servers
            self.forget_settings()
        self._last_packet_count = packet_count

    # Samples

    def _record_success(self, request: StatsRequest, stats: ServerStats, answered_at: float | None = None) -> Sample:
        self.has_ever_accepted_connection = True
        self._has_ever_served = True
        if not self._was_serving_last_time:
            # It may have restarted meanwhile, so what is known about it must be checked again.
            self._was_serving_last_time = True
            self._is_admin_url_verified = not self.target.guessed
            self.forget_settings()
        self._forget_settings_if_packet_count_dropped(stats)
        self._refused_commands.note_answer(request)
        self._last_zxid = stats.zxid
        if request == WORD_SRVR:
            self._last_srvr_at = time.monotonic()

        transport, _ = request
        sample = Sample(
            cluster=self._cluster,
            server=self.server.name,
            at=now_ms(),
            ok=True,
            way=transport,
            role=ServerRole(stats.state),
            version=stats.version,
            zxid=stats.zxid,
            uptime_ms=stats.uptime_ms,
            metrics=_exclude_probe_connection(stats, transport),
            took_ms=((answered_at or time.monotonic()) - self._cheap_probe_started_at) * 1000,
            waited_ms=_measure_wait_ms(answered_at),
        )
        self._quiet_samples.note_cheap_sample(sample)
        return sample

    def _record_failure(self, failure: CommandError, answered_at: float | None = None) -> Sample:
        self._quiet_samples = QuietSamples()
        self._was_serving_last_time = False
        self._does_admin_answer = False
        self._did_last_probe_hang_up = failure.kind is FailureReason.HUNG_UP
        if self._wrong_server_reason and not self._has_ever_served:
            # That this isn't a ZooKeeper server says more than how the request has failed.
            failure = CommandError(FailureReason.NONSENSE, self._wrong_server_reason)
        if failure.kind not in FAILURES_WITHOUT_ANSWER:
            self.has_ever_accepted_connection = True
        is_looking_for_leader = failure.kind is FailureReason.NOT_SERVING

        return Sample(
            cluster=self._cluster,
            server=self.server.name,
            at=now_ms(),
            ok=False,
            way=Transport.WORD if is_looking_for_leader else None,
            role=ServerRole.LOOKING if is_looking_for_leader else ServerRole.UNKNOWN,
            refusal=to_command_failure(self.target, Command.SRVR, [failure]),
            took_ms=(time.monotonic() - self._cheap_probe_started_at) * 1000,
            waited_ms=_measure_wait_ms(answered_at),
        )


async def wait_for_read(session: ClusterContainer) -> None:
    """Wait until the session's server has processed a read. Raises KazooException and OSError."""
    # From 3.8.4 and 3.9.2 on, `exists` needs the permission to read. A refusal has the last zxid, like any reply.
    with contextlib.suppress(NoAuthError):
        await session.ZooKeeper.Client.exists_async("/")


def _measure_wait_ms(answered_at: float | None) -> int:
    return round((time.monotonic() - answered_at) * 1000) if answered_at else 0


def _has_connected(request: asyncio.Future[Any]) -> bool:
    return isinstance(request, RawSocketAnswer) and request.connected


def discard_request(future: asyncio.Future[Any]) -> None:
    """Cancel a request whose answer is no longer needed."""
    was_pending = future.cancel()
    if not was_pending and not future.cancelled():
        future.exception()  # otherwise asyncio logs that the exception was never retrieved


def mark_never_reached(
    probes: Sequence[Probe], samples: Mapping[str, Sample], reached_servers: Collection[str]
) -> list[Sample]:
    """Return a round's samples, with silent servers that aren't in `reached_servers` marked as NEVER_REACHED. Pure.

    They may be serving, but behind mapped ports, NAT or a firewall, or with names that only resolve inside their
    network. The exception is a configured server that refuses or closes connections while others at its site answer:
    it has failed.
    """
    answering_sites = {
        guess_network(probe.target.ip, *SITE_PREFIX_BITS)
        for probe in probes
        if not is_silent(samples[probe.server.name])
    }

    def is_known_to_be_down(probe: Probe, sample: Sample) -> bool:
        rejects_connections = to_server_state(sample) in (ServerState.DOWN, ServerState.CLOSING)
        is_at_answering_site = guess_network(probe.target.ip, *SITE_PREFIX_BITS) in answering_sites
        return rejects_connections and probe.server.configured and is_at_answering_site

    # A server that has never answered may be serving, but behind NAT or a firewall. So it doesn't count as failed.
    marked_samples = []
    for probe in probes:
        sample = samples[probe.server.name]
        has_never_answered = is_silent(sample) and probe.server.name not in reached_servers
        if has_never_answered and not is_known_to_be_down(probe, sample):
            sample = _replace_failure_kind(sample, FailureReason.NEVER_REACHED)
        marked_samples.append(sample)
    return marked_samples


def _replace_failure_kind(sample: Sample, reason: FailureReason) -> Sample:
    if sample.refusal is None:
        return sample
    return replace(sample, refusal=replace(sample.refusal, kind=reason))


def is_silent(sample: Sample) -> bool:
    """Return whether the server sent no answer at all."""
    return not sample.ok and sample.refusal is not None and sample.refusal.kind in FAILURES_WITHOUT_ANSWER


async def _parse_in_thread_if_large[T: (bytes, dict[str, Any])](
    parse: Callable[[T], ServerStats | None], answer: T
) -> ServerStats | None:
    """Parse an answer, on another thread if there are thousands of top-level znodes with metrics of their own."""
    max_length = MAX_PARSED_ON_LOOP_BYTES if isinstance(answer, bytes) else MAX_PARSED_ON_LOOP_METRICS
    if len(answer) > max_length:
        return await asyncio.to_thread(parse, answer)  # it would block the event loop
    return parse(answer)


def _get_packets_received(stats: ServerStats | None) -> float:
    return 0.0 if stats is None else stats.metrics.get("packets_received", 0.0)


def _require_stats(stats: ServerStats | None) -> ServerStats:
    if stats is None:
        raise CommandError(FailureReason.NONSENSE, "its response contains no usable data")
    return stats


def _exclude_probe_connection(stats: ServerStats, transport: Transport) -> Mapping[str, float]:
    """Return the metrics with the number of connections that AdminServer reports, and that `cons` lists sessions for.

    ZooKeeper also counts the connection that sends a four-letter word. ClickHouse Keeper only counts sessions.
    """
    connections = stats.metrics.get("num_alive_connections")
    if not connections or transport is not Transport.WORD or is_clickhouse_keeper(stats.version):
        return stats.metrics
    return {**stats.metrics, "num_alive_connections": connections - 1}


def _merge_stats(cheap_sample: Sample, transport: Transport, stats: ServerStats, took_ms: float) -> Sample:
    return replace(
        cheap_sample,
        at=now_ms(),
        way=transport,
        role=ServerRole(stats.state),
        version=stats.version or cheap_sample.version,
        uptime_ms=cheap_sample.uptime_ms if stats.uptime_ms is None else stats.uptime_ms,
        metrics={**cheap_sample.metrics, **_exclude_probe_connection(stats, transport)},
        paths=stats.paths,
        took_ms=took_ms,
    )


@dataclass(slots=True)
class _Refusal:
    failure: CommandError
    retry_count: int
    retry_at: float


def _choose_retry_delay_s(failure: CommandError, retry_count: int) -> float:
    if failure.kind is FailureReason.TOO_LARGE:
        return RETRY_DELAYS_S[-1]  # the metrics only get fewer with a restart, which ends the delay
    if failure.kind in DELIBERATE_REFUSALS or retry_count >= len(RETRY_DELAYS_S):
        return RETRY_DELAYS_S[-1]
    return RETRY_DELAYS_S[retry_count]


class RefusedCommands:
    """The commands that one server has refused."""

    def __init__(self, monotonic: Callable[[], float] = time.monotonic) -> None:
        self._monotonic = monotonic
        self._refusal_by_request: dict[StatsRequest, _Refusal] = {}

    def may_ask(self, request: StatsRequest) -> bool:
        """Return whether to send a command: it wasn't refused, or it's time to try again."""
        refusal = self._refusal_by_request.get(request)
        return refusal is None or self._monotonic() >= refusal.retry_at

    def was_late(self, request: StatsRequest) -> bool:
        """Return whether a command only failed because its answer took too long. Others may be quicker."""
        refusal = self._refusal_by_request.get(request)
        return refusal is not None and isinstance(refusal.failure, LateAnswer)

    def was_too_large(self, request: StatsRequest) -> bool:
        refusal = self._refusal_by_request.get(request)
        return refusal is not None and refusal.failure.kind is FailureReason.TOO_LARGE

    def add(self, request: StatsRequest, failure: CommandError) -> None:
        """Remember a failed command if it would probably fail again."""
        _, command = request
        has_too_many_metrics = command is Command.MNTR and failure.kind is FailureReason.TOO_LARGE
        if failure.kind not in LASTING_FAILURES and not has_too_many_metrics:
            return
        if request == WORD_SRVR and failure.kind is FailureReason.HUNG_UP:
            return  # a server that hangs up on srvr may answer again at any time
        previous_refusal = self._refusal_by_request.get(request)
        retry_count = previous_refusal.retry_count + 1 if previous_refusal else 0
        delay_s = _choose_retry_delay_s(failure, retry_count)
        retry_at = self._monotonic() + delay_s * random.uniform(0.9, 1.1)  # noqa: S311 - jitter, no secret
        self._refusal_by_request[request] = _Refusal(failure, retry_count, retry_at)

    def note_answer(self, request: StatsRequest) -> None:
        """Forget that a command was refused, because the server has now answered it."""
        self._refusal_by_request.pop(request, None)

    def forget_all_but_srvr(self) -> None:
        """Forget all refusals except those of srvr, because the server may have restarted with other settings."""
        self._refusal_by_request = {
            request: refusal
            for request, refusal in self._refusal_by_request.items()
            if request in (WORD_SRVR, ADMIN_STATS)  # srvr on the client port, and AdminServer's counterpart
        }

    def list_failures(self, target: CommandTarget) -> tuple[CommandFailure, ...]:
        """Return the refused commands, with the settings that would allow them."""
        return tuple(
            to_command_failure(target, command, [refusal.failure])
            for (transport, command), refusal in self._refusal_by_request.items()
            if (transport, command) != ADMIN_STATS
        )
