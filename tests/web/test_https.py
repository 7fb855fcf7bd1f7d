"""A zkdash that serves HTTPS itself."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
import shutil
import socket
import ssl
import subprocess
import sys
from datetime import UTC, datetime, timedelta

import aiohttp
import pytest

from tests.support.builders.config import Configured
from tests.support.deadlines import patience_s
from tests.support.network.http import request
from tests.support.network.https_client import HttpsClient
from tests.support.processes.forked import REPO
from tests.support.servers.certificates import self_signed, write_dated
from tests.support.until import block_until
from tests.support.website.signed import PASSWORD, ada_is_admin
from tests.support.website.site import message
from zkdash.cli.check import describe
from zkdash.demo import python_environment


@pytest.fixture
def configured(tmp_path):
    self_signed(tmp_path)
    return Configured(tmp_path)


def start(zkdash, folder, more=""):
    certificate, key = self_signed(folder)
    web = f"[web]\nlisten = 127.0.0.1 0 ssl\ncert = {certificate}\nkey = {key}\n{more}\n"
    return zkdash(config=web + ada_is_admin(folder)).start(), certificate


def is_served_with(dash, certificate):
    context = ssl.create_default_context(cafile=certificate)
    try:
        with socket.create_connection(("127.0.0.1", dash.port), patience_s()) as plain:
            context.wrap_socket(plain, server_hostname="127.0.0.1").close()
    except ssl.SSLError, ConnectionError:
        return False
    return True


@pytest.mark.main_way
async def test_sign_in_and_live_updates_are_encrypted(zkdash, tmp_path):
    dash, certificate = start(zkdash, tmp_path)
    origin = f"https://127.0.0.1:{dash.port}"
    assert f"zkdash: {origin}/\n" in dash.log

    async with aiohttp.ClientSession(
        origin,
        connector=aiohttp.TCPConnector(ssl=ssl.create_default_context(cafile=certificate)),
        cookie_jar=aiohttp.CookieJar(unsafe=True),
        headers={"Origin": origin},
    ) as browser:
        form = {"user": "ada", "password": PASSWORD, "next": ""}
        async with browser.post("/sign-in", data=form, allow_redirects=False) as answer:
            assert answer.cookies["__Host-zkdash-session"]["secure"]
        async with browser.ws_connect("/live?page=/alerts") as page:
            assert "<hx-partial" in await message(page)
            await asyncio.to_thread(dash.sigterm)
    assert dash.troubles() == []


def test_plain_http_gets_only_health_checks(zkdash, tmp_path):
    dash, _ = start(zkdash, tmp_path)

    assert dash.get("/healthz").status == 200
    answer = dash.get("/sign-in?next=%2Fa")
    assert (answer.status, answer.headers["location"]) == (307, f"https://127.0.0.1:{dash.port}/sign-in?next=%2Fa")
    answer = request(dash.port, "POST", "/sign-in", body=f"user=ada&password={PASSWORD}".encode())
    assert (answer.status, "set-cookie" in answer.headers) == (400, False)
    assert "This port serves HTTPS." in answer.text
    assert dash.get("/", Host="elsewhere.example").status == 421


@pytest.mark.long
async def test_assistant_uses_https_and_is_told_what_is_missing(zkdash, tmp_path):
    from mcp import StdioServerParameters  # takes a second, so not while tests are collected
    from mcp.client import Client

    dash, certificate = start(zkdash, tmp_path)
    origin = f"https://127.0.0.1:{dash.port}"
    ada = HttpsClient(origin, certificate)
    ada.post("/sign-in", {"user": "ada", "password": PASSWORD, "next": ""})
    created = ada.post("/account/tokens", {"name": "Assistant", "role": "viewer", "lasts": "30"})
    untrusting = python_environment(PYTHONPATH=str(REPO), ZKDASH_TOKEN=re.search(r"zkd_[\w-]{20,}", created.text)[0])
    trusting = untrusting | {"SSL_CERT_FILE": str(certificate)}

    program = StdioServerParameters(command=sys.executable, args=["-m", "zkdash", "mcp", origin], env=trusting)
    async with Client(program, read_timeout_seconds=patience_s()) as client:
        assert not (await client.call_tool("listClusters")).is_error

    def read_error(url, environment):
        command = [sys.executable, "-m", "zkdash", "mcp", url]
        return subprocess.run(command, env=environment, input="", capture_output=True, text=True, check=False).stderr

    assert "set SSL_CERT_FILE" in read_error(origin, untrusting)
    assert f"redirects to {origin}: " in read_error(dash.url(""), trusting)


def test_health_checks_of_the_image_and_the_chart_pass(zkdash, tmp_path):
    dash, _ = start(zkdash, tmp_path, "public_url = https://zkdash.example.com")

    command = json.loads(re.search(r"HEALTHCHECK .*\n *CMD (.*)", (REPO / "Dockerfile").read_text())[1])
    subprocess.run([sys.executable, "-c", command[2].replace(":2180/", f":{dash.port}/")], check=True)

    workload = (REPO / "etc/helm/templates/workload.yaml").read_text()
    probes = re.findall(r"httpGet: \{path: (\S+), port: http\}", workload)
    assert [dash.get(path, Host="10.0.0.7:2180").status for path in probes] == [200, 200, 200]


def test_renewed_certificate_is_used_and_a_broken_one_is_not(zkdash, tmp_path):
    dash, certificate = start(zkdash, tmp_path)
    first = shutil.copy(certificate, tmp_path / "first.pem")
    (tmp_path / "renewed").mkdir()
    renewed, renewed_key = self_signed(tmp_path / "renewed")

    shutil.copy(renewed, certificate)
    dash.wait_for(lambda: "this certificate and key don't match" in dash.log, 0, "the warning")
    assert is_served_with(dash, first)

    shutil.copy(renewed_key, tmp_path / "key.pem")
    dash.wait_for(lambda: is_served_with(dash, renewed), 0, "the new certificate")
    assert not is_served_with(dash, first)


@pytest.mark.long
def test_expired_certificate_is_served_only_until_there_is_a_valid_one(zkdash, tmp_path):
    def issue(days_left):
        end = datetime.now(UTC) + timedelta(days_left)
        return write_dated(tmp_path / "both.pem", end - timedelta(365), end)

    def read_served():
        return ssl.get_server_certificate(("127.0.0.1", dash.port))

    expired = issue(-1)
    dash = zkdash(config=f"[web]\nlisten = 127.0.0.1 0 ssl\ncert = {tmp_path}/both.pem").start()
    assert read_served() == expired
    assert "this certificate expired on" in dash.log

    valid = issue(100)
    dash.wait_for(lambda: read_served() == valid, 4, "the valid certificate")
    issue(-1)
    dash.wait_for(lambda: "keeps the previous value: this certificate expired" in dash.log, 4, "the refusal")
    assert read_served() == valid


def test_unfinished_handshakes_count_as_connections(zkdash, tmp_path):
    dash, certificate = start(zkdash, tmp_path, "connections_per_address = 10")

    with contextlib.ExitStack() as stack:
        for _ in range(10):
            stack.enter_context(socket.create_connection(("127.0.0.1", dash.port))).sendall(b"\x16")
        assert not is_served_with(dash, certificate)
    block_until(lambda: is_served_with(dash, certificate), "the connections to be released")


@pytest.mark.parametrize("listen", ["127.0.0.1 2180 ssl", "2180 ssl", "127.0.0.1:2180  SSL  # ours"])
def test_ssl_follows_an_address(configured, listen):
    config = configured(f"[web]\nlisten =\n  {listen}\n  2181\ncert = certificate.pem\nkey = key.pem")
    assert "Pages: https://127.0.0.1:2180, http://127.0.0.1:2181\n" in describe(config)
    assert config.warnings == ()


def test_key_may_be_in_the_certificate_file_and_have_a_password(configured, tmp_path):
    command = ["openssl", "pkey", "-in", tmp_path / "key.pem", "-aes128", "-passout", "pass:open sesame"]
    key = subprocess.run(command, check=True, capture_output=True).stdout
    configured.file((tmp_path / "certificate.pem").read_bytes() + key, "both.pem")
    text = "[web]\nlisten = 2180 ssl\ncert = both.pem\n"

    assert configured(f"{text}key_password = open sesame").web.ssl_context is not None
    assert "set key_password if that is encrypted" in configured.error(text)


@pytest.mark.parametrize(
    ("options", "advice"),
    [
        ("listen = 2180 ssl", "ssl needs a certificate: set cert = FILE and key = FILE"),
        ("listen = 2180 ssl\ncert = missing.pem", "cannot be read: no such file or directory"),
        ("listen = 2180 ssl\ncert = certificate.pem", "key one with its private key"),
        ("listen = 127.0.0.1 2180 ssl:web", "write ssl after the address"),
        ("listen = 2180, ssl", "write ssl after the address"),
        ("listen = https://127.0.0.1:2180", "write ssl after the address"),
        ("ssl = yes", "write ssl after the address"),
    ],
)
def test_incomplete_https_is_an_error(configured, options, advice):
    assert advice in configured.error(f"[web]\n{options}")


def test_unused_certificate_and_plain_public_url_are_warned_of(configured):
    text = "[web]\ncert = certificate.pem\nkey = key.pem\n"
    assert "no address uses it" in configured(text).warnings[0]
    assert "only serves HTTPS" in configured(f"{text}listen = 2180 ssl\npublic_url = http://localhost:2180").warnings[0]
