"""Sign-in sessions and API tokens, kept in memory for speed and in the store to survive a restart.

If several replicas share a PostgreSQL database, unknown secrets are looked up there, and `refresh` loads the changes of
other replicas.
"""

from __future__ import annotations

import asyncio
import hashlib
import secrets
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, ClassVar, cast

import orjson

from zkdash.access.permissions import Role
from zkdash.access.removed_clusters import NONE_REMOVED, confirm
from zkdash.access.saver import RevocationNotSaved, Saver
from zkdash.common.clock import now_ms
from zkdash.store import Store, access, people, renames, schema
from zkdash.store.errors import StoreUnavailable
from zkdash.store.queries import find_row, update_row
from zkdash.store.rows import Row, from_row, to_row

LAST_USE_SAVE_INTERVAL_MS = 60_000
"""The minimum interval between writes of an entry's last use to the store."""
NEW_SESSION_PATIENCE_S = 3.0
"""How long a sign-in waits for the store. Other replicas only accept the session once it's saved."""
MAX_AGENT_CHARS = 200
TOKEN_PREFIX = "zkd_"  # noqa: S105 - it only marks a token
"""The prefix of all tokens, by which secret scanners can recognise leaked ones."""


def new_secret() -> str:
    """Return a random secret of 256 bits for a cookie, token or link."""
    return secrets.token_urlsafe(32)


def hash_secret(secret: str) -> str:
    """Return the hash of a secret for the store. A fast hash is enough, because secrets have 256 random bits."""
    return hashlib.sha256(secret.encode(errors="replace")).hexdigest()


@dataclass(slots=True)
class Session:
    """A sign-in in one browser. `stamp` changes with the password. Times are UTC ms.

    `provider_tokens` are encrypted with the cookie's secret. `checked_at` is when the provider last confirmed them.
    """

    id: str
    key: str
    who: str
    groups: tuple[str, ...]
    via: str
    stamp: str
    address: str
    agent: str
    created_at: int
    seen_at: int
    ends_at: int
    provider_tokens: str = field(default="", repr=False)
    checked_at: int | None = None

    @property
    def secret_hash(self) -> str:
        return self.key

    @property
    def last_used_at(self) -> int:
        return self.seen_at


@dataclass(slots=True)
class Token:
    """An API token. It has its owner's permissions, limited to `role` and `clusters` (() for all). Without `unmask`, it
    never shows secrets.

    `groups` are the owner's last known groups. A reassigned token has `limits`. Times are UTC ms.
    """

    id: str
    key: str
    name: str
    who: str
    groups: tuple[str, ...]
    via: str
    role: str
    clusters: tuple[str, ...]
    created_at: int
    ends_at: int
    used_at: int | None = None
    used_from: str = ""
    unmask: bool = False
    limits: str = ""
    removed_clusters: str = NONE_REMOVED

    @property
    def secret_hash(self) -> str:
        return self.key

    @property
    def last_used_at(self) -> int:
        """0 if it has never been used."""
        return self.used_at or 0

    @property
    def ceiling(self) -> Role:
        return Role[self.role.upper()]


def _to_stored_row(entry: Session | Token) -> Row:
    row = to_row(entry)
    return row | {name: orjson.dumps(value).decode() for name, value in row.items() if isinstance(value, tuple)}


