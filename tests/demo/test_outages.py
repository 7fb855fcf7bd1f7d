"""The demo's outages and sample data, without servers."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any, cast

import pytest

from zkdash.common.spans import HOUR_MS
from zkdash.demo import run, sample_data
from zkdash.demo.measuring import Measurement
from zkdash.demo.sample_history import record_history
from zkdash.history.rollups import to_chart_points
from zkdash.store import Store, server_history


class Server:
    """Stands in for a ZooKeeper server. Like a real one, it's only ready if it runs and isn't frozen."""

    running, is_frozen = True, False

    def kill(self) -> None:
        self.running = False

    def launch(self) -> None:
        assert not self.running
        self.running = True

    def freeze(self) -> None:
        self.is_frozen = True

    def thaw(self) -> None:
        self.is_frozen = False

    @property
    def serves(self) -> bool:
        return self.running and not self.is_frozen

    def wait_ready(self) -> None:
        assert self.serves, "the demo would wait for this server in vain"


@pytest.mark.parametrize("harm", [Server.freeze, Server.kill])
def test_outage_takes_one_server_after_another_and_brings_all_back(
    harm: Callable[[Any], None], monkeypatch: pytest.MonkeyPatch
) -> None:
    servers, serving = [Server(), Server()], []
    monkeypatch.setattr(run.Demo, "_wait", lambda *_: serving.append(sum(server.serves for server in servers)))
    run.Demo.__new__(run.Demo)._cause_outage(cast(Any, servers), harm, 1.0, "orders: an outage")
    assert serving == [1, 0, 2]


def test_every_shard_of_solr_has_a_leader_and_replicas_on_live_nodes() -> None:
    live = {path.rpartition("/")[2] for tree in sample_data.list_ephemerals_by_session("search") for path in tree}
    for path, state in sample_data.build_solr_collections().items():
        for shard in json.loads(state)[path.split("/")[2]]["shards"].values():
            replicas = shard["replicas"].values()
            assert len({replica["node_name"] for replica in replicas} & live) == 2
            assert sum("leader" in replica for replica in replicas) == 1


async def test_made_up_history_has_changing_requests_that_end_at_the_measured_rate(tmp_path: Path) -> None:
    url = f"sqlite:///{tmp_path}/zkdash.sqlite"
    measured = Measurement("standalone", {"packets_received": 500, "avg_latency": 1.5}, {"packets_received": 40})
    await record_history(url, {"a": 1}, {"a": {"zk1:2181": measured}}, HOUR_MS)

    store = Store(url)
    await store.open()
    try:
        (server,) = await store.read(server_history.find_servers, "a")
        rows = await store.read(server_history.read_samples, [server["id"]], ["packets_received"], 0, 2**62)
    finally:
        await store.close()
    per_s = [rate for _, rate in to_chart_points("packets_received", [row[1:] for row in rows]) if rate is not None]
    assert len(per_s) > 200
    assert 10 < min(per_s) < 40 < max(per_s) < 70
    assert per_s[-1] == pytest.approx(40, rel=0.11)


def test_sample_data_has_no_hostile_names() -> None:
    assert [path for path in sample_data.build_orders_znodes() if "script" in path or "%" in path] == []
