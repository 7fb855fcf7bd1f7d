"""An ensemble with clients, and the zkdash or Prometheus that watches it."""

from __future__ import annotations

import contextlib
import json
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

from kazoo.client import KazooClient

from bench.processes import wait_for, zkdash
from tests.support.fakes.webhook import HookSink
from tests.support.servers.alertmanager import running_alertmanager
from tests.support.servers.zookeeper import Ensemble, ZooKeeperServer
from zkdash.demo import free_port

DEFAULT_TICKS = {"tickTime": "2000", "initLimit": "10", "syncLimit": "5"}
CLIENTS_PER_SERVER = 2
SESSION_TIMEOUT_S = 18


@dataclass(frozen=True, slots=True)
class Timing:
    """The settings of Prometheus and Alertmanager that decide how soon they notify."""

    interval: str
    pending_for: str
    group_wait: str
    group_interval: str


USUAL = Timing(interval="15s", pending_for="1m", group_wait="30s", group_interval="5m")
TUNED = Timing(interval="2s", pending_for="0s", group_wait="0s", group_interval="1s")


@contextlib.contextmanager
def ensemble_with_clients(*, admin: bool) -> Iterator[Ensemble]:
    with contextlib.ExitStack() as stack:
        ensemble = stack.enter_context(Ensemble(admin=admin, config=DEFAULT_TICKS))
        for server in ensemble.servers * CLIENTS_PER_SERVER:
            client = KazooClient(server.address, timeout=SESSION_TIMEOUT_S)
            client.start()
            stack.callback(client.close)
            stack.callback(client.stop)
        yield ensemble


@contextlib.contextmanager
def watched_by_zkdash(ensemble: Ensemble, hook: HookSink, **route_options: str) -> Iterator[None]:
    admin = ", ".join(server.admin_url for server in ensemble.servers if server.admin) or "off"
    config = f"[zookeeper:prod]\nservers = {ensemble.hosts}\nadmin = {admin}\n{hook.config(**route_options)}"
    with zkdash(config, free_port()) as dash:
        wait_for(dash.answers, 120, "the first page")
        yield


def export_metrics(server: ZooKeeperServer) -> str:
    server.send_four_letter_word("ruok")
    is_leader = "zk_server_state\tleader" in server.send_four_letter_word("mntr")
    return f'zk_server_leader{{server="{server.address}"}} {is_leader:d}\n'


@contextlib.contextmanager
def running_exporter(ensemble: Ensemble) -> Iterator[int]:
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.send_header("Content-Type", "text/plain; version=0.0.4")
            self.end_headers()
            self.wfile.write("".join(map(export_metrics, ensemble.servers)).encode())

        def log_message(self, *_: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        yield server.server_port
        server.shutdown()


@contextlib.contextmanager
def watched_by_prometheus(ensemble: Ensemble, hook: HookSink, timing: Timing) -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="zkdash-bench-")))
        routing = {
            "route": {"receiver": "hook", "group_wait": timing.group_wait, "group_interval": timing.group_interval},
            "receivers": [{"name": "hook", "webhook_configs": [{"url": hook.url}]}],
        }
        alertmanager = stack.enter_context(running_alertmanager(folder, json.dumps(routing)))
        exporter_port = stack.enter_context(running_exporter(ensemble))

        rule = {"alert": "NoLeader", "expr": "sum(zk_server_leader) == 0", "for": timing.pending_for}
        (folder / "rules.yml").write_text(json.dumps({"groups": [{"name": "zookeeper", "rules": [rule]}]}))
        alertmanager_address = alertmanager.url.removeprefix("http://")
        settings = {
            "global": {"scrape_interval": timing.interval, "evaluation_interval": timing.interval},
            "rule_files": ["rules.yml"],
            "alerting": {"alertmanagers": [{"static_configs": [{"targets": [alertmanager_address]}]}]},
            "scrape_configs": [{"job_name": "zk", "static_configs": [{"targets": [f"127.0.0.1:{exporter_port}"]}]}],
        }
        (folder / "prometheus.yml").write_text(json.dumps(settings))
        command = [
            "prometheus",
            f"--config.file={folder}/prometheus.yml",
            f"--storage.tsdb.path={folder}/series",
            f"--web.listen-address=127.0.0.1:{free_port()}",
        ]
        process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
        stack.callback(process.kill)
        yield
