"""Passwords: Argon2id hashes, and the users file, which is reloaded when it changes."""

from __future__ import annotations

import asyncio
import enum
import hashlib
import time
from collections import Counter
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from pathlib import Path
from typing import NamedTuple

from argon2 import PasswordHasher
from argon2.exceptions import InvalidHashError, VerificationError

from zkdash.common.clock import now_ms
from zkdash.common.log import NOTICE, get_logger
from zkdash.config.access import AccessConfig, User, parse_users, read_users_text

MIN_PASSWORD_CHARS = 8
MAX_PASSWORD_CHARS = 1024
MAX_WAITING_PASSWORDS = 16
"""The maximum number of passwords that wait in one queue. Further ones are rejected."""
MIN_UNCHANGED_MS = 10_000
"""How long the users file must be unchanged before a missing user counts as removed: it may be half-written."""
MAX_UNFINISHED_S = 60
"""How long the previous users stay if the file looks unfinished. Not for ever: somebody may have meant to empty it."""
HASHER = PasswordHasher()
_PASSWORD_THREADS = ThreadPoolExecutor(3, thread_name_prefix="passwords")
L = get_logger(__name__)


class PasswordQueue(enum.Enum):
    """A queue of passwords to check, so that a flood of attempts in one queue doesn't delay the others.

    Each queue checks one password at a time, which briefly uses a CPU core and 64 MiB.
    """

    KNOWN = enum.auto()
    """People who have signed in from the same address before."""
    NEW = enum.auto()
    SHARE_LINK = enum.auto()


class TooManySignIns(Exception):
    """Too many passwords are waiting to be checked, or zkdash is stopping."""


def find_problem_of_password(password: str) -> str:
    """Return why nobody can choose this password; "" if they can."""
    if MIN_PASSWORD_CHARS <= len(password) <= MAX_PASSWORD_CHARS:
        return ""
    return f"a password must have {MIN_PASSWORD_CHARS} to {MAX_PASSWORD_CHARS} characters"


def hash_password(password: str) -> str:
    """Return the hash of a password."""
    return HASHER.hash(password)


def fingerprint_password(user: User) -> str:
    """Return a fingerprint of a password, which doesn't reveal it. Sessions end when the fingerprint changes."""
    return hashlib.sha256(user.hash.encode()).hexdigest()[:16]


class Passwords:
    """Checks passwords in dedicated threads, outside the event loop."""

    def __init__(self) -> None:
        self._semaphores = {queue: asyncio.Semaphore() for queue in PasswordQueue}
        self._waiting_counts = Counter[PasswordQueue]()
        self._is_closed = False

    def close(self) -> None:
        """Reject the waiting passwords, because zkdash is stopping."""
        self._is_closed = True

    def is_full(self, queue: PasswordQueue) -> bool:
        """Return whether the queue is full, so that another password would be rejected."""
        return self._waiting_counts[queue] >= MAX_WAITING_PASSWORDS

    async def check(
        self, users: Mapping[str, User], name: str, password: str, queue: PasswordQueue = PasswordQueue.NEW
    ) -> User | None:
        """Return the user with this name and password, or None if either is wrong. Raises TooManySignIns."""
        user = users.get(name)
        password_hash = user.hash if user else ""
        is_correct = await self.matches(password_hash, password, queue)
        return user if is_correct else None

    async def matches(self, password_hash: str, password: str, queue: PasswordQueue) -> bool:
        """Return whether the password matches the hash. Raises TooManySignIns.

        Without a hash (""), the check takes just as long, so that timing doesn't reveal which users exist.
        """
        if self.is_full(queue):
            raise TooManySignIns

        self._waiting_counts[queue] += 1
        try:
            async with self._semaphores[queue]:
                if self._is_closed:
                    raise TooManySignIns
                return await asyncio.get_running_loop().run_in_executor(
                    _PASSWORD_THREADS, _verify_password, password_hash, password
                )
        finally:
            self._waiting_counts[queue] -= 1


def _verify_password(password_hash: str, password: str) -> bool:
    try:
        return HASHER.verify(password_hash or _hash_random_password(), password[:MAX_PASSWORD_CHARS])
    except VerificationError, InvalidHashError:
        return False


@cache
def _hash_random_password() -> str:
    """Return the hash of a random password. It's checked if a user doesn't exist, to take the same time."""
    import secrets

    return hash_password(secrets.token_urlsafe(32))


