"""The message about the store."""

from __future__ import annotations

from zkdash.common.bus import Topic

HISTORY_TROUBLE: Topic[[]] = Topic("History.trouble!")
"""Events or samples can't be saved, or can be saved again."""
