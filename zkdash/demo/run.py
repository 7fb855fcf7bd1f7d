"""The demo: real clusters, a webhook receiver, and one outage after another."""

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
import urllib.request
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from types import FrameType
from typing import Any, NoReturn
from urllib.parse import urlencode

from zkdash.common import StartError
from zkdash.common.words import count
from zkdash.demo import (
    LOOPBACK,
    free_port,
    freezing_client,
    is_port_free,
    python_environment,
    sample_data,
    spawn,
    stop_process,
    wait_until,
)
from zkdash.demo.measuring import measure_clusters
from zkdash.demo.sample_history import record_history
from zkdash.demo.servers import START_TIMEOUT_S, Ensemble, ZooKeeperServer

DEFAULT_PORT = 2180
SESSION_TIMEOUT_S = 6.0
PAUSE_BEFORE_FIRST_OUTAGE_S = 8.0
"""The time before the first outage."""
PAUSE_BETWEEN_OUTAGES_S = 20.0
PAUSE_AFTER_FIRST_OUTAGE_S = 120.0
"""Additional time for looking around."""
PAUSE_BETWEEN_FAILURES_S = 6.0
LOST_QUORUM_S = 22.0
"""The duration of the first outage: long enough to look at it, and over within the demo's first minute."""
OUTAGE_S = SESSION_TIMEOUT_S + 10.0
"""Long enough for a cluster with a frozen server to become SUSPENDED (after two thirds of the timeout), then LOST."""
SHORT_FREEZE_S = SESSION_TIMEOUT_S + 4.0
RESTART_S = 8.0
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
PAST_OUTAGES = dict.fromkeys(LABELS, 0) | {"orders": 3, "checkout-staging": 8}
"""How many outages each cluster had in the made-up history."""
HISTORY_MS = 3 * 24 * 3_600_000
EARLIER_OUTAGES = {"orders": 1, "search": 0, "catalogue": 0, "payments": 1, "inventory": 2}
"""Those of the months before, for the status page. The other clusters weren't watched yet."""
EARLIER_HISTORY_MS = 90 * 24 * 3_600_000
PUBLIC_NOTE = "New orders aren't going through. We've found the cause and are restoring service."
TEAM_VIEW = {
    "kind": "team",
    "name": "Shop team",
    "clusters": "orders,payments,inventory,shipping",
    "znodes": "yes",
    "paths": "/",
    "lasts": "30d",
}
"""The fields of the Share form."""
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
        _print_event(f"hook received: {hook.get('type')}: {data.get('cluster') or data.get('title')}")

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
            demo.start(DEFAULT_PORT if port is None else port)
            while True:
                demo.cause_outages()
        except KeyboardInterrupt:
            _print_line("\nstopping everything …")
        finally:
            for signal_number in STOP_SIGNALS:
                signal.signal(signal_number, signal.SIG_IGN)
    _print_line("stopped and cleaned up")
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
        self.url = ""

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

    def start(self, port: int) -> None:
        """Start servers, sample data, the webhook receiver and zkdash, and print the URL."""
        self._start_servers()

        _print_line("loading sample data: Kafka, Solr, services, a contended lock, 20,000 documents, a made-up history")
        self._create_znodes()
        self._back_up_after_deletion()
        self._start_clients()
        self._record_fake_history()

        hook_url = self._start_hook_receiver()
        config_file = self._write_config(_choose_port(port), hook_url)
        _print_line("starting zkdash")
        self._start_zkdash(config_file)

        # zkdash has to see what these clients do.
        sample_data.start_rollout(self.clusters["orders"].hosts)
        payments = self.clusters["payments"]
        freezing_client.start(payments.ensemble.servers[0].client_port, f"{payments.path}/state/export-lock")

        _print_line(f"\n  open  {self.url}\n")
        _print_line("its public status page is at /status/shop")
        _print_line(f"a team view, as its readers see it: {self._share_team_view()}")
        _print_line(f"{sample_data.SYNONYMS_PATH} was deleted in Search prod: its page links to earlier points in time")
        _print_line(f"the first outage starts in {PAUSE_BEFORE_FIRST_OUTAGE_S:g} s; press Ctrl-C to stop\n")

    def _start_servers(self) -> None:
        ensembles = dict.fromkeys(cluster.ensemble for cluster in self.clusters.values())
        server_count = sum(len(ensemble.servers) for ensemble in ensembles)
        _print_line(f"starting {count(server_count, 'ZooKeeper server')}")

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
        asyncio.run(record_history(store_url, EARLIER_OUTAGES, {}, EARLIER_HISTORY_MS, HISTORY_MS))
        asyncio.run(record_history(store_url, PAST_OUTAGES, measurements, HISTORY_MS, 0))

    def _start_hook_receiver(self) -> str:
        """Start the receiver, and return its URL."""
        receiver = self.cleanup_stack.enter_context(ThreadingHTTPServer((LOOPBACK, 0), HookReceiver))
        threading.Thread(target=receiver.serve_forever, name="hooks", daemon=True).start()
        return f"http://{LOOPBACK}:{receiver.server_port}/hook"

    def _write_config(self, port: int, hook_url: str) -> Path:
        template = Path(__file__).with_name("zkdash.conf").read_text(encoding="ascii")
        sections = [self.clusters[name].to_section(name, label) for name, label in LABELS.items()]
        text = template.format(
            listen=f"{LOOPBACK}:{port}",
            folder=self.folder,
            timeout=SESSION_TIMEOUT_S,
            clusters="\n".join(sections),
            hook=hook_url,
        )

        config_file = self.folder / "zkdash.conf"
        config_file.write_text(text)
        return config_file

    def _start_zkdash(self, config_file: Path) -> None:
        log_file = self.folder / "zkdash.log"
        with log_file.open("wb") as log:
            self.zkdash_process = spawn(
                [sys.executable, "-m", "zkdash", "-c", str(config_file)],
                folder=self.folder,
                output=log,
                environment=python_environment(PYTHONPATH=str(Path(__file__).parents[2])),
            )
        self.cleanup_stack.callback(stop_process, self.zkdash_process, deadline_s=5.0)

        def find_address() -> re.Match[str] | None:
            return re.search(r"^zkdash: (http://\S+)", self._read_log_or_raise(log_file), re.MULTILINE)

        def is_ready() -> bool:
            self._read_log_or_raise(log_file)
            return self._are_all_clusters_connected()

        self.url = wait_until(find_address, START_TIMEOUT_S, "zkdash to say its address")[1]
        wait_until(is_ready, START_TIMEOUT_S, "zkdash to connect to the clusters")

    def _read_log_or_raise(self, log_file: Path) -> str:
        """Return what zkdash has printed. Raises StartError if it has ended."""
        log = log_file.read_text(errors="replace")
        if self.zkdash_process is not None and self.zkdash_process.poll() is not None:
            last_line = log.splitlines()[-1] if log else "it printed nothing"
            raise StartError(f"the demo's zkdash exited: {last_line}")
        return log

    def cause_outages(self) -> None:
        """Cause each type of outage once, with a pause before each."""
        self._wait(PAUSE_BEFORE_FIRST_OUTAGE_S)
        if self.is_small:
            self._cause_outages_of_only_server()
        else:
            self._cause_outages_of_orders_and_search()

    def _cause_outages_of_only_server(self) -> None:
        self._cause_outage(
            [self.search_server], ZooKeeperServer.kill, LOST_QUORUM_S, "all clusters: killing their only server"
        )
        self._cause_outage(
            [self.search_server], ZooKeeperServer.freeze, OUTAGE_S, "all clusters: freezing their only server"
        )
        self._cause_outage(
            [self.search_server], ZooKeeperServer.stop, RESTART_S, "all clusters: stopping their only server"
        )

    def _cause_outages_of_orders_and_search(self) -> None:
        connected_server = self._find_connected_orders_server()
        other_servers = [server for server in self.orders_ensemble.servers if server is not connected_server]
        message = "orders: killing two of three servers, which loses the quorum"
        self._cause_outage(other_servers, ZooKeeperServer.kill, LOST_QUORUM_S, message, note=PUBLIC_NOTE)
        self._wait(PAUSE_AFTER_FIRST_OUTAGE_S)

        connected_server = self._find_connected_orders_server()
        message = f"orders: {connected_server.address} is frozen; zkdash was connected to it"
        self._cause_outage([connected_server], ZooKeeperServer.freeze, SHORT_FREEZE_S, message)

        message = "search and catalogue: killing their only server"
        self._cause_outage([self.search_server], ZooKeeperServer.kill, OUTAGE_S, message)

        connected_server = self._find_connected_orders_server()
        message = f"orders: {connected_server.address} is stopped; zkdash was connected to it"
        self._cause_outage([connected_server], ZooKeeperServer.stop, RESTART_S, message)

        message = "search and catalogue: freezing their only server"
        self._cause_outage([self.search_server], ZooKeeperServer.freeze, OUTAGE_S, message)

    def _cause_outage(
        self,
        servers: list[ZooKeeperServer],
        cause_failure: Callable[[ZooKeeperServer], None],
        duration_s: float,
        message: str,
        note: str = "",
    ) -> None:
        """Call `cause_failure` on one server after another, and restore them after `duration_s`.

        `message` has the form "CLUSTERS: what happens". `note` is published on the status page before they are back.
        """
        clusters = message.partition(":")[0]
        for server in servers:
            cause_failure(server)
            if server is not servers[-1]:
                _print_event(f"{clusters}: one server fails")
                self._wait(PAUSE_BETWEEN_FAILURES_S)
        _print_event(message)
        self._wait(duration_s)
        if note:
            self._publish_note(clusters, note)

        _restore_servers(servers)
        _print_event(f"{clusters}: all servers are back")
        self._wait(PAUSE_BETWEEN_OUTAGES_S)

    def _wait(self, seconds: float) -> None:
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            if self.zkdash_process is not None and self.zkdash_process.poll() is not None:
                raise StartError(f"the demo's zkdash exited with exit code {self.zkdash_process.returncode}")
            time.sleep(0.2)

    def _request_api(self, path: str) -> dict[str, Any]:
        """Return the JSON response of zkdash's API, or {} if the request fails."""
        with contextlib.suppress(OSError), urllib.request.urlopen(f"{self.url}api/v1/{path}", timeout=5) as answer:  # noqa: S310 - http
            return dict(json.load(answer))
        return {}

    def _submit_form(self, path: str, fields: Mapping[str, str]) -> str:
        """Send a form as an operator would, and return the next page. Raises OSError."""
        headers = {"Origin": self.url.rstrip("/")}
        request = urllib.request.Request(self.url + path, urlencode(fields).encode(), headers)  # noqa: S310 - http
        with urllib.request.urlopen(request, timeout=START_TIMEOUT_S) as response:  # noqa: S310 - http
            return str(response.read().decode())

    def _publish_note(self, cluster: str, text: str) -> None:
        """Publish a note on the cluster's loss. Does nothing if zkdash hasn't seen one."""
        if losses := self._request_api(f"incidents?cluster={cluster}&rule=lost").get("incidents"):
            with contextlib.suppress(OSError):
                self._submit_form(f"alerts/incidents/{losses[0]['id']}/note", {"by": "Ada", "text": text})

    def _share_team_view(self) -> str:
        """Create TEAM_VIEW, and return its link."""
        links: list[str] = re.findall(r'id="link" value="([^"]+)"', self._submit_form("shares", TEAM_VIEW))
        return links[0]

    def _are_all_clusters_connected(self) -> bool:
        """Return whether zkdash is connected to every cluster."""
        clusters = self._request_api("clusters").get("clusters", [])
        return bool(clusters) and all(cluster["state"] == "CONNECTED" for cluster in clusters)

    def _find_connected_orders_server(self) -> ZooKeeperServer:
        """Return the server of "orders" to which zkdash is connected, or the first one if that's unknown."""
        address = self._request_api("clusters/orders").get("server")
        for server in self.orders_ensemble.servers:
            if server.address == address:
                return server
        return self.orders_ensemble.servers[0]


def _choose_port(preferred: int) -> int:
    """Return `preferred`, or a free port if it's 0 or taken. Messages have links, so zkdash must know its address."""
    if not preferred:
        return free_port()
    if is_port_free(preferred):
        return preferred
    _print_line(f"port {preferred} is in use; using another one")
    return free_port()


def _restore_servers(servers: list[ZooKeeperServer]) -> None:
    for server in servers:
        if server.running:
            server.thaw()
        else:
            server.launch()

    for server in servers:  # only now, because a server needs the others for a quorum
        server.wait_ready()


def _interrupt(_signal_number: int, _frame: FrameType | None) -> NoReturn:
    raise KeyboardInterrupt


def _print_event(line: str) -> None:
    """Print an event with the local time."""
    _print_line(f"{time.strftime('%H:%M:%S')}  {line}")


def _print_line(line: str) -> None:
    with contextlib.suppress(OSError):  # the output may be closed
        sys.stdout.write(f"{line}\n")
        sys.stdout.flush()
