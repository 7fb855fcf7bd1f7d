"""A znode that a grant denies looks like one that doesn't exist, in every kind of request."""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace

import pytest
import pytest_asyncio
from aiohttp import ClientSession

from tests.support.deadlines import patience_s
from tests.support.servers.timeouts import LONG_SESSION_S, extend_timeouts
from tests.support.servers.trees import Tree
from tests.support.until import until
from tests.support.website.routes import ROLES_OF_ROUTES
from tests.support.website.signed import by_password, user
from tests.support.website.site import READS, Site, running_site
from tests.support.website.visitors import browser
from tests.support.website.watching import watched
from zkdash.common.clock import now_ms
from zkdash.config.access import GrantConfig
from zkdash.features.recorder.pages import RECORDER
from zkdash.features.sharing.pages import INCOMPLETE_RESULTS_ATTRIBUTE

pytestmark = pytest.mark.zookeeper
GRANTS = (
    GrantConfig("all", role="operator", users=("ada",)),
    GrantConfig("no", role="none", users=("ada",), paths=("/apps/zqdenied",)),
    GrantConfig("part", role="viewer", users=("bob",), paths=("/apps/open",)),
)
DENIED, MISSING = "/apps/zqdenied", "/apps/zqabsent"
BY_PATH = (
    "/clusters/{name}/count", "/clusters/{name}/usage", "/clusters/{name}/changes", "/clusters/{name}/restore",
    "/clusters/{name}/holder", "/clusters/{name}/watchers", "/clusters/{name}/apps/{app}", "/clusters/{name}/znodes",
    "/api/v1/clusters/{name}/znodes", "/api/v1/clusters/{name}/count", "/api/v1/clusters/{name}/export",
    "/api/v1/clusters/{name}/usage", "/api/v1/clusters/{name}/changes", "/api/v1/clusters/{name}/holder",
    "/api/v1/clusters/{name}/watchers",
)  # fmt: skip
"""The routes with a parameter `path`."""
OTHERS = (
    "/clusters/shop/znodes{path}", "/clusters/shop/znodes{path}/below", "/clusters/shop/znodes{path}?tab=children",
    "/clusters/shop/znodes{path}?tab=acl", "/clusters/shop/znodes{path}?raw=1", "/clusters/shop/znodes{path}%01",
    "/clusters/shop/znodes?complete=1&path={path}", "/clusters/shop/znodes/apps?filter={name}",
    "/clusters/shop/znodes/apps?prefix={name}&tree=level", "/search?name=&larger=0B&root={path}",
    "/api/v1/search?name=&larger=0B&root={path}", "/api/v1/search?name={name}", "/search?name={name}",
    "/compare?left=shop:{path}&right=shop:/apps/open", "/api/v1/compare?left=shop:{path}&right=shop:/apps/open",
    "/api/v1/compare?left=shop:/apps/open&right=shop:{path}", "/go?q={path}", "/go?q={path}/be",
    "/api/v1/clusters/shop/export?path={path}&format=tar&acl=1", "/shares/new?of=/clusters/shop/znodes{path}",
    "/live?page=/clusters/shop/usage?path={path}", "/live?page=/clusters/shop/changes?path={path}",
    "/live?page=/clusters/shop/znodes{path}", "/live?page=/clusters/shop/znodes{path}?seen=missing",
    "/live?page=/search?name=%26larger=0B%26root={path}",
)  # fmt: skip
CHANGING = re.compile(
    r'"(?:elapsed|as_of|at|seen_at|time)":[^,}]+|datetime="[^"]+"|\d\d:\d\d(?::\d\d)?|data-(?:at|now|since)="[^"]+"|'
    r"at=\d{4}-[0-9A-Z%.:-]+|reference [0-9a-f]+|; (?:<data[^>]*>)?[0-9.,]+(?:</data>)?/s|"
    r'<data value="[0-9.]+">[0-9.]+</data> s\b|[0-9.]+ (?:ms|s)\b'
)
"""Parts of responses that differ because time passes."""


@pytest.fixture(scope="module", autouse=True)
def patient() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as monkeypatch:
        extend_timeouts(monkeypatch)
        yield


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def site(tmp_path_factory: pytest.TempPathFactory, tree_of_file: Tree) -> AsyncIterator[Site]:
    folder = tmp_path_factory.mktemp("site")
    tree = tree_of_file
    tree.make("/apps/zqdenied", b"hidden")
    tree.make("/apps/zqdenied/below", b"hidden")
    tree.make("/apps/open", b"1")
    access = replace(by_password(folder, user("ada"), user("bob")), grants=GRANTS)
    async with (
        running_site(folder, access=access) as running,
        watched(running, "shop", tree, record=("/",), session_timeout_s=LONG_SESSION_S),
    ):

        async def says_what_is_recorded() -> bool:
            recorder = running.find(RECORDER)
            return bool(recorder.list_problems("shop")) or not await recorder.explain_unknown_state(
                "shop", "/", now_ms()
            )

        await until(says_what_is_recorded, what="recording to begin, or to be impossible")  # pages say which
        yield running


async def answer(session: ClientSession, url: str, path: str) -> tuple[int, str]:
    """Return the complete response about a path, without the path and the time."""
    name = path.rpartition("/")[2]
    async with asyncio.timeout(patience_s()):
        while True:
            async with session.get(url.replace("{path}", path).replace("{name}", name)) as response:
                text = (await response.read()).decode(errors="replace")
                if INCOMPLETE_RESULTS_ATTRIBUTE not in text:
                    return response.status, CHANGING.sub("", text.replace(name, "NAME"))


@pytest.mark.gate
@pytest.mark.only_pushes
@READS
@pytest.mark.parametrize("who", ["ada", "bob"])
async def test_a_denied_znode_looks_like_a_missing_one(site: Site, who: str) -> None:
    assert {("GET", route) for route in BY_PATH} <= ROLES_OF_ROUTES.keys()
    urls = [f"{route.replace('{name}', 'shop').replace('{app}', 'kafka')}?path={{path}}" for route in BY_PATH]

    async with browser(site, who) as session:
        for url in (*urls, *OTHERS):
            assert await answer(session, url, DENIED) == await answer(session, url, MISSING), url
