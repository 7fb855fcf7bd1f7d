"""Jobs: shared by their viewers, stopped when the last one leaves, and resumable."""

from __future__ import annotations

import asyncio

from tests.support.until import until
from zkdash.znodes.jobs import Job, Jobs, Phase


class Endless(Job):
    """Counts until it is stopped, or until it has counted to `most`."""

    def __init__(self, most: int = 1 << 62) -> None:
        super().__init__()
        self.count = 0
        self.most = most
        self.closed = False

    async def work(self) -> None:
        while self.count < self.most:
            self.count += 1
            self.increase()
            await asyncio.sleep(0)

    def close(self) -> None:
        self.closed = True


class Broken(Endless):
    async def work(self) -> None:
        raise ValueError("not expected")


async def test_equal_requests_share_a_job() -> None:
    jobs = Jobs()
    assert jobs.find_or_start("a", Endless) is jobs.find_or_start("a", Endless)
    assert jobs.find_or_start("b", Endless) is not jobs.find_or_start("a", Endless)
    await jobs.stop()


async def test_unwatched_job_stops_and_resumes_with_a_viewer() -> None:
    jobs = Jobs(grace_s=0.02)
    job = jobs.find_or_start("a", Endless)
    jobs.add_viewer(job)
    await until(lambda: job.count > 10)
    jobs.remove_viewer("a", job)
    await until(lambda: job.phase is Phase.STOPPED)
    stood = job.count
    assert jobs.find_or_start("a", Endless) is job
    jobs.add_viewer(job)
    await until(lambda: job.count > stood)
    assert job.phase is Phase.RUNNING
    await jobs.stop()
    assert job.closed


async def test_leaving_viewer_does_not_stop_a_shared_crawl() -> None:
    jobs = Jobs(grace_s=60)
    job = jobs.find_or_start("a", Endless)
    for _ in range(2):
        jobs.add_viewer(job)
    jobs.stop_unless_viewed("a")
    jobs.remove_viewer("a", job)
    assert job.phase is Phase.RUNNING
    jobs.remove_viewer("a", job)
    await until(lambda: job.phase is Phase.STOPPED)
    assert not job.was_abandoned
    assert jobs.find_or_start("a", Endless).phase is Phase.STOPPED  # opening it doesn't restart it
    await jobs.stop()


async def test_finished_job_is_kept_and_can_be_repeated() -> None:
    jobs = Jobs()
    job = jobs.find_or_start("a", lambda: Endless(5))
    await job.wait_until_ended()
    assert (job.phase, job.count) == (Phase.DONE, 5)
    job.start()
    assert job.phase is Phase.DONE
    jobs.start_anew("a", lambda: Endless(7))
    repeated = jobs.find_or_start("a", Endless)
    await repeated.wait_until_ended()
    assert (repeated.count, job.closed) == (7, True)
    await jobs.stop()


async def test_replaced_job_lasts_until_its_last_viewer_leaves() -> None:
    jobs = Jobs()
    with jobs.viewing("a", Endless) as old:
        jobs.start_anew("a", Endless)
        new = jobs.find_or_start("a", Endless)
        await until(lambda: new.count > 10)
        assert (old is new, old.phase, old.closed) == (False, Phase.RUNNING, False)
    await until(lambda: old.closed)
    assert (old.phase, new.phase) == (Phase.STOPPED, Phase.RUNNING)
    await jobs.stop()


async def test_results_without_viewers_are_removed() -> None:
    jobs = Jobs(grace_s=0.01, result_ttl_s=0.01)
    job = jobs.find_or_start("a", lambda: Endless(1))
    await until(lambda: not len(jobs))
    await until(lambda: job.closed)


async def test_internal_error_ends_a_job_and_refers_to_the_log() -> None:
    jobs = Jobs()
    job = jobs.find_or_start("a", Broken)
    await job.wait_until_ended()
    assert (job.phase, "log" in job.trouble) == (Phase.FAILED, True)
    await jobs.stop()


async def test_viewer_arriving_while_a_job_stops_resumes_it() -> None:
    jobs = Jobs(grace_s=0)
    job = jobs.find_or_start("a", Endless)
    jobs.add_viewer(job)
    await until(lambda: job.count > 10)
    ending = asyncio.create_task(job.stop(for_lack_of_viewers=True))
    await asyncio.sleep(0)  # it is cancelled, but hasn't ended yet
    assert jobs.find_or_start("a", Endless) is job
    await ending
    stood = job.count
    await until(lambda: job.count > stood)
    assert job.phase is Phase.RUNNING
    await jobs.stop()
