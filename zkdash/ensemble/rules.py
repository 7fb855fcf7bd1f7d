"""The monitoring rules: which values they check, and when they fire and resolve. Pure.

Unknown values neither fire nor resolve a rule.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from zkdash.common.clock import duration, iso
from zkdash.common.files import read_table
from zkdash.common.sentences import Phrase, Text, to_phrases
from zkdash.common.spans import DAY_MS, MINUTE_MS
from zkdash.common.words import count, size_in_words
from zkdash.config.rules import RULES, RuleConfig
from zkdash.ensemble.forecast import Forecast
from zkdash.ensemble.samples import Counters, MemberType, Sample, ServerRole
from zkdash.ensemble.verdict import EnsembleStatus, Health, Verdict
from zkdash.zookeeper.states import SWITCHED_OFF, CheckStatus, Severity

WINDOW_MS = 5 * MINUTE_MS
FRESH_MS = 120_000
"""Older values count as unknown."""


@dataclass(frozen=True, slots=True)
class RuleReading:
    """The current result of a rule's condition. `true` is None if unknown.

    `saw` describes what was observed, or the normal state if the condition is false. `limit` is the limit, and `next`
    says what to check next. A reading that isn't `sure` starts the rule's delay, but only a sure one makes it fire.
    `cause` is why it's true, if that's known. In `saw` and `cause`, whatever names znodes or clients is a `Phrase`.
    """

    true: bool | None
    severity: Severity = Severity.WARNING
    saw: Text = ""
    limit: str = ""
    next: str = ""
    sure: bool = True
    cause: Text = ""


_UNKNOWN = RuleReading(None)
STALE_MS = 60_000
"""If a condition has been unknown for longer than this, its delay starts again."""
Key = tuple[str, str]
"""(rule, subject): the subject is a server, or "" for the whole cluster."""


@dataclass(frozen=True, slots=True)
class _Metric:
    """A rule about metrics of one server.

    With `of`, the value is a percentage of that metric. With `window_ms`, it's the increase over that time, or with
    `per_second` the rate. `says` is the text after the server's name, with {} for the value; `past` replaces it for
    negative values. `unit` is one of _UNITS, or the noun for what is counted, with an irregular plural after a slash.
    """

    rule: str
    names: tuple[str, ...]
    says: str
    unit: str
    next: str
    of: str = ""
    window_ms: int = 0
    per_second: bool = False
    scale: float = 1.0
    severity: Severity = Severity.WARNING
    past: str = ""

    def passes(self, value: float, limit: float) -> bool:
        """Return whether a value is on the wrong side of a limit."""
        return value < limit if RULES[self.rule].below else value > limit


_UNITS = ("ms", "%", "bytes", "day")
_LOG = "the server's log"
_METRICS = tuple(
    _Metric(rule, **fields | {"names": tuple(fields["names"]), "severity": Severity(fields.get("severity", "warning"))})
    for rule, fields in read_table(__file__, "rules.toml").items()
)
_ELECTIONS = ("cnt_election_time", "election_time_count", "looking_count", "quit_leading_due_to_disloyal_voter")
COUNTED = frozenset(name for metric in _METRICS if metric.window_ms for name in metric.names) | {*_ELECTIONS}


SLOW = ("slow", "average-latency", "outstanding-requests", "pending-syncs", "throttling")
"""The rules about slowness that don't know its cause."""


def readings(
    view: EnsembleStatus,
    counters: Counters,
    rules: Mapping[str, RuleConfig | None],
    now: int,
    slow: Mapping[str, tuple[Text, str]] | None = None,
    forecasts: Sequence[Forecast] | None = None,
) -> dict[Key, RuleReading]:
    """Return the reading of every active rule at `now` (UTC ms).

    `slow` is why servers are slow, and what to check next; the key "" stands for all of them. It and `forecasts` are
    None if unknown.
    """
    by_subject = {(rule, ""): reading for rule, reading in _of_cluster(view, counters, now).items()}
    by_subject["breaks-soon", ""] = _breaks_soon(forecasts, rules.get("breaks-soon"), now)
    causes, again = slow or {}, "nothing unusual is known any more"
    is_slow = None if slow is None else "" in causes
    by_subject["slow", ""] = _either(is_slow, "the servers are slower or busier than usual", again, "", Severity.INFO)
    elected = {server for server, growth, _ in _elections(view, counters, now) if growth > 0}
    elected |= {server for server, at in view.restarts.items() if now - at < WINDOW_MS}
    for server in view.servers:
        name = server.name
        by_subject["server-down", name] = _server_down(view, name, votes=server.peer is not MemberType.OBSERVER)
        if server.balanced:
            continue  # each value may come from a different server
        by_subject["restarted", name] = _restarted(view, name, now)
        by_subject["zxid-lag", name] = _lag(view, name, rules.get("zxid-lag"))
        sample = _fresh(view, name, now)
        for metric in _METRICS:
            config = rules.get(metric.rule)
            if config is not None:
                value, final, grown = _value(metric, name, sample, counters, now)
                by_subject[metric.rule, name] = _judge(metric, name, value, config, final, grown)
        if elected - {name}:  # a follower that loses its leader reports such an error, too
            by_subject["thread-errors", name] = _UNKNOWN
        if sample is not None and "avg_latency" in sample.metrics and "recent_latency" not in sample.metrics:
            # An incident from before this was known would never resolve.
            by_subject["average-latency", name] = RuleReading(False, saw=f"{name} doesn't report its recent latency")
    return {
        key: replace(reading, cause=why[0], next=why[1]) if key[0] in SLOW and (why := causes.get(key[1])) else reading
        for key, reading in by_subject.items()
        if rules.get(key[0]) is not None
    }


