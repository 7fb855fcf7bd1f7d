"""Convert samples to rows of the store."""

from __future__ import annotations

import math
from typing import Any

from zkdash.common.storable import to_storable_text
from zkdash.ensemble.samples import Sample, get_metric
from zkdash.store.schema import FLOAT_METRICS, INTEGER_METRICS

_MAX_INT64 = 2**63 - 1
_MAX_INT32 = 2**31 - 1
_MAX_NAME_LENGTH = 300


def to_storable_name(server: str) -> str:
    """Return a server's name in a form that any store accepts, because it may come from a server."""
    return to_storable_text(server[:_MAX_NAME_LENGTH])


def sample_to_row(sample: Sample) -> dict[str, Any]:
    """Return the row of a sample, without `server_id`. Values that the store can't hold are adjusted."""
    metrics = sample.metrics
    return {
        "at": sample.at,
        "ok": sample.ok,
        "role": sample.role.value,
        "way": sample.way.value if sample.way else "",
        "took_ms": max(0, min(round(sample.took_ms), _MAX_INT32)),
        "zxid": _to_int64(sample.zxid),
        "uptime_ms": _to_int64(sample.uptime_ms),
        **{name: _to_int64(get_metric(metrics, name)) for name in INTEGER_METRICS},
        **{name: _to_finite(metrics.get(name)) for name in FLOAT_METRICS},
    }


def _to_int64(value: float | None) -> int | None:
    if value is None or not math.isfinite(value):
        return None
    return max(-_MAX_INT64, min(int(value), _MAX_INT64))


def _to_finite(value: float | None) -> float | None:
    return value if value is not None and math.isfinite(value) else None
