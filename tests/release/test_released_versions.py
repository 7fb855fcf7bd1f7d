"""What was written for a released version, or stored by it, works with this one.

tests/data/releases has a folder for each released version, which `python -m tests.release.record` creates, and
`changes.toml`, the list of what differs on purpose.
"""

from __future__ import annotations

import ast
import json
import lzma
import re
import sqlite3
import tomllib
from collections.abc import Callable, Iterable
from functools import cache, partial
from pathlib import Path

import pytest
from sqlalchemy import select

from tests.release import awkward, promises
from tests.release.record import RELEASES, ROOT, interface, unpack, values_of, versions
from tests.support.website.routes import api_document
from zkdash.config.ini import ConfigError
from zkdash.store import Store
from zkdash.store.schema import OLDEST, metadata

CHANGES = tomllib.loads((RELEASES / "changes.toml").read_text())
ADVICE = "Keep what people rely on, or add it with its reason to tests/data/releases/changes.toml."

pytestmark = [pytest.mark.parametrize("version", versions()), pytest.mark.slow]


def recorded(version: str, name: str) -> str:
    return lzma.decompress((RELEASES / version / f"{name}.xz").read_bytes()).decode()


def check(version: str, kind: str, differences: Iterable[str]) -> None:
    """Fail for each difference that changes.toml doesn't list, and for each entry there that is no longer needed."""
    patterns = {change["difference"]: 0 for change in CHANGES.get(version, {}).get(kind, ())}
    unexpected = []
    for difference in dict.fromkeys(differences):
        matching = [pattern for pattern in patterns if re.search(pattern, difference)]
        for pattern in matching:
            patterns[pattern] += 1
        if not matching:
            unexpected.append(difference)
    if unexpected:
        pytest.fail(
            "\n".join([f"{len(unexpected)} differences from {version}. {ADVICE}", *unexpected[:30]]), pytrace=False
        )
    assert [pattern for pattern, used in patterns.items() if not used] == [], "remove these from changes.toml"


async def test_recorded_store_opens_whole(version: str, tmp_path: Path) -> None:
    """Every row and column is still there, and the tables are those that the code expects."""
    from alembic.autogenerate import compare_metadata
    from alembic.migration import MigrationContext

    path = tmp_path / "zkdash.sqlite"
    path.write_bytes(lzma.decompress((RELEASES / version / "store.sqlite.xz").read_bytes()))
    before = rows_by_table(path)
    (released,) = before.pop("alembic_version")[0].values()
    before.pop("compatibility", None)
    store = Store(f"sqlite:///{path}")
    await store.open()
    async with store.begin() as connection:
        missing = await connection.run_sync(
            lambda sync: compare_metadata(MigrationContext.configure(sync, opts={"compare_type": True}), metadata)
        )
        assert missing == [], "Released migrations never run again: put changes of tables into a new migration."
        for table in metadata.tables.values():
            await connection.execute(select(table))
    await store.close()
    after = rows_by_table(path)
    check(version, "store", changed_rows(before, after))
    if released >= OLDEST:
        required = {
            f"{table.name}.{column.name}"
            for table in metadata.tables.values()
            for column in table.columns
            if table.name in before and column.name not in before[table.name][0]
            if not column.nullable and column.server_default is None
        }
        assert required == set(), f"{version} can't write to these tables: raise OLDEST, or give the column a default"


def rows_by_table(path: Path) -> dict[str, list[dict[str, object]]]:
    connection = sqlite3.connect(path)
    connection.row_factory = sqlite3.Row
    try:
        names = [name for (name,) in connection.execute("SELECT name FROM sqlite_master WHERE type = 'table'")]
        rows = {
            name: list(map(dict, connection.execute(f'SELECT * FROM "{name}"')))  # noqa: S608 - names from SQLite
            for name in names
            if not name.startswith("sqlite_")
        }
    finally:
        connection.close()
    return rows


def changed_rows(
    before: dict[str, list[dict[str, object]]], after: dict[str, list[dict[str, object]]]
) -> Iterable[str]:
    for table, rows in before.items():
        assert rows, f"the recorded table {table} is empty, so it tests nothing"
        if len(after.get(table, ())) != len(rows):
            yield f"{table}: {len(after.get(table, ()))} of {len(rows)} rows"
            continue
        for was, now in zip(rows, after[table], strict=True):
            for column, value in was.items():
                if column not in now or now[column] != value:
                    yield f"{table}.{column}: {value!r:.60} -> {now.get(column, 'no such column')!r:.60}"


