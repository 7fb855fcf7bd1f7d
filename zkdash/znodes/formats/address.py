"""Data that is one network address, or several."""

from __future__ import annotations

import ipaddress
import re

from zkdash.znodes.formats import Body, Confidence, Content, Fact, Facts, Format, Guess

MAX_CHARS = 4096
MAX_ENTRIES = 100
MAX_PORT = 65_535
ADDRESS_TEXT = re.compile(r"(?:\[([0-9a-fA-F:.]{2,45})\]|([^\s:/\[\],]{1,253}))(?::(\d{1,5}))?", re.ASCII)
HOST = re.compile(r"(?=.*[a-zA-Z])[a-zA-Z0-9_](?:[a-zA-Z0-9_.-]*[a-zA-Z0-9_])?")
Address = tuple[str, int | None]


def guess_address(content: Content) -> Guess | None:
    """Recognise IP addresses, with or without a port, and host names with a port. Binary addresses are only likely in
    private networks.
    """
    if content.text is not None and content.confidence is Confidence.CERTAIN:
        return Guess(Confidence.LIKELY) if _parse_addresses(content.text) else None

    binary_address = _unpack_address(content.data)
    if binary_address is None:
        return None
    host, _port = binary_address
    ip = ipaddress.ip_address(host)
    is_private = ip.is_private and not ip.is_unspecified and not host.startswith("0.")
    return Guess(Confidence.LIKELY if is_private else Confidence.POSSIBLE, f"{len(content.data)} bytes")


def show_address(content: Content) -> Body:
    """Return host and port of each address, and the type of an IP address."""
    binary_address = None if content.confidence is Confidence.CERTAIN else _unpack_address(content.data)
    addresses = [binary_address] if binary_address else _parse_addresses(content.text or "")
    rows = []
    for host, port in addresses:
        rows.append(Fact("Host" if _parse_ip(host) is None else "IP", host, _describe_ip(host)))
        if port is not None:
            rows.append(Fact("Port", str(port)))
    return Facts(tuple(rows))


def _parse_addresses(text: str) -> list[Address]:
    """Parse a comma-separated list of addresses. Returns an empty list if any entry is invalid."""
    text = text.strip()
    if not text or len(text) > MAX_CHARS or text.count(",") >= MAX_ENTRIES:
        return []
    if _parse_ip(text) is not None:
        return [(text, None)]

    addresses = []
    for entry in text.split(","):
        address = _parse_address(entry.strip())
        if address is None:
            return []
        addresses.append(address)
    return addresses


def _parse_address(text: str) -> Address | None:
    """Parse an IP address with an optional port, or a host name with a port."""
    match = ADDRESS_TEXT.fullmatch(text)
    if match is None:
        return None

    bracketed_host, plain_host, port_text = match.groups()
    port = int(port_text) if port_text else None
    if port is not None and not 0 < port <= MAX_PORT:
        return None

    host = bracketed_host or plain_host
    is_name_with_port = plain_host and HOST.fullmatch(plain_host) and port is not None
    if is_name_with_port or _parse_ip(host) is not None:
        return host, port
    return None


def _unpack_address(data: bytes) -> Address | None:
    if len(data) not in (6, 8):  # an IPv4 address, and a port of 2 or 4 bytes
        return None
    port = int.from_bytes(data[4:], "big")
    return (str(ipaddress.IPv4Address(data[:4])), port) if 0 < port <= MAX_PORT else None


def _parse_ip(text: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    try:
        return ipaddress.ip_address(text)
    except ValueError:
        return None


def _describe_ip(host: str) -> str:
    ip = _parse_ip(host)
    if ip is None:
        return ""
    applies_by_kind = {
        "loopback": ip.is_loopback,
        "any address": ip.is_unspecified,
        "link-local": ip.is_link_local,
        "multicast": ip.is_multicast,
        "private network": ip.is_private,
    }
    for kind, applies in applies_by_kind.items():
        if applies:
            return f"IPv{ip.version}, {kind}"
    return f"IPv{ip.version}"


ADDRESS = Format("address", "Address", "a network address", guess_address, show_address)
