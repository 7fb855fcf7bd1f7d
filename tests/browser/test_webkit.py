"""The main way through zkdash in WebKit. Only `make test-all` runs this."""

from __future__ import annotations

from tests.support.browser.main_flows import walk_main_flows
from tests.support.browser.webkit import running_webkit


async def test_main_flows_work_in_webkit_even_if_its_language_is_c(unprobed_site, link, tree, tmp_path_factory):
    async with running_webkit(tmp_path_factory.mktemp("webkit"), LANG="C", LC_ALL="C") as webkit:
        await walk_main_flows(webkit, unprobed_site, link, tree)
