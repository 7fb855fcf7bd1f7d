"""Team views in a real browser: created in the Share dialog, and browsed by somebody who isn't signed in."""

from __future__ import annotations

import re
from collections import deque
from contextlib import closing
from urllib.parse import urlencode

import pytest
from playwright.sync_api import expect

from tests.support.browser.axe import violations
from tests.support.builders.config import QUIET
from tests.support.deadlines import SESSION_TIMEOUT_S
from tests.support.network.http import OUR_FORM, request
from tests.support.processes.share_links import share
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.timeouts import LONG_SESSION_S
from tests.support.website.signed import PASSWORD, ada_is_admin
from tests.support.website.team_views import find_route, team_form, to_kind_of_url
from zkdash.demo import sample_data

LINKS = "a[href]:not([download]):not([target])"
MUST_BE_REACHED = {
    "/",
    "/timeline",
    "/charts",
    "/timeline/outages/{id}",
    "/clusters/{name}",
    "/clusters/{name}/availability",
    "/clusters/{name}/charts",
    "/clusters/{name}/servers/{server}",
    "/clusters/{name}/znodes/{path}",
    "/clusters/{name}/apps/{app}",
}


def start_dash(folder, tree, kafka_server, kafka_timeout_s):
    """Fill the tree, and start a zkdash with sign-in. Its team has "kafka" and "shop"."""
    sample_data.create_znodes(
        tree.client, {tree.root + path: value for path, value in sample_data.build_orders_znodes().items()}
    )
    tree.make("/brokers/ids/1", b'{"host":"kafka1","port":9092}', ephemeral=True)  # or Kafka would be inactive
    config = f"""\
{QUIET}
{ada_is_admin(folder)}
[zookeeper:kafka]
z_path = zookeeper://{kafka_server}{tree.root}
session_timeout = {kafka_timeout_s}s
probe = no
[zookeeper:shop]
z_path = zookeeper://{tree.address}
session_timeout = {LONG_SESSION_S}s
probe_every = 1s
[zookeeper:zqout]
z_path = zookeeper://{tree.address}/apps
session_timeout = {LONG_SESSION_S}s
"""
    return ZkDashProcess(folder / "zkdash", config).start()


@pytest.fixture
def own_dash(tree, link, tmp_path):
    """A zkdash for this test only, which watches "kafka" through `link`."""
    with closing(start_dash(tmp_path, tree, link.address, SESSION_TIMEOUT_S)) as process:
        yield process


@pytest.fixture(scope="module")
def dash(tree_of_file, tmp_path_factory):
    """A zkdash for the tests without an outage."""
    folder = tmp_path_factory.mktemp("team")
    with closing(start_dash(folder, tree_of_file, tree_of_file.server.address, LONG_SESSION_S)) as process:
        yield process


def sign_in(page, dash):
    page.goto(dash.url("/sign-in"))
    page.locator("[name=user]").fill("ada")
    page.locator("[name=password]").fill(PASSWORD)
    page.keyboard.press("Enter")
    expect(page.locator("#cluster-kafka")).to_have_attribute("data-state", "CONNECTED")
    expect(page.locator("#cluster-shop")).to_contain_text("Kafka")


def fill_in_dialog(page):
    page.get_by_role("link", name="Share", exact=True).click()
    dialog = page.get_by_role("dialog", name="Share")
    dialog.get_by_label("Name", exact=True).fill("Kafka team")
    dialog.get_by_label("zqout").uncheck()
    dialog.get_by_label("Include znodes").check()
    dialog.get_by_label("Paths").fill("/")
    return dialog


def create_in_dialog(page, dash):
    sign_in(page, dash)
    dialog = fill_in_dialog(page)
    dialog.get_by_role("button", name="Create link").click()
    return dialog.locator("#link").input_value()


def create_team_view(dash, path="/", **fields):
    """Create a view without a browser, once zkdash has found Kafka in both of its clusters. Returns its URL."""
    credentials = urlencode({"user": "ada", "password": PASSWORD, "next": "/"}).encode()
    signed_in = request(dash.port, "POST", "/sign-in", headers=OUR_FORM, body=credentials)
    cookie = signed_in.headers["set-cookie"].partition(";")[0]

    def has_kafka(cluster):
        return dash.get(f"/api/v1/clusters/{cluster}/apps/kafka", Cookie=cookie).status == 200

    dash.wait_for(lambda: has_kafka("kafka") and has_kafka("shop"), 0, "Kafka to be found")

    form = team_form("kafka", "shop", paths=path, **fields)
    return dash.url(share(dash.port, cookie=cookie, **form))


