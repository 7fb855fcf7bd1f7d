"""zkdash setup beside a running zkdash: nothing changes until the restart, and then earlier links still work."""

from __future__ import annotations

import io

import pytest
from argon2 import PasswordHasher

from tests.support.network.https_client import HttpsClient
from tests.support.processes.share_links import share
from tests.support.website.team_views import team_form
from zkdash.cli.program import main
from zkdash.demo import free_port

PASSWORD = "correct horse"


@pytest.mark.main_way
def test_one_command_and_a_restart_let_a_colleague_in(zkdash, monkeypatch):
    monkeypatch.setattr("zkdash.access.passwords.HASHER", PasswordHasher(time_cost=1, memory_cost=8, parallelism=1))
    monkeypatch.setattr("sys.stdin", io.StringIO(f"{PASSWORD}\n{PASSWORD}\n"))
    port = free_port()
    url = f"https://127.0.0.1:{port}"
    # The plain --listen keeps the test off other addresses, and must not turn HTTPS off.
    dash = zkdash(f"prod=127.0.0.1:{free_port()}", "--listen", f"127.0.0.1:{port}").start()
    links = [share(port, **team_form("prod")), share(port, "/timeline", kind="fixed")]

    assert main(["setup", "ada", "--url", url, "-c", str(dash.config_file)]) == 0
    dash.sighup()
    dash.wait_for(lambda: "Configuration reloaded" in dash.log, 0, "the reload")
    dash.wait_for(lambda: "Restart zkdash to turn on sign-in" in dash.get("/").text, 0, "the banner")
    assert "Sign-in is off" not in dash.get("/").text
    links.append(share(port, "/timeline"))
    assert [dash.get(link).status for link in links] == [303, 200, 200]  # a team view leads to its overview

    dash.sigterm()
    dash.start()
    (certificate,) = dash.folder.glob("*.crt")
    for link in links:
        reader = HttpsClient(url, certificate)
        assert dash.get(link).headers["location"] == url + link
        assert reader.follow(reader.get(link)).status == 200
    assert HttpsClient(url, certificate).get("/api/v1/clusters").status == 401

    assert main(["user", "add", "bob", "-c", str(dash.config_file)]) == 0
    for user, audit_status in (("bob", 403), ("ada", 200)):
        person = HttpsClient(url, certificate)
        assert person.post("/sign-in", {"user": user, "password": PASSWORD, "next": ""}).status == 303
        assert person.get("/api/v1/clusters/prod").status == 200
        assert person.get("/audit").status == audit_status
    assert "ran zkdash setup" in person.get("/audit").text
