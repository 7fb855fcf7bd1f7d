"""Team views that last until they're revoked: who gets one, and when it gets an expiry after all."""

import re
from dataclasses import replace

import pytest

from tests.support.until import until
from tests.support.website.html import Page
from tests.support.website.signed import OURS, by_password, user
from tests.support.website.site import running_site
from tests.support.website.team_views import LINK, share_team_view, team_form
from tests.support.website.visitors import browser
from zkdash.access.permissions import ANONYMOUS
from zkdash.common.clock import now_ms
from zkdash.common.spans import DAY_MS
from zkdash.config.access import GrantConfig
from zkdash.config.web import SharingConfig
from zkdash.features.sharing.service import SHARING
from zkdash.store import access, schema
from zkdash.store.queries import fetch

pytestmark = pytest.mark.gate

UNTIL_REVOKED = "until-revoked"
EVE = GrantConfig("eve", role="admin", users=("eve",))
ROOT = GrantConfig("root", role="admin", users=("root",))
ADA = GrantConfig("ada", role="operator", users=("ada",))


@pytest.fixture
async def site(tmp_path):
    config = replace(by_password(tmp_path, *map(user, ("root", "eve", "ada"))), grants=(EVE, ROOT, ADA))
    async with running_site(tmp_path, "prod", access=config) as running:
        yield running


@pytest.fixture
async def root(site):
    async with browser(site, "root") as session:
        yield session


async def send(session, url, status=200, **form):
    async with session.request("POST" if form else "GET", url, data=form or None, headers=OURS) as response:
        text = await response.text()
    assert response.status == status, text
    return text


async def press(session, url):
    async with session.post(url, headers=OURS) as response:
        assert response.status == 200
        return await response.text()


def words(html):
    return " ".join(Page(html).text.split())


def change_grants(site, *grants):
    config = replace(site.platform.config.access, grants=grants)
    site.platform.config = replace(site.platform.config, access=config)
    site.platform.access.reload(config)


async def count_days_left(site):
    """Return None if the first link lasts until it's revoked."""
    link = await site.find(SHARING).links.get(1)
    return None if link.lasts_until_revoked else round((link.expires_at - now_ms()) / DAY_MS)


async def list_audit_details(site, action):
    rows = await site.platform.store.read(fetch, schema.audit.select().filter_by(action=action))
    return " ".join(row["details"] for row in rows)


async def test_admin_creates_a_view_that_lasts_until_it_is_revoked(site, root):
    form = team_form("prod", paths="/kafka", lasts=UNTIL_REVOKED)
    assert ">Until revoked</option>" in await send(root, "/shares/new")
    assert words(await send(root, "/shares/summary", **form)) == (
        "Until you revoke it, anyone with the link can see ZooKeeper's status in prod, and the znodes and applications "
        "in /kafka. Problems in other paths don't show. Replace the URL when somebody leaves the team."
    )

    created = await send(root, "/shares", **form)
    link = LINK.search(created)[1]
    await site.find(SHARING).add_due_expiries()

    assert await count_days_left(site) is None
    assert "Valid until revoked." in words(created)
    assert re.search("Active ?Until revoked", words(await send(root, "/shares")))
    assert "xpire" not in words(await site.text(f"{link}/")) + words(await site.text(f"{link}/?view=wall"))
    assert "already valid until revoked" in await send(root, "/shares/1/extend", 409, lasts="90d")
    assert "Valid until revoked." in words(await press(root, "/shares/1/replace"))
    await send(root, "/shares/1/edit", **team_form("prod", name="Streams", lasts=""))
    assert await count_days_left(site) is None
    await send(root, "/audit")
    for action in ("share-create", "share-edit"):
        assert re.search(r'"until": ?"revoked"', await list_audit_details(site, action))


async def test_admin_switches_between_an_expiry_and_none(site, root):
    await share_team_view(root, "prod")
    assert "Keep until revoked" in await send(root, "/shares")

    await send(root, "/shares/1/extend", lasts=UNTIL_REVOKED)
    assert await count_days_left(site) is None
    await send(root, "/shares/1/edit", **team_form("prod", lasts="7d"))
    assert await count_days_left(site) == 7
    await send(root, "/shares/1/edit", **team_form("prod", lasts=UNTIL_REVOKED))
    assert await count_days_left(site) is None


