"""The words and symbols for the kinds of outage records."""

from __future__ import annotations

from collections.abc import Mapping

from zkdash.common.words import count
from zkdash.status.outages import Outage
from zkdash.status.story import FaultLocation
from zkdash.store.outages import OutageKind

NOUN_BY_KIND = {
    OutageKind.DOWNTIME: "outage",
    OutageKind.DATA_LOSS: "data loss",
    OutageKind.APPLICATION: "application problem",
    OutageKind.PLANNED: "planned outage",
    OutageKind.NOT_AN_OUTAGE: "false alarm",
    OutageKind.DISCONNECT: "disconnect",
    OutageKind.OWN_FAULT: "monitoring gap",
}
SYMBOL_BY_KIND = {
    OutageKind.DOWNTIME: "lost",
    OutageKind.DATA_LOSS: "lost",
    OutageKind.APPLICATION: "lost",
    OutageKind.PLANNED: "maintenance",
    OutageKind.NOT_AN_OUTAGE: "unknown",
    OutageKind.DISCONNECT: "suspended",
    OutageKind.OWN_FAULT: "unknown",
}
REMARK_BY_KIND = {OutageKind.PLANNED: "planned", OutageKind.NOT_AN_OUTAGE: "marked as not an outage"}
"""What follows the title of a record, which only says what was measured."""


def is_election(record: Outage) -> bool:
    """Return whether it's only a disconnect, which an election explains."""
    return record.is_disconnect and record.fault is FaultLocation.ELECTION


def name_record(record: Outage) -> str:
    """Return its title on pages. In the API, an election remains a "Disconnect"."""
    return "Leader election" if is_election(record) else record.title


def count_kind(number: int, kind: OutageKind) -> str:
    return count(number, NOUN_BY_KIND[kind], "data losses" if kind is OutageKind.DATA_LOSS else "")


def describe_counts(counts: Mapping[OutageKind, int]) -> str:
    """Such as "2 outages · 1 application problem · 1 planned"; empty without records."""
    phrases = []
    for kind in OutageKind:
        number = counts.get(kind)
        if number:
            phrases.append(f"{number:,} planned" if kind is OutageKind.PLANNED else count_kind(number, kind))
    return " · ".join(phrases)
