"""Judge the outage records and the uptime by docs/reference/uptime.md."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise

from tests.simulation.outcome import Finding, Outcome, Past, Upkeep
from tests.simulation.spans import Span, Spans
from tests.simulation.truth import Truth

_EDGE_S = 3
_STALL_EDGE_S = 6
"""Only the write check dates a stall, and it may need two rounds."""
_ROUGH_EDGE_S = 15
"""An edge that probes couldn't date is that of the session."""
_GRACE_S = 5
"""How far a planned outage may reach beyond its maintenance."""
_MUST_RECORD_S = 12
_CONNECTING_S = 10
"""After its start, zkdash doesn't count a cluster as monitored until it has connected or timed out."""
_REVIEW_S = 20
_REVIEWED_AFTER_S = 70
_OUTAGE_RULES = ("lost", "no-answer", "never-connected", "no-leader", "sync-timeout", "commit-timeout")
_NOT_THE_SERVERS = ("link", "unreachable", "zkdash", "unknown")


def judge_record(outcome: Outcome, truth: Truth) -> Iterator[Finding]:
    for path, past in outcome.past_by_path.items():
        records = [record for record in past.records if record["impact"] != "app-unavailable"]
        yield from _compare_times(records, truth, path)
        yield from _compare_causes(records, truth)
        yield from _add_up(records, past, truth, path)
    for upkeep in outcome.upkeeps:
        yield from _compare_pasts(upkeep, truth)
    yield from _judge_overruns(outcome, truth)


def _select(records: list[dict], *kinds: str) -> Spans:
    return Spans(record["span"] for record in records if record["kind"] in kinds)


def _compare_times(records: list[dict], truth: Truth, path: int) -> Iterator[Finding]:
    planned = truth.facts[f"planned {path}"]
    away = truth.stopped | truth.cut
    stalls_without_session = [stall for stall in truth.stalled if away.within(*stall)]
    unseen = (away | Spans((stall.end, stall.end + 0.01) for stall in stalls_without_session)).widen(after=15)
    downtime = _select(records, "downtime")
    recorded = _select(records, "downtime", "planned")
    real = (truth.down & truth.story) - unseen
    stall_starts = Spans((start, start + _STALL_EDGE_S) for start, _end in truth.stalled)
    stall_ends = Spans((end, end + _STALL_EDGE_S) for _start, end in truth.stalled)

    for outage in real.at_least(_MUST_RECORD_S):
        if not recorded.within(*outage):
            yield Finding("outage-missed", outage.end, f"clients couldn't write {outage}, but there is no record")
        elif missing := Spans([outage]) - recorded.widen(_EDGE_S, _EDGE_S) - stall_starts:
            text = f"the record leaves out the time {next(iter(missing))}"
            yield Finding("outage-misdated", outage.end, text, is_imprecise=_is_at_edges(missing, recorded))

    for span in downtime - truth.unreachable.bridge(_EDGE_S).widen(_EDGE_S, _EDGE_S) - unseen - stall_ends:
        if truth.unreachable.within(span.start - 30, span.end + 30):
            text = f"the record has downtime {span}, when clients could write"
            is_at_edge = _is_at_edges(Spans([span]), truth.unreachable)
            yield Finding("outage-misdated", span.end, text, is_imprecise=is_at_edge)
        else:
            yield Finding("outage-invented", span.end, f"the record has downtime {span}, when all was well")

    slack_s = _EDGE_S + _GRACE_S
    for span in (_select(records, "planned") - truth.stopped) - planned.widen(slack_s, slack_s) - downtime:
        yield Finding("maintenance-rewritten", span.end, f"the outage {span} counts as planned, but wasn't")
    for span in (downtime & planned).at_least(slack_s):
        yield Finding("maintenance-rewritten", span.end, f"the outage {span} was planned, but counts as downtime")

    for span in (record["span"] for record in records if record["span"].length < 0):
        yield Finding("outage-misdated", span.start, f"a record lasts {span}")
    for earlier, later in pairwise(record["span"] for record in records if record["kind"] != "disconnect"):
        if later.start < earlier.end - 0.1:
            yield Finding("records-overlap", later.start, f"one record lasts {earlier}, another {later}")