def _of_cluster(view: EnsembleStatus, counters: Counters, now: int) -> dict[str, RuleReading]:
    """Return the readings of the rules about the whole cluster."""
    verdict, sync = view.verdict, view.writes.sync
    known = verdict.health not in (Health.UNKNOWN, Health.NOT_PROBED)
    leaders = _leaders(view)
    differs = [f"versions ({', '.join(verdict.skew)})"] if verdict.skew else []
    differs += [f"settings ({', '.join(verdict.drift)})"] if verdict.drift else []
    return {
        "quorum-at-risk": _quorum_at_risk(verdict) if known else _UNKNOWN,
        "no-leader": _no_leader(verdict),
        "several-leaders": _either(
            len(leaders) > 1 if view.samples else None,
            f"{len(leaders)} servers say that they lead: {', '.join(sorted(leaders))}",
            "no more than one server says that it leads",
            "the network between the servers: the ensemble may be split",
        ),
        "sync-timeout": _unanswered(
            sync,
            "no server answers a sync, so nothing can be written",
            "the leader answers syncs again",
            "the leader: its log, a thread dump, and its disk",
        ),
        # If syncs aren't answered, sessions can't be opened either. Report that as one incident, not two.
        "commit-timeout": _UNKNOWN
        if sync.answered is False
        else _unanswered(
            view.writes.commits,
            "no session can be opened and closed, so nothing is committed",
            "sessions can be opened and closed again",
            "the disks of dataLogDir on all servers, and their logs",
        ),
        "followers-behind": _followers(view, now),
        "election": _election(view, counters, now),
        "diverged": _either(
            bool(verdict.diverged) if known else None,
            f"the servers have different data at the same transaction: {_sides(verdict.diverged)}",
            "the servers have the same data again",
            "the logs of these servers before anything is restarted",
        ),
        "drift": _either(
            bool(differs) if known else None,
            f"the servers have different {' and '.join(differs)}",
            "the servers have the same version and settings again",
            "the versions and settings of the servers",
            Severity.INFO,
        ),
    }


def _either(
    true: bool | None, problem: str, fine: str, look_at: str, severity: Severity = Severity.CRITICAL
) -> RuleReading:
    """Return a reading with the text `problem` if the condition is true, else with the text `fine`."""
    return RuleReading(true, severity, problem if true else fine, next=look_at)


def _quorum_at_risk(verdict: Verdict) -> RuleReading:
    if verdict.may_fail is None or verdict.voters is None:
        return _UNKNOWN
    return RuleReading(
        verdict.voters >= 3 and verdict.may_fail <= 0,
        saw=f"{count(verdict.may_fail, 'more server')} may fail without losing the quorum"
        if verdict.may_fail
        else "one more failure would lose the quorum",
        next="the servers that don't serve",
    )


def _breaks_soon(forecasts: Sequence[Forecast] | None, config: RuleConfig | None, now: int) -> RuleReading:
    if forecasts is None or config is None:
        return _UNKNOWN
    dated = [forecast for forecast in forecasts if forecast.dated]
    upcoming = ((forecast.at, forecast.text, forecast.path) for forecast in dated if forecast.at is not None)
    at, text, path = min(upcoming, default=(None, "", ""))
    days = math.inf if at is None else (at - now) / DAY_MS
    is_critical = config.critical is not None and days < config.critical
    limit = config.critical if is_critical or config.warning is None else config.warning
    if limit is None or days >= limit:
        return RuleReading(False, saw="Nothing is known to break soon")
    when = "Now" if days <= 0 else f"Within {_amount(math.ceil(days), 'day')}"
    return RuleReading(
        True,
        Severity.CRITICAL if is_critical else Severity.WARNING,
        Phrase(f"{when}: {text.partition('. ')[0].rstrip('.')}", f"{when}: Something breaks", path),
        _amount(limit, "day"),
        "“What breaks next”, which says what prevents it",
    )


