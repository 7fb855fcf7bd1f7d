"""The paths of applications' alerts, and what a reader who is limited to some paths gets of an application."""

import json
import re
from dataclasses import replace
from types import SimpleNamespace

import pytest

from tests.support.servers.replay import tree
from tests.support.website.application_pages import rendered
from tests.support.website.people import grant, may
from zkdash.access.permissions import Role
from zkdash.apps.application import keep_team_problems
from zkdash.common.events import Cause, EventKind
from zkdash.common.sentences import Sentence
from zkdash.common.spans import MINUTE_MS
from zkdash.common.team_paths import concerns, from_stored_paths, is_wholly_within
from zkdash.common.words import count
from zkdash.web.components.applications import visible_applications

A_WHILE = 5 * MINUTE_MS


def register(desk, *services):
    for service in services:
        desk.put(
            f"/services/{service}/10.0.0.1:80", json.dumps({"address": "a", "port": 80}).encode(), is_ephemeral=True
        )


def without_chroot(name):
    return tuple(
        replace(znode, path=znode.path.removeprefix(f"/{name}")) for znode in tree(name) if znode.path != f"/{name}"
    )


def list_firing(desk):
    return [event for event in desk.log if event.cause is Cause.FIRING]


def read(event, *paths):
    return Sentence.from_json(event.reason_phrases).to_text(may(grant(Role.VIEWER, *paths)).permissions.sees_in_all)


def see(desk, *paths, denied=()):
    permissions = may(grant(Role.VIEWER, *paths), *(grant(None, path) for path in denied)).permissions
    cluster = SimpleNamespace(
        may_see=lambda path: permissions.sees("prod", path),
        may_see_all=lambda path="/": permissions.sees_whole("prod", path),
    )
    return visible_applications(desk.apps.latest("prod"), cluster).statuses


@pytest.mark.parametrize(
    ("name", "team"),
    [
        ("kafka", "/kafka"),
        ("kafka", "/brokers"),
        ("solr", "/collections"),
        ("pulsar", "/loadbalance"),
        ("clickhouse", "/clickhouse"),
    ],
)
@pytest.mark.parametrize("is_deleted", [False, True])
async def test_one_path_has_all_that_is_recorded_about_an_application(desk, name, team, is_deleted):
    desk.may_name_paths = False
    desk.plant(tree(name) if team == f"/{name}" else without_chroot(name))
    await desk.watch()
    if is_deleted:
        desk.delete("^/.")
    else:
        desk.kill_all()
    await desk.watch(A_WHILE)

    assert list_firing(desk)
    for event in desk.log:
        assert is_wholly_within(event.paths, [team])
        assert not concerns(event.paths, ("/other",))
        assert read(event, team) == read(event, "/") != read(event, "/other")


async def test_further_service_joins_an_open_alert_only_after_the_rules_delay(desk):
    register(desk, "billing", "search", "shop")
    await desk.watch()
    desk.kill_all("/services/billing")
    await desk.watch(A_WHILE)

    desk.kill_all("/services/search")  # a restart
    await desk.watch(MINUTE_MS)
    register(desk, "search")
    await desk.watch(A_WHILE)
    (first,) = list_firing(desk)
    assert from_stored_paths(first.paths) == ["/services/billing"]
    assert "billing has no instance" in read(first, "/services/billing")

    desk.kill_all("/services/shop")
    await desk.watch(A_WHILE)
    _, second = list_firing(desk)
    assert from_stored_paths(second.paths) == ["/services/billing", "/services/shop"]
    assert "shop" not in read(second, "/services/billing")

    await desk.restart()
    register(desk, "billing")
    await desk.watch(A_WHILE)
    register(desk, "shop")
    await desk.watch(A_WHILE)
    *firing, resolved = (event for event in desk.log if event.kind is EventKind.RULE)
    assert firing == [first, second]
    assert (resolved.cause, resolved.paths) == (Cause.RESOLVED, second.paths)


async def test_deleted_registry_concerns_the_teams_within_it(desk):
    register(desk, "billing", "search")
    await desk.watch()
    desk.delete("^/services")
    await desk.watch(A_WHILE)

    assert [concerns(event.paths, ("/services/billing",)) for event in list_firing(desk)] == [True]
    assert keep_team_problems(desk.statuses, ("/services/billing",))
    assert not keep_team_problems(desk.statuses, ("/kafka",))


