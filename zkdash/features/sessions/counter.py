"""How many sessions have expired by the servers' counters, for when zkdash can't see which ones. No I/O."""

from __future__ import annotations

import math
from collections import defaultdict, deque
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from zkdash.common.words import count
from zkdash.ensemble.samples import Sample, compute_counter_increase
from zkdash.features.sessions.known import EXPIRED, SESSION_RETENTION_MS
from zkdash.features.sessions.verdict import Finding, LossKind
from zkdash.store.rows import to_storable_text

EPHEMERALS = "ephemerals_count"
COMPARED_INTERVALS = 8
"""How many intervals between full probes show whether sessions expire at a steady pace."""
STEADY_INTERVALS = 2
"""In how many of them sessions must have expired."""
MAX_GAP_IN_LOSS_MS = 60_000
"""Sessions that expire with shorter pauses are one loss."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Expiries:
    """How many sessions a server has ended between two times (UTC ms)."""

    server: str
    number: int
    since: int
    until: int
    seem_harmless: bool


class ExpiryCounter:
    """Compares the full samples of an ensemble's servers. The leader counts all sessions except local ones."""

    def __init__(self) -> None:
        self._last: dict[str, Sample] = {}
        self._recent: dict[str, deque[int]] = defaultdict(lambda: deque(maxlen=COMPARED_INTERVALS))

    def skip(self, samples: Iterable[Sample]) -> None:
        """Count from these samples on, because earlier losses are known in another way."""
        self._last |= {sample.server: sample for sample in samples if has_counter(sample)}

    def hold(self, samples: Iterable[Sample]) -> None:
        """Keep counting from the last samples, until it's clear whether the counter is needed."""
        self.skip([sample for sample in samples if sample.server not in self._last])

    def count(self, samples: Iterable[Sample]) -> list[Expiries]:
        """Return the sessions that have expired since the last samples."""
        all_expiries = []
        for sample in filter(has_counter, samples):
            before = self._last.get(sample.server, sample)
            self._last[sample.server] = sample
            if before.at == sample.at:
                continue

            number = int(compute_counter_increase(before.metrics[EXPIRED], sample.metrics[EXPIRED]))
            if number:
                seem_harmless = self._seem_harmless(number, before, sample)
                expiries = Expiries(
                    server=sample.server, number=number, since=before.at, until=sample.at, seem_harmless=seem_harmless
                )
                all_expiries.append(expiries)
            self._recent[sample.server].append(number)
        return all_expiries

    def _seem_harmless(self, number: int, before: Sample, after: Sample) -> bool:
        """Return whether they look like health checks, which come at a steady pace and own no ephemeral znodes."""
        if EPHEMERALS not in after.metrics or before.metrics.get(EPHEMERALS) != after.metrics[EPHEMERALS]:
            return False
        earlier = [number for number in self._recent[after.server] if number]
        return len(earlier) >= STEADY_INTERVALS and number <= 2 * min(earlier) + 1


def has_counter(sample: Sample) -> bool:
    """Return whether a server counts expired sessions, as ZooKeeper does since 3.6."""
    total = sample.metrics.get(EXPIRED, math.nan)
    return sample.ok and 0 <= total < 1 << 53


def add_to_row(
    cluster: str, expiries: Expiries, stored: Mapping[int, Mapping[str, Any]], *, is_refused: bool
) -> tuple[int, dict[str, Any]]:
    """Return the id of the stored loss that these expiries continue, 0 for none, and its new row."""
    kind = LossKind.NOT_CLOSED if expiries.seem_harmless else LossKind.UNKNOWN
    identity = {"kind": kind.value, "finding": Finding.ONLY_COUNTED.value, "subject": to_storable_text(expiries.server)}
    continued_after = expiries.since - (SESSION_RETENTION_MS if expiries.seem_harmless else MAX_GAP_IN_LOSS_MS)

    loss_id = 0
    row: dict[str, Any] = {**identity, "cluster": cluster, "first": expiries.since, "number": 0, "announced": ""}
    for stored_id, earlier in stored.items():
        if earlier["last"] >= continued_after and identity.items() <= earlier.items():
            loss_id = stored_id
            row |= {name: earlier[name] for name in ("first", "number", "announced")}

    number = row["number"] + expiries.number
    # It's stored, so it gives no advice: that may have been followed by the time somebody reads it.
    reason = "dump wasn't allowed, so it's not known whose" if is_refused else "zkdash got no list of them"
    sentence = f"{count(number, 'session')} expired on {expiries.server}; {reason}"
    row |= {"last": expiries.until, "number": number, "sentence": to_storable_text(sentence)}
    return loss_id, row | {"evidence": "[]", "sessions": "[]"}
