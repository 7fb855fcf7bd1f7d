"""Plants markers in a site: in hidden paths, data, addresses and free text, and in every kind of event.

The reasons of rules and applications are worded by the services that zkdash runs. Only their inputs are made up.
"""

from __future__ import annotations

import re
from dataclasses import replace

from tests.support.builders.observations import connected, lost, notice, starting, suspended
from tests.support.fakes.clock import Clock
from tests.support.fakes.ensembles import serving
from tests.support.services.followed_sessions import following
from tests.support.until import until
from tests.support.website.site import Site
from zkdash.apps.application import Application, ApplicationStatus, ClusterApplications, application_types
from zkdash.apps.model import Problem, Rule
from zkdash.apps.rule_service import ApplicationRules
from zkdash.apps.systems.locks import Locks
from zkdash.apps.znode_rules import ZnodeRules
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.config.rules import RuleConfig, RulesConfig, rule_options
from zkdash.ensemble.samples import Counters, ServerRole
from zkdash.features.data_loss.positions import DataLoss, Position
from zkdash.features.data_loss.rules import DATA_LOST, LossStatus
from zkdash.features.forecast.checks import Forecast
from zkdash.features.forecast.rules import BREAKS_SOON, Outlook
from zkdash.features.sessions.client_counts import count_clients
from zkdash.features.slowness.causes import Slowness
from zkdash.features.slowness.rules import DISK_STALL, EXPLAINED, SLOW, LastStalls
from zkdash.features.slowness.stalls import Stall
from zkdash.replicas import rules as zone_rules
from zkdash.rules.engine import RuleEngine, RuleLog, RuleTracker
from zkdash.rules.firing import RuleKey
from zkdash.rules.probes import Probes
from zkdash.rules.rule import Evaluation
from zkdash.rules.service import ServerRules

CLUSTER, SERVER = "prod", "zk1:2181"
HIDDEN = "/zqhidden"
ADDRESS = "127.0.66.77"
MARKER = re.compile(r"zqhidden|zqchild|zqdata|127\.0\.66\.")
AT_ONCE = dict.fromkeys(rule_options(), RuleConfig(warning=7.0))
"""All rules, also those that are off by default, without their delays."""


def is_marked(text: str) -> bool:
    return MARKER.search(text) is not None


