"""Ensembles as tests/ensemble/decision_table.md describes them, and zkdash's verdict on each."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace

from zkdash.config.rules import default_rule_settings
from zkdash.ensemble.samples import Counters, MemberType, Sample, Server, ServerRole
from zkdash.ensemble.verdict import EnsembleStatus, account_for_stuck_writes, assess_ensemble
from zkdash.rules import ensemble as ensemble_rules
from zkdash.rules import metrics as metric_rules
from zkdash.rules.probes import Probes
from zkdash.rules.rule import Evaluation
from zkdash.zookeeper.admin import Command, CommandFailure, FailureReason
from zkdash.zookeeper.states import CheckStatus, WriteStatus

NOW = 1_750_000_000_000
BALANCERS = ("load-balancer", "unsteady load-balancer")
ROLES = {"leader", "follower", "observer", "standalone", "read-only", "other ensemble", *BALANCERS}
TLS_ERROR = "TLS failed: the server's certificate has expired"
FAILURES = {
    "not serving": (FailureReason.NOT_SERVING, "it's not serving requests"),
    "down": (FailureReason.UNREACHABLE, "connection refused"),
    "refuses": (FailureReason.UNREACHABLE, "connection refused"),
    "silent": (FailureReason.SILENT, "timed out"),
    "not reachable": (FailureReason.NEVER_REACHED, "timed out"),
    "closes connections": (FailureReason.HUNG_UP, "it's closing connections without responding"),
    "TLS error": (FailureReason.UNREACHABLE, TLS_ERROR),
    "TLS error from the start": (FailureReason.NEVER_REACHED, TLS_ERROR),
    "unclear": (FailureReason.NONSENSE, "its answer to srvr is invalid"),
}
NEVER_ANSWERED = ("refuses", "not reachable", "TLS error from the start", "not asked")
JUDGED = ("no-leader", "several-leaders", "quorum-at-risk", "server-down", "sync-timeout", "commit-timeout")
"""The rules in the decision table."""


def ensemble(words: Sequence[str]) -> tuple[list[Server], dict[str, Sample]]:
    """Return servers zk1, zk2, … in the described states, and their last samples."""
    servers, samples = [], {}
    for number, word in enumerate(words, 1):
        name = f"zk{number}:2181"
        servers.append(
            Server(
                name,
                f"zk{number}",
                2181,
                number,
                MemberType.OBSERVER if word == "observer" else MemberType.PARTICIPANT,
                listed=True,
                other_ensemble="its data is another's" if word == "other ensemble" else "",
                balanced=word in BALANCERS,
                confirmed=True,
            )
        )
        if word != "not asked":
            samples[name] = sample(name, word)
    return servers, samples


def sample(name: str, word: str) -> Sample:
    """Return the sample of a server in the described state."""
    if word in ROLES:
        if word in BALANCERS:
            refusal = sample(name, "silent").refusal if word.startswith("unsteady") else None
            return Sample("c", name, NOW, True, None, ServerRole.LOAD_BALANCER, "3.8.4", refusal=refusal)
        role = ServerRole(word) if word in set(ServerRole) else ServerRole.FOLLOWER
        return Sample("c", name, NOW, True, None, role, "3.8.4", 1 << 32)
    trouble, reason = FAILURES[word]
    role = ServerRole.LOOKING if word == "not serving" else ServerRole.UNKNOWN
    return Sample(
        "c",
        name,
        NOW,
        False,
        None,
        role,
        refusal=CommandFailure(
            name,
            Command.SRVR,
            trouble,
            reason,
            is_port_closed=reason == "connection refused",
            is_tls_failure=reason == TLS_ERROR,
        ),
    )


def view_of(words: str, known: str = "") -> EnsembleStatus:
    """Return an ensemble and its verdict for cells such as "leader, 2 × down" and "5 servers vote"."""
    stands = [
        state
        for part in words.split(", ")
        for count, state in re.findall(r"^(?:(\d) × )?(.+)$", part)
        for _ in range(int(count or 1))
    ]
    servers, samples = ensemble(stands)
    voters: int | None = sum(word not in ("observer", "other ensemble", *BALANCERS) for word in stands)
    session, full, writes = None, {}, WriteStatus()
    outsiders: tuple[str, ...] = ()
    silent_ms = 60_000
    hidden_leader: dict[str, Sample] = {}
    has_majority_quorum = True
    for fact in filter(None, known.split("; ")):
        if fact == "zkdash's session reads":
            session = next((name for name, one in samples.items() if one.ok), servers[0].name)
        elif fact == "members not listed":
            voters = None
            servers = [replace(one, listed=False, peer=MemberType.UNKNOWN, confirmed=False) for one in servers]
        elif fact == "member types unknown":
            servers = [replace(one, peer=MemberType.UNKNOWN) for one in servers]
        elif match := re.fullmatch(r"(zk\d) last served as an? (\w+)", fact):
            role = ServerRole(match[2])
            servers = [one.with_member_type_from_role(role) if one.host == match[1] else one for one in servers]
        elif match := re.fullmatch(r"(zk\d) isn't listed there", fact):
            servers = [replace(server, confirmed=server.confirmed and server.host != match[1]) for server in servers]
        elif match := re.fullmatch(r"(zk\d) isn't configured", fact):
            servers = [
                replace(one, configured=False, confirmed=False) if one.host == match[1] else one for one in servers
            ]
        elif match := re.fullmatch(r"(zk\d) is listed as (a voter|an observer)", fact):
            peer = MemberType.PARTICIPANT if match[2] == "a voter" else MemberType.OBSERVER
            servers = [replace(one, peer=peer) if one.host == match[1] else one for one in servers]
        elif match := re.fullmatch(r"(\w+) is configured, but not listed", fact):
            outsiders = (match[1],)
        elif fact == "silent for only 5 s":
            silent_ms = 5_000
        elif fact == "ClickHouse Keeper":
            samples = {name: replace(one, version="23.7.5.30") for name, one in samples.items()}
        elif fact == "no answer to a `sync`":
            writes = WriteStatus(sync=CheckStatus().unanswered(NOW))
        elif fact == "no answer to a commit":
            writes = WriteStatus(sync=CheckStatus().confirmed(NOW, 3.0), commits=CheckStatus().unanswered(NOW))
        elif match := re.fullmatch(r"(\d) servers? votes?", fact):
            voters = int(match[1])
        elif match := re.fullmatch(r"the leader counts (\d) in sync", fact):
            full = {
                name: replace(one, metrics={"synced_followers": int(match[1]) - 1})
                for name, one in samples.items()
                if one.role is ServerRole.LEADER
            }
        elif match := re.fullmatch(r"the hidden leader reported (.+) (\d+) min ago", fact):
            metrics = {name: float(value) for name, value in re.findall(r"(\w+)=(\d+)", match[1])}
            hidden_leader = {
                one.name: replace(sample(one.name, "leader"), at=NOW - int(match[2]) * 60_000, metrics=metrics)
                for one in servers
                if one.balanced
            }
        elif fact == "votes have weights":
            has_majority_quorum = False
        else:
            raise AssertionError(f"what does {fact!r} mean?")
    answered = {
        f"zk{number}:2181": NOW - silent_ms * (word in ("closes connections", "down", "silent", "TLS error"))
        for number, word in enumerate(stands, 1)
        if word not in NEVER_ANSWERED
    }
    verdict = assess_ensemble(
        servers,
        samples,
        NOW,
        full_samples=full,
        leader_sample_by_balancer=hidden_leader,
        listed_voter_count=voters,
        has_majority_quorum=has_majority_quorum,
        session_server=session,
        last_answered_at=answered,
        outsiders=outsiders,
    )
    verdict = account_for_stuck_writes(verdict, writes)
    return EnsembleStatus(
        "c", tuple(servers), samples, full, verdict, writes=writes, reached_servers=frozenset(answered)
    )


def readings(view: EnsembleStatus, counters: Counters, now: int) -> dict[tuple[str, str], Evaluation]:
    """Return the readings of the rules about servers with their default settings, by rule and subject."""
    probes, settings = Probes(view, counters, now), default_rule_settings()
    return {
        (rule.name, subject): reading
        for rule in (*ensemble_rules.RULES, *metric_rules.RULES)
        if settings[rule.name] is not None
        for subject, reading in rule.condition(probes, settings[rule.name]).items()
    }


def incidents(view: EnsembleStatus) -> set[str]:
    """Return the incidents ("rule severity") that open if nothing changes."""
    found = readings(view, Counters(frozenset()), NOW)
    return {
        f"{rule} {one.severity}"
        for (rule, _), one in found.items()
        if rule in JUDGED and one.is_true and one.is_confirmed
    }
