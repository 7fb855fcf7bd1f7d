"""Check whether receivers of alerts can be reached. If they can, zkdash is online, although no cluster answers."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

from yarl import URL

from zkdash.config.alerts import AlertConfig
from zkdash.zookeeper.addresses import Address
from zkdash.zookeeper.members import accepts_connections, is_local_only, resolve_servers


async def any_receiver_answers(alerts: Iterable[AlertConfig]) -> bool:
    """Return whether the host of any receiver accepts a connection. Nothing is sent."""
    lookups = await resolve_servers(list_receiver_endpoints(alerts))
    addresses = [address for address in lookups if isinstance(address, Address)]
    return any(await asyncio.gather(*map(accepts_connections, addresses)))


def list_receiver_endpoints(alerts: Iterable[AlertConfig]) -> set[tuple[str, int]]:
    """Return host and port of the receivers that have a URL. One on zkdash's own host proves nothing."""
    configured_urls: list[str] = []
    for alert in alerts:  # each type of receiver has its own settings: one URL, several or none
        configured_urls.append(getattr(alert.settings, "url", ""))
        configured_urls += getattr(alert.settings, "urls", ())

    urls = [URL(text) for text in configured_urls if text.startswith("http")]
    # A receiver on zkdash's own host says nothing about the network.
    return {(url.host, url.port) for url in urls if url.host and url.port and not is_local_only(url.host)}
