"""The status and the routes that a reader gets who is limited to paths."""

from dataclasses import replace

import pytest

from tests.support.services.alerting import route
from tests.support.website.people import grant, may
from tests.support.website.site import running_site
from zkdash.access.permissions import OPERATOR_OF_ALL, Role, restrict_to_team_view
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.common.team_paths import to_stored_paths
from zkdash.features.overview.recent_events import MAX_CACHED_EVENTS, drop_surplus
from zkdash.status.model import Level
from zkdash.timeline.events import Event
from zkdash.web.core.visibility import Visible

KAFKA, SOLR = ("/kafka",), ("/solr",)


def permissions_of(*paths, denied=()):
    return may(grant(Role.VIEWER, *paths), *(grant(None, path) for path in denied)).permissions


@pytest.fixture
async def site(tmp_path):
    async with running_site(tmp_path, "a") as running:
        await running.settled()
        yield running


async def report(site, cause, path):
    fields = {"rule": "app-unavailable", "subject": f"kafka {path}", "paths": to_stored_paths([path])}
    site.platform.events.record(Observation("a", now_ms(), EventKind.RULE, cause, severity=Severity.CRITICAL, **fields))
    await site.settled()


@pytest.mark.parametrize(
    ("permissions", "expected"),
    [
        (OPERATOR_OF_ALL, None),
        (permissions_of("/", denied=["/solr"]), None),
        (permissions_of("/", "/kafka"), None),
        (permissions_of("/solr", "/kafka"), ("/kafka", "/solr")),
        (permissions_of("/solr", "/kafka", denied=["/solr"]), KAFKA),
        (restrict_to_team_view(OPERATOR_OF_ALL, 1, ["a"], []), None),
        (restrict_to_team_view(OPERATOR_OF_ALL, 1, ["a"], ["/"]), None),
        (restrict_to_team_view(OPERATOR_OF_ALL, 1, ["a"], KAFKA), KAFKA),
        (restrict_to_team_view(permissions_of("/kafka"), 1, ["a"], []), KAFKA),
        (restrict_to_team_view(permissions_of("/kafka"), 1, ["a"], ["/"]), KAFKA),
        (restrict_to_team_view(permissions_of("/kafka"), 1, ["a"], SOLR), ()),
    ],
)
def test_team_is_what_a_reader_is_limited_to_and_a_view_shows_no_more_than_its_owner_sees(permissions, expected):
    assert permissions.team_paths("a") == permissions.level.team_paths("a") == expected


async def test_age_of_a_teams_status_says_nothing_of_other_teams_even_at_its_first_request(site):
    status = site.platform.status
    failed_after = now_ms()

    await report(site, Cause.FIRING, "/solr")
    await report(site, Cause.RESOLVED, "/solr")

    assert status.get("a").since >= failed_after
    assert status.get("a", KAFKA).since < failed_after


async def test_teams_status_is_followed_while_nobody_asks(site):
    status = site.platform.status
    status.get("a", KAFKA)
    await report(site, Cause.FIRING, "/solr")

    await report(site, Cause.FIRING, "/kafka")
    recovered_after = now_ms()
    await report(site, Cause.RESOLVED, "/kafka")

    assert (status.get("a", KAFKA).level, status.get("a", SOLR).level) == (Level.OK, Level.CRITICAL)
    assert status.get("a", KAFKA).since >= recovered_after


async def test_reader_sees_the_routes_of_their_own_paths_without_the_other_paths(site):
    pager = route("http://127.0.0.1:1", "pager")
    teams = (replace(pager, name="data", paths=("/kafka", "/solr")), replace(pager, name="search", paths=SOLR))
    site.platform.config = replace(site.platform.config, alerts=(replace(pager, teams=teams), *teams))

    def list_routes(permissions):
        routes = Visible(site.platform, permissions).alerts.routes()
        return [(each.name, each.paths, [team.name for team in each.teams]) for each in routes]

    only_kafka = [("pager", (), ["data"]), ("data", KAFKA, [])]
    assert list_routes(permissions_of("/kafka/brokers")) == only_kafka
    assert list_routes(permissions_of("/", denied=SOLR)) == only_kafka
    assert len(list_routes(OPERATOR_OF_ALL)) == 3


def test_restless_application_displaces_no_other_recent_events():
    own = [Event("a", 0, EventKind.RULE, Cause.FIRING, paths=paths, id=0) for paths in ("", to_stored_paths(KAFKA))]
    flood = [replace(own[0], paths=to_stored_paths(SOLR), id=number) for number in range(300, 0, -1)]

    assert drop_surplus([*flood, *own]) == [*flood[: MAX_CACHED_EVENTS - 2], *own]
