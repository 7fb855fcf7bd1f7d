"""The guide's route and script start real servers once for each outage, and never touch a healthy cluster."""

from __future__ import annotations

import re
import shlex
import subprocess

import pytest

from tests.support.deadlines import SESSION_TIMEOUT_S, patience_s
from tests.support.fakes.webhook import HookSink
from tests.support.processes.forked import REPO, run_zkdash
from zkdash.demo import wait_until

pytestmark = pytest.mark.zookeeper

HOSTS = ["zk1", "zk2", "zk3"]
# It stands for ssh and systemd: it asks the test to start a host's server, and waits until that is done.
SSH = """#!/bin/sh
cd "$(dirname "$0")" || exit 255
while [ "$1" != "${1#-}" ]; do [ "$1" = -o ] && shift; shift; done
host=$1
shift
if [ "$*" = "sudo -n -l systemctl start zookeeper" ]; then
  [ -e "$host.unreachable" ] && exit 255
  [ -e "$host.forbidden" ] && exit 1
  exit 0
fi
[ "$*" = "sudo systemctl start zookeeper" ] || exit 1
echo "$host" >> calls
[ -e "$host.unreachable" ] && exit 255
touch "$host.wanted"
while [ -e "$host.wanted" ]; do /bin/sleep 0.05; done
"""
# It ends when the test says that enough time has passed.
SLEEP = """#!/bin/sh
while [ ! -e "$(dirname "$0")/time.passed" ]; do /bin/sleep 0.05; done
"""


def read_guide(heading):
    return (REPO / "docs/guides/alerts.md").read_text().partition(f"## {heading}\n")[2].partition("\n##")[0]


def set_up_as_in_guide(folder):
    """Write the script, and return its route."""
    section = read_guide("Run a script when a cluster is lost")
    route, script = re.findall(r"```\w+\n(.*?)```", section, re.DOTALL)[:2]
    (folder / "restart.sh").write_text(script)
    for name, text in (("ssh", SSH), ("sleep", SLEEP)):
        (folder / name).write_text(text)
        (folder / name).chmod(0o755)
    (folder / "calls").touch()
    route = route.replace("/usr/local/bin/restart-zookeeper.sh", shlex.quote(str(folder / "restart.sh")))
    return f"{route}environment = PATH={folder}:/usr/bin:/bin\n"


@pytest.mark.parametrize(
    ("trouble", "exit_code", "output"),
    [("nothing", 0, ""), ("zk2.unreachable", 1, "zk2 failed\n"), ("zk3.forbidden", 1, "zk3 failed\n")],
)
def test_a_test_fails_without_ssh_or_sudo_and_starts_nothing(tmp_path, trouble, exit_code, output):
    set_up_as_in_guide(tmp_path)
    (tmp_path / trouble).touch()

    environment = {"PATH": f"{tmp_path}:/usr/bin:/bin", "ZKDASH_KIND": "test"}
    command = ["/bin/sh", tmp_path / "restart.sh"]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=patience_s(), check=False)
    assert (done.returncode, done.stdout) == (exit_code, output)
    assert (tmp_path / "calls").read_text() == ""


def test_guide_puts_the_key_where_the_service_finds_it_and_tries_it_in_the_same_sandbox():
    section = read_guide("Let the script use ssh")
    home = (REPO / "etc/zkdash.sysusers").read_text().split()[-1]
    assert f"-f {home}/.ssh/id_ed25519" in section

    unit = set((REPO / "etc/zkdash.service").read_text().splitlines())
    properties = set(re.findall(r"-p (\S+)", section))
    assert properties - unit == {f"ReadWritePaths={home}"}  # which StateDirectory implies
    deciding = ("User=", "Environment", "ProtectHome=", "ProtectSystem=", "PrivateUsers=", "NoNewPrivileges=")
    assert {line for line in unit if line.startswith(deciding)} <= properties


def test_script_runs_once_for_each_outage_even_if_it_fails_or_zkdash_is_killed(own_ensemble, zkdash, tmp_path):
    def list_calls():
        return (tmp_path / "calls").read_text().split()

    def start_wanted_servers():
        for host, server in zip(HOSTS, own_ensemble.servers, strict=True):
            if (tmp_path / f"{host}.wanted").exists():
                server.launch()
                (tmp_path / f"{host}.wanted").unlink()
        return sum(server.running for server in own_ensemble.servers)

    def list_states(route):
        return [each["state"] for each in reversed(dash.api("/deliveries", route=route)["deliveries"])]

    with HookSink().serving() as chat:
        cluster = f"[zookeeper:c]\nservers = {own_ensemble.hosts}\nsession_timeout = {SESSION_TIMEOUT_S}s\n"
        dash = zkdash(config=f"{cluster}[alert:chat]\nurl = {chat.url}\n{set_up_as_in_guide(tmp_path)}").start()
        dash.wait_state("c", "CONNECTED")
        assert run_zkdash("alerts", "test", "restart", "-c", str(dash.config_file)).returncode == 0
        assert list_calls() == []

        own_ensemble.kill()
        dash.wait_for(lambda: list_calls() and list_states("chat") == ["sent"], patience_s(), "the script and the chat")
        dash.kill9()
        wait_until(lambda: start_wanted_servers() == 3, patience_s(), "the script to go on without zkdash")
        own_ensemble.wait_ready(patience_s())
        dash.start()
        dash.wait_for(lambda: list_states("restart") == ["dropped"], patience_s(), "the hook to be spared")
        assert list_calls() == HOSTS

        (tmp_path / "zk3.unreachable").touch()
        own_ensemble.kill()
        dash.wait_for(lambda: start_wanted_servers() == 2, patience_s(), "the script to start the other servers")
        dash.wait_for(lambda: list_states("chat") == ["sent"] * 4, patience_s(), "the recovery")
        (tmp_path / "time.passed").touch()
        dash.wait_for(lambda: list_states("restart") == ["dropped"] * 2, patience_s(), "the hook to be spared again")
        assert list_calls() == HOSTS * 2
        assert "exited with code 1" in dash.get("/alerts/receivers").text
        assert "Untested" not in dash.get("/alerts/routes/restart").text
        assert "The hook restart may have run" in dash.get("/alerts/history").text
