"""Find out which addresses belong to the same server, and which servers belong to another ensemble.

ZooKeeper counts every packet that it receives, including four-letter words. So if several addresses belong to one
server, the count rises with each request, whichever address is used. Different servers have independent counts.
ClickHouse Keeper only counts the requests of sessions (KeeperTCPHandler::runImpl), so its count may also stay the same.
"""

from __future__ import annotations

import asyncio
import itertools
import math
import random
import time
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from zkdash.ensemble.facts import ServerConfig
from zkdash.ensemble.samples import Sample, Server, ServerRole, may_have_restarted
from zkdash.zookeeper.addresses import Address
from zkdash.zookeeper.admin import Command, CommandError, CommandTarget, FailureReason, Transport, is_clickhouse_keeper
from zkdash.zookeeper.admin.commands import ProbeClient
from zkdash.zookeeper.admin.four_letter import RawSocketAnswer, validate_answer
from zkdash.zookeeper.admin.stats import parse_mntr, parse_srvr
from zkdash.zookeeper.members import is_local_only

PASSES_PER_ROUND = 5
"""The number of requests per address and round: more than the number of servers behind most load balancers."""
MAX_ROUNDS = 3
"""The maximum number of rounds. Only addresses that seem to belong to the same server need more than one."""
ANSWER_TIMEOUT_S = 1.0
LONG_ANSWER_TIMEOUT_S = 5.0
"""The timeout for later comparisons, because relays and overloaded machines may take seconds to answer."""
MAX_MEMBER_LAG_S = 30.0
"""The maximum lag between members of one ensemble: leaders drop followers after syncLimit, which is usually 10 s."""
EVIDENCE_TTL_S = 300.0
"""How long a server counts as part of another ensemble after the last evidence."""
STANDALONE_EVIDENCE = "it's running standalone"
ZXID_COUNTER_MASK = 0xFFFFFFFF
"""The lower half of a zxid, which counts the transactions of an epoch."""
Endpoint = tuple[str, int]
"""(ip, client port)."""


@dataclass(frozen=True, slots=True)
class Report:
    """What the server at an address has answered. `packets_received` is None if unknown."""

    target: CommandTarget
    role: str = ""
    packets_received: float | None = None
    version: str = ""


@dataclass(frozen=True, slots=True)
class Identities:
    """Which server answers at which address. Addresses that have never answered aren't included.

    `server_by_endpoint` maps each address to the first address of the same server. `load_balancers` are addresses of
    load balancers, where several servers answer in turn. `uncompared_endpoints` are addresses that haven't been
    compared with all that answer now. `compared_pairs` are the pairs of addresses that have answered at the same time.
    """

    server_by_endpoint: Mapping[Endpoint, Endpoint] = field(default_factory=dict)
    load_balancers: frozenset[Endpoint] = frozenset()
    uncompared_endpoints: frozenset[Endpoint] = frozenset()
    compared_pairs: frozenset[frozenset[Endpoint]] = frozenset()

    @property
    def identified_endpoints(self) -> set[Endpoint]:
        """The addresses whose server is known, and has been compared with all others."""
        return self.server_by_endpoint.keys() - self.uncompared_endpoints

    def merge_newer(self, newer: Identities) -> Identities:
        """Return these identities, updated with newer ones.

        A server that doesn't answer now keeps its identity, but may be a duplicate of any server with which it was
        never compared.
        """
        answering_endpoints = newer.server_by_endpoint.keys()

        server_by_endpoint = self._merge_servers_by_endpoint(newer)
        compared_pairs = self.compared_pairs | {
            frozenset(pair) for pair in itertools.combinations(answering_endpoints, 2)
        }

        def is_uncompared(endpoint: Endpoint) -> bool:
            if endpoint not in server_by_endpoint or endpoint in self.uncompared_endpoints:
                return True
            other_servers = [
                other for other in answering_endpoints if server_by_endpoint[other] != server_by_endpoint[endpoint]
            ]
            return any(frozenset((endpoint, other)) not in compared_pairs for other in other_servers)

        silent_endpoints = {*server_by_endpoint, *newer.uncompared_endpoints} - answering_endpoints
        return Identities(
            server_by_endpoint=server_by_endpoint,
            load_balancers=(self.load_balancers - answering_endpoints) | newer.load_balancers,
            uncompared_endpoints=frozenset(filter(is_uncompared, silent_endpoints)),
            compared_pairs=compared_pairs,
        )

    def _merge_servers_by_endpoint(self, newer: Identities) -> dict[Endpoint, Endpoint]:
        # A server is known by its first address, which may be another one now.
        new_server_by_old = {
            self.server_by_endpoint[endpoint]: new_server
            for endpoint, new_server in newer.server_by_endpoint.items()
            if endpoint in self.server_by_endpoint
        }
        new_server_by_old.update(newer.server_by_endpoint)

        earlier_entries = {
            endpoint: new_server_by_old.get(old_server, old_server)
            for endpoint, old_server in self.server_by_endpoint.items()
        }
        return {**earlier_entries, **newer.server_by_endpoint}


