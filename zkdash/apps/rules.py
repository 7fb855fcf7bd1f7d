"""Rules about the data in a cluster, and those about the problems of its applications."""

from __future__ import annotations

import asyncio
from abc import abstractmethod
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, TypeVar

from zkdash.apps.application import Application, ApplicationStatus, ClusterApplications
from zkdash.apps.model import Rule
from zkdash.apps.service import CHANGED
from zkdash.common.clock import duration, iso
from zkdash.common.log import get_logger
from zkdash.common.sentences import Phrase, to_phrases
from zkdash.common.tasks import Work
from zkdash.common.words import count, listed
from zkdash.config.rules import RuleConfig
from zkdash.ensemble.notifications import may_send_names
from zkdash.ensemble.rule_service import FiringRules, RuleLog
from zkdash.ensemble.rules import Key, RuleReading, RuleState
from zkdash.znodes.walk import DENIED
from zkdash.zookeeper.states import Cause, EventKind, Observation, Severity

if TYPE_CHECKING:
    from zkdash.zookeeper.container import ClusterContainer

L = get_logger(__name__)
RULES = frozenset(map(str, Rule))
RENAMED = Phrase("Grants have changed, so it's now reported under another name")
GONE = "The application is no longer there"
JUDGE_S = 5.0
BROKEN = (Rule.UNAVAILABLE, Rule.MEMBER_MISSING)
"""The rules whose new problems are in the timeline at once."""
R = TypeVar("R", bound=RuleReading)


def subject_of(application: Application, *, named: bool = True) -> str:
    """Return an application's name in incidents: "kafka /prod/kafka", or only its type if paths may not be `named`."""
    return f"{application.type.name} {application.root}" if named else application.type.name


@dataclass(frozen=True, slots=True)
class DataReading(RuleReading):
    """A reading of data that was read `at` this time. The condition is true `since` then, 0 if unknown (UTC ms)."""

    at: int = 0
    since: int = 0


def application_readings(
    known: ClusterApplications, rules: Mapping[str, RuleConfig | None], now: int, *, named: bool = True
) -> dict[Key, DataReading]:
    """Return the readings of all active rules for a cluster's applications at `now` (UTC ms).

    If `named` is False, their subjects contain no paths.
    """
    readings: dict[Key, DataReading] = {}
    for rule in Rule:
        config = rules.get(rule)
        if config is None:
            continue
        by_subject: dict[str, list[DataReading]] = defaultdict(list)
        for status in known.statuses:
            subject = subject_of(status.application, named=named)
            by_subject[subject].append(_reading(status, rule, config, now))
        readings |= {(str(rule), subject): worst_of(of_subject) for subject, of_subject in by_subject.items()}
    return readings


def worst_of(of_subject: list[R]) -> R:
    """Return the first reading that is true. If there is none, prefer an unknown reading to a false one."""
    return min(of_subject, key=lambda reading: (reading.true is not True, reading.true is not None))


def take_over(
    held: Mapping[Key, RuleState], readings: Mapping[Key, RuleReading], *, named: bool, now: int
) -> tuple[dict[Key, RuleState], dict[Key, RuleReading]]:
    """Rename the conditions in `held` after the grants have changed: "kafka /prod/kafka" is now "kafka", or vice versa.

    Return the states, in which renamed conditions keep their start time, and the readings of the old names. An old
    name resolves as soon as it's known whether its condition is still true.
    """
    states, old = dict(held), {}
    for key in sorted(held.keys() - readings.keys(), key=lambda key: held[key].since):
        of_rule = (other for other in readings if other[0] == key[0])
        new = [other for other in of_rule if (_shortens(key, other) if named else _shortens(other, key))]
        if not new:
            continue
        old[key] = worst_of([readings[renamed] for renamed in new])
        if old[key].true:
            old[key] = RuleReading(False, saw=RENAMED)
            for renamed in new:
                if readings[renamed].true:
                    states.setdefault(renamed, RuleState(held[key].since, now))
    return states, old


def _shortens(short: Key, long: Key) -> bool:
    """Return whether `short` is the subject of `long` without its path, such as "kafka" for "kafka /prod/kafka"."""
    return not short[1] or long[1].startswith(f"{short[1]} ")


