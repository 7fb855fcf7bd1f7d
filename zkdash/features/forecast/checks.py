"""What will break next in an ensemble, when, and what prevents it. Pure.

Each check follows from a limit of ZooKeeper that was reached on real servers. Only what is certain is reported, and
nothing is dated from less than a week of history.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import accumulate, chain, pairwise
from statistics import fmean, median
from types import MappingProxyType
from typing import NamedTuple

from zkdash.common.clock import format_duration
from zkdash.common.spans import DAY_MS, HOUR_MS, MINUTE_MS
from zkdash.common.words import count, format_size, listed
from zkdash.config.releases import Releases
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.features.forecast.failures import (
    get_serving_samples,
    group_servers_by_host,
    is_apache_zookeeper,
    predict_failure,
)
from zkdash.features.forecast.history import DATA_SIZE_METRIC, History, estimate_daily_growth, split_into_days
from zkdash.znodes.usage import MAX_BUFFER, NEAR_LIMIT_FRACTION, CrowdedParent, is_near_max_buffer

MAX_ZXID_COUNTER = 0xFFFF_FFFF
"""The last value of the lower half of a zxid. Then the leader steps down."""
MAX_SEQUENCE_NUMBER = 0x7FFF_FFFF
"""The last number of a sequential znode. Since 3.6, all further ones get it, too; before, they get negative ones."""
OLD_MAX_BUFFER_BYTES = 4 << 20
"""The default of jute.maxbuffer in clients before 3.6. Advice must not lower it."""
REPLY_OVERHEAD_BYTES = 88
"""What an answer has besides a znode's data."""
HORIZON_MS = 30 * DAY_MS
"""What happens later isn't reported."""
SEQUENCE_HORIZON_MS = 365 * DAY_MS
"""How far ahead it's reported that the numbers of sequential znodes run out."""
MAX_EXTRAPOLATION_FACTOR = 30
"""A short history may show only an import, so forecasts reach at most this many times as far ahead as it goes back."""
AUTOPURGE_SETTING = "autopurge.purgeInterval=24"
GIB = 1 << 30
HEAP_BYTES_PER_ZNODE = 325
"""What a znode needs besides its path and data. Measured on Java 17."""
EMPTY_SERVER_HEAP_BYTES = 8 << 20
NEARLY_FULL_HEAP_FRACTION = 0.6
MAX_IDLE_PERCENT_OF_AGE = 10
"""A parent is still in use if its newest child is younger than this share of the time in which it got children."""
INIT_LIMIT_HEADROOM_FACTOR = 3
MAX_BUFFER_HEADROOM_FACTOR = 4
"""Suggested settings allow this many times as much as is needed today."""


class Fix(NamedTuple):
    """A mitigation. The `action` stands alone, and has no full stop. A setting or version may follow the last part."""

    action: str
    details: str = ""


FIX_BY_CHECK = {
    "election": Fix("Restart the leader off-peak", "A new epoch resets the counter."),
    "sequence": Fix(
        "Move its clients to a new path",
        "Or stop them and, once its children are no longer needed, recreate the znode with the same data and ACL to "
        "reset the counter.",
    ),
    "certificate": Fix("Renew the certificate", "Then restart the server."),
    "certificate between servers": Fix(
        "Renew the certificate on all servers",
        "Do a rolling restart before it expires; after that, restart a majority at once.",
    ),
    "rejoin": Fix("Raise initLimit or use a faster disk", "Do a rolling restart, leader last, with:"),
    "list": Fix("Delete stale children", "Until then, start Java clients with:"),
    "znode": Fix("Store less data in the znode", "Until then, start the servers and Java clients with:"),
    "disk": Fix(
        "Purge old snapshots and logs",
        "If the disk has room, raise the disk-use threshold instead. If autopurge is off, this line in zoo.cfg keeps "
        "the 3 newest snapshots:",
    ),
    "heap": Fix("Increase the heap", "Raise container memory limits too, and do a rolling restart with:"),
    "files": Fix("Raise the open file limit", "Do a rolling restart; with systemd, set:"),
    "voters": Fix("Add a third voting server"),
    "quorum": Fix("Move a server to another host"),
    "version": Fix("Do a rolling upgrade to"),
}


@dataclass(frozen=True, slots=True)
class Usage:
    """How much of a limit is used. `fractions` are hourly, and end with the present one."""

    amount: str
    fractions: tuple[float, ...]
    growth: str = ""


