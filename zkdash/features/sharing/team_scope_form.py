"""The fields of the Share form that say what a team view shows."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

from zkdash.access.permissions import Permissions
from zkdash.access.sharing import TeamScope
from zkdash.common.selector_edits import exclude_present_names
from zkdash.common.selectors import get_selector
from zkdash.common.tags import ClusterIdentity
from zkdash.config.saving import MAX_VALUE_LENGTH
from zkdash.web.core.selectors import check_tags_for_access, read_selector_field
from zkdash.zookeeper import InvalidPath, paths

MAX_PATTERNS = 20
MAX_PATTERN_LENGTH = 200
MAX_PATHS = 20
SEVERAL_PATHS = re.compile(r"[\s,;]/")


def parse_team_scope(
    typed: Mapping[str, str], operated: Sequence[ClusterIdentity], permissions: Permissions, problems: dict[str, str]
) -> TeamScope:
    """Return the scope in the form, and add its errors to `problems`.

    `operated` are the clusters that the user may share, and `permissions` those that they have as an operator.
    """
    if typed["choose"] == "pattern":
        scope = TeamScope(patterns=_parse_patterns(typed["pattern"], operated, problems))
    else:
        scope = TeamScope(clusters=_parse_chosen_clusters(typed["clusters"], operated, problems))
    if not typed["znodes"]:
        return scope

    znode_paths = _parse_paths(typed["paths"], problems)
    clusters = scope.list_clusters(operated)
    for path in znode_paths:
        if clusters and not any(permissions.sees_name(cluster, path) for cluster in clusters):
            problems["paths"] = f"You can't share {path}: that requires the operator role on it."
    return TeamScope(scope.clusters, scope.patterns, znode_paths)


def _parse_chosen_clusters(text: str, operated: Sequence[ClusterIdentity], problems: dict[str, str]) -> tuple[str, ...]:
    names = tuple(dict.fromkeys(filter(None, text.split(","))))
    refused = [name for name in names if name not in {cluster.name for cluster in operated}]
    if not names:
        problems["clusters"] = "Choose at least one cluster."
    elif refused:
        problems["clusters"] = f"Cluster “{refused[0]}” not found, or you don't have the operator role on it."
    return names


def _parse_patterns(text: str, operated: Sequence[ClusterIdentity], problems: dict[str, str]) -> tuple[str, ...]:
    patterns = read_selector_field(text, "pattern", problems)
    selector = get_selector(patterns)
    if not patterns:
        problems.setdefault("pattern", "Enter a pattern for cluster names, such as kafka-*, or tags, such as env=prod.")
    elif len(patterns) > MAX_PATTERNS or len(text) > MAX_PATTERNS * MAX_PATTERN_LENGTH:
        problems["pattern"] = f"Enter at most {MAX_PATTERNS} short patterns."
    elif selector.has_tags:
        check_tags_for_access(selector, operated, "pattern", problems)
    else:
        for pattern in patterns:
            if not TeamScope(patterns=(pattern,)).list_clusters(operated):
                problems["pattern"] = (
                    f"“{pattern}” matches no cluster that you can share. Patterns match whole names, not labels, "
                    "and * stands for any text."
                )
    return exclude_present_names(patterns, operated)


def _parse_paths(text: str, problems: dict[str, str]) -> tuple[str, ...]:
    lines = [line.strip() for line in text.splitlines() if line.strip()]
    if not lines:
        problems["paths"] = "Enter a path, such as /kafka, or / for all znodes."
    elif len(lines) > MAX_PATHS:
        problems["paths"] = f"Enter at most {MAX_PATHS} paths."
    elif len(text) > MAX_VALUE_LENGTH:
        problems["paths"] = f"Enter at most {MAX_VALUE_LENGTH:,} characters."
    elif any(not line.startswith("/") or SEVERAL_PATHS.search(line) for line in lines):
        problems["paths"] = "Enter one path per line, starting with /."
    elif any(line.endswith("*") for line in lines):
        problems["paths"] = "Enter paths without *. A path includes all znodes below it."
    else:
        try:
            return tuple(dict.fromkeys(map(paths.from_text, lines)))
        except InvalidPath as error:
            problems["paths"] = str(error)
    return ()
