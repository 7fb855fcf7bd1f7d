"""The responses in front of a link's content: its password, and the rejection of wrong tokens."""

from __future__ import annotations

import pytest

from tests.support.fakes.clock import Clock
from tests.support.website.share_links import share
from tests.support.website.signed import quick_hash
from tests.support.website.site import READS, running_site
from zkdash.access import sharing, throttle
from zkdash.features.sharing import entrance
from zkdash.features.sharing.service import SHARING
from zkdash.store.access import AuditFilter

pytestmark = [pytest.mark.gate, READS]
CLIENT = "127.0.0.1"
OWN_PAGE = {"Sec-Fetch-Site": "same-origin"}


@pytest.fixture(scope="module")
async def shared_site(tmp_path_factory):
    async with running_site(tmp_path_factory.mktemp("site"), "prod") as running:
        yield running


@pytest.fixture
def site(shared_site, monkeypatch):
    """The site for a visitor without cookies or earlier guesses."""
    monkeypatch.setattr(entrance, "MIN_REJECTION_TIME_S", 0.0)
    monkeypatch.setattr(sharing, "hash_password", quick_hash)
    shared_site.client.session.cookie_jar.clear()
    shared_site.find(SHARING).throttle = throttle.GuessThrottle()
    return shared_site


async def enter(site, url, password):
    return await site.client.post(url, data={"password": password}, headers=OWN_PAGE, allow_redirects=False)


def is_private(response):
    return all(response.headers.get(name) == value for name, value in entrance.PRIVACY_HEADERS.items())


async def test_form_is_neither_stored_nor_indexed_but_may_name_its_origin(site):
    response = await site.client.get(await share(site, "/", password="sesame"))

    assert response.status == 200
    assert response.content_type == "text/html"
    assert response.headers["Cache-Control"] == "no-store"
    assert response.headers["Referrer-Policy"] == "same-origin"
    assert "Wrong password" not in await response.text()


async def test_password_opens_the_link_for_twelve_hours(site, monkeypatch):
    clock = Clock()
    monkeypatch.setattr(entrance, "now_ms", clock.now)
    link = await share(site, "/", password="sesame")

    response = await enter(site, link, "sesame")

    assert response.status == 303
    assert response.headers["Location"] == link
    assert response.headers["Set-Cookie"].endswith(f"; HttpOnly; Max-Age=43200; Path={link}; SameSite=Strict")
    assert is_private(response)

    clock.at += 12 * 3_600_000 - 1
    assert "Password required" not in await site.text(link)

    clock.at += 1
    assert "Password required" in await site.text(link)


async def test_wrong_passwords_are_audited_and_delay_the_client_until_it_is_right(site, monkeypatch):
    monkeypatch.setattr(throttle, "SHARE_LINK_DELAYS", throttle.Delays(0.001, 0.001, 600))
    guesses = site.find(SHARING).throttle
    link = await share(site, "/clusters/prod", password="sesame")

    for _ in range(throttle.FAILURES_WITHOUT_DELAY):
        assert (await enter(site, link, "wrong")).status == 403

    entry, *_ = await site.platform.audit.entries(AuditFilter(), 1)
    assert entry.action == "share-refused"
    assert entry.details == {"why": "wrong password", "of": "/clusters/prod"}
    assert guesses.delay_s(CLIENT) > 0

    await enter(site, link, "sesame")

    assert guesses.delay_s(CLIENT) == 0


async def test_link_without_a_password_takes_no_form(site):
    response = await enter(site, await share(site, "/"), "sesame")

    assert response.status == 405
    assert response.headers["Allow"] == "GET, HEAD"


async def test_wrong_tokens_are_rejected_privately_and_delay_the_client(site):
    for _ in range(throttle.FAILURES_WITHOUT_DELAY):
        response = await enter(site, f"/s/{'x' * 43}", "sesame")

    assert response.status == 410
    assert response.headers["Refresh"] == "300"
    assert is_private(response)
    assert site.find(SHARING).throttle.delay_s(CLIENT) > 0


@pytest.mark.parametrize("is_token_right", [True, False])
async def test_client_with_too_many_waiting_guesses_is_told_to_wait(site, monkeypatch, is_token_right):
    link = await share(site, "/", password="sesame") if is_token_right else f"/s/{'x' * 43}"
    monkeypatch.setattr(throttle, "MAX_WAITING_GUESSES", 0)

    response = await enter(site, link, "sesame")

    assert response.status == 429
    assert response.headers["Retry-After"] == "10"
    assert await response.text() == "Too many requests. Try again shortly."
    assert is_private(response)


async def test_open_page_learns_that_its_link_has_ended_although_its_address_is_throttled(site, monkeypatch):
    monkeypatch.setattr(throttle, "MAX_WAITING_GUESSES", 0)

    await site.text(f"/s/{'x' * 43}/live", 410)
    reloaded = await site.client.get(f"/s/{'x' * 43}")

    assert reloaded.status == 429
    assert reloaded.headers["Refresh"] == "300"
