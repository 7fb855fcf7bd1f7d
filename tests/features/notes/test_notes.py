"""Notes of two teams whose clusters are paths on the same servers, and so share an alert."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.until import until
from tests.support.website.share_links import share
from tests.support.website.signed import OURS, actions, by_password, sign_in, user
from tests.support.website.site import Site, running_site
from tests.support.website.trouble import deny_access, publish_note, report_rule
from zkdash.common.clock import now_ms
from zkdash.config.access import GrantConfig
from zkdash.config.web import SharingConfig, StatusConfig
from zkdash.features.notes import pages, queries
from zkdash.features.notes.service import ReviewReminder
from zkdash.store.outages import OutageFilter

GRANTS = (
    GrantConfig("root", role="admin", users=("root",)),
    GrantConfig("payroll", role="operator", groups=("payroll",), clusters=("payroll",)),
    GrantConfig("shop", role="operator", users=("sue",), clusters=("shop",)),
    GrantConfig("viewer", role="viewer", users=("vera",), clusters=("payroll",)),
    GrantConfig("denial", role="none", users=("dan",), paths=("/secret",)),
)
USERS = (user("root"), user("pat", "payroll"), user("dan", "payroll"), user("sue"), user("vera"))
PAYROLL = StatusConfig("payroll", ("payroll",))
SHOP = StatusConfig("shop", ("shop",), public=True)
HOUSE = StatusConfig("house", ("*",))
TEXT = "salaries will be late"
NOTE = "/notes/public/1"
FORM_IDS = {"public": "publish-note", "internal": "add-note"}


@pytest.fixture
async def site(tmp_path: Path, store_url: str) -> AsyncIterator[Site]:
    """Both clusters are down. Their alert is stored for shop."""
    access = replace(by_password(tmp_path, *USERS), grants=GRANTS)
    async with running_site(tmp_path, "shop", "payroll", access=access, store_url=store_url) as running:
        running.platform.clusters.paths = ["shop", "payroll"]
        set_pages(running, PAYROLL, SHOP, HOUSE)
        await report_rule(running, "shop", "sync-timeout")
        await sign_in(running, "root")
        yield running


def set_pages(site: Site, *statuses: StatusConfig) -> None:
    site.platform.config = replace(site.platform.config, sharing=SharingConfig(statuses=statuses))


async def find_outage_url(site: Site, cluster: str = "payroll") -> str:
    (outage,) = await site.platform.outages.find(OutageFilter((cluster,)), 1)
    return f"/timeline/outages/{outage.id}"


async def post(site: Site, url: str, status: int = 200, **fields: str) -> str:
    async with site.client.post(url, data=fields, headers=OURS) as response:
        assert response.status == status
        return await response.text()


async def submit(site: Site, url: str, form_id: str, text: str) -> str:
    """Send a form with its hidden fields, and return the next page."""
    action, form = re.search(
        f'(?s)id="{form_id}" method="post" action="(.+?)"(.*?)</form>', await site.text(url)
    ).groups()
    return await post(site, action, text=text, **dict(re.findall(r'type="hidden" name="(\w+)" value="(.*?)"', form)))


async def write(site: Site, author: str, kind: str = "public", text: str = TEXT) -> str:
    await sign_in(site, author)
    return await submit(site, await find_outage_url(site), FORM_IDS[kind], text)


async def find_places(site: Site, reader: str, text: str = TEXT) -> set[str]:
    """Return where somebody finds a text. A page must agree with its feed or its postmortem."""
    await sign_in(site, reader)
    urls_by_place = {"list": ["/notes"]}
    for page in site.platform.config.sharing.statuses:
        urls_by_place[page.name] = [f"/status/{page.name}", f"/status/{page.name}/feed.atom"]
    for cluster in ("shop", "payroll"):
        url = await find_outage_url(site, cluster)
        urls_by_place[f"{cluster} outage"] = [url, f"{url}/story.md"]

    places = set()
    for place, urls in urls_by_place.items():
        (is_there,) = {text in await (await site.client.get(url)).text() for url in urls}
        if is_there:
            places.add(place)
    return places


async def store_legacy_note(site: Site, author: str) -> None:
    await site.platform.store.write(queries.add_public, {"incident_id": 1, "at": now_ms(), "by": author, "text": TEXT})


@pytest.mark.parametrize("author", ["pat", "root"])
async def test_public_note_is_shown_only_where_its_form_said(site: Site, author: str) -> None:
    assert TEXT in await write(site, author)

    assert await find_places(site, "sue") == set()
    for reader in ("pat", "root"):
        assert await find_places(site, reader) == {"payroll", "house", "payroll outage", "list"}
    assert (await site.text("/status/house")).count(TEXT) == 1


@pytest.mark.parametrize(("author", "text"), [("pat", TEXT), ("pat", "10.1.1.1 is down"), ("dan", "see wiki/disks")])
async def test_author_reads_their_internal_note_and_the_neighbour_does_not(site: Site, author: str, text: str) -> None:
    await write(site, author, "internal", text)

    assert await find_places(site, author, text) == {"payroll outage"}
    assert await find_places(site, "root", text) == {"payroll outage"}
    assert await find_places(site, "sue", text) == set()


async def test_note_that_a_status_page_shows_is_readable_on_the_other_pages_too(site: Site) -> None:
    await write(site, "root", "public", "see wiki/disks")
    assert await find_places(site, "dan", "wiki/disks") == {"payroll", "house", "payroll outage", "list"}

    set_pages(site, SHOP)
    assert await find_places(site, "dan", "wiki/disks") == set()


async def test_text_that_may_name_something_hidden_can_only_be_retracted(site: Site) -> None:
    await write(site, "root", "internal", "/secret is full")

    assert await find_places(site, "dan", "is full") == set()
    assert "is full" not in await site.text("/notes/internal/1")
    await post(site, "/notes/internal/1", 403, text="mine")
    await post(site, "/notes/internal/1/retract")


async def test_links_and_team_views_show_no_notes(site: Site) -> None:
    for kind in FORM_IDS:
        await write(site, "pat", kind)
    await report_rule(site, "shop", "fsync")
    await publish_note(site, 2, TEXT)
    team_view = await share(site, "/", "team", title="", name="Payroll", choose="clusters", clusters="payroll")

    for url in (await find_outage_url(site), "/alerts/incidents/2"):
        assert TEXT in await site.text(url)
        for link in (await share(site, url), await share(site, url, "fixed"), team_view + url):
            assert not re.search(f"{TEXT}|ote by|/notes", await site.text(link))


@pytest.mark.main_way
async def test_links_show_a_note_without_its_author_while_a_public_status_page_does(site: Site) -> None:
    await report_rule(site, "shop", "fsync")
    set_pages(site, SHOP)
    await publish_note(site, 2, TEXT)
    team_view = await share(site, "/", "team", title="", name="Both", choose="clusters", clusters="shop,payroll")
    pages = (f"{team_view}/clusters/shop", f"{team_view}/alerts/incidents/2")

    for url in pages:
        html = await site.text(url)
        assert TEXT in html
        assert not re.search("ote by|root:|/notes", html)
    assert TEXT not in await site.text(f"{team_view}/clusters/payroll")

    set_pages(site, replace(SHOP, public=False))
    assert [url for url in pages if TEXT in await site.text(url)] == []
    set_pages(site, SHOP)
    await post(site, f"{NOTE}/retract")
    assert [url for url in pages if re.search(f"{TEXT}|Public note|Update", await site.text(url))] == []


async def test_page_that_is_added_or_made_public_shows_a_note_only_when_chosen(site: Site) -> None:
    await write(site, "pat")
    set_pages(site, replace(PAYROLL, public=True), HOUSE, StatusConfig("new", ("*",)))
    await submit(site, NOTE, "edit-note", f"{TEXT} today")
    assert await find_places(site, "pat") == {"house", "payroll outage", "list"}

    await post(site, NOTE, text=TEXT, destination="payroll payroll:public house new")

    assert await find_places(site, "pat") >= {"payroll", "house", "new"}


@pytest.mark.parametrize("destination", ["payroll payroll", "shop shop:public house", "unknown", "payroll \0"])
async def test_outdated_or_foreign_destination_is_refused_and_the_text_is_kept(site: Site, destination: str) -> None:
    await write(site, "pat", text="first")

    for url in ("/alerts/incidents/1/note", NOTE):
        assert f'value="{TEXT}"' in await post(site, url, 400, text=TEXT, destination=destination)
    assert await find_places(site, "root") == set()


@pytest.mark.parametrize("kind", FORM_IDS)
async def test_operators_of_its_cluster_edit_and_retract_a_note(site: Site, kind: str) -> None:
    url = f"/notes/{kind}/1"
    assert f'href="{url}"' in await write(site, "root", kind)
    for name, status in (("sue", 404), ("vera", 403)):
        await sign_in(site, name)
        await site.text(url, status)
        await post(site, url, status, text="mine")
        await post(site, f"{url}/retract", status)
    places = await find_places(site, "pat")

    await post(site, url, 400, text=" ")
    assert "edited by pat" in await submit(site, url, "edit-note", "<i>salaries are paid")
    assert await find_places(site, "pat", "salaries are paid") == places
    assert await find_places(site, "pat", "<i>salaries") == await find_places(site, "pat") == set()

    await post(site, f"{url}/retract")
    await post(site, url, 404, text="salaries again")
    assert await find_places(site, "root", "salaries") == set()
    entries = [entry for entry in await actions(site) if entry[0].startswith("note-")]
    assert entries[1:] == [(action, "pat", f"{kind} note 1 by root") for action in ("note-edit", "note-retract")]


async def test_feed_updates_an_entry_that_was_only_a_retracted_note(tmp_path: Path) -> None:
    async with running_site(tmp_path, "shop") as site:
        set_pages(site, SHOP)
        await deny_access(site, "shop")
        await site.platform.store.write(queries.add_public, {"incident_id": 1, "at": 1000, "by": "sue", "text": TEXT})
        before = await site.text("/status/shop/feed.atom")
        assert TEXT in before

        await post(site, f"{NOTE}/retract")

        after = await site.text("/status/shop/feed.atom")
        assert "was retracted" in after
        assert re.findall("<id>.*", after) == re.findall("<id>.*", before)
        assert re.findall("<updated>.*", after)[1] > re.findall("<updated>.*", before)[1]
        assert "<article" not in await site.text("/status/shop")


@pytest.mark.parametrize(("author", "cluster"), [("pat", "payroll"), ("sue", "shop")])
async def test_legacy_note_stays_with_the_cluster_of_its_author(site: Site, author: str, cluster: str) -> None:
    await store_legacy_note(site, author)

    assert await find_places(site, "root") == {cluster, "house", f"{cluster} outage", "list"}
    assert "to review" not in await submit(site, NOTE, "edit-note", TEXT)


@pytest.mark.parametrize("author", ["root", "somebody who has left"])
async def test_legacy_note_for_either_cluster_waits_for_a_review(
    site: Site, author: str, caplog: pytest.LogCaptureFixture
) -> None:
    await store_legacy_note(site, author)
    reminder = ReviewReminder(site.platform)
    await reminder.start()
    await until(lambda: "Review your published notes" in caplog.text)
    await reminder.stop()
    assert await find_places(site, "sue") == await find_places(site, "pat") == set()
    assert await find_places(site, "root") == {"house", "shop outage", "payroll outage", "list"}
    assert "to review" in await site.text("/notes")

    await post(site, NOTE, text=TEXT, destination="payroll payroll house")

    assert await find_places(site, "root") == {"payroll", "house", "payroll outage", "list"}
    assert await site.platform.store.read(queries.count_unreviewed) == 0


async def test_legacy_internal_note_is_shown_to_its_author_but_not_more_widely(site: Site) -> None:
    url = await find_outage_url(site)
    for author in ("pat", "root"):
        row = {"outage_id": int(url.rpartition("/")[2]), "at": now_ms(), "by": author, "text": f"{author} called"}
        await site.platform.store.write(queries.add_internal, row)

    assert await find_places(site, "pat", "pat called") == {"payroll outage"}
    assert await find_places(site, "pat", "root called") == set()
    assert await find_places(site, "root", "root called") == {"payroll outage"}


async def test_list_leads_to_older_notes(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pages, "PAGE_SIZE", 1)
    for text in (TEXT, "all is well"):
        await write(site, "pat", text=text)

    assert 'href="/notes?before=2"' in await site.text("/notes")
    assert TEXT in await site.text("/notes?before=2")
