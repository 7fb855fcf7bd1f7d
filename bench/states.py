"""A server that is killed and comes back.

How much later zkdash's log has each state: SUSPENDED after the kill, LOST after the session timeout of 4 s, and
CONNECTED after the server serves again.
"""

from __future__ import annotations

import json
import time
from datetime import datetime

from bench.processes import ZkDash, wait_for, zkdash
from bench.results import Figures, Measured, alternate
from tests.support.servers.zookeeper import ZooKeeperServer
from zkdash.demo import free_port

TIMEOUT_MS, OUTAGE_S = 4000, 6.0
UNITS = {"SUSPENDED": "ms", "LOST": "ms", "CONNECTED": "ms"}


def now() -> int:
    return round(1000 * time.time())


def entered(dash: ZkDash, state: str, after: int) -> int | None:
    """Return when the cluster entered a state after a time (both UTC ms)."""
    events = json.loads(dash.get("/api/v1/events?limit=100"))["events"]
    times = [round(1000 * datetime.fromisoformat(event["at"]).timestamp()) for event in events if event["to"] == state]
    return min((at for at in times if at >= after), default=None)


def outage(dash: ZkDash, server: ZooKeeperServer) -> Figures:
    killed = now()
    server.kill()
    time.sleep(OUTAGE_S)
    began = now()
    server.start()
    serves = now()
    wait_for(lambda: entered(dash, "CONNECTED", began) is not None, 40, "the connection")
    suspended, lost, connected = (
        entered(dash, state, after) or 0
        for state, after in (("SUSPENDED", killed), ("LOST", killed), ("CONNECTED", began))
    )
    return {
        "SUSPENDED": suspended - killed,
        "LOST": lost - suspended - TIMEOUT_MS,
        "CONNECTED": max(0, connected - serves),
    }


def measure(runs: int) -> Measured:
    with ZooKeeperServer() as server:
        config = f"[zookeeper:bench]\nservers = {server.address}\nsession_timeout = {TIMEOUT_MS}ms\n"
        with zkdash(config, free_port()) as dash:
            wait_for(lambda: dash.answers() and dash.count("CONNECTED") == 1, 120, "zkdash")
            return alternate({"zkdash": lambda: outage(dash, server)}, runs, warm_up=False)
