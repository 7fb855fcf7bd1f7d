"""The demo's sample data and history, without servers."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from zkdash.common.spans import HOUR_MS
from zkdash.demo import sample_data
from zkdash.demo.measuring import Measurement
from zkdash.demo.sample_history import record_history
from zkdash.history.rollups import to_chart_points
from zkdash.store import Store, server_history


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
