"""The messages about probes."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from zkdash.common.bus import Topic
from zkdash.ensemble.samples import Sample
from zkdash.ensemble.verdict import EnsembleStatus

SERVERS_SAMPLED: Topic[[Sequence[str], Collection[Sample]]] = Topic("Ensemble.sampled!")
"""A round of probes is complete: the names of the clusters on this ensemble, and the new samples."""
VERDICT_CHANGED: Topic[[str, EnsembleStatus]] = Topic("Ensemble.verdict!")
RAN_ON_TIME: Topic[[float]] = Topic("Ensemble.on_time!")
"""For this many more seconds, zkdash was neither late nor offline."""
OFFLINE_CHANGED: Topic[[str]] = Topic("Ensemble.offline!")
"""zkdash itself seems to be offline or overloaded: the reason, or "" once that's over."""
