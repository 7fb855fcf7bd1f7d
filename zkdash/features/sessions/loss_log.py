"""Explain lost sessions, store the causes, and then announce them in the event log."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Collection, Iterable
from typing import Any

import orjson

from zkdash.common.bus import Bus
from zkdash.common.events import Cause, EventKind, Observation
from zkdash.common.log import get_logger
from zkdash.common.sentences import Text, to_phrases
from zkdash.common.words import count
from zkdash.features.sessions import queries
from zkdash.features.sessions.counter import merge_into_loss_row
from zkdash.features.sessions.facts import RECONNECT_WINDOW_MS, LossFacts
from zkdash.features.sessions.losses import ExplainedLoss, describe_loss, explain_as_rows
from zkdash.features.sessions.revision import LossRowsById, Revision
from zkdash.features.sessions.topics import SESSIONS_LOST
from zkdash.features.sessions.tracked_ensemble import (
    ANNOUNCE_AFTER_QUIET_MS,
    EXPLANATION_DELAYS_MS,
    RULE_WINDOW_MS,
    TrackedEnsemble,
)
from zkdash.features.sessions.tracker import SESSION_RETENTION_MS
from zkdash.features.sessions.verdict import Finding, LossKind
from zkdash.history.state_log import ServerStateLog
from zkdash.rules.engine import RuleEngine
from zkdash.store import Store
from zkdash.store.errors import StoreUnavailable
from zkdash.timeline.events import SESSIONS_SUBJECT

L = get_logger(__name__)
MAX_ANNOUNCEMENT_DELAY_MS = 60_000
"""If sessions keep ending, it's announced so much later."""
LAST_EXPLANATION_DELAY_MS = EXPLANATION_DELAYS_MS[-1]
MAX_LOADED_LOSSES = 1000
EXPLANATION_PAUSE_FACTOR = 50.0
"""How much longer zkdash pauses than it took to explain losses. Further ones wait meanwhile."""
MAX_EXPLANATION_PAUSE_S = 2.5


def _explain_and_measure_cpu_time(cluster: str, facts: LossFacts) -> tuple[list[ExplainedLoss], float]:
    """Explain all losses like `explain_as_rows`, and also return the CPU time (s) that it took."""
    cpu_time_before_s = time.thread_time()
    explained_losses = explain_as_rows(cluster, facts)
    cpu_time_s = time.thread_time() - cpu_time_before_s
    return explained_losses, cpu_time_s


def _collect_session_ids(stored_losses: LossRowsById) -> set[int]:
    session_ids: set[int] = set()
    for row in stored_losses.values():
        session_ids.update(int(session["session_id"], 16) for session in orjson.loads(row["sessions"]))
    return session_ids


def _is_announcement_due(loss_row: dict[str, Any], now: int) -> bool:
    # An unknown cause may still be found, when it turns out whether the clients come back.
    may_be_explained = loss_row["kind"] == LossKind.UNKNOWN and loss_row["finding"] != Finding.ONLY_COUNTED
    wait_ms = RECONNECT_WINDOW_MS if may_be_explained else ANNOUNCE_AFTER_QUIET_MS

    first_expired_at: int = loss_row["first"]
    last_expired_at: int = loss_row["last"]
    have_expiries_stopped = now - last_expired_at >= wait_ms
    is_overdue = now - first_expired_at >= MAX_ANNOUNCEMENT_DELAY_MS + wait_ms
    return have_expiries_stopped or is_overdue


def _needs_announcement(row: dict[str, Any]) -> bool:
    kind: str = row["kind"]
    announced_kind: str = row["announced"]
    is_harmless = kind == LossKind.NOT_CLOSED
    return not is_harmless and kind != announced_kind  # never announced, or with another cause


def _forget_finished_losses(stored_losses: LossRowsById, obsolete_ids: Collection[int], now: int) -> None:
    """Drop the losses from memory that were deleted, or can't change any more."""
    for loss_id, row in list(stored_losses.items()):
        last_expired_at = row["last"]
        are_sessions_forgotten = last_expired_at < now - SESSION_RETENTION_MS
        is_finished = are_sessions_forgotten and not _needs_announcement(row)
        if is_finished or loss_id in obsolete_ids:
            del stored_losses[loss_id]


