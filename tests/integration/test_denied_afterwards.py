"""Nothing that was recorded before a denial shows what it denies: on no page, live message, stream or operation.

The URLs come from the route table, the OpenAPI document, the lists of the API, and the links of the pages. So whatever
is added to the site is covered without a change here. A new kind of event must be produced in markers.py.
"""

from __future__ import annotations

import asyncio
import re
from collections import deque
from collections.abc import AsyncIterator, Collection, Iterable, Iterator, Mapping
from contextlib import AsyncExitStack
from dataclasses import replace
from functools import cache, partial
from html import unescape
from http import HTTPStatus
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import pytest
from aiohttp import ClientSession

from tests.support.builders.made_up_log import MadeUpLog
from tests.support.deadlines import patience_s
from tests.support.fakes.webhook import receiver, status
from tests.support.servers.light_client import reading
from tests.support.servers.timeouts import LONG_SESSION_S, extend_timeouts
from tests.support.servers.trees import Tree
from tests.support.services.alerting import route
from tests.support.until import until
from tests.support.website.markers import ADDRESS, CLUSTER, HIDDEN, SERVER, Planter, is_marked
from tests.support.website.routes import ROUTES
from tests.support.website.signed import OURS, by_password, user
from tests.support.website.site import Site, config_of, running_site
from tests.support.website.team_views import find_route
from tests.support.website.visitors import Listener, browser, listening, share, sockets_of
from tests.support.website.watching import watched
from zkdash.access.throttle import GuessThrottle
from zkdash.alerts.causes import get_cause_name
from zkdash.common.events import Cause, EventKind
from zkdash.config.access import GrantConfig
from zkdash.config.folders import FolderConfig
from zkdash.config.rules import ZNODE_RULE, ZnodeCondition, ZnodeRuleConfig, rule_options
from zkdash.config.web import SharingConfig, StatusConfig
from zkdash.features.forecast.weekly import WeeklyMessages
from zkdash.features.sharing import entrance
from zkdash.features.sharing.pages import INCOMPLETE_RESULTS_ATTRIBUTE
from zkdash.web.core.visibility import MOMENT_ROUTES

pytestmark = [pytest.mark.gate, pytest.mark.zookeeper, pytest.mark.usefixtures("sqlite_without_thread")]
BEFORE = (GrantConfig("admins", role="admin", users=("root", "dana")),)
AFTERWARDS = (
    *BEFORE,
    GrantConfig("denied", role="none", users=("dana",), paths=(HIDDEN,)),
    GrantConfig("guest", role="operator", users=("guest",), clusters=(CLUSTER,), paths=("/public",)),
    GrantConfig("neighbour", role="operator", users=("neighbour",), clusters=("team",)),
)
RESTRICTED = ("dana", "guest", "neighbour")
VALUES = {"name": CLUSTER, "server": SERVER, "route": "ops", "app": "locks", "page": "house", "path": ""}
"""Parameters of routes other than ids. Routes with any other one are only reached through links."""
QUERIES = {
    "/search": "name=&larger=0B",
    "/timeline": "view=events",
    "/compare": f"left={CLUSTER}:/&right={CLUSTER}:/public",
    "/audit": "action=silence-create,share-create,view-save,token-create",
    "/go": "q=/zq",
    "/files": "folder=backup",
    "/api/v1/events": "limit=500",
    "/api/v1/incidents": "limit=500",
}
"""Parameters without which a page, or its counterpart in the API, shows less."""
MOMENT = f"{CLUSTER}~backup~0x3"
"""The tree after the three creations in the files "backup"."""
URLS_OF_MOMENT = (
    *(route.format(**VALUES | {"name": MOMENT}) for route in sorted(MOMENT_ROUTES)),
    f"/search?name=&larger=0B&cluster={MOMENT}",
    f"/compare?left={MOMENT}:/&right={CLUSTER}:/public",
)
CROWDED = 3
"""A znode with so many children gets a forecast."""
STREAM = "/api/v1/events/stream?after=0"
MUST_SHOW_MARKERS = {
    "/", "/timeline", "/timeline/events/{id}", "/timeline/events/{id}/story", "/timeline/events/{id}/story.md",
    "/timeline/outages/{id}", "/timeline/outages/{id}/story.md",
    "/alerts", "/alerts/history", "/alerts/incidents/{id}", "/alerts/deliveries/{id}",
    "/alerts/silences/{id}", "/audit", "/account/everybody", "/shares", "/views", "/next", "/search", "/compare",
    "/clusters/{name}", "/clusters/{name}/charts", "/clusters/{name}/servers/{server}", "/clusters/{name}/losses",
    "/clusters/{name}/clients", "/clusters/{name}/usage", "/api/v1/audit", "/api/v1/events", "/api/v1/incidents",
    "/api/v1/deliveries/{id}", "/api/v1/forecasts", "/api/v1/clusters/{name}/export",
    "/api/v1/alert-routes/{route}/replay", "/files", "/notes", "/notes/public/{id}",
}  # fmt: skip
"""Somebody who may see everything finds markers at least here. Otherwise, finding none would prove nothing."""