async def identify_servers(
    client: ProbeClient, targets: Sequence[CommandTarget], timeout_s: float = ANSWER_TIMEOUT_S
) -> Identities:
    """Find out which of these addresses belong to the same server. Raises nothing.

    The timeout for each answer is ANSWER_TIMEOUT_S, or `timeout_s` once the connection is established.
    """
    slow_endpoints: set[Endpoint] = set()  # `_fetch_report` adds those that connect but don't answer in time
    first_reports = await asyncio.gather(
        *(_fetch_report(client, target, timeout_s, slow_endpoints) for target in targets)
    )
    answering_targets = [report.target for report in first_reports if report is not None]
    reports = await _collect_reports(client, answering_targets, timeout_s, slow_endpoints)
    identities = group_addresses_by_server(reports)

    # Nothing is concluded about an address that has answered fewer requests than one round has.
    report_counts = Counter(to_endpoint(report.target) for report in reports)
    reachable = slow_endpoints.union(map(to_endpoint, answering_targets))
    with_too_few_reports = {endpoint for endpoint in reachable if report_counts[endpoint] < PASSES_PER_ROUND}
    uncompared = with_too_few_reports - identities.load_balancers
    server_by_endpoint = {
        endpoint: server for endpoint, server in identities.server_by_endpoint.items() if endpoint not in uncompared
    }
    return Identities(server_by_endpoint, identities.load_balancers, frozenset(uncompared))


async def _collect_reports(
    client: ProbeClient, targets: Sequence[CommandTarget], timeout_s: float, slow_endpoints: set[Endpoint]
) -> list[Report]:
    """Ask the addresses in turn. Further rounds only ask those that still seem to share a server."""
    reports: list[Report] = []
    started_at = time.monotonic()
    for round_number in range(MAX_ROUNDS):
        for pass_number in range(PASSES_PER_ROUND):
            # Use a random order after the first pass. Otherwise, servers with similar counts could seem to be one.
            is_first_pass = round_number == pass_number == 0
            order = targets if is_first_pass else random.sample(targets, len(targets))
            for target in order:
                if (report := await _fetch_report(client, target, timeout_s, slow_endpoints)) is not None:
                    reports.append(report)

        is_out_of_time = time.monotonic() - started_at > ANSWER_TIMEOUT_S
        if is_out_of_time:
            break

        # Counts may rise in turn by chance, so addresses that seem to share a server are asked again.
        server_by_endpoint = group_addresses_by_server(reports).server_by_endpoint
        address_counts = Counter(server_by_endpoint.values())
        sharing_a_server = {endpoint for endpoint, server in server_by_endpoint.items() if address_counts[server] > 1}
        targets = [target for target in targets if to_endpoint(target) in sharing_a_server]
    return reports


