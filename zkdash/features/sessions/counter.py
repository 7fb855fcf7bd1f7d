"""How many sessions have expired by the servers' counters, for when zkdash can't see which ones. No I/O."""

from __future__ import annotations

import math
from collections import defaultdict, deque
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple

from zkdash.common.storable import to_storable_text
from zkdash.common.words import count
from zkdash.ensemble.samples import Sample, compute_counter_increase
from zkdash.features.sessions.queries import NEW_LOSS_ID, NOT_ANNOUNCED
from zkdash.features.sessions.tracker import SESSION_RETENTION_MS
from zkdash.features.sessions.verdict import Finding, LossKind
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
    session_count: int
    since: int
    until: int
    seem_harmless: bool
    may_alert: bool = True


class ExpiryCounter:
    """Compares the full samples of an ensemble's servers. The leader counts all sessions except local ones."""

    def __init__(self) -> None:
        self._baseline_by_server: dict[str, Sample] = {}
        self._sample_after_last_gap: Sample | None = None
        self._recent_counts_by_server: dict[str, deque[int]] = defaultdict(lambda: deque(maxlen=COMPARED_INTERVALS))

    def set_baselines(self, samples: Iterable[Sample]) -> None:
        """Count from these samples on, because earlier losses are known in another way."""
        self._baseline_by_server |= {sample.server: sample for sample in samples if reports_expired_sessions(sample)}

    def set_missing_baselines(self, samples: Iterable[Sample]) -> None:
        """Keep counting from the last samples, until it's clear whether the counter is needed."""
        self.set_baselines([sample for sample in samples if sample.server not in self._baseline_by_server])

    def take_new_expiries(self, samples: Iterable[Sample]) -> list[Expiries]:
        """Return the sessions that have expired since the last samples, and count from these ones on."""
        all_expiries = []
        for sample in filter(reports_expired_sessions, samples):
            previous_sample = self._baseline_by_server.get(sample.server, sample)
            self._baseline_by_server[sample.server] = sample
            if previous_sample.at == sample.at:
                continue  # it's the server's first sample, or no new one

            session_count = int(compute_counter_increase(previous_sample.metrics[EXPIRED], sample.metrics[EXPIRED]))
            if session_count:
                seem_harmless = self._look_like_health_checks(session_count, previous_sample, sample)
                expiries = Expiries(
                    server=sample.server,
                    session_count=session_count,
                    since=previous_sample.at,
                    until=sample.at,
                    seem_harmless=seem_harmless,
                )
                all_expiries.append(expiries)
            self._recent_counts_by_server[sample.server].append(session_count)
        return all_expiries

    def describe_missed(self, session_count: int, since: int, until: int, sample: Sample) -> Expiries | None:
        """Return the sessions that have expired unseen between two dumps, if any. `sample` is the leader's."""
        previous_sample, self._sample_after_last_gap = self._sample_after_last_gap or sample, sample
        seem_harmless = self._look_like_health_checks(session_count, previous_sample, sample)
        self._recent_counts_by_server[sample.server].append(session_count)
        if not session_count:
            return None
        return Expiries(
            server=sample.server,
            session_count=session_count,
            since=since,
            until=until,
            seem_harmless=seem_harmless,
            may_alert=False,  # sessions that are too short for any dump are typical of health checks
        )

    def _look_like_health_checks(self, expired_count: int, previous_sample: Sample, sample: Sample) -> bool:
        # Health checks own no ephemeral znodes, so their number stays the same.
        ephemeral_count = sample.metrics.get(EPHEMERALS_METRIC)
        if ephemeral_count is None or ephemeral_count != previous_sample.metrics.get(EPHEMERALS_METRIC):
            return False

        # Their sessions also expire at a steady pace.
        earlier_counts = [
            session_count for session_count in self._recent_counts_by_server[sample.server] if session_count
        ]
        if len(earlier_counts) < MIN_INTERVALS_WITH_EXPIRIES:
            return False
        max_steady_count = 2 * min(earlier_counts) + 1
        return expired_count <= max_steady_count


def reports_expired_sessions(sample: Sample) -> bool:
    """Return whether a server counts expired sessions, as ZooKeeper does since 3.6."""
    expired_total = sample.metrics.get(EXPIRED, math.nan)
    is_usable_count = 0 <= expired_total < MAX_EXACT_FLOAT  # false for NaN, so also if it's missing
    return sample.ok and is_usable_count


class LossUpdate(NamedTuple):
    """A row to store, with the id of the loss that it replaces, or NEW_LOSS_ID."""

    loss_id: int
    row: dict[str, Any]


def merge_into_loss_row(
    cluster: str, expiries: Expiries, stored_losses: Mapping[int, Mapping[str, Any]], *, is_dump_refused: bool
) -> LossUpdate:
    """Return the id of the stored loss that these expiries continue, or NEW_LOSS_ID, and its new row."""
    kind = LossKind.NOT_CLOSED if expiries.seem_harmless else LossKind.UNKNOWN
    identifying_columns = {
        "kind": kind.value,
        "finding": Finding.ONLY_COUNTED.value,
        "subject": to_storable_text(expiries.server),
    }
    max_gap_ms = SESSION_RETENTION_MS if expiries.seem_harmless else MAX_GAP_IN_LOSS_MS
    loss_id = _find_continued_loss_id(stored_losses, identifying_columns, ended_after=expiries.since - max_gap_ms)

    if loss_id == NEW_LOSS_ID:
        first_expired_at = expiries.since
        session_count = expiries.session_count
        announced_kind = NOT_ANNOUNCED
    else:
        stored_row = stored_losses[loss_id]
        first_expired_at = stored_row["first"]
        session_count = stored_row["number"] + expiries.session_count
        announced_kind = stored_row["announced"]

    # The sentence gives no advice: it's stored, and the servers' settings may have changed when it's read.
    reason = (
        "clients unknown because dump wasn't whitelisted"
        if is_dump_refused
        else "clients unknown because no session list was available"
    )
    sentence = f"{count(session_count, 'session')} expired on {expiries.server}; {reason}"
    row = {
        **identifying_columns,
        "cluster": cluster,
        "first": first_expired_at,
        "last": expiries.until,
        "number": session_count,
        "announced": announced_kind,
        "sentence": to_storable_text(sentence),
        "evidence": "[]",
        "sessions": "[]",
    }
    return LossUpdate(loss_id, row)


def _find_continued_loss_id(
    stored_losses: Mapping[int, Mapping[str, Any]], identifying_columns: Mapping[str, str], *, ended_after: int
) -> int:
    """Return the last of the stored losses that have these columns and are recent enough, or NEW_LOSS_ID."""
    continued_id = NEW_LOSS_ID
    for loss_id, row in stored_losses.items():
        is_same_kind_of_loss = all(row.get(column) == value for column, value in identifying_columns.items())
        last_expired_at = row["last"]
        if is_same_kind_of_loss and last_expired_at >= ended_after:
            continued_id = loss_id
    return continued_id
