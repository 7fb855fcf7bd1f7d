"""The states that ZooKeeper servers report in their own logs."""

from __future__ import annotations

import re

from tests.support.servers.zookeeper import Ensemble, ZooKeeperServer

_STATE = re.compile(r"(?:QuorumPeer|Peer).* - (LOOKING|LEADING|FOLLOWING|OBSERVING)\b")


def logged_state(server: ZooKeeperServer) -> str:
    """Return the state that the server has logged; "" for nothing yet."""
    found = _STATE.findall(server.log_file.read_text(errors="replace"))
    return found[-1] if found else ""


def logged(servers: Ensemble) -> dict[str, str]:
    """Return the logged states of all running servers, by address."""
    return {server.address: logged_state(server) for server in servers.servers if server.running}
