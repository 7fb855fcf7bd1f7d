"""Apache BookKeeper, where Apache Pulsar stores its data: its bookies, and ledgers with too few copies.

Sources: ZKRegistrationManager and ZkLedgerUnderreplicationManager of BookKeeper 4.17.
"""

from __future__ import annotations

from dataclasses import dataclass

from zkdash.apps.application import application_type
from zkdash.apps.model import MemberGroup, Membership, Model, Problem, Reading, Rule, Znodes
from zkdash.common.events import Severity
from zkdash.common.words import count

UNDER_REPLICATED_PATH = "underreplication/ledgers"
"""The ledgers with too few copies, below four levels that are parts of their numbers."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BookKeeper(Model):
    """The bookies of a cluster. `missing` have a cookie, but aren't registered."""

    writable: tuple[str, ...]
    read_only: tuple[str, ...]
    missing: tuple[str, ...]
    under_replicated: int = 0

    def membership(self) -> Membership:
        return Membership(frozenset(f"bookie {name}" for name in (*self.writable, *self.read_only)))

    def member_groups(self) -> list[MemberGroup]:
        return [MemberGroup("bookie", (*self.writable, *self.read_only), is_counted=False)]  # cookies name them


def _read_model(reading: Reading) -> BookKeeper:
    znodes = reading.root
    writable = tuple(name for name in znodes.names("available") if name != "readonly")
    read_only = znodes.names("available/readonly")
    missing_bookies = tuple(name for name in znodes.names("cookies") if name not in {*writable, *read_only})
    live_count = len(writable) + len(read_only)
    summary_parts = [
        f"{live_count} of {live_count + len(missing_bookies)} bookies"
        if missing_bookies
        else count(live_count, "bookie")
    ]
    if read_only:
        summary_parts.append(f"{len(read_only)} read-only")

    problems = [
        Problem(Rule.MEMBER_MISSING, f"{name} is missing.", name, path=znodes.path(f"cookies/{name}"))
        for name in missing_bookies
    ]
    if not writable:
        text = "No writable bookies: writes will fail."
        problems.append(Problem(Rule.UNAVAILABLE, text, "bookies", Severity.CRITICAL, znodes.path("available")))
    for name in read_only:
        text = f"{name} is read-only: its disks may be full."
        problems.append(Problem(Rule.BEHIND, text, name, path=znodes.path(f"available/readonly/{name}")))
    if under_replicated := _count_at_depth(znodes, UNDER_REPLICATED_PATH, levels=4):
        summary_parts.append(f"{under_replicated:,} under-replicated")
        note = ". AutoRecovery is disabled" if znodes.has("underreplication/disable") else ""
        text = f"{count(under_replicated, 'ledger')} {'is' if under_replicated == 1 else 'are'} under-replicated{note}."
        problems.append(
            Problem(Rule.BEHIND, text, "ledgers", path=znodes.path(UNDER_REPLICATED_PATH), count=under_replicated)
        )

    return BookKeeper(
        summary=", ".join(summary_parts),
        problems=tuple(problems),
        writable=writable,
        read_only=read_only,
        missing=missing_bookies,
        under_replicated=under_replicated,
    )


def _count_at_depth(znodes: Znodes, path: str, levels: int) -> int:
    """Count the znodes that are a number of levels below the children of `path`."""
    names = znodes.names(path)
    if levels == 0:
        return len(names)
    return sum(_count_at_depth(znodes, f"{path}/{name}", levels - 1) for name in names)


APPLICATION = application_type(__file__, _read_model)
