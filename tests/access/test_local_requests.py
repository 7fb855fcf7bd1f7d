"""Who may save: admins without a denial, and without sign-in only the browser of zkdash's own user."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
from aiohttp import HttpVersion10
from aiohttp.test_utils import make_mocked_request

from zkdash.access.local_requests import is_direct_and_local
from zkdash.access.permissions import ANONYMOUS, ANONYMOUS_VIEWER, Grant, Permissions, Person, Role
from zkdash.access.service import AccessService
from zkdash.config.saved import Saved
from zkdash.config.web import WebConfig

ADMIN, OPERATOR = (Grant("yes", role, users=("*",)) for role in (Role.ADMIN, Role.OPERATOR))
OWN_USER = Person(runs_zkdash=True)
DENIAL = Grant("no", None, users=("*",), paths=("/vault",))


def request(headers, *, remote="127.0.0.1", **more):
    return make_mocked_request("POST", "/", {"Host": "127.0.0.1:2180"} | headers, **more).clone(remote=remote)


@pytest.mark.parametrize("host", ["127.0.0.1:2180", "localhost:9000", "[::1]:2180"])
def test_browser_on_this_machine_is_local(host):
    assert is_direct_and_local(request({"Host": host, "Origin": f"http://{host}"}))


@pytest.mark.parametrize(
    "headers",
    [
        {"X-Forwarded-For": "127.0.0.1"},
        {"x-forwarded-proto": "https"},
        {"Forwarded": "for=10.0.0.1"},
        {"X-Real-IP": "10.0.0.1"},
        {"Via": "1.1 Caddy"},
        {"Host": "zkdash"},
        {"Origin": "https://zkdash.example.com"},
        {"Origin": "null"},
        {"Origin": "http://["},
    ],
)
def test_sign_of_a_proxy_is_not_local(headers):
    assert not is_direct_and_local(request(headers))


def test_plain_nginx_and_other_machines_are_not_local():
    assert not is_direct_and_local(request({}, version=HttpVersion10))
    assert not is_direct_and_local(request({}, remote="10.0.0.1"))


def test_grant_is_not_listed_among_the_denials_that_views_get():
    access = object.__new__(AccessService)
    access._grants = (ADMIN, DENIAL)
    assert access.list_denials() == [DENIAL]


def signed_in(*grants, via="basic"):
    return Person(Permissions(frozenset(grants)), "ada", via=via)


@pytest.mark.parametrize(
    ("person", "listen", "headers", "reason"),
    [
        (OWN_USER, "127.0.0.1", {}, ""),
        (ANONYMOUS, "127.0.0.1", {}, "Without sign-in, only the user who runs zkdash"),
        (OWN_USER, "127.0.0.1", {"Via": "1.1 Caddy"}, "Without sign-in"),
        (OWN_USER, "192.0.2.1", {}, "Without sign-in"),
        (ANONYMOUS_VIEWER, "127.0.0.1", {}, "Without sign-in"),
        (signed_in(ADMIN), "192.0.2.1", {"Via": "1.1 Caddy"}, ""),
        (signed_in(ADMIN, via="token"), "127.0.0.1", {}, "Tokens can't"),
        (signed_in(OPERATOR), "127.0.0.1", {}, "Only admins"),
        (signed_in(ADMIN, DENIAL), "127.0.0.1", {}, "Only admins"),
    ],
)
def test_who_may_save(person, listen, headers, reason):
    access = object.__new__(AccessService)
    access._config = lambda: SimpleNamespace(web=WebConfig(listen=((listen, 2180),)), saved=Saved(off_reason=""))

    refusal = access.explain_why_not_save(person, request(headers))

    assert refusal.startswith(reason)
    assert bool(refusal) == bool(reason)
