"""The workers that have a folder or one of its moments open. They start on request, and end when nobody looks."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import time
from collections.abc import Callable, Iterable, Iterator

from zkdash.common.bus import Bus, Subscriber
from zkdash.common.log import get_logger
from zkdash.common.moments import MomentKey
from zkdash.common.services import Service
from zkdash.common.tasks import Work, add_task, cancel
from zkdash.config import Config
from zkdash.config.clusters import ClusterConfig
from zkdash.features.files.messages import (
    Failure,
    FindZxid,
    JournalFacts,
    ListTransactions,
    MomentFacts,
    Progress,
    Task,
)
from zkdash.features.files.processes import WorkerEndedError, WorkerProcess
from zkdash.features.files.sources import Source, find_source
from zkdash.zookeeper.moments import SERVER, SESSION_TIMEOUT_S, connect_to_moment
from zkdash.zookeeper.service import ClusterService
from zkdash.zookeeper.topics import CLUSTERS_CHANGED

L = get_logger(__name__)
MAX_WORKERS = 6
MAX_IDLE_S = 120.0
IDLE_CHECK_INTERVAL_S = 5.0
MAX_SILENCE_S = 120.0
"""How long a worker may neither answer nor report progress, for example because a network drive hangs."""
WORKER_ENDED = Failure("The file reader process has exited. Check the machine's memory and try again.")
WORKER_HANGS = Failure("The file reader process isn't responding. Check the disk that holds the files.")
_serial_numbers = itertools.count(1)


class TooManyWorkersError(Exception):
    """As many workers as allowed are running, and somebody is looking at each of them."""


class Worker:
    """Has the moment `key` open, or the transactions of `source` if that's None."""

    def __init__(self, source: Source, key: MomentKey | None, clusters: ClusterService) -> None:
        self.source = source
        self.key = key
        self.progress = Progress("Starting", 0.0)
        self.result: MomentFacts | JournalFacts | Failure | None = None
        """None while it's opening the files."""
        self.viewers = 0
        self.last_viewed_at = time.monotonic()
        self._clusters = clusters
        self._process: WorkerProcess | None = None
        self._was_open = False
        self._has_result = asyncio.Event()
        self._one_question = asyncio.Lock()
        self._running = asyncio.create_task(self._run(), name="zkdash: read a server's files")

    @property
    def has_failed(self) -> bool:
        return isinstance(self.result, Failure)

    @property
    def has_died(self) -> bool:
        """Whether it has failed after it had opened the files, so that opening them again may help."""
        return self._was_open and self.has_failed

    @contextlib.contextmanager
    def keep_open(self) -> Iterator[None]:
        self.viewers += 1
        try:
            yield
        finally:
            self.viewers -= 1
            self.last_viewed_at = time.monotonic()

    async def wait_for_result(self, timeout_s: float) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await self._has_result.wait()

    async def ask(self, question: FindZxid | ListTransactions) -> object:
        """Return a zxid or a TransactionPage, depending on the question, or a Failure."""
        # If the visitor leaves, the answer must still be read, or the next question would get it.
        return await asyncio.shield(self._exchange(question))

    async def close(self) -> None:
        await cancel(self._running)
        if self.result is None:  # it was cancelled before it began
            self._set_result(WORKER_ENDED)

    async def _exchange(self, question: FindZxid | ListTransactions) -> object:
        async with self._one_question:
            if self._process is None or self.has_failed:
                return WORKER_ENDED
            self._process.send(question)
            answer = await self._receive(self._process)
            if answer in (WORKER_ENDED, WORKER_HANGS):
                self._running.cancel()
            return answer

    async def _run(self) -> None:
        try:
            self._process = await WorkerProcess.start(self._to_task())
            try:
                await self._serve(self._process)
            finally:
                await self._process.end()
        except OSError as error:
            L.warning("A file reader process failed.", struct_data={"error": repr(error)})
        finally:
            if not self.has_failed:
                self._set_result(WORKER_ENDED)

    async def _serve(self, process: WorkerProcess) -> None:
        message = await self._receive(process)
        if isinstance(message, MomentFacts):
            await self._offer_moment(process, message)
        elif isinstance(message, JournalFacts):
            self._set_result(message)
            await process.wait_until_ended()
        elif isinstance(message, Failure):
            if not message.is_moment_unknown:
                details = {"files": self.source.name, "error": message.reason}
                L.warning("Failed to read a server's files.", struct_data=details)
            self._set_result(message)

    async def _offer_moment(self, process: WorkerProcess, facts: MomentFacts) -> None:
        """Let pages find the moment by its name, for as long as the process runs."""
        config = self._to_cluster_config(facts)
        async with connect_to_moment(config, process.private_socket, facts.time) as container:
            self._clusters.moments[config.name] = container
            try:
                self._set_result(facts)
                await process.wait_until_ended()
            finally:
                self._set_result(WORKER_ENDED)
                if self._clusters.moments.get(config.name) is container:  # it may have been opened again
                    del self._clusters.moments[config.name]

    async def _receive(self, process: WorkerProcess) -> object:
        """Return the next message that isn't about progress."""
        while True:
            try:
                async with asyncio.timeout(MAX_SILENCE_S):
                    message = await process.receive()
            except TimeoutError:
                return WORKER_HANGS
            except WorkerEndedError:
                return WORKER_ENDED
            if not isinstance(message, Progress):
                return message
            self.progress = message

    def _set_result(self, result: MomentFacts | JournalFacts | Failure) -> None:
        self.result = result
        self._was_open |= not self.has_failed
        self._has_result.set()

    def _to_task(self) -> Task:
        config = self.source.config
        if config.folder is None:
            raise FileNotFoundError(f"[files:{config.name}] has no folder")

        acl_check = self.source.to_acl_check()
        return Task(folder=config.folder, log_folder=config.log_folder, acl_check=acl_check, key=self.key)

    def _to_cluster_config(self, facts: MomentFacts) -> ClusterConfig:
        cluster = self.source.cluster
        return ClusterConfig(
            name=self.source.format_moment_name(self.key or facts.key),
            label=f"{self.source.name} (not exact)" if facts.doubt else f"{self.source.name} at {facts.zxid:#x}",
            servers=(SERVER,),
            path=self.source.root,
            applications=cluster.applications if cluster else (),
            session_timeout_s=SESSION_TIMEOUT_S,
            admin=(),
            probe=False,
            sync_every_s=0,
            commit_every_s=0,
            # Searches and listings are cached by the configuration, and must not outlive this worker.
            section=f"files:{self.source.name}, worker {next(_serial_numbers)}",
        )


