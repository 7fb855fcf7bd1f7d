"""Crawls that run in the background and are shared by all their viewers."""

from __future__ import annotations

import asyncio
import contextlib
import enum
import tempfile
from abc import ABC, abstractmethod
from array import array
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple, TypeVar

import orjson
from kazoo.exceptions import NoAuthError, NoNodeError
from kazoo.protocol.states import ZnodeStat

from zkdash.common.clock import now_ms
from zkdash.common.events import State
from zkdash.common.log import get_logger
from zkdash.common.tasks import Version, add_task
from zkdash.znodes.reader import ClusterReader
from zkdash.zookeeper import ClusterUnavailable, HugeList, InvalidPath, InvalidReply
from zkdash.zookeeper.crawl import Batch, CrawlProgress, CrawlStopped
from zkdash.zookeeper.frontier import Frontier

L = get_logger(__name__)
UNVIEWED_GRACE_S = 15.0
"""How long a job continues without viewers, for example during a reload or reconnect."""
RESULT_TTL_S = 300.0
"""How long results are kept without viewers."""
MAX_KEPT_JOBS = 20
NO_PROGRESS = CrawlProgress(znodes=0, failed=0, gone=0, total=None, elapsed_s=0.0)
MAX_RESULTS_IN_MEMORY_BYTES = 1 << 20
"""Results larger than this move from memory to a file."""


class Phase(enum.StrEnum):
    """The state of a job, or of its part in one cluster. Failed and stopped jobs can be continued."""

    WAITING = "waiting"
    RUNNING = "running"
    DONE = "done"
    FAILED = "failed"
    STOPPED = "stopped"

    @property
    def ended(self) -> bool:
        return self in (Phase.DONE, Phase.FAILED, Phase.STOPPED)


class Job(Version, ABC):
    """A background job. Its number increases when there is something new to show.

    `began_at` and `ended_at` are UTC ms; `trouble` says why it failed. No result is older than `began_at`.
    """

    def __init__(self) -> None:
        super().__init__()
        self.parts: Sequence[ReadSubtree] = ()
        self.phase = Phase.WAITING
        self.trouble = ""
        self.began_at = now_ms()
        self.ended_at: int | None = None
        self.reads_huge_lists = False
        self.may_recover = True
        self.viewers = 0
        self.was_abandoned = False
        self.stop_after_last_viewer = False
        self._task: asyncio.Task[None] | None = None
        self._restart_after_stop = False
        self.idle_timer: asyncio.TimerHandle | None = None

    @abstractmethod
    async def work(self) -> None:
        """Run the job, or continue it. Sets the phase to DONE or FAILED."""

    @property
    def can_recover(self) -> bool:
        """Whether the job failed and can now continue because the cause has been resolved."""
        return False

    @property
    def is_root_missing(self) -> bool:
        """Whether it had nothing to read, because the starting znode doesn't exist."""
        return self.phase is Phase.FAILED and all(part.is_missing for part in self.parts)

    @property
    def can_resume(self) -> bool:
        """Whether it has ended with znodes left to read."""
        if self.phase not in (Phase.FAILED, Phase.STOPPED) or self.is_root_missing:
            return False
        return any(part.phase is not Phase.DONE and not part.is_missing for part in self.parts)

    @property
    def is_whole(self) -> bool:
        """Whether it's known to leave out no huge list."""
        return self.reads_huge_lists or (self.phase is Phase.DONE and not any(part.huge_lists for part in self.parts))

    @abstractmethod
    def close(self) -> None:
        """Release all resources."""

    def notify_viewers(self) -> None:
        """Announce that there is something new to show."""
        self.increase()

    def start(self) -> None:
        """Start, or continue after a stop or failure. Does nothing if it's running or done."""
        if self._task is not None:
            self._restart_after_stop = self._task.cancelling() > 0  # it's stopping: start it again afterwards
            return
        if self.phase is Phase.DONE:
            return
        self.phase = Phase.RUNNING
        self.trouble = ""
        self.was_abandoned = False
        self.stop_after_last_viewer = False
        self.ended_at = None
        self._task = asyncio.get_running_loop().create_task(self._run())

    async def stop(self, *, for_lack_of_viewers: bool = False) -> None:
        """Stop the job. If that's for lack of viewers, it continues when somebody opens it again."""
        if self._task is None:
            return
        self.was_abandoned = for_lack_of_viewers
        self._restart_after_stop = False
        self._task.cancel()
        await asyncio.wait([self._task])

    async def _run(self) -> None:
        try:
            await self.work()
        except asyncio.CancelledError:
            self.phase = Phase.STOPPED
        except Exception as error:
            self.phase = Phase.FAILED
            self.trouble = describe_failure(error)
        finally:
            if not self.phase.ended:
                self.phase = Phase.DONE
            self._task = None
            self.ended_at = now_ms()
            if self._restart_after_stop and self.phase is Phase.STOPPED:
                self.start()
            self._restart_after_stop = False
            self.notify_viewers()

    async def wait_until_ended(self) -> None:
        """Wait until the job has ended."""
        while not self.phase.ended:
            await self.wait_for_change(self.number)


