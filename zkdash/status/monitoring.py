"""When zkdash was monitoring a cluster, for its uptime and its records. Times are UTC ms."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from zkdash.status.blindness import was_blind_at
from zkdash.status.evidence_reader import Sources
from zkdash.status.outages import Outage
from zkdash.status.story import FaultLocation
from zkdash.status.uptime import Period, subtract_periods
from zkdash.store import outages as outage_rows


@dataclass(slots=True)
class Watching:
    """When a cluster was watched at its last addresses, and when it got them; 0 if they weren't replaced."""

    periods: list[Period] = field(default_factory=list)
    new_addresses_at: int = 0


async def read_watching(
    sources: Sources, clusters: Collection[str], since: int, until: int | None
) -> Mapping[str, Watching]:
    """Addresses that were replaced after `until` change nothing. Raises StoreUnavailable."""
    async with sources.store.connect() as connection:
        rows = await outage_rows.find_watch_periods(connection, clusters, since, until)
        run_rows = await outage_rows.find_runs(connection, {row["run_id"] for row in rows if row["ended_at"] is None})
    end_by_run = {row["id"]: sources.events.find_end_of_run(row) for row in run_rows}

    watching: dict[str, Watching] = defaultdict(Watching)
    for row in rows:
        if row["has_new_addresses"]:  # they may belong to another ensemble
            watching[row["cluster"]] = Watching(new_addresses_at=row["started_at"])
        if not row["is_connecting"]:
            end = row["ended_at"] or end_by_run.get(row["run_id"]) or row["started_at"]
            watching[row["cluster"]].periods.append(Period(row["started_at"], end))
    return watching


def was_proven_afterwards(outage: Outage, blind: Sequence[Period]) -> bool:
    """Return whether zkdash only believed that it was offline, while the whole site was down."""
    return outage.is_downtime and outage.fault is FaultLocation.ENSEMBLE and was_blind_at(blind, outage.started_at)


async def measure_unmonitored_ms(sources: Sources, outage: Outage, now: int) -> int:
    """Return how much of a record's time the uptime leaves out. Raises StoreUnavailable."""
    if outage.is_own_fault:
        return 0  # its title says so
    whole = Period(outage.started_at, outage.end_as_of(now))
    watching = await read_watching(sources, [outage.cluster], whole.start, whole.end)
    blind = await sources.blind_periods.read(whole.start)
    monitored = subtract_periods(
        watching[outage.cluster].periods, () if was_proven_afterwards(outage, blind) else blind
    )
    return sum(gap.end - gap.start for gap in subtract_periods([whole], monitored))