def follow_every_kind_of_link(page, link):
    """Open a link of each kind, and check each page. Returns the routes that were reached."""
    waiting = deque([f"{link}/clusters/shop", f"{link}/clusters/kafka"])
    kinds = set()
    while waiting:
        url = waiting.popleft()
        assert page.goto(url).status == 200, url
        expect(page.locator("#live")).to_have_attribute("data-state", "live")
        expect(page.locator("form[method=post]")).to_have_count(0)
        assert "zqout" not in page.content(), url

        for href in page.locator(LINKS).evaluate_all("links => links.map(link => link.getAttribute('href'))"):
            if href.startswith("#"):
                expect(page.locator(f"[id='{href[1:]}']")).to_have_count(1)
                continue
            address = href.partition("#")[0].removeprefix(re.sub("^http://[^/]+", "", link))
            assert address != href.partition("#")[0], f"{url} leads out of the view: {href}"
            if to_kind_of_url(address) not in kinds:
                kinds.add(to_kind_of_url(address))
                waiting.append(link + address)
    return {route for route, *_ in kinds}


@pytest.mark.gate
def test_reader_gets_charts_and_sees_a_loss_live(own_dash, link, open_page):
    url = create_in_dialog(open_page(own=True), own_dash)
    page = open_page(own=True, reduced_motion="reduce")

    page.goto(url)
    page.get_by_role("main").get_by_role("link", name="shop", exact=True).click()
    page.get_by_role("main").get_by_role("link", name="Charts").first.click()
    expect(page.locator(".uplot canvas").first).to_be_visible()

    page.get_by_role("link", name="Clusters").click()
    expect(page.locator("#live")).to_have_attribute("data-state", "live")
    link.refuse()
    expect(page.locator("#cluster-kafka")).to_have_attribute("data-state", "LOST")
    expect(page.get_by_role("button", name="Acknowledge")).to_have_count(0)
    assert violations(page) == {}


@pytest.mark.slow
def test_reader_follows_every_link_without_a_dead_end(own_dash, link, open_page):
    url = create_team_view(own_dash)
    page = open_page(own=True)
    page.goto(url)
    link.refuse()
    expect(page.locator("#cluster-kafka")).to_have_attribute("data-state", "LOST")
    link.heal()
    expect(page.locator("#cluster-kafka")).to_have_attribute("data-state", "CONNECTED")
    errors = []
    page.on(
        "console", lambda message: errors.append(f"{page.url}: {message.text}") if message.type == "error" else None
    )

    reached = follow_every_kind_of_link(page, url)

    assert MUST_BE_REACHED - reached == set()
    assert errors == []


def test_reader_walks_the_tree_and_uses_go_to(dash, page):
    url = create_team_view(dash)
    page.goto(f"{url}/clusters/shop/znodes/apps/shop")

    page.get_by_role("tree").get_by_role("link", name="config", exact=True).first.click()
    expect(page.locator("#node")).to_contain_text("currency")
    expect(page).to_have_url(f"{url}/clusters/shop/znodes/apps/shop/config")

    page.keyboard.press("Control+k")
    page.keyboard.type("kafka charts")
    page.keyboard.press("Enter")
    expect(page).to_have_url(f"{url}/clusters/kafka/charts")


def test_reader_filters_the_tree(dash, page):
    """The fixture `page` also fails on any error of a script."""
    url = create_team_view(dash)

    page.goto(f"{url}/clusters/shop/znodes/apps/shop#filter=config")

    expect(page.locator("#tree-found")).to_contain_text("in the open branches")


def test_reader_is_led_to_the_shared_paths_and_told_where_the_view_ends(dash, page):
    url = create_team_view(dash, "/brokers")

    page.goto(f"{url}/clusters/shop/znodes")
    expect(page.locator("#node-part").get_by_role("link", name="brokers")).to_be_visible()

    page.goto(f"{url}/clusters/shop/znodes/apps")
    expect(page.get_by_role("main")).to_contain_text("/apps isn't part of this view.")

    page.goto(f"{url}/clusters/shop/apps")
    expect(page.get_by_role("main").get_by_role("link", name="Kafka")).to_be_visible()

    page.goto(f"{url}/keys")
    expect(page.get_by_role("main")).to_contain_text("Next row")
    expect(page.get_by_role("main")).not_to_contain_text("Acknowledge")


def test_reader_is_not_told_that_a_znode_above_the_view_has_no_children(dash, page):
    url = create_team_view(dash, "/missing")

    page.goto(f"{url}/clusters/shop/znodes")

    expect(page.locator("#node-part")).to_contain_text("No children you have access to")

    page.goto(f"{url}/clusters/shop/apps")
    expect(page.get_by_role("main")).to_contain_text("This view includes no applications on this cluster")


def test_stat_of_an_ephemeral_znode_stays_live(dash, tree_of_file, page):
    leader = tree_of_file.make("/leader", ephemeral=True)
    url = create_team_view(dash)
    page.goto(f"{url}/clusters/shop/znodes{leader}?tab=stat")

    tree_of_file.client.set(f"{tree_of_file.root}{leader}", b"new")

    expect(page.locator("#node-part")).to_contain_text("3 bytes")


