"""Sessions and tokens of two replicas on one PostgreSQL database."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from tests.support.fakes.broken_store import away
from tests.support.services.stores import PostgreSQL
from zkdash.access.permissions import Role
from zkdash.access.sessions import LAST_USE_SAVE_INTERVAL_MS, Sessions, Tokens
from zkdash.common.clock import now_ms
from zkdash.store import Store
from zkdash.store.errors import StoreUnavailable
from zkdash.store.queries import find_row

pytestmark = pytest.mark.gate

IDLE_S = 3600.0
Pair = tuple[Store, Store]


@pytest.fixture
async def stores(postgresql: PostgreSQL) -> AsyncIterator[Pair]:
    """Two stores on the same database, one for each replica."""
    url = postgresql.new_database()
    first, other = Store(url), Store(url)
    await first.open()
    await other.open()
    yield first, other
    await first.close()
    await other.close()


async def test_sessions_and_tokens_are_valid_on_every_replica(stores: Pair) -> None:
    here, there = Sessions(stores[0]), Sessions(stores[1])
    session, secret = await here.begin("ada", ("ops",), "basic", lifetime_s=IDLE_S)
    assert there.find(secret) is None
    with away(stores[1]):
        await there.cache_from_store(secret)
    assert there.find(secret) is None
    await there.cache_from_store(secret)
    assert there.find(secret) == session
    await there.cache_from_store("a" * 43)
    assert there.find("a" * 43) is None

    tokens = Tokens(stores[0]), Tokens(stores[1])
    made = {"role": Role.VIEWER, "clusters": ("prod",), "lifetime_ms": 60_000}
    token, text = await tokens[0].make("a script", "ada", (), "basic", **made)
    await tokens[1].cache_from_store(text)
    assert tokens[1].find(text) == token


async def test_ended_sessions_and_revoked_tokens_are_invalid_on_every_replica(stores: Pair) -> None:
    here, there = Sessions(stores[0]), Sessions(stores[1])
    session, secret = await here.begin("ada", ("ops",), "basic", lifetime_s=IDLE_S)
    assert await there.refresh() is False
    known = there.find(secret)
    assert known is not None
    session.seen_at += 2 * LAST_USE_SAVE_INTERVAL_MS
    await here.save_changes()
    await there.refresh()
    assert known.seen_at == session.seen_at
    await here.end([session])
    assert await there.refresh() is True
    assert there.find(secret) is None


async def test_a_session_that_is_used_elsewhere_is_not_idle(stores: Pair) -> None:
    here, there = Sessions(stores[0]), Sessions(stores[1])
    session, _ = await here.begin("ada", (), "basic", lifetime_s=IDLE_S)
    await there.refresh()
    (known,) = there.list_entries()
    known.seen_at -= 2 * round(IDLE_S * 1000)  # as if this replica didn't know of its recent use
    assert await there.select_ended_everywhere([known], IDLE_S) == []
    session.seen_at = now_ms() - round(IDLE_S * 1000) - 3 * LAST_USE_SAVE_INTERVAL_MS
    here._saved_last_use_by_id[session.id] = 0
    await here.save_changes()
    assert await there.select_ended_everywhere([known], IDLE_S) == [known]


@pytest.mark.parametrize("is_same_session", [True, False])
async def test_deletion_during_a_look_up_ends_only_the_deleted_session(
    stores: Pair, monkeypatch: pytest.MonkeyPatch, is_same_session: bool
) -> None:
    here, there = Sessions(stores[0]), Sessions(stores[1])
    ended, ended_secret = await here.begin("ada", (), "basic", lifetime_s=IDLE_S)
    other, other_secret = await there.begin("bob", (), "basic", lifetime_s=IDLE_S)
    with away(stores[0]), pytest.raises(StoreUnavailable):
        await here.end([ended])

    async def find_row_and_then_delete(*arguments, **columns):
        row = await find_row(*arguments, **columns)
        await here.save_changes()
        return row

    monkeypatch.setattr("zkdash.access.sessions.find_row", find_row_and_then_delete)
    await here.cache_from_store(ended_secret if is_same_session else other_secret)

    assert here.list_entries() == ([] if is_same_session else [other])