def _is_at_edges(difference: Spans, outages: Spans) -> bool:
    """Return whether it only moves the start or the end of an outage by seconds. A hole in one does more."""
    is_inside = bool(difference & outages.bridge(2 * _ROUGH_EDGE_S))
    return not is_inside and not difference - outages.widen(_ROUGH_EDGE_S, _ROUGH_EDGE_S)


def _compare_causes(records: list[dict], truth: Truth) -> Iterator[Finding]:
    uninterrupted = _select(records, "downtime", "planned", "own-fault")
    for record in records:
        span, cause = record["span"], record["cause"]
        span = uninterrupted.find(span.start) or span  # the parts on both sides of a maintenance's edge have one cause
        down = truth.down.within(span.start - _EDGE_S, span.end)
        denies_outage = record["kind"] == "own-fault" and record["fault"] == "link"
        if denies_outage and down.at_least(max(_MUST_RECORD_S, record["span"].length / 8)).within(*record["span"]):
            yield Finding("outage-denied", span.end, f'"{cause}", but clients couldn\'t write {next(iter(down))}')
        if "never stopped" in cause and down and not truth.frozen.within(*span) and not truth.stalled.within(*span):
            yield Finding("outage-denied", span.end, f'"{cause}", but it was down {next(iter(down))}')
        if record["kind"] != "downtime":
            continue

        has_failure = any(failures.within(span.start - _EDGE_S, span.end) for failures in truth.failures)
        is_brief_and_early = span.start < 60 and span.length < 10  # servers start with the story
        is_new = is_brief_and_early or truth.down.within(span.start - 60, span.start)
        is_new_standalone = len(truth.failures) == 1 and is_new
        has_counters = not is_new_standalone and not truth.stopped.within(*span)  # a restart forgets them
        is_cut_again = any(
            truth.cut.within(end + 1, end + _REVIEW_S) for _start, end in truth.cut if span.start < end < span.end
        )
        is_review_cut_short = is_cut_again or (truth.stopped | truth.cut).within(span.end + 1, span.end + _REVIEW_S)
        fails_before_first_probe = any(failures.within(span.end, span.end + 1) for failures in truth.failures)
        has_evidence = (truth.reports_uptime or has_counters) and not (is_review_cut_short or fails_before_first_probe)
        if not down and not has_failure and record["fault"] not in _NOT_THE_SERVERS:
            text = f'"{cause}", but only zkdash was cut off {span}'
            yield Finding("servers-blamed", span.end, text, is_imprecise=not has_evidence)
        seen_down = truth.down - truth.stopped.widen(after=_EDGE_S)
        names_election = "elected a leader" in cause or "leader was elected" in cause
        if seen_down.at_least(30).within(*span) and not truth.frozen.within(*span) and names_election:
            yield Finding("outage-called-election", span.end, f'"{cause}", but there was no quorum {span}')

        is_partition = truth.facts["partitioned"].within(*span).at_least(_MUST_RECORD_S) and not has_failure
        is_seen = not (truth.stopped | truth.cut | truth.stalled).within(span.start - _EDGE_S, span.end)
        if is_partition and is_seen and record["fault"] != "election":
            yield Finding("partition-misnamed", span.end, f"the fault is {record['fault']}, but all servers were up")


