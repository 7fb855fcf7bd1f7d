"""The maintenance and silences that a cluster's menu offers to change. They're read from memory."""

from __future__ import annotations

from dataclasses import dataclass
from itertools import islice

from zkdash.alerts.silences import Silence, SilenceSource
from zkdash.common.clock import now_ms
from zkdash.common.spans import DAY_MS
from zkdash.status.maintenance import Maintenance, find_next_maintenance, list_current_maintenance
from zkdash.store.periods import FOREVER
from zkdash.web.core.visibility import Visible

_RECURRING_AHEAD_MS = 8 * DAY_MS
_MAX_SILENCES = 3


@dataclass(frozen=True, slots=True)
class MenuMaintenance:
    occurrence: Maintenance
    is_in_progress: bool
    silence: Silence | None
    """None if it also covers clusters that the reader doesn't see."""


def find_menu_maintenance(visible: Visible, cluster: str) -> list[MenuMaintenance]:
    """Return the maintenance of a visible cluster that is going on, and the next other one."""
    alerts = visible.alerts.current(cluster)
    silence_by_id = {each.id: each for each in (*alerts.maintenance_silences, *alerts.scheduled_maintenance)}
    now = now_ms()
    current = list_current_maintenance(alerts.maintenance_silences, now)[:1]

    upcoming = []
    for silence in alerts.scheduled_maintenance:
        until = max(now, silence.starts_at) + _RECURRING_AHEAD_MS if silence.window else FOREVER
        occurrence = find_next_maintenance(silence, max(now, silence.starts_at - 1), until)
        if occurrence is not None and silence not in alerts.maintenance_silences:
            upcoming.append(occurrence)
    upcoming.sort(key=lambda each: each.period.start)

    return [
        MenuMaintenance(each, each in current, visible.alerts.to_visible_silence(silence_by_id[each.silence_id]))
        for each in (*current, *upcoming[:1])
    ]


def find_menu_silences(visible: Visible, cluster: str) -> list[Silence]:
    """Return the active silences of a visible cluster that can be ended, other than maintenance."""
    alerts = visible.alerts.current(cluster)
    active = filter(None, (alerts.silence, *alerts.partial_silences))
    endable = (each for each in active if not each.is_maintenance and each.source is not SilenceSource.CONFIG)
    return list(islice(filter(None, map(visible.alerts.to_visible_silence, endable)), _MAX_SILENCES))
