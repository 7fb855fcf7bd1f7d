"""Find the servers of a cluster: the configured ones, combined with the members that the ensemble lists.

Configured names, addresses and members of the ensemble don't always match one to one. A name may resolve to several
addresses of one server, or to several servers. A member may be listed with an address that only works inside its
network, or only on its own host.

`ServerSearch` repeats the search when something may have changed. A search looks up all names, and matches configured
servers with members: by id or address, by name, by host, and finally by elimination. If it's unclear which server is at
an address, it sends requests there to find out (identity.py), and matches them again.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from zkdash.config.clusters import ClusterConfig
from zkdash.config.values import is_loopback
from zkdash.ensemble.identity import (
    ANSWER_TIMEOUT_S,
    LONG_ANSWER_TIMEOUT_S,
    Endpoint,
    Identities,
    identify_servers,
    may_be_from_different_servers,
    to_endpoint,
)
from zkdash.ensemble.member_list import MemberList
from zkdash.ensemble.probe import is_silent
from zkdash.ensemble.samples import MemberType, Sample, Server, ServerRole
from zkdash.zookeeper.addresses import Address, normalize_host, server_name
from zkdash.zookeeper.admin import CommandTarget
from zkdash.zookeeper.admin.commands import ProbeClient
from zkdash.zookeeper.members import (
    MAX_TARGETS,
    WILDCARD_HOSTS,
    Member,
    build_command_targets,
    is_local_only,
    parse_dynamic_config,
    resolve_member,
    resolve_servers,
    uses_majority_quorum,
)

if TYPE_CHECKING:
    from zkdash.zookeeper.container import ClusterContainer

NO_CLIENT_PORT = "client port unknown"
NOT_REACHABLE = "no address is reachable"
NO_IDENTITIES = Identities()
GONE_AFTER_S = 10.0
"""A server that hasn't answered for this long may have been replaced."""
MAX_LOOKUP_INTERVAL_S = 60.0
"""How often host names are looked up again."""
LOOKUP_INTERVAL_SHARE_OF_SILENCE = 0.25
MIN_LOOKUP_INTERVAL_S = 5.0
"""The shortest interval while a server doesn't answer, because it may have a new address."""
DnsResult = Sequence[Address | tuple[str, str]]
"""The addresses of a name, or (name, the reason why there are none)."""
ListedMember = tuple[Member, DnsResult]
"""A member that the ensemble lists, and the addresses of its host."""
UnprobedMembers = tuple[str, str]
"""(description, reason) of members that can't be identified or probed."""
ServerKey = Member | Endpoint
"""What all addresses of one server share: its member, or else the first of its addresses."""


@dataclass(frozen=True, slots=True)
class DiscoveredServers:
    """The servers of a cluster.

    `targets` maps each server's name to its addresses, and `lookup_errors` to the reason why it has none.
    `unprobed_members` are (description, reason) of members that can't be identified or probed. `voter_count` is the
    number of voting servers according to the ensemble, None if unknown; `has_majority_quorum` is whether all votes have
    the same weight.
    `targets_to_identify` are addresses that must be probed to find out which server they belong to.
    `possible_duplicates` are the names of servers that haven't been compared with the others yet, and may be
    duplicates. `outsider_endpoints` are configured servers that aren't members of the ensemble, with their addresses,
    which `outsider_targets` has in the form for commands.
    """

    servers: tuple[Server, ...]
    targets: Mapping[str, tuple[CommandTarget, ...]]
    lookup_errors: Mapping[str, str]
    unprobed_members: tuple[UnprobedMembers, ...] = ()
    voter_count: int | None = None
    has_majority_quorum: bool = True
    targets_to_identify: tuple[CommandTarget, ...] = ()
    possible_duplicates: frozenset[str] = frozenset()
    outsider_endpoints: Mapping[str, tuple[Endpoint, ...]] = field(default_factory=dict)
    outsider_targets: Mapping[str, Sequence[CommandTarget]] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class ServerKnowledge:
    """Facts about the servers, learned from their earlier answers.

    `server_ids` are by address, `identities` which server answers at which address, and `reached_servers` the
    names of servers that have ever answered. `suspect_endpoints` are addresses that may now belong to a different
    server. `foreign_servers` are the names of servers of other ensembles. `gone_member_ids` are the addresses of
    servers that no longer answer, or were no members lately, with the ids of the members that the ensemble listed
    there.
    """

    server_ids: Mapping[Endpoint, int] = field(default_factory=dict)
    identities: Identities = NO_IDENTITIES
    reached_servers: Collection[str] = ()
    suspect_endpoints: Collection[Endpoint] = ()
    foreign_servers: Collection[str] = ()
    gone_member_ids: Mapping[Endpoint, int] = field(default_factory=dict)


