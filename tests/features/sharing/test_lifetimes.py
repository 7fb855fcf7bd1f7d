"""How long a new link can live, and what is said about the links of earlier versions."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest

from tests.support.website.signed import OURS
from tests.support.website.site import running_site
from tests.support.website.team_views import share_team_view, team_form
from zkdash.common.clock import now_ms
from zkdash.common.spans import DAY_MS
from zkdash.config.web import SharingConfig
from zkdash.web.core import SHARE_LINKS

pytestmark = pytest.mark.gate


@pytest.fixture
async def site(tmp_path):
    async with running_site(tmp_path, "orders") as running:
        yield running


@pytest.mark.parametrize("days", [10, 90, 365])
async def test_new_team_view_offers_the_longest_life_that_is_allowed(site, days):
    site.platform.config = replace(site.platform.config, sharing=SharingConfig(longest_s=days * 86_400))

    form = await site.text(re.search(r'href="([^"]+)"[^>]*>Create team view', await site.text("/shares"))[1])
    (chosen,) = re.findall(r'value="(\d+[dh])"[^>]* (?:selected|checked)', form)
    await share_team_view(site.client, "orders", lasts=chosen)

    (view,) = await site.find(SHARE_LINKS).list_team_views()
    assert round((view.expires_at - now_ms()) / DAY_MS) == days


async def test_link_of_a_visitor_outlasts_the_right_to_create_links(site):
    link = await share_team_view(site.client, "orders")
    config = site.platform.config
    site.platform.config = replace(config, web=replace(config.web, without_sign_in="anyone may look"))

    assert "orders" in await site.text(f"{link}/")
    assert (await site.client.post("/shares", data=team_form("orders"), headers=OURS)).status == 403
