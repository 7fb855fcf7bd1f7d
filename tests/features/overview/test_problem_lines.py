"""A card begins with its cluster, and has a line for each application and each other cause of alerts."""

import re
from dataclasses import replace

import pytest

from tests.support.fakes.webhook import receiver
from tests.support.services.alerting import route
from tests.support.until import until
from tests.support.website.failing_applications import fail_applications, fire_about_path
from tests.support.website.fleet import lose
from tests.support.website.html import Page
from tests.support.website.overview import find_card, read_card
from tests.support.website.people import Door, grant, may
from tests.support.website.share_links import creating_links_of_edition, share
from tests.support.website.signed import OURS
from tests.support.website.site import message, message_with, running_site
from tests.support.website.trouble import set_servers
from zkdash.access.permissions import Role
from zkdash.access.policies import CURRENT_EDITION, SIXTH_EDITION
from zkdash.status.topics import OUTAGES_CHANGED

KAFKA, SOLR = "kafka /kafka", "solr /solr"


@pytest.fixture
async def site(tmp_path):
    async with running_site(tmp_path, "prod", "other") as running:
        await set_servers(running, "prod", "leader, follower, follower")
        yield running


async def read_lines(site, url="/"):
    card = find_card(await site.text(url), "prod")
    return [Page(line).line for line in re.findall(r"<li>.*?</li>", card, re.DOTALL)]


async def read_bar(site):
    return Page(re.search(r'<a class="status-line.*?</a>', await site.text("/clusters/prod/charts"), re.DOTALL)[0]).line


async def click_acknowledge(site):
    card = find_card(await site.text("/"), "prod")
    form = dict(re.findall(r'type="hidden" name="(\w+)" value="([^"]*)"', card))
    await site.client.post("/acknowledge", data=form | {"by": "ada"}, headers=OURS, raise_for_status=True)
    await site.settled()


def limit_reader(site, *grants):
    site.platform.access = door = Door(site.platform.access)
    door.person = may(*grants)


@pytest.mark.gate
@pytest.mark.parametrize("url", ["/", "/?view=wall"])
async def test_card_begins_with_the_cluster_and_has_one_line_for_each_application(site, url):
    await fail_applications(site, "prod", KAFKA, SOLR)

    card = read_card(await site.text(url), "prod")
    kafka, solr = await read_lines(site, url)

    assert card.startswith("prod 2 applications have problems")
    assert card.count("ZooKeeper is serving, with 3 of 3 servers") == 1
    assert kafka.startswith("Critical: Kafka /kafka ")
    assert solr.startswith("Critical: SolrCloud /solr 0 of 2 nodes, 2 collections, 3 shards unavailable")
    assert not re.search("more problem|Impact|unavailable kafka", card)
    assert (await read_bar(site)) == "2 application problems"


async def test_application_has_a_line_and_a_duration_before_its_rule_fires(site):
    await fail_applications(site, "prod", SOLR, fires=False)

    (line,) = await read_lines(site)

    assert "since 20" in line
    assert read_card(await site.text("/"), "prod").startswith("prod SolrCloud has a problem")
    assert (await read_bar(site)).startswith("SolrCloud problem for ")


async def test_card_does_not_say_that_all_servers_serve_unless_probes_show_it(site):
    await fail_applications(site, "other", SOLR)
    await fail_applications(site, "prod", SOLR)
    await set_servers(site, "prod", "leader, follower, down")

    html = await site.text("/")

    assert "zkdash is connected to ZooKeeper" in read_card(html, "other")
    assert "2 of 3 servers are serving. No fault tolerance left." in read_card(html, "prod")


async def test_open_card_learns_which_outage_each_problem_follows(site, monkeypatch):
    await fail_applications(site, "prod", KAFKA, SOLR, "solr /search")
    await until(lambda: len(site.platform.status.list_application_outages("prod")) == 3)
    kafka, solr, search = sorted(site.platform.status.list_application_outages("prod"), key=lambda each: each.id)
    follows = {"follows_id": 77, "follows_started_at": 1000}

    async def find_ongoing():
        return [replace(kafka, **follows), replace(solr, **follows, expired_sessions=1), search]

    async with await site.listen("/") as viewer:
        await message(viewer)
        monkeypatch.setattr(site.platform.outages, "find_ongoing", find_ongoing)
        site.bus.publish(OUTAGES_CHANGED, "prod")
        await message_with(viewer, "Caused by", "/timeline/outages/77", f"/timeline/outages/{solr.id}")

    lines = await read_lines(site)
    assert [re.findall("Caused by|Followed", line) for line in lines] == [["Followed"], ["Caused by"], []]
    for edition in (SIXTH_EDITION, CURRENT_EDITION):
        with creating_links_of_edition(edition):
            assert ("Caused by" in await site.text(await share(site, "/"))) == (edition == CURRENT_EDITION)


