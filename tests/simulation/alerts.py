"""Judge single alerts of any rule: each route gets those that it asks for, about its own clusters, and only once."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator

from tests.simulation.hooks import find_turn
from tests.simulation.outcome import Finding, Message, Outcome
from tests.simulation.routes import Route, list_routes
from tests.simulation.spans import Spans
from tests.simulation.teams import is_about_kafka, list_responsible_routes
from tests.simulation.truth import CLOSING_S, ELECTION_S, GROUP_INTERVAL_S, NOTICE_RECOVERY_S, ClusterTruth, Truth

_LOSS_RULES = ("lost", "no-answer", "never-connected", "session-replaced")
_OUTAGE_IMPACTS = ("unavailable", "no-writes")
_FACTS_BY_RULE = {
    "jvm-pauses": ("pausing",),
    "sessions-lost": ("expiring",),
    "app-unavailable": ("kafka partly", "kafka out"),
}
_SENDING_S = 10
"""Related alerts are collected for up to 5 s, and a chat's recovery waits as long."""
_COLLECTING_S = 5
_GROUP_WAIT_S = 30
_LEFTOVER_S = 360
_RISE_S = 30
"""Only after its rule's delay can an alert that has improved be worse again."""


def judge_alerts(outcome: Outcome, truth: Truth) -> Iterator[Finding]:
    for route in list_routes(outcome.setup):
        messages = outcome.messages[route.name]
        for message in (each for each in messages if each.alerts):
            yield from _judge_filter(route, message, outcome)
            yield from _judge_names(route, message, truth)
            yield from _judge_reasons(route, message, outcome, truth)
        yield from _find_duplicates(route, messages)
        yield from _find_missing_alerts(route, outcome, truth)
        yield from _find_missing_ends(route, outcome, truth)
    yield from _find_unsent_alerts(outcome, truth)


def _is_wanted(alert: dict, route: Route) -> bool:
    if route.znodes and alert["impact"] == "none" and alert["rule"] not in _LOSS_RULES:
        return False
    if route.on == "*":
        return alert["severity"] != "info"
    is_general = "CRITICAL" in route.on or route.is_for_escalations
    return alert["rule"] in _LOSS_RULES or (is_general and alert["severity"] == "critical")


def _find_first_times(messages: list[Message]) -> dict[int, float]:
    return {alert["id"]: message.at for message in reversed(messages) for alert in message.alerts}


# What a route mustn't get


def _judge_filter(route: Route, message: Message, outcome: Outcome) -> Iterator[Finding]:
    """An escalation ignores the filters, so a critical alert of a team may have improved to a warning by then."""
    of_teams = [each for name in ("team1", "team2") for each in outcome.messages.get(name, ())]
    for alert in message.alerts:
        is_escalated = route.is_for_escalations and alert["id"] in _find_first_times(of_teams)
        if not _is_wanted(alert, route) and not is_escalated:
            yield Finding("unwanted-alert", message.at, f"{route.name} got the {alert['severity']} {alert['rule']}")


def _judge_names(route: Route, message: Message, truth: Truth) -> Iterator[Finding]:
    """A message only names the clusters of its alerts, and a team only gets its own."""
    got = f'{route.name} got "{message.data["title"]}"'
    clusters = truth.list_clusters(message.alerts)
    if route.path and [cluster.path for cluster in clusters] != [route.path]:
        yield Finding("wrong-team", message.at, f"{got}, which is about {[cluster.name for cluster in clusters]}")

    names = [*re.findall(r"\w+", message.data["title"]), *message.data["clusters"], message.data.get("cluster", "")]
    names += [alert["cluster"] for alert in message.alerts]
    for cluster in truth.clusters:
        if cluster not in clusters and any(map(cluster.has_name, names)):
            yield Finding("wrong-cluster", message.at, f"{got}, but none of its alerts is about {cluster.name}")


def _judge_reasons(route: Route, message: Message, outcome: Outcome, truth: Truth) -> Iterator[Finding]:
    for alert in message.alerts:
        clusters = truth.list_clusters([alert])
        has_reason = all(_find_reasons(alert, each, outcome, truth).within(0, message.at) for each in clusters)
        if not clusters or not has_reason:
            text = f"{route.name} got {alert['rule']} for {alert['clusters']} {alert['subject']}"
            yield Finding("unexplained-alert", message.at, text)


