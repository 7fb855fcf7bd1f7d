"""Lost sessions have a limit of size."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from zkdash.features.sessions import queries
from zkdash.features.sessions.service import SessionService
from zkdash.store import Store
from zkdash.store.periods import SharedRows

NOW = 1_700_000_000_000
LOSS_BYTES = 10_000


async def add_losses(store: Store, cluster: str, number: int) -> list[int]:
    texts = dict.fromkeys(("kind", "subject", "sentence", "evidence", "announced"), "")
    sessions = "ä" * (LOSS_BYTES // 2 - queries.ROW_OVERHEAD_BYTES)
    row = {"cluster": cluster, "first": NOW, "last": NOW, "number": 1, "sessions": sessions, **texts}
    async with store.begin() as connection:
        return [await queries.save_loss(connection, 0, row) for _ in range(number)]


async def find_ids(store: Store, cluster: str) -> list[int]:
    return sorted(row["id"] for row in await store.read(queries.find_losses, cluster, limit=100))


async def test_clusters_with_the_most_losses_lose_their_oldest(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    quiet = await add_losses(store, "quiet", 2)
    noisy = await add_losses(store, "noisy", 12)
    busy = await add_losses(store, "busy", 6)
    service: Any = SimpleNamespace(_store=store, _ensemble_by_cluster={})
    monkeypatch.setattr("zkdash.store.BATCH", 3)

    monkeypatch.setattr(queries, "ROWS_MEASURED_AT_ONCE", 3)
    monkeypatch.setattr(queries, "MAX_TOTAL_BYTES", 20 * LOSS_BYTES)
    await SessionService._on_housekeeping(service, "Application.housekeeping!")
    assert await find_ids(store, "noisy") == noisy

    monkeypatch.setattr(queries, "MAX_TOTAL_BYTES", 10 * LOSS_BYTES)
    await SessionService._on_housekeeping(service, "Application.housekeeping!")
    assert await find_ids(store, "quiet") == quiet
    assert await find_ids(store, "noisy") == noisy[-4:]
    assert await find_ids(store, "busy") == busy[-4:]


@pytest.mark.gate
async def test_losses_are_found_among_those_of_thousands_of_former_neighbours(store: Store) -> None:
    ids = await add_losses(store, "neighbour-7", 1)
    await add_losses(store, "neighbour-8", 1)
    shared = [SharedRows([f"neighbour-{number}"], 0, NOW + 8 - number, 0) for number in range(2_000)]
    assert [row["id"] for row in await store.read(queries.find_losses, "own", shared=shared, limit=9)] == ids
