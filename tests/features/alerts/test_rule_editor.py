"""What the form of a rule says about stock servers, and about its default."""

from dataclasses import replace

import pytest

from tests.config.test_saved import Home
from tests.support.website.charted import record_history
from tests.support.website.html import Page
from tests.support.website.site import READS, running_site


@pytest.fixture(scope="module")
async def shared_site(tmp_path_factory):
    home = Home(tmp_path_factory.mktemp("home"))
    home.start()
    async with running_site(tmp_path_factory.mktemp("site"), "stock") as site:
        site.platform.config = replace(site.platform.config, saved=home.config.saved, origin=home.config.origin)
        await record_history(site, "stock", 1, has_only_srvr=True)
        yield site


@READS
@pytest.mark.parametrize(
    ("rule", "limit"),
    [("znodes", ""), ("average-latency", "Can't fire in stock"), ("sessions-lost", "Can't fire without dump")],
)
async def test_form_says_if_stock_servers_cannot_fire_a_rule(shared_site, rule, limit):
    text = Page(await shared_site.text(f"/alerts/rules/{rule}")).line
    assert "Save rule" in text
    assert limit in text
    assert ("Can't fire" in text) is bool(limit)
    assert "Reset" not in text
