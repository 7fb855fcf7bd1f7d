"""Selectors that people enter: in the fields of forms, and in the parameter `cluster`."""

from __future__ import annotations

from collections.abc import Sequence

from aiohttp import web

from zkdash.common.globs import unmatched
from zkdash.common.selectors import ClusterSelector, get_selector, is_plain_name, parse_selector
from zkdash.common.tags import ClusterIdentity
from zkdash.common.words import describe_excess
from zkdash.config.saving import MAX_VALUE_LENGTH
from zkdash.web.core.query import Query
from zkdash.web.core.visibility import VisibleClusters, visible_to


def read_selector_field(text: str, field: str, problems: dict[str, str]) -> tuple[str, ...]:
    """Return the items of a selector. If it's invalid, add the error to `problems`, and return none."""
    if len(text) > MAX_VALUE_LENGTH:
        problems[field] = f"Invalid selector: {describe_excess(len(text), MAX_VALUE_LENGTH)}."
        return ()
    try:
        items = parse_selector(text)
    except ValueError as error:
        problems[field] = f"Invalid selector: {error}."
        return ()

    if not items and text.replace(",", " ").strip():  # to many fields, none means all
        problems[field] = "Invalid selector: write names, patterns or tags."
    # Configuration files may have such items, but they don't exclude in every place.
    if exclusions := [item for item in items if item.startswith("!")]:
        problems[field] = f"Invalid selector: {unmatched(exclusions, (), 'cluster')}."
        return ()
    return items


def check_tags_for_access(
    selector: ClusterSelector, clusters: Sequence[ClusterIdentity], field: str, problems: dict[str, str]
) -> None:
    """Add an error to `problems` if a link or token with these tags may be misspelt, or would have no cluster."""
    if mismatch := selector.describe_mismatch(clusters):
        problems[field] = f"Check the tags ({mismatch})."
    elif not any(map(selector.matches_for_access, clusters)):
        cause = (
            "These tags were saved in the browser. They don't decide access here, because a configuration file also "
            "has clusters, or gives access to some."
            if all(cluster.is_saved for cluster in clusters if selector.matches(cluster))
            else "These tags come from included files or Kubernetes, so they don't decide access."
        )
        problems[field] = f"{cause} Choose the clusters by name, or let an admin trust their tags in [access]."


def select_clusters(request: web.Request) -> tuple[str, ...]:
    """Like `select_names`, for the parameter `cluster`. Raises 400."""
    problems: dict[str, str] = {}
    names = select_names(Query(request).fields().get("cluster", ()), visible_to(request).clusters, problems)
    if problems:
        raise web.HTTPBadRequest(text=problems["cluster"])
    return names


def select_names(values: Sequence[str], clusters: VisibleClusters, problems: dict[str, str]) -> tuple[str, ...]:
    """Return the names that the values of a parameter `cluster` select; none only if it's missing or empty.

    A name stays even if no such cluster is watched, because its records may still be stored. If nothing matches, the
    selector itself stands in as a name that no cluster has: to a filter, no names would mean all clusters.
    """
    text = ",".join(values)
    if not text.strip(","):
        return ()

    items = read_selector_field(text, "cluster", problems) or (text,)
    identities = clusters.identities()
    former_names = {name for cluster in identities for name in cluster.former_names}
    names = [item for item in items if is_plain_name(item) and item not in former_names]
    return tuple(dict.fromkeys((*names, *get_selector(items).select(identities)))) or items
