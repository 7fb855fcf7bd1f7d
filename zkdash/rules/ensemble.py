"""The rules about an ensemble's quorum, its leader and the state of its servers. Pure."""

from __future__ import annotations

from dataclasses import replace

from zkdash.common.events import Severity
from zkdash.common.spans import MINUTE_MS
from zkdash.common.words import count, listed
from zkdash.config.rules import RuleConfig, Unit
from zkdash.ensemble.failures import FIREWALL_ADVICE, name_proven_outage
from zkdash.ensemble.samples import MemberType, Sample, ServerRole
from zkdash.ensemble.verdict import EnsembleStatus, Verdict
from zkdash.rules.interruptions import INTERRUPTION_WINDOW_MS, Interruption, InterruptionKind
from zkdash.rules.metric import format_amount
from zkdash.rules.probes import WINDOW_MS, Probes, for_each_server, for_whole_cluster
from zkdash.rules.rule import UNKNOWN, CauseGroup, Evaluation, Evaluations, Impact, Level, Rule
from zkdash.zookeeper.states import CheckStatus

_SERVER_LOG = "the server log"
_MIN_REPETITIONS = 3
"""How often the same thing must happen to a server. In a rolling restart, it happens once."""
_MAX_TIME_TO_RECOGNISE_FOREIGN_MS = 2 * MINUTE_MS
"""How long it may take to recognise a server of another ensemble by its transactions."""
_MAX_TIME_TO_COMPARE_MS = 2 * MINUTE_MS
"""How long it may take after a start to read the settings and digests of all servers."""


def _build_evaluation(
    is_true: bool | None,
    *,
    summary_if_true: str,
    summary_if_false: str,
    advice: str,
    severity: Severity = Severity.CRITICAL,
) -> Evaluation:
    """Return an evaluation with one of two summaries. `is_true` is None if unknown."""
    return Evaluation(is_true, severity, summary_if_true if is_true else summary_if_false, advice=advice)


def _check_quorum_at_risk(probes: Probes) -> Evaluation:
    tolerated_failures = probes.status.verdict.may_fail
    voter_count = probes.status.verdict.voters
    if not probes.has_verdict or tolerated_failures is None or voter_count is None:
        return UNKNOWN
    if voter_count < 3:
        return Evaluation.unwatched("With fewer than 3 voters, the ensemble isn't expected to tolerate a failure")
    if probes.status.verdict.missing and probes.status.verdict.synced is None:
        return UNKNOWN  # if a firewall hides that server, nothing would ever end this alert

    if tolerated_failures == 0:
        summary = "one more failure would break quorum"
    else:
        summary = f"the ensemble tolerates {count(tolerated_failures, 'failure')}"
    is_at_risk = tolerated_failures <= 0
    advice = "the servers that aren't serving"
    if probes.status.verdict.is_behind_balancer:
        advice = "which servers behind the load balancer aren't serving"
    caused_by = _list_missing_voters(probes.status.verdict) if is_at_risk else ()
    return Evaluation(is_at_risk, summary=summary, advice=advice, caused_by=caused_by)


def _list_missing_voters(verdict: Verdict) -> tuple[str, ...]:
    """Return the voters whose absence has used up the fault tolerance; none if the known ones don't explain it."""
    tolerance = (verdict.voters or 0) - (verdict.quorum_size or 0)
    failed = verdict.down + verdict.silent + verdict.closing + verdict.looking + verdict.out_of_quorum
    for servers in (failed, failed + verdict.unreachable):
        voters = verdict.keep_voters(servers)
        if len(voters) >= tolerance:
            return voters
    return ()


def _check_several_leaders(probes: Probes) -> Evaluation:
    leaders = _find_claimed_leaders(probes.status)
    return _build_evaluation(
        len(leaders) > 1 if probes.status.samples else None,
        summary_if_true=f"{len(leaders)} servers claim to be the leader: {', '.join(sorted(leaders))}",
        summary_if_false="at most one server claims to be the leader",
        advice="the network between the servers: the ensemble may be partitioned",
    )