async def test_pages_snapshots_and_previews_always_expire(site, root):
    for kind in ("live", "fixed"):
        assert "Only a team view can last" in await send(root, "/shares", 400, of="/", kind=kind, lasts=UNTIL_REVOKED)
    await send(root, "/shares/preview", **team_form("prod", lasts=UNTIL_REVOKED))
    assert await count_days_left(site) == 0

    await send(root, "/shares", of="/", kind="live", lasts="7d")
    assert UNTIL_REVOKED not in await send(root, "/shares")
    await send(root, "/shares/2/extend", 400, lasts=UNTIL_REVOKED)


@pytest.mark.parametrize(("name", "is_longest_set"), [("ada", False), ("root", True)])
async def test_operators_and_a_configured_maximum_rule_it_out(site, name, is_longest_set):
    site.platform.config = replace(site.platform.config, sharing=SharingConfig(is_longest_set=is_longest_set))
    async with browser(site, name) as session:
        await share_team_view(session, "prod")

        for url in ("/shares", "/shares/new", "/shares/1/edit"):
            assert UNTIL_REVOKED not in await send(session, url)
        for url in ("/shares", "/shares/1/edit"):
            await send(session, url, 400, **team_form("prod", lasts=UNTIL_REVOKED))
        await send(session, "/shares/1/extend", 400, lasts=UNTIL_REVOKED)
    assert await count_days_left(site) == 7


async def test_view_expires_like_an_operators_once_its_owner_is_only_that(site, root):
    link = await share_team_view(root, "prod", lasts=UNTIL_REVOKED)

    change_grants(site, EVE, replace(ROOT, role="operator"))
    await until(lambda: list_audit_details(site, "share-edit"))

    assert await count_days_left(site) == 90
    assert "its owner is no longer an admin" in await list_audit_details(site, "share-edit")
    assert "Expires" in words(await site.text(f"{link}/"))
    async with browser(site, "eve") as eve:
        assert "no longer an admin" in await send(eve, "/audit")


async def test_maximum_that_is_set_later_applies_from_then_on(site, root):
    await share_team_view(root, "prod", lasts=UNTIL_REVOKED)
    site.platform.config = replace(
        site.platform.config, sharing=SharingConfig(longest_s=30 * 86_400, is_longest_set=True)
    )

    await site.find(SHARING).add_due_expiries()

    assert await count_days_left(site) == 30


async def test_view_stops_with_its_owner_and_lasts_on_for_the_admin_who_takes_it_over(site, root):
    link = await share_team_view(root, "prod", lasts=UNTIL_REVOKED)
    change_grants(site, EVE, ADA)
    await site.find(SHARING).add_due_expiries()
    async with browser(site, "ada") as ada:
        await send(ada, "/shares/1/edit", 404, **team_form("prod", lasts=""))
        assert (await ada.post("/shares/1/take-over", headers=OURS)).status == 403

    async with browser(site, "eve") as eve:
        assert "Not working" in await send(eve, "/shares")
        await press(eve, "/shares/1/take-over")
    await site.find(SHARING).add_due_expiries()

    assert "shared by eve" in await site.text(f"{link}/")
    assert await count_days_left(site) is None


async def test_revoked_view_is_deleted_in_the_end_and_a_working_one_never(site, root):
    for _ in range(2):
        await share_team_view(root, "prod", lasts=UNTIL_REVOKED)
    await press(root, "/shares/2/revoke")

    assert await site.platform.store.write(access.prune_shares, now_ms() - DAY_MS, 10) == 0
    assert await site.platform.store.write(access.prune_shares, now_ms() + 1000 * DAY_MS, 10) == 1
    assert [link.id for link in await site.find(SHARING).links.all()] == [1]


@pytest.mark.parametrize("change", ["edit", "replace"])
async def test_without_sign_in_it_is_only_for_whoever_runs_zkdash(tmp_path, monkeypatch, change):
    visitor = replace(ANONYMOUS, runs_zkdash=True)

    async def identify(_request):
        return visitor

    async with running_site(tmp_path, "prod") as site:
        monkeypatch.setattr(site.platform.access, "identify", identify)
        form = team_form("prod", lasts=UNTIL_REVOKED)
        through_proxy = await site.client.post("/shares", data=form, headers={**OURS, "X-Forwarded-For": "10.0.0.1"})
        assert through_proxy.status in (400, 403)
        await send(site.client, "/shares", **form)
        await site.find(SHARING).add_due_expiries()
        assert await count_days_left(site) is None

        visitor = ANONYMOUS
        await send(site.client, "/shares", 400, **form)
        if change == "edit":
            await send(site.client, "/shares/1/edit", **team_form("prod", lasts=""))
        else:
            await press(site.client, "/shares/1/replace")
        assert await count_days_left(site) == 90
