"""Who is paged when a real server is switched off during planned maintenance."""

from __future__ import annotations

import json
import re
import subprocess
from datetime import datetime

import pytest

from tests.support.deadlines import SESSION_TIMEOUT_S, patience_s
from tests.support.fakes.webhook import HookSink
from tests.support.network.http import request
from tests.support.processes.forked import REPO
from zkdash.alerts.silences import MAINTENANCE_GRACE_MS

UPGRADE = "#!/bin/sh\ntouch began\nuntil [ -e done ]; do sleep 0.1; done\n"


@pytest.fixture
def sink():
    with HookSink().serving() as running:
        yield running


@pytest.fixture
def watch(zkdash, own_server, sink):
    def start(*names):
        config = f"[zookeeper]\nsession_timeout = {SESSION_TIMEOUT_S}s\n{sink.config()}"
        dash = zkdash(*(f"{name}={own_server.address}" for name in names), config=config).start()
        dash.wait_for(lambda: all(dash.cluster(name)["health"] == "healthy" for name in names), 0, "healthy clusters")
        return dash

    return start


def send(dash, method, path, **body):
    headers = {"Content-Type": "application/json"}
    answer = request(dash.port, method, f"/api/v1{path}", headers=headers, body=json.dumps(body).encode())
    assert answer.status < 300, answer.text
    return answer.json()


def plan(dash, lasts="1h", **matchers):
    matchers = {"clusters": ["orders"]} | matchers
    return send(dash, "POST", "/silences", matchers=matchers, lasts=lasts, reason="upgrade", by="ada", maintenance=True)


def switch_off(dash, server):
    server.kill()
    dash.wait_for(lambda: dash.api("/incidents", rule="lost")["incidents"], 0, "the alert")


def read_status(dash, name="orders"):
    return dash.cluster(name)["status"]


def wait_for_page(dash, sink):
    return dash.wait_for(lambda: sink.hits, 30, "a page")[0].json()


def test_deploy_script_of_the_guide_pages_nobody(watch, own_server, sink, tmp_path):
    dash = watch("orders")
    (script,) = re.findall(r"```bash\n(.*?)```", (REPO / "docs/guides/silences.md").read_text(), re.DOTALL)
    (tmp_path / "upgrade-zookeeper.sh").write_text(UPGRADE)
    (tmp_path / "upgrade-zookeeper.sh").chmod(0o755)

    command = ["bash", "-c", script.replace("http://localhost:2180", dash.url(""))]
    with subprocess.Popen(command, cwd=tmp_path) as deploy:
        try:
            dash.wait_for((tmp_path / "began").exists, 0, "the upgrade")
            switch_off(dash, own_server)
            (tmp_path / "done").touch()
            while_off = read_status(dash)
            own_server.start()
            assert deploy.wait(patience_s()) == 0
        finally:
            (tmp_path / "done").touch()
            deploy.kill()

    assert (while_off["level"], while_off["impact"]) == ("maintenance", "none")
    assert while_off["maintenance"][0]["public_message"] == "We are upgrading the order system."
    assert dash.api("/silences")["silences"][0]["ended_by"] == "deploy"
    dash.wait_for(lambda: read_status(dash)["level"] == "ok", 30, "all alerts to resolve")
    send(dash, "POST", "/alert-routes/sink/test")  # it arrives after all that was sent before
    dash.wait_for(lambda: sink.hits, 0, "the test message")
    assert [hit.json()["type"] for hit in sink.hits] == ["test"]
    assert dash.api("/outages")["outages"] == []


@pytest.mark.parametrize("ends_early", [False, True])
def test_outage_that_outlasts_the_maintenance_pages_and_counts_from_its_end(watch, own_server, sink, ends_early):
    dash = watch("orders")
    silence = plan(dash, lasts="1h" if ends_early else f"{SESSION_TIMEOUT_S + 5}s")
    switch_off(dash, own_server)
    if ends_early:
        assert not sink.hits
        silence = send(dash, "DELETE", f"/silences/{silence['id']}?by=ada")
    end = silence["ended_at"] or silence["ends_at"]

    page = wait_for_page(dash, sink)

    assert page["type"] == "cluster.lost"
    assert int(sink.hits[0].headers["webhook-timestamp"]) > datetime.fromisoformat(end).timestamp()
    (outage,) = dash.wait_for(lambda: dash.api("/outages")["outages"], MAINTENANCE_GRACE_MS / 1000, "the outage")
    assert outage["started_at"] == end
    dash.wait_for(lambda: read_status(dash)["outage_id"] == outage["id"], 0, "the status to name it")
    assert (read_status(dash)["level"], read_status(dash)["since"]) == ("critical", end)


def test_maintenance_of_a_server_excuses_no_loss_of_its_cluster(watch, own_server, sink):
    dash = watch("orders")
    plan(dash, subjects=[own_server.address])
    switch_off(dash, own_server)

    assert wait_for_page(dash, sink)["type"] == "cluster.lost"
    assert read_status(dash)["level"] == "critical"


def test_maintenance_of_a_neighbour_excuses_no_loss(watch, own_server, sink):
    dash = watch("orders", "billing")
    plan(dash)
    switch_off(dash, own_server)

    assert "billing" in json.dumps(wait_for_page(dash, sink))
    assert [read_status(dash, name)["level"] for name in ("orders", "billing")] == ["maintenance", "critical"]