J = TypeVar("J", bound=Job)


def create_with_huge_lists[J: Job](create_job: Callable[[], J]) -> J:
    """Create a job that reads the whole tree, because somebody has asked for that."""
    job = create_job()
    job.reads_huge_lists = True
    job.may_recover = False  # if a huge list has crashed one server, it would crash the next
    return job


class Jobs:
    """The registry of background jobs, by key."""

    def __init__(self, grace_s: float = UNVIEWED_GRACE_S, result_ttl_s: float = RESULT_TTL_S) -> None:
        self._grace_s = grace_s
        self._result_ttl_s = result_ttl_s
        self._job_by_key: dict[Hashable, Job] = {}
        self._cleanup_tasks: set[asyncio.Task[None]] = set()

    def __len__(self) -> int:
        return len(self._job_by_key)

    def find(self, key: Hashable) -> Job | None:
        """Return the job for `key`, or None. Its results may be outdated."""
        return self._job_by_key.get(key)

    def find_or_start(self, key: Hashable, create_job: Callable[[], J]) -> J:
        """Return the job for `key`, and start it if necessary. It stops after a short time without viewers."""
        job = self._job_by_key.get(key)
        if job is None:
            job = self._job_by_key[key] = create_job()
            job.start()
            self._forget_excess_jobs()
        elif job.was_abandoned or job.can_recover:
            job.start()
        if not job.viewers:
            self._start_grace_timer(key, job)
        return job  # type: ignore[return-value]  # each key belongs to one type of job

    def add_viewer(self, job: Job) -> None:
        """Add a viewer."""
        job.viewers += 1
        self._cancel_timer(job)

    def remove_viewer(self, key: Hashable, job: Job) -> None:
        """Remove a viewer."""
        job.viewers -= 1
        if job.viewers:
            return
        if self._job_by_key.get(key) is not job:
            add_task(self._cleanup_tasks, _stop_and_close(job))
            return
        if job.stop_after_last_viewer:
            add_task(self._cleanup_tasks, job.stop())
        self._start_grace_timer(key, job)

    @contextlib.contextmanager
    def viewing(self, key: Hashable, create_job: Callable[[], J]) -> Iterator[J]:
        """Open the job for `key`, and count as one of its viewers until the `with` block ends."""
        job = self.find_or_start(key, create_job)
        self.add_viewer(job)
        try:
            yield job
        finally:
            self.remove_viewer(key, job)

    def stop_unless_viewed(self, key: Hashable) -> None:
        """Stop the job for one viewer: it ends once it has no other viewers."""
        job = self._job_by_key.get(key)
        if job is None:
            return
        job.stop_after_last_viewer = True
        if not job.viewers:
            add_task(self._cleanup_tasks, job.stop())

    def start_anew(self, key: Hashable, create_job: Callable[[], Job]) -> None:
        """Replace the job for `key`. The old one wakes its viewers, and lasts until the last of them has left."""
        old_job = self._job_by_key.get(key)
        if old_job is not None and old_job.viewers:
            del self._job_by_key[key]
            old_job.notify_viewers()
        elif old_job is not None:
            self._forget(key)
        self.find_or_start(key, create_job)

    def wake_viewers(self) -> None:
        """Wake up all callers that wait for a change of any job."""
        for job in self._job_by_key.values():
            job.notify_viewers()

    async def stop(self) -> None:
        """Stop all jobs."""
        for key in list(self._job_by_key):
            self._forget(key)
        await asyncio.gather(*self._cleanup_tasks, return_exceptions=True)

    def _forget_excess_jobs(self) -> None:
        """Forget the oldest jobs that have ended and have no viewers, as far as there are too many."""
        idle_keys = [key for key, job in self._job_by_key.items() if not job.viewers and job.phase.ended]
        excess_count = max(0, len(self._job_by_key) - MAX_KEPT_JOBS)
        for key in idle_keys[:excess_count]:
            self._forget(key)

    def _start_grace_timer(self, key: Hashable, job: Job) -> None:
        self._cancel_timer(job)
        job.idle_timer = asyncio.get_running_loop().call_later(self._grace_s, self._stop_unviewed, key, job)

    def _cancel_timer(self, job: Job) -> None:
        if job.idle_timer is not None:
            job.idle_timer.cancel()
            job.idle_timer = None

    def _stop_unviewed(self, key: Hashable, job: Job) -> None:
        add_task(self._cleanup_tasks, job.stop(for_lack_of_viewers=True))
        job.idle_timer = asyncio.get_running_loop().call_later(self._result_ttl_s, self._forget_if_unviewed, key, job)

    def _forget_if_unviewed(self, key: Hashable, job: Job) -> None:
        if self._job_by_key.get(key) is job and not job.viewers:
            self._forget(key)

    def _forget(self, key: Hashable) -> None:
        job = self._job_by_key.pop(key)
        self._cancel_timer(job)
        add_task(self._cleanup_tasks, _stop_and_close(job))


