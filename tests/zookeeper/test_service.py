"""Other services hear of every change to the list of watched clusters."""

from __future__ import annotations

from dataclasses import replace
from unittest.mock import Mock

import pytest

from tests.support.fakes.bus import Bus
from zkdash.config.clusters import ClusterConfig
from zkdash.zookeeper.container import ClusterContainer
from zkdash.zookeeper.service import ClusterService
from zkdash.zookeeper.topics import CLUSTERS_CHANGED

PROD = ClusterConfig(name="prod", servers=(("zk1", 2181),))
STAGING = replace(PROD, name="staging")


@pytest.mark.parametrize(
    ("reloaded", "is_published"),
    [
        pytest.param((PROD, STAGING, replace(PROD, name="new")), True, id="added"),
        pytest.param((PROD,), True, id="removed"),
        pytest.param((STAGING, PROD), True, id="reordered"),
        pytest.param((replace(PROD, label="Orders"), STAGING), True, id="relabelled"),
        pytest.param((PROD, STAGING), False, id="unchanged"),
    ],
)
async def test_reload_is_published_if_the_clusters_have_changed(
    reloaded: tuple[ClusterConfig, ...], is_published: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ClusterContainer, "start", lambda _: None)  # so that nothing connects
    bus = Bus(CLUSTERS_CHANGED.name)
    service = ClusterService(Mock(PubSub=bus.PubSub))
    service.apply((PROD, STAGING))
    bus.heard.clear()

    service.apply(reloaded)
    published = list(bus.heard)
    await service.stop()
    assert published == ([CLUSTERS_CHANGED.name] if is_published else [])


async def test_each_path_has_a_session_and_they_share_one_for_syncs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ClusterContainer, "start", lambda _: None)
    service = ClusterService(Mock(PubSub=Bus().PubSub))
    service.apply((PROD, STAGING, ClusterConfig(name="unchecked", servers=(("zk2", 2181),), sync_every_s=0)))

    counts = {name: service.count_sessions_on_ensemble(name) for name in service.names()}
    await service.stop()

    assert counts == {"prod": 3, "staging": 3, "unchecked": 1}
