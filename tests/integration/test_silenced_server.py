"""What a receiver gets while one server is silenced."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.deadlines import SESSION_TIMEOUT_S, patience_s
from tests.support.fakes.webhook import HookSink
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.zookeeper import Ensemble, ZooKeeperServer

pytestmark = pytest.mark.zookeeper
SERVER_RULES = ("server-down", "quorum-at-risk")


def watch(zkdash: Callable[..., ZkDashProcess], ensemble: Ensemble, sink: HookSink, silenced: str) -> ZkDashProcess:
    config = (
        f"[zookeeper]\nadmin = off\nsession_timeout = {SESSION_TIMEOUT_S}s\n"
        "[rules]\nserver_down = for 3s\nquorum_at_risk = for 3s\n"
        f"[alert:team]\nurl = {sink.url}\non = LOST, {', '.join(SERVER_RULES)}\nsend_resolved = yes\ngroup_wait = 0s\n"
        f"[silence:patch]\nsubjects = {silenced}\nwindow = 00:00-24:00 UTC\nreason = patch\nauthor = ada\n"
    )
    dash = zkdash(f"c={ensemble.hosts}", config=config).start()
    dash.wait_for(lambda: dash.api("/clusters/c/ensemble")["serving"] == len(ensemble.servers), patience_s(), "all")
    dash.wait_for(lambda: silenced in dash.get("/clusters/c").text, patience_s(), "the server's name")
    return dash


def list_received(sink: HookSink) -> set[tuple[str, str]]:
    return {(each["rule"], each["subject"] or "") for hit in sink.hits for each in hit.json()["data"]["incidents"]}


def wait_until_muted(dash: ZkDashProcess, server: ZooKeeperServer, rules: set[str]) -> None:
    def list_muted_rules() -> set[str]:
        return {each["rule"] for each in dash.api("/silences/1")["muted"]}

    dash.wait_for(lambda: list_muted_rules() == rules, patience_s(), f"the muted alerts of {server.address}")


def test_three_servers(own_ensemble: Ensemble, zkdash: Callable[..., ZkDashProcess]) -> None:
    silenced, other = own_ensemble.followers()
    with HookSink().serving() as sink:
        dash = watch(zkdash, own_ensemble, sink, silenced.address)

        silenced.kill()
        wait_until_muted(dash, silenced, set(SERVER_RULES))
        own_ensemble.start(patience_s())

        def has_recovered() -> bool:
            return all(each["rule"] not in SERVER_RULES for each in dash.api("/incidents", open=1)["incidents"])

        dash.wait_for(has_recovered, patience_s(), "its return")
        assert not sink.hits

        other.kill()
        expected = {("server-down", other.address), ("quorum-at-risk", "")}
        dash.wait_for(lambda: list_received(sink) == expected, patience_s(), "the other server's alerts")

        silenced.kill()
        dash.wait_for(lambda: ("lost", "") in list_received(sink), patience_s(), "the outage")


def test_five_servers(tmp_path: Path, zkdash: Callable[..., ZkDashProcess]) -> None:
    ensemble = Ensemble(5, tmp_path / "five", whitelist="srvr")
    for server in ensemble.servers:
        server.dynamic = True  # its line has its client port, so pages call it server.N
    with ensemble, HookSink().serving() as sink:
        silenced, other, *_ = ensemble.followers()
        dash = watch(zkdash, ensemble, sink, f"server.{silenced.number}")

        silenced.kill()
        wait_until_muted(dash, silenced, {"server-down"})
        assert not sink.hits

        other.kill()
        expected = {("server-down", other.address), ("quorum-at-risk", "")}
        dash.wait_for(lambda: list_received(sink) == expected, patience_s(), "the loss of fault tolerance")
