"""Searches through whole subtrees as JSON: /api/v1/search, /api/v1/compare and /api/v1/clusters/{name}/usage."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable, Hashable, Iterable
from contextlib import AbstractContextManager
from functools import partial
from http import HTTPStatus
from typing import Annotated, Literal

import orjson
from aiohttp import web

from zkdash.features.znodes import compare as compare_page
from zkdash.features.znodes import search as search_page
from zkdash.features.znodes import usage as usage_page
from zkdash.features.znodes.crawls import CRAWLS, Run, asks_for_huge_lists, is_outdated
from zkdash.web.api import Fields, Flag, Keywords, PathParameters, Rounded, ZnodePath, get
from zkdash.web.api.streams import has_disconnected, stream
from zkdash.web.core.query import Query
from zkdash.web.core.visibility import require_cluster, visible_to
from zkdash.znodes.compare import CompareJob, CompareSide, Counts, DifferenceKind
from zkdash.znodes.jobs import ClusterCrawl, J, Job, Phase, ReadSubtree, ResultFile, create_with_huge_lists
from zkdash.znodes.patterns import MatchMode
from zkdash.znodes.search import Age, SearchJob
from zkdash.znodes.usage import SubtreeTotals
from zkdash.zookeeper import HUGE_LIST, paths

MAX_RECORDS_PER_WRITE = 1000
DISCONNECT_POLL_INTERVAL_S = 1.0
"""How soon a disconnected client is noticed while there are no results."""
JSON_LINES = "application/x-ndjson"
PARTLY_CHECKED = f"Partly checked: a znode in huge_lists has {HUGE_LIST} (run=whole)."
Ended = Literal["done", "failed", "stopped"]
AsOf = Annotated[
    int,
    Keywords(minimum=0),
    "Return the results that have this `as_of`, however old they are. If zkdash no longer has them, it reads again.",
]


class TopZnode(Fields):
    """A znode in a list of the largest ones.

    path: The znode's path.
    number: What the list is sorted by: bytes of data, or the number of children.
    """

    number: int


class CrawlOfCluster(Fields, source=CompareSide):
    """The progress of a crawl in one cluster.

    cluster: The cluster's name.
    phase: Whether the crawl is waiting, running or has ended. failed and stopped: it's incomplete.
    trouble: Why it failed, or that it left out huge lists; otherwise empty.
    at: The path of the last znode that was read; null for none.
    znodes: The number of znodes read.
    total: The total number of znodes when the crawl started; null if the server can't count them.
    denied: The number of znodes whose ACL doesn't allow zkdash to read them. What is below them is missing.
    too_large: The number of znodes that were too large to read.
    huge_lists: The znodes whose children were left out to protect the servers, with their number.
    gone: The number of znodes that were deleted during the crawl.
    elapsed: The duration so far in seconds.
    """

    cluster: str
    at: str | None
    znodes: int
    huge_lists: list[TopZnode]
    elapsed: Rounded


class Excerpt(Fields):
    """A match in the data of a znode, with the text around it.

    before: The text before the match.
    match: The match; long ones are shortened.
    behind: The text after the match.
    """


class SearchHit(Fields, optional=("size", "created", "modified", "owner", "excerpt", "packed")):
    """A znode that matches a search.

    If the search has no other criterion than `name`, only `cluster`, `path` and `children` are returned.

    cluster: The cluster's name.
    path: The znode's path.
    children: The number of its children.
    size: The size of its data in bytes.
    created: When it was created (ctime), in milliseconds since 1970.
    modified: When its data was last changed (mtime), in milliseconds since 1970.
    owner: The id of the session that owns it, in hex; null if it isn't ephemeral.
    excerpt: Only for searches in data: the first match.
    packed: Only for matches in compressed data: the compression formats, the outermost first.
    """

    children: int
    size: int
    created: int
    modified: int
    owner: str | None
    excerpt: Excerpt
    packed: list[str]


class SearchResult(Fields):
    """How a search ended.

    phase: done: everything was searched. failed and stopped: matches may be missing.
    trouble: Why it failed, or that it left out huge lists; otherwise empty.
    as_of: When the search began, in milliseconds since 1970. Later changes may be missing.
    results: The number of matches.
    unopened: The number of compressed values that were skipped, or searched only in part: decompressing failed or
        reached a size limit.
    masked: The number of values that were skipped because they are completely masked.
    partly_masked: The number of values that didn't match, but have masked secrets, which weren't searched.
    clusters: How the search ended in each cluster.
    """

    phase: Ended
    as_of: int
    results: int
    unopened: int
    masked: int
    partly_masked: int
    clusters: list[CrawlOfCluster]


class SearchEnd(Fields):
    """The last line of a search. If it's missing, the response was cut off."""

    end: SearchResult


