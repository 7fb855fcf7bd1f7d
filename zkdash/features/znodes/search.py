"""The search page: GET /search."""

from __future__ import annotations

from collections.abc import Hashable, Mapping
from dataclasses import dataclass
from typing import Any

from aiohttp import web
from markupsafe import Markup

from zkdash.features.znodes.crawls import (
    ValuesByField,
    parse_page_number,
    read_result_page,
    render_root_not_found,
    run_page_crawl,
)
from zkdash.features.znodes.view import MAX_FIND_CHARS
from zkdash.web.core import ZKDASH, urls
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import fragment, render
from zkdash.web.core.selectors import select_names
from zkdash.web.core.visibility import VisibleClusters, visible_to
from zkdash.znodes.commands import ShellCommand, build_search_commands
from zkdash.znodes.patterns import MatchMode, read_as_pattern
from zkdash.znodes.reader import ClusterReader
from zkdash.znodes.search import FIELDS as CRITERIA_FIELDS
from zkdash.znodes.search import Age, ParsedSearch, SearchJob, parse_search

PAGE_SIZE = 100
"""The number of results per page."""
URL_PARAMETERS = (*CRITERIA_FIELDS, "cluster", "page", "run", "q")
DEFAULT_VALUES = {("name_as", MatchMode.TEXT), ("data_as", MatchMode.TEXT), ("age", Age.MODIFIED), ("root", "/")}
"""The fields and values that URLs leave out."""


@dataclass(frozen=True, slots=True)
class SearchQuery:
    """One page of the results of a search in one or more clusters."""

    parsed: ParsedSearch
    clusters: tuple[ClusterReader, ...]
    page: int = 1

    @property
    def key(self) -> Hashable:
        return ("search", self.parsed.search, tuple(cluster.key for cluster in self.clusters))

    def create_job(self) -> SearchJob:
        return SearchJob(self.parsed.search, self.clusters)

    def parameters(self, **changes: Any) -> dict[str, object]:
        """Return the query parameters with `changes` applied, without defaults."""
        parameters: dict[str, object] = {name: text for name, text in _get_form_values(self.parsed).items() if text}
        parameters["cluster"] = [cluster.name for cluster in self.clusters]
        parameters["page"] = self.page if self.page > 1 else None
        return parameters | changes

    def url(self, **changes: Any) -> str:
        """Return the URL of this page."""
        return urls.with_query(urls.url_for("/search"), self.parameters(**changes))

    @property
    def label_by_cluster(self) -> Mapping[str, str]:
        """The labels of the clusters, by name."""
        return {cluster.name: cluster.label for cluster in self.clusters}

    @property
    def text_to_highlight(self) -> str:
        """The text to highlight in the data of matching znodes, or "" for none."""
        search = self.parsed.search
        can_highlight = search.data_as is MatchMode.TEXT and len(search.data) <= MAX_FIND_CHARS
        return search.data if can_highlight else ""

    @property
    def url_with_patterns(self) -> str:
        """The URL of this search with its wildcards read as such; "" if none were searched for as text."""
        search = self.parsed.search
        changes: dict[str, str] = {}
        if search.name_as is MatchMode.TEXT and (pattern := read_as_pattern(search.name, allows_glob=True)):
            changes["name"], changes["name_as"] = pattern
        if search.data_as is MatchMode.TEXT and (pattern := read_as_pattern(search.data, allows_glob=False)):
            changes["data"], changes["data_as"] = pattern
        return self.url(page=None, run="again", **changes) if changes else ""

    def render_elements(self, job: SearchJob) -> Mapping[str, Markup]:
        if job.is_root_missing:
            return render_root_not_found(job, "results")

        hits, paging_context = read_result_page(job.hits, self.page, PAGE_SIZE)
        return {
            "run": fragment("znodes/_search_run.html", query=self, job=job, total=paging_context["total"]),
            "results": fragment("znodes/_search_results.html", query=self, job=job, hits=hits, **paging_context),
        }


def parse_fields(
    fields: ValuesByField, clusters: VisibleClusters
) -> tuple[SearchQuery | None, ParsedSearch, dict[str, str]]:
    """Return the query, the parsed fields, and the errors by field. The query is None if it's empty or invalid.

    If a field is repeated, its last value counts. Without a cluster, all are searched.
    """
    parsed = parse_search({name: values[-1] for name, values in fields.items() if name in CRITERIA_FIELDS})
    problem_by_field = dict(parsed.problems)

    requested_names = select_names(fields.get("cluster", ()), clusters, problem_by_field)
    # A name can also stand for a cluster as it was at a past moment.
    clusters_and_past_moments = clusters.list_with_past_moments(requested_names)
    known_names = [cluster.name for cluster in clusters_and_past_moments]
    chosen_names = list(requested_names) or known_names
    if unknown_names := [name for name in chosen_names if name not in known_names]:
        problem_by_field.setdefault("cluster", f"Cluster not found: {', '.join(unknown_names)}.")
    if problem_by_field or not parsed.search.has_criteria or not chosen_names:
        return None, parsed, problem_by_field

    query = SearchQuery(
        parsed=parsed,
        clusters=tuple(cluster for cluster in clusters_and_past_moments if cluster.name in chosen_names),
        page=parse_page_number(fields.get("page", ["1"])[-1]),
    )
    return query, parsed, problem_by_field


def parse_request(request: web.Request) -> SearchQuery | None:
    """Return the query in the URL of an open page."""
    query, _, _ = parse_fields(Query(request).fields(), visible_to(request).clusters)
    return query


async def show_search(request: web.Request) -> web.StreamResponse:
    """GET /search?name=&data=&...&cluster=&page=&run=: the form, and the results if there is a query"""
    clusters = visible_to(request).clusters
    fields = Query(request, URL_PARAMETERS).fields()
    if "q" in fields:  # a short form for URLs that are typed by hand
        fields.setdefault("name", fields.pop("q"))
    query, parsed, problems = parse_fields(fields, clusters)

    commands: tuple[ShellCommand, ...] = ()
    if query is not None:
        commands = build_search_commands(
            parsed.search, [_format_connection_string(cluster) for cluster in query.clusters]
        )

    chosen_names = select_names(fields.get("cluster", ()), clusters, problems)
    clusters_and_past_moments = clusters.list_with_past_moments(chosen_names)
    was_submitted = any(name in fields for name in CRITERIA_FIELDS)
    return render(
        request,
        "znodes/search.html",
        query=query,
        commands=commands,
        typed=_get_form_values(parsed),
        problems=problems,
        labels={cluster.name: cluster.label for cluster in clusters_and_past_moments},
        chosen=chosen_names,
        is_submitted_empty=was_submitted and not parsed.search.has_criteria,
        has_files=bool(request.app[ZKDASH].config.folders),
        **await run_page_crawl(request, query),
    )


def _get_form_values(parsed: ParsedSearch) -> dict[str, str]:
    """Return the text of each field of the form. It's empty if the field has its default value."""
    form_values = {}
    for name in CRITERIA_FIELDS:
        text = parsed.typed.get(name, "")
        form_values[name] = "" if (name, text) in DEFAULT_VALUES else text
    return form_values


def _format_connection_string(cluster: ClusterReader) -> str:
    """Return the cluster's connection string for zkCli.sh and kazoo: its servers and root path."""
    return cluster.connection_string + cluster.config.path.removesuffix("/")
