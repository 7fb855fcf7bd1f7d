"""A session that has ended stays so, although the store or an earlier read of it still has its row."""

from __future__ import annotations

import pytest

from tests.support.fakes.broken_store import away
from zkdash.access.sessions import Session, Sessions
from zkdash.store import Store
from zkdash.store.errors import StoreUnavailable

pytestmark = pytest.mark.gate


async def end_without_store(sessions: Sessions, session: Session, store: Store) -> None:
    with away(store), pytest.raises(StoreUnavailable):
        await sessions.end([session])


async def test_session_stays_ended_while_its_row_cannot_be_deleted(store: Store) -> None:
    sessions = Sessions(store)
    session, secret = await sessions.begin("ada", (), "basic", lifetime_s=3600)
    await end_without_store(sessions, session, store)

    await sessions.refresh()

    assert sessions.find(secret) is None


@pytest.mark.parametrize("has_ended_before", [False, True])
async def test_session_stays_ended_if_its_row_is_deleted_during_a_refresh(
    store: Store, monkeypatch: pytest.MonkeyPatch, has_ended_before: bool
) -> None:
    sessions = Sessions(store)
    session, secret = await sessions.begin("ada", (), "basic", lifetime_s=3600)
    if has_ended_before:
        await end_without_store(sessions, session, store)
    read = store.read

    async def read_and_then_end(*arguments):
        rows = await read(*arguments)
        await sessions.end([session])
        return rows

    monkeypatch.setattr(store, "read", read_and_then_end)
    await sessions.refresh()

    assert sessions.find(secret) is None