def _find_claimed_leaders(status: EnsembleStatus) -> list[str]:
    """Return the servers that claim to be the leader of this ensemble."""
    members = {server.name for server in status.servers if not server.balanced and not server.other_ensemble}
    claims = {}
    for name, sample in status.samples.items():
        # A server that left the quorum may still call itself leader, but then it reports no version.
        is_leading = sample.ok and sample.role is ServerRole.LEADER and sample.version
        if is_leading and name in members:
            claims[name] = sample

    # An unlisted server may be another one's second address.
    leaders = [server.name for server in status.servers if server.listed and server.name in claims]
    for name, claim in claims.items():
        may_be_alias = any(_may_be_same_leader(claim, claims[leader]) for leader in leaders)
        if name not in leaders and not may_be_alias:
            leaders.append(name)
    return leaders


def _may_be_same_leader(one: Sample, other: Sample) -> bool:
    if not one.is_from_keeper:
        return one.epoch is not None and one.epoch == other.epoch  # an epoch has only one leader

    # ClickHouse Keeper has no epochs, but the zxid of a leader that was replaced falls behind. It also moves between
    # two probes of one server, whose addresses can't be matched as long as its packet count stands still.
    has_same_count = one.metrics.get("packets_received") == other.metrics.get("packets_received")
    return has_same_count or (one.zxid is not None and one.zxid == other.zxid)


def _check_no_leader(probes: Probes) -> Evaluation:
    verdict = probes.status.verdict
    has_several_servers = verdict.servers > 1

    if verdict.quorum:
        if verdict.leader and verdict.servers != 1:
            summary = f"{verdict.leader} is the leader"
        elif has_several_servers:
            summary = "quorum is restored"
        else:
            summary = "the server is back up"
        return Evaluation(False, Severity.CRITICAL, summary=summary)

    if verdict.quorum is None and not verdict.losing:
        return UNKNOWN

    if has_several_servers:
        summary = "no leader"
        advice = "the server logs and the network between the servers"
        if verdict.keep_voters(verdict.down):
            advice = "that ZooKeeper is running on every server"
    else:
        summary = "the server is down" if verdict.down else "the server isn't serving requests"
        advice = f"the ZooKeeper process and {_SERVER_LOG}"
    # A leader without followers keeps serving for up to a tick. If it serves for longer, it has a quorum.
    is_confirmed = verdict.quorum is False
    outage = name_proven_outage(probes.status)
    return Evaluation(True, Severity.CRITICAL, summary, advice=advice, is_confirmed=is_confirmed, outage=outage)


def _check_sync_timeout(probes: Probes) -> Evaluation:
    writer = "the server" if probes.status.verdict.servers == 1 else "the leader"
    return _check_write_probe(
        probes.status.writes.sync,
        summary_if_stuck="no server is responding to sync requests, so writes are stalled",
        summary_if_answered=f"{writer} is responding to sync requests again",
        advice=f"{writer}'s log and disk, and take a thread dump",
    )


def _check_commit_timeout(probes: Probes) -> Evaluation:
    writes = probes.status.writes
    if writes.sync.answered is False:
        return UNKNOWN  # sessions can't be opened then either, which is one incident and not two
    return _check_write_probe(
        writes.commits,
        summary_if_stuck="sessions can't be opened or closed, so transactions aren't being committed",
        summary_if_answered="sessions can be opened and closed again",
        advice="the dataLogDir disk and the log on every server",
    )


def _check_write_probe(
    check: CheckStatus, *, summary_if_stuck: str, summary_if_answered: str, advice: str
) -> Evaluation:
    if check.is_switched_off:
        return Evaluation.unwatched("The check is disabled")
    is_stuck = None if check.answered is None else not check.answered
    summary = summary_if_stuck if is_stuck else summary_if_answered
    return Evaluation(is_stuck, Severity.CRITICAL, summary, advice=advice, since=check.unanswered_since)


def _check_followers_behind(probes: Probes) -> Evaluation:
    verdict = probes.status.verdict
    sample = probes.fresh_samples.get(verdict.leader) if verdict.leader else None
    synced_followers = sample.metrics.get("synced_followers") if sample else None
    if sample is None or synced_followers is None or verdict.quorum_size is None:
        return UNKNOWN

    # Some versions include observers in the followers.
    synced_followers -= sample.metrics.get("synced_non_voting_followers", 0)
    needed_followers = verdict.quorum_size - 1
    followers_text = count(round(synced_followers), "follower")
    return Evaluation(
        synced_followers < needed_followers,
        summary=f"{verdict.leader} has {followers_text} in sync; quorum needs {needed_followers}",
        advice="the followers' disks and the network to them",
    )


