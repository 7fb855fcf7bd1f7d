"""Tell from a server's counters whether it served other clients while zkdash couldn't reach it. Pure.

Its uptime doesn't tell, because that of a frozen server is unbroken, too. Neither does just any growth of a counter: a
server that thaws expires sessions, and processes the requests that have been waiting.
"""

from __future__ import annotations

from typing import NamedTuple

from zkdash.ensemble.samples import Sample, ServerRole

_BASELINE_MS = 30_000
_MIN_BASELINE_MS = 4_000
_MIN_GAP_MS = 10_000
"""In a shorter gap, what happened between a thaw and the next probe could pass for the usual activity."""
_MAX_MISSING_MS = 10_000
_MAX_MISSING_SHARE = 0.1
"""With the line above: how much of a gap's usual activity may be missing. More may have been a freeze."""
_MAX_UNSEEN_SPEEDUP = 1.5
_BURST_PER_CONNECTION = 10
_MIN_BURST = 50
"""With the line above: how much a counter may grow in the moment of a thaw. Other servers' sessions count, too."""
_NEW_PROCESS_MARGIN = 10
"""A restarted server hasn't received this many times the usual requests, even if all clients reload their caches."""


class Activity(NamedTuple):
    """A server's last response with metrics, and two earlier ones of the same epoch, from which its usual activity
    follows. `latest` is its very last response, which may be a quiet one.
    """

    oldest: Sample
    older: Sample
    last: Sample
    latest: Sample


def advance_activity(activity: Activity | None, sample: Sample) -> Activity | None:
    """Add the cheap sample of a serving server."""
    if sample.is_quiet:
        return None if activity is None else activity._replace(latest=sample)
    if activity is None or not _is_comparable(activity.last, sample):
        return Activity(sample, sample, sample, sample)
    if sample.at - activity.older.at > _BASELINE_MS:
        return Activity(activity.older, sample, sample, sample)
    return Activity(activity.oldest, activity.older, sample, sample)


def has_kept_serving(activity: Activity, sample: Sample) -> bool:
    """Return whether transactions or requests went on, at about their usual rate, since the last response."""
    oldest, _, last, latest = activity
    gap_ms = sample.at - latest.at
    if last.at - oldest.at < _MIN_BASELINE_MS or gap_ms < _MIN_GAP_MS or not _is_comparable(last, sample):
        return False

    busy_ms = gap_ms - max(_MAX_MISSING_MS, _MAX_MISSING_SHARE * gap_ms)
    for read_counter, last_reading in ((_read_zxid, latest), (_read_packets, last)):
        first, before, after = map(read_counter, (oldest, last_reading, sample))
        if first is None or before is None or after is None:
            continue
        usual_rate = (before - first) / (last_reading.at - oldest.at)
        # Up to the last response, the counter may have grown unseen, also faster than usual.
        unseen_growth = _MAX_UNSEEN_SPEEDUP * usual_rate * (latest.at - last_reading.at)
        is_more_than_a_thaw = after - before > unseen_growth + usual_rate * gap_ms / 2 + _estimate_burst(last)
        if is_more_than_a_thaw and after - before >= usual_rate * (busy_ms + latest.at - last_reading.at):
            return True
    return False


def has_counted_on(activity: Activity, sample: Sample) -> bool:
    """Return whether a server's process is the same as at its last response, without knowing its uptime."""
    oldest, _, last, _ = activity
    if not _is_comparable(last, sample):
        return False
    if sample.role is ServerRole.LEADER and sample.epoch is not None:
        return True  # an epoch has one leader

    first, before = _read_packets(oldest), _read_packets(last)
    if first is None or before is None or last.at - oldest.at < _MIN_BASELINE_MS:
        return False
    usual_growth = (before - first) / (last.at - oldest.at) * (sample.at - last.at)
    return before > _NEW_PROCESS_MARGIN * (usual_growth + _estimate_burst(last))


def _estimate_burst(sample: Sample) -> float:
    return _MIN_BURST + _BURST_PER_CONNECTION * sample.metrics.get("num_alive_connections", 0)


def _read_zxid(sample: Sample) -> float | None:
    # ClickHouse Keeper catches up after a freeze or a restart, and no other counter needs to show that.
    return None if sample.is_from_keeper else sample.zxid


def _read_packets(sample: Sample) -> float | None:
    return sample.metrics.get("packets_received")


def _is_comparable(before: Sample, after: Sample) -> bool:
    """Return whether there is no sign of an election or a restart between two samples."""
    has_counted_on = after.metrics.get("packets_received", 0) >= before.metrics.get("packets_received", 0)
    if after.is_from_keeper:  # it has neither an epoch nor an uptime
        is_same_epoch = before.is_from_keeper
    elif after.epoch is None:  # mntr has none, but an election resets the uptime
        is_same_epoch = (after.uptime_ms or 0) >= after.at - before.at
    else:
        is_same_epoch = before.epoch == after.epoch
    return has_counted_on and before.role is after.role and is_same_epoch
