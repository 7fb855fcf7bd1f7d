"""What owners and admins see, and can do, when a name leaves a pattern or passes to a different cluster."""

from __future__ import annotations

import json

import pytest

from tests.support.fakes.broken_store import away
from tests.support.fakes.inboxes import pager
from tests.support.services.stores import ONE_ENGINE
from tests.support.until import until
from tests.support.website.fleet import lose
from tests.support.website.reloading import reloading_site, section
from tests.support.website.signed import actions
from tests.support.website.team_views import team_form
from zkdash.common.clock import now_ms
from zkdash.common.spans import DAY_MS
from zkdash.features.sharing import entrance
from zkdash.renames.names import KnownName
from zkdash.renames.reuse import retire_in_silence
from zkdash.status.evidence_reader import read_maintenance
from zkdash.store import schema
from zkdash.store.errors import StoreUnavailable
from zkdash.timeline.renames import Rename

SHOP, KAFKA, OTHER_KAFKA = section("shop", "zk0"), section("kafka", "zk1, zk2"), section("kafka", "zk9")
DEV = section("dev-other", "zk0") + "[grant:dev]\nusers = dan\nclusters = dev-*\n[status:all]\nclusters = *\n"
BEFORE, AFTER = section("dev-orders", "zk1"), section("prod-orders", "zk1", "dev-orders")


@pytest.fixture
def inbox():
    return pager()


@pytest.fixture
async def dash(tmp_path, store_url, inbox, monkeypatch):
    monkeypatch.setattr(entrance, "MIN_REJECTION_TIME_S", 0.0)
    async with reloading_site(tmp_path, store_url=store_url, routes=(inbox.route(),)) as running:
        yield running


async def assert_pages(dash, inbox, name):
    dash.site[name].connect()
    await lose(dash.site, name)
    await until(lambda: name in inbox.open_clusters, what="the page")


@pytest.mark.gate
async def test_patterns_lose_a_renamed_cluster_and_say_so(dash, inbox):
    await dash.reload(DEV, BEFORE)
    view, token = await dash.create_view(pattern="dev-*"), await dash.create_token("dev-*")
    await dash.create_view("dev-orders")
    await dash.silence("dev-*")
    await dash.reload(DEV, AFTER)

    assert await dash.list_in_link(view) == await dash.list_for(token=token) == dash.list_silenced() == {"dev-other"}
    await assert_pages(dash, inbox, "prod-orders")
    note = "No longer includes dev-orders, which is now prod-orders."
    for path, expected in {"/shares": 1, "/account": 1, "/alerts/silences": 1, "/about": 3}.items():
        assert (await dash.read(path)).count(note) == expected
        assert "prod-orders" not in await dash.read(path, "dan")
    assert "by mistake" not in await dash.read("/about")


@ONE_ENGINE
async def test_maintenance_stays_with_a_cluster_up_to_its_rename(dash):
    await dash.reload(DEV, BEFORE)
    await dash.silence("dev-*", maintenance=True)
    reloaded_at = now_ms()
    await dash.reload(DEV, AFTER)
    await dash.reload(DEV, section("prod-orders", "zk1"))
    assert (await dash.site.text("/status/all/feed.atom", headers={"X-Forwarded-User": "ada"})).count("<entry>") == 1
    await dash.silence("dev-*", maintenance=True)

    found = await read_maintenance(dash.platform, ["dev-other", "prod-orders"], 0, now_ms() + DAY_MS)
    (ended_at,) = (each.period.end for each in found["prod-orders"])
    assert reloaded_at <= ended_at <= dash.platform.events.renames.stored[0].at
    assert [each.period.end > now_ms() for each in found["dev-other"]] == [True, True]