def _leaders(view: EnsembleStatus) -> list[str]:
    """Return the servers that claim to be the leader of this ensemble."""
    # A server that left the quorum may still call itself leader, but then it reports no version.
    members = {server.name for server in view.servers if not server.balanced and not server.other_ensemble}
    claims = {
        name: sample.epoch
        for name, sample in view.samples.items()
        if name in members and sample.ok and sample.role is ServerRole.LEADER and sample.version
    }
    # An epoch has only one leader, so an unlisted server with the same epoch may be a listed one's other address.
    leaders = [server.name for server in view.servers if server.listed and server.name in claims]
    for name, epoch in claims.items():
        if name not in leaders and (epoch is None or epoch not in {claims[leader] for leader in leaders}):
            leaders.append(name)
    return leaders


def _no_leader(verdict: Verdict) -> RuleReading:
    several = verdict.servers > 1
    if verdict.quorum:
        quorum = "there is a quorum again" if several else "the server serves again"
        return RuleReading(False, Severity.CRITICAL, f"{verdict.leader} leads again" if verdict.leader else quorum)
    if verdict.quorum is None and not verdict.losing:
        return _UNKNOWN
    return RuleReading(
        True,
        Severity.CRITICAL,
        "no server leads" if several else "the server doesn't serve",
        next="the logs of the servers, and the network between them" if several else f"its process, and {_LOG}",
        # A leader without followers keeps serving for up to a tick. If it serves for longer, it has a quorum.
        sure=verdict.quorum is False,
    )


def _unanswered(check: CheckStatus, stuck: str, fine: str, look_at: str) -> RuleReading:
    if check.reason.startswith(SWITCHED_OFF):
        return RuleReading(False, Severity.CRITICAL, "it's no longer checked")
    return _either(None if check.answered is None else not check.answered, stuck, fine, look_at)


def _followers(view: EnsembleStatus, now: int) -> RuleReading:
    verdict = view.verdict
    sample = _fresh(view, verdict.leader, now) if verdict.leader else None
    synced = sample.metrics.get("synced_followers") if sample else None
    if sample is None or synced is None or verdict.quorum_size is None:
        return _UNKNOWN
    # Some versions include observers in the followers.
    synced -= sample.metrics.get("synced_non_voting_followers", 0)
    needed = verdict.quorum_size - 1
    return RuleReading(
        synced < needed,
        saw=f"{verdict.leader} has {count(round(synced), 'follower')} in sync, and needs {needed} for a quorum",
        next="the followers' disks and the network to them",
    )


def _elections(view: EnsembleStatus, counters: Counters, now: int) -> list[tuple[str, float, int]]:
    """Return the growth of each server's counters of elections, as (server, growth, observed time in ms)."""
    return [
        (server.name, growth, span)
        for server in view.servers
        for growth, span in (counters.growth(server.name, name, WINDOW_MS, now) for name in _ELECTIONS)
        if growth is not None
    ]


def _election(view: EnsembleStatus, counters: Counters, now: int) -> RuleReading:
    known = _elections(view, counters, now)
    if grown := dict.fromkeys(server for server, growth, _ in known if growth > 0):
        saw = f"{', '.join(grown)} took part in an election in the last 5 minutes"
        return RuleReading(True, Severity.INFO, saw, next="which server stopped leading, and why")
    is_whole = known and all(span >= WINDOW_MS - MINUTE_MS for _, _, span in known)
    return RuleReading(False if is_whole else None, saw="the last election was some minutes ago")


def _server_down(view: EnsembleStatus, server: str, *, votes: bool) -> RuleReading:
    verdict, sample = view.verdict, view.samples.get(server)
    unseen = server in (*verdict.unknown, *verdict.unreachable)
    if votes and unseen and verdict.voters and (verdict.synced or 0) >= verdict.voters:
        return RuleReading(False, saw="All voting servers are in sync with the leader")
    idle = server in (*verdict.looking, *verdict.out_of_quorum)
    if sample is None or unseen or server in verdict.foreign or (idle and (verdict.contested or not verdict.quorum)):
        return _UNKNOWN
    closing = server in verdict.closing
    problem = f"{server} doesn't serve, although there is a quorum" if idle else ""
    if closing or server in verdict.down or server in verdict.silent:
        problem = f"{server} doesn't answer" + (f": {sample.refusal.reason}" if sample.refusal else "")
    last_one = votes and verdict.may_fail is not None and verdict.may_fail <= 0
    return RuleReading(
        bool(problem),
        Severity.CRITICAL if last_one else Severity.WARNING,
        problem or f"{server} serves again",
        next="whether its process runs behind the relay or load balancer, and its connections (maxClientCnxns)"
        if closing
        else "the machine of the server: its process, free disk space and network; " + _LOG,
    )


