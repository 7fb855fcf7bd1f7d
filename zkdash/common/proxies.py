"""Which requests go through the proxy that the environment names."""

from __future__ import annotations

import contextlib
import ipaddress
from urllib.parse import urlsplit
from urllib.request import getproxies_environment, proxy_bypass_environment  # type: ignore[attr-defined]  # no stubs


def find_proxy(url: str) -> str | None:
    """Return the proxy's URL for `url` according to http_proxy, https_proxy and no_proxy; None to connect directly."""
    proxy = getproxies_environment().get(urlsplit(url).scheme)
    if not proxy or bypasses_proxy(url):
        return None
    return proxy if "://" in proxy else f"http://{proxy}"


def bypasses_proxy(url: str) -> bool:
    """Return whether `url` is on this machine, or in no_proxy.

    That lists host names (with all subdomains), addresses, networks such as 10.0.0.0/8, or "*".
    """
    try:
        parts = urlsplit(url)
        host, port = parts.hostname, parts.port
    except ValueError:
        return False  # the HTTP client will reject it
    proxies = getproxies_environment()
    if not host or host == "localhost":
        return True
    if proxy_bypass_environment(f"{host}:{port}" if port else host, proxies):
        return True
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return False
    no_proxy = proxies.get("no", "")
    return address.is_loopback or any(address in network for network in _parse_networks(no_proxy))


def _parse_networks(no_proxy: str) -> list[ipaddress.IPv4Network | ipaddress.IPv6Network]:
    networks = []
    for word in no_proxy.replace(",", " ").split():
        with contextlib.suppress(ValueError):
            networks.append(ipaddress.ip_network(word, strict=False))
    return networks