async def _fetch_report(
    client: ProbeClient, target: CommandTarget, timeout_s: float, slow_endpoints: set[Endpoint]
) -> Report | None:
    """Return the server's report; None if it doesn't answer or isn't serving.

    If it refuses the commands, the report is empty. A server that accepts the connection but doesn't answer in time is
    added to `slow_endpoints`.
    """
    for command, parse_stats in ((Command.SRVR, parse_srvr), (Command.MNTR, parse_mntr)):
        body = await _send_word_and_wait(client, target, command, timeout_s=timeout_s, slow_endpoints=slow_endpoints)
        if body is None:
            return None

        try:
            stats = parse_stats(validate_answer(command.word, body))
        except CommandError as failure:
            if failure.kind is FailureReason.NOT_SERVING:
                return None
            continue  # it may allow the other command
        if stats is not None:
            return Report(target, stats.state, stats.metrics.get("packets_received"), stats.version)
    return Report(target)  # it answers, but says nothing about itself


async def _send_word_and_wait(
    client: ProbeClient, target: CommandTarget, command: Command, *, timeout_s: float, slow_endpoints: set[Endpoint]
) -> bytes | None:
    """Return the answer to a four-letter word; None if there is none in time."""
    request = client.send_four_letter_word(target, command)
    try:
        await asyncio.wait({request}, timeout=ANSWER_TIMEOUT_S)

        # Only a server that has accepted the connection gets the longer timeout.
        is_connected_but_slow = not request.done() and isinstance(request, RawSocketAnswer) and request.connected
        if is_connected_but_slow:
            await asyncio.wait({request}, timeout=timeout_s - ANSWER_TIMEOUT_S)
            if not request.done():
                slow_endpoints.add(to_endpoint(target))
        return request.result() if request.done() else None
    except CommandError:
        return None
    finally:
        request.cancel()


def group_addresses_by_server(reports: Sequence[Report]) -> Identities:
    """Group addresses by server, based on their reports, which are sorted by request time. Pure."""
    reports_by_endpoint: dict[Endpoint, list[Report]] = {}
    for report in reports:
        reports_by_endpoint.setdefault(to_endpoint(report.target), []).append(report)
    load_balancers = frozenset(
        endpoint for endpoint in reports_by_endpoint if _are_from_several_servers(reports_by_endpoint[endpoint])
    )

    def is_same_server(endpoint: Endpoint, other: Endpoint) -> bool:
        own_reports = reports_by_endpoint[endpoint]
        other_reports = reports_by_endpoint[other]
        if endpoint in load_balancers or other in load_balancers:
            # The counts behind a load balancer prove nothing, so only its name can tell.
            have_same_name = own_reports[0].target.host == other_reports[0].target.host
            return endpoint in load_balancers and other in load_balancers and have_same_name
        if _are_packet_counts_usable(own_reports) and _are_packet_counts_usable(other_reports):
            reports_of_both = [report for report in reports if to_endpoint(report.target) in (endpoint, other)]
            return _may_be_from_one_server(reports_of_both)
        return _look_like_dual_stack_host(endpoint, other, reports_by_endpoint)

    # A server is known by the first of its addresses.
    server_by_endpoint: dict[Endpoint, Endpoint] = {}
    for endpoint in reports_by_endpoint:
        earlier_servers = dict.fromkeys(server_by_endpoint.values())
        matches = (server for server in earlier_servers if is_same_server(endpoint, server))
        server_by_endpoint[endpoint] = next(matches, endpoint)
    return Identities(server_by_endpoint, load_balancers)


def may_be_from_different_servers(before: Sample | None, after: Sample) -> bool:
    """Return whether two successive samples may be from different servers: the role differs, or the count is lower."""
    if before is None or not before.ok or not after.ok:
        return False
    are_both_from_client_port = before.way is Transport.WORD and after.way is Transport.WORD
    if not are_both_from_client_port:
        return False
    return before.role is not after.role or may_have_restarted(before, after)


