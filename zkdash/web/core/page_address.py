"""The URLs of pages: which page one opens, and whether a user can see everything that it names."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from itertools import product

from aiohttp import web
from yarl import URL

from zkdash.access.permissions import Permissions
from zkdash.web.core.urls import site_url_for
from zkdash.web.core.visibility import visible_to
from zkdash.zookeeper import InvalidPath
from zkdash.zookeeper.paths import from_text

MAX_PAGE_URL_LENGTH = 4000
CLUSTER_PARAMETERS = ("cluster", "clusters")
PATH_PARAMETERS = ("path", "root")
COMPARISON_SIDES = ("left", "right")
PARAMETERS_WITH_NAMES = frozenset((*CLUSTER_PARAMETERS, *PATH_PARAMETERS, *COMPARISON_SIDES, "left_in", "right_in"))
"""The query parameters that name a cluster, a znode, or both."""
COMMON_PARAMETERS_WITHOUT_NAMES = (
    "before", "by", "from", "group", "limit", "metric", "only", "page", "range", "server", "sort", "start", "state",
    "text", "to", "view",
)  # fmt: skip
PARAMETERS_WITHOUT_NAMES: web.AppKey[Collection[str]] = web.AppKey("parameters without names")
"""The query parameters that never contain names of clusters or znodes: the common ones, and those that features add.
All others are free text."""
CLUSTER_PAGE_FIELDS = ("name", "path", "server", "app")
"""The placeholders in the URLs of a cluster's pages. Others are the id of a record, such as an incident."""
NON_PAGE_PREFIXES = ("/api/", "/s/", "/live", "/static/", "/metrics", "/healthz", "/readyz", "/favicon")


@dataclass(frozen=True, slots=True)
class PageAddress:
    """The parameters in the path and the query of a page's URL."""

    fields: Mapping[str, str]
    query: Mapping[str, list[str]]
    parameters_without_names: Collection[str] = ()

    def is_visible_to(self, permissions: Permissions, clusters: Iterable[str], *, typed_by_them: bool = False) -> bool:
        """Return whether the user may see everything that the URL names. `clusters` are those that they can see.

        Free text, such as a search, may mention anything in the named clusters and below the named znodes. Unless the
        user typed it, it therefore requires access to all of that. URLs of single records (an event, a silence) don't
        say which clusters they are about, so they require access to everything or the role admin.
        """
        if permissions.sees_everything:
            return True
        is_single_record = any(field not in CLUSTER_PAGE_FIELDS for field in self.fields)
        if is_single_record and not permissions.is_admin:
            return False

        try:
            znodes = self.list_znodes()
            paths = self._list_paths()
        except InvalidPath:
            return False

        has_free_text = not self.query.keys() <= PARAMETERS_WITH_NAMES.union(self.parameters_without_names)
        if has_free_text and not typed_by_them:
            return bool(znodes) and all(permissions.sees_whole(cluster, path) for cluster, path in znodes)

        if not znodes:  # it names no cluster, so it's about all of them
            znodes = list(product(clusters, paths))
        return bool(znodes) and all(permissions.sees_name(cluster, path) for cluster, path in znodes)

    def list_znodes(self) -> list[tuple[str, str]]:
        """Return the (cluster, path) pairs that the URL names. Raises InvalidPath."""
        znodes: list[tuple[str, str]] = []
        for cluster in self._list_clusters():
            znodes += [(cluster, path) for path in self._list_paths()]

        for side in COMPARISON_SIDES:
            selected_cluster = self.query.get(f"{side}_in", [""])[-1]
            texts = self.query.get(side, ())
            znodes += [_parse_comparison_side(text, selected_cluster) for text in texts if text.strip()]
        return znodes

    def _list_clusters(self) -> list[str]:
        names = [self.fields.get("name", "")]
        for parameter in CLUSTER_PARAMETERS:
            for text in self.query.get(parameter, ()):
                names += [name.strip() for name in text.split(",")]
        return [name for name in names if name]

    def _list_paths(self) -> list[str]:
        texts = [self.fields["path"]] if self.fields.get("path") else []
        for parameter in PATH_PARAMETERS:
            texts += self.query.get(parameter, [])
        return [from_text(text) for text in texts] or ["/"]


def _parse_comparison_side(text: str, selected_cluster: str) -> tuple[str, str]:
    """Return the cluster and path of one side of a comparison: "prod:/a", or "/a" in the cluster `selected_cluster`.

    Raises InvalidPath.
    """
    cluster, colon, path = text.strip().partition(":")
    if selected_cluster and (text.startswith("/") or not colon):
        return selected_cluster, from_text(text)
    return cluster, from_text(path)


async def resolve_page(request: web.Request, address: str) -> PageAddress | None:
    """Return the page at a URL without base_path; None if it isn't one of zkdash's pages."""
    is_local = address.startswith("/") and not address.startswith("//")
    if not is_local or address.startswith(NON_PAGE_PREFIXES) or len(address) > MAX_PAGE_URL_LENGTH:
        return None
    if "\\" in address or not address.isprintable():
        return None

    try:
        url = URL(site_url_for(address), encoded=True)
        match = await request.app.router.resolve(request.clone(method="GET", rel_url=url))
    except ValueError:
        return None
    if match.http_exception is not None:
        return None
    query = {name: url.query.getall(name) for name in url.query}
    return PageAddress(dict(match), query, request.app[PARAMETERS_WITHOUT_NAMES])


async def is_page_visible(
    request: web.Request, address: str, permissions: Permissions, *, typed_by_them: bool = False
) -> bool:
    """Return whether a user with these permissions can see everything that a page's URL names."""
    clusters = filter(permissions.sees_cluster, visible_to(request).clusters.names())  # lazy: most pages don't need it
    page = await resolve_page(request, address)
    return page is not None and page.is_visible_to(permissions, clusters, typed_by_them=typed_by_them)


async def is_page(request: web.Request, address: str) -> bool:
    """Return whether a URL without base_path is one of zkdash's pages."""
    return await resolve_page(request, address) is not None
