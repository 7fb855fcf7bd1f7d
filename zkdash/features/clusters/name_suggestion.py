"""Suggest a cluster's name from its connection string. Pure."""

from __future__ import annotations

import ipaddress
import itertools
import re
from collections.abc import Collection, Sequence

from zkdash.config import values
from zkdash.config.connection_strings import ConnectionString

MAX_LENGTH = 40
_GENERIC_WORD = re.compile(
    r"(zk|zks|zoo|zookeeper|keeper|node|server|host|hs|cs|headless|client|svc|cluster|local|internal|tcp|ip)?\d*"
)


def suggest_name(connection: ConnectionString, taken: Collection[str]) -> str:
    """Return a name that isn't `taken`."""
    hosts = [host for host, _port in values.servers(connection.servers)]
    stem = _find_common_name(hosts) or _to_name(connection.path) or _name_after_address(hosts[0])
    stem = stem[:MAX_LENGTH]
    numbered = (f"{stem}-{number}" for number in itertools.count(2))
    return next(name for name in itertools.chain([stem], numbered) if name not in taken)


def _find_common_name(hosts: Sequence[str]) -> str:
    """Return the first part that all host names share and that isn't generic: "orders" in zk1.orders.example."""
    if any(_is_ip(host) or values.is_loopback(host) for host in hosts):
        return ""

    labels_of_hosts = [host.split(".")[:-1] or [host] for host in hosts]  # without the top-level domain
    for labels in zip(*labels_of_hosts, strict=False):
        words_of_hosts = [re.split("[-_]", label) for label in labels]
        common = [_find_common_word(words) for words in zip(*words_of_hosts, strict=False)]
        if name := "-".join(word for word in common if not _GENERIC_WORD.fullmatch(word)):
            return _to_name(name)
    return ""


def _find_common_word(words: Sequence[str]) -> str:
    """Return "kafka" for kafka1 and kafka2, and "" if they differ in more than a number."""
    for variants in (set(words), {word.rstrip("0123456789") for word in words}):
        if len(variants) == 1:
            return variants.pop()
    return ""


def _name_after_address(host: str) -> str:
    if values.is_loopback(host):
        return "local"
    return f"zk-{_to_name(host)}" if _is_ip(host) else "zk"


def _to_name(text: str) -> str:
    return re.sub("[^A-Za-z0-9._]+", "-", text).strip("-.")


def _is_ip(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True
