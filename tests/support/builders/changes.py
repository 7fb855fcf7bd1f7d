"""Made-up changes of znodes, stored as the recorder does."""

from __future__ import annotations

from dataclasses import replace

from tests.support.website.site import Site
from zkdash.common.clock import now_ms
from zkdash.features.recorder import queries
from zkdash.features.recorder.changes import Change, Operation, change_to_row, value_to_columns

NOW = now_ms() - 60_000


def change(path: str, operation: Operation, value: bytes | None = None, at: int = NOW, **more: object) -> Change:
    made = Change("prod", path, operation, at, client="10.0.0.7:4711", session=7)
    made = made if operation is Operation.DELETE else replace(made, **value_to_columns(value))
    return replace(made, **more)  # type: ignore[arg-type]  # the test's own


async def record(site: Site, *changes: Change) -> None:
    async with site.platform.store.begin() as connection:
        await queries.insert_changes(connection, [change_to_row(one) for one in changes])
