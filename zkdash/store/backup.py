"""Back up and restore an SQLite database with SQLite's own backup interface."""

from __future__ import annotations

import itertools
import os
import shutil
import sqlite3
import tempfile
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import astuple, dataclass, field
from functools import partial
from pathlib import Path
from typing import BinaryIO

from sqlalchemy import StaticPool, create_engine
from sqlalchemy.exc import DBAPIError

from zkdash.common import StartError
from zkdash.common.files import copy_owner_and_mode
from zkdash.common.progress import Progress
from zkdash.common.scratch import remove_abandoned_folders, scratch_folder
from zkdash.common.words import format_size
from zkdash.store import async_url
from zkdash.store.errors import explain_error
from zkdash.store.lineage import Lineage, read_lineage, requires_sign_in
from zkdash.store.lock import DatabaseInUse, lock_database
from zkdash.store.postgresql_restore import TABLES_OF_EVERY_RELEASE
from zkdash.store.revocations import RestoredAccess, SqliteTables, keep_revocations
from zkdash.store.schema import HEAD

_ONLY_SQLITE_MESSAGE = "zkdash only backs up SQLite. For PostgreSQL, use pg_dump and pg_restore"
_BUSY_TIMEOUT_S = 5.0
_PAGES_PER_SYNC = 1000
"""While the system writes a whole copy to the disk at once, zkdash's own commits wait for seconds."""
_RESERVE_BYTES = 64 << 20
"""What a copy leaves free beside a database in use, whose -wal file grows while the copy is made."""
_SIDE_FILE_SUFFIXES = ("-wal", "-shm", "-journal")
"""The suffixes of the files that SQLite keeps beside a database."""


@dataclass(frozen=True, slots=True)
class RestoreReport:
    """What a restore does. `kept_as` is the file for the replaced database; None if there is none."""

    access: RestoredAccess
    lineage: Lineage = field(default_factory=Lineage)
    kept_as: Path | None = None
    is_replaced_damaged: bool = False


@dataclass(frozen=True, slots=True)
class BackedUpFile:
    """A file from beside the database, which a backup has in a table of its own."""

    name: str
    modified_ns: int
    content: bytes = field(repr=False)


def database_file(url: str) -> Path:
    """Return the file of an SQLite database. Raises StartError for PostgreSQL."""
    location = async_url(url)
    if location.get_backend_name() != "sqlite":
        raise StartError(_ONLY_SQLITE_MESSAGE)
    return Path(location.database or "").resolve()


def back_up(database: Path, target: Path, files: Iterable[BackedUpFile] = ()) -> None:
    """Write a consistent copy, also while zkdash runs. `target` is replaced when it's complete. Raises StartError."""
    try:
        _check_database(database)
        _check_target(target, database)
        with _making_backup(database, files, [target.resolve().parent]) as copy:
            copy.replace(target.resolve())
    except (OSError, sqlite3.Error) as error:
        raise StartError(f"can't back up {database} to {target}: {error}") from error


def open_unnamed_backup(database: Path, files: Iterable[BackedUpFile]) -> BinaryIO:
    """Return a backup that has no name while a slow reader takes it. Raises StartError."""
    try:
        _check_database(database)
        with _making_backup(database, files, [database.parent, Path(tempfile.gettempdir())]) as copy:
            return copy.open("rb")
    except (OSError, sqlite3.Error) as error:
        raise StartError(f"can't back up {database}: {error}") from error


def _check_database(database: Path) -> None:
    try:
        database.stat()  # unlike `exists`, this reports a directory that can't be entered
    except FileNotFoundError:
        raise StartError(f"there is no database yet: {database}") from None


@contextmanager
def _making_backup(database: Path, files: Iterable[BackedUpFile], folders: Sequence[Path]) -> Iterator[Path]:
    with scratch_folder(_choose_folder(folders, database, in_use=database)) as folder:
        copy = folder / "copy"
        copy.touch(mode=0o600)
        _copy_database(database, copy)
        if not _is_backup(copy):
            raise StartError(f"{database} is not a zkdash database: check [store] url")
        _add_files(copy, files)
        yield copy


