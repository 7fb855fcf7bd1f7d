"""What zkdash leaves out of a large application, its page says."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Any

import pytest

from tests.apps.test_locks import queue
from tests.support.builders.models import statuses_of
from tests.support.servers.replay import tree
from tests.support.services.application_desk import ApplicationDesk
from tests.support.website.application_pages import rendered
from zkdash.apps.standing import Phase
from zkdash.apps.systems import locks


def resize(model: Any, name: str, size: int) -> Any:
    """Return a model in which a list has this many copies of its first item."""
    return replace(model, **{name: getattr(model, name)[:1] * size})


@pytest.mark.gate
@pytest.mark.parametrize(
    ("name", "items", "most"),
    [
        ("bookkeeper", "writable", 500),
        ("clickhouse", "tables", 200),
        ("dubbo", "interfaces", 200),
        ("dubbo-services", "services", 500),
        ("flink", "jobs", 500),
        ("hbase", "region_servers", 500),
        ("helix", "resources", 500),
        ("nifi", "nodes", 500),
        ("solr", "collections", 200),
        ("spark", "workers", 500),
    ],
)
async def test_long_list_counts_what_it_leaves_out(name: str, items: str, most: int) -> None:
    status = next(status for status in await statuses_of(tree(name)) if hasattr(status.model, items))
    assert not re.search(r"\d more .* listed", rendered(status))
    assert re.search(
        r">2 more \w+ aren.{1,5}t listed", rendered(replace(status, model=resize(status.model, items, most + 2)))
    )


async def test_lock_with_more_clients_than_are_read_is_partly_checked(desk: ApplicationDesk) -> None:
    for number in range(locks.MAX_ENTRIES):
        desk.put(f"/export/a__lock__{number:010}", is_ephemeral=True)
    await desk.watch()
    assert desk.status.phase is Phase.OK

    desk.put("/export/a__lock__0000009999", is_ephemeral=True)
    await desk.watch()
    assert desk.status.phase is Phase.PARTLY_CHECKED
    assert "the numbers above are incomplete" in rendered(desk.status)


async def test_skipped_znodes_are_counted(desk: ApplicationDesk) -> None:
    desk.plant(tree("kafka"))
    for number in range(23):
        desk.put(f"/kafka/brokers/topics/broken{number}", b"{")
    await desk.watch()
    assert len(desk.status.unclear) == 23
    assert ">3 more znodes aren" in rendered(desk.status)


async def test_shortened_statement_does_not_look_complete(desk: ApplicationDesk) -> None:
    desk.plant(tree("clickhouse"))
    statement = "ALTER TABLE orders DELETE WHERE " + " AND ".join(["id > 0"] * 40)
    desk.put("/clickhouse/task_queue/ddl/query-0000009999", f"version: 1\nquery: {statement}\n".encode())
    await desk.watch()
    assert desk.status.model.statements[0].text == statement[:299] + "…"


@pytest.mark.parametrize(("deadlock_count", "says_more"), [(10, False), (12, True)])
def test_deadlocks_beyond_the_limit_are_mentioned(deadlock_count: int, says_more: bool) -> None:
    queues = []
    for number in range(deadlock_count):
        queues += [queue(f"/a{number}", f"x{number}", f"y{number}"), queue(f"/b{number}", f"y{number}", f"x{number}")]
    assert locks._build_model(queues).problems[-1].text.startswith("There are more") == says_more