@ONE_ENGINE
async def test_admins_see_what_1_4_may_have_widened_until_it_ends(tmp_path, store_url):
    async with reloading_site(tmp_path, store_url=store_url) as dash:
        await dash.reload(DEV, BEFORE)
        await dash.silence("dev-*")
        await dash.create_view(pattern="dev-other, dev-orders")
        await dash.create_token("*, dev-orders")
        await dash.reload(DEV, AFTER)
        await dash.create_token("dev-*, prod-orders")
        async with dash.platform.store.begin() as connection:
            await connection.execute(schema.renames.update().values(upgraded_at=now_ms()))
            await connection.execute(
                schema.silences.update().values(matchers=json.dumps({"clusters": ["dev-*", "prod-orders"]}))
            )

    async with reloading_site(tmp_path, store_url=store_url) as dash:
        await dash.reload(DEV, section("prod-orders", "zk1"))
        assert "may include a renamed cluster by mistake" in await dash.read("/")
        assert (await dash.read("/about")).count("May include prod-orders by mistake") == 1
        assert "by mistake" not in await dash.read("/about", "dan")

        await dash.platform.alerts.actions.end_silence(1, "ada")
        await dash.settled()
        assert "by mistake" not in await dash.read("/about")


@pytest.mark.gate
async def test_reused_name_is_left_out_until_the_owner_confirms_it_each_time(dash):
    await dash.reload(SHOP, KAFKA)
    view, token = await dash.create_view("shop", "kafka"), await dash.create_token("shop, kafka")
    by_pattern = await dash.create_view(pattern="*")
    confirmations = {
        "/shares/1/confirm": 403,
        f"/account/tokens/{dash.platform.access.tokens.find(token).id}/confirm": 404,
    }

    for servers in ("zk9", "zk9/another"):
        await dash.reload(SHOP)
        await dash.reload(SHOP, section("kafka", servers))
        assert await dash.list_in_link(view) == await dash.list_for(token=token) == {"shop"}
        assert await dash.list_in_link(by_pattern) == {"shop", "kafka"}
        for path in ("/shares", "/account"):
            assert (await dash.read(path)).count("Include cluster kafka") == 1
        assert "The owner can include it" in await dash.read("/account/everybody", "root")

        for path, status_for_admin in confirmations.items():
            await dash.post(path, "root", status_for_admin, cluster="kafka")
            await dash.post(path, cluster="kafka")
            await dash.post(path, status=409, cluster="kafka")
        await dash.settled()
        assert await dash.list_in_link(view) == await dash.list_for(token=token) == {"shop", "kafka"}
    assert [action for action, *_ in await actions(dash.site) if "confirm" in action] == [
        "share-confirm",
        "token-confirm",
    ] * 2


@ONE_ENGINE
async def test_links_to_pages_leave_out_a_reused_name_and_snapshots_stay(dash):
    await dash.reload(SHOP, KAFKA)
    page, snapshot = await dash.share("/clusters/kafka"), await dash.share("/clusters/kafka", "fixed")
    urls = ("/?q=kafka", "/?view=wall&q=cluster=kafka", "/timeline?cluster=shop&cluster=kafka")
    lists = [await dash.share(url) for url in urls]
    await dash.apply(SHOP)
    await dash.apply(SHOP, OTHER_KAFKA + "label = Of another team\n")

    assert (await dash.site.client.get(page)).status in (404, 410)
    await dash.settled()
    assert (await dash.site.client.get(page)).status in (404, 410)
    assert "Its cluster was removed" in await dash.read("/shares")
    for link in (snapshot, *lists):
        assert "Of another team" not in await dash.site.text(link)


@ONE_ENGINE
async def test_edit_confirms_only_a_cluster_that_its_owner_ticks(dash):
    await dash.reload(SHOP, KAFKA)
    ticked, typed = await dash.create_view("shop", "kafka"), await dash.create_view(pattern="shop, kafka")
    await dash.reload(SHOP)
    await dash.reload(SHOP, OTHER_KAFKA)

    form = await dash.site.text("/shares/1/edit", headers={"X-Forwarded-User": "ada"})
    assert ('value="shop" checked' in form, 'value="kafka" checked' in form) == (True, False)
    await dash.post("/shares/1/edit", **team_form("shop", "kafka"))
    await dash.post("/shares/2/edit", **team_form(pattern="shop, kafka", name="New title"))
    assert (await dash.list_in_link(ticked), await dash.list_in_link(typed)) == ({"shop", "kafka"}, {"shop"})


