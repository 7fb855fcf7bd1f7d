"""What real servers reveal about an outage afterwards."""

import contextlib
import threading
import time

from kazoo.exceptions import KazooException

from tests.conftest import kazoo_client
from tests.support.deadlines import SESSION_TIMEOUT_S
from tests.support.fakes.webhook import HookSink
from tests.support.servers.zookeeper import Ensemble, ZooKeeperServer

CONFIG = f"[zookeeper]\nsession_timeout = {SESSION_TIMEOUT_S}s\n"
BASELINE_S = 10
GAP_S = 20


@contextlib.contextmanager
def busy(server):
    is_over = threading.Event()
    with kazoo_client(server.address) as client:

        def write():
            while not is_over.wait(0.02):
                with contextlib.suppress(KazooException):
                    client.set("/", b"x")

        writer = threading.Thread(target=write, daemon=True)
        writer.start()
        try:
            yield
        finally:
            is_over.set()
            writer.join(GAP_S)


def find_records(dash, cluster):
    return dash.api("/outages", cluster=cluster, kind="downtime,own-fault")["outages"]


def test_cut_becomes_a_monitoring_gap_but_a_freeze_stays_an_outage(own_server, proxy, zkdash, tmp_path):
    with ZooKeeperServer(tmp_path / "frozen") as frozen, busy(own_server), busy(frozen), HookSink().serving() as sink:
        network = proxy(own_server.address)
        dash = zkdash(f"cut={network.address}", f"frozen={frozen.address}", config=CONFIG + sink.config()).start()
        for name in ("cut", "frozen"):
            dash.wait_for(lambda name=name: dash.cluster(name)["health"] == "healthy", 0, f"probes of {name}")
        time.sleep(BASELINE_S)  # for zkdash to learn what is usual

        network.black_hole()
        frozen.freeze()
        try:
            time.sleep(GAP_S)
            dash.wait_for(lambda: sink.hits, 20, "a notification, without waiting for evidence")
            assert [record["title"] for record in find_records(dash, "cut")] == ["Unreachable"]
        finally:
            network.heal()
            frozen.thaw()

        dash.wait_for(lambda: find_records(dash, "cut")[0]["title"] == "Not monitored", 30, "the correction")
        dash.wait_for(lambda: find_records(dash, "frozen")[0]["ended_at"], 30, "the end of the freeze")
        dash.wait_for(lambda: dash.cluster("frozen")["health"] == "healthy", 0, "the evidence of the freeze")
        time.sleep(BASELINE_S + 2)  # until the next review

        def get_downtime_s(name):
            return dash.api(f"/clusters/{name}/availability")["windows"][0]["uptime"]["down"]

        assert get_downtime_s("cut") == 0
        assert get_downtime_s("frozen") > GAP_S / 2


def test_status_and_record_agree_about_weighted_votes(zkdash, tmp_path):
    weights = {"group.1": "1:2:3", "weight.1": "3", "weight.2": "1", "weight.3": "1"}
    with Ensemble(3, tmp_path / "ensemble", config=weights) as ensemble:
        dash = zkdash(f"prod={ensemble.hosts}", config=CONFIG).start()

        def knows_the_weights():  # until it has read them, it counts a tolerated failure
            sentence = dash.api("/clusters/prod/ensemble")["sentence"]
            return sentence.startswith("3 of 3") and "tolerates" not in sentence

        dash.wait_for(knows_the_weights, 0, "all servers and their weights")
        heavy = ensemble.servers[0]
        heavy.kill()

        def is_explained():
            return [record for record in find_records(dash, "prod") if record["fault"] == "ensemble"]

        (record,) = dash.wait_for(is_explained, 30, "the cause")
        dash.wait_for(lambda: dash.cluster("prod")["status"]["problem"] == "no-quorum", 0, "the status")
        dash.wait_for(lambda: find_records(dash, "prod")[0]["title"] == "No quorum", 30, "the same name")
        assert record["cause"].endswith(f"{heavy.address} stopped.")
