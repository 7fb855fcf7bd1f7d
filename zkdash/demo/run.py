"""The demo: real clusters, a webhook receiver, and a zkdash that watches them."""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from dataclasses import dataclass, replace
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from types import FrameType
from typing import NoReturn

from zkdash.common import StartError
from zkdash.common.clock import now_ms
from zkdash.common.words import count
from zkdash.demo import (
    LOOPBACK,
    free_port,
    is_port_free,
    python_environment,
    sample_data,
    spawn,
    stop_process,
    wait_until,
)
from zkdash.demo.director import PAUSE_BEFORE_FIRST_TROUBLE_S, Director
from zkdash.demo.freezing_client import FreezingClient
from zkdash.demo.mailbox import DemoState, Mailbox
from zkdash.demo.measuring import measure_clusters
from zkdash.demo.output import print_event, print_line
from zkdash.demo.sample_growth import DISK_LIMIT_MIB, fill_disk, record_disk_growth
from zkdash.demo.sample_history import record_history
from zkdash.demo.servers import START_TIMEOUT_S, Ensemble, ZooKeeperServer
from zkdash.demo.stage import Stage
from zkdash.demo.teammate import Teammate
from zkdash.demo.troubles import FROZEN_CLIENTS_ZNODE

DEFAULT_PORT = 2180
SESSION_TIMEOUT_S = 6.0
STEP_INTERVAL_S = 0.2
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
SERVICES = tuple(service.name for service in sample_data.SERVICES)
LABELS = {
    "orders": "Orders prod",
    "search": "Search prod",
    "catalogue": "Catalogue prod",
    "payments": "Payments prod",
    "inventory": "Inventory prod",
    "shipping": "Shipping prod",
    "checkout-staging": "Checkout staging",
}
TAGS = {
    "orders": "env=prod, region=eu, team=shop",
    "search": "env=prod, region=us, team=browse",
    "catalogue": "env=prod, region=us, team=browse",
    "payments": "env=prod, region=eu, team=shop",
    "inventory": "env=prod, region=eu, team=shop",
    "shipping": "env=prod, region=eu, team=shop",
    "checkout-staging": "env=staging, region=eu, team=shop",
}
PAST_OUTAGES = dict.fromkeys(LABELS, 0) | {"orders": 3, "shipping": 3, "checkout-staging": 4}
"""How many outages each cluster had in the made-up history."""
MAINTAINED_CLUSTERS = ("shipping",)
"""Those whose outages were planned."""
FILLING_CLUSTER = "inventory"
"""The one whose disk is forecast to fill up."""
HISTORY_MS = 3 * 24 * 3_600_000
EARLIER_OUTAGES = {"orders": 1, "search": 0, "catalogue": 0, "payments": 1, "inventory": 2}
"""Those of the months before, for the status page. The other clusters weren't watched yet."""
EARLIER_HISTORY_MS = 90 * 24 * 3_600_000
SEEDING_SESSION_TIMEOUT_S = 40.0
"""The session timeout for planting the sample data, which a slow machine takes long for."""


@dataclass(frozen=True, slots=True)
class Cluster:
    """Where a cluster of the demo is. `path` is empty for the whole tree."""

    ensemble: ZooKeeperServer | Ensemble
    path: str = ""
    extra_options: str = ""

    @property
    def hosts(self) -> str:
        """The connection string for its clients."""
        return self.ensemble.hosts + self.path

    def to_section(self, name: str, label: str) -> str:
        """Return its section of the configuration file."""
        admin = ", ".join(server.admin_url for server in self.ensemble.servers)
        options = f"servers = {self.ensemble.hosts}\nadmin = {admin}\npath = {self.path or '/'}\nlabel = {label}\n"
        return f"[zookeeper:{name}]\n{options}tags = {TAGS[name]}\n{self.extra_options}"


class HookReceiver(BaseHTTPRequestHandler):
    """Accepts webhooks and prints them."""

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
        self.send_response(204)
        self.end_headers()

        hook = json.loads(body)
        data = hook.get("data", {})
        print_event(f"hook received: {hook.get('type')}: {data.get('cluster') or data.get('title')}")

    def log_message(self, format: str, *args: object) -> None:
        """Suppress the request log, because the webhook itself is printed."""


def main(port: int | None = None, *, small: bool = False) -> int:
    """Run the demo on `port` (0: any free one) until it's stopped, and return the exit code.

    With `small`, all clusters are paths of a single server.

    Raises StartError if Java or ZooKeeper is missing, or if ZooKeeper or zkdash doesn't start.
    """
    for signal_number in STOP_SIGNALS:
        signal.signal(signal_number, _interrupt)
    logging.getLogger("kazoo").setLevel(logging.CRITICAL + 1)  # the demo's own clients would log every outage

    with contextlib.ExitStack() as stack:
        try:
            demo = Demo(stack, small=small)
            demo.play(demo.start(DEFAULT_PORT if port is None else port))
        except KeyboardInterrupt:
            print_line("\nstopping everything …")
        finally:
            for signal_number in STOP_SIGNALS:
                signal.signal(signal_number, signal.SIG_IGN)
    print_line("stopped and cleaned up")
    return 0


