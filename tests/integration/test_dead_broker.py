"""A broker of Kafka dies: from its session on a real server to a single message."""

from __future__ import annotations

from collections.abc import Callable

from tests.support.fakes.webhook import HookSink
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.replay import sessions, tree
from tests.support.servers.software import is_one_message, wait_summary
from tests.support.servers.trees import delete_tree
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.until import block_until

ROOT = "/dead-broker"
RULES = "\n[rules]\napp_unavailable = for 1s\napp_member_missing = for 8s\napp_behind = for 8s\n"
ONLY_APPLICATIONS = "[zookeeper]\nsession_timeout = 40s\nprobe = no\nsync_every = off\ncommit_every = off\n"
"""A slow server would cause further incidents and messages."""


def test_dead_broker_is_one_message(zookeeper: ZooKeeperServer, zkdash: Callable[..., ZkDashProcess]) -> None:
    with HookSink().serving() as sink, sessions(zookeeper.address) as clients:
        owners = clients.replay("kafka", ROOT)
        config = sink.config(on="*", group_wait="0") + RULES + ONLY_APPLICATIONS
        dash = zkdash(f"prod={zookeeper.address}{ROOT}", config=config).start()
        wait_summary(dash, "kafka", "3 brokers, 6 topics")
        (broker,) = (znode.owner for znode in tree("kafka") if znode.path.endswith("/brokers/ids/1"))
        owners[broker].stop()

        block_until(lambda: is_one_message(dash, sink), what="three incidents in one message")
        (hit,) = sink.hits
        title = hit.json()["data"]["title"]
        assert title.startswith("Critical: Kafka")
        assert " in prod is partly or fully unavailable" in title
        delete_tree(clients.clients[0], ROOT)