class _FileState(NamedTuple):
    """Shows whether a file has changed. All zeros if it's missing.

    Unlike the mtime, the ctime can't be older than the moment when the file was put in place.
    """

    ctime_ns: int = 0
    size: int = 0
    inode: int = 0
    mode: int = 0


def _read_file_state(path: Path | None) -> _FileState:
    if path is None:
        return _FileState()
    try:
        status = path.stat()
    except OSError:
        return _FileState()
    return _FileState(ctime_ns=status.st_ctime_ns, size=status.st_size, inode=status.st_ino, mode=status.st_mode)


def looks_unfinished(text: str, previous: str) -> bool:
    """Return whether a users file is empty, or ends in the middle of one of its previous lines."""
    if not text:
        return True
    if text.endswith("\n") or not previous.endswith("\n"):
        return False
    last_line = text.rpartition("\n")[2]
    return f"\n{last_line}" in f"\n{previous}" and last_line not in previous.split("\n")


class Users:
    """The users who can sign in with a password, by name."""

    def __init__(self) -> None:
        self.by_name: dict[str, User] = {}
        self.all: tuple[User, ...] = ()
        self._normalize = AccessConfig().normalize
        self._path: Path | None = None
        self._file_state: _FileState | None = None
        self._text = ""
        self._unfinished_since_s: float | None = None
        self.trouble = ""
        """Why the changed file couldn't be loaded; empty if there is no error."""
        self._reload_lock = asyncio.Lock()

    def apply_config(self, config: AccessConfig) -> None:
        """Replace all users with those from a new configuration."""
        self._normalize = config.normalize
        if config.users_file != self._path:
            self._path = config.users_file
            self._accept_text("")
        self._file_state = None  # it may have changed since the configuration was read
        self._replace_users(config.users)

    def get(self, name: str) -> User | None:
        return self.by_name.get(self._normalize(name))

    def get_password_stamp(self, name: str) -> str | None:
        """Return the stamp of somebody's password; None if there is no such user."""
        user = self.get(name)
        return None if user is None else fingerprint_password(user)

    def settled_at(self) -> int | None:
        """Return the time (UTC ms) of the file's last change; None if it's too recent or hasn't been loaded.

        An empty file never settles. It's an accident, and a restore must give the users back with their tokens.
        """
        state = self._file_state
        if self.trouble or not self._text.strip() or state is None or state != _read_file_state(self._path):
            return None
        changed_at = state.ctime_ns // 1_000_000
        return changed_at if now_ms() - changed_at >= MIN_UNCHANGED_MS else None

    async def reload_if_changed(self) -> bool:
        """Reload the file if it changed, and return whether the users changed. An invalid file sets `trouble`.

        If the file is already being reloaded, this waits until the new users are known.
        """
        async with self._reload_lock:
            path = self._path
            state = _read_file_state(path)
            if path is None or (state == self._file_state and self._unfinished_since_s is None):
                return False

            self._file_state = state
            try:
                text = await asyncio.to_thread(read_users_text, path)
                users = await asyncio.to_thread(parse_users, text)
                if path != self._path:
                    return False  # the configuration was reloaded in the meantime
                if users != self.all and looks_unfinished(text, self._text):
                    self._refuse_unfinished_file_at_first()
            except ValueError as error:
                self._report_trouble(path, str(error))
                return False

            self._accept_text(text)
            previous_users = self.all
            self._replace_users(users)
            if users == previous_users:
                return False
            L.log(NOTICE, "Users reloaded.", struct_data={"users": len(users)})
            return True

    def _refuse_unfinished_file_at_first(self) -> None:
        """Raise ValueError until the file has looked unfinished for MAX_UNFINISHED_S."""
        if self._unfinished_since_s is None:
            self._unfinished_since_s = time.monotonic()
        if time.monotonic() - self._unfinished_since_s < MAX_UNFINISHED_S:
            raise ValueError(
                f"this file is empty or truncated, so zkdash keeps the previous users for {MAX_UNFINISHED_S} s."
                " To apply it now, end it with a newline"
            )

    def _report_trouble(self, path: Path, reason: str) -> None:
        trouble = f"{path}: {reason}"
        if path == self._path and trouble != self.trouble:
            self.trouble = trouble
            L.error("The users file couldn't be reloaded.", struct_data={"file": f"{path}", "error": reason})

    def _accept_text(self, text: str) -> None:
        self._text = text
        self._unfinished_since_s = None
        self.trouble = ""

    def _replace_users(self, users: tuple[User, ...]) -> None:
        self.all = users
        self.by_name = {self._normalize(user.name): user for user in users}
