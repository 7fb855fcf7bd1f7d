"""The evidence about an outage covers all other clusters, however many fail with it."""

from __future__ import annotations

from dataclasses import replace
from unittest.mock import Mock

from tests.support.builders.stories import SUSPENDED, evidence
from zkdash.common.events import State
from zkdash.status.evidence_reader import MAX_EVIDENCE_EVENTS, add_other_clusters


async def test_all_clusters_of_a_mass_failure_count_as_affected():
    failed = [f"c{number:04}" for number in range(MAX_EVIDENCE_EVENTS + 1)]

    async def lanes(clusters, *_period):
        return {cluster: [connected] for cluster in clusters}

    async def find(*, limit, **_filters):
        return [replace(SUSPENDED, cluster=cluster) for cluster in failed][:limit]

    connected = Mock(state=State.CONNECTED)
    sources = Mock(events=Mock(lanes=lanes, find=find))
    sources.clusters.names = lambda: [*failed, "spared"]
    sources.clusters.on_same_ensemble = lambda name: [name]

    assert list((await add_other_clusters(sources, evidence())).also_affected) == failed
