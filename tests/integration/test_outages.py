"""What zkdash reports about outages, and when: a killed or frozen server, a black hole, a lost session or leader."""

from __future__ import annotations

import itertools
import shutil
from collections.abc import Callable
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest

from tests.conftest import kazoo_client
from tests.support.deadlines import SESSION_TIMEOUT_S
from tests.support.network.faults import Proxy, without_session
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.zookeeper import Ensemble, ZooKeeperServer
from tests.support.stopwatch import Stopwatch, assert_faster
from zkdash.demo import free_port

CONFIG = f"[zookeeper]\nsession_timeout = {SESSION_TIMEOUT_S}s\n"
LATE_S = 0.5
"""The maximum delay of a report."""
MakeProcess = Callable[..., ZkDashProcess]
MakeProxy = Callable[..., Proxy]


def seconds_between(first: dict[str, str], second: dict[str, str]) -> float:
    times = (datetime.fromisoformat(event["at"]) for event in (second, first))
    return (next(times) - next(times)).total_seconds()


def transitions(dash: ZkDashProcess, cluster: str = "prod") -> list[tuple[str | None, str]]:
    return [(event["from"], event["to"]) for event in dash.events(cluster) if event["kind"] == "state"]


def events_of(dash: ZkDashProcess) -> list[dict[str, Any]]:
    """Return all events except those of rules, which also report an outage if it lasts for 5 seconds."""
    return [event for event in dash.events("prod") if event["kind"] != "rule"]


def causes(dash: ZkDashProcess) -> list[str]:
    return [event["cause"] for event in events_of(dash)]


def wait_whose(dash: ZkDashProcess, event: dict[str, Any], whose: str) -> None:
    """Wait until zkdash has explained the outage of an event, for which it needs further probes."""
    story: dict[str, Any] = {}

    def is_told() -> bool:
        story.update(dash.api(f"/events/{event['id']}/story"))
        return story["whose"] == whose

    try:
        dash.wait_for(is_told, 15, f"the story of the {whose}")
    except AssertionError as error:
        error.add_note(f"{story}")
        raise


def all_serve(dash: ZkDashProcess) -> bool:
    servers = dash.api("/clusters/prod/ensemble")["servers"]  # none before the first probe
    return bool(servers) and all(server["state"] == "serving" for server in servers)


@pytest.mark.realtime
def test_each_outage_causes_one_loss_and_one_recovery(
    zookeeper: ZooKeeperServer, own_server: ZooKeeperServer, proxy: MakeProxy, zkdash: MakeProcess, tmp_path: Path
) -> None:
    """Three clusters at a time, because the test spends most of its time waiting."""
    timeout_s = 4  # short, because this test runs alone
    config = f"[zookeeper]\nsession_timeout = {timeout_s}s\n"
    network = proxy(zookeeper.address)
    with ZooKeeperServer(tmp_path / "killed") as killed:
        addresses = {"killed": killed.address, "frozen": own_server.address, "black-hole": network.address}
        dash = zkdash(*(f"{name}={address}" for name, address in addresses.items()), config=config).start()
        for name in addresses:
            dash.wait_state(name, "CONNECTED")

        watches = {}
        for name, begin in (("black-hole", network.black_hole), ("frozen", own_server.freeze), ("killed", killed.kill)):
            begin()
            watches[name] = Stopwatch(dash.pid)
        # The kernel closes a dead process's connections at once; silence is noticed after two thirds of the timeout.
        dash.wait_state("killed", "SUSPENDED")
        assert_faster(watches["killed"].seconds, 1.0)
        for name in ("black-hole", "frozen"):
            dash.wait_state(name, "SUSPENDED")
            assert_faster(watches[name].seconds, timeout_s * 2 / 3 + LATE_S, name)

        for name, watch in watches.items():
            lost = dash.wait_cause(name, "session-timeout")
            assert (lost["from"], lost["to"]) == ("SUSPENDED", "LOST"), name
            assert lost["lasted"] >= timeout_s, name
            assert_faster(lost["lasted"], timeout_s + LATE_S + watch.waited_s, name)

        for name, end in (("killed", killed.start), ("frozen", own_server.thaw), ("black-hole", network.heal)):
            end()
            watches[name] = Stopwatch(dash.pid)
        for name, watch in watches.items():
            dash.wait_state(name, "CONNECTED")
            assert_faster(watch.seconds, 6.0, name)
        expected = [None, "LOST", "CONNECTED", "SUSPENDED", "LOST", "CONNECTED"]
        for name in addresses:
            dash.wait_for(
                lambda name=name: transitions(dash, name) == list(itertools.pairwise(expected)),
                2,
                f"one LOST of {name}",
            )


