"""The rows of the list of outages: one record, clusters that failed at once, or one that failed repeatedly. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from zkdash.common.clock import format_duration
from zkdash.common.tags import ClusterIdentity
from zkdash.common.words import count, first_sentence, listed
from zkdash.features.timeline.address import Selection, select_outage
from zkdash.status.down_periods import DownPeriod
from zkdash.status.outage_parts import JoinedOutage
from zkdash.status.outages import Outage
from zkdash.status.story import FaultLocation
from zkdash.store.outages import OutageKind
from zkdash.web.components.labels import describe_what_is_common, list_traits
from zkdash.web.components.lost_at_once import MIN_GROUP_SIZE, SIMULTANEOUS_WINDOW_MS, group_simultaneous_losses
from zkdash.web.components.outage_kinds import (
    NOUN_BY_KIND,
    REMARK_BY_KIND,
    SYMBOL_BY_KIND,
    count_kind,
    is_election,
    name_record,
)

MIN_REPEATS_TO_FOLD = 4
MAX_NAMED_CLUSTERS = 3


@dataclass(frozen=True, slots=True)
class OutageRow:
    """Records of one kind that are listed as one, oldest first. Either all of them are ongoing, or none is."""

    outages: tuple[Outage, ...]
    cluster_by_name: Mapping[str, ClusterIdentity]
    may_lack_older: bool = False
    """Whether its cluster has older records that weren't read."""
    lead_up: DownPeriod | None = None
    """The period with a server down that turned into it."""

    has_unknown_start = False

    @property
    def first(self) -> Outage:
        return self.outages[0]

    @property
    def id(self) -> int:
        return self.first.id

    @property
    def cluster(self) -> str:
        return self.first.cluster

    @property
    def selection(self) -> Selection:
        return select_outage(self.first)

    @property
    def started_at(self) -> int:
        return self.first.started_at

    @property
    def is_ongoing(self) -> bool:
        return self.first.is_ongoing

    @property
    def elections(self) -> Sequence[Outage]:
        return self.outages if is_election(self.first) else ()

    def end_as_of(self, now: int) -> int:
        return max(outage.end_as_of(now) for outage in self.outages)

    @property
    def has_many_clusters(self) -> bool:
        return self.outages[-1].cluster != self.first.cluster

    @property
    def is_repeated(self) -> bool:
        return len(self.outages) > 1 and not self.has_many_clusters

    @property
    def noun(self) -> str:
        if self.elections:
            return "leader election"
        return self.first.title if self.first.kind is OutageKind.APPLICATION else NOUN_BY_KIND[self.first.kind]

    def count_with_noun(self, number: int) -> str:
        if self.first.kind is OutageKind.APPLICATION or self.elections:
            return count(number, self.noun)
        return count_kind(number, self.first.kind)

    @property
    def remark(self) -> str:
        """Why it doesn't count, if its title doesn't say so: "planned"."""
        return REMARK_BY_KIND.get(self.first.kind, "") if self.title == self.first.title else ""

    @property
    def gap_text(self) -> str:
        """Why it takes less off the uptime than it lasted: "40 s not monitored"."""
        return f"{format_duration(self.first.unmonitored_ms)} not monitored" if self.first.has_monitoring_gap else ""

    @property
    def unplanned_parts(self) -> list[Outage]:
        """What counts as an outage of a failure that reached across an edge of maintenance; else nothing."""
        if not isinstance(self.first, JoinedOutage) or self.is_repeated:
            return []
        return self.first.unplanned_parts

    @property
    def symbol(self) -> str:
        return SYMBOL_BY_KIND[self.first.kind]

    @property
    def labels(self) -> list[str]:
        return [self.cluster_by_name[outage.cluster].label for outage in self.outages]

    @property
    def location_suffix(self) -> str:
        """What clusters that failed at once have in common, such as " in US" or " with region=us"; may be empty."""
        common = describe_what_is_common([self.cluster_by_name[outage.cluster] for outage in self.outages])
        return f" {common}" if common else ""

    @property
    def name(self) -> str:
        if not self.has_many_clusters:
            return self.labels[0]
        if self.location_suffix:
            return f"{len(self.outages)} clusters at once, all{self.location_suffix}"
        return f"{len(self.outages)} clusters at once"

    @property
    def title(self) -> str:
        """What is true of all its records: "No writes", "4 disconnects"."""
        if self.is_repeated and self.may_lack_older:
            return f"At least {self.count_with_noun(len(self.outages))}"
        if self.is_repeated or any(outage.title != self.first.title for outage in self.outages):
            return self.count_with_noun(len(self.outages))
        return name_record(self.first)

    @property
    def common_cause(self) -> str:
        """The cause of all its records; empty if they differ."""
        return self.first.cause if all(outage.cause == self.first.cause for outage in self.outages) else ""

    @property
    def common_reasons(self) -> list[str]:
        return [reason for reason in self.first.reasons if all(reason in outage.reasons for outage in self.outages)]

    @property
    def summary(self) -> str:
        """A sentence with the common cause, or else the clusters; may be empty."""
        if self.first.fault is FaultLocation.UNKNOWN and self.common_reasons:
            return self.common_reasons[-1]  # what was seen says more than that the cause is unknown
        if self.common_cause:
            return f"{first_sentence(self.common_cause)}."
        return f"Affects {listed(self.labels, MAX_NAMED_CLUSTERS)}." if self.has_many_clusters else ""

    @property
    def duration_text(self) -> str:
        """How long it took: "3 min", "up to 5 min", "9 min total", or "ongoing"."""
        durations_ms = [outage.ended_at - outage.started_at for outage in self.outages if outage.ended_at is not None]
        if not durations_ms:
            return "ongoing"

        may_be_longer = any(outage.is_unwatched for outage in self.outages)
        if self.is_repeated:
            total = format_duration(sum(durations_ms))
            return f"at least {total} total" if may_be_longer or self.may_lack_older else f"{total} total"

        shortest = format_duration(min(durations_ms))
        longest = format_duration(max(durations_ms))
        if may_be_longer:
            return f"at least {shortest}"
        return longest if shortest == longest else f"up to {longest}"

    @property
    def headline(self) -> str:
        """The row as a heading: "16 clusters in US: unreachable"."""
        subject = f"{len(self.outages)} clusters{self.location_suffix}" if self.has_many_clusters else self.name
        title = self.title if self.first.application_title else self.title.lower()
        return f"{subject}: {title}"

    def split(self, limit: int) -> list[OutageRow]:
        """Return a row for each of its first records."""
        return [OutageRow((outage,), self.cluster_by_name) for outage in self.outages[:limit]]