def _choose_folder(folders: Sequence[Path], source: Path, in_use: Path | None = None) -> Path:
    """Return the first with room for a copy, which never fills the volume of a database `in_use`. Raises StartError."""
    size = sum(file.stat().st_size for file in (source, Path(f"{source}-wal")) if file.exists())
    for folder in folders:
        remove_abandoned_folders(folder)

    shortages = []
    for folder in folders:
        is_shared = in_use is not None and folder.stat().st_dev == in_use.stat().st_dev
        needed = size + min(size, _RESERVE_BYTES) if is_shared else size
        free = shutil.disk_usage(folder).free
        if needed <= free:
            return folder
        shortages.append(f"{folder} has {format_size(free)} free, and needs {format_size(needed)}")
    advice = "Free some space, or name another directory in $TMPDIR" if len(folders) > 1 else "Free some space"
    raise StartError(f"not enough space for a copy of the database: {'; '.join(shortages)}. {advice}")


def _add_files(backup: Path, files: Iterable[BackedUpFile]) -> None:
    with closing(_connect(backup, "rw")) as connection, connection:
        connection.execute("DROP TABLE IF EXISTS backup_files")  # if the database is a backup that somebody has copied
        connection.execute("CREATE TABLE backup_files (name TEXT, modified_ns INTEGER, content BLOB)")
        connection.executemany("INSERT INTO backup_files VALUES (?, ?, ?)", map(astuple, files))


def read_backed_up_files(backup: Path) -> list[BackedUpFile] | None:
    """Return the files in a backup that has passed `check_backup`; None if it's a bare database, which says nothing."""
    with closing(_connect(backup, _choose_open_mode(backup))) as connection:
        if "backup_files" not in _list_tables(connection):
            return None
        return [BackedUpFile(*row) for row in connection.execute("SELECT name, modified_ns, content FROM backup_files")]


def backup_requires_sign_in(backup: Path) -> bool:
    with closing(_connect(backup, _choose_open_mode(backup))) as connection:
        return requires_sign_in(SqliteTables(connection))


def _check_target(target: Path, database: Path) -> None:
    """Raise StartError unless the target of a backup is new, empty, or an older backup."""
    file = target.resolve()
    if file == database:
        raise StartError(f"{target} is the database itself: choose another file")
    if file in _list_side_files(database):
        raise StartError(f"{target} is part of the database: choose another file")
    if not file.parent.is_dir():
        raise StartError(f"directory {file.parent} not found")
    if not target.exists():
        return

    if not target.is_file():
        raise StartError(f"{target} is not a file: choose a file, or - for standard output")
    if file.stat().st_size and not _is_backup(file):
        raise StartError(f"{target} exists and is not a zkdash backup: choose another file, or remove it first")
    if any(side_file.exists() for side_file in _list_side_files(file)):
        raise StartError(f"{target} is a database that is in use, or wasn't closed: choose another file")


@contextmanager
def restoring(backup: Path, database: Path) -> Iterator[RestoreReport]:
    """Replace the database's content, but not its owner and mode, and keep what it has revoked.

    That happens after the block, so the replaced database still knows everything if the restore has to be repeated.
    It stays under another name. Raises StartError, also if zkdash runs.
    """
    if backup.resolve() == database:
        raise StartError(f"{backup} is the database itself: choose a backup file")
    check_backup(backup, may_be_newer=True)

    try:
        database.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        with lock_database(database), scratch_folder(_choose_folder([database.parent], backup)) as folder:
            report = _prepare_database(folder / "new", backup, database)
            yield report
            _replace_database_file(database, new_file=folder / "new", kept_as=report.kept_as)
    except DatabaseInUse:
        raise StartError(f"{database} is in use: stop zkdash, and restore the backup again") from None
    except (OSError, sqlite3.Error) as error:
        raise StartError(f"can't restore {database}: {error}") from error