@pytest.mark.main_way
def test_short_outage_does_not_end_the_session(
    own_server: ZooKeeperServer, proxy: MakeProxy, zkdash: MakeProcess
) -> None:
    network = proxy(own_server.address)
    dash = zkdash(f"prod={network.address}", config="[zookeeper]\nsession_timeout = 30s\n").start()
    dash.wait_state("prod", "CONNECTED")
    session = dash.cluster("prod")["session_id"]
    network.refuse()
    dash.wait_state("prod", "SUSPENDED")
    network.heal()
    dash.wait_cause("prod", "reconnected")
    assert dash.cluster("prod")["session_id"] == session
    assert causes(dash) == ["starting", "connected", "connection-lost", "reconnected"]


def test_client_switches_server_when_the_connected_one_dies_or_freezes(
    own_ensemble: Ensemble, zkdash: MakeProcess
) -> None:
    # A frozen leader would block the others until they elect a new one, so only the followers are configured.
    followers = ",".join(server.address for server in own_ensemble.followers())
    config = f"[zookeeper]\nsession_timeout = {3 * SESSION_TIMEOUT_S}s\n"  # time to find the other server
    dash = zkdash(f"prod={followers}", config=config).start()
    dash.wait_cause("prod", "connected")
    dash.wait_for(lambda: all_serve(dash), 20, "a first answer from each server, to compare later ones with")
    for fault, mend in ((ZooKeeperServer.kill, ZooKeeperServer.start), (ZooKeeperServer.freeze, ZooKeeperServer.thaw)):
        before = dash.cluster("prod")
        last = dash.events("prod")[-1]["id"]
        fault(own_ensemble.server_at(before["server"]))
        broken = dash.wait_cause("prod", "connection-lost", after=last)
        dash.wait_cause("prod", "reconnected", after=last)
        after = dash.cluster("prod")
        assert after["server"] != before["server"]
        assert after["session_id"] == before["session_id"]
        wait_whose(dash, broken, "server")
        mend(own_ensemble.server_at(before["server"]))
        own_ensemble.wait_ready()
        dash.wait_for(lambda: all_serve(dash), 20, "zkdash sees that it is back up")
    assert "session-timeout" not in dash.causes("prod")


def test_an_ensemble_without_a_quorum_is_lost_though_a_server_runs(own_ensemble: Ensemble, zkdash: MakeProcess) -> None:
    dash = zkdash(f"prod={own_ensemble.hosts}", config=CONFIG).start()
    dash.wait_state("prod", "CONNECTED")
    dash.wait_for(lambda: dash.cluster("prod")["health"] == "healthy", 0, "all servers to be known")
    dead = own_ensemble.servers[:2]
    for server in dead:
        server.kill()
    lost = dash.wait_cause("prod", "session-timeout")
    assert own_ensemble.servers[2].running
    wait_whose(dash, lost, "ensemble")

    def names_both() -> bool:
        cause = dash.api("/outages")["outages"][0]["cause"]
        report = dash.get(f"/timeline/events/{lost['id']}/story.md").text
        return "stopped" in cause and all(server.address in cause for server in dead) and cause in report

    dash.wait_for(names_both, 15, "the cause, even if the third server answers late")
    for server in dead:
        server.launch()
    own_ensemble.wait_ready()
    dash.wait_state("prod", "CONNECTED")


def test_report_of_an_outage_ignores_servers_replaced_by_a_reload(
    zookeeper: ZooKeeperServer, own_server: ZooKeeperServer, proxy: MakeProxy, zkdash: MakeProcess
) -> None:
    network = proxy(own_server.address)
    cluster = CONFIG + "[zookeeper:prod]\nservers = {}\n"
    dash = zkdash(config=cluster.format(zookeeper.address)).start()

    def wait_serving(address: str) -> None:
        def serves() -> bool:
            servers = dash.api("/clusters/prod/ensemble")["servers"]
            return [(one["name"], one["state"]) for one in servers] == [(address, "serving")]

        dash.wait_for(serves, 20, f"{address} to be the only server, and to serve")

    wait_serving(zookeeper.address)
    dash.configure(cluster.format(network.address))
    dash.sighup()
    wait_serving(network.address)
    dash.wait_state("prod", "CONNECTED")
    network.refuse()
    lost = dash.wait_cause("prod", "session-timeout")
    wait_whose(dash, lost, "ensemble")
    story = dash.api(f"/events/{lost['id']}/story")
    assert story["sentence"] == f"{network.address} is refusing connections (not running, or blocked by a firewall)."
    assert [one["server"] for one in story["servers"]] == [network.address]


