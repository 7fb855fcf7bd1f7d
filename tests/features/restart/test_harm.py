"""The page of a rolling restart mentions what clients have suffered during it."""

import re

import pytest

from tests.features.sessions.test_lost_sessions import lose as lose_session
from tests.support.network.http import OUR_FORM
from tests.support.until import until
from tests.support.website.html import Page
from tests.support.website.people import Door, grant, may
from tests.support.website.site import running_site
from tests.support.website.trouble import set_servers
from zkdash.access.permissions import Role
from zkdash.common.clock import now_ms
from zkdash.features.restart import pages
from zkdash.features.restart.advice import RestartAdvice
from zkdash.store.outages import OutageFilter

PAGE = "/clusters/prod/restart"


@pytest.fixture
async def site(tmp_path, monkeypatch):
    monkeypatch.setattr(pages, "advise", lambda *_: RestartAdvice("All servers have restarted.", done=True))
    async with running_site(tmp_path, "prod") as running:
        await set_servers(running, "prod", "leader, follower, follower")
        yield running


async def suffer(site):
    began_at = now_ms()
    site["prod"].drop()
    site["prod"].time_out()
    await site.settled()
    site["prod"].connect()

    async def has_ended():
        outages = await site.platform.outages.find(OutageFilter(("prod",), since=began_at), 1)
        return outages and not outages[0].is_ongoing and now_ms() > outages[0].ended_at

    await until(has_ended)
    await lose_session(site, at=began_at, number=3)


async def test_end_mentions_an_outage_and_expired_sessions(site):
    await site.client.post(PAGE, data={"by": "Ada"}, headers=OUR_FORM)
    assert "During this restart" not in await site.text(PAGE)

    await suffer(site)

    page = Page(await site.text(PAGE))
    assert re.search(r"All servers have restarted\. During this restart: \w+ for .* 3 sessions expired\.", page.line)
    assert "/timeline/outages/1" in page.links

    site.platform.access = door = Door(site.platform.access)
    door.person = may(grant(Role.VIEWER, "/team"))
    assert re.search(r"During this restart(?!.*sessions expired)", Page(await site.text(PAGE)).line)


async def test_end_leaves_out_what_happened_before_the_restart(site):
    await suffer(site)
    await site.client.post(PAGE, data={"by": "Ada"}, headers=OUR_FORM)

    text = await site.text(PAGE)

    assert ("All servers have restarted." in text, "During this restart" in text) == (True, False)
