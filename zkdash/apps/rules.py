"""The rules about the problems of applications. Pure."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, TypeVar

from zkdash.common.clock import duration
from zkdash.common.sentences import Phrase
from zkdash.common.words import count
from zkdash.config.rules import RuleConfig, Unit
from zkdash.rules.rule import CauseGroup, IncidentType, Readings, Rule, RuleReading
from zkdash.zookeeper.states import Severity

if TYPE_CHECKING:
    from zkdash.apps.application import Application, ApplicationStatus, ClusterApplications

R = TypeVar("R", bound=RuleReading)


def subject_of(application: Application, *, named: bool = True) -> str:
    """Return an application's name in incidents: "kafka /prod/kafka", or only its type if paths may not be `named`."""
    return f"{application.type.name} {application.root}" if named else application.type.name


@dataclass(frozen=True, slots=True)
class DataReading(RuleReading):
    """A reading of data that was read `at` this time. The condition is true `since` then, 0 if unknown (UTC ms)."""

    at: int = 0
    since: int = 0


@dataclass(frozen=True, slots=True)
class Applications:
    """A cluster's applications at the time `now` (UTC ms). Unless they may be `named`, subjects contain no paths."""

    known: ClusterApplications
    now: int
    named: bool


def _has_problems(rule: str, applications: Applications, settings: RuleConfig) -> Readings:
    by_subject: dict[str, list[DataReading]] = defaultdict(list)
    for status in applications.known.statuses:
        subject = subject_of(status.application, named=applications.named)
        by_subject[subject].append(_reading(status, rule, settings, applications.now))
    return {subject: worst_of(readings) for subject, readings in by_subject.items()}


def worst_of(of_subject: list[R]) -> R:
    """Return the first reading that is true. If there is none, prefer an unknown reading to a false one."""
    return min(of_subject, key=lambda reading: (reading.true is not True, reading.true is not None))


def _reading(status: ApplicationStatus, rule: str, config: RuleConfig, now: int) -> DataReading:
    title, at = status.application.type.title, status.at
    if status.model is None or status.outdated:
        return DataReading(None, at=at)
    problems = [problem for problem in status.problems if problem.rule == rule]
    worded = [(problem.severity, problem.text.rstrip(".")) for problem in problems]
    lasting = sorted((timed for timed in status.model.lasting() if timed.rule == rule), key=lambda timed: timed.since)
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


def _exceeded(config: RuleConfig, ms: int) -> Severity | None:
    """Return the severity for a duration: that of the highest limit it exceeds, or None if it's within all limits."""
    for severity, limit_s in ((Severity.CRITICAL, config.critical), (Severity.WARNING, config.warning)):
        if limit_s is not None and ms > 1000 * limit_s:
            return severity
    return None


APPLICATION_RULES: tuple[Rule[Applications], ...] = (
    Rule(
        name="app-unavailable",
        description=(
            "A part of an [application](applications.md) is unavailable: a Kafka partition or a shard is "
            "offline, or there is no controller, primary or active master."
        ),
        severity="usually critical",
        default="for 30s",
        condition=partial(_has_problems, "app-unavailable"),
        firing="{subject} doesn't fully serve",
        resolved="{subject} serves again",
        advice="Whether all of its brokers or nodes run, and their logs.",
        cause=CauseGroup.APPLICATION,
        rank_in_cause=10,
        is_about_data=True,
    ),
    Rule(
        name="app-member-missing",
        description="A broker, replica or node is missing.",
        severity="warning",
        default="for 2m",
        condition=partial(_has_problems, "app-member-missing"),
        firing="{subject} is missing a member",
        resolved="{subject} has all its members again",
        advice="Whether the missing member runs, and its log.",
        cause=CauseGroup.APPLICATION,
        rank_in_cause=20,
        is_about_data=True,
    ),
    Rule(
        name="app-behind",
        description="There are too few copies of some data, a replica is behind, or work is piling up.",
        severity="warning",
        default="for 10m",
        condition=partial(_has_problems, "app-behind"),
        firing="{subject} has too little redundancy",
        resolved="{subject} is in sync again",
        cause=CauseGroup.APPLICATION,
        rank_in_cause=30,
        is_about_data=True,
    ),
    Rule(
        name="app-attention",
        description="The application itself reports that it needs attention.",
        severity="warning or critical",
        default="for 5m",
        condition=partial(_has_problems, "app-attention"),
        firing="{subject} asks for attention",
        resolved="{subject} is back to normal",
        cause=CauseGroup.APPLICATION,
        rank_in_cause=40,
        is_about_data=True,
    ),
    Rule(
        name="app-deadlock",
        description="Clients seem to wait for each other's locks.",
        severity="critical",
        default="for 1m",
        condition=partial(_has_problems, "app-deadlock"),
        firing="has clients that wait for one another's locks",
        resolved="has no deadlock any more",
        is_about_data=True,
    ),
    Rule(
        name="app-lock-held",
        description="A client has held a lock for longer than this, such as `1h`, or `1h / 6h`.",
        severity="warning or critical",
        default="off",
        on="1h",
        unit=Unit.DURATION,
        condition=partial(_has_problems, "app-lock-held"),
        firing="has a lock that has been held for too long",
        resolved="has no more locks that are held for too long",
        is_about_data=True,
    ),
)
ZNODE = IncidentType(
    name="znode",
    description="A `[rule:NAME]` about a znode.",
    severity="as configured",
    firing="{subject} triggers the rule",
    resolved="{subject} no longer triggers the rule",
    is_about_data=True,
)
RULES = (*APPLICATION_RULES, ZNODE)
