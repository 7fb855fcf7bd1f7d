"""Answer "Was it ZooKeeper?" for a time range, from what is stored about it. Pure. Times are UTC ms.

Sentences have their times in ISO 8601, which pages show in the reader's time zone.
"""

import enum
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from zkdash.common.clock import format_duration, format_iso_time
from zkdash.common.words import as_sentence, capitalise, count, first_sentence, listed
from zkdash.features.sessions.verdict import LossKind
from zkdash.features.timeline.leadership import Leadership
from zkdash.features.timeline.retrospect_facts import (
    KINDS_CAUSED_BY_ZOOKEEPER,
    Expiries,
    Facts,
    SimilarRecords,
)
from zkdash.status.outages import Outage
from zkdash.status.story import FaultLocation
from zkdash.status.uptime import Period, intersect_periods, subtract_periods
from zkdash.store.outages import OutageKind
from zkdash.web.components.outage_kinds import is_election
from zkdash.web.core.formatting import format_value

MAX_HARMLESS_GAP_MS = 10_000
"""A restart of zkdash leaves such a gap. An election in it would still show."""
MAX_HARMLESS_DISCONNECT_MS = 3_000
_PROVEN_FAULTS = (FaultLocation.ENSEMBLE, FaultLocation.ELECTION)
_UNEXPLAINED_FAULTS = (FaultLocation.UNKNOWN, FaultLocation.UNREACHABLE)
_OUT_OF_REACH = "Servers didn't respond for a while, so ZooKeeper may have had trouble."
_UNSEEN_ELECTIONS = "Elections may have gone unseen."
_UNSEEN_EXPIRIES = "Expired sessions may have gone unseen."
_CAUSE_BY_LOSS_KIND = {
    LossKind.SERVER: "a server's failure",
    LossKind.ELECTION: "an election",
    LossKind.ENSEMBLE: "an outage",
    LossKind.LIMIT: "the connection limit",
    LossKind.CLIENT: "the client",
    LossKind.NETWORK: "the clients' network",
    LossKind.TIMEOUT: "a short session timeout",
}


class RangeVerdict(enum.StrEnum):
    TROUBLE = "trouble"
    PARTLY_MONITORED = "partly-monitored"
    NO_SIGN = "no-sign"


class RowOutcome(enum.StrEnum):
    TROUBLE = "trouble"
    UNKNOWN = "unknown"
    FINE = "fine"


@dataclass(frozen=True, slots=True)
class Finding:
    """One row. `text` and `when` are what was found, and `evidence` is the path of the page that shows it."""

    outcome: RowOutcome
    text: str
    when: str = ""
    context: Sequence[str] = ()
    evidence: str = ""
    doubt: str = ""
    """If the outcome is unknown: a sentence that limits the verdict."""

    @property
    def text_with_time(self) -> str:
        return f"{self.text} {self.when}".strip()

    @property
    def sentence(self) -> str:
        return " ".join(f"{part}." for part in (self.text_with_time, *self.context))


@dataclass(frozen=True, slots=True, kw_only=True)
class Retrospect:
    facts: Facts
    verdict: RangeVerdict
    title: str
    remark: str
    """What the title doesn't cover; may be empty."""
    outages: Finding
    elections: Finding
    sessions: Finding
    latency: Finding


def judge_range(facts: Facts) -> Retrospect:
    outages, elections = _judge_outages(facts), _judge_elections(facts)
    sessions, latency = _judge_sessions(facts), _judge_latency(facts)

    if RowOutcome.TROUBLE in (outages.outcome, elections.outcome, sessions.outcome, latency.outcome):
        verdict, title, remark = RangeVerdict.TROUBLE, "ZooKeeper had trouble", ""
    elif outages.outcome is RowOutcome.UNKNOWN:
        verdict, title, remark = RangeVerdict.PARTLY_MONITORED, _name_partial_knowledge(facts), outages.doubt
    else:
        doubts = [each.doubt for each in (elections, sessions, latency) if each.doubt]
        verdict, title, remark = RangeVerdict.NO_SIGN, "No sign of trouble", " ".join(doubts)

    return Retrospect(
        facts=facts,
        verdict=verdict,
        title=title,
        remark=remark,
        outages=outages,
        elections=elections,
        sessions=sessions,
        latency=latency,
    )


