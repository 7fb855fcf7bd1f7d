"""Decide whether probes prove that an ensemble has lost its quorum, so that no election can restore it. Pure."""

from __future__ import annotations

from zkdash.ensemble.samples import MemberType, Sample
from zkdash.ensemble.verdict import EnsembleStatus

_SAME_ROUND_MS = 100
"""The requests of one round are sent within this time."""
_MAX_RESPONSE_MS = 1_000
"""After a longer time, a server that refused the connection may be back."""


def is_quorum_loss_proven(status: EnsembleStatus) -> bool:
    """Return whether too many voters refuse connections, and another one says that it isn't serving.

    Only samples of the same moment count. In a rolling restart, an older refusal may be from a server that is back.
    """
    verdict = status.verdict
    if verdict.quorum is not False or verdict.voters is None or verdict.quorum_size is None:
        return False

    samples = _list_current_samples_of_voters(status)
    refusing_count = sum(_has_stopped_listening(sample, status) for sample in samples)
    has_survivor = any(sample.server in verdict.looking for sample in samples)
    return has_survivor and verdict.voters - refusing_count < verdict.quorum_size


def _list_current_samples_of_voters(status: EnsembleStatus) -> list[Sample]:
    """Return the voters' prompt responses in the last round. A server that is slow still has an older sample."""
    voters = {server.name for server in status.servers if server.peer is MemberType.PARTICIPANT}
    last_round_at = max(map(_compute_request_time, status.samples.values()), default=0)

    samples = []
    for sample in status.samples.values():
        is_from_last_round = last_round_at - _compute_request_time(sample) <= _SAME_ROUND_MS
        if sample.server in voters and is_from_last_round and sample.took_ms <= _MAX_RESPONSE_MS:
            samples.append(sample)
    return samples


def _compute_request_time(sample: Sample) -> float:
    return sample.at - sample.took_ms


def _has_stopped_listening(sample: Sample, status: EnsembleStatus) -> bool:
    if sample.server not in status.reached_servers:
        return False  # a firewall may always have refused zkdash, which would turn each election into a proof
    return sample.server in status.verdict.down and sample.refusal is not None and sample.refusal.is_port_closed