def _check_election(probes: Probes) -> Evaluation:
    # A server that rejoins counts an election too. Only one that the leader took part in resets the leader's uptime.
    leader_sample = probes.fresh_samples.get(probes.status.verdict.leader or "")
    is_leading = leader_sample is not None and leader_sample.role is ServerRole.LEADER
    leading_ms = (leader_sample.uptime_ms or 0) if leader_sample and is_leading else 0
    electing_servers = dict.fromkeys(
        counter.server for counter in probes.elections if counter.growth > 0 and counter.observed_ms > leading_ms
    )
    if electing_servers:
        summary = f"{', '.join(electing_servers)} took part in an election in the last 5 minutes"
        caused_by = probes.interruptions.list_former_leaders(probes.now - WINDOW_MS) if probes.interruptions else ()
        advice = "which server lost leadership, and why"
        return Evaluation(True, Severity.INFO, summary=summary, advice=advice, caused_by=caused_by)

    is_fully_observed = probes.elections and all(
        counter.observed_ms >= WINDOW_MS - MINUTE_MS for counter in probes.elections
    )
    return Evaluation(False if is_fully_observed else None, summary="no recent election")


def _check_unstable(probes: Probes) -> Evaluation:
    if probes.interruptions is None:
        return UNKNOWN
    interruption_counts = probes.interruptions.count()

    description_by_server: dict[str, str] = {}
    for interruption, occurrences in interruption_counts.most_common():
        if occurrences >= _MIN_REPETITIONS:
            description_by_server.setdefault(interruption.server, _describe_interruption(interruption, occurrences))
    if description_by_server:
        advice = "these servers' logs for OutOfMemoryError, then their liveness probes, disks and network"
        if len(description_by_server) == 1:
            advice = f"{_SERVER_LOG} for OutOfMemoryError, then the liveness probe, disk and network"
        summary = f"{listed(description_by_server.values())} within 15 minutes"
        return Evaluation(True, summary=summary, advice=advice, caused_by=tuple(description_by_server))

    if interruption_counts or probes.watched_ms < INTERRUPTION_WINDOW_MS:
        return UNKNOWN  # an open incident stays open until a whole window has passed without interruptions
    if probes.status.verdict.servers == 1:
        return Evaluation(False, summary="no restarts seen for 15 minutes")
    return Evaluation(False, summary="no restarts or elections seen for 15 minutes")


def _describe_interruption(interruption: Interruption, times: int) -> str:
    """Describe it in words that stay true while the incident is open, and it happens again."""
    match interruption.kind:
        case InterruptionKind.RESTARTED:
            return f"{interruption.server} has restarted at least {times} times"
        case InterruptionKind.WENT_DOWN:
            return f"{interruption.server} has gone down at least {times} times"
        case InterruptionKind.STOPPED_LEADING:
            return f"{interruption.server} has lost leadership at least {times} times"


def _check_foreign_server(probes: Probes) -> Evaluation:
    verdict = probes.status.verdict
    evidence = dict(verdict.foreign_outsiders)
    for server in probes.status.servers:
        if server.configured and server.other_ensemble:
            evidence[server.name] = server.other_ensemble

    findings = [f"{server} belongs to another ensemble: {reason}" for server, reason in evidence.items()]
    if len(verdict.standalone) > 1:
        findings.append(f"{listed(verdict.standalone)} are running standalone, each with its own data")
    if findings:
        return Evaluation(
            True,
            summary="; ".join(findings),
            advice="the addresses that zkdash and the clients use, and that server's zoo.cfg",
        )

    if not probes.has_verdict or probes.watched_ms < _MAX_TIME_TO_RECOGNISE_FOREIGN_MS:
        return UNKNOWN
    return Evaluation(False, summary="no configured server is known to belong to another ensemble")


def _judge_comparison(probes: Probes, *, has_found_difference: bool) -> bool | None:
    """Finding no difference proves nothing while a server is missing, or hasn't been measured yet."""
    if not probes.has_verdict:
        return None
    verdict = probes.status.verdict
    has_compared_all = verdict.serving >= verdict.servers and probes.watched_ms >= _MAX_TIME_TO_COMPARE_MS
    return has_found_difference if has_found_difference or has_compared_all else None