def _find_reasons(alert: dict, cluster: ClusterTruth, outcome: Outcome, truth: Truth) -> Spans:
    """Return when something was wrong that may raise this alert."""
    if alert["impact"] == "unavailable" or not cluster.path:
        return cluster.unreachable
    if facts := _FACTS_BY_RULE.get(alert["rule"]):
        return Spans(span for fact in facts for span in truth.facts[fact])
    if alert["rule"] == "server-down":
        return truth.facts[f"server {outcome.addresses.index(alert['subject']) + 1} failed"] | truth.unreachable
    return Spans(span for spans in (truth.unreachable, *truth.failures, truth.facts["kafka out"]) for span in spans)


def _find_duplicates(route: Route, messages: list[Message]) -> Iterator[Finding]:
    """A message is a duplicate if it says the same of each alert as the last message about that did."""
    last_by_id = {}
    for message in messages:
        is_duplicate = bool(message.alerts)
        for alert in message.alerts:
            says = (message.data["kind"], alert["firing"], alert["severity"], len(alert["clusters"]))
            says += (alert["event_id"],)  # each relapse has its own for a hook
            says += (alert["headline"].endswith("(no members left)"),)
            last_says, last_at = last_by_id.get(alert["id"], (None, 0))
            may_have_risen = alert["impact"] != "unavailable" and message.at > last_at + _RISE_S
            is_duplicate &= says == last_says and not may_have_risen
            last_by_id[alert["id"]] = (says, message.at)
        if is_duplicate:
            yield Finding("too-many-messages", message.at, f'{route.name} got "{message.data["title"]}" twice')


# What it must


def _find_missing_alerts(route: Route, outcome: Outcome, truth: Truth) -> Iterator[Finding]:
    """Whatever the chat or the hook got also reaches each other route that asks for it."""
    if not route.gets_losses or route.is_for_escalations:
        return

    got_at_by_id = _find_first_times(outcome.messages[route.name])
    for message in (each for each in (*outcome.chat, *outcome.hook) if each.data["kind"] == "firing"):
        deadline = truth.delay(find_turn(route, message.at, outcome, truth), _SENDING_S)
        for alert in message.alerts:
            is_late = deadline < min(got_at_by_id.get(alert["id"], math.inf), outcome.ended_at)
            if is_late and _is_due(alert, route, message.at, outcome, truth):
                yield Finding("missed-alert", deadline, f'others got "{alert["headline"]}", but {route.name} didn\'t')


def _is_due(alert: dict, route: Route, at: float, outcome: Outcome, truth: Truth) -> bool:
    """Return whether a route must get an alert that another one got at this time."""
    is_loss = alert["rule"] in _LOSS_RULES
    if is_about_kafka(alert) and (route.znodes or route.leaves_to_teams):
        return route.name in list_responsible_routes(at, outcome)
    if not _is_wanted(alert, route) or (is_loss and route.joins_no_leader):
        return False
    if is_loss and route.is_hook and _has_run_for_outage(route, alert, at, outcome, truth):
        return False  # a hook gets an outage once, also if its flapping alert goes on as a new one
    if is_loss and not route.is_hook and _was_muted_just_after_no_leader(route, alert, at, outcome, truth):
        return False  # the route has the outage, and was still collecting further alerts
    if route.is_hook and not route.gets_recoveries and _was_over_before_it_was_accepted(alert, at, outcome, truth):
        return False  # the chat has it, so the hook isn't retried
    if not is_loss and _has_got_outage_without_chat(route, alert, at, outcome, truth):
        return False  # what an outage leaves behind only waits at the routes that got it
    if route.path is None:
        return True

    opened_at = outcome.to_story_time(alert["opened_at"])
    return any(
        cluster.path == route.path and not (cluster.muted | ~cluster.watched).within(opened_at, at)
        for cluster in truth.list_clusters([alert])
    )


def _was_muted_just_after_no_leader(route: Route, alert: dict, at: float, outcome: Outcome, truth: Truth) -> bool:
    for message in outcome.messages[route.name]:
        collects_until = message.at + _COLLECTING_S
        is_no_leader = any(each["rule"] == "no-leader" and each["firing"] for each in message.alerts)
        if is_no_leader and message.at <= at < collects_until:
            return all(cluster.muted.within(at, collects_until) for cluster in truth.list_clusters([alert]))
    return False


