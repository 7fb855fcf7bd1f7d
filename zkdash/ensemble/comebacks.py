"""Tell when a server that reports no uptime came back, from what `srvr` shows. Pure. Times are UTC ms.

Its count of received packets begins anew whenever it starts to serve, which it also does after every election. So a
lower count only means that this server was away if it had stopped listening, or if there was no election.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from zkdash.ensemble.samples import Sample, ServerRole
from zkdash.zookeeper.admin import FailureReason


class Presence(NamedTuple):
    """What zkdash has seen of a server since it first served at `seen_since`."""

    seen_since: int
    packets: float
    """How many it had received at its last response."""
    leadership: frozenset[tuple[str, int]]
    """Who led at that time, and in which epoch."""
    has_stopped: bool = False
    """Whether it has refused or closed a connection since."""
    back_at: int | None = None
    """When it last came back. It may also have lost its leader for a moment, without a restart."""

    def shift(self, by_ms: int) -> Presence:
        back_at = None if self.back_at is None else self.back_at + by_ms
        return self._replace(seen_since=self.seen_since + by_ms, back_at=back_at)


def advance_presence(
    presence: Mapping[str, Presence], new_samples: Iterable[Sample], latest_samples: Iterable[Sample]
) -> dict[str, Presence]:
    """Return the presence by server after new cheap samples. `latest_samples` are those of all servers."""
    leadership = frozenset(
        (each.server, each.epoch)
        for each in latest_samples
        if each.role is ServerRole.LEADER and each.epoch is not None
    )

    advanced = dict(presence)
    for sample in new_samples:
        before = presence.get(sample.server)
        if sample.ok and "packets_received" in sample.metrics:
            advanced[sample.server] = _note_response(before, sample, leadership)
        elif before is not None and _seems_stopped(sample):
            advanced[sample.server] = before._replace(has_stopped=True)
    return advanced


def _note_response(before: Presence | None, sample: Sample, leadership: frozenset[tuple[str, int]]) -> Presence:
    packets = sample.metrics["packets_received"]
    if before is None:
        return Presence(sample.at, packets, leadership)

    has_same_leader = sample.role is not ServerRole.LEADER and bool(leadership) and leadership == before.leadership
    was_no_election = has_same_leader or sample.role is ServerRole.STANDALONE
    is_back = packets < before.packets and (before.has_stopped or was_no_election)
    return Presence(before.seen_since, packets, leadership, back_at=sample.at if is_back else before.back_at)


def _seems_stopped(sample: Sample) -> bool:
    """Behind a proxy, the connections of a stopped server are accepted, and then closed."""
    refusal = sample.refusal
    return refusal is not None and (refusal.is_port_closed or refusal.kind is FailureReason.HUNG_UP)