def _restarted(view: EnsembleStatus, server: str, now: int) -> RuleReading:
    at = view.restarts.get(server)
    recent = at is not None and now - at < WINDOW_MS
    when = "has restarted in the last 5 minutes" if recent else "last restarted some minutes ago"
    return RuleReading(recent, Severity.INFO, f"{server} {when}", next=_LOG)


def _lag(view: EnsembleStatus, server: str, config: RuleConfig | None) -> RuleReading:
    if config is None or view.verdict.leader is None or server not in view.samples or not view.samples[server].ok:
        return _UNKNOWN
    behind, limit = view.verdict.lag.get(server, 0), config.warning if config.warning is not None else config.critical
    return RuleReading(
        limit is not None and behind > limit,
        Severity.INFO,
        f"{server} is {count(behind, 'transaction')} behind the leader",
        _amount(limit, "") if limit is not None else "",
        "the server's disk and the network to the leader",
    )


def _fresh(view: EnsembleStatus, server: str, now: int) -> Sample | None:
    """Return the last full sample of a server that is still answering."""
    latest, full = view.samples.get(server), view.full.get(server)
    if latest is None or full is None or not latest.ok or not full.ok or now - full.at > FRESH_MS:
        return None
    return full


def _value(
    metric: _Metric, server: str, sample: Sample | None, counters: Counters, now: int
) -> tuple[float | None, bool, tuple[str, ...]]:
    """Return the value, whether it can resolve the rule, and for an increase, the counters that have grown.

    An increase can't resolve a rule until the whole window has been observed.
    """
    unknown = None, False, ()
    if sample is None:
        return unknown
    if metric.window_ms:
        grown = {name: counters.growth(server, name, metric.window_ms, now) for name in metric.names}
        seen = {name: (growth, span) for name, (growth, span) in grown.items() if growth is not None}
        if not seen:
            return unknown
        span = min(span for _, span in seen.values())
        total = sum(growth for growth, _ in seen.values())
        whole = span >= metric.window_ms * 4 // 5
        if metric.per_second:
            return (total * 1000 / span, True, ()) if whole else unknown
        return total, whole, tuple(name for name, (growth, _) in seen.items() if growth)
    value = sample.metrics.get(metric.names[0])
    if value is None:
        return unknown
    if metric.of:
        most = sample.metrics.get(metric.of)
        return (100 * value / most, True, ()) if most and most > 0 and value >= 0 else unknown
    return value * metric.scale, True, ()


def _judge(
    metric: _Metric, server: str, value: float | None, config: RuleConfig, final: bool, grown: Sequence[str]
) -> RuleReading:
    if value is None:
        return _UNKNOWN
    severity, limit = metric.severity, config.warning
    if config.critical is not None and (metric.passes(value, config.critical) or limit is None):
        severity, limit = Severity.CRITICAL, config.critical
    passed = limit is not None and metric.passes(value, limit)
    counted = f", according to {' and '.join(grown)}" if grown and metric.unit not in _UNITS else ""
    says = metric.past if value < 0 and metric.past else metric.says
    return RuleReading(
        True if passed else (False if final else None),
        severity,
        f"{server} {says.format(_amount(abs(value), metric.unit))}{counted}",
        _amount(limit, metric.unit if metric.unit in _UNITS else "") if limit is not None else "",
        metric.next,
    )


def _amount(value: float, unit: str) -> str:
    """Format a value with its unit: "250 ms", "51 GiB", "2.5 days", "1 znode", "no znodes"; without one, "20"."""
    if unit == "bytes":
        return size_in_words(value)
    number = f"{value:,.4g}" if abs(value) < 1e4 else f"{value:,.0f}"
    if unit in ("", "ms", "%"):
        return f"{number} {unit}".rstrip()
    singular, _, plural = unit.partition("/")
    return f"{number if value or unit in _UNITS else 'no'} {singular if value == 1 else plural or singular + 's'}"


def _sides(diverged: Mapping[str, tuple[str, ...]]) -> str:
    return " against ".join(", ".join(servers) for servers in diverged.values())


