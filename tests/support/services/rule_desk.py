"""Judge the rules about servers on made-up samples."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace

from tests.support.builders.samples import sample
from tests.support.fakes.bus import Bus
from zkdash.alerts.incidents import ClusterLookup, Incident
from zkdash.alerts.tracker import IncidentTracker
from zkdash.common.events import Cause, Observation, Severity
from zkdash.config.alerts import AlertingConfig
from zkdash.config.rules import RulesConfig, default_rule_settings
from zkdash.ensemble.samples import Sample, Server, ServerRole
from zkdash.ensemble.verdict import EnsembleStatus, Health, Verdict
from zkdash.features.forecast.rules import BREAKS_SOON, Outlook
from zkdash.features.slowness.rules import EXPLAINED, SLOW
from zkdash.rules.engine import FiringRule, RuleLog
from zkdash.rules.firing import PendingRule
from zkdash.rules.service import ServerRules
from zkdash.timeline.events import event_from_row, to_event_row

NAMES = ("zk1:2181", "zk2:2181", "zk3:2181")
SERVERS = tuple(Server(name, name.split(":")[0], 2181) for name in NAMES)
WELL = Verdict(
    Health.HEALTHY, "well", quorum=True, leader=NAMES[0], followers=NAMES[1:], voters=3, quorum_size=2, may_fail=1
)


class Desk:
    """Evaluates rules on made-up data, and collects what they record."""

    def __init__(self, config: RulesConfig | None = None, *open_rules: tuple[str, str, str, Severity, int]) -> None:
        self.recorded: list[Observation] = []
        self.expected: list[tuple[PendingRule, ...]] = []
        self.now = 1_000_000_000
        self.open = open_rules
        self.bus = Bus()
        self.bus.config = replace(self.bus.config, rules=config or RulesConfig(default_rule_settings(), {}))
        self.slow = None
        self.forecasts = None

    async def start(self) -> Desk:
        log = RuleLog(self.recorded.append, set_pending=lambda _cluster, _tracker, rules: self.expected.append(rules))
        self.engine = self.bus.rule_engine(log)
        self.service = ServerRules(self.bus, self.bus.clusters, self.bus.ensemble, self.engine)
        self.service.add(SLOW, lambda _: self.slow)
        self.service.add(BREAKS_SOON, lambda probes: Outlook(self.forecasts, probes.now))
        self.service.explain(EXPLAINED, lambda _: self.slow)
        self.engine.load(FiringRule(*entry) for entry in self.open)
        await self.service.start()
        return self

    def see(self, seconds: float = 15, verdict: Verdict = WELL, gone: tuple[str, ...] = (), **metrics: float) -> None:
        """A full round of probes, a few seconds later, with the same answers from all servers."""
        self.now += round(seconds * 1000)
        roles = dict.fromkeys(NAMES, ServerRole.FOLLOWER) | {NAMES[0]: ServerRole.LEADER}
        samples = {
            name: sample(self.now, name, role=roles[name], ok=name not in gone, metrics={} if name in gone else metrics)
            for name in NAMES
        }
        self.service.evaluate(view(samples, verdict), list(samples.values()), self.now)

    def said(self) -> list[tuple[str, str, Cause]]:
        return [(one.rule, one.subject, one.cause) for one in self.recorded]


def view(samples: Mapping[str, Sample], verdict: Verdict = WELL) -> EnsembleStatus:
    return EnsembleStatus("prod", SERVERS, samples, samples, verdict)


def track_incidents(observations: Iterable[Observation]) -> list[Incident]:
    """Return the incidents that these observations lead to, oldest first."""
    tracker = IncidentTracker(AlertingConfig(), cluster_lookup=ClusterLookup())
    for number, observation in enumerate(observations, 1):
        tracker.apply_event(event_from_row({**to_event_row(observation, 1, number), "id": number}))
    return list(tracker.changed_incidents.values())


def list_outcomes(observations: Iterable[Observation]) -> list[tuple[str, str]]:
    """Return the subject of each incident, with "open", "recovered" or "unwatched"."""
    outcomes = []
    for incident in track_incidents(observations):
        ending = "unwatched" if incident.resolved_event_id is None else "recovered"
        outcomes.append((incident.subject, "open" if incident.is_open else ending))
    return outcomes
