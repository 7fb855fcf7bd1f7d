"""A cluster's status. `assess.py` decides it, and `wording.py` says it."""

from __future__ import annotations

import enum
from dataclasses import dataclass, field

from zkdash.common.events import SETTINGS_DIAGNOSES, Cause, State
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.rules.rule import Impact
from zkdash.status.maintenance import Maintenance
from zkdash.zookeeper.states import ClusterStatus


class Level(enum.StrEnum):
    """How a cluster is, worst first."""

    CRITICAL = "critical"
    WARNING = "warning"
    CONNECTING = "connecting"
    UNKNOWN = "unknown"
    MAINTENANCE = "maintenance"
    OK = "ok"

    @property
    def rank(self) -> int:
        """The place in this order: 0 is the worst."""
        return _LEVELS.index(self)

    @property
    def needs_attention(self) -> bool:
        return self in (Level.CRITICAL, Level.WARNING)


_LEVELS = tuple(Level)


class Problem(enum.StrEnum):
    """What is wrong with a cluster, or why that isn't known. docs/reference/status.md explains each."""

    NONE = "none"
    MAINTENANCE = "maintenance"

    # From zkdash's session
    CONNECTING = "connecting"
    NOT_MONITORED = "not-monitored"
    DISCONNECTED = "disconnected"
    UNREACHABLE = "unreachable"
    NEVER_CONNECTED = "never-connected"
    ACCESS_DENIED = "access-denied"
    PATH_NOT_FOUND = "path-not-found"

    # From probes
    HEALTH_UNKNOWN = "health-unknown"
    DEGRADED = "degraded"
    AT_RISK = "at-risk"
    NO_WRITES = "no-writes"
    NO_QUORUM = "no-quorum"

    # From applications and rules
    APPLICATION = "application"
    ALERT = "alert"
    FLAPPING = "flapping"


@dataclass(frozen=True, slots=True)
class Finding:
    """What one source says about a cluster. `since` is UTC ms, if that source knows it."""

    problem: Problem
    level: Level
    impact: Impact = Impact.NONE
    since: int | None = None
    rule: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterCondition:
    """A cluster's status.

    It names no other cluster, no application and no znode, so everybody who can see the cluster may read all of it.
    """

    level: Level
    impact: Impact
    problem: Problem
    """The most important one, if there are several."""
    since: int
    """When the problem began, or else when the last one ended (UTC ms). During an outage, when that began."""
    counted_since: int
    """Like `since`, but without the time until a maintenance ended. The API and notifications have this one."""
    rule: str
    """The rule behind a problem that comes from an alert or an application."""
    zookeeper: Finding
    """What the session and the probes say, without alerts and applications."""
    alert_id: int | None
    """The most important alert that adds to what the session and the probes say, even if it's silenced."""
    outage_id: int | None
    """The ongoing outage, as soon as it's recorded."""
    is_urgent: bool
    """Whether it's critical or about to be, and not silenced."""
    maintenance: tuple[Maintenance, ...]
    """The planned maintenance that is going on. That of the whole cluster comes first, with the latest end first."""
    maintenance_ended_at: int = field(compare=False)
    """When this process last saw maintenance of the whole cluster end (UTC ms), or 0."""

    # What the wording needs. A change of these alone is no change of the status.
    session: ClusterStatus = field(compare=False)
    ensemble: EnsembleStatus = field(compare=False)
    """Empty if the last probes found an outage, but zkdash has connected since."""
    may_probes_predate_failure: bool = field(compare=False)
    """Whether the servers may have failed since they were last probed, which would explain the missing session."""

    @property
    def needs_attention(self) -> bool:
        return self.level.needs_attention or self.problem is Problem.NOT_MONITORED

    @property
    def is_in_maintenance(self) -> bool:
        """Whether the whole cluster is in maintenance. Then that is its level, too, unless it has lost data."""
        return any(each.is_of_whole_cluster for each in self.maintenance)

    @property
    def is_connected(self) -> bool:
        return self.session.state is State.CONNECTED

    @property
    def has_wrong_settings(self) -> bool:
        """Whether there is no session because of TLS, credentials or a wrong port, and not because of the network."""
        return self.session.diagnosis in SETTINGS_DIAGNOSES and self.zookeeper.problem is not Problem.NO_QUORUM

    @property
    def is_lost(self) -> bool:
        """Whether ZooKeeper itself doesn't work for zkdash: there is no session, no quorum, or nothing is written."""
        return self.zookeeper.level is Level.CRITICAL

    @property
    def is_lost_unplanned(self) -> bool:
        return self.is_lost and not self.is_in_maintenance

    @property
    def is_serving(self) -> bool:
        """Whether zkdash is connected, and neither its session nor the probes show a problem."""
        return self.zookeeper.problem in (Problem.NONE, Problem.HEALTH_UNKNOWN)


def is_state_known(session: ClusterStatus, condition: ClusterCondition) -> bool:
    """While zkdash connects, LOST would claim an outage. But a restart of zkdash doesn't end one either."""
    return condition.impact is Impact.UNAVAILABLE or session.cause not in (Cause.STARTING, Cause.STOPPED)
