"""Lost sessions and their causes as they are stored."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, NamedTuple

import orjson

from zkdash.common.sentences import Phrase
from zkdash.common.storable import to_storable_text
from zkdash.common.words import count
from zkdash.features.sessions import queries
from zkdash.features.sessions.facts import LossFacts
from zkdash.features.sessions.session import Session
from zkdash.features.sessions.verdict import Finding, LossKind, LossVerdict, explain_losses
from zkdash.store import Store
from zkdash.store.rows import Row, from_row

MAX_STORED_SESSIONS = 1000
"""For each loss."""
MAX_STORED_PATHS = 20
"""For each session."""


@dataclass(frozen=True, slots=True)
class LostSession:
    """A lost session. Times are UTC ms; None means unknown.

    The servers can have heard from its client at `silent` at the latest. It opened a new session at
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
    kind: LossKind
    subject: str
    sentence: str
    evidence: tuple[str, ...]
    first: int
    last: int
    number: int
    sessions: tuple[LostSession, ...]
    finding: Finding = Finding.NONE


async def read_stored_losses(store: Store, cluster: str, limit: int, **filters: Any) -> list[Loss]:
    """Return the latest losses. For `filters` see `queries.find_losses`. Raises StoreUnavailable."""
    return [_to_loss(row) for row in await store.read(queries.find_losses, cluster, limit=limit, **filters)]


def _to_loss(row: Row) -> Loss:
    evidence = tuple(orjson.loads(row["evidence"]))
    sessions = tuple(LostSession(**session) for session in orjson.loads(row["sessions"]))
    return from_row(Loss, row, evidence=evidence, sessions=sessions, finding=Finding(row["finding"] or ""))


def describe_loss(loss_row: dict[str, Any], max_evidence_sentences: int = 0) -> Phrase:
    """Return what happened, with some evidence."""
    evidence = orjson.loads(loss_row["evidence"])[:max_evidence_sentences]
    full_text = ". ".join([loss_row["sentence"], *evidence])
    # People who may not see clients only read how many were hit.
    text_without_clients = f"{count(loss_row['number'], 'session')} expired"
    return Phrase.about_clients(full_text, instead=text_without_clients)


class ExplainedLoss(NamedTuple):
    """A verdict as a row of the database, with the ids of all its sessions."""

    row: dict[str, Any]
    session_ids: set[int]


def explain_as_rows(cluster: str, facts: LossFacts) -> list[ExplainedLoss]:
    """Explain all losses."""
    losses = []
    for verdict in explain_losses(facts):
        session_ids = {session.id for session in verdict.sessions}
        losses.append(ExplainedLoss(_to_row(cluster, verdict, facts), session_ids))
    return losses


def _to_row(cluster: str, verdict: LossVerdict, facts: LossFacts) -> dict[str, Any]:
    """Return a verdict as a row without its number. The sessions with the most ephemeral znodes come first."""
    # If not all can be stored, those with the most ephemeral znodes matter most.
    by_ephemerals = sorted(verdict.sessions, key=lambda session: len(session.ephemeral_paths or ()), reverse=True)
    sessions = [_to_lost_session(session, facts) for session in by_ephemerals[:MAX_STORED_SESSIONS]]
    end_times = [session.expired_at for session in verdict.sessions]

    return {
        "cluster": cluster,
        "first": min(end_times),
        "last": max(end_times),
        "kind": verdict.kind.value,
        "finding": verdict.finding.value,
        "subject": to_storable_text(verdict.subject),
        "sentence": to_storable_text(verdict.sentence),
        "evidence": to_storable_text(orjson.dumps(verdict.evidence).decode()),
        "sessions": to_storable_text(orjson.dumps(sessions).decode()),
    }


def _to_lost_session(session: Session, facts: LossFacts) -> LostSession:
    paths = session.ephemeral_paths or ()
    ephemeral_count = None if session.ephemeral_paths is None else len(paths)
    return LostSession(
        session_id=f"0x{session.id:x}",
        client=session.address or None,
        server=session.server or None,
        timeout_ms=session.timeout_ms,
        opened=session.opened_at,
        silent=session.silent_since,
        ended=session.expired_at,
        back=facts.find_client_return_time(session),
        ephemerals=ephemeral_count,
        paths=paths[:MAX_STORED_PATHS],
    )
