"""The outages of the last night."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta

from zkdash.alerts.causes import get_cause_name
from zkdash.rules.catalog import is_about_data
from zkdash.status.outages import Outage

EVENING_HOUR = 18
"""The hour when the night begins, in the time zone of zkdash's machine."""


@dataclass(frozen=True, slots=True)
class Night:
    """The outages since the evening (UTC ms), and how often zkdash reconnected without one."""

    since: int
    outages: Sequence[Outage]
    disconnect_count: int
    first_record_at: int | None

    def get_known_since(self, monitored_since: int | None) -> int:
        """Return `since`, or when monitoring began if that was later, but never a time after one of the records."""
        if monitored_since is None:
            return self.since
        return max(self.since, min(monitored_since, self.first_record_at or monitored_since))

    @property
    def longest_ms(self) -> int | None:
        """None if an outage hasn't been seen to end."""
        if any(outage.is_ongoing or outage.is_unwatched for outage in self.outages):
            return None
        return max((outage.duration_ms(self.since) for outage in self.outages), default=None)


def compute_night_start(now: int) -> int:
    """Return 18:00 of the previous day (UTC ms)."""
    local_now = datetime.fromtimestamp(now / 1000).astimezone()
    this_evening = local_now.replace(hour=EVENING_HOUR, minute=0, second=0, microsecond=0)
    yesterday_evening = this_evening - timedelta(days=1)
    return round(yesterday_evening.timestamp() * 1000)


def summarize_night(records: Iterable[Outage], on_same_ensemble: Callable[[str], Sequence[str]], now: int) -> Night:
    """Summarise the records since yesterday evening. What paths of one ensemble had at the same time counts once."""
    since = compute_night_start(now)
    recent = [record for record in records if record.end_as_of(now) >= since]
    outages = _drop_duplicates((record for record in recent if record.is_outage), on_same_ensemble, now)
    disconnects = _drop_duplicates((record for record in recent if record.is_disconnect), on_same_ensemble, now)
    return Night(since, outages, len(disconnects), min((record.started_at for record in recent), default=None))


def _drop_duplicates(
    records: Iterable[Outage], on_same_ensemble: Callable[[str], Sequence[str]], now: int
) -> list[Outage]:
    distinct = []
    latest_by_source: dict[tuple[str, str], Outage] = {}
    for record in sorted(records, key=lambda record: record.started_at):
        owner = record.cluster if is_about_data(record.rule) else on_same_ensemble(record.cluster)[0]
        source = (owner, get_cause_name(record.rule))
        latest = latest_by_source.get(source)
        if latest is None or latest.cluster == record.cluster or not latest.overlaps(record, now):
            latest_by_source[source] = record
            distinct.append(record)
    return distinct
