"""Pages open with the last reading and its age. Whatever can't update itself waits for a new one."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from tests.support.servers.replay import sessions
from tests.support.servers.trees import Tree
from tests.support.until import until
from tests.support.website.people import grant, may
from tests.support.website.share_links import share
from tests.support.website.site import Site, message_with
from tests.support.website.watching import looking_at
from zkdash.access.permissions import Role

LIST = "/clusters/prod/apps"
KAFKA = f"{LIST}/kafka"
OLD, NEW = "3 brokers, 6 topics", "2 of 3 brokers"


@pytest.fixture
async def site(tmp_path: Path, tree: Tree) -> AsyncIterator[Site]:
    """Its Kafka has lost a broker since it was read, half a minute ago."""
    with sessions(tree.server.address) as clients:
        clients.replay("kafka", tree.root)
        async with looking_at(tmp_path, tree) as site:
            del site.platform.apps.refresh_if_older, site.platform.apps.start_refresh_if_older  # use the real ones
            assert OLD in await site.text(LIST)
            tree.client.delete(f"{tree.root}/kafka/brokers/ids/2")
            age_reading(site)
            yield site


def age_reading(site: Site) -> None:
    state = site.platform.apps._states_by_cluster["prod"]
    state.last_read_at -= 30
    state.pause_ends_at -= 30


def hold_readings(site: Site) -> asyncio.Lock:
    return site.platform.apps._states_by_cluster["prod"].lock


@pytest.mark.parametrize("path", [LIST, KAFKA])
async def test_page_shows_the_last_reading_with_its_age_and_becomes_current(site: Site, path: str) -> None:
    async with hold_readings(site):
        page = await site.text(path)
    assert OLD in page
    assert "Last read <time" in page

    assert "Last read" not in await message_with(await site.listen(path), NEW)


async def test_new_masking_rule_applies_to_the_last_reading_and_to_a_followed_application(
    site: Site, tree: Tree
) -> None:
    apps = site.platform.apps
    await apps.follow("prod", *apps.latest("prod").statuses[0].application.key)
    value, _stat = tree.client.get(f"{tree.root}/kafka/brokers/ids/1")
    address = str(json.loads(value)["endpoints"][0]).partition("://")[2]
    assert address in await site.text(KAFKA)

    masking = replace(site.platform.config.masking, fields=("endpoints", "host", "port"))
    site.platform.config = replace(site.platform.config, masking=masking)
    assert address not in await site.text(KAFKA)

    tree.client.delete(f"{tree.root}/kafka/brokers/ids/3")
    await until(lambda: "1 of 3 brokers" in repr(apps.latest("prod").statuses))
    assert address not in await site.text(KAFKA)


async def test_api_waits_for_a_new_reading(site: Site) -> None:
    assert NEW in await site.text(f"/api/v1{KAFKA}")


async def test_snapshot_waits_for_a_new_reading(site: Site) -> None:
    assert NEW in await site.text(await share(site, KAFKA, "fixed"))


async def test_application_that_the_last_reading_lacks_is_looked_for(site: Site, tree: Tree) -> None:
    tree.make(f"/locks/checkout/{'0' * 32}__lock__", ephemeral=True, sequence=True)
    assert "checkout" in await site.text(f"{LIST}/locks")


async def test_age_does_not_reveal_that_a_hidden_lock_exists(site: Site, tree: Tree) -> None:
    for name in ("mine", "hidden"):
        tree.make(f"/locks/{name}/{'0' * 32}__lock__", ephemeral=True, sequence=True)
    await site.text(f"/api/v1{LIST}")
    site.platform.access.person = may(grant(Role.VIEWER, "/locks/mine"))

    for name in ("missing", "hidden", "mine"):
        age_reading(site)
        assert ("Last read" in await site.text(f"{LIST}/locks?path=/locks/{name}")) == (name == "mine")


async def test_open_page_waits_neither_for_a_search_nor_long_after_a_slow_read(site, tree, monkeypatch) -> None:
    monkeypatch.setattr("zkdash.apps.reading.PAUSE_FACTOR", 1e9)
    viewer = await site.listen(KAFKA)
    await message_with(viewer, NEW)
    apps = site.platform.apps
    await until(lambda: apps.is_followed("prod", apps.latest("prod").statuses[0].application))

    async with hold_readings(site):
        tree.client.delete(f"{tree.root}/kafka/brokers/ids/1")
        await message_with(viewer, "1 of 3 brokers")


async def test_cancelled_or_failed_reading_does_not_make_the_last_one_current(site: Site, monkeypatch) -> None:
    errors = [asyncio.CancelledError, RuntimeError]
    monkeypatch.setattr("zkdash.apps.service.find_applications", AsyncMock(side_effect=errors))
    for error in errors:
        with pytest.raises(error):
            await site.platform.apps.refresh_if_older("prod", 20)

    assert site.platform.apps.latest("prod").statuses[0].outdated
