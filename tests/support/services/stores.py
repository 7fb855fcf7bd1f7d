"""Stores for tests: a SQLite file and a PostgreSQL database of the test's own, the latter on a real server.

They are copies of a store that zkdash has created, because creating the tables takes longer than most tests.
"""

from __future__ import annotations

import asyncio
import itertools
import os
import pwd
import shutil
import signal
import subprocess
import tempfile
from collections.abc import AsyncIterator, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path
from unittest.mock import patch

import pytest
from sqlalchemy.dialects.postgresql.asyncpg import PGDialect_asyncpg
from sqlalchemy.dialects.sqlite.aiosqlite import SQLiteDialect_aiosqlite
from sqlalchemy.ext.asyncio import create_async_engine

from tests.support.until import block_until
from zkdash.demo import free_port, spawn, stop_process
from zkdash.store import SqliteConnection, Store

ENGINES = ("sqlite", pytest.param("postgresql", marks=pytest.mark.postgresql))
ONE_ENGINE = pytest.mark.parametrize("store_url", ["sqlite"], indirect=True)
"""For tests whose queries are also tested on PostgreSQL elsewhere."""
USER, PASSWORD = "zkdash", "open sesame"
TEMPLATE = "made_by_zkdash"
THROWAWAY = {"fsync": "off", "full_page_writes": "off", "autovacuum": "off"}
"""The settings of a PostgreSQL server whose data needn't survive."""


def compile_statements_once() -> None:
    """Share SQLAlchemy's compiled SQL between all stores of this process: compiling takes longer than running it.

    By default, each engine has its own cache, and each store has two engines.
    """
    compiled: dict[object, object] = {}
    create_engine = partial(create_async_engine, execution_options={"compiled_cache": compiled})
    patch("zkdash.store.create_async_engine", create_engine).start()
    for dialect in (SQLiteDialect_aiosqlite, PGDialect_asyncpg):
        dialect.__eq__ = lambda one, other: type(one) is type(other)
        dialect.__hash__ = lambda one: hash(type(one))


@pytest.fixture(scope="module")
def sqlite_without_thread() -> Iterator[None]:
    """Run SQLite's statements on the event loop, which saves a fifth of the CPU time of a page's test.

    Not for tests of the store, locks, crashes or concurrency: it has fewer interleavings, and a lock blocks the loop.
    """

    async def execute(connection, function, *arguments, **options):
        if not connection._running or not connection._connection:
            raise ValueError("Connection closed")
        return function(*arguments, **options)

    with patch.object(SqliteConnection, "_execute", execute):
        yield


def make_tables(url: str) -> None:
    """Let zkdash create the tables of a store."""

    async def make() -> None:
        store = Store(url)
        await store.open()
        await store.close()

    with ThreadPoolExecutor(1) as thread:  # the current thread may already run an event loop
        thread.submit(asyncio.run, make()).result()


@cache
def _sqlite_template() -> bytes:
    with tempfile.TemporaryDirectory() as folder:
        make_tables(f"sqlite:///{folder}/{TEMPLATE}")
        return Path(folder, TEMPLATE).read_bytes()


def sqlite_store(folder: Path) -> str:
    """Return the URL of the store in this folder, which is created if necessary."""
    file = folder / "zkdash.sqlite"
    if not file.exists():
        file.write_bytes(_sqlite_template())
    return f"sqlite:///{file}"


@dataclass
class PostgreSQL:
    """A server that all tests of a session share; each test has a database of its own."""

    folder: Path
    bin: Path
    port: int
    numbers: Iterator[int]

    def url(self, database: str, password: str = PASSWORD) -> str:
        return f"postgresql://{USER}:{password.replace(' ', '%20')}@127.0.0.1:{self.port}/{database}"

    def new_database(self) -> str:
        """Return the URL of a new store."""
        name = f"test_{next(self.numbers)}"
        self.psql(f"CREATE DATABASE {name} TEMPLATE {TEMPLATE}")
        return self.url(name)

    def copy(self, database: str) -> str:
        """Copy a database that nobody is connected to, and return the copy's name."""
        name = f"{database}_copy_{next(self.numbers)}"
        self.psql(f"CREATE DATABASE {name} TEMPLATE {database}")
        return name

    def drop(self, database: str) -> None:
        """Delete a database, and end its connections."""
        self.psql(f"DROP DATABASE {database} WITH (FORCE)")

    def restore(self, database: str, copy: str) -> None:
        """Replace a database by an earlier copy, like a failover that has lost the last transactions."""
        self.drop(database)
        self.psql(f"ALTER DATABASE {copy} RENAME TO {database}")

    def set_clock(self, database: str, seconds: float) -> None:
        """Set a database's clock ahead of the machine's, or behind it. Connections opened before ignore it."""
        self.psql(
            "CREATE OR REPLACE FUNCTION public.clock_timestamp() RETURNS timestamptz LANGUAGE sql"
            f" AS $$ SELECT pg_catalog.clock_timestamp() + interval '{seconds} s' $$",
            database,
        )
        self.psql(f"ALTER DATABASE {database} SET search_path = public, pg_catalog")

    @contextmanager
    def pooled(self, pool_mode: str) -> Iterator[int]:
        """Run a PgBouncer in front of this server, and return its port."""
        program = shutil.which("pgbouncer", path=f"{os.environ['PATH']}:/usr/sbin")
        if program is None:
            pytest.skip("there is no pgbouncer here")
        with tempfile.TemporaryDirectory(prefix="zkdash-pgbouncer-") as name:
            folder, port = Path(name), free_port()
            (folder / "users").write_text(f'"{USER}" "{PASSWORD}"\n')
            (folder / "ini").write_text(
                f"[databases]\n* = host=127.0.0.1 port={self.port}\n[pgbouncer]\nlisten_addr = 127.0.0.1\n"
                f"listen_port = {port}\nunix_socket_dir =\nauth_type = plain\nauth_file = {folder}/users\n"
                f"pool_mode = {pool_mode}\n"
            )
            give_to_postgres(folder, *folder.iterdir())
            with (folder / "log").open("wb") as log:
                process = spawn(as_postgres([program, folder / "ini"]), folder=folder, output=log)
                try:
                    ready = [self.bin / "pg_isready", "-q", "-h", "127.0.0.1", "-p", str(port)]
                    block_until(lambda: subprocess.run(ready, check=False).returncode == 0, "PgBouncer")
                    yield port
                finally:
                    stop_process(process, sign=signal.SIGINT)

    def psql(self, statement: str, database: str = "postgres") -> str:
        """Run a statement and return the value that it selects."""
        command = [self.bin / "psql", "-qAtX", "-h", "127.0.0.1", "-p", str(self.port), "-U", USER, "-c", statement]
        done = subprocess.run(
            [*command, database], check=True, capture_output=True, env={**os.environ, "PGPASSWORD": PASSWORD}
        )
        return done.stdout.decode().strip()