class ServerSearch:
    """Finds the servers of an ensemble, repeatedly. `discovered` is the last result, None before the first.

    `has_asked_for_members` is whether the ensemble could be asked for its list. Until then, it may have others.
    """

    def __init__(self, client: ProbeClient) -> None:
        self.discovered: DiscoveredServers | None = None
        self.has_asked_for_members = False
        self._client = client
        self._searched_at = 0.0
        self._member_list = MemberList()
        self._dynamic_config = b""
        self._last_member_list = b""
        self._last_knowledge = ServerKnowledge()
        self._endpoints_to_recheck: set[Endpoint] = set()
        """Addresses that may belong to a different server now."""
        self._member_id_by_endpoint: dict[Endpoint, int] = {}
        """The ids of members that have been listed at their configured address, even if they aren't any more."""
        self._silent_since_by_server: dict[str, float] = {}
        self._unidentified_since_by_endpoint: dict[Endpoint, float] = {}

    def note_signs_of_change(
        self,
        previous_samples: Mapping[str, Sample],
        samples: Mapping[str, Sample],
        targets: Mapping[str, CommandTarget],
    ) -> None:
        """Check the latest samples for signs that servers or addresses have changed.

        `targets` are the addresses that were probed. All arguments are by server name.
        """
        now = time.monotonic()
        silent_servers = [name for name, sample in samples.items() if is_silent(sample)]
        self._silent_since_by_server = {name: self._silent_since_by_server.get(name, now) for name in silent_servers}

        if _list_serving_roles(samples) != _list_serving_roles(previous_samples):
            self._member_list.note_server_change()

        identities = self._last_knowledge.identities
        for name, sample in samples.items():
            endpoint = to_endpoint(targets[name])
            if endpoint in identities.load_balancers:
                continue  # different servers always answer there
            # An address that answers for the first time may be a known server's second address.
            is_first_answer = (
                sample.ok
                and endpoint in self._unidentified_since_by_endpoint
                and endpoint not in identities.uncompared_endpoints
            )
            if is_first_answer or may_be_from_different_servers(previous_samples.get(name), sample):
                self._endpoints_to_recheck.add(endpoint)

    def is_due(self, foreign_servers: Collection[str]) -> bool:
        """Return whether it's time to search again, because addresses or servers may have changed.

        `foreign_servers` are the names of servers of other ensembles, which can't be members.
        """
        if self.discovered is None or self._endpoints_to_recheck:
            return True
        if set(foreign_servers) != set(self._last_knowledge.foreign_servers):
            return True

        # A silent server may have a new address. The longer it has been silent, the less often it's looked up.
        now = time.monotonic()
        last_fell_silent_at = max(
            [*self._silent_since_by_server.values(), *self._unidentified_since_by_endpoint.values()], default=0.0
        )
        silent_s = now - last_fell_silent_at
        interval_s = min(MAX_LOOKUP_INTERVAL_S, max(MIN_LOOKUP_INTERVAL_S, silent_s * LOOKUP_INTERVAL_SHARE_OF_SILENCE))
        return now - self._searched_at > interval_s

    async def search_if_needed(
        self,
        cluster: ClusterContainer,
        *,
        follower: Address | None,
        member_list_from_admin_servers: bytes,
        knowledge: ServerKnowledge,
    ) -> DiscoveredServers | None:
        """Return the current servers, or None if no new search is needed. Raises nothing.

        `follower` is asked for the members instead of the server of zkdash's session.
        `member_list_from_admin_servers` is used until the ensemble's own has been read.
        """
        self.has_asked_for_members |= cluster.is_connected()
        dynamic_config = await self._member_list.read(cluster, follower)
        if dynamic_config is not None:
            self._dynamic_config = dynamic_config
        member_list = self._dynamic_config or member_list_from_admin_servers

        knowledge = self._add_knowledge_from_earlier_searches(knowledge)
        is_unchanged = member_list == self._last_member_list and knowledge.server_ids == self._last_knowledge.server_ids
        if is_unchanged and not self.is_due(knowledge.foreign_servers):
            return None

        # The first search has a shorter timeout, because the first round waits for it.
        timeout_s = ANSWER_TIMEOUT_S if self.discovered is None else LONG_ANSWER_TIMEOUT_S
        discovered, identities = await discover_servers(cluster.config, member_list, knowledge, self._client, timeout_s)

        self._last_member_list = member_list
        self._last_knowledge = replace(knowledge, identities=identities)
        self._endpoints_to_recheck.difference_update(knowledge.suspect_endpoints)
        self._remember_search_result(discovered, identities)
        return discovered

    def _add_knowledge_from_earlier_searches(self, knowledge: ServerKnowledge) -> ServerKnowledge:
        gone_endpoints = self._find_gone_endpoints()
        return replace(
            knowledge,
            # Another server may have the id of one that is gone.
            server_ids={
                endpoint: server_id
                for endpoint, server_id in knowledge.server_ids.items()
                if endpoint not in gone_endpoints
            },
            identities=self._last_knowledge.identities,
            suspect_endpoints=frozenset(self._endpoints_to_recheck),
            gone_member_ids={
                endpoint: server_id
                for endpoint, server_id in self._member_id_by_endpoint.items()
                if endpoint in gone_endpoints
            },
        )

    def _remember_search_result(self, discovered: DiscoveredServers, identities: Identities) -> None:
        now = time.monotonic()
        self.discovered = discovered
        self._searched_at = now

        for server in discovered.servers:
            if server.confirmed and server.number is not None:
                for target in discovered.targets.get(server.name, ()):
                    self._member_id_by_endpoint[to_endpoint(target)] = server.number

        endpoints_to_identify = {to_endpoint(target) for target in discovered.targets_to_identify}
        unidentified = endpoints_to_identify - identities.identified_endpoints
        self._unidentified_since_by_endpoint = {
            endpoint: self._unidentified_since_by_endpoint.get(endpoint, now) for endpoint in unidentified
        }

    def _find_gone_endpoints(self) -> set[Endpoint]:
        """Return the addresses of servers that haven't answered for GONE_AFTER_S, or aren't members any more."""
        if self.discovered is None:
            return set()

        gone_endpoints: set[Endpoint] = set()
        cutoff = time.monotonic() - GONE_AFTER_S
        for name, silent_since in self._silent_since_by_server.items():
            if silent_since < cutoff:
                gone_endpoints.update(to_endpoint(target) for target in self.discovered.targets.get(name, ()))
        for endpoints in self.discovered.outsider_endpoints.values():
            gone_endpoints.update(endpoints)
        return gone_endpoints


