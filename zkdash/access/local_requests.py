"""Tell a browser on this machine from a request that a proxy on this machine has passed on, and its users apart."""

from __future__ import annotations

import asyncio
import os
from weakref import WeakKeyDictionary

from aiohttp import HttpVersion10, web
from yarl import URL

from zkdash.common.system import find_socket_owner
from zkdash.config.values import is_loopback

_PROXY_HEADERS = ("forwarded", "x-forwarded-", "x-real-ip", "via")
_ROOT_ID = 0
_owner_by_connection: WeakKeyDictionary[asyncio.Task[None], int | None] = WeakKeyDictionary()


def is_direct_and_local(request: web.BaseRequest) -> bool:
    """Return whether a request is from this machine, names it, and shows no sign of a proxy."""
    has_proxy_header = any(name.lower().startswith(_PROXY_HEADERS) for name in request.headers)
    if has_proxy_header or request.version == HttpVersion10:  # nginx adds no header by default, but speaks HTTP/1.0
        return False

    own_url = f"http://{request.host}"
    try:
        hosts = [URL(url).host for url in (own_url, request.headers.get("Origin", own_url))]
    except ValueError:
        return False
    return all(is_loopback(host or "") for host in (request.remote, *hosts))


async def is_from_own_user(request: web.BaseRequest) -> bool:
    """Return whether a request is from a process of zkdash's user or of root, on this machine."""
    connection = request.task  # one task serves all its requests
    peer, own = request.get_extra_info("peername"), request.get_extra_info("sockname")
    if connection not in _owner_by_connection and peer and own:
        _owner_by_connection[connection] = await asyncio.to_thread(find_socket_owner, peer[:2], own[:2])
    return _owner_by_connection.get(connection) in (os.geteuid(), _ROOT_ID)
