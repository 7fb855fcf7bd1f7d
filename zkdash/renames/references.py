"""Put a cluster's new name into the rows that refer to it: selectors, URLs and JSON. Pure.

Each function for a table gets a row, and returns new values for its columns.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence

from yarl import URL

from zkdash.access.link_limits import Limit, parse_limit
from zkdash.access.token_limits import format_limits, parse_limits
from zkdash.common.filter_text import change_selector, has_cluster_filter
from zkdash.common.selector_edits import replace_name
from zkdash.common.selector_syntax import Requirement, has_tag_syntax
from zkdash.common.selectors import Reading, get_selector
from zkdash.common.tags import NAME_KEY
from zkdash.store.rows import Row
from zkdash.timeline.renames import Rename
from zkdash.web.core.former_names import rename_clusters_in_url


def rename_in_silence(rename: Rename, row: Row) -> Row:
    matchers = json.loads(row["matchers"])
    renamed = dict(matchers)
    for name in matchers.keys() & {"clusters", "labels"}:  # without a label, a cluster's name counts as one
        renamed[name] = rename_in_selector(rename, matchers[name])
    return {} if renamed == matchers else {"matchers": json.dumps(renamed)}


def rename_in_token(rename: Rename, row: Row) -> Row:
    items = json.loads(row["clusters"])
    renamed = rename_in_selector(rename, items)
    return {} if renamed == items else {"clusters": json.dumps(renamed)}


def rename_in_removed_clusters(rename: Rename, row: Row) -> Row:
    """A cluster that a link or token leaves out stays left out under its new name."""
    address_by_name = json.loads(row["removed_clusters"])
    if rename.former_name in address_by_name:
        address_by_name[rename.name] = address_by_name.pop(rename.former_name)
    return {"removed_clusters": json.dumps(address_by_name)}


def rename_in_saved_view(rename: Rename, row: Row) -> Row:
    return {"address": rename_in_url(rename, row["address"], Reading.AS_WRITTEN)}


def rename_in_public_note(rename: Rename, row: Row) -> Row:
    cluster, space, pages = row["destination"].partition(" ")
    return {"destination": f"{rename.name}{space}{pages}"} if cluster == rename.former_name else {}


def rename_in_outage(rename: Rename, row: Row) -> Row:
    """An ongoing record also has the conditions of other paths of its ensemble."""
    conditions = [[*_replace_name(rename, [cluster]), *rest] for cluster, *rest in json.loads(row["conditions"])]
    return {"conditions": json.dumps(conditions)}


def rename_in_share(rename: Rename, row: Row) -> Row:
    changes = {"address": rename_in_url(rename, row["address"], is_of_snapshot=row["fixed"])}
    if row["team_scope"]:
        scope = json.loads(row["team_scope"])
        renamed = {key: rename_in_selector(rename, scope[key]) for key in scope.keys() & {"clusters", "patterns"}}
        if scope | renamed != scope:
            changes["team_scope"] = json.dumps(scope | renamed)

    shown_clusters = json.loads(row["clusters"])
    if rename.former_name in shown_clusters:
        changes["clusters"] = json.dumps(_replace_name(rename, shown_clusters))
        if row["seen"]:
            changes["seen"] = _rename_in_grants(rename, row["seen"], shown_clusters)
    return changes


def _rename_in_grants(rename: Rename, stored: str, shown_clusters: Sequence[str]) -> str:
    """Return the grants of a snapshot with names for their patterns, which may treat the new name differently."""
    grants = []
    for is_denial, patterns, paths in json.loads(stored):
        covered = filter(get_selector(tuple(patterns)).matches_name, shown_clusters)
        grants.append((is_denial, _replace_name(rename, covered), paths))
    return json.dumps(grants)


def rename_in_link_limits(rename: Rename, row: Row) -> Row:
    changes = {"limits": json.dumps([_rename_in_limit(rename, parse_limit(one)) for one in json.loads(row["limits"])])}
    if row["owner_grants"]:
        changes["owner_grants"] = json.dumps(_rename_in_limit(rename, parse_limit(json.loads(row["owner_grants"]))))
    return changes


def rename_in_token_limits(rename: Rename, row: Row) -> Row:
    if not row["limits"]:
        return {}
    limits = (limit._replace(where=_rename_in_limit(rename, limit.where)) for limit in parse_limits(row["limits"]))
    return {"limits": format_limits(limits)}


def _rename_in_limit(rename: Rename, limit: Limit) -> Limit:
    """As in the configuration, a denial follows its cluster, and a grant only if it spells out the former name."""
    grants = []
    for grant in limit:
        reading = Reading.WIDE if grant.is_denial else Reading.NARROW
        grants.append(grant._replace(clusters=tuple(rename_in_selector(rename, grant.clusters, reading))))
    return tuple(dict.fromkeys(grants))


def _replace_name(rename: Rename, names: Iterable[str]) -> list[str]:
    return list(dict.fromkeys(rename.name if name == rename.former_name else name for name in names))


def rename_in_selector(rename: Rename, items: Sequence[str], reading: Reading = Reading.NARROW) -> list[str]:
    return replace_name(items, rename.former_name, rename.name, reading)


def rename_in_url(
    rename: Rename, stored: str, reading: Reading = Reading.NARROW, *, is_of_snapshot: bool = False
) -> str:
    """Return the URL of a page with the new name wherever it names the cluster. Other URLs stay exactly as they are.

    The filter of a snapshot stays, because its content has the former name.
    """
    url = URL(stored, encoded=True)
    renamed = rename_clusters_in_url(url, lambda name: _replace_name(rename, [name])[0])

    parameters = []
    for (key, value), renamed_value in zip(url.query.items(), renamed.query.values(), strict=True):
        is_filter = key == "q" and not is_of_snapshot and has_cluster_filter(url)
        if is_filter and value == rename.former_name:  # as a word, the new name could also be a part of other names
            renamed_value = str(Requirement(NAME_KEY, (f"*{value}*", rename.name)))
        elif is_filter:
            renamed_value = change_selector(value, lambda items: rename_in_selector(rename, items, reading))
        elif key == "cluster" and has_tag_syntax(value):
            renamed_value = rename_in_selector(rename, [value], reading)[0]
        parameters.append((key, renamed_value))
    if parameters != list(renamed.query.items()):
        renamed = renamed.with_query(parameters)
    return stored if renamed == url else str(renamed)