@dataclass(frozen=True, slots=True)
class Forecast:
    """Something that will break, or that breaks if a server fails.

    `at` (UTC ms) is when, None if it isn't a matter of time. If it isn't `dated`, there is less than a week of history,
    so it only holds at today's rate. `setting` belongs to what prevents it. `path` is the znode that breaks, if any,
    and `version` the release that is at fault. `as_of` is when it was made, if it can't be made again now.
    """

    check: str
    text: str
    evidence: str
    at: int | None = None
    dated: bool = True
    setting: str = ""
    path: str = ""
    version: str = ""
    usage: Usage | None = None
    as_of: int | None = None

    @property
    def fix(self) -> str:
        """What prevents it, in sentences that `setting` continues."""
        action, details = FIX_BY_CHECK[self.check]
        if self.setting and not details:
            return action
        return f"{action}. {details}".rstrip()

    @property
    def rank(self) -> tuple[bool, int]:
        """The sort key: the nearest first, then what has no date."""
        return self.at is None, self.at or 0


def compute_forecasts(
    status: EnsembleStatus,
    history: History,
    releases: Releases,
    disk_limit_bytes: float | None,
    now: int,
    certificate_expiries: Mapping[str, int] = MappingProxyType({}),
    crowded_parents: Iterable[CrowdedParent] = (),
    large_znode_bytes_by_path: Mapping[str, int] = MappingProxyType({}),
) -> tuple[Forecast, ...]:
    """Return what will break, the nearest first.

    `disk_limit_bytes` is that of the rule disk-use. The certificates are those that the servers show to each other.
    The last three arguments contain only what is known.
    """
    forecasts = chain(
        _check_transaction_counter(status, history),
        _check_client_certificates(status, now),
        _check_peer_certificates(certificate_expiries, now),
        _check_time_to_rejoin(status, history, now),
        _check_disk_size(status, disk_limit_bytes),
        _check_disk_growth(status, history, disk_limit_bytes, now),
        _check_heaps(status, history, now),
        _check_voter_count(status),
        _check_shared_hosts(status),
        _check_open_files(status),
        _check_versions(status, releases),
        _check_crowded_parents(crowded_parents, now),
        _check_large_znodes(large_znode_bytes_by_path),
    )
    forecasts_within_horizon = [forecast for forecast in forecasts if _is_within_horizon(forecast, now)]
    return tuple(sorted(forecasts_within_horizon, key=lambda forecast: forecast.rank))


def _is_within_horizon(forecast: Forecast, now: int) -> bool:
    if forecast.at is None or forecast.check == "sequence":  # that check has its own horizon
        return True
    return forecast.at - now < HORIZON_MS


def find_restart_blocker(
    status: EnsembleStatus, history: History, certificate_expiries: Mapping[str, int], now: int
) -> str:
    """Return why a server that is restarted now may not get back in, "" if nothing speaks against it."""
    expiring_servers = [server for server, expires_at in certificate_expiries.items() if expires_at <= now + HOUR_MS]
    if expiring_servers:
        return (
            f"the quorum TLS certificate of {listed(expiring_servers)} has expired or expires within an hour, "
            "so a restarted server may be unable to rejoin. "
            "Renew it on all servers, then restart a majority at once so that they can form a quorum."
        )

    for forecast in _check_time_to_rejoin(status, history, now):
        is_too_slow_already = forecast.at is None
        if is_too_slow_already:
            reason = forecast.text[0].lower() + forecast.text[1:]
            return f"{reason} Set {forecast.setting} on all servers first."
    return ""


