"""The messages about applications."""

from __future__ import annotations

from zkdash.common.bus import Topic

APPLICATIONS_CHANGED: Topic[[str]] = Topic("Applications.changed!")
"""What is known about this cluster's applications has changed, or has become outdated."""
DISMISSALS_CHANGED: Topic[[]] = Topic("Dismissals.changed!")
"""An operator has retired an application or forgotten a problem, or has undone that."""
