"""The message about the configuration."""

from __future__ import annotations

from zkdash.common.bus import Topic

CONFIG_NOTICES_CHANGED: Topic[[]] = Topic("ConfigNotices.changed!")
"""What pages say about an edited file or about renames has changed. The running configuration hasn't."""
