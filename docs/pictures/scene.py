"""The scene in the pictures: a zkdash with a history, watching real servers that fail on request.

    python docs/pictures/scene.py      serves it until Ctrl-C, for whoever works on the pages

The names of the clusters and what happened to them before are made up; the rest is as it comes.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import sqlite3
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from kazoo.client import KazooClient
from kazoo.security import make_digest_acl

from tests.support.fakes.webhook import HookSink
from tests.support.servers.zookeeper import Ensemble, ZooKeeperServer
from zkdash.demo import free_port, sample_data, stop_process, wait_until
from zkdash.demo.measuring import Measurement, measure_clusters
from zkdash.demo.sample_history import record_history

LABELS = {
    "orders-kafka": "Kafka, orders",
    "payments": "Payments, production",
    "hbase": "HBase, archive",
    "inventory": "Inventory, production",
    "solr": "Solr, product search",
    "shipping": "Shipping, production",
    "checkout-staging": "Checkout, staging",
    "analytics": "Analytics, dev",
}
SAMPLED, LOST, SUSPENDED = "orders-kafka", "hbase", "analytics"
RESTLESS = {"checkout-staging": 7, "hbase": 2, "inventory": 1, "analytics": 4}
"""How many outages each had in the last hours."""
HISTORY_S = 4 * 3600
Ensembles = dict[str, Ensemble | ZooKeeperServer]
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
        ensembles: Ensembles = {SAMPLED: ensemble, LOST: lost, SUSPENDED: suspended}
        for name in LABELS.keys() - ensembles.keys():
            ensembles[name] = stack.enter_context(ZooKeeperServer(folder / name))
        start_clients(ensembles)
        receiver = stack.enter_context(HookSink().serving())
        url, empty_url, guarded_url = (f"http://127.0.0.1:{free_port()}" for _ in range(3))
        config, empty, guarded = folder / "zkdash.conf", folder / "empty.conf", folder / "guarded.conf"
        config.write_text(
            f"[web]\nlisten = {url.removeprefix('http://')}\ncomponents = yes\n"
            f"[store]\nurl = sqlite:///{folder}/zkdash.sqlite\n"
            "[zookeeper]\nadmin = off\n[status:house]\nclusters = *\npublic = yes\n"
            f"[alert:on-call]\ntype = webhook\nurl = {receiver.url}\n"
            + "".join(section(name, ensembles[name].hosts) for name in LABELS)
        )
        empty.write_text(
            f"[web]\nlisten = {empty_url.removeprefix('http://')}\n[store]\nurl = sqlite:///{folder}/empty.sqlite\n"
        )
        measured = measure_clusters({name: servers.servers for name, servers in ensembles.items()})
        asyncio.run(make_history(f"sqlite:///{folder}/zkdash.sqlite", measured))
        guarded.write_text(
            f"[web]\nlisten = {guarded_url.removeprefix('http://')}\n[store]\nurl = sqlite:///{folder}/guarded.sqlite\n"
            f"[zookeeper]\nadmin = off\n{GUARD}"
            f"[alert:on-call]\ntype = webhook\nurl = http://127.0.0.1:{free_port()}/hook\n"
            + "".join(section(name, ensembles[name].hosts) for name in ("orders-kafka", "solr", LOST))
        )
        for user in ("ada", "joe", "mia"):
            add = [sys.executable, "-m", "zkdash", "user", "add", user, "-c", str(guarded)]
            subprocess.run(add, input=PASSWORD, text=True, check=True, stdout=subprocess.DEVNULL)
        for file in (config, empty, guarded):
            zkdash = subprocess.Popen([sys.executable, "-m", "zkdash", "-c", file], stdout=subprocess.PIPE)
            stack.callback(stop_process, zkdash)
            zkdash.stdout.readline()  # type: ignore[union-attr]  # its address: it listens now
        close_gap(folder / "zkdash.sqlite")
        yield Scene(url, empty_url, guarded_url, lost, suspended)


def section(name: str, servers: str) -> str:
    """Return the configuration of one cluster."""
    timeout = "40s" if name == SUSPENDED else "6s"
    return f"[zookeeper:{name}]\nservers = {servers}\nlabel = {LABELS[name]}\nsession_timeout = {timeout}\n"


def start_clients(ensembles: Ensembles) -> None:
    """Start applications and their traffic, which run until the process ends."""
    logging.getLogger("kazoo").setLevel(logging.CRITICAL + 1)  # they would log every outage
    solr = {**sample_data.build_search_znodes(), **sample_data.build_solr_collections()}
    sample_data.create_znodes(sample_data.connect(ensembles["solr"].hosts), solr)
    sample_data.start_traffic(ensembles["solr"].hosts, list(solr), "/index/generation")
    sample_data.start_traffic(
        ensembles[SAMPLED].hosts, list(sample_data.build_orders_znodes()), "/apps/shop/last-order", 80
    )

    for name, sample in ((SAMPLED, "orders"), ("solr", "search")):
        for tree in sample_data.list_ephemerals_by_session(sample):
            sample_data.create_missing_ephemerals(sample_data.connect(ensembles[name].hosts), tree)
    for service in sample_data.SERVICES:
        sample_data.run_service(ensembles[service.name].hosts, service)
    sample_data.start_traffic(ensembles[LOST].hosts, ["/"], "/state/last-job")


def plant(ensemble: Ensemble) -> None:
    """Create the sample trees."""
    client = KazooClient(ensemble.hosts)
    client.start()
    try:
        sample_data.create_znodes(client, {**sample_data.build_orders_znodes(), "/large": LARGE})
        client.create("/secret", b"1", acl=[make_digest_acl("ada", "right", all=True)])
    finally:
        client.stop()
        client.close()


async def make_history(url: str, servers: Mapping[str, Mapping[str, Measurement]]) -> None:
    """Record the history of a process that watched for hours and has just ended."""
    await record_history(url, dict.fromkeys(LABELS, 0) | RESTLESS, servers, HISTORY_S * 1000)


def close_gap(database: Path) -> None:
    """Let the history last until zkdash's start, and its first probes begin there, so that no lane is hatched."""
    with contextlib.closing(sqlite3.connect(database, timeout=30, isolation_level=None)) as connection:
        (ended,) = connection.execute("SELECT stopped_at FROM runs WHERE id = 1").fetchone()

        def are_all_probed() -> bool:
            query = "SELECT count(DISTINCT cluster) FROM server_changes WHERE at > ?"
            return bool(connection.execute(query, (ended,)).fetchone()[0] == len(LABELS))

        wait_until(are_all_probed, 60, "the first probes")
        (started,) = connection.execute("SELECT min(at) FROM events WHERE run_id > 1").fetchone()
        connection.execute("UPDATE runs SET stopped_at = ?1, alive_at = ?1 WHERE id = 1", (started - 1,))
        first_event = "SELECT min(at) FROM events WHERE run_id > 1 AND events.cluster = server_changes.cluster"
        connection.execute(f"UPDATE server_changes SET at = ({first_event}) WHERE at > ? AND was IS NULL", (ended,))  # noqa: S608 - no input


if __name__ == "__main__":
    with scene() as running:
        print(running.url, running.empty_url, "Enter brings the trouble about, Ctrl-C ends it", flush=True)
        with contextlib.suppress(KeyboardInterrupt):
            sys.stdin.readline()
            running.trouble()
            while True:
                time.sleep(60)
