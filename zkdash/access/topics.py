"""The messages about people's access."""

from __future__ import annotations

from zkdash.common.bus import Topic

ACCESS_CHANGED: Topic[[]] = Topic("Access.changed!")
"""Somebody's permissions may have changed."""
USERS_TROUBLE: Topic[[]] = Topic("Users.trouble!")
"""A changed users file can't be read, or can be read again."""
MISSING_GROUPS_CHANGED: Topic[[]] = Topic("MissingGroups.changed!")
"""The list of users for whom zkdash received no groups has changed."""
