"""Links that outlive their creator's week: editing, taking over, new URLs, declared views, and their true state."""

from __future__ import annotations

import asyncio
import re
from dataclasses import replace

import pytest
from aiohttp import WSCloseCode
from sqlalchemy import update

from tests.support.fakes.broken_store import away
from tests.support.until import until
from tests.support.website.fleet import lose
from tests.support.website.html import Page
from tests.support.website.signed import OURS, actions, by_password, quick_hash, user
from tests.support.website.site import close_code, config_of, message, message_with, running_site
from tests.support.website.team_views import LINK, share_team_view, team_form
from tests.support.website.visitors import browser, share
from zkdash.access import sharing
from zkdash.access.policies import CURRENT_EDITION, SECOND_EDITION
from zkdash.access.sessions import new_secret
from zkdash.access.throttle import GuessThrottle
from zkdash.common.clock import now_ms
from zkdash.common.spans import DAY_MS
from zkdash.config.access import GrantConfig
from zkdash.config.views import ViewConfig
from zkdash.config.web import SharingConfig
from zkdash.features.sharing import entrance
from zkdash.features.sharing.owners import find_current_grants
from zkdash.features.sharing.service import SHARING, Sharing
from zkdash.features.sharing.team_views import TEAM_VIEWS
from zkdash.store.schema import shares

ADMINS = GrantConfig("admins", role="admin", users=("root", "eve"))
KAFKA = GrantConfig("kafka", role="operator", users=("ada",), clusters=("kafka-*",), paths=("/kafka",))
NO_KEYS = GrantConfig("keys", role="none", users=("ada",), paths=("/kafka/keys",))
VIEWERS = GrantConfig("everybody", role="viewer", users=("*",))
OPERATOR = GrantConfig("bob", role="operator", users=("bob",))
KAFKA_CLUSTERS = ["kafka-eu", "kafka-us"]
PATHS = ("/", "/kafka", "/kafka/keys", "/kafka/acls", "/other")
ONLY_KAFKA = ["/kafka", "/kafka/acls"]


@pytest.fixture(autouse=True)
def quick(monkeypatch):
    monkeypatch.setattr(entrance, "MIN_REJECTION_TIME_S", 0.0)
    monkeypatch.setattr(sharing, "hash_password", quick_hash)
    monkeypatch.setattr(GuessThrottle, "delay_s", lambda _self, _place: 0.0)


@pytest.fixture
async def site(tmp_path):
    access = by_password(tmp_path, *map(user, ("root", "eve", "ada", "bob")))
    access = replace(access, grants=(ADMINS, KAFKA, NO_KEYS, VIEWERS, OPERATOR))
    async with running_site(tmp_path, *KAFKA_CLUSTERS, "solr", access=access) as running:
        yield running


@pytest.fixture
async def ada(site):
    async with browser(site, "ada") as session:
        yield session


@pytest.fixture
async def root(site):
    async with browser(site, "root") as session:
        yield session


@pytest.fixture
async def reader(site):
    async with browser(site) as session:
        yield session


async def read(session, url, status=200):
    async with session.get(url, headers={"Accept": "text/html"}) as response:
        text = await response.text()
    assert response.status == status, text
    return text


async def read_words(session, url):
    return " ".join(Page(await read(session, url)).text.split())


async def post(session, url, status=200, **form):
    async with session.post(url, data=form, headers=OURS) as response:
        text = await response.text()
    assert response.status == status, text
    return text


async def list_clusters(session, link):
    return sorted(set(re.findall(r'id="side-([\w-]+)"><a', await read(session, link))))


async def list_paths(site, link):
    """Return those of PATHS that the readers of a team view see in kafka-eu."""
    views = site.find(TEAM_VIEWS)
    permissions = views.require_permissions(await views.find_link(link.removeprefix("/s/")))
    return [path for path in PATHS if permissions.sees("kafka-eu", path)]


def change_grants(site, *grants):
    access = replace(site.platform.config.access, grants=grants)
    site.platform.config = replace(site.platform.config, access=access)
    site.platform.access.reload(access)


