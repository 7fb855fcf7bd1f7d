"""Queries on sessions, tokens, the audit log, share links and saved views."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass

from sqlalchemy import Column, ColumnElement, Table, delete, func, insert, literal, or_, select, update

from zkdash.store.queries import delete_first, fetch, update_row
from zkdash.store.rows import Row
from zkdash.store.schema import Connection, audit, saved_views, sessions, shares, tokens

NO_EXPIRY = 253_370_764_800_000
"""The `expires_at` of a team view that lasts until it's revoked. It's in the year 9999, so it's still a valid date."""
_VIEW_ORDER = (saved_views.c.pinned.desc(), saved_views.c.name, saved_views.c.id)
_OWNER_COLUMNS = ((sessions, sessions.c.who), (tokens, tokens.c.who), (shares, shares.c.made_by))


@dataclass(frozen=True, slots=True)
class AuditFilter:
    """Which audit entries to return. Empty and None match all. Times are UTC ms; `before` is an id."""

    who: tuple[str, ...] = ()
    actions: tuple[str, ...] = ()
    clusters: tuple[str, ...] = ()
    since: int | None = None
    until: int | None = None
    before: int | None = None
    former_names: tuple[tuple[str, int], ...] = ()
    """Further names for `clusters`, each with the time until which it counts."""


async def find_spellings(
    connection: Connection, column: Column[str], names: Collection[str], normalize: Callable[[str], str]
) -> list[str]:
    """Return how the names of these users are spelled in a column. `normalize` returns the same for each spelling."""
    normalized_names = {normalize(name) for name in names}
    stored_names = await connection.scalars(select(column).distinct())
    return [name for name in stored_names if normalize(name) in normalized_names]


async def find_audit_entries(connection: Connection, filters: AuditFilter, limit: int) -> list[Row]:
    """Return the audit entries that match the filter, newest first."""
    query = select(audit)
    if filters.who:
        query = query.where(audit.c.who.in_(await find_spellings(connection, audit.c.who, filters.who, str.casefold)))
    if filters.actions:
        query = query.where(audit.c.action.in_(filters.actions))
    if filters.clusters:
        had_name = [(audit.c.cluster == name) & (audit.c.at <= until) for name, until in filters.former_names]
        query = query.where(or_(audit.c.cluster.in_(filters.clusters), *had_name))
    if filters.since is not None:
        query = query.where(audit.c.at >= filters.since)
    if filters.until is not None:
        query = query.where(audit.c.at < filters.until)
    if filters.before is not None:
        query = query.where(audit.c.id < filters.before)
    return await fetch(connection, query.order_by(audit.c.id.desc()).limit(limit))


async def prune_audit_entries(connection: Connection, before: int, limit: int) -> int:
    """Delete up to `limit` audit entries older than `before`. Returns the number deleted."""
    return await delete_first(connection, audit.c.at, audit.c.at < before, limit=limit)


async def find_views(
    connection: Connection, owner: str, limit: int, normalize: Callable[[str], str] = str
) -> list[Row]:
    """Return the saved views of the team and of `owner`: pinned views first, then sorted by name."""
    spellings = await find_spellings(connection, saved_views.c.owner, [owner], normalize)
    is_visible = saved_views.c.owner.in_(["", *spellings])
    return await fetch(connection, select(saved_views).where(is_visible).order_by(*_VIEW_ORDER).limit(limit))


async def find_views_of_everybody(connection: Connection, limit: int) -> list[Row]:
    """Return all saved views: pinned views first, then sorted by name."""
    return await fetch(connection, select(saved_views).order_by(*_VIEW_ORDER).limit(limit))


async def count_views(connection: Connection, owner: str, normalize: Callable[[str], str] = str) -> int:
    """Return the number of saved views that `owner` has; "" is the team."""
    is_owned = saved_views.c.owner.in_(await find_spellings(connection, saved_views.c.owner, [owner], normalize))
    query = select(func.count()).select_from(saved_views).where(is_owned)
    return int((await connection.execute(query)).scalar_one())


async def find_shares(
    connection: Connection, made_by: str | None, now: int, limit: int, normalize: Callable[[str], str] = str
) -> list[Row]:
    """Return the share links of one person or of everybody, without expired previews.

    The newest come first, but all that have ended come last, so that they can't displace one that still works.
    """
    has_ended = shares.c.revoked_at.is_not(None) | (shares.c.expires_at <= now)
    query = (
        select(shares)
        .where(or_(~shares.c.is_preview, shares.c.expires_at > now))
        .order_by(has_ended, shares.c.id.desc())
        .limit(limit)
    )
    if made_by is not None:
        spellings = await find_spellings(connection, shares.c.made_by, [made_by], normalize)
        query = query.where(shares.c.made_by.in_(spellings))
    return await fetch(connection, query)


async def find_team_views(connection: Connection, now: int) -> list[Row]:
    """Return the team views that have neither expired nor been revoked, without previews, oldest first."""
    is_working = shares.c.revoked_at.is_(None) & (shares.c.expires_at > now) & ~shares.c.is_preview
    query = select(shares).where(shares.c.team_scope.is_not(None), is_working).order_by(shares.c.id)
    return await fetch(connection, query)


async def find_views_without_expiry(connection: Connection) -> list[Row]:
    return await fetch(connection, select(shares).filter_by(expires_at=NO_EXPIRY, revoked_at=None))


