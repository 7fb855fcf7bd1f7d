"""What probes have found out about a cluster's servers, in sentences. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from zkdash.common.words import capitalise, count, listed
from zkdash.ensemble.failures import (
    are_all_members_known,
    describe_answering_count,
    describe_failed_servers,
    explain_lost_quorum,
    is_cut_off_from_quorum,
    summarize_votes,
)
from zkdash.ensemble.names import add_server_ids, name_servers, name_servers_on_shared_hosts
from zkdash.ensemble.server_states import QuorumFinding
from zkdash.ensemble.verdict import (
    SERVING_HEALTHS,
    EnsembleStatus,
    Health,
    Verdict,
    describe_fault_tolerance,
    describe_missing_voters,
    shorten_server_names,
)

TLS_ERROR = "zkdash can't connect because of a TLS error."


class Reason(NamedTuple):
    """A sentence in three parts. Pages emphasise `point`."""

    start: str
    point: str = ""
    end: str = ""


class Description(NamedTuple):
    """What is going on, and what that means for clients, in sentences."""

    sentence: str
    effect_on_clients: str


def format_verdict_sentence(ensemble: EnsembleStatus) -> str:
    """Return the verdict's sentence, capitalised unless it starts with a server's name."""
    text = ensemble.verdict.sentence
    first_word, _, _ = text.partition(" ")
    starts_with_server = first_word in shorten_server_names(ensemble.servers).values()
    return add_server_ids(text if starts_with_server else capitalise(text), name_servers_on_shared_hosts(ensemble))


def explain_servers(ensemble: EnsembleStatus) -> Reason:
    """Describe an ensemble: how many servers are serving, how many more can fail, and what is wrong with the rest."""
    verdict = ensemble.verdict
    if not are_all_members_known(verdict):
        return Reason(f"{format_verdict_sentence(ensemble)}.")

    headline = f"{verdict.serving} of {verdict.servers} serving"
    headline_with_tolerance = ", ".join(filter(None, [headline, describe_fault_tolerance(verdict)]))
    failed_servers = "; ".join(describe_failed_servers(verdict, name_servers(ensemble)))
    match verdict.health:
        case Health.NO_WRITES:
            details = f": {headline} reads only."
            return Reason(start="", point="Writes are stalled", end=details)
        case Health.NO_QUORUM:
            return Reason(*explain_lost_quorum(ensemble))
        case Health.UNKNOWN if is_cut_off_from_quorum(verdict):
            return Reason(*explain_lost_quorum(ensemble))
        case Health.AT_RISK:
            details = f": {failed_servers}." if failed_servers else "."
            return Reason(f"{headline}, ", "no fault tolerance left", details)
        case Health.DEGRADED if failed_servers:
            return Reason(f"{headline_with_tolerance}: ", failed_servers, ".")
        case Health.HEALTHY if verdict.servers == 1:
            return Reason(_describe_single_serving_server(verdict))
        case Health.HEALTHY if verdict.serving >= verdict.servers:
            return Reason(f"{headline_with_tolerance}.")
    return Reason(f"{format_verdict_sentence(ensemble)}.")


def _describe_single_serving_server(verdict: Verdict) -> str:
    if verdict.standalone and verdict.health is Health.HEALTHY:
        return "Healthy, standalone."
    return "The server is serving requests."


def describe_answering_servers(ensemble: EnsembleStatus) -> str:
    """Say which servers answer, when none is known to be serving."""
    verdict = ensemble.verdict
    answering_count = len(verdict.looking) + len(verdict.out_of_quorum)
    if verdict.tls_failed and not answering_count:
        return TLS_ERROR
    if len(ensemble.servers) == 1:
        subject = "The server" if verdict.voters == 1 else "The only configured server"
        return f"{subject} is up but not serving requests." if answering_count else f"{subject} isn't responding."

    if is_cut_off_from_quorum(verdict) and are_all_members_known(verdict):
        return f"Unreachable: {describe_answering_count(verdict)}."
    if answering_count == 0:
        return "No server is responding."
    if answering_count == 1:
        return "1 server is up but not serving requests."
    return f"{count(answering_count, 'server')} are up but not serving requests."


def describe_missing_quorum(verdict: Verdict) -> str:
    if verdict.servers <= 1:
        if verdict.down:
            return "The server is down."
        return "The server isn't responding." if verdict.silent else "The server is up but not serving requests."

    if summarize_votes(verdict) is QuorumFinding.NO_LEADER:
        return "No quorum: no leader has been elected."
    return f"No quorum: {describe_answering_count(verdict)}."


def describe_connected_cluster(ensemble: EnsembleStatus) -> Description:
    verdict = ensemble.verdict
    if verdict.health not in SERVING_HEALTHS or not verdict.serving:
        return Description("Connected.", "zkdash can read. The status of individual servers is unknown.")

    effect_on_clients = " ".join(["Clients can read and write.", *_list_wrong_addresses(verdict)])
    if verdict.is_behind_balancer:
        if missing_voters := describe_missing_voters(verdict):
            advice = "Check each server behind the load balancer, and don't restart one that is serving."
            return Description(f"{missing_voters}.", f"{effect_on_clients} {advice}")
        if verdict.unsteady:
            return Description("Some connections through the load balancer get no response.", effect_on_clients)
        return Description("The servers behind the load balancer are serving.", effect_on_clients)
    if verdict.servers <= 1:
        return Description(_describe_single_serving_server(verdict), effect_on_clients)

    if is_partly_known(verdict):
        headline = _describe_partly_known_servers(verdict, name_servers(ensemble))
    elif verdict.serving == verdict.servers:
        headline = f"All {verdict.servers} servers are serving."
    else:
        headline = f"{verdict.serving} of {verdict.servers} servers are serving."

    if tolerance := describe_fault_tolerance(verdict):
        headline += f" {capitalise(tolerance)}."
    if verdict.may_fail == 0:
        effect_on_clients += " One more failure will take the cluster down."
    return Description(headline, effect_on_clients)


def _list_wrong_addresses(verdict: Verdict) -> list[str]:
    """Return sentences about configured servers that aren't members of the ensemble."""
    sentences = []
    if verdict.foreign:
        verb = "belongs" if len(verdict.foreign) == 1 else "belong"
        sentences.append(f"{listed(verdict.foreign)} {verb} to another ensemble. Check the configured addresses.")
    if verdict.outsiders:
        sentences.append(f"The ensemble doesn't list {listed(verdict.outsiders)}: remove it from the configuration.")
    return sentences


def is_partly_known(verdict: Verdict) -> bool:
    """Return whether zkdash sees some servers of an ensemble serve, and doesn't know about others."""
    has_unknown_servers = bool(verdict.unreachable or verdict.nameless or verdict.unknown)
    return has_unknown_servers and verdict.serving > 0 and verdict.servers > 1 and not verdict.is_behind_balancer


def _describe_partly_known_servers(verdict: Verdict, short_names: Mapping[str, str]) -> str:
    parts = [f"{verdict.serving} of {verdict.servers} serving", *describe_failed_servers(verdict, short_names)]

    unreachable = [short_names.get(name, name) for name in verdict.drop_tls_failed(verdict.unreachable)]
    verb = "is" if len(unreachable) + verdict.nameless == 1 else "are"
    if verdict.nameless:
        unreachable.append(f"{verdict.nameless} more")
    if unreachable:
        parts.append(f"{listed(unreachable)} {verb} unreachable")
    if verdict.unknown:
        parts.append(f"the status of {listed(short_names.get(name, name) for name in verdict.unknown)} is unknown")
    return f"{'; '.join(parts)}."
