"""Carry revocations from a database over to the backup that replaces it.

A revoked share link is marked as such. A revoked token or an ended session is deleted, so its absence only proves
something if the replaced database once had it. A new database on another machine never had any of them.

A silence only mutes what it mutes in both databases, because a needless notification is the harmless mistake.

The queries work on the tables of every release, because a backup is only migrated when zkdash starts.
"""

# ruff: noqa: S608 - only names of tables and columns from this file are put into the queries

from __future__ import annotations

import sqlite3
import sys
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from sqlalchemy import Connection, text
from sqlalchemy.exc import ProgrammingError

from zkdash.common.clock import now_ms
from zkdash.store.access import NO_EXPIRY

type Row = dict[str, Any]

ALWAYS = sys.maxsize
NEVER = -1
_TABLES_WITH_INCREASING_IDS = ("runs", "audit", "shares", "silences")
"""Their ids are never reused, so a database whose last id is lower than the backup's doesn't continue the backup."""
_ENDED_BY_RESTORE = "zkdash restore"


@dataclass(frozen=True, slots=True)
class Credential:
    """A "token", a "session" or a "share link". Sessions have no name."""

    kind: str
    name: str
    owner: str


@dataclass(frozen=True, slots=True)
class SilenceSummary:
    """A "silence" or a "maintenance"."""

    kind: str
    reason: str


@dataclass(slots=True)
class RestoredSilences:
    """The silences that aren't over in a backup, except those that have stayed the same."""

    ended: list[SilenceSummary] = field(default_factory=list)
    """They stay ended or shortened."""
    moved: list[SilenceSummary] = field(default_factory=list)
    """They were given other times or filters, so the restore has ended them."""
    unverified: list[SilenceSummary] = field(default_factory=list)


@dataclass(slots=True)
class RestoredAccess:
    """The credentials that are valid in a backup, but stay `revoked`, or work although they're `unverified`."""

    revoked: list[Credential] = field(default_factory=list)
    unverified: list[Credential] = field(default_factory=list)
    silences: RestoredSilences = field(default_factory=RestoredSilences)


@dataclass(frozen=True, slots=True)
class SqliteTables:
    connection: sqlite3.Connection

    def read(self, table: str, columns: str = "*", clauses: str = "") -> list[Row]:
        cursor = self.connection.execute(f"SELECT {columns} FROM {table} {clauses}")
        names = [column[0] for column in cursor.description]
        return [dict(zip(names, row, strict=True)) for row in cursor]

    def read_last_id(self, table: str) -> int:
        return max((row["seq"] for row in self.read("sqlite_sequence", "seq", f"WHERE name = '{table}'")), default=0)

    def change(self, statement: str, values: Mapping[str, object]) -> None:
        self.connection.execute(statement, values)


@dataclass(frozen=True, slots=True)
class PostgresqlTables:
    """`prefix` is a quoted schema and a dot, or empty for the tables in use."""

    connection: Connection
    prefix: str = ""

    def read(self, table: str, columns: str = "*", clauses: str = "") -> list[Row]:
        with self.connection.begin_nested():  # so that the transaction outlasts a missing table
            rows = self.connection.exec_driver_sql(f"SELECT {columns} FROM {self.prefix}{table} {clauses}")
            return [dict(row) for row in rows.mappings()]

    def read_last_id(self, table: str) -> int:
        (sequence,) = self.read(f"{table}_id_seq", "last_value, is_called")
        return int(sequence["last_value"]) if sequence["is_called"] else 0

    def change(self, statement: str, values: Mapping[str, object]) -> None:
        self.connection.execute(text(statement), values)


type Tables = SqliteTables | PostgresqlTables
_UNREADABLE = (sqlite3.Error, ProgrammingError)


def keep_revocations(restored: Tables, replaced: Tables | None) -> RestoredAccess:
    """Revoke in `restored` what `replaced` has revoked or ended, and take over its groups. The caller commits.

    `replaced` may be damaged, or None if it can't be opened. Raises the driver's errors about `restored`.
    """
    copier = _RevocationCopier(restored, replaced)
    copier.remove_ended("tokens", kind="token")
    copier.remove_ended("sessions", kind="session")
    copier.revoke_shares()
    copier.end_silences()
    return copier.access


