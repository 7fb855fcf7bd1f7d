"""Find a cluster's current servers and their addresses."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from itertools import compress
from typing import TYPE_CHECKING, NamedTuple

from kazoo.exceptions import KazooException

from zkdash.config.clusters import ClusterConfig, create_tls_context
from zkdash.config.values import is_loopback
from zkdash.zookeeper.addresses import Address, normalize_host, resolve, server_name
from zkdash.zookeeper.admin import CommandTarget, Members

if TYPE_CHECKING:
    from zkdash.zookeeper.container import ClusterContainer

CONFIG_PATH = "/zookeeper/config"
CONFIG_READ_TIMEOUT_S = 1.0
RESOLVE_TIMEOUT_S = 1.0
PLACEHOLDER_PORT = 1
"""Stands for a client port that the configuration doesn't list."""
MAX_PORT = 65_535
MAX_ID_DIGITS = 9
MAX_TARGETS = 64
MAX_HOSTS_PER_MEMBER = 8
"""How many hosts of one member are tried."""
Unresolved = tuple[str, str]
"""A server whose name can't be resolved, and the reason."""
WILDCARD_HOSTS = {"0.0.0.0", "::", "0:0:0:0:0:0:0:0"}  # noqa: S104 - what a server's configuration says, not ours


@dataclass(frozen=True, slots=True)
class Member:
    """A server in /zookeeper/config. `port` is its client port, or None if it isn't listed.

    `number` is the N in server.N. An `is_observer` doesn't vote. A server in several networks has `other_hosts`.
    """

    host: str
    port: int | None
    number: int | None = None
    is_observer: bool = False
    other_hosts: tuple[str, ...] = ()

    @property
    def hosts(self) -> tuple[str, ...]:
        return self.host, *self.other_hosts


async def find_members(container: ClusterContainer) -> Members:
    """Return all servers of a cluster, at most MAX_TARGETS. Never raises an exception.

    Until probes have identified the servers, each address counts as a separate server, unless a name has exactly one
    IPv4 and one IPv6 address.
    """
    if container.members is not None:
        return container.members

    config = container.config
    configured, dynamic_config = await asyncio.gather(resolve_servers(config.servers), read_dynamic_config(container))
    listed_members = parse_dynamic_config(dynamic_config or b"")
    # With TLS, the client ports in the dynamic configuration are skipped, because they usually don't use TLS.
    members_with_port = [member for member in listed_members if member.port and config.tls is None]
    listed_servers = await asyncio.gather(*(_choose_host(member, configured) for member in members_with_port))
    unconfigured = await resolve_servers(server for server in listed_servers if server not in config.servers)

    address_by_endpoint: dict[tuple[str, int], Address] = {}
    failures: list[tuple[str, str]] = []
    for address in await _choose_one_ip_version([*configured, *unconfigured]):
        if isinstance(address, Address):
            address_by_endpoint.setdefault((address.ip, address.port), address)
        else:
            failures.append(address)

    missing_count = len(listed_members) - len(address_by_endpoint)
    if missing_count > 0:
        failures.append((f"{missing_count} more of the ensemble", "their client ports aren't known"))

    targets = build_command_targets(config, list(address_by_endpoint.values()))[:MAX_TARGETS]
    return Members(tuple(map(_drop_unverified_admin_url, targets)), tuple(failures))


def _drop_unverified_admin_url(target: CommandTarget) -> CommandTarget:
    """AdminServer doesn't report the TLS port, so only probes can verify a guessed AdminServer."""
    if target.guessed and target.tls is not None:
        return replace(target, admin="")
    return target


async def _choose_host(member: Member, configured: Sequence[Address | Unresolved]) -> tuple[str, int]:
    """Return a host and the port of a member: a configured one, else the first that accepts connections."""
    port = member.port or 0
    if not member.other_hosts:
        return member.host, port

    addresses = [address for address in await resolve_member(member) if isinstance(address, Address)]
    endpoints = {(address.ip, address.port) for address in configured if isinstance(address, Address)}
    usable = [address for address in addresses if (address.ip, port) in endpoints]
    if not usable:
        accepts = await asyncio.gather(*map(accepts_connections, addresses))
        usable = list(compress(addresses, accepts))
    return usable[0].host if usable else member.host, port