async def change_rows(site, **values):
    async with site.platform.store.begin() as connection:
        await connection.execute(update(shares).values(**values))


def declare(site, *views):
    site.platform.config = replace(site.platform.config, sharing=SharingConfig(views=views))
    site.platform.access.reload(site.platform.config.access)


async def list_link_actions(site):
    return [(action, who) for action, who, _ in await actions(site) if action.startswith("share-") and who]


# Editing


@pytest.mark.gate
async def test_owner_edits_a_view_under_the_same_url(site, ada, reader):
    link = await share_team_view(ada, "kafka-eu")
    await change_rows(site, edition=SECOND_EDITION)
    before = await site.find(SHARING).links.get(1)
    assert 'value="kafka-eu" checked' in await read(ada, "/shares/1/edit")
    socket = await reader.ws_connect(f"{link}/live?page=/frame")

    form = team_form("kafka-us", name="Streams", contact="<b>#oncall</b>", lasts="")
    assert "Team view saved." in await post(ada, "/shares/1/edit", **form)

    assert await close_code(socket) == WSCloseCode.GOING_AWAY
    assert await list_clusters(reader, link) == ["kafka-us"]
    assert "Contact: <b>#oncall</b>" in await read_words(reader, link)
    after = await site.find(SHARING).links.get(1)
    assert (after.expires_at, after.edition) == (before.expires_at, CURRENT_EDITION)
    assert ("share-edit", "ada", "share 1: Streams") in await actions(site)


async def test_edit_stays_within_the_editors_rights(site, ada, reader):
    link = await share_team_view(ada, "kafka-eu")

    await post(ada, "/shares/1/edit", 400, **team_form("solr"))
    await post(ada, "/shares/1/edit", 400, **team_form("kafka-eu", paths="/kafka/keys"))
    await post(ada, "/shares/1/edit", 400, **team_form("kafka-eu", lasts="10y"))
    async with browser(site, "bob") as bob:
        await read(bob, "/shares/1/edit", 404)
        await post(bob, "/shares/1/edit", 404, **team_form("solr"))
        await post(bob, "/shares/preview", 404, id="1", **team_form("solr"))
        await post(bob, "/shares/1/replace", 404)
        await post(bob, "/shares/1/take-over", 403)
    assert await list_clusters(reader, link) == ["kafka-eu"]

    await post(ada, "/shares/1/edit", **team_form(pattern="*", paths="/"))
    assert await list_clusters(reader, link) == KAFKA_CLUSTERS
    assert await list_paths(site, link) == ONLY_KAFKA


async def test_cluster_that_the_owner_has_lost_is_not_dropped_unnoticed(site, ada, root):
    await share_team_view(ada, *KAFKA_CLUSTERS)
    change_grants(site, ADMINS, VIEWERS, replace(KAFKA, clusters=("kafka-eu",)))

    assert "Shows 1 of 2 clusters" in await read_words(ada, "/shares")
    assert re.search(r'value="kafka-us" checked> kafka-us\s+<span[^>]*>\(you can', await read(ada, "/shares/1/edit"))
    assert "kafka-us” not found" in await post(ada, "/shares/1/edit", 400, **team_form(*KAFKA_CLUSTERS))
    assert "This view belongs to ada" in await read_words(root, "/shares/1/edit")


@pytest.mark.gate
async def test_revoked_link_cannot_be_changed(site, ada, root):
    await share_team_view(ada, "kafka-eu")
    stale = await site.find(SHARING).links.get(1)
    await post(ada, "/shares/1/revoke")

    await post(ada, "/shares/1/edit", 409, **team_form("kafka-eu"))
    await post(ada, "/shares/1/replace", 409)
    await post(root, "/shares/1/take-over", 409)
    with pytest.raises(sharing.LinkChanged):
        await site.find(SHARING).links.take_over(stale, site.platform.access.anonymous)


# Taking over


