"""Hosts of 120 characters and paths of 200 wherever they appear: no overflow, both ends visible, copied in full."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from urllib.parse import quote

import pytest
from playwright.sync_api import Page, expect

from tests.conftest import kazoo_client
from tests.support.browser.overflow import spills
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.timeouts import LONG_SESSION_S
from tests.support.servers.zookeeper import ZooKeeperServer

OpenPage = Callable[..., Page]
HOST = ("zookeeper-0." + "production-eu-central-1." * 5)[:110] + ".test:2181"
PATH = "/shops/" + "configuration-of-all-services/" * 6 + "feature-flags"
PAGES = {
    "overview": "/",
    "wall": "/?view=wall",
    "cluster": "/clusters/far",
    "server": "/clusters/far/servers/HOST",
    "charts": "/clusters/far/charts",
    "clients": "/clusters/far/clients",
    "timeline": "/timeline",
    "alerts": "/alerts",
    "history of alerts": "/alerts/history",
    "incident": "/alerts/incidents/1",
    "event": "/timeline/events/EVENT",
    "znodes of it": "/clusters/far/znodes/",
    "znode": "/clusters/prod/znodesPATH",
    "stat": "/clusters/prod/znodesPATH?tab=stat",
    "children": "/clusters/prod/znodesPATH?tab=children",
    "held by": "/clusters/prod/holder?path=PATH",
    "watchers": "/clusters/prod/watchers?path=PATH",
    "count": "/clusters/prod/count?path=PATH",
    "usage": "/clusters/prod/usage?path=PATH",
    "search": "/search?name=flags&cluster=prod",
    "compare": "/compare?left=prod:PATH&right=prod:/shops",
    "go": "/go?q=HOST",
    "saved views": "/views?of=/clusters/prod/znodesPATH",
    "new share": "/shares/new?of=/clusters/prod/znodesPATH",
}
WITHOUT = ("/alerts/silences", "/status/house")
"""Pages that show none of these names."""
WIDTHS = (360, 1280)
BOTH_ENDS = """() => [...document.querySelectorAll('.short')].filter(one => one.checkVisibility()).flatMap(one => {
    const [all, tail] = [one.getBoundingClientRect(), one.querySelector('.short__tail').getBoundingClientRect()];
    const start = document.createRange();
    start.selectNodeContents(one.firstChild);
    const apart = start.getClientRects()[0].right <= tail.left + 1;
    const inside = apart && tail.left >= all.left + 20 && tail.right <= all.right + 1 && tail.height <= all.height + 1;
    const seen = inside && all.right <= innerWidth + 1;
    return seen ? [] : [[one.dataset.whole, all.left, all.right, tail.left, tail.right]];
})"""
SELECTED = """one => {
    const selection = getSelection();
    selection.selectAllChildren(one);
    document.execCommand('copy');
    return selection.toString();
}"""


@pytest.fixture(scope="module")
def site(zookeeper: ZooKeeperServer, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ZkDashProcess]:
    """A zkdash with a cluster whose only server has a long unknown name, and one with a long path."""
    assert (len(HOST), len(PATH)) == (120, 200)
    with kazoo_client(zookeeper.address) as client:
        client.create(f"/longnames{PATH}", b"1", makepath=True)
        config = f"""\
[web]
listen = 127.0.0.1:0
components = yes
[zookeeper:prod]
z_path = zookeeper://{zookeeper.address}/longnames
session_timeout = {LONG_SESSION_S}s
[zookeeper:far]
servers = {HOST}
session_timeout = 1s
[status:house]
clusters = *
public = yes
"""
        process = ZkDashProcess(tmp_path_factory.mktemp("long"), config).start()
        try:
            process.wait_state("prod", "CONNECTED", 10)
            process.wait_cause("far", "never-connected", 10)
            process.wait_for(lambda: process.api("/clusters/far/ensemble")["servers"], 0, "the server of far")
            yield process
        finally:
            process.close()
            client.delete("/longnames", recursive=True)


@pytest.mark.parametrize("path", PAGES.values(), ids=PAGES)
def test_long_names_fit_and_both_ends_are_visible(site: ZkDashProcess, same_page: Page, path: str) -> None:
    event = site.wait_cause("far", "never-connected")
    path = path.replace("HOST", quote(HOST, safe="")).replace("PATH", PATH).replace("EVENT", str(event["id"]))
    answer = same_page.goto(site.url(path))
    assert answer is not None
    assert answer.status == (503 if "far/znodes" in path else 200)
    expect(same_page.locator("main .short")).not_to_have_count(0)
    for width in WIDTHS:
        assert spills(same_page, width) == [], width
        assert same_page.evaluate(BOTH_ENDS) == [], width


@pytest.mark.parametrize("path", WITHOUT)
def test_other_pages_show_no_long_names(site: ZkDashProcess, path: str) -> None:
    """A page that starts to show them belongs in PAGES, so that its layout is checked."""
    answer = site.get(path)
    assert answer.status == 200
    assert [part for part in (HOST[:40], HOST[-40:], PATH[:40], PATH[-40:]) if part in answer.text] == []


@pytest.mark.parametrize(
    ("path", "place", "whole"),
    [
        ("/clusters/far", "#servers .short", HOST),
        ("/clusters/far", "#verdict .short", ""),
        (f"/clusters/far/servers/{quote(HOST, safe='')}", "h1 .server-top__address .short", HOST),
        (f"/clusters/prod/count?path={PATH}", "h2 .short", PATH),
        ("/components", ".piece .short", ""),
    ],
)
def test_copying_a_shortened_name_copies_all_of_it(
    site: ZkDashProcess, open_page: OpenPage, path: str, place: str, whole: str
) -> None:
    page = open_page(permissions=["clipboard-read", "clipboard-write"])
    page.goto(site.url(path))
    element = page.locator(place).first
    whole = whole or str(element.get_attribute("data-whole"))
    for width in WIDTHS:
        page.set_viewport_size({"width": width, "height": 900})
        page.evaluate("navigator.clipboard.writeText('')")
        assert element.evaluate(SELECTED) == whole, width
        assert page.evaluate("navigator.clipboard.readText()") == whole, width


@pytest.mark.gate
def test_shortened_link_is_named_in_full_and_shows_all_of_it_when_hovered(site: ZkDashProcess, page: Page) -> None:
    page.set_viewport_size({"width": 360, "height": 900})
    page.goto(site.url("/clusters/far"))
    expect(page.locator("#servers tbody a")).to_have_accessible_name(HOST)
    page.locator("#servers .short").first.hover()
    expect(page.locator("#tip")).to_have_text(HOST)
    page.keyboard.press("Escape")
    expect(page.locator("#tip")).not_to_be_visible()
