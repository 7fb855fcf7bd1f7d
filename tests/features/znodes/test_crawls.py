"""Searches, comparisons and counts on open pages."""

from __future__ import annotations

import asyncio
from contextlib import aclosing
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

from tests.support.deadlines import patience_s
from zkdash.features.znodes.crawls import CRAWLS, MAX_AUTOMATIC_RESUMES, Crawls, build_live_updates
from zkdash.znodes.jobs import Job, Phase


class Harmful(Job):
    """A job that interrupts the connection that it needs."""

    runs = 0

    @property
    def can_recover(self) -> bool:
        return self.phase is Phase.FAILED

    async def work(self) -> None:
        self.runs += 1
        raise ConnectionError

    def close(self) -> None:
        pass


async def test_a_crawl_that_causes_outages_does_not_continue_forever() -> None:
    job = Harmful()
    query: Any = SimpleNamespace(key="harmful", create_job=lambda: job)
    crawls = Crawls(Mock())
    request: Any = SimpleNamespace(app={CRAWLS: crawls})
    follow = build_live_updates(lambda _: query).follow
    assert follow is not None
    async with aclosing(follow(request)) as updates, asyncio.timeout(patience_s()):
        while job.runs <= MAX_AUTOMATIC_RESUMES:
            await anext(updates)
        for _ in range(3):
            crawls._wake_viewers()
            await anext(updates)
    await crawls.stop()
    assert job.runs == 1 + MAX_AUTOMATIC_RESUMES
