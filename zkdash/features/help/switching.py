"""Switching from a cluster's page to the same page of another cluster."""

from __future__ import annotations

from urllib.parse import parse_qsl, urlencode

from zkdash.web.core import menus, urls

KEPT_PARAMETERS = frozenset({"path", "range", "from", "to", "tab", "show", "state", "metric"})
"""Those that mean the same in every cluster. Others name its servers, clients or events."""


def url_for_same_page(cluster: str, url: str) -> str:
    """Return the URL of the same tab in another cluster, with the same znode and time range.

    `url` has no base_path. The page of one server, client or application leads to the tab that lists them.
    """
    path, _, query = url.partition("?")
    parameters = [(name, value) for name, value in parse_qsl(query) if name in KEPT_PARAMETERS]
    if path == "/timeline":
        return f"{urls.url_for(path)}?{urlencode([('cluster', cluster), *parameters])}"

    path_within_cluster = "/".join(path.split("/")[3:])  # after /clusters/NAME/
    tab, _, subpath = path_within_cluster.partition("/")
    cluster_url = urls.url_for_cluster(cluster)
    tab_url = f"{cluster_url}/{tab}"
    if not any(item.href == tab_url for item in menus.list_cluster_pages(cluster)):
        return cluster_url
    if tab == "znodes" and subpath:
        tab_url += f"/{subpath}"
    return f"{tab_url}?{urlencode(parameters)}" if parameters else tab_url
