"""Patroni: the primary of a PostgreSQL cluster, and the lag of its replicas.

Source: patroni.dcs and patroni.tags of Patroni 4.1.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from zkdash.apps.application import application_type
from zkdash.apps.model import Fields, Membership, Model, Problem, Reading, Rule, Znodes, parse_integer, parse_iso_time
from zkdash.common.events import Severity
from zkdash.common.words import count
from zkdash.zookeeper import paths

MAX_FAILOVERS = 10


@dataclass(frozen=True, slots=True)
class PatroniMember:
    """A PostgreSQL server. `lag` is how many bytes it's behind the primary, None if unknown."""

    name: str
    role: str
    state: str
    address: str
    version: str
    timeline: int | None
    lag: int | None
    no_failover_tag: str
    """The tag that keeps it from being promoted; empty if there is none."""
    no_sync_tag: str
    """The tag that keeps it from becoming a synchronous standby."""


@dataclass(frozen=True, slots=True)
class Failover:
    """A change of the primary. `timeline` is the one that ended, `at` the time (UTC ms), `leader` the new primary."""

    timeline: int
    reason: str
    at: int | None
    leader: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Patroni(Model):
    """A PostgreSQL cluster. `missing` are former members whose replication slots are still retained."""

    primary: str
    members: tuple[PatroniMember, ...]
    missing: tuple[str, ...]
    paused: bool
    sync_standby: tuple[str, ...]
    failovers: tuple[Failover, ...]

    def membership(self) -> Membership:
        return Membership(frozenset(member.name for member in self.members), {"primary": self.primary})


def _read_model(reading: Reading) -> Patroni:
    znodes = reading.root
    primary = znodes.text("leader")
    status = znodes.json("status")
    config = znodes.json("config")
    sync = znodes.json("sync")

    members = tuple(_read_member(znodes, name, status.number("optime")) for name in znodes.names("members"))
    member_names = {member.name for member in members}
    missing = tuple(sorted(name for name in status.texts("retain_slots") if name not in member_names))
    standby = tuple(filter(None, (name.strip() for name in sync.text("sync_standby").split(","))))
    paused = config.flag("pause")

    problems = list(_find_problems(znodes, primary, missing, members))
    if config.flag("synchronous_mode") and not standby and primary and not znodes.is_unclear("sync"):
        text = "Synchronous mode is on, but no standby is in sync: if the primary fails, none will be promoted."
        problems.append(Problem(Rule.BEHIND, text, "synchronous standby", path=znodes.path("sync")))

    expected_count = len(members) + len(missing)
    summary_parts = [
        f"primary {primary}" if primary else "no primary",
        f"{len(members)} of {expected_count} members" if missing else count(len(members), "member"),
    ]
    if paused:
        summary_parts.append("paused")

    return Patroni(
        summary=f"{paths.last_name(znodes.root)}: {', '.join(summary_parts)}",
        problems=tuple(problems),
        primary=primary,
        members=tuple(sorted(members, key=lambda member: (member.name != primary, member.name))),
        missing=missing,
        paused=paused,
        sync_standby=standby,
        failovers=tuple(_read_failovers(znodes))[:MAX_FAILOVERS],
    )


def _read_member(znodes: Znodes, name: str, primary_lsn: int | None) -> PatroniMember:
    fields = znodes.json(f"members/{name}")
    replayed_lsn = fields.number("replay_lsn") if "replay_lsn" in fields else fields.number("xlog_location")
    lag = None if primary_lsn is None or replayed_lsn is None else max(0, primary_lsn - replayed_lsn)
    user_and_address = fields.text("conn_url").partition("://")[2].partition("/")[0]
    tags = fields.fields("tags")

    return PatroniMember(
        name=name,
        role=fields.text("role"),
        state=fields.text("state"),
        address=user_and_address.rpartition("@")[2],
        version=fields.text("version"),
        timeline=fields.number("timeline"),
        lag=lag,
        no_failover_tag=_find_excluding_tag(tags, "nofailover", "failover_priority"),
        no_sync_tag=_find_excluding_tag(tags, "nosync", "sync_priority"),
    )


def _find_excluding_tag(tags: Fields, flag_name: str, priority_name: str) -> str:
    """Return the flag if it's set, or a priority below 1. As in Patroni, even a false flag overrides the priority."""
    if flag_name in tags:
        return flag_name if tags.is_truthy(flag_name) else ""
    priority = tags.number(priority_name)
    return f"{priority_name}: {priority}" if priority is not None and priority <= 0 else ""


def _find_problems(
    znodes: Znodes, primary: str, missing: tuple[str, ...], members: tuple[PatroniMember, ...]
) -> Iterator[Problem]:
    if not znodes.has("leader"):
        yield Problem(Rule.UNAVAILABLE, "No primary.", "primary", Severity.CRITICAL, znodes.path())
    for name in missing:
        text = f"{name} is missing. Its replication slot is still retained."
        yield Problem(Rule.MEMBER_MISSING, text, name, path=znodes.path("members"))
    primary_timeline = next((member.timeline for member in members if member.name == primary), None)
    for member in members:
        path = znodes.path(f"members/{member.name}")
        if member.state not in ("running", "streaming", "in archive recovery", ""):
            yield Problem(Rule.BEHIND, f"{member.name} is {member.state}.", member.name, path=path)
        elif primary_timeline is not None and member.timeline is not None and member.timeline < primary_timeline:
            text = f"{member.name} is on timeline {member.timeline}, but the primary is on {primary_timeline}."
            yield Problem(Rule.BEHIND, text, member.name, path=path)


def _read_failovers(znodes: Znodes) -> Iterator[Failover]:
    """Return the changes of the primary, newest first."""
    # An entry has the timeline, its last LSN and the reason. Newer versions add the time and the new leader.
    for entry in reversed(znodes.array("history")):
        if not isinstance(entry, list) or len(entry) < 3:
            continue
        padded_entry = [*entry, "", ""]
        timeline_text, _last_lsn, reason, time_text, leader, *_ = padded_entry
        timeline = parse_integer(str(timeline_text))
        if timeline is not None:
            yield Failover(timeline=timeline, reason=str(reason), at=parse_iso_time(str(time_text)), leader=str(leader))


APPLICATION = application_type(__file__, _read_model)
