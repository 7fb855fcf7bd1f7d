"""The demo: real clusters, a webhook receiver, and a zkdash that watches them."""

from __future__ import annotations

import contextlib
import json
import logging
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import chain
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
from zkdash.demo.mailbox import POLL_INTERVAL_S, DemoState, Mailbox
from zkdash.demo.measuring import Measurements, Meter
from zkdash.demo.output import print_event, print_line, waiting_for
from zkdash.demo.sample_disk import DISK_LIMIT_MIB, FILLING_CLUSTER, fill_disk
from zkdash.demo.servers import START_TIMEOUT_S, STOCK_WHITELIST, Ensemble, PortTaken, ZooKeeperServer
from zkdash.demo.stage import Stage
from zkdash.demo.teammate import Teammate
from zkdash.demo.teams import TEAMS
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
STOCK_CLUSTER = "checkout-staging"
"""Its server only allows `srvr`, as a newly installed one does."""
CLUSTERS_STARTING_AT_ONCE = max(2, os.cpu_count() or 1)
"""With more, zkdash would get too little CPU time to load its code meanwhile."""
RUN_DASHBOARD = "import gc; gc.disable(); from zkdash.demo.dashboard import main; main()"
"""Collecting garbage would only slow the imports. zkdash turns it on when it has started."""
LAST_MEASURING_S = 0.3
"""How long the cluster that is filled last is measured. It has the most traffic."""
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

    def create_root(self) -> None:
        if self.path:
            client = sample_data.connect(self.ensemble.hosts)
            sample_data.create_znodes(client, {self.path: b""})
            client.stop()

    def to_section(self, name: str, label: str) -> str:
        """Return its section of the configuration file."""
        options = f"servers = {self.ensemble.hosts}\nadmin = off\npath = {self.path or '/'}\nlabel = {label}\n"
        return f"[zookeeper:{name}]\n{options}tags = {TAGS[name]}\n{self.extra_options}"


