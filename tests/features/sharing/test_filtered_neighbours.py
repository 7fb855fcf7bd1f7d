"""A filtered link says nothing about other teams' chroots on the same servers."""

from __future__ import annotations

from unittest.mock import patch

import pytest
from sqlalchemy import update

from tests.support.fakes.webhook import receiver
from tests.support.services.alerting import route
from tests.support.website.fleet import acknowledge, add_connected, lose
from tests.support.website.html import Page
from tests.support.website.share_links import share, share_as_of_1_3
from tests.support.website.site import running_site
from zkdash.access.policies import ReaderPolicy
from zkdash.store.schema import shares

pytestmark = pytest.mark.gate

CLUSTERS = ("payroll", "shop-eu", "shop-us")
OF_NEIGHBOUR = ("payroll", "payroll-pager", "salaries")
IN_NO_LINK = ("-pager", "salaries", "restarting it")


@pytest.fixture
async def site(tmp_path):
    """A site whose clusters are lost. Only shop-us has servers of its own."""
    async with receiver() as there:
        routes = tuple(route(there, f"{name}-pager", clusters=(name,)) for name in CLUSTERS)
        async with running_site(tmp_path, routes=routes) as running:
            running.platform.clusters.paths = ["payroll", "shop-eu"]
            add_connected(running, *CLUSTERS)
            await lose(running, *CLUSTERS)
            await acknowledge(running, "payroll", "salaries will be late")
            await acknowledge(running, "shop-us", "restarting it")
            yield running


def list_alerting_clusters(html):
    """The page's title and filter come before the first alert, and may name clusters too."""
    alerts = Page(html).text.partition("Severity")[2]
    return [name for name in CLUSTERS if name in alerts]


async def change_links(site, **columns):
    async with site.platform.store.begin() as connection:
        await connection.execute(update(shares).values(**columns))


@pytest.mark.parametrize("kind", ["live", "fixed"])
async def test_filter_over_two_ensembles_leaves_out_only_the_neighbour(site, kind):
    both = "cluster=shop-eu&cluster=shop-us"
    for url in ("/alerts?q=shop", "/alerts?q=Critical+SHOP", f"/alerts?{both}", f"/alerts/history?{both}"):
        html = await site.text(await share_as_of_1_3(site, url, kind))

        assert [text for text in (*OF_NEIGHBOUR, *IN_NO_LINK) if text in html] == [], url
        assert list_alerting_clusters(html) == ["shop-eu", "shop-us"], url


@pytest.mark.parametrize("kind", ["live", "fixed"])
async def test_filter_that_matches_both_chroots_shows_both(site, kind):
    for url in ("/alerts?q=critical", "/alerts?q=shop-eu+payroll"):
        html = await site.text(await share_as_of_1_3(site, url, kind))

        assert {"payroll", "shop-eu"} <= set(list_alerting_clusters(html)), url
        assert [text for text in IN_NO_LINK if text in html] == [], url


async def test_resolved_problem_leaves_out_the_neighbour(site):
    for name in CLUSTERS:
        site[name].connect(2)
    await site.settled()
    assert not any(site.platform.alerts.current.get(name).groups for name in CLUSTERS)

    html = await site.text(await share(site, "/alerts?q=shop"))

    assert "shop-eu" in html.partition("Recently resolved")[2]
    assert "payroll" not in html


async def test_stored_snapshot_loses_the_neighbour(site):
    policy_of_1_3 = ReaderPolicy(remarks=True, receivers=True, clients=True, advice=True)
    with patch("zkdash.features.sharing.pages.choose_page_policy", return_value=policy_of_1_3):
        link = await share_as_of_1_3(site, "/alerts?q=critical", "fixed")
    await change_links(site, address="/alerts?q=shop")  # 1.3.0 stored the same rows for both

    html = await site.text(link)

    assert [text for text in OF_NEIGHBOUR if text in html] == []
    assert "Unreachable shop-eu" in Page(html).text
    assert "restarting it" in html


async def test_stored_holder_loses_the_counts_of_other_znodes(site):
    link = await share(site, "/clusters/shop-us", "fixed")
    stored = "<dl>Session</dl><h4>Other ephemeral znodes of this session <span>7</span></h4><p>3 outside /shop</p>"
    await change_links(site, address="/clusters/shop-us/holder?path=/a", content=f"<!--snapshot 2-->{stored}")

    assert "<dl>Session</dl></div>" in await site.text(link)