def _check_transaction_counter(status: EnsembleStatus, history: History) -> Iterator[Forecast]:
    # Standalone servers elect nobody. ClickHouse Keeper has no such limit.
    serving_samples = get_serving_samples(status).values()
    samples = [sample for sample in serving_samples if sample.zxid and is_apache_zookeeper(sample)]
    if status.verdict.standalone or not samples:
        return

    latest_sample = max(samples, key=lambda sample: (sample.zxid, sample.at))
    transactions_left = MAX_ZXID_COUNTER - ((latest_sample.zxid or 0) & MAX_ZXID_COUNTER)

    # The history of zxid has transactions per second. The server with the longest one knows best.
    servers = [sample.server for sample in samples]
    server = max(servers, key=lambda server: len(history.get_hourly_averages(server, "zxid")))
    hourly_rates = history.get_hourly_averages(server, "zxid")
    has_week_of_data = history.has_week_of_data(server, "zxid")
    if has_week_of_data:
        transactions_per_s = estimate_daily_growth([fmean(day) for day in split_into_days(hourly_rates)])
    else:
        transactions_per_s = fmean(hourly_rates or [0.0])
    if not transactions_per_s:
        return

    left_ms = transactions_left / transactions_per_s * 1000
    history_ms = len(hourly_rates) * HOUR_MS
    is_too_far_ahead = left_ms >= MAX_EXTRAPOLATION_FACTOR * history_ms
    if is_too_far_ahead and not has_week_of_data:
        return

    transactions_per_day = transactions_per_s * DAY_MS / 1000
    yield Forecast(
        check="election",
        text="A zxid rollover forces a leader election. Clients are disconnected for a few seconds.",
        evidence=f"{transactions_left:,} transactions left at {transactions_per_day:,.0f}/day",
        at=latest_sample.at + round(left_ms),
        dated=has_week_of_data,
        usage=_measure_zxid_usage(MAX_ZXID_COUNTER - transactions_left, hourly_rates, transactions_per_day),
    )


def _measure_zxid_usage(counter: int, hourly_rates: Sequence[float], transactions_per_day: float) -> Usage:
    # The history has only rates, so earlier counters are calculated backwards, as far as this epoch goes.
    counters = accumulate((-rate * HOUR_MS / 1000 for rate in reversed(hourly_rates)), initial=float(counter))
    fractions = [earlier / MAX_ZXID_COUNTER for earlier in counters if earlier >= 0]
    return Usage(
        amount=f"{counter * 100 // MAX_ZXID_COUNTER}% of 2³²",
        fractions=tuple(reversed(fractions)),
        growth=f"+{transactions_per_day:,.0f}/day",
    )


def _measure_size_usage(hourly_bytes: Sequence[float], limit_bytes: float, growth_bytes_per_ms: float = 0) -> Usage:
    return Usage(
        amount=f"{format_size(hourly_bytes[-1])} of {format_size(limit_bytes)}",
        fractions=tuple(size / limit_bytes for size in hourly_bytes),
        growth=f"+{format_size(growth_bytes_per_ms * DAY_MS)}/day" if growth_bytes_per_ms else "",
    )


def _check_client_certificates(status: EnsembleStatus, now: int) -> Iterator[Forecast]:
    expires_at_by_server = {}
    for server, sample in get_serving_samples(status).items():
        days_left = sample.metrics.get("certificate_days")
        if days_left is not None:
            expires_at_by_server[server] = sample.at + round(days_left * DAY_MS)

    for expires_at, servers in _group_servers_by_expiry(expires_at_by_server).items():
        expiry_phrase = "expires" if expires_at > now else "has expired"
        yield Forecast(
            check="certificate",
            text=(
                f"The TLS certificate of {listed(servers)} {expiry_phrase}. "
                "Clients that verify it can't connect after that."
            ),
            evidence="Expiry date in the certificate",
            at=expires_at,
        )


def _check_peer_certificates(expires_at_by_server: Mapping[str, int], now: int) -> Iterator[Forecast]:
    for expires_at, servers in _group_servers_by_expiry(expires_at_by_server).items():
        expiry_phrase = "expires" if expires_at > now else "has expired"
        yield Forecast(
            check="certificate between servers",
            text=(
                f"The quorum TLS certificate of {listed(servers)} {expiry_phrase}. "
                "A restarted server may be unable to rejoin."
            ),
            evidence="Expiry date in the certificate",
            at=expires_at,
        )


def _group_servers_by_expiry(expires_at_by_server: Mapping[str, int]) -> dict[int, list[str]]:
    """Return the servers whose certificates expire in the same minute, by the first of these times."""
    servers_by_minute: dict[int, list[str]] = {}
    for server, expires_at in expires_at_by_server.items():
        servers_by_minute.setdefault(round(expires_at / MINUTE_MS), []).append(server)
    return {min(expires_at_by_server[server] for server in servers): servers for servers in servers_by_minute.values()}


