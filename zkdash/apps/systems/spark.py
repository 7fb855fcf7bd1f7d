"""Apache Spark's standalone masters, and the workers, applications and drivers that a new master would recover.

Source: ZooKeeperPersistenceEngine and ZooKeeperLeaderElectionAgent of Spark 3.5.
"""

from __future__ import annotations

from dataclasses import dataclass

from zkdash.apps.application import application_type
from zkdash.apps.model import Model, Problem, Reading, Rule, Znodes
from zkdash.common.words import count
from zkdash.znodes.stat import hex_id
from zkdash.zookeeper.states import Severity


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


def _read_model(reading: Reading) -> Spark:
    znodes = reading.root
    candidates = sorted(znodes.names("leader_election"), key=lambda name: name[-10:])
    masters = tuple(_read_master(znodes, f"leader_election/{name}") for name in candidates)
    names = znodes.names("master_status")
    workers, applications, drivers = (
        tuple(name.removeprefix(kind) for name in names if name.startswith(kind))
        for kind in ("worker_", "app_", "driver_")
    )
    text = "No master is running: no application can be started."
    problem = Problem(Rule.UNAVAILABLE, text, "master", Severity.CRITICAL, znodes.path("leader_election"))
    parts = [count(len(masters), "master") if masters else "no master", count(len(workers), "worker")]

    return Spark(
        summary=", ".join([*parts, count(len(applications), "application")]),
        problems=() if masters else (problem,),
        masters=masters,
        workers=workers,
        applications=applications,
        drivers=drivers,
    )


def _read_master(znodes: Znodes, path: str) -> Master:
    stat = znodes.stat(path)
    if stat is None:
        return Master(znodes.path(path), "", None)
    return Master(znodes.path(path), hex_id(stat.ephemeralOwner), stat.ctime)


APPLICATION = application_type(__file__, _read_model)
