"""A receiver's scope in its form and in the list: paths, what they cover, and who else gets the same."""

import re
from dataclasses import replace

import pytest

from tests.config.test_saved import HOOK, ON, Home
from tests.support.builders.models import statuses_of
from tests.support.servers.replay import tree as captured
from tests.support.website.html import Page
from tests.support.website.people import Door
from tests.support.website.site import running_site
from zkdash.access.permissions import Grant, Permissions, Person, Role
from zkdash.alerts.coverage import find_handovers, find_overlaps
from zkdash.alerts.incidents import ClusterLookup
from zkdash.apps.application import ClusterApplications
from zkdash.apps.coverage import Coverage
from zkdash.config.saving import Refused
from zkdash.features.alerts.receiver_form import ReceiverForm
from zkdash.features.alerts.receiver_scope import Contents, describe_path, list_offers

CLUSTERS = f"{ON}[zookeeper]\nadmin = off\n[zookeeper:prod]\nservers = zk1\n[zookeeper:staging]\nservers = zk2\n"
NEW = "/alerts/receivers/new"
GENERAL = "Its general problems go to the cluster's owner"


@pytest.fixture
def home(tmp_path):
    home = Home(tmp_path)
    home.start(CLUSTERS)
    return home


def fill(form, **typed):
    return replace(form, typed={**form.typed, **typed})


def for_team(home, paths):
    return fill(ReceiverForm.for_new(home.config), url=HOOK, name="team", scope="team", paths=paths)


async def find_kafka(root):
    znodes = (replace(one, path=one.path.replace("/kafka", root, 1)) for one in captured("kafka"))
    return await statuses_of(tuple(one for one in znodes if one.path), "kafka")


# Reading the form


@pytest.mark.parametrize("typed", ["/a\n/b/c", "/a/\r\n\r\n/b/c/", "/a, /b/c", "/a\n/b/c\n/a/", "/a # ours\n/b/c"])
def test_spellings_of_paths_are_saved_alike_and_shown_one_per_line(home, typed):
    form = for_team(home, typed)
    assert home.save(form.to_edit()).alerts[0].paths == ("/a", "/b/c")
    assert ReceiverForm.for_saved(home.config, "team").typed["paths"] == "/a\n/b/c"
    assert form.to_text() == "[alert:team]\nurl = URL\npaths = /a, /b/c\n"


def test_unusual_paths_outlast_a_restart_and_an_edit(home):
    home.save(for_team(home, "`/a b`\n/c$d\n`/e,f`").to_edit())
    form = ReceiverForm.for_saved(home.start(), "team")
    assert home.save(form.to_edit()).alerts[0].paths == ("/a b", "/c$d", "/e,f")


@pytest.mark.parametrize(
    ("typed", "advice"),
    [
        ("kafka", "“kafka” doesn't start with a slash"),
        ("/a, kafka", "“kafka” doesn't start with a slash"),
        ("/a\n!/a/b", "doesn't start with a slash"),
        ("", "enter a path"),
        ("# later", "enter a path"),
        ("/", "is the whole cluster"),
        ("/a\n/", "is the whole cluster"),
        ("/a/*", "without *"),
        ("/a" * 2001, "at most"),
    ],
    ids=lambda text: text[:20],
)
def test_invalid_paths_are_refused_at_their_field(home, typed, advice):
    with pytest.raises(Refused) as refusal:
        for_team(home, typed).to_edit()
    assert advice in refusal.value.problems["paths"]


def test_hidden_half_of_the_scope_is_not_saved_and_options_added_by_hand_stay(home):
    home.file.write_text(f"[alert:team]\nurl = {HOOK}\npaths = /a\n  /b\nrepeat_interval = 1h\n")
    form = ReceiverForm.for_saved(home.start(), "team")
    (route,) = home.save(fill(form, leave_to_teams="yes").to_edit()).alerts
    assert (route.paths, route.leave_to_teams, route.repeat_interval_s) == (("/a", "/b"), False, 3600)

    form = ReceiverForm.for_saved(home.config, "team")
    assert not form.may_leave_to_teams
    (route,) = home.save(fill(form, scope="cluster", leave_to_teams="yes").to_edit()).alerts
    assert (route.paths, route.leave_to_teams, route.repeat_interval_s) == ((), True, 3600)
    assert ReceiverForm.for_saved(home.config, "team").may_leave_to_teams


