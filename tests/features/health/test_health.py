"""Liveness and readiness probes."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import orjson
import pytest

import zkdash
from tests.support.fakes.broken_store import lose_tables
from tests.support.website.site import READS, Site, config_of, running_site


@pytest.fixture(scope="module")
async def site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with running_site(tmp_path_factory.mktemp("site"), "a") as running:
        yield running


@pytest.fixture
async def own_site(tmp_path: Path) -> AsyncIterator[Site]:
    """A site for a test that changes something."""
    async with running_site(tmp_path, "a") as running:
        yield running


@pytest.mark.main_way
@READS
async def test_healthz_returns_ok(site: Site) -> None:
    assert orjson.loads(await site.text("/healthz")) == {"status": "ok"}


@pytest.mark.main_way
@READS
async def test_it_is_ready_once_its_clusters_are_watched(site: Site) -> None:
    assert orjson.loads(await site.text("/readyz")) == {"status": "ready", "version": zkdash.__version__}


async def test_it_is_ready_though_a_cluster_is_lost(own_site: Site) -> None:
    own_site["a"].drop()
    own_site["a"].time_out()

    assert orjson.loads(await own_site.text("/readyz"))["status"] == "ready"


@READS
async def test_it_is_not_ready_while_a_cluster_is_not_watched_yet(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    config = replace(site.platform.config, clusters=(config_of("a"), config_of("b")))
    monkeypatch.setattr(site.platform, "config", config)

    answer = orjson.loads(await site.text("/readyz", 503))

    assert answer == {"status": "not ready", "reasons": ["not watched yet: 1 cluster"]}


async def test_it_is_alive_and_ready_while_its_log_cannot_be_read(own_site: Site) -> None:
    await lose_tables(own_site.platform.store)

    assert orjson.loads(await own_site.text("/readyz"))["status"] == "ready"
    assert orjson.loads(await own_site.text("/healthz")) == {"status": "ok"}


@READS
async def test_health_endpoints_accept_any_host_header(site: Site) -> None:
    for path in ("/healthz", "/readyz"):
        await site.text(path, headers={"Host": "10.1.2.3:8080"})