def postgresql_programs() -> Path | None:
    """Return the folder with PostgreSQL's programs, None without any."""
    found = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"), key=lambda path: float(path.parts[-3]))
    on_path = shutil.which("initdb")
    return found[-1].parent if found else Path(on_path).resolve().parent if on_path else None


def as_postgres(command: Sequence[str | Path]) -> list[str]:
    """Return the command, run as user postgres if we are root.

    PostgreSQL refuses to run as root. setpriv makes sure that the process is killed when this one ends.
    """
    command = [str(word) for word in command]
    if os.geteuid() != 0:
        return command
    return ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups", "--pdeathsig=KILL", *command]


def give_to_postgres(*paths: Path) -> None:
    """Make the user that runs PostgreSQL the owner of these files."""
    if os.geteuid() == 0:
        owner = pwd.getpwnam("postgres")
        for path in paths:
            os.chown(path, owner.pw_uid, owner.pw_gid)


@pytest.fixture(scope="session")
def postgresql() -> Iterator[PostgreSQL]:
    """A PostgreSQL server on a free loopback port."""
    binaries = postgresql_programs()
    if binaries is None:
        pytest.skip("there is no PostgreSQL here: neither /usr/lib/postgresql/*/bin nor initdb on the PATH")
    with postgresql_server(binaries) as server:
        yield server


@contextmanager
def postgresql_server(binaries: Path) -> Iterator[PostgreSQL]:
    """Run a new PostgreSQL server with the programs in this folder."""
    # Not under pytest's folder: that is closed to the user postgres.
    with tempfile.TemporaryDirectory(prefix="zkdash-postgresql-") as name:
        folder = Path(name)
        password = folder / "password"
        password.write_text(PASSWORD)
        give_to_postgres(folder, password)
        data = folder / "data"
        make = [binaries / "initdb", "-D", data, "-U", USER, "--pwfile", password, "-A", "md5", "-N"]
        subprocess.run(as_postgres([*make, "-E", "UTF8", "--no-locale"]), check=True, capture_output=True, cwd=folder)
        server = PostgreSQL(folder, binaries, free_port(), itertools.count(1))
        settings = {"listen_addresses": "127.0.0.1", "unix_socket_directories": "", **THROWAWAY}
        options = [f"--{key}={value}" for key, value in settings.items()]
        with (folder / "log").open("wb") as log:
            process = spawn(
                as_postgres([binaries / "postgres", "-D", data, "-p", str(server.port), *options]),
                folder=folder,
                output=log,
            )
            try:
                ready = [binaries / "pg_isready", "-q", "-h", "127.0.0.1", "-p", str(server.port)]
                block_until(lambda: subprocess.run(ready, check=False).returncode == 0, "PostgreSQL")
                server.psql(f"CREATE DATABASE {TEMPLATE}")
                make_tables(server.url(TEMPLATE))
                yield server
            finally:
                stop_process(process, sign=signal.SIGQUIT)  # at once: SIGINT would first write all databases to disk


@pytest.fixture(params=ENGINES)
def store_url(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[str]:
    """The URL of an empty store, once for each engine."""
    if request.param == "sqlite":
        yield sqlite_store(tmp_path)
        return

    server: PostgreSQL = request.getfixturevalue("postgresql")
    url = server.new_database()
    yield url
    # Deleting its hundreds of files takes much longer once they have reached the disk.
    server.drop(url.rpartition("/")[2])


@pytest.fixture
async def store(store_url: str) -> AsyncIterator[Store]:
    """An open, empty store, once for each engine."""
    opened = Store(store_url)
    await opened.open()
    yield opened
    await opened.close()