def to_endpoint(target: CommandTarget | Address) -> Endpoint:
    """Return the IP address and client port of a target."""
    return target.ip, target.port


def _look_like_dual_stack_host(
    endpoint: Endpoint, other: Endpoint, reports_by_endpoint: Mapping[Endpoint, Sequence[Report]]
) -> bool:
    """Return whether these are the IPv4 and the IPv6 address of one name, and answer in the same role."""
    host = reports_by_endpoint[endpoint][0].target.host
    if reports_by_endpoint[other][0].target.host != host:
        return False
    roles = {report.role for report in reports_by_endpoint[endpoint]}
    other_roles = {report.role for report in reports_by_endpoint[other]}
    if roles != other_roles:
        return False

    host_ips = [ip for (ip, _), reports in reports_by_endpoint.items() if reports[0].target.host == host]
    ipv6_count = sum(":" in ip for ip in host_ips)
    return len(host_ips) == 2 and ipv6_count == 1


def _are_from_several_servers(reports: Sequence[Report]) -> bool:
    if _are_packet_counts_usable(reports):
        return not _may_be_from_one_server(reports)
    return len({report.role for report in reports}) > 1  # without counts, only different roles show it


def _may_be_from_one_server(reports: Sequence[Report]) -> bool:
    """Return whether one server may have sent these reports: the count rises, and the role changes at most once."""
    # Only ZooKeeper counts each of these requests. A role may change once, if there is an election meanwhile.
    min_rise = 0 if all(is_clickhouse_keeper(report.version) for report in reports) else 1
    counts = [report.packets_received or 0.0 for report in reports]
    is_count_rising = all(after - before >= min_rise for before, after in itertools.pairwise(counts))
    role_changes = sum(before.role != after.role for before, after in itertools.pairwise(reports))
    return is_count_rising and role_changes <= 1


def _are_packet_counts_usable(reports: Sequence[Report]) -> bool:
    # A count that never changes is from a server that only imitates ZooKeeper, and doesn't count these requests.
    distinct_counts = {report.packets_received for report in reports}
    return None not in distinct_counts and len(distinct_counts) > 1


class ForeignServers:
    """Remembers which servers belong to another ensemble. `evidence_by_server` maps their names to the evidence."""

    def __init__(self) -> None:
        self.evidence_by_server: dict[str, str] = {}
        self._evidence_seen_at_by_server: dict[str, float] = {}
        self._past_members: set[str] = set()
        """Servers that were members at some time. After a removal, their transactions prove nothing."""
        self._earlier_samples: Mapping[str, Sample] = {}
        self._earlier_samples_at = -math.inf

    def update_evidence(
        self, servers: Iterable[Server], samples: Mapping[str, Sample], configs: Mapping[str, ServerConfig]
    ) -> None:
        """Check the latest samples for servers of other ensembles. Evidence is kept, because it may disappear."""
        now = time.monotonic()
        servers = tuple(servers)
        earlier_samples = self._swap_earlier_samples_if_old_enough(samples, now)
        new_evidence_by_server = find_foreign_servers(servers, samples, earlier_samples, configs)

        # A member that was removed from the ensemble may fall behind, which doesn't make it foreign.
        serving = {name for name, sample in samples.items() if sample.ok and name not in new_evidence_by_server}
        self._past_members |= {server.name for server in servers if server.confirmed and server.name in serving}
        removed_members = self._past_members.difference(server.name for server in servers if server.listed)
        new_evidence_by_server = {
            name: evidence for name, evidence in new_evidence_by_server.items() if name not in removed_members
        }
        self._forget_standalone_servers_that_have_joined(samples)
        self._add_and_expire_evidence(new_evidence_by_server, now)
        self._past_members.difference_update(self.evidence_by_server)  # the list that named them was another ensemble's

    def _forget_standalone_servers_that_have_joined(self, samples: Mapping[str, Sample]) -> None:
        joined = {name for name, sample in samples.items() if sample.ok and sample.role is not ServerRole.STANDALONE}
        self.evidence_by_server = {
            name: evidence
            for name, evidence in self.evidence_by_server.items()
            if evidence != STANDALONE_EVIDENCE or name not in joined
        }

    def _swap_earlier_samples_if_old_enough(self, samples: Mapping[str, Sample], now: float) -> Mapping[str, Sample]:
        """Return the stored samples and store these instead; or return {} if the stored ones are too recent."""
        if now - self._earlier_samples_at < MAX_MEMBER_LAG_S:
            return {}  # even a member may not have caught up with them yet

        earlier_samples = self._earlier_samples
        self._earlier_samples = samples
        self._earlier_samples_at = now
        return earlier_samples

    def _add_and_expire_evidence(self, new_evidence_by_server: dict[str, str], now: float) -> None:
        self._evidence_seen_at_by_server |= dict.fromkeys(new_evidence_by_server, now)
        all_evidence = self.evidence_by_server | new_evidence_by_server
        self.evidence_by_server = {
            name: evidence
            for name, evidence in all_evidence.items()
            if now - self._evidence_seen_at_by_server[name] < EVIDENCE_TTL_S
        }

    def mark_foreign_servers(self, servers: Iterable[Server]) -> tuple[Server, ...]:
        """Return the servers, with `other_ensemble` set on those that belong to another ensemble."""
        return tuple(replace(server, other_ensemble=self.evidence_by_server.get(server.name, "")) for server in servers)