class _Entries[Entry: (Session, Token)]:
    """Sessions or tokens, by the hash of their secret. Methods that write to the store raise StoreUnavailable."""

    TABLE: ClassVar[Any]
    ENTRY_CLASS: ClassVar[type[Any]]
    LAST_USE_COLUMNS: ClassVar[tuple[str, ...]]
    """The columns that are updated when an entry is used."""
    SORT_FIELD: ClassVar[str]
    """The time by which `list_entries` sorts entries."""

    def __init__(self, store: Store, clock: Callable[[], int] = now_ms) -> None:
        self._store = store
        self._normalize_name: Callable[[str], str] = str
        self._stored_name_by_id: dict[str, str] = {}
        self._clock = clock
        self._by_secret_hash: dict[str, Entry] = {}
        self._saved_last_use_by_id: dict[str, int] = {}
        self._ids_to_delete: set[str] = set()
        self._finished_deletions = 0
        self._unsaved_hashes: set[str] = set()
        """The entries that are valid here, although the store doesn't have them yet."""
        self._write_lock = asyncio.Lock()
        """Keeps the deletion of an unsaved entry from overtaking its insertion."""
        self._look_up_lock = asyncio.Lock()
        """Held during a look-up, so that a flood of invalid secrets uses only one connection."""

    async def cache_from_store(self, secret: str) -> None:
        """Load the entry for an unknown secret, in case another replica created it."""
        secret_hash = hash_secret(secret)
        if self._store.is_sqlite or self._store.is_unavailable or secret_hash in self._by_secret_hash:
            return
        try:
            async with self._look_up_lock, self._store.connect() as connection:
                deletions_before = self._finished_deletions
                row = await find_row(connection, self.TABLE, key=secret_hash)
        except StoreUnavailable:
            return  # the secret stays unknown for now
        if row is None or row["id"] in self._ids_to_delete:
            return

        if self._finished_deletions == deletions_before:
            self._normalize_and_cache(self._from_row(row))
        else:
            await self.cache_from_store(secret)  # this row may have been deleted since it was read

    def set_normalizer(self, normalize: Callable[[str], str]) -> None:
        """Compare names of users as `normalize` returns them. The store keeps their spelling."""
        self._normalize_name = normalize
        for entry in self._by_secret_hash.values():
            entry.who = normalize(self._stored_name_by_id[entry.id])

    async def refresh(self) -> bool:
        """Load all entries, with the changes of other replicas. Returns whether another replica has ended any."""
        # Entries that are created or saved while the store is read must stay.
        previous_hashes = self._by_secret_hash.keys() - self._unsaved_hashes
        previous_ids = self._ids_to_delete | {entry.id for entry in self._by_secret_hash.values()}
        stored_entries = [self._from_row(row) for row in await self._store.read(access.all_rows, self.TABLE)]

        for stored in stored_entries:
            cached = self._by_secret_hash.get(stored.secret_hash)
            if cached is not None:
                self._update_from_store(cached, stored)
                continue

            # The read may still have a row that this replica has deleted meanwhile.
            was_ended_here = stored.id in previous_ids or stored.id in self._ids_to_delete
            if not was_ended_here:
                self._normalize_and_cache(stored)

        ended_hashes = previous_hashes - {stored.secret_hash for stored in stored_entries}
        for secret_hash in ended_hashes & self._by_secret_hash.keys():
            ended = self._by_secret_hash.pop(secret_hash)
            self._saved_last_use_by_id.pop(ended.id, None)
        return bool(ended_hashes)

    def _update_from_store(self, cached: Entry, stored: Entry) -> None:
        self._stored_name_by_id[stored.id] = stored.who
        cached.who = self._normalize_name(stored.who)
        cached.via = stored.via
        cached.groups = stored.groups
        if isinstance(cached, Session) and isinstance(stored, Session):
            cached.checked_at = max(cached.checked_at or 0, stored.checked_at or 0) or None
        if isinstance(cached, Token) and isinstance(stored, Token):
            cached.clusters = stored.clusters  # one of them may have been renamed
            cached.removed_clusters = stored.removed_clusters
            cached.role, cached.unmask, cached.limits = stored.role, stored.unmask, stored.limits
        if stored.last_used_at > cached.last_used_at:
            for column in self.LAST_USE_COLUMNS:
                setattr(cached, column, getattr(stored, column))
            self._saved_last_use_by_id[stored.id] = stored.last_used_at

    def _from_row(self, row: Row) -> Entry:
        lists = {name: tuple(orjson.loads(row[name])) for name in ("groups", "clusters") if name in row}
        return cast(Entry, from_row(self.ENTRY_CLASS, row, **lists))

    def find(self, secret: str) -> Entry | None:
        """Return the entry for the secret in a cookie or token. It may have expired."""
        return self._by_secret_hash.get(hash_secret(secret))

    def list_entries(self, who: str | None = None) -> list[Entry]:
        """Return one person's or everybody's entries: the most recently used sessions or the newest tokens first."""
        entries = (entry for entry in self._by_secret_hash.values() if who is None or entry.who == who)
        return sorted(entries, key=lambda entry: -getattr(entry, self.SORT_FIELD))

    def get(self, entry_id: str) -> Entry | None:
        return next((entry for entry in self._by_secret_hash.values() if entry.id == entry_id), None)

    async def end(self, entries: Iterable[Entry]) -> None:
        """End or revoke entries, in memory and in the store. Raises RevocationNotSaved."""
        for entry in list(entries):
            self._by_secret_hash.pop(entry.secret_hash, None)
            self._saved_last_use_by_id.pop(entry.id, None)
            self._stored_name_by_id.pop(entry.id, None)
            self._unsaved_hashes.discard(entry.secret_hash)
            self._ids_to_delete.add(entry.id)
        try:
            await self._delete_ended()
        except StoreUnavailable as error:
            raise RevocationNotSaved(str(error)) from error

    async def save_changes(self) -> None:
        """Save the entries' last-used times (at most once a minute each), and retry failed deletions."""
        await self._delete_ended()
        unsaved = [
            entry
            for entry in self._by_secret_hash.values()
            if entry.last_used_at - self._saved_last_use_by_id[entry.id] >= LAST_USE_SAVE_INTERVAL_MS
        ]
        if unsaved:
            async with self._store.begin() as connection:
                for entry in unsaved:
                    values = {name: getattr(entry, name) for name in self.LAST_USE_COLUMNS}
                    await update_row(connection, self.TABLE, entry.id, **values)
            self._saved_last_use_by_id.update((entry.id, entry.last_used_at) for entry in unsaved)

    async def _delete_ended(self) -> None:
        entry_ids = list(self._ids_to_delete)
        if entry_ids:
            async with self._write_lock:
                await self._store.write(access.remove_rows, self.TABLE, entry_ids)
            self._ids_to_delete.difference_update(entry_ids)
            self._finished_deletions += 1

    def _normalize_and_cache(self, entry: Entry) -> None:
        self._stored_name_by_id[entry.id] = entry.who
        entry.who = self._normalize_name(entry.who)

        self._by_secret_hash[entry.secret_hash] = entry
        self._saved_last_use_by_id[entry.id] = entry.last_used_at