def _reading(status: ApplicationStatus, rule: Rule, config: RuleConfig, now: int) -> DataReading:
    title, at = status.application.type.title, status.at
    if status.model is None or status.outdated:
        return DataReading(None, at=at)
    problems = [problem for problem in status.problems if problem.rule is rule]
    worded = [(problem.severity, problem.text.rstrip(".")) for problem in problems]
    lasting = sorted((timed for timed in status.model.lasting() if timed.rule is rule), key=lambda timed: timed.since)
    judged = ((_exceeded(config, now - timed.since), timed) for timed in lasting)
    worded += [(severity, f"{timed.text} {duration(now - timed.since)}") for severity, timed in judged if severity]
    if not worded:
        if any(_exceeded(config, now - timed.earliest) for timed in lasting):
            return DataReading(None, at=at)  # zkdash hasn't watched for long enough to know
        saw = Phrase(f"{title}: {status.summary_at(now)}", f"{title} has recovered", path="/")
        return DataReading(False, saw=saw, at=at)
    severity, text = min(worded, key=lambda item: item[0].rank)
    more = f". {count(len(worded) - 1, 'more problem')}" if len(worded) > 1 else ""
    saw = Phrase(f"{title}: {text}{more}", f"{title} has {count(len(worded), 'problem')}", path="/")
    since = min((problem.since for problem in problems if problem.since), default=0)
    return DataReading(True, severity, saw, next="the application's page", at=at, since=since)


def happened(status: ApplicationStatus, previous: ApplicationStatus) -> list[str]:
    """Describe changes for the timeline: members that left, joined or came back, new role holders, and parts now
    unavailable.
    """
    before, after, texts = previous.model, status.model, list[str]()
    if before is None or after is None:
        return texts
    was, now = before.membership(), after.membership()
    if was is not None and now is not None:
        again = (path for path, czxid in status.registered.items() if previous.registered.get(path, czxid) != czxid)
        names_again = {name for path in again for name in path.split("/")[-2:]}  # "ids/2", "replica1/is_active"
        back = {name for name in was.members & now.members if name.rpartition(" ")[2] in names_again}
        for names, verb in (
            (was.members - now.members, "left"),
            (now.members - was.members, "joined"),
            (back, "left and joined again"),
        ):
            texts += [f"{listed(sorted(names), 5)} {verb}"] if names else []
        texts += [
            f"{name} is now the {role}" for role, name in now.roles.items() if name not in ("", was.roles.get(role))
        ]
    known = {problem.subject for problem in before.problems if problem.rule in BROKEN}
    members = {name.rpartition(" ")[2] for name in was.members} if was is not None else set()
    lasting = (problem for problem in after.problems if problem.rule in BROKEN and not problem.brief)
    # A missing member that has just left is already in the text.
    failed = [
        problem
        for problem in lasting
        if problem.subject not in known
        and (problem.rule is Rule.UNAVAILABLE or problem.subject.rpartition(" ")[2] not in members)
    ]
    texts += [problem.text.rstrip(".") for problem in failed[:1]]
    return [*texts, count(len(failed) - 1, "more problem")] if len(failed) > 1 else texts


def _exceeded(config: RuleConfig, ms: int) -> Severity | None:
    """Return the severity for a duration: that of the highest limit it exceeds, or None if it's within all limits."""
    for severity, limit_s in ((Severity.CRITICAL, config.critical), (Severity.WARNING, config.warning)):
        if limit_s is not None and ms > 1000 * limit_s:
            return severity
    return None