@pytest.mark.parametrize("loss", ["nothing", "the role", "every grant", "the sign-in method", "the name"])
async def test_taking_over_does_not_widen_a_view(site, ada, root, reader, loss):
    link = await share_team_view(ada, pattern="*", paths="/")
    if loss == "the role":
        change_grants(site, ADMINS, VIEWERS)
    elif loss == "every grant":
        change_grants(site, ADMINS)
    elif loss == "the sign-in method":
        await change_rows(site, via="proxy", owner_grants=None)
    elif loss == "the name":
        await change_rows(site, via="former", made_by="ada (former)")
    await read(reader, link, 200 if loss == "nothing" else 410)

    assert "Limited to its former owner" in await post(root, "/shares/1/take-over")

    site.add(config_of("kafka-new"), config_of("solr-new"))
    assert await list_clusters(reader, link) == ["kafka-eu", "kafka-new", "kafka-us"]
    assert await list_paths(site, link) == ONLY_KAFKA
    assert "shared by root" in await read_words(reader, link)
    assert await list_link_actions(site) == [("share-create", "ada"), ("share-take-over", "root")]


async def test_taking_over_keeps_what_the_owner_had_last(site, ada, root, reader):
    link = await share_team_view(ada, pattern="*", paths="/")
    change_grants(site, ADMINS, NO_KEYS, replace(KAFKA, clusters=("kafka-eu",)))
    await site.find(SHARING).links.record_owner_grants(lambda each: find_current_grants(site.platform, each))
    change_grants(site, ADMINS, replace(NO_KEYS, paths=("/kafka/acls",)))

    await post(root, "/shares/1/take-over")

    assert await list_clusters(reader, link) == ["kafka-eu"]
    assert await list_paths(site, link) == ["/kafka"]


async def test_view_whose_past_is_unknown_shows_nothing_until_its_limit_is_lifted(site, ada, root, reader):
    link = await share_team_view(ada, "kafka-eu", paths="/")
    change_grants(site, ADMINS, VIEWERS)
    await change_rows(site, owner_grants=None)

    assert "Its former owner couldn" in await post(root, "/shares/1/take-over")
    await read(reader, link, 410)

    await post(root, "/shares/1/edit", lift="yes", **team_form("kafka-eu", paths="/other"))
    assert await list_paths(site, link) == ["/other"]


async def test_second_take_over_keeps_both_limits(site, ada, root, reader):
    change_grants(site, ADMINS, KAFKA, NO_KEYS, replace(NO_KEYS, users=("root",), paths=("/kafka/acls",)))
    link = await share_team_view(ada, pattern="*", paths="/")
    await post(root, "/shares/1/take-over")

    async with browser(site, "eve") as eve:
        await post(eve, "/shares/1/take-over")

    assert await list_clusters(reader, link) == KAFKA_CLUSTERS
    assert await list_paths(site, link) == ["/kafka"]


async def test_only_an_explicit_choice_lifts_the_limit(site, ada, root, reader):
    link = await share_team_view(ada, pattern="*", paths="/")
    form = team_form(pattern="*", paths="/", contact="#oncall")
    assert "Take over and save" in await read(root, "/shares/1/edit")

    for _ in range(2):  # the first edit takes it over
        await post(root, "/shares/1/edit", **form)
        assert await list_clusters(reader, link) == KAFKA_CLUSTERS
        assert await list_paths(site, link) == ONLY_KAFKA
    assert "solr" not in await post(root, "/shares/preview", id="1", **form)
    assert "solr" not in await post(root, "/shares/summary", id="1", **form)
    assert "lift their limit" in await post(root, "/shares/1/edit", 400, **team_form("solr"))

    await post(root, "/shares/1/edit", lift="yes", **form)
    assert await list_clusters(reader, link) == [*KAFKA_CLUSTERS, "solr"]
    assert await list_paths(site, link) == list(PATHS)


@pytest.mark.gate
async def test_admin_with_a_denial_gains_nothing_by_a_new_url(site, root):
    change_grants(site, ADMINS, OPERATOR, replace(NO_KEYS, users=("root",)))
    async with browser(site, "bob") as bob:
        await share_team_view(bob, "kafka-eu", paths="/")

    link = LINK.search(await post(root, "/shares/1/replace"))[1]

    assert await list_paths(site, link) == ["/", "/kafka", "/kafka/acls", "/other"]


