"""Open the moments that a request names before its handler runs, and keep them open until it has ended.

So the pages of clusters needn't know about moments. The websocket of a page is a request, too: a moment stays open for
as long as somebody has one of its pages open.
"""

from __future__ import annotations

import contextlib
from collections.abc import Sequence

from aiohttp import web
from aiohttp.typedefs import Handler
from yarl import URL

from zkdash.common.moments import MomentKey, parse_moment_name
from zkdash.features.files.links import Links
from zkdash.features.files.messages import Failure, Filters, MomentFacts
from zkdash.features.files.service import MAX_WORKERS, TooManyWorkersError, Worker, WorkerService
from zkdash.features.files.sources import Source, find_source, list_sources
from zkdash.web.core import MOMENT_NOTES, ZKDASH
from zkdash.web.core.failures import is_for_api
from zkdash.web.core.permissions import get_permissions, get_route
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import fragment, is_partial, render
from zkdash.web.core.urls import url_for_znode
from zkdash.web.core.visibility import MOMENT_ROUTES, visible_to
from zkdash.zookeeper import paths

WORKERS: web.AppKey[WorkerService] = web.AppKey("workers")
PAGE_WAIT_S = 2.0
"""How long a page waits for the files before it shows the progress."""
PROGRAM_WAIT_S = 50.0
"""How long the API and live updates wait. Proxies usually give up after a minute."""
LIVE_ROUTE = "/live"
ROUTES_WITH_MOMENTS = {*MOMENT_ROUTES, LIVE_ROUTE, "/search", "/compare", "/api/v1/search", "/api/v1/compare"}
PARAMETERS_WITH_MOMENTS = ("cluster", "left", "right", "left_in", "right_in")
UNREADABLE = Failure("These files are missing or unreadable. See zkdash's log.")


