"""A cluster's status in words, from its condition alone. Pure."""

from __future__ import annotations

from zkdash.common.events import TLS_DIAGNOSES, Diagnosis, explain
from zkdash.common.words import as_sentence
from zkdash.ensemble.failures import describe_effect_on_clients, name_proven_outage
from zkdash.ensemble.verdict import SERVING_HEALTHS, Health
from zkdash.rules.catalog import incident_types
from zkdash.rules.rule import Impact
from zkdash.status.model import ClusterCondition, Level, Problem
from zkdash.status.server_wording import (
    TLS_ERROR,
    Description,
    Reason,
    describe_answering_servers,
    describe_connected_cluster,
    describe_missing_quorum,
    explain_servers,
    is_partly_known,
)
from zkdash.timeline.wording import format_rule_statement

APPLICATION_PROBLEM = "An application has a problem."
_WORD_BY_PROBLEM = {
    Problem.NONE: "healthy",
    Problem.NO_WRITES: "writes stalled",
    Problem.APPLICATION: "application problem",
}
"""Other problems go by their own names."""
_WORD_BY_IMPACT = {
    Impact.UNAVAILABLE: "unavailable",
    Impact.NO_WRITES: "writes stalled",
    Impact.DATA_LOST: "data loss",
    Impact.APP_UNAVAILABLE: "application problem",
}
_RELEASED_WORDS = {
    "healthy": "fine",
    "disconnected": "suspended",
    "unreachable": "lost no answer",
    "writes stalled": "no writes",
    "data loss": "data lost",
}
"""What earlier versions called each problem. Saved filters and shared links may still contain these words."""
_WORD_BY_LEVEL = {Level.OK: "fine"}
_NOT_MONITORED = Description("zkdash can't monitor this cluster right now.", "The impact on clients is unknown.")


def name_problem(condition: ClusterCondition) -> str:
    """Return a word or two: "healthy", "no quorum", "data loss"."""
    match condition.problem:
        case Problem.NO_QUORUM if outage := name_proven_outage(condition.ensemble):
            return outage.value
        case Problem.ALERT:
            return _WORD_BY_IMPACT.get(condition.impact, f"{condition.level} alert")
    return _WORD_BY_PROBLEM.get(condition.problem, condition.problem.replace("-", " "))


def list_search_words(condition: ClusterCondition) -> str:
    """Return the words by which a filter finds a cluster's problem: its name, and its name in earlier versions."""
    word = name_problem(condition)
    return f"{word} {_RELEASED_WORDS.get(word, '')}".rstrip()


def name_level(condition: ClusterCondition) -> str:
    """Return the value by which URLs filter for a cluster's level. Pages show `name_problem` instead."""
    return "lost" if condition.is_lost_unplanned else _WORD_BY_LEVEL.get(condition.level, condition.level.value)


def describe_condition(condition: ClusterCondition) -> Description:
    """Describe the most important problem, or else how the servers are."""
    zookeeper = describe_zookeeper(condition)
    if condition.problem is Problem.APPLICATION:
        return Description(APPLICATION_PROBLEM, zookeeper.effect_on_clients)
    if not condition.rule:
        return zookeeper

    if condition.problem is Problem.FLAPPING:
        return Description("An alert is flapping, but not firing right now.", zookeeper.effect_on_clients)

    statement = as_sentence(format_rule_statement(condition.rule, subject="", is_open=True))
    sentence = f"{statement}."
    if condition.impact is Impact.NONE:
        return Description(sentence, zookeeper.effect_on_clients)
    return Description(sentence, incident_types()[condition.rule].affected)


def describe_zookeeper_beside_applications(condition: ClusterCondition) -> str:
    """Say how ZooKeeper itself is, for a reader who wonders whether an application's problem is ZooKeeper's."""
    verdict = condition.ensemble.verdict
    if not condition.is_serving:
        return describe_zookeeper(condition).sentence
    if verdict.health not in SERVING_HEALTHS or not verdict.serving:
        return "zkdash is connected to ZooKeeper"
    if verdict.servers <= 1 or verdict.is_behind_balancer or is_partly_known(verdict):
        return "ZooKeeper is serving"
    return f"ZooKeeper is serving, with {verdict.serving} of {verdict.servers} servers"


def describe_zookeeper(condition: ClusterCondition) -> Description:
    """Describe only what zkdash's session and the servers' responses prove."""
    verdict = condition.ensemble.verdict
    match condition.zookeeper.problem:
        case Problem.NOT_MONITORED:
            return _NOT_MONITORED
        case Problem.NO_QUORUM:
            return Description(describe_missing_quorum(verdict), describe_effect_on_clients(verdict))
        case Problem.NO_WRITES:
            return Description("Writes are stalled.", "Clients can read, but their writes hang.")
        case Problem.PATH_NOT_FOUND:
            return Description(
                f"{condition.session.missing_path} doesn't exist in this cluster.",
                describe_connected_cluster(condition.ensemble).sentence,
            )
        case Problem.NONE | Problem.HEALTH_UNKNOWN | Problem.DEGRADED | Problem.AT_RISK:
            return describe_connected_cluster(condition.ensemble)
    return _describe_missing_session(condition)


def _describe_missing_session(condition: ClusterCondition) -> Description:
    were_servers_serving = condition.ensemble.verdict.health in SERVING_HEALTHS
    are_servers_serving = were_servers_serving and not condition.may_probes_predate_failure
    match condition.zookeeper.problem:
        case Problem.CONNECTING:
            sentence = "zkdash is connecting."
            effect_on_clients = ""
        case Problem.DISCONNECTED:
            server = condition.session.server
            sentence = f"Disconnected from {server}." if server else "Disconnected."
            effect_on_clients = "Clients keep their sessions if they reconnect within their session timeout."
        case Problem.ACCESS_DENIED:
            sentence = "The servers are denying access to zkdash."
            effect_on_clients = "Other clients may be unaffected: only zkdash's credentials were rejected."
        case _:
            if are_servers_serving:
                sentence = "zkdash has no session, although the servers are serving."
            elif condition.session.diagnosis in TLS_DIAGNOSES:
                sentence = TLS_ERROR
            elif condition.session.diagnosis is Diagnosis.NOT_ZOOKEEPER:
                sentence = "Another program is listening on the configured port."
            elif were_servers_serving:
                sentence = "zkdash has no session."
            else:
                sentence = describe_answering_servers(condition.ensemble)
            effect_on_clients = "No reads or writes from zkdash's host. The impact on other clients is unknown."

    if are_servers_serving:
        effect_on_clients = "The servers are serving, so other clients can read and write."
    return Description(sentence, effect_on_clients)


def explain_zookeeper(condition: ClusterCondition) -> Reason:
    """Return the details behind `describe_zookeeper`: which servers have failed, or why there is no session."""
    session, ensemble = condition.session, condition.ensemble
    match condition.zookeeper.problem:
        case Problem.NOT_MONITORED:
            return Reason(_NOT_MONITORED.sentence)
        case Problem.PATH_NOT_FOUND:
            return Reason("The configured path ", session.missing_path, " doesn't exist in this cluster.")
        case Problem.NO_QUORUM | Problem.NO_WRITES | Problem.AT_RISK | Problem.DEGRADED | Problem.HEALTH_UNKNOWN:
            return explain_servers(ensemble)
        case Problem.NONE if ensemble.verdict.health is Health.HEALTHY:
            return explain_servers(ensemble)
    return Reason(explain(session.cause, session.reason))
