"""What rules know about an ensemble after a round of probes."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import cached_property

from zkdash.common.spans import MINUTE_MS
from zkdash.config.rules import RuleConfig
from zkdash.ensemble.samples import Counters, Sample
from zkdash.ensemble.verdict import EnsembleStatus, Health
from zkdash.rules.interruptions import Interruptions
from zkdash.rules.rule import Evaluation, Evaluations

WINDOW_MS = 5 * MINUTE_MS
_MAX_SAMPLE_AGE_MS = 120_000
"""Older values count as unknown."""
_TIME_TO_RECOGNISE_BALANCER_MS = 10_000
"""Until then, the counters of two servers behind one address look like one that has grown."""
ELECTION_COUNTERS = ("cnt_election_time", "election_time_count", "looking_count", "quit_leading_due_to_disloyal_voter")


@dataclass(frozen=True, slots=True)
class CounterGrowth:
    """How much a counter of a server has grown, and for how long it was observed."""

    server: str
    growth: float
    observed_ms: int


@dataclass(frozen=True)
class Probes:
    """An ensemble at the time `now` (UTC ms), with the recent values of its servers' counters.

    `interruptions` is None if the ensemble hasn't been watched before.
    """

    status: EnsembleStatus
    counters: Counters
    now: int
    interruptions: Interruptions | None = None

    @property
    def watched_ms(self) -> int:
        """How long this process has watched the ensemble."""
        return 0 if self.interruptions is None else self.now - self.interruptions.since

    @property
    def has_verdict(self) -> bool:
        return self.status.verdict.health not in (Health.UNKNOWN, Health.NOT_PROBED)

    @cached_property
    def servers(self) -> list[str]:
        """The servers whose values can be judged. Behind a load balancer, each may come from another one."""
        return [server.name for server in self.status.servers if not server.balanced]

    @cached_property
    def fresh_samples(self) -> Mapping[str, Sample]:
        """The last full sample of each server that is still answering."""
        samples = {}
        for server, full_sample in self.status.full_samples.items():
            latest = self.status.samples.get(server)
            if latest is not None and latest.ok and full_sample.ok and self.now - full_sample.at <= _MAX_SAMPLE_AGE_MS:
                samples[server] = full_sample
        return samples

    @cached_property
    def elections(self) -> list[CounterGrowth]:
        """The known growth of all counters of elections."""
        elections = []
        for server in self.servers:
            for counter in ELECTION_COUNTERS:
                growth, observed_ms = self.counters.compute_growth(server, counter, WINDOW_MS, self.now)
                may_be_balancer = len(self.status.servers) == 1 and observed_ms < _TIME_TO_RECOGNISE_BALANCER_MS
                if growth is not None and not may_be_balancer:
                    elections.append(CounterGrowth(server, growth, observed_ms))
        return elections


Condition = Callable[[Probes, RuleConfig], Evaluations]


def for_whole_cluster(evaluate: Callable[[Probes], Evaluation]) -> Condition:
    """Return the condition of a rule about the whole cluster."""
    return lambda probes, _settings: {"": evaluate(probes)}


def for_each_server(evaluate: Callable[[Probes, str, RuleConfig], Evaluation]) -> Condition:
    """Return the condition of a rule about single servers."""
    return lambda probes, settings: {server: evaluate(probes, server, settings) for server in probes.servers}