def test_api_keeps_operations_parameters_fields_and_values(version: str) -> None:
    before, now = json.loads(recorded(version, "openapi.json")), api_document()
    gone = set(promises.of_api(before)) - set(promises.of_api(now))
    known = set(promises.of_api(before))
    demanded = {
        line
        for line in set(promises.demands(now)) - set(promises.demands(before))
        if line.partition(" requires ")[0] in known
    }
    check(version, "api", [*(f"gone: {line}" for line in sorted(gone)), *(f"new: {line}" for line in sorted(demanded))])


def test_webhooks_keep_fields_and_values(version: str) -> None:
    before = json.loads(recorded(version, "message.json"))
    now = json.loads((ROOT / "docs/schemas/message.json").read_text())
    gone = set(promises.of_schema(before, before, "")) - set(promises.of_schema(now, now, ""))
    check(version, "webhook", sorted(gone))


@pytest.fixture(scope="module")
async def current_interface(tmp_path_factory: pytest.TempPathFactory) -> set[str]:
    return await interface(tmp_path_factory.mktemp("site"))


@pytest.mark.main_way
def test_commands_metrics_and_urls_are_kept(version: str, current_interface: set[str]) -> None:
    released = set((RELEASES / version / "interface.txt").read_text().splitlines())

    check(version, "interface", sorted(released - current_interface))


def test_options_keep_their_names_and_defaults(version: str) -> None:
    now = set(promises.of_reference((ROOT / "etc/zkdash.conf").read_text()))
    before = promises.of_reference((RELEASES / version / "zkdash.conf").read_text())
    check(version, "options", [line for line in before if line not in now])


@pytest.fixture(scope="module")
def read_archived(tmp_path_factory: pytest.TempPathFactory) -> Callable[[bytes, str], dict[str, str]]:
    """A function that reads a configuration of an archive only once, because several versions have the same archive."""

    @cache
    def unpack_once(archive: bytes) -> Path:
        folder = tmp_path_factory.mktemp("archive")
        (folder / "archive.tar.xz").write_bytes(archive)
        unpack(folder / "archive.tar.xz", folder)
        return folder

    @cache
    def read(archive: bytes, name: str) -> dict[str, str]:
        folder = unpack_once(archive)
        return values_of(folder / "configurations" / name, folder)

    return read


def test_configurations_mean_the_same(version: str, read_archived: Callable[[bytes, str], dict[str, str]]) -> None:
    archive = (RELEASES / version / "configurations.tar.xz").read_bytes()

    differences = changed_values(json.loads(recorded(version, "values.json")), partial(read_archived, archive))

    check(version, "configuration", differences)


@pytest.fixture(scope="module")
def read_awkward(tmp_path_factory: pytest.TempPathFactory) -> Callable[[str], dict[str, str]]:
    """A function that reads an awkward configuration only once for all versions."""
    folder = tmp_path_factory.mktemp("awkward")
    return cache(lambda name: awkward.read_case(awkward.CASES[name], folder / name))


def test_awkward_configurations_mean_the_same(version: str, read_awkward: Callable[[str], dict[str, str]]) -> None:
    check(version, "awkward", changed_values(json.loads(recorded(version, "awkward.json")), read_awkward))


def changed_values(values: dict[str, dict[str, str]], read: Callable[[str], dict[str, str]]) -> Iterable[str]:
    for name, before in values.items():
        try:
            now = read(name)
        except ConfigError as error:
            yield f"{name} is refused: {error}"
            continue
        for field, value in before.items():
            if now.get(field) != value and not hides_more(field, value, now.get(field, "()")):
                yield f"{name} {field}: {value} -> {now.get(field, 'no such field')}"


def hides_more(field: str, before: str, now: str) -> bool:
    """Return whether the denial of an awkward configuration, or a mask of paths, covers at least what it covered."""
    if not re.fullmatch(r"\.access\.grants\[denial\]\.(paths|users|groups)|\.masking\.paths", field):
        return False
    return set(ast.literal_eval(before)) <= set(ast.literal_eval(now))
