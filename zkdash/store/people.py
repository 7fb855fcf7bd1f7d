"""Queries on people: their names, the checks of their sessions, and all that they own."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Collection
from itertools import count
from typing import NamedTuple

from sqlalchemy import Column, ColumnElement, case, delete, func, or_, select, text, update

from zkdash.store.access import find_spellings, revoke_share
from zkdash.store.queries import Upsert, fetch, save
from zkdash.store.rows import Row
from zkdash.store.schema import Connection, audit, people, saved_views, sessions, shares, tokens

FORMER = "former"
"""Replaces "oidc" in the tokens and links of a person whose name somebody else has now, so that they don't work."""
_VIA_PROVIDER = ("oidc", "token")
"""Tokens could create share links before 1.0."""
_CREDENTIAL_OWNERS = (sessions.c.who, tokens.c.who, shares.c.made_by)


class Subject(NamedTuple):
    """A person at an OpenID provider."""

    issuer: str
    subject: str


async def find_names(connection: Connection) -> dict[Subject, str]:
    return {Subject(row["issuer"], row["subject"]): row["name"] for row in await fetch(connection, select(people))}


async def bind_name(connection: Connection, person: Subject, name: str, normalize: Callable[[str], str]) -> None:
    """Give a name to a person, and move what they own to it. What others own under this name is set aside."""
    if connection.dialect.name == "postgresql":
        await connection.execute(text("LOCK TABLE people IN EXCLUSIVE MODE"))
    names = await find_names(connection)
    previous_name = names.pop(person, None)
    holders = [holder for holder, held in names.items() if normalize(held) == normalize(name)]
    is_renamed = previous_name is not None and normalize(previous_name) != normalize(name)

    new_names = {person: name}
    if holders or is_renamed:  # a known person doesn't get what earlier versions stored under their new name
        former_name = await _choose_former_name(connection, name, normalize)
        await _set_aside(connection, name, former_name, normalize)
        new_names |= dict.fromkeys(holders[:1], former_name)
        for holder in holders[1:]:  # their names only differed while ignore_case was off
            await connection.execute(delete(people).filter_by(**holder._asdict()))
    if previous_name is not None and is_renamed:
        await _move(connection, previous_name, name, normalize)
    await save(connection, Upsert(people, [each._asdict() | {"name": held} for each, held in new_names.items()]))


async def _choose_former_name(connection: Connection, name: str, normalize: Callable[[str], str]) -> str:
    taken: set[str] = set()
    for column in (people.c.name, saved_views.c.owner, *_CREDENTIAL_OWNERS):
        taken.update(map(normalize, await connection.scalars(select(column).distinct())))
    candidates = (f"{name} (former)" if number == 1 else f"{name} (former {number})" for number in count(1))
    return next(candidate for candidate in candidates if normalize(candidate) not in taken)


def to_original_name(name: str) -> str:
    """Return the name that somebody had before it passed to another person."""
    return re.sub(r"( \(former( \d+)?\))+$", "", name)


async def _set_aside(connection: Connection, name: str, former_name: str, normalize: Callable[[str], str]) -> None:
    await connection.execute(delete(sessions).where(await _is_named(connection, sessions.c.who, name, normalize)))
    for owner in (tokens.c.who, shares.c.made_by):
        is_owned = await _is_named(connection, owner, name, normalize)
        table = tokens if owner is tokens.c.who else shares
        await connection.execute(update(table).where(is_owned, table.c.via.in_(_VIA_PROVIDER)).values(via=FORMER))
        await connection.execute(update(table).where(is_owned).values({owner: former_name}))
    await _move_saved_views(connection, name, former_name, normalize)


async def _move(connection: Connection, name: str, new_name: str, normalize: Callable[[str], str]) -> None:
    for table, owner in zip((sessions, tokens, shares), _CREDENTIAL_OWNERS, strict=True):
        conditions = (await _is_named(connection, owner, name, normalize), table.c.via.in_((*_VIA_PROVIDER, FORMER)))
        await connection.execute(update(table).where(*conditions).values({owner: new_name, table.c.via: "oidc"}))
    await _move_saved_views(connection, name, new_name, normalize)


async def _move_saved_views(connection: Connection, name: str, new_name: str, normalize: Callable[[str], str]) -> None:
    is_owned = await _is_named(connection, saved_views.c.owner, name, normalize)
    await connection.execute(update(saved_views).where(is_owned).values(owner=new_name))


async def _is_named(
    connection: Connection, column: Column[str], name: str, normalize: Callable[[str], str]
) -> ColumnElement[bool]:
    return column.in_(await find_spellings(connection, column, [name], normalize))


async def claim_session(
    connection: Connection, session_id: str, now: int, until: int, checked_before: int | None
) -> str | None:
    """Reserve a session's refresh token, and return its sealed tokens.

    Returns None if it's reserved, has ended, or has been checked since `checked_before`.
    """
    conditions = [sessions.c.id == session_id, or_(sessions.c.claimed_until.is_(None), sessions.c.claimed_until <= now)]
    if checked_before is not None:
        conditions.append(func.coalesce(sessions.c.checked_at, sessions.c.created_at) <= checked_before)
    statement = update(sessions).where(*conditions).values(claimed_until=until).returning(sessions.c.provider_tokens)
    sealed: str | None = await connection.scalar(statement)
    return sealed


