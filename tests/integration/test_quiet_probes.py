"""With default intervals and real servers: a calm ensemble logs few probes, and trouble is noticed all the same."""

from __future__ import annotations

import re
import signal

import pytest
from kazoo.security import OPEN_ACL_UNSAFE, make_acl

from tests.conftest import kazoo_client
from tests.integration.test_lost_sessions import client_of, lost_sessions
from tests.support.deadlines import patience_s
from tests.support.servers.zookeeper import Ensemble
from zkdash.ensemble.quiet_probe import CALM_AFTER_S
from zkdash.zookeeper.admin.stats import find_zookeeper_version

pytestmark = pytest.mark.timeout(20 * patience_s())
LOGGED_PROBE = re.compile(r"running stat|Processing srvr command")
ROUNDS = 5


@pytest.fixture(autouse=True)
def skip_old_versions(zookeeper):
    if find_zookeeper_version(zookeeper.send_four_letter_word("srvr")) < (3, 6, 0):
        pytest.skip("servers before 3.6 report no uptime, so they're never probed quietly")


def count_logged_probes(servers):
    return [len(LOGGED_PROBE.findall(server.log_file.read_text())) for server in servers]


def wait_for_next_round(dash):
    probed_at = max(server["at"] or "" for server in list_servers(dash))
    dash.wait_for(lambda: all((server["at"] or "") > probed_at for server in list_servers(dash)), 0, "the next round")


def wait_until_probed_quietly(dash, servers):
    def are_few_probes_logged():
        before = count_logged_probes(servers)
        for _ in range(ROUNDS):
            wait_for_next_round(dash)
        return all(new - old <= 1 for old, new in zip(before, count_logged_probes(servers), strict=True))

    dash.wait_for(are_few_probes_logged, CALM_AFTER_S + 4 * patience_s(), "quiet probes")


def list_servers(dash):
    return dash.api("/clusters/prod/ensemble")["servers"]


def find_state(dash, server):
    return next(each["state"] for each in list_servers(dash) if each["name"] == server.address)


def test_calm_ensemble_logs_little_and_its_trouble_is_noticed(zkdash, tmp_path):
    with Ensemble(folder=tmp_path / "servers", admin=True) as ensemble, client_of(ensemble, 12) as client:
        admin = ", ".join(server.admin_url for server in ensemble.servers)
        dash = zkdash(config=f"[zookeeper:prod]\nservers = {ensemble.hosts}\nadmin = {admin}\n").start()
        dash.wait_for(lambda: len(list_servers(dash)) == 3, 0, "the servers")
        wait_until_probed_quietly(dash, ensemble.servers)

        assert all(server["zxid"] for server in list_servers(dash))
        assert all(server["uptime_ms"] for server in list_servers(dash))
        assert sorted(server["role"] for server in list_servers(dash)) == ["follower", "follower", "leader"]

        client.send_signal(signal.SIGSTOP)
        lost_sessions(dash, 1)
        dash.wait_for(lambda: "its connection stayed open" in dash.get("/clusters/prod/losses").text, 0, "the reason")

        frozen, killed = ensemble.followers()
        frozen.freeze()
        dash.wait_for(lambda: find_state(dash, frozen) == "silent", 0, "the frozen follower")
        frozen.thaw()
        wait_until_probed_quietly(dash, ensemble.servers)
        killed.kill()
        dash.wait_for(lambda: find_state(dash, killed) == "down", 0, "the killed follower")


@pytest.fixture
def closed_root(own_server):
    """Newer servers then refuse the read of a quiet probe."""
    with kazoo_client(own_server.address) as writer:
        writer.set_acls("/", [make_acl("world", "anyone", admin=True)])
    yield
    own_server.thaw()
    with kazoo_client(own_server.address) as writer:
        writer.set_acls("/", OPEN_ACL_UNSAFE)


def test_server_without_an_admin_server_is_probed_by_the_session(zkdash, own_server, closed_root):
    dash = zkdash(config=f"[zookeeper:prod]\nservers = {own_server.address}\n").start()
    dash.wait_for(lambda: list_servers(dash), 0, "the server")
    wait_until_probed_quietly(dash, [own_server])

    own_server.freeze()
    dash.wait_for(lambda: find_state(dash, own_server) == "silent", 0, "the frozen server")
