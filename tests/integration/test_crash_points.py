"""zkdash is killed at any point between a transition and its webhook. After a restart, nothing is missing."""

from __future__ import annotations

import signal
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.support.deadlines import SESSION_TIMEOUT_S
from tests.support.fakes.webhook import HookSink
from tests.support.network.faults import Proxy
from tests.support.processes.zkdash_process import ZkDashProcess

pytestmark = pytest.mark.gate

MakeProcess = Callable[..., ZkDashProcess]
CONFIG = f"""\
[alerts]
suspended_for = 1h
[zookeeper]
session_timeout = {2 * SESSION_TIMEOUT_S}s
probe = no
sync_every = off
commit_every = off
"""
"""With these settings, an outage has one incident, the loss: suspended connections and checks open none.

Within the session timeout, zkdash has to connect, and a test has to see the lost connection and enable a crash point.
"""
BEFORE_IT_IS_WRITTEN = ("before-commit",)
BEFORE_IT_IS_SENT = ("before-send",)
BEFORE_IT_IS_KNOWN_AS_SENT = ("after-send",)
"""One point of each kind; tests/alerts/test_crash_points.py kills only the services, at each point, on both engines."""


@pytest.fixture
def sink() -> Iterator[HookSink]:
    with HookSink().serving() as sink:
        yield sink


@pytest.mark.parametrize("place", BEFORE_IT_IS_WRITTEN + BEFORE_IT_IS_SENT + BEFORE_IT_IS_KNOWN_AS_SENT)
def test_loss_is_logged_and_sent_once_wherever_zkdash_is_killed(
    place: str, link: Proxy, sink: HookSink, zkdash: MakeProcess, tmp_path: Path
) -> None:
    armed = tmp_path / "armed"
    config = CONFIG + sink.config(secret="whsec_c2VjcmV0")
    dash = zkdash(f"prod={link.address}", config=config).start(ZKDASH_CRASH_AT=f"{place}@{armed}")
    dash.wait_state("prod", "CONNECTED")
    if place not in BEFORE_IT_IS_WRITTEN:
        armed.touch()  # the loss is the first thing that is sent
    link.refuse()
    if place in BEFORE_IT_IS_WRITTEN:
        dash.wait_cause("prod", "connection-lost")
        armed.touch()
    assert dash.wait_ended() == -signal.SIGKILL

    dash.restart()
    dash.wait_for(lambda: sink.types("prod") and dash.api("/deliveries")["deliveries"], 15, "the hook")
    dash.wait_for(lambda: dash.api("/deliveries")["deliveries"][0]["state"] == "sent", 15, "the hook to be sent")
    link.heal()
    dash.wait_for(lambda: sink.types("prod")[-1] == "cluster.recovered", 15, "the recovery's hook")

    # If it was killed before the loss was written, the next process notices that it can't reach the cluster.
    cause = "never-connected" if place in BEFORE_IT_IS_WRITTEN else "session-timeout"
    lost = [hit for hit in sink.hits if hit.json()["type"] == "cluster.lost"]
    assert len(lost) == (2 if place in BEFORE_IT_IS_KNOWN_AS_SENT else 1)
    assert len({(hit.id, hit.body) for hit in lost}) == 1
    assert all(hit.is_signed_with(b"secret") for hit in sink.hits)
    assert lost[0].json()["data"]["cause"] == cause
    assert dash.causes("prod").count(cause) == 1
    assert lost[0].json()["data"]["event_id"] == dash.wait_cause("prod", cause)["id"]
    incidents = dash.api("/incidents")["incidents"]
    assert [(incident["cluster"], incident["open"]) for incident in incidents] == [("prod", False)]


def test_webhook_is_retried_across_restarts_until_accepted(link: Proxy, sink: HookSink, zkdash: MakeProcess) -> None:
    sink.status = 503
    link.refuse()
    config = CONFIG + sink.config()
    dash = zkdash(f"prod={link.address}", config=config).start()
    dash.wait_for(lambda: len(sink.hits) >= 2, 15, "a second try")
    dash.kill9()
    tries = len(sink.hits)
    dash.restart()
    dash.wait_for(lambda: len(sink.hits) > tries, 15, "a try of the next run")
    link.heal()
    dash.wait_state("prod", "CONNECTED")
    sink.status = 204
    dash.wait_for(lambda: sink.types("prod")[-1] == "cluster.recovered", 15, "both hooks to be taken")
    types = sink.types("prod")
    assert types == ["cluster.lost"] * (len(types) - 1) + ["cluster.recovered"]  # it's never sent before the loss
    assert len({hit.id for hit in sink.hits}) == 2