async def find_unrevoked_links(connection: Connection) -> list[Row]:
    """Return the share links that aren't revoked, without the content of snapshots."""
    columns = [column for column in shares.c if column is not shares.c.content]
    return await fetch(connection, select(*columns, literal("").label("content")).where(shares.c.revoked_at.is_(None)))


async def find_lasting_shares(connection: Connection) -> list[Row]:
    """Like `find_unrevoked_links`, without previews."""
    return [row for row in await find_unrevoked_links(connection) if not row["is_preview"]]


async def change_share(connection: Connection, share_id: int, expected: Row, changes: Row) -> bool:
    """Change a share link. Returns False if it's revoked, or its columns no longer have the expected values."""
    statement = update(shares).where(shares.c.revoked_at.is_(None)).filter_by(id=share_id, **expected)
    return (await connection.execute(statement.values(**changes))).rowcount > 0


async def count_share_visits(connection: Connection, share_id: int, count: int, last_at: int) -> None:
    """Add to a share link's visit counter."""
    await update_row(connection, shares, share_id, opened=shares.c.opened + count, opened_at=last_at)


async def revoke_share(connection: Connection, share_id: int, at: int, by: str) -> bool:
    """Revoke a share link. Returns False if it had already been revoked."""
    statement = update(shares).where(shares.c.id == share_id, shares.c.revoked_at.is_(None))
    return (await connection.execute(statement.values(revoked_at=at, revoked_by=by, content=""))).rowcount > 0


async def release_share(connection: Connection, share_id: int, seen: str, masking: str) -> None:
    """Let a link work that was revoked by an upgrade, or whose snapshot was held back."""
    await update_row(connection, shares, share_id, revoked_at=None, revoked_by="", seen=seen, masking=masking)


async def find_unrevoked_shares(connection: Connection, via: str, made_before: int) -> list[Row]:
    """Return the id, title and creator of the share links that work or can be extended, and are older than a time."""
    conditions = (shares.c.via == via, shares.c.made_at < made_before, shares.c.revoked_at.is_(None))
    query = select(shares.c.id, shares.c.title, shares.c.made_by).where(*conditions)
    return await fetch(connection, query)


async def prune_shares(connection: Connection, before: int, limit: int) -> int:
    """Delete up to `limit` share links that ended before a given time. Returns the number deleted."""
    has_ended = (shares.c.expires_at < before) | ((shares.c.expires_at == NO_EXPIRY) & (shares.c.revoked_at < before))
    return await delete_first(connection, shares.c.id, has_ended, limit=limit)


async def add_row(connection: Connection, table: Table, row: Row) -> None:
    await connection.execute(insert(table), [dict(row)])


async def put_row(connection: Connection, table: Table, row: Row) -> None:
    """Add a row, or replace it if an earlier attempt has succeeded unnoticed."""
    await remove_rows(connection, table, [row["id"]])
    await add_row(connection, table, row)


async def all_rows(connection: Connection, table: Table) -> list[Row]:
    return await fetch(connection, select(table).order_by(table.c.created_at))


async def find_ended_sessions(connection: Connection, ids: Collection[str], now: int, unused_since: int) -> list[str]:
    """Return the ids of sessions that have expired or haven't been used since a given time."""
    has_ended = or_(sessions.c.ends_at <= now, sessions.c.seen_at <= unused_since)
    return list(await connection.scalars(select(sessions.c.id).where(sessions.c.id.in_(ids), has_ended)))


async def has_other_groups(
    connection: Connection, user: str, via: str, groups: str, normalize: Callable[[str], str]
) -> bool:
    """Return whether `change_groups` would change anything."""
    for table, owner in _OWNER_COLUMNS:
        query = select(owner).distinct().where(_was_created_via(table, via), table.c.groups != groups)
        if normalize(user) in map(normalize, await connection.scalars(query)):
            return True
    return False


async def change_groups(
    connection: Connection, user: str, via: str, groups: str, normalize: Callable[[str], str] = str
) -> None:
    """Update the user's groups (JSON) in their sessions, tokens and share links."""
    for table, owner in _OWNER_COLUMNS:
        names = await find_spellings(connection, owner, [user], normalize)
        conditions = (owner.in_(names), _was_created_via(table, via), table.c.groups != groups)
        await connection.execute(update(table).where(*conditions).values(groups=groups))


async def find_owners_without_groups(connection: Connection, via: str, now: int) -> list[str]:
    """Return the users who have a valid session, token or share link without any groups."""
    owners: list[str] = []
    for table, owner, is_valid in (
        (sessions, sessions.c.who, sessions.c.ends_at > now),
        (tokens, tokens.c.who, tokens.c.ends_at > now),
        (shares, shares.c.made_by, (shares.c.expires_at > now) & shares.c.revoked_at.is_(None)),
    ):
        query = select(owner).distinct().where(table.c.groups == "[]", _was_created_via(table, via), is_valid)
        owners.extend(await connection.scalars(query))
    return owners


def _was_created_via(table: Table, via: str) -> ColumnElement[bool]:
    """Tokens could create share links before 1.0. These belong to the token's owner, whatever the sign-in method."""
    return table.c.via.in_((via, "token"))


async def remove_rows(connection: Connection, table: Table, row_ids: Collection[str | int]) -> None:
    await connection.execute(delete(table).where(table.c.id.in_(row_ids)))
