"""What a reading of an application has covered, and what is kept of the parts that it has skipped. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from functools import cached_property

from zkdash.apps.model import Problem
from zkdash.zookeeper import paths


@dataclass(frozen=True, slots=True)
class CarriedProblem:
    """A problem that an earlier reading found `at` this time (UTC ms), in its `turn`."""

    problem: Problem
    at: int
    turn: int


@dataclass(frozen=True)
class Coverage:
    """What one reading didn't check.

    `gaps` are the znodes that couldn't be read or parsed, and `member_gaps` those of them that may hide members. For
    `part_count`, `turn` and `skipped` see Snapshot. `carried` are the problems of the other parts.
    """

    gaps: frozenset[str] = frozenset()
    member_gaps: frozenset[str] = frozenset()
    part_count: int = 1
    turn: int = 0
    skipped: frozenset[str] = frozenset()
    carried: tuple[CarriedProblem, ...] = ()

    @property
    def has_read_every_part(self) -> bool:
        return self.turn + 1 >= self.part_count

    @cached_property
    def _ancestors_of_skipped(self) -> frozenset[str]:
        parents = {paths.parent(path) or "/" for path in self.skipped}
        return frozenset(parents).union(*map(paths.ancestors, parents))

    def select_reliable(self, problems: Iterable[Problem]) -> list[Problem]:
        """Return the problems without those that a model may only report because it lacks data."""
        reliable = []
        for problem in problems:
            may_have_unseen_leader = problem.brief and bool(self.member_gaps)
            if not may_have_unseen_leader and not is_within_any(problem.path, self.skipped):
                reliable.append(problem)
        return reliable

    def merge_problems(self, problems: tuple[Problem, ...]) -> tuple[Problem, ...]:
        """Return the reliable problems of this reading with the carried ones."""
        if not self.skipped and not self.member_gaps:
            return problems

        current = self.select_reliable(problems)
        known_ids = {problem.id for problem in current}
        carried_by_id = {carried.problem.id: carried.problem for carried in self.carried}
        return (*current, *(problem for problem_id, problem in carried_by_id.items() if problem_id not in known_ids))

    def cannot_refute(self, carried: CarriedProblem) -> bool:
        """Return whether this reading leaves it open if an earlier problem still exists."""
        path = carried.problem.path
        if is_within_any(path, self.skipped):
            return True
        sums_up_parts = not path or path in self._ancestors_of_skipped
        return sums_up_parts and 0 < self.turn - carried.turn < self.part_count


def carry_over_problems(
    previous: Coverage, problems: Iterable[Problem], read_at: int, current: Coverage
) -> tuple[CarriedProblem, ...]:
    """Return those of the previous reading's problems that last until their part is read again."""
    if not current.skipped:
        return ()

    lasting = [problem for problem in previous.select_reliable(problems) if not problem.brief]
    candidates = [*previous.carried, *(CarriedProblem(problem, read_at, previous.turn) for problem in lasting)]
    return tuple(filter(current.cannot_refute, candidates))


def is_within_any(path: str, roots: Collection[str]) -> bool:
    """Return whether a znode is one of these, or below one."""
    return bool(roots) and bool(path) and any(root in roots for root in (path, *paths.ancestors(path)))