def _prepare_database(new_file: Path, backup: Path, database: Path) -> RestoreReport:
    """Prepare the new database in another file, so that nothing is lost if this fails half-way."""
    is_readable = _check_replaceable(database)
    new_file.touch(mode=0o600)
    _copy_database(backup, new_file, _choose_open_mode(backup))

    with closing(_connect(new_file, "rw")) as restored, restored:
        if is_readable:
            with closing(_connect(database, "ro")) as replaced:
                access = keep_revocations(SqliteTables(restored), SqliteTables(replaced))
                lineage = read_lineage(SqliteTables(restored), SqliteTables(replaced))
        else:
            access, lineage = keep_revocations(SqliteTables(restored), None), Lineage()
        restored.execute("PRAGMA secure_delete = ON")  # others may be able to read the database
        restored.execute("DROP TABLE IF EXISTS backup_files")

    kept_as = None
    if database.exists():
        kept_as = find_unused_name(database, "replaced" if is_readable else "damaged")
    return RestoreReport(access, lineage, kept_as, is_replaced_damaged=not is_readable)


def _check_replaceable(database: Path) -> bool:
    """Return whether the database exists and can be opened. Raises StartError if it's in use, or not zkdash's."""
    if not database.exists():
        return False

    try:
        with closing(_connect(database, "rw")) as connection:
            tables = _list_tables(connection)
            if tables - {"alembic_version"} and not tables >= TABLES_OF_EVERY_RELEASE:
                raise StartError(f"{database} is not a zkdash database: check [store] url, or move that file away")
            connection.execute("PRAGMA journal_mode = WAL")
            connection.execute("PRAGMA journal_mode = DELETE")  # fails as long as any program has it open
    except sqlite3.OperationalError as error:
        if "locked" in str(error):
            raise StartError(f"{database} is in use by another program: stop that, and try again") from None
        raise
    except sqlite3.DatabaseError:
        return False
    return True


def find_unused_name(database: Path, suffix: str) -> Path:
    """Return NAME.SUFFIX, or NAME.SUFFIX-2 and so on, so that a second restore keeps what the first has kept."""
    file = database.with_name(f"{database.name}.{suffix}")
    numbers = itertools.count(2)
    while os.path.lexists(file):
        file = database.with_name(f"{database.name}.{suffix}-{next(numbers)}")
    return file


def _replace_database_file(database: Path, *, new_file: Path, kept_as: Path | None) -> None:
    """Put the new file in the place of the database, which moves to `kept_as` if it exists."""
    if kept_as is None:
        copy_owner_and_mode(new_file, database, 0o600)
        for side_file in _list_side_files(database):
            side_file.unlink(missing_ok=True)  # they belong to another database
        new_file.rename(database)
        return

    for side_file, kept_side_file in zip(_list_side_files(database), _list_side_files(kept_as), strict=True):
        if side_file.exists():
            shutil.move(side_file, kept_side_file)
    try:
        copy_owner_and_mode(new_file, database, 0o600)
        database.rename(kept_as)
    except OSError:  # somebody else's file, or a mounted one
        kept_as.touch(mode=0o600)
        shutil.copyfile(database, kept_as)
        shutil.copyfile(new_file, database)
    else:
        new_file.rename(database)


def _list_side_files(database: Path) -> list[Path]:
    return [database.with_name(database.name + suffix) for suffix in _SIDE_FILE_SUFFIXES]


def _list_tables(connection: sqlite3.Connection) -> set[str]:
    return {name for (name,) in connection.execute("SELECT name FROM sqlite_master WHERE type = 'table'")}


def _is_backup(file: Path) -> bool:
    """Return whether a file has zkdash's tables. This changes nothing in it or beside it."""
    try:
        with closing(_connect(file, "ro&immutable=1")) as connection:
            return _list_tables(connection) >= TABLES_OF_EVERY_RELEASE
    except sqlite3.Error:
        return False


