"""Every shareable page, through every kind of link, shows what the row of that kind says, also in live updates."""

from __future__ import annotations

import re
from contextlib import AsyncExitStack
from dataclasses import replace

import pytest

from tests.support.deadlines import patience_s
from tests.support.fakes.webhook import receiver
from tests.support.servers.light_client import reading
from tests.support.servers.timeouts import LONG_SESSION_S, extend_timeouts
from tests.support.services.alerting import route
from tests.support.until import until
from tests.support.website.fleet import acknowledge, add_connected, lose
from tests.support.website.markers import ADDRESS, CLUSTER, HIDDEN, SERVER, Planter
from tests.support.website.routes import SHAREABLE_PAGES
from tests.support.website.share_links import creating_links_of_edition
from tests.support.website.signed import OURS, by_password, user
from tests.support.website.site import running_site
from tests.support.website.team_views import share_team_view
from tests.support.website.visitors import browser, listening, share, sockets_of
from tests.support.website.watching import watched
from zkdash.access.policies import CURRENT_EDITION, FIRST_EDITION, SECOND_EDITION
from zkdash.common.clock import format_iso_time, now_ms
from zkdash.config.rules import ZnodeCondition, ZnodeRuleConfig
from zkdash.config.web import SharingConfig, StatusConfig
from zkdash.features.sharing import team_views
from zkdash.store.outages import OutageFilter
from zkdash.web.core import ShareMode

pytestmark = [pytest.mark.gate, pytest.mark.zookeeper, pytest.mark.slow, pytest.mark.timeout(30 * patience_s())]
MARKERS = {
    "notes": "zqinternal|zqmaintenance|zqprivate|ote by root",
    "remarks": "zqremark",
    "public": "zqpublic",
    "receivers": "zqroute|matching route|otification sent|No receivers",
    "owners": "zqowner|zqrunbook|Runbook",
    "clients": re.escape(ADDRESS),
    # The planter stores some problems of applications without phrases, so nothing says that they end with advice.
    "advice": r"ssh --|Next step: check|[.] Check (?!the application)|(?<=<dt>Next step</dt>)\s*<dd[^>]*>(?!\s*<a)",
    "controls": r'method="post"|/api/v1/|story\.md',
}
URLS = {
    "/": ("/", "/?view=wall"),
    "/timeline": ("/timeline?view=outages&cluster=shop", "/timeline?view=events", "/timeline?view=sessions"),
    "/charts": ("/charts",),
    "/timeline/uptime": ("/timeline/uptime",),
    "/timeline/outages/{id}": ("/timeline/outages/{outage}",),
    "/timeline/events/{id}": ("/timeline/events/{event}",),
    "/timeline/events/{id}/story": ("/timeline/events/{event}/story",),
    "/alerts": ("/alerts",),
    "/alerts/history": ("/alerts/history",),
    "/alerts/incidents/{id}": ("/alerts/incidents/{loss}", "/alerts/incidents/{warning}"),
    "/clusters/{name}": ("/clusters/shop", "/clusters/prod"),
    "/clusters/{name}/availability": ("/clusters/shop/availability",),
    "/clusters/{name}/charts": ("/clusters/prod/charts",),
    "/clusters/{name}/servers/{server}": (f"/clusters/prod/servers/{SERVER}",),
    "/clusters/{name}/clients": ("/clusters/prod/clients",),
    "/clusters/{name}/clients/{address}": (f"/clusters/prod/clients/{ADDRESS}",),
    "/clusters/{name}/losses": ("/clusters/prod/losses",),
    "/clusters/{name}/apps": ("/clusters/prod/apps",),
    "/clusters/{name}/apps/{app}": ("/clusters/prod/apps/locks",),
    "/clusters/{name}/changes": ("/clusters/prod/changes",),
    "/clusters/{name}/restore": ("/clusters/prod/restore?path=/open&at={now}",),
    "/clusters/{name}/znodes": ("/clusters/prod/znodes",),
    "/clusters/{name}/znodes/{path}": ("/clusters/prod/znodes/open/member",),
    "/clusters/{name}/usage": ("/clusters/prod/usage?path=/open",),
    "/clusters/{name}/count": ("/clusters/prod/count?path=/open",),
    "/clusters/{name}/holder": ("/clusters/prod/holder?path=/open/member",),
    "/clusters/{name}/watchers": ("/clusters/prod/watchers?path=/open",),
    "/search": ("/search?cluster=prod&root=/open&name=lock",),
    "/compare": ("/compare?left=prod:/open&right=prod:/open/lock",),
}
ABOUT_CLIENTS = dict.fromkeys(
    ("/clusters/prod/clients", f"/clusters/prod/clients/{ADDRESS}", "/clusters/prod/losses"), "clients"
)
OUTAGE_PAGES = ("/timeline/outages/{outage}", "/timeline/events/{event}", "/alerts/incidents/{loss}")
STORY_PAGE = "/timeline/events/{event}/story"
WITH_PUBLIC_NOTES = dict.fromkeys(("/", "/clusters/shop", *OUTAGE_PAGES), "public")
EXPECTED = {
    CURRENT_EDITION: (
        ABOUT_CLIENTS | WITH_PUBLIC_NOTES | {STORY_PAGE: "public", "/?view=wall": "public"},
        WITH_PUBLIC_NOTES,
    ),
    SECOND_EDITION: (ABOUT_CLIENTS, {}),
    FIRST_EDITION: (ABOUT_CLIENTS, {}),
}
"""By edition: what links to one page show, and what team views do."""


