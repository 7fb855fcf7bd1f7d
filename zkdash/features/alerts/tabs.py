"""The numbers in the tabs of the alert pages."""

from __future__ import annotations

from dataclasses import dataclass

from zkdash.common.clock import now_ms
from zkdash.features.alerts.outage_groups import Problems, read_problems
from zkdash.store.errors import StoreUnavailable
from zkdash.web.core.visibility import Visible


@dataclass(frozen=True, slots=True)
class Tabs:
    """A tab shows no number if it's 0, which is also used while the database can't be read."""

    has_failing_receiver: bool
    problem_count: int = 0
    has_more_problems: bool = False
    silence_count: int = 0


async def read_tabs(visible: Visible, problems: Problems | None = None) -> Tabs:
    """Count the active problems and silences. A page that has already read the `problems` passes them."""
    now = now_ms()
    try:
        problems = problems or await read_problems(visible)
        silences = await visible.alerts.find_silences_not_over(now)
    except StoreUnavailable:
        return Tabs(has_failing_receiver(visible))

    return Tabs(
        has_failing_receiver(visible),
        problem_count=len(problems.active),
        has_more_problems=problems.has_more,
        silence_count=sum(silence.is_active(now) for silence in silences),
    )


def has_failing_receiver(visible: Visible) -> bool:
    """The heartbeat counts for those who can see it."""
    heartbeat = visible.unfiltered.heartbeat
    is_heartbeat_failing = visible.permissions.may_monitor_zkdash and bool(heartbeat.error or heartbeat.is_withheld)
    return is_heartbeat_failing or bool(visible.alerts.list_failing_routes())
