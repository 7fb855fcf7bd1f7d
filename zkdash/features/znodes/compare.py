"""The page that compares two subtrees: GET /compare."""

from __future__ import annotations

from collections.abc import Hashable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from aiohttp import web
from markupsafe import Markup

from zkdash.common.moments import to_cluster_name
from zkdash.common.words import listed
from zkdash.features.znodes.crawls import (
    ValuesByField,
    parse_page_number,
    read_result_page,
    render_root_not_found,
    run_page_crawl,
)
from zkdash.web.core import ZKDASH, urls
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import fragment, render
from zkdash.web.core.visibility import VisibleClusters, visible_to
from zkdash.znodes.compare import CompareJob, IgnoreRules, compile_ignored_path
from zkdash.znodes.formats.text import CHARSETS
from zkdash.znodes.patterns import BadPattern
from zkdash.znodes.reader import ClusterReader
from zkdash.zookeeper import InvalidPath, paths

PAGE_SIZE = 50
"""The number of differences per page."""
MAX_QUOTED_NAME_CHARS = 60
FORM_FIELDS = ("left", "right", "ignore", "fields", "acl", "ephemerals")


CLUSTER_FIELD_BY_SIDE = {"left": "left_in", "right": "right_in"}
"""The form field that selects each side's cluster, used if the path has no cluster prefix."""


class Subtree(NamedTuple):
    """One side of a comparison."""

    cluster: ClusterReader
    path: str

    @property
    def address(self) -> str:
        """The subtree as in URLs: "prod:/a"."""
        return f"{self.cluster.name}:{self.path}"


class TypedSide(NamedTuple):
    """One side as it stands in the form. Each part may be empty or invalid."""

    cluster: str
    path: str


@dataclass(frozen=True, slots=True)
class CompareQuery:
    """A page of differences between two subtrees."""

    left: Subtree
    right: Subtree
    rules: IgnoreRules
    page: int = 1
    charset: str = ""

    @property
    def key(self) -> Hashable:
        sides = ((cluster.key, path) for cluster, path in (self.left, self.right))
        return ("compare", *sides, self.rules, self.charset)

    def create_job(self) -> CompareJob:
        return CompareJob(self.left, self.right, self.rules, self.charset)

    def parameters(self, **changes: Any) -> dict[str, object]:
        """Return the query parameters with `changes` applied."""
        fields: dict[str, object] = {
            "left": self.left.address,
            "right": self.right.address,
            "ignore": list(self.rules.paths),
            "fields": list(self.rules.fields),
            "acl": None if self.rules.acl else "0",
            "ephemerals": None if self.rules.ephemerals else "0",
            "charset": self.charset,
            "page": self.page if self.page > 1 else None,
        }
        return fields | changes

    def url(self, **changes: Any) -> str:
        """Return the URL of this page."""
        return urls.with_query(urls.url_for("/compare"), self.parameters(**changes))

    @property
    def scope_description(self) -> str:
        """What is and isn't compared, in sentences."""
        sides = (self.left, self.right)
        not_compared = []
        if any(cluster.masks(path) for cluster, path in sides):
            not_compared.append("masked secrets")
        if not all(cluster.may_see_all(path) for cluster, path in sides):
            not_compared.append("znodes you don't have access to")
        if self.rules.paths:
            not_compared.append("ignored paths")
        if self.rules.fields:
            not_compared.append("ignored fields")
        if not self.rules.ephemerals:
            not_compared.append("ephemeral znodes")
        if not self.rules.acl:
            not_compared.append("ACLs")
        not_compared += [
            "timestamps",
            "versions",
            "ephemeral owners",
            "container and TTL flags",
        ]

        compared = ["names", "data", "types (ephemeral or persistent)"]
        if self.rules.acl:
            compared.append("ACLs")
        compared.append("the next sequence number of znodes that have sequential children or none")
        return f"Compared: {listed(compared)}. Not compared: {listed(not_compared)}."

    def render_elements(self, job: CompareJob) -> Mapping[str, Markup]:
        if job.is_root_missing:
            return render_root_not_found(job, "found")

        rows, paging_context = read_result_page(job.records, self.page, PAGE_SIZE)
        results = fragment(
            "znodes/_compare_results.html", query=self, job=job, rows=rows, charsets=CHARSETS, **paging_context
        )
        return {
            "run": fragment("znodes/_compare_run.html", query=self, job=job, total=paging_context["total"]),
            "found": results,
        }


def parse_fields(fields: ValuesByField, clusters: VisibleClusters) -> tuple[CompareQuery | None, dict[str, str]]:
    """Return the query and the errors by field. The query is None if a field is invalid or a side is missing."""
    problem_by_field: dict[str, str] = {}
    left = _parse_side("left", fields, clusters, problem_by_field)
    right = _parse_side("right", fields, clusters, problem_by_field)

    ignored_paths = _split_lines(fields, "ignore")
    for pattern in ignored_paths:
        try:
            compile_ignored_path(pattern)
        except BadPattern as error:
            problem_by_field["ignore"] = f"Ignored paths: {error}"
    for name in ("acl", "ephemerals"):
        if _get_last_value(fields, name, "1") not in ("0", "1"):
            problem_by_field[name] = f"{name} must be 0 or 1."
    charset = _get_last_value(fields, "charset")
    if charset and charset not in CHARSETS:
        problem_by_field["charset"] = f"charset must be one of {', '.join(CHARSETS)}."
    if problem_by_field or left is None or right is None:
        return None, problem_by_field

    rules = IgnoreRules(
        paths=ignored_paths,
        fields=_split_lines(fields, "fields"),
        acl=_get_last_value(fields, "acl", "1") == "1",
        ephemerals=_get_last_value(fields, "ephemerals", "1") == "1",
    )
    page = parse_page_number(_get_last_value(fields, "page"))
    return CompareQuery(left=left, right=right, rules=rules, page=page, charset=charset), problem_by_field