def _name_partial_knowledge(facts: Facts) -> str:
    if facts.may_lack_records:
        return "Not known yet"
    return "Only partly monitored" if facts.monitored else "Not monitored"


def _admit(text: str, *context: str, doubt: str) -> Finding:
    return Finding(RowOutcome.UNKNOWN, text, context=context, doubt=doubt)


def has_long_gap(window: Period, monitored: Sequence[Period], now: int) -> bool:
    """`monitored` must reach beyond the window by twice MAX_HARMLESS_GAP_MS, because a gap counts as a whole."""
    margin_ms = 2 * MAX_HARMLESS_GAP_MS
    gaps = subtract_periods([Period(window.start - margin_ms, min(window.end + margin_ms, now))], monitored)
    long_gaps = [gap for gap in gaps if gap.end - gap.start > MAX_HARMLESS_GAP_MS]
    unseen_ms = sum(gap.end - gap.start for gap in intersect_periods([window], gaps))
    return bool(intersect_periods([window], long_gaps)) or 2 * unseen_ms >= window.end - window.start


# Quorum and outages


def list_failures(facts: Facts) -> list[SimilarRecords]:
    """Return the records in which clients are known to have been unable to use ZooKeeper, planned or not."""
    return [each for each in facts.records if _is_failure(each.longest) and _was_seen(each, facts)]


def _was_seen(records: SimilarRecords, facts: Facts) -> bool:
    """An outage continues across a restart of zkdash, although the cluster may have been back in between."""
    outage = records.longest
    if records.count > 1 or not outage.has_monitoring_gap:
        return True
    return bool(intersect_periods([Period(outage.started_at, outage.end_as_of(facts.now))], facts.monitored))


def list_unproven(facts: Facts) -> list[SimilarRecords]:
    """Return the records in which zkdash couldn't reach ZooKeeper, and nothing shows whether others could."""
    return [each for each in facts.records if _is_unproven(each.longest, facts.now)]


def _is_failure(record: Outage) -> bool:
    if record.is_own_fault or record.kind is OutageKind.NOT_AN_OUTAGE:
        return False
    if record.is_disconnect:  # it was over within zkdash's session timeout
        return record.fault is FaultLocation.ENSEMBLE
    return not record.is_only_unreachable or record.fault in _PROVEN_FAULTS


def _is_unproven(record: Outage, now: int) -> bool:
    if record.is_own_fault or record.kind is OutageKind.NOT_AN_OUTAGE or _is_failure(record):
        return False
    if not record.is_disconnect:
        return True
    is_brief = not record.is_ongoing and record.duration_ms(now) <= MAX_HARMLESS_DISCONNECT_MS
    return record.fault in _UNEXPLAINED_FAULTS and not is_brief


