"""Every view is accessible and explains itself in each of its states, such as empty, loading or failed.

The table contains each page of the route table. The test fails for pages or states that are missing.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, fields

import pytest
from playwright.sync_api import Page

from tests.support.browser.axe import violations
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.website.all_states import World, all_states
from tests.support.website.html import Page as Markup
from tests.support.website.routes import ROUTES

type Seen = tuple[str, str]
"""A URL, and the sentence that its reader sees."""
type Case = Seen | str
"""What is shown, or the reason why a view is never in this state."""
NO_CLUSTER = "it shows no cluster"
NOT_EMPTY = "there is always something to show"
ONE_THING = "it shows one thing"
PAGED = "what is much goes on in pages"
NO_ERROR = "its URL can't be invalid"


@dataclass(frozen=True, slots=True)
class View:
    """A page, and what it says in each state. `home` is its URL, `live` whether it can be outdated."""

    home: str
    first: Case
    connecting: Case
    empty: Case
    partly: Case
    lost: Case
    large: Case
    error: Case
    live: bool = True


def plain(home: str, **more: Case) -> View:
    """Return the view of a page that doesn't depend on clusters."""
    same = {name: NO_CLUSTER for name in ("first", "connecting", "partly", "lost")}
    return View(home, **(same | {"empty": NOT_EMPTY, "large": ONE_THING, "error": NO_ERROR} | more))


NOT_THERE = "Cluster “none” not found."
AWAY = "away is connecting"
AWAY_TITLE = "Connecting to away"
GONE = "gone can't be read"
GONE_TITLE = "Never connected to gone"
PART = "You can see clients and sessions only if you have access to the whole cluster"


def of_cluster(tail: str, **cases: Case) -> View:
    """Return the view of a cluster's page. If there are no clusters, it says that this one doesn't exist."""
    return View(f"/clusters/prod{tail}", (f"/clusters/prod{tail}", "Cluster “prod” not found."), **cases)


def of_znode(tail: str, **cases: Case) -> View:
    """Return the view of a znode's page, which needs a connection."""
    away, gone = (f"/clusters/away{tail}", AWAY_TITLE), (f"/clusters/gone{tail}", GONE_TITLE)
    return of_cluster(tail, **({"connecting": away, "lost": gone, "large": ONE_THING} | cases))


