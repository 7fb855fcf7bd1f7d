"""The past belongs to the cluster that it happened to, whoever has its name later."""

from __future__ import annotations

import asyncio
import re
from contextlib import contextmanager
from html import unescape
from unittest.mock import patch

import pytest

from tests.support.builders.config import Configured
from tests.support.fakes.inboxes import pager
from tests.support.services.stores import ONE_ENGINE
from tests.support.until import until
from tests.support.website.fleet import lose
from tests.support.website.reloading import reloading_site, section
from zkdash.access.permissions import Grant, Role
from zkdash.common.clock import now_ms
from zkdash.common.retired_names import choose_retired_name, is_retired
from zkdash.common.selectors import get_selector
from zkdash.common.tags import ClusterIdentity
from zkdash.config.ini import ConfigError
from zkdash.renames.names import KnownName
from zkdash.renames.registry import NameRegistry
from zkdash.store.renames import read_names
from zkdash.timeline.renames import RenameLog

SECRET = "3f9a1c7e5b2d8046f1e9c3a7b5d20864"
REST = section("shop", "zk0", tags="team=shop") + (
    "[grant:tags]\nusers = by-tag\nclusters = team=shop\n"
    "[grant:all]\nusers = denied-name, denied-tag\n"
    "[grant:no-kafka]\nusers = denied-name\nrole = none\nclusters = kafka\n"
    "[grant:no-payroll]\nusers = denied-tag\nrole = none\nclusters = team=payroll\n"
    "[status:shop]\nclusters = team=shop\npublic = yes\n"
)
PAYROLL = section("kafka", "zk1", tags="team=payroll")
FOR_NEW_KAFKA = (
    "[grant:name]\nusers = by-name\nclusters = kafka\n[grant:pattern]\nusers = by-pattern\nclusters = kafka*\n"
    f"[view:view]\nsecret = {SECRET}\nclusters = kafka, kafka*\n"
)
SHOP = section("kafka", "zk9", tags="team=shop") + FOR_NEW_KAFKA
OUTSIDERS = ("by-tag", "by-name", "by-pattern", "denied-name", "denied-tag")
REPORT = "/timeline/outages/1"
RETIRED = "kafka.retired-19700101"


@pytest.fixture
def inbox():
    return pager()


@pytest.fixture
async def dash(tmp_path, store_url, inbox):
    """Payroll's kafka was removed during an outage. Whatever was written about it has the word "salaries"."""
    async with reloading_site(tmp_path, store_url=store_url, routes=(inbox.route(),)) as dash:
        await dash.reload(REST, PAYROLL)
        dash.site["shop"].connect()
        dash.site["kafka"].connect()
        for number, selector in enumerate(("kafka", "kaf*"), 1):
            await dash.silence(selector, maintenance=True, reason="salaries", public_message="salaries")
            await dash.platform.alerts.actions.end_silence(number, "ada")
        await dash.post("/views", name="salaries", of="/clusters/kafka", **{"for": "team"})
        dash.site["kafka"].drop("salaries")
        dash.site["kafka"].time_out()
        await dash.settled()
        await dash.post(f"{REPORT}/notes", text="salaries will be late")
        await dash.reload(REST)
        yield dash


@contextmanager
def slow_move(dash):
    """Stop each move after its first steps. Yields the former names that have got that far."""
    reached, may_continue, move = [], asyncio.Event(), dash.platform.history.move

    async def wait_and_move(former_name, name):
        reached.append(former_name)
        await may_continue.wait()
        await move(former_name, name)

    with patch.object(dash.platform.history, "move", wait_and_move):
        yield reached
    may_continue.set()


async def find_past(dash, user, prefix=""):
    """Return the URLs at which somebody finds something of payroll's cluster."""
    names = ",".join({"kafka", *await dash.platform.events.clusters()})
    urls = ["/", REPORT, "/clusters/kafka", "/shares", "/alerts/silences", "/api/v1/silences", "/api/v1/deliveries"]
    urls += [f"/api/v1/{kind}?cluster={names}" for kind in ("events", "outages", "incidents")]
    found = set()
    for url in urls:
        async with dash.site.client.get(prefix + url, headers={"X-Forwarded-User": user}) as response:
            assert response.status < 500
            if "salaries" in await response.text():
                found.add(url.partition("?")[0])
    return found


