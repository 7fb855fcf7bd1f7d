"""Tell when a server that reports no uptime came back, from what `srvr` shows. Pure. Times are UTC ms.

Its count of received packets begins anew whenever it starts to serve, which it also does after every election, or
after a pause. So a lower count only proves a restart if the server had stopped listening, or is standalone.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from zkdash.ensemble.samples import Sample, ServerRole
from zkdash.ensemble.server_states import ServerState, ServerStateChange
from zkdash.zookeeper.admin import FailureReason


class Presence(NamedTuple):
    """What zkdash has seen of a server since it first served at `seen_since`."""

    seen_since: int
    packets: float
    """How many it had received at its last response."""
    has_stopped: bool = False
    """Whether it has refused or closed a connection since."""
    back_at: int | None = None
    """When it last came back after it had stopped."""

    def shift(self, by_ms: int) -> Presence:
        back_at = None if self.back_at is None else self.back_at + by_ms
        return self._replace(seen_since=self.seen_since + by_ms, back_at=back_at)


def advance_presence(presence: Mapping[str, Presence], new_samples: Iterable[Sample]) -> dict[str, Presence]:
    """Return the presence by server after new cheap samples."""
    advanced = dict(presence)
    for sample in new_samples:
        before = presence.get(sample.server)
        if sample.ok and "packets_received" in sample.metrics:
            advanced[sample.server] = _note_response(before, sample)
        elif before is not None and _seems_stopped(sample):
            advanced[sample.server] = before._replace(has_stopped=True)
    return advanced


def recall_presence(changes: Iterable[ServerStateChange], now: int) -> dict[str, Presence]:
    """Return what a cluster's recorded changes, oldest first, show of the servers that have stopped."""
    presence: dict[str, Presence] = {}
    for change in changes:
        before = presence.get(change.server)
        if change.now in (ServerState.DOWN, ServerState.CLOSING):
            back_at = None if before is None else before.back_at
            presence[change.server] = Presence(now, math.inf, has_stopped=True, back_at=back_at)
        elif before is not None and (change.kept_running or change.kept_serving):
            del presence[change.server]  # only zkdash's way to it was closed
        elif before is not None and before.has_stopped and change.now.serves:
            presence[change.server] = Presence(now, 0, back_at=change.at)
    return presence


def _note_response(before: Presence | None, sample: Sample) -> Presence:
    packets = sample.metrics["packets_received"]
    if before is None:
        return Presence(sample.at, packets)

    is_back = packets < before.packets and (before.has_stopped or sample.role is ServerRole.STANDALONE)
    return Presence(before.seen_since, packets, back_at=sample.at if is_back else before.back_at)


def _seems_stopped(sample: Sample) -> bool:
    """Behind a proxy, the connections of a stopped server are accepted, and then closed."""
    refusal = sample.refusal
    return refusal is not None and (refusal.is_port_closed or refusal.kind is FailureReason.HUNG_UP)
