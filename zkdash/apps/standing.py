"""Where an application stands in its life cycle. `lifecycle.py` decides it."""

from __future__ import annotations

import enum
from dataclasses import dataclass

from zkdash.apps.model import Problem
from zkdash.common.events import Severity


class Presence(enum.Enum):
    """What one reading shows of an application."""

    ALIVE = enum.auto()
    DEAD = enum.auto()
    """It has znodes, but no members."""
    GONE = enum.auto()
    """It has no znodes."""
    UNKNOWN = enum.auto()


class Phase(enum.StrEnum):
    """An application's status on pages and in the API, in the order of lists."""

    PROBLEM = "problem"
    MISSING = "missing"
    NOT_CHECKED = "not-checked"
    PARTLY_CHECKED = "partly-checked"
    OK = "ok"
    INACTIVE = "inactive"
    RETIRED = "retired"


@dataclass(frozen=True, slots=True, kw_only=True)
class Dismissal:
    """An operator has retired an application, or has forgotten the problem with this id, `at` this time (UTC ms).

    `rule`, `count`, `parts` (one in each line) and `severity` are those of the problem at that time.
    """

    at: int
    by: str
    problem: str = ""
    rule: str = ""
    count: int = 0
    parts: str = ""
    severity: Severity = Severity.WARNING


@dataclass(frozen=True, slots=True)
class ForgottenProblem:
    problem: Problem
    dismissal: Dismissal


@dataclass(frozen=True, slots=True, kw_only=True)
class Standing:
    """What counts of an application's reading, given its past and what operators have decided. Times are UTC ms."""

    problems: tuple[Problem, ...] = ()
    forgotten: tuple[ForgottenProblem, ...] = ()
    retirement: Dismissal | None = None
    unverified_rules: frozenset[str] = frozenset()
    """The rules whose problems may only seem to have ended, because znodes weren't checked."""
    replacing_at: int = 0
    """If all missing members seem to be part of a rolling restart: when it last made progress."""
    was_alive: bool = True
    dead_since: int | None = None
    """Since when zkdash has seen no member."""
