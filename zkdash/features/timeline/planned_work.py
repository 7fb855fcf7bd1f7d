"""The silences, maintenance and rolling restarts that covered a failure. Times are UTC ms."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import groupby

from zkdash.alerts.incidents import SUSPENDED
from zkdash.alerts.rolling_restart import REASON, is_rolling_restart
from zkdash.alerts.silences import Matchers, Silence
from zkdash.common.events import Severity
from zkdash.common.priority import in_slices
from zkdash.common.words import listed
from zkdash.features.timeline.down_rows import DownRow
from zkdash.features.timeline.outage_rows import MIN_REPEATS_TO_FOLD, OutageRow
from zkdash.rules.rule import Impact
from zkdash.status.down_periods import SAME_MOMENT_MS, DownPeriod
from zkdash.status.maintenance import list_occurrences
from zkdash.status.outages import Outage
from zkdash.status.uptime import Period, PeriodIndex, merge_periods
from zkdash.timeline.cluster_log import DatedIdentity
from zkdash.web.components.silenced import (
    describe_silenced,
    list_silenced_servers,
    mutes_absence,
    name_servers_of_cluster,
)
from zkdash.web.core.reader import NO_PERMISSION
from zkdash.web.core.visibility import Visible


@dataclass(frozen=True, slots=True)
class Failure:
    """A time in which these `servers` were away or, without any, in which a cluster had this `outage`."""

    cluster: str
    period: Period
    is_ongoing: bool
    servers: Collection[str] = ()
    outage: Outage | None = None

    @classmethod
    def of_outage(cls, outage: Outage, now: int) -> Failure:
        return cls(outage.cluster, Period(outage.started_at, outage.end_as_of(now)), outage.is_ongoing, outage=outage)

    @classmethod
    def of_down_period(cls, period: DownPeriod) -> Failure:
        servers = {absence.server for absence in period.absences}
        return cls(period.cluster, Period(period.start, period.end), period.is_ongoing, servers)


@dataclass(frozen=True, slots=True, kw_only=True)
class PlannedWork:
    """A silence as a reader may see it. `title` is such as "Rolling restart" or "zk1 silenced"."""

    silence_id: int
    title: str
    author: str
    reason: str
    start: int
    end: int | None
    """None while it's active."""
    is_partial: bool
    """Whether the failures also reached beyond it."""


def list_failures(row: OutageRow | DownRow, now: int) -> list[Failure]:
    if isinstance(row, OutageRow):
        return [Failure.of_outage(outage, now) for outage in row.outages]
    return list(map(Failure.of_down_period, row.periods))


async def read_work_of_repeats(
    visible: Visible, rows: Iterable[OutageRow], foldable: Iterable[DownPeriod], now: int
) -> dict[Outage | DownPeriod, set[int]]:
    """Return the ids of the silences in which each failure began that may be folded. Raises StoreUnavailable."""
    failures: dict[Outage | DownPeriod, list[Failure]] = {each: [Failure.of_down_period(each)] for each in foldable}
    for row in rows:
        if row.is_repeated:
            failures |= {outage: [Failure.of_outage(outage, now)] for outage in row.outages}

    ids_by_failure = {}
    for key, works in (await read_planned_work(visible, failures, now)).items():
        (failure,) = failures[key]
        ids_by_failure[key] = {work.silence_id for work in works if work.start <= failure.period.start}
    return ids_by_failure


def split_by_work(rows: Iterable[OutageRow], work: Mapping[Outage | DownPeriod, set[int]]) -> list[OutageRow]:
    """Split folded rows where planned work began or ended. `work` is from `read_work_of_repeats`."""
    split = []
    for row in rows:
        if not row.is_repeated:
            split.append(row)
            continue
        for _silence_ids, outages in groupby(row.outages, key=work.get):
            run = tuple(outages)
            part = replace(row, outages=run, may_lack_older=row.may_lack_older and run[0] is row.first)
            split += [part] if len(run) >= MIN_REPEATS_TO_FOLD else part.split(len(run))
    return split


