"""Selectors that people enter: in the fields of forms, and in the parameter `cluster`."""

from __future__ import annotations

from aiohttp import web

from zkdash.common.selector_syntax import has_tag_syntax
from zkdash.common.selectors import get_selector, is_plain_name, parse_selector
from zkdash.web.core.query import Query
from zkdash.web.core.visibility import visible_to


def read_selector_field(text: str, field: str, problems: dict[str, str]) -> tuple[str, ...]:
    """Return the items of a selector. If it's invalid, add the error to `problems`, and return none."""
    try:
        return parse_selector(text)
    except ValueError as error:
        problems[field] = f"Invalid selector: {error}."
        return ()


def select_clusters(request: web.Request) -> tuple[str, ...]:
    """Return the names that the parameter `cluster` selects; none only if it's missing or empty. Raises 400.

    A name stays even if no such cluster is watched, because its records may still be stored. If nothing else matches,
    the selector itself stands in as a name, which no cluster has: to a filter, no names would mean all clusters.
    """
    query = Query(request)
    items = tuple(dict.fromkeys(query.texts("cluster")))
    text = ", ".join(query.fields().get("cluster", ()))
    if has_tag_syntax(text):
        problems: dict[str, str] = {}
        items = read_selector_field(text, "cluster", problems)
        if problems:
            raise web.HTTPBadRequest(text=problems["cluster"])
    if not items:
        return ()

    clusters = visible_to(request).clusters.identities()
    former_names = {name for cluster in clusters for name in cluster.former_names}
    names = [item for item in items if is_plain_name(item) and item not in former_names]
    return tuple(dict.fromkeys((*names, *get_selector(items).select(clusters)))) or items