VIEWS = {
    "/": View(
        "/",
        first=("/", "Add your first cluster"),
        connecting=("/", "Connecting"),
        empty="without a cluster it is the first start",
        partly=("/", "Production"),
        lost=("/", "zkdash couldn't connect"),
        large="all clusters are on one page",
        error=("/?group=nothing", "Invalid group or state."),
    ),
    "/clusters/{name}": of_cluster(
        "",
        connecting=("/clusters/away", "zkdash is connecting"),
        empty=NOT_EMPTY,
        partly=("/clusters/prod", "Connected (new session)."),
        lost=("/clusters/gone", "zkdash couldn't connect"),
        large=ONE_THING,
        error=("/clusters/none", NOT_THERE),
    ),
    "/clusters/{name}/availability": of_cluster(
        "/availability",
        connecting=("/clusters/away/availability", "Not monitored in this time range"),
        empty=("/clusters/prod/availability", "No outages while monitored"),
        partly=("/clusters/prod/availability", "No outages while monitored"),
        lost=("/clusters/gone/availability", "ongoing"),
        large=PAGED,
        error=("/clusters/prod/availability?window=zzz", "24h, 7d, 30d, 90d"),
    ),
    "/clusters/{name}/charts": of_cluster(
        "/charts",
        connecting=("/clusters/away/charts?as=tables", "No data"),
        empty=(
            "/clusters/prod/charts?as=tables&range=own&from=2020-01-01T00:00&to=2020-01-02T00:00",
            "No data",
        ),
        partly=("/clusters/prod/charts", "Drag to zoom"),
        lost=("/clusters/gone/charts?as=tables", "No data"),
        large="however long the time is, 600 points of it are drawn",
        error=("/clusters/prod/charts?range=zzz", "Unknown range 'zzz'"),
    ),
    "/clusters/{name}/servers/{server}": of_cluster(
        "/servers/PROD",
        connecting=("/clusters/away/servers/AWAY", "timed out"),
        empty=NOT_EMPTY,
        partly=("/clusters/prod/servers/PROD", "Standalone"),
        lost=("/clusters/gone/servers/GONE", "connection refused"),
        large=ONE_THING,
        error=("/clusters/prod/servers/none", "Production has no server none."),
    ),
    "/clusters/{name}/restart": of_cluster(
        "/restart",
        connecting=("/clusters/away/restart", "which server to restart next"),
        empty=NOT_EMPTY,
        partly=("/clusters/prod/restart", "which server to restart next"),
        lost=("/clusters/gone/restart", "which server to restart next"),
        large=ONE_THING,
        error=("/clusters/none/restart", NOT_THERE),
    ),
    "/clusters/{name}/next": of_cluster(
        "/next",
        connecting=("/clusters/away/next", "Forecasts need data"),
        empty=("/clusters/prod/next", "Forecasts look 30 days ahead."),
        partly=("/clusters/prod/next", "Standalone: no fault tolerance"),
        lost=("/clusters/gone/next", "Failure scenarios"),
        large=ONE_THING,
        error=("/clusters/prod/next?lost=zzz", "Server zzz not found"),
    ),
    "/clusters/{name}/rule": of_cluster(
        "/rule",
        connecting=("/clusters/away/rule?path=/a&when=exists", AWAY_TITLE),
        empty=("/clusters/prod/rule?path=/nothing/*&when=exists", "No matching znodes"),
        partly=("/clusters/prod/rule", "No notifications are sent"),
        lost=("/clusters/gone/rule?path=/a&when=exists", GONE_TITLE),
        large="it lists 100 znodes, and counts the others",
        error=("/clusters/prod/rule?path=/a&when=zzz", "write missing, exists, changed"),
    ),
    "/clusters/{name}/changes": of_cluster(
        "/changes",
        connecting=("/clusters/away/changes", "Recording is off for this cluster"),
        empty=("/clusters/prod/changes", "Recording is off for this cluster"),
        partly=("/clusters/prod/changes", "Recording is off for this cluster"),
        lost=("/clusters/gone/changes", "Recording is off for this cluster"),
        large=PAGED,
        error=("/clusters/prod/changes?from=zzz", "'zzz' is not a time like"),
    ),
    "/clusters/{name}/restore": of_cluster(
        "/restore",
        connecting=("/clusters/away/restore", "Choose a point in time"),
        empty=("/clusters/prod/restore?at=2026-01-01T00:00", "/ isn't recorded"),
        partly=("/clusters/prod/restore", "Choose a point in time"),
        lost=("/clusters/gone/restore", "Choose a point in time"),
        large="it lists the first hundred",
        error=("/clusters/prod/restore?at=zzz", "'zzz' is not a time like"),
    ),
    "/clusters/{name}/clients": of_cluster(
        "/clients",
        connecting=("/clusters/away/clients", "Client list unavailable"),
        empty=("/clusters/prod/clients?find=zzz", "No addresses match “zzz”"),
        partly=("/clusters/prod/clients", PART),
        lost=("/clusters/gone/clients", "Client list unavailable"),
        large="clients are told by address",
        error=("/clusters/none/clients", NOT_THERE),
    ),
    "/clusters/{name}/clients/{address}": of_cluster(
        "/clients/10.0.0.7",
        connecting=("/clusters/away/clients/10.0.0.7", "Client list unavailable"),
        empty=("/clusters/prod/clients/10.0.0.7", "Not connected"),
        partly=("/clusters/prod/clients/10.0.0.7", PART),
        lost=("/clusters/gone/clients/10.0.0.7", "Client list unavailable"),
        large=ONE_THING,
        error=("/clusters/none/clients/10.0.0.7", NOT_THERE),
    ),
    "/clusters/{name}/losses": of_cluster(
        "/losses",
        connecting=("/clusters/away/losses", "Expired sessions aren’t being tracked"),
        empty=("/clusters/prod/losses", "No expired sessions since"),
        partly=("/clusters/prod/losses", PART),
        lost=("/clusters/gone/losses", "Expired sessions aren’t being tracked"),
        large=PAGED,
        error=("/clusters/prod/losses?before=zzz", "Allowed: whole numbers from 0."),
    ),
    "/clusters/{name}/apps": of_cluster(
        "/apps",
        connecting=("/clusters/away/apps", AWAY),
        empty="who may see none sees the same as where there is none",
        partly=("/clusters/prod/apps", "No applications detected that you can access"),
        lost=("/clusters/gone/apps", GONE),
        large="applications are few",
        error=("/clusters/none/apps", NOT_THERE),
    ),
    "/clusters/{name}/apps/{app}": of_cluster(
        "/apps/kafka",
        connecting=("/clusters/away/apps/kafka", AWAY),
        empty=("/clusters/prod/apps/patroni", "Production has no Patroni that you can access."),
        partly=("/clusters/prod/apps/kafka", "Production has no Kafka that you can access."),
        lost=("/clusters/gone/apps/kafka", GONE),
        large=ONE_THING,
        error=("/clusters/prod/apps/zzz", "Unknown application type “zzz”"),
    ),
    "/clusters/{name}/usage": of_cluster(
        "/usage",
        connecting=("/clusters/away/usage", AWAY),
        empty=("/clusters/prod/usage?path=/apps/shop/maintenance", "No children"),
        partly=("/clusters/prod/usage", "13 znodes"),
        lost=("/clusters/gone/usage", GONE),
        large="it is about what is large",
        error=("/clusters/prod/usage?path=/nowhere", "/nowhere doesn't exist in Production."),
    ),
    "/clusters/{name}/znodes": of_znode(
        "/znodes",
        empty=("/clusters/prod/znodes/apps/shop/maintenance?tab=children", "No children"),
        partly=("/clusters/prod/znodes", "Only the name is visible"),
        large=("/clusters/prod/znodes/big", "878.9 KiB (900,000 bytes)"),
        error=("/clusters/prod/znodes/nowhere", "/nowhere doesn't exist, or it has just been deleted."),
    ),
    "/clusters/{name}/znodes/{path:.*}": of_znode(
        "/znodes/apps",
        empty=("/clusters/prod/znodes/apps/shop/maintenance", "empty value"),
        partly=("/clusters/prod/znodes/apps", "Only the name is visible"),
        large=("/clusters/prod/znodes/wide?tab=children", "1–200 of 250"),
        error=("/clusters/prod/znodes/secret", "The znode's ACL doesn't allow zkdash to read it."),
    ),
    "/clusters/{name}/count": of_znode(
        "/count?path=/apps",
        empty=("/clusters/prod/count?path=/apps/shop/maintenance", "1 znode"),
        partly=("/clusters/prod/count?path=/apps", "not available with restricted permissions"),
        error=("/clusters/prod/count?path=/nowhere", "This znode doesn't exist"),
    ),
    "/clusters/{name}/holder": of_znode(
        "/holder?path=/apps",
        empty=("/clusters/prod/holder?path=/apps", "No ephemeral owner"),
        partly=("/clusters/prod/holder?path=/apps", PART),
        error=("/clusters/prod/holder?path=/nowhere", "This znode doesn't exist"),
    ),
    "/clusters/{name}/watchers": of_znode(
        "/watchers?path=/apps",
        empty=("/clusters/prod/watchers?path=/apps", "No server has a data or exists watch"),
        partly=("/clusters/prod/watchers?path=/apps", PART),
        error=("/clusters/none/watchers?path=/", NOT_THERE),
    ),
    "/go": plain(
        "/go",
        connecting=("/go?q=away", "connecting"),
        empty=("/go?q=/no/such/path&at=prod", "not found in"),
        partly=("/go?q=prod", "prod, healthy"),
        lost=("/go?q=lost", "gone"),
    ),
    "/components": plain("/components"),
    "/keys": plain("/keys"),
    "/glossary": plain("/glossary"),
    "/help": plain("/help"),
    "/help/{page}": plain("/help/access"),
    "/locale": plain("/locale"),
    "/add-cluster": plain("/add-cluster"),
    "/clusters/{name}/settings": of_cluster(
        "/settings",
        connecting=("/clusters/away/settings", "Cluster settings"),
        empty=NOT_EMPTY,
        partly="only admins of all clusters may open it",
        lost=("/clusters/gone/settings", "Cluster settings"),
        large=ONE_THING,
        error=("/clusters/none/settings", NOT_THERE),
        live=False,
    ),
    "/next": plain(
        "/next",
        first=("/next", "will appear here once you add a cluster"),
        connecting=("/next", "No server data from"),
        partly=("/next", "known CVEs"),
        lost=("/next", "No server data from"),
    ),
    "/versions": plain(
        "/versions",
        first=("/versions", "No clusters configured"),
        connecting=("/versions", "Unknown"),
        partly=("/versions", "Known CVEs in"),
        lost=("/versions", "Unknown"),
        large="all clusters are on one page",
    ),
    "/api/docs": plain("/api/docs"),
    "/about": plain("/about"),
    "/search": View(
        "/search",
        first=("/search", "No clusters configured"),
        connecting=("/search?cluster=away&name=x", AWAY),
        empty=("/search?cluster=prod&name=zzz", "No matches"),
        partly=("/search?name=a", "5 results"),
        lost=("/search?cluster=gone&name=x", GONE),
        large=("/search?cluster=prod&name=child", "1–100 of 250"),
        error=("/search?name=(&name_as=regex", "Invalid regular expression"),
    ),
    "/compare": View(
        "/compare",
        first=("/compare", "No clusters configured"),
        connecting=("/compare?left=away:/&right=prod:/", AWAY),
        empty=("/compare?left=prod:/apps&right=prod:/apps", "No visible differences"),
        partly=("/compare?left=prod:/&right=prod:/apps", "unreadable"),
        lost=("/compare?left=gone:/&right=prod:/", GONE),
        large=("/compare?left=prod:/wide&right=prod:/apps", "1–50 of 251"),
        error=("/compare?left=zzz", "cluster “zzz” not found"),
    ),
    "/timeline": View(
        "/timeline",
        first=("/timeline", "No clusters configured"),
        connecting=("/timeline?cluster=away&view=events", "Monitoring started"),
        empty=("/timeline?cluster=away&state=CONNECTED", "No matching events in this time range"),
        partly=("/timeline?view=events", "Session CONNECTED"),
        lost=("/timeline?cluster=gone&view=events", "zkdash couldn't connect"),
        large=PAGED,
        error=("/timeline?range=zzz", "Unknown range 'zzz'"),
    ),
    "/charts": View(
        "/charts",
        first=("/charts", "No clusters configured"),
        connecting=("/charts?q=cluster=away", "No data in this time range"),
        empty=("/charts?q=nothing", "No matching clusters"),
        partly=("/charts", "1 cluster"),
        lost=("/charts?q=cluster=gone", "No data in this time range"),
        large="five clusters are drawn, and the others are a band",
        error=("/charts?range=zzz", "Unknown range 'zzz'"),
    ),
    "/timeline/uptime": View(
        "/timeline/uptime",
        first=("/timeline/uptime", "No clusters configured"),
        connecting=("/timeline/uptime?cluster=away", "No uptime data"),
        empty=("/timeline/uptime?q=nothing", "No matching clusters"),
        partly=("/timeline/uptime", "1 cluster"),
        lost=("/timeline/uptime?cluster=gone", "1 outage"),
        large="all clusters are on one page",
        error=("/timeline/uptime?month=zzz", "Invalid month"),
    ),
    "/timeline/events/{id}": View(
        "/timeline/events/STARTED",
        first=("/timeline/events/1", "Event not found"),
        connecting=("/timeline/events/STARTED", "until the first connection"),
        empty=ONE_THING,
        partly=("/timeline/events/NEVER", "Event not found"),
        lost=("/timeline/events/NEVER", "zkdash couldn't connect"),
        large=ONE_THING,
        error=("/timeline/events/999999", "It may be past the retention period"),
    ),
    "/timeline/outages/{id}": View(
        "/timeline/outages/1",
        first=("/timeline/outages/1", "Outage not found"),
        connecting=("/timeline/outages/999999", "Outage not found"),
        empty=ONE_THING,
        partly=("/timeline/outages/1", "Outage not found"),
        lost=("/timeline/outages/1", "connection refused"),
        large=ONE_THING,
        error=("/timeline/outages/999999", "It may be past the retention period"),
    ),
    "/timeline/events/{id}/story": View(
        "/timeline/events/NEVER/story",
        first=("/timeline/events/1/story", "Event not found"),
        connecting=("/timeline/events/STARTED/story", "This event isn't part of an outage"),
        empty=ONE_THING,
        partly=("/timeline/events/NEVER/story", "Event not found"),
        lost=("/timeline/events/NEVER/story", "connection refused"),
        large=ONE_THING,
        error=("/timeline/events/999999/story", "It may be past the retention period"),
    ),
    "/alerts": View(
        "/alerts",
        first=("/alerts", "No clusters configured"),
        connecting="a first try to connect is no incident",
        empty="while one cluster is gone something is wrong; who sees a part sees it empty",
        partly=("/alerts", "No active alerts"),
        lost=("/alerts", "Never connected gone"),
        large=PAGED,
        error=NO_ERROR,
    ),
    "/alerts/history": View(
        "/alerts/history",
        first=("/alerts/history", "Alerts appear here when a rule fires"),
        connecting="a first try to connect is no incident",
        empty=("/alerts/history?cluster=zzz", "No matches"),
        partly=("/alerts/history", "Alerts appear here when a rule fires"),
        lost=("/alerts/history", "gone Never connected"),
        large=PAGED,
        error=("/alerts/history?before=zzz", "The parameter before can't be “zzz”"),
    ),
    "/alerts/incidents/{id}": View(
        "/alerts/incidents/INCIDENT",
        first=("/alerts/incidents/1", "Alert not found"),
        connecting="a first try to connect is no incident",
        empty=ONE_THING,
        partly=("/alerts/incidents/INCIDENT", "Alert not found"),
        lost=("/alerts/incidents/INCIDENT", "zkdash couldn't connect"),
        large=ONE_THING,
        error=("/alerts/incidents/999999", "It may be past the retention period"),
    ),
    "/alerts/rules": View(
        "/alerts/rules",
        first=("/alerts/rules", "No clusters configured"),
        connecting="a first try to connect is no incident",
        empty=("/alerts/rules?q=zzz", "No matches"),
        partly=("/alerts/rules", "Firing 0"),
        lost=("/alerts/rules", "Never connected Firing"),
        large=ONE_THING,
        error=("/alerts/rules?q=%FF", "A parameter isn't valid UTF-8"),
    ),
    "/alerts/rules/{rule}": plain("/alerts/rules/heap", error="test_team.py fills it in", live=False),
    "/alerts/znode-rule": plain("/alerts/znode-rule", error="test_team.py fills it in", live=False),
    "/alerts/receivers": plain(
        "/alerts/receivers",
        first=("/alerts/receivers", "No receivers configured"),
        partly=("/alerts/receivers", "None that you can see"),
        lost=("/alerts/receivers", "Critical: gone"),
    ),
    "/alerts/receivers/new": plain("/alerts/receivers/new", error="test_receiver_form.py fills it in", live=False),
    "/alerts/deliveries": View(
        "/alerts/deliveries",
        first=("/alerts/deliveries", "No deliveries yet"),
        connecting="a first try to connect is no incident",
        empty=("/alerts/deliveries?state=sent", "No matches"),
        partly=("/alerts/deliveries", "No deliveries that you can see"),
        lost=("/alerts/deliveries", "Critical: gone"),
        large=PAGED,
        error=("/alerts/deliveries?state=zzz", "The parameter state can't be “zzz”"),
    ),
    "/alerts/deliveries/{id}": View(
        "/alerts/deliveries/DELIVERY",
        first=("/alerts/deliveries/none", "Delivery not found"),
        connecting="a first try to connect is no incident",
        empty=ONE_THING,
        partly=("/alerts/deliveries/DELIVERY", "Delivery not found"),
        lost=("/alerts/deliveries/DELIVERY", "can't connect"),
        large=ONE_THING,
        error=("/alerts/deliveries/none", "It may be past the retention period"),
    ),
    "/alerts/silences": View(
        "/alerts/silences",
        first=("/alerts/silences", "No active silences"),
        connecting=NO_CLUSTER,
        empty="where nothing is silenced, as at the first start",
        partly=("/alerts/silences", "Silences mute notifications"),
        lost=NO_CLUSTER,
        large="nobody makes so many",
        error=("/alerts/silences?x=%FF", "A parameter isn't valid UTF-8"),
    ),
    "/alerts/silences/new": plain(
        "/alerts/silences/new",
        partly=("/alerts/silences/new", "Only operators can create silences"),
        error=("/alerts/silences/new?cluster=%FF", "A parameter isn't valid UTF-8"),
    ),
    "/alerts/silences/{id}": plain(
        "/alerts/silences/SILENCE",
        first=("/alerts/silences/1", "Silence not found."),
        lost=("/alerts/silences/SILENCE", "a new kernel"),
        error=("/alerts/silences/999999", "Silence not found."),
    ),
    "/alerts/maintenance/new": plain(
        "/alerts/maintenance/new",
        first=("/alerts/maintenance/new?clusters=prod", "No matching clusters"),
        error=("/alerts/maintenance/new?clusters=prod&zone=Mars", "Unknown time zone"),
    ),
    "/alerts/maintenance/{id}": plain(
        "/alerts/maintenance/SILENCE",
        first=("/alerts/maintenance/1", "Silence not found."),
        error=("/alerts/maintenance/SILENCE", "This silence isn't a planned maintenance."),
    ),
    "/alerts/routes/{route}": plain(
        "/alerts/routes/nobody",
        first=("/alerts/routes/nobody", "Receiver not found"),
        empty="where nothing was to be told, as for who sees a part",
        partly=("/alerts/routes/nobody", "The failed deliveries are for clusters that you can't see"),
        lost=("/alerts/routes/nobody", "Critical: gone"),
        error=("/alerts/routes/none", "Receiver not found"),
    ),
    "/notes": plain(
        "/notes",
        first=("/notes", "No published notes"),
        empty="where nothing is published, as at the first start",
        lost=("/notes", "We are on it"),
        large=PAGED,
    ),
    "/notes/public/{id}": plain(
        "/notes/public/1",
        lost=("/notes/public/1", "Deletes the text permanently."),
        error=("/notes/public/999999", "Note not found."),
    ),
    "/views": plain("/views", empty=("/views", "No saved views yet")),
    "/shares": plain(
        "/shares",
        first=("/shares", "Use the Share button at the top of a page."),
        empty="where nothing is shared, as at the first start",
        partly=("/shares", "Operators can share pages."),
    ),
    "/shares/new": plain(
        "/shares/new?of=/timeline",
        partly=("/shares/new?of=/timeline", "This requires the operator role; yours is viewer."),
        error=("/shares/new?of=/nowhere", "This page can't be shared."),
    ),
    "/shares/{id}/edit": plain(
        "/shares/TEAMVIEW/edit",
        partly=("/shares/TEAMVIEW/edit", "This requires the operator role; yours is viewer."),
        error=("/shares/999999/edit", "Link not found."),
    ),
    "/s/{token}": plain(
        "/s/PRODSHARE",
        first=(f"/s/{'x' * 43}", "This link has expired or was revoked"),
        connecting=("/s/AWAYSHARE", "zkdash is connecting"),
        partly="its readers need no grant",
        lost=("/s/GONESHARE", "zkdash couldn't connect"),
        error=(f"/s/{'x' * 43}", "Ask the person who sent it to you for a new one."),
    ),
    "/status/{page}": plain(
        "/status/house",
        first=("/status/house", "Status page not found"),
        connecting=("/status/house", "Unknown"),
        partly="its readers need no grant",
        lost=("/status/house", "Partial outage"),
        error=("/status/none", "Status page not found"),
        live=False,
    ),
    "/files": plain(
        "/files",
        empty=("/files", "No server files available"),
        large=PAGED,
        error=("/files?folder=zzz", "No files with this name are configured."),
    ),
    "/audit": plain(
        "/audit",
        empty=("/audit?who=zzz", "No matches"),
        partly=("/audit", "This requires the admin role on all clusters; yours is viewer."),
        large=PAGED,
        error=("/audit?from=zzz", "is not a time like"),
    ),
    "/sign-in": plain("/sign-in", error="test_keyboard_signed_in.py types a wrong password", live=False),
    "/sign-in/password": plain("/sign-in/password?user=vera", error="test_team.py fills it in", live=False),
    "/account": plain(
        "/account",
        first=("/account", "You don't have access to any cluster yet"),
        empty=("/account", "No tokens yet"),
        partly=("/account", "Viewer"),
    ),
    "/account/everybody": plain(
        "/account/everybody",
        empty=("/account/everybody", "2 people"),
        partly=("/account/everybody", "This requires the admin role on all clusters; yours is viewer."),
    ),
    "/account/remove": plain(
        "/account/remove?user=vera",
        partly=("/account/remove?user=ada", "This requires the admin role on all clusters; yours is viewer."),
        error=("/account/remove?user=zzz", "has no sessions, tokens, share links or saved views."),
        live=False,
    ),
}
WHO = {"first": "empty", "partly": "vera"}
"""The user who views a state, if not ada."""
HIDDEN = re.compile("/clusters/(?:away|gone)|/znodes/(?:secret|wide|big)")
"""Pages that don't exist for vera."""
STATES = [field.name for field in fields(View) if field.name not in ("home", "live")]
CASES = {
    f"{path} {state}": (WHO.get(state, "ada"), *case)
    for path, view in VIEWS.items()
    for state in STATES
    if isinstance(case := getattr(view, state), tuple)
}
MAIN = re.compile("<main.*</main>", re.DOTALL)
SHOW = """async markup => {
    const { head, body } = new DOMParser().parseFromString(markup, 'text/html');
    const styles = of => [...of.querySelectorAll('link[rel=stylesheet]')];
    const [old, wanted] = [styles(document.head), styles(head)].map(all => all.map(one => one.getAttribute('href')));
    styles(document.head).forEach(one => wanted.includes(one.getAttribute('href')) || one.remove());
    await Promise.all(wanted.filter(href => !old.includes(href)).map(href => new Promise((loaded, failed) => {
        const link = Object.assign(document.createElement('link'), { onload: loaded, onerror: failed });
        document.head.append(Object.assign(link, { rel: 'stylesheet', href }));
    })));
    body.querySelectorAll('noscript').forEach(one => one.remove());
    document.body.className = body.className;
    document.querySelector('main').replaceWith(body.querySelector('main'));
}"""
"""Replaces the content of a page with that of another one, because loading it takes longer than checking it.

DOMParser parses the content of <noscript>, whose <meta http-equiv="refresh"> would reload the page during a crawl.
"""