@web.middleware
async def open_moments(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Run the handler once its moments are open. Until then, respond with the progress."""
    if not request.app[ZKDASH].config.folders or request.match_info.http_exception is not None:
        return await handler(request)
    _redirect_to_files(request)
    if get_route(request) not in ROUTES_WITH_MOMENTS:
        return await handler(request)

    with contextlib.ExitStack() as stack:
        workers = []
        for name in _list_requested_names(request):
            worker = _open_moment(request, name)
            if worker is not None:
                stack.enter_context(worker.keep_open())
                workers.append(worker)

        for worker in workers:
            waiting_or_failed = await wait_until_open(request, worker)
            if waiting_or_failed is not None:
                return waiting_or_failed

        if workers:
            request[MOMENT_NOTES] = _render_notes(request, workers)
        return await handler(request)


def find_visible_source(request: web.Request, name: str) -> Source | None:
    source = find_source(request.app[ZKDASH].config, name)
    return source if source is not None and is_visible(request, source) else None


def is_visible(request: web.Request, source: Source) -> bool:
    """Return whether the visitor may open the files."""
    return visible_to(request).clusters.sees(source.name_for_permissions)


def open_worker(request: web.Request, source: Source, key: MomentKey | None) -> Worker:
    """Like `WorkerService.open`, but raises 503."""
    try:
        return request.app[WORKERS].open(source, key)
    except TooManyWorkersError:
        text = f"{MAX_WORKERS} points in time are already open, which is the limit. Close one and try again."
        raise web.HTTPServiceUnavailable(text=text) from None


async def wait_until_open(request: web.Request, worker: Worker) -> web.Response | None:
    """Return None if the worker is ready soon, and otherwise a response with its progress or its failure."""
    is_for_program = is_for_api(request) or get_route(request) == LIVE_ROUTE
    await worker.wait_for_result(PROGRAM_WAIT_S if is_for_program else PAGE_WAIT_S)

    if isinstance(worker.result, Failure):
        request.app[WORKERS].close(worker)  # so that the next request tries again
        return respond_with_failure(request, worker.source, worker.result)
    if worker.result is not None:
        return None

    if is_for_program:
        raise web.HTTPServiceUnavailable(text="zkdash is still reading the files. Try again in a few seconds.")
    if is_partial(request):
        return web.Response(headers={"HX-Refresh": "true"})
    response = render(request, "files/opening.html", status=202, worker=worker, live_page="", is_shareable=False)
    response.headers["Refresh"] = "0"  # the next request waits again
    return response


def respond_with_failure(request: web.Request, source: Source, failure: Failure) -> web.Response:
    """Return an error page that leads to the time line. Raises the error if something else than a page is asked for."""
    may_know_folder = get_permissions(request).is_admin or source.config.is_from_command_line
    if failure.may_contain_local_path and not may_know_folder:
        failure = UNREADABLE

    error_type = web.HTTPNotFound if failure.is_moment_unknown else web.HTTPServiceUnavailable
    if is_for_api(request) or is_partial(request):
        raise error_type(text=failure.sentence)
    return render(
        request,
        "files/failure.html",
        status=error_type.status_code,
        failure=failure,
        links=Links(source),
        live_page="",
        is_shareable=False,
    )


def _list_requested_names(request: web.Request) -> list[str]:
    """Return the texts in a request that may be names of moments."""
    if get_route(request) != LIVE_ROUTE:
        return _list_names_in_url(request.rel_url)

    names = []
    for page in request.query.getall("page", ()):
        with contextlib.suppress(ValueError):  # the handler refuses it
            names += _list_names_in_url(URL(page, encoded=True))
    return names


def _list_names_in_url(url: URL) -> list[str]:
    path_after_clusters = url.path.partition("/clusters/")[2]
    names = [path_after_clusters.partition("/")[0]]
    for parameter in PARAMETERS_WITH_MOMENTS:
        for value in url.query.getall(parameter, ()):
            without_path = value.strip().partition(":")[0]
            names += [name.strip() for name in without_path.split(",")]
    return list(dict.fromkeys(names))


def _find_source_of_moment(request: web.Request, name: str) -> Source | None:
    """Return the files that a moment is in; None unless it's the name of a moment that the visitor may see."""
    moment = parse_moment_name(name)
    if moment is None:
        return None
    source = find_visible_source(request, moment.folder)
    if source is None or source.cluster_name != moment.cluster:
        return None  # otherwise, a request could choose whose grants apply
    return source


def _open_moment(request: web.Request, name: str) -> Worker | None:
    moment = parse_moment_name(name)
    source = _find_source_of_moment(request, name)
    if moment is None or source is None:
        return None
    return open_worker(request, source, moment.key)


def _render_notes(request: web.Request, workers: Sequence[Worker]) -> str:
    """Say which moments the page shows, and how sure they are."""
    moments = []
    for worker in workers:
        if isinstance(worker.result, MomentFacts):
            links = Links(worker.source, compare=worker.result.key)
            others = _link_to_other_starts(request, links)
            moments.append({"facts": worker.result, "source": worker.source, "links": links, "others": others})
    return fragment("files/_notes.html", moments=moments, is_comparison=get_route(request) == "/compare")


def _link_to_other_starts(request: web.Request, links: Links) -> dict[str, str]:
    """Return the URLs that compare a moment with the other directories of `zkdash files open`, by their names."""
    urls = {}
    for other in list_sources(request.app[ZKDASH].config):
        if other != links.source and other.config.start_key is not None and links.compare is not None:
            urls[other.name] = links.comparison_url(links.compare, other.format_moment_name(other.config.start_key))
    return urls


def _redirect_to_files(request: web.Request) -> None:
    """Raise a redirect for the pages that have a counterpart in the files."""
    route = get_route(request)
    if route == "/":
        _redirect_to_start(request)

    name = request.match_info.get("name", "")
    source = _find_source_of_moment(request, name)
    if source is None:
        return
    if route == "/clusters/{name}":
        raise web.HTTPFound(url_for_znode(name))
    if route == "/clusters/{name}/changes":
        query = Query(request)
        filters = Filters(path=paths.from_text(query.text("path", "/")), only=query.flag("only"))
        raise web.HTTPFound(Links(source, filters).time_line_url())


def _redirect_to_start(request: web.Request) -> None:
    """`zkdash files open` has no clusters for an overview, so it begins with the moment that it was asked for."""
    for source in list_sources(request.app[ZKDASH].config):
        if source.config.start_key is not None:
            raise web.HTTPFound(Links(source).moment_url(source.config.start_key, "/"))
