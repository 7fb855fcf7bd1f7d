"""Collect the evidence for an outage, and list what happened."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from zkdash.common.events import CAUSE_WORDS, Cause, EventKind, State
from zkdash.ensemble.failures import ProvenOutage
from zkdash.ensemble.server_states import ServerState, ServerStateChange, find_resumed_leaders
from zkdash.status.evidence import (
    EphemeralCounts,
    Evidence,
    hide_other_clusters,
)
from zkdash.status.evidence_reader import METRICS_WINDOW_MS, Sources, add_other_clusters, read_own_evidence
from zkdash.status.outages import Outage
from zkdash.status.review import NETWORK_FAULTS
from zkdash.status.story import Story, explain_outage
from zkdash.timeline.events import Event
from zkdash.timeline.wording import describe_event

if TYPE_CHECKING:
    from zkdash.features.sessions.losses import Loss, LostSession
    from zkdash.history import HistoryService

EPHEMERALS_METRIC = "ephemerals_count"
OUTAGE_MARGIN_MS = 10_000
"""Events this long before or after an outage still belong to it, because servers are probed only every few seconds."""


@dataclass(frozen=True, slots=True)
class StoryLine:
    """Something that happened at a time (UTC ms). `event_id` is None if it isn't in the event log."""

    at: int
    who: str
    what: str
    is_bad: bool
    event_id: int | None = None


def list_story_lines(evidence: Evidence) -> list[StoryLine]:
    """Return a timeline from shortly before an outage until shortly after it.

    It contains the states of the session and the servers, and the rules that fired or resolved.
    """
    lines = [_event_to_line(event) for event in (*evidence.transitions, *evidence.notices, *evidence.rule_events)]
    still_leads = find_resumed_leaders(evidence.changes)
    lines += [_change_to_line(change, still_leads.get(change)) for change in evidence.changes if change.was is not None]

    lines_of_outage = [line for line in lines if is_near_outage(line.at, evidence)]
    return sorted(lines_of_outage, key=lambda line: line.at)


def is_near_outage(at: int, evidence: Evidence) -> bool:
    return evidence.start - OUTAGE_MARGIN_MS <= at <= evidence.until + OUTAGE_MARGIN_MS


def _event_to_line(event: Event) -> StoryLine:
    if event.kind is EventKind.RULE:
        return StoryLine(
            at=event.at,
            who=event.subject or event.cluster,
            what=describe_event(event).rstrip("."),
            is_bad=event.cause is Cause.FIRING,
            event_id=event.id,
        )
    return StoryLine(
        at=event.at,
        who="session",
        what=_describe_session_event(event),
        is_bad=event.to_state is not State.CONNECTED,
        event_id=event.id,
    )


def _describe_session_event(event: Event) -> str:
    cause = CAUSE_WORDS[event.cause]
    if event.reason:
        cause += f" ({event.reason.rstrip('.')})"

    if event.to_state is None or event.cause in (Cause.STARTING, Cause.STOPPED):
        return cause
    if event.to_state is not State.CONNECTED:
        return f"Session {event.to_state}: {cause}"
    if event.server:
        return f"Session CONNECTED to {event.server}: {cause}"
    return f"Session CONNECTED: {cause}"


def _change_to_line(change: ServerStateChange, still_leads: bool | None) -> StoryLine:
    """Describe a change. `still_leads` is None unless the server answers as the leader that it was before."""
    phrases = [f"{change.now}" if change.was is change.now else f"{change.was} → {change.now}"]
    if change.restarted:
        phrases.append("restarted")
    if still_leads is not None:
        phrases.append("still the leader" if still_leads else "another server is the leader now")
    elif change.now is ServerState.LEADER and change.was is not ServerState.LEADER:
        phrases.append("elected leader" if change.epoch is None else f"elected leader (epoch {change.epoch})")
    if change.why and change.now is not ServerState.NOT_SERVING:  # whose reason says the same again
        phrases.append(change.why)

    is_bad = change.now.fails or change.restarted
    return StoryLine(at=change.at, who=change.server, what="; ".join(phrases), is_bad=is_bad)


@dataclass(frozen=True, slots=True)
class StoryReport:
    """A story and its evidence."""

    event: Event
    evidence: Evidence
    story: Story
    losses: tuple[Loss, ...] | None = None
    """The sessions that clients lost in the outage, and why; None if unknown."""

    @property
    def lost_sessions(self) -> list[LostSession]:
        """The lost sessions, those with the most ephemeral znodes first."""
        sessions: list[LostSession] = []
        for loss in self.losses or ():
            sessions += loss.sessions
        return sorted(sessions, key=lambda session: session.ephemerals or 0, reverse=True)


async def read_report(sources: Sources, event: Event, visible: Collection[str], now: int) -> StoryReport | None:
    """Explain the outage that an event belongs to. Returns None if it belongs to none. Raises StoreUnavailable.

    All clusters of other ensembles are checked for an outage at the same time, but only the `visible` ones are named.
    """
    evidence = await read_own_evidence(sources, event, now)
    if evidence is None:
        return None

    evidence = hide_other_clusters(await add_other_clusters(sources, evidence), visible)
    ephemerals = await _read_ephemeral_counts(sources.history, event.cluster, evidence)
    evidence = replace(evidence, ephemerals=ephemerals)
    return StoryReport(event, evidence, explain_outage(evidence))


def take_cause_from_record(story: Story, record: Outage) -> Story:
    """Return the story with the conclusion of the outage's review, which has more evidence than one session."""
    if record.fault is story.whose and record.fault in NETWORK_FAULTS:
        return story  # its reasons name the other clusters that the reader may see, which a record can't
    proven_outage = ProvenOutage.NO_QUORUM if record.has_lost_quorum else None
    why = story.why if record.cause == story.sentence and not record.reasons else record.reasons
    return replace(story, whose=record.fault, sentence=record.cause, why=why, proven_outage=proven_outage)


async def _read_ephemeral_counts(history: HistoryService, cluster: str, evidence: Evidence) -> EphemeralCounts | None:
    before = await _read_highest_ephemeral_count(history, cluster, evidence.start - METRICS_WINDOW_MS)
    if before is None:
        return None
    after = await _read_highest_ephemeral_count(history, cluster, evidence.until)
    return None if after is None else EphemeralCounts(before, after)


async def _read_highest_ephemeral_count(history: HistoryService, cluster: str, since: int) -> int | None:
    """Return the highest number of ephemeral znodes that a server reported shortly after a time (UTC ms)."""
    recorded = await history.series(cluster, None, [EPHEMERALS_METRIC], since, since + METRICS_WINDOW_MS, 1)
    counts = []
    for buckets in recorded.series.values():
        counts += [maximum for _minimum, _average, maximum in filter(None, buckets)]
    return round(max(counts)) if counts else None