@pytest.fixture(scope="module")
def world(server_of_file: ZooKeeperServer, tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    """The sites. On the shared server, a session that another file has left would expire, and be listed as lost."""
    with all_states(server_of_file, tmp_path_factory.mktemp("states")) as made:
        yield made


def test_every_view_is_in_the_table() -> None:
    pages = {route.path: route.handler for route in ROUTES if route.is_page}
    assert {pages[path] for path in VIEWS} == set(pages.values())


@pytest.mark.parametrize("case", CASES)
def test_each_state_of_a_view_is_explained_and_accessible(world: World, same_page: Page, case: str) -> None:
    """Axe checks only `main`: the rest is the same on every page, and test_every_page.py checks it."""
    who, path, sentence = CASES[case]

    def markup() -> str:
        text = world.page(who, path)
        return text if sentence in " ".join(Markup(MAIN.findall(text)[0]).text.split()) else ""

    page_text = world.site.wait_for(markup, 0, f"{path} to say: {sentence}")  # a comparison takes a moment
    assert who != "vera" or HIDDEN.findall(page_text) == []
    if same_page.url != world.site.url("/sign-in"):
        same_page.goto(world.site.url("/sign-in"))  # needs no session
    same_page.evaluate(SHOW, page_text)
    assert violations(same_page, "main", last_look=True) == {}


@pytest.mark.parametrize("home", [view.home for view in VIEWS.values() if view.live], ids=str)
def test_pages_contain_the_parts_that_detect_missing_updates(world: World, home: str) -> None:
    """test_print_and_motion.py checks that an outdated page says so."""
    ids = Markup(world.page("ada", home)).attribute("id")
    assert {"live", "live-text", "socket"} <= set(ids)