async def read_planned_work[Key](
    visible: Visible, failures_by_key: Mapping[Key, Sequence[Failure]], now: int
) -> dict[Key, list[PlannedWork]]:
    """Return what covered each group of failures; nothing for links. Raises StoreUnavailable."""
    failures = [failure for group in failures_by_key.values() for failure in group]
    if not failures or not visible.policy.remarks:
        return {}

    silences = await visible.alerts.find_silences_since(min(failure.period.start for failure in failures))
    clusters = {failure.cluster for failure in failures} if silences else ()
    identities = {name: visible.unfiltered.alerts.names.list_identities(name) for name in clusters}
    server_names = {name: name_servers_of_cluster(visible.unfiltered, name) for name in clusters}
    return {
        key: find_planned_work(silences, group, identities=identities, server_names=server_names, now=now)
        async for key, group in in_slices(failures_by_key.items())
    }


def find_planned_work(
    silences: Iterable[Silence],
    failures: Sequence[Failure],
    *,
    identities: Mapping[str, Sequence[DatedIdentity]],
    server_names: Mapping[str, Mapping[str, str]],
    now: int,
) -> list[PlannedWork]:
    """Return the silences that were about these failures, oldest first.

    `identities` and `server_names` are by cluster.
    """
    span = Period(min(each.period.start for each in failures), max(each.period.end for each in failures))
    found = []
    for silence in silences:
        if silence.starts_at > span.end or (silence.ended_at or silence.ends_at or span.end) < span.start:
            continue

        times: list[Period] = []
        covered_count = 0
        for failure in failures:
            if _is_about(silence.matchers, failure, server_names[failure.cluster]):
                active = _list_active_times(silence, identities[failure.cluster], failure.period)
                times += active
                covered_count += _is_covered(failure, active)
        if not times:
            continue

        end = max(each.end for each in times)
        has_no_end = not (silence.ends_at or silence.ended_at or silence.window)
        title = _name(silence, server_names[failures[0].cluster])
        found.append(
            PlannedWork(
                silence_id=silence.id,
                title=title,
                author=silence.author,
                reason="" if silence.reason in (NO_PERMISSION, title) else silence.reason,
                start=min(each.start for each in times),
                end=None if end > now or has_no_end else end,
                is_partial=covered_count < len(failures),
            )
        )
    return sorted(found, key=lambda work: (work.start, work.silence_id))


def _is_about(matchers: Matchers, failure: Failure, name_by_address: Mapping[str, str]) -> bool:
    """Work on servers also belongs to an election or an outage at that time, although it doesn't mute an outage."""
    if matchers.matches_every_problem:
        return True

    outage = failure.outage
    if outage is None:
        is_of_server = any(matchers.matches_subject(each, name_by_address.get(each, "")) for each in failure.servers)
        return is_of_server and mutes_absence(matchers)
    if matchers.matches_rule(outage.rule or SUSPENDED) and matchers.matches_subject(outage.subject):
        return not matchers.severities or Severity.CRITICAL in matchers.severities
    is_of_servers = outage.impact is not Impact.APP_UNAVAILABLE and not outage.is_own_fault
    has_server = any(matchers.matches_subject(*server) for server in name_by_address.items()) or not matchers.subjects
    return is_of_servers and has_server and mutes_absence(matchers)


def _list_active_times(silence: Silence, identities: Sequence[DatedIdentity], period: Period) -> list[Period]:
    parts = silence.list_parts(identities)
    return merge_periods(each.period for part in parts for each in list_occurrences(part, period.start, period.end))


def _is_covered(failure: Failure, active: Sequence[Period]) -> bool:
    if not active or (failure.is_ongoing and active[-1].end < failure.period.end):
        return False
    start, end = failure.period.start, failure.period.end
    return end - start - PeriodIndex.of(active).sum_ms(start, end) <= SAME_MOMENT_MS


def _name(silence: Silence, name_by_address: Mapping[str, str]) -> str:
    if is_rolling_restart(silence):
        return REASON
    if silence.matchers.matches_every_problem:
        return "Maintenance" if silence.is_maintenance else "Silenced"
    if not silence.is_maintenance:
        return describe_silenced([silence.matchers], name_by_address).brief
    servers = listed(list_silenced_servers(silence.matchers, name_by_address))
    return f"Maintenance of {servers}" if servers else "Maintenance"