def _judge_outages(facts: Facts) -> Finding:
    gap = _describe_gaps(facts)
    long_gaps = [gap.text_with_time] if gap and facts.has_long_gap and not facts.may_lack_records else []
    if failures := list_failures(facts):
        doubts = count_records([each for each in list_unproven(facts) if not each.longest.is_disconnect])
        others = [f"Also unreachable {count(doubts, 'time')}"] if doubts else []
        return _describe_worst(failures, facts.now, RowOutcome.TROUBLE, [*others, *long_gaps])
    if unproven := list_unproven(facts):
        return replace(_describe_worst(unproven, facts.now, RowOutcome.UNKNOWN, long_gaps), doubt=_OUT_OF_REACH)
    if facts.may_lack_records:
        return _admit("None recorded", doubt="Outages may be missing until zkdash has caught up with its database.")
    if silence := facts.leadership.silence:
        return Finding(
            RowOutcome.UNKNOWN,
            f"{silence.server} stopped responding",
            when=f"at {format_iso_time(silence.began_at)}",
            context=["Writes depend on this server, and nothing shows whether they continued", *long_gaps],
            evidence=facts.link_to_timeline("events"),
            doubt=_OUT_OF_REACH,
        )

    if facts.without_majority:
        return Finding(
            RowOutcome.UNKNOWN,
            "Too few servers responded for a quorum",
            when=f"at {format_iso_time(facts.without_majority[0].start)}",
            context=["Writes may have hung", *long_gaps],
            evidence=facts.link_to_timeline("events"),
            doubt=_OUT_OF_REACH,
        )

    mentions = _list_mentions(facts)
    if gap and long_gaps:
        return replace(gap, context=[*gap.context, *mentions])
    if gap:
        return Finding(RowOutcome.FINE, "No outage", context=[*mentions, gap.text_with_time])
    had_quorum = facts.leadership.leader and not facts.records and not facts.leadership.elections
    return Finding(RowOutcome.FINE, "Quorum throughout" if had_quorum else "No outage", context=mentions)


def _describe_worst(records: Sequence[SimilarRecords], now: int, outcome: RowOutcome, more: Sequence[str]) -> Finding:
    worst = max((each.longest for each in records), key=lambda each: (not each.is_disconnect, each.duration_ms(now)))
    title = worst.title
    if worst.is_disconnect:
        title = "Not serving" if outcome is RowOutcome.TROUBLE else "Disconnected"

    started = format_iso_time(worst.started_at)
    text, when = f"{title} for {format_duration(worst.duration_ms(now))}", f"at {started}"
    if worst.is_ongoing:
        text, when = title, f"since {started}"

    context = []
    if (number := count_records(records)) > 1:
        context.append(f"The longest of {number:,} {'outages' if outcome is RowOutcome.TROUBLE else 'disconnects'}")
    if worst.kind is OutageKind.PLANNED:
        context.append("Planned")
    if outcome is RowOutcome.UNKNOWN:
        context.append("Nothing shows whether other clients were affected")
    elif worst.cause:
        context.append(first_sentence(worst.cause))
    return Finding(outcome, text, when=when, context=[*context, *more], evidence=f"/timeline/outages/{worst.id}")


def count_records(records: Sequence[SimilarRecords]) -> int:
    return sum(each.count for each in records)


def _describe_gaps(facts: Facts) -> Finding | None:
    """The words don't change while a range that ends now moves on."""
    if not facts.monitored:
        return _admit("Not monitored", doubt="zkdash has no record of this time.")
    if not facts.gaps:
        return None

    longest = max(facts.gaps, key=lambda gap: gap.end - gap.start)
    text, when = "Not monitored", f"from {format_iso_time(longest.start)}"
    if longest.start == facts.window.start:
        when = f"until {format_iso_time(longest.end)}"
    elif longest.end == facts.window.end:
        when += " on"
    else:
        text += f" for {format_duration(longest.end - longest.start)}"
    if facts.gaps[1:]:
        when += f", and {count(len(facts.gaps) - 1, 'other time')}"
    return replace(_admit(text, "No outage in the rest", doubt="No sign of trouble in the rest."), when=when)


def _list_mentions(facts: Facts) -> list[str]:
    """Return what doesn't count as trouble, but may be what somebody is looking for."""
    mentions = []
    if earlier := [each for each in facts.just_before if _is_failure(each) or each.is_downtime]:
        ended_at = max(each.end_as_of(facts.now) for each in earlier)
        mentions.append(f"An outage ended just before, at {format_iso_time(ended_at)}")
    if denied := [each for each in facts.records if each.longest.kind is OutageKind.NOT_AN_OUTAGE]:
        mentions.append(f"{count(count_records(denied), 'record is', 'records are')} marked as not an outage")
    if any(each.longest.is_disconnect and each.longest.fault in _UNEXPLAINED_FAULTS for each in facts.records):
        mentions.append("zkdash was briefly disconnected for an unknown reason")
    was_cut_off = any(each.longest.is_own_fault for each in facts.records)
    if not facts.monitored or was_cut_off:
        return mentions

    if facts.down_servers:
        mentions.append(f"{_name_servers(facts.down_servers)} down")
    if facts.silent_servers:
        mentions.append(f"{_name_servers(facts.silent_servers)} unresponsive, which can hold up clients")
    return mentions


