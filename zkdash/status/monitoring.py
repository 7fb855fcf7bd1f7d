"""When zkdash was monitoring a cluster, for its uptime and its records. Times are UTC ms."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from operator import itemgetter

from zkdash.status.blindness import was_blind_at
from zkdash.status.evidence_reader import Sources
from zkdash.status.outages import Outage
from zkdash.status.story import FaultLocation
from zkdash.status.uptime import Period, subtract_periods
from zkdash.store import outages as outage_rows
from zkdash.store.queries import execute_batch
from zkdash.store.rows import Row


@dataclass(slots=True)
class Watching:
    """When a cluster was watched at its last addresses, and when it got them; 0 if they weren't replaced."""

    periods: list[Period] = field(default_factory=list)
    new_addresses_at: int = 0


def build_watching(sources: Sources, rows: Sequence[Row], run_rows: Sequence[Row]) -> Mapping[str, Watching]:
    """The rows are those of `select_watch_periods_and_runs`."""
    end_by_run = {row["id"]: sources.events.find_end_of_run(row) for row in run_rows}

    watching: dict[str, Watching] = defaultdict(Watching)
    for row in sorted(rows, key=itemgetter("event_id")):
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
    queries = outage_rows.select_watch_periods_and_runs()
    parameters = outage_rows.to_window_parameters([outage.cluster], whole.start, whole.end)
    watching = build_watching(sources, *await sources.store.read(execute_batch, *queries, **parameters))
    blind = await sources.blind_periods.read(whole.start)
    monitored = subtract_periods(
        watching[outage.cluster].periods, () if was_proven_afterwards(outage, blind) else blind
    )
    return sum(gap.end - gap.start for gap in subtract_periods([whole], monitored))
