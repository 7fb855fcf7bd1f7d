"""Signing in with a password, sessions, and rejected requests."""

from __future__ import annotations

import stat
import time
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import aiohttp
import pytest
from aiohttp import WSMsgType
from aiohttp.test_utils import make_mocked_request

from tests.support.deadlines import patience_s
from tests.support.stopwatch import Stopwatch, assert_faster
from tests.support.website.signed import OURS, PASSWORD, actions, by_password, sign_in, user
from tests.support.website.site import READS, Site, running_site
from zkdash.access import passwords, service
from zkdash.access.passwords import PasswordQueue
from zkdash.access.sessions import Sessions, hash_secret
from zkdash.access.throttle import Throttle
from zkdash.config.access import write_users
from zkdash.config.web import WebConfig
from zkdash.web.core.formatting import format_user_agent
from zkdash.web.core.permissions import safe_return_url
from zkdash.web.live.sessions import SESSIONS

COOKIE = "zkdash-session"


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    access = by_password(tmp_path, user("ada", "ops"), user("bob"), user("root"))
    async with running_site(tmp_path, "prod", access=access) as running:
        yield running


@pytest.fixture(scope="module")
async def running(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    folder = tmp_path_factory.mktemp("site")
    async with running_site(folder, "prod", access=by_password(folder, user("ada", "ops"))) as one:
        yield one


@pytest.fixture
def shared_site(running: Site) -> Site:
    """A site that has sessions of other tests. Its client isn't signed in."""
    running.client.session.cookie_jar.clear()
    return running


def cookie_of(site: Site) -> str:
    return next(cookie.value for cookie in site.client.session.cookie_jar if cookie.key == COOKIE)


async def status_of(site: Site, path: str, **headers: str) -> int:
    async with site.client.get(path, headers=headers, allow_redirects=False) as answer:
        return answer.status


@pytest.mark.main_way
async def test_sign_in_returns_to_the_requested_page(site: Site) -> None:
    page = await site.text("/clusters/prod?x=1")  # redirects to the sign-in page
    assert 'name="next" value="/clusters/prod?x=1"' in page
    assert "prod" not in page.replace("/clusters/prod?x=1", "")  # visitors who haven't signed in see no cluster names
    answer = await sign_in(site, "ada", after="/clusters/prod")
    assert (answer.status, answer.headers["Location"]) == (303, "/clusters/prod")
    page = await site.text("/clusters/prod")
    assert 'id="who">ada</span>' in page
    assert 'href="/account"' in page
    assert 'action="/sign-out"' in page
    assert await actions(site) == [("sign-in", "ada", "")]


@pytest.mark.gate
async def test_session_cookie_is_limited_to_zkdash(site: Site) -> None:
    cookie = (await sign_in(site, "ada")).cookies[COOKIE]
    assert (cookie["httponly"], cookie["samesite"], cookie["path"], cookie["secure"]) == (True, "Lax", "/", "")
    await site.platform.access.sessions.refresh()
    stored = [session.key for session in site.platform.access.sessions.list_entries()]
    assert stored == [hash_secret(cookie.value)]


@pytest.mark.gate
@pytest.mark.parametrize(
    ("base_path", "name", "path"),
    [("", "__Host-zkdash-session", "/"), ("/zkdash", "__Secure-zkdash-session", "/zkdash/")],
)
async def test_session_cookie_requires_tls_behind_tls(tmp_path: Path, base_path: str, name: str, path: str) -> None:
    web = WebConfig(base_path=base_path, public_url=f"https://zkdash.example{base_path}")
    async with running_site(tmp_path, web=web, access=by_password(tmp_path, user("ada"))) as site:
        form = {"user": "ada", "password": PASSWORD, "next": ""}
        answer = await site.client.post(f"{base_path}/sign-in", data=form, headers=OURS, allow_redirects=False)
        assert (answer.status, answer.headers["Location"]) == (303, path)
        cookie = answer.cookies[name]
        assert (cookie["secure"], cookie["path"], cookie["httponly"]) == (True, path, True)
    from zkdash.web.core.urls import set_base_path

    set_base_path("")


@pytest.mark.gate
async def test_wrong_name_and_wrong_password_get_the_same_answer(site: Site) -> None:
    texts = set()
    for name, password in (("ada", "wrong horse"), ("eve", PASSWORD)):
        answer = await sign_in(site, name, password)
        assert (answer.status, COOKIE in answer.cookies) == (403, False)
        texts.add((await answer.text()).replace(name, "NAME"))
    assert len(texts) == 1
    assert "Incorrect username or password." in texts.pop()
    assert [(what, who) for what, who, _ in await actions(site)] == [("sign-in-failed", "")] * 2
    assert await status_of(site, "/") == 303


@pytest.mark.gate
@pytest.mark.long
async def test_checking_an_unknown_user_takes_as_long_as_a_known_one(tmp_path: Path) -> None:
    from zkdash.access.passwords import Passwords, hash_password

    users = {"ada": replace(user("ada"), hash=hash_password(PASSWORD))}
    passwords = Passwords()
    await passwords.check(users, "eve", PASSWORD)  # the hash for unknown users is computed once
    took: dict[str, list[float]] = {"ada": [], "eve": []}
    for _ in range(2):
        for name, times in took.items():
            begun = time.process_time()
            assert await passwords.check(users, name, "wrong horse") is None
            times.append(time.process_time() - begun)
    assert min(took["eve"]) > 0.3 * min(took["ada"])


@pytest.mark.gate
async def test_every_sign_in_starts_a_new_session(site: Site) -> None:
    answer = await sign_in(site, "ada", Cookie=f"{COOKIE}=planted")
    first = answer.cookies[COOKIE].value
    assert first != "planted"
    await sign_in(site, "ada")
    assert cookie_of(site) != first
    assert [hash_secret(cookie_of(site))] == [
        one.key for one in site.platform.access.sessions.list_entries("ada")
    ]  # the old one has ended


@pytest.mark.gate
@READS
async def test_sign_in_and_out_are_refused_from_another_site(shared_site: Site) -> None:
    before = await actions(shared_site)

    for headers in ({"Sec-Fetch-Site": "cross-site"}, {"Origin": "https://evil.example"}):
        for path in ("/sign-in", "/sign-out", "/account/tokens", "/account/sessions/end"):
            answer = await shared_site.client.post(path, data={"user": "ada"}, headers=headers, allow_redirects=False)
            assert answer.status == 403, path

    assert await actions(shared_site) == before


@pytest.mark.parametrize(
    "wanted",
    [
        "//evil.example", "/\\evil.example", "https:evil.example", "https://evil.example/", "javascript:alert(1)",
        "/%2fevil.example", "/%5Cevil.example", "/\tevil", "\\\\evil.example", "/sign-in", "/sign-out",
        "/a/../..//evil", "///evil.example", "/.//evil.example", "/a//evil", "/" + "a" * 3000, "evil.example", "/ü",
    ],
)  # fmt: skip
def test_sign_in_redirects_only_to_own_pages(wanted: str) -> None:
    assert safe_return_url(wanted) == "/"


@pytest.mark.gate
@READS
async def test_return_url_of_another_site_is_ignored(shared_site: Site) -> None:
    answer = await sign_in(shared_site, "ada", after="//evil.example")

    assert answer.status == 303
    assert answer.headers["Location"] == "/"


@pytest.mark.gate
async def test_sign_out_ends_the_session(site: Site) -> None:
    await sign_in(site, "ada")
    secret = cookie_of(site)
    answer = await site.client.post("/sign-out", headers=OURS, allow_redirects=False)
    assert (answer.status, answer.headers["Location"]) == (303, "/sign-in")
    assert "Signed out." in await site.text("/sign-in")
    site.client.session.cookie_jar.update_cookies({COOKIE: secret})
    assert await status_of(site, "/") == 303
    assert [what for what, _, _ in await actions(site)] == ["sign-in", "sign-out"]


@pytest.mark.gate
@READS
async def test_anonymous_request_gets_a_redirect_or_json(shared_site: Site) -> None:
    assert await status_of(shared_site, "/alerts") == 303

    async with shared_site.client.get(
        "/alerts", headers={"HX-Request": "true", "HX-Current-URL": "http://h/timeline?range=1h"}
    ) as answer:
        assert answer.status == 401
        assert answer.headers["HX-Redirect"] == "/sign-in?next=%2Ftimeline%3Frange%3D1h"

    async with shared_site.client.get("/api/v1/clusters") as answer:
        assert answer.status == 401
        assert answer.content_type == "application/problem+json"
        assert answer.headers["WWW-Authenticate"] == 'Bearer realm="zkdash"'

    for path in ("/live?page=/", "/api/v1/events/stream"):
        with pytest.raises(aiohttp.WSServerHandshakeError) as refused:
            await shared_site.client.ws_connect(path)
        assert refused.value.status == 401

    assert "prod" not in await shared_site.text("/nowhere", 404)
    await shared_site.text("/healthz")


@pytest.mark.gate
async def test_sessions_survive_a_restart_until_they_expire(site: Site) -> None:
    await sign_in(site, "ada")
    again = Sessions(site.platform.store)
    await again.refresh()
    known = again.find(cookie_of(site))
    assert known is not None
    assert (known.who, known.groups, known.via) == ("ada", ("ops",), "basic")
    for change in ({"ends_at": 1}, {"seen_at": known.seen_at - 13 * 3_600_000}):
        session = site.platform.access.sessions.find(cookie_of(site))
        kept = {name: getattr(session, name) for name in change}
        for name, value in change.items():
            setattr(session, name, value)
        assert await status_of(site, "/") == 303, change
        for name, value in kept.items():
            setattr(session, name, value)
    assert await status_of(site, "/") == 200


@pytest.mark.gate
async def test_expired_sessions_are_removed(site: Site) -> None:
    await sign_in(site, "ada")
    site.platform.access.sessions.find(cookie_of(site)).ends_at = 1
    await site.platform.access.reload_and_clean_up()
    again = Sessions(site.platform.store)
    await again.refresh()
    assert again.list_entries() == []


@pytest.mark.realtime
async def test_changed_password_and_removed_user_end_sessions_and_websockets(site: Site, tmp_path: Path) -> None:
    await sign_in(site, "ada")
    socket = await site.listen("/")
    await socket.receive_str()
    write_users(tmp_path / "users", [user("ada", "ops", password="another horse"), user("root")])
    watch = Stopwatch()
    while (message := await socket.receive(timeout=patience_s())).type is WSMsgType.TEXT:
        pass
    assert (message.type, message.data) == (WSMsgType.CLOSE, 1001)
    seconds = watch.seconds
    assert await status_of(site, "/") == 303
    assert (await sign_in(site, "ada")).status == 403
    assert (await sign_in(site, "ada", "another horse")).status == 303
    assert_faster(seconds, 5)


@pytest.mark.gate
async def test_revoked_role_closes_only_its_websockets(site: Site) -> None:
    await sign_in(site, "bob")
    pages, stream = await site.listen("/"), await site.client.ws_connect("/api/v1/events/stream")
    access = site.platform.config.access
    site.platform.access.reload(replace(access, grants=access.grants[1:]))
    watch = Stopwatch()
    for socket in (pages, stream):
        while (message := await socket.receive(timeout=patience_s())).type is WSMsgType.TEXT:
            pass
        assert message.data == 1001
    assert watch.seconds < 5
    assert await status_of(site, "/") == 403
    await sign_in(site, "ada")
    pages = await site.listen("/")
    await pages.receive_str()
    site.platform.access.reload(replace(access, grants=access.grants[1:]))
    await site.client.app[SESSIONS].close_outdated()  # type: ignore[union-attr]  # it is running
    assert len(site.client.app[SESSIONS]._admission_by_socket) == 1  # type: ignore[union-attr]  # as above


@pytest.mark.gate
async def test_changed_users_file_is_loaded_unless_invalid(site: Site, tmp_path: Path) -> None:
    path = tmp_path / "users"
    path.write_text("broken")
    await site.platform.access.reload_and_clean_up()
    assert (await sign_in(site, "root")).status == 303
    assert f"{path}: " in await site.text("/")
    write_users(path, [user("eve")])
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    await site.platform.access.reload_and_clean_up()
    assert (await sign_in(site, "eve")).status == 303
    assert not site.platform.access.users.trouble


@pytest.mark.gate
async def test_failed_sign_ins_delay_even_the_right_password(site: Site) -> None:
    now = 0.0
    site.platform.access.throttle = Throttle(lambda: now)
    for _ in range(3):
        assert (await sign_in(site, "ada", "wrong horse")).status == 403
    answer = await sign_in(site, "ada")
    assert (answer.status, answer.headers["Retry-After"]) == (429, "1")
    assert "Too many failed sign-ins. Try again in 1 s." in await answer.text()
    now = 1.0
    assert (await sign_in(site, "ada")).status == 303


@pytest.mark.gate
async def test_overload_does_not_count_as_failed_sign_in(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as overload:
        overload.setattr(passwords, "MAX_WAITING_PASSWORDS", 0)
        for _ in range(10):
            assert (await sign_in(site, "ada")).status == 503
    assert (await sign_in(site, "ada")).status == 303


@pytest.mark.gate
async def test_passwords_that_wait_are_refused_when_zkdash_stops(site: Site) -> None:
    site.platform.access.passwords.close()
    assert (await sign_in(site, "ada")).status == 503


@pytest.mark.gate
async def test_flood_of_sign_ins_does_not_block_known_addresses(site: Site) -> None:
    assert (await sign_in(site, "ada")).status == 303
    site.platform.access.passwords._waiting_counts[PasswordQueue.NEW] = passwords.MAX_WAITING_PASSWORDS
    assert (await sign_in(site, "bob")).status == 503
    assert (await sign_in(site, "ada")).status == 303


@pytest.mark.gate
async def test_identifying_a_user_waits_for_no_database_or_thread(site: Site) -> None:
    await sign_in(site, "ada")
    request = make_mocked_request("GET", "/", headers={"Cookie": f"{COOKIE}={cookie_of(site)}"})
    with pytest.raises(StopIteration) as finished:
        site.platform.access.identify(request).send(None)  # runs up to the first wait
    assert finished.value.value.name == "ada"


@pytest.mark.gate
async def test_users_can_list_and_end_their_sessions(site: Site) -> None:
    await sign_in(site, "ada", **{"User-Agent": "curl <b>of the office</b>"})
    site.client.session.cookie_jar.clear()
    await sign_in(site, "ada")
    page = await site.text("/account")
    assert "curl &lt;b&gt;of the office&lt;/b&gt;" in page
    assert page.count('id="session-') == 2
    assert 'End session<span class="visually-hidden"> in curl' in page  # each button has its own name
    other = next(one for one in site.platform.access.sessions.list_entries("ada") if "curl" in one.agent)
    answer = await site.client.post(f"/account/sessions/{other.id}/end", headers=OURS, allow_redirects=False)
    assert answer.headers["Location"] == "/account"
    assert (await site.text("/account")).count('id="session-') == 1
    answer = await site.client.post("/account/sessions/end", headers=OURS, allow_redirects=False)
    assert (answer.headers["Location"], site.platform.access.sessions.list_entries()) == ("/sign-in", [])


@pytest.mark.gate
async def test_only_admins_end_the_sessions_of_others(site: Site) -> None:
    await sign_in(site, "ada")
    (hers,) = site.platform.access.sessions.list_entries("ada")
    site.client.session.cookie_jar.clear()
    await sign_in(site, "bob")
    answer = await site.client.post(f"/account/sessions/{hers.id}/end", headers=OURS)
    assert answer.status == 404
    await site.text("/account/everybody", 403)
    site.client.session.cookie_jar.clear()
    await sign_in(site, "root")
    assert f'id="session-{hers.id}"' in await site.text("/account/everybody")
    await site.client.post(f"/account/sessions/{hers.id}/end", headers=OURS)
    assert site.platform.access.sessions.list_entries("ada") == []
    assert (await actions(site))[-1] == ("session-end", "root", "ada")


@pytest.mark.gate
async def test_account_pages_do_not_exist_without_sign_in(tmp_path: Path) -> None:
    async with running_site(tmp_path, "prod") as site:
        assert "sign-in is disabled" in await site.text("/account", 404)
        assert await status_of(site, "/sign-in") == 303
        page = await site.text("/")
        assert 'id="who"' not in page
        assert "/sign-out" not in page


@pytest.mark.gate
async def test_viewers_cannot_create_silences(tmp_path: Path) -> None:
    web = WebConfig(without_sign_in="anyone may look")
    async with running_site(tmp_path, "prod", web=web) as site:
        assert "prod" in await site.text("/clusters/prod")
        assert await status_of(site, "/shares/new") == 403
        async with site.client.post("/alerts/silences", headers=OURS) as answer:
            assert answer.status == 403
        async with site.client.post("/api/v1/silences", json={"clusters": ["prod"], "reason": "?"}) as answer:
            assert answer.status == 403
            assert "set [web] without_sign_in = anyone may look and silence alerts" in (await answer.json())["detail"]


def test_user_agent_is_shown_as_browser_and_system() -> None:
    mozilla = "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko)"
    windows = "Mozilla/5.0 (Windows NT 10.0; rv:140.0) Gecko/20100101 Firefox/140.0"
    assert [
        format_user_agent(agent)
        for agent in (f"{mozilla} Chrome/156.0 Safari/537.36", f"{mozilla} Chrome/1 Edg/1", windows, "curl/8.5", "")
    ] == ["Chrome on Linux", "Edge on Linux", "Firefox on Windows", "curl/8.5", "–"]


@pytest.mark.gate
@READS
async def test_open_page_alone_does_not_keep_a_session_active(shared_site: Site) -> None:
    await sign_in(shared_site, "ada")
    session = shared_site.platform.access.sessions.find(cookie_of(shared_site))
    session.seen_at = before = session.seen_at - 1000

    await shared_site.text("/live?page=/")
    assert session.seen_at == before

    await shared_site.text("/")
    assert session.seen_at > before


@pytest.mark.gate
async def test_number_of_sessions_per_user_is_limited(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(service, "MAX_SESSIONS_PER_PERSON", 2)
    for _ in range(3):
        await sign_in(site, "ada")
        site.client.session.cookie_jar.clear()
    assert len(site.platform.access.sessions.list_entries("ada")) == 2


@pytest.mark.gate
async def test_groups_come_from_the_users_file_at_every_request(site: Site, tmp_path: Path) -> None:
    await sign_in(site, "ada")
    assert "operator" in await site.text("/account")
    socket = await site.listen("/")
    for groups, role in (((), "viewer"), (("ops",), "operator")):
        write_users(tmp_path / "users", [user("ada", *groups), user("root")])
        await site.platform.access.reload_and_clean_up()
        assert f"{role.capitalize()} on " in await site.text("/account")
    while (message := await socket.receive(timeout=patience_s())).type is WSMsgType.TEXT:
        pass
    assert message.data == 1001  # the page reconnects with the current role
