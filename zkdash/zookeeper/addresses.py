"""Name and compare addresses, and resolve host names in the background, with a time limit."""

from __future__ import annotations

import asyncio
import ipaddress
import random
import socket
import time
from collections.abc import Iterable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, field

from zkdash.config.clusters import ClusterConfig

KNOWN_HOST_TIMEOUT_S = 0.3
"""How long to wait for the name service if it has returned addresses of the host before."""
# A separate, bounded pool, so that a hanging resolver can't block anything else.
_RESOLVER_POOL = ThreadPoolExecutor(max_workers=32, thread_name_prefix="resolve")
_running_lookup_by_host: dict[str, _Lookup] = {}
"""The running lookup of each host name."""
_last_known_ips_by_host: dict[str, Sequence[str]] = {}
"""The IP addresses from the last successful lookup of each host name."""


@dataclass(frozen=True, slots=True)
class Address:
    """One address of a configured server.

    `lookup_error` is the reason why the name can't be resolved now, if this is its last known address.
    """

    host: str
    port: int
    ip: str
    lookup_error: str = field(default="", compare=False)
    private_socket: socket.socket | None = None
    """If set, it's already connected to zkdash's own server of a past moment, which has no host or port."""

    @property
    def server(self) -> str:
        return server_name(self.host, self.port)

    @property
    def is_ipv6(self) -> bool:
        return ":" in self.ip


@dataclass(frozen=True, slots=True)
class _Lookup:
    ips: Future[Sequence[str]]
    """Empty if the name wasn't found."""
    started_at: float


def server_name(host: str, port: int) -> str:
    """Return "host:port", with brackets around an IPv6 address."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


async def resolve(host: str, port: int, timeout_s: float) -> list[Address]:
    """Return all addresses of `host`, shuffled. Raises OSError with a readable message, TimeoutError if it's late.

    While the name service fails or is slow, these are the host's last known addresses: its server may be fine.
    """
    if ip := _parse_ip(host):
        return [Address(host, port, ip)]

    lookup = _running_lookup_by_host.get(host) or _start_lookup(host)
    last_known_ips = _last_known_ips_by_host.get(host, ())
    wait_s = timeout_s
    if last_known_ips:
        remaining_s = lookup.started_at + KNOWN_HOST_TIMEOUT_S - time.monotonic()
        wait_s = min(timeout_s, max(0.0, remaining_s))

    answer = asyncio.wrap_future(lookup.ips)
    await asyncio.wait({answer}, timeout=wait_s)  # this doesn't cancel the lookup, which others may wait for
    if answer.done() and answer.result():
        return _shuffle(Address(host, port, ip) for ip in answer.result())

    if answer.done():
        error = OSError("host name not found")
    else:
        error = TimeoutError(f"no DNS response within {timeout_s:.0f} s")
    if not last_known_ips:
        raise error
    return _shuffle(Address(host, port, ip, lookup_error=str(error)) for ip in last_known_ips)


def _shuffle(addresses: Iterable[Address]) -> list[Address]:
    shuffled = list(addresses)
    random.shuffle(shuffled)
    return shuffled


def _start_lookup(host: str) -> _Lookup:
    lookup = _Lookup(ips=_RESOLVER_POOL.submit(_ask_name_service, host), started_at=time.monotonic())
    _running_lookup_by_host[host] = lookup
    lookup.ips.add_done_callback(lambda _: _running_lookup_by_host.pop(host, None))
    return lookup


def _ask_name_service(host: str) -> Sequence[str]:
    """Return the IP addresses of a host name, or none if it isn't found. It may take many seconds."""
    try:
        entries = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except socket.gaierror, UnicodeError:
        return ()

    ips = [str(socket_address[0]) for *_, socket_address in entries]
    _last_known_ips_by_host[host] = tuple(dict.fromkeys(ips))
    return _last_known_ips_by_host[host]


def count_running_lookups() -> int:
    """Return the number of threads that are resolving host names.

    Python can't cancel them, and would wait for them at exit.
    """
    return len(_running_lookup_by_host)


def normalize_host(host: str) -> str:
    """Normalise a host: convert names to lower case, and IP addresses to their shortest form."""
    return _parse_ip(host) or host.lower()


def _parse_ip(host: str) -> str:
    """Return the shortest form of an IP address, or "" for a host name."""
    try:
        return str(ipaddress.ip_address(host))
    except ValueError:
        return ""


def format_address(cluster: ClusterConfig) -> str:
    """Return a text that is the same for clusters with the same servers and path."""
    servers = cluster.srv or ",".join(sorted(server_name(host.lower(), port) for host, port in cluster.servers))
    return f"{servers}{cluster.path}"


def is_same_cluster(name: str, address: str, other: str) -> bool:
    """Return whether two results of `format_address` for one name have the same path, and a server in common.

    A cluster that is named after its namespace in Kubernetes may come back there through another of its Services.
    """
    servers, _, path = address.partition("/")
    other_servers, _, other_path = other.partition("/")
    namespace, dot, _service = name.partition(".")
    is_in_own_namespace = bool(dot) and all(f".{namespace}.svc" in each for each in (servers, other_servers))
    has_common_server = not set(servers.split(",")).isdisjoint(other_servers.split(","))
    return path == other_path and (has_common_server or is_in_own_namespace)