class ContentRules(FiringRules):
    """Base class of rules about the data in clusters. They are evaluated every few seconds."""

    def __init__(self, app: Any, log: RuleLog) -> None:
        super().__init__(app, log)
        self._calm: dict[tuple[str, Key], int] = {}
        """When the data was last read in which a condition was false (UTC ms)."""

    def _named(self, cluster: str) -> bool:
        """Return whether the subjects of incidents contain paths. They identify incidents at receivers, too."""
        return may_send_names(self.App.config.access, [cluster])

    def background(self) -> Iterable[Work]:
        return (self._work,)

    async def _work(self) -> None:
        while True:
            await asyncio.sleep(JUDGE_S)
            for container in self.App.clusters:
                try:
                    self._look(container)
                except Exception:
                    L.exception("Rules about znodes failed.", struct_data={"cluster": container.name})

    @abstractmethod
    def _look(self, container: ClusterContainer) -> None:
        """Evaluate the rules of a cluster if it's connected."""

    def _conclude(
        self,
        cluster: str,
        readings: Mapping[Key, RuleReading],
        rules: Mapping[str, RuleConfig | None],
        gone: Callable[[Key], str],
    ) -> None:
        """Log which rules fire or resolve. `gone` returns why a condition without a reading resolved, "" if unknown."""
        now, named = self._log.now(), self._named(cluster)
        self._held[cluster], old = take_over(self._held.get(cluster, {}), readings, named=named, now=now)
        missing = {key: gone(key) for key in self._held[cluster].keys() - readings.keys()}
        over = {key: RuleReading(False, saw=why) for key, why in missing.items() if why}
        self._evaluate(cluster, {**self._timed(cluster, readings, rules, now), **over, **old}, rules, (), now)

    def _timed(
        self, cluster: str, readings: Mapping[Key, RuleReading], rules: Mapping[str, RuleConfig | None], now: int
    ) -> Mapping[Key, RuleReading]:
        """Let a rule fire only if data that was read after its delay still shows the problem."""
        timed = dict(readings)
        for key, reading in readings.items():
            if not isinstance(reading, DataReading) or (config := rules.get(key[0])) is None:
                continue
            if reading.true is False:
                self._calm[cluster, key] = reading.at
            elif reading.true:
                began = max(reading.since or reading.at, self._calm.get((cluster, key), 0))
                began = self._held[cluster].setdefault(key, RuleState(min(began, reading.at), now)).since
                timed[key] = replace(reading, sure=reading.at - began >= 1000 * config.for_s)
        return timed


class ApplicationRules(ContentRules):
    """Evaluates the rules about applications, and records changes of applications in the timeline."""

    def __init__(self, app: Any, log: RuleLog) -> None:
        super().__init__(app, log)
        self._seen: dict[str, dict[tuple[str, str], ApplicationStatus]] = {}
        """The last status of each application, by cluster and application key."""

    def heard(self) -> Iterable[tuple[str, Callable[..., object]]]:
        return ((CHANGED, self._on_changed),)

    def _key_of(self, rule: str, subject: str) -> Key | None:
        return (rule, subject) if rule in RULES else None

    def _look(self, container: ClusterContainer) -> None:
        if container.is_connected():
            self.judge(container.name, self.App.apps.latest(container.name))
            held, now = self._held.get(container.name, {}), self._log.now()
            if any(state.firing is None and now - state.seen <= 1000 * JUDGE_S for state in held.values()):
                self.App.apps.hurry(container.name)

    def judge(self, cluster: str, known: ClusterApplications) -> None:
        """Evaluate the rules of a cluster, and log changes."""
        if known.at is None or known.trouble or self._log.offline():
            return  # without current data, nothing can be evaluated
        rules = self.App.config.rules.of(cluster)
        readings = application_readings(known, rules, self._log.now(), named=self._named(cluster))
        self._conclude(cluster, readings, rules, lambda _: GONE if known.complete else "")

    def _on_changed(self, _message: str, cluster: str) -> None:
        self.compare(cluster, self.App.apps.latest(cluster))

    def compare(self, cluster: str, known: ClusterApplications) -> None:
        """Record how a cluster's applications have changed since the last call."""
        seen, named = self._seen.setdefault(cluster, {}), self._named(cluster)
        for status in known.statuses:
            if status.model is None or any(note.reason == DENIED for note in status.unclear):
                continue  # members that can't be read may still exist
            kind, before = status.application.type, seen.get(status.application.key)
            seen[status.application.key] = status
            if before is None or not (changes := happened(status, before)):
                continue
            what = Phrase(f"{kind.title}: {'; '.join(changes)}", f"{kind.title} has changed", path="/")
            when = f", at some time after {iso(before.at)}" if before.outdated else ""
            subject = subject_of(status.application, named=named)
            changed = Observation(cluster, self._log.now(), EventKind.APPLICATION, Cause.APPLICATION, subject=subject)
            self._record(changed, to_phrases(what, when))
