"""The messages about lost sessions."""

from __future__ import annotations

from collections.abc import Mapping

from zkdash.common.bus import Topic

SESSIONS_LOST: Topic[[str, Mapping[str, int]]] = Topic("Sessions.lost!")
"""Lost sessions have been committed: the cluster's name, and the number of new losses by kind."""
SESSION_VISIBILITY_CHANGED: Topic[[str]] = Topic("Sessions.sight!")
"""zkdash can see more or less of a cluster's sessions than before: the cluster's name."""
