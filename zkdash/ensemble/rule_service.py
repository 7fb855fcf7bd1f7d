"""Evaluate monitoring rules, and log when they fire and resolve. RuleService evaluates the rules about servers."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from zkdash.common.clock import ClockWatch, now_ms
from zkdash.common.sentences import Sentence, Text, to_phrases
from zkdash.common.tasks import Service
from zkdash.config.rules import APPLICATION_RULES, RULES, SESSION_RULES, ZONES_RULE, RuleConfig, RulesConfig
from zkdash.ensemble.notifications import may_send_names
from zkdash.ensemble.rules import (
    COUNTED,
    Key,
    PendingRule,
    RuleReading,
    RuleState,
    RuleTransition,
    pending,
    readings,
    step,
)
from zkdash.ensemble.samples import Counters
from zkdash.zookeeper.states import Cause, EventKind, Observation, Severity

if TYPE_CHECKING:
    from zkdash.ensemble.forecast import Forecast
    from zkdash.ensemble.samples import Sample
    from zkdash.ensemble.verdict import EnsembleStatus, Verdict

Open = tuple[str, str, str, Severity, int]
"""(cluster, rule, subject, severity, UTC ms) of a rule that is firing according to the log."""


@dataclass(frozen=True, slots=True)
class RuleLog:
    """The log of events, as used by the rules.

    `record` adds an observation to the log. `firing` returns the rules that were firing when zkdash stopped: if they
    still fire, they aren't recorded again, otherwise they're resolved. `offline` returns why rules can't be evaluated
    now, "" if they can. `expect` is called with a cluster, the kind of rules, and those that will fire if nothing
    changes, whenever these change.
    """

    record: Callable[[Observation], None]
    firing: Callable[[], Awaitable[Iterable[Open]]]
    offline: Callable[[], str] = str
    now: Callable[[], int] = now_ms
    expect: Callable[[str, str, tuple[PendingRule, ...]], None] = lambda _cluster, _kind, _pending: None


class FiringRules(Service, ABC):
    """Keeps track of the firing and pending rules of one kind in all clusters.

    Call load() before start().
    """

    def __init__(self, app: Any, log: RuleLog) -> None:
        self.App = app
        self._log = log
        self._held: dict[str, dict[Key, RuleState]] = {}
        self._pending: dict[str, tuple[PendingRule, ...]] = {}
        self._clock = ClockWatch(self.shift_times)

    async def load(self) -> None:
        """Load the rules that are firing according to the log, because they may have to be resolved.

        Raises the exceptions of `RuleLog.firing`.
        """
        for cluster, rule, subject, severity, since in await self._log.firing():
            if (key := self._key_of(rule, subject)) is not None:
                self._held.setdefault(cluster, {}).setdefault(key, RuleState(since, since, severity))

    def forget_resolved(self, written: Iterable[Observation]) -> None:
        """Forget loaded rules that `written` observations have resolved, so that they aren't resolved twice."""
        rules = (event for event in written if event.kind is EventKind.RULE)
        last = {(event.cluster, event.rule, event.subject): event.cause for event in rules}
        for (cluster, rule, subject), cause in last.items():
            key, held = self._key_of(rule, subject), self._held.get(cluster, {})
            if cause is Cause.RESOLVED and key in held and held[key].firing is not None:
                del held[key]

    def shift_times(self, by_ms: int) -> None:
        """Shift all times after the wall clock was set, so that the rules' delays remain right."""
        for held in self._held.values():
            for key, state in held.items():
                held[key] = replace(state, since=state.since + by_ms, seen=state.seen + by_ms)

    @abstractmethod
    def _key_of(self, rule: str, subject: str) -> Key | None:
        """Return the key of a rule and subject from the log; None for a rule of another kind."""

    def _in_log(self, rule: str, subject: str) -> Key:
        """Return the rule and subject to write to the log: the inverse of `_key_of`."""
        return rule, subject

    def _evaluate(
        self,
        cluster: str,
        readings: Mapping[Key, RuleReading],
        rules: Mapping[str, RuleConfig | None],
        servers: Collection[str],
        now: int,
    ) -> None:
        """Record the rules that fire or resolve, and report those that will fire. See `step` for the parameters."""
        self._clock.look()
        self._held[cluster], changes = step(self._held.get(cluster, {}), readings, rules, servers, now)
        soon = tuple(
            PendingRule(*self._in_log(change.rule, change.subject), change.severity, change.at)
            for change in pending(self._held[cluster], changes, rules, now)
        )
        if soon != self._pending.get(cluster, ()):
            self._pending[cluster] = soon
            self._log.expect(cluster, type(self).__name__, soon)
        for change in changes:
            self._record_change(cluster, change, now)

    def _record_change(self, cluster: str, change: RuleTransition, now: int) -> None:
        """Record that a rule fires or resolves."""
        rule, subject = self._in_log(change.rule, change.subject)
        cause = Cause.FIRING if change.firing else Cause.RESOLVED
        observation = Observation(
            cluster, now, EventKind.RULE, cause, rule=rule, subject=subject, severity=change.severity
        )
        self._record(observation, change.reason)

    def _record(self, observation: Observation, reason: Text) -> None:
        """Record an observation with its reason: worded for notifications, and as phrases for people who read it."""
        sentence = Sentence(to_phrases(reason), observation.cluster)
        if any(phrase.is_shared for phrase in sentence.phrases):
            sentence = replace(sentence, together=tuple(self.App.clusters.together(observation.cluster)))
        text = sentence.to_text(lambda clusters, _path: may_send_names(self.App.config.access, clusters))
        self._log.record(replace(observation, reason=text, reason_phrases=sentence.to_json()))


