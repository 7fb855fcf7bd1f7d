"""The loss of a quorum is a critical incident, even while the leader and zkdash's session survive for a moment."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable
from contextlib import closing

import pytest

from tests.support.deadlines import SESSION_TIMEOUT_S, patience_s
from tests.support.fakes.webhook import HookSink
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.zookeeper import Ensemble
from zkdash.common.sentences import Sentence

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


def test_pager_that_asks_gets_one_early_page_and_one_recovery(
    own_ensemble: Ensemble, zkdash: Callable[..., ZkDashProcess]
) -> None:
    with HookSink().serving() as pager:
        config = (
            f"[zookeeper]\nadmin = off\nsession_timeout = {SESSION_TIMEOUT_S}s\n"
            f"[asab:alert:pagerduty]\nurl = {pager.url}\napi_key = k\nintegration_key = {'a' * 32}\n"
            "[alert:pager]\ntype = asab\non = LOST, CRITICAL, RECOVERED, no-leader\n"
        )
        dash = zkdash(f"c={own_ensemble.hosts}", config=config).start()
        dash.wait_for(lambda: dash.api("/clusters/c/ensemble")["serving"] == 3, patience_s(), "all servers")
        dash.wait_state("c", "CONNECTED")

        for server in (own_ensemble.leader(), own_ensemble.followers()[0]):
            server.kill()
        dash.wait_for(lambda: len(pager.hits) >= 2, patience_s(), "the page, and the loss of the session")
        own_ensemble.start(patience_s())
        dash.wait_for(lambda: pager.hits[-1].json()["event_action"] == "resolve", patience_s(), "the recovery")

    with closing(sqlite3.connect(dash.folder / "zkdash.sqlite")) as database:
        (reason,) = database.execute("SELECT reason_phrases FROM incidents WHERE rule = 'no-leader'").fetchone()
    assert Sentence.from_json(reason).usual_at is not None, "the rule has waited for its delay"

    events = [hit.json() for hit in pager.hits]
    assert [event["event_action"] for event in events[:3]] == ["trigger", "trigger", "resolve"]
    assert len({event["dedup_key"] for event in events}) == 1
