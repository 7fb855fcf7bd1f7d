"""Find the selectors and the names of clusters in the rows of links and tokens. Pure."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable

from yarl import URL

from zkdash.access.link_limits import Limit, parse_limit
from zkdash.access.sharing import read_address
from zkdash.access.token_limits import parse_limits
from zkdash.common.filter_text import has_cluster_filter, list_selector_items, list_words
from zkdash.common.selectors import ClusterSelector, get_selector
from zkdash.store.rows import Row


def read_selector_of_token(row: Row) -> ClusterSelector:
    return get_selector(tuple(json.loads(row["clusters"])))


def read_selector_of_link(row: Row) -> ClusterSelector:
    """Return the selector of a team view, or that in the filter of a live page."""
    if not row["team_scope"]:
        return get_selector(list_selector_items(_read_filter(row)))
    scope = json.loads(row["team_scope"])
    return get_selector((*scope.get("clusters", ()), *scope.get("patterns", ())))


def list_names_in_token(row: Row) -> set[str]:
    limits = (limit.where for limit in parse_limits(row["limits"] or "[]"))
    return read_selector_of_token(row).list_spelt_out() | _list_granted_names(limits)


def list_names_in_link(row: Row, known_names: Collection[str]) -> set[str]:
    """Return the clusters that a link names. A word in its filter only does if it's one of the known names."""
    if row["fixed"]:
        return set()  # a snapshot reads no cluster
    words = list_words(_read_filter(row))
    return {
        *json.loads(row["clusters"]),
        *read_selector_of_link(row).list_spelt_out(),
        *(name for name in known_names if name.lower() in words),
        *_list_granted_names(map(parse_limit, json.loads(row["limits"]))),
    }


def _read_filter(row: Row) -> str:
    url = URL(read_address(row), encoded=True)
    return url.query.get("q", "") if has_cluster_filter(url) and not row["fixed"] else ""


def _list_granted_names(limits: Iterable[Limit]) -> set[str]:
    names: set[str] = set()
    for limit in limits:
        names.update(*(get_selector(grant.clusters).list_spelt_out() for grant in limit if not grant.is_denial))
    return names