class WorkerService(Service):
    def __init__(self, bus: Bus, config: Callable[[], Config], clusters: ClusterService) -> None:
        self._bus = bus
        self._config = config
        self._clusters = clusters
        self._workers: list[Worker] = []
        self._closing: set[asyncio.Task[None]] = set()

    def subscribers(self) -> Iterable[Subscriber]:
        yield CLUSTERS_CHANGED.subscriber(self._bus, self._on_reload)

    def background(self) -> Iterable[Work]:
        yield self._keep_closing_idle_workers

    async def stop(self) -> None:
        await super().stop()
        for worker in list(self._workers):
            self.close(worker)
        await asyncio.gather(*self._closing)

    def open(self, source: Source, key: MomentKey | None) -> Worker:
        """Return the worker for a moment, or for the transactions. Raises TooManyWorkersError."""
        for worker in self._workers:
            if worker.source == source and worker.key == key and not worker.has_died:
                return worker

        if len(self._workers) >= MAX_WORKERS:
            self.close(self._find_longest_idle())
        worker = Worker(source, key, self._clusters)
        self._workers.append(worker)
        return worker

    def close(self, worker: Worker) -> None:
        if worker in self._workers:
            self._workers.remove(worker)
            add_task(self._closing, worker.close())

    def _find_longest_idle(self) -> Worker:
        idle = [worker for worker in self._workers if not worker.viewers]
        if not idle:
            raise TooManyWorkersError
        return min(idle, key=lambda worker: worker.last_viewed_at)

    def close_idle_workers(self) -> None:
        for worker in list(self._workers):
            if not worker.viewers and time.monotonic() - worker.last_viewed_at > MAX_IDLE_S:
                self.close(worker)

    async def _keep_closing_idle_workers(self) -> None:
        while True:
            await asyncio.sleep(IDLE_CHECK_INTERVAL_S)
            self.close_idle_workers()

    def _on_reload(self, _message: str) -> None:
        """Close what was opened with another folder, cluster or credentials than are configured now."""
        for worker in list(self._workers):
            if worker.source != find_source(self._config(), worker.source.name):
                self.close(worker)