class DataDifference(Fields):
    """The difference between the data of two znodes.

    kind: The format of the data, such as JSON, text or binary.
    lines: The lines of a unified diff. In long lines, "…" stands for text that is left out.
    marks: For each line, the start and the end of each part that its other version doesn't have, counted in
        characters after the sign.
    note: What the diff doesn't show, in a sentence; may be empty.
    """

    lines: list[str]
    marks: list[list[list[int]]]


class AclDifference(Fields):
    """The ACLs of two znodes, if they differ.

    left: The entries of the left ACL in words.
    right: The entries of the right ACL in words.
    """

    left: list[str]
    right: list[str]


class TypeDifference(Fields):
    """The types of two znodes, if they differ. Clients can't tell containers and TTL znodes from persistent ones.

    left: The type of the left znode.
    right: The type of the right znode.
    """

    left: Literal["persistent", "ephemeral"]
    right: Literal["persistent", "ephemeral"]


class SequenceDifference(Fields):
    """The numbers that the next sequential children of two znodes get, if they differ.

    left: The next number on the left.
    right: The next number on the right.
    """

    left: int
    right: int


class DifferenceJson(Fields, optional=("below", "data", "acl", "type", "sequence", "sides", "why")):
    """A difference between the left and the right subtree.

    path: The znode's path, relative to the roots of both subtrees.
    what: added: only in the right subtree. removed: only in the left one. changed: different data, ACL, type or
        next sequence number. unreadable: zkdash can't read it on at least one side.
    below: For added and removed: the number of znodes below it, which aren't listed.
    data: For changed: the difference of the data, if there is one.
    acl: For changed: both ACLs, if they differ.
    type: For changed: both types, if they differ.
    sequence: For changed: both next sequence numbers, if they differ and the znodes have sequential children or none.
    sides: For unreadable: the unreadable sides, left or right or both.
    why: For unreadable: the reason.
    """

    what: DifferenceKind
    below: int
    data: DataDifference
    acl: AclDifference
    type: TypeDifference
    sequence: SequenceDifference
    sides: list[str]


class CompareResult(Fields, source=Counts):
    """How a comparison ended, and the number of znodes with each result.

    phase: done: everything was compared. failed and stopped: differences may be missing.
    trouble: Why it failed, or that it left out huge lists; otherwise empty.
    as_of: When the comparison began, in milliseconds since 1970. Later changes may be missing.
    added: The number of znodes that are only in the right subtree.
    removed: The number of znodes that are only in the left subtree.
    changed: The number of znodes with different data, ACLs, types or next sequence numbers.
    same: The number of znodes without a difference.
    ignored: The number of ignored znodes, without those below them.
    unreadable: The number of unreadable znodes, without those below them.
    masked: The number of changed and same znodes with masked secrets. Those weren't compared, and may differ.
    left: How reading the left subtree ended.
    right: How reading the right subtree ended.
    """

    phase: Ended
    as_of: int
    left: CrawlOfCluster
    right: CrawlOfCluster


class CompareEnd(Fields):
    """The last line of a comparison. If it's missing, the response was cut off."""

    end: CompareResult


class UsageOfSubtree(Fields, source=SubtreeTotals):
    """The size of a subtree.

    znodes: The number of znodes, including the root.
    bytes: The total size of their data in bytes, without names and ACLs.
    ephemerals: The number of ephemeral znodes.
    """


class UsageOfChild(UsageOfSubtree):
    """The size of a child's subtree.

    name: The child's name.
    """


class UsageJson(UsageOfSubtree):
    """The size of a subtree, and what takes the most space. If `end.phase` isn't done, the numbers are too low.

    path: The path of the subtree's root.
    as_of: When the count began, in milliseconds since 1970. Later changes may be missing.
    children: The children whose subtrees have the most data, largest first.
    most_data: The znodes with the most data.
    most_children: The znodes with the most children.
    most_ephemerals: The znodes with the most ephemeral children.
    end: How the crawl ended.
    """

    as_of: int
    children: list[UsageOfChild]
    most_data: list[TopZnode]
    most_children: list[TopZnode]
    most_ephemerals: list[TopZnode]
    end: CrawlOfCluster


