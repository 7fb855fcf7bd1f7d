"""The numbers in the tabs of the alert pages."""

from __future__ import annotations

from dataclasses import dataclass

from zkdash.common.clock import now_ms
from zkdash.store.errors import StoreUnavailable
from zkdash.web.core.visibility import Visible


@dataclass(frozen=True, slots=True)
class Tabs:
    """A tab shows no number if it's 0, which is also used while the database can't be read."""

    has_failing_receiver: bool
    silence_count: int = 0


async def read_tabs(visible: Visible) -> Tabs:
    """Count the active silences. The badge in the sidebar counts the problems."""
    now = now_ms()
    try:
        silences = await visible.alerts.find_silences_not_over(now)
    except StoreUnavailable:
        return Tabs(has_failing_receiver(visible))

    return Tabs(has_failing_receiver(visible), silence_count=sum(silence.is_active(now) for silence in silences))


def has_failing_receiver(visible: Visible) -> bool:
    """The heartbeat counts for those who can see it."""
    heartbeat = visible.unfiltered.heartbeat
    is_heartbeat_failing = visible.permissions.may_monitor_zkdash and bool(heartbeat.error or heartbeat.is_withheld)
    return is_heartbeat_failing or bool(visible.alerts.list_failing_routes())