def _list_serving_roles(samples: Mapping[str, Sample]) -> dict[str, ServerRole]:
    return {name: sample.role for name, sample in samples.items() if sample.ok}


async def discover_servers(
    config: ClusterConfig,
    dynamic_config: bytes,
    knowledge: ServerKnowledge,
    client: ProbeClient,
    timeout_s: float = ANSWER_TIMEOUT_S,
) -> tuple[DiscoveredServers, Identities]:
    """Find a cluster's servers, and identify the server at each address. `dynamic_config` is b"" if unknown."""
    members = _replace_loopback_hosts(config, parse_dynamic_config(dynamic_config))
    configured_dns_results = await asyncio.gather(*(resolve_servers([server]) for server in config.servers))
    member_dns_results = await asyncio.gather(*map(resolve_member, members))
    listed_members = list(zip(members, member_dns_results, strict=True))
    has_majority_quorum = uses_majority_quorum(dynamic_config)

    servers = match_servers_with_members(
        config, configured_dns_results, listed_members, knowledge, has_majority_quorum=has_majority_quorum
    )
    if servers.targets_to_identify:
        # It's unclear which server is at these addresses: find out, and match again.
        new_identities = await identify_servers(client, servers.targets_to_identify, timeout_s)
        knowledge = replace(knowledge, identities=knowledge.identities.merge_newer(new_identities))
        servers = match_servers_with_members(
            config, configured_dns_results, listed_members, knowledge, has_majority_quorum=has_majority_quorum
        )
    return servers, knowledge.identities


def _replace_loopback_hosts(config: ClusterConfig, members: Sequence[Member]) -> Sequence[Member]:
    """Replace loopback addresses with the configured host if all members are listed on loopback."""
    configured_hosts = {host for host, _ in config.servers}
    if len(configured_hosts) != 1 or len(members) < 2:
        return members

    have_distinct_ports = len({member.port for member in members}) == len(members)
    if not have_distinct_ports or not all(is_local_only(member.host) for member in members):
        return members

    # All members run on one machine, which zkdash reaches under the configured name.
    host = configured_hosts.pop()
    return [replace(member, host=host, other_hosts=()) for member in members]


