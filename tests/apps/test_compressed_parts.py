"""Compressed data is only parsed when it has changed, with the same result as if all of it was."""

from __future__ import annotations

import gzip
import re
from collections.abc import AsyncIterator
from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.support.servers.replay import tree
from tests.support.services.application_desk import ApplicationDesk, application_desk
from zkdash.apps import model
from zkdash.apps.parsing import build_status
from zkdash.apps.reading import ApplicationReader

STATES = r"/(IDEALSTATES|EXTERNALVIEW)/|/state\.json$"


@pytest.fixture
async def desk(tmp_path: Path) -> AsyncIterator[ApplicationDesk]:
    async with application_desk(tmp_path) as running:
        yield running


def plant_compressed(desk: ApplicationDesk, name: str) -> list[str]:
    desk.plant(tree(name))
    paths = [path for path in desk.znodes if re.search(STATES, path)]
    for path in paths:
        desk.put(path, gzip.compress(desk.znodes[path].value))
    return paths


async def read_and_compare_with_first_reading(desk: ApplicationDesk) -> None:
    await desk.watch()
    status = desk.status
    snapshot = await ApplicationReader(status.application).read(desk.apps.open_reads(desk.container))
    first = await build_status(status.application, snapshot)
    assert (status.model, status.unclear, status.parsed_parts) == (first.model, first.unclear, first.parsed_parts)


@pytest.mark.parametrize(("name", "states_per_part"), [("helix", 2), ("solr", 1)])
async def test_only_the_changed_part_is_decompressed(desk, monkeypatch, name: str, states_per_part: int) -> None:
    path, *_ = plant_compressed(desk, name)
    await desk.watch()
    monkeypatch.setattr(model, "unpack_layers", unpack := Mock(wraps=model.unpack_layers))

    await desk.watch()
    await desk.watch()
    assert unpack.call_count == 0

    desk.put(path, gzip.compress(b"invalid"))
    await desk.watch()
    await desk.watch()
    assert unpack.call_count == states_per_part
    assert [znode.path for znode in desk.status.unclear] == [path]


@pytest.mark.gate
@pytest.mark.parametrize(
    ("name", "pattern"),
    [("helix", "/EXTERNALVIEW"), ("helix", "/IDEALSTATES/"), ("solr", "/live_nodes/"), ("solr", "/terms/")],
)
async def test_denied_and_deleted_znodes_are_noticed(desk, name: str, pattern: str) -> None:
    plant_compressed(desk, name)
    for desk.denied in ("", pattern, pattern, ""):
        await read_and_compare_with_first_reading(desk)
    desk.delete(pattern.removesuffix("/") + "/")
    await read_and_compare_with_first_reading(desk)


async def test_reused_parts_count_against_the_budget_and_skipped_ones_are_not_kept(desk, monkeypatch) -> None:
    plant_compressed(desk, "solr")
    await desk.watch()
    sizes = [part.decompressed_bytes for part in desk.status.parsed_parts.values()]

    for budget in (sum(sizes), 1, sum(sizes) + 1):
        monkeypatch.setattr(model, "MAX_DECOMPRESSED_BYTES", budget)
        await read_and_compare_with_first_reading(desk)
        assert bool(desk.status.unclear) == (budget == 1)