class SearchParameters(Fields):
    """The parameters of a search.

    name: Words that must all be in the znode's name, or in its whole path if the text contains a slash.
    name_as: How `name` is interpreted.
    data: Text in the znode's data, also if that is compressed.
    data_as: How `data` is interpreted.
    case: 1: distinguish upper and lower case in `name` and `data`.
    owner: Only ephemeral znodes of the session with this id, such as 0x300028ef9d20000.
    newer: Only znodes changed within this time: 90s, 15min, 2h, 7d.
    older: Only znodes last changed longer ago than this.
    age: Whether `newer` and `older` refer to the last change of the data or to the creation.
    larger: Only znodes with more bytes of data than this: 1000, 10k, 1M.
    smaller: Only znodes with fewer bytes of data than this.
    root: Only in the subtree with this root path.
    cluster: Only in these clusters: names or patterns, separated by commas, or tags such as env=prod,team=payments.
    """

    name_as: Annotated[MatchMode, Keywords(default=MatchMode.TEXT)]
    data_as: Annotated[Literal["text", "regex"], Keywords(default=MatchMode.TEXT)]
    case: Literal["0", "1"]
    age: Annotated[Age, Keywords(default=Age.MODIFIED)]
    root: ZnodePath
    cluster: list[str]
    run: Run
    as_of: AsOf


class CompareParameters(Fields):
    """The parameters of a comparison.

    left: The left subtree, as CLUSTER:/path. Required.
    right: The right subtree, as CLUSTER:/path. Required.
    ignore: Patterns of paths to ignore, with everything below them. Paths are relative to the roots of both subtrees.
    fields: Fields to ignore in JSON data: a name, or a path from the top such as a.b.
    acl: 0: ignore ACLs.
    ephemerals: 0: ignore ephemeral znodes.
    charset: The charset of text that isn't UTF-8, such as gb18030.
    """

    ignore: list[str]
    fields: list[str]
    acl: Annotated[Flag, Keywords(default="1")]
    ephemerals: Annotated[Flag, Keywords(default="1")]
    run: Run
    as_of: AsOf


class UsageParameters(PathParameters):
    """The parameters of a count."""

    run: Run


@get(
    "/api/v1/search",
    tag="crawls",
    query=SearchParameters,
    response_type=Annotated[
        SearchHit | SearchEnd,
        "JSON lines: each match as soon as it's found, then a final status line.",
    ],
    content_type=JSON_LINES,
)
async def search(request: web.Request) -> web.StreamResponse:
    """Search znodes by name, data, owner, age or size, in one or several clusters.

    At least one of these criteria is required, and znodes must match all that are given. Regular expressions use the
    syntax of RE2, without lookaround and backreferences. The search stops when you disconnect. Masked secrets and
    znodes that you have no access to aren't searched.
    """
    clusters = visible_to(request).clusters
    fields = Query(request).fields()
    query, _, problems = search_page.parse_fields(fields, clusters)
    if problems:
        raise web.HTTPBadRequest(text=" ".join(problems.values()))
    if query is None:
        raise web.HTTPBadRequest(
            text="Specify at least one criterion: name, data, owner, newer, older, larger or smaller."
        )

    with await _view_current_job(request, query.key, query.create_job) as job:
        lines = _stream_results(job, job.hits, lambda: summarize_search(job))
        return await stream(request, JSON_LINES, lines, _name_file(request, job, "search"))


@get(
    "/api/v1/compare",
    tag="crawls",
    query=CompareParameters,
    required_parameters=("left", "right"),
    response_type=Annotated[
        DifferenceJson | CompareEnd,
        "JSON lines: each difference as soon as it's found, then a final status line.",
    ],
    content_type=JSON_LINES,
)
async def compare(request: web.Request) -> web.StreamResponse:
    """Compare two subtrees, in the same cluster or in two clusters.

    Masked secrets and znodes that you have no access to aren't compared.
    """
    fields = Query(request).fields()
    query, problems = compare_page.parse_fields(fields, visible_to(request).clusters)
    if query is None:
        usage_hint = "Specify the subtrees to compare: left=CLUSTER:/path and right=CLUSTER:/path."
        raise web.HTTPBadRequest(text=" ".join(problems.values()) or usage_hint)

    with await _view_current_job(request, query.key, query.create_job) as job:
        lines = _stream_results(job, job.records, lambda: summarize_comparison(job))
        return await stream(request, JSON_LINES, lines, _name_file(request, job, "compare"))


def _name_file(request: web.Request, job: Job, stem: str) -> str:
    """Return the name of a page's export, which says if the page's results had expired; "" for other requests."""
    as_of = Query(request).integer("as_of")
    if as_of is None:
        return ""
    return f"{stem}.ndjson" if as_of == job.began_at else f"{stem}-run-again.ndjson"


