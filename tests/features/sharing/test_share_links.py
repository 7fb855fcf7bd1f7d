"""Share links: one read-only view, for as long as its creator has access to it."""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from aiohttp import WSMsgType
from aiohttp.test_utils import make_mocked_request
from markupsafe import Markup
from sqlalchemy import text as sql

from tests.support.deadlines import patience_s
from tests.support.fakes.access import FakeAccess, someone
from tests.support.fakes.clock import skip_ahead
from tests.support.website.routes import ROUTES
from tests.support.website.share_links import share
from tests.support.website.signed import quick_hash
from tests.support.website.site import READS, Site, close_code, config_of, message, message_with, running_site
from zkdash.access import sharing
from zkdash.access.permissions import NO_PERMISSIONS, Grant, Permissions, Person, RequiredRole, Role, Scope
from zkdash.access.throttle import GuessThrottle
from zkdash.common.clock import format_iso_time, now_ms
from zkdash.config.web import WebConfig
from zkdash.features.recorder import queries
from zkdash.features.recorder.changes import Change, Operation, change_to_row, value_to_columns
from zkdash.features.sharing import entrance, service, viewer
from zkdash.features.sharing.pages import SharedPage, find_scope, render_content
from zkdash.features.sharing.service import SHARING
from zkdash.features.sharing.snapshot_styles import SHARED_STYLESHEETS
from zkdash.store.access import AuditFilter
from zkdash.web.core import ShareMode
from zkdash.web.core.assets import get_assets
from zkdash.web.core.urls import set_base_path


class Team(FakeAccess):
    """A fake AccessService: the test sets the current person, and the permissions that the links' creators have now."""

    def __init__(self) -> None:
        super().__init__()
        self.permissions_of: dict[str, Permissions] = {}

    def get_creator_permissions(self, user: str, _groups: tuple[str, ...], _via: str) -> Permissions:
        return self.permissions_of.get(user, NO_PERMISSIONS)


@pytest.fixture
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    """Check passwords and tokens without delays."""
    monkeypatch.setattr(entrance, "MIN_REJECTION_TIME_S", 0.0)
    monkeypatch.setattr(sharing, "hash_password", quick_hash)
    monkeypatch.setattr(GuessThrottle, "delay_s", lambda _self, _place: 0.0)


def with_team(running: Site) -> Site:
    running.platform.access = team = Team()
    team.person = someone(Role.OPERATOR, "prod")
    team.permissions_of["ada"] = team.person.permissions
    return running


