"""Guess which addresses are near each other. Pure."""

from __future__ import annotations

import ipaddress
from functools import lru_cache


@lru_cache(20_000)
def guess_network(address: str, v4_bits: int = 24, v6_bits: int = 64) -> str:
    """Return the network of an IP address, with a prefix of this length; "" for a host name.

    It's a guess that others in it are neighbours, because clouds also place them elsewhere.
    """
    try:
        ip = ipaddress.ip_address(address.partition("%")[0])  # without the scope of an IPv6 address
    except ValueError:
        return ""  # a host name
    prefix_bits = v4_bits if ip.version == 4 else v6_bits
    return str(ipaddress.ip_network((ip, prefix_bits), strict=False))
