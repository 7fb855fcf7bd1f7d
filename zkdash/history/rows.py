"""Convert samples to rows of the store."""

from __future__ import annotations

import math
from typing import Any

from zkdash.ensemble.samples import Sample, metric
from zkdash.store.rows import storable
from zkdash.store.schema import FRACTIONS, WHOLE

_LARGEST = 2**63 - 1
_LARGEST_INTEGER = 2**31 - 1
LONGEST_NAME = 300


def key_of(cluster: str, sample: Sample) -> tuple[str, str]:
    """Return (cluster, server) as stored, without NUL and lone surrogates."""
    return cluster, name_of(sample.server)


def name_of(server: str) -> str:
    """Return a server's name in a form that any store accepts, because it may come from a server."""
    return storable(server[:LONGEST_NAME])


def row_of(sample: Sample) -> dict[str, Any]:
    """Return the row of a sample, without `server_id`. Values that the store can't hold are adjusted."""
    metrics = sample.metrics
    return {
        "at": sample.at,
        "ok": sample.ok,
        "role": sample.role.value,
        "way": sample.way.value if sample.way else "",
        "took_ms": max(0, min(round(sample.took_ms), _LARGEST_INTEGER)),
        "zxid": _whole(sample.zxid),
        "uptime_ms": _whole(sample.uptime_ms),
        **{name: _whole(metric(metrics, name)) for name in WHOLE},
        **{name: metrics[name] if math.isfinite(metrics.get(name, math.nan)) else None for name in FRACTIONS},
    }


def _whole(value: float | None) -> int | None:
    if value is None or not math.isfinite(value):
        return None
    return max(-_LARGEST, min(int(value), _LARGEST))