@pytest.fixture(scope="module")
async def running(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with running_site(tmp_path_factory.mktemp("site"), "prod", "hidden") as one:
        yield one


@pytest.fixture
def site(running: Site, quick: None) -> Site:
    """A site that has links of other tests."""
    running.client.session.cookie_jar.clear()
    return with_team(running)


@pytest.fixture
async def own_site(tmp_path: Path, quick: None) -> AsyncIterator[Site]:
    """A site without links."""
    async with running_site(tmp_path, "prod", "hidden") as one:
        yield with_team(one)


@pytest.mark.main_way
@READS
async def test_a_link_opens_one_view_without_signing_in(site: Site) -> None:
    link = await share(site, "/clusters/prod")
    async with site.client.get(link) as answer:
        text = await answer.text()
        assert (answer.status, answer.headers["Referrer-Policy"]) == (200, "no-referrer")
        assert answer.headers["X-Robots-Tag"] == "noindex, nofollow"
        assert answer.headers["Cache-Control"] == "no-store"
    assert '<meta name="robots" content="noindex, nofollow">' in text
    assert "Shared by ada, until" in text
    assert "Session timeout" in text


@pytest.mark.gate
@READS
async def test_shared_view_has_no_links_to_other_pages(site: Site) -> None:
    maker = site.platform.access.person
    for of in ("/", "/clusters/prod", "/timeline?range=24h", "/alerts", "/clusters/prod/availability"):
        for kind in ("live", "fixed"):
            site.platform.access.person = maker
            link = await share(site, of, kind)
            text = await site.text(link)
            hrefs = re.findall(r'(?:href|src|action|hx-\w+(?::\w+)?)="(/[^"]*)"', text)
            assert hrefs
            assert [each for each in hrefs if not each.startswith(("/static/", link))] == [], (of, kind)
            assert "<form" not in text
            assert "<button" not in text


@pytest.mark.gate
@READS
@pytest.mark.parametrize("page", ["", "/changes", "/charts", "/losses", "/usage"])
async def test_shared_view_has_the_styles_of_its_page(site: Site, page: str) -> None:
    of = f"/clusters/prod{page}"
    styles = re.compile(r'<link rel="stylesheet"\s+href="([^"]+/css/[^"]+)"')
    expected = styles.findall(await site.text(of))
    assert expected
    assert set(expected) <= set(map(get_assets().url, SHARED_STYLESHEETS))


@pytest.mark.gate
@READS
@pytest.mark.parametrize(
    ("of", "kept", "left_out"),
    [("/?sort=latency", "fleet__latency", ("fleet__requests", "fleet__znodes", "fleet__version")),
     ("/clusters/prod", ">Latency</span>", (">Requests</span>", ">Data size</span>"))],
)  # fmt: skip
async def test_shared_view_leaves_out_numbers_that_links_of_earlier_versions_did_not_show(
    site: Site, of: str, kept: str, left_out: tuple[str, ...]
) -> None:
    own = await site.text(of)
    shared = await site.text(await share(site, of))
    assert [each for each in (kept, *left_out) if each in own] == [kept, *left_out]
    assert [each for each in (kept, *left_out) if each in shared] == [kept]


@pytest.mark.gate
@READS
async def test_pages_that_cannot_be_shared_are_rejected(site: Site) -> None:
    for of in (
        "/audit",
        "/shares",
        "//evil.example/",
        "https://evil.example/",
        "/api/v1/clusters",
        "/metrics",
        "/nope",
        "/compare?left=prod:/..&right=prod:/b",
    ):
        assert "can" in await site.text("/shares/new", 400, params={"of": of}), of
    assert 'value="live"' not in await site.text("/shares/new", params={"of": "/compare?left=prod:/a&right=prod:/b"})
    refused = await site.client.post(
        "/shares",
        data={"of": "/clusters/hidden", "lasts": "7d", "kind": "live"},
        headers={"Sec-Fetch-Site": "same-origin"},
    )
    assert (refused.status, "The link wasn't created." in await refused.text()) == (400, True)


@pytest.mark.parametrize("sides", ["left=a:/x&right=b:/y", "left_in=a&left=/x&right_in=b&right=/y", "left=a&right=b"])
def test_a_shared_comparison_is_limited_to_its_clusters(sides: str) -> None:
    assert find_scope(make_mocked_request("GET", f"/compare?{sides}"), ShareMode.SNAPSHOT) == Scope(("a", "b"))


@pytest.mark.gate
@READS
async def test_invalid_form_creates_no_link(site: Site) -> None:
    for wrong in ({"lasts": "8y"}, {"kind": "odd"}, {"title": "x" * 500}, {"password": "x" * 500}):
        form = {"of": "/", "lasts": "7d", "kind": "live"} | wrong
        refused = await site.client.post("/shares", data=form, headers={"Sec-Fetch-Site": "same-origin"})
        assert (refused.status, "The link wasn't created." in await refused.text()) == (400, True), wrong


@pytest.mark.gate
@READS
async def test_viewers_cannot_share_pages(site: Site) -> None:
    site.platform.access.person = someone(Role.VIEWER, "prod")
    await site.text("/shares/new", 403)
    refused = await site.client.post("/shares", data={}, headers={"Sec-Fetch-Site": "same-origin"})
    assert refused.status == 403


@pytest.mark.gate
@READS
async def test_link_shows_no_more_than_its_creator_may_see(site: Site) -> None:
    text = await site.text(await share(site, "/clusters/prod"))
    assert "hidden" not in re.sub(r"visually-hidden|aria-hidden|\bhidden\b(?= hx)", "", text)


@pytest.mark.gate
async def test_changes_are_shared_with_their_filters_and_clients(own_site: Site) -> None:
    own_site.add(config_of("prod", record=("/",)))
    at = now_ms()
    rows = [
        change_to_row(Change("prod", path, Operation.CREATE, at, client=client, session=7, **value_to_columns(b"1")))
        for path, client in (("/a", "10.0.0.7:1"), ("/b", "10.0.0.8:1"))
    ]
    async with own_site.platform.store.begin() as connection:
        await queries.open_gap(connection, "prod", "/", 0)
        await queries.close_gaps(connection, "prod", "/", at - 60_000)
        await queries.insert_changes(connection, rows)
    maker = own_site.platform.access.person
    shown = await own_site.text(await share(own_site, "/clusters/prod/changes?client=10.0.0.7"))
    assert ("10.0.0.7:1" in shown, "10.0.0.8" in shown, "Restore previous data" in shown) == (True, False, False)
    own_site.platform.access.person = maker
    restored = await own_site.text(
        await share(own_site, f"/clusters/prod/restore?path=/&at={format_iso_time(at - 1)}", "fixed")
    )
    assert restored.count("<td>Created</td>") == 2


@pytest.mark.gate
@READS
async def test_only_operators_can_share_a_cluster(site: Site) -> None:
    grants = {Grant("one", Role.OPERATOR, clusters=("prod",)), Grant("two", Role.VIEWER, clusters=("hidden",))}
    site.platform.access.person = maker = Person(Permissions(frozenset(grants)), "ada")
    site.platform.access.permissions_of["ada"] = maker.permissions
    form = {"of": "/clusters/hidden", "lasts": "7d", "kind": "live"}
    refused = await site.client.post("/shares", data=form, headers={"Sec-Fetch-Site": "same-origin"})
    assert "requires the operator role on every cluster on this page" in await refused.text()
    text = await site.text(await share(site, "/"))
    assert ("cluster-prod" in text, "cluster-hidden" in text) == (True, False)


async def over(site: Site, link: str) -> None:
    """Fail unless the link gets the same response as one that never existed."""
    never = await site.text(f"/s/{'x' * 43}", 410)
    assert await site.text(link, 410) == never
    assert await site.text(f"{link}/live", 410) == never


@pytest.mark.gate
@READS
async def test_all_invalid_links_get_the_same_response(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    link = await share(site, "/clusters/prod")
    await site.text(link)
    site.platform.access.permissions_of["ada"] = someone(Role.OPERATOR, "other").permissions
    site.client.server.app[SHARING]._content_cache.clear()  # type: ignore[attr-defined]  # of a TestServer
    await over(site, link)
    site.platform.access.permissions_of["ada"] = someone(Role.VIEWER, "prod").permissions
    await over(site, link)
    site.platform.access.permissions_of["ada"] = someone(Role.OPERATOR, "prod").permissions
    await site.text(link)
    monkeypatch.setattr(service, "now_ms", lambda: 2**50)
    await over(site, link)


@pytest.mark.gate
async def test_a_revoked_link_shows_nothing(own_site: Site) -> None:
    link = await share(own_site, "/clusters/prod", "fixed")
    own_site.platform.access.person = someone(Role.OPERATOR, "prod")
    links_page = " ".join((await own_site.text("/shares")).split())
    assert 'aria-label="Actions for the view"' in links_page
    gone = await own_site.client.post("/shares/1/revoke", headers={"Sec-Fetch-Site": "same-origin"})
    assert "Link revoked" in await gone.text()
    await over(own_site, link)


@pytest.mark.gate
async def test_links_of_other_users_are_hidden(own_site: Site) -> None:
    await share(own_site, "/clusters/prod")
    own_site.platform.access.person = other = someone(Role.OPERATOR, "prod")
    object.__setattr__(other, "name", "bob")
    assert "the view" not in await own_site.text("/shares")
    assert (await own_site.client.post("/shares/1/revoke", headers={"Sec-Fetch-Site": "same-origin"})).status == 404
    own_site.platform.access.person = admin = someone(Role.ADMIN)
    object.__setattr__(admin, "name", "eve")
    assert "the view" in await own_site.text("/shares")
    assert (await own_site.client.post("/shares/1/revoke", headers={"Sec-Fetch-Site": "same-origin"})).status == 200


@pytest.mark.gate
async def test_snapshot_link_does_not_change(own_site: Site) -> None:
    link = await share(own_site, "/", "fixed")
    before = await own_site.text(link)
    assert 'data-state="CONNECTED"' in before
    own_site["prod"].drop()
    own_site["prod"].time_out()
    assert await own_site.text(link) == before
    assert "snapshot taken" in before
    await own_site.text(f"{link}/live", 410)


@pytest.mark.gate
async def test_live_view_shows_the_present_state(own_site: Site) -> None:
    link = await share(own_site, "/")
    assert 'data-state="CONNECTED"' in await own_site.text(link)
    async with own_site.client.ws_connect(f"{link}/live") as socket:
        assert '<hx-partial id="shared"' in await message(socket)
        own_site["prod"].drop()
        assert 'href="' not in await message_with(socket, 'data-state="SUSPENDED"')
        own_site.platform.access.permissions_of.clear()
        skip_ahead(viewer.FIGURES_INTERVAL_S)
        await message_with(socket, "This link has expired")


@pytest.mark.gate
async def test_revoking_a_link_closes_its_open_pages(own_site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(viewer, "FIGURES_INTERVAL_S", 3600.0)  # so that no page notices it by redrawing
    maker, link = own_site.platform.access.person, await share(own_site, "/clusters/prod")
    async with own_site.client.ws_connect(f"{link}/live") as socket:
        await message(socket)
        own_site.platform.access.person = maker
        assert (await own_site.client.post("/shares/1/revoke", headers={"Sec-Fetch-Site": "same-origin"})).status == 200
        await message_with(socket, "This link has expired")
        assert (await socket.receive(timeout=patience_s())).type is WSMsgType.CLOSE


@pytest.mark.gate
async def test_revoking_a_link_does_not_wait_for_a_rendering(own_site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    hangs = asyncio.Event()

    async def hang(*_: object) -> None:
        hangs.set()
        await asyncio.Event().wait()

    maker, link = own_site.platform.access.person, await share(own_site, "/clusters/prod")
    async with own_site.client.ws_connect(f"{link}/live") as socket:
        await message(socket)
        monkeypatch.setattr(service, "render_content", hang)
        own_site["prod"].drop()
        await hangs.wait()
        own_site.platform.access.person = maker
        await own_site.client.post("/shares/1/revoke", headers={"Sec-Fetch-Site": "same-origin"})
        await message_with(socket, "This link has expired")
        assert await close_code(socket) == 1008


@pytest.mark.gate
@READS
async def test_a_page_of_another_site_does_not_listen(site: Site) -> None:
    link = await share(site, "/")
    await site.text(f"{link}/live", 403, headers={"Origin": "https://evil.example"})


@pytest.mark.gate
@READS
async def test_link_asks_for_its_password(site: Site) -> None:
    link = await share(site, "/clusters/prod", password="sesame")
    text = await site.text(link)
    assert "Password required" in text
    assert "prod" not in text
    await site.text(f"{link}/live", 410)
    ours = {"Sec-Fetch-Site": "same-origin"}
    for wrong in ("", "Sesame", "x" * 300):
        refused = await site.client.post(link, data={"password": wrong}, headers=ours)
        assert (refused.status, "Wrong password." in await refused.text()) == (403, True)
    opened = await site.client.post(link, data={"password": "sesame"}, headers=ours)
    assert (opened.status, "Session timeout" in await opened.text()) == (200, True)
    cookie = next(each for each in opened.history[0].cookies.values() if each.key == entrance.TICKET_COOKIE)
    assert (cookie["path"], cookie["httponly"], cookie["samesite"]) == (link, True, "Strict")
    await site.text(f"{link}/live")


@pytest.mark.gate
@READS
async def test_concurrent_requests_share_one_rendering(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(service, "CONTENT_TTL_S", 60.0)
    link = await share(site, "/clusters/prod")
    rendered = []

    async def counted(target: SharedPage, person: Person) -> Markup:
        rendered.append(target)
        await asyncio.sleep(0)
        return await render_content(target, person)

    monkeypatch.setattr(service, "render_content", counted)
    await asyncio.gather(*(site.text(link) for _ in range(8)))
    assert len(rendered) == 1


@pytest.mark.gate
@READS
async def test_error_is_logged_without_the_token(
    site: Site, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    link = await share(site, "/clusters/prod")

    async def render(*_: object) -> str:
        raise RuntimeError

    monkeypatch.setattr(service, "render_content", render)
    await site.text(link, 500)
    logged = "".join(f"{vars(record)}" for record in caplog.records)
    assert "'path': '/s/…'" in logged
    assert link.removeprefix("/s/") not in logged


@pytest.mark.gate
@READS
async def test_view_is_not_rendered_before_the_password(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    link = await share(site, "/clusters/prod", password="sesame")

    async def render(*_: object) -> str:
        pytest.fail("the view was rendered for somebody who has not entered the password")

    monkeypatch.setattr(service, "render_content", render)
    assert "Password required" in await site.text(link)


@pytest.mark.gate
@READS
async def test_password_is_valid_for_one_link_only(site: Site) -> None:
    link = await share(site, "/clusters/prod", password="sesame")
    site.platform.access.person = someone(Role.OPERATOR, "prod")
    other = await share(site, "/", password="other")
    opened = await site.client.post(
        link, data={"password": "sesame"}, headers={"Sec-Fetch-Site": "same-origin"}, allow_redirects=False
    )
    ticket = opened.cookies[entrance.TICKET_COOKIE].value
    assert "Password required" in await site.text(other, cookies={entrance.TICKET_COOKIE: ticket})


@pytest.mark.gate
@READS
async def test_share_token_is_not_accepted_by_other_routes(site: Site) -> None:
    """Request every route with the token in each place where somebody might put it."""
    link = await share(site, "/")
    token = link.removeprefix("/s/")
    headers = {
        "Authorization": f"Bearer {token}",
        "Cookie": f"{entrance.TICKET_COOKIE}={token}",
        "Referer": link,
        "Sec-Fetch-Site": "same-origin",
    }
    for method, path, need in ((route.method, route.path, route.role) for route in ROUTES):
        real = re.sub(r"\{(?!token)\w+[^}]*\}", "1", path.replace("{name}", "prod"))
        if "{token}" in path:
            continue
        below: Any = await site.client.request(method, link + real, headers=headers, allow_redirects=False)
        if real not in ("/", "/live"):
            assert below.status in (404, 405), (method, path)
        if need is not RequiredRole.NOTHING:
            given: Any = await site.client.request(
                method, f"{real}?share={token}&token={token}", headers=headers, allow_redirects=False
            )
            assert given.status in (302, 303, 401), (method, path, given.status)


@pytest.mark.gate
@READS
async def test_stored_hash_of_a_link_is_not_a_token(site: Site) -> None:
    link = await share(site, "/", password="sesame")
    token = link.removeprefix("/s/")
    kept = "".join(f"{each}" for each in await site.platform.audit.entries(AuditFilter(), 100))
    async with site.platform.store.connect() as connection:
        kept += "".join(map(str, (await connection.execute(sql("SELECT * FROM shares"))).all()))
    assert token not in kept
    assert "sesame" not in kept


@pytest.mark.gate
async def test_opening_a_link_is_counted_and_audited(own_site: Site) -> None:
    link = await share(own_site, "/")
    await own_site.text(link)
    await own_site.text(link)
    made = (await own_site.client.server.app[SHARING].links.all())[0]  # type: ignore[attr-defined]  # of a TestServer
    assert made.opened == 2
    entries = await own_site.platform.audit.entries(AuditFilter(), 100)
    assert [each.action for each in entries] == ["share-open", "share-open", "share-create"]


async def test_guessing_is_slowed_down() -> None:
    now = 0.0
    patience = GuessThrottle(lambda: now)
    delays = []
    for _ in range(9):
        delays.append(patience.delay_s("1.2.3.4"))
        patience.record_failure("1.2.3.4")
    assert delays == [0, 0, 0, 0.5, 1, 2, 4, 8, 8]
    assert patience.delay_s("5.6.7.8") == 0
    now = 601.0
    assert patience.delay_s("1.2.3.4") == 0


@pytest.mark.gate
async def test_share_link_includes_base_path(tmp_path: Path) -> None:
    config = WebConfig(base_path="/zkdash", public_url="https://tools.example.com/zkdash")
    async with running_site(tmp_path, "prod", web=config) as site:
        try:
            form = {"of": "/clusters/prod", "lasts": "7d", "kind": "live"}
            made = await site.client.post("/zkdash/shares", data=form, headers={"Sec-Fetch-Site": "same-origin"})
            match = re.search(r'value="https://tools.example.com(/zkdash/s/[\w-]{43})"', await made.text())
            assert match is not None
            text = await site.text(match[1])
            assert "Session timeout" in text
            assert f'hx-ws:connect="{match[1]}/live"' in text
        finally:
            set_base_path("")


@pytest.mark.gate
@pytest.mark.parametrize("of", ["/clusters/prod", "/"])
async def test_fixed_view_expires_when_permissions_or_masking_change(own_site: Site, of: str) -> None:
    link, permissions_of = await share(own_site, of, "fixed"), own_site.platform.access.permissions_of
    given = permissions_of["ada"].grants
    denial = Grant("no", None, users=("*",), clusters=("prod",), paths=("/secret",))
    permissions_of["ada"] = Permissions(given | {denial})
    await over(own_site, link)
    permissions_of["ada"] = Permissions(given | {Grant("more", Role.ADMIN, users=("*",))})
    await own_site.text(link)
    masking = own_site.platform.config.masking
    own_site.platform.config = replace(own_site.platform.config, masking=replace(masking, paths=("/secret",)))
    await over(own_site, link)
    own_site.platform.config = replace(own_site.platform.config, masking=replace(masking, unmask_without_sign_in=True))
    await own_site.text(link)


@pytest.mark.gate
async def test_snapshot_from_before_1_0_works_unless_it_may_show_secrets_that_are_masked_now(own_site: Site) -> None:
    maker = own_site.platform.access.person
    link = await share(own_site, "/timeline?cluster=prod", "fixed")

    async def change(assignments: str) -> None:
        async with own_site.platform.store.begin() as connection:
            await connection.execute(sql(f"UPDATE shares SET {assignments}"))  # noqa: S608 - of this test

    await change("seen = '', masking = ''")
    await own_site.text(link)
    await change("address = '/clusters/prod/znodes/app'")
    await own_site.text(link, 410)
    own_site.platform.access.person = maker
    assert "An admin can release it" in await own_site.text("/shares")
    own_site.platform.access.person = someone(Role.ADMIN, "*")
    for held in ("title = title", "revoked_at = 1, revoked_by = 'zkdash', seen = ''"):  # by an upgrade to 1.0.0
        await change(held)
        assert "/release" in await own_site.text("/shares")
        options = {"headers": {"Sec-Fetch-Site": "same-origin"}, "allow_redirects": False}
        assert (await own_site.client.post("/shares/1/release", **options)).status == 303
        await own_site.text(link)
        assert (await own_site.client.post("/shares/1/release", **options)).status == 409


@pytest.mark.gate
@READS
@pytest.mark.parametrize(
    ("of", "title"),
    [("/", "Clusters"), ("/clusters/prod/charts", "prod: Charts"), ("/clusters/prod/znodes/a/b", "prod: /a/b")],
)
async def test_form_suggests_the_name_of_the_page_as_a_title(site: Site, of: str, title: str) -> None:
    assert f'value="{title}"' in await site.text("/shares/new", params={"of": of})


@pytest.mark.gate
@READS
@pytest.mark.parametrize(("page", "has_znodes"), [("/znodes/app", True), ("/znodes", False), ("", False)])
async def test_team_view_that_is_shared_from_a_znode_includes_its_subtree(site: Site, page, has_znodes) -> None:
    form = await site.text("/shares/new", params={"of": f"/clusters/prod{page}"})
    assert ('name="znodes" value="yes" checked' in form) == has_znodes
