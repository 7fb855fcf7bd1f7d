"""Permissions are checked before every request handler."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import replace
from typing import Any

import pytest
from yarl import URL

from tests.support.fakes.access import FakeAccess, someone
from tests.support.website.routes import ROLES_OF_ROUTES
from tests.support.website.site import READS, Site, running_site
from zkdash.access.permissions import Grant, Permissions, Person, Role
from zkdash.config.access import AccessConfig
from zkdash.web.core import REQUIRED_ROLES
from zkdash.web.core.actions import build_actions_stylesheet, can_operate
from zkdash.web.core.assets import get_assets


@pytest.fixture(scope="module")
async def site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with running_site(tmp_path_factory.mktemp("site"), "prod", "hidden") as running:
        running.platform.access = FakeAccess()
        yield running


@pytest.mark.gate
@READS
async def test_every_route_declares_its_required_role(site: Site) -> None:
    router = site.client.server.app.router  # type: ignore[attr-defined]  # of a TestServer
    routes = {
        (route.method, route.resource.canonical)
        for route in router.routes()
        if route.resource and route.method != "HEAD"
    }
    assert routes == set(site.client.server.app[REQUIRED_ROLES]) == set(ROLES_OF_ROUTES)  # type: ignore[attr-defined]  # as above


@pytest.mark.gate
@READS
async def test_anonymous_requests_reach_only_public_routes(site: Site) -> None:
    site.platform.access.config = AccessConfig(sign_in="basic")
    site.platform.access.person = None
    for path in ("/healthz", "/readyz"):
        await site.text(path)
    for path in ("/api/v1/clusters", "/live?page=/", "/metrics"):
        assert "Sign in, or send a valid API token" in await site.text(path, 401)
    for path, after in (("/", ""), ("/clusters/prod?a=b", "?next=/clusters/prod?a%3Db")):
        async with site.client.get(path, allow_redirects=False) as answer:
            assert (answer.status, answer.headers["Location"]) == (303, f"/sign-in{after}")


@pytest.mark.gate
@READS
async def test_denied_cluster_is_404(site: Site) -> None:
    site.platform.access.person = someone(Role.VIEWER, "prod")
    await site.text("/clusters/prod")
    assert "Cluster “hidden” not found." in await site.text("/clusters/hidden", 404)
    assert "Cluster “nowhere” not found." in await site.text("/clusters/nowhere", 404)


@pytest.mark.gate
@READS
async def test_viewers_cannot_change_anything(site: Site, caplog: pytest.LogCaptureFixture) -> None:
    site.platform.access.person = someone(Role.VIEWER)
    caplog.set_level(0)
    refused: Any = await site.client.post("/api/v1/silences", json={})
    assert refused.status == 403
    assert (await refused.json())["detail"].startswith("This requires the operator role; yours is viewer.")
    assert "Access denied" in caplog.messages


@pytest.mark.gate
@pytest.mark.parametrize("role", Role)
@READS
async def test_pages_offer_no_actions_to_viewers(site: Site, role: Role) -> None:
    site.platform.access.person = someone(role)
    text = await site.text("/alerts/silences")
    assert f'<body data-role="{role.word}">' in text
    assert '<a class="button" data-acts href="/alerts/silences/new">' in text
    assert '[data-role="viewer"] [data-acts]{display:none}' in get_assets().files["css/all.css"].body.decode()


@pytest.mark.gate
@READS
async def test_buttons_are_hidden_for_clusters_without_operator_role(site: Site) -> None:
    site.platform.access.person = person = mixed("prod", "hidden")
    assert '<link rel="stylesheet" href="/acts.css">' in await site.text("/alerts")
    assert await site.text("/acts.css") == '[data-acts-on]:not([data-acts-on~="prod"]) { display: none; }\n'
    assert (can_operate(person, "prod"), can_operate(person, "hidden"), can_operate(None, "prod")) == (
        True,
        False,
        False,
    )
    for role in Role:
        site.platform.access.person = someone(role)
        assert "acts.css" not in await site.text("/alerts")


def test_cluster_names_are_escaped_in_the_stylesheet() -> None:
    permissions = Permissions(frozenset({Grant("one", Role.OPERATOR, clusters=("*",))}))
    hostile = '[data-acts-on]:not([data-acts-on~="a\\22 \\5d \\20 \\7b \\7d "]) { display: none; }\n'
    assert hostile == build_actions_stylesheet(permissions, ['a"] {}'])
    assert build_actions_stylesheet(Permissions(), ["a"]) == "[data-acts-on] { display: none; }\n"


def mixed(operates: str, sees: str) -> Person:
    """Return a person who is an operator of one cluster and a viewer of another."""
    grants = (Grant("one", Role.OPERATOR, clusters=(operates,)), Grant("two", Role.VIEWER, clusters=(sees,)))
    return Person(Permissions(frozenset(grants)), "ada")


@pytest.mark.gate
@READS
async def test_forms_require_permission_and_prefill_the_user_name(site: Site) -> None:
    site.platform.access.person = someone(Role.VIEWER)
    assert "Only operators can create silences" in await site.text("/alerts/silences/new")
    assert not await site.text("/alerts/silences/new?clusters=a&about=problem", headers={"HX-Request": "true"})
    site.platform.access.person = someone(Role.OPERATOR)
    assert "Your name" in await site.text("/alerts/silences/new")
    site.platform.access.person = replace(someone(Role.OPERATOR), via="basic")
    text = await site.text("/alerts/silences/new")
    assert ('id="silence-form"' in text, "Your name" in text) == (True, False)


@pytest.mark.gate
@READS
async def test_mistyped_cluster_suggests_only_visible_ones(site: Site) -> None:
    site.platform.access.person = someone(Role.VIEWER, "prod")

    assert "Did you mean “prod”?" in await site.text("/clusters/prodd", 404)
    assert "Did you mean" not in await site.text("/clusters/hiddenn", 404)


@pytest.mark.gate
@READS
async def test_user_without_a_grant_learns_what_to_ask_for(site: Site) -> None:
    site.platform.access.person = Person(Permissions(frozenset()), "bo", ("sales", "emea"), via="proxy")
    assert "signed in as bo, with these groups: sales, emea." in await site.text("/", 403)

    site.platform.access.person = replace(someone(Role.VIEWER), via="proxy")
    assert "with these groups" not in await site.text("/shares/new", 403)


@pytest.mark.gate
@READS
async def test_trailing_slash_leads_to_the_page(site: Site) -> None:
    site.platform.access.person = None
    for path, location in (("/status/shop/", "/status/shop"), ("/clusters/a%20b//?q=%2F", "/clusters/a%20b?q=%2F")):
        async with site.client.get(URL(path, encoded=True), allow_redirects=False) as answer:
            assert (answer.status, URL(answer.headers["Location"])) == (307, URL(location))

    for path in ("/nowhere/", "//other.example/", "/timelines"):
        async with site.client.session.get(f"{site.client.make_url('')}{path}", allow_redirects=False) as answer:
            assert answer.status == 404


@pytest.mark.gate
@READS
async def test_unknown_url_gets_advice_that_its_reader_can_follow(site: Site) -> None:
    site.platform.access.person = None
    assert "Go to" not in await site.text("/nowhere", 404)
    assert "/status/NAME" in await site.text("/status/", 404)
    assert "/api/docs" in await site.text("/api/v1/nowhere", 404)

    site.platform.access.person = someone(Role.VIEWER)
    assert "search with Go to" in await site.text("/nowhere", 404)
