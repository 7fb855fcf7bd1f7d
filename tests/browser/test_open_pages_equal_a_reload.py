"""Every live page is left open through random changes, and then compared with a reload. SEED=7 makes other changes."""

from __future__ import annotations

import os
import random
import re
import time
from collections.abc import Callable, Iterator
from urllib.parse import urlencode

import pytest
from playwright.sync_api import Page, expect

from tests.browser.conftest import MakeProcess, OpenPage
from tests.support.browser.live_pages import STOP_CLOCKS
from tests.support.browser.outline import difference_from
from tests.support.builders.config import QUIET
from tests.support.deadlines import SESSION_TIMEOUT_S, patience_s
from tests.support.fakes.webhook import HookSink
from tests.support.network.faults import Proxy
from tests.support.network.http import OUR_FORM, request
from tests.support.processes.share_links import share
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.trees import Tree
from tests.support.website.routes import LIVE_PAGES
from zkdash.features.timeline.address import View
from zkdash.web.live.service import MAX_CHECK_INTERVAL_S

SEED = int(os.environ.get("SEED", "1"))
CHANGES_PER_ROUND = 3
OTHERS = [f"c{number:02}" for number in range(1, 15)]
"""The clusters besides prod. With all of them, the overview has rows only for those that need attention."""
BRANCHES = ("/app", "/app/selected")


class World:
    """A zkdash with many clusters, each behind a link that can be cut, and the things that can happen to them."""

    def __init__(self, tree: Tree, links: dict[str, Proxy], sink: HookSink, zkdash: MakeProcess) -> None:
        self.random = random.Random(SEED)
        self.tree = tree
        self.links = links
        self.sink = sink
        self.configured = list(OTHERS)
        self.label = "Production"
        self.lost: set[str] = set()
        self.dash = zkdash(config=self.config())

    def config(self) -> str:
        defaults = f"[zookeeper]\nsession_timeout = {SESSION_TIMEOUT_S}s\n"
        prod = f"[zookeeper:prod]\nservers = {self.tree.address}\nlabel = {self.label}\nrecord = /\n"
        prod += "session_timeout = 30s\n"
        others = "".join(
            f"[zookeeper:{name}]\nservers = {self.links[name].address}\nprobe = no\napp = off\n"
            for name in self.configured
        )
        return f"{QUIET}\n{defaults}{prod}{others}{self.sink.config(group_wait='0s')}"

    def start(self) -> None:
        """Start with an incident, a delivery, a silence and an application, so that each has a page."""
        self.tree.make("/app/selected", b"0")
        self.tree.make("/locks/checkout/0123456789abcdef0123456789abcdef__lock__", ephemeral=True, sequence=True)
        self.dash.start()
        self.wait_for_states()
        self.links["c01"].refuse()
        self.lost.add("c01")
        self.dash.wait_for(lambda: self.dash.api("/deliveries")["deliveries"], 0, "a delivery")
        self.post("/alerts/silences", clusters="c02", lasts="1h", reason="maintenance", by="ada")
        self.dash.wait_for(lambda: self.dash.get("/clusters/prod/apps/locks").status == 200, 0, "the lock")

    def wait_for_states(self) -> None:
        wanted = {name: "LOST" if name in self.lost else "CONNECTED" for name in ("prod", *self.configured)}

        def states() -> dict[str, str]:
            return {cluster["name"]: cluster["state"] for cluster in self.dash.api("/clusters")["clusters"]}

        self.dash.wait_for(lambda: states() == wanted, 0, f"the states {wanted}")

    def post(self, path: str, **form: str) -> None:
        answer = request(self.dash.port, "POST", path, headers=OUR_FORM, body=urlencode(form).encode())
        assert answer.status == 303, answer.text

    def urls_of(self, route: str) -> list[str]:
        """Return the URLs with which to open a live page. Fails for a new parameter, which needs a value here."""
        examples = {
            "/": ["/", "/?view=wall", "/?state=lost", "/?sort=-cluster"],
            "/timeline": [f"/timeline?view={view}" for view in View],
            "/search": ["/search?cluster=prod&name=selected"],
            "/compare": ["/compare?left=prod:/app&right=prod:/locks"],
            "/clusters/{name}": ["/clusters/prod", "/clusters/c01"],
            "/s/{token}": [share(self.dash.port, "/")] if "token" in route else [],
        }
        if route in examples:
            return examples[route]
        values = {"name": "prod", "server": self.tree.server.address, "address": "127.0.0.1", "route": "sink"}
        values |= {"app": "locks", "path": "app/selected"}
        if kind := re.fullmatch(r"/(?:alerts|timeline)/(\w+)/\{id\}", route):
            values["id"] = self.dash.api(f"/{kind[1]}")[kind[1]][0]["id"]
        if route.endswith("/story"):
            values["id"] = self.dash.api("/outages")["outages"][0]["event_id"]
        return [route.format_map(values)]

    # Changes

    def changes(self) -> list[Callable[[], None]]:
        """Return each kind of change at least once, in a random order."""
        changes = [
            *(self.lose_one, self.lose_batch, self.lose_batch, self.heal_one, self.heal_batch),
            *(self.acknowledge, self.silence, self.end_silence),
            *(self.reconfigure, self.reconfigure, self.change_znodes, self.change_znodes),
        ]
        self.random.shuffle(changes)
        return changes

    def some_of(self, names: set[str], count: int) -> list[str]:
        return self.random.sample(sorted(names), min(count, len(names)))

    def lose_one(self) -> None:
        self.lose(1)

    def lose_batch(self) -> None:
        self.lose(self.random.randint(2, 4))

    def lose(self, count: int) -> None:
        for name in self.some_of(set(self.configured) - self.lost, count):
            self.links[name].refuse()
            self.lost.add(name)

    def heal_one(self) -> None:
        self.heal(1)

    def heal_batch(self) -> None:
        self.heal(self.random.randint(2, 4))

    def heal(self, count: int) -> None:
        for name in self.some_of(self.lost, count):
            self.links[name].heal()
            self.lost.remove(name)

    def acknowledge(self) -> None:
        names = {"c01", *self.some_of(self.lost & set(self.configured), 1)}
        self.post("/acknowledge", clusters=",".join(sorted(names)), by="ada")

    def silence(self) -> None:
        self.post("/alerts/silences", clusters=self.random.choice(self.configured), lasts="1h", reason="why", by="bob")

    def end_silence(self) -> None:
        first = min(silence["id"] for silence in self.dash.api("/silences")["silences"])
        self.post(f"/alerts/silences/{first}/end", by="ada")

    def reconfigure(self) -> None:
        """Remove so many clusters that each of the others has a row, or add them again. Give prod a new label."""
        removed = self.some_of(set(OTHERS) - {"c01"}, 4) if self.configured == OTHERS else []
        self.configured = [name for name in OTHERS if name not in removed]
        self.label = f"Production {self.random.randrange(100)}"
        self.dash.configure(self.config())
        self.dash.sighup()
        self.wait_for_states()

    def change_znodes(self) -> None:
        client, root = self.tree.client, self.tree.root
        for branch in BRANCHES:
            children = set(client.get_children(root + branch)) - {"selected"}
            for name in self.some_of(children, 2):
                client.delete(f"{root}{branch}/{name}")
            for letter in self.random.sample("abctuv", 3):
                self.tree.make(f"{branch}/{letter}-", b"new", sequence=True)
        client.set(f"{root}/app/selected", str(self.random.random()).encode())