async def test_links_to_one_page_are_reassigned_without_widening(site, ada, root, reader):
    links = (await share(ada, ["/"]))["/"]
    await change_rows(site, via="proxy")
    listed = await read_words(root, "/shares")
    assert "2 share links, 2 not working" in listed
    assert "Stopped working when the sign-in method changed. Create a new link." in listed
    await post(ada, "/shares/1/replace", 403)  # it may be another Ada

    for share_id, link in enumerate(links, start=1):
        await read(reader, link, 410)
        await post(root, f"/shares/{share_id}/take-over")
        page = await read(reader, link)
        assert "kafka-eu" in page
        assert "solr" not in page


# A new URL


async def test_new_url_ends_the_old_one_with_its_pages_and_cookies(site, ada, reader):
    old = await share_team_view(ada, "kafka-eu", "kafka-us", password="sesame")
    await post(reader, old, password="sesame")
    (ticket,) = [cookie.value for cookie in reader.cookie_jar if cookie.key == entrance.TICKET_COOKIE]
    socket = await reader.ws_connect(f"{old}/live?page=/frame")

    new = LINK.search(await post(ada, "/shares/1/replace"))[1]

    assert await close_code(socket) == WSCloseCode.GOING_AWAY
    await read(reader, f"{old}/timeline", 410)
    with away(site.platform.store):
        await read(reader, f"{old}/timeline", 410)
    async with browser(site, Cookie=f"{entrance.TICKET_COOKIE}={ticket}") as returning:
        assert "Password required" in await read(returning, f"{new}/")

    page = await post(reader, f"{new}/", password="sesame")
    assert f"{new}/clusters/kafka-eu" in page
    assert old not in page
    assert ("share-replace", "ada") in await list_link_actions(site)


async def test_new_url_ends_an_open_live_page(ada, reader):
    old, _snapshot = (await share(ada, ["/"]))["/"]
    socket = await reader.ws_connect(f"{old}/live")
    await message(socket)

    new = LINK.search(await post(ada, "/shares/1/replace"))[1]

    await message_with(socket, "expired or was revoked")
    await read(reader, old, 410)
    assert "kafka-eu" in await read(reader, new)


# The list, and what readers learn


async def test_list_says_why_a_link_does_not_work(site, ada, root, reader):
    link = await share_team_view(ada, "kafka-eu")
    assert "Active Until" in await read_words(root, "/shares")

    change_grants(site, ADMINS, replace(KAFKA, clusters=("solr",)))
    assert await list_clusters(reader, link) == []
    assert "No clusters" in await read_words(root, "/shares")

    change_grants(site, ADMINS, VIEWERS)
    await read(reader, link, 410)
    assert "Not working Its owner is no longer an operator" in await read_words(root, "/shares")


async def test_list_notices_that_a_shared_page_is_gone(site, root, reader):
    live, _snapshot = (await share(root, ["/clusters/solr"]))["/clusters/solr"]

    site.remove("solr")

    await read(reader, live, 410)
    assert "Not working Its page no longer exists" in await read_words(root, "/shares")


async def test_list_says_which_pages_it_had_no_time_to_check(site, root, monkeypatch):
    await share(root, ["/clusters/solr"])
    await share_team_view(root, "kafka-eu")

    async def never_render(*_):
        await asyncio.Event().wait()

    monkeypatch.setattr(Sharing, "get_content", never_render)
    assert (await read_words(root, "/shares")).count("Its page wasn't checked") == 1

    async def render_at_once(*_):
        return None

    monkeypatch.setattr(Sharing, "get_content", render_at_once)
    assert "wasn't checked" not in await read_words(root, "/shares")