class Planter:
    """Produces events in a site that watches CLUSTER, and has a `[rule:NAME]` about znodes below HIDDEN."""

    def __init__(self, site: Site) -> None:
        self._site = site
        self._observations: list[Observation] = []
        platform, log = site.platform, RuleLog(self._observations.append)
        self._engine = RuleEngine(site.bus, lambda: platform.config, platform.clusters, log)

    async def plant(self) -> None:
        """Record every kind of event, and each one that has a marker also as released versions have stored it."""
        platform = self._site.platform
        platform.config = replace(platform.config, rules=RulesConfig(AT_ONCE, {}))
        platform.server_rules.evaluate = lambda *_: None  # the planter's own instance judges them
        self._change_states()
        self._fire_rules_about_servers()
        self._fire(
            self._engine.track(zone_rules.RULES),
            {("zones-disagree", ""): Evaluation(True, summary="It's lost from a zone")},
        )
        self._break_application()
        await self._fire_rule_about_znodes()
        await self._lose_sessions()

        marked = [observation for observation in self._observations if is_marked(observation.reason)]
        await self._record([*map(_as_released, marked), *self._observations])

    async def plant_again(self) -> int:
        """Record the events with markers once more, as if they were new problems. Returns the id of the last one."""
        marked = [observation for observation in self._observations if is_marked(observation.reason)]
        firing = {observation.rule: observation for observation in marked if observation.cause is not Cause.RESOLVED}
        in_order = sorted(firing.values(), key=lambda event: not event.paths)  # so every team gets the last one
        await self._record([_with_other_subject(replace(event, at=now_ms()), "later") for event in in_order])
        return int(self._site.platform.events.newest_id)

    async def _record(self, observations: list[Observation]) -> None:
        before = len(self._site.bus.heard["Event.recorded!"])
        for observation in observations:
            self._site.platform.events.record(observation)
        await self._site.recorded(before + len(observations))

    def _change_states(self) -> None:
        """Let the cluster have had an outage, so that there is a story about the rules that fire afterwards."""
        at = now_ms()
        losses = (Cause.SESSION_TIMEOUT, Cause.SESSION_EXPIRED, Cause.NEW_SESSION, Cause.STOPPED)
        notices = (Cause.NEVER_CONNECTED, Cause.NO_ANSWER, Cause.AUTH_FAILED)
        self._observations += [suspended(CLUSTER, at), replace(connected(CLUSTER, at), cause=Cause.RECONNECTED)]
        self._observations += [lost(CLUSTER, at, cause) for cause in losses]
        self._observations.append(starting(CLUSTER, at))
        self._observations += [notice(CLUSTER, cause, at) for cause in notices]
        self._observations.append(connected(CLUSTER, at))

    def _fire(self, tracker: RuleTracker, by_key: dict[RuleKey, Evaluation], *, true: bool = True) -> None:
        """Let rules fire or resolve, whatever their limits are."""
        forced = {key: replace(reading, is_true=true, is_confirmed=True) for key, reading in by_key.items()}
        tracker.report(CLUSTER, forced, now_ms())

    def _fire_rules_about_servers(self) -> None:
        platform, now = self._site.platform, now_ms()
        platform.ensemble.told(serving(SERVER, ServerRole.STANDALONE, cluster=CLUSTER))
        load = Slowness(
            "reads",
            (SERVER,),
            "{client} reads a lot{below}",
            9.0,
            client=ADDRESS,
            path=HIDDEN,
            path_phrase=" below {path}",
        )
        slow = dict.fromkeys(("", SERVER), (load.to_phrases(), load.advice))
        forecast = Forecast("sequence", "zqchild has no numbers left.", "", at=now, path=f"{HIDDEN}/zqchild")
        rules = ServerRules(platform.bus, platform.clusters, platform.ensemble, self._engine)
        rules.add(SLOW, lambda _: slow)
        rules.add(DISK_STALL, lambda _: LastStalls({SERVER: Stall(SERVER, now, 5000, makes_clients_wait=True)}, now, 0))
        rules.add(DATA_LOST, lambda _: LossStatus(DataLoss(SERVER, Position(500), Position(0))))
        rules.add(BREAKS_SOON, lambda _: Outlook([forecast], now))
        rules.explain(EXPLAINED, lambda _: slow)
        by_key = rules.tracker.check_conditions(CLUSTER, Probes(platform.ensemble.latest(CLUSTER), Counters(()), now))
        rules._add_causes(CLUSTER, by_key)
        self._fire(rules.tracker, by_key)

    def _break_application(self) -> None:
        """Let an application have a problem of each rule, recover, and have them again."""
        platform = self._site.platform
        rules = ApplicationRules(platform.bus, platform.clusters, platform.apps, self._engine)
        application = Application(application_types()["locks"], f"{HIDDEN}/zqchild:1", ())
        problems = tuple(Problem(rule, f"zqdata has {HIDDEN}/zqchild", rule, Severity.CRITICAL) for rule in Rule)
        for present in (problems, (), problems):
            status = ApplicationStatus(application, now_ms(), Locks(summary="zqdata", problems=present, queues=()))
            rules.record_changes(CLUSTER, ClusterApplications((status,), at=now_ms()))
            rules.evaluate_rules(CLUSTER, ClusterApplications((status,), at=now_ms()))

    async def _fire_rule_about_znodes(self) -> None:
        platform = self._site.platform
        rules = ZnodeRules(platform.bus, platform.clusters, platform.apps, self._engine)
        before = len(self._observations)

        def has_fired() -> bool:
            rules.evaluate_rules(CLUSTER)
            return len(self._observations) > before

        rules._on_clusters_changed("")
        try:
            await until(has_fired, what="the rule about znodes to fire")
        finally:
            await rules.stop()

    async def _lose_sessions(self) -> None:
        platform = self._site.platform
        async with following(platform.store, Clock(now_ms() - 20_000), rules=platform.config.rules) as ensemble:
            ensemble.expire(7)
            followed = ensemble.service._ensemble_by_cluster[CLUSTER]
            followed.tracker.session_by_id[7].address = ADDRESS
            followed.tracker.session_by_id[7].ephemeral_paths = (f"{self._site[CLUSTER].config.path}{HIDDEN}/zqchild",)
            await ensemble.tick()
            await ensemble.tick(130)
            tracker = ensemble.service._rules
            by_key = tracker.check_conditions(CLUSTER, count_clients(followed, ensemble.clock.now()))
            self._fire(tracker, by_key)
            self._fire(tracker, by_key, true=False)
            self._fire(tracker, by_key)
            self._observations += ensemble.recorded


def _as_released(observation: Observation) -> Observation:
    """Return an observation as a released version would have recorded it about something else: without phrases."""
    return _with_other_subject(replace(observation, reason_phrases=""), "old")


def _with_other_subject(observation: Observation, suffix: str) -> Observation:
    if observation.kind is not EventKind.RULE:
        return observation
    return replace(observation, subject=f"{observation.subject}-{suffix}")