class LossLog:
    """Keeps the stored losses and the event log up to date. A loss is announced only after it has been stored."""

    def __init__(self, bus: Bus, store: Store, server_states: ServerStateLog, engine: RuleEngine) -> None:
        self._bus = bus
        self._store = store
        self._server_states = server_states
        self._rule_engine = engine

    async def explain_store_and_announce(self, ensemble: TrackedEnsemble, now: int) -> None:
        """Explain all sessions that were lost lately, store the causes, and announce them."""
        cluster = ensemble.container.name
        try:
            if ensemble.stored_losses is None:
                stored_losses = await self._read_stored_losses(cluster)
                # After a restart, the transactions of their sessions may arrive again.
                ensemble.ignored_session_ids |= _collect_session_ids(stored_losses)
                ensemble.stored_losses = stored_losses
            facts = await self._gather_facts(ensemble, now)
            explained_losses, cpu_time_s = await asyncio.to_thread(_explain_and_measure_cpu_time, cluster, facts)
            # Explaining may only take a small share of the CPU time.
            pause_s = min(EXPLANATION_PAUSE_FACTOR * cpu_time_s, MAX_EXPLANATION_PAUSE_S, ensemble.poll_interval_s)
            ensemble.next_explanation_allowed_at = time.monotonic() + pause_s

            await self._store_and_publish_losses(ensemble, ensemble.stored_losses, explained_losses)
            await self._store_and_publish_counted_losses(ensemble, ensemble.stored_losses)
            await self._announce_losses(cluster, ensemble.stored_losses, now)
        except StoreUnavailable:
            return  # pages say that the database can't be used, and the next tick tries again
        except Exception:
            L.exception("Failed to analyze expired sessions.", struct_data={"cluster": cluster})
        ensemble.last_explained_at = now

    async def _read_stored_losses(self, cluster: str) -> LossRowsById:
        """Return the losses that an earlier process may still have had in memory."""
        newest_at = await self._store.read(queries.find_time_of_last_loss, cluster)
        if newest_at is None:
            return {}
        since = min(newest_at, self._rule_engine.log.now()) - 2 * SESSION_RETENTION_MS
        rows = await self._store.read(queries.find_losses, cluster, since=since, limit=MAX_LOADED_LOSSES)
        return {row["id"]: dict(row) for row in rows}

    async def _gather_facts(self, ensemble: TrackedEnsemble, now: int) -> LossFacts:
        tracker = ensemble.tracker
        sessions = [
            session
            for session in list(tracker.session_by_id.values())
            if session.id not in ensemble.ignored_session_ids
        ]
        first_silence_at = min((session.silent_since for session in sessions if session.has_expired), default=now)
        return LossFacts(
            sessions=sessions,
            state_changes=await self._server_states.between(
                ensemble.container.name, first_silence_at - SESSION_RETENTION_MS, now
            ),
            now=now,
            tick_ms=tracker.tick_ms,
            polling_delay_ms=round(1000 * max(ensemble.container.config.probe_every_s, ensemble.poll_interval_s)),
            max_client_cnxns=int(ensemble.server_settings.get("max_client_cnxns", 0)),
            answer_times_by_server={server: list(times) for server, times in tracker.answer_times_by_server.items()},
            start_times_by_server={server: list(times) for server, times in tracker.start_times_by_server.items()},
            max_timeout_ms_by_server=dict(ensemble.max_timeout_ms_by_server),
        )

    async def _store_and_publish_counted_losses(self, ensemble: TrackedEnsemble, stored_losses: LossRowsById) -> None:
        """Store the sessions of which only the number is known."""
        cluster = ensemble.container.name
        while ensemble.unstored_expiries:
            expiries = ensemble.unstored_expiries[0]
            loss_id, row = merge_into_loss_row(
                cluster, expiries, stored_losses, is_dump_refused=ensemble.coverage.visibility.is_prevented_by_servers
            )
            async with self._store.begin_recording() as connection:
                loss_id = await queries.save_loss(connection, loss_id, row)
            stored_losses[loss_id] = row
            del ensemble.unstored_expiries[0]  # only now, so that it's tried again if the database fails

            if expiries.seem_harmless:
                self._bus.publish(SESSIONS_LOST, cluster, {})  # pages are refreshed, but no metric counts them
            else:
                if expiries.may_alert:
                    ensemble.counted_expiries.append(expiries)
                self._bus.publish(SESSIONS_LOST, cluster, {row["kind"]: expiries.session_count})

    async def _store_and_publish_losses(
        self, ensemble: TrackedEnsemble, stored_losses: LossRowsById, explained_losses: Iterable[ExplainedLoss]
    ) -> None:
        """Store the losses that are new or have changed. Memory only changes once the database has."""
        cluster = ensemble.container.name
        now = self._rule_engine.log.now()
        revision = Revision(
            stored_losses=stored_losses,
            old_loss_id_by_session=ensemble.loss_id_by_session,
            sessions=ensemble.tracker.session_by_id,
            final_loss_ids=ensemble.final_loss_ids,
        )

        async with self._store.begin_recording() as connection:
            for row, session_ids in explained_losses:
                age_ms = now - row["last"]  # since its last session expired
                is_too_old = age_ms > LAST_EXPLANATION_DELAY_MS + MAX_ANNOUNCEMENT_DELAY_MS
                newly_lost_ids = revision.find_newly_lost_ids(session_ids)
                if not newly_lost_ids and (is_too_old or revision.are_all_in_final_losses(session_ids)):
                    revision.keep_in_stored_losses(session_ids)  # zkdash may have forgotten the evidence by now
                    continue

                await revision.store_loss(connection, row, session_ids, is_final=age_ms >= LAST_EXPLANATION_DELAY_MS)
                counts_for_rule = row["kind"] != LossKind.NOT_CLOSED and age_ms < RULE_WINDOW_MS
                if counts_for_rule:
                    ensemble.loss_noticed_at_by_session |= dict.fromkeys(newly_lost_ids, now)

            obsolete_ids = revision.find_obsolete_loss_ids()
            await queries.delete_losses(connection, obsolete_ids)

        self._withdraw_announcements(cluster, revision, obsolete_ids)
        ensemble.apply_revision(revision)
        stored_losses |= revision.changed_rows
        _forget_finished_losses(stored_losses, obsolete_ids, now)
        if revision.changed_rows or obsolete_ids:
            self._bus.publish(SESSIONS_LOST, cluster, revision.newly_lost_count_by_kind)

    def _withdraw_announcements(self, cluster: str, revision: Revision, obsolete_ids: set[int]) -> None:
        """Correct the event log where the sessions of an announced loss have turned out to be open."""
        reopened_count_by_loss_id = revision.count_reopened_sessions_by_loss()
        for loss_id in obsolete_ids & reopened_count_by_loss_id.keys():
            row = revision.stored_losses[loss_id]
            if row["announced"]:
                text = (
                    f"{count(reopened_count_by_loss_id[loss_id], 'session')} reported as expired turned out to be alive"
                )
                self._add_to_event_log(cluster, at=row["last"], text=text)

    async def _announce_losses(self, cluster: str, stored_losses: LossRowsById, now: int) -> None:
        """Add losses to the event log once no more sessions follow, and once more if another cause was found."""
        for loss_id, row in stored_losses.items():
            if not (_is_announcement_due(row, now) and _needs_announcement(row)):
                continue

            was_announced = row["announced"] != queries.NOT_ANNOUNCED
            prefix = "Correction: " if was_announced else ""
            text = to_phrases(prefix, describe_loss(row, max_evidence_sentences=1))
            self._add_to_event_log(cluster, at=row["last"], text=text)

            # The column has the announced kind, so that another cause is announced again.
            await self._store.write(queries.save_loss, loss_id, {"announced": row["kind"]})
            row["announced"] = row["kind"]

    def _add_to_event_log(self, cluster: str, at: int, text: Text) -> None:
        observation = Observation(cluster, at, EventKind.APPLICATION, Cause.APPLICATION, subject=SESSIONS_SUBJECT)
        self._rule_engine.record(observation, text)
