"""What follows from the facts of a story: what clients experienced, and when zkdash could know and say it."""

from __future__ import annotations

from dataclasses import dataclass
from functools import reduce
from operator import and_, or_

from tests.simulation.outcome import Outcome
from tests.simulation.spans import Span, Spans
from tests.simulation.stories import LONG_CALM_S, PATH_NAMES

OUT_S = 90
CLOSING_S = 40
"""How long the news of an outage may take while it's flapping, and that of its end."""
FLAP_CALM_S = 600
GROUP_INTERVAL_S = 300
ELECTION_S = 5
"""A shorter interruption is harmless."""
NOTICE_RECOVERY_S = 15
"""zkdash may miss a shorter recovery."""
_SYNC_LIMIT_S = 10
"""For so long, a leader goes on accepting known sessions after its followers have frozen."""


@dataclass
class ClusterTruth:
    """A path of the ensemble, or a neighbour on a server of its own, whose `path` is 0."""

    name: str
    path: int
    out: Spans
    unreachable: Spans
    watched: Spans
    muted: Spans
    ensemble_muted: Spans

    def has_name(self, name: str) -> bool:
        return name.endswith(self.name)  # a rename adds a prefix

    def may_flap(self, at: float) -> bool:
        return len(self.unreachable.within(0, at)) >= 3


class Truth:
    def __init__(self, outcome: Outcome) -> None:
        facts = self.facts = outcome.facts
        setup = outcome.setup
        self.story = Spans([(0, outcome.ended_at)])
        self.paths = range(1, setup.paths + 1)
        self.wants_proof = setup.pager_wants_proof
        self.reports_uptime = "mntr" in setup.words
        self.down = facts["down"]
        self.stalled = facts["stalled"]
        self.cut = facts["cut"]
        self.stopped = facts["stopped"]
        self.failures = [facts[f"server {number} failed"] for number in range(1, setup.voters + 1)]
        self.frozen = reduce(or_, (facts[f"server {number} frozen"] for number in range(1, setup.voters + 1)))

        self.unreachable = self.down | self.cut
        """zkdash can't tell a cut from an outage while it lasts, so it pages for both."""
        self.out = (self.down - facts["stalled"]) | self.cut
        still_led = facts["stalled"] | Spans((start, start + _SYNC_LIMIT_S) for start, _end in self.frozen)
        self.respites = Spans((end, end + 0.01) for _start, end in self.cut if end in still_led)
        """When a cut ends while writes hang, zkdash gets its session back: the level falls from out to stalled."""
        self.muted = self._for_all_paths("muted")
        self.planned = self._for_all_paths("planned")

        self.undeliverable = _add_pauses_of_retries(facts["refusing"]) | self.stopped
        """A refused message is retried after pauses that double."""
        self.clusters = [*map(self._describe_path, self.paths), *map(self._describe_neighbour, setup.neighbour_names)]
        trouble = [*self.failures, self.undeliverable, *(cluster.unreachable for cluster in self.clusters)]
        trouble += [facts[name] for name in ("pausing", "expiring", "kafka partly", "kafka out")]
        self.ends_with_long_calm = not reduce(or_, trouble).within(
            outcome.ended_at - LONG_CALM_S + 30, outcome.ended_at
        )

    def _describe_path(self, path: int) -> ClusterTruth:
        return ClusterTruth(
            PATH_NAMES[path - 1],
            path,
            out=self.out,
            unreachable=self.unreachable - self.respites,
            watched=self.facts[f"watched {path}"] & self.story,
            muted=self.facts[f"muted {path}"],
            ensemble_muted=self.muted,
        )

    def _describe_neighbour(self, name: str) -> ClusterTruth:
        down = self.facts[f"{name} down"]
        muted = self.facts["neighbours muted"]
        return ClusterTruth(name, 0, out=down, unreachable=down, watched=self.story, muted=muted, ensemble_muted=muted)

    def _for_all_paths(self, fact: str) -> Spans:
        return reduce(and_, (self.facts[f"{fact} {path}"] | ~self.facts[f"watched {path}"] for path in self.paths))

    def list_clusters(self, alerts: list[dict]) -> list[ClusterTruth]:
        names = [name for alert in alerts for name in alert["clusters"]]
        return [cluster for cluster in self.clusters if any(map(cluster.has_name, names))]

    def delay(self, at: float, seconds: float, blocked: Spans | None = None) -> float:
        """Return when zkdash has first been able to send for this long without a break."""
        free = Spans([(at, float("inf"))]) - self.undeliverable - (blocked or Spans())
        return next(iter(free.at_least(seconds)), Span(float("inf"), float("inf"))).start + seconds

    def join_unnoticed(self, trouble: Spans, blind: Spans, notice_s: float = NOTICE_RECOVERY_S) -> Spans:
        """Join spells of trouble if zkdash may have missed the recovery between them."""
        seen_calm = (~trouble - blind).at_least(notice_s)
        return ~Spans(calm for calm in ~trouble if seen_calm.within(*calm))


def _add_pauses_of_retries(refusals: Spans) -> Spans:
    """If a retry meets the next refusal, its pauses go on doubling."""
    spans = []
    for start, end in refusals:
        first_start = spans.pop()[0] if spans and start < spans[-1][1] else start
        spans.append((first_start, end + 1.2 * (end - first_start) + 3))
    return Spans(spans)