def find_foreign_servers(
    servers: Iterable[Server],
    samples: Mapping[str, Sample],
    earlier_samples: Mapping[str, Sample],
    configs: Mapping[str, ServerConfig],
) -> dict[str, str]:
    """Return the servers that don't belong to the cluster's own ensemble: name -> evidence. Pure.

    `earlier_samples` are at least MAX_MEMBER_LAG_S old; `configs` are the AdminServers' answers. If the servers
    form several ensembles, the cluster's own is the one with the most configured servers, then the most servers, then
    the first.
    """

    def find_evidence_against_ensemble(name: str, ensemble: Iterable[str]) -> str:
        for member in ensemble:
            member_lists_agree = not (
                _have_different_member_lists(configs.get(name), configs.get(member))
                or _is_only_one_listed(server_by_name[name], server_by_name[member])
            )
            evidence = find_evidence_of_other_data(
                name, member, samples, earlier_samples, member_lists_agree=member_lists_agree
            )
            if evidence:
                return evidence
        return ""

    servers = tuple(servers)
    server_by_name = {server.name: server for server in servers}
    answering = {name for name, sample in samples.items() if sample.ok}
    serving = [server.name for server in servers if server.name in answering and not server.balanced]
    if all(samples[name].role is ServerRole.STANDALONE for name in serving):
        return {}  # they form no ensemble at all

    # Each server joins the first ensemble from which nothing sets it apart.
    ensembles: list[list[str]] = []
    for name in serving:
        for ensemble in ensembles:
            if not find_evidence_against_ensemble(name, ensemble):
                ensemble.append(name)
                break
        else:
            ensembles.append([name])

    # The cluster's own ensemble is the one with the most configured servers, then the largest.
    configured = {server.name for server in servers if server.configured}
    own_ensemble = max(ensembles, key=lambda names: (len(configured.intersection(names)), len(names)))
    ensembles.remove(own_ensemble)
    foreign_names = itertools.chain.from_iterable(ensembles)
    return {name: find_evidence_against_ensemble(name, own_ensemble) for name in foreign_names}


def _is_only_one_listed(server: Server, other: Server) -> bool:
    """Return whether the list that zkdash's session has read is known to have one of them, and lacks the other."""
    # Without an id, a server was only matched by elimination, and the other one might have been matched instead.
    return server.listed != other.listed and (server.number is not None or other.number is not None)


