"""The alerting engine on a simulated clock."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from dataclasses import replace

from tests.support.builders.observations import T0, connected, lost, suspended
from zkdash.alerts.incidents import ClusterLookup
from zkdash.alerts.replay import ReplayEngine
from zkdash.alerts.silences import Silence
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.common.sentences import Sentence, to_phrases
from zkdash.config.alerts import AlertConfig, AlertingConfig
from zkdash.rules.rule import Level
from zkdash.timeline.events import Event, event_from_row, to_event_row

ALERTING = AlertingConfig()
ALONE = ClusterLookup()


def event(observation: Observation, event_id: int = 7) -> Event:
    return event_from_row({**to_event_row(observation, 1, 1), "id": event_id})


def rule(
    cluster: str,
    name: str,
    *,
    fires: bool = True,
    subject: str = "zk1:2181",
    severity: Severity = Severity.WARNING,
    at: int = T0,
    level: Level | None = None,
) -> Observation:
    cause = Cause.FIRING if fires else Cause.RESOLVED
    reason = f"{name} was seen"
    phrases = "" if level is None else Sentence(to_phrases(reason), cluster, level=level).to_json()
    fields = {"reason": reason, "reason_phrases": phrases, "rule": name, "subject": subject, "severity": severity}
    return Observation(cluster, at, EventKind.RULE, cause, **fields)


def to(name: str = "ops", **more: object) -> AlertConfig:
    return replace(AlertConfig(name, "webhook"), **more)  # type: ignore[arg-type]  # fields of its own


class Past(ReplayEngine):
    """The engine, with user actions."""

    def acknowledge(self, incident_id: int, by: str = "somebody") -> None:
        incident = replace(self.incidents[incident_id], acknowledged_at=self.at, acknowledged_by=by)
        self.incidents[incident_id] = incident
        if incident.is_open:
            self.tracker.open_incidents[incident.key] = incident
        self.check_everything()


class Story:
    """Times are seconds since T0. `told` has the messages: (second, route, kind, incidents as "cluster rule")."""

    def __init__(
        self,
        *routes: AlertConfig,
        silences: tuple[Silence, ...] = (),
        alerting: AlertingConfig = ALERTING,
        names: ClusterLookup = ALONE,
    ):
        self.past = Past(routes or (to(),), silences, alerting, names)
        self.past.at = T0
        self._ids = itertools.count(1)

    def at(self, second: float) -> Story:
        """Let time pass until this second."""
        self.past.run_until(T0 + round(second * 1000))
        return self

    def see(self, *observations: Observation) -> Story:
        for one in observations:
            self.past.apply_event(event(replace(one, at=self.past.at), next(self._ids)))
        return self

    def lose(self, *clusters: str) -> Story:
        return self.see(*map(lost, clusters))

    def regain(self, *clusters: str) -> Story:
        return self.see(*map(connected, clusters))

    def suspend(self, *clusters: str) -> Story:
        return self.see(*map(suspended, clusters))

    @property
    def told(self) -> list[tuple[float, str, str, list[str]]]:
        return list(self._told())

    def _told(self) -> Iterator[tuple[float, str, str, list[str]]]:
        for at, route, kind, incidents in self.past.messages:
            yield (at - T0) / 1000, route, kind.value, sorted(f"{one.cluster} {one.rule}" for one in incidents)

    @property
    def kinds(self) -> list[tuple[float, str]]:
        """Return (second, kind) of each message."""
        return [(second, kind) for second, _, kind, _ in self._told()]

    @property
    def why(self) -> list[str]:
        """Return what each notification waits for, or why it wasn't sent."""
        return [one.why for one in self.past.notifications.values()]