async def assert_past_is_hidden(dash):
    assert {user: await find_past(dash, user) for user in OUTSIDERS} == {user: set() for user in OUTSIDERS}
    assert not await find_past(dash, "", prefix=f"/s/{SECRET}")
    assert {REPORT, "/shares", "/alerts/silences", "/api/v1/events"} <= await find_past(dash, "ada")


async def list_names_of_outages(dash):
    return [re.sub(r"\d{8}", "DAY", each["cluster"]) for each in reversed(await dash.list_in_api("outages"))]


async def test_nobody_gains_the_past_while_it_moves_or_afterwards(dash):
    with slow_move(dash) as reached:
        await dash.apply(REST, SHOP)
        await until(lambda: reached, what="the middle of the move")
        await assert_past_is_hidden(dash)
        assert "Not monitored yet: kafka" in await dash.read("/")

    await dash.settled()
    await assert_past_is_hidden(dash)
    assert await dash.list_for(user="by-tag") == {"shop", "kafka"}
    assert "Not monitored yet" not in await dash.read("/")
    assert "Past maintenance" not in await dash.read("/status/shop")
    assert "<entry>" not in await dash.site.text("/status/shop/feed.atom")


@pytest.mark.gate
@ONE_ENGINE
async def test_admins_learn_of_it_and_can_give_the_past_back(dash):
    await dash.reload(REST, SHOP)
    assert "kafka has the name of a removed cluster" in await dash.read("/")
    assert "removed" not in await dash.read("/about", "by-tag")
    about = await dash.site.text("/about", headers={"X-Forwarded-User": "ada"})
    timeline = unescape(re.search(r'href="(/timeline\?[^"]*retired[^"]*)"', about)[1])
    assert REPORT in await dash.site.text(timeline, headers={"X-Forwarded-User": "ada"})

    retired_name = re.search(r"<code>former_name = (\S+)</code>", about)[1]
    await dash.reload(REST, section("kafka", "zk9", retired_name, "team=shop"))
    assert {REPORT, "/shares", "/alerts/silences", "/api/v1/events"} <= await find_past(dash, "by-tag")
    assert "Past maintenance" in await dash.read("/status/shop")
    assert not re.search("removed|retired", await dash.read("/about"))

    await dash.reload(REST, SHOP)
    assert await list_names_of_outages(dash) == ["kafka"]


@ONE_ENGINE
async def test_silences_links_tokens_and_denials_come_back_with_the_past(dash, caplog):
    await dash.reload(REST, PAYROLL)
    view, token = await dash.create_view("shop", "kafka"), await dash.create_token("shop, kafka")
    await dash.silence("kafka")  # those of the fixture were ended by a person
    await dash.reload(REST)
    await dash.reload(REST, SHOP)
    retired_name = dash.platform.retired_histories[0].name
    denial = f"[grant:dan]\nusers = dan\n[grant:not-old]\nusers = dan\nrole = none\nclusters = {retired_name}\n"

    await dash.reload(REST, denial, section("kafka", "zk9", RETIRED))
    assert "No history has this retired name" in caplog.text
    assert (await dash.list_for(token=token), dash.list_silenced()) == ({"shop"}, set())
    assert not [warning for warning in dash.platform.config.warnings if retired_name in warning]

    await dash.reload(REST, denial, section("kafka", "zk9", retired_name))
    assert await dash.list_in_link(view) == await dash.list_for(token=token) == {"shop", "kafka"}
    assert dash.list_silenced() == {"kafka"}
    assert [each["reason"] for each in await dash.list_in_api("silences") if not each["ended_at"]] == ["noisy"]
    assert not await find_past(dash, "dan")


@ONE_ENGINE
async def test_denials_follow_the_past_to_a_free_name(dash):
    await dash.reload(REST, SHOP)
    await dash.reload(REST, SHOP, section("archive", "zk1", dash.platform.retired_histories[0].name))
    assert "archive" in await list_names_of_outages(dash)
    await assert_past_is_hidden(dash)
    assert await dash.list_for(user="denied-tag") == {"shop", "kafka"}


