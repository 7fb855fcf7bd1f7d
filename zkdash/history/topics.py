"""The messages about the history of servers."""

from __future__ import annotations

from collections.abc import Collection

from zkdash.common.bus import Topic

SERVER_STATES_RECORDED: Topic[[Collection[str]]] = Topic("ServerStates.recorded!")
"""Changes of servers in these clusters were saved. Other replicas don't get it."""
