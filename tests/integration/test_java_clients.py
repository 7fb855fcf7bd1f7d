"""What zkdash says about the sessions of ZooKeeper's own Java client, on servers as people configure them."""

from __future__ import annotations

import signal
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from tests.support.deadlines import SESSION_TIMEOUT_S, patience_s
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.server_settings import ServerSettings, admin_url
from tests.support.servers.zookeeper import ZooKeeperServer
from zkdash.demo.servers import JVM_OPTIONS

LOSSES = "/clusters/prod/losses"
ServerWith = Callable[[ServerSettings], ZooKeeperServer]


def zkcli(server: ZooKeeperServer, timeout_ms: int, *command: str) -> list[str]:
    """Return the command line of zkCli.sh."""
    java = [server.installation.java, *JVM_OPTIONS, "-cp", server.installation.classpath]
    return [
        *java,
        "org.apache.zookeeper.ZooKeeperMain",
        "-server",
        server.address,
        "-timeout",
        str(timeout_ms),
        *command,
    ]


@contextmanager
def shell_with_znode(server: ZooKeeperServer, path: str, timeout_ms: int) -> Iterator[subprocess.Popen[str]]:
    """Start zkCli.sh, let it create an ephemeral znode, and kill it at the end."""
    pipe = subprocess.PIPE
    with subprocess.Popen(
        zkcli(server, timeout_ms), stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT, text=True
    ) as shell:
        try:
            assert shell.stdin is not None
            assert shell.stdout is not None
            print(f"create -e {path}", file=shell.stdin, flush=True)
            assert any(f"Created {path}" in line for line in shell.stdout)
            yield shell
        finally:
            shell.kill()


def watch(zkdash: Callable[..., ZkDashProcess], server: ZooKeeperServer) -> ZkDashProcess:
    """Start zkdash, and wait until it sees or counts the sessions that expire."""
    settings = f"servers = {server.address}\nadmin = {admin_url(server)}\nprobe_every = 1s\nprobe_full_every = 2s\n"
    dash = zkdash(config=f"[zookeeper:prod]\nsession_timeout = {SESSION_TIMEOUT_S}s\n{settings}").start()
    expected = "No expired sessions since" if server.admin else "zkdash only counts them"
    dash.wait_for(lambda: expected in dash.get(LOSSES).text or None, patience_s(), "zkdash to check the sessions")
    return dash


def lose_session(dash: ZkDashProcess, server: ZooKeeperServer) -> dict[str, Any]:
    """Freeze a client that owns an ephemeral znode, and return the loss that zkdash reports."""

    def find_loss() -> dict[str, Any] | None:
        for loss in dash.api(LOSSES)["losses"]:
            if [session["paths"] for session in loss["sessions"]] in ([], [["/java-client"]]):
                return dict(loss)
        return None

    with shell_with_znode(server, "/java-client", timeout_ms=round(1000 * SESSION_TIMEOUT_S)) as shell:
        shell.send_signal(signal.SIGSTOP)
        return dash.wait_for(find_loss, 2 * patience_s(), "the loss")


def test_with_defaults_a_frozen_client_is_a_loss_and_a_health_check_is_none(
    server_with: ServerWith, zkdash: Callable[..., ZkDashProcess]
) -> None:
    server = server_with(ServerSettings.DEFAULTS)
    dash = watch(zkdash, server)
    subprocess.run(zkcli(server, 15_000, "ls", "/"), check=True, capture_output=True, timeout=2 * patience_s())

    loss = lose_session(dash, server)
    assert [session["client"] for session in loss["sessions"]] == ["127.0.0.1"]

    dash.wait_for(lambda: dash.api(LOSSES)["not_closed"] or None, 2 * patience_s(), "the check's session to expire")
    assert [loss["number"] for loss in dash.api(LOSSES)["losses"]] == [1]


def test_with_a_charts_settings_a_frozen_client_is_counted(
    server_with: ServerWith, zkdash: Callable[..., ZkDashProcess]
) -> None:
    server = server_with(ServerSettings.CHART)
    dash = watch(zkdash, server)
    loss = lose_session(dash, server)
    assert loss["sentence"].endswith(f"expired on {server.address}; clients unknown because dump wasn't whitelisted")
    assert "4lw.commands.whitelist" in dash.get(LOSSES).text


def test_with_everything_allowed_a_frozen_client_is_named(
    server_with: ServerWith, zkdash: Callable[..., ZkDashProcess]
) -> None:
    server = server_with(ServerSettings.EVERYTHING)
    loss = lose_session(watch(zkdash, server), server)
    assert [session["client"] for session in loss["sessions"]] == ["127.0.0.1"]