async def test_owner_and_readers_see_an_expiry_coming(site, ada, reader):
    link = await share_team_view(ada, "kafka-eu")
    others = [f"{link}/?view=wall", *(await share(ada, ["/"]))["/"]]
    for url in (link, *others):
        assert "expires soon" not in await read_words(reader, url)

    await change_rows(site, made_at=now_ms() - 5 * DAY_MS, expires_at=now_ms() + 2 * DAY_MS)

    assert "Expires in 2 days" in await read_words(ada, "/shares")
    assert "Ask ada to extend it." in await read_words(reader, link)
    for url in others:
        assert "expires soon" in await read_words(reader, url)

    await post(ada, "/shares/1/extend", lasts="30d")
    assert "expires soon" not in await read_words(reader, link)


async def test_contact_stands_out_in_an_outage_of_the_view(site, ada, reader):
    link = await share_team_view(ada, "kafka-eu", contact="#oncall")
    await lose(site, "solr")
    assert "For help" not in await read_words(reader, link)
    socket = await reader.ws_connect(f"{link}/live?page=/frame")

    await lose(site, "kafka-eu")

    await message_with(socket, "For help with this outage, contact <strong>#oncall</strong>")
    assert "Contact: #oncall" in await read_words(reader, f"{link}/?view=wall")


# Declared views


async def test_declared_view_has_no_owner_and_needs_no_database(site, ada, root, reader):
    view = ViewConfig("support", ("kafka-*",), new_secret(), "Support", ("/kafka",), "#oncall")
    change_grants(site, ADMINS, KAFKA, replace(NO_KEYS, users=("*",)))
    declare(site, view)
    link = f"/s/{view.secret}"

    assert re.search(r"Read-only view\. Shows [^.]+\. Contact: #oncall", await read_words(reader, link))
    assert await list_paths(site, link) == ONLY_KAFKA
    with away(site.platform.store):
        assert await list_clusters(reader, link) == KAFKA_CLUSTERS

    assert ("share-open", "", "[view:support]: Support") in await actions(site)
    listed = await read(root, "/shares")
    assert "Defined in the configuration" in listed
    assert "Actions for" not in listed
    assert view.secret not in listed
    assert "Support" not in await read(ada, "/shares")


async def test_declared_view_hides_what_is_denied_to_anybody_unless_it_lists_that(site):
    async def list_shown(*paths):
        view = ViewConfig("support", ("kafka-*",), new_secret(), paths=paths)
        declare(site, view)
        return await list_paths(site, f"/s/{view.secret}")

    for_group = replace(NO_KEYS, users=(), groups=("staff",))
    change_grants(site, ADMINS, for_group, GrantConfig("banned", role="none", users=("bob",)))
    assert await list_shown("/kafka") == ONLY_KAFKA
    assert "/kafka/keys" in await list_shown("/kafka", "/kafka/keys")

    change_grants(site, ADMINS, replace(for_group, clusters=("solr",)))
    assert "/kafka/keys" in await list_shown("/kafka")

    change_grants(site, ADMINS, replace(NO_KEYS, users=("*",)))
    assert await list_shown("/kafka", "/kafka/keys") == ONLY_KAFKA


@pytest.mark.gate
async def test_list_names_no_owner_for_the_paths_of_a_declared_view(site, root):
    declare(site, ViewConfig("support", ("kafka-*",), new_secret(), paths=("/kafka",)))

    listed = await read_words(root, "/shares")
    assert "znodes under /kafka" in listed
    assert "its owner may share" not in listed


async def test_rotated_secret_ends_the_old_url(site, reader):
    view = ViewConfig("support", ("*",), new_secret(), "Support")
    declare(site, view)
    await read(reader, f"/s/{view.secret}")
    socket = await reader.ws_connect(f"/s/{view.secret}/live?page=/frame")
    await until(lambda: any(used.websockets for used in site.find(TEAM_VIEWS)._in_use_by_token.values()))

    rotated = replace(view, secret=new_secret())
    with away(site.platform.store):
        declare(site, rotated)
        assert await close_code(socket) == WSCloseCode.GOING_AWAY
        await read(reader, f"/s/{view.secret}/", 410)

    assert view.secret not in await read(reader, f"/s/{rotated.secret}")