@pytest.mark.realtime
def test_unreachable_cluster_is_reported_after_the_session_timeout(
    zookeeper: ZooKeeperServer, proxy: MakeProxy, zkdash: MakeProcess
) -> None:
    timeout_s = 2  # short, because this test runs alone
    config = f"[zookeeper]\nsession_timeout = {timeout_s}s\n"
    network = proxy(zookeeper.address)
    network.refuse()
    dash = zkdash(f"prod={network.address}", config=config).start()
    watch = Stopwatch(dash.pid)
    never = dash.wait_cause("prod", "never-connected")
    starting = dash.events("prod")[0]
    assert (starting["cause"], starting["from"], starting["to"]) == ("starting", None, "LOST")
    assert (never["kind"], never["from"], never["to"], never["about"]) == ("notice", None, None, starting["id"])
    passed_s = seconds_between(starting, never)
    assert passed_s >= timeout_s
    assert_faster(passed_s, timeout_s + LATE_S + watch.waited_s)
    assert dash.cluster("prod")["reason"] == f"{network.address}: connection refused"
    network.heal()
    dash.wait_state("prod", "CONNECTED")
    dash.wait_cause("prod", "connected")
    assert causes(dash) == ["starting", "never-connected", "connected"]


def test_unannounced_new_session_counts_as_a_loss(
    own_server: ZooKeeperServer, proxy: MakeProxy, zkdash: MakeProcess
) -> None:
    network = proxy(own_server.address)
    dash = zkdash(f"prod={network.address}").start()
    dash.wait_state("prod", "CONNECTED")
    first = dash.cluster("prod")["session_id"]
    network.rewrite = without_session
    network.cut()
    lost = dash.wait_cause("prod", "new-session")
    dash.wait_cause("prod", "connected", after=lost["id"])
    second = dash.cluster("prod")["session_id"]
    assert first != second
    assert [(event["cause"], event["to"], event["session_id"]) for event in events_of(dash)[1:]] == [
        ("connected", "CONNECTED", first),
        ("connection-lost", "SUSPENDED", first),
        ("new-session", "LOST", first),
        ("connected", "CONNECTED", second),
    ]


def test_expired_session_is_reported_when_the_server_reports_it(
    own_server: ZooKeeperServer, zkdash: MakeProcess
) -> None:
    dash = zkdash(f"prod={own_server.address}", config=CONFIG).start()
    dash.wait_state("prod", "CONNECTED")
    first = dash.cluster("prod")["session_id"]

    def expired() -> bool:
        sessions = own_server.send_four_letter_word("dump")
        return "SessionTracker" in sessions and first not in sessions

    dash.freeze()
    dash.wait_for(expired, 15, "the session to expire")
    dash.thaw()
    dash.wait_cause("prod", "session-expired")
    dash.wait_for(lambda: dash.cluster("prod")["session_id"] not in (first, None), 10, "another session")
    assert dash.state("prod") == "CONNECTED"
    expected = [None, "LOST", "CONNECTED", "SUSPENDED", "LOST", "CONNECTED"]
    dash.wait_for(lambda: transitions(dash) == list(itertools.pairwise(expected)), 2, "exactly one LOST")


def test_a_server_recreated_with_empty_data_is_not_lost(own_server: ZooKeeperServer, zkdash: MakeProcess) -> None:
    """As after `docker rm` and `docker run`: the server disconnects clients that have an earlier session.

    Another configured server is down all the time.
    """
    with kazoo_client(own_server.address) as client:
        for number in range(20):
            client.create(f"/znode-{number}")
    servers = f"{own_server.address},127.0.0.1:{free_port()}"
    config = "[zookeeper]\nsession_timeout = 40s\n"  # the servers' limit, because the restart must end within it
    dash = zkdash(f"prod={servers}", config=config).start()
    dash.wait_state("prod", "CONNECTED", 10)
    assert dash.get("/api/v1/clusters/prod/znodes?path=/").status == 200  # so that the session has seen this history
    own_server.kill()
    shutil.rmtree(own_server.data_folder / "version-2")
    own_server.start()
    dash.wait_for(lambda: causes(dash)[3:] == ["new-session", "connected"], 15, "a new session")
