"""Compare what zkdash said with what clients experienced. Nothing here, or in what it imports, uses zkdash's code."""

from __future__ import annotations

from collections.abc import Iterator

from tests.simulation.outcome import Finding, Outcome
from tests.simulation.paging import judge_paging
from tests.simulation.record import judge_record
from tests.simulation.spans import Spans
from tests.simulation.truth import ELECTION_S, Truth

_SETTLED_S = 30
_HOOK_FLAPPING_S = 80
"""While it's flapping, a hook only hears of an outage that lasts."""


def judge(outcome: Outcome) -> list[Finding]:
    if not outcome.ended_at:
        return outcome.errors

    truth = Truth(outcome)
    findings = {*outcome.errors, *judge_paging(outcome, truth), *judge_record(outcome, truth)}
    findings |= {*_judge_hook(outcome, truth), *_judge_statuses(outcome, truth)}
    findings = {finding._replace(at=min(finding.at, outcome.ended_at)) for finding in findings}
    return sorted(findings, key=lambda finding: (finding.at, finding))


def _judge_hook(outcome: Outcome, truth: Truth) -> Iterator[Finding]:
    """A script on LOST may restart servers, so it must run in each outage, and at no other time."""
    losses = [message for message in outcome.hook if message.data["kind"] == "firing"]
    outages = truth.unreachable.bridge(ELECTION_S).at_least(ELECTION_S)
    for loss in losses:
        if not any(outage.start < loss.at < truth.delay(outage.end, 20) for outage in outages):
            yield Finding("needless-lost", loss.at, f'the hook got "{loss.data["title"]}" without an outage')

    joined = truth.join_unnoticed(truth.unreachable, truth.stopped)
    for piece in (truth.out & truth.story) - truth.muted - truth.undeliverable:
        began_at = joined.find(piece.start).start
        may_flap = len(truth.unreachable.within(0, piece.start)) >= 3
        deadline = piece.start + (_HOOK_FLAPPING_S if may_flap else 30)
        if deadline < piece.end and not any(began_at < loss.at < deadline for loss in losses):
            yield Finding("missed-lost", deadline, f"the cluster was out {piece}, but the hook got no LOST")

    if not losses or not outages or truth.removals or len(truth.unreachable) >= 3:
        return
    messages = [message for message in outcome.hook if message.data["incidents"]]
    if truth.delay(max(outages).end, 40) in truth.story and messages[-1].data["kind"] != "resolved":
        yield Finding("missed-recovery", outcome.ended_at, "the hook's last message is no recovery")


def _judge_statuses(outcome: Outcome, truth: Truth) -> Iterator[Finding]:
    def has_been(fact: Spans, at: float) -> bool:
        return not Spans([(at - _SETTLED_S, at)]) - (fact - truth.stopped)

    for at, path, status in outcome.statuses:
        planned = truth.facts[f"planned {path}"]
        says = f"{status['level']}, {status['problem']}"
        claims_outage = status["impact"] in ("unavailable", "no-writes")
        if has_been(planned, at + 1) and status["level"] != "maintenance":
            yield Finding("wrong-status", at, f"the status is {says} during maintenance")
        if planned.within(at - 2, at):
            continue

        if status["level"] == "maintenance":
            yield Finding("wrong-status", at, f"the status is {says} without maintenance")
        if has_been(truth.down, at) and status["level"] != "critical":
            yield Finding("wrong-status", at, f"the status is {says}, but clients can't write")
        if has_been(~truth.unreachable, at) and claims_outage:
            yield Finding("wrong-status", at, f"the status is {says}, but clients can write")
        if has_been(truth.facts["exposed"] - truth.cut, at) and status["level"] == "ok":
            yield Finding("wrong-status", at, f"the status is {says}, but no fault tolerance is left")