@pytest.fixture(autouse=True)
def marked_client(tree: Tree) -> Iterator[None]:
    """Keep a client connected from the marked address."""
    with reading(tree.server, tree.root, 5, ADDRESS):
        yield


@pytest.fixture
async def site(tmp_path: Path, tree: Tree, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Site]:
    """A site that only admins can see, with markers in a cluster and in the answers of a receiver."""
    extend_timeouts(monkeypatch)
    monkeypatch.setattr(entrance, "MIN_REJECTION_TIME_S", 0.0)
    monkeypatch.setattr(GuessThrottle, "delay_s", lambda _self, _place: 0.0)
    monkeypatch.setattr("zkdash.znodes.usage.MIN_CROWDED_CHILDREN", CROWDED)
    monkeypatch.setattr("zkdash.features.forecast.checks.is_near_max_buffer", lambda size_bytes: size_bytes > 8)
    tree.make("/public/notice", b"hello")
    tree.make(f"{HIDDEN}/zqchild", b"zqdata")
    for number in range(CROWDED):
        tree.make(f"{HIDDEN}/zqchild/{number}")
    access = replace(by_password(tmp_path, *map(user, ("root", *RESTRICTED))), grants=BEFORE)
    rule = ZnodeRuleConfig("present", f"{HIDDEN}/*", ZnodeCondition("exists"))
    statuses = (StatusConfig("house", ("*",), public=True, hostnames=True),)

    async with AsyncExitStack() as stack:
        there = await stack.enter_async_context(receiver())
        there.otherwise = status(400, f"can't read {HIDDEN}")
        ops = route(there, group_wait_s=0.0, on=frozenset({"*"}), weekly=True)
        running = await stack.enter_async_context(running_site(tmp_path, access=access, routes=(ops,)))
        running.platform.config = replace(
            running.platform.config, znode_rules=(rule,), sharing=SharingConfig(statuses=statuses)
        )
        await stack.enter_async_context(
            watched(running, CLUSTER, tree, record=("/",), session_timeout_s=LONG_SESSION_S)
        )
        offer_files(running, tmp_path / "backup")
        yield running


def offer_files(site: Site, folder: Path) -> None:
    """Configure files of the cluster, with markers in them."""
    log = MadeUpLog()
    log.create("/public")
    log.create(f"{HIDDEN}/zqchild", b"zqdata")
    backup = FolderConfig("backup", folder=log.write_to(folder), cluster=CLUSTER)
    site.platform.config = replace(site.platform.config, clusters=(config_of(CLUSTER),), folders=(backup,))


def pick_one_of_each_route(urls: Iterable[str]) -> list[str]:
    """Return the first URL of each route."""
    by_route: dict[str, str] = {}
    for url in urls:
        by_route.setdefault(find_route(url), url)
    return list(by_route.values())


async def fetch(session: ClientSession, url: str) -> str:
    """Return the headers and the body of a response, once its results are complete."""
    async with asyncio.timeout(patience_s()):
        while True:
            async with session.get(url, allow_redirects=False) as response:
                text = (await response.read()).decode(errors="replace")
            assert response.status != 500, url
            if INCOMPLETE_RESULTS_ATTRIBUTE not in text and response.status != HTTPStatus.ACCEPTED:
                return f"{dict(response.headers)}\n{text}"


async def fetch_all(session: ClientSession, urls: Iterable[str]) -> dict[str, str]:
    return {url: await fetch(session, url) for url in urls}


def find_marked(texts: Mapping[str, str]) -> list[str]:
    return [url for url, text in texts.items() if is_marked(text)]


async def shows_marker(session: ClientSession, url: str) -> bool:
    return is_marked(await fetch(session, url))


