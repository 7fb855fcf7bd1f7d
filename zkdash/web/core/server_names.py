"""Name servers in stored texts as the chips on the failure card do."""

from __future__ import annotations

from zkdash.ensemble.names import name_servers_briefly, name_servers_on_shared_hosts
from zkdash.ensemble.verdict import EnsembleStatus


def map_to_brief_names(status: EnsembleStatus | None) -> dict[str, str]:
    """Return the names for the filter `with_ids`: "zk1" or "server.1", for an address with or without its ID."""
    if status is None:
        return {}
    names = name_servers_briefly(status)
    return {**names, **{with_id: names[address] for address, with_id in name_servers_on_shared_hosts(status).items()}}
