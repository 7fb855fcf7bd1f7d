"""Each forecast comes true: real servers are driven to their limits, and fail when zkdash has said so.

Dates need a week of history. So a day is a fixed amount of work here, however long that takes.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import re
import shutil
import struct
import subprocess
import time
import zlib
from collections import defaultdict
from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss, KazooException, NodeExistsError
from kazoo.handlers.threading import KazooTimeoutError

from tests.conftest import kazoo_client
from tests.support.deadlines import patience_s, slowness
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.certificates import between_servers
from tests.support.servers.light_client import open_session
from tests.support.servers.slow_disk import SlowDisk
from tests.support.servers.zookeeper import Ensemble, ZooKeeperServer
from tests.support.services.probes import Container, Watched, config_of, watched
from tests.support.until import block_until, until
from tests.support.website.html import Page
from zkdash.common.clock import now_ms
from zkdash.common.spans import DAY_MS
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.features.forecast.checks import (
    MAX_BUFFER,
    MAX_SEQUENCE_NUMBER,
    MAX_ZXID_COUNTER,
    REPLY_OVERHEAD_BYTES,
    compute_forecasts,
)
from zkdash.features.forecast.failures import predict_failure
from zkdash.features.forecast.history import METRICS, History
from zkdash.features.versions.releases import load_releases

WITHIN = 0.1
"""How much a forecast may differ from the real moment."""
COUNTERS = ("zxid", "sum_snapshottime", "cnt_snapshottime")
"""The history has the growth of these per second."""


class Days:
    """The history of real servers, with one full probe for each day. It waits until a probe `is_complete`."""

    def __init__(self, probes: Watched, is_complete: Callable[[EnsembleStatus], bool] = bool) -> None:
        self._probes, self._is_complete = probes, is_complete
        self._hours: dict[tuple[str, str], list[float | None]] = defaultdict(list)
        self._before: dict[tuple[str, str], float] = {}
        self.setting = ""
        """What the last forecast offered to prevent it."""

    async def probe(self) -> EnsembleStatus:
        """Wait for a full probe of all servers that begins after now."""
        for _ in range(2):
            since = now_ms()
            await until(lambda since=since: _is_probed(self._probes.view(), since), what="a full probe")
        await until(lambda: self._is_complete(self._probes.view()), what="a complete probe")
        return self._probes.view()

    async def end_day(self) -> None:
        """Add the day to the history. The first call only says where it begins."""
        for server, sample in (await self.probe()).full_samples.items():
            for metric in METRICS:
                value, key = {**sample.metrics, "zxid": sample.zxid}.get(metric), (server, metric)
                if value is not None and key in self._before:
                    hourly = (value - self._before[key]) * 1000 / DAY_MS if metric in COUNTERS else value
                    self._hours[key] += [hourly] * 24
                if value is not None:
                    self._before[key] = value

    async def live(self, days: int, work: Callable[[], object]) -> None:
        await self.end_day()
        for _ in range(days):
            await asyncio.to_thread(work)
            await self.end_day()

    def left(self, check: str, disk_limit: int | None = None, **metrics: float) -> float:
        """Return in how many days zkdash expects a failure. `metrics` are added to those of the servers."""
        view, now = self._probes.view(), now_ms()
        full = {
            name: replace(sample, metrics={**sample.metrics, **metrics}) for name, sample in view.full_samples.items()
        }
        made = compute_forecasts(
            replace(view, full_samples=full), History(self._hours), load_releases(), disk_limit, now
        )
        (forecast,) = (forecast for forecast in made if forecast.check == check)
        assert forecast.dated
        assert forecast.at is not None
        self.setting = forecast.setting
        return (forecast.at - now) / DAY_MS


def _is_probed(view: EnsembleStatus, since: int) -> bool:
    return bool(view.full_samples) and all(sample.ok and sample.at > since for sample in view.full_samples.values())


def create(client: KazooClient, paths: list[str], data: bytes = b"") -> None:
    together = client.transaction()
    for path in paths:
        together.create(path, data)
    assert together.commit_async().get(timeout=patience_s()) == paths


def foretold(dash: ZkDashProcess, check: str) -> dict[str, Any]:
    def forecast() -> dict[str, Any] | None:
        return next((forecast for forecast in dash.api("/forecasts")["forecasts"] if forecast["check"] == check), None)

    return dash.wait_for(forecast, 2 * patience_s(), f"the forecast {check}")


def first_number(text: str) -> int:
    return int(re.findall(r"[\d,]{3,}", text)[0].replace(",", ""))


async def test_leader_steps_down_on_the_foretold_day(tmp_path: Path) -> None:
    daily, start = 50, {"zookeeper.testingonly.initialZxid": f"{MAX_ZXID_COUNTER - 1000}"}
    with Ensemble(3, tmp_path / "zookeeper", admin=True, properties=start) as ensemble:
        with kazoo_client(ensemble.leader().address) as client:
            async with watched(Container(config_of(*ensemble.servers))) as probes:
                days = Days(probes)
                await days.live(7, lambda: [client.set("/", b"") for _ in range(daily)])
                left = days.left("election")
            epoch, writes = client.set("/", b"").mzxid >> 32, 1
            with contextlib.suppress(ConnectionLoss):
                while client.set("/", b"").mzxid >> 32 == epoch:
                    writes += 1
        assert any("rolled over" in server.log_file.read_text() for server in ensemble.servers)
    assert left == pytest.approx(writes / daily, rel=WITHIN)


async def test_disk_reaches_its_limit_on_the_foretold_day(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("zkdash.ensemble.probe.CONFIG_READ_INTERVAL_S", 0.0)  # each full probe asks for the size
    limit, server = 16 << 20, ZooKeeperServer(tmp_path / "zookeeper", admin=True, config={"snapCount": "100"})
    with server, kazoo_client(server.address) as client:

        def work() -> None:
            for _ in range(200):
                client.set("/", bytes(3000))

        def size() -> int:
            return sum(file.stat().st_size for file in server.data_folder.glob("*/*"))

        def has_size(view: EnsembleStatus) -> bool:
            """A busy server may be too late with it, and then the whole day would be missing in the week."""
            return all(sample.metrics.get("disk_bytes") == size() for sample in view.full_samples.values())

        async with watched(Container(config_of(server))) as probes:
            days = Days(probes, has_size)
            await days.live(7, work)
            left = days.left("disk", limit)
        real = 0
        while size() < limit:
            work()
            real += 1
    assert left == pytest.approx(real - 0.5, rel=WITHIN), "it happened during the last day"


async def test_heap_is_full_on_the_foretold_day(tmp_path: Path) -> None:
    daily, created, numbers = 5000, 0, itertools.count()
    options = ("-Xmx32m", "-XX:+ExitOnOutOfMemoryError")
    with ZooKeeperServer(tmp_path / "zookeeper", admin=True, java_options=options) as server:
        # Only Prometheus' provider of metrics reports the size of the heap, and Debian's ZooKeeper doesn't have it.
        heap_max = int(re.findall(r"os.memory.max=(\d+)MB", server.send_four_letter_word("envi"))[0]) << 20
        with kazoo_client(server.address) as client:

            def work() -> None:
                nonlocal created
                for _ in range(daily // 10):  # few at once, because servers keep their last 500 transactions in memory
                    create(client, [f"/data/znode-{next(numbers):07}" for _ in range(10)], bytes(100))
                    created += 10

            client.create("/data")
            async with watched(Container(config_of(server))) as probes:
                days = Days(probes)
                await days.live(7, work)
                left = days.left("heap", heap_max=heap_max)
            while await until(lambda: client.connected or not server.running) and server.running:
                with contextlib.suppress(KazooException, KazooTimeoutError):
                    work()
        assert "OutOfMemoryError" in server.log_file.read_text()

        server.java_options = (*options, days.setting)
        server.start()
        with kazoo_client(server.address) as client:
            client.create("/more", bytes(500_000))
    assert 7 + left == pytest.approx(created / daily, rel=WITHIN)


async def test_server_without_data_needs_several_attempts_from_the_foretold_day_on(tmp_path: Path) -> None:
    daily, numbers = 40, itertools.count()
    ensemble = Ensemble(3, tmp_path / "zookeeper", admin=True, config={"initLimit": "16", "snapCount": "10"})
    disks = {server: SlowDisk(server) for server in ensemble.servers}
    with ensemble, kazoo_client(ensemble.leader().address) as client:
        leader, slow = ensemble.leader(), ensemble.followers()[0]

        def grow(days: float) -> None:
            create(client, [f"/{next(numbers)}" for _ in range(round(days * daily))], bytes(1000))

        def snapshots() -> str:
            return re.findall(r"zk_cnt_snapshottime\t(\d+)", slow.send_four_letter_word("mntr"))[0]

        def work() -> None:
            before = snapshots()
            grow(1)
            for _ in range(12):  # more than snapCount
                client.set("/", b"")
            block_until(lambda: snapshots() != before, "a snapshot")

        def attempts() -> int:
            slow.kill()
            shutil.rmtree(slow.data_folder)
            before = leader.log_file.read_text().count("Read timed out")
            slow.start()
            return 1 + leader.log_file.read_text().count("Read timed out") - before

        grow(9)
        disks[slow].delay(write_ms=60)
        async with watched(Container(config_of(*ensemble.servers))) as probes:
            days = Days(probes)
            await days.live(7, work)
            left = days.left("rejoin")
        grow((7 + left) * (1 - WITHIN) - 7)
        assert attempts() == 1
        grow((7 + left) * 2 * WITHIN)
        assert attempts() > 1

        name, _, value = days.setting.partition("=")
        ensemble.kill()
        for server in ensemble.servers:
            server.config[name] = value
        ensemble.start()
        leader, slow = ensemble.leader(), ensemble.followers()[0]
        disks[slow].delay(write_ms=60)
        assert attempts() == 1


async def test_server_accepts_as_many_further_clients_as_foretold(tmp_path: Path) -> None:
    server = ZooKeeperServer(tmp_path / "zookeeper", admin=True)
    server.shell = ("prlimit", "--nofile=200")
    with server, contextlib.ExitStack() as links:
        async with watched(Container(config_of(server))) as probes:
            places = predict_failure(await Days(probes).probe(), []).free_slots
        accepted = 0
        while "Too many open files" not in server.log_file.read_text():
            with contextlib.suppress(OSError):
                links.enter_context(open_session(server, timeout_s=slowness()))
                accepted += 1
    assert places == pytest.approx(accepted, rel=WITHIN)


def test_clients_of_a_failed_server_are_refused_as_foretold(
    tmp_path: Path, zkdash: Callable[..., ZkDashProcess]
) -> None:
    source, each = "127.1.1.1", 8
    config = {"maxClientCnxns": "10", "maxSessionTimeout": "600000"}
    with Ensemble(3, tmp_path / "zookeeper", config=config) as ensemble, contextlib.ExitStack() as links:
        for server in ensemble.servers * each:
            links.enter_context(open_session(server, source))
        dash = zkdash(f"prod={ensemble.hosts}").start()
        failing = ensemble.followers()[0]
        row = re.compile(rf"{failing.address}\s+Holds\s+{each} connections must move; (\d+) from {source} would be")
        match = dash.wait_for(lambda: row.search(Page(dash.get("/clusters/prod/next").text).text), 0, "what happens")
        failing.kill()
        moved = 0
        for server in (server for server in ensemble.servers if server is not failing):
            with contextlib.suppress(ConnectionError):
                while True:
                    links.enter_context(open_session(server, source))
                    moved += 1
    assert int(match[1]) == each - moved == 4


def test_lock_has_as_many_numbers_left_as_foretold(tmp_path: Path, zkdash: Callable[..., ZkDashProcess]) -> None:
    with ZooKeeperServer(tmp_path / "zookeeper", properties={"zookeeper.digest.enabled": "false"}) as server:
        with kazoo_client(server.address) as client:
            client.create("/lock")
        count_creations(server, "/lock", MAX_SEQUENCE_NUMBER - 20)
        with kazoo_client(server.address) as client:
            client.create("/lock/n-", sequence=True)
            dash = zkdash(f"prod={server.address}").start()
            dash.wait_state("prod", "CONNECTED")
            dash.api("/clusters/prod/usage")
            forecast = foretold(dash, "sequence")
            assert forecast["path"] == "/lock"
            for _ in range(first_number(forecast["evidence"]), MAX_SEQUENCE_NUMBER + 1):
                client.create("/lock/n-", sequence=True)
            with pytest.raises(NodeExistsError):
                client.create("/lock/n-", sequence=True)

            for name in client.get_children("/lock"):
                client.delete(f"/lock/{name}")
            assert all(client.Lock("/lock").acquire(blocking=False) for _ in range(3))
            assert "can hold it at once" in forecast["text"]

            client.delete("/lock", recursive=True)
            client.create("/lock")
            assert [client.Lock("/lock").acquire(blocking=False) for _ in range(2)] == [True, False]


def count_creations(server: ZooKeeperServer, path: str, number: int) -> None:
    """Let a znode without data have had this many children in the last year, by changing a snapshot."""
    server.kill()
    server.start()  # it writes a snapshot
    server.kill()
    file = max(server.data_folder.glob("*/snapshot.*"), key=lambda file: int(file.suffix[1:], 16))
    snapshot, name, seal = bytearray(file.read_bytes()), struct.pack(">i", len(path)) + path.encode(), b"\0\0\0\1/"
    # Each section ends with the checksum of everything before it, and a seal.
    ends = (match.start() - 8 for match in re.finditer(seal, snapshot))
    checksums = [at for at in ends if struct.pack(">q", zlib.adler32(snapshot[:at])) == snapshot[at : at + 8]]
    ctime = snapshot.index(name) + len(name) + struct.calcsize(">iqqq")  # after data, ACL, czxid and mzxid
    created = now_ms() - 365 * DAY_MS
    struct.pack_into(">qqii", snapshot, ctime, created, created, 0, number)  # ctime, mtime, version, cversion
    for at in checksums:
        struct.pack_into(">q", snapshot, at, zlib.adler32(snapshot[:at]))
    file.write_bytes(snapshot)
    server.start()


def test_java_client_refuses_a_list_from_the_foretold_size_on(
    own_server: ZooKeeperServer, zkdash: Callable[..., ZkDashProcess]
) -> None:
    names = [f"{number:0260}" for number in range(4000)]
    with kazoo_client(own_server.address) as client:
        client.create("/list")
        for start in range(0, len(names), 500):
            create(client, [f"/list/{name}" for name in names[start : start + 500]])
    dash = zkdash(f"prod={own_server.address}").start()
    dash.wait_state("prod", "CONNECTED")
    dash.api("/clusters/prod/usage")
    forecast = foretold(dash, "list")
    size = first_number(forecast["evidence"])

    def lists(*options: str) -> bool:
        java, classpath = own_server.installation.java, own_server.installation.classpath
        shell = ["-cp", classpath, "org.apache.zookeeper.ZooKeeperMain", "-server", own_server.address, "ls", "/list"]
        printed = subprocess.run([java, *options, *shell], capture_output=True, text=True, timeout=2 * patience_s())
        return names[-1] in printed.stdout

    assert size > MAX_BUFFER
    assert (lists(), lists(f"-Djute.maxbuffer={size - 1}"), lists(f"-Djute.maxbuffer={size}")) == (False, False, True)
    assert lists(forecast["setting"])


def test_java_client_reads_a_large_znode_only_with_the_offered_option(
    own_server: ZooKeeperServer, zkdash: Callable[..., ZkDashProcess]
) -> None:
    largest = MAX_BUFFER - REPLY_OVERHEAD_BYTES
    with kazoo_client(own_server.address) as client:
        client.create("/fits", b"x" * largest)
        client.create("/large", b"x" * (largest + 1))
    dash = zkdash(f"prod={own_server.address}").start()
    dash.wait_state("prod", "CONNECTED")
    dash.api("/clusters/prod/usage")
    foretold(dash, "znode")
    by_path = {each["path"]: each for each in dash.api("/forecasts")["forecasts"] if each["check"] == "znode"}
    forecast = by_path["/large"]

    def reads(path: str, *options: str) -> bool:
        java, classpath = own_server.installation.java, own_server.installation.classpath
        shell = ["-cp", classpath, "org.apache.zookeeper.ZooKeeperMain", "-server", own_server.address, "get", path]
        printed = subprocess.run([java, *options, *shell], capture_output=True, text=True, timeout=2 * patience_s())
        return "x" * largest in printed.stdout

    assert {path: "can't read" in each["text"] for path, each in by_path.items()} == {"/fits": False, "/large": True}
    assert "Near the default limit" in dash.get("/clusters/prod/znodes/fits?tab=stat").text
    assert (reads("/fits"), reads("/large"), reads("/large", forecast["setting"])) == (True, False, True)


def test_offered_autopurge_keeps_three_snapshots_and_all_data(
    tmp_path: Path, zkdash: Callable[..., ZkDashProcess]
) -> None:
    with ZooKeeperServer(tmp_path / "zookeeper", config={"snapCount": "10"}) as server:

        def count_snapshots() -> int:
            return len(list(server.data_folder.glob("*/snapshot.*")))

        with kazoo_client(server.address) as client:
            while count_snapshots() < 8:
                client.create("/n-", sequence=True)
            names = client.get_children("/")
        cluster = f"[zookeeper:prod]\nservers = {server.address}\nadmin = off\nprobe_full_every = 2s\n"
        dash = zkdash(config=f"[rules]\ndisk_use = 1KiB\n{cluster}").start()
        name, _, value = foretold(dash, "disk")["setting"].partition("=")

        server.kill()
        server.config[name] = value
        server.start()
        block_until(lambda: count_snapshots() <= 4, "the purge")  # it writes another one when it starts
        with kazoo_client(server.address) as client:
            assert sorted(client.get_children("/")) == sorted(names)


def test_restarted_server_is_refused_after_the_foretold_expiry(
    tmp_path: Path, zkdash: Callable[..., ZkDashProcess]
) -> None:
    expiry = datetime.now(UTC).replace(microsecond=0) + timedelta(seconds=round(20 * slowness()))
    with Ensemble(3, tmp_path / "zookeeper", admin=True, config=between_servers(tmp_path, expiry)) as ensemble:
        admin = ", ".join(server.admin_url for server in ensemble.servers)
        dash = zkdash(config=f"[zookeeper:prod]\nservers = {ensemble.hosts}\nadmin = {admin}\n").start()
        dash.wait_for(
            lambda: "may be unable to rejoin" in dash.get("/clusters/prod/restart").text, 0, "the advice to wait"
        )
        assert datetime.fromisoformat(foretold(dash, "certificate between servers")["at"]) == expiry
        time.sleep(max(0.0, expiry.timestamp() + 1 - time.time()))
        assert all(server.mode() for server in ensemble.servers), "they go on until one restarts"
        restarted = ensemble.followers()[0]
        restarted.kill()
        restarted.launch()
        block_until(lambda: "CertificateExpiredException" in restarted.log_file.read_text(), "the refusal")
        assert not restarted.mode()
