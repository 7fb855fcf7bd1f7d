"""What people read for servers that share a host, and so differ only in their ports. Pure.

These names are only for display. Everything that is stored or compared uses `Server.name`.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping

from zkdash.ensemble.samples import Server
from zkdash.ensemble.verdict import EnsembleStatus, shorten_server_names


def name_servers(status: EnsembleStatus) -> Mapping[str, str]:
    """Return the name that sentences use for each server: "zk1", or "server.1 (127.0.0.1:2181)"."""
    return {**shorten_server_names(status.servers), **name_servers_on_shared_hosts(status)}


def name_servers_on_shared_hosts(status: EnsembleStatus | None) -> Mapping[str, str]:
    """Return "server.1 (127.0.0.1:2181)" for each member that shares its host with another, if its ID is known."""
    if status is None:
        return {}
    return {name: f"server.{server_id} ({name})" for name, server_id in _find_ids_on_shared_hosts(status).items()}


def name_servers_briefly(status: EnsembleStatus) -> Mapping[str, str]:
    """Return the name of each server for narrow places: "zk1", or "server.1"."""
    by_id = {name: f"server.{server_id}" for name, server_id in _find_ids_on_shared_hosts(status).items()}
    return {**shorten_server_names(status.servers), **by_id}


def map_to_brief_names(status: EnsembleStatus | None) -> dict[str, str]:
    """Return the brief names for `add_server_ids`, by the addresses in stored texts, with or without their IDs."""
    if status is None:
        return {}
    names = name_servers_briefly(status)
    return {**names, **{with_id: names[address] for address, with_id in name_servers_on_shared_hosts(status).items()}}


def _find_ids_on_shared_hosts(status: EnsembleStatus) -> dict[str, int]:
    server_count_by_host = Counter(server.host for server in status.servers)
    ids = {}
    for server in status.servers:
        is_member = not server.balanced and not server.other_ensemble
        server_id = _find_id(server, status)
        if is_member and server_id is not None and server_count_by_host[server.host] > 1:
            ids[server.name] = server_id
    return ids


def _find_id(server: Server, status: EnsembleStatus) -> int | None:
    """Return a member's ID. One that is gone keeps the last that it reported, unless another has it now."""
    if server.number is not None:
        return server.number
    config = status.server_configs.get(server.name)
    reported_id = config.number if config else None
    is_taken = any(other.number == reported_id for other in status.servers)
    return None if is_taken or status.verdict.standalone else reported_id


def add_server_ids(text: str, names: Mapping[str, str]) -> str:
    """Return a text with `names` in the place of their addresses. Those that already have an ID stay as they are."""
    if not names:
        return text
    alternatives = "|".join(map(re.escape, sorted([*names.values(), *names], key=len, reverse=True)))
    return re.sub(rf"(?<![\w./-])(?:{alternatives})(?!\w)", lambda match: names.get(match[0], match[0]), text)