def group_into_rows(
    outages: Iterable[Outage],
    cluster_by_name: Mapping[str, ClusterIdentity],
    *,
    cluster_count: int,
    repeats_within_ms: int,
    cut_ids: Collection[int] = (),
) -> list[OutageRow]:
    """Group the records of so many clusters, newest first.

    Those of one cluster that follow each other within `repeats_within_ms` are one row.
    The records before those with `cut_ids` are missing.
    """
    similar_outages: dict[object, list[Outage]] = {}
    for outage in sorted(outages, key=lambda outage: (outage.started_at, outage.id)):
        key = (outage.kind, outage.is_ongoing, outage.application_title, is_election(outage))
        similar_outages.setdefault(key, []).append(outage)

    groups: list[list[Outage]] = []
    for similar in similar_outages.values():
        singles_by_cluster: dict[str, list[Outage]] = {}
        for group in _group_simultaneous(similar, cluster_by_name, cluster_count):
            if len(group) > 1:
                groups.append(group)
            else:
                singles_by_cluster.setdefault(group[0].cluster, []).extend(group)
        for singles in singles_by_cluster.values():
            groups += _fold_repeats(singles, repeats_within_ms)

    rows = [OutageRow(tuple(group), cluster_by_name, may_lack_older=_is_cut(group[0], cut_ids)) for group in groups]
    return sorted(rows, key=lambda row: (row.first.event_id, row.id), reverse=True)


def _is_cut(outage: Outage, cut_ids: Collection[int]) -> bool:
    return any(record_id in cut_ids for record_id in outage.ids)


def _group_simultaneous(
    outages: Sequence[Outage], cluster_by_name: Mapping[str, ClusterIdentity], cluster_count: int
) -> Iterator[list[Outage]]:
    """Group outages that began at once and overlap. Each other outage is a group of its own."""
    for burst in _split_into_bursts(outages):
        if len(burst) < MIN_GROUP_SIZE:  # the usual case, which needs no look at the labels
            yield from ([outage] for outage in burst)
        else:
            losses = [(outage.started_at, list_traits(cluster_by_name[outage.cluster]), outage) for outage in burst]
            yield from group_simultaneous_losses(losses, cluster_count, lambda outage: outage.ended_at)


def _split_into_bursts(outages: Sequence[Outage]) -> list[list[Outage]]:
    """Split outages, sorted by time, wherever there is a pause, all have ended, or a cluster fails again."""
    bursts: list[dict[str, Outage]] = []
    joinable_until = 0
    for outage in outages:
        if not bursts or outage.cluster in bursts[-1] or outage.started_at > joinable_until:
            bursts.append({})
        bursts[-1][outage.cluster] = outage
        end_of_window = outage.started_at + SIMULTANEOUS_WINDOW_MS
        joinable_until = max(joinable_until, min(outage.ended_at or end_of_window, end_of_window))
    return [list(burst.values()) for burst in bursts]


def _fold_repeats(outages: Sequence[Outage], max_gap_ms: int) -> Iterator[list[Outage]]:
    """Yield one group for each run of many outages in short succession, and one for each other outage."""
    runs: list[list[Outage]] = []
    previous_end = None
    for outage in outages:
        if previous_end is None or outage.started_at - previous_end >= max_gap_ms:
            runs.append([])
        runs[-1].append(outage)
        previous_end = outage.ended_at

    for run in runs:
        if len(run) >= MIN_REPEATS_TO_FOLD:
            yield run
        else:
            yield from ([outage] for outage in run)
