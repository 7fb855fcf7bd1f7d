"""Recognise ZooKeeper's own configuration file, and write zkdash's section for the servers in it. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping

OWN_SERVER = "localhost is the server that this file is from"
_SETTING = re.compile(r"^[ \t]*([\w.]+)[ \t]*[=: \t][ \t]*([^#\s][^#\n]*)", re.MULTILINE)
_SERVER_KEY = re.compile(r"server\.\d+")
_KEYS_OF_ZOOKEEPER = {"dataDir", "clientPort", "secureClientPort", "dynamicConfigFile"}
_HOST = re.compile(r"\[[^\]]*\]|[^:]*")
_ALL_ADDRESSES = {"", "0.0.0.0", "[::]", "[0:0:0:0:0:0:0:0]"}  # noqa: S104 - nothing listens here


def is_zoo_cfg(text: str) -> bool:
    """Return whether a file is a zoo.cfg, or its dynamic part."""
    has_ini_section = re.search(r"^\s*\[", text, re.MULTILINE) is not None
    if has_ini_section:
        return False
    return any(key in _KEYS_OF_ZOOKEEPER or _SERVER_KEY.fullmatch(key) for key in _read_settings(text))


def suggest_section(text: str) -> str:
    """Return what to do to watch the servers of a zoo.cfg, in several lines."""
    servers, needs_tls = find_client_addresses(text)
    if not servers:
        other_file = _read_settings(text)["dynamicConfigFile"]
        return f"Its servers are in another file. To see them, run: zkdash check -c {other_file}"

    lines = ["[zookeeper:prod]"]
    if any(server.startswith("localhost:") for server in servers):
        lines.append(f"# {OWN_SERVER}.")
    lines.append(f"servers = {', '.join(servers)}")
    if needs_tls:
        lines.append("tls = yes")
    return "\n".join(["To watch its servers, save these lines as zkdash.conf:", "", *lines, ""])


def find_client_addresses(text: str) -> tuple[list[str], bool]:
    """Return each server's HOST:PORT, and whether they need TLS. There are none if a dynamicConfigFile has them."""
    settings = _read_settings(text)
    members = [member.split()[0] for member in find_members(text).values() if member]
    if not members and "dynamicConfigFile" in settings:
        return [], False

    # A member's client port follows a semicolon: zk1:2888:3888;2181.
    has_client_port = "clientPort" in settings or any(re.match(r"[^;]*;[^;]", member) for member in members)
    needs_tls = "secureClientPort" in settings and not has_client_port
    port = settings["secureClientPort"] if needs_tls else settings.get("clientPort", "2181")
    servers = [_find_client_address(member, port) for member in members] or [_find_own_address(settings, port)]
    return list(dict.fromkeys(servers)), needs_tls


def find_members(text: str) -> dict[str, str]:
    """Return the values of the server.N lines by key, without comments."""
    members = {}
    for key, value in _read_settings(text).items():
        if _SERVER_KEY.fullmatch(key):
            members[key] = re.sub(r"\s*;\s*", ";", value)
    return members


def _read_settings(text: str) -> dict[str, str]:
    """Read a file of Java properties, in which a backslash may stand before a colon, without quotes and comments."""
    settings = _SETTING.findall(text.replace("\\:", ":"))
    return {key: value.strip().strip("\"'") for key, value in settings}


def _find_client_address(member: str, usual_port: str) -> str:
    """Return HOST:PORT for clients from "HOST:2888:3888:participant;ADDRESS:2181", whose last parts are optional."""
    quorum_address, client_address, *_ = f"{member};".split(";")
    host, _, port = client_address.rpartition(":")
    if host in _ALL_ADDRESSES:
        host = _HOST.findall(quorum_address)[0]
    return f"{_to_reachable_host(host)}:{port or usual_port}"


def _find_own_address(settings: Mapping[str, str], port: str) -> str:
    host = settings.get("clientPortAddress", "")
    if ":" in host and not host.startswith("["):
        host = f"[{host}]"
    return f"{_to_reachable_host(host)}:{port}"


def _to_reachable_host(host: str) -> str:
    """A server often has 0.0.0.0 for itself in its own file."""
    return "localhost" if host in _ALL_ADDRESSES else host
