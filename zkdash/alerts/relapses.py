"""Let a hook or webhook with recoveries get each relapse of a flapping alert like any other alert. Pure functions.

The alert stays open and keeps its id. Only the messages to that route leave out that it's flapping.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from zkdash.alerts.candidates import Candidate
from zkdash.alerts.incidents import Incident, IncidentKey
from zkdash.alerts.tracker import Condition


def get_latest_relapse(candidate: Candidate, conditions: Mapping[IncidentKey, Condition]) -> Incident:
    """Return a flapping incident with the times and the event of its latest relapse, and any other as it is."""
    incident = candidate.incident
    own_conditions = [conditions[key] for key in candidate.keys if key in conditions]
    current = [condition for condition in own_conditions if condition.is_true == incident.firing]
    if not incident.is_flapping or not incident.firing_level or not current:
        return incident
    if not incident.firing and not candidate.is_notified:  # no relapse was sent, so the flapping itself is the news
        return incident

    if incident.firing:
        first = min(current, key=lambda condition: condition.since)
        return replace(incident, flapping_since=None, opened_at=first.since, opened_event_id=first.event_id)

    last = max(current, key=lambda condition: condition.event_id)
    return replace(
        incident,
        flapping_since=None,
        opened_at=last.since,
        resolved_at=incident.last_seen_at,
        resolved_event_id=last.event_id,
    )
