"""The condition for the rows that concern a reader: the twin of `common.team_paths.concerns` in SQL."""

from collections import defaultdict
from collections.abc import Mapping
from functools import lru_cache

from sqlalchemy import ColumnElement, FromClause, false, func, or_, true

from zkdash.common.team_paths import list_parts_that_concern

type Teams = Mapping[str, tuple[str, ...]]
"""A reader's paths, for each cluster in which they are limited to some."""


def concerns_teams(table: FromClause, teams: Teams | None) -> ColumnElement[bool]:
    """Return the condition for a table with the columns `cluster` and `paths`."""
    return _build_condition(table, frozenset(teams.items())) if teams else true()


@lru_cache(maxsize=1024)
def _build_condition(table: FromClause, teams: frozenset[tuple[str, tuple[str, ...]]]) -> ColumnElement[bool]:
    clusters_by_team = defaultdict(list)
    for cluster, team in sorted(teams):
        clusters_by_team[team].append(cluster)

    cluster_column, paths = table.c.cluster, table.c.paths
    alternatives = [paths == "", cluster_column.not_in([cluster for cluster, _ in teams])]
    for team, clusters in clusters_by_team.items():
        # In SQLite, LIKE would ignore case.
        has_part = (func.replace(paths, part, "") != paths for part in list_parts_that_concern(team))
        alternatives.append(cluster_column.in_(clusters) & or_(false(), *has_part))
    return or_(*alternatives)
