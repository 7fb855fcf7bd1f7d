"""The entries of status pages in the rail and in "Go to"."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from tests.support.fakes.access import someone
from tests.support.website.people import Door, grant, may, person
from tests.support.website.site import READS, Site, config_of, running_site
from zkdash.access.permissions import Permissions, Role
from zkdash.config.web import SharingConfig, StatusConfig
from zkdash.web.core.menus import list_status_pages

SHOP = StatusConfig("shop", ("prod",), title="Shop", public=True)
HOUSE = StatusConfig("house", ("*",), title="House")
CLUSTERS = (config_of("prod"), config_of("payroll"))


@pytest.fixture(scope="module")
async def site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    """Each test configures its status pages."""
    async with running_site(tmp_path_factory.mktemp("site"), "prod") as running:
        yield running


def configure(site: Site, *pages: StatusConfig) -> None:
    site.platform.config = replace(site.platform.config, sharing=SharingConfig(statuses=pages))


async def find_links(site: Site, url: str) -> list[str]:
    return re.findall('href="(/status/[^"]*)"', await site.text(url))


@READS
@pytest.mark.parametrize("pages", [(), (SHOP,), (SHOP, HOUSE)])
async def test_rail_links_to_each_configured_page(site: Site, pages: tuple[StatusConfig, ...]) -> None:
    configure(site, *pages)

    assert await find_links(site, "/timeline") == [f"/status/{page.name}" for page in pages]


@READS
async def test_go_to_finds_a_page_by_its_title_and_as_status_page(site: Site) -> None:
    configure(site, SHOP, HOUSE)
    partial = {"HX-Request": "true"}

    by_title = await site.text("/go?q=shop", headers=partial)
    by_kind = await site.text("/go?q=status+page", headers=partial)

    assert "/status/shop" in by_title
    assert "/status/house" not in by_title
    assert "/status/house" in by_kind


def test_user_without_clusters_is_offered_only_public_pages() -> None:
    nobody = replace(someone(Role.VIEWER), permissions=Permissions())
    assert [item.href for item in list_status_pages(nobody, (SHOP, HOUSE), CLUSTERS)] == ["/status/shop"]


def test_reader_of_a_link_is_offered_no_status_page() -> None:
    reader = replace(someone(Role.VIEWER), via="share")
    assert list_status_pages(reader, (SHOP, HOUSE), CLUSTERS) == ()


def test_page_without_any_of_the_users_clusters_is_not_offered() -> None:
    pages = (SHOP, HOUSE, StatusConfig("other-team", ("prod",)), StatusConfig("own", ("pay*",)))
    offered = list_status_pages(person(Role.VIEWER, ("payroll",)), pages, CLUSTERS)
    assert [item.href for item in offered] == ["/status/shop", "/status/house", "/status/own"]


@READS
@pytest.mark.parametrize(("role", "is_offered"), [(Role.OPERATOR, False), (Role.ADMIN, True)])
async def test_go_to_offers_to_add_a_cluster_only_to_those_who_may(site, monkeypatch, role, is_offered) -> None:
    monkeypatch.setattr(site.platform, "access", Door(site.platform.access))
    site.platform.access.person = may(grant(role))
    hits = await site.text("/go?q=add+a+cluster", headers={"HX-Request": "true"})

    assert ('href="/add-cluster"' in hits) == is_offered