def _choose_open_mode(backup: Path) -> str:
    """Return how to open a backup. Without "immutable", SQLite creates files beside it, which a read-only folder can't
    have.
    """
    return "ro" if backup.with_name(f"{backup.name}-wal").exists() else "ro&immutable=1"


def _copy_database(source: Path, target: Path, mode: str = "ro") -> None:
    """Copy a database, and leave the target in a single file."""
    with (
        target.open("rb+") as file,
        closing(_connect(source, mode)) as reader,
        closing(_connect(target, "rw")) as writer,
    ):
        reader.execute("BEGIN")
        _list_tables(reader)  # begins the snapshot, without which each write of zkdash would start the copy again
        reader.backup(writer, pages=_PAGES_PER_SYNC, progress=lambda *_: os.fsync(file))
        writer.execute("PRAGMA journal_mode = DELETE")


def _connect(path: Path, mode: str) -> sqlite3.Connection:
    return sqlite3.connect(f"{path.absolute().as_uri()}?mode={mode}", uri=True, timeout=_BUSY_TIMEOUT_S)


@contextmanager
def read_as_current_version(backup: Path, progress: Progress) -> Iterator[sqlite3.Connection]:
    """Open a snapshot of a backup with today's tables. Bytes that aren't UTF-8 are read as surrogates.

    An older backup is upgraded in a temporary database. That has no name, so nothing is left if the process is killed.
    """
    with closing(_connect(backup, _choose_open_mode(backup))) as original, closing(sqlite3.connect("")) as copy:
        original.text_factory = copy.text_factory = partial(str, encoding="utf-8", errors="surrogateescape")
        original.execute("BEGIN")
        if original.execute("SELECT version_num FROM alembic_version").fetchone() == (HEAD,):
            yield original
            return

        from zkdash.store.migrations import upgrade  # loads Alembic, which is slow

        def report(_status: int, remaining_pages: int, pages: int) -> None:
            progress("Upgrading a copy of the backup", 1 - remaining_pages / pages)

        try:
            original.backup(copy, pages=_PAGES_PER_SYNC, progress=report)
            with create_engine("sqlite://", creator=lambda: copy, poolclass=StaticPool).begin() as connection:
                upgrade(connection, str(backup))
        except (sqlite3.Error, DBAPIError) as error:
            raise StartError(f"can't upgrade a copy of {backup} in $TMPDIR: {explain_error(error)}") from error
        yield copy


def check_backup(backup: Path, *, may_be_newer: bool) -> None:
    """Raise StartError unless a file is an undamaged database that this version can open.

    One that `may_be_newer` may have further tables and columns.
    """
    if not backup.is_file():
        raise StartError(f"{backup} is not a file" if backup.exists() else f"backup {backup} not found")
    try:
        with closing(_connect(backup, _choose_open_mode(backup))) as connection:
            if not _list_tables(connection) >= TABLES_OF_EVERY_RELEASE:
                raise StartError(f"{backup} is not a zkdash backup: it doesn't have zkdash's tables")
            (integrity,) = connection.execute("PRAGMA quick_check(1)").fetchone()
            (version,) = connection.execute("SELECT version_num FROM alembic_version").fetchone()
            oldest_compatible_version = version
            with suppress(sqlite3.Error, TypeError):
                (oldest_compatible_version,) = connection.execute("SELECT oldest FROM compatibility").fetchone()
    except (sqlite3.Error, TypeError) as error:
        raise StartError(f"{backup} is not a zkdash backup: {error}") from error
    if integrity != "ok":
        raise StartError(f"{backup} is damaged: {integrity}")
    if version > HEAD and (oldest_compatible_version > HEAD or not may_be_newer):
        raise StartError(f"{backup} was written by a newer zkdash: install that version to restore it")
