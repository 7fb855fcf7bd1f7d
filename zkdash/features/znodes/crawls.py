"""Crawls for search, comparison and usage, whose results appear on the page while they run."""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import AsyncGenerator, Callable, Hashable, Iterable, Mapping
from functools import partial
from typing import Annotated, Any, Literal, Protocol, cast

from aiohttp import web
from markupsafe import Markup

from zkdash.common.bus import Subscriber
from zkdash.common.clock import now_ms
from zkdash.features.znodes.view import NOT_LIVE
from zkdash.web.core import Dashboard, Live, SitePart, urls
from zkdash.web.core.elements import is_live_update
from zkdash.web.core.permissions import is_for_share_link
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import fragment
from zkdash.znodes.jobs import J, Job, Jobs, ResultFile, create_with_huge_lists
from zkdash.zookeeper import MAX_UNASKED_CHILDREN
from zkdash.zookeeper.topics import CLUSTER_CONNECTED, CLUSTERS_CHANGED

STOP_TIMEOUT_S = 0.5
MIN_UPDATE_INTERVAL_S = 0.2
FIRST_RESULTS_TIMEOUT_S = 0.15
"""Results that are available within this time are part of the first response."""
Run = Annotated[
    Literal["whole"],
    f"whole: also list more than {MAX_UNASKED_CHILDREN:,} children of one znode. That takes about three times the size "
    "of their names in the server's heap, and can crash it.",
]
MAX_RESULT_AGE_MS = 10_000
"""How long the API and snapshots reuse results, so that a script that polls doesn't keep a server busy."""
MAX_NUMBER_DIGITS = 9
MAX_AUTOMATIC_RESUMES = 3
"""How often a crawl on an open page continues by itself after an outage, in case it causes the outages."""
CONTEXT_WITHOUT_JOB: Mapping[str, Any] = {"job": None, "elements": {}, "live_page": NOT_LIVE, "refresh": False}
ValuesByField = Mapping[str, list[str]]
CRAWLS: web.AppKey[Crawls] = web.AppKey("crawls")


class CrawlQuery(Protocol[J]):
    """The query in a page's URL."""

    @property
    def key(self) -> Hashable:
        """Return a key for sharing jobs: queries with equal keys use the same job."""

    def create_job(self) -> J:
        """Create the job."""

    def render_elements(self, job: J) -> Mapping[str, Markup]:
        """Return the rendered elements of the page that change, by id."""

    def url(self) -> str:
        """Return the URL of the page."""


def render_root_not_found(job: Job, results_id: str) -> Mapping[str, Markup]:
    """Return the elements of a page whose job `is_root_missing`."""
    return {
        "run": fragment("znodes/_root_not_found.html", job=job),
        results_id: Markup('<div id="{}" hidden></div>').format(results_id),
    }


async def run_page_crawl(request: web.Request, query: CrawlQuery[J] | None) -> Mapping[str, Any]:
    """Run the crawl of a page, and return its template context.

    That's its job, its elements, and whether to reload without scripts. The parameter `run` of its URL
    controls the job: "stop" stops it unless others are viewing it, "on" continues a failed or stopped one,
    "again", which forms send, starts over, and "whole" does so with huge lists of children. There is no job without a
    query, or if it was stopped and its results have expired.
    """
    if query is None:
        return CONTEXT_WITHOUT_JOB

    jobs = request.app[CRAWLS].jobs
    if is_live_update():  # it's rendered again and again, so it only reads
        current_job = cast(J, jobs.find(query.key) or jobs.find_or_start(query.key, query.create_job))
        return {"job": current_job, "elements": query.render_elements(current_job), "refresh": False}

    action = Query(request).text("run")
    if action == "stop":
        return await _stop_crawl(jobs, query)
    if action == "again":
        jobs.start_anew(query.key, query.create_job)
        raise web.HTTPSeeOther(_build_url_without_action(request))
    if action == "whole" and not is_for_share_link(request):
        jobs.start_anew(query.key, partial(create_with_huge_lists, query.create_job))
        raise web.HTTPSeeOther(_build_url_without_action(request))
    if action == "on":  # go on after a failure or a stop
        if (interrupted_job := jobs.find(query.key)) is not None:
            interrupted_job.start()
        raise web.HTTPSeeOther(query.url())

    # A snapshot has fewer permissions than its creator, and so a job of its own, which no form starts over.
    if is_for_share_link(request) and is_outdated(jobs.find(query.key)):
        jobs.start_anew(query.key, query.create_job)

    with jobs.viewing(query.key, query.create_job) as job:
        await _wait_for_end(job, FIRST_RESULTS_TIMEOUT_S)
        return {"job": job, "elements": query.render_elements(job), "refresh": not job.phase.ended}


