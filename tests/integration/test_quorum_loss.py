"""The loss of a quorum is a critical incident, even while the leader and zkdash's session survive for a moment."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.zookeeper import Ensemble

pytestmark = pytest.mark.zookeeper


@pytest.mark.main_way
def test_lost_quorum_is_a_critical_incident(own_ensemble: Ensemble, zkdash: Callable[..., ZkDashProcess]) -> None:
    dash = zkdash(f"c={own_ensemble.hosts}", config="[zookeeper]\nadmin = off\n").start()
    dash.wait_for(lambda: dash.cluster("c")["health"] == "healthy", 60, "a healthy cluster")
    dash.wait_for(lambda: dash.api("/clusters/c/ensemble")["serving"] == 3, 60, "all servers to be known")
    leader = own_ensemble.leader().address
    for server in own_ensemble.servers:
        if server.address != leader:
            server.kill()
    dash.wait_for(lambda: dash.api("/clusters/c/ensemble")["quorum"] is False, 60, "a lost quorum")
    (incident,) = dash.wait_for(
        lambda: [one for one in dash.api("/incidents")["incidents"] if one["rule"] == "no-leader"],
        60,
        "the incident",
    )
    assert incident["severity"] == "critical"