async def resolve_member(member: Member) -> list[Address | Unresolved]:
    """Return the addresses of all hosts of a member, like `resolve_servers`. They may have PLACEHOLDER_PORT."""
    return await resolve_servers((host, member.port or PLACEHOLDER_PORT) for host in member.hosts)


async def resolve_servers(servers: Iterable[tuple[str, int]]) -> list[Address | Unresolved]:
    """Return all addresses of all servers. For a name that can't be resolved, return (server, reason) instead."""

    async def lookup(host: str, port: int) -> list[Address | Unresolved]:
        try:
            return [*await resolve(host, port, RESOLVE_TIMEOUT_S)]
        except OSError as error:
            return [(server_name(host, port), str(error))]

    lookups = await asyncio.gather(*(lookup(host, port) for host, port in servers))
    return [address for addresses in lookups for address in addresses]


async def _choose_one_ip_version(addresses: Sequence[Address | Unresolved]) -> list[Address | Unresolved]:
    """If a name has one IPv4 and one IPv6 address, keep only one: IPv4 if it accepts connections, else IPv6.

    Both usually belong to the same host, as for localhost.
    """
    addresses_by_server: dict[str, list[Address]] = {}
    for address in addresses:
        if isinstance(address, Address):
            addresses_by_server.setdefault(address.server, []).append(address)

    ipv6_by_ipv4 = {}
    for server_addresses in addresses_by_server.values():
        if len(server_addresses) == 2 and sum(address.is_ipv6 for address in server_addresses) == 1:
            ipv4, ipv6 = sorted(server_addresses, key=lambda address: address.is_ipv6)
            ipv6_by_ipv4[ipv4] = ipv6

    accepts = await asyncio.gather(*map(accepts_connections, ipv6_by_ipv4))
    left_out = set()
    for (ipv4, ipv6), ipv4_accepts in zip(ipv6_by_ipv4.items(), accepts, strict=True):
        left_out.add(ipv6 if ipv4_accepts else ipv4)
    return [address for address in addresses if address not in left_out]


async def accepts_connections(address: Address) -> bool:
    """Return whether anything accepts a connection at this address."""
    try:
        async with asyncio.timeout(CONFIG_READ_TIMEOUT_S):
            _, writer = await asyncio.open_connection(address.ip, address.port)
    except OSError, TimeoutError:
        return False
    writer.transport.abort()
    return True


def build_command_targets(
    config: ClusterConfig, addresses: Sequence[Address], names: Sequence[str] = ()
) -> list[CommandTarget]:
    """Return the command targets for these distinct addresses, in the same order.

    `names` are the servers' names; addresses with the same name belong to the same server. Without names, each address
    counts as a separate server.
    """
    if not names:
        address_counts = Counter(address.server for address in addresses)
        names = [
            address.server if address_counts[address.server] == 1 else f"{address.server} ({address.ip})"
            for address in addresses
        ]
    tls_config = config.tls
    tls = (lambda: create_tls_context(tls_config)) if tls_config is not None else None
    distinct_servers = {(address.server, name) for address, name in zip(addresses, names, strict=True)}
    server_counts = Counter(server for server, _ in distinct_servers)
    targets: list[CommandTarget] = []
    for address, name in zip(addresses, names, strict=True):
        admin_url, is_guessed = _choose_admin_url(
            config, address, is_only_server_of_name=server_counts[address.server] == 1
        )
        targets.append(CommandTarget(name, address.host, address.port, address.ip, admin_url, is_guessed, tls))
    return targets


class _AdminUrl(NamedTuple):
    url: str
    is_guessed: bool


NO_ADMIN_URL = _AdminUrl(url="", is_guessed=True)