async def test_team_keeps_its_problem_when_its_last_instance_has_gone(desk):
    register(desk, "billing", "search", "shop")
    await desk.watch()
    desk.kill_all("/services/billing")
    await desk.watch()

    (billing,) = see(desk, "/services/billing")
    (search,) = see(desk, "/services/search")

    assert [problem.text for problem in billing.problems] == ["billing has no instance."]
    assert "shop" not in rendered(billing)
    assert (search.summary, search.problems, search.phase) == ("1 service, 1 instance", (), "ok")


async def test_team_sees_only_its_interfaces_of_dubbo(desk):
    desk.plant(tree("dubbo"))
    await desk.watch()
    ours, theirs = desk.status.model.interfaces
    desk.delete(f"^{theirs.path}/providers/")
    await desk.watch()

    (seen,) = see(desk, ours.path)

    assert desk.problems
    assert (seen.summary, seen.problems, seen.model.interfaces) == ("1 interface", (), (ours,))


async def test_kafka_without_a_chroot_has_its_status_at_the_home_and_its_page_with_all_that_is_read(desk):
    desk.plant(without_chroot("kafka"))
    await desk.watch()
    desk.kill_all()
    await desk.watch()

    (excerpt,) = see(desk, "/brokers")

    assert (excerpt.model, excerpt.summary, excerpt.problems) == (None, desk.status.summary, desk.status.problems)
    assert "No controller" in rendered(excerpt)
    assert see(desk, *desk.status.application.paths_of_page) == (desk.status,)
    assert see(desk, "/config") == see(desk, "/", denied=["/config/users"]) == ()


@pytest.mark.parametrize(
    "gaps", [(), ("/brokers/topics/orders",), ("/config/topics",), ("/brokers/ids/1", "/brokers/ids/2")]
)
async def test_team_with_the_home_learns_that_an_application_was_partly_checked(desk, gaps):
    desk.plant(without_chroot("kafka"))
    await desk.watch()
    status = replace(desk.status, coverage=replace(desk.status.coverage, gaps=frozenset(gaps)))
    permissions = may(grant(Role.VIEWER, "/brokers")).permissions
    cluster = SimpleNamespace(
        may_see=lambda path: permissions.sees("prod", path),
        may_see_all=lambda path="/": permissions.sees_whole("prod", path),
    )

    (excerpt,) = visible_applications(replace(desk.apps.latest("prod"), statuses=(status,)), cluster).statuses

    assert excerpt.is_partly_checked == bool(gaps)
    assert excerpt.coverage.gaps <= {"/brokers"}
    assert ("Not all znodes could be read" in rendered(excerpt)) == bool(gaps)
    assert "couldn't be read" not in rendered(excerpt), "it doesn't know how many"
    assert (f"{count(len(gaps), 'znode')} couldn't be read" in rendered(status)) == bool(gaps)


async def test_problems_are_grouped_worst_first_and_forget_is_secondary(desk):
    desk.plant(tree("kafka"))
    await desk.watch()
    desk.kill_all()
    await desk.watch()

    html = rendered(desk.status)

    groups = dict(re.findall(r'<h3 class="app__group">(.*?)</h3>(.*?)</ul>', html, re.DOTALL))
    assert next(iter(groups)) == "Unavailable"
    assert ("No controller" in groups["Unavailable"], groups["Missing members"].count("<li")) == (True, 3)
    buttons = re.findall(r'<button class="([^"]*)"[^>]*>Forget', html)
    assert [each.endswith("app__quiet") for each in buttons] == [True] * len(desk.status.problems)


async def test_order_of_applications_says_nothing_of_other_teams_problems(desk):
    register(desk, "billing", "search")
    desk.plant(tree("kafka"))
    await desk.watch()
    desk.kill_all("/services/search")
    await desk.watch()

    assert [each.application.root for each in desk.statuses] == ["/services", "/kafka"]
    assert [each.application.root for each in see(desk, "/kafka", "/services/billing")] == ["/kafka", "/services"]
