"""The page that compares two subtrees: GET /compare."""

from __future__ import annotations

from collections.abc import Hashable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from aiohttp import web
from markupsafe import Markup

from zkdash.common.moments import to_cluster_name
from zkdash.common.words import listed
from zkdash.features.znodes.crawls import Fields, parse_page_number, read_result_page, run_page_crawl
from zkdash.web.core import urls
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import fragment, render
from zkdash.web.core.visibility import VisibleClusters, visible_to
from zkdash.znodes.compare import CompareJob, IgnoreRules
from zkdash.znodes.patterns import BadPattern, MatchMode, compile_name_matcher
from zkdash.znodes.reader import ClusterReader
from zkdash.zookeeper import InvalidPath, paths

PAGE_SIZE = 50
"""The number of differences per page."""
FIELDS = ("left", "right", "ignore", "fields", "acl", "ephemerals")


CLUSTER_FIELDS = {"left": "left_in", "right": "right_in"}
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

    @property
    def key(self) -> Hashable:
        sides = ((cluster.key, path) for cluster, path in (self.left, self.right))
        return ("compare", *sides, self.rules)

    def create_job(self) -> CompareJob:
        return CompareJob(self.left, self.right, self.rules)

    def parameters(self, **changes: Any) -> dict[str, object]:
        """Return the query parameters with `changes` applied."""
        fields: dict[str, object] = {
            "left": self.left.address,
            "right": self.right.address,
            "ignore": list(self.rules.paths),
            "fields": list(self.rules.fields),
            "acl": None if self.rules.acl else "0",
            "ephemerals": None if self.rules.ephemerals else "0",
            "page": self.page if self.page > 1 else None,
        }
        return fields | changes

    def url(self, **changes: Any) -> str:
        """Return the URL of this page."""
        return urls.with_query(urls.url_for("/compare"), self.parameters(**changes))

    @property
    def scope(self) -> str:
        """What is and isn't compared, in sentences."""
        sides = (self.left, self.right)
        skipped = []
        if any(cluster.masks(path) for cluster, path in sides):
            skipped.append("masked secrets")
        if not all(cluster.may_see_all(path) for cluster, path in sides):
            skipped.append("znodes that you may not see")
        if self.rules.paths:
            skipped.append("the ignored paths")
        if self.rules.fields:
            skipped.append("the ignored fields")
        if not self.rules.ephemerals:
            skipped.append("ephemeral znodes")
        if not self.rules.acl:
            skipped.append("ACLs")
        skipped += ["times", "versions", "owners of ephemeral znodes", "whether a znode is a container or has a TTL"]

        compared = ["names", "data", "types (ephemeral or persistent)"]
        if self.rules.acl:
            compared.append("ACLs")
        compared.append("the next sequence number of znodes that have sequential children or none")
        return f"Compared: {listed(compared)}. Not compared: {listed(skipped)}."

    def render_elements(self, job: CompareJob) -> Mapping[str, Markup]:
        rows, position = read_result_page(job.records, self.page, PAGE_SIZE)
        results = fragment("znodes/_compare_results.html", query=self, job=job, rows=rows, **position)
        return {
            "run": fragment("znodes/_compare_run.html", query=self, job=job, total=position["total"]),
            "found": results,
        }


def parse_fields(fields: Fields, clusters: VisibleClusters) -> tuple[CompareQuery | None, dict[str, str]]:
    """Return the query and the errors by field. The query is None if a field is invalid or a side is missing."""
    problems: dict[str, str] = {}
    left = _parse_side("left", fields, clusters, problems)
    right = _parse_side("right", fields, clusters, problems)

    ignored_paths = _split_lines(fields, "ignore")
    for pattern in ignored_paths:
        try:
            compile_name_matcher(pattern, MatchMode.GLOB)
        except BadPattern as error:
            problems["ignore"] = f"Ignored paths: {error}"
    for name in ("acl", "ephemerals"):
        if _last_value(fields, name, "1") not in ("0", "1"):
            problems[name] = f"{name} must be 0 or 1."
    if problems or left is None or right is None:
        return None, problems

    rules = IgnoreRules(
        paths=ignored_paths,
        fields=_split_lines(fields, "fields"),
        acl=_last_value(fields, "acl", "1") == "1",
        ephemerals=_last_value(fields, "ephemerals", "1") == "1",
    )
    page = parse_page_number(_last_value(fields, "page"))
    return CompareQuery(left=left, right=right, rules=rules, page=page), problems


