"""When users lose access to data, it disappears from all pages that they or viewers of their links have open.

URLs come from the route table, websockets and links from the pages themselves, so whatever is added to the site is
covered without a change here.
"""

from __future__ import annotations

import re
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from functools import partial
from itertools import product
from pathlib import Path
from urllib.parse import quote

import orjson
import pytest
from aiohttp import ClientSession

from tests.support.builders.observations import connected, lost, suspended
from tests.support.servers.timeouts import LONG_SESSION_S, extend_timeouts
from tests.support.servers.trees import Tree
from tests.support.until import until
from tests.support.website.routes import ROLES_OF_ROUTES
from tests.support.website.signed import OURS, by_password, user
from tests.support.website.site import Site, running_site
from tests.support.website.visitors import Listener, browser, listening, share, sockets_of
from tests.support.website.watching import watched
from zkdash.access.throttle import GuessThrottle
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.config.access import GrantConfig, write_users
from zkdash.features.sessions import queries
from zkdash.features.sessions.losses import LostSession
from zkdash.features.sharing import entrance
from zkdash.web.live.sessions import SESSIONS

pytestmark = [pytest.mark.gate, pytest.mark.usefixtures("sqlite_without_thread")]
GRANTS = (
    GrantConfig("shop", role="operator", users=("ada",), clusters=("shop",)),
    GrantConfig("vault", role="operator", groups=("vaults",), clusters=("vault",)),
    GrantConfig("never", role="none", users=("ada",), clusters=("vault",), paths=("/never",)),
    GrantConfig("leavers", role="none", groups=("leavers",), clusters=("vault",)),
    GrantConfig("root", role="admin", users=("root",)),
)
PLACES = (("shop", "apps/inner"), ("shop", "apps/plain"), ("vault", "apps"))
"""The requested clusters and znodes. Names that may disappear start with zq, and aren't in any URL."""
QUERIES = {
    "/search": "name=&larger=0B",
    "/api/v1/search": "name=&larger=0B",
    "/compare": "left=shop:/apps&right=vault:/apps",
    "/api/v1/compare": "left=shop:/apps&right=vault:/apps",
    "/api/v1/clusters/{name}/znodes": "path=/{path}",
    "/api/v1/clusters/{name}/export": "path=/{path}",
    "/go": "q=vault",
}
"""Parameters for routes that return nothing, or less, without them."""


@dataclass(frozen=True)
class Change:
    """A change that hides all names that start with `lost`; `told` is whether they were shown before."""

    lost: str
    make: Callable[[Site, Path], Awaitable[None]]
    told: bool = True
    of_tokens: bool = False


async def put_into(site: Site, folder: Path, *groups: str) -> None:
    write_users(folder / "users", [user("ada", *groups), user("root")])
    await site.platform.access.reload_and_clean_up()


async def deny(site: Site, **what: tuple[str, ...]) -> None:
    denial = GrantConfig("new", role="none", users=("ada",), **what)
    site.platform.access.reload(replace(site.platform.config.access, grants=(*GRANTS, denial)))


async def revoke_tokens(site: Site) -> None:
    for token in site.platform.access.tokens.list_entries("ada"):
        await site.platform.access.revoke(token)


async def mask_colours(site: Site) -> None:
    masking = site.platform.config.masking
    site.platform.config = replace(site.platform.config, masking=replace(masking, fields=(*masking.fields, "colour")))
    site.bus.PubSub.publish("Clusters.changed!")  # as a reload does


async def restore(site: Site, folder: Path) -> None:
    """Restore ada's initial permissions."""
    site.platform.access.reload(replace(site.platform.config.access, grants=GRANTS))
    await put_into(site, folder, "vaults")


async def unwatch(site: Site) -> None:
    site.remove("vault")


CHANGES = {
    "token revoked": Change("zq", lambda site, _: revoke_tokens(site), of_tokens=True),
    "masking rule added": Change("zqcolour", lambda site, _: mask_colours(site)),
    "grant narrowed": Change("zqinner", lambda site, _: deny(site, paths=("/apps/inner",))),
    "cluster denied": Change("zqvault", lambda site, _: deny(site, clusters=("vault",))),
    "denying group added": Change("zqvault", lambda site, folder: put_into(site, folder, "vaults", "leavers")),
    "group removed": Change("zqvault", lambda site, folder: put_into(site, folder)),
    "cluster removed": Change("zqnever", lambda site, _: unwatch(site), told=False),
}
"""The changes run one after another on the same site. Those that can be undone are undone before the next one."""


def fire(site: Site, cluster: str, reason: str) -> None:
    """Make a rule fire for a cluster."""
    firing = Observation(cluster, now_ms(), EventKind.RULE, Cause.FIRING, rule="server-down", subject=reason)
    site.platform.events.record(replace(firing, severity=Severity.CRITICAL, reason=reason))


