"""What happens to the quorum and the clients if some servers fail. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass

from zkdash.config.values import is_loopback
from zkdash.ensemble.clients import ConnectedClients
from zkdash.ensemble.samples import Sample
from zkdash.ensemble.verdict import EnsembleStatus, Verdict

WILDCARD_HOSTS = ("", "0.0.0.0", "::")  # noqa: S104 - compared, not used
NAMELESS_SERVERS = ""
"""Stands for the servers whose names aren't known."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FailureImpact:
    """What happens if some servers fail. None means unknown."""

    quorum_survives: bool | None
    lost_connections: int | None
    may_include_own: bool
    """Whether `lost_connections` may include those of zkdash."""
    free_slots: int | None
    """How many more connections the other servers can open."""
    refused_by_address: Mapping[str, int] | None
    """How many connections of each address exceed the limits of the other servers (maxClientCnxns)."""


def predict_failure(
    status: EnsembleStatus, servers: Collection[str], clients: ConnectedClients | None = None
) -> FailureImpact:
    """Return what happens if these servers fail now. `clients` is None if they aren't known.

    The address of a load balancer stands for one of the voters behind it.
    """
    failed_servers = set(servers)
    servers_not_down_yet = failed_servers - set(status.verdict.down)

    lost_connections: int | None
    if clients is not None and servers_not_down_yet <= set(clients.heard).difference(status.verdict.balanced):
        lost_connections = _count_listed_connections(clients, failed_servers)
        may_include_own = False
    else:
        lost_connections = _count_reported_connections(status, servers_not_down_yet)
        may_include_own = True

    return FailureImpact(
        quorum_survives=_does_quorum_survive(status.verdict, failed_servers),
        lost_connections=lost_connections,
        may_include_own=may_include_own,
        free_slots=_count_free_file_descriptors(status, failed_servers),
        refused_by_address=_count_connections_over_limit(status, failed_servers, clients),
    )


def _does_quorum_survive(verdict: Verdict, failed_servers: set[str]) -> bool | None:
    if verdict.standalone:
        return not failed_servers.issuperset(verdict.standalone)
    if verdict.may_fail is None:
        return None

    possible_voters = {verdict.leader, *verdict.followers, *verdict.balanced} | _find_servers_in_unknown_state(verdict)
    if len(failed_servers & possible_voters) <= verdict.may_fail:
        return True
    if verdict.at_least:
        return None  # may_fail is only a lower bound
    return False


def _find_servers_in_unknown_state(verdict: Verdict) -> set[str]:
    """Return the servers that may be serving without zkdash seeing it."""
    servers = {*verdict.closing, *verdict.unreachable, *verdict.unknown}
    if verdict.nameless:
        servers.add(NAMELESS_SERVERS)
    return servers


def _count_listed_connections(clients: ConnectedClients, servers: set[str]) -> int:
    total = 0
    for client in clients.clients:
        total += sum(session.server in servers and not session.connection.is_own for session in client.sessions)
    return total


def _count_reported_connections(status: EnsembleStatus, servers: set[str]) -> int | None:
    samples = get_serving_samples(status)
    total = 0.0
    for server in servers:
        if server not in samples or "num_alive_connections" not in samples[server].metrics:
            return None
        total += samples[server].metrics["num_alive_connections"]
    return round(total)


def _count_free_file_descriptors(status: EnsembleStatus, failed_servers: set[str]) -> int | None:
    remaining_samples = [
        sample for server, sample in get_serving_samples(status).items() if server not in failed_servers
    ]
    remaining_in_unknown_state = _find_servers_in_unknown_state(status.verdict) - failed_servers
    if not remaining_samples or remaining_in_unknown_state:
        return None

    free_count = 0.0
    for sample in remaining_samples:
        limit = sample.metrics.get("max_file_descriptor_count")
        open_count = sample.metrics.get("open_file_descriptor_count")
        if limit is None or open_count is None:
            return None
        free_count += limit - open_count
    return round(free_count)


def _count_connections_over_limit(
    status: EnsembleStatus, failed_servers: set[str], clients: ConnectedClients | None
) -> dict[str, int] | None:
    if clients is None or _find_servers_in_unknown_state(status.verdict):
        return None
    servers = get_serving_samples(status)
    are_lists_and_limits_known = all(server in clients.heard and server in clients.limits for server in servers)
    if not are_lists_and_limits_known:
        return None

    limits = [clients.limits[server] for server in servers if server not in failed_servers]
    if not limits or 0 in limits:  # 0 means no limit
        return {}
    excess_by_address = {client.address: len(client.sessions) - sum(limits) for client in clients.clients}
    return {address: count for address, count in excess_by_address.items() if count > 0}


def get_serving_samples(status: EnsembleStatus) -> dict[str, Sample]:
    """Return the last full samples of the ensemble's own servers that serve."""
    members = {server.name for server in status.servers if not server.balanced and not server.other_ensemble}
    return {server: sample for server, sample in status.full_samples.items() if server in members and sample.ok}


def is_apache_zookeeper(sample: Sample) -> bool:
    return sample.version.startswith("3.")  # ClickHouse Keeper's versions begin with the year


def group_servers_by_host(status: EnsembleStatus) -> dict[str, list[str]]:
    """Return the servers on each host, by the addresses that they use among themselves.

    Addresses such as 127.0.0.1 say nothing about the machine.
    """
    servers_by_host: dict[str, list[str]] = {}
    for server, config in status.server_configs.items():
        own_voter_line = config.voters.get(config.number or 0, "")
        host = _parse_host(own_voter_line)
        if host not in WILDCARD_HOSTS and not is_loopback(host):
            servers_by_host.setdefault(host, []).append(server)
    return servers_by_host


def _parse_host(voter_line: str) -> str:
    """Return the host in a line like "server.1=HOST:PORT;…"."""
    addresses = voter_line.partition("=")[2]
    peer_address = addresses.partition(";")[0]
    return peer_address.rpartition(":")[0].strip("[]")