class Sessions(_Entries[Session]):
    """All sessions."""

    TABLE = schema.sessions
    ENTRY_CLASS = Session
    LAST_USE_COLUMNS = ("seen_at",)
    SORT_FIELD = "seen_at"

    def __init__(self, store: Store, clock: Callable[[], int] = now_ms) -> None:
        super().__init__(store, clock)
        self._saver = Saver("New sessions", self._write_unsaved)

    async def begin(
        self,
        who: str,
        groups: tuple[str, ...],
        via: str,
        *,
        stamp: str = "",
        address: str = "",
        agent: str = "",
        lifetime_s: float,
        seal: Callable[[str], str] | None = None,
    ) -> tuple[Session, str]:
        """Create a session. Returns it with the secret for its cookie, which isn't stored.

        While the store can't be written, the session is kept in memory, so that people can sign in during an outage.
        `seal` returns the provider's tokens, encrypted with that secret.
        """
        secret = new_secret()
        now = self._clock()
        session = Session(
            id=secrets.token_hex(8),
            key=hash_secret(secret),
            who=who,
            groups=groups,
            via=via,
            stamp=stamp,
            address=address,
            agent="".join(filter(str.isprintable, agent))[:MAX_AGENT_CHARS],
            created_at=now,
            seen_at=now,
            ends_at=now + round(lifetime_s * 1000),
            provider_tokens=seal(secret) if seal else "",
        )
        self._normalize_and_cache(session)
        self._unsaved_hashes.add(session.secret_hash)
        await self._saver.save(NEW_SESSION_PATIENCE_S)
        return session, secret

    async def _write_unsaved(self) -> None:
        for secret_hash in list(self._unsaved_hashes):
            async with self._write_lock:
                if session := self._by_secret_hash.get(secret_hash):
                    as_spelled = replace(session, who=self._stored_name_by_id[session.id])
                    await self._store.write(access.put_row, self.TABLE, _to_stored_row(as_spelled))
            self._unsaved_hashes.discard(secret_hash)

    async def stop(self) -> None:
        """Try to write the sessions that are only in memory."""
        await self._saver.stop()

    def touch(self, session: Session) -> None:
        """Record that the session was used now."""
        session.seen_at = self._clock()

    async def select_ended_everywhere(self, sessions: Iterable[Session], idle_s: float) -> list[Session]:
        """Return the sessions that have expired, or have been idle for too long at every replica.

        Replicas only save a session's last use once a minute, so two more minutes are allowed.
        """
        now = self._clock()
        by_id = {session.id: session for session in sessions}
        unused_since = now - round(idle_s * 1000) - 2 * LAST_USE_SAVE_INTERVAL_MS
        ended_ids = await self._store.read(access.find_ended_sessions, by_id, now, unused_since)
        return [by_id[session_id] for session_id in ended_ids]


class Tokens(_Entries[Token]):
    """All API tokens."""

    TABLE = schema.tokens
    ENTRY_CLASS = Token
    LAST_USE_COLUMNS = ("used_at", "used_from")
    SORT_FIELD = "created_at"

    async def make(
        self,
        name: str,
        who: str,
        groups: tuple[str, ...],
        via: str,
        *,
        role: Role,
        clusters: tuple[str, ...],
        lifetime_ms: int,
        unmask: bool = False,
    ) -> tuple[Token, str]:
        """Create a token. Returns it with its secret text, which isn't stored."""
        secret = TOKEN_PREFIX + new_secret()
        now = self._clock()
        token = Token(
            id=secrets.token_hex(8),
            key=hash_secret(secret),
            name=name,
            who=who,
            groups=groups,
            via=via,
            role=role.word,
            clusters=clusters,
            created_at=now,
            ends_at=now + lifetime_ms,
            unmask=unmask,
        )
        await self._store.write(access.add_row, self.TABLE, _to_stored_row(token))
        self._normalize_and_cache(token)
        return token, secret

    async def reassign(self, token: Token, changed: Token) -> bool:
        """Give a token another owner. Returns False if it has been reassigned or revoked meanwhile."""
        row = _to_stored_row(changed)
        values = {name: row[name] for name in ("who", "groups", "via", "role", "unmask", "limits")}
        is_changed = await self._store.write(people.reassign_token, token.id, token.via, values)
        if is_changed and token.secret_hash in self._by_secret_hash:
            self._update_from_store(token, changed)
        return is_changed

    async def confirm_cluster(self, token: Token, name: str) -> None:
        """Let a token include the cluster that has the name of a removed one."""
        await self._store.write(renames.change_removed_clusters, self.TABLE, token.id, partial(confirm, name=name))
        await self.refresh()

    def touch(self, token: Token, address: str) -> None:
        """Record that the token was used now."""
        token.used_at = self._clock()
        token.used_from = address