def _have_different_member_lists(config: ServerConfig | None, other_config: ServerConfig | None) -> bool:
    # This is only a hint, because members may list each other under different names.
    addresses = _get_quorum_addresses(config)
    other_addresses = _get_quorum_addresses(other_config)
    common_ids = addresses.keys() & other_addresses.keys()
    return bool(common_ids) and all(addresses[server_id] != other_addresses[server_id] for server_id in common_ids)


def find_evidence_of_other_data(
    server: str,
    member: str,
    samples: Mapping[str, Sample],
    earlier_samples: Mapping[str, Sample],
    *,
    member_lists_agree: bool = False,
) -> str:
    """Return what shows that `server` has other data than the member `member`, or "" if nothing does. Pure.

    If nothing in their lists of members differs (`member_lists_agree`), it takes more evidence.
    """
    if samples[server].role is ServerRole.STANDALONE:
        return STANDALONE_EVIDENCE
    if samples[member].role is ServerRole.STANDALONE:
        return f"it's in an ensemble, but {member} is standalone"

    # With the same list of members, one of them may only be slow to replicate.
    is_behind = _lags_too_far_behind(server, member, samples, earlier_samples, may_be_slow=member_lists_agree)
    is_ahead = _lags_too_far_behind(member, server, samples, earlier_samples, may_be_slow=member_lists_agree)
    if is_behind or is_ahead:
        return f"its zxid ({samples[server].zxid:#x}) doesn't match that of {member} ({samples[member].zxid:#x})"
    return ""


def _get_quorum_addresses(config: ServerConfig | None) -> dict[int, str]:
    """Return the quorum addresses that a server lists, by id, without its own if that is 0.0.0.0 or localhost."""
    if config is None:
        return {}

    own_id = config.number
    address_by_server_id = {}
    for server_id, line in (config.voters or config.conf_members).items():
        address = line.partition("=")[2].partition(";")[0]  # server.N=QUORUM_ADDRESS;CLIENT_ADDRESS
        host = address.rpartition(":")[0].strip("[]")
        may_be_own_entry = server_id not in config.conf_members and own_id in (None, server_id)
        if may_be_own_entry and is_local_only(host):
            continue  # others know this server by another address
        address_by_server_id[server_id] = address
    return address_by_server_id


def _lags_too_far_behind(
    lagging_server: str,
    other_server: str,
    samples: Mapping[str, Sample],
    earlier_samples: Mapping[str, Sample],
    *,
    may_be_slow: bool,
) -> bool:
    """Return whether one server still lacks transactions that the other one had MAX_MEMBER_LAG_S ago.

    A leader drops followers that don't keep up, but a stuck follower may report an old zxid for longer. So for a server
    that `may_be_slow`, only an older epoch counts, or that it's behind although it leads.
    """
    if lagging_server not in earlier_samples or other_server not in earlier_samples:
        return False

    zxid = samples[lagging_server].zxid
    earlier_zxid = earlier_samples[lagging_server].zxid
    other_zxid = samples[other_server].zxid
    other_earlier_zxid = earlier_samples[other_server].zxid
    if zxid is None or earlier_zxid is None or other_zxid is None or other_earlier_zxid is None:
        return False

    if zxid < earlier_zxid or other_zxid < other_earlier_zxid:
        return False  # one of them was restored from a backup
    if other_earlier_zxid & ZXID_COUNTER_MASK == 0:
        return False  # a leader's own zxid isn't meaningful before its first transaction
    if zxid >= other_earlier_zxid:
        return False  # it has caught up
    if not may_be_slow:
        return True

    # A stuck follower may report an old zxid for long. It doesn't stay in an older epoch, and a leader is never behind.
    epoch, other_epoch = samples[lagging_server].epoch, earlier_samples[other_server].epoch
    is_in_older_epoch = epoch is not None and other_epoch is not None and epoch < other_epoch
    has_led_throughout = samples[lagging_server].role is earlier_samples[lagging_server].role is ServerRole.LEADER
    return is_in_older_epoch or has_led_throughout
