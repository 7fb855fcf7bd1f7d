"""Crawls for search, comparison and usage, whose results appear on the page while they run."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Callable, Hashable, Iterable, Mapping
from typing import Any, Protocol, cast

from aiohttp import web
from markupsafe import Markup

from zkdash.common.bus import Subscriber
from zkdash.web.core import Dashboard, Live, SitePart
from zkdash.web.core.elements import is_update
from zkdash.web.core.query import Query
from zkdash.znodes.jobs import J, Job, Jobs, ResultFile
from zkdash.zookeeper.topics import CLUSTER_CONNECTED, CLUSTERS_CHANGED

STOPS_WITHIN_S = 0.5
REDRAW_S = 0.2
AT_ONCE_S = 0.15
"""Results that are available within this time are part of the first response."""
CONTINUES_MAX = 3
"""How often a crawl on an open page continues by itself after an outage, in case it causes the outages."""
NO_JOB: Mapping[str, Any] = {"job": None, "pieces": {}, "live_page": "", "refresh": False}
Fields = Mapping[str, list[str]]
CRAWLS: web.AppKey[Crawls] = web.AppKey("crawls")


class CrawlQuery(Protocol[J]):
    """The query in a page's URL."""

    @property
    def key(self) -> Hashable:
        """Return a key for sharing jobs: queries with equal keys use the same job."""

    def make(self) -> J:
        """Create the job."""

    def pieces(self, job: J) -> Mapping[str, Markup]:
        """Return the rendered elements of the page that change, by id."""

    def url(self) -> str:
        """Return the URL of the page."""


async def crawl_context(request: web.Request, query: CrawlQuery[J] | None) -> Mapping[str, Any]:
    """Run the crawl of a page, and return its template context.

    That's its job, its elements, and whether to reload without scripts. The parameter `run` of its URL
    controls the job: "stop" stops it unless others are viewing it, "on" continues a failed or stopped one, and
    "again" starts over. There is no job without a query, or if it was stopped and its results have expired.
    """
    if query is None:
        return NO_JOB
    jobs = request.app[CRAWLS].jobs
    if is_update():  # it's rendered again and again, so it only reads
        job = cast(J, jobs.find(query.key) or jobs.open(query.key, query.make))
        return {"job": job, "pieces": query.pieces(job), "refresh": False}

    run = Query(request).text("run")
    started = await _run(jobs, query, run)
    if started is None:
        return NO_JOB
    context = {"job": started, "pieces": query.pieces(started), "refresh": not started.phase.ended}
    if run == "stop":
        context |= {"live_page": "", "refresh": False}  # an open page would keep it running
    return context


async def _run(jobs: Jobs, query: CrawlQuery[J], run: str) -> J | None:
    if run == "stop":
        jobs.stop_for_me(query.key)
        stopped = jobs.find(query.key)
        if stopped is not None:
            await _wait(stopped, STOPS_WITHIN_S)
        return stopped  # type: ignore[return-value]  # each key belongs to one type of job
    if run == "again":
        jobs.again(query.key)
    if run == "on" and (failed := jobs.find(query.key)) is not None:
        failed.start()
    if run in ("again", "on"):
        raise web.HTTPSeeOther(query.url())
    job = jobs.open(query.key, query.make)
    await _wait(job, AT_ONCE_S)
    return job


def page_number(text: str) -> int:
    """Parse the parameter `page`; 1 if it's invalid."""
    return int(text) if text.isascii() and text.isdigit() and 0 < len(text) < 10 else 1


def result_page(results: ResultFile, number: int, size: int) -> tuple[list[dict[str, Any]], dict[str, int]]:
    """Return a page of results, or the last one if there are fewer, and its position for the template."""
    total = len(results)
    pages = max(1, -(-total // size))
    page = min(number, pages)
    start = (page - 1) * size
    return results.records(start, size), {"start": start, "total": total, "page": page, "pages": pages}


async def _wait(job: Job, seconds: float) -> None:
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await job.ended()


class Crawls(SitePart):
    """The crawls that pages have started."""

    def __init__(self, dashboard: Dashboard) -> None:
        super().__init__(dashboard)
        self.jobs = Jobs()

    def subscribers(self) -> Iterable[Subscriber]:
        """Wake open pages: crawls that failed in an outage continue after it, and a reload can replace clusters."""
        yield CLUSTER_CONNECTED.subscriber(self._bus, self._wake)
        yield CLUSTERS_CHANGED.subscriber(self._bus, self._wake)

    async def stop(self) -> None:
        """End all crawls."""
        await super().stop()
        await self.jobs.stop()

    def _wake(self, *_: object) -> None:
        self.jobs.wake()


def crawl_updates(asked: Callable[[web.Request], CrawlQuery[J] | None]) -> Live:
    """Return when to render a crawl's page again. `asked` reads the query in its URL."""

    async def follow(request: web.Request) -> AsyncGenerator[None, None]:
        continued = 0
        while (query := asked(request)) is not None:  # a reload may change its clusters, and with them its job
            with request.app[CRAWLS].jobs.viewing(query.key, query.make) as job:
                while (current := asked(request)) is not None and current.key == query.key:
                    if job.can_recover and continued < CONTINUES_MAX:
                        continued += 1
                        job.start()
                    number = job.number
                    yield
                    await asyncio.sleep(REDRAW_S)
                    await job.after(number)

    return Live(follow=follow)
