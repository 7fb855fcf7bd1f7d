"""Judge the routes with `paths`, and the owner that leaves to them. For outages, they are judged like any chat."""

import json
from collections.abc import Iterator

from tests.simulation.outcome import Finding, Message, Outcome
from tests.simulation.routes import OTHER_TEAM_ROUTE, OWNER_ROUTE, TEAM_ROUTE
from tests.simulation.spans import Spans
from tests.simulation.stories import KAFKA_PATH, MISTYPED_PATH, TOPIC_PATH
from tests.simulation.truth import CLOSING_S, Truth

_SENDING_S = 10
_TAKING_OVER_S = 110
"""Further paths of an alert have to be read, and then to last for the rule's delay."""


def is_about_kafka(alert: dict) -> bool:
    return alert["rule"].startswith("app-")


def list_responsible_routes(at: float, outcome: Outcome) -> list[str]:
    """Return who must get an alert about Kafka that is sent at this time. That's nobody if it may be either route."""
    if outcome.setup.team_paths == MISTYPED_PATH or at in outcome.facts["team mistyped"]:
        return [OWNER_ROUTE]
    is_teams = not _find_owners_times(outcome).within(0, at + _SENDING_S)
    return [TEAM_ROUTE] if is_teams else []


def judge_teams(outcome: Outcome, truth: Truth) -> Iterator[Finding]:
    if not outcome.setup.team_paths:
        return
    yield from _find_leaks(OTHER_TEAM_ROUTE, outcome)
    if outcome.setup.team_paths == MISTYPED_PATH:
        yield from _find_leaks(TEAM_ROUTE, outcome)
    yield from _judge_owner(outcome, truth)
    yield from _find_alerts_for_nobody(outcome, truth)


def _find_owners_times(outcome: Outcome) -> Spans:
    """Return when Kafka had a problem outside the team's paths."""
    facts = outcome.facts
    trouble = facts["kafka partly"] | facts["kafka out"]
    outside = {KAFKA_PATH: Spans(), TOPIC_PATH: facts["kafka out"], MISTYPED_PATH: trouble}[outcome.setup.team_paths]
    return outside | (trouble & facts["team mistyped"])


def _list_kafka_ids(messages: list[Message], until: float) -> set[int]:
    return {alert["id"] for each in messages if each.at <= until for alert in each.alerts if is_about_kafka(alert)}


def _find_leaks(route: str, outcome: Outcome) -> Iterator[Finding]:
    """Neither a text nor the cluster's status may show that Kafka has a problem."""
    for message in outcome.messages[route]:
        everything = json.dumps(message.data).lower()
        if "kafka" in everything or "app-unavailable" in everything:
            yield Finding("wrong-team", message.at, f'{route} learns of Kafka from "{message.data["title"]}"')


def _judge_owner(outcome: Outcome, truth: Truth) -> Iterator[Finding]:
    messages = outcome.messages[OWNER_ROUTE]
    owners_times = _find_owners_times(outcome)
    for message in (each for each in messages if any(map(is_about_kafka, each.alerts))):
        if not (owners_times | truth.facts["team mistyped"]).within(0, message.at):
            yield Finding(
                "unwanted-alert", message.at, f'the owner got "{message.data["title"]}", which is the team\'s'
            )

    path = truth.clusters[0]  # Kafka is in the first one
    disturbed = truth.unreachable | path.muted | ~path.watched | truth.undeliverable | truth.facts["disk full"]
    for start, _end in ((owners_times & truth.story) - disturbed.widen(after=CLOSING_S)).at_least(_TAKING_OVER_S):
        deadline = start + _TAKING_OVER_S
        newest_id = max(_list_kafka_ids(outcome.chat, deadline), default=None)
        if newest_id is not None and newest_id not in _list_kafka_ids(messages, deadline):
            yield Finding("missed-alert", deadline, "no team has all of Kafka's problem, but the owner doesn't know")


def _find_alerts_for_nobody(outcome: Outcome, truth: Truth) -> Iterator[Finding]:
    """The chat has no filter, and so gets what the owner would get without teams."""
    team_and_owner = [*outcome.messages[TEAM_ROUTE], *outcome.messages[OWNER_ROUTE]]
    for message in (each for each in outcome.chat if each.data["kind"] == "firing"):
        deadline = truth.delay(message.at, _SENDING_S)
        missed_ids = _list_kafka_ids([message], deadline) - _list_kafka_ids(team_and_owner, deadline)
        if missed_ids and deadline < outcome.ended_at:
            yield Finding("missed-alert", deadline, f'neither the team nor the owner got "{message.data["title"]}"')