@dataclass(slots=True, eq=False)
class _Candidate:
    """A server that is still being matched with a member. Most fields are those of `Server`."""

    host: str
    port: int
    addresses: list[Address]
    is_configured: bool = True
    lookup_error: str = ""
    explicit_name: str = ""
    """Empty if the name is derived from host and port."""
    is_matched: bool = False
    """Whether the ensemble lists it as a member. `member` stays None if it's unclear as which."""
    member: Member | None = None
    member_type: MemberType = MemberType.UNKNOWN
    is_port_guessed: bool = False
    is_load_balancer: bool = False
    is_listed_at_address: bool = False

    def assign_member(self, member: Member) -> None:
        self.is_matched = True
        self.member = member
        self.member_type = _get_member_type(member)

    @property
    def host_and_port(self) -> str:
        return server_name(self.host, self.port)

    @property
    def name(self) -> str:
        return self.explicit_name or self.host_and_port

    @property
    def endpoints(self) -> list[Endpoint]:
        return [to_endpoint(address) for address in self.addresses]

    def has_any_ip(self, ips: Collection[str]) -> bool:
        return any(address.ip in ips for address in self.addresses)

    def to_server(self, name: str, admin_url: str) -> Server:
        return Server(
            name=name,
            host=self.host,
            port=self.port,
            number=self.member.number if self.member else None,
            peer=self.member_type,
            admin=admin_url,
            configured=self.is_configured,
            listed=self.is_matched,
            guessed=self.is_port_guessed,
            balanced=self.is_load_balancer,
            confirmed=self.is_listed_at_address,
        )


def match_servers_with_members(
    config: ClusterConfig,
    configured_dns_results: Sequence[DnsResult],
    listed_members: Sequence[ListedMember],
    knowledge: ServerKnowledge,
    *,
    has_majority_quorum: bool = True,
) -> DiscoveredServers:
    """Combine the configured servers with the members that the ensemble lists. Pure.

    They're matched by id, by address and port, by name, or, if the client port is unknown, by host. The remaining ones
    are assumed to be the same servers, except for members that are known to answer at their listed address.
    """
    matching = _Matching(config, listed_members, knowledge)
    matching.add_configured_servers(configured_dns_results)
    matching.match_by_name()
    matching.match_by_host()
    matching.set_aside_former_members()
    matching.match_by_elimination()
    matching.set_aside_unlisted_servers()
    matching.add_unconfigured_members()
    return matching.build_result(has_majority_quorum=has_majority_quorum)