def test_receiver_of_the_weekly_report_is_told_why_it_cannot_be_a_teams(home):
    home.file.write_text(f"[alert:hook]\nurl = {HOOK}\nweekly = yes\n")
    with pytest.raises(Refused) as refusal:
        fill(ReceiverForm.for_saved(home.start(), "hook"), scope="team", paths="/a").to_edit()
    assert "weekly risk report" in refusal.value.problems["paths"]


# What paths cover


@pytest.mark.parametrize(
    ("root", "paths", "covered", "offered"),
    [
        ("/kafka", ["/kafka"], ["Kafka in prod"], []),
        ("/kafka", ["/kaf"], [], ["/kafka"]),
        ("/kafka", ["/kafka/brokers"], [f"Part of Kafka in prod. {GENERAL}"], ["/kafka"]),
        ("/kafka", ["/kafka/brokers", "/kafka"], ["Part of Kafka in prod"], []),
        ("/kafka", ["/kafka/brokers/topics/orders"], [f"Part of Kafka in prod. {GENERAL}"], ["/kafka"]),
        ("/kafka", ["/kafka/brokers/topics/ordres"], ["Not found in Kafka in prod. Check its spelling"], ["/kafka"]),
        ("", ["/brokers"], ["Kafka in prod"], []),
        ("", ["/controller"], [f"Part of Kafka in prod. {GENERAL}"], ["/brokers"]),
        ("", ["/billing"], [], ["/brokers"]),
    ],
)
async def test_application_is_covered_by_its_home_and_offered_until_it_is(root, paths, covered, offered):
    contents = {"prod": Contents(await find_kafka(root))}
    assert describe_path(paths[0], paths, contents) == covered
    assert [offer.home for offer in list_offers(paths, contents)] == offered


@pytest.mark.parametrize(
    ("unread", "may_exist"),
    [
        ({"incomplete": True}, True),
        ({"coverage": Coverage(part_count=2)}, True),
        ({"coverage": Coverage(gaps=frozenset({"/kafka/brokers/topics"}))}, True),
        ({"coverage": Coverage(gaps=frozenset({"/kafka/brokers/topics/audit"}))}, True),
        ({"coverage": Coverage(gaps=frozenset({"/kafka/brokers/topics/orders"}))}, False),
    ],
)
async def test_topic_is_only_called_misspelt_if_it_would_have_been_read(unread, may_exist):
    contents = {"prod": Contents([replace(status, **unread) for status in await find_kafka("/kafka")])}
    (line,) = describe_path("/kafka/brokers/topics/audit", [], contents)
    assert line.startswith("Part of Kafka" if may_exist else "Not found in Kafka")


@pytest.mark.parametrize(
    ("rule", "is_covered"),
    [
        ("path = /jobs/a/lease", True),
        ("path = /jobs/*/lease\nwhen = changed", True),
        ("path = /jobs/b*/lease\nwhen = changed", False),
        ("path = /jobs", False),
        ("path = /jobs/*\nwhen = znodes < 2", False),
        ("path = /jobs/a/*\nwhen = znodes < 2", True),
    ],
)
def test_path_covers_the_znode_rules_that_can_fire_in_it(home, rule, is_covered):
    contents = Contents([], home.start(f"{CLUSTERS}[rule:lease]\n{rule}\n").znode_rules)
    lines = describe_path("/jobs/a", ["/jobs/a"], {"prod": contents, "staging": contents})
    assert lines == ["Znode rule lease in prod and staging"] * is_covered


# Other receivers


def compare(home, find, own, other):
    config = home.start(f"{CLUSTERS}[alert:own]\nurl = {HOOK}\n{own}\n[alert:other]\nurl = {HOOK}\n{other}\n")
    return find(config, config.alerts[0], ClusterLookup())


@pytest.mark.parametrize(
    ("own", "other", "expected"),
    [
        ("paths = /a", "", (True, "leave_to_teams")),
        ("paths = /a\non = *", "", (False, "leave_to_teams")),
        ("paths = /a\nfor = 5m", "", (True, "")),
        ("paths = /a", "leave_to_teams = yes", None),
        ("paths = /a", "on = LOST, RECOVERED", None),
        ("paths = /a", "paths = /a/b", (False, "")),
        ("paths = /a/b", "paths = /a", (True, "")),
        ("paths = /a", "paths = /ab", None),
        ("", "paths = /a", None),
        ("", "", (True, "")),
        ("clusters = staging", "", (True, "clusters")),
        ("clusters = staging", "on = *", (True, "")),  # its warnings would reach nobody
        ("clusters = staging", "clusters = prod", None),
    ],
)
def test_overlap_is_found_by_paths_or_clusters_with_a_remedy_that_loses_no_alert(home, own, other, expected):
    overlaps = compare(home, find_overlaps, own, other)
    assert [(each.is_complete, each.remedy) for each in overlaps] == ([expected] if expected else [])