async def _view_current_job(
    request: web.Request, key: Hashable, create_job: Callable[[], J]
) -> AbstractContextManager[J]:
    """Open a job, and read again if its results lack the huge lists that the request asks for, or are old.

    Old results will do if the request names them with `as_of`.
    """
    jobs = request.app[CRAWLS].jobs
    needs_whole = asks_for_huge_lists(request)
    create = partial(create_with_huge_lists, create_job) if needs_whole else create_job
    while (job := jobs.find(key)) is not None and needs_whole and not job.is_whole and not job.phase.ended:
        await job.wait_for_change(job.number, DISCONNECT_POLL_INTERVAL_S)  # a page's job may turn out to be whole
    as_of = Query(request).integer("as_of")
    if job is not None and ((is_outdated(job) and job.began_at != as_of) or (needs_whole and not job.is_whole)):
        if job.viewers:  # they keep their results
            return await _view_current_job(request, ("again", key), create_job)
        jobs.start_anew(key, create)
    return jobs.viewing(key, create)


def _describe_end(work: Job | ClusterCrawl | CompareSide, crawls: Iterable[ReadSubtree]) -> dict[str, str]:
    """Return `phase` and `trouble`. What has left out a huge list isn't done, as a page says "Partly checked"."""
    if work.phase is Phase.DONE and any(crawl.huge_lists for crawl in crawls):
        return {"phase": Phase.STOPPED, "trouble": PARTLY_CHECKED}
    return {"phase": work.phase, "trouble": work.trouble}


def summarize_comparison(job: CompareJob) -> CompareResult:
    return CompareResult.from_object(
        job.counts,
        **_describe_end(job, job.parts),
        as_of=job.began_at,
        left=crawl_to_json(job.left),
        right=crawl_to_json(job.right),
    )


def crawl_to_json(crawl: ClusterCrawl | CompareSide) -> CrawlOfCluster:
    """Return the progress of a crawl in one cluster."""
    progress = crawl.progress
    return CrawlOfCluster.from_object(
        crawl,
        **_describe_end(crawl, [crawl]),
        huge_lists=_ranking_to_json([(child_count, path) for path, child_count in crawl.huge_lists.items()]),
        cluster=crawl.name,
        znodes=progress.znodes,
        total=progress.total,
        gone=progress.gone,
        elapsed=progress.elapsed_s,
    )


@get("/api/v1/clusters/{name}/usage", tag="crawls", errors=[HTTPStatus.SERVICE_UNAVAILABLE], query=UsageParameters)
async def get_usage(request: web.Request) -> UsageJson:
    """Count the znodes and bytes of a subtree, and list its largest znodes.

    zkdash reads the whole subtree first, which takes a while if it's large.
    """
    parameters = Query(request)
    cluster = require_cluster(request)
    query = usage_page.UsageQuery(cluster, paths.from_text(parameters.text("path", "/")))
    if not cluster.is_connected():
        await cluster.stat(query.path)  # raises an error that says why

    with await _view_current_job(request, query.key, query.create_job) as job:
        while not job.phase.ended and not has_disconnected(request):
            await job.wait_for_change(job.number, DISCONNECT_POLL_INTERVAL_S)

    usage = job.usage
    (crawl,) = job.parts
    return UsageJson.from_object(
        usage.total,
        path=usage.root,
        as_of=job.began_at,
        children=usage.find_largest_children(),
        most_data=_ranking_to_json(usage.data_ranking.list_largest_first()),
        most_children=_ranking_to_json(usage.children_ranking.list_largest_first()),
        most_ephemerals=_ranking_to_json(usage.rank_parents_by_ephemerals()),
        end=crawl_to_json(crawl),
    )


def _ranking_to_json(amounts_and_paths: list[tuple[int, str]]) -> list[TopZnode]:
    return [TopZnode(path=path, number=amount) for amount, path in amounts_and_paths]


async def _stream_results(
    job: Job, results: ResultFile, summarize: Callable[[], SearchResult | CompareResult]
) -> AsyncGenerator[bytes]:
    """Yield a job's results until it ends, and b"" in between, so that a client's disconnection is noticed."""
    sent_count = 0
    while True:
        yield b""  # so that a client's disconnection is noticed
        sent_version = job.number
        has_ended = job.phase.ended
        while sent_count < len(results):
            count = min(len(results) - sent_count, MAX_RECORDS_PER_WRITE)
            yield results.read_lines(sent_count, count)
            sent_count += count
        if has_ended:
            break
        await job.wait_for_change(sent_version, DISCONNECT_POLL_INTERVAL_S)

    yield orjson.dumps({"end": summarize()}, option=orjson.OPT_APPEND_NEWLINE)


def summarize_search(job: SearchJob) -> SearchResult:
    """Return how a search ended."""
    return SearchResult.from_object(
        job,
        **_describe_end(job, job.parts),
        as_of=job.began_at,
        results=len(job.hits),
        unopened=sum(crawl.unopened for crawl in job.parts),
        masked=sum(crawl.masked for crawl in job.parts),
        partly_masked=sum(crawl.partly_masked for crawl in job.parts),
        clusters=[crawl_to_json(crawl) for crawl in job.parts],
    )