def _add_up(records: list[dict], past: Past, truth: Truth, path: int) -> Iterator[Finding]:
    uptime = past.uptime
    total_s = sum(uptime[part] for part in ("up", "down", "maintenance", "not_monitored"))
    if abs(total_s - uptime["span"].length) > 1:
        yield Finding("uptime-sum", past.at, f"the parts of {uptime['span'].length:.0f} s add up to {total_s:.0f} s")

    downtime = _select(records, "downtime")
    unmonitored_s = sum(record["not_monitored"] for record in records if record["kind"] == "downtime")
    listed_s = downtime.within(*uptime["span"]).length - unmonitored_s
    if abs(listed_s - uptime["down"]) > 1:
        text = f"the list has {listed_s:.0f} s of downtime, the month {uptime['down']:.0f} s"
        yield Finding("list-and-month-differ", past.at, text)

    watched = truth.story - truth.stopped - _select(records, "own-fault")
    planned = ((truth.facts[f"planned {path}"] | _select(records, "planned")) & watched) - downtime
    connecting = truth.stopped.widen(after=_CONNECTING_S) & (truth.unreachable | truth.frozen).widen(
        after=_CONNECTING_S
    )
    planned_s = planned.length
    if not (planned - connecting).length - _EDGE_S <= uptime["maintenance"] <= planned_s + _EDGE_S:
        text = f"{planned_s:.0f} s were planned, but the month has {uptime['maintenance']:.0f} s of maintenance"
        yield Finding("maintenance-rewritten", past.at, text)


def _compare_pasts(upkeep: Upkeep, truth: Truth) -> Iterator[Finding]:
    before, after = upkeep.before, upkeep.after
    uninterrupted = _select(before.records, "downtime", "planned", "own-fault")
    after_by_id = {record["id"]: record for record in after.records}
    for record in before.records:
        later = after_by_id.get(record["id"], {})
        is_final = (uninterrupted.find(record["span"].start) or record["span"]).end < before.at - _REVIEWED_AFTER_S
        if is_final and any(
            later.get(name) != record[name] for name in ("kind", "span", "title", "fault", "cause", "not_monitored")
        ):
            yield Finding("past-changed", before.at, f"{upkeep.step} has changed the record {record['span']}")

    lost_count = len(_list_past_alerts(before) - _list_past_alerts(after))
    if lost_count or after.expiry_count < before.expiry_count:
        text = f"{upkeep.step} has changed {lost_count} alerts, or removed expired sessions"
        yield Finding("past-alerts-lost", before.at, text)

    is_under_review = truth.unreachable.within(before.at - _REVIEWED_AFTER_S, after.at)
    for part in () if is_under_review else ("maintenance", "down"):
        change_s = after.uptime[part] - before.uptime[part]
        if not -1 < change_s < after.uptime["span"].end - before.uptime["span"].end + 1:
            yield Finding("maintenance-rewritten", before.at, f"{upkeep.step} has changed {part} by {change_s:.0f} s")


def _list_past_alerts(past: Past) -> set[tuple[int, int]]:
    """Return the id of each, and how many clusters it was about: their names may change."""
    return {(alert["id"], len(alert["clusters"])) for alert in past.alerts if alert["resolved_at"]}


def _judge_overruns(outcome: Outcome, truth: Truth) -> Iterator[Finding]:
    def is_about(alert: dict, outage: Span) -> bool:
        is_own = alert["rule"] in _OUTAGE_RULES and alert["cluster"] not in outcome.setup.neighbour_names
        return is_own and outcome.to_story_time(alert["resolved_at"]) > outage.start

    for outage in truth.down & truth.story:
        until = min([outage.end + 20, *(later.start for later in truth.unreachable if later.start > outage.end)])
        messages = [message for message in outcome.chat if outage.start < message.at < until]
        messages = [each for each in messages if any(is_about(alert, outage) for alert in each.data["incidents"])]
        is_overrun = truth.planned.within(*outage).length > 20 and outage.start in truth.planned
        if is_overrun and messages and not any("maintenance" in message.data["text"].lower() for message in messages):
            text = f"the outage {outage} began as maintenance, but no message says so"
            yield Finding("overrun-unmentioned", outage.end, text)