@pytest.mark.parametrize(
    ("denied", "name", "tags", "is_covered"),
    [
        ("kafka", "archive", (), True),
        ("kaf*", "archive", (), True),
        ("cluster=kafka", "archive", (), True),
        ("cluster!=kafka", "archive", (), True),
        ("team=payroll", "archive", (("env", "prod"),), True),
        ("solr", "archive", (), False),
        ("cluster!=archive", "archive", (), False),
        ("team=payroll", "archive", (("team", "shop"),), False),
        ("team=payroll", "kafka", (), False),  # it was the same cluster after all
    ],
)
def test_denial_covers_the_heir_of_a_retired_name_if_it_may_have_covered_the_past(denied, name, tags, is_covered):
    heir = ClusterIdentity(name, name, tags, (RETIRED,))
    assert get_selector((denied,)).matches_for_denial(heir) is is_covered


@ONE_ENGINE
async def test_each_cluster_with_the_name_pages_and_gets_its_own_past_when_it_returns(dash, inbox):
    await dash.reload(REST, SHOP)
    dash.site["kafka"].connect()
    await lose(dash.site, "kafka")
    await until(lambda: "kafka" in inbox.open_clusters, what="the page")
    await dash.settled()
    assert await list_names_of_outages(dash) == ["kafka.retired-DAY", "kafka"]

    await dash.apply(REST)
    await dash.reload(REST, PAYROLL)
    first, second = await list_names_of_outages(dash)
    assert (first, second.startswith("kafka.retired-")) == ("kafka", True)
    assert "former_name" not in await dash.read("/about")
    await until(lambda: not inbox.open_clusters, what="the end at the pager")


@ONE_ENGINE
async def test_cluster_that_returns_while_its_past_moves_gets_it_back(dash):
    with slow_move(dash) as reached:
        await dash.apply(REST, SHOP)
        await until(lambda: reached, what="the middle of the move")
        await dash.apply(REST, PAYROLL)
    await dash.settled()
    assert await list_names_of_outages(dash) == ["kafka"]
    assert not dash.platform.retired_histories


@ONE_ENGINE
async def test_cluster_that_returns_and_then_moves_keeps_its_past(dash):
    await dash.apply(REST, section("kafka", "zk1, zk2"))
    await dash.reload(REST, SHOP)
    assert await list_names_of_outages(dash) == ["kafka"]
    assert not dash.platform.events.renames.stored


@ONE_ENGINE
async def test_cluster_is_not_shown_as_lost_after_its_removal(dash):
    lanes = await dash.platform.events.lanes(["kafka"], 0, now_ms())
    assert [segment.state for segment in lanes["kafka"][-2:]] == ["LOST", None]


@ONE_ENGINE
async def test_cluster_that_is_renamed_to_the_name_keeps_only_its_own_past_and_its_alert(dash, inbox):
    await dash.reload(REST, section("queue", "zk9"))
    dash.site["queue"].connect()
    await lose(dash.site, "queue")
    await until(lambda: "queue" in inbox.open_clusters, what="the page")
    await dash.settled()
    message_count = len(inbox.messages)

    await dash.reload(REST, section("kafka", "zk9", "queue", "team=shop"), FOR_NEW_KAFKA)
    await assert_past_is_hidden(dash)
    assert await list_names_of_outages(dash) == ["kafka.retired-DAY", "kafka"]
    assert dash.platform.alerts.current.get("kafka").groups
    assert len(inbox.messages) == message_count


@ONE_ENGINE
async def test_included_file_gains_nothing_by_claiming_the_name(dash, tmp_path):
    included = tmp_path / "shop.ini"
    main = f"[general]\ninclude = {included}\n[grant:own]\nusers = owner\nclusters = shop-*\n"
    included.write_text(section("shop-queue", "zk8", "kafka"))
    await dash.reload(REST, main)
    assert await dash.list_for(user="owner") == {"shop-queue"}
    assert not await find_past(dash, "owner")

    await dash.reload(REST, SHOP)
    included.write_text(section("shop-queue", "zk8", dash.platform.retired_histories[0].name))
    await dash.reload(REST, SHOP, main)
    assert not await find_past(dash, "owner")


