"""Marks of incidents on a timeline lane: position, text and link."""

from __future__ import annotations

from tests.support.builders.incidents import incident
from tests.support.builders.observations import T0
from zkdash.common.events import Severity
from zkdash.web.components.lanes import place_incident_marks

HOUR = 3_600_000


def test_mark_is_at_the_start_of_its_incident_and_links_to_it() -> None:
    [mark] = place_incident_marks([incident(7, HOUR // 4, Severity.WARNING)], T0, T0 + HOUR)
    assert (mark.x, mark.at, mark.severity, mark.href) == (25.0, T0 + HOUR // 4, "warning", "/alerts/incidents/7")
    assert mark.words.endswith("zk2:2181, warning, firing")


def test_incidents_outside_the_lane_have_no_mark() -> None:
    assert place_incident_marks([incident(1, -1, Severity.INFO), incident(2, HOUR, Severity.INFO)], T0, T0 + HOUR) == []


def test_overlapping_marks_merge_into_the_worst_open_incident() -> None:
    near = [
        incident(1, 1000, Severity.CRITICAL, resolved_at=2000),
        incident(2, 2000, Severity.INFO),
        incident(3, 3000, Severity.WARNING),
        incident(4, HOUR // 2, Severity.INFO),
    ]
    first, second = place_incident_marks(near, T0, T0 + HOUR)
    assert (first.incidents, first.severity, first.href) == (3, "warning", "/alerts/incidents/3")
    assert first.words.endswith("; and 2 more")
    assert (second.incidents, second.href) == (1, "/alerts/incidents/4")
