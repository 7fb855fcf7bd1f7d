"""SolrCloud's shards in states in which they don't serve, can't be written, or aren't meant to."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from dataclasses import replace
from typing import Any

from tests.support.builders.models import statuses_of
from tests.support.servers.replay import Captured, tree
from tests.support.website.application_pages import rendered
from zkdash.apps.model import Rule
from zkdash.apps.systems.solr import Solr
from zkdash.common.events import Severity

NODES = "127.0.0.1:18981_solr", "127.0.0.1:18982_solr"


async def solr(
    change: Callable[[dict[str, Any]], None] = lambda _shards: None,
    collection: str = "products",
    without: str = "",
    states: tuple[str, ...] = (),
) -> Solr:
    """Return the model after a change of a collection's shards. `states` are names of per-replica states."""
    path = f"/solr/collections/{collection}/state.json"
    znodes = [one for one in tree("solr") if one.path != f"/solr/live_nodes/{without}"]
    for at, znode in enumerate(znodes):
        if znode.path == path:
            state = json.loads(znode.value or b"")
            change(state[collection]["shards"])
            state[collection]["perReplicaState"] = bool(states)
            znodes[at] = replace(znode, value=json.dumps(state).encode())
    (status,) = await statuses_of((*znodes, *(Captured(f"{path}/{name}", b"", 0, 1, 0) for name in states)), "solr")
    assert isinstance(status.model, Solr)
    return status.model


async def test_the_parent_of_a_split_shard_needs_no_replicas() -> None:
    def split(shards: dict[str, Any]) -> None:
        shards["shard1_0"] = shards["shard1"]
        shards["shard1"] = {**shards["shard1"], "state": "inactive", "replicas": {}}
        shards["shard1_1"] = {"state": "construction", "replicas": {}}

    assert (await solr(split)).problems == ()


async def test_a_shard_with_only_pull_replicas_left_cannot_be_written() -> None:
    model = await solr(collection="logs", without=NODES[1])
    (problem,) = [one for one in model.problems if one.subject == "logs/shard1" and one.rule is Rule.UNAVAILABLE]
    assert problem.text == "logs: shard1 can't accept writes (no leader can be elected)."
    assert (problem.severity, problem.brief) == (Severity.CRITICAL, False)
    assert "1 shard without a leader" in model.summary


async def test_an_election_of_a_shard_is_critical_only_if_it_lasts() -> None:
    def leaderless(shards: dict[str, Any]) -> None:
        for replica in shards["shard1"]["replicas"].values():
            replica.pop("leader", None)

    (problem,) = (await solr(leaderless)).problems
    assert (problem.severity, problem.brief) == (Severity.CRITICAL, True)


async def test_states_in_names_of_znodes_include_the_leader() -> None:
    states = ("core_node4:2:A", "core_node6:1:D", "core_node6:3:A:L", "core_node7:1:A:L", "core_node8:4:D")
    model = await solr(states=states)
    replicas = {one.name: one for each in model.collections for shard in each.shards for one in shard.replicas}
    assert [name for name in ("core_node4", "core_node6", "core_node7", "core_node8") if replicas[name].leader] == [
        "core_node6",
        "core_node7",
    ]
    assert {problem.rule for problem in model.problems} == {Rule.BEHIND}


async def test_a_shard_without_replicas_is_in_the_table_of_its_collection() -> None:
    def emptied(shards: dict[str, Any]) -> None:
        shards["shard1"]["replicas"] = {}

    model = await solr(emptied)
    assert "products: shard1 is unavailable (no replicas)." in [one.text for one in model.problems]
    (status,) = await statuses_of(tree("solr"), "solr")
    rows = re.findall("(?s)<tr>.*?</tr>", rendered(replace(status, model=model)))
    assert any("shard1" in row and ">none<" in row and "unavailable" in row for row in rows)
