"""URLs with a cluster's former name lead to its present one, for those who may see that cluster."""

from __future__ import annotations

import re
from collections.abc import Callable

from aiohttp import web
from aiohttp.typedefs import Handler
from yarl import URL

from zkdash.access.permissions import RequiredRole
from zkdash.common.selector_syntax import has_tag_syntax
from zkdash.web.core.permissions import get_required_role
from zkdash.web.core.urls import path_without_base
from zkdash.web.core.visibility import visible_to

_NAME = r"[A-Za-z0-9._-]+"
_NAME_IN_PATH = re.compile(rf"(?<=/clusters/){_NAME}(?=$|[/~])")
_NAMES_IN_LIST = re.compile(rf"(?:^|(?<=[,\s])){_NAME}(?=$|[,\s~])")
_NAME_BEFORE_PATH = re.compile(rf"^{_NAME}(?=$|[:~])")
_NAMES_BY_PARAMETER = {
    **dict.fromkeys(("cluster", "clusters", "in", "left_in", "right_in"), _NAMES_IN_LIST),
    **dict.fromkeys(("left", "right"), _NAME_BEFORE_PATH),
}
"""Where a parameter names clusters. After a ~ follows the rest of a past moment's name."""


def rename_clusters_in_url(url: URL, rename: Callable[[str], str]) -> URL:
    """Return a URL with each cluster's name passed through `rename`; an equal one if no name changes."""

    def rename_match(match: re.Match[str]) -> str:
        return rename(match[0])

    def rename_in_value(key: str, value: str) -> str:
        if key not in _NAMES_BY_PARAMETER or has_tag_syntax(value.partition(":")[0]):
            return value  # in a selector with tags, the same word may be a tag's value
        return _NAMES_BY_PARAMETER[key].sub(rename_match, value)

    parameters = [(key, rename_in_value(key, value)) for key, value in url.query.items()]
    if parameters != list(url.query.items()):
        url = url.with_query(parameters)
    path = _NAME_IN_PATH.sub(rename_match, url.raw_path, count=1)
    return url if path == url.raw_path else url.with_path(path, encoded=True, keep_query=True, keep_fragment=True)


@web.middleware
async def follow_renames(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Redirect from former names, except on public routes: there, the visitor's own permissions don't count."""
    if request.match_info.http_exception is None and get_required_role(request) is not RequiredRole.NOTHING:
        redirect_from_former_names(request)
    return await handler(request)


def redirect_from_former_names(request: web.Request) -> None:
    """Raise 307 if the URL has a former name. It isn't permanent, because the name may be used again."""

    def rename(name: str) -> str:
        return visible_to(request).clusters.find_present_name(name)

    url = request.rel_url
    if path_without_base(request).startswith("/api/"):
        url = url.without_query_params("cluster")  # that selects by former names, and many programs follow no redirect
    if rename_clusters_in_url(url, rename) != url:
        raise web.HTTPTemporaryRedirect(rename_clusters_in_url(request.rel_url, rename))