async def list_ids(root: ClientSession, path: str) -> list[str]:
    """Return the ids of records that a route with {id} can show, from their list in the API."""
    kind = path.partition("/{id}")[0].rpartition("/")[2].replace("maintenance", "silences")
    async with root.get(f"/api/v1/{kind}?{QUERIES.get(f'/api/v1/{kind}', '')}") as response:
        records = (await response.json())[kind]

    if kind not in ("events", "incidents"):
        return [str(record["id"]) for record in records]

    # Lists show them all. To save time, only one of each family gets its own pages.
    chosen = {}
    for record in records:
        family = get_cause_name(record["rule"] or "") if is_marked(record["reason"]) else ""
        is_released = str(record["subject"]).endswith("-old")
        chosen[record.get("kind"), record["cause"], family, is_released] = str(record["id"])
    return list(chosen.values())


async def fill_in(root: ClientSession, path: str) -> list[str]:
    """Return the URLs of a route."""
    url = re.sub(r"\{(\w+)\}", lambda match: VALUES.get(match[1], match[0]), path)
    if "{id}" in url:
        is_in_api = not path.startswith(("/notes/", "/shares/"))
        ids = await list_ids(root, path) if is_in_api else ["1"]
        return [url.replace("{id}", record_id) for record_id in ids]
    if "{" in url:
        return []
    query = QUERIES.get(path) or QUERIES.get(path.removeprefix("/api/v1"))
    return [f"{url}?{query}", url] if query else [url]


async def list_operations(root: ClientSession) -> list[tuple[str, str]]:
    """Return the method and the path of each operation in the OpenAPI document."""
    async with root.get("/api/openapi.json") as response:
        paths = (await response.json())["paths"]
    return [(method.upper(), path) for path in paths for method in paths[path]]


async def crawl(session: ClientSession, urls: Iterable[str]) -> dict[str, str]:
    """Fetch these URLs, and follow each kind of link once: each route with each set of parameters."""

    @cache
    def to_kind(url: str) -> tuple[str, ...]:
        return find_route(url), *sorted(parse_qs(urlsplit(url).query))

    waiting = deque(urls)
    kinds = {to_kind(url) for url in waiting}
    texts = {}
    while waiting:
        url = waiting.popleft()
        texts[url] = await fetch(session, url)
        for link in map(unescape, re.findall(r'(?:href|hx-get|data-src)="(/[^"#]*)', texts[url])):
            # A page repeats what its own URL says.
            if to_kind(link) not in kinds and not is_marked(link) and not link.startswith("/static/"):
                kinds.add(to_kind(link))
                waiting.append(link)
    return texts


async def discover(root: ClientSession) -> dict[str, str]:
    """Return all that somebody can read who may see everything, by URL."""
    paths = [page.name for page in ROUTES if page.method == "GET"]
    paths += [path for method, path in await list_operations(root) if method == "GET"]
    urls = []
    for path in dict.fromkeys(paths):
        urls += await fill_in(root, path)
    return await crawl(root, [*urls, *URLS_OF_MOMENT])


async def write_free_text(site: Site, root: ClientSession) -> None:
    """Let an admin name the hidden znode and the client wherever people can type something."""
    texts = (f"moving {HIDDEN}/zqchild", f"blocking {ADDRESS}", f"the znode {HIDDEN[1:]} again")
    incidents = [incident for incident in await site.platform.alerts.incidents() if incident.is_open]
    for number, incident in enumerate(incidents):
        await site.platform.alerts.actions.acknowledge(incident.id, "root", texts[number % len(texts)])

    for text in texts:
        draft = {"matchers": {"clusters": [CLUSTER]}, "lasts": "1h", "reason": text}
        async with root.post("/api/v1/silences", json=draft, headers=OURS) as response:
            assert response.status == 201

    # Notes are published on purpose, but status pages don't show this incident.
    minor = next(incident for incident in incidents if incident.rule == "slow" and not incident.subject)
    forms = {
        f"/alerts/incidents/{minor.id}/note": {"text": texts[0]},
        "/shares": {"of": "/timeline", "title": texts[0], "lasts": "7d", "kind": "live"},
        "/views": {"of": "/timeline", "name": texts[0], "for": "team", "pinned": ""},
        "/account/tokens": {"name": texts[0], "role": "viewer", "clusters": "", "lasts": "7"},
    }
    for url, form in forms.items():
        async with root.post(url, data=form, headers=OURS) as response:
            assert response.ok, url


async def forecast_trouble(site: Site, root: ClientSession) -> None:
    """Let a count find a hidden znode with too many children, and send the weekly message about it."""
    await fetch(root, f"/api/v1/clusters/{CLUSTER}/usage")
    await site.service(WeeklyMessages).send()


