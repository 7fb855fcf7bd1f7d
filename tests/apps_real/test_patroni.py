"""Patroni with three PostgreSQL servers, of which the primary is stopped."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.network.http import request
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.software import Programs, details, summary
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.services.stores import as_postgres, give_to_postgres, postgresql_programs
from zkdash.demo import LOOPBACK, free_port

PATRONI = "patroni[psycopg3,zookeeper]==4.1.5"
TOOLS = Path(__file__).parents[2] / ".tools" / "patroni-4.1.5"
CONFIG = """\
scope: shop
namespace: /service/
name: {name}
restapi: {{listen: "127.0.0.1:{api}", connect_address: "127.0.0.1:{api}"}}
zookeeper: {{hosts: ["{zookeeper}"]}}
bootstrap:
  dcs: {{ttl: 20, loop_wait: 2, retry_timeout: 3, synchronous_mode: true}}
  initdb: [{{encoding: UTF8}}, {{locale: C}}]
postgresql:
  listen: 127.0.0.1:{port}
  connect_address: 127.0.0.1:{port}
  data_dir: {folder}/{name}
  bin_dir: {programs}
  pgpass: {folder}/{name}.pgpass
  pg_hba: [host all all 127.0.0.1/32 trust, host replication all 127.0.0.1/32 trust]
  authentication: {{replication: {{username: replicator}}, superuser: {{username: postgres}}}}
  parameters: {{unix_socket_directories: "", fsync: "off", max_connections: 20, shared_buffers: 16MB}}
"""


@pytest.fixture(scope="module")
def patroni() -> list[str]:
    """Return the command that starts Patroni. pip installs it into its own environment the first time."""
    if postgresql_programs() is None:
        pytest.skip("this test needs PostgreSQL (Debian: apt-get install postgresql)")
    # The user postgres may have no permission to run root's own Python.
    python = shutil.which("python3", path="/usr/bin:/bin") if os.geteuid() == 0 else sys.executable
    if not (TOOLS / "bin" / "patroni").exists():
        subprocess.run([python or "python3", "-m", "venv", "--clear", TOOLS], check=True)
        subprocess.run([TOOLS / "bin" / "pip", "install", "--quiet", PATRONI], check=True)
    command = as_postgres([TOOLS / "bin" / "python", "-m", "patroni"])
    if subprocess.run([*command, "--version"], check=False, capture_output=True, cwd="/").returncode:
        pytest.skip(f"the user postgres can't run {TOOLS}: run this test as another user than root")
    return command


@pytest.fixture
def programs() -> Iterator[Programs]:
    """Programs in a folder that the user postgres can read, unlike pytest's. No PostgreSQL outlives the test."""
    with tempfile.TemporaryDirectory(prefix="zkdash-patroni-") as name:
        programs_here = Programs(Path(name))
        give_to_postgres(programs_here.folder)
        yield programs_here
        programs_here.close()
        for running in programs_here.folder.glob("*/postmaster.pid"):
            stop = [f"{postgresql_programs()}/pg_ctl", "stop", "-m", "immediate", "-D", running.parent]
            subprocess.run(as_postgres(stop), check=False, capture_output=True, cwd=programs_here.folder)


def test_zkdash_knows_the_primary_of_patroni_and_who_took_over(
    zookeeper: ZooKeeperServer, patroni: list[str], programs: Programs, zkdash: Callable[..., ZkDashProcess]
) -> None:
    folder = programs.folder
    apis = {name: free_port() for name in ("pg1", "pg2", "pg3")}

    def members(name: str) -> dict[str, tuple[bool, Any]]:
        """Return whether each member is the primary, and its timeline, according to this member's API."""
        found = request(apis[name], "GET", "/cluster").json()["members"]
        return {one["name"]: (one["role"] == "leader", one.get("timeline")) for one in found}

    for name, api in apis.items():
        (folder / f"{name}.yml").write_text(
            CONFIG.format(
                name=name,
                api=api,
                port=free_port(),
                zookeeper=zookeeper.address,
                folder=folder,
                programs=postgresql_programs(),
            )
        )
        programs.start(name, [*patroni, str(folder / f"{name}.yml")], {"HOME": str(folder)})
    dash = zkdash(f"prod={zookeeper.address}/service").start()

    def said() -> dict[str, tuple[bool, Any]]:
        found = details(dash, "patroni")
        return {one["name"]: (one["name"] == found["primary"], one["timeline"]) for one in found["members"]}

    programs.wait(lambda: "3 members" in summary(dash, "patroni") and not details(dash, "patroni")["problems"], "sync")
    programs.wait(lambda: said() == members("pg1"), "zkdash and Patroni to say the same")
    primary = details(dash, "patroni")["primary"]
    programs.stop(primary)
    left = next(name for name in apis if name != primary)
    programs.wait(lambda: details(dash, "patroni")["primary"] not in ("", primary), "another primary")
    programs.wait(lambda: said() == members(left), "zkdash and Patroni to say the same after the failover")
    found = details(dash, "patroni")
    assert found["failovers"][0]["leader"] == found["primary"]
    assert LOOPBACK in found["members"][0]["address"]
