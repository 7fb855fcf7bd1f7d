"""Metrics for Prometheus."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families

import zkdash
from tests.support.deadlines import patience_s
from tests.support.website.people import Door, person
from tests.support.website.site import READS, Site, config_of, running_site
from zkdash.access.permissions import Role
from zkdash.features.sessions.coverage import SessionVisibility
from zkdash.features.sessions.service import SessionService
from zkdash.features.sessions.topics import SESSION_VISIBILITY_CHANGED, SESSIONS_LOST


@pytest.fixture(scope="module")
async def site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with running_site(tmp_path_factory.mktemp("site"), "a", "b") as running:
        yield running


@pytest.fixture
async def own_site(tmp_path: Path) -> AsyncIterator[Site]:
    """A site for a test that changes something."""
    async with running_site(tmp_path, "a", "b") as running:
        yield running


async def samples(site: Site) -> dict[tuple[str, ...], float]:
    """Return {(name, label value, …): value}, with the label values sorted by label name."""
    families = text_string_to_metric_families(await site.text("/metrics"))
    return {
        (sample.name, *(sample.labels[key] for key in sorted(sample.labels))): sample.value
        for family in families
        for sample in family.samples
    }


async def until_metric(site: Site, name: str, value: float) -> None:
    async with asyncio.timeout(patience_s()):
        while (await samples(site))[name,] != value:
            pass


@pytest.mark.main_way
async def test_the_state_of_each_cluster_is_1_and_the_others_are_0(own_site: Site) -> None:
    own_site["a"].drop()

    values = await samples(own_site)

    assert {key[1:]: value for key, value in values.items() if key[0] == "zkdash_cluster_state"} == {
        ("a", "CONNECTED"): 0,
        ("a", "SUSPENDED"): 1,
        ("a", "LOST"): 0,
        ("b", "CONNECTED"): 1,
        ("b", "SUSPENDED"): 0,
        ("b", "LOST"): 0,
    }
    assert values["zkdash_cluster_since_seconds", "a"] == own_site["a"].status.since / 1000


async def test_transitions_are_counted_by_state_and_cause(own_site: Site) -> None:
    before = await samples(own_site)
    assert before["zkdash_transitions_total", "connection-lost", "a", "SUSPENDED"] == 0
    assert before["zkdash_transitions_total", "session-timeout", "a", "LOST"] == 0

    for _ in range(3):
        own_site["a"].drop()
        own_site["a"].connect()

    values = await samples(own_site)

    assert values["zkdash_transitions_total", "connection-lost", "a", "SUSPENDED"] == 3
    assert values["zkdash_transitions_total", "reconnected", "a", "CONNECTED"] == 3
    assert ("zkdash_transitions_total", "starting", "b", "LOST") not in values


@pytest.mark.parametrize("sight", [{"checked_since": 1}, {"has_only_counts": True}], ids=["sessions", "counts"])
async def test_expired_sessions_begin_at_0_only_where_they_are_tracked(own_site: Site, monkeypatch, sight) -> None:
    async def count_after(visibility: SessionVisibility) -> dict[str, float]:
        monkeypatch.setattr(SessionService, "get_visibility", lambda *_: visibility)
        own_site.bus.PubSub.publish(SESSION_VISIBILITY_CHANGED.name, "a")
        values = await samples(own_site)
        return {key[1]: values[key] for key in values if key[::2] == ("zkdash_sessions_lost_total", "network")}

    blind = SessionVisibility.not_checked("dump isn't allowed")
    assert await count_after(blind) == {}
    assert await count_after(replace(blind, **sight)) == {"a": 0}
    assert await count_after(blind) == {"a": 0}, "sessions also expire while there is no leader to ask"

    own_site.bus.PubSub.publish(SESSIONS_LOST.name, "a", {"network": 2})
    assert await count_after(replace(blind, **sight)) == {"a": 2}


async def test_tags_of_visible_clusters_are_labels_of_an_info_metric(own_site: Site) -> None:
    own_site.add(
        config_of("c", tags=(("env", "prod"), ("cost-center", "7"))), config_of("hidden", tags=(("team", "x"),))
    )
    own_site.platform.access = door = Door(own_site.platform.access)
    door.person = person(Role.VIEWER, ("a", "c"))

    assert [
        line for line in (await own_site.text("/metrics")).splitlines() if line.startswith("zkdash_cluster_tags")
    ] == [
        'zkdash_cluster_tags_info{cluster="a"} 1.0',
        'zkdash_cluster_tags_info{cluster="c",tag_cost_center="7",tag_env="prod"} 1.0',
    ]


async def test_cluster_removed_by_a_reload_has_no_metrics(own_site: Site) -> None:
    own_site.remove("a")
    assert not [key for key in await samples(own_site) if "a" in key[1:]]

    own_site.add(config_of("a"))
    assert (await samples(own_site))["zkdash_transitions_total", "connected", "a", "CONNECTED"] == 0


@READS
async def test_viewers_and_listeners_are_counted(site: Site) -> None:
    async with await site.listen("/"), await site.client.ws_connect("/api/v1/events/stream"):
        await until_metric(site, "zkdash_viewers", 1)
        await until_metric(site, "zkdash_stream_listeners", 1)
    await until_metric(site, "zkdash_viewers", 0)


@READS
async def test_metrics_include_loop_process_deliveries_and_build(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    async with asyncio.timeout(patience_s()):
        while (values := await samples(site))["zkdash_loop_lag_seconds_count",] == 0:
            pass

    assert values["zkdash_deliveries", "owed"] == 0
    assert values["zkdash_history_trouble",] == 0
    assert values["zkdash_config_last_reload_successful",] == 1
    if sys.platform == "linux":
        assert values["process_resident_memory_bytes",] > 0
    assert any(key[0] == "zkdash_build_info" and zkdash.__version__ in key for key in values)

    monkeypatch.setattr(site.platform, "reload_trouble", "zkdash.conf:3: [zookeeper:x] servrs: unknown option")
    assert (await samples(site))["zkdash_config_last_reload_successful",] == 0


@READS
async def test_openmetrics_is_returned_on_request(site: Site) -> None:
    accepts = {"Accept": "application/openmetrics-text; version=1.0.0"}
    text = await site.text("/metrics", headers=accepts)
    assert text.rstrip().endswith("# EOF")


@READS
async def test_text_format_has_prometheus_content_type(site: Site) -> None:
    async with site.client.get("/metrics") as answer:
        assert answer.headers["Content-Type"].startswith("text/plain; version=")
