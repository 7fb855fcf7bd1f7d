"""Join the records of a failure that was split where maintenance began or ended. Pure. Times are UTC ms."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, fields

from zkdash.status.outages import Outage
from zkdash.store.outages import OutageKind

_KINDS_WORST_FIRST = tuple(OutageKind)


@dataclass(frozen=True, slots=True, kw_only=True)
class JoinedOutage(Outage):
    """A failure from the start of its first part to the end of its last. All else is that of its worst part."""

    parts: tuple[Outage, ...]

    @property
    def ids(self) -> Collection[int]:
        return [part.id for part in self.parts]

    @property
    def unplanned_parts(self) -> list[Outage]:
        """Those that count as an outage, if others don't."""
        counted = [part for part in self.parts if part.is_outage]
        return counted if len(counted) < len(self.parts) else []


def join_parts(records: Iterable[Outage]) -> list[Outage]:
    """Return one outage for each failure, in any order."""
    whole = []
    parts_by_failure: dict[tuple[str, int], list[Outage]] = {}
    for record in records:
        if record.is_continued or record.is_continuation:
            parts_by_failure.setdefault((record.cluster, record.event_id), []).append(record)
        else:
            whole.append(record)

    for parts in parts_by_failure.values():
        chains: list[list[Outage]] = []
        for part in sorted(parts, key=lambda part: (part.started_at, part.id)):
            if not chains or not part.continues(chains[-1][-1]):
                chains.append([])
            chains[-1].append(part)
        whole += [_join(chain) if len(chain) > 1 else chain[0] for chain in chains]
    return whole


def _join(parts: Sequence[Outage]) -> JoinedOutage:
    first, last = parts[0], parts[-1]
    worst = min(reversed(parts), key=lambda part: _KINDS_WORST_FIRST.index(part.kind))
    values = {field.name: getattr(worst, field.name) for field in fields(Outage)}
    values.update(
        started_at=first.started_at,
        is_continuation=first.is_continuation,
        ended_at=last.ended_at,
        is_continued=last.is_continued,
        is_unwatched=last.is_unwatched,
        unmonitored_ms=sum(part.unmonitored_ms for part in parts),
    )
    return JoinedOutage(**values, parts=tuple(parts))
