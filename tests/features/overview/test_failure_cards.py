"""One failure is the same card on every page, and each reader gets only their own part of it."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest

from tests.support.fakes.ensembles import serving
from tests.support.until import until
from tests.support.website.fleet import acknowledge, lose, set_tags
from tests.support.website.overview import find_card, list_cards, list_rows, read_card
from tests.support.website.people import Door, may, person
from tests.support.website.share_links import share
from tests.support.website.signed import OURS
from tests.support.website.site import config_of, message, message_with, running_site
from tests.support.website.trouble import publish_note, report_rule
from zkdash.access.permissions import Grant, Role
from zkdash.common.events import State
from zkdash.config.alerts import AlertConfig
from zkdash.config.web import SharingConfig, StatusConfig
from zkdash.ensemble.verdict import Health, Verdict
from zkdash.features.overview.transitions import Transition, keep_those_of_failure

PATHS = [f"path-{number}" for number in range(1, 8)]


@pytest.fixture
async def site(tmp_path):
    async with running_site(tmp_path, *PATHS, "path-10", "other") as running:
        running.platform.clusters.paths = PATHS
        for name in PATHS:
            running.platform.ensemble.told(serving("zk1:2181", cluster=name))
        yield running


def find_alert(site, name):
    return site.platform.alerts.current.get(name).groups[0].first


@pytest.mark.gate
async def test_seven_paths_of_a_dead_server_have_one_card(site):
    await lose(site, *PATHS)
    await site.settled()

    html = await site.text("/")

    assert list_cards(html) == ["path-1"]
    assert "7 clusters on zk1" in read_card(html, "path-1")
    assert read_card(await site.text("/?view=wall"), "path-1").startswith("path-1 +6 ")
    assert re.findall(r'href="/clusters/([\w-]+)"', find_card(html, "path-1")) == PATHS
    await site.text(re.search(r'href="([^"]+)">Open outage report', html)[1])


async def test_rows_have_the_order_of_the_sidebar_also_during_a_failure(site):
    await lose(site, "path-3")

    html = await site.text("/")

    assert list_rows(html) == re.findall(r'<li id="side-([^"]+)"', html) == ["other", *PATHS, "path-10"]


async def test_reader_sees_and_counts_only_their_own_clusters(site):
    await lose(site, *PATHS)
    await site.settled()
    assert "7 clusters" in read_card(await site.text("/"), "path-1")
    site.platform.access = door = Door(site.platform.access)
    door.person = person(Role.OPERATOR, clusters=("path-2", "path-3"))

    html = await site.text("/")

    assert "2 clusters on zk1" in read_card(html, "path-2")
    assert set(re.findall(r"path-[1-7]", html)) == {"path-2", "path-3"}


async def test_operator_acknowledges_only_their_own_of_the_clusters_on_a_card(site):
    site.platform.clusters.paths = []
    await lose(site, *PATHS)
    await site.settled()
    site.platform.access = door = Door(site.platform.access)
    door.person = may(Grant("own", Role.OPERATOR, clusters=("path-2", "path-3")), Grant("all", Role.VIEWER))

    html = await site.text("/")

    assert list_cards(html) == ["path-1"]
    form = dict(re.findall(r'type="hidden" name="(\w+)" value="([^"]*)"', find_card(html, "path-1")))
    await site.client.post("/acknowledge", data=form, headers=OURS)
    await site.settled()
    assert [name for name in PATHS if find_alert(site, name).is_acknowledged] == ["path-2", "path-3"]


async def test_at_risk_looks_different_from_down(site):
    site.platform.ensemble.judged("other", Verdict(Health.AT_RISK, "2 of 3 serving", serving=2, servers=3, may_fail=0))
    await lose(site, "path-10")

    html = await site.text("/")

    assert re.findall(r'<article class="([^"]+)', html) == [
        "trouble trouble--lost trouble--down",
        "trouble trouble--suspended",
    ]
    assert read_card(html, "other").startswith("other At risk for")


@pytest.mark.parametrize(("route_count", "rest"), [(4, []), (6, ["2 more routes"])])
async def test_card_names_four_routes_and_counts_the_others(tmp_path, route_count, rest):
    routes = tuple(AlertConfig(f"team-{number}", "webhook") for number in range(route_count))
    async with running_site(tmp_path, "a", routes=routes) as site:
        await lose(site, "a")
        await site.settled()

        card = read_card(await site.text("/"), "a")

    assert len(set(re.findall(r"team-\d", card))) == 4
    assert re.findall(r"\d+ more routes?", card) == rest


async def test_open_card_gets_the_public_note(site):
    pages = (StatusConfig("shop", ("other",), "Acme Shop"),)
    site.platform.config = replace(site.platform.config, sharing=SharingConfig(statuses=pages))
    await lose(site, "other")

    async with await site.listen("/") as viewer:
        await message(viewer)
        await publish_note(site, find_alert(site, "other").id, "We're on <it>.")
        await message_with(viewer, "Public note", "on &lt;it&gt;.")

    async def is_shown():
        return "“We're on <it>.”" in read_card(await site.text("/"), "other")

    await until(is_shown)

    async def is_gone():
        return "Public note" not in read_card(await site.text("/"), "other")

    await site.client.post("/notes/public/1/retract", headers=OURS)
    await until(is_gone)


async def test_card_does_not_pass_the_start_of_monitoring_off_as_the_loss(site):
    site.add(config_of("new"))
    site["new"].time_out()
    await lose(site, "other")

    assert "LOST since monitoring started at" in read_card(await site.text("/clusters/new"), "new")
    assert "monitoring started" not in read_card(await site.text("/clusters/other"), "other")


async def test_list_of_alerts_links_to_the_outage_report_of_the_readers_own_cluster(site):
    await lose(site, *PATHS)
    await report_rule(site, "path-1", "no-leader")
    site.platform.access = door = Door(site.platform.access)
    door.person = person(Role.VIEWER, clusters=("path-2",))

    report = await site.text(re.search(r'href="([^"]+)"[^>]*>Outage report', await site.text("/alerts"))[1])

    assert 'id="story"' in report
    assert set(re.findall(r"path-[1-7]", report)) == {"path-2"}


def list_session_states(html, name):
    return re.findall(r'class="transition [^>]*>(\w+)', find_card(html, name))


@pytest.mark.parametrize("page", ["/", "/clusters/other"])
async def test_open_card_follows_the_session(site, page):
    async with await site.listen(page) as viewer:
        await message(viewer)
        site["other"].drop()
        await message_with(viewer, "transition--connected", "transition--suspended")
        site["other"].time_out()
        await message_with(viewer, "transition--lost")

    set_tags(site, {"other": "env=prod"})
    assert list_session_states(await site.text(page), "other") == ["CONNECTED", "SUSPENDED", "LOST"]


async def test_card_of_a_second_outage_has_only_its_own_session_states(site):
    await lose(site, "other")
    site["other"].connect()
    await site.settled()
    await lose(site, "other")

    assert list_session_states(await site.text("/"), "other") == ["CONNECTED", "SUSPENDED", "LOST"]


@pytest.mark.parametrize(
    ("history", "kept"),
    [
        ("", ""),
        ("C0", ""),
        ("C110", ""),
        ("L100", "L100"),
        ("C0 S10 C11", ""),
        ("C0 S95 C96", "C0 S95 C96"),
        ("C0 S95 C96 S100", "C96 S100"),
        ("S10 C11 S100 L110", "C11 S100 L110"),
    ],
)
def test_failure_at_second_100_has_only_its_own_transitions(history, kept):
    def parse(text):
        state_by_letter = {state[0]: state for state in State}
        return tuple(Transition(state_by_letter[word[0]], 1000 * int(word[1:])) for word in text.split())

    assert keep_those_of_failure(parse(history), 100_000) == parse(kept)


async def test_outage_on_the_wall_has_no_buttons_and_is_solid_red_until_acknowledged(site):
    await lose(site, "other")
    await site.settled()
    wall = await site.text("/?view=wall")
    assert read_card(wall, "other").startswith("other Unreachable for")
    assert "trouble--loud" in wall
    assert re.findall(r'cell__name">([^<]+)', wall) == ["other", *PATHS, "path-10"]
    assert "button" not in find_card(wall, "other")

    await acknowledge(site, "other", "")
    await site.settled()
    assert "trouble--loud" not in await site.text("/?view=wall")


async def test_next_step_for_a_missing_path_is_left_out_of_links(site):
    site["other"].config = replace(site["other"].config, path="/gone")
    site["other"]._is_path_missing = True
    site["other"].drop()
    site["other"].connect()
    await site.settled()

    for url in ("/", "/clusters/other"):
        assert "path option" in await site.text(url)
        shared = await site.text(await share(site, url, "live"))
        assert "/gone" in shared
        assert "path option" not in shared