def _parse_side(
    field: str, fields: ValuesByField, clusters: VisibleClusters, problem_by_field: dict[str, str]
) -> Subtree | None:
    text = _get_last_value(fields, field).strip()
    if not text:
        return None

    cluster_name, _, path = text.partition(":")
    cluster = clusters.get(cluster_name)
    if cluster is None:
        problem_by_field[field] = (
            f"{field.capitalize()}: cluster “{cluster_name[:MAX_QUOTED_NAME_CHARS]}” not found. Use CLUSTER:/path."
        )
        return None
    try:
        return Subtree(cluster, paths.from_text(path.strip() or "/"))
    except InvalidPath as error:
        problem_by_field[field] = f"{field.capitalize()}: {error}"
        return None


def _split_lines(fields: ValuesByField, field_name: str) -> tuple[str, ...]:
    """Return the distinct, non-empty lines of a field's values."""
    text = "\n".join(fields.get(field_name, []))
    lines = [line.strip() for line in text.splitlines() if line.strip()]
    return tuple(dict.fromkeys(lines))


def _get_last_value(fields: ValuesByField, field_name: str, default: str = "") -> str:
    """Return the value of a field. If it's repeated, the last one counts."""
    return fields.get(field_name, [default])[-1]


def read_typed_sides(fields: ValuesByField, cluster_names: Sequence[str]) -> dict[str, TypedSide]:
    """Return the cluster and the path of each side. A path can have a cluster prefix: "prod:/a"."""
    side_by_field = {}
    for path_field, cluster_field in CLUSTER_FIELD_BY_SIDE.items():
        text = _get_last_value(fields, path_field).strip()
        prefix, colon, path = text.partition(":")
        has_cluster_prefix = colon and (prefix in cluster_names or not text.startswith("/"))
        if has_cluster_prefix:
            side_by_field[path_field] = TypedSide(prefix, path.strip() or "/")
        else:
            side_by_field[path_field] = TypedSide(_get_last_value(fields, cluster_field), text)
    return side_by_field


def prefill_sides(side_by_field: Mapping[str, TypedSide], cluster_names: Sequence[str]) -> dict[str, TypedSide]:
    """Fill in missing form values: the path of the other side and, if possible, a different cluster."""
    left = _prefill_side(side_by_field["left"], side_by_field["right"], cluster_names)
    right = _prefill_side(side_by_field["right"], left, cluster_names)
    return {"left": left, "right": right}


def _prefill_side(side: TypedSide, opposite: TypedSide, cluster_names: Sequence[str]) -> TypedSide:
    # A past moment is most often compared with its own cluster.
    own_cluster_first = sorted(cluster_names, key=lambda name: name != to_cluster_name(opposite.cluster))
    other_clusters = (name for name in own_cluster_first if name != opposite.cluster)
    return TypedSide(
        cluster=side.cluster or next(other_clusters, opposite.cluster), path=side.path or opposite.path or "/"
    )


def _list_clusters(fields: ValuesByField, clusters: VisibleClusters) -> dict[str, str]:
    """Return the labels of the clusters that the form offers, by name."""
    requested_names = [side.cluster for side in read_typed_sides(fields, cluster_names=()).values()]
    return {cluster.name: cluster.label for cluster in clusters.list_with_past_moments(requested_names)}


def _join_sides(sides: Mapping[str, TypedSide]) -> dict[str, list[str]]:
    """Return the complete sides as fields: "prod:/a"."""
    return {field: [f"{side.cluster}:{side.path}"] for field, side in sides.items() if side.cluster and side.path}


def parse_request(request: web.Request) -> CompareQuery | None:
    """Return the query in the URL of an open page."""
    clusters = visible_to(request).clusters
    fields = Query(request).fields()
    sides = read_typed_sides(fields, list(_list_clusters(fields, clusters)))
    query, _ = parse_fields(fields | _join_sides(sides), clusters)
    return query


async def show_comparison(request: web.Request) -> web.StreamResponse:
    """GET /compare?left=prod:/a&right=staging:/a&ignore=&fields=&acl=&ephemerals=&charset=&page=&run=

    See run_page_crawl.
    """
    clusters = visible_to(request).clusters
    fields = Query(request, (*FORM_FIELDS, *CLUSTER_FIELD_BY_SIDE.values(), "charset", "page", "run")).fields()
    label_by_cluster = _list_clusters(fields, clusters)

    sides = read_typed_sides(fields, list(label_by_cluster))
    fields |= _join_sides(sides)
    query, problems = parse_fields(fields, clusters)

    return render(
        request,
        "znodes/compare.html",
        query=query,
        typed={name: "\n".join(fields.get(name, [])) for name in FORM_FIELDS},
        problems=problems,
        labels=label_by_cluster,
        sides=prefill_sides(sides, list(label_by_cluster)),
        has_files=bool(request.app[ZKDASH].config.folders),
        **await run_page_crawl(request, query),
    )