def _check_time_to_rejoin(status: EnsembleStatus, history: History, now: int) -> Iterator[Forecast]:
    """Yield servers on which the others give up, because writing a snapshot takes longer than initLimit allows.

    Since 3.5, a new leader writes one before it accepts followers. A server that has lost its data does so to join.
    """
    if len(status.server_configs) < 2:
        return

    for server, config in status.server_configs.items():
        settings = config.settings or {}
        tick_ms = float(settings.get("tick_time", 0))
        init_limit_ms = tick_ms * float(settings.get("init_limit", 0))
        snapshot_ms = history.estimate_snapshot_ms(server)
        growth_bytes_per_ms = history.estimate_growth_per_ms(server, DATA_SIZE_METRIC)

        is_near_limit = 0 < NEAR_LIMIT_FRACTION * init_limit_ms <= snapshot_ms
        needs_half_of_limit = 0 < init_limit_ms <= 2 * snapshot_ms
        is_getting_too_slow = growth_bytes_per_ms > 0 and needs_half_of_limit
        if not is_near_limit and not is_getting_too_slow:
            continue

        too_slow_at = None
        if growth_bytes_per_ms:
            hourly_data_bytes = [size for size in history.hourly_averages[server, DATA_SIZE_METRIC] if size]
            current_bytes = hourly_data_bytes[-1]
            # The usual time is that for the usual size, not for today's.
            snapshot_ms *= current_bytes / median(hourly_data_bytes)
            bytes_left = (init_limit_ms / snapshot_ms - 1) * current_bytes
            if bytes_left > 0 and (not is_near_limit or bytes_left / growth_bytes_per_ms < HORIZON_MS):
                too_slow_at = round(now + bytes_left / growth_bytes_per_ms)

        text = f"{server} needs several attempts to rejoin if it loses its data."
        if server not in status.verdict.observers:
            text = f"If {server} is elected, its followers time out, which can leave no leader. {text}"
        if too_slow_at is None and snapshot_ms < init_limit_ms:
            text = f"A snapshot on {server} needs most of initLimit. Beyond that, there may be no leader."
        yield Forecast(
            check="rejoin",
            text=text,
            evidence=(
                f"A snapshot takes {format_duration(snapshot_ms)}; initLimit allows {format_duration(init_limit_ms)}"
            ),
            at=too_slow_at,
            setting=f"initLimit={math.ceil(INIT_LIMIT_HEADROOM_FACTOR * snapshot_ms / tick_ms)}",
        )


def _check_disk_size(status: EnsembleStatus, limit_bytes: float | None) -> Iterator[Forecast]:
    for server, sample in get_serving_samples(status).items():
        disk_bytes = sample.metrics.get("disk_bytes", 0.0)
        if limit_bytes and disk_bytes > limit_bytes:
            yield Forecast(
                check="disk",
                text=f"Snapshots and logs on {server} exceed the disk-use threshold. A full disk stops the server.",
                evidence=f"{format_size(disk_bytes)} used; the threshold is {format_size(limit_bytes)}",
                usage=_measure_size_usage([disk_bytes], limit_bytes),
                setting=AUTOPURGE_SETTING,
            )


def _check_disk_growth(
    status: EnsembleStatus, history: History, limit_bytes: float | None, now: int
) -> Iterator[Forecast]:
    """Yield servers that will reach the limit, because they never delete old snapshots."""
    if not limit_bytes:
        return

    for server, sample in get_serving_samples(status).items():
        growth_bytes_per_ms = history.estimate_growth_per_ms(server, "disk_bytes")
        current_bytes = sample.metrics.get("disk_bytes", 0.0)
        if not growth_bytes_per_ms or current_bytes > limit_bytes:
            continue

        hourly_bytes = history.get_hourly_averages(server, "disk_bytes")
        last_hour_bytes = hourly_bytes[-1]
        has_ever_purged = any(later < earlier for earlier, later in pairwise(hourly_bytes))
        if has_ever_purged or last_hour_bytes >= limit_bytes:
            continue

        yield Forecast(
            check="disk",
            text=f"Snapshots and logs on {server} will reach {format_size(limit_bytes)} unless old ones are purged.",
            evidence=(
                f"{format_size(last_hour_bytes)} used, growing by {format_size(growth_bytes_per_ms * DAY_MS)}/day"
            ),
            usage=_measure_size_usage(hourly_bytes, limit_bytes, growth_bytes_per_ms),
            at=round(now + (limit_bytes - last_hour_bytes) / growth_bytes_per_ms),
            setting=AUTOPURGE_SETTING,
        )


