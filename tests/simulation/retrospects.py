"""Ask "Was it ZooKeeper?" for random ranges, and judge the answers by docs/reference/verdict.md."""

import random
from collections.abc import Iterator

from tests.simulation.outcome import Finding, Outcome, Past
from tests.simulation.spans import Span, Spans
from tests.simulation.truth import Truth

_ROWS = ("outages", "elections", "sessions", "latency")
_RANGE_COUNT = 12
_EDGE_S = 3
"""Probes date a failure only to within this time."""
_CALM_MARGIN_S = 15
"""An edge that probes couldn't date is that of the session."""
_LATE_ALERT_S = 60
"""Only full probes show pauses and expired sessions."""
_SHORTEST_HANG_S = 8
"""A server that hangs for less may answer every probe and check in time."""
_LONG_GAP_S = 20
_RECONNECT_S = 30


def choose_ranges(outcome: Outcome, seed: int) -> list[Span]:
    """Half of them are close to a failure or a gap, and one is from before the cluster was added."""
    chance = random.Random(seed)
    troubles = outcome.facts["down"] | outcome.facts["cut"] | outcome.facts["stopped"]
    edges = [edge for span in troubles.within(0, outcome.ended_at) for edge in span]
    ranges = [Span(-3600, -60)]
    for number in range(_RANGE_COUNT):
        length_s = 10 * 100 ** chance.random()
        at = (
            chance.choice(edges) + chance.uniform(-30, 30)
            if edges and number % 2
            else chance.uniform(0, outcome.ended_at)
        )
        start = min(at - chance.random() * length_s, outcome.ended_at - 10)
        ranges.append(Span(start, min(start + length_s, outcome.ended_at)))
    return ranges


def judge_retrospects(outcome: Outcome, truth: Truth) -> Iterator[Finding]:
    unseen = truth.stopped | truth.cut | ~truth.story
    hangs = truth.frozen | truth.stalled
    down = Spans(span for span in truth.down if span.length >= _SHORTEST_HANG_S or not hangs.within(*span))
    harm = truth.down.widen(_CALM_MARGIN_S, _CALM_MARGIN_S)
    harm |= (truth.facts["pausing"] | truth.facts["expiring"]).widen(_CALM_MARGIN_S, _LATE_ALERT_S)
    may_be_unseen = (unseen | truth.frozen | truth.facts["disk full"]).widen(_CALM_MARGIN_S, _RECONNECT_S)

    for path, span, answer in outcome.retrospects:
        says = f'"{answer["title"]}" {span}: ' + " ".join(answer[row]["sentence"] for row in _ROWS)
        core = Spans([(span.start + _EDGE_S, span.end - _EDGE_S)])
        is_calm = not harm.within(*span)
        if answer["verdict"] == "no-sign" and down & core:
            yield Finding("trouble-denied", span.end, f"{says}, but clients couldn't write {next(iter(down & core))}")
        if answer["verdict"] == "no-sign" and (unseen & core).at_least(_LONG_GAP_S):
            yield Finding("gap-denied", span.end, f"{says}, but zkdash didn't see all of it")
        if answer["verdict"] == "trouble" and is_calm:
            is_misled = _has_cut_seemed_an_outage(outcome.past_by_path[path], truth, span)
            yield Finding("trouble-invented", span.end, f"{says}, but all was well", is_imprecise=is_misled)
        if answer["verdict"] == "partly-monitored" and is_calm and not may_be_unseen.within(*span):
            yield Finding("gap-invented", span.end, f"{says}, but zkdash saw all of it")


def _has_cut_seemed_an_outage(past: Past, truth: Truth, span: Span) -> bool:
    """A closed tunnel looks like stopped servers. `judge_record` decides whether zkdash could have known better."""
    blamed = Spans(record["span"] for record in past.records if record["fault"] == "ensemble")
    return bool((blamed & truth.cut).within(*span))