@ONE_ENGINE
async def test_cluster_that_returns_or_moves_keeps_everything(dash):
    await dash.reload(SHOP, KAFKA)
    view, token = await dash.create_view("kafka"), await dash.create_token("kafka")
    await dash.silence("kafka")
    await dash.reload(SHOP)
    for cluster in (section("kafka", "zk2, zk3"), OTHER_KAFKA):
        await dash.reload(SHOP, cluster)
        assert await dash.list_in_link(view) == await dash.list_for(token=token) == dash.list_silenced() == {"kafka"}


async def test_silence_of_a_removed_cluster_does_not_mute_a_different_one(dash, inbox):
    await dash.reload(SHOP, KAFKA, section("third", "zk3"))
    await dash.silence("kafka")
    await dash.silence("kafka", "shop")
    await dash.reload(SHOP)
    await dash.silence("third")  # for the cluster that is about to be added
    await dash.reload(SHOP, OTHER_KAFKA, section("third", "zk4"))

    assert dash.list_silenced() == {"shop", "third"}
    await assert_pages(dash, inbox, "kafka")


@pytest.mark.parametrize(
    ("clusters", "labels", "ends"),
    [
        (["kafka"], ["*"], True),
        (["kafka", "shop"], ["kafka"], True),
        (["kafka", "shop"], ["kafka", "shop"], False),
        ([], ["kafka", "shop"], False),
    ],
)
def test_silence_by_name_and_label_ends_if_either_had_only_the_reused_name(clusters, labels, ends):
    matchers = json.dumps({"clusters": clusters, "labels": labels})
    row = {"source": "api", "matchers": matchers, "created_at": 1, "ends_at": None, "ended_at": None}
    retirement = Rename(1, "kafka", "kafka.retired-20270102", at=3, last_event_id=0, is_late=False)

    changes = retire_in_silence(retirement, KnownName("kafka", "zk1:2181", added_at=0, removed_at=2), row)

    assert ("ended_at" in changes) is ends


@ONE_ENGINE
async def test_name_is_not_reused_before_its_removal_is_stored(dash):
    await dash.reload(SHOP, KAFKA)
    token = await dash.create_token("shop, kafka")
    with away(dash.platform.store):
        await dash.apply(SHOP)
        with pytest.raises(StoreUnavailable):
            await dash.apply(SHOP, OTHER_KAFKA)
    await dash.apply(SHOP, OTHER_KAFKA)
    assert await dash.list_for(token=token) == {"shop"}
    await dash.settled()
    assert await dash.list_for(token=token) == {"shop"}


@ONE_ENGINE
async def test_exclusion_by_a_former_name_outlasts_that_line(dash):
    await dash.reload(DEV, AFTER)
    selector = "cluster!=dev-orders"
    view, page = await dash.create_view(pattern=selector), await dash.share(f"/?q={selector}")
    token = await dash.create_token(selector)
    await dash.silence(selector)
    await dash.reload(DEV, section("prod-orders", "zk1"))

    assert await dash.list_in_link(view) == await dash.list_in_link(page) == {"dev-other"}
    assert await dash.list_for(token=token) == dash.list_silenced() == {"dev-other"}


@pytest.mark.gate
@ONE_ENGINE
async def test_exclusion_can_be_entered_before_its_cluster_exists(dash):
    await dash.reload(SHOP)
    view, token = await dash.create_view(pattern='cluster!~"kaf.*"'), await dash.create_token('cluster!~"kaf.*"')
    await dash.reload(SHOP, KAFKA)
    assert await dash.list_in_link(view) == await dash.list_for(token=token) == {"shop"}
