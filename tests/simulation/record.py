"""Judge the outage records and the uptime by docs/reference/uptime.md."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise

from tests.simulation.outcome import Finding, Outcome, Past, Upkeep
from tests.simulation.spans import Spans
from tests.simulation.truth import Truth

_EDGE_S = 3
_GRACE_S = 5
"""How far a planned outage may reach beyond its maintenance."""
_MUST_RECORD_S = 12
_REVIEWED_AFTER_S = 70
_NOT_THE_SERVERS = ("link", "unreachable", "zkdash", "unknown")


def judge_record(outcome: Outcome, truth: Truth) -> Iterator[Finding]:
    for path, past in outcome.past_by_path.items():
        records = [record for record in past.records if record["impact"] != "app-unavailable"]
        yield from _compare_times(records, truth, path)
        yield from _compare_causes(records, truth)
        yield from _add_up(records, past)
    for upkeep in outcome.upkeeps:
        yield from _compare_pasts(upkeep, truth)
    yield from _judge_overruns(outcome, truth)


def _select(records: list[dict], *kinds: str) -> Spans:
    return Spans(record["span"] for record in records if record["kind"] in kinds)


def _compare_times(records: list[dict], truth: Truth, path: int) -> Iterator[Finding]:
    planned = truth.facts[f"planned {path}"]
    unseen = (truth.stopped | truth.cut).widen(after=15)
    downtime = _select(records, "downtime")
    recorded = _select(records, "downtime", "planned")
    real = (truth.down & truth.story) - unseen

    for outage in real.at_least(_MUST_RECORD_S):
        if not recorded.within(*outage):
            yield Finding("outage-missed", outage.end, f"clients couldn't write {outage}, but there is no record")
        elif missing := Spans([outage]) - recorded.widen(_EDGE_S, _EDGE_S):
            yield Finding("outage-misdated", outage.end, f"the record leaves out the time {next(iter(missing))}")

    for span in downtime - truth.unreachable.bridge(_EDGE_S).widen(_EDGE_S, _EDGE_S) - unseen:
        if truth.unreachable.within(span.start - 30, span.end + 30):
            yield Finding("outage-misdated", span.end, f"the record has downtime {span}, when clients could write")
        else:
            yield Finding("outage-invented", span.end, f"the record has downtime {span}, when all was well")

    slack_s = _EDGE_S + _GRACE_S
    for span in (_select(records, "planned") & real) - planned.widen(slack_s, slack_s) - downtime:
        yield Finding("maintenance-rewritten", span.end, f"the outage {span} counts as planned, but wasn't")
    for span in (downtime & planned).at_least(slack_s):
        yield Finding("maintenance-rewritten", span.end, f"the outage {span} was planned, but counts as downtime")

    for earlier, later in pairwise(record["span"] for record in records if record["kind"] != "disconnect"):
        if later.start < earlier.end - 0.1:
            yield Finding("records-overlap", later.start, f"one record lasts {earlier}, another {later}")


def _compare_causes(records: list[dict], truth: Truth) -> Iterator[Finding]:
    for record in records:
        span, cause = record["span"], record["cause"]
        down = truth.down.within(span.start - _EDGE_S, span.end)
        if record["kind"] == "own-fault" and "kept serving" in cause and down.at_least(_MUST_RECORD_S):
            yield Finding("outage-denied", span.end, f'"{cause}", but clients couldn\'t write {next(iter(down))}')
        if record["kind"] != "downtime":
            continue

        has_failure = any(failures.within(span.start - _EDGE_S, span.end) for failures in truth.failures)
        if not down and not has_failure and record["fault"] not in _NOT_THE_SERVERS:
            yield Finding("servers-blamed", span.end, f'"{cause}", but only zkdash was cut off {span}')
        if truth.down.at_least(30).within(*span) and not truth.frozen.within(*span) and "elected a leader" in cause:
            yield Finding("outage-called-election", span.end, f'"{cause}", but there was no quorum {span}')


def _add_up(records: list[dict], past: Past) -> Iterator[Finding]:
    uptime = past.uptime
    total_s = sum(uptime[part] for part in ("up", "down", "maintenance", "not_monitored"))
    if abs(total_s - uptime["span"].length) > 1:
        yield Finding("uptime-sum", past.at, f"the parts of {uptime['span'].length:.0f} s add up to {total_s:.0f} s")

    listed_s = _select(records, "downtime").within(*uptime["span"]).length
    if abs(listed_s - uptime["down"]) > _EDGE_S:
        text = f"the list has {listed_s:.0f} s of downtime, the month {uptime['down']:.0f} s"
        yield Finding("list-and-month-differ", past.at, text)


def _compare_pasts(upkeep: Upkeep, truth: Truth) -> Iterator[Finding]:
    before, after = upkeep.before, upkeep.after
    after_by_id = {record["id"]: record for record in after.records}
    for record in before.records:
        later = after_by_id.get(record["id"], {})
        is_final = record["span"].end < before.at - _REVIEWED_AFTER_S
        if is_final and any(later.get(name) != record[name] for name in ("kind", "span", "fault")):
            yield Finding("past-changed", before.at, f"{upkeep.step} has changed the record {record['span']}")

    past_ids = {alert["id"] for alert in before.alerts if alert["resolved_at"]}
    lost_count = len(past_ids - {alert["id"] for alert in after.alerts})
    if lost_count or after.expiry_count < before.expiry_count:
        text = f"{upkeep.step} has removed {lost_count} alerts, and {before.expiry_count - after.expiry_count} expiries"
        yield Finding("past-alerts-lost", before.at, text)

    is_under_review = truth.unreachable.within(before.at - _REVIEWED_AFTER_S, after.at)
    for part in () if is_under_review else ("maintenance", "down"):
        change_s = after.uptime[part] - before.uptime[part]
        if not -1 < change_s < after.uptime["span"].end - before.uptime["span"].end + 1:
            yield Finding("maintenance-rewritten", before.at, f"{upkeep.step} has changed {part} by {change_s:.0f} s")


def _judge_overruns(outcome: Outcome, truth: Truth) -> Iterator[Finding]:
    for outage in truth.down & truth.story:
        messages = [message for message in outcome.chat if outage.start < message.at < outage.end + 20]
        is_overrun = truth.planned.within(*outage).length > 20 and outage.start in truth.planned
        if is_overrun and messages and not any("maintenance" in message.data["text"].lower() for message in messages):
            text = f"the outage {outage} began as maintenance, but no message says so"
            yield Finding("overrun-unmentioned", outage.end, text)
