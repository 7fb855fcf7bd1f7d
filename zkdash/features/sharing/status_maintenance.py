"""The planned maintenance that a status page and its feed announce. Times are UTC ms.

A silence is one entry, however many services it covers and however often it recurs.
"""

from __future__ import annotations

import enum
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace

from zkdash.alerts.silences import Silence
from zkdash.common.priority import in_slices
from zkdash.common.spans import DAY_MS
from zkdash.common.tags import ClusterIdentity
from zkdash.common.words import listed
from zkdash.status.maintenance import list_occurrences
from zkdash.status.uptime import Period
from zkdash.store.periods import FOREVER
from zkdash.web.core import Dashboard

RECURRING_NOTICE_MS = 7 * DAY_MS
"""How long before its next occurrence recurring maintenance is upcoming."""
MAX_FINISHED = 50
_MAX_NAMED_SERVICES = 5


class MaintenanceState(enum.StrEnum):
    UPCOMING = "upcoming"
    IN_PROGRESS = "in-progress"
    COMPLETED = "completed"
    CANCELLED = "cancelled"


@dataclass(frozen=True, slots=True, kw_only=True)
class PublicMaintenance:
    """What anybody may know of a silence that is planned maintenance, as of `now`."""

    id: int
    clusters: Collection[str]
    """Only those on the page."""
    services: str
    message: str
    """Empty once it's over, so that ending a silence retracts a mistaken message."""
    past_message: str
    """The same for `last_finished`. It's also empty if the maintenance has been edited since."""
    window: str
    """When it recurs; empty if it doesn't."""
    is_of_whole_cluster: bool
    announced_at: int
    changed_at: int
    """When it was last edited, or else announced."""
    starts_at: int
    ends_at: int | None
    """When it ends or has ended for good."""
    periods: Sequence[Period]
    """Its occurrences, from the page's first day to the next one."""
    now: int

    @property
    def state(self) -> MaintenanceState:
        if self.is_over:
            return MaintenanceState.COMPLETED if self.periods else MaintenanceState.CANCELLED
        is_active = any(period.start <= self.now < period.end for period in self.periods)
        return MaintenanceState.IN_PROGRESS if is_active else MaintenanceState.UPCOMING

    @property
    def is_over(self) -> bool:
        return self.ends_at is not None and self.ends_at <= self.now

    @property
    def period(self) -> Period:
        """The current or the next occurrence, or else the last one."""
        return self.periods[-1]

    @property
    def has_end(self) -> bool:
        """Whether it's known when `period` ends. Occurrences without a gap between them are one."""
        is_endless_window = bool(self.window) and self.period.end > self.now + 2 * RECURRING_NOTICE_MS - DAY_MS
        return self.period.end != FOREVER and not is_endless_window

    @property
    def has_next(self) -> bool:
        return bool(self.periods) and self.period.start > self.now

    @property
    def last_finished(self) -> Period | None:
        return next((period for period in reversed(self.periods) if period.end <= self.now), None)

    @property
    def updated_at(self) -> int:
        """When its entry in the feed last changed. That of recurring maintenance doesn't with each occurrence."""
        if self.ends_at is not None and self.is_over:
            return self.ends_at
        has_started = self.starts_at <= self.now and not self.window
        return max(self.starts_at, self.changed_at) if has_started else self.changed_at


async def read_public_maintenance(
    dashboard: Dashboard, label_by_cluster: Mapping[str, str], since: int, now: int
) -> list[PublicMaintenance]:
    """Return the maintenance of these clusters that wasn't over at `since`. Raises StoreUnavailable."""
    lookup = dashboard.alerts.names
    identities = {lookup.identify(cluster): lookup.list_identities(cluster) for cluster in label_by_cluster}
    entries = []
    async for silence in in_slices(await dashboard.alerts.find_maintenance_since(since)):
        parts = [(cluster, part) for cluster, dated in identities.items() for part in silence.list_parts(dated)]
        if not parts:
            continue
        # If tags change meanwhile, it lasts while it covers any of the page's clusters.
        last = max((part for _, part in parts), key=lambda part: part.ended_at or FOREVER)
        applied = replace(last, starts_at=min(part.starts_at for _, part in parts))
        covered = [cluster for cluster, part in parts if applied.is_over(now) or not part.is_over(now)]
        entries.append(_build_entry(applied, covered, len(identities), since, now))
    return entries


def _build_entry(
    silence: Silence, clusters: Sequence[ClusterIdentity], service_count: int, since: int, now: int
) -> PublicMaintenance:
    until = now + RECURRING_NOTICE_MS if silence.window else FOREVER
    label_by_cluster = {cluster.name: cluster.label for cluster in clusters}
    occurrences = list_occurrences(silence, since, until)
    periods = [each.period for each in occurrences if each.period.start <= now]
    if not periods or periods[-1].end <= now:
        periods += [each.period for each in occurrences if each.period.start > now][:1]

    past_message = next((each.public_message for each in reversed(occurrences) if each.period.end <= now), "")
    is_of_all = len(label_by_cluster) == service_count > 1
    return PublicMaintenance(
        id=silence.id,
        clusters=frozenset(label_by_cluster),
        services="All services" if is_of_all else listed(label_by_cluster.values(), _MAX_NAMED_SERVICES),
        message="" if silence.is_over(now) else silence.public_message,
        past_message="" if silence.is_over(now) else past_message,
        window=silence.window_with_zones,
        is_of_whole_cluster=silence.matchers.matches_every_problem,
        announced_at=silence.created_at,
        changed_at=silence.changed_at or silence.created_at,
        starts_at=max(silence.starts_at, silence.created_at),
        ends_at=min((at for at in (silence.ends_at, silence.ended_at) if at is not None), default=None),
        periods=periods,
        now=now,
    )


def choose_listed(maintenance: Sequence[PublicMaintenance]) -> list[PublicMaintenance]:
    """Return all that isn't over and the latest of the rest, each with the latest change first."""
    ordered = sorted(maintenance, key=lambda each: each.updated_at, reverse=True)
    return [each for each in ordered if not each.is_over] + [each for each in ordered if each.is_over][:MAX_FINISHED]
