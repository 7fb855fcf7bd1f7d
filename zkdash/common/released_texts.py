"""Read facts from sentences that versions up to 1.1 have stored without them.

The words here are those of these versions. Never change them when you reword something.
"""

from __future__ import annotations

import re
from datetime import datetime

_SINCE = re.compile(r", since (\d{4}-\S+Z)\.")
_TIMING = re.compile(r", since \d{4}-\S+Z(?=\.)| \(resolved after [^)]*\)")
_LOOK_AT = " Look at "


def find_since(reason: str) -> int | None:
    """Return when a rule's condition began (UTC ms)."""
    since = _SINCE.search(reason)
    return round(datetime.fromisoformat(since[1]).timestamp() * 1000) if since else None


def drop_timing(reason: str) -> str:
    """Return a rule's reason without when its condition began, or how long it lasted."""
    return _TIMING.sub("", reason)


def split_advice(reason: str) -> tuple[str, str]:
    """Split a rule's reason into what was seen and what to check; the latter is "" if it has none."""
    observation, separator, advice = reason.rpartition(_LOOK_AT)
    return (observation, advice) if separator else (reason, "")


def says_not_serving(reason: str) -> bool:
    """Return whether a connection failed because a server wasn't serving."""
    return "not serving" in reason


def is_weekly_message(payload: str) -> bool:
    """Return whether a test message is the weekly one. If it was sent again, its id doesn't show that."""
    return '"title": "What breaks next:' in payload
