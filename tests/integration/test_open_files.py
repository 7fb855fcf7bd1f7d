"""Without free file descriptors, zkdash reports its own problem and not the servers'."""

from __future__ import annotations

import http.client
import json
import resource
import socket
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import Any

from tests.support.deadlines import patience_s
from tests.support.processes.zkdash_process import REPO, ZkDashProcess
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.until import block_until

UNWATCHED = {"PYTHONPATH": str(REPO)}  # looking for slow callbacks needs open files
PROBE_S = 2.0
"""A server counts as silent after almost two of these intervals, which is longer than a busy machine pauses it."""
RULES = f"""\
[web]
listen = 127.0.0.1:0
[rules]
server_down = for 0s
no_leader = for 0s
[zookeeper]
probe_every = {PROBE_S}s
admin = off
"""


class Connection:
    """A connection that is opened before zkdash runs out of file descriptors, and used for all requests."""

    def __init__(self, port: int) -> None:
        self._connection = http.client.HTTPConnection("127.0.0.1", port, timeout=patience_s())

    def api(self, path: str) -> Any:
        self._connection.request("GET", f"/api/v1{path}")
        return json.loads(self._connection.getresponse().read())

    def close(self) -> None:
        self._connection.close()


def test_lack_of_open_files_is_not_reported_as_server_failure(
    zkdash: Callable[..., ZkDashProcess], zookeeper: ZooKeeperServer
) -> None:
    dash = zkdash(f"prod={zookeeper.address}", config=RULES, environment=UNWATCHED).start()
    dash.wait_state("prod", "CONNECTED", 20)
    page = Connection(dash.port)

    def servers() -> list[dict[str, Any]]:
        return list(page.api("/clusters/prod/ensemble")["servers"])

    def states() -> list[str]:
        return [server["state"] for server in servers()]

    def probes_fail() -> bool:
        last = max(datetime.fromisoformat(server["at"]) for server in servers())
        return datetime.now(UTC) - last > timedelta(seconds=2 * PROBE_S)

    block_until(lambda: states() == ["serving"], "the server to be probed")
    soft, hard = resource.prlimit(dash.pid, resource.RLIMIT_NOFILE)
    resource.prlimit(dash.pid, resource.RLIMIT_NOFILE, (3, hard))
    try:
        block_until(lambda: page.api("/clusters") and "too many open files" in dash.log, "zkdash to say so")
        waiting = [socket.create_connection(("127.0.0.1", dash.port)) for _ in range(20)]
        block_until(lambda: page.api("/clusters") and "run out of a resource" in dash.log, "zkdash to fail to accept")
        block_until(probes_fail, "probes to fail")
        before = len(dash.log)
        assert states() == ["serving"]
    finally:
        resource.prlimit(dash.pid, resource.RLIMIT_NOFILE, (soft, hard))
    for one in (*waiting, page):
        one.close()
    dash.wait_for(lambda: "can reach the clusters again" in dash.log, 20, "zkdash to recover")
    assert not [event for event in dash.events("prod") if event["kind"] == "rule"]
    assert dash.log.count("run out of a resource") == 1
    assert len(dash.log) - before < 1000
