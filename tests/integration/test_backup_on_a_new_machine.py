"""What was set up without an editor watches, notifies and lets people and scripts in after a restore."""

from __future__ import annotations

import re
import subprocess
import sys

import pytest

from tests.support.deadlines import SESSION_TIMEOUT_S
from tests.support.fakes.webhook import HookSink
from tests.support.processes.team import PASSWORD, running_team
from tests.support.website.team_views import team_form
from zkdash.demo import python_environment


@pytest.mark.parametrize(
    "accident",
    [
        pytest.param("new machine after setup", marks=pytest.mark.gate),
        pytest.param("new machine", marks=pytest.mark.long),
        pytest.param("damaged files", marks=pytest.mark.long),
    ],
)
def test_restored_zkdash_sends_a_real_loss_to_the_hook(own_server, tmp_path, accident):
    def run(*arguments, **streams):
        command = [sys.executable, "-m", "zkdash", *arguments, "-c", str(team.dash.config_file)]
        subprocess.run(command, env=python_environment(), check=True, **streams)

    def save(path, **fields):
        assert team.ada.post(path, fields).status == 303

    backup = tmp_path / "backup"
    with HookSink().serving() as hook, running_team(tmp_path, "# nothing\n") as team:
        save("/add-cluster", do="save", name="prod", servers=own_server.address, admin="off")
        save("/alerts/receivers/new", action="save", name="hook", url=hook.url)
        bob = team.invite("bob", "operator")
        script = team.create_token(bob, "viewer")
        view = re.search(r"/s/[\w-]{20,}", bob.post("/shares", team_form("prod")).text)[0] + "/clusters/prod"
        with backup.open("wb") as file:
            run("backup", "-", stdout=file)
        team.dash.sigterm()
        assert backup.stat().st_mode & 0o077 == 0

        stem = team.users_file.stem
        for file in tmp_path.glob(f"{stem}.*"):
            if accident == "damaged files" and file.suffix in (".ini", ".users") and file != team.dash.config_file:
                file.write_text("")
            elif accident != "damaged files" and file != team.dash.config_file:
                file.unlink()
        if accident == "new machine after setup":
            run("setup", "ada", "--url", team.url, input=f"not {PASSWORD}\n".encode())
            team.saved_file.write_text("[zookeeper:trial]\nservers = trial.invalid:2181\n")
        run("restore", "-", input=backup.read_bytes())

        team.dash.start()
        assert team.visitor().get("/api/v1/clusters").status == 401
        assert [team.sign_in(name).get("/audit").status for name in ("ada", "bob")] == [200, 403]
        team.dash.wait_for(lambda: script.get("/api/v1/clusters/prod").json()["state"] == "CONNECTED", 0, "a session")
        own_server.kill()
        team.dash.wait_for(lambda: "cluster.lost" in hook.types("prod"), 3 * SESSION_TIMEOUT_S, "LOST at the hook")
        assert [script.get(path).status for path in ("/api/v1/clusters/prod", "/api/v1/clusters/trial")] == [200, 404]
        assert team.visitor().get(view).status == 200
