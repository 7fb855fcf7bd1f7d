"""The rows of the list of outages: one outage, clusters that failed at once, or one that failed repeatedly. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from zkdash.common.clock import duration
from zkdash.common.words import first_sentence
from zkdash.features.timeline.story import Evidence, FaultLocation, explain_outage
from zkdash.web.components.labels import in_common
from zkdash.web.components.lost_at_once import AT_ONCE_MS, FEWEST, lost_at_once
from zkdash.zookeeper.states import explain

FEWEST_REPEATS = 4


@dataclass(frozen=True, slots=True)
class ClusterOutage:
    """An outage (UTC ms) that began with the event `event_id`.

    If it has neither `ended` nor `is_ongoing`, zkdash stopped watching at `end`.
    """

    cluster: str
    label: str
    event_id: int
    start: int
    end: int
    lost: bool
    ended: bool
    is_ongoing: bool


@dataclass(frozen=True, slots=True)
class OutageRow:
    """Outages that are listed as one, oldest first."""

    outages: tuple[ClusterOutage, ...]

    @property
    def first(self) -> ClusterOutage:
        return self.outages[0]

    @property
    def id(self) -> int:
        return self.first.event_id

    @property
    def end(self) -> int:
        return max(outage.end for outage in self.outages)

    @property
    def is_at_once(self) -> bool:
        return self.outages[-1].cluster != self.first.cluster

    @property
    def is_repeated(self) -> bool:
        return len(self.outages) > 1 and not self.is_at_once

    @property
    def word(self) -> str:
        """The worst state."""
        return "lost" if any(outage.lost for outage in self.outages) else "suspended"

    @property
    def place(self) -> str:
        """What the labels of clusters that failed at once have in common, such as " in US"; may be empty."""
        common = in_common([outage.label for outage in self.outages])
        return f" in {common}" if common else ""

    @property
    def name(self) -> str:
        if not self.is_at_once:
            return self.first.label
        return f"{len(self.outages)} clusters at once{self.place and ', all'}{self.place}"

    @property
    def lasted(self) -> str:
        """How long it took: "3 min", "up to 5 min", "9 min in all"."""
        lengths = [outage.end - outage.start for outage in self.outages]
        at_least = "" if all(outage.ended for outage in self.outages) else "at least "
        if self.is_repeated:
            return f"{at_least}{duration(sum(lengths))} in all"
        if at_least or duration(min(lengths)) == duration(max(lengths)):
            return f"{at_least}{duration(min(lengths))}"
        return f"up to {duration(max(lengths))}"

    @property
    def headline(self) -> str:
        """The row as a sentence: "16 clusters in US were lost for 3 min"."""
        if self.is_repeated:
            return f"{self.first.label} was disconnected {len(self.outages)} times"
        who = f"{len(self.outages)} clusters{self.place}" if self.is_at_once else self.first.label
        if self.first.is_ongoing:
            return f"{who} {'are' if self.is_at_once else 'is'} {self.word}"
        return f"{who} {'were' if self.is_at_once else 'was'} {self.word} for {self.lasted}"


def rows_of(outages: Iterable[ClusterOutage], clusters: int, repeats_within_ms: int) -> list[OutageRow]:
    """Group the outages of so many `clusters`. Ongoing ones come first, then the newest.

    Outages of one cluster that follow each other within `repeats_within_ms` are one row.
    """
    alike: dict[tuple[bool, bool], list[ClusterOutage]] = {}
    for outage in sorted(outages, key=lambda outage: outage.start):
        alike.setdefault((outage.lost, outage.is_ongoing), []).append(outage)
    groups: list[list[ClusterOutage]] = []
    for of_kind in alike.values():
        for burst in _bursts(of_kind):
            groups += _at_once(burst, clusters)

    rows: list[OutageRow] = []
    alone: dict[str, list[ClusterOutage]] = {}
    for group in sorted(groups, key=lambda group: group[0].start):
        if len(group) > 1 or group[0].is_ongoing:
            rows.append(OutageRow(tuple(group)))
        else:
            alone.setdefault(group[0].cluster, []).append(group[0])
    for of_cluster in alone.values():
        rows += _with_repeats_folded(of_cluster, repeats_within_ms)
    return sorted(rows, key=lambda row: (row.first.is_ongoing, row.id), reverse=True)


def _bursts(outages: Sequence[ClusterOutage]) -> list[list[ClusterOutage]]:
    """Split outages, sorted by time, wherever there is a pause or a cluster fails again."""
    bursts: list[dict[str, ClusterOutage]] = []
    previous_start = 0
    for outage in outages:
        if not bursts or outage.cluster in bursts[-1] or outage.start - previous_start > AT_ONCE_MS:
            bursts.append({})
        bursts[-1][outage.cluster] = outage
        previous_start = outage.start
    return [list(burst.values()) for burst in bursts]


def _at_once(burst: Sequence[ClusterOutage], clusters: int) -> list[list[ClusterOutage]]:
    if len(burst) < FEWEST:
        return [[outage] for outage in burst]
    return lost_at_once(((outage.start, outage.label, outage) for outage in burst), clusters)


def _with_repeats_folded(outages: Sequence[ClusterOutage], within_ms: int) -> Iterator[OutageRow]:
    runs: list[list[ClusterOutage]] = []
    for outage in outages:
        if not runs or outage.start - runs[-1][-1].end >= within_ms:
            runs.append([])
        runs[-1].append(outage)
    for run in runs:
        if len(run) >= FEWEST_REPEATS:
            yield OutageRow(tuple(run))
        else:
            yield from (OutageRow((outage,)) for outage in run)


def cause_in_short(evidence: Evidence) -> str:
    """Return one sentence about the cause. If the probes prove none, it's what the session saw."""
    story = explain_outage(evidence)
    if story.whose in (FaultLocation.UNREACHABLE, FaultLocation.ZKDASH):
        return "No server answered."
    if story.whose is not FaultLocation.UNKNOWN:
        return f"{first_sentence(story.sentence)}."
    seen = next((event for event in evidence.seen_by_session if event.reason), evidence.episode[0])
    return explain(seen.cause, seen.reason)
