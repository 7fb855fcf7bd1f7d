"""Decide an outage's name, cause and times, and whether it was zkdash's own fault, from the evidence so far."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import NamedTuple

from zkdash.alerts.incidents import CLUSTER_IS_GONE
from zkdash.alerts.silences import MAINTENANCE_GRACE_MS
from zkdash.apps.rules import list_running_since
from zkdash.common.events import Cause
from zkdash.common.spans import MINUTE_MS
from zkdash.rules.rule import CauseGroup, Impact
from zkdash.status.application_causes import (
    EXPIRY_TOLERANCE_MS,
    MAX_LOOKBACK_MS,
    MAX_PROBLEM_DELAY_MS,
    find_own_znodes,
    link_to_outage,
)
from zkdash.status.dating import date_outage
from zkdash.status.evidence import FAILURE_DETECTION_MS, RESTART_DETECTION_MS, SILENCE_DETECTION_MS, Evidence
from zkdash.status.evidence_reader import Sources, add_other_clusters, read_maintenance, read_own_evidence
from zkdash.status.maintenance import list_excused_periods
from zkdash.status.monitoring import measure_unmonitored_ms
from zkdash.status.outages import UNREACHABLE, Outage
from zkdash.status.rows import outage_from_row
from zkdash.status.story import FaultLocation, Story, explain_outage, list_past_failures
from zkdash.status.tracker import TrackedOutage
from zkdash.store import events as event_rows
from zkdash.store import outages as outage_rows
from zkdash.store.incidents import IncidentFilter
from zkdash.store.periods import FOREVER
from zkdash.timeline.events import Event

SETTLING_TIME_MS = MINUTE_MS
"""How long after an outage probes may still change its explanation."""
_LINK_SETTLING_TIME_MS = 3 * MINUTE_MS
"""How long after an application's problem began the explanations of its expired sessions may still change."""
_MIN_INTERVAL_MS = 2_000
_MAX_OVERLAPPING = 20
NETWORK_FAULTS = (FaultLocation.UNREACHABLE, FaultLocation.ZKDASH)


class Review(NamedTuple):
    outage: Outage
    began_earlier: bool = False
    """Whether the failure is older than the record was, even if an earlier record already has that time."""


