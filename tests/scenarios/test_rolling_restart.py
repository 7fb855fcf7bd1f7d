"""A rolling restart of a real ensemble, following the advice of its page."""

from __future__ import annotations

import re
from collections.abc import Callable
from pathlib import Path

from tests.conftest import kazoo_client
from tests.support.builders.config import scaled_delays
from tests.support.deadlines import patience_s
from tests.support.network.http import request
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.zookeeper import Ensemble
from tests.support.website.html import Page

PROBES = "probe_every = 1s\nprobe_full_every = 2s"
NEXT_SERVER = r"(?:restart|Restart) (\S+?:\d+) (?:next|last)"
CONFIG = """
[alert:everything]
type = command
command = touch notified
on = *
"""


def test_rolling_restart_that_follows_the_advice_sends_no_notification(
    own_ensemble: Ensemble, zkdash: Callable[..., ZkDashProcess]
) -> None:
    # After enough requests, the servers' counters distinguish a restart from an election.
    for one in own_ensemble.servers:
        with kazoo_client(one.address) as client:
            for _ in range(100):
                client.exists("/" + "x" * 100)
    dash = zkdash(f"prod={own_ensemble.hosts}", config=CONFIG + scaled_delays(PROBES)).start()
    dash.wait_for(lambda: dash.cluster("prod")["health"] == "healthy", 2 * patience_s(), "a healthy cluster")
    headers = {"Content-Type": "application/x-www-form-urlencoded", "Origin": dash.url("")}
    begun = request(dash.port, "POST", "/clusters/prod/restart", headers=headers, body=b"by=Ada")
    assert begun.status == 303

    restarted: list[str] = []

    def page() -> str:
        return dash.get("/clusters/prod/restart").body.decode()

    def advised() -> str | None:
        text = page()
        if "All servers have restarted and are back up." in text:
            return "done"
        found = re.search(NEXT_SERVER, text)
        assert found is None or found[1] not in restarted, f"{found[1]} has just restarted"
        return found[1] if found else None

    while (server := dash.wait_for(advised, 3 * patience_s(), "the next advice")) != "done":
        restarted.append(server)
        restarting = next(one for one in own_ensemble.servers if one.address == server)
        restarting.stop()
        away = re.compile(rf"Wait: [^<]*{re.escape(server)}[^<]* not serving requests yet")
        dash.wait_for(lambda away=away: away.search(page()), patience_s(), f"{server} to be missed")  # type: ignore[misc]  # bound now
        restarting.start(2 * patience_s())
        if len(restarted) == 1:
            dash.wait_for(lambda: "Wait:" not in page(), patience_s(), "the next advice")
            dash.wait_for(
                lambda: "restarted" in [event.get("rule") for event in dash.events("prod")],
                patience_s(),
                "the restart to be recorded",
            )
            dash.sigterm()
            dash.restart()
    assert sorted(restarted) == sorted(server.address for server in own_ensemble.servers)
    assert not (dash.folder / "notified").exists()


def test_stock_servers_are_named_one_after_the_other_and_the_timeline_says_why(
    tmp_path: Path, zkdash: Callable[..., ZkDashProcess]
) -> None:
    ensemble = Ensemble(3, tmp_path / "stock", whitelist="srvr")
    try:
        ensemble.start()
        dash = zkdash(f"prod={ensemble.hosts}", config=scaled_delays(f"{PROBES}\nadmin = off")).start()
        dash.wait_for(lambda: dash.cluster("prod")["health"] == "healthy", 2 * patience_s(), "a healthy cluster")
        for server in ensemble.servers:  # a restart shows as a lower count of packets
            with kazoo_client(server.address) as client:
                for _ in range(200):
                    client.exists("/")
        counted = r"^zkdash_server_packets_received\S*\{.*\} (?:[2-9]\d\d|\d{4,})\."
        dash.wait_for(lambda: len(re.findall(counted, dash.get("/metrics").text, re.MULTILINE)) == 3, 0, "the counts")
        leader = ensemble.leader().address
        headers = {"Content-Type": "application/x-www-form-urlencoded", "Origin": dash.url("")}
        assert request(dash.port, "POST", "/clusters/prod/restart", headers=headers, body=b"by=Ada").status == 303

        def read(path: str = "/clusters/prod/restart") -> str:
            return Page(dash.get(path).body.decode()).line

        restarted: list[str] = []
        for _ in ensemble.servers:
            named = dash.wait_for(lambda: re.search(NEXT_SERVER, read()), 3 * patience_s(), "the next advice")
            restarted.append(named[1])
            server = ensemble.server_at(named[1])
            server.stop()
            dash.wait_for(lambda: "if it's stopped" in read(), patience_s(), "the server to be missed")
            server.start(2 * patience_s())

        dash.wait_for(lambda: "All servers have been down and are back up." in read(), 3 * patience_s(), "the end")
        assert len(set(restarted)) == 3
        assert restarted[-1] == leader
        assert "in progress" not in read()
        dash.wait_for(lambda: "Rolling restart by Ada" in read("/timeline"), patience_s(), "the timeline")
    finally:
        ensemble.kill()
