"""Lost sessions and their causes as they are stored."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from typing import Any

import orjson

from zkdash.common import released_texts
from zkdash.features.sessions import queries
from zkdash.features.sessions.verdict import Facts, Finding, Kind, Verdict, explain, returned
from zkdash.store import Store
from zkdash.store.rows import Row, of_row, storable

MOST_SESSIONS, MOST_PATHS = 1000, 20
"""How many sessions of a loss are stored, and how many paths of each."""


@dataclass(frozen=True, slots=True)
class LostSession:
    """A lost session. Times are UTC ms; None means unknown.

    The servers can have heard from its client at `silent` at the latest. A new session came from the same address at
    `back`. `paths` are the first of its ephemeral znodes. `name` is the client's role in an application.
    """

    session_id: str
    client: str | None
    server: str | None
    timeout_ms: int
    opened: int | None
    silent: int
    ended: int
    back: int | None
    ephemerals: int | None
    paths: tuple[str, ...]
    name: str | None = None


@dataclass(frozen=True, slots=True)
class Loss:
    """Sessions that were lost together, and why. The `first` and the `last` of them ended at these times (UTC ms)."""

    id: int
    kind: Kind
    subject: str
    sentence: str
    evidence: tuple[str, ...]
    first: int
    last: int
    number: int
    sessions: tuple[LostSession, ...]
    finding: Finding = Finding.NONE


async def find(store: Store, clusters: Collection[str], limit: int, **wanted: Any) -> list[Loss]:
    """Return the latest losses. For `wanted` see `queries.find`. Raises StoreUnavailable."""
    return [_to_loss(row) for row in await store.read(queries.find, clusters, limit=limit, **wanted)]


def _to_loss(row: Row) -> Loss:
    evidence = tuple(orjson.loads(row["evidence"]))
    sessions = tuple(LostSession(**session) for session in orjson.loads(row["sessions"]))
    finding = row["finding"]
    if finding is None:
        finding = released_texts.find_loss_finding(row["sentence"], evidence)
    return of_row(Loss, row, evidence=evidence, sessions=sessions, finding=Finding(finding))


def rows_of(cluster: str, *known: Any) -> list[tuple[dict[str, Any], set[int]]]:
    """Explain all losses. Returns a row for each, and its sessions. For `known` see `Facts`."""
    facts = Facts(*known)
    return [(_row(cluster, verdict, facts), {one.id for one in verdict.sessions}) for verdict in explain(facts)]


def _row(cluster: str, verdict: Verdict, facts: Facts) -> dict[str, Any]:
    """Return a verdict as a row without its number. The sessions with the most ephemeral znodes come first."""
    sessions = [
        LostSession(
            *(f"0x{session.id:x}", session.address or None, session.server or None, session.timeout),
            *(session.opened, session.silent, session.ended or 0, returned(session, facts)),
            *(None if session.paths is None else len(session.paths), (session.paths or ())[:MOST_PATHS]),
        )
        for session in sorted(verdict.sessions, key=lambda session: -len(session.paths or ()))[:MOST_SESSIONS]
    ]
    ends = [session.ended or 0 for session in verdict.sessions]
    texts = {"kind": verdict.kind.value, "subject": verdict.subject, "sentence": verdict.sentence}
    texts["finding"] = verdict.finding.value
    texts |= {"evidence": orjson.dumps(verdict.evidence).decode(), "sessions": orjson.dumps(sessions).decode()}
    return {"cluster": cluster, "first": min(ends), "last": max(ends)} | {
        name: storable(text) for name, text in texts.items()
    }
