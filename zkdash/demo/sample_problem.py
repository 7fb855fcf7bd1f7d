"""A made-up problem of Kafka, whose brokers lose their sessions in an outage. Pure. Times are UTC ms."""

from typing import Any

import orjson

from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.common.spans import MINUTE_MS
from zkdash.common.team_paths import to_stored_paths
from zkdash.demo.sample_outages import SampleOutage
from zkdash.features.sessions.losses import LostSession
from zkdash.features.sessions.verdict import LossKind
from zkdash.zookeeper import paths

_SESSION_TIMEOUT_MS = 18_000
_DURATION_MS = 4 * MINUTE_MS
_BROKER_IDS = (2, 3)


def invent_problem(cluster: str, outage: SampleOutage) -> list[Observation]:
    """Return the start and the end of the problem."""
    start = outage.end + _SESSION_TIMEOUT_MS + 1_000
    steps = (
        (start, Cause.FIRING, "Kafka: 2 of 3 brokers are missing, and partitions are offline"),
        (start + _DURATION_MS, Cause.RESOLVED, "Kafka: all 3 brokers are back"),
    )
    fields: dict[str, Any] = {"rule": "app-unavailable", "subject": "kafka /", "severity": Severity.CRITICAL}
    fields["paths"] = to_stored_paths(["/brokers"])
    return [Observation(cluster, at, EventKind.RULE, cause, reason=reason, **fields) for at, cause, reason in steps]


def invent_loss(cluster: str, chroot: str, outage: SampleOutage) -> dict[str, Any]:
    """Return the row of the brokers' expired sessions."""
    expired_at = outage.end + _SESSION_TIMEOUT_MS
    sessions = [
        LostSession(
            session_id=f"0x1000a3c5e7{broker:05x}",
            client=f"10.1.0.1{broker}",
            server=None,
            timeout_ms=_SESSION_TIMEOUT_MS,
            opened=None,
            silent=outage.end,
            ended=expired_at,
            back=expired_at + _DURATION_MS,
            ephemerals=1,
            paths=(paths.join(chroot, f"brokers/ids/{broker}"),),
        )
        for broker in _BROKER_IDS
    ]
    return {
        "cluster": cluster,
        "first": expired_at,
        "last": expired_at,
        "number": len(sessions),
        "kind": LossKind.ENSEMBLE.value,
        "announced": LossKind.ENSEMBLE.value,
        "subject": "",
        "sentence": f"The ensemble had no quorum. {len(sessions)} clients didn't reconnect in time after it returned",
        "evidence": "[]",
        "sessions": orjson.dumps(sessions).decode(),
    }