def _name_servers(servers: Sequence[str]) -> str:
    return f"{listed(servers, 3)} {'were' if servers[1:] else 'was'}"


# Elections


def count_elections(facts: Facts) -> int:
    """If probes don't reach the leader, the disconnects of zkdash's session may still show elections."""
    disconnects = [each for each in facts.records if is_election(each.longest)]
    return len(facts.leadership.elections) or count_records(disconnects)


def _judge_elections(facts: Facts) -> Finding:
    leadership = facts.leadership
    if number := count_elections(facts):
        return _describe_elections(number, leadership, evidence=facts.link_to_timeline("elections"))
    if not facts.monitored:
        return _admit("Not checked", doubt=_UNSEEN_ELECTIONS)
    if leadership.is_standalone:
        return Finding(RowOutcome.FINE, "None", context=["A standalone server has no elections"])
    if leadership.has_undated_election:
        reason = "A leader was elected while zkdash wasn't monitoring, perhaps in this range"
        return _admit("None recorded", reason, doubt=_UNSEEN_ELECTIONS)
    if not leadership.leader:
        return _admit("None recorded", "zkdash saw no leader", doubt=_UNSEEN_ELECTIONS)
    if facts.may_lack_records or list_unproven(facts):
        return _admit("None recorded", doubt=_UNSEEN_ELECTIONS)

    led = f"{leadership.leader} was the leader"
    if not facts.has_long_gap:
        return Finding(RowOutcome.FINE, "None", context=[] if list_failures(facts) else [led])
    if leadership.has_same_epoch_across(Period(facts.gaps[0].start, facts.gaps[-1].end)):
        return Finding(RowOutcome.FINE, "None", context=["The epoch was the same before and after the gap"])
    return _admit("None recorded", f"{led} while zkdash was monitoring", doubt=_UNSEEN_ELECTIONS)


def _describe_elections(number: int, leadership: Leadership, evidence: str) -> Finding:
    text = ("At least " if leadership.may_have_more else "") + count(number, "election")
    if not leadership.elections:
        return Finding(RowOutcome.TROUBLE, text, context=["All clients had to reconnect"], evidence=evidence)

    last = leadership.elections[-1]
    when = f"{'before' if last.was is None else 'at'} {format_iso_time(last.began_at)}"
    return Finding(
        RowOutcome.TROUBLE,
        text,
        when=when if number == 1 else f"(the last {when})",
        context=[f"{last.server} became the leader, and all clients had to reconnect"],
        evidence=evidence,
    )


# Expired sessions


def count_caused_by_zookeeper(expiries: Expiries) -> int:
    return sum(expiries.count_by_kind.get(kind, 0) for kind in KINDS_CAUSED_BY_ZOOKEEPER)


def _judge_sessions(facts: Facts) -> Finding:
    expiries = facts.expiries
    total, caused = sum(expiries.count_by_kind.values()), count_caused_by_zookeeper(expiries)
    unchecked = _describe_unchecked_sessions(facts)
    if not total:
        none = "None caused by ZooKeeper" if expiries.is_for_team else "None"
        return unchecked or Finding(RowOutcome.FINE, none)

    causes = _list_causes(expiries.count_by_kind)
    finding = Finding(RowOutcome.FINE, f"{total:,} expired", context=causes, evidence=expiries.evidence)
    if caused:
        return replace(finding, outcome=RowOutcome.TROUBLE)
    if LossKind.UNKNOWN in expiries.count_by_kind:
        return replace(finding, outcome=RowOutcome.UNKNOWN, doubt="Sessions expired for an unknown reason.")
    if unchecked:
        context = [*causes, "Others may have gone unseen"]
        return replace(finding, outcome=RowOutcome.UNKNOWN, context=context, doubt=_UNSEEN_EXPIRIES)
    return finding


