"""Without sign-in, only a browser on this machine may save."""

from __future__ import annotations

import pytest
from aiohttp import HttpVersion10
from aiohttp.test_utils import make_mocked_request

from zkdash.access.local_requests import is_direct_and_local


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
