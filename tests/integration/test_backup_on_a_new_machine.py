"""What was set up without an editor watches, notifies and signs people in after a restore into an empty home."""

from __future__ import annotations

import subprocess
import sys
from urllib.parse import urlencode

import pytest

from tests.support.deadlines import SESSION_TIMEOUT_S
from tests.support.fakes.webhook import HookSink
from tests.support.network.http import OUR_FORM, request
from tests.support.network.https_client import HttpsClient
from zkdash.demo import free_port, python_environment

pytestmark = pytest.mark.gate

PASSWORD = "correct horse"


def test_restored_zkdash_sends_a_real_loss_to_the_hook(zkdash, own_server, tmp_path):
    port = free_port()
    url = f"https://127.0.0.1:{port}"

    def environment(home):
        return {"HOME": str(tmp_path / home), "XDG_STATE_HOME": "", "STATE_DIRECTORY": ""}

    def start(home):
        dash = zkdash("--listen", f"127.0.0.1:{port}", environment=environment(home))
        dash.config_file.unlink()
        return dash.start()

    def run(home, *arguments, **streams):
        command = [sys.executable, "-m", "zkdash", *arguments]
        subprocess.run(command, env=python_environment(**environment(home)), check=True, **streams)

    def save(path, **fields):
        body = urlencode(fields).encode()
        assert request(port, "POST", path, headers=OUR_FORM, body=body).status == 303

    backup = tmp_path / "backup"
    with HookSink().serving() as hook:
        old = start("old")
        save("/add-cluster", do="save", name="prod", servers=own_server.address, admin="off")
        save("/alerts/receivers/new", action="save", name="hook", url=hook.url)
        old.wait_state("prod", "CONNECTED")
        run("old", "setup", "ada", "--url", url, input=f"{PASSWORD}\n".encode())
        with backup.open("wb") as file:
            run("old", "backup", "-", stdout=file)
        old.sigterm()
        assert backup.stat().st_mode & 0o077 == 0

        run("new", "restore", "-", input=backup.read_bytes())
        new = start("new")
        ada = HttpsClient(url, tmp_path / "old/.local/state/zkdash/zkdash.setup.crt")
        assert ada.get("/api/v1/clusters").status == 401
        assert ada.post("/sign-in", {"user": "ada", "password": PASSWORD, "next": ""}).status == 303
        assert ada.get("/audit").status == 200

        new.wait_for(lambda: ada.get("/api/v1/clusters/prod").json()["state"] == "CONNECTED", 0, "the session")
        own_server.kill()
        new.wait_for(lambda: "cluster.lost" in hook.types("prod"), 3 * SESSION_TIMEOUT_S, "LOST at the hook")
