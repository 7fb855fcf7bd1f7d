"""What the page of a rolling restart says about applications."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.builders.models import statuses_of
from tests.support.servers.replay import tree
from tests.support.website.site import running_site
from zkdash.apps.application import ClusterApplications


@pytest.mark.main_way
async def test_topics_that_only_one_broker_has_are_named_before_it_is_restarted(tmp_path: Path) -> None:
    async with running_site(tmp_path, "a") as site:
        assert "Before you restart applications" not in await site.text("/clusters/a/restart")
        site.platform.apps._get_state(site["a"]).applications = ClusterApplications(
            tuple(await statuses_of(tree("kafka"))), at=1
        )
        text = await site.text("/clusters/a/restart")
        assert "Restarting broker 1 makes topic single unavailable: no other replica is in sync." in text
