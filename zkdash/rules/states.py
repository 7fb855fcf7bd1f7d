"""The incidents of zkdash's own session with a cluster. `alerts/tracker.py` opens them after its transitions."""

from __future__ import annotations

from zkdash.rules.rule import CauseGroup, Impact, IncidentType

_OUTAGE_ADVICE = "that ZooKeeper is running, has quorum and free disk space, and is reachable from zkdash."

RULES = (
    IncidentType(
        name="lost",
        title="unreachable",
        description=(
            "zkdash's session is LOST: it timed out or expired, or its credentials were rejected. "
            "Its notifications say no quorum or down if probes prove that."
        ),
        severity="critical",
        firing="is unreachable",
        resolved="is connected again",
        impact=Impact.UNAVAILABLE,
        affected=("Any client that can't connect will lose its session, including its ephemeral znodes and locks."),
        advice=_OUTAGE_ADVICE,
        cause=CauseGroup.OUTAGE,
        rank_in_cause=10,
    ),
    IncidentType(
        name="no-answer",
        title="no response",
        description="zkdash has been disconnected for 60 s, and its session timeout is longer than that.",
        severity="critical",
        firing="has been unreachable for 60 s",
        resolved="is connected again",
        impact=Impact.UNAVAILABLE,
        affected="Any client that can't connect will lose its session after its session timeout.",
        advice=_OUTAGE_ADVICE,
        cause=CauseGroup.OUTAGE,
        rank_in_cause=20,
    ),
    IncidentType(
        name="never-connected",
        title="never connected",
        description="No server has accepted a session since monitoring started.",
        severity="critical",
        firing="can't be reached",
        resolved="is connected",
        impact=Impact.UNAVAILABLE,
        affected="Unknown: zkdash hasn't connected since it started. Other clients may be unaffected.",
        advice="that ZooKeeper is running, and that the addresses and credentials are correct.",
        cause=CauseGroup.OUTAGE,
        rank_in_cause=30,
    ),
    IncidentType(
        name="suspended",
        title="disconnected",
        description="zkdash has been disconnected for longer than `[alerts] suspended_for` (5 s).",
        severity="warning",
        firing="zkdash is disconnected from {cluster}",
        resolved="zkdash has reconnected to {cluster}",
        affected="Unknown. Other clients of the same server may be affected.",
        advice="the server that zkdash was connected to, and the network path to it.",
        cause=CauseGroup.OUTAGE,
        rank_in_cause=90,
    ),
    IncidentType(
        name="session-replaced",
        title="session replaced",
        description="A server issued a new session without reporting that the previous one had expired. "
        "ClickHouse Keeper always does, so there it only counts after a session timeout without any response.",
        severity="warning",
        firing="replaced the session without notice",
        resolved="is connected with a new session",
        affected="The old session's ephemeral znodes and watches are gone.",
        advice="whether the servers restarted or lost their sessions.",
        cause=CauseGroup.OUTAGE,
        rank_in_cause=80,
    ),
)