async def _stop_and_close(job: Job) -> None:
    await job.stop()
    job.close()


def describe_failure(error: BaseException) -> str:
    """Explain why a crawl failed. Unexpected errors are logged."""
    match error:
        case NoNodeError():
            return "The starting znode doesn't exist."
        case NoAuthError():
            return "The ACL of the starting znode doesn't allow zkdash to read it."
        case ClusterUnavailable() | InvalidPath() | InvalidReply():
            return f"{error}."
    L.exception("A crawl failed unexpectedly.")  # called while the exception is being handled
    return "Internal error. See zkdash's log."


@dataclass(slots=True)
class ReadSubtree:
    """The subtree of a cluster that a job reads.

    `waits` means that another crawl of the cluster has to end first.
    """

    cluster: ClusterReader
    root: str
    phase: Phase = Phase.WAITING
    trouble: str = ""
    is_missing: bool = False
    """Whether it failed because `root` doesn't exist, or is hidden from the reader."""
    waits: bool = False
    denied: int = 0
    too_large: int = 0
    huge_lists: dict[str, int] = field(default_factory=dict)
    """The number of children of each znode that wasn't listed. If some may be hidden, there are at least so many."""

    @property
    def name(self) -> str:
        return self.cluster.name


class CompressedCandidate(NamedTuple):
    """A znode that matches a search if its decompressed data does. `hit` is its record so far."""

    hit: dict[str, Any]
    value: bytes
    stat: ZnodeStat


@dataclass(slots=True)
class ClusterCrawl(ReadSubtree):
    """A crawl of one cluster that can be continued."""

    is_disconnected: bool = False
    at: str = ""
    """The path of the last znode that was read."""
    hits: int = 0
    unopened: int = 0
    """The number of values that weren't fully decompressed: it failed, or reached a limit."""
    masked: int = 0
    """The number of values that couldn't be searched, because all of each is masked."""
    partly_masked: int = 0
    """The number of other values that didn't match, but whose masked secrets might."""
    frontier: Frontier | None = None
    """What remains to be read."""
    compressed_candidates: list[CompressedCandidate] = field(default_factory=list)
    """What has been read, but not decompressed yet."""
    earlier_progress: CrawlProgress = NO_PROGRESS
    current_progress: CrawlProgress = NO_PROGRESS

    @property
    def progress(self) -> CrawlProgress:
        """The progress, including earlier runs. `total` is the one that was counted first."""
        earlier = self.earlier_progress
        current = self.current_progress
        return CrawlProgress(
            znodes=earlier.znodes + current.znodes,
            failed=earlier.failed + current.failed,
            gone=earlier.gone + current.gone,
            total=earlier.total if earlier.total is not None else current.total,
            elapsed_s=earlier.elapsed_s + current.elapsed_s,
        )


