"""Clusters with addresses of their own in front of one real server, and stores of any age for them."""

from __future__ import annotations

import contextlib
import sys
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import psutil

from bench.processes import ZkDash, cpu_s, wait_for, zkdash
from bench.results import ROOT
from tests.support.builders.aged_store import FAILING_ROUTE, WORKING_ROUTE, Age, fill_stores, name_cluster
from tests.support.fakes.webhook import HookSink
from tests.support.network.faults import Proxy
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.services import stores
from tests.support.website.aged_pages import STATUS_PAGE
from zkdash.demo import free_port

QUIET = """
[zookeeper]
admin = off
app = off
session_timeout = 1m
probe_every = 5m
probe_full_every = 5m
sync_every = off
commit_every = off
"""
"""zkdash does little by itself, so that its CPU time is that of the pages."""


class Sqlite:
    name = "SQLite"

    def create_store(self, folder: Path) -> str:
        return stores.sqlite_store(Path(tempfile.mkdtemp(dir=folder)))

    def cpu_s(self) -> float:
        return 0.0  # it runs in zkdash

    def build_backup_command(self, dash: ZkDash, _url: str, target: Path) -> list[str | Path]:
        return [sys.executable, "-m", "zkdash", "backup", "-c", dash.config_file, target]


@dataclass(frozen=True)
class PostgreSQL:
    server: stores.PostgreSQL
    name = "PostgreSQL"

    def create_store(self, _folder: Path) -> str:
        return self.server.new_database()

    def cpu_s(self) -> float:
        pid = int((self.server.folder / "data/postmaster.pid").read_text().split()[0])
        return sum(cpu_s(process) for process in psutil.Process(pid).children())

    def build_backup_command(self, _dash: ZkDash, url: str, target: Path) -> list[str | Path]:
        return [self.server.bin / "pg_dump", "--file", target, url]


Database = Sqlite | PostgreSQL


@dataclass(frozen=True)
class Fleet:
    proxies: list[Proxy]
    working_receiver: HookSink
    failing_receiver: HookSink
    folder: Path

    def create_stores(self, databases: Sequence[Database], *, clusters: int, days: int) -> list[str]:
        """Return the URL of a store with the same rows in each database."""
        urls = [database.create_store(self.folder) for database in databases]
        if days:
            fill_stores(
                urls,
                Age(clusters, days, flapping_server_days=30, address_of=lambda number: self.proxies[number].address),
            )
        return urls

    @contextlib.contextmanager
    def watch(
        self,
        store_url: str,
        clusters: int,
        more_config: str = "",
        *,
        checkout: Path = ROOT,
        module: str = "bench.aged.launcher",
    ) -> Iterator[ZkDash]:
        """Run zkdash, and yield when it's connected to all clusters."""
        config = f"{more_config}\n{QUIET}[status:{STATUS_PAGE}]\nclusters = *\n"
        config += f"[alert:{WORKING_ROUTE}]\nurl = {self.working_receiver.url}\nclusters = c*\n"
        config += f"[alert:{FAILING_ROUTE}]\nurl = {self.failing_receiver.url}\nclusters = c*\n"
        for number, proxy in enumerate(self.proxies[:clusters]):
            config += f"[zookeeper:{name_cluster(number)}]\nservers = {proxy.address}\n"

        with zkdash(config, free_port(), store_url=store_url, module=module, checkout=checkout) as dash:
            wait_for(dash.answers, 300, "the first page")
            wait_for(lambda: dash.count("CONNECTED") >= clusters, 120, "all connected", 0.1)
            yield dash


@contextlib.contextmanager
def running_fleet(addresses: int) -> Iterator[Fleet]:
    with contextlib.ExitStack() as stack:
        settings = {"maxClientCnxns": "0", "minSessionTimeout": "2000", "maxSessionTimeout": "60000"}
        server = stack.enter_context(ZooKeeperServer(config=settings, whitelist="srvr, mntr"))
        hosts = [f"127.{1 + number // 250}.{number % 250}.1" for number in range(addresses)]
        fleet = Fleet(
            proxies=[stack.enter_context(Proxy(server.address, host=host, port=2181)) for host in hosts],
            working_receiver=stack.enter_context(HookSink().serving()),
            failing_receiver=stack.enter_context(HookSink().serving()),
            folder=Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="zkdash-bench-"))),
        )
        fleet.failing_receiver.answer(502)
        yield fleet


@contextlib.contextmanager
def running_databases() -> Iterator[list[Database]]:
    binaries = stores.postgresql_programs()
    if binaries is None:
        raise RuntimeError("PostgreSQL isn't installed: run .ci/ensure postgresql")
    with stores.postgresql_server(binaries) as server:
        yield [Sqlite(), PostgreSQL(server)]
