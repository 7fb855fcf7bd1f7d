"""Readable messages for database errors, without passwords."""

from __future__ import annotations

import errno
import itertools
import os

from sqlalchemy.engine import URL
from sqlalchemy.exc import DBAPIError
from sqlalchemy.exc import TimeoutError as PoolTimeoutError

from zkdash.common import StartError
from zkdash.common.files import read_toml

_KNOWN_ERRORS_BY_ENGINE: dict[str, list[tuple[str, str, str]]] = read_toml(__file__, "errors.toml")
_, POOLING_PROBLEM, POOLING_ADVICE = next(
    row for row in _KNOWN_ERRORS_BY_ENGINE["postgresql"] if row[0] == "prepared statement"
)
RESTORE_ADVICE = 'if you have restored a backup, run "zkdash restore --set-aside", and then pg_restore again'
_READ_ONLY_SQLSTATE = "25006"
_LIMIT_EXCEEDED_SQLSTATE = "54000"
_MISMATCH_SQLSTATES = {"42P07", "42701", "42710", "42P01", "42703", "42830"}
"""A table, column or constraint exists already, or a table, column or referenced key is missing."""


class StoreUnavailable(Exception):
    """The store can't be read or written. The message gives the reason in one line."""


class EmptyStore(StartError):
    """zkdash hasn't created its tables yet."""


def describe_location(url: URL) -> str:
    """Return the store's location without credentials."""
    if url.get_backend_name() == "sqlite":
        return f"the file {url.database}"
    return f"the PostgreSQL database {url.database or url.username} at {url.host or 'localhost'}:{url.port or 5432}"


def describe_open_failure(url: URL, error: BaseException) -> str:
    """Return a one-line error message that says why the store can't be opened and what to do."""
    problem = f"can't open {describe_location(url)}: {explain_error(error)}"
    if isinstance(error, DBAPIError) and getattr(error.orig, "sqlstate", "") in _MISMATCH_SQLSTATES:
        return f"{problem}, so its tables don't all belong to one version of zkdash; {RESTORE_ADVICE}"

    is_path_error = isinstance(error, (NotADirectoryError, PermissionError, FileNotFoundError, FileExistsError))
    if is_path_error and _is_sqlite(url):
        return f"{problem}; allow this user to write there, or set [store] url to another file"
    return f"{problem}; {_find_advice(url, error)} ([store] url)"


def _find_advice(url: URL, error: BaseException) -> str:
    message = _extract_driver_message(error).lower()
    for driver_text, _meaning, advice in _KNOWN_ERRORS_BY_ENGINE["sqlite" if _is_sqlite(url) else "postgresql"]:
        if driver_text in message:
            return advice
    return "choose another file" if _is_sqlite(url) else "check that it's running and reachable from here"


def explain_error(error: BaseException) -> str:
    """Return a short explanation of a database driver's error."""
    message = _extract_driver_message(error)
    for driver_text, meaning, _ in itertools.chain(*_KNOWN_ERRORS_BY_ENGINE.values()):
        if driver_text in message.lower():
            return meaning or message
    return message


def affects_only_writes(error: BaseException) -> bool:
    """Return whether the database can still be read in spite of this error."""
    message = _extract_driver_message(error).lower()
    return any(text in message for text in ("read-only", "readonly", "is full", "no space left", "is locked"))


def is_too_large(error: BaseException) -> bool:
    """Return whether PostgreSQL has refused a value for its size, as it does with a long text in an index."""
    return isinstance(error, DBAPIError) and getattr(error.orig, "sqlstate", "") == _LIMIT_EXCEEDED_SQLSTATE


def is_read_only(driver_error: BaseException) -> bool:
    """Return whether a write was refused as read-only. PostgreSQL's message may be in any language."""
    sqlite_error_name: str = getattr(driver_error, "sqlite_errorname", "")
    sqlstate = getattr(driver_error, "sqlstate", "")
    return sqlite_error_name.startswith("SQLITE_READONLY") or sqlstate == _READ_ONLY_SQLSTATE


def _is_sqlite(url: URL) -> bool:
    return url.get_backend_name() == "sqlite"


def _extract_driver_message(error: BaseException) -> str:
    """Return the innermost error's message in one line. SQLAlchemy's own messages include statements and values."""
    if isinstance(error, PoolTimeoutError):
        return "every connection is in use"
    if isinstance(error, DBAPIError) and error.orig is not None:
        error = error.orig.__cause__ or error.orig
    if isinstance(error, TimeoutError):
        return "timed out"
    if isinstance(error, OSError) and error.errno is not None and error.errno in errno.errorcode:
        return os.strerror(error.errno).lower()
    lines = str(error).strip().splitlines()
    return lines[0].rstrip(".") if lines else type(error).__name__