@pytest.fixture
async def site(tmp_path, tree, monkeypatch):
    extend_timeouts(monkeypatch)
    monkeypatch.setattr(team_views, "MAX_READS_PER_ADDRESS", 10_000)
    tree.make(f"/open/lock/{'a' * 32}__lock__", ephemeral=True, sequence=True)
    tree.make("/open/member", ephemeral=True)
    tree.make(f"{HIDDEN}/zqchild")
    owner = {"owner": "zqowner", "runbook": "https://wiki.example/zqrunbook"}

    async with AsyncExitStack() as stack:
        stack.enter_context(reading(tree.server, tree.root, 5, ADDRESS))
        hook = route(await stack.enter_async_context(receiver()), "zqroute", group_wait_s=0.0)
        access = by_password(tmp_path, user("root"))
        running = await stack.enter_async_context(running_site(tmp_path, access=access, routes=(hook,)))
        running.platform.config = replace(
            running.platform.config,
            znode_rules=(ZnodeRuleConfig("present", f"{HIDDEN}/*", ZnodeCondition("exists")),),
            sharing=SharingConfig(
                statuses=(StatusConfig("shop", ("shop",), public=True), StatusConfig("p", (CLUSTER,)))
            ),
        )
        options = {"record": ("/",), "session_timeout_s": LONG_SESSION_S, **owner}
        await stack.enter_async_context(watched(running, CLUSTER, tree, **options))
        await type(running.platform.apps).refresh_if_older(running.platform.apps, CLUSTER, 0)
        await Planter(running).plant()
        add_connected(running, "shop", "silenced", "planned", "spare")
        running["shop"].config = replace(running["shop"].config, **owner)
        yield running


async def post(root, url, **form):
    await root.post(url, data=form, headers=OURS, raise_for_status=True)


async def cause_trouble(site, root):
    """Lose a cluster, and write every kind of note. Returns the values for the URLs."""
    platform = site.platform
    await lose(site, "shop")
    loss = platform.alerts.current.get("shop").groups[0].first

    async def is_notified():
        return all(["Notified zqroute" in await read(root, f"/clusters/{name}") for name in ("shop", CLUSTER)])

    await until(is_notified)
    await acknowledge(site, "shop", "zqremark")
    await platform.outages.wait_until_current()
    (outage,) = await platform.outages.find(OutageFilter(("shop",)), 1)
    await post(root, f"/timeline/outages/{outage.id}/notes", text="zqinternal")
    await post(root, f"/alerts/incidents/{loss.id}/note", text="zqpublic")

    alerts = {alert.rule: alert for alert in await platform.alerts.incidents() if alert.is_open}
    await platform.alerts.actions.acknowledge(alerts["slow"].id, "root", "zqremark")
    await post(root, f"/alerts/incidents/{alerts['data-lost'].id}/note", text="zqprivate")
    for cluster, fields in (
        ("silenced", {"reason": "zqremark"}),
        ("planned", {"reason": "zqmaintenance", "maintenance": True}),
    ):
        silence = {"matchers": {"clusters": [cluster]}, "lasts": "1h", **fields}
        await root.post("/api/v1/silences", json=silence, headers=OURS, raise_for_status=True)

    ids = {"outage": outage.id, "event": loss.opened_event_id, "loss": loss.id, "warning": alerts["slow"].id}
    return ids | {"now": format_iso_time(now_ms())}


async def read(session, url):
    async with session.get(url) as response:
        assert response.status in (200, 404), url
        return await response.text() if response.ok else ""


def list_shown(text):
    return " ".join(name for name, pattern in MARKERS.items() if re.search(pattern, text))


@pytest.mark.parametrize("edition", EXPECTED)
async def test_every_page_through_every_kind_of_link(site, edition):
    assert URLS.keys() == SHAREABLE_PAGES.keys()
    async with browser(site, "root") as root, browser(site) as reader:
        values = await cause_trouble(site, root)

        async def has_overview_read_the_note():
            return "zqpublic" in await read(root, "/")

        await until(has_overview_read_the_note)
        url_by_page = {page: page.format(**values) for pages in URLS.values() for page in pages}
        seen_by_root = "".join([await read(root, url) for url in url_by_page.values()])
        assert list_shown(seen_by_root) == " ".join(MARKERS)

        with creating_links_of_edition(edition):
            view = await share_team_view(root, *site.platform.clusters.names(), paths="/")
            links_by_url = await share(root, url_by_page.values())

        expected = {}
        on_single_pages, in_team_views = EXPECTED[edition]
        for shared_route, pages in URLS.items():
            for page in pages:
                links = links_by_url[url_by_page[page]]
                assert len(links) == (2 if SHAREABLE_PAGES[shared_route] is ShareMode.LIVE_PAGE else 1), page
                expected |= {(page, link): on_single_pages.get(page, "") for link in links}
                expected[page, view + url_by_page[page]] = in_team_views.get(page, "")
        # A live wall screen is served as a team view. Its snapshot is the overview.
        expected["/?view=wall", links_by_url["/?view=wall"][0]] = ""

        texts = {key: await read(reader, key[1]) for key in expected}
        assert {key: shown for key, text in texts.items() if (shown := list_shown(text)) != expected[key]} == {}

        sockets = {key: sockets_of([text]) for key, text in texts.items()}
        async with listening(reader, set().union(*sockets.values())) as listeners:
            await lose(site, "spare")
            await acknowledge(site, "spare", "zqremark")
            overviews = [listeners[url] for (page, _), urls in sockets.items() if page == "/" for url in urls]
            assert len(overviews) == 2
            await until(lambda: all('spare" data-state="LOST"' in " ".join(one.heard.split()) for one in overviews))
            for key, urls in sockets.items():
                heard = "".join(listeners[url].heard for url in urls)
                assert set(list_shown(heard).split()) <= set(expected[key].split()), key
