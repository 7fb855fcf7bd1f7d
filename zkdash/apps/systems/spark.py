"""Apache Spark's standalone masters, and the workers, applications and drivers that a new master would recover.

Source: ZooKeeperPersistenceEngine and ZooKeeperLeaderElectionAgent of Spark 3.5.
"""

from __future__ import annotations

from dataclasses import dataclass

from zkdash.apps.application import application_type
from zkdash.apps.model import MemberGroup, Model, Problem, Reading, Rule, Znodes, sort_by_sequence_number
from zkdash.common.events import Severity
from zkdash.common.words import count
from zkdash.znodes.stat import hex_id


@dataclass(frozen=True, slots=True)
class Master:
    """A master, known only by its ZooKeeper session (hex). `since` is when it started (UTC ms), None if that can't be
    read.
    """

    path: str
    session: str
    since: int | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Spark(Model):
    """A Spark cluster: its masters, the first of which leads, and the IDs of its workers, applications and drivers."""

    masters: tuple[Master, ...]
    workers: tuple[str, ...]
    applications: tuple[str, ...]
    drivers: tuple[str, ...]

    def member_groups(self) -> list[MemberGroup]:
        return [MemberGroup("master", ("",) * len(self.masters))]


def _read_model(reading: Reading) -> Spark:
    znodes = reading.root
    candidates = sort_by_sequence_number(znodes.names("leader_election"))
    masters = tuple(_read_master(znodes, f"leader_election/{name}") for name in candidates)
    workers = _read_ids(znodes, prefix="worker_")
    applications = _read_ids(znodes, prefix="app_")
    drivers = _read_ids(znodes, prefix="driver_")

    problems = []
    if not masters:
        text = "No master is running: applications can't be started."
        problems.append(Problem(Rule.UNAVAILABLE, text, "master", Severity.CRITICAL, znodes.path("leader_election")))

    masters_summary = count(len(masters), "master") if masters else "no master"
    return Spark(
        summary=f"{masters_summary}, {count(len(workers), 'worker')}, {count(len(applications), 'application')}",
        problems=tuple(problems),
        masters=masters,
        workers=workers,
        applications=applications,
        drivers=drivers,
    )


def _read_ids(znodes: Znodes, *, prefix: str) -> tuple[str, ...]:
    return tuple(name.removeprefix(prefix) for name in znodes.names("master_status") if name.startswith(prefix))


def _read_master(znodes: Znodes, path: str) -> Master:
    stat = znodes.stat(path)
    if stat is None:
        return Master(znodes.path(path), session="", since=None)
    return Master(znodes.path(path), session=hex_id(stat.ephemeralOwner), since=stat.ctime)


APPLICATION = application_type(__file__, _read_model)