@pytest.mark.parametrize(
    ("own", "team", "expected"),
    [
        ("", "", ("critical alerts", True)),
        ("", "on = *", ("critical alerts", True)),
        ("on = *", "on = *", ("critical alerts and warnings", True)),
        ("", "on = CRITICAL\nclusters = prod", ("critical alerts", False)),
        ("", "on = LOST, RECOVERED", None),
        ("", "for = 5m", None),
    ],
)
def test_owner_leaves_to_a_team_only_what_both_ask_for(home, own, team, expected):
    handovers = compare(home, find_handovers, own, f"paths = /a\n{team}")
    assert [(each.alerts, each.is_everywhere) for each in handovers] == ([expected] if expected else [])


# Pages


@pytest.fixture
async def site(home, tmp_path_factory):
    home.add("alert:pager", url=HOOK)
    async with running_site(tmp_path_factory.mktemp("site"), "prod", "staging") as site:
        found = (*await find_kafka(""), *await statuses_of(captured("solr"), "solr"))
        site.platform.apps._get_state(site["prod"]).applications = ClusterApplications(found, at=1)
        use(site, home)
        yield site


def use(site, home):
    config = home.config
    site.platform.config = replace(
        site.platform.config, clusters=config.clusters, alerts=config.alerts, saved=config.saved, origin=config.origin
    )


async def submit(site, path, status=200, **fields):
    response = await site.client.post(path, data=fields, headers={"Sec-Fetch-Site": "same-origin"})
    assert response.status == status
    return Page(await response.text())


async def test_form_offers_applications_and_adds_one_without_saving(site):
    assert "Add Kafka /brokers" in Page(await site.text(NEW)).line
    assert "Add Kafka" not in (await submit(site, NEW, action="check", choose="clusters", clusters="staging")).line

    text = (await submit(site, NEW, scope="team", paths="/billing", add_path="/brokers")).line
    assert re.search(r"/billing ?No application or znode rule here yet ?/brokers ?Kafka in prod", text)
    assert ("Add Kafka" in text, "Add SolrCloud /solr" in text) == (False, True)
    assert "hasn't searched staging for applications" in text
    assert "pager gets these alerts too, because it covers all clusters and paths." in text
    assert "then edit pager." in text


async def test_refused_paths_stay_as_typed(site):
    page = await submit(site, NEW, 400, action="save", url=HOOK, scope="team", paths="/billing/\r\nkafka")
    assert "/billing/ kafka “kafka” doesn't start with a slash." in page.line
    assert "field-paths-wrong" in page.attribute("id")


async def test_checkbox_and_column_appear_once_a_team_has_a_receiver(site, home):
    edit = "/alerts/routes/pager/edit"
    assert "Leave to teams" not in await site.text(edit)
    assert "Scope" not in await site.text("/alerts/receivers")

    home.add("alert:kafka-team", url=HOOK, paths="/brokers")
    use(site, home)
    assert "Now: critical alerts in /brokers go to kafka-team and to pager." in Page(await site.text(edit)).line

    home.change("alert:pager", leave_to_teams="yes")
    use(site, home)
    text = Page(await site.text(edit)).line
    assert "go to kafka-team alone. pager still gets ZooKeeper itself, and SolrCloud, which has no receiver" in text
    text = Page(await site.text("/alerts/receivers")).line
    assert ("All Whole cluster, except what teams get" in text, "All /brokers" in text) == (True, True)
    assert "Scope/brokers" in Page(await site.text("/alerts/routes/kafka-team")).line


async def test_admin_with_a_denial_gets_neither_the_form_nor_a_denied_path(site, home):
    home.add("alert:team", url=HOOK, paths="/billing, /zqvault")
    use(site, home)
    grants = {Grant("admins", Role.ADMIN), Grant("denial", None, paths=("/zqvault", "/solr"))}
    site.platform.access = Door(site.platform.access)
    site.platform.access.person = Person(Permissions(frozenset(grants)), "ada", via="proxy")

    assert "Solr" not in (await submit(site, NEW, 403, action="check", scope="team")).line
    for path in (NEW, "/alerts/receivers", "/alerts/routes/team"):
        text = Page(await site.text(path)).line
        assert ("/billing" in text, "zqvault" in text, "Solr" in text) == (True, False, False)