def _check_diverged(probes: Probes) -> Evaluation:
    diverged = probes.status.verdict.diverged
    sides = " vs. ".join(", ".join(servers) for servers in diverged.values())
    return _build_evaluation(
        _judge_comparison(probes, has_found_difference=bool(diverged)),
        summary_if_true=f"the servers have different data at the same zxid: {sides}",
        summary_if_false="the servers have the same data again",
        advice="these servers' logs before restarting anything",
    )


def _check_drift(probes: Probes) -> Evaluation:
    differing_versions = probes.status.verdict.skew
    differing_settings = probes.status.verdict.drift

    differences = []
    if differing_versions:
        differences.append(f"versions ({', '.join(differing_versions)})")
    if differing_settings:
        differences.append(f"settings ({', '.join(differing_settings)})")
    return _build_evaluation(
        _judge_comparison(probes, has_found_difference=bool(differences)),
        summary_if_true=f"the servers have different {' and '.join(differences)}",
        summary_if_false="the servers have the same version and settings again",
        advice="each server's version and settings",
        severity=Severity.INFO,
    )


def _check_servers_down(probes: Probes, _settings: RuleConfig) -> Evaluations:
    """Judge every server, also the address of a load balancer."""
    return {
        server.name: _check_server_down(probes.status, server.name, is_voter=server.peer is not MemberType.OBSERVER)
        for server in probes.status.servers
    }


def _check_server_down(status: EnsembleStatus, server: str, *, is_voter: bool) -> Evaluation:
    verdict = status.verdict
    is_missed_by_leader = is_voter and _is_missed_by_leader(status, server)
    if not is_missed_by_leader and (server in verdict.unknown or server in verdict.unreachable):
        # zkdash can't see it, but the leader may.
        are_all_voters_synced = verdict.voters and (verdict.synced or 0) >= verdict.voters
        if is_voter and are_all_voters_synced:
            return Evaluation(False, summary="All voting servers are in sync with the leader")
        return UNKNOWN

    sample = status.samples.get(server)
    if sample is None or server in verdict.foreign:
        return UNKNOWN
    is_up_without_serving = server in verdict.looking or server in verdict.out_of_quorum
    if is_up_without_serving and (verdict.contested or not verdict.quorum):
        return UNKNOWN  # without a quorum, no server can serve

    problem = ""
    if is_missed_by_leader:
        problem = f"{server} is refusing connections, and the leader counts {verdict.synced} of {verdict.voters} voters"
    elif server in verdict.closing or server in verdict.down or server in verdict.silent:
        problem = _describe_missing_answer(server, sample, is_down=server in verdict.down)
    elif is_up_without_serving:
        problem = f"{server} isn't serving requests, although the ensemble has quorum"

    no_other_may_fail = is_voter and verdict.may_fail is not None and verdict.may_fail <= 0
    advice = _advise_on_down_server(verdict, server)
    severity = Severity.CRITICAL if no_other_may_fail else Severity.WARNING
    if not problem:
        return Evaluation(False, severity, f"{server} is back up", advice=advice)

    evaluation = Evaluation(True, severity, problem, advice=advice, is_unproven=server in verdict.missing)
    if not verdict.quorum or verdict.may_fail is None:  # then its level stays as it is
        return evaluation
    if no_other_may_fail:
        return replace(evaluation, summary=f"{problem}; one more failure would break quorum", level=Level.EXPOSED)
    return replace(evaluation, level=Level.FINE)


def _is_missed_by_leader(status: EnsembleStatus, server: str) -> bool:
    """Return whether a server that was never reached, for example since a restart of zkdash, is a missing voter."""
    verdict = status.verdict
    sample = status.samples.get(server)
    if server not in verdict.unreachable or sample is None or sample.refusal is None:
        return False
    if not sample.refusal.is_port_closed or verdict.voters is None or verdict.synced != 1 + len(verdict.followers):
        return False
    failing = (*verdict.unreachable, *verdict.down, *verdict.silent, *verdict.closing, *verdict.looking)
    return len(failing) == verdict.voters - verdict.synced