def _was_over_before_it_was_accepted(alert: dict, at: float, outcome: Outcome, truth: Truth) -> bool:
    """The alert's first outage decides, because a hook without recoveries gets no relapses."""
    in_chat = [(message.at, each) for message in outcome.chat for each in message.alerts if each["id"] == alert["id"]]
    if not in_chat:
        return False
    first_at, first = in_chat[0]
    at = min(at, first_at)
    began_at = outcome.to_story_time(first["opened_at"])
    was_refused = bool(truth.facts["refusing"].within(began_at, at))
    deadline = truth.delay(at, _SENDING_S)
    has_ended = any(
        ~each.unreachable & Spans([(began_at + ELECTION_S, deadline)]) for each in truth.list_clusters([alert])
    )
    return was_refused and has_ended


def _has_run_for_outage(route: Route, alert: dict, at: float, outcome: Outcome, truth: Truth) -> bool:
    turn = find_turn(route, at, outcome, truth)

    def has_run(cluster: ClusterTruth) -> bool:
        messages = [
            message
            for message in outcome.messages[route.name]
            if message.at < turn and cluster in truth.list_clusters(message.alerts)
        ]
        alarms = [message for message in messages if message.data["kind"] == "firing" and not message.is_late]
        is_still_open = route.gets_recoveries and bool(alarms) and alarms[-1] is messages[-1]
        # Two outages are one if zkdash had no time to reconnect between them.
        outage = cluster.unreachable.widen(after=NOTICE_RECOVERY_S if is_still_open else 0).find(at)
        return bool(outage) and any(outage.start < alarm.at < outage.end for alarm in alarms)

    return all(map(has_run, truth.list_clusters([alert])))


def _has_got_outage_without_chat(route: Route, alert: dict, at: float, outcome: Outcome, truth: Truth) -> bool:
    def is_own_outage(other: dict) -> bool:
        is_own = any(cluster in truth.list_clusters([alert]) for cluster in truth.list_clusters([other]))
        return is_own and other["impact"] in _OUTAGE_IMPACTS

    def find_last_outage(messages: list[Message]) -> float:
        outages = [each for each in messages if any(map(is_own_outage, each.alerts))]
        return max((each.at for each in outages if each.at < at), default=-math.inf)

    got_at = find_last_outage(outcome.messages[route.name])
    return got_at > max(at - _LEFTOVER_S, find_last_outage(outcome.chat) + _SENDING_S)


def _find_unsent_alerts(outcome: Outcome, truth: Truth) -> Iterator[Finding]:
    """A critical alert that zkdash lists reaches the chat, unless something in the manual holds it back."""
    got_at_by_id = _find_first_times(outcome.chat)
    disturbed = (truth.unreachable | truth.muted | truth.undeliverable).widen(after=CLOSING_S)
    for alert in _list_stored_alerts(outcome):
        if alert["rule"] not in _FACTS_BY_RULE or alert["severity"] != "critical" or alert["id"] in got_at_by_id:
            continue
        opened_at = outcome.to_story_time(alert["opened_at"])
        until = min(outcome.to_story_time(alert["resolved_at"]), outcome.ended_at)
        is_held = disturbed.within(opened_at - CLOSING_S, until)
        if until > opened_at + _GROUP_WAIT_S and not is_held:
            yield Finding("missed-alert", until, f"{alert['rule']} has fired, but the chat doesn't know")


def _find_missing_ends(route: Route, outcome: Outcome, truth: Truth) -> Iterator[Finding]:
    """Whoever got an alert hears that it has resolved. For outages, messages.py has closer deadlines."""
    if not route.gets_recoveries or route.type == "command":
        return

    messages = outcome.messages[route.name]
    got_at_by_id = _find_first_times(messages)
    ended_at_by_id = _find_first_times([each for each in messages if each.data["kind"] == "resolved"])
    for alert in (each for each in _list_stored_alerts(outcome) if each["id"] in got_at_by_id):
        if "continues as a new alert" in alert["resolved_why"]:  # it ends with that one
            continue
        first = next(each for each in messages if any(alert["id"] == other["id"] for other in each.alerts))
        due_at = max(outcome.to_story_time(alert["resolved_at"]), first.at)
        due_at += GROUP_INTERVAL_S if len(first.alerts) > 1 or route.joins_no_leader else 0
        deadline = truth.delay(due_at, CLOSING_S, truth.unreachable)
        if deadline < min(ended_at_by_id.get(alert["id"], math.inf), outcome.ended_at):
            yield Finding("left-open", deadline, f"{route.name} didn't get the end of {alert['rule']}")


def _list_stored_alerts(outcome: Outcome) -> list[dict]:
    return [alert for past in outcome.past_by_path.values() for alert in past.alerts]