def is_same_installation(restored: Tables, replaced: Tables) -> bool | None:
    """Return whether both databases are copies of one; None if one is damaged, or too old to have an identity."""
    try:
        return restored.read("feed_identity", "namespace") == replaced.read("feed_identity", "namespace")
    except _UNREADABLE:
        return None


class _RevocationCopier:
    """Compares the credentials of both databases, table by table, so that a damaged table costs only itself."""

    def __init__(self, restored: Tables, replaced: Tables | None) -> None:
        self.access = RestoredAccess()
        self._restored = restored
        self._replaced = replaced
        self._now = now_ms()
        self._common_history_until = self._find_end_of_common_history()

    def remove_ended(self, table: str, kind: str) -> None:
        """Delete the tokens or sessions that the replaced database once had, and no longer has."""
        replaced_rows = self._read_replaced(table, "key, via, groups")
        replaced_by_key = {row["key"]: row for row in replaced_rows or ()}

        for row in self._restored.read(table, clauses="ORDER BY who, created_at"):
            if replaced := replaced_by_key.get(row["key"]):
                if replaced["via"] == row["via"]:  # otherwise it was reassigned, and has somebody else's groups
                    self._update(table, row, groups=replaced["groups"])
                continue

            has_ended = replaced_rows is not None and row["created_at"] <= self._common_history_until
            if has_ended:
                self._restored.change(f"DELETE FROM {table} WHERE id = :id", {"id": row["id"]})
            if row["ends_at"] > self._now:
                credentials = self.access.revoked if has_ended else self.access.unverified
                credentials.append(Credential(kind, row.get("name", ""), row["who"]))

    def revoke_shares(self) -> None:
        """Revoke the share links that the replaced database has revoked, and delete their snapshots as it did."""
        columns = "id, token_hash, title, made_at, made_by, via, groups, expires_at, revoked_at, revoked_by"
        columns += ", content = '' AS is_empty"
        replaced_rows = self._read_replaced("shares", columns)
        replaced_by_hash = {row["token_hash"]: row for row in replaced_rows or ()}
        replaced_by_creation = {(row["id"], row["made_at"]): row for row in replaced_rows or ()}

        for row in self._restored.read("shares", columns, "ORDER BY id"):
            replaced_row = replaced_by_hash.get(row["token_hash"])
            if replaced_row is None and row["made_at"] <= self._common_history_until:
                replaced_row = replaced_by_creation.get((row["id"], row["made_at"]))  # it has another URL
            if replaced_row is not None:
                self._update_share(row, replaced_row)
            if row["revoked_at"] is not None or row["expires_at"] <= self._now:
                continue

            credential = Credential("share link", row["title"], row["made_by"])
            was_pruned = replaced_rows is not None and row["made_at"] <= self._common_history_until
            if replaced_row is None and was_pruned and row["expires_at"] == NO_EXPIRY:  # only ended ones are pruned
                self._update("shares", row, revoked_at=self._now, revoked_by=_ENDED_BY_RESTORE)
                self.access.revoked.append(credential)
            elif replaced_row is None:
                self.access.unverified.append(credential)
            elif replaced_row["revoked_at"] is not None:
                self.access.revoked.append(credential)

    def _update_share(self, row: Row, replaced_row: Row) -> None:
        self._update("shares", row, token_hash=replaced_row["token_hash"])
        if (row["made_by"], row["via"]) == (replaced_row["made_by"], replaced_row["via"]):  # it wasn't taken over
            self._update("shares", row, groups=replaced_row["groups"])
        if replaced_row["revoked_at"] is None:
            return

        self._update("shares", row, revoked_at=replaced_row["revoked_at"], revoked_by=replaced_row["revoked_by"])
        if replaced_row["is_empty"]:
            self._update("shares", row, content="")

    def end_silences(self) -> None:
        """End or shorten silences as the replaced database did. Those of the configuration follow it at the start."""
        replaced_rows = self._read_replaced("silences")
        replaced_by_creation = {(row["id"], row["created_at"]): row for row in replaced_rows or ()}
        report = self.access.silences

        for row in self._restored.read("silences", clauses="WHERE ended_at IS NULL AND source != 'config' ORDER BY id"):
            replaced = replaced_by_creation.get((row["id"], row["created_at"]))  # a restore frees ids for others
            was_pruned = replaced_rows is not None and row["created_at"] <= self._common_history_until

            listed_in = report.ended
            if replaced is None and was_pruned:
                self._update("silences", row, ended_at=self._now, ended_by=_ENDED_BY_RESTORE)
            elif replaced is None:
                listed_in = report.unverified
            elif _was_moved(row, replaced):
                self._update("silences", row, ended_at=replaced["changed_at"], ended_by=_ENDED_BY_RESTORE)
                listed_in = report.moved if self._is_current(replaced) else report.ended
            elif not self._shorten_silence(row, replaced):
                continue

            if self._is_current(row):
                kind = "maintenance" if row.get("is_maintenance") else "silence"
                listed_in.append(SilenceSummary(kind, row["reason"]))

    def _shorten_silence(self, row: Row, replaced: Row) -> bool:
        """Take over an end, an earlier end time and a later start. Return whether it mutes less from now on."""
        self._update("silences", row, ended_at=replaced["ended_at"], ended_by=replaced["ended_by"])
        is_ended = replaced["ended_at"] is not None
        if _get_version(row) > _get_version(replaced):
            return is_ended  # the backup has the later edit, as when a restore is undone

        if replaced["starts_at"] > row["starts_at"]:
            self._update("silences", row, starts_at=replaced["starts_at"])
        ends_earlier = _get_end(replaced) < _get_end(row)
        if ends_earlier:
            self._update("silences", row, ends_at=replaced["ends_at"])
        if ends_earlier and "changed_at" in row:
            self._update("silences", row, changed_at=replaced.get("changed_at"))  # for the next restore
        return is_ended or ends_earlier or replaced["starts_at"] > max(row["starts_at"], self._now)

    def _update(self, table: str, row: Row, **values: object) -> None:
        assignments = ", ".join(f"{column} = :{column}" for column in values)
        self._restored.change(f"UPDATE {table} SET {assignments} WHERE id = :id", {**values, "id": row["id"]})

    def _is_current(self, silence: Row) -> bool:
        """Return whether a silence is active, or still to come."""
        return silence["ended_at"] is None and _get_end(silence) > self._now

    def _find_end_of_common_history(self) -> int:
        """Return the time (UTC ms) up to which the replaced database has seen everything that the backup has."""
        replaced_runs = self._read_replaced("runs", "id, started_at, alive_at")
        if self._replaced is None or replaced_runs is None:
            return ALWAYS  # it's damaged, and revoking too much is the harmless mistake

        replaced_by_id = {run["id"]: run for run in replaced_runs}
        common_until = NEVER
        is_another = is_same_installation(self._restored, self._replaced) is False
        has_diverged = is_another or any(map(self._has_lower_id, _TABLES_WITH_INCREASING_IDS))
        for run in self._restored.read("runs", clauses="ORDER BY id"):
            replaced_row = replaced_by_id.get(run["id"])
            if replaced_row is None:
                continue  # it was pruned, or the ids are lower
            if replaced_row["started_at"] != run["started_at"]:
                return common_until
            common_until = replaced_row["alive_at"]
            has_diverged = has_diverged or replaced_row["alive_at"] < run["alive_at"]
        return common_until if has_diverged else ALWAYS

    def _has_lower_id(self, table: str) -> bool:
        """Return whether the backup has assigned ids that the replaced database hasn't reached."""
        replaced_id = 0
        with suppress(*_UNREADABLE):
            replaced_id = self._replaced.read_last_id(table) if self._replaced else 0
        return replaced_id < self._restored.read_last_id(table)

    def _read_replaced(self, table: str, columns: str = "*") -> list[Row] | None:
        """Return the rows of a table of the replaced database; None if they can't be read."""
        if self._replaced is None:
            return None
        try:
            return self._replaced.read(table, columns)
        except _UNREADABLE:
            return None


def _was_moved(silence: Row, replaced: Row) -> bool:
    """Return whether a later edit has changed a silence in a way that a shorter time can't express."""
    if _get_version(replaced) <= _get_version(silence):
        return False

    overlaps = max(silence["starts_at"], replaced["starts_at"]) < min(_get_end(silence), _get_end(replaced))
    return not overlaps or (silence["matchers"], silence["window"]) != (replaced["matchers"], replaced["window"])


def _get_version(silence: Row) -> int:
    """Return when a silence was last edited (UTC ms); 0 if never, or if its release didn't store that."""
    return silence.get("changed_at") or 0


def _get_end(silence: Row) -> int:
    return silence["ends_at"] or ALWAYS