def _choose_admin_url(config: ClusterConfig, address: Address, *, is_only_server_of_name: bool) -> _AdminUrl:
    """Return the URL of a server's AdminServer, "" if unknown, and whether it's a guess."""
    if not config.admin:
        return NO_ADMIN_URL
    if "{host}" in config.admin[0]:
        host = f"[{address.host}]" if ":" in address.host else address.host
        return _AdminUrl(config.admin[0].replace("{host}", host), is_guessed=True)
    server = (address.host, address.port)
    if server in config.servers and is_only_server_of_name:
        return _AdminUrl(config.admin[config.servers.index(server)], is_guessed=False)
    return NO_ADMIN_URL


async def read_dynamic_config(container: ClusterContainer) -> bytes | None:
    """Read /zookeeper/config; None if it can't be read. Never raises an exception."""
    if not container.is_connected():
        return None
    try:
        async with asyncio.timeout(CONFIG_READ_TIMEOUT_S):
            value, _ = await container.ZooKeeper.Client.get_async(CONFIG_PATH)
    except TimeoutError, KazooException, OSError:
        return None
    return value or b""


def parse_dynamic_config(value: bytes) -> tuple[Member, ...]:
    """Parse lines "server.1=host:2888:3888:participant;host:2181" of a dynamic configuration. Skips invalid lines."""
    members = []
    for line in value.decode(errors="replace").split("\n"):
        key, equals, addresses = line.strip().partition("=")
        if not equals or not key.startswith("server."):
            continue
        quorum_addresses, _, client_addresses = addresses.partition(";")
        id_text = key.removeprefix("server.")
        client_host, port = _parse_host_and_port(client_addresses.partition(";")[0])
        hosts = _parse_hosts(quorum_addresses, client_host)
        if hosts:
            member = Member(
                host=hosts[0],
                port=port,
                number=int(id_text)
                if id_text.isascii() and id_text.isdigit() and len(id_text) <= MAX_ID_DIGITS
                else None,
                is_observer=quorum_addresses.strip().endswith(":observer"),
                other_hosts=tuple(hosts[1:]),
            )
            members.append(member)
    return tuple(members[: MAX_TARGETS + 1])  # one more shows that some aren't probed


def _parse_hosts(quorum_addresses: str, client_host: str) -> list[str]:
    """Return where a member may accept clients: at its `client_host`, else at each in "a:2888:3888|b:2888:3888"."""
    if client_host and client_host not in WILDCARD_HOSTS:
        hosts = [client_host]
    else:
        hosts = [
            _parse_host_and_port(address)[0]
            for address in quorum_addresses.split("|", MAX_HOSTS_PER_MEMBER)[:MAX_HOSTS_PER_MEMBER]
        ]

    # Pages offer commands with them to copy, in which a terminal would take control characters for keystrokes.
    valid = [normalize_host(host) for host in hosts if host and host.isprintable() and not host.startswith("-")]
    reachable = [host for host in valid if not is_local_only(host)]
    return list(dict.fromkeys(reachable or valid))


def is_local_only(host: str) -> bool:
    """Return whether a host, such as localhost or 0.0.0.0, is only valid on the machine that reports it."""
    return host in WILDCARD_HOSTS or is_loopback(host)


def uses_majority_quorum(value: bytes) -> bool:
    """Return whether each voter has the same weight, so that any majority is a quorum."""
    return not any(line.strip().startswith((b"group.", b"weight.")) for line in value.split(b"\n"))


def _parse_host_and_port(text: str) -> tuple[str, int | None]:
    """Return the host and first port of "host:port:…", "[v6]:port:…", "port" or ""."""
    text = text.strip()
    if text.startswith("["):
        host, _, rest = text[1:].partition("]")
        port = rest.lstrip(":").partition(":")[0]
    elif ":" in text:
        host, _, rest = text.partition(":")
        port = rest.partition(":")[0]
    else:
        host, port = "", text
    return host, _parse_port(port)


def _parse_port(text: str) -> int | None:
    is_number = text.isascii() and text.isdigit() and len(text) <= len(str(MAX_PORT))
    return int(text) if is_number and 0 < int(text) <= MAX_PORT else None