def _parse_side(field: str, fields: Fields, clusters: VisibleClusters, problems: dict[str, str]) -> Subtree | None:
    text = _last_value(fields, field).strip()
    if not text:
        return None

    name, _, path = text.partition(":")
    cluster = clusters.get(name)
    if cluster is None:
        problems[field] = f"{field.capitalize()}: there is no cluster “{name[:60]}”. Write CLUSTER:/path."
        return None
    try:
        return Subtree(cluster, paths.from_text(path.strip() or "/"))
    except InvalidPath as error:
        problems[field] = f"{field.capitalize()}: {error}"
        return None


def _split_lines(fields: Fields, name: str) -> tuple[str, ...]:
    """Return the distinct, non-empty lines of a field's values."""
    text = "\n".join(fields.get(name, []))
    lines = [line.strip() for line in text.splitlines() if line.strip()]
    return tuple(dict.fromkeys(lines))


def _last_value(fields: Fields, name: str, default: str = "") -> str:
    """Return the value of a field. If it's repeated, the last one counts."""
    return fields.get(name, [default])[-1]


def read_typed_sides(fields: Fields, cluster_names: Sequence[str]) -> dict[str, TypedSide]:
    """Return the cluster and the path of each side. A path can have a cluster prefix: "prod:/a"."""
    sides = {}
    for path_field, cluster_field in CLUSTER_FIELDS.items():
        text = _last_value(fields, path_field).strip()
        prefix, colon, path = text.partition(":")
        has_cluster_prefix = colon and (prefix in cluster_names or not text.startswith("/"))
        if has_cluster_prefix:
            sides[path_field] = TypedSide(prefix, path.strip() or "/")
        else:
            sides[path_field] = TypedSide(_last_value(fields, cluster_field), text)
    return sides


def prefill_sides(sides: Mapping[str, TypedSide], cluster_names: Sequence[str]) -> dict[str, TypedSide]:
    """Fill in missing form values: the path of the other side and, if possible, a different cluster."""
    left = _prefill_side(sides["left"], sides["right"], cluster_names)
    right = _prefill_side(sides["right"], left, cluster_names)
    return {"left": left, "right": right}


def _prefill_side(side: TypedSide, opposite: TypedSide, cluster_names: Sequence[str]) -> TypedSide:
    # A past moment is most often compared with its own cluster.
    own_cluster_first = sorted(cluster_names, key=lambda name: name != to_cluster_name(opposite.cluster))
    other_clusters = (name for name in own_cluster_first if name != opposite.cluster)
    return TypedSide(
        cluster=side.cluster or next(other_clusters, opposite.cluster), path=side.path or opposite.path or "/"
    )


def parse_request(request: web.Request) -> CompareQuery | None:
    """Return the query in the URL of an open page."""
    query, _ = parse_fields(Query(request).fields(), visible_to(request).clusters)
    return query


async def show_comparison(request: web.Request) -> web.StreamResponse:
    """GET /compare?left=prod:/a&right=staging:/a&ignore=&fields=&acl=&ephemerals=&page=&run= (see crawl_context)"""
    clusters = visible_to(request).clusters
    fields = Query(request, (*FIELDS, *CLUSTER_FIELDS.values(), "page", "run")).fields()
    requested_names = [side.cluster for side in read_typed_sides(fields, ()).values()]
    labels = {cluster.name: cluster.label for cluster in clusters.with_moments(requested_names)}

    sides = read_typed_sides(fields, list(labels))
    for field, side in sides.items():
        if side.cluster and side.path:
            fields[field] = [f"{side.cluster}:{side.path}"]
    query, problems = parse_fields(fields, clusters)

    return render(
        request,
        "znodes/compare.html",
        query=query,
        typed={name: "\n".join(fields.get(name, [])) for name in FIELDS},
        problems=problems,
        labels=labels,
        sides=prefill_sides(sides, list(labels)),
        **await run_page_crawl(request, query),
    )
