from itertools import combinations

from sqlalchemy import insert, select

from zkdash.common.team_paths import concerns, to_stored_paths
from zkdash.store.schema import conditions
from zkdash.store.teams import concerns_teams

PATHS = ["/", "/a", "/A", "/ab", "/a/b", "/a/*", "/*", "/b/a", "/a%", "/a_", "/ä"]
STORED = ["", *(to_stored_paths(pair) for pair in combinations(PATHS, 2)), *(to_stored_paths([one]) for one in PATHS)]


async def test_sql_agrees_with_python_and_only_limits_the_clusters_of_the_teams(store):
    same = dict.fromkeys(("rule", "severity", "cause", "reason", "changes"), "") | {"since": 0, "event_id": 0}
    rows = [
        same | {"cluster": cluster, "subject": str(number), "paths": paths, "present": True}
        for cluster in ("shared", "other", "whole")
        for number, paths in enumerate(STORED)
    ]

    async def add(connection):
        await connection.execute(insert(conditions), rows)

    async def find(connection, teams):
        query = select(conditions.c.cluster, conditions.c.subject).where(concerns_teams(conditions, teams))
        return set(map(tuple, await connection.execute(query)))

    await store.write(add)
    for team in [(), ("/a",), ("/a/b/c",), ("/a%", "/ä"), ("/a_",), ("/b",)]:
        teams = {"shared": team, "other": ("/ab",)}
        expected = {
            (row["cluster"], row["subject"]) for row in rows if concerns(row["paths"], teams.get(row["cluster"]))
        }
        assert await store.read(find, teams) == expected, team
