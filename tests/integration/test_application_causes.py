"""An outage costs Kafka its sessions, on a real server, and its problem names that as the cause."""

import pytest

from tests.support.deadlines import SESSION_TIMEOUT_S, patience_s
from tests.support.network.faults import Proxy
from tests.support.servers.replay import sessions
from tests.support.servers.software import wait_summary
from tests.support.servers.zookeeper import ZooKeeperServer

pytestmark = [pytest.mark.zookeeper, pytest.mark.long]
CONFIG = f"[zookeeper]\nadmin = off\nsession_timeout = {SESSION_TIMEOUT_S}s\n[rules]\napp_unavailable = for 1s\n"


def test_problem_is_caused_by_the_outage_in_which_its_sessions_expired(tmp_path, zkdash):
    server = ZooKeeperServer(tmp_path / "server", config={"maxSessionTimeout": "12000"})
    with server, Proxy(server.address) as tunnel, sessions(tunnel.address) as clients:
        clients.replay("kafka", "/prod/kafka")
        dash = zkdash(f"prod={server.address}/prod", config=CONFIG).start()
        wait_summary(dash, "kafka", "3 brokers, 6 topics")
        dash.wait_for(lambda: dash.api("/clusters/prod/losses")["checked_since"], 0, "the first list of sessions")

        server.kill()
        tunnel.refuse()  # the brokers never reconnect
        dash.wait_state("prod", "LOST")
        server.start()

        def find_caused():
            records = dash.api("/outages")["outages"]
            return next((each for each in records if each["follows"] and each["follows"]["caused"]), None)

        problem = dash.wait_for(find_caused, 2 * patience_s(), "a problem with a cause")
        outage = dash.api(f"/outages/{problem['follows']['id']}")
        assert (problem["title"], outage["impact"]) == ("Kafka problem", "unavailable")
        assert [each["id"] for each in outage["followed_by"]] == [problem["id"]]
        assert "/kafka/brokers/ids/1" in dash.get(f"/timeline/outages/{problem['id']}").text