class _Matching:
    """The state of one matching of configured servers with members. Each public method is a step, in this order."""

    def __init__(
        self, config: ClusterConfig, listed_members: Sequence[ListedMember], knowledge: ServerKnowledge
    ) -> None:
        if config.tls is not None:
            # The client ports that the ensemble lists are usually the ones without TLS.
            listed_members = [(replace(member, port=None), dns_result) for member, dns_result in listed_members]

        self._config = config
        self._listed_members = listed_members
        self._knowledge = knowledge
        self._identities = knowledge.identities
        self._shared_client_port = _find_port_shared_by_all_servers(config)

        self._unmatched_members = list(listed_members)
        self._candidates: list[_Candidate] = []
        self._outsiders: list[_Candidate] = []
        """Configured servers that aren't members of the ensemble."""
        self._unprobed_members: list[UnprobedMembers] = []
        self._addresses_to_identify: list[Address] = []
        """Addresses that must be probed to find out which server they belong to."""
        self._member_by_endpoint: dict[Endpoint, Member] = {}
        self._candidate_by_key: dict[ServerKey, _Candidate] = {}

    # The configured servers, matched by id or address

    def add_configured_servers(self, dns_results: Sequence[DnsResult]) -> None:
        self._map_endpoints_to_members(dns_results)
        for (host, port), dns_result in zip(self._config.servers, dns_results, strict=True):
            self._add_configured_name(host, port, dns_result)

        if self._may_have_duplicates():
            for candidate in self._candidates:
                self._addresses_to_identify += candidate.addresses

        # Two members may be equal, so they are told apart by identity.
        matched_object_ids = {id(candidate.member) for candidate in self._candidates}
        self._unmatched_members = [
            (member, dns_result)
            for member, dns_result in self._unmatched_members
            if id(member) not in matched_object_ids
        ]

    def _map_endpoints_to_members(self, configured_dns_results: Sequence[DnsResult]) -> None:
        """Find the member at each address. The id that a server has reported counts more than the list."""
        configured_endpoints: set[Endpoint] = set()
        for dns_result in configured_dns_results:
            configured_endpoints.update(to_endpoint(address) for address in _get_addresses(dns_result))

        for member, dns_result in self._listed_members:
            for endpoint in self._find_member_endpoints(member, _get_ips(dns_result), configured_endpoints):
                self._member_by_endpoint.setdefault(endpoint, member)

        # The id that a server has reported itself overrides the list.
        member_by_id = {member.number: member for member, _ in self._listed_members}
        for endpoint, server_id in self._knowledge.server_ids.items():
            if endpoint in configured_endpoints and server_id in member_by_id:
                self._member_by_endpoint[endpoint] = member_by_id[server_id]

    def _find_member_endpoints(
        self, member: Member, ips: frozenset[str], configured_endpoints: Collection[Endpoint]
    ) -> list[Endpoint]:
        if member.port is not None:
            return [(ip, member.port) for ip in ips]

        # Without a port, only a host with a single member and a single port is clear.
        configured_on_host = [(ip, port) for ip, port in configured_endpoints if ip in ips]
        ports_on_host = {port for _, port in configured_on_host}
        members_on_host = [other for other, dns_result in self._listed_members if ips & _get_ips(dns_result)]
        if len(members_on_host) != 1 or len(ports_on_host) > 1:
            return []

        if not configured_on_host and self._shared_client_port is not None:
            return [(ip, self._shared_client_port) for ip in ips]
        return configured_on_host

    def _add_configured_name(self, host: str, port: int, dns_result: DnsResult) -> None:
        """Add a candidate for each server behind a name, unless another name has led to it already."""
        addresses = _get_addresses(dns_result)
        if not addresses:
            error = _get_lookup_error(dns_result) or "host name not found"
            self._candidates.append(_Candidate(host, port, addresses=[], lookup_error=error))
            return

        if self._needs_identification([(address.ip, port) for address in addresses]):
            self._addresses_to_identify += addresses

        addresses_by_server = self._group_by_server(addresses, port)
        for key, server_addresses in addresses_by_server.items():
            existing = self._candidate_by_key.get(key)
            if existing is not None:  # another configured name leads to the same server
                existing.addresses += [new for new in server_addresses if to_endpoint(new) not in existing.endpoints]
                continue

            candidate = _Candidate(host, port, server_addresses)
            if len(addresses_by_server) > 1:
                candidate.explicit_name = f"{candidate.host_and_port} ({server_addresses[0].ip})"
            self._add_configured_candidate(key, candidate)

    def _needs_identification(self, endpoints: Sequence[Endpoint]) -> bool:
        has_unmatched_endpoint = any(endpoint not in self._member_by_endpoint for endpoint in endpoints)
        if len(endpoints) > 1 and has_unmatched_endpoint:
            return True  # the name may stand for one server or for several
        # The server at these addresses may have changed since they were identified.
        return any(
            endpoint in self._knowledge.suspect_endpoints or endpoint in self._identities.load_balancers
            for endpoint in endpoints
        )

    def _group_by_server(self, addresses: list[Address], port: int) -> dict[ServerKey, list[Address]]:
        addresses_by_server: dict[ServerKey, list[Address]] = {}
        for address in addresses:
            key = self._find_member_or_first_address((address.ip, port))
            if key is not None:
                addresses_by_server.setdefault(key, []).append(address)
        if len(addresses_by_server) > 1:
            return addresses_by_server

        # An address that has never answered doesn't count as another server.
        only_key = next(iter(addresses_by_server), (addresses[0].ip, port))
        return {only_key: addresses}

    def _find_member_or_first_address(self, endpoint: Endpoint) -> ServerKey | None:
        """Return None if nothing is known about the server at this address."""
        if endpoint in self._member_by_endpoint:
            return self._member_by_endpoint[endpoint]

        # The member may be listed at another address of the same server.
        first_address = self._identities.server_by_endpoint.get(endpoint)
        for other_endpoint, other_first_address in self._identities.server_by_endpoint.items():
            is_same_server = other_first_address == first_address
            if is_same_server and other_endpoint in self._member_by_endpoint:
                return self._member_by_endpoint[other_endpoint]
        return first_address

    def _add_configured_candidate(self, key: ServerKey, candidate: _Candidate) -> None:
        self._candidates.append(candidate)
        self._candidate_by_key[key] = candidate
        candidate.is_load_balancer = not self._identities.load_balancers.isdisjoint(candidate.endpoints)
        if not isinstance(key, Member):
            return  # the key is only an address, so a later step has to find its member

        member = key
        candidate.assign_member(member)
        is_port_known = member.port is not None or self._shared_client_port is not None
        candidate.is_listed_at_address = is_port_known and any(
            endpoint in self._member_by_endpoint for endpoint in candidate.endpoints
        )
        if candidate.explicit_name and not is_local_only(member.host):
            # The member's host is a better name than one that several servers share.
            candidate.explicit_name = ""
            candidate.host = member.host

    def _may_have_duplicates(self) -> bool:
        if len(self._candidates) < 2 or all(candidate.is_matched for candidate in self._candidates):
            return False
        identified = self._identities.identified_endpoints
        return any(not identified.issuperset(candidate.endpoints) for candidate in self._candidates)

    # Matching the remaining members

    def match_by_name(self) -> None:
        """Match servers and members with the same host name, even if it can't be looked up."""
        still_unmatched = []
        for member, dns_result in self._unmatched_members:
            same_name_servers = [candidate for candidate in self._candidates if _has_same_name(candidate, member)]
            if len(same_name_servers) == 1 and not same_name_servers[0].is_matched:
                same_name_servers[0].assign_member(member)
            else:
                still_unmatched.append((member, dns_result))
        self._unmatched_members = still_unmatched

    def match_by_host(self) -> None:
        """Match members without a known client port with the configured servers on the same host."""
        still_unmatched = []
        members_by_ips: dict[frozenset[str], list[Member]] = {}
        for member, dns_result in self._unmatched_members:
            ips = _get_ips(dns_result)
            if member.port is None and any(candidate.has_any_ip(ips) for candidate in self._candidates):
                members_by_ips.setdefault(ips, []).append(member)
            else:
                still_unmatched.append((member, dns_result))
        self._unmatched_members = still_unmatched

        for ips, members in members_by_ips.items():
            servers_on_host = [
                server for server in self._candidates if not server.is_matched and server.has_any_ip(ips)
            ]
            _assign_members(servers_on_host, members)
            surplus_count = len(members) - len(servers_on_host)
            if surplus_count > 0:
                self._unprobed_members.append((f"{surplus_count} more on {members[0].host}", NO_CLIENT_PORT))

    def set_aside_former_members(self) -> None:
        former_endpoints = self._find_former_endpoints()
        for candidate in self._candidates:
            has_only_former_endpoints = bool(candidate.endpoints) and former_endpoints.issuperset(candidate.endpoints)
            if has_only_former_endpoints and not candidate.is_matched:
                self._outsiders.append(candidate)

    def _find_former_endpoints(self) -> set[Endpoint]:
        """Return the addresses of members that are gone, because they were removed or replaced.

        A member is replaced if it answers at another address, where the ensemble lists it now.
        """
        if not self._listed_members:
            return set()

        endpoints_by_id = {}
        for member, dns_result in self._listed_members:
            port = member.port or self._shared_client_port
            endpoints_by_id[member.number] = {(ip, port) for ip in _get_ips(dns_result)}

        former_endpoints = set()
        for endpoint, server_id in self._knowledge.gone_member_ids.items():
            current_endpoints = endpoints_by_id.get(server_id)
            if current_endpoints is None:
                former_endpoints.add(endpoint)  # removed
                continue
            answers_at_listed_address = not current_endpoints.isdisjoint(self._identities.server_by_endpoint)
            if endpoint not in current_endpoints and answers_at_listed_address:
                former_endpoints.add(endpoint)  # replaced
        return former_endpoints

    def match_by_elimination(self) -> None:
        """Match the remaining configured servers with members that have never answered at their listed address.

        With mapped ports, NAT or servers that list themselves as 0.0.0.0, a server's address here differs from the
        listed one.
        """
        unmatched_servers = self._list_unmatched_candidates()
        if not unmatched_servers or not self._unmatched_members:
            return

        unusable_hosts = self._find_unusable_hosts()
        members_without_address = [member for member, _ in self._unmatched_members if member.host in unusable_hosts]
        members_with_address = [
            (member, dns_result) for member, dns_result in self._unmatched_members if member.host not in unusable_hosts
        ]
        answering, unreached = self._split_into_answering_and_unreached(members_with_address, unmatched_servers)

        if len(unmatched_servers) == len(members_without_address):
            # The numbers fit, so these must be the same servers.
            _assign_members(unmatched_servers, members_without_address)
            self._unmatched_members = answering + unreached
            return

        # Otherwise, a member that never answered at its listed address may be one of them, too.
        members = members_without_address + [member for member, _ in unreached]
        _assign_members(unmatched_servers, members)
        self._unmatched_members = answering

        # Even a member that answers may be a configured server, if answers were missing in an earlier comparison.
        for candidate in unmatched_servers:
            self._addresses_to_identify += candidate.addresses
        for member, dns_result in members_with_address:
            self._addresses_to_identify += self._get_client_addresses(member, dns_result)

        surplus_count = len(members) - len(unmatched_servers)
        if surplus_count > 0 and not any(candidate.is_load_balancer for candidate in unmatched_servers):
            hosts = ", ".join(dict.fromkeys(member.host for member in members))
            self._unprobed_members.append((f"{surplus_count} more (among {hosts})", NOT_REACHABLE))

    def _find_unusable_hosts(self) -> set[str]:
        """Return the listed hosts that only mean "this server", such as 0.0.0.0, and can't be used from here.

        Several members on loopback are servers on one machine. If zkdash runs there too, it can use these addresses.
        """
        local_only_hosts = [member.host for member, _ in self._listed_members if is_local_only(member.host)]
        runs_on_same_machine = any(is_loopback(ip) for ip, _ in _collect_endpoints(self._candidates))
        if len(local_only_hosts) > 1 and runs_on_same_machine:
            # zkdash shares the servers' machine, so it can use loopback addresses, but not 0.0.0.0.
            return {host for host in local_only_hosts if host in WILDCARD_HOSTS}
        return set(local_only_hosts)

    def _split_into_answering_and_unreached(
        self, listed_members: Iterable[ListedMember], unmatched_servers: Iterable[_Candidate]
    ) -> tuple[list[ListedMember], list[ListedMember]]:
        # A slow server may be any of the members until it has been compared with them.
        is_any_server_uncompared = self._has_address_not_yet_identified(unmatched_servers)

        answering = []
        unreached = []
        for member, dns_result in listed_members:
            if not is_any_server_uncompared and self._answers_at_listed_address(member, dns_result):
                answering.append((member, dns_result))
            else:
                unreached.append((member, dns_result))
        return answering, unreached

    def _answers_at_listed_address(self, member: Member, dns_result: DnsResult) -> bool:
        endpoints = {to_endpoint(address) for address in self._get_client_addresses(member, dns_result)}
        if endpoints & self._identities.uncompared_endpoints:
            return False  # what answers there may be another server

        name = server_name(member.host, member.port or self._shared_client_port or 0)
        has_answered_probe = name in self._knowledge.reached_servers
        has_answered_identification = not endpoints.isdisjoint(self._identities.server_by_endpoint)
        return has_answered_probe or has_answered_identification

    def _get_client_addresses(self, member: Member, dns_result: DnsResult) -> list[Address]:
        port = member.port or self._shared_client_port
        if not port:
            return []
        return [replace(address, port=port) for address in _get_addresses(dns_result)]

    # Servers that aren't members, and members that aren't configured

    def _list_candidates_without_outsiders(self) -> list[_Candidate]:
        return [candidate for candidate in self._candidates if candidate not in self._outsiders]

    def _list_unmatched_candidates(self) -> list[_Candidate]:
        """Return the servers that haven't been matched with a member, and don't belong to another ensemble."""
        foreign = self._knowledge.foreign_servers
        return [
            server
            for server in self._list_candidates_without_outsiders()
            if not server.is_matched and server.host_and_port not in foreign
        ]

    def set_aside_unlisted_servers(self) -> None:
        """Take the servers that the ensemble doesn't list for outsiders, unless there is any doubt."""
        servers = self._list_candidates_without_outsiders()
        unmatched_servers = [server for server in self._list_unmatched_candidates() if not server.is_load_balancer]
        if not self._listed_members:
            return
        if any(server.is_matched and server.member is None for server in servers):
            return  # it's unclear which servers are the listed ones
        has_possible_duplicate = any(
            self._may_be_duplicate(server) and server.host_and_port in self._knowledge.reached_servers
            for server in unmatched_servers
        )
        if has_possible_duplicate:
            return
        if len(unmatched_servers) > len(servers) / 2:
            return  # the list may be that of another ensemble

        self._outsiders += unmatched_servers

    def _may_be_duplicate(self, candidate: _Candidate) -> bool:
        """Return whether an unlisted server hasn't been compared with the listed ones yet."""
        if candidate.is_matched:
            return False

        matched_servers = [server for server in self._candidates if server.is_matched]
        has_answered = any(endpoint in self._identities.server_by_endpoint for endpoint in candidate.endpoints)
        if matched_servers and not has_answered:
            return True  # it may be a second address of one of them
        return self._has_address_not_yet_identified([candidate, *matched_servers])

    def _has_address_not_yet_identified(self, candidates: Iterable[_Candidate]) -> bool:
        """Return whether any of their addresses hasn't been compared with the others yet."""
        return bool(self._identities.uncompared_endpoints & _collect_endpoints(candidates))

    def add_unconfigured_members(self) -> None:
        for member, dns_result in self._unmatched_members:
            port = member.port or self._shared_client_port
            addresses = [Address(address.host, port or 0, address.ip) for address in _get_addresses(dns_result)]
            taken_endpoints = _collect_endpoints(self._list_candidates_without_outsiders())
            is_taken = any(to_endpoint(address) in taken_endpoints for address in addresses)
            if port is None or member.host in WILDCARD_HOSTS or is_taken:
                self._unprobed_members.append((f"1 more on {member.host}", NO_CLIENT_PORT))
                continue

            candidate = _Candidate(
                host=member.host,
                port=port,
                addresses=addresses,
                is_configured=False,
                lookup_error=_get_lookup_error(dns_result),
                is_port_guessed=member.port is None,
            )
            candidate.assign_member(member)
            self._candidates.append(candidate)

    # The result

    def build_result(self, *, has_majority_quorum: bool) -> DiscoveredServers:
        candidates = self._list_candidates_without_outsiders()
        if len(candidates) > MAX_TARGETS:
            self._unprobed_members.append(("further servers", f"zkdash probes at most {MAX_TARGETS}"))
            del candidates[MAX_TARGETS:]
        named_candidates = list(zip(_choose_unique_names(candidates), candidates, strict=True))
        targets_by_name = self._build_targets(named_candidates)

        servers = []
        lookup_error_by_name = {}
        for name, candidate in named_candidates:
            admin_url = targets_by_name[name][0].admin if name in targets_by_name else ""
            servers.append(candidate.to_server(name, admin_url))
            if not candidate.addresses:
                lookup_error_by_name[name] = candidate.lookup_error

        possible_duplicates = [name for name, candidate in named_candidates if self._may_be_duplicate(candidate)]
        if len(possible_duplicates) == len(servers):
            possible_duplicates = possible_duplicates[1:]  # they can't all be duplicates

        voter_count = sum(not member.is_observer for member, _ in self._listed_members)
        addresses_to_identify = list(dict.fromkeys(self._addresses_to_identify))
        return DiscoveredServers(
            servers=tuple(servers),
            targets=targets_by_name,
            lookup_errors=lookup_error_by_name,
            unprobed_members=tuple(self._unprobed_members),
            voter_count=voter_count or None,
            has_majority_quorum=has_majority_quorum,
            targets_to_identify=tuple(build_command_targets(self._config, addresses_to_identify)),
            possible_duplicates=frozenset(possible_duplicates),
            outsider_endpoints={server.name: tuple(server.endpoints) for server in self._outsiders},
            outsider_targets={
                server.name: build_command_targets(self._config, server.addresses) for server in self._outsiders
            },
        )

    def _build_targets(
        self, named_candidates: Iterable[tuple[str, _Candidate]]
    ) -> dict[str, tuple[CommandTarget, ...]]:
        addresses = []
        names = []
        for name, candidate in named_candidates:
            for address in candidate.addresses:
                addresses.append(address)
                names.append(name)

        targets_by_name: dict[str, tuple[CommandTarget, ...]] = {}
        for target in build_command_targets(self._config, addresses, names):
            targets_by_name[target.name] = (*targets_by_name.get(target.name, ()), target)
        return targets_by_name


