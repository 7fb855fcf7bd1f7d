"""Tell a browser on this machine from a request that a proxy on this machine has passed on."""

from __future__ import annotations

from aiohttp import HttpVersion10, web
from yarl import URL

from zkdash.config.values import is_loopback

_PROXY_HEADERS = ("forwarded", "x-forwarded-", "x-real-ip", "via")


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