class HookReceiver(BaseHTTPRequestHandler):
    """Accepts webhooks and prints them."""

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
        self.send_response(204)
        self.end_headers()

        hook = json.loads(body)
        data = hook.get("data", {})
        receiver = self.path.rpartition("/")[2]
        print_event(f"hook received: {hook.get('type')}: {data.get('cluster') or data.get('title')} (to {receiver})")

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
        self.servers = list(dict.fromkeys(chain(*(cluster.ensemble.servers for cluster in self.clusters.values()))))
        for server in self.servers:
            stack.callback(server.kill)

        self.mailbox = Mailbox(self.folder)
        self.brokers = sample_data.StoppableSessions()
        self.zkdash_process: subprocess.Popen[bytes] | None = None

    def _plan_clusters(self) -> dict[str, Cluster]:
        if self.is_small:
            clusters = {name: Cluster(self.search_server, f"/{name}") for name in ("orders", "search", *SERVICES)}
        else:
            clusters = {"orders": Cluster(self.orders_ensemble), "search": Cluster(self.search_server)}
            for name in SERVICES:
                whitelist = STOCK_WHITELIST if name == STOCK_CLUSTER else "*"
                clusters[name] = Cluster(ZooKeeperServer(self.folder / name, whitelist=whitelist))
        clusters["catalogue"] = Cluster(self.search_server, f"{clusters['search'].path}/index")

        observer = "no" if self.is_small else "yes"  # which needs an ensemble
        recording_options = f"record = {sample_data.FEATURES_PATH} /config\nobserver = {observer}\n"
        clusters["orders"] = replace(clusters["orders"], extra_options=recording_options)
        return clusters

    def start(self, port: int) -> Director:
        """Start servers, sample data, the webhook receiver and zkdash, and print the URL."""
        print_line(f"starting zkdash and {count(len(self.servers), 'ZooKeeper server')}")
        self._launch_zkdash()
        measurements = self._fill_clusters()

        print_line("connecting zkdash, and making up a history")
        state = DemoState(is_small=self.is_small, sample_history_until=now_ms())
        port = _choose_port(port)
        self._write_config(port, self._start_hook_receiver())
        self.mailbox.write_state(state)
        self.mailbox.write_measurements(measurements)

        url = f"http://{LOOPBACK}:{port}/"
        teammate = Teammate(url)
        stage = self._build_stage(teammate)
        with waiting_for("zkdash to read all clusters"):
            paths = wait_until(self._find_team_views, START_TIMEOUT_S, "its first page", max_interval_s=POLL_INTERVAL_S)
            sample_data.start_rollout(self.clusters["orders"].hosts)  # only now, because zkdash has to see it
        state = replace(state, view_url_by_team={team: url + path for team, path in paths.items()})
        director = Director(stage, self.mailbox, state, partial(teammate.publish_note, "orders"))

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
        return Stage(self.orders_ensemble.servers, self.search_server, client, self.brokers, find_connected_address)

    def _fill_clusters(self) -> Measurements:
        """Give each cluster its znodes and clients as soon as it serves, and return the numbers of its servers."""
        print_line("loading sample data: Kafka, Solr, services, a contended lock, 20,000 documents")
        # The less traffic a cluster has, the longer it has to be measured.
        fill_by_cluster: dict[str, Callable[[str], None]] = {}
        for service in sorted(sample_data.SERVICES, key=lambda service: service.requests_per_s):
            fill_by_cluster[service.name] = partial(sample_data.run_service, service=service)
        fill_by_cluster |= {"search": self._fill_search, "orders": self._fill_orders}

        meter = Meter()
        ensembles = [self.clusters[name].ensemble for name in fill_by_cluster]
        for index, (name, fill) in enumerate(fill_by_cluster.items()):
            cluster = self.clusters[name]
            with waiting_for(f"ZooKeeper to start for {LABELS[name]}"):
                for ensemble in ensembles[index : index + CLUSTERS_STARTING_AT_ONCE]:
                    with contextlib.suppress(PortTaken):  # `start` chooses other ports
                        ensemble.launch_missing()
                cluster.ensemble.start()
            with waiting_for(f"the sample data of {LABELS[name]}"):
                cluster.create_root()
                fill(cluster.hosts)
                meter.begin(cluster.ensemble.servers)

        with waiting_for("the servers' metrics"):
            fill_disk(self.clusters[FILLING_CLUSTER].ensemble.servers[0].data_folder)
            time.sleep(LAST_MEASURING_S)
            return meter.finish({name: cluster.ensemble.servers for name, cluster in self.clusters.items()})

    def _fill_search(self, hosts: str) -> None:
        client = sample_data.connect(hosts, SEEDING_SESSION_TIMEOUT_S)
        collections = sample_data.build_solr_collections()
        sample_data.create_znodes(client, {**sample_data.build_search_znodes(), **collections})
        sample_data.create_documents(client)

        # In the copy of the server's files, people can go back to before the deletion.
        sample_data.create_and_delete_synonyms(hosts, SEEDING_SESSION_TIMEOUT_S)
        shutil.copytree(self.search_server.data_folder, self.folder / "search-backup")

        sample_data.start_renewing_ephemerals(_connect_sessions("search", hosts))
        sample_data.start_traffic(hosts, list(collections), "/index/generation")

    def _fill_orders(self, hosts: str) -> None:
        client = sample_data.connect(hosts, SEEDING_SESSION_TIMEOUT_S)
        znodes = sample_data.build_orders_znodes()
        sample_data.create_znodes(client, znodes)
        sample_data.create_unusual_znodes(client)

        sample_data.queue_for_lock(hosts)
        sessions = _connect_sessions("orders", hosts)
        sample_data.start_renewing_ephemerals(sessions)
        self.brokers.sessions = sessions[:2]  # with the controller, and both replicas of some partitions
        sample_data.start_traffic(hosts, list(znodes), "/apps/shop/last-order", requests_per_s=80)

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
            teams="\n".join(team.to_section(hook_url) for team in TEAMS),
            disk_limit=DISK_LIMIT_MIB,
        )
        (self.folder / "zkdash.conf").write_text(text)

    def _launch_zkdash(self) -> None:
        """Start zkdash's process, which loads its code while the servers start."""
        with (self.folder / "zkdash.log").open("wb") as log:
            self.zkdash_process = spawn(
                [sys.executable, "-c", RUN_DASHBOARD, str(self.folder)],
                folder=self.folder,
                output=log,
                environment=python_environment(PYTHONPATH=str(Path(__file__).parents[2])),
            )
        self.cleanup_stack.callback(stop_process, self.zkdash_process, deadline_s=5.0)

    def _find_team_views(self) -> dict[str, str] | None:
        """Return the team views' paths once zkdash is ready. Raises StartError if it has ended."""
        if self.zkdash_process is not None and self.zkdash_process.poll() is not None:
            log = (self.folder / "zkdash.log").read_text(errors="replace")
            last_line = log.splitlines()[-1] if log else "it printed nothing"
            raise StartError(f"the demo's zkdash exited: {last_line}")
        return self.mailbox.find_team_views()


def _connect_sessions(cluster: str, hosts: str) -> list[sample_data.Session]:
    return [(sample_data.connect(hosts), tree) for tree in sample_data.list_ephemerals_by_session(cluster)]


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