class CrawlJob(Job):
    """A job that crawls one or several clusters. `process_batch` receives each batch."""

    def __init__(self, clusters: tuple[ClusterReader, ...], root: str, *, data: bool) -> None:
        super().__init__()
        self.root = root
        self._reads_data = data
        self.parts: Sequence[ClusterCrawl] = tuple(ClusterCrawl(cluster, root) for cluster in clusters)

    @property
    def can_recover(self) -> bool:
        if self.phase is not Phase.FAILED or not self.may_recover:
            return False
        return any(crawl.is_disconnected and crawl.cluster.status.state is State.CONNECTED for crawl in self.parts)

    async def process_batch(self, crawl: ClusterCrawl, batch: Batch) -> None:
        """Process a batch."""
        raise NotImplementedError

    async def finish_batch(self, crawl: ClusterCrawl) -> None:
        """Finish processing a batch that was interrupted when the job stopped."""

    async def work(self) -> None:
        unfinished_crawls = [crawl for crawl in self.parts if crawl.phase is not Phase.DONE]
        try:
            await asyncio.gather(*(self._crawl_cluster(crawl) for crawl in unfinished_crawls))
        finally:
            for crawl in unfinished_crawls:
                if not crawl.phase.ended:
                    crawl.phase = Phase.STOPPED
        failed_crawls = [crawl for crawl in self.parts if crawl.phase is Phase.FAILED]
        self.phase = Phase.FAILED if failed_crawls else Phase.DONE
        self.trouble = "; ".join(f"{crawl.cluster.name}: {crawl.trouble}" for crawl in failed_crawls)

    async def _crawl_cluster(self, crawl: ClusterCrawl) -> None:
        crawl.earlier_progress = crawl.progress
        crawl.current_progress = NO_PROGRESS
        crawl.trouble = ""
        crawl.is_disconnected = False
        crawl.is_missing = False
        crawl.waits = crawl.cluster.is_being_crawled
        crawl.phase = Phase.WAITING if crawl.waits else Phase.RUNNING
        self.notify_viewers()

        try:
            await self._read_remaining_znodes(crawl)
            crawl.phase = Phase.DONE
        except CrawlStopped as stop:
            crawl.current_progress = stop.progress
            crawl.phase = Phase.FAILED
            crawl.trouble = f"{stop.reason}."
            crawl.is_disconnected = stop.disconnected
        except Exception as error:
            crawl.phase = Phase.FAILED
            crawl.trouble = describe_failure(error)
            crawl.is_disconnected = isinstance(error, ClusterUnavailable)
            crawl.is_missing = isinstance(error, NoNodeError)
            if not crawl.progress.znodes:
                # Start over next time. The counts would reveal whether the znode is hidden or missing.
                crawl.frontier = None
                crawl.earlier_progress = NO_PROGRESS
                crawl.current_progress = NO_PROGRESS
        crawl.waits = False
        self.notify_viewers()

    async def _read_remaining_znodes(self, crawl: ClusterCrawl) -> None:
        await self.finish_batch(crawl)
        if crawl.frontier is None:
            crawl.frontier = crawl.cluster.create_frontier(self.root, data=self._reads_data)

        batches = crawl.cluster.crawl(
            self.root, data=self._reads_data, resume=crawl.frontier, whole=self.reads_huge_lists
        )
        async with contextlib.aclosing(batches):
            async for batch in batches:
                await self._on_batch(crawl, batch)

    def _raise_if_root_is_unreadable(self, first_batch: Batch) -> None:
        was_root_deleted = first_batch.progress.gone > 0
        if was_root_deleted:
            raise NoNodeError
        if first_batch.failed:
            failed_path, error = first_batch.failed[0]
            if failed_path == self.root and isinstance(error, NoAuthError):
                raise NoAuthError

    async def _on_batch(self, crawl: ClusterCrawl, batch: Batch) -> None:
        crawl.waits = False
        crawl.phase = Phase.RUNNING
        is_first_batch = crawl.current_progress is NO_PROGRESS and crawl.earlier_progress == NO_PROGRESS
        crawl.current_progress = batch.progress
        if is_first_batch and not batch.paths:
            self._raise_if_root_is_unreadable(batch)

        for path, error in batch.failed:
            if isinstance(error, NoAuthError):
                crawl.denied += 1
            elif isinstance(error, HugeList):
                crawl.huge_lists[path] = error.child_count
            else:
                crawl.too_large += 1
        if batch.paths:
            crawl.at = batch.paths[-1]
            await self.process_batch(crawl, batch)
        self.notify_viewers()


class ResultFile:
    """JSON records in the order in which they were added, in a file that only this process can open."""

    def __init__(self) -> None:
        self._file = tempfile.SpooledTemporaryFile(max_size=MAX_RESULTS_IN_MEMORY_BYTES)  # noqa: SIM115 - closed by close()
        self._line_offsets = array("Q", [0])
        self._is_at_end = True

    def __len__(self) -> int:
        return len(self._line_offsets) - 1  # the last offset is the end of the file

    def add(self, record: Mapping[str, Any]) -> None:
        """Add a record."""
        line = orjson.dumps(record, option=orjson.OPT_APPEND_NEWLINE)
        if not self._is_at_end:  # only if necessary, because seeking flushes the buffer
            self._file.seek(self._line_offsets[-1])
            self._is_at_end = True
        self._file.write(line)
        self._line_offsets.append(self._line_offsets[-1] + len(line))

    def read_lines(self, start: int, count: int) -> bytes:
        """Return up to `count` records from position `start` on, as lines of JSON."""
        start_offset = self._line_offsets[min(start, len(self))]
        end_offset = self._line_offsets[min(start + count, len(self))]
        self._is_at_end = False
        self._file.seek(start_offset)
        return self._file.read(end_offset - start_offset)

    def read_records(self, start: int, count: int) -> list[dict[str, Any]]:
        """Return the same records as `read_lines`, parsed."""
        return [orjson.loads(line) for line in self.read_lines(start, count).splitlines()]

    def close(self) -> None:
        """Delete the file."""
        self._file.close()