class Demo:
    """The running demo. `stack` stops everything that the demo has started."""

    def __init__(self, stack: contextlib.ExitStack, *, small: bool) -> None:
        self.cleanup_stack = stack
        self.is_small = small
        self.folder = Path(tempfile.mkdtemp(prefix="zkdash-demo-"))
        stack.callback(shutil.rmtree, self.folder, ignore_errors=True)

        self.search_server = ZooKeeperServer(self.folder / "search")
        self.orders_ensemble: ZooKeeperServer | Ensemble = (
            self.search_server if small else Ensemble(3, self.folder / "orders")
        )
        self.clusters = self._plan_clusters()

        self.zkdash_process: subprocess.Popen[bytes] | None = None

    def _plan_clusters(self) -> dict[str, Cluster]:
        if self.is_small:
            clusters = {name: Cluster(self.search_server, f"/{name}") for name in ("orders", "search", *SERVICES)}
        else:
            clusters = {"orders": Cluster(self.orders_ensemble), "search": Cluster(self.search_server)}
            for name in SERVICES:
                clusters[name] = Cluster(ZooKeeperServer(self.folder / name))
        clusters["catalogue"] = Cluster(self.search_server, f"{clusters['search'].path}/index")

        observer = "no" if self.is_small else "yes"  # which needs an ensemble
        recording_options = f"record = {sample_data.FEATURES_PATH} /config\nobserver = {observer}\n"
        clusters["orders"] = replace(clusters["orders"], extra_options=recording_options)
        return clusters

    def start(self, port: int) -> Director:
        """Start servers, sample data, the webhook receiver and zkdash, and print the URL."""
        self._start_servers()

        print_line("loading sample data: Kafka, Solr, services, a contended lock, 20,000 documents, a made-up history")
        self._create_znodes()
        self._back_up_after_deletion()
        self._start_clients()
        self._record_fake_history()

        mailbox = Mailbox(self.folder)
        state = DemoState(is_small=self.is_small, sample_history_until=now_ms())
        mailbox.write_state(state)

        self._write_config(_choose_port(port), self._start_hook_receiver())
        print_line("starting zkdash")
        url = self._start_zkdash()
        teammate = Teammate(url)

        sample_data.start_rollout(self.clusters["orders"].hosts)  # only now, because zkdash has to see it
        stage = self._build_stage(teammate)
        teammate.mark_sample_outages(state.sample_history_until)
        state = replace(state, team_view_url=teammate.share_team_view())
        director = Director(stage, mailbox, state, partial(teammate.publish_note, "orders"))

        print_line(f"\n  open  {url}\n")
        print_line("the panel above each page causes trouble, and links to where it shows")
        print_line(
            f"left alone, the demo starts an outage in {PAUSE_BEFORE_FIRST_TROUBLE_S:g} s; press Ctrl-C to stop\n"
        )
        return director

    def play(self, director: Director) -> NoReturn:
        """Cause and undo troubles. Raises StartError if zkdash ends."""
        while self.zkdash_process is None or self.zkdash_process.poll() is None:
            director.step()
            time.sleep(STEP_INTERVAL_S)
        raise StartError(f"the demo's zkdash exited with exit code {self.zkdash_process.returncode}")

    def _build_stage(self, teammate: Teammate) -> Stage:
        payments = self.clusters["payments"]
        client = FreezingClient(payments.ensemble.servers[0].client_port, payments.path + FROZEN_CLIENTS_ZNODE)
        client.start()
        find_connected_address = partial(teammate.find_connected_server, "orders")
        return Stage(self.orders_ensemble.servers, self.search_server, client, find_connected_address)

    def _start_servers(self) -> None:
        ensembles = dict.fromkeys(cluster.ensemble for cluster in self.clusters.values())
        server_count = sum(len(ensemble.servers) for ensemble in ensembles)
        print_line(f"starting {count(server_count, 'ZooKeeper server')}")

        for ensemble in ensembles:
            self.cleanup_stack.callback(ensemble.kill)
            ensemble.start()

    def _create_znodes(self) -> None:
        if self.is_small:
            root_client = sample_data.connect(self.search_server.hosts)
            for name in ("orders", "search", *SERVICES):
                root_client.ensure_path(self.clusters[name].path)

        orders_client = sample_data.connect(self.clusters["orders"].hosts, SEEDING_SESSION_TIMEOUT_S)
        sample_data.create_znodes(orders_client, sample_data.build_orders_znodes())
        sample_data.create_unusual_znodes(orders_client)

        search_client = sample_data.connect(self.clusters["search"].hosts, SEEDING_SESSION_TIMEOUT_S)
        sample_data.create_znodes(
            search_client, {**sample_data.build_search_znodes(), **sample_data.build_solr_collections()}
        )
        sample_data.create_documents(search_client)

    def _back_up_after_deletion(self) -> None:
        """Delete a subtree of "search", and copy its server's files, in which people can go back to before that."""
        sample_data.create_and_delete_synonyms(self.clusters["search"].hosts, SEEDING_SESSION_TIMEOUT_S)
        shutil.copytree(self.search_server.data_folder, self.folder / "search-backup")

    def _start_clients(self) -> None:
        sessions = []
        for name in ("orders", "search"):
            for ephemerals in sample_data.list_ephemerals_by_session(name):
                client = sample_data.connect(self.clusters[name].hosts)
                sample_data.create_missing_ephemerals(client, ephemerals)
                sessions.append((client, ephemerals))
        sample_data.start_renewing_ephemerals(sessions)

        orders_hosts = self.clusters["orders"].hosts
        search_hosts = self.clusters["search"].hosts
        sample_data.queue_for_lock(orders_hosts)
        sample_data.start_traffic(
            orders_hosts, list(sample_data.build_orders_znodes()), "/apps/shop/last-order", requests_per_s=80
        )
        sample_data.start_traffic(search_hosts, list(sample_data.build_solr_collections()), "/index/generation")

        for service in sample_data.SERVICES:
            sample_data.run_service(self.clusters[service.name].hosts, service)

    def _record_fake_history(self) -> None:
        """Store a past that ends in the servers' present numbers."""
        measurements = measure_clusters({name: cluster.ensemble.servers for name, cluster in self.clusters.items()})
        store_url = f"sqlite:///{self.folder}/zkdash.sqlite"
        asyncio.run(record_history(store_url, EARLIER_OUTAGES, measurements, EARLIER_HISTORY_MS, HISTORY_MS))
        asyncio.run(record_history(store_url, PAST_OUTAGES, measurements, HISTORY_MS, planned=MAINTAINED_CLUSTERS))

        (server,) = self.clusters[FILLING_CLUSTER].ensemble.servers
        fill_disk(server.data_folder)
        clusters = [name for name, cluster in self.clusters.items() if cluster.ensemble is server]
        asyncio.run(record_disk_growth(store_url, clusters, server.address))

    def _start_hook_receiver(self) -> str:
        """Start the receiver, and return its URL."""
        receiver = self.cleanup_stack.enter_context(ThreadingHTTPServer((LOOPBACK, 0), HookReceiver))
        threading.Thread(target=receiver.serve_forever, name="hooks", daemon=True).start()
        return f"http://{LOOPBACK}:{receiver.server_port}/hook"

    def _write_config(self, port: int, hook_url: str) -> None:
        template = Path(__file__).with_name("zkdash.conf").read_text(encoding="ascii")
        sections = [self.clusters[name].to_section(name, label) for name, label in LABELS.items()]
        text = template.format(
            listen=f"{LOOPBACK}:{port}",
            folder=self.folder,
            timeout=SESSION_TIMEOUT_S,
            clusters="\n".join(sections),
            hook=hook_url,
            disk_limit=DISK_LIMIT_MIB,
        )
        (self.folder / "zkdash.conf").write_text(text)

    def _start_zkdash(self) -> str:
        """Start zkdash with the panel, and return its URL as soon as it's connected to all clusters."""
        log_file = self.folder / "zkdash.log"
        with log_file.open("wb") as log:
            self.zkdash_process = spawn(
                [sys.executable, "-m", "zkdash.demo.dashboard", str(self.folder)],
                folder=self.folder,
                output=log,
                environment=python_environment(PYTHONPATH=str(Path(__file__).parents[2])),
            )
        self.cleanup_stack.callback(stop_process, self.zkdash_process, deadline_s=5.0)

        def find_address() -> re.Match[str] | None:
            return re.search(r"^zkdash: (http://\S+)", self._read_log_or_raise(log_file), re.MULTILINE)

        def is_ready() -> bool:
            self._read_log_or_raise(log_file)
            return Teammate(url).are_all_clusters_connected()

        url = wait_until(find_address, START_TIMEOUT_S, "zkdash to say its address")[1]
        wait_until(is_ready, START_TIMEOUT_S, "zkdash to connect to the clusters")
        return url

    def _read_log_or_raise(self, log_file: Path) -> str:
        """Return what zkdash has printed. Raises StartError if it has ended."""
        log = log_file.read_text(errors="replace")
        if self.zkdash_process is not None and self.zkdash_process.poll() is not None:
            last_line = log.splitlines()[-1] if log else "it printed nothing"
            raise StartError(f"the demo's zkdash exited: {last_line}")
        return log


def _choose_port(preferred: int) -> int:
    """Return `preferred`, or a free port if it's 0 or taken. Messages have links, so zkdash must know its address."""
    if not preferred:
        return free_port()
    if is_port_free(preferred):
        return preferred
    print_line(f"port {preferred} is in use; using another one")
    return free_port()


def _interrupt(_signal_number: int, _frame: FrameType | None) -> NoReturn:
    raise KeyboardInterrupt