class RuleService(FiringRules):
    """Evaluates the rules about each cluster's servers after each round of probes.

    If clusters are paths of the same ensemble (`together`) and have the same rules, only the first one is evaluated.
    `latest` returns the status of a cluster's servers.
    """

    def __init__(
        self,
        app: Any,
        log: RuleLog,
        config: RulesConfig,
        *,
        latest: Callable[[str], EnsembleStatus | None],
        together: Callable[[str], Sequence[str]] = lambda cluster: (cluster,),
    ) -> None:
        super().__init__(app, log)
        self._config = config
        self._latest = latest
        self._together = together
        self._counters: dict[str, Counters] = {}
        self._slow: dict[str, Mapping[str, tuple[Text, str]] | None] = {}
        """Why the servers of each cluster are slow, and what to check next; None if unknown."""
        self._forecasts: dict[str, Sequence[Forecast]] = {}
        self._calm: dict[str, tuple[Verdict, bool]] = {}
        """The last verdict and whether writes were stuck, for clusters where no rule's condition is true. Only a change
        of these, a failing server or a full round can make one true.
        """

    def heard(self) -> Iterable[tuple[str, Callable[..., object]]]:
        return (
            ("Ensemble.sampled!", self._on_sampled),
            ("Clusters.changed!", self._on_clusters),
            ("Slowness.explained!", self._on_explained),
            ("Forecast.made!", self._on_forecast),
        )

    async def load(self) -> None:
        await super().load()
        self._calm = {}

    def shift_times(self, by_ms: int) -> None:
        super().shift_times(by_ms)
        for counters in self._counters.values():
            counters.shift_times(by_ms)

    def _key_of(self, rule: str, subject: str) -> Key | None:
        others = *APPLICATION_RULES, *SESSION_RULES, ZONES_RULE
        return (rule, subject) if rule in RULES and rule not in others else None

    def reload(self, config: RulesConfig) -> None:
        """Use the new rules from the next round on."""
        self._config = config
        self._calm = {}

    def judge(self, view: EnsembleStatus, samples: Collection[Sample], now: int) -> None:
        """Evaluate the rules of a cluster after a round of probes. `samples` are the new samples."""
        self._clock.look()
        cluster = view.cluster
        counters = self._counters.setdefault(cluster, Counters(COUNTED))
        names = {server.name for server in view.servers}
        counted = names - {server.name for server in view.servers if server.balanced}
        counters.keep_only(counted)
        for sample in samples:
            if sample.full and sample.ok and sample.server in counted:
                counters.add(sample)
        rules = self._config.of(cluster)
        judged = readings(view, counters, rules, now, self._slow.get(cluster), self._forecasts.get(cluster))
        self._evaluate(cluster, judged, rules, names, now)

    def _judged_as(self, cluster: str) -> str:
        """Return the cluster under which this one's incidents are reported: itself, or one with the same ensemble."""
        rules = self._config.of(cluster)
        return next((name for name in self._together(cluster) if self._config.of(name) == rules), cluster)

    def _on_sampled(self, message: str, clusters: Collection[str], samples: Collection[Sample]) -> None:
        for cluster in clusters:
            if self._judged_as(cluster) == cluster:
                self._judge_if_needed(cluster, samples)

    def _judge_if_needed(self, cluster: str, samples: Collection[Sample]) -> None:
        view = self._latest(cluster)
        if view is None or self._log.offline():  # zkdash can't judge the servers now
            return
        status = view.verdict, view.writes.stuck_since is not None
        if self._calm.get(cluster) == status and all(sample.ok and not sample.full for sample in samples):
            return
        self.judge(view, samples, self._log.now())
        if self._held[cluster]:
            self._calm.pop(cluster, None)
        else:
            self._calm[cluster] = status

    def _on_explained(self, _message: str, cluster: str, causes: Mapping[str, tuple[Text, str]] | None) -> None:
        self._slow[cluster] = causes

    def _on_forecast(self, _message: str, cluster: str, forecasts: Sequence[Forecast]) -> None:
        self._forecasts[cluster] = forecasts

    def _on_clusters(self, message: str) -> None:
        """Forget removed clusters, whose incidents the alerts have closed, and resolve rules now reported elsewhere."""
        for cluster in [name for name in (*self._held, *self._counters) if self._latest(name) is None]:
            self._held.pop(cluster, None)
            self._calm.pop(cluster, None)
            self._counters.pop(cluster, None)
        for cluster, held in self._held.items():
            judged_as = self._judged_as(cluster)
            if judged_as == cluster:
                continue
            for (rule, subject), state in held.items():
                if state.firing is not None:
                    reason = f"It is now reported for {judged_as}, which is the same ensemble."
                    change = RuleTransition(rule, subject, False, state.firing, reason)
                    self._record_change(cluster, change, self._log.now())
            self._held[cluster] = {}