def _check_heaps(status: EnsembleStatus, history: History, now: int) -> Iterator[Forecast]:
    """Yield servers whose data outgrows their heap. Only with Prometheus as metrics provider, they say its size."""
    for server, sample in get_serving_samples(status).items():
        max_heap_bytes = sample.metrics.get("heap_max", 0.0)
        data_bytes = sample.metrics.get(DATA_SIZE_METRIC, 0.0)
        znode_count = sample.metrics.get("znode_count", 0.0)
        needed_bytes = _estimate_heap_bytes(data_bytes, znode_count)

        znodes_per_ms = history.estimate_growth_per_ms(server, "znode_count")
        growth_bytes_per_ms = (
            history.estimate_growth_per_ms(server, DATA_SIZE_METRIC) + HEAP_BYTES_PER_ZNODE * znodes_per_ms
        )

        is_nearly_full = NEARLY_FULL_HEAP_FRACTION * max_heap_bytes < needed_bytes < max_heap_bytes
        if growth_bytes_per_ms and is_nearly_full:
            hourly_sizes = history.get_hourly_averages(server, DATA_SIZE_METRIC)
            hourly_bytes = map(
                _estimate_heap_bytes, hourly_sizes, history.get_hourly_averages(server, "znode_count"), strict=False
            )
            yield Forecast(
                check="heap",
                text=f"The data on {server} will fill its heap.",
                evidence=(
                    f"About {format_size(needed_bytes)} of {format_size(max_heap_bytes)} needed, "
                    f"growing by {format_size(growth_bytes_per_ms * DAY_MS)}/day"
                ),
                usage=_measure_size_usage([*hourly_bytes, needed_bytes], max_heap_bytes, growth_bytes_per_ms),
                at=round(now + (max_heap_bytes - needed_bytes) / growth_bytes_per_ms),
                setting=f"-Xmx{math.ceil(2 * needed_bytes / GIB)}g",
            )


def _estimate_heap_bytes(data_bytes: float, znode_count: float) -> float:
    return EMPTY_SERVER_HEAP_BYTES + data_bytes + HEAP_BYTES_PER_ZNODE * znode_count


def _check_voter_count(status: EnsembleStatus) -> Iterator[Forecast]:
    if status.verdict.voters == 2:
        yield Forecast(
            check="voters",
            text="If either server fails, the cluster loses its quorum.",
            evidence="A quorum of 2 voting servers needs both",
        )


def _check_shared_hosts(status: EnsembleStatus) -> Iterator[Forecast]:
    # All voters count, because another server that is only restarting now doesn't matter.
    voter_count = status.verdict.voters or 0
    quorum_size = status.verdict.quorum_size or 0

    for host, servers in group_servers_by_host(status).items():
        is_host_needed_for_quorum = voter_count - len(servers) < quorum_size
        if len(servers) > 1 and is_host_needed_for_quorum:
            yield Forecast(
                check="quorum",
                text=f"If host {host} fails, the cluster loses its quorum.",
                evidence=f"{len(servers)} of {voter_count} voting servers run there",
            )


def _check_open_files(status: EnsembleStatus) -> Iterator[Forecast]:
    samples = get_serving_samples(status)
    for server in samples:
        impact = predict_failure(status, [server])
        connections = impact.lost_connections or 0
        if impact.free_slots is None or connections <= impact.free_slots:
            continue

        highest_limit = max(sample.metrics.get("max_file_descriptor_count", 0) for sample in samples.values())
        yield Forecast(
            check="files",
            text=f"If {server} fails, {count(connections - impact.free_slots, 'client')} can't connect to the others.",
            evidence=f"It has {connections:,} connections; the others have room for {impact.free_slots:,}",
            setting=f"LimitNOFILE={2 * highest_limit:.0f}",
        )


def _check_versions(status: EnsembleStatus, releases: Releases) -> Iterator[Forecast]:
    samples = get_serving_samples(status).values()
    if len(samples) < 2:
        return

    for version in sorted({sample.version for sample in samples}):
        release = releases.get_status(version)
        if release.data_loss:
            flaw = release.data_loss[0]
            yield Forecast(
                check="version",
                text=f"ZooKeeper {version}: {flaw.summary}",
                evidence=flaw.id,
                setting=release.upgrade,
                version=version,
            )