def plan_next_review(outage: Outage, now: int) -> int | None:
    """Return when to look at the evidence again (UTC ms); None if it's complete."""
    age_ms = abs(now - (outage.ended_at or outage.started_at))
    may_link_change = outage.follows_id is not None and not _has_link_settled(outage, now)
    if not outage.is_ongoing and age_ms > SETTLING_TIME_MS and not may_link_change:
        return None
    if outage.fault is FaultLocation.ZKDASH:
        return now + _MIN_INTERVAL_MS  # it may be hiding a real outage
    if not outage.is_ongoing and not outage.is_disconnect and age_ms < _MIN_INTERVAL_MS:
        return now + _MIN_INTERVAL_MS  # the next probes may still move its end, which a message is about to state
    if not outage.is_ongoing:
        return now + RESTART_DETECTION_MS // 2
    return now + min(max(age_ms // 4, _MIN_INTERVAL_MS), MINUTE_MS)


async def review_cause(sources: Sources, tracked: TrackedOutage, now: int) -> Review:
    """Return what the evidence shows. Raises StoreUnavailable."""
    outage = await _apply_evidence(sources, tracked, now)
    began_earlier = outage.started_at < tracked.outage.started_at
    if not outage.is_disconnect:
        outage = await _keep_clear_of_previous(sources, outage, tracked.outage)
        outage = replace(outage, unmonitored_ms=await measure_unmonitored_ms(sources, outage, now))
        outage = _note_applications(sources, outage, now)
    if outage.impact is Impact.APP_UNAVAILABLE:
        outage = await _review_link(sources, outage, now)
    return Review(outage, began_earlier)


def _has_link_settled(problem: Outage, now: int) -> bool:
    return abs(now - problem.started_at) > _LINK_SETTLING_TIME_MS


async def _review_link(sources: Sources, problem: Outage, now: int) -> Outage:
    """Return an application's record with the outage of ZooKeeper that it follows, if there is one."""
    if problem.is_caused and _has_link_settled(problem, now):
        return problem  # it may outlast the evidence
    own = find_own_znodes(problem, sources.apps.latest(problem.cluster), sources.apps.aliases)
    if problem.is_caused and (own is None or sources.clusters.get(problem.cluster) is None):
        return problem  # zkdash doesn't know at the moment which znodes are the application's

    began_at = await _find_start_of_first_part(sources, problem)
    rows = await sources.store.read(
        outage_rows.find_before_problem, problem.cluster, began_at - MAX_LOOKBACK_MS, began_at, _MAX_OVERLAPPING
    )
    if not rows and problem.follows_id is None:
        return problem

    since, until = began_at - MAX_PROBLEM_DELAY_MS, began_at + EXPIRY_TOLERANCE_MS
    expiries = await sources.read_expiries(problem.cluster, since, until)
    return await asyncio.to_thread(link_to_outage, problem, began_at, map(outage_from_row, rows), expiries, own or ())


async def _find_start_of_first_part(sources: Sources, record: Outage) -> int:
    if not record.is_continuation:
        return record.started_at
    rows = await sources.store.read(outage_rows.find_begun_by, [record.event_id])
    return min((row["started_at"] for row in rows if row["cluster"] == record.cluster), default=record.started_at)


def _note_applications(sources: Sources, outage: Outage, now: int) -> Outage:
    """Note them once, while the outage is recent: later, they may be gone, and others may have come."""
    if outage.applications is not None or now - outage.end_as_of(now) > SETTLING_TIME_MS:
        return outage
    known = sources.apps.latest(outage.cluster)
    return outage if known.at is None else replace(outage, applications=list_running_since(known, outage.started_at))


async def _keep_clear_of_previous(sources: Sources, outage: Outage, unreviewed: Outage) -> Outage:
    """Return a record that doesn't reach into the one before it.

    Soon after a recovery, or if probes have missed that, the evidence still has the failure that began the earlier one.
    """
    previous = None if outage.is_continuation else await _find_overlapped(sources, outage)
    if previous is None or previous.ended_at is None:
        return outage
    if previous.is_unwatched:  # it's the same failure, and the recorder joins the two if it can
        return replace(outage, started_at=min(previous.ended_at, outage.end_as_of(FOREVER)))
    if unreviewed.is_disconnect:
        return unreviewed

    started_at = min(max(previous.ended_at, unreviewed.started_at), unreviewed.end_as_of(FOREVER))
    ended_at = outage.ended_at if outage.end_as_of(FOREVER) > started_at else unreviewed.ended_at
    return replace(outage, started_at=started_at, ended_at=ended_at)


async def _find_overlapped(sources: Sources, outage: Outage) -> Outage | None:
    """Return the last earlier record with the same cause that hadn't ended at this one's start."""
    rows = await sources.store.read(
        outage_rows.find_with_impact, outage.cluster, outage.started_at + 1, outage.end_as_of(FOREVER), _MAX_OVERLAPPING
    )
    for other in map(outage_from_row, rows):
        if other.id >= outage.id:  # in the query, this would make SQLite read all earlier records
            continue
        if other.cause_name == outage.cause_name and FaultLocation.CREDENTIALS not in (other.fault, outage.fault):
            return other
    return None


async def _apply_evidence(sources: Sources, tracked: TrackedOutage, now: int) -> Outage:
    outage = tracked.outage
    if tracked.cause_name != CauseGroup.OUTAGE:
        return outage  # the states of the servers don't explain it
    if tracked.session_event_id is None:
        return await _add_failed_servers(sources, outage, now)

    watched_until = outage.end_as_of(now) if outage.is_unwatched else now
    event = await sources.events.get(tracked.session_event_id)
    if event is not None and await _was_at_wrong_addresses(sources, outage, event):
        cause = "zkdash never had a session at the configured addresses, which were then replaced."
        return replace(outage, is_own_fault=True, fault=FaultLocation.UNKNOWN, cause=cause, reasons=())
    evidence = None if event is None else await read_own_evidence(sources, event, watched_until)
    if evidence is None:
        return outage
    if outage.fault is FaultLocation.ZKDASH and outage.is_own_fault and not outage.is_continuation:
        outage = replace(outage, started_at=evidence.start)  # the last review has dated it back
    story = await _explain(sources, outage, evidence)
    if outage.impact is Impact.NO_WRITES and not _explains_stall(story, outage):
        return await _add_failed_servers(sources, outage, now)
    if story.whose is FaultLocation.CREDENTIALS:
        return outage  # a later denial has its own record

    is_own_fault = story.whose is FaultLocation.ZKDASH or story.were_others_served
    if is_own_fault and _has_trouble_outside(evidence, outage, now):
        cause = "The cluster also had a problem while zkdash was connected."
        outage = replace(outage, is_own_fault=False, fault=FaultLocation.UNKNOWN, cause=cause)
        return await _add_failed_servers(sources, outage, now)
    if story.whose is not FaultLocation.ZKDASH:
        outage = date_outage(outage, story, evidence)
        if tracked.outage.is_disconnect and not outage.is_disconnect:  # it has ended, so the tracker won't see it again
            outage = replace(outage, is_planned=await _was_mostly_planned(sources, outage))
    elif not outage.is_disconnect and not outage.is_continuation:
        # A session is only found to be lost when a pause is over.
        outage = replace(outage, started_at=await sources.blind_periods.find_start(outage.started_at))
    return replace(
        outage,
        is_own_fault=is_own_fault,
        fault=story.whose,
        has_lost_quorum=story.has_lost_quorum,
        name=_choose_name(outage, story),
        cause=story.sentence,
        reasons=() if story.whose in NETWORK_FAULTS else story.further_reasons,  # those name other clusters
    )


async def _was_at_wrong_addresses(sources: Sources, outage: Outage, session_event: Event) -> bool:
    if session_event.cause is not Cause.STARTING or not (outage.is_unwatched or outage.is_continued):
        return False
    return await sources.store.read(
        event_rows.were_replaced_without_session,
        session_event.cluster,
        start_id=session_event.id,
        addresses=session_event.subject.split(", "),
    )


def _choose_name(outage: Outage, story: Story) -> str:
    """Keep the first name that the votes have proven: a restart of zkdash, or of a server, doesn't rename an outage."""
    if story.whose is FaultLocation.LINK and story.failure is not None:
        return UNREACHABLE  # the servers have refuted the votes
    return outage.name if outage.is_proven else story.proven_outage or UNREACHABLE


async def _was_mostly_planned(sources: Sources, outage: Outage) -> bool:
    """An outage that the session has survived takes seconds, so it isn't split where its maintenance ends."""
    start, end = outage.started_at, outage.end_as_of(outage.started_at)
    must_begin_by = start + MAINTENANCE_GRACE_MS
    must_last_until = min((start + end) // 2, end - MAINTENANCE_GRACE_MS)
    maintenance = await read_maintenance(sources, [outage.cluster], start, max(end, must_begin_by))
    periods = list_excused_periods(maintenance[outage.cluster])
    return any(period.start <= must_begin_by and period.end >= must_last_until for period in periods)


def _explains_stall(story: Story, stall: Outage) -> bool:
    """Return whether writes stalled with the failure of a server, and didn't just lead to one."""
    if story.failure is None or story.whose not in (FaultLocation.ENSEMBLE, FaultLocation.ELECTION):
        return False
    return stall.is_continuation or story.failure.began_at <= stall.started_at + FAILURE_DETECTION_MS


def _has_trouble_outside(session: Evidence, outage: Outage, now: int) -> bool:
    """Return whether a rule found trouble well before the session broke, or well after it was back."""
    began_earlier = outage.started_at < session.start - SILENCE_DETECTION_MS
    return began_earlier or outage.end_as_of(now) > session.until + SETTLING_TIME_MS


async def _explain(sources: Sources, outage: Outage, evidence: Evidence) -> Story:
    if await _was_lost_in_too_few_zones(sources, outage):
        sentence = "The cluster was unreachable from this zone, but other zones stayed connected."
        return Story(FaultLocation.ZKDASH, sentence, why=(), servers=())
    story = explain_outage(evidence)
    if evidence.was_blind is None and story.whose is FaultLocation.UNREACHABLE:
        return explain_outage(await add_other_clusters(sources, evidence))
    return story


async def _add_failed_servers(sources: Sources, outage: Outage, now: int) -> Outage:
    since, until = outage.started_at, outage.end_as_of(now)
    changes = await sources.server_states.between(outage.cluster, since, until)
    return replace(outage, reasons=list_past_failures(changes, since, until))


async def _was_lost_in_too_few_zones(sources: Sources, outage: Outage) -> bool:
    """Return whether a lost session opened no alert, because `[alerts] lost_from` asks for more zones."""
    if outage.rule not in CLUSTER_IS_GONE or sources.config.alerting.lost_from == "any":
        return False
    until = None if outage.ended_at is None else outage.ended_at + 1
    filters = IncidentFilter((outage.cluster,), rules=CLUSTER_IS_GONE, since=outage.started_at, until=until)
    return not await sources.alerts.incidents(filters, 1, open_first=False)
