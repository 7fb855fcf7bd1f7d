"""Check that a server still serves as before, with a request that it doesn't log.

A server logs a line for each four-letter word, and for AdminServer's `server_stats`. It logs neither a read in a
session nor `zabstate`. Both return its last transaction but no metrics, so they only replace most of the cheap probes,
and only while nothing happens. Source: ZooKeeper's Commands and NIOServerCnxn.
"""

from __future__ import annotations

import math
import time
from collections import deque
from collections.abc import Mapping
from dataclasses import replace
from itertools import pairwise
from typing import Any

from zkdash.common.clock import now_ms
from zkdash.ensemble.samples import Sample, ServerRole, serves_as_before
from zkdash.zookeeper.admin.answers import parse_hex

MEASURE_INTERVAL_S = 15.0
"""How often a quietly probed server gets a cheap probe with metrics, which also shows that it accepts connections."""
CALM_AFTER_S = 15.0
"""How long an ensemble must be healthy before its servers are probed quietly."""
QUIET_TIMEOUT_S = 0.3
"""After this time without a response, the server gets a cheap probe in the same round."""


def read_zabstate_zxid(answer: Mapping[str, Any], role: ServerRole) -> int | None:
    """Return the zxid in an answer to `zabstate` (3.6 and later); None unless the server serves in this role."""
    is_serving = answer.get("zabstate") == "broadcast"
    if not is_serving or answer.get("is_leader") is not (role is ServerRole.LEADER):
        return None
    return parse_hex(str(answer.get("last_zxid", "")).encode(errors="replace"))


class QuietSamples:
    """Decides whether one server may be probed quietly, and makes the samples of such probes."""

    def __init__(self) -> None:
        self._recent: deque[Sample] = deque(maxlen=3)
        """The last cheap samples, all with the same role, epoch and version."""
        self._measured_at = -math.inf
        self._serving_since: float | None = None
        """By the last full probe (monotonic). Without it, only the metrics of cheap probes would show a restart."""

    def note_cheap_sample(self, sample: Sample) -> None:
        """Note the sample of a serving server, quiet or not."""
        if not self._recent or not serves_as_before(self._recent[-1], sample):
            self._recent.clear()
            self._serving_since = None
        self._recent.append(sample)
        if not sample.is_quiet:
            self._measured_at = time.monotonic()

    def note_uptime(self, uptime_ms: int | None) -> None:
        """Note what a full probe has just reported."""
        self._serving_since = None if uptime_ms is None else time.monotonic() - uptime_ms / 1000

    @property
    def role(self) -> ServerRole:
        return self._recent[-1].role

    def is_enough(self) -> bool:
        """Return whether a quiet probe is enough for this round."""
        if self._serving_since is None or time.monotonic() - self._measured_at >= MEASURE_INTERVAL_S:
            return False
        return not self._recent[-1].metrics.get("outstanding_requests")  # they may be waiting for a stalled disk

    def make_sample(self, zxid: int, took_ms: float) -> Sample | None:
        """Return the sample of a quiet probe; None if it takes metrics to judge the server."""
        last = self._recent[-1]
        if self._serving_since is None or last.zxid is None:
            return None

        uptime_ms = round(1000 * (time.monotonic() - self._serving_since))
        sample = replace(last, at=now_ms(), zxid=zxid, uptime_ms=uptime_ms, metrics={}, took_ms=took_ms, is_quiet=True)
        had_steady_writes = all(earlier.zxid != later.zxid for earlier, later in pairwise(self._recent))
        may_be_stalled = had_steady_writes and zxid == last.zxid
        return None if may_be_stalled or zxid < last.zxid or sample.epoch != last.epoch else sample
