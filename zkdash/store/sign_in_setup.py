"""Queries on what `zkdash setup` notes in the store: that it needs sign-in, and who gets the earlier links."""

from __future__ import annotations

from sqlalchemy import select, update

from zkdash.store.queries import fetch
from zkdash.store.rows import Row
from zkdash.store.schema import Connection, shares, sign_in_setup

_IS_ANONYMOUS_LINK = (shares.c.via == "none") & shares.c.revoked_at.is_(None) & ~shares.c.is_preview


async def find_new_link_owner(connection: Connection) -> str | None:
    """Return who gets the links at the next start, "" if nobody does, and None if the store doesn't need sign-in."""
    owner: str | None = await connection.scalar(select(sign_in_setup.c.new_link_owner))
    return owner


async def require_sign_in(connection: Connection, new_link_owner: str) -> None:
    """Note that zkdash must not start if the sign-in file is gone."""
    await connection.execute(sign_in_setup.delete())
    await connection.execute(sign_in_setup.insert(), {"new_link_owner": new_link_owner})


async def stop_requiring_sign_in(connection: Connection) -> None:
    await connection.execute(sign_in_setup.delete())


async def find_anonymous_links(connection: Connection, now: int) -> list[Row]:
    """Return the id and title of each link that was created without sign-in, and hasn't ended."""
    query = select(shares.c.id, shares.c.title).where(_IS_ANONYMOUS_LINK, shares.c.expires_at > now)
    return await fetch(connection, query.order_by(shares.c.id))


async def hand_over_anonymous_links(connection: Connection, owner: str) -> list[Row]:
    """Give them to a user of the users file, also expired ones, which can be extended. Return their ids and titles."""
    statement = update(shares).where(_IS_ANONYMOUS_LINK).values(made_by=owner, via="basic")
    return await fetch(connection, statement.returning(shares.c.id, shares.c.title))