def _describe_missing_answer(server: str, sample: Sample, *, is_down: bool) -> str:
    if is_down:
        problem = f"{server} is down"
    elif sample.is_tls_failure:
        problem = f"{server} can't be probed"
    else:
        problem = f"{server} isn't responding"
    return f"{problem}: {sample.refusal.reason}" if sample.refusal else problem


def _advise_on_down_server(verdict: Verdict, server: str) -> str:
    if server in verdict.missing:
        return f"that ZooKeeper is running there. {FIREWALL_ADVICE}"
    if server in verdict.tls_failed:
        return "the server's certificate, and the cluster's ca, cert and key options"
    if server in verdict.closing:
        return "that ZooKeeper is running behind the proxy or load balancer, and its connection limit (maxClientCnxns)"
    return f"the ZooKeeper process, free disk space, the network and {_SERVER_LOG}"


def _check_restarted(probes: Probes, server: str, _settings: RuleConfig) -> Evaluation:
    restarted_at = probes.status.restarts.get(server)
    return _build_evaluation(
        restarted_at is not None and probes.now - restarted_at < WINDOW_MS,
        summary_if_true=f"{server} restarted in the last 5 minutes",
        summary_if_false=f"{server} hasn't restarted recently",
        advice=_SERVER_LOG,
        severity=Severity.INFO,
    )


def _check_lag(probes: Probes, server: str, settings: RuleConfig) -> Evaluation:
    status = probes.status
    if status.verdict.leader is None or server not in status.samples or not status.samples[server].ok:
        return UNKNOWN
    if status.samples[server].epoch != status.samples[status.verdict.leader].epoch:
        return UNKNOWN  # their zxids can't be compared

    transactions_behind = status.verdict.lag.get(server, 0)
    limit = settings.critical if settings.warning is None else settings.warning
    return Evaluation(
        limit is not None and transactions_behind > limit,
        severity=Severity.INFO,
        summary=f"{server} is {count(transactions_behind, 'transaction')} behind the leader",
        limit="" if limit is None else format_amount(limit, unit=""),
        advice="the server's disk and the network to the leader",
    )


