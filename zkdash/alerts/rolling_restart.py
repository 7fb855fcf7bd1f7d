"""What the silence of a rolling restart is like."""

from __future__ import annotations

from zkdash.alerts.silences import Matchers, Silence

RULES = (
    "suspended",
    "server-down",
    "quorum-at-risk",
    "followers-behind",
    "pending-syncs",
    "election",
    "restarted",
    "drift",
    "zxid-lag",
)
"""The rules that are expected to fire during a rolling restart. A lost quorum or cluster isn't expected."""
REASON = "Rolling restart"


def is_rolling_restart(silence: Silence) -> bool:
    return silence.matchers == Matchers(clusters=silence.matchers.clusters, rules=RULES)
