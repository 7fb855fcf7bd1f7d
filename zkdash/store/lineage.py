"""What a database that a restore replaces knows about people, and the backup doesn't."""

from __future__ import annotations

import sqlite3
from collections.abc import Sequence
from dataclasses import dataclass

import orjson

from zkdash.store.revocations import Row, SqliteTables, is_same_installation

_ACTIONS = ("person-add", "person-remove", "person-role", "password-reset", "password-change", "setup")


@dataclass(frozen=True, slots=True)
class PersonChange:
    """An entry of the audit log. `name` is casefolded. A "person-role" has either a `role`, or else all `groups`."""

    action: str
    name: str
    role: str = ""
    groups: str = ""


@dataclass(frozen=True, slots=True)
class Lineage:
    """It's empty unless both databases belong to the same installation."""

    is_same: bool = False
    since_backup: Sequence[PersonChange] = ()
    only_in_backup: Sequence[PersonChange] = ()
    """There are some if the replaced database is older, such as after the restore of an earlier backup."""
    required_sign_in: bool = False


def read_lineage(backup: SqliteTables, replaced: SqliteTables) -> Lineage:
    if not is_same_installation(backup, replaced):
        return Lineage()

    old, new = _read_audit(backup), _read_audit(replaced)
    return Lineage(True, _list_further(new, old), _list_further(old, new), requires_sign_in(replaced))


def requires_sign_in(tables: SqliteTables) -> bool:
    """Return whether `zkdash setup` has turned on sign-in for a database."""
    try:
        return bool(tables.read("sign_in_setup"))
    except sqlite3.Error:  # it's damaged, or from before that command
        return False


def _read_audit(tables: SqliteTables) -> list[Row]:
    """Return the entries about people, and the first of all, which shows how much has been pruned."""
    clauses = f"WHERE action IN {_ACTIONS} OR id = (SELECT min(id) FROM audit) ORDER BY id"  # noqa: S608 - constants
    try:
        return tables.read("audit", "id, at, action, who, what, details", clauses)
    except sqlite3.Error:
        return []


def _list_further(entries: Sequence[Row], others: Sequence[Row]) -> list[PersonChange]:
    """Return the changes that the other log has never had. A restore frees ids, so the time is compared too."""
    known = {(row["id"], row["at"]) for row in others}
    first_id = others[0]["id"] if others else 0
    further = (row for row in entries if row["id"] >= first_id and (row["id"], row["at"]) not in known)
    return [_to_change(row) for row in further if row["action"] in _ACTIONS]


def _to_change(row: Row) -> PersonChange:
    details = orjson.loads(row["details"])
    name = row["who"] if row["action"] == "password-change" else row["what"]
    return PersonChange(row["action"], name.casefold(), details.get("role", ""), details.get("groups", ""))