def _list_causes(count_by_kind: Mapping[LossKind, int]) -> list[str]:
    causes = []
    for kind in (*_CAUSE_BY_LOSS_KIND, LossKind.UNKNOWN):
        if number := count_by_kind.get(kind):
            cause = "for an unknown reason" if kind is LossKind.UNKNOWN else f"because of {_CAUSE_BY_LOSS_KIND[kind]}"
            causes.append(f"{number:,} {cause}" if len(count_by_kind) > 1 else capitalise(cause))
    return causes


def _describe_unchecked_sessions(facts: Facts) -> Finding | None:
    """Whether sessions were checked isn't stored: only the present process knows since when it has checked them."""
    visibility = facts.expiries.visibility
    if not facts.monitored:
        return _admit("Not checked", doubt=_UNSEEN_EXPIRIES)
    if visibility.checked_since is None:
        check = visibility.losses_check
        reason = "The servers don't allow the command dump" if check.missing_words else as_sentence(check.reason)
        if visibility.is_prevented_by_servers and not visibility.has_only_counts:
            return _admit("Not checked", reason, doubt="Expired sessions weren't checked.")
        return _admit("None recorded", reason, doubt=_UNSEEN_EXPIRIES)
    if visibility.checked_since > facts.window.start:
        reason = f"Only known to be complete since {format_iso_time(visibility.checked_since)}"
        return _admit("None recorded", reason, doubt=_UNSEEN_EXPIRIES)
    return _admit("None recorded", doubt=_UNSEEN_EXPIRIES) if facts.has_long_gap else None


# Latency


def _judge_latency(facts: Facts) -> Finding:
    measured = _judge_measurements(facts)
    if not facts.slowness_alerts or not facts.monitored:
        return measured

    first = facts.slowness_alerts[0]
    others = ["There were more alerts about slowness"] if facts.slowness_alerts[1:] else []
    latency = [] if facts.latency is None else [f"Latency of up to {_format_ms(facts.latency.peak_ms)}"]
    return Finding(
        RowOutcome.TROUBLE,
        first.title,
        when=f"at {format_iso_time(first.began_at)}",
        context=[*others, *latency],
        evidence=f"/alerts/incidents/{first.id}",
    )


def _judge_measurements(facts: Facts) -> Finding:
    latency = facts.latency
    if latency is None:
        return _admit("Not measured", doubt="Latency wasn't measured.")

    context = ["No usual value yet" if latency.usual_ms is None else f"Usually {_format_ms(latency.usual_ms)}"]
    finding = Finding(
        RowOutcome.FINE,
        f"Up to {_format_ms(latency.peak_ms)}",
        when="while monitored" if facts.has_long_gap else "",
        context=context,
        evidence=facts.link_to_charts(),
    )
    if not latency.is_high(latency.peak_ms):
        return finding

    averages = f"averages of {format_duration(latency.slowest.length_ms)}"
    if latency.usual_ms is None:
        return replace(finding, outcome=RowOutcome.UNKNOWN, doubt="Latency was high, but that may be usual here.")
    if not latency.is_high(latency.slowest.average_ms):
        context.append(f"Too brief to raise the {averages}")
        return replace(finding, outcome=RowOutcome.UNKNOWN, context=context, doubt="Latency was briefly high.")
    slowest = f"Slowest around {format_iso_time(latency.slowest.start)}, by {averages}"
    return replace(finding, outcome=RowOutcome.TROUBLE, when="", context=[*context, slowest])


def _format_ms(value_ms: float) -> str:
    return format_value(round(value_ms, 1 if value_ms < 10 else 0), "ms") if value_ms >= 0.05 else "0.1 ms"
