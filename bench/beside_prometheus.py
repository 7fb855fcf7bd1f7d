"""The load on watched servers, and the time from a lost quorum to the webhook, beside Prometheus.

Each contender watches its own ensemble of three real servers with six idle clients (session timeout 18 s), all at the
same time. zkdash has its default settings. Prometheus scrapes an exporter that sends `ruok` and `mntr`, and notifies
through Alertmanager. Its usual settings are a scrape and an evaluation every 15 s, `for: 1m` and `group_wait: 30s`. The
tuned ones are 2 s, and no waiting. Lines and CPU time are those of four calm minutes, less what an unwatched ensemble
needs. *Follower* is the busier of the two. Then both followers are killed.
"""

from __future__ import annotations

import contextlib
import json
import subprocess
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

from kazoo.client import KazooClient

from bench.processes import cpu_s, wait_for, zkdash
from bench.results import Figures, Measured
from tests.support.fakes.webhook import HookSink
from tests.support.servers.alertmanager import running_alertmanager
from tests.support.servers.zookeeper import Ensemble, ZooKeeperServer
from zkdash.common.spans import DAY_MS
from zkdash.demo import free_port

DEFAULT_TICKS = {"tickTime": "2000", "initLimit": "10", "syncLimit": "5"}
CLIENTS_PER_SERVER = 2
SESSION_TIMEOUT_S = 18
SETTLE_S, CALM_S, MAX_WAIT_S = 90.0, 240.0, 200.0
UNITS = {
    "leader's lines": "a day",
    "follower's lines": "a day",
    "leader's CPU": "% of a core",
    "follower's CPU": "% of a core",
    "webhook": "s",
}


@dataclass(frozen=True, slots=True)
class Timing:
    """The settings of Prometheus and Alertmanager that decide how soon they notify."""

    interval: str
    pending_for: str
    group_wait: str


USUAL = Timing(interval="15s", pending_for="1m", group_wait="30s")
TUNED = Timing(interval="2s", pending_for="0s", group_wait="0s")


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
def watched_by_zkdash(ensemble: Ensemble, hook: HookSink) -> Iterator[None]:
    admin = ", ".join(server.admin_url for server in ensemble.servers if server.admin) or "off"
    with zkdash(f"[zookeeper:prod]\nservers = {ensemble.hosts}\nadmin = {admin}\n{hook.config()}", free_port()) as dash:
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
            "route": {"receiver": "hook", "group_wait": timing.group_wait},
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


def read_totals(server: ZooKeeperServer) -> tuple[int, float]:
    """Return the lines that a server has logged, and the CPU time (s) that it has used."""
    return server.log_file.read_bytes().count(b"\n"), cpu_s(server.process)


def measure_load(ensembles: dict[str, Ensemble]) -> dict[str, Figures]:
    leaders = {name: ensemble.leader() for name, ensemble in ensembles.items()}
    servers = [server for ensemble in ensembles.values() for server in ensemble.servers]
    time.sleep(SETTLE_S)
    totals_before = {server: read_totals(server) for server in servers}
    time.sleep(CALM_S)
    totals_after = {server: read_totals(server) for server in servers}

    figures: dict[str, Figures] = {name: {} for name in ensembles}
    for name, ensemble in ensembles.items():
        for server in ensemble.servers:
            role = "leader" if server is leaders[name] else "follower"
            lines, used_s = (
                after - before for before, after in zip(totals_before[server], totals_after[server], strict=True)
            )
            for figure, value in (("lines", lines * DAY_MS / 1000 / CALM_S), ("CPU", 100 * used_s / CALM_S)):
                key = f"{role}'s {figure}"
                figures[name][key] = max(value, figures[name].get(key, 0))

    unwatched = figures.pop("unwatched")
    return {name: {key: max(0, value - unwatched[key]) for key, value in own.items()} for name, own in figures.items()}


def measure_webhook_s(ensembles: dict[str, Ensemble], hooks: dict[str, HookSink]) -> dict[str, float]:
    followers = {name: ensembles[name].followers() for name in hooks}
    killed_at = {}
    for name, hook in hooks.items():
        hook.hits.clear()
        killed_at[name] = time.monotonic()
        for server in followers[name]:
            server.kill()
    wait_for(lambda: all(hook.hits for hook in hooks.values()), MAX_WAIT_S, "all webhooks")
    return {name: hook.hits[0].at - killed_at[name] for name, hook in hooks.items()}


def measure(_runs: int) -> Measured:
    watchers = {
        "zkdash, AdminServer": watched_by_zkdash,
        "zkdash, four-letter commands": watched_by_zkdash,
        "Prometheus, usual": lambda ensemble, hook: watched_by_prometheus(ensemble, hook, USUAL),
        "Prometheus, tuned": lambda ensemble, hook: watched_by_prometheus(ensemble, hook, TUNED),
    }
    with contextlib.ExitStack() as stack:
        ensembles = {
            name: stack.enter_context(ensemble_with_clients(admin=name.endswith("AdminServer")))
            for name in ("unwatched", *watchers)
        }
        hooks = {name: stack.enter_context(HookSink().serving()) for name in watchers}
        for name, watched in watchers.items():
            stack.enter_context(watched(ensembles[name], hooks[name]))

        load = measure_load(ensembles)
        webhook_s = measure_webhook_s(ensembles, hooks)
    return {name: [load[name] | {"webhook": webhook_s[name]}] for name in watchers}