@ONE_ENGINE
async def test_removal_is_stored_although_zkdash_stops_during_another_move(tmp_path, store, store_url):
    renamed = section("b", "zk2", "a")
    async with reloading_site(tmp_path, store_url=store_url) as dash:
        await dash.reload(section("a", "zk2"), PAYROLL)
        dash.platform.history.move = lambda *_names: asyncio.Event().wait()
        await dash.apply(renamed, PAYROLL)
        await dash.apply(renamed)
        await until(lambda: dash.platform.events.renames.with_moved_records, what="the middle of the move")
    stored = await store.read(read_names, ())
    assert [row["name"] for row in stored.names if row["removed_at"]] == ["kafka"]


async def test_other_clusters_keep_their_uptime_and_record_outages_during_renames(dash):
    await dash.reload(REST, section("a", "zk2"), section("b", "zk3"))
    dash.site["a"].connect()
    await lose(dash.site, "a")
    with slow_move(dash) as reached:
        await dash.apply(REST, section("new-a", "zk2", "a"), section("b", "zk3"))
        await until(lambda: reached, what="the middle of the move")
        await dash.apply(REST, section("new-a", "zk2", "a"), section("new-b", "zk3", "b"))
        dash.site["new-a"].connect(2)
        await lose(dash.site, "shop")
        await until(lambda: dash.platform.status.get("shop").outage_id, what="the record")

        ratios = {each["cluster"]: each["ratio"] for each in await read_uptime(dash)}
        assert (0 < ratios["shop"] < 1, ratios["new-a"]) == (True, None)

    await dash.settled()
    outages = await dash.list_in_api("outages", "cluster=a,new-a,shop")
    assert [(each["cluster"], each["ended_at"] is None) for each in outages] == [("shop", True), ("new-a", False)]
    measured = {each["cluster"] for each in await read_uptime(dash) if each["ratio"] is not None}
    assert measured == {"shop", "new-a", "kafka"}  # kafka was removed this month


async def read_uptime(dash):
    async with dash.site.client.get("/api/v1/uptime", headers={"X-Forwarded-User": "ada"}) as response:
        return (await response.json())["clusters"]


@pytest.mark.parametrize(
    ("pattern", "is_granted"), [("*", True), (RETIRED, True), ("kafka", False), ("kafka*", False), ("*-*", False)]
)
def test_only_a_grant_for_all_or_with_its_exact_name_has_a_retired_past(pattern, is_granted):
    assert Grant("", Role.VIEWER, clusters=(pattern,)).covers_cluster(RETIRED) == is_granted
    assert Grant("", None, clusters=(pattern,)).covers_cluster(RETIRED)


def test_standby_that_has_missed_the_removal_keeps_waiting(tmp_path):
    (cluster,) = Configured(tmp_path)(section("kafka", "zk9")).clusters
    removed = KnownName("kafka", "zk1:2181/", added_at=1, removed_at=2)
    names = NameRegistry(None, RenameLog())
    names.known = {"kafka": removed}
    for watched in ([cluster], []):
        names.follow(watched)
        assert names.find_predecessor(cluster) == removed


def test_retired_names_are_unique_and_can_only_be_former_ones(tmp_path):
    assert choose_retired_name("kafka", 1, ()) == RETIRED
    assert choose_retired_name("kafka", 1, {RETIRED}) == f"{RETIRED}.2"
    assert not any(map(is_retired, ["kafka.retired", "kafka.retired-1", "kafka-retired-20270102"]))

    longest = choose_retired_name("k" * 100, 1, ())
    (cluster,) = Configured(tmp_path)(section("kafka", "zk1", longest)).clusters
    assert cluster.former_names == (longest,)
    with pytest.raises(ConfigError, match=f"add former_name = {RETIRED}"):
        Configured(tmp_path)(section(RETIRED, "zk1"))
