"""The scene in the pictures: a zkdash with a history, watching real servers that fail on request.

    python docs/pictures/scene.py      serves it until Ctrl-C, for whoever works on the pages

The names of the clusters and what happened to them before are made up; the rest is as it comes.
"""

from __future__ import annotations

import asyncio
import contextlib
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from kazoo.client import KazooClient
from kazoo.security import make_digest_acl

from tests.support.hook_sink import HookSink
from tests.support.zookeeper import Ensemble, ZooKeeperServer
from zkdash.demo import end, free_port, sample_data
from zkdash.store.sample_history import record_history

LABELS = {
    "orders-kafka": "Kafka, orders",
    "payments-kafka": "Kafka, payments",
    "hbase": "HBase, archive",
    "clicks": "ClickHouse, clicks",
    "solr": "Solr, product search",
    "flink": "Flink, production",
    "staging": "Checkout, staging",
    "analytics": "Analytics, dev",
}
SAMPLED, LOST, SUSPENDED = "orders-kafka", "hbase", "analytics"
RESTLESS = {"staging": 7, "hbase": 2, "clicks": 1, "analytics": 4}
"""How many outages each had in the last hours."""
HISTORY_S = 4 * 3600
LARGE = b"".join(b"%07d,warehouse-prague,aisle-12,shelf-04,in-stock,reorder-below-250\n" % n for n in range(12_000))
PASSWORD = "a sea of green"  # noqa: S105 - of made-up people, in a zkdash that is gone with the pictures
GUARD = f"""\
[access]
sign_in = basic
users_file = users
[grant:admins]
users = ada
role = admin
[grant:archive]
users = joe
role = operator
clusters = {LOST}
[grant:archivists-look]
users = joe
clusters = orders-kafka, solr
[grant:topics]
users = mia
clusters = orders-kafka
paths = /brokers/topics
"""
"""Ada is an admin, Joe operates one cluster and sees the others, Mia sees a part of one."""


@dataclass(frozen=True, slots=True)
class Scene:
    """Three instances of zkdash: one with everything, one without any cluster, and one with sign-in."""

    url: str
    empty_url: str
    guarded_url: str
    lost: Ensemble
    suspended: ZooKeeperServer

    def lose_quorum(self) -> None:
        """Stop two of three servers, so that the last one can't serve."""
        for server in self.lost.servers[:2]:
            server.kill()

    def trouble(self) -> None:
        """Let one cluster be lost within seconds, and another one be suspended for half a minute and then lost."""
        self.lose_quorum()
        self.suspended.kill()


@contextlib.contextmanager
def scene() -> Iterator[Scene]:
    """Start everything, without any problem yet."""
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="zkdash-pictures-")))
        ensemble = stack.enter_context(Ensemble(3, folder / "ensemble"))
        lost = stack.enter_context(Ensemble(3, folder / "lost"))
        suspended = stack.enter_context(ZooKeeperServer(folder / "suspended"))
        plant(ensemble)
        for tree in sample_data.registrations("orders")[:-1]:  # the last one asks for attention
            client = sample_data.connect(ensemble.hosts)
            stack.callback(client.stop)
            sample_data.keep_registered(client, tree)
        solr = sample_data.connect(f"{ensemble.hosts}/others/solr")
        stack.callback(solr.stop)
        sample_data.plant(solr, {**sample_data.search(), **sample_data.solr_collections()})
        for tree in sample_data.registrations("search"):
            sample_data.keep_registered(solr, tree)
        sample_data.start_traffic(ensemble.hosts, list(sample_data.orders()), "/apps/shop/last-order")
        receiver = stack.enter_context(HookSink().serving())
        url, empty_url, guarded_url = (f"http://127.0.0.1:{free_port()}" for _ in range(3))
        config, empty, guarded = folder / "zkdash.conf", folder / "empty.conf", folder / "guarded.conf"
        own = {LOST: lost.hosts, SUSPENDED: suspended.address}
        config.write_text(
            f"[web]\nlisten = {url.removeprefix('http://')}\ncomponents = yes\n"
            f"[store]\nurl = sqlite:///{folder}/zkdash.sqlite\n"
            "[zookeeper]\nadmin = off\n[status:house]\nclusters = *\npublic = yes\n"
            f"[alert:on-call]\ntype = webhook\nurl = {receiver.url}\n"
            + "".join(section(name, own.get(name, ensemble.hosts)) for name in LABELS)
        )
        empty.write_text(
            f"[web]\nlisten = {empty_url.removeprefix('http://')}\n[store]\nurl = sqlite:///{folder}/empty.sqlite\n"
        )
        asyncio.run(make_history(f"sqlite:///{folder}/zkdash.sqlite", lost))
        guarded.write_text(
            f"[web]\nlisten = {guarded_url.removeprefix('http://')}\n[store]\nurl = sqlite:///{folder}/guarded.sqlite\n"
            f"[zookeeper]\nadmin = off\n{GUARD}"
            f"[alert:on-call]\ntype = webhook\nurl = http://127.0.0.1:{free_port()}/hook\n"
            + "".join(section(name, own.get(name, ensemble.hosts)) for name in ("orders-kafka", "solr", LOST))
        )
        for user in ("ada", "joe", "mia"):
            add = [sys.executable, "-m", "zkdash", "user", "add", user, "-c", str(guarded)]
            subprocess.run(add, input=PASSWORD, text=True, check=True, stdout=subprocess.DEVNULL)
        for file in (config, empty, guarded):
            zkdash = subprocess.Popen([sys.executable, "-m", "zkdash", "-c", file], stdout=subprocess.PIPE)
            stack.callback(end, zkdash)
            zkdash.stdout.readline()  # type: ignore[union-attr]  # its address: it listens now
        yield Scene(url, empty_url, guarded_url, lost, suspended)


def section(name: str, servers: str) -> str:
    """Return the configuration of one cluster. Those that share servers have different paths."""
    timeout = "40s" if name == SUSPENDED else "6s"
    path = "" if name in (SAMPLED, LOST, SUSPENDED) else f"path = /others/{name}\n"
    return f"[zookeeper:{name}]\nservers = {servers}\n{path}label = {LABELS[name]}\nsession_timeout = {timeout}\n"


def plant(ensemble: Ensemble) -> None:
    """Create the sample trees."""
    client = KazooClient(ensemble.hosts)
    client.start()
    try:
        others = {f"/others/{name}": b"" for name in LABELS if name != SAMPLED}
        sample_data.plant(client, {**sample_data.orders(), **others, "/large": LARGE})
        client.create("/secret", b"1", acl=[make_digest_acl("ada", "right", all=True)])
    finally:
        client.stop()
        client.close()


async def make_history(url: str, lost: Ensemble) -> None:
    """Record the history of a process that watched for hours and has just ended, while the servers of `lost` served."""
    leader = lost.leader()
    roles = {server.address: "leader" if server is leader else "follower" for server in lost.servers}
    await record_history(url, dict.fromkeys(LABELS, 0) | RESTLESS, {LOST: roles}, HISTORY_S * 1000)


if __name__ == "__main__":
    with scene() as running:
        print(running.url, running.empty_url, "Enter brings the trouble about, Ctrl-C ends it", flush=True)
        with contextlib.suppress(KeyboardInterrupt):
            sys.stdin.readline()
            running.trouble()
            while True:
                time.sleep(60)
