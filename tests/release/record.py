"""Record what this version promises and stores, before it's released: python -m tests.release.record

The recordings of the newest version in tests/data/releases are opened or read with today's code, and saved for the
version in zkdash/__init__.py. Of the one before, only what it stored is kept. rows.py has the rows of new tables, and
awkward.toml has further configurations.
"""

from __future__ import annotations

import asyncio
import contextlib
import io
import json
import lzma
import os
import re
import shutil
import sqlite3
import ssl
import sys
import tarfile
import tempfile
from pathlib import Path
from unittest.mock import patch

from sqlalchemy import Table, delete, insert, select

import zkdash
from tests.release import awkward, promises, titles
from tests.release.rows import ROWS
from tests.support.advice import MANUAL
from tests.support.website.routes import api_document
from tests.support.website.site import running_site
from zkdash.config import load
from zkdash.store import Store
from zkdash.store.schema import Connection, metadata

ROOT = Path(__file__).parents[2]
RELEASES = ROOT / "tests/data/releases"
STORED = ("store.sqlite.xz", "state.tar.xz", "backup.sqlite.xz")
SYSTEM_CA_FILE = "/etc/ssl/certs/ca-certificates.crt"
"""Stands for the system's file of authorities, which `sslrootcert=system` is read as, and which differs by machine."""


def versions() -> list[str]:
    """Return the released versions that were recorded, oldest first."""
    folders = (folder.name for folder in RELEASES.iterdir() if folder.is_dir())
    return sorted(folders, key=lambda name: [int(part) for part in name.split(".")])


def main() -> None:
    version = zkdash.__version__
    if not version.replace(".", "").isdigit():
        sys.exit(f"{version} is not the version of a release: set it as described in CONTRIBUTING.md")
    before = RELEASES / [name for name in versions() if name != version][-1]
    target = RELEASES / version
    target.mkdir(exist_ok=True)
    for name in ("configurations.tar.xz", "extensions"):
        if not (target / name).exists():
            (before / name).rename(target / name)

    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        # Not zkdash.sqlite, which the site below would open: it requires the sign-in of zkdash setup.
        save(target / "store.sqlite.xz", upgraded(before / "store.sqlite.xz", folder / "recorded.sqlite"))
        save(target / "values.json.xz", as_json(values(target / "configurations.tar.xz", folder)))
        save(target / "awkward.json.xz", as_json(awkward.record_cases(folder / "awkward")))
        (target / "interface.txt").write_text("\n".join(sorted(asyncio.run(promised_interface(folder)))) + "\n")
    save(target / "openapi.json.xz", as_json(api_document()))
    save(target / "titles.json.xz", as_json(titles.list_titles()))
    save(target / "message.json.xz", (ROOT / "docs/schemas/message.json").read_bytes())
    shutil.copy(ROOT / "etc/zkdash.conf", target)

    for file in before.iterdir():
        if file.name not in STORED:
            file.unlink()


async def promised_interface(folder):
    """Return what the manual shows of the interface. Its upgrade notes also name what is gone."""
    manual = "".join(page.read_text() for page in (ROOT / "README.md", *MANUAL) if page.stem != "upgrade-notes")
    urls = [url for url in re.findall(r"`(/[\w/.-]*\?[^`\s…]+)`", manual) if not url.startswith("/api/")]
    return {line for line in await interface(folder, urls) if promises.is_promised(line, manual)}


async def interface(folder, urls):
    """Return the commands, metrics, routes and names of this version, and those of the URLs that open."""
    async with running_site(folder, "prod") as site:
        lines = {*promises.of_site(site.client.app), *promises.of_source(), *promises.of_python()}
        for url in urls:
            async with site.client.get(url) as response:
                if response.ok:
                    lines.add(f"url {url}")

        ignored = io.TextIOWrapper(io.BytesIO(), encoding="utf-8")
        without_own_database = patch.dict(os.environ, STATE_DIRECTORY=str(folder / "state"))
        with without_own_database, contextlib.redirect_stdout(ignored), contextlib.redirect_stderr(ignored):
            return lines | set(promises.of_command_line())


def save(path: Path, content: bytes) -> None:
    path.write_bytes(lzma.compress(content, preset=9))


def as_json(value: object) -> bytes:
    return json.dumps(value, indent=0, sort_keys=True).encode()


def upgraded(recorded: Path, path: Path) -> bytes:
    """Return a recorded store after an upgrade to today's tables, with rows in each."""
    path.write_bytes(lzma.decompress(recorded.read_bytes()))
    asyncio.run(upgrade(path))
    with contextlib.closing(sqlite3.connect(path)) as connection:
        connection.execute("PRAGMA journal_mode = DELETE")
    return path.read_bytes()


async def upgrade(path: Path) -> None:
    store = Store(f"sqlite:///{path}")
    await store.open()
    try:
        async with store.begin() as connection:
            for table in metadata.sorted_tables:
                await fill(connection, table)
    finally:
        await store.close()


async def fill(connection: Connection, table: Table) -> None:
    """Put the rows of tests/release/rows.py into a table. Exits if it has none, and the recorded table is empty."""
    if table.name in ROWS:
        await connection.execute(delete(table))
        await connection.execute(insert(table), ROWS[table.name])
    elif (await connection.execute(select(table).limit(1))).first() is None:
        sys.exit(f"the table {table.name} is empty, so it would test nothing: add rows to tests/release/rows.py")


def unpack(file: Path, folder: Path) -> None:
    """Extract a tar file."""
    with tarfile.open(file) as archive:
        archive.extractall(folder, filter="data")


def values(configurations: Path, folder: Path) -> dict[str, list[str]]:
    """Return what this version reads from each of the recorded configurations."""
    unpack(configurations, folder)
    return {case.name: sorted(values_of(case, folder)) for case in sorted(folder.glob("configurations/*"))}


def values_of(case: Path, folder: Path) -> set[str]:
    """Return what this version reads from one recorded configuration. Raises ConfigError."""
    given = json.loads((case / "case.json").read_text())
    files = [case / file for file in given["files"]]
    ca_paths = ssl.get_default_verify_paths()._replace(cafile=SYSTEM_CA_FILE)
    with patch.object(ssl, "get_default_verify_paths", return_value=ca_paths):
        config = load(files, given["environ"], given["clusters"], **given["k"])
    return promises.of_configuration(config, folder)


if __name__ == "__main__":
    main()
