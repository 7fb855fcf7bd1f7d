"""Count and describe the clients that the rules are about. No I/O."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from zkdash.common.clock import format_duration
from zkdash.common.sentences import Text, to_phrases
from zkdash.common.spans import MINUTE_MS
from zkdash.common.words import count
from zkdash.features.sessions.losses import describe_loss
from zkdash.features.sessions.revision import LossRowsById
from zkdash.features.sessions.rules import ClientCount, ClientCounts
from zkdash.features.sessions.tracked_ensemble import RULE_WINDOW_MS, TrackedEnsemble
from zkdash.features.sessions.tracker import SessionTracker
from zkdash.features.sessions.verdict import Finding, LossKind


def count_clients(ensemble: TrackedEnsemble, now: int) -> ClientCounts:
    """Return how many clients have lost their sessions, and how many soon will."""
    return ClientCounts(
        lost_clients=_count_lost_clients(ensemble, now),
        silent_clients=_count_silent_clients(ensemble, now),
    )


def _count_lost_clients(ensemble: TrackedEnsemble, now: int) -> ClientCount:
    lost_count = ensemble.count_recent_losses()
    visibility = ensemble.coverage.visibility
    can_see_losses = visibility.checked_since is not None or visibility.has_only_counts
    has_tracked_whole_window = now >= ensemble.tracked_since + RULE_WINDOW_MS

    description = _describe_recent_losses(
        identified_count=len(ensemble.loss_noticed_at_by_session),
        total_count=lost_count,
        stored_losses=ensemble.stored_losses or {},
    )
    return ClientCount(lost_count, description, is_complete=can_see_losses and has_tracked_whole_window)


def _count_silent_clients(ensemble: TrackedEnsemble, now: int) -> ClientCount:
    if not ensemble.coverage.does_leader_list_sessions():
        return ClientCount(total=0, description="", is_complete=False)  # only its dumps show silence

    tracker = ensemble.tracker
    silence_ms_by_session_id = {}
    for session_id, silence_ms in tracker.silence_ms_by_session_id.items():
        session = tracker.session_by_id.get(session_id)
        # After an outage, the servers wait for each client as long as its session timeout again.
        has_outlived_timeout = session is not None and silence_ms >= session.timeout_ms + 2 * tracker.tick_ms
        if not has_outlived_timeout:
            silence_ms_by_session_id[session_id] = silence_ms

    return ClientCount(
        total=len(silence_ms_by_session_id),
        description=_describe_silent_clients(silence_ms_by_session_id, tracker),
        is_complete=now >= ensemble.tracked_since + MINUTE_MS,  # silence takes some dumps to show
    )


def _find_newest_explained_loss(stored_losses: LossRowsById) -> dict[str, Any] | None:
    harmful_rows = [row for row in stored_losses.values() if row["kind"] != LossKind.NOT_CLOSED]
    explained_rows = [row for row in harmful_rows if row["finding"] != Finding.ONLY_COUNTED]
    return max(explained_rows, key=lambda row: int(row["last"]), default=None)  # by the last session's expiry


def _describe_recent_losses(*, identified_count: int, total_count: int, stored_losses: LossRowsById) -> Text:
    """Describe the sessions that were lost lately. Only those that were identified are known to have had a client."""
    # Sessions are either identified by dumps or transactions, or only part of a server's count.
    newest_row = _find_newest_explained_loss(stored_losses) if identified_count else None

    if identified_count == total_count:
        their_sessions = "its session" if total_count == 1 else "their sessions"
        summary = f"{count(total_count, 'client')} lost {their_sessions} in 5 minutes"
        if newest_row is None:
            return summary
        covers_all = newest_row["number"] == total_count  # then its own sentence has the total already
        return to_phrases(describe_loss(newest_row), "" if covers_all else f". {summary}")

    expiry_summary = f"{count(total_count, 'session')} expired in 5 minutes"
    if not identified_count:
        return f"{expiry_summary}, all unidentified"
    summary = f"{expiry_summary}, including {total_count - identified_count:,} unidentified"
    return summary if newest_row is None else to_phrases(f"{summary}. Latest known cause: ", describe_loss(newest_row))


def _describe_silent_clients(silence_ms_by_session_id: Mapping[int, int], tracker: SessionTracker) -> str:
    silent_count = len(silence_ms_by_session_id)
    description = (
        "1 client has been unresponsive" if silent_count == 1 else f"{silent_count:,} clients have been unresponsive"
    )
    if not silence_ms_by_session_id:
        return description

    longest_silent_id = max(silence_ms_by_session_id, key=lambda session_id: silence_ms_by_session_id[session_id])
    session = tracker.session_by_id.get(longest_silent_id)
    if session is None:
        return description
    whole_seconds = silence_ms_by_session_id[longest_silent_id] // 1000
    silence = format_duration(whole_seconds * 1000)
    return f"{description} for up to {silence} of a {format_duration(session.timeout_ms)} session timeout"
