"""The overview's recent activity."""

from __future__ import annotations

from collections import deque
from collections.abc import Container

from markupsafe import Markup

from zkdash.access.permissions import Permissions
from zkdash.common.events import Cause
from zkdash.ensemble.names import add_server_ids, name_servers_on_shared_hosts
from zkdash.features.overview.cards import Cards
from zkdash.timeline.events import Event
from zkdash.timeline.wording import describe_event, is_worth_listing
from zkdash.web.core import Dashboard
from zkdash.web.core.elements import live_part
from zkdash.web.core.reader import Reader
from zkdash.web.core.rendering import cache_markup, fragment
from zkdash.web.core.words import choose_event_symbol

MAX_RECENT_EVENTS = 8
MAX_CACHED_EVENTS = 200


class RecentEvents:
    """The latest events, which are kept in memory."""

    def __init__(self, dashboard: Dashboard, cards: Cards) -> None:
        self._dashboard = dashboard
        self._cards = cards
        self._recent_events: deque[Event] = deque(maxlen=MAX_CACHED_EVENTS)
        self._render_row = cache_markup(MAX_CACHED_EVENTS, _render_row)

    async def load(self) -> None:
        stored = await self._dashboard.events.find(limit=MAX_CACHED_EVENTS)
        newer = [event for event in self._recent_events if not stored or event.id > stored[0].id]
        self._recent_events = deque([*newer, *stored][:MAX_CACHED_EVENTS], maxlen=MAX_CACHED_EVENTS)

    def add(self, event: Event) -> None:
        self._recent_events.appendleft(event)

    def render(self, viewer: Permissions, names: Container[str]) -> Markup:
        """Render the latest events of these visible clusters."""
        events = [
            event
            for event in self._recent_events
            if event.cluster in names and event.cause is not Cause.STOPPED and is_worth_listing(event)
        ]
        events.sort(key=lambda event: event.at, reverse=True)

        reader = Reader(self._dashboard, viewer)
        rows = [self._render_recent_event(reader.redact_event(event)) for event in events[:MAX_RECENT_EVENTS]]
        return Markup("\n").join(rows)

    def _render_recent_event(self, event: Event) -> Markup:
        card = self._cards.get(event.cluster)
        server_names = name_servers_on_shared_hosts(self._dashboard.ensemble.latest(event.cluster))
        description = add_server_ids(describe_event(event), server_names)
        return live_part(
            f"recent-{event.id}", self._render_row(event, card.label if card else event.cluster, description)
        )


def _render_row(event: Event, label: str, description: str) -> Markup:
    symbol = choose_event_symbol(event)
    return fragment("overview/_recent.html", event=event, label=label, symbol=symbol, description=description)
