"""All intended differences in how a status is shown. Neither of them hides an impact on clients."""

from __future__ import annotations

from dataclasses import replace

from zkdash.alerts.incidents import Incident
from zkdash.common.events import Severity
from zkdash.rules.catalog import get_impact, is_about_data
from zkdash.rules.rule import Impact
from zkdash.status.model import ClusterCondition, Finding, Level, Problem

DISRUPTIONS = (Impact.DATA_LOST, Impact.APP_UNAVAILABLE)
"""The impacts with which ZooKeeper itself still works. Outsiders aren't told which of them it is."""
_PUBLIC_LEVELS = {
    Problem.DISCONNECTED: Level.WARNING,
    Problem.CONNECTING: Level.CONNECTING,
    Problem.NOT_MONITORED: Level.UNKNOWN,
    Problem.ACCESS_DENIED: Level.UNKNOWN,
    Problem.UNREACHABLE: Level.UNKNOWN,
    Problem.NEVER_CONNECTED: Level.UNKNOWN,
}
"""For problems without a known impact. The others, such as a failed follower, only concern the team."""
_SILENCED_LEVELS = {
    Problem.ALERT: Level.OK,
    Problem.FLAPPING: Level.OK,
    Problem.APPLICATION: Level.WARNING,
}
"""A silence doesn't change what the session and the probes say."""


def get_public_level(condition: ClusterCondition) -> Level:
    """Return the level for status pages and badges."""
    if condition.impact is not Impact.NONE:
        return Level.WARNING if condition.impact in DISRUPTIONS else Level.CRITICAL
    if condition.level is Level.MAINTENANCE:
        return Level.MAINTENANCE
    return _PUBLIC_LEVELS.get(condition.zookeeper.problem, Level.OK)


def apply_silence(finding: Finding) -> Finding:
    """Return what a finding counts as while its whole cluster is silenced."""
    if finding.impact is not Impact.NONE:
        return finding
    return replace(finding, level=_SILENCED_LEVELS.get(finding.problem, finding.level))


def is_public_alert(alert: Incident) -> bool:
    return alert.has_impact or (alert.severity is not Severity.INFO and not is_about_data(alert.rule))


def may_be_on_status_pages(alert: Incident) -> bool:
    """Return whether an alert is public, or would be if it were critical: notes on it are published, too."""
    return is_public_alert(alert) or get_impact(alert.rule, Severity.CRITICAL) is not Impact.NONE
