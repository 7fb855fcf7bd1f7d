"""The public notes that the readers of share links get on a cluster's page, while its alerts are firing."""

from __future__ import annotations

from itertools import chain

from aiohttp import web
from markupsafe import Markup

from zkdash.features.notes.audiences import read_public_notes
from zkdash.web.core.rendering import fragment
from zkdash.web.core.visibility import visible_to
from zkdash.znodes.reader import ClusterReader

MAX_NOTES = 3


async def render_section(request: web.Request, cluster: ClusterReader) -> Markup:
    """Render the newest notes. The team finds them on the outage's page instead. Raises StoreUnavailable."""
    visible = visible_to(request)
    if visible.policy.notes or not visible.policy.public_notes:
        return Markup()

    alert_ids = [alert.id for alert in visible.alerts.current(cluster.name).incidents]
    notes = [
        scoped.note
        for scoped in chain.from_iterable((await read_public_notes(visible.unfiltered, alert_ids)).values())
        if cluster.name in scoped.clusters and scoped.is_listed_for(visible)
    ]
    newest = sorted(notes, key=lambda note: note.id, reverse=True)[:MAX_NOTES]
    return fragment("notes/_published.html", updates=[(note.at, note.text) for note in newest])