def test_dialog_says_what_readers_will_see_and_previews_it(dash, open_page):
    page = open_page(own=True)
    sign_in(page, dash)
    dialog = fill_in_dialog(page)
    expect(dialog.locator("#share-summary")).to_contain_text("kafka and shop, and all znodes and applications")
    expect(dialog.locator("#share-applications")).to_contain_text(re.compile(r"Included: .*Kafka"))
    dialog.get_by_label("Paths").fill("/brokers")
    expect(dialog.get_by_role("button", name="Add Kafka")).to_be_visible()
    assert violations(page, "#share") == {}

    dialog.get_by_role("button", name="Add Kafka").press("Enter")
    dialog.get_by_label("Lifetime").select_option(label="Until revoked")
    expect(dialog.locator("#share-summary")).to_contain_text(re.compile(r"Until you revoke it.*/brokers, /admin", re.S))
    expect(dialog.locator("#share-applications")).to_contain_text("Included: Kafka")
    expect(dialog.get_by_label("Paths")).to_be_focused()

    with page.expect_popup() as opened:
        dialog.get_by_role("button", name="Preview as reader").click()
    expect(opened.value.get_by_role("link", name="Preview: Kafka team")).to_be_visible()
    assert find_route(opened.value.url) == "/s/{token}/{page}"

    dialog.get_by_label("By pattern or tags").check()
    dialog.get_by_label("Pattern or tags", exact=True).fill("nothing-*")
    dialog.get_by_role("button", name="Create link").click()
    expect(dialog.get_by_role("alert")).to_contain_text("matches no cluster")
    expect(dialog.get_by_label("Name", exact=True)).to_have_value("Kafka team")

    dialog.get_by_label("Snapshot").check()
    expect(dialog.locator("#share-summary")).to_contain_text("this page as it is now")
    expect(dialog.get_by_label("Name", exact=True)).to_be_hidden()
    expect(dialog.get_by_label("Lifetime")).to_have_value("90d")


def test_revoked_view_ends_while_it_is_open(dash, open_page):
    url = create_team_view(dash, name="Former team")
    owner = open_page(own=True)
    sign_in(owner, dash)
    page = open_page()
    page.goto(url)
    expect(page.locator("#live")).to_have_attribute("data-state", "live")

    owner.goto(dash.url("/shares"))
    owner.get_by_role("button", name="Actions for Former team").click()
    owner.get_by_role("button", name="Revoke…").click()
    owner.get_by_role("alertdialog").get_by_role("button", name="Cancel").click()
    assert page.request.get(url).ok
    owner.get_by_role("button", name="Revoke…").click()
    owner.get_by_role("alertdialog").get_by_role("button", name="Revoke link").click()

    expect(page.get_by_text("This link has expired or was revoked")).to_be_visible()


def test_open_view_follows_an_edit_and_ends_with_a_new_url(dash, open_page):
    url = create_team_view(dash, name="Lasting team")
    owner = open_page(own=True)
    sign_in(owner, dash)
    page = open_page()
    page.goto(url)
    expect(page.locator("#live")).to_have_attribute("data-state", "live")

    owner.goto(dash.url("/shares"))
    owner.get_by_role("button", name="Actions for Lasting team").click()
    owner.get_by_role("link", name="Edit").click()
    owner.get_by_role("dialog").get_by_label("Contact").fill("#oncall")
    owner.get_by_role("button", name="Save changes").click()
    expect(owner.locator("#done")).to_contain_text("Team view saved")
    expect(page.locator("#shared-by")).to_contain_text("Contact: #oncall")

    owner.get_by_role("button", name="Actions for Lasting team").click()
    owner.get_by_role("button", name="New URL").click()
    expect(owner.get_by_role("alertdialog")).to_contain_text("The old URL stops working")
    owner.get_by_role("button", name="Replace URL").click()
    new_url = owner.get_by_role("dialog").locator("#link").input_value()
    expect(page.get_by_text("This link has expired or was revoked")).to_be_visible()
    page.goto(new_url)
    expect(page.locator("#shared-by")).to_contain_text("Contact: #oncall")


def test_wall_offers_a_link_that_outlasts_the_session(dash, open_page):
    owner = open_page(own=True)
    sign_in(owner, dash)
    owner.goto(dash.url("/?view=wall&q=kafka+shop"))
    name = ".cell__name"
    read_size = "name => getComputedStyle(name).fontSize"
    own_size = owner.locator(name).evaluate(read_size)
    owner.get_by_role("link", name="Create a link for an unattended screen").click()
    owner.get_by_role("button", name="Create link").click()
    url = owner.locator("#link").input_value()

    screen = open_page()
    screen.goto(url)

    expect(screen.locator("#live")).to_have_attribute("data-state", "live")
    expect(screen.locator(name)).to_contain_text(["shop"])
    assert screen.locator(name).evaluate(read_size) == own_size
    expect(screen.locator("a[href]")).to_have_count(0)
