"""Repair the rows that an older version has written into migrated tables. Delete this once OLDEST is 0042 or later."""

from sqlalchemy import text, update

from zkdash.common.team_paths import to_stored_paths
from zkdash.store.schema import EVENT_LACKS_PATHS, ROW_LACKS_PATHS, Connection, conditions, events, incidents, outages


async def fill_missing_paths(connection: Connection) -> None:
    """Give the root to rows about applications and znodes that have no paths, or every team would see them."""
    root = to_stored_paths(["/"])
    await connection.execute(update(events).where(text(EVENT_LACKS_PATHS)).values(paths=root))
    for table in (conditions, incidents, outages):
        await connection.execute(update(table).where(text(ROW_LACKS_PATHS)).values(paths=root))
