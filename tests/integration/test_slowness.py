"""What zkdash can say about slowness with each setting of real servers, and about clients as they really behave."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from tests.conftest import kazoo_client
from tests.support.deadlines import patience_s
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.server_settings import ServerSettings, admin_url
from tests.support.servers.zookeeper import ZooKeeperServer
from zkdash.features.slowness.senders import find_senders
from zkdash.zookeeper.admin import CommandTarget
from zkdash.zookeeper.admin.pacing import CommandPacer

pytestmark = pytest.mark.zookeeper
MakeProcess = Callable[..., ZkDashProcess]


def watch(zkdash: MakeProcess, server: ZooKeeperServer, admin: str = "off") -> ZkDashProcess:
    config = f"[zookeeper]\nadmin = {admin}\nprobe_every = 0.5s\nprobe_full_every = 1s\n"
    return zkdash(f"prod={server.address}", config=config).start()


def slowness(dash: ZkDashProcess) -> dict[str, Any]:
    return dict(dash.api("/clusters/prod/slowness"))


def test_everything_is_checked_with_common_settings(
    configured_server: ZooKeeperServer, server_settings: ServerSettings, zkdash: MakeProcess
) -> None:
    dash = watch(zkdash, configured_server, admin_url(configured_server) if server_settings.admin else "off")
    dash.wait_for(lambda: not slowness(dash)["not_checked"], 2 * patience_s(), "all checks")


def test_missing_metrics_are_no_all_clear(
    server_with: Callable[[ServerSettings], ZooKeeperServer], zkdash: MakeProcess
) -> None:
    dash = watch(zkdash, server_with(ServerSettings.DEFAULTS))
    dash.wait_for(lambda: "mntr isn't allowed" in str(slowness(dash)["not_checked"]), patience_s(), "the reason")


async def test_client_at_a_local_address_is_named_by_its_session_and_znodes(own_server: ZooKeeperServer) -> None:
    target = CommandTarget(own_server.address, "127.0.0.1", own_server.client_port, "127.0.0.1")

    def read_again() -> None:
        client.exists_async("/").rawlink(lambda result: result.successful() and read_again())

    with kazoo_client(own_server.address) as client:
        client.create("/worker-3", ephemeral=True)
        name = f"session {client.client_id[0] & 0xFFFF_FFFF_FFFF_FFFF:#x}"
        read_again()
        senders = await find_senders([target], 0.3, CommandPacer())

    assert senders.busiest_by_server[own_server.address].name == name
    assert senders.ephemerals_by_client == {name: ("/worker-3",)}
