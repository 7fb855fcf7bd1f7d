"""The URL that `zkdash setup` gives to colleagues, and the addresses that zkdash listens on for it."""

from __future__ import annotations

import argparse
import re
import socket
from urllib.parse import urlsplit

from zkdash.common import StartError
from zkdash.common.system import list_ipv4_addresses
from zkdash.common.words import listed
from zkdash.config import values
from zkdash.config.sign_in_file import format_https_addresses
from zkdash.config.web import WebConfig
from zkdash.zookeeper.addresses import server_name

HTTPS_PORT = 443
_ALL_IPV4, _ALL_IPV6 = "0.0.0.0", "::"  # noqa: S104 - letting other machines in is the purpose
_URL = re.compile(r"https://(?:[a-z0-9_-]{1,63}(?:\.[a-z0-9_-]{1,63})*|\[[0-9a-f:.]+\])(?::[1-9][0-9]{0,4})?")


def parse_url(text: str) -> str:
    """Parse the argument of --url."""
    url = text.lower().removesuffix("/")
    if not _is_valid(url):
        raise argparse.ArgumentTypeError(
            "write https://, the host name or address that colleagues will type, and the port, "
            "such as https://zkdash.example.com:2180"
        )
    return url


def _is_valid(url: str) -> bool:
    try:
        values.http_url(url)
    except ValueError:
        return False
    return _URL.fullmatch(url) is not None and get_host(url) not in (_ALL_IPV4, _ALL_IPV6)


def get_host(url: str) -> str:
    return urlsplit(url).hostname or ""


def choose_url(web: WebConfig, *, is_image: bool) -> str:
    """Return the URL if there is no --url. Raises StartError rather than guess one that only works on this machine."""
    port = web.listen[0][1]
    if web.public_url and not values.is_loopback(get_host(web.public_url)):
        url = f"https://{server_name(get_host(web.public_url), urlsplit(web.public_url).port or port)}"
        if _is_valid(url):
            return url

    advice = f"Add the URL that colleagues will open, with a host name or an IP address: --url https://HOST:{port}"
    if is_image:
        raise StartError(f"a container doesn't know its host's name and published port. {advice}")

    addresses = _list_own_addresses()
    hosts = [host for host, _ in web.listen if _is_for_others(host)]
    hosts += [socket.getfqdn(), socket.gethostname(), *(addresses if len(addresses) == 1 else ())]
    for host in hosts:
        url = f"https://{server_name(host.lower(), port)}"
        if _is_valid(url) and not describe_unreachable_host(host):
            return url
    choice = f", which has the addresses {listed(addresses, 6)}" if len(addresses) > 1 else ""
    raise StartError(f"can't tell how other machines reach this one{choice}. {advice}")


def _list_own_addresses() -> list[str]:
    """Return this machine's IPv4 addresses for others. Its name often resolves to 127.0.1.1."""
    addresses = list_ipv4_addresses()
    return [address for address in addresses if _is_for_others(address) and not address.startswith("169.254.")]


def _is_for_others(host: str) -> bool:
    return host not in (_ALL_IPV4, _ALL_IPV6) and not values.is_loopback(host)


def describe_unreachable_host(host: str) -> str:
    """Return why colleagues may not get here by this name; "" if nothing speaks against it."""
    if values.is_loopback(host):
        return f"Only this machine can open {host}."
    addresses = _resolve(host)
    if not addresses:
        return f"{host} wasn't found in DNS. Check its spelling, or add it there."
    if not any(map(_is_for_others, addresses)):
        return f"Here, {host} resolves to {addresses[0]}. Check that it leads other machines to this one."
    return ""


def _resolve(host: str) -> list[str]:
    try:
        return [str(address[0]) for *_, address in socket.getaddrinfo(host, None)]
    except OSError, UnicodeError:
        return []


def choose_listen(web: WebConfig, url: str) -> str:
    """Return [web] listen with HTTPS on today's ports, and on all addresses if those are all local."""
    addresses = list(web.listen)
    if all(values.is_loopback(host) for host, _ in addresses):
        needs_ipv6 = any(":" in host for host in (get_host(url), *(host for host, _ in addresses)))
        hosts = (_ALL_IPV4, _ALL_IPV6) if needs_ipv6 else (_ALL_IPV4,)
        addresses = list(dict.fromkeys((host, port) for _, port in addresses for host in hosts))
    return format_https_addresses(addresses)


def describe_other_port(url: str, listen: tuple[tuple[str, int], ...]) -> str:
    """Return what to do if the URL has a port that zkdash doesn't listen on; otherwise ""."""
    url_port = urlsplit(url).port or HTTPS_PORT
    if url_port in (port for _, port in listen):
        return ""
    return f"zkdash listens on port {listen[0][1]}, so port {url_port} must be forwarded to it."