async def test_team_sees_only_its_own_line(site):
    await fail_applications(site, "prod", KAFKA, SOLR)
    await fire_about_path(site, "prod", "znode", "lease /solr/lease")
    limit_reader(site, grant(Role.VIEWER, "/kafka"))

    for url in ("/", "/?view=wall", "/clusters/prod"):
        card = find_card(await site.text(url), "prod")
        assert "Kafka has a problem" in card
        assert not re.search("solr|lease", card, re.IGNORECASE)
        assert len(await read_lines(site, url)) == 1
    assert (await read_bar(site)).startswith("Kafka problem for ")


async def test_line_of_a_denied_application_has_neither_its_path_nor_its_summary(site):
    await fail_applications(site, "prod", KAFKA, "solr /secret")
    limit_reader(site, grant(Role.VIEWER, "/"), grant(None, "/secret"))

    _kafka, hidden = await read_lines(site)

    assert hidden.startswith("Critical: An application")
    assert not re.search("secret|shards", find_card(await site.text("/"), "prod"))


async def test_link_to_the_overview_gets_no_lines_for_other_alerts(site):
    await fail_applications(site, "prod", KAFKA)
    await fire_about_path(site, "prod", "znode", "lease /lease")

    assert "Znode rule lease /lease" in read_card(await site.text("/"), "prod")
    shared = Page(await site.text(await share(site, "/", "live"))).line
    assert "Kafka has a problem" in shared
    assert "Znode rule" not in shared


async def test_alert_of_an_application_keeps_its_line_while_the_cluster_is_lost(site):
    await fail_applications(site, "prod", SOLR)
    await lose(site, "prod")
    await site.settled()

    (line,) = await read_lines(site)

    assert line.startswith("Critical: SolrCloud /solr Application unavailable")
    assert read_card(await site.text("/"), "prod").startswith("prod Unreachable for")


async def test_one_button_acknowledges_all_lines_including_the_folded_ones(site):
    await fail_applications(site, "prod", *(f"solr /solr{number}" for number in range(7)))
    card = read_card(await site.text("/"), "prod")
    assert "and 2 more" in card
    assert "Acknowledge all" in card

    await click_acknowledge(site)

    assert ["Acknowledged by ada" in line for line in await read_lines(site)] == [True] * 7


async def test_each_line_says_who_was_notified_of_it(tmp_path):
    async with receiver() as hook:
        team = route(hook, "kafka-team", paths=("/kafka",), on=frozenset({"CRITICAL"}))
        async with running_site(tmp_path, "prod", "other", routes=(team,)) as site:
            await fail_applications(site, "prod", SOLR, KAFKA)

            async def is_notified():
                solr, kafka = await read_lines(site)
                return "Notified kafka-team" in kafka and "Nobody notified" in solr

            await until(is_notified)


async def test_znode_of_another_team_gets_its_line_after_the_first_is_acknowledged(tmp_path):
    async with receiver() as hook:
        routes = tuple(route(hook, team, paths=(f"/{team}",)) for team in ("billing", "search"))
        async with running_site(tmp_path, "prod", "other", routes=routes) as site:
            for subject in ("jobs /billing/job", "jobs /search/job"):
                await fire_about_path(site, "prod", "znode", subject)
            assert await read_lines(site) == []

            await click_acknowledge(site)

            (line,) = await read_lines(site)
            assert "Znode rule jobs /search/job" in line
            assert ">Acknowledge<" in await site.text("/")


async def test_page_of_alerts_has_the_count_of_the_badge_and_names_applications(site):
    await fail_applications(site, "prod", KAFKA, SOLR, "solr /search")
    await site.platform.alerts.actions.acknowledge(1, "ada")
    await site.settled()

    html = await site.text("/alerts")

    text = Page(html.partition("<main")[2]).line
    assert re.findall(r"\d+ (?:\w+ )?(?:problem|alert|cause)", text) == ["2 problem"]
    assert '>2<span class="visually-hidden"> unacknowledged' in html
    assert "tabs__count" not in html
    assert "SolrCloud at /search" in text
    assert "solr /search" not in text
