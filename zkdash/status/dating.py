"""Date an outage by probes and write checks. Pure. Times are UTC ms.

zkdash's session notices frozen servers up to half a minute late, and reconnects only seconds after they are back.
"""

from __future__ import annotations

from dataclasses import replace

from zkdash.common.events import Cause, Severity
from zkdash.ensemble.server_states import ServerState, ServerStateChange
from zkdash.rules.catalog import get_impact
from zkdash.rules.rule import Impact
from zkdash.status.evidence import FAILURE_DETECTION_MS, MAX_RECONNECT_DELAY_MS, SILENCE_DETECTION_MS, Evidence
from zkdash.status.outages import Outage
from zkdash.status.quorum import SAME_MOMENT_MS
from zkdash.status.story import FaultLocation, Story


def date_outage(outage: Outage, story: Story, evidence: Evidence) -> Outage:
    """Return the record from the failure that began it until the servers were serving again."""
    started_at = outage.started_at
    failure = story.failure
    if failure is not None and not outage.is_continuation:
        started_at = min(started_at, _find_start(failure, evidence))

    ended_at = outage.ended_at
    if ended_at is not None and story.recovery is not None and not (outage.is_continued or outage.is_unwatched):
        recovered_at = (
            ended_at if _has_stall_persisted(ended_at, story, evidence) else _find_end(story.recovery, evidence)
        )
        if ended_at - MAX_RECONNECT_DELAY_MS <= recovered_at <= outage.started_at and outage.is_continuation:
            return replace(outage, impact=Impact.NONE)  # only zkdash's reconnect came after the maintenance
        if max(started_at, ended_at - MAX_RECONNECT_DELAY_MS) < recovered_at:
            ended_at = min(ended_at, recovered_at)

    dated = replace(outage, started_at=started_at, ended_at=ended_at)
    if not outage.is_disconnect:
        return dated
    return replace(dated, impact=Impact.NO_WRITES) if _has_stalled_unnoticed(dated, story) else outage


def _find_start(failure: ServerStateChange, evidence: Evidence) -> int:
    if failure.since is None or failure.since < evidence.start - SILENCE_DETECTION_MS:
        return evidence.start
    # The session may have moved from a failed server to one that hadn't noticed the failure yet.
    disconnects = [at for at in evidence.earlier_disconnects if at >= failure.since - SAME_MOMENT_MS]
    return min([failure.since, *disconnects])


def _has_stall_persisted(resolved_at: int, story: Story, evidence: Evidence) -> bool:
    """A write check that passes soon after zkdash's reconnect may only have waited for that.

    After a lost quorum, the session of another path, which runs the checks for both, may need much longer.
    """
    delay_ms = MAX_RECONNECT_DELAY_MS if story.whose is FaultLocation.ENSEMBLE else FAILURE_DETECTION_MS
    return resolved_at > evidence.until + delay_ms


def _find_end(recovery: ServerStateChange, evidence: Evidence) -> int:
    """Return when the servers were back or, if writes were stalled for longer, when a check succeeded."""
    if recovery.since is None:
        return evidence.until
    checks_passed_at = [
        event.at
        for event in evidence.rule_events
        if event.cause is Cause.RESOLVED
        and get_impact(event.rule, Severity.CRITICAL) is Impact.NO_WRITES
        and evidence.start <= event.at <= evidence.until
    ]
    return max([recovery.since, *checks_passed_at])


def _has_stalled_unnoticed(disconnect: Outage, story: Story) -> bool:
    """Return whether frozen servers kept clients from writing, but were replaced or back before a rule could fire."""
    if disconnect.ended_at is None or disconnect.is_continuation or story.failure is None:
        return False
    was_frozen = story.failure.now is ServerState.SILENT and story.failure.since is not None
    is_located = story.whose in (FaultLocation.ENSEMBLE, FaultLocation.ELECTION)
    return was_frozen and is_located and disconnect.ended_at - disconnect.started_at >= FAILURE_DETECTION_MS
