"""Stores for tests of backups."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from pathlib import Path

from zkdash.store import async_url


def file_of(url: str) -> Path:
    return Path(async_url(url).database or "")


def add_run(path: Path, at: int) -> None:
    with closing(sqlite3.connect(path)) as connection, connection:
        connection.execute("INSERT INTO runs (started_at, alive_at) VALUES (?, 0)", [at])


def configure_sign_in(folder: Path) -> list[str]:
    """Return the option without which zkdash wouldn't start on a database that `zkdash setup` has run on."""
    file = folder / "sign-in.conf"
    file.write_text("[access]\nsign_in = proxy\nproxy_addresses = 127.0.0.1\n[grant:all]\nusers = ada\n")
    return ["-c", str(file)]
