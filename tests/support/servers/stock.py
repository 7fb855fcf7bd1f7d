"""What a new user has: an ensemble that only allows `srvr` and has no AdminServer, and the README's set-up."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.fakes.webhook import HookSink
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.timeouts import LONG_SESSION_S
from tests.support.servers.zookeeper import Ensemble
from zkdash.demo import free_port, sample_data
from zkdash.demo.servers import STOCK_WHITELIST

CLUSTER = "/clusters/orders"
PERSISTENT_ZNODE = f"{CLUSTER}/znodes/config"
EPHEMERAL_ZNODE = f"{CLUSTER}/znodes/worker"


@contextmanager
def stock_setup(folder: Path) -> Iterator[tuple[ZkDashProcess, Ensemble]]:
    """Yield a zkdash with one receiver and the healthy cluster "orders", which has one client."""
    with Ensemble(3, folder / "servers", whitelist=STOCK_WHITELIST) as ensemble, HookSink().serving() as receiver:
        config = f"""\
[zookeeper:orders]
servers = {ensemble.hosts}
# Nothing listens there. On the default port, other programs might.
admin = http://{{host}}:{free_port()}/commands
[alert:team]
type = webhook
url = {receiver.url}
on = LOST, RECOVERED
"""
        dash = ZkDashProcess(folder / "zkdash", config)
        client = sample_data.connect(ensemble.hosts, LONG_SESSION_S)
        try:
            client.create("/config", b'{"pool": 20}')
            client.create("/worker", b"worker-1", ephemeral=True)
            dash.start()
            dash.wait_for(lambda: dash.api(f"{CLUSTER}/ensemble")["health"] == "healthy", 0, "a verdict")
            yield dash, ensemble
        finally:
            dash.close()
            client.stop()
            client.close()
