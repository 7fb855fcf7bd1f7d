"""The About page, and warnings when replicas run different versions."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

import zkdash
from tests.support.website.site import READS, Site, running_site
from zkdash.common.clock import now_ms
from zkdash.replicas.replica import Replica


@pytest.fixture(scope="module")
async def site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with running_site(tmp_path_factory.mktemp("site"), "a") as running:
        yield running


@pytest.fixture
async def own_site(tmp_path: Path) -> AsyncIterator[Site]:
    """A site for a test that changes something."""
    async with running_site(tmp_path, "a") as running:
        yield running


def rows(page: str) -> list[str]:
    """Return the text of each row of the page's table."""
    return [re.sub(r"<[^>]+>", " ", row) for row in re.findall(r"<tr>\s*<th scope=\"row\".*?</tr>", page, re.DOTALL)]


@READS
async def test_about_page_shows_version_and_database(site: Site) -> None:
    page = await site.text("/about")
    assert f"zkdash {zkdash.__version__}</h2>" in page
    assert site.platform.store.where in page
    assert rows(page) == []


@READS
async def test_replica_id_is_not_taken_for_pinned_clusters(site: Site) -> None:
    assert "pinned%3D" not in await site.text("/about")


@READS
async def test_warnings_about_the_configuration_are_listed(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    assert "Configuration warnings" not in await site.text("/about")

    config = replace(site.platform.config, warnings=("[grant:ops] clusters = prdo: it matches no cluster",))
    monkeypatch.setattr(site.platform, "config", config)

    assert "clusters = prdo: it matches no cluster" in await site.text("/about")


async def test_several_zkdash_are_listed_with_what_they_do_and_how_they_differ(own_site: Site) -> None:
    replica = Replica(own_site.platform.replicas.id, "east:2180", "0.1.0", "11aa22bb", "", 3, now_ms())
    other = replace(replica, id="other", name="west:2180", zone="west", clock_minus_database_ms=-90_000)
    own_site.platform.replicas.peers.running_replicas = (replica, other)
    recording, ready = rows(await own_site.text("/about"))
    assert "east:2180" in recording
    assert "(this one)" in recording
    assert "records events and sends alerts" in recording
    assert "standby" in ready
    assert "behind" in ready
    own_site.bus.PubSub.publish("Replicas.changed!")
    assert "banner-replicas" not in await own_site.text("/")

    own_site.platform.replicas.peers.running_replicas = (
        replica,
        replace(other, offline_reason="zkdash is offline: all clusters are silent"),
    )
    own_site.bus.PubSub.publish("Replicas.changed!")
    assert "zone west: zkdash can't see the clusters from there." in await own_site.text("/")

    own_site.platform.replicas.peers.running_replicas = (replica, replace(other, config_hash="33cc44dd"))
    own_site.bus.PubSub.publish("Replicas.changed!")
    assert "The replicas on this database have different configurations." in await own_site.text("/")
    assert "Nobody is notified about clusters that it doesn't watch." in await own_site.text("/")

    known = frozenset({"prod"})
    own_site.platform.replicas.peers.running_replicas = (
        replace(replica, watched_clusters=known),
        replace(other, config_hash="33cc44dd", watched_clusters=known | {"new"}),
    )
    own_site.bus.PubSub.publish("Replicas.changed!")
    assert "Nobody is notified about new, because it doesn't watch it." in await own_site.text("/")
    metrics = await own_site.text("/metrics")
    assert 'zkdash_replica_info{config="33cc44dd",replica="west:2180",version="0.1.0",zone="west"} 1.0' in metrics
    assert "zkdash_records 1.0" in metrics