async def reassign_token(connection: Connection, token_id: str, former_via: str, values: Row) -> bool:
    """Change a token, unless it has been reassigned or revoked. Returns whether it was changed."""
    statement = update(tokens).where(tokens.c.id == token_id, tokens.c.via == former_via).values(dict(values))
    return (await connection.execute(statement)).rowcount > 0


async def count_links_by_owner(connection: Connection, now: int, normalize: Callable[[str], str]) -> Counter[str]:
    """Return how many links each person has that have neither expired nor been revoked."""
    query = select(shares.c.made_by).where(*_select_lasting_links(now))
    return Counter(map(normalize, await connection.scalars(query)))


async def count_saved_views_by_owner(connection: Connection, normalize: Callable[[str], str]) -> Counter[str]:
    return Counter(map(normalize, await connection.scalars(select(saved_views.c.owner))))


async def count_made_with_other_methods(connection: Connection, sign_in: str, now: int) -> tuple[int, int]:
    """Return the numbers of tokens and of links that only don't work because they are from another sign-in method."""
    unaffected: Collection[str] = (sign_in, "token", FORMER)
    token_query = select(func.count()).where(tokens.c.via.not_in(unaffected), tokens.c.ends_at > now)
    link_query = select(func.count()).where(shares.c.via.not_in(unaffected), *_select_lasting_links(now))
    return await connection.scalar(token_query) or 0, await connection.scalar(link_query) or 0


def _select_lasting_links(now: int) -> tuple[ColumnElement[bool], ...]:
    return shares.c.revoked_at.is_(None), shares.c.expires_at > now, ~shares.c.is_preview


async def remove_person(
    connection: Connection, name: str, normalize: Callable[[str], str], at: int, by: str
) -> list[Row]:
    """Delete a person's sessions, tokens and saved views. Revoke their links, and return the id and title of each."""
    for table, owner in ((sessions, sessions.c.who), (tokens, tokens.c.who), (saved_views, saved_views.c.owner)):
        await connection.execute(delete(table).where(await _is_named(connection, owner, name, normalize)))

    return await _revoke_links(connection, await _is_named(connection, shares.c.made_by, name, normalize), at, by)


async def clear_name(connection: Connection, name: str, normalize: Callable[[str], str], at: int, by: str) -> list[Row]:
    """End the tokens and links that a new password user would inherit. Those of other methods don't work for them."""
    is_token_owned = await _is_named(connection, tokens.c.who, name, normalize)
    await connection.execute(delete(tokens).where(is_token_owned, tokens.c.via == "basic"))
    is_link_owned = await _is_named(connection, shares.c.made_by, name, normalize)
    return await _revoke_links(connection, is_link_owned & shares.c.via.in_(("basic", "token")), at, by)


async def _revoke_links(connection: Connection, is_owned: ColumnElement[bool], at: int, by: str) -> list[Row]:
    links = await fetch(connection, select(shares.c.id, shares.c.title).where(is_owned, shares.c.revoked_at.is_(None)))
    return [link for link in links if await revoke_share(connection, link["id"], at, by)]


async def find_refusals(connection: Connection, normalize: Callable[[str], str]) -> dict[str, int]:
    """Return when the provider last refused each user's session (UTC ms), unless they have signed in since."""
    is_refusal = (audit.c.action == "session-end") & (audit.c.who == "")  # no person has ended it
    refusals = select(audit.c.what, func.max(audit.c.at)).where(is_refusal).group_by(audit.c.what)
    sign_ins = select(audit.c.who, func.max(audit.c.at)).where(audit.c.action == "sign-in").group_by(audit.c.who)

    refused_at_by_name: dict[str, int] = {}
    for name, at in await connection.execute(refusals):
        refused_at_by_name[normalize(name)] = max(at, refused_at_by_name.get(normalize(name), 0))
    for name, at in await connection.execute(sign_ins):
        if at > refused_at_by_name.get(normalize(name), at):
            del refused_at_by_name[normalize(name)]
    return refused_at_by_name


async def find_last_sign_ins(connection: Connection, normalize: Callable[[str], str]) -> dict[str, int]:
    """Return when each user last signed in (UTC ms), as far as the audit log goes; 0 if they were added since."""
    is_addition = audit.c.action == "person-add"
    name, last_id = case((is_addition, audit.c.what), else_=audit.c.who), func.max(audit.c.id)
    last_ids = select(last_id).where(is_addition | (audit.c.action == "sign-in")).group_by(name)
    query = select(name, case((is_addition, 0), else_=audit.c.at)).where(audit.c.id.in_(last_ids)).order_by(audit.c.id)
    return {normalize(name): at for name, at in await connection.execute(query)}
