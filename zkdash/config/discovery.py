"""Look up the servers of clusters in DNS, from SRV records (RFC 2782)."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from dataclasses import replace
from typing import TYPE_CHECKING

from zkdash.common.log import get_logger
from zkdash.config.clusters import ClusterConfig

if TYPE_CHECKING:
    import dns.asyncresolver

L = get_logger(__name__)
DNS_TIMEOUT_S = 5.0
Servers = tuple[tuple[str, int], ...]
Answers = dict[str, Servers]
"""The servers from DNS, keyed by the name of their SRV records."""


async def look_up_servers(names: Iterable[str]) -> Answers:
    """Look up the servers in SRV records, keyed by name. Names without an answer are logged and left out."""
    names = sorted(set(names))
    answers = await asyncio.gather(*map(_resolve, names))
    return {name: servers for name, servers in zip(names, answers, strict=True) if servers}


async def _resolve(name: str) -> Servers:
    import dns.exception  # an extra, and slow to import

    try:
        records = await _create_resolver().resolve(name, "SRV", search=True, lifetime=DNS_TIMEOUT_S)
    except (dns.exception.DNSException, OSError) as error:
        L.warning("No servers found in DNS.", struct_data={"name": name, "why": str(error) or type(error).__name__})
        return ()
    servers = {(record.target.to_text(omit_final_dot=True).lower(), int(record.port)) for record in records}
    # The host "." means that the service isn't available.
    return tuple(sorted((host, port) for host, port in servers if host != "."))


def _create_resolver() -> dns.asyncresolver.Resolver:
    """Create a DNS resolver that uses the current /etc/resolv.conf."""
    import dns.asyncresolver

    return dns.asyncresolver.Resolver()


def resolve_srv_records(clusters: tuple[ClusterConfig, ...], answers: Answers) -> tuple[ClusterConfig, ...]:
    """Replace names of SRV records with their servers. This blocks.

    `answers` contains the last known answers and is updated. They are used if DNS returns none, because it may drop the
    servers of a cluster that is down. A name that has never had an answer is kept as an unresolvable host.
    """
    names = {cluster.srv for cluster in clusters if cluster.srv}
    if names:
        answers |= asyncio.run(look_up_servers(names))
    return tuple(replace(cluster, servers=answers.get(cluster.srv, cluster.servers)) for cluster in clusters)
