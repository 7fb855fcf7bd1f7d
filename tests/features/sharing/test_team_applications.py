"""The applications that the Share form offers, and what a team view says that it covers."""

import re
from dataclasses import replace

import pytest

from tests.support.website.html import Page
from tests.support.website.signed import OURS, by_password, user
from tests.support.website.site import running_site
from tests.support.website.team_views import share_team_view, team_form
from tests.support.website.visitors import browser
from zkdash.apps.application import Application, ApplicationStatus, ClusterApplications, application_types
from zkdash.config.access import GrantConfig

KAFKA = "/admin /brokers /config /controller /kafka-acl /kafka-acl-extended /migration"
GRANTS = (
    GrantConfig("root", role="admin", users=("root",)),
    GrantConfig("ada", role="operator", users=("ada",), paths=("/billing/jobs", "/search")),
)


def running(type_name, root, *places):
    kind = application_types()[type_name]
    return ApplicationStatus(Application(kind, root, tuple(map(kind.forms[0].at, places or [root]))), at=0)


@pytest.fixture
async def site(tmp_path):
    access = replace(by_password(tmp_path, user("root"), user("ada")), grants=GRANTS)
    async with running_site(tmp_path, "prod", access=access) as started:
        yield started


async def find_offers(site, monkeypatch, name, paths):
    locks = running("locks", "/", "/billing/jobs/a", "/billing/mail", "/shop/lock")
    statuses = (running("kafka", "/"), running("solr", "/search"), locks)
    with monkeypatch.context() as patch:
        async with browser(site, name) as session:
            patch.setattr(site.platform.apps, "latest", lambda _cluster: ClusterApplications(statuses))
            response = await session.post("/shares/summary", data=team_form("prod", paths=paths), headers=OURS)
            html = await response.text()
    offers = re.findall(r'data-adds-paths="([^"]+)"[^>]*>Add (\w+)', html)
    return [f"{title}: {' '.join(paths.split())}" for paths, title in offers], re.findall("Included: ([^<]+)", html)


@pytest.mark.parametrize(
    ("name", "paths", "offers", "included"),
    [
        ("root", "", [f"Kafka: {KAFKA}", "Locks: /billing", "Locks: /shop/lock", "SolrCloud: /search"], []),
        (
            "root",
            "/brokers\n/config\n/shop\n/billing\n/search/live_nodes",
            ["Kafka: /admin /controller /kafka-acl /kafka-acl-extended /migration", "SolrCloud: /search"],
            ["Locks and elections"],
        ),
        ("root", KAFKA.replace(" ", "\n"), ["Locks: /billing", "Locks: /shop/lock", "SolrCloud: /search"], ["Kafka"]),
        ("root", "/", [], ["Kafka, Locks and elections, SolrCloud"]),
        ("ada", "", ["Locks: /billing/jobs/a", "SolrCloud: /search"], []),
    ],
)
async def test_form_offers_the_applications_that_the_paths_do_not_cover(
    site, monkeypatch, name, paths, offers, included
):
    assert await find_offers(site, monkeypatch, name, paths) == (offers, included)


@pytest.mark.parametrize(
    ("name", "fields", "words"),
    [
        ("root", {}, "Shows the clusters' status, without znodes."),
        ("root", {"paths": "/\n/a"}, "Shows ZooKeeper and its applications."),
        ("root", {"paths": "/a/<b>\n/a/<b>/c"}, "Shows ZooKeeper and /a/<b>."),
        ("root", {"paths": "/a\n/b\n/c"}, "Shows ZooKeeper, /a, /b and /c."),
        ("root", {"paths": "/a\n/b\n/c\n/d"}, "Shows ZooKeeper, /a, /b and 2 more paths."),
        ("ada", {"paths": "/billing"}, "Shows ZooKeeper and /billing/jobs."),
    ],
)
async def test_rail_says_what_the_view_covers(site, name, fields, words):
    async with browser(site, name) as session:
        link = await share_team_view(session, "prod", **fields)

    assert f"shared by {name}. {words}" in " ".join(Page(await site.text(f"{link}/")).text.split())
