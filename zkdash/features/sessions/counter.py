"""How many sessions have expired by the servers' counters, for when zkdash can't see which ones. No I/O."""

from __future__ import annotations

import math
from collections import defaultdict, deque
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from zkdash.common.words import count
from zkdash.ensemble.samples import Sample, compute_counter_increase
from zkdash.features.sessions.known import SESSION_RETENTION_MS
from zkdash.features.sessions.verdict import Finding, LossKind
from zkdash.store.rows import to_storable_text
from zkdash.zookeeper.admin.sessions import EXPIRED

EPHEMERALS_METRIC = "ephemerals_count"
MAX_EXACT_FLOAT = 1 << 53
COMPARED_INTERVALS = 8
"""How many intervals between full probes show whether sessions expire at a steady pace."""
MIN_INTERVALS_WITH_EXPIRIES = 2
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
        self._baseline_by_server: dict[str, Sample] = {}
        self._recent_counts_by_server: dict[str, deque[int]] = defaultdict(lambda: deque(maxlen=COMPARED_INTERVALS))

    def set_baselines(self, samples: Iterable[Sample]) -> None:
        """Count from these samples on, because earlier losses are known in another way."""
        self._baseline_by_server |= {sample.server: sample for sample in samples if reports_expired_sessions(sample)}

    def set_missing_baselines(self, samples: Iterable[Sample]) -> None:
        """Keep counting from the last samples, until it's clear whether the counter is needed."""
        self.set_baselines([sample for sample in samples if sample.server not in self._baseline_by_server])

    def count_new_expiries(self, samples: Iterable[Sample]) -> list[Expiries]:
        """Return the sessions that have expired since the last samples."""
        all_expiries = []
        for sample in filter(reports_expired_sessions, samples):
            before = self._baseline_by_server.get(sample.server, sample)
            self._baseline_by_server[sample.server] = sample
            if before.at == sample.at:
                continue

            number = int(compute_counter_increase(before.metrics[EXPIRED], sample.metrics[EXPIRED]))
            if number:
                seem_harmless = self._look_like_health_checks(number, before, sample)
                expiries = Expiries(
                    server=sample.server, number=number, since=before.at, until=sample.at, seem_harmless=seem_harmless
                )
                all_expiries.append(expiries)
            self._recent_counts_by_server[sample.server].append(number)
        return all_expiries

    def _look_like_health_checks(self, expired_count: int, before: Sample, after: Sample) -> bool:
        """Health checks own no ephemeral znodes, and their sessions expire at a steady pace."""
        ephemeral_count = after.metrics.get(EPHEMERALS_METRIC)
        if ephemeral_count is None or ephemeral_count != before.metrics.get(EPHEMERALS_METRIC):
            return False

        earlier_counts = [number for number in self._recent_counts_by_server[after.server] if number]
        if len(earlier_counts) < MIN_INTERVALS_WITH_EXPIRIES:
            return False
        max_steady_count = 2 * min(earlier_counts) + 1
        return expired_count <= max_steady_count


def reports_expired_sessions(sample: Sample) -> bool:
    """Return whether a server counts expired sessions, as ZooKeeper does since 3.6."""
    total = sample.metrics.get(EXPIRED, math.nan)
    return sample.ok and 0 <= total < MAX_EXACT_FLOAT


def merge_into_loss_row(
    cluster: str, expiries: Expiries, stored_losses: Mapping[int, Mapping[str, Any]], *, is_dump_refused: bool
) -> tuple[int, dict[str, Any]]:
    """Return the id of the stored loss that these expiries continue, 0 for none, and its new row."""
    kind = LossKind.NOT_CLOSED if expiries.seem_harmless else LossKind.UNKNOWN
    identifying_columns = {
        "kind": kind.value,
        "finding": Finding.ONLY_COUNTED.value,
        "subject": to_storable_text(expiries.server),
    }
    continued_after = expiries.since - (SESSION_RETENTION_MS if expiries.seem_harmless else MAX_GAP_IN_LOSS_MS)

    loss_id = 0  # a new loss, unless a stored one is continued
    row: dict[str, Any] = {
        **identifying_columns,
        "cluster": cluster,
        "first": expiries.since,
        "number": 0,
        "announced": "",
    }
    for stored_id, stored_row in stored_losses.items():
        is_same_kind_of_loss = all(stored_row.get(column) == value for column, value in identifying_columns.items())
        if is_same_kind_of_loss and stored_row["last"] >= continued_after:
            loss_id = stored_id
            row |= {name: stored_row[name] for name in ("first", "number", "announced")}

    number = row["number"] + expiries.number
    # The sentence gives no advice: it's stored, and the servers' settings may have changed when it's read.
    reason = "dump wasn't allowed, so it's not known whose" if is_dump_refused else "zkdash got no list of them"
    sentence = f"{count(number, 'session')} expired on {expiries.server}; {reason}"
    row |= {"last": expiries.until, "number": number, "sentence": to_storable_text(sentence)}
    return loss_id, row | {"evidence": "[]", "sessions": "[]"}
