"""The message about recorded changes."""

from __future__ import annotations

from zkdash.common.bus import Topic

ZNODES_RECORDED: Topic[[str]] = Topic("Znodes.recorded!")
"""Changes of this cluster's znodes have been committed, or a problem with recording them has begun or ended."""
