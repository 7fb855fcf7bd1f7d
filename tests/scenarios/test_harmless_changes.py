"""Changes of an ensemble that look like an outage, but interrupt nobody."""

from __future__ import annotations

import time
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.conftest import SUPERUSER, kazoo_client
from tests.support.deadlines import patience_s
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.zookeeper import Ensemble, ZooKeeperServer
from zkdash.demo import free_port

pytestmark = pytest.mark.zookeeper
MakeProcess = Callable[..., ZkDashProcess]
CONFIG = "[zookeeper]\nprobe_full_every = 4s\n[rules]\nserver_down = for 5s\nquorum_at_risk = for 5s\n"
"""zkdash reads the list of members with each full probe."""


def test_restart_of_the_server_with_a_local_session_is_no_loss(tmp_path: Path, zkdash: MakeProcess) -> None:
    """No other server knows the session, so each refuses it at once."""
    with Ensemble(3, tmp_path / "servers", config={"localSessionsEnabled": "true"}) as servers:
        dash = zkdash(f"prod={servers.hosts}").start()
        dash.wait_state("prod", "CONNECTED")
        before = dash.cluster("prod")
        servers.server_at(before["server"]).kill()
        dash.wait_for(
            lambda: dash.cluster("prod")["session_id"] not in (before["session_id"], None),
            patience_s(),
            "a new session",
        )

        def states() -> list[str]:
            return [event["to"] for event in dash.events("prod") if event["kind"] == "state"]

        # If it was the leader, the next server also closes the connection once, until a new one is elected.
        dash.wait_for(lambda: states()[-1] == "CONNECTED" and "SUSPENDED" in states(), patience_s(), "the recovery")
        assert states().count("LOST") == 1  # before the first connection


def test_a_server_that_reconfig_has_removed_may_end(tmp_path: Path, zkdash: MakeProcess) -> None:
    servers = Ensemble(3, tmp_path / "servers", properties={**SUPERUSER, "zookeeper.skipACL": "yes"})
    for server in servers.servers:
        server.dynamic = True
    with servers:
        dash = zkdash(f"prod={servers.hosts}", config=CONFIG).start()

        def ensemble() -> dict[str, object]:
            return dict(dash.api("/clusters/prod/ensemble"))

        dash.wait_for(lambda: ensemble()["voters"] == 3, patience_s(), "the verdict")
        leaving = servers.followers()[0]
        with kazoo_client(servers.leader().address) as client:
            client.reconfig(joining=None, leaving=str(leaving.number), new_members=None)
        dash.wait_for(lambda: ensemble()["voters"] == 2, 2 * patience_s(), "the new list of members")
        leaving.kill()
        names = f"not a member: {leaving.address}"
        dash.wait_for(lambda: names in str(ensemble()["sentence"]), 2 * patience_s(), "the removed server")
        incidents = dash.api("/incidents", cluster="prod")["incidents"]
        assert [one for one in incidents if one["severity"] != "info"] == []
        assert ensemble()["health"] == "healthy"


def knows_members(dash: ZkDashProcess) -> bool:
    """Return whether zkdash has read the list of members. Only then can it tell former members from mapped ports."""
    return all(server["id"] is not None for server in dash.api("/clusters/prod/ensemble")["servers"])


def test_new_servers_replace_old_ones(tmp_path: Path, zkdash: MakeProcess) -> None:
    """The configuration of zkdash still names the old ones."""
    properties = {**SUPERUSER, "zookeeper.skipACL": "yes"}
    servers = Ensemble(3, tmp_path / "servers", properties=properties)
    members = servers.servers
    for server in members:
        server.dynamic = True
    with servers:
        dash = zkdash(f"prod={servers.hosts}", config=CONFIG).start()

        def sentence() -> str:
            return str(dash.api("/clusters/prod/ensemble")["sentence"])

        dash.wait_for(lambda: sentence().startswith("3 of 3 serving"), patience_s(), "the verdict")
        dash.wait_for(lambda: knows_members(dash), 2 * patience_s(), "the list of members")
        removed: list[str] = []
        for number in (4, 5):
            old = servers.followers()[0]
            new = ZooKeeperServer(tmp_path / f"server-{number}", properties=properties)
            new.number, new.dynamic, new.members = number, True, [*members, new]
            members.append(new)
            new.start()
            with kazoo_client(servers.leader().address) as client:
                client.reconfig(joining=new.own_line, leaving=str(old.number), new_members=None)
            removed.append(old.address)
            try:
                dash.wait_for(
                    lambda: all(one in sentence().partition("not a member")[2] for one in removed), 60, "the list"
                )
            except AssertionError as error:
                error.add_note(f"removed: {removed}; roles: {[(one.address, one.mode()) for one in members]}")
                error.add_note(f"zkdash says: {dash.api('/clusters/prod/ensemble')}")
                raise
            members.remove(old)
            old.kill()
        time.sleep(30)  # they stay removed
        assert sentence().startswith("3 of 3 serving")
        incidents = dash.api("/incidents", cluster="prod")["incidents"]
        assert [one for one in incidents if one["severity"] != "info"] == []


def test_a_server_whose_client_port_has_changed_stays_in_the_quorum(tmp_path: Path, zkdash: MakeProcess) -> None:
    """For example, because it now only accepts clients with TLS, at another port."""
    with Ensemble(3, tmp_path / "servers") as servers:
        dash = zkdash(f"prod={servers.hosts}").start()

        def ensemble() -> dict[str, object]:
            return dict(dash.api("/clusters/prod/ensemble"))

        dash.wait_for(lambda: ensemble()["may_fail"] == 1, patience_s(), "the verdict")
        moved = servers.followers()[0]
        old = moved.address
        moved.kill()
        dash.wait_for(lambda: f"down: {old}" in str(ensemble()["sentence"]), patience_s(), "the server to be down")
        moved.client_port = free_port()
        moved.start()
        known = f"tolerates 1 failure; unreachable from zkdash: {old}"
        dash.wait_for(lambda: known in str(ensemble()["sentence"]), 2 * patience_s(), "the leader's count")
        assert ensemble()["health"] == "healthy"