def deny(site: Site) -> None:
    """Add the grants, and a cluster of another team on the same servers, as a reload does."""
    access = replace(site.platform.config.access, grants=AFTERWARDS)
    site.platform.config = replace(site.platform.config, access=access)
    site.platform.access.reload(access)
    site.platform.clusters.paths = [CLUSTER, "team"]
    site.bus.PubSub.publish("Clusters.changed!")


async def operate(root: ClientSession, session: ClientSession) -> dict[str, str]:
    """Call each operation of the API that changes something. Returns the answers."""
    answers = {}
    for method, path in await list_operations(root):
        if method == "GET":
            continue
        for url in (await fill_in(root, path))[:3]:
            async with session.request(method, url, json={}, headers=OURS) as response:
                assert response.status != 500, url
                answers[f"{method} {url}"] = await response.text()
    return answers


def has_heard_event(listeners: Collection[Listener], event_id: int) -> bool:
    """Return whether an event has arrived both in the stream and on an open timeline."""
    signs = (f'{{"id":{event_id},', f'id="event-{event_id}"')
    return all(any(sign in listener.heard for listener in listeners) for sign in signs)


@pytest.mark.slow
@pytest.mark.timeout(30 * patience_s())  # hundreds of its URLs show a whole outage, to each of four users
async def test_nothing_shows_what_was_denied_after_it_was_recorded(site: Site, tree: Tree) -> None:
    planter = Planter(site)
    await planter.plant()
    events = await site.platform.events.find(limit=1000)
    assert {event.kind for event in events} == set(EventKind)
    assert {event.cause for event in events} == set(Cause)
    assert {event.rule for event in events} - {""} == {*rule_options(), ZNODE_RULE}

    async with AsyncExitStack() as stack:
        root, dana, stranger = [await stack.enter_async_context(browser(site, name)) for name in ("root", "dana", "")]
        await forecast_trouble(site, root)
        await until(lambda: any(sent and sent.tries for sent in site.bus.heard["Delivery.changed!"]), what="a refusal")
        # The second message follows the first after a second. A silence that begins earlier would mute it.
        await until(partial(shows_marker, root, "/api/v1/alert-routes/ops/replay"), what="a message with a marker")
        await write_free_text(site, root)

        everything = await discover(root)
        marked = find_marked(everything)
        assert MUST_SHOW_MARKERS - {find_route(url) for url in marked} == set()
        assert f"/api/v1/clusters/{MOMENT}/export" in marked
        links_by_url = await share(dana, pick_one_of_each_route(marked))
        links = [link for links_of_url in links_by_url.values() for link in links_of_url]
        shared = await fetch_all(stranger, links)
        assert len(find_marked(shared)) > len(links) / 2

        await stack.enter_async_context(watched(site, "team", tree, "/public", session_timeout_s=LONG_SESSION_S))
        deny(site)
        visitors = {name: await stack.enter_async_context(browser(site, name)) for name in RESTRICTED}

        urls = list(dict.fromkeys([*marked, *pick_one_of_each_route(everything)]))
        for name, session in visitors.items():
            own_urls = [url.replace(CLUSTER, "team") for url in urls] if name == "neighbour" else urls
            assert find_marked(await fetch_all(session, own_urls)) == [], name
        assert find_marked(await fetch_all(stranger, links)) == []
        again = await fetch_all(root, pick_one_of_each_route(marked))
        assert again.keys() - find_marked(again) == set(), "the denial changes nothing for others"

        sockets = sockets_of(everything[url] for url in again) | {STREAM}
        async with AsyncExitStack() as open_pages:
            listeners = {}
            for name, session in {**visitors, "root": root}.items():
                listeners[name] = await open_pages.enter_async_context(listening(session, sockets))
            of_links = sockets_of(shared.values())
            listeners["stranger"] = await open_pages.enter_async_context(listening(stranger, of_links))
            last_id = await planter.plant_again()
            for name in ("root", "dana", "guest"):
                await until(partial(has_heard_event, listeners[name].values(), last_id), what=f"news for {name}")
        for name, by_url in listeners.items():
            marked_sockets = find_marked({url: socket.heard for url, socket in by_url.items()})
            assert bool(marked_sockets) is (name == "root"), (name, marked_sockets)

        for name, session in visitors.items():
            assert find_marked(await operate(root, session)) == [], name
        assert find_marked(await operate(root, root))