@pytest.fixture
def world(tree: Tree, proxy: Callable[..., Proxy], zkdash: MakeProcess) -> Iterator[World]:
    links = {name: proxy(tree.server.address) for name in OTHERS}
    with HookSink().serving() as sink:
        world = World(tree, links, sink, zkdash)
        world.start()
        yield world
        world.dash.close()


def assert_equals_reload(page: Page, dash: ZkDashProcess, history: list[str]) -> None:
    """Wait until a page that says "live" equals a reload. Changes take a moment to arrive, and more may follow."""
    deadline = time.monotonic() + patience_s() + MAX_CHECK_INTERVAL_S
    while difference := difference_from(page, dash.get(page.url.removeprefix(dash.url(""))).body.decode()):
        assert time.monotonic() < deadline, f"{page.url}, with SEED={SEED} after {', '.join(history)}:\n{difference}"
        page.wait_for_timeout(250)
    expect(page.locator("#live")).to_have_text("live")
    assert page.evaluate("window.neverReloaded"), page.url


@pytest.mark.alone
@pytest.mark.timeout(40 * patience_s())
def test_every_open_page_equals_a_reload_after_random_changes(world: World, open_page: OpenPage) -> None:
    context = open_page(own=True, reduced_motion="reduce").context
    context.add_init_script(STOP_CLOCKS)  # a new websocket would bring all content, and so hide a wrong update
    pages, errors = [], []
    context.on("weberror", lambda error: errors.append(error.error))
    for route in LIVE_PAGES:
        for url in world.urls_of(route):
            context.clear_cookies()  # with the clusters that were visited
            page = context.new_page()
            page.set_viewport_size({"width": 800, "height": 100})  # so that there is little to paint
            assert page.goto(world.dash.url(url)).status == 200, url
            expect(page.locator("#live")).to_have_text("live")
            page.evaluate("window.neverReloaded = true")
            pages.append(page)

    history = []
    for count, change in enumerate(world.changes(), 1):
        change()
        history.append(change.__name__)
        if count % CHANGES_PER_ROUND == 0:
            world.wait_for_states()
            for page in pages:
                assert_equals_reload(page, world.dash, history)
    assert errors == []
    assert world.dash.page_repairs() == {"missing": 0, "ids": 0, "skipped": 0}