@dataclass(frozen=True, slots=True)
class RuleState:
    """A rule whose condition is true.

    `since` is the time (UTC ms) when it became true, and `seen` when it was last observed. `firing` is the severity
    with which the rule fires, None during its delay. `severity` is that of the last reading.
    """

    since: int
    seen: int
    firing: Severity | None = None
    severity: Severity = Severity.WARNING


@dataclass(frozen=True, slots=True)
class PendingRule:
    """A rule whose condition is true. If it stays true, the rule fires `at` this time (UTC ms)."""

    rule: str
    subject: str
    severity: Severity
    at: int


@dataclass(frozen=True, slots=True)
class RuleTransition:
    """A rule fires (`firing`) or resolves, with the reason."""

    rule: str
    subject: str
    firing: bool
    severity: Severity
    reason: Text


def step(
    held: Mapping[Key, RuleState],
    readings: Mapping[Key, RuleReading],
    rules: Mapping[str, RuleConfig | None],
    servers: Collection[str],
    now: int,
) -> tuple[dict[Key, RuleState], tuple[RuleTransition, ...]]:
    """Return the new states after the readings at `now` (UTC ms), and the transitions.

    `rules` are the rules' settings, None for a rule that is off. `servers` are the cluster's servers, empty if unknown.
    """
    after = dict(held)
    changes: list[RuleTransition] = []
    judged = {key for key in readings if rules.get(key[0]) is not None}
    for key in held.keys() - judged:
        if gone := _gone(key, rules, servers):
            was = after.pop(key)
            if was.firing is not None:
                changes.append(RuleTransition(*key, False, was.firing, gone))
    for key, reading in readings.items():
        config = rules.get(key[0])
        if config is None:
            continue
        now_held, change = _step(key, held.get(key), reading, config, now)
        if now_held is None:
            after.pop(key, None)
        else:
            after[key] = now_held
        if change is not None:
            changes.append(change)
    return after, tuple(sorted(changes, key=lambda change: (change.rule, change.subject)))


def pending(
    held: Mapping[Key, RuleState], changes: Iterable[RuleTransition], rules: Mapping[str, RuleConfig | None], now: int
) -> tuple[PendingRule, ...]:
    """Return the rules that will fire if nothing changes. `held` and `changes` are what `step` returned at `now`.

    Those that fire now are included, because their incidents aren't open yet.
    """
    fired = {(change.rule, change.subject) for change in changes if change.firing}
    return tuple(
        PendingRule(*key, state.severity, state.since + round(config.for_s * 1000))
        for key, state in sorted(held.items())
        if state.seen == now and (state.firing is None or key in fired) and (config := rules.get(key[0])) is not None
    )


def _step(
    key: Key, held: RuleState | None, reading: RuleReading, config: RuleConfig, now: int
) -> tuple[RuleState | None, RuleTransition | None]:
    if reading.true is None:
        return held, None
    if not reading.true:
        if held is None or held.firing is None:
            return None, None
        reason = to_phrases(reading.saw, f" (resolved after {duration(now - held.since)}).")
        return None, RuleTransition(*key, False, held.firing, reason)
    if held is None or (held.firing is None and now - held.seen > STALE_MS):
        held = RuleState(now, now)
    held = replace(held, seen=now, severity=reading.severity)
    due = reading.sure and held.firing is None and now - held.since >= config.for_s * 1000
    worse = held.firing is not None and reading.severity.rank < held.firing.rank
    if not due and not worse:
        return held, None
    reason = _reason(reading, held.since, config.for_s)
    return replace(held, firing=reading.severity), RuleTransition(*key, True, reading.severity, reason)


def _reason(reading: RuleReading, since: int, for_s: float) -> tuple[Phrase, ...]:
    """Describe why a rule fires: the value, the limit, the start time and what to check next."""
    lasting = f", for {duration(for_s * 1000)}" if for_s else ""
    limit = f" (limit {reading.limit}{lasting})" if reading.limit else ""
    texts: list[Text] = [reading.saw, f"{limit}, since {iso(since)}."]
    if reading.cause:
        texts += [" The cause: ", reading.cause, "."]
    if reading.next:
        texts.append(f" Look at {reading.next}.")
    return to_phrases(*texts)


def _gone(key: Key, rules: Mapping[str, RuleConfig | None], servers: Collection[str]) -> str:
    """Return the reason why a rule no longer applies, or "" if it does and only its value is unknown."""
    rule, subject = key
    if rules.get(rule) is None:
        return "The rule is off."
    if subject and servers and subject not in servers:
        return "The server is not part of the ensemble any more."
    return ""