def _has_same_name(candidate: _Candidate, member: Member) -> bool:
    member_hosts = {host.rstrip(".") for host in member.hosts}
    has_same_host = normalize_host(candidate.host).rstrip(".") in member_hosts
    may_have_same_port = member.port is None or member.port == candidate.port
    return has_same_host and may_have_same_port


def _collect_endpoints(candidates: Iterable[_Candidate]) -> set[Endpoint]:
    endpoints: set[Endpoint] = set()
    for candidate in candidates:
        endpoints.update(candidate.endpoints)
    return endpoints


def _assign_members(candidates: Sequence[_Candidate], members: Sequence[Member]) -> None:
    """Match servers with members. If there are several, it's unclear which is which, so their ids remain unknown."""
    if len(candidates) == len(members) == 1:
        candidates[0].assign_member(members[0])
        return

    # It's unclear which is which, so only their type is set, if all members have the same.
    member_types = {_get_member_type(member) for member in members}
    common_type = member_types.pop() if len(member_types) == 1 else MemberType.UNKNOWN
    for candidate in candidates[: len(members)]:
        candidate.is_matched = True
        candidate.member_type = common_type


def _choose_unique_names(candidates: Sequence[_Candidate]) -> list[str]:
    """Return the servers' names, as configured or listed. An address is added to duplicate names."""
    names: list[str] = []
    for position, candidate in enumerate(candidates):
        if candidate.name not in names:
            names.append(candidate.name)
        elif candidate.addresses:
            names.append(f"{candidate.name} ({candidate.addresses[0].ip})")
        else:
            names.append(f"{candidate.name} ({position})")
    return names


def _get_addresses(dns_result: DnsResult) -> list[Address]:
    """Return the addresses of a name, IPv4 first, so that their order doesn't depend on DNS."""
    addresses = [entry for entry in dns_result if isinstance(entry, Address)]
    return sorted(addresses, key=lambda address: (_is_ipv6(address.ip), address.ip))


def _is_ipv6(ip: str) -> bool:
    return ":" in ip


def _get_ips(dns_result: DnsResult) -> frozenset[str]:
    return frozenset(address.ip for address in _get_addresses(dns_result))


def _get_lookup_error(dns_result: DnsResult) -> str:
    """Return the reason why a name has no address; "" if it has one."""
    if _get_addresses(dns_result):
        return ""

    for entry in dns_result:  # an entry is an address, or (name, the reason why it has none)
        if not isinstance(entry, Address):
            _name, reason = entry
            return reason
    return ""


def _find_port_shared_by_all_servers(config: ClusterConfig) -> int | None:
    ports = {port for _, port in config.servers}
    return ports.pop() if len(ports) == 1 else None


def _get_member_type(member: Member) -> MemberType:
    return MemberType.OBSERVER if member.is_observer else MemberType.PARTICIPANT
