"""Read from the history where the servers were when zkdash last saw them."""

from __future__ import annotations

from sqlalchemy import func, select

from zkdash.common.spans import MINUTE_MS
from zkdash.features.data_loss.positions import FOLLOWING_ROLES, LEADING_ROLES, Position
from zkdash.store.queries import fetch
from zkdash.store.schema import Connection, probed_servers, samples

MAX_LAG_BEHIND_NEWEST_MS = MINUTE_MS
"""A server whose last sample is this much older than its cluster's newest had stopped serving before the others."""


async def read_last_positions(connection: Connection) -> dict[str, dict[str, Position]]:
    """Return the last stored positions, by cluster and server.

    Servers that had stopped serving before the others are left out: theirs may be from before a known loss.
    """
    history = samples.alias("history").c
    serving_roles = [role.value for role in (*LEADING_ROLES, *FOLLOWING_ROLES)]
    last_served_at = select(func.max(history.at)).where(
        history.server_id == probed_servers.c.id, history.zxid.is_not(None), history.role.in_(serving_roles)
    )
    # Without MATERIALIZED, SQLite would look for the last time again for each sample.
    select_last_served = select(probed_servers, last_served_at.scalar_subquery().label("at"))
    last_served_by_server = select_last_served.cte().prefix_with("MATERIALIZED")
    query = (
        select(
            last_served_by_server.c.cluster,
            last_served_by_server.c.server,
            last_served_by_server.c.at,
            samples.c.zxid,
            samples.c.znode_count,
        )
        .join_from(
            last_served_by_server,
            samples,
            (samples.c.server_id == last_served_by_server.c.id) & (samples.c.at == last_served_by_server.c.at),
        )
        .order_by(last_served_by_server.c.at.desc())
    )

    newest_at_by_cluster: dict[str, int] = {}
    positions_by_cluster: dict[str, dict[str, Position]] = {}
    for row in await fetch(connection, query):
        newest_at = newest_at_by_cluster.setdefault(row["cluster"], row["at"])  # the newest row comes first
        served_until_the_end = newest_at - row["at"] < MAX_LAG_BEHIND_NEWEST_MS
        if served_until_the_end:
            positions_by_cluster.setdefault(row["cluster"], {})[row["server"]] = Position(
                row["zxid"], row["znode_count"]
            )
    return positions_by_cluster