def _build_url_without_action(request: web.Request) -> str:
    """Return the URL that can be reloaded and passed on. Unlike a query's own, it doesn't spell out all clusters."""
    fields = {**Query(request).fields(), "run": []}
    return urls.with_query(urls.url_for(urls.path_without_base(request)), fields)


def asks_for_huge_lists(request: web.Request) -> bool:
    """Return whether a request to the API has `run=whole`. Raises 400 for another value."""
    run = Query(request).text("run")
    if run not in ("", "whole"):
        raise web.HTTPBadRequest(text="run must be whole, or be left out.")
    return bool(run)


def is_outdated(job: Job | None) -> bool:
    """Return whether a job ended too long ago for its results to pass for the present."""
    if job is None or job.ended_at is None or job.was_abandoned or job.can_recover:
        return False
    return now_ms() - job.ended_at > MAX_RESULT_AGE_MS


async def _stop_crawl(jobs: Jobs, query: CrawlQuery[J]) -> Mapping[str, Any]:
    """Stop a crawl, and return the context of a page that isn't live, because that would keep the crawl running."""
    jobs.stop_unless_viewed(query.key)
    if (stopping_job := jobs.find(query.key)) is not None:
        await _wait_for_end(stopping_job, STOP_TIMEOUT_S)

    job = jobs.find(query.key)  # somebody may have started over in the meantime
    if job is None:
        return CONTEXT_WITHOUT_JOB
    return {"job": job, "elements": query.render_elements(cast(J, job)), "refresh": False, "live_page": NOT_LIVE}


def parse_page_number(text: str) -> int:
    """Parse the parameter `page`; 1 if it's invalid."""
    return int(text) if is_short_number(text) else 1


def is_short_number(text: str) -> bool:
    return text.isascii() and text.isdigit() and len(text) <= MAX_NUMBER_DIGITS


def read_result_page(
    results: ResultFile, page_number: int, page_size: int
) -> tuple[list[dict[str, Any]], dict[str, int]]:
    """Return a page of results, or the last one if there are fewer, and its position for the template."""
    total = len(results)
    page_count = max(1, math.ceil(total / page_size))
    page = min(page_number, page_count)
    start = (page - 1) * page_size
    paging_context = {"start": start, "total": total, "page": page, "pages": page_count}
    return results.read_records(start, page_size), paging_context


async def _wait_for_end(job: Job, timeout_s: float) -> None:
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            await job.wait_until_ended()


class Crawls(SitePart):
    """The crawls that pages have started."""

    def __init__(self, dashboard: Dashboard) -> None:
        super().__init__(dashboard)
        self.jobs = Jobs()

    def subscribers(self) -> Iterable[Subscriber]:
        """Wake open pages: crawls that failed in an outage continue after it, and a reload can replace clusters."""
        yield CLUSTER_CONNECTED.subscriber(self._bus, self._wake_viewers)
        yield CLUSTERS_CHANGED.subscriber(self._bus, self._wake_viewers)

    async def stop(self) -> None:
        """End all crawls."""
        await super().stop()
        await self.jobs.stop()

    def _wake_viewers(self, *_: object) -> None:
        self.jobs.wake_viewers()


def build_live_updates(parse_query: Callable[[web.Request], CrawlQuery[J] | None]) -> Live:
    """Return when to render a crawl's page again. `parse_query` reads the query in its URL."""

    def shows_job(request: web.Request, job: Job) -> bool:
        query = parse_query(request)
        return query is not None and request.app[CRAWLS].jobs.find(query.key) is job

    async def follow(request: web.Request) -> AsyncGenerator[None]:
        resume_count = 0
        # The page's job changes when somebody starts over, or when a reload of the configuration changes its clusters.
        while (query := parse_query(request)) is not None:
            with request.app[CRAWLS].jobs.viewing(query.key, query.create_job) as job:
                while shows_job(request, job):
                    if job.can_recover and resume_count < MAX_AUTOMATIC_RESUMES:
                        resume_count += 1
                        job.start()

                    rendered_version = job.number
                    yield
                    await asyncio.sleep(MIN_UPDATE_INTERVAL_S)
                    await job.wait_for_change(rendered_version)

    return Live(follow=follow)
