"""Without sign-in, other users of this machine can neither save nor read opened files, and no token is valid."""

from __future__ import annotations

import http.client
import os
import shutil
import socket
from contextlib import closing
from dataclasses import replace

import pytest

from tests.support.website.site import running_site
from zkdash.common import system
from zkdash.config.folders import FolderConfig

NOBODY = 65534
AS_ROOT = pytest.mark.skipif(os.geteuid() != 0, reason="only root can act as another user")


def create_socket_of_nobody():
    os.seteuid(NOBODY)
    try:
        return socket.socket()
    finally:
        os.seteuid(0)


@pytest.mark.slow
@pytest.mark.parametrize("has_proc", [True, False], ids=["proc", "lsof"])
def test_owner_of_a_socket_is_known_until_it_is_closed(monkeypatch, tmp_path, has_proc):
    if not has_proc:
        monkeypatch.setattr(system, "SOCKET_TABLES", (tmp_path / "missing",))
        monkeypatch.setattr(system, "LSOF", shutil.which("lsof") or pytest.skip("needs lsof"))

    with socket.create_server(("127.0.0.1", 0)) as server:
        with socket.create_connection(server.getsockname()) as client:
            ends = client.getsockname(), server.getsockname()
            assert system.find_socket_owner(*ends) == os.geteuid()
            assert system.find_socket_owner(ends[0], ("127.0.0.2", ends[1][1])) is None
        assert system.find_socket_owner(*ends) is None


@pytest.mark.gate
@AS_ROOT
def test_other_user_can_look_but_not_save(zkdash):
    dash = zkdash(config="[web]\nlisten = 127.0.0.1:0\nsave_in_browser = yes\n").start()

    def ask_as_nobody(path):
        with closing(http.client.HTTPConnection("127.0.0.1", dash.port)) as connection:
            connection.sock = create_socket_of_nobody()
            connection.sock.connect(("127.0.0.1", dash.port))
            connection.request(
                "POST" if path.endswith("new") else "GET", path, headers={"Sec-Fetch-Site": "same-origin"}
            )
            response = connection.getresponse()
            return response.status, response.read().decode()

    status, text = ask_as_nobody("/alerts/receivers/new")
    assert status == 403
    assert "only the user who runs zkdash can save" in text
    assert "Add your first receiver" in dash.get("/alerts/receivers").text
    status, text = ask_as_nobody("/alerts/receivers")
    assert (status, "Add your first receiver" in text) == (200, False)


@pytest.mark.gate
@pytest.mark.parametrize(("owner", "status"), [(os.geteuid(), 200), (os.geteuid() + 1, 403), (None, 403)])
async def test_opened_files_are_only_for_the_user_who_opened_them(tmp_path, monkeypatch, owner, status):
    monkeypatch.setattr("zkdash.access.local_requests.find_socket_owner", lambda *_: owner)
    async with running_site(tmp_path) as site:
        folder = FolderConfig(name="zk1", folder=tmp_path, is_from_command_line=True)
        site.platform.config = replace(site.platform.config, folders=(folder,))
        text = await site.text("/api/v1/clusters", status)
    assert ("Only the user who ran zkdash files open" in text) == (status == 403)


@pytest.mark.gate
async def test_no_token_is_valid_without_sign_in(tmp_path):
    token, basic = ("Authorization", "Bearer zkd_made-up"), ("Authorization", "Basic YTpi")
    async with running_site(tmp_path) as site:
        for path in ("/", "/api/v1/clusters", "/metrics"):
            assert "Sign-in is off" in await site.text(path, 401, headers=[token])
            await site.text(path, 401, headers=[basic, token])
            await site.text(path, headers=[basic])