@pytest.fixture
async def site(tmp_path: Path, tree: Tree, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Site]:
    """Two clusters that ada operates, except for a path. One of them had an outage that ended a session."""
    extend_timeouts(monkeypatch)
    monkeypatch.setattr(entrance, "MIN_REJECTION_TIME_S", 0.0)
    monkeypatch.setattr(GuessThrottle, "delay_s", lambda _self, _place: 0.0)
    tree.make("/shop/apps/plain", b'{"colour": "zqcolour", "n": 1}')
    tree.make("/shop/apps/inner", b"zqinner-data")
    tree.make("/shop/apps/inner/zqinner-child")
    tree.make("/vault/apps", b"zqvault-data")
    tree.make("/vault/apps/zqvault-child")
    tree.make("/vault/never", b"zqnever-data")
    access = replace(by_password(tmp_path, user("ada", "vaults"), user("root")), grants=GRANTS)
    async with (
        running_site(tmp_path, access=access) as running,
        watched(running, "shop", tree, "/shop", session_timeout_s=LONG_SESSION_S),
        watched(running, "vault", tree, "/vault", session_timeout_s=LONG_SESSION_S),
    ):
        now = now_ms()
        for observation in (
            suspended("vault", now - 90_000),
            lost("vault", now - 80_000),
            connected("vault", now - 60_000),
        ):
            running.platform.events.record(observation)
        gone = f"{running['vault'].config.path}/never/zqnever-session"
        session = LostSession("0x1", "10.0.0.7", "zk1:2181", 9000, None, now - 89_000, now - 80_000, None, 1, (gone,))
        row = {"cluster": "vault", "first": now - 80_000, "last": now - 80_000, "number": 1, "kind": "client"}
        row |= {"subject": "10.0.0.7", "sentence": "10.0.0.7 lost its session", "evidence": "[]", "announced": "client"}
        await running.platform.store.write(queries.save_loss, 0, row | {"sessions": orjson.dumps([session]).decode()})
        fire(running, "vault", "zqvault-reason")
        await until(lambda: any(one.rule for one in running.bus.heard["Event.recorded!"]), what="what happened")
        yield running


def site_of(site: Site):  # type: ignore[no-untyped-def]  # aiohttp's Application
    return site.client.server.app  # type: ignore[attr-defined]  # of a TestServer


async def addresses(site: Site) -> list[str]:
    """Return the URLs of every GET route, for each cluster and znode and for the latest records."""
    records = {"events": [one.id for one in await site.platform.events.find(limit=4)]}
    incidents = [one.id for one in await site.platform.alerts.incidents()]
    urls = []
    for (method, route), (cluster, path) in product(ROLES_OF_ROUTES, PLACES):
        if method != "GET" or route.startswith(("/s/", "/sign-in")):
            continue
        url = f"{route}?{QUERIES[route]}" if route in QUERIES else route
        url = url.replace("{name}", cluster).replace("{path}", path)
        numbers = next((records[kind] for kind in records if kind in route), incidents)
        urls += [url.replace("{id}", f"{number}") for number in numbers] if "{id}" in url else [url]
    return list(dict.fromkeys(urls))


async def telling(session: ClientSession, urls: Iterable[str], word: str) -> dict[str, str]:
    """Return the URLs whose responses show it, with their texts."""
    texts = {}
    for url in urls:
        async with session.get(url) as answer:
            text = (await answer.read()).decode(errors="replace")
            assert answer.status != 500, url
        if word in text:
            texts[url] = text
    return texts


def have_heard(listeners: dict[str, Listener], news: str) -> bool:
    """Return whether all listeners that receive events and changes of znodes have received the news.

    A comparison doesn't say what has changed, but that it's done.
    """
    changed = re.compile("|".join(f"znodes{re.escape(quote(f'/{path}', safe=''))}(%3F|$)" for _, path in PLACES))
    return all(
        ('data-phase="done"' if "compare" in url else news) in listener.heard
        for url, listener in listeners.items()
        if "stream" in url or changed.search(url) or ("compare" in url and 'id="run"' in listener.heard)
    )


async def test_revoked_access_disappears_from_open_pages(site: Site, tree: Tree, tmp_path: Path) -> None:
    every = await addresses(site)
    async with AsyncExitStack() as stack:
        ada, root, stranger = [await stack.enter_async_context(browser(site, who)) for who in ("ada", "root", "")]
        texts = await telling(ada, every, "")
        links = await share(ada, [url for url, text in texts.items() if "zq" in text or "/vault" in url])
        for name, change in CHANGES.items():
            await restore(site, tmp_path)
            pages = await telling(ada, [url for url, text in texts.items() if change.lost in text], change.lost)
            assert bool(pages) is change.told, (name, list(pages))
            pages = pages or texts
            shared = [link for url in pages for link in links.get(url, ())]
            assert bool(await telling(stranger, shared, change.lost)) is change.told, name
            async with AsyncExitStack() as during:
                script = await during.enter_async_context(browser(site, Authorization=f"Bearer {await token(ada)}"))
                urls = sockets_of(pages.values()) | {"/api/v1/events/stream?after=0"}
                early = {who: await during.enter_async_context(listening(who, urls)) for who in (ada, script)}

                await change.make(site, tmp_path)
                await site_of(site)[SESSIONS].close_outdated()
                for one in (*early[ada].values(), *early[script].values()):
                    one.heard = ""
                late = {who: await during.enter_async_context(listening(who, urls)) for who in (ada, script, root)}
                news = f"after {name}"
                tree.client.set(f"{tree.root}/shop/apps/plain", b'{"colour": "zqcolour", "n": "%s"}' % news.encode())
                tree.client.set(f"{tree.root}/shop/apps/inner", f"zqinner {news}".encode())
                tree.client.set(f"{tree.root}/vault/apps", f"zqvault {news}".encode())
                fire(site, "vault", f"zqvault {news}")
                await until(partial(have_heard, late[root], news), 20, f"what happens {news}")
                losers = (script,) if change.of_tokens else (ada, script)
                heard = [one.heard for who in losers for one in (*early[who].values(), *late[who].values())]
                assert [text for text in heard if change.lost in text] == [], name
                assert list(await telling(script, pages, change.lost)) == [], name
                if not change.of_tokens:
                    assert list(await telling(ada, pages, change.lost)) == [], name
                    assert list(await telling(stranger, shared, change.lost)) == [], name


async def token(session: ClientSession) -> str:
    """Create an access token."""
    form = {"name": "x", "role": "operator", "clusters": "", "lasts": "7"}
    async with session.post("/account/tokens", data=form, headers=OURS) as made:
        return re.findall(r"zkd_[\w-]{43}", await made.text())[0]
