"""Was it ZooKeeper? The answer for real servers that only respond to `srvr`."""

import time

import pytest

from tests.support.servers.zookeeper import Ensemble
from zkdash.common.clock import format_iso_time, now_ms


@pytest.mark.main_way
def test_election_is_trouble_and_the_time_before_it_is_not(tmp_path, zkdash):
    with Ensemble(3, tmp_path / "servers", whitelist="srvr") as ensemble:
        servers = ",".join(server.address for server in ensemble.servers)
        dash = zkdash(f"prod={servers}", config="[zookeeper]\nadmin = off\nprobe_every = 500ms\n").start()

        def ask(since, until):
            return dash.api(
                "/clusters/prod/retrospect", **{"from": format_iso_time(since), "to": format_iso_time(until)}
            )

        def has_seen_all():
            answer = ask(now_ms() - 500, now_ms())
            return (
                "was the leader" in answer["elections"]["sentence"] and "Not checked" in answer["sessions"]["sentence"]
            )

        dash.wait_for(has_seen_all, 30, "the first probes")
        calm_since = now_ms()
        time.sleep(2)
        killed_at = now_ms()
        ensemble.leader().kill()
        dash.wait_for(lambda: ask(killed_at, now_ms() + 1)["elections"]["count"] == 1, 30, "the election")

        assert ask(killed_at, now_ms())["verdict"] == "trouble"
        calm = ask(calm_since, killed_at - 1000)
        assert (calm["verdict"], calm["outages"]["sentence"]) == ("no-sign", "Quorum throughout.")
        assert calm["sessions"]["outcome"] == "unknown"
        assert ask(calm_since - 7_200_000, calm_since - 3_600_000)["title"] == "Not monitored"
        assert "ZooKeeper had trouble" in dash.get("/timeline?cluster=prod").text
