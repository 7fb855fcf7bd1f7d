"""How many members an application usually has, and which are missing. Pure. Times are UTC ms.

Members are counted, so one that is replaced under another name isn't missed. Those of a running application that
zkdash meets are expected at once. Later ones have to last first, or every job and every peak of load would be missed.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from zkdash.apps.coverage import Coverage, is_within_any
from zkdash.apps.model import MAX_LISTED_NAMES, MemberGroup, Problem, Rule
from zkdash.common.spans import DAY_MS, HOUR_MS
from zkdash.common.words import count, listed
from zkdash.zookeeper import paths

NEW_SERVICE_SETTLES_MS = HOUR_MS
MORE_MEMBERS_SETTLE_MS = DAY_MS
"""Longer, because autoscaling follows the load of a day."""
MAX_ROLLING_RESTART_MS = HOUR_MS
"""For so long, members that join while others are missing postpone the alert."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GroupHistory:
    """A group of members as it was last seen, and how many are `expected`."""

    noun: str
    service: str
    path: str
    members: Sequence[str]
    expected: int
    departed: Sequence[str] = ()
    """The names of members that have left during the shortage. Others may have replaced some of them."""
    short_since: int | None = None
    joined_at: int = 0
    """When a member last joined while others were missing."""
    surplus_since: int | None = None
    lowest_surplus: int = 0
    was_forgotten: bool = False
    """Whether an operator has said that its members may leave. If it returns, it may be a job that runs for hours."""

    @property
    def name(self) -> str:
        return self.service or self.noun

    @property
    def missing_count(self) -> int:
        return max(0, self.expected - len(self.members))


def follow_groups(
    histories: Iterable[GroupHistory], groups: Iterable[MemberGroup], coverage: Coverage, *, now: int, is_first: bool
) -> tuple[GroupHistory, ...]:
    """Return the histories after a reading that has found these groups. The `is_first` one sets what is expected."""
    history_by_name = {history.name: history for history in histories}
    members_by_name = {}
    for group in groups:
        if group.is_counted:
            members_by_name[group.name] = tuple(sorted(group.members))
            history_by_name.setdefault(group.name, _begin_history(group, is_expected=is_first))

    ancestors_of_gaps = set[str]().union(*map(paths.ancestors, coverage.member_gaps))
    followed = []
    for name, history in sorted(history_by_name.items()):
        is_hidden = history.path in ancestors_of_gaps or _is_hidden(history.path, coverage)
        newest = history if is_hidden else _follow_group(history, members_by_name.get(name, ()), now)
        if newest.members or newest.expected or newest.was_forgotten:
            followed.append(newest)
    return tuple(followed)


def _begin_history(group: MemberGroup, *, is_expected: bool) -> GroupHistory:
    return GroupHistory(
        noun=group.noun,
        service=group.service,
        path=group.path,
        members=tuple(sorted(group.members)) if is_expected else (),
        expected=len(group.members) if is_expected else 0,
    )


def _is_hidden(path: str, coverage: Coverage) -> bool:
    if not path:
        return bool(coverage.member_gaps)
    return is_within_any(path, coverage.member_gaps) or is_within_any(path, coverage.skipped)


def _follow_group(history: GroupHistory, members: Sequence[str], now: int) -> GroupHistory:
    surplus = len(members) - history.expected
    if surplus < 0:
        return _follow_shortage(history, members, now)

    history = replace(history, members=members, departed=(), short_since=None, joined_at=0)
    if surplus == 0:
        return replace(history, surplus_since=None, lowest_surplus=0)
    if history.surplus_since is None:
        return replace(history, surplus_since=now, lowest_surplus=surplus)

    lowest_surplus = min(surplus, history.lowest_surplus)
    is_new_service = not history.expected and not history.was_forgotten
    if now - history.surplus_since < (NEW_SERVICE_SETTLES_MS if is_new_service else MORE_MEMBERS_SETTLE_MS):
        return replace(history, lowest_surplus=lowest_surplus)
    return replace(history, expected=history.expected + lowest_surplus, surplus_since=None, lowest_surplus=0)


def _follow_shortage(history: GroupHistory, members: Sequence[str], now: int) -> GroupHistory:
    short_since = now if history.short_since is None else history.short_since
    has_progressed = not set(members) <= set(history.members) and now - short_since < MAX_ROLLING_RESTART_MS

    present = {*members, ""}
    departed = [name for name in dict.fromkeys((*history.departed, *history.members)) if name not in present]
    return replace(
        history,
        members=members,
        departed=tuple(departed[: 2 * history.expected]),
        short_since=short_since,
        joined_at=now if has_progressed else history.joined_at,
        surplus_since=None,
        lowest_surplus=0,
    )


def expect_fewer(history: GroupHistory, missing_count: int) -> GroupHistory:
    return replace(history, expected=max(0, history.expected - missing_count), was_forgotten=True)


def report_missing_members(histories: Iterable[GroupHistory], known_problems: Sequence[Problem]) -> list[Problem]:
    """Return a problem for each group with too few members, unless the application's own problems already say so."""
    known_subjects = {problem.subject for problem in known_problems if problem.rule == Rule.UNAVAILABLE}
    known_missing_count = sum(problem.rule == Rule.MEMBER_MISSING for problem in known_problems)

    problems = []
    for history in histories:
        is_explained = not history.members and not known_subjects.isdisjoint((history.name, f"{history.name}s"))
        if history.missing_count > known_missing_count and not is_explained:
            problem = Problem(
                rule=Rule.MEMBER_MISSING,
                text=_describe_shortage(history),
                subject=history.name,
                path=history.path,
                since=history.short_since or 0,
                count=history.missing_count,
            )
            problems.append(problem)
    return problems


def _describe_shortage(history: GroupHistory) -> str:
    if not history.members:
        return f"{history.service} has no {history.noun}." if history.service else f"No {history.noun} is running."

    share = f"{history.missing_count:,} of {count(history.expected, history.noun)}"
    knows_names = 0 < len(history.departed) <= history.missing_count
    names = f": {listed(sorted(history.departed), MAX_LISTED_NAMES)}" if knows_names else ""
    if history.service:
        return f"{history.service} is missing {share}{names}."
    return f"{share} {'is' if history.missing_count == 1 else 'are'} missing{names}."