RULES: tuple[Rule[Probes], ...] = (
    Rule(
        name="no-leader",
        title="no quorum or down",  # each alert is called by its `ProvenOutage`
        description=(
            "An ensemble has no quorum, or a standalone server is down or not serving requests. Routes that list it "
            "in `on` are notified [as soon as that is proven](../guides/alerts.md#get-a-lost-quorum-at-once), "
            "unless you've raised its delay."
        ),
        severity="critical",
        default="for 5s",
        condition=for_whole_cluster(_check_no_leader),
        firing="isn't serving",
        resolved="is serving again",
        impact=Impact.UNAVAILABLE,
        affected="Clients can't write until the cluster is serving again.",
        cause=CauseGroup.OUTAGE,
        rank_in_cause=40,
    ),
    Rule(
        name="several-leaders",
        title="multiple leaders",
        description="More than one server claims to be the leader.",
        severity="critical",
        default="for 10s",
        condition=for_whole_cluster(_check_several_leaders),
        firing="has multiple leaders",
        resolved="has one leader again",
        affected="Clients may read stale data.",
        cause=CauseGroup.OUTAGE,
        rank_in_cause=70,
    ),
    Rule(
        name="sync-timeout",
        title="sync timeout",
        description=(
            "A [`sync`](probes.md#whether-writes-work) got no response from any server. The leader may be stalled."
        ),
        severity="critical",
        default="on",
        condition=for_whole_cluster(_check_sync_timeout),
        firing="has stalled writes: no response to sync",
        resolved="is processing requests again",
        impact=Impact.NO_WRITES,
        affected="Client writes hang.",
        cause=CauseGroup.OUTAGE,
        rank_in_cause=60,
    ),
    Rule(
        name="commit-timeout",
        title="commit timeout",
        description="Opening or closing a session timed out. Likely cause: stalled disks on a quorum of servers.",
        severity="critical",
        default="for 20s",
        condition=for_whole_cluster(_check_commit_timeout),
        firing="has stalled writes: no commits",
        resolved="is committing transactions again",
        impact=Impact.NO_WRITES,
        affected="Client writes hang, and new clients can't open a session.",
        cause=CauseGroup.OUTAGE,
        rank_in_cause=50,
    ),
    Rule(
        name="quorum-at-risk",
        title="no fault tolerance left",
        description="One more server failure would break quorum.",
        severity="warning",
        default="for 30s",
        condition=for_whole_cluster(_check_quorum_at_risk),
        firing="has no fault tolerance left",
        resolved="is fault tolerant again",
        affected="If one more server fails, clients can't write.",
        cause=CauseGroup.OUTAGE,
        rank_in_cause=110,
    ),
    Rule(
        name="server-down",
        title="server down",
        description=(
            "A server is down, isn't responding, or isn't serving requests although the ensemble has quorum. "
            "That includes a configured voter that has [never responded](../how-it-works/verdicts.md). "
            "For an observer, it's always a warning."
        ),
        severity="warning, or critical if no fault tolerance is left",
        default="for 1m",
        condition=_check_servers_down,
        firing="{subject} is down",
        firing_if_unproven="{subject} isn't responding",
        resolved="{subject} is back up",
        affected="Clients can read and write, unless this is the only server in their connection string.",
        cause=CauseGroup.OUTAGE,
        rank_in_cause=120,
    ),
    Rule(
        name="followers-behind",
        title="too few synced followers",
        description="The leader is still serving, but reports fewer synced followers than a quorum needs.",
        severity="warning",
        default="for 1m",
        condition=for_whole_cluster(_check_followers_behind),
        firing="has too few followers in sync",
        resolved="has enough followers in sync again",
        cause=CauseGroup.OUTAGE,
        rank_in_cause=130,
    ),
    Rule(
        name="zxid-lag",
        title="zxid lag",
        description="How many transactions a server is behind the leader.",
        severity="info",
        default="1000 for 1m",
        unit=Unit.NUMBER,
        condition=for_each_server(_check_lag),
        firing="{subject} is lagging behind the leader",
        resolved="{subject} is in sync again",
        cause=CauseGroup.OUTAGE,
        rank_in_cause=150,
    ),
    Rule(
        name="election",
        title="leader election",
        description="A leader was elected in the last 5 minutes. A server that rejoins its leader doesn't count.",
        severity="info",
        default="on",
        condition=for_whole_cluster(_check_election),
        firing="has elected a leader",
        resolved="has had no recent election",
        looks_back=True,
        is_momentary=True,
        cause=CauseGroup.OUTAGE,
        rank_in_cause=160,
    ),
    Rule(
        name="restarted",
        title="server restarted",
        description="A server has restarted in the last 5 minutes.",
        severity="info",
        default="on",
        condition=for_each_server(_check_restarted),
        firing="{subject} restarted",
        resolved="{subject} has stayed up since its restart",
        looks_back=True,
        is_momentary=True,
        cause=CauseGroup.OUTAGE,
        rank_in_cause=170,
    ),
    Rule(
        name="unstable",
        title="unstable server",
        description=(
            "The same server has restarted or lost leadership three times in 15 minutes. Resolves after 15 "
            "minutes without a restart or an election."
        ),
        severity="warning",
        default="on",
        condition=for_whole_cluster(_check_unstable),
        firing="has an unstable server",
        resolved="has been stable for 15 minutes",
        affected="Clients are disconnected each time and have to reconnect.",
    ),
    Rule(
        name="foreign-server",
        title="server not in ensemble",
        description="A configured server belongs to another ensemble, or runs standalone alongside the others.",
        severity="warning",
        default="for 30s",
        condition=for_whole_cluster(_check_foreign_server),
        firing="lists a server from another ensemble",
        resolved="no longer lists a server known to be from another ensemble",
        affected="Clients that use these addresses may get either ensemble's data.",
    ),
    Rule(
        name="diverged",
        title="diverged data",
        description="Two servers have different data at the same zxid.",
        severity="critical",
        default="on",
        condition=for_whole_cluster(_check_diverged),
        firing="has inconsistent data across servers",
        resolved="has consistent data again",
        affected="Clients may read different data depending on their server.",
        cause=CauseGroup.DATA,
        rank_in_cause=10,
    ),
    Rule(
        name="drift",
        title="config drift",
        description="Versions or settings differ between the servers.",
        severity="info",
        default="for 1m",
        condition=for_whole_cluster(_check_drift),
        firing="has mismatched server versions or settings",
        resolved="has matching server versions and settings again",
    ),
)
