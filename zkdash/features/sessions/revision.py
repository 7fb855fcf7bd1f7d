"""Match the latest explanation of lost sessions with the losses that are already stored.

Losses are explained several times, and each time their sessions may be grouped differently. A group continues the
oldest stored loss that had one of its sessions, unless another group already does. Otherwise it's a new loss. A stored
loss that no group continues is obsolete.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from typing import Any

from zkdash.features.sessions import queries
from zkdash.features.sessions.queries import NEW_LOSS_ID, NOT_ANNOUNCED
from zkdash.features.sessions.session import Session
from zkdash.features.sessions.verdict import LossKind
from zkdash.store.schema import Connection

LossRowsById = dict[int, dict[str, Any]]
"""Stored losses by id."""


class Revision:
    """The changes of one explanation."""

    def __init__(
        self,
        *,
        stored_losses: LossRowsById,
        old_loss_id_by_session: Mapping[int, int],
        sessions: Mapping[int, Session],
        final_loss_ids: set[int],
    ) -> None:
        self.stored_losses = stored_losses
        self._old_loss_id_by_session = old_loss_id_by_session
        self._old_final_loss_ids = final_loss_ids

        # A session that zkdash has forgotten stays part of its loss. Another thread may forget it at any time.
        self._remembered_sessions: dict[int, Session] = {}
        for session_id in old_loss_id_by_session:
            if (session := sessions.get(session_id)) is not None:
                self._remembered_sessions[session_id] = session

        self.new_loss_id_by_session: dict[int, int] = {}
        self.final_loss_ids = set(final_loss_ids)
        self.changed_rows: LossRowsById = {}
        self.newly_lost_count_by_kind: Counter[str] = Counter()
        self._harmless_session_ids: set[int] = set()

    def are_all_in_final_losses(self, session_ids: set[int]) -> bool:
        """Return whether these sessions are in stored losses that no longer change."""
        return all(
            self._old_loss_id_by_session.get(session_id) in self._old_final_loss_ids for session_id in session_ids
        )

    def keep_in_stored_losses(self, session_ids: set[int]) -> None:
        for session_id in session_ids:
            self.new_loss_id_by_session[session_id] = self._old_loss_id_by_session[session_id]

    async def store_loss(
        self, connection: Connection, row: dict[str, Any], session_ids: set[int], *, is_final: bool
    ) -> None:
        """Insert a loss, or update the one that it continues."""
        loss_id = self._find_continued_loss_id(session_ids)
        empty_row = {"first": row["first"], "number": 0, "announced": NOT_ANNOUNCED}
        old_row = self.stored_losses.get(loss_id, empty_row)
        row = row | self._compute_updated_columns(loss_id, old_row, session_ids)
        row["first"] = min(row["first"], old_row["first"])  # the first expiry, whose session may be forgotten by now

        has_changed = any(old_row.get(column) != value for column, value in row.items())
        if has_changed:
            loss_id = await queries.save_loss(connection, loss_id, row)
            self.changed_rows[loss_id] = old_row | row

        self.new_loss_id_by_session |= dict.fromkeys(session_ids, loss_id)
        if is_final:
            self.final_loss_ids.add(loss_id)
        self._count_sessions_by_kind(row["kind"], session_ids)

    def _count_sessions_by_kind(self, kind: str, session_ids: set[int]) -> None:
        if kind == LossKind.NOT_CLOSED:  # they did no harm, so they don't count as lost
            self._harmless_session_ids |= session_ids
        else:
            self.newly_lost_count_by_kind[kind] += len(self.find_newly_lost_ids(session_ids))

    def _find_continued_loss_id(self, session_ids: set[int]) -> int:
        """Return the id of the stored loss that these sessions continue, or NEW_LOSS_ID."""
        already_lost_ids = session_ids & self._old_loss_id_by_session.keys()
        their_loss_ids = {self._old_loss_id_by_session[session_id] for session_id in already_lost_ids}
        # Each stored loss is continued by only one group of sessions.
        available_loss_ids = their_loss_ids.difference(self.new_loss_id_by_session.values())
        return min(available_loss_ids, default=NEW_LOSS_ID)  # the oldest

    def _compute_updated_columns(
        self, loss_id: int, old_row: Mapping[str, Any], session_ids: set[int]
    ) -> dict[str, Any]:
        """Return the columns that depend on which sessions have joined a loss, and which have left it."""
        joined_ids = [
            session_id for session_id in session_ids if self._old_loss_id_by_session.get(session_id) != loss_id
        ]
        old_sessions = [
            session
            for session_id, session in self._remembered_sessions.items()
            if self._old_loss_id_by_session[session_id] == loss_id
        ]
        departed_sessions = [session for session in old_sessions if session.id not in session_ids]
        # A session that has turned out to be open makes the announced number wrong.
        needs_new_announcement = any(session.ended_at is None for session in departed_sessions)

        return {
            "number": old_row["number"] + len(joined_ids) - len(departed_sessions),
            "announced": NOT_ANNOUNCED if needs_new_announcement else old_row["announced"],
        }

    def find_newly_lost_ids(self, session_ids: set[int]) -> set[int]:
        """Return those of the sessions that weren't part of any loss."""
        return {session_id for session_id in session_ids if session_id not in self._old_loss_id_by_session}

    def find_obsolete_loss_ids(self) -> set[int]:
        # A loss is obsolete if its sessions are now in other losses, or in none.
        old_loss_ids = {self._old_loss_id_by_session[session_id] for session_id in self._remembered_sessions}
        return old_loss_ids.difference(self.new_loss_id_by_session.values())

    def find_ids_no_longer_lost(self) -> set[int]:
        """Return the sessions that don't count as lost any more."""
        ids_without_loss = self._old_loss_id_by_session.keys() - self.new_loss_id_by_session.keys()
        return ids_without_loss | self._harmless_session_ids

    def count_reopened_sessions_by_loss(self) -> Counter[int]:
        """Return how many sessions of each stored loss have turned out to be open."""
        reopened_by_loss_id: Counter[int] = Counter()
        for session_id, session in self._remembered_sessions.items():
            if session.ended_at is None:  # it only seemed lost
                reopened_by_loss_id[self._old_loss_id_by_session[session_id]] += 1
        return reopened_by_loss_id