def _check_crowded_parents(crowded_parents: Iterable[CrowdedParent], now: int) -> Iterator[Forecast]:
    """Yield parents whose clients soon can't create or list children. A count of the usage has found them."""
    for parent in crowded_parents:
        yield from _check_sequence_numbers(parent, now)
        yield from _check_list_size(parent)


def _check_sequence_numbers(parent: CrowdedParent, now: int) -> Iterator[Forecast]:
    """Locks put a UUID before the number, so their names never collide. No client then finds a lower number."""
    used_numbers = parent.next_number
    # The numbers were used between the parent's creation and that of its newest child.
    age_ms = parent.newest_at - parent.created_at
    is_in_use = now - parent.newest_at < age_ms * MAX_IDLE_PERCENT_OF_AGE / 100
    is_half_used_up = used_numbers > MAX_SEQUENCE_NUMBER / 2
    if not (parent.numbered and is_in_use and is_half_used_up):
        return

    left_ms = (MAX_SEQUENCE_NUMBER - used_numbers) * age_ms / used_numbers
    if left_ms >= SEQUENCE_HORIZON_MS:
        return

    has_week_of_data = age_ms > 7 * DAY_MS
    numbers_per_day = used_numbers * DAY_MS / max(age_ms, 1)
    if used_numbers >= MAX_SEQUENCE_NUMBER:
        text = "The sequence counter has overflowed: all clients of a lock here can hold it at once."
    else:
        text = "The sequence counter will overflow: then all clients of a lock here can hold it at once."
    yield Forecast(
        check="sequence",
        text=f"{text} A queue rejects new entries or loses their order.",
        evidence=f"{used_numbers:,} of {MAX_SEQUENCE_NUMBER:,} sequence numbers used at {numbers_per_day:,.0f}/day",
        usage=Usage(
            amount=f"{used_numbers * 100 // MAX_SEQUENCE_NUMBER}% of 2³¹",
            fractions=(used_numbers / MAX_SEQUENCE_NUMBER,),
            growth=f"+{numbers_per_day:,.0f}/day",
        ),
        at=round(parent.newest_at + left_ms),
        dated=left_ms > 0 and has_week_of_data,  # nobody knows since when there are none left
        path=parent.path,
    )


def _check_list_size(parent: CrowdedParent) -> Iterator[Forecast]:
    if not is_near_max_buffer(parent.list_bytes):
        return

    if parent.list_bytes > MAX_BUFFER:
        text = "Java clients (3.6+) can't list its children with default settings."
    else:
        text = "If it grows further, Java clients (3.6+) can't list its children with default settings."
    yield Forecast(
        check="list",
        text=text,
        evidence=f"The child list is {parent.list_bytes:,} bytes; jute.maxbuffer defaults to {MAX_BUFFER:,}",
        usage=_measure_size_usage([parent.list_bytes], MAX_BUFFER + 1),
        setting=_suggest_max_buffer(parent.list_bytes),
        path=parent.path,
    )


def _check_large_znodes(bytes_by_path: Mapping[str, int]) -> Iterator[Forecast]:
    for path, data_bytes in bytes_by_path.items():
        if not is_near_max_buffer(data_bytes):
            continue

        answer_bytes = data_bytes + REPLY_OVERHEAD_BYTES
        if answer_bytes > MAX_BUFFER:  # even by default, servers accept slightly more than clients
            text = "Java clients (3.6+) can't read its data with default settings."
        else:
            text = "If it grows further, servers with default settings disconnect every client that writes it."
        yield Forecast(
            check="znode",
            text=text,
            evidence=f"The response is {answer_bytes:,} bytes; jute.maxbuffer defaults to {MAX_BUFFER:,}",
            usage=_measure_size_usage([answer_bytes], MAX_BUFFER + 1),
            setting=_suggest_max_buffer(answer_bytes),
            path=path,
        )


def _suggest_max_buffer(answer_bytes: int) -> str:
    """Return the option for the JVM. As a line in zoo.cfg, it has no effect."""
    return f"-Djute.maxbuffer={max(MAX_BUFFER_HEADROOM_FACTOR * answer_bytes, OLD_MAX_BUFFER_BYTES)}"
