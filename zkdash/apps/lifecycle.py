"""The life cycle of every application, plugins included. Pure. Times are UTC ms.

`advance` adds a reading to what is known about an application. `judge` says what counts of that reading.

A type of application only describes one reading. Which of its problems count is decided here for all types, from the
application's history and from what operators have retired or forgotten.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from zkdash.apps.application import Application, ApplicationStatus
from zkdash.apps.members import GroupHistory, expect_fewer, follow_groups, report_missing_members
from zkdash.apps.model import MAX_LISTED_NAMES, Problem, Rule
from zkdash.apps.standing import Dismissal, ForgottenProblem, Presence, Standing
from zkdash.common.events import Severity
from zkdash.common.spans import DAY_MS, HOUR_MS, MINUTE_MS
from zkdash.common.team_paths import with_all_below
from zkdash.common.words import listed

CLEAN_REMOVAL_MS = 30_000
"""A type that `cleans_up` has ended on purpose if its znodes go this soon after its members.
ZooKeeper takes longer to delete the empty containers of one that has failed."""
RECENT_FAILURE_MS = 5 * MINUTE_MS
"""An unavailable application whose znodes go this soon may not have alerted yet. Later, its alert simply stays."""
MISSED_WITHOUT_ZNODES_MS = DAY_MS
REINSTALLED_AFTER_MS = DAY_MS
"""An application that was retired while it ran is a new one if it starts after so long without members."""
FORGOTTEN_FOR_GOOD_MS = HOUR_MS
"""Forgotten members that return later than this are new ones, and so is a forgotten service at any time."""
MAX_UNDO_MS = 30 * DAY_MS
"""After so long, forgotten members are no longer listed."""
MAX_STORED_GAPS = 100


@dataclass(frozen=True, slots=True)
class Setting:
    """What the configuration and the alerts say about an application."""

    chroot: str = ""
    servers: str = ""
    is_configured: bool = False
    firing_rules: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True, kw_only=True)
class History:
    """What zkdash has seen of an application."""

    places: Mapping[str, int]
    """The paths of its subtrees, each with the index of its form."""
    chroot: str = ""
    servers: str = ""
    is_configured: bool = False
    was_alive: bool = False
    has_counted_members: bool = False
    has_left_zookeeper: bool = False
    dead_since: int | None = None
    gone_since: int | None = None
    groups: Sequence[GroupHistory] = ()
    harmless_gaps: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """For each rule with a problem: the znodes that have been unreadable for as long as that was seen. Unlike others,
    they can't be why it's no longer seen."""
    seen_on_day: int = 0
    """It makes zkdash save the history daily. Those of clusters that are no longer watched get old, and are deleted."""


@dataclass(frozen=True, slots=True)
class Step:
    """The result of a reading. `history` is None if the application has been removed."""

    history: History | None
    ended_dismissals: Sequence[Dismissal] = ()


def list_places(application: Application) -> dict[str, int]:
    index_by_patterns = {form.reads: index for index, form in enumerate(application.type.forms)}
    return {place.path: index_by_patterns.get(place.read_patterns, 0) for place in application.places}


def advance(
    history: History | None, status: ApplicationStatus, dismissals: Sequence[Dismissal], setting: Setting
) -> Step:
    """Add a reading to an application's history, which is None if zkdash has just found it."""
    if history is not None and history.chroot != setting.chroot:  # these are other znodes
        return Step(advance(None, status, (), replace(setting, firing_rules=frozenset())).history, dismissals)
    if history is None:
        history = _begin_history(status, setting)
    if _is_removed(history, status, setting):
        is_expected_back = status.application.type.transient
        return Step(None, [dismissal for dismissal in dismissals if dismissal.problem or not is_expected_back])

    history = replace(
        history,
        places=list_places(status.application),
        servers=setting.servers,
        is_configured=setting.is_configured,
        seen_on_day=status.at // DAY_MS,
    )
    if not status.is_checked:
        return Step(history)

    ended = [dismissal for dismissal in dismissals if _has_returned_from_retirement(dismissal, history, status)]
    if ended:
        history = replace(history, groups=(), has_counted_members=False)
    if status.model is not None:
        history = replace(history, has_left_zookeeper=status.has_left_zookeeper)
    history = _follow_members(_follow_presence(history, status), status)

    problems = _list_all_problems(history, status)
    history = _follow_gaps(history, status, problems)
    for dismissal in dismissals:
        if dismissal.problem and _has_served_its_purpose(dismissal, history, status, problems):
            history = _forget_members_for_good(history, dismissal, status)
            ended.append(dismissal)
    return Step(history, ended)


def _begin_history(status: ApplicationStatus, setting: Setting) -> History:
    """An application that is alerting already, as after an upgrade, has been alive as far as anybody knows."""
    unconfirmed_rules = setting.firing_rules - {problem.rule for problem in status.found_problems}
    return History(
        places={},
        chroot=setting.chroot,
        servers=setting.servers,
        was_alive=bool(setting.firing_rules),
        harmless_gaps=dict.fromkeys(sorted(unconfirmed_rules), ()),
    )


def _is_removed(history: History, status: ApplicationStatus, setting: Setting) -> bool:
    application = status.application
    has_only_traces = status.model is None and status.is_checked
    if application.type.transient:
        return has_only_traces
    if setting.is_configured:
        return False
    if history.is_configured and not application.is_recognised:
        return True
    if has_only_traces and (not history.was_alive or history.servers != setting.servers):
        return True
    if status.presence is not Presence.GONE:
        return False

    has_dropped_everything = application.type.find_remnant is not None and not application.places
    if history.has_left_zookeeper or has_dropped_everything:
        return True
    if history.gone_since is not None:
        return status.at - history.gone_since >= MISSED_WITHOUT_ZNODES_MS
    has_failed = history.dead_since is not None and status.at - history.dead_since >= CLEAN_REMOVAL_MS
    return application.type.cleans_up and not has_failed and Rule.UNAVAILABLE not in setting.firing_rules


def _has_returned_from_retirement(dismissal: Dismissal, history: History, status: ApplicationStatus) -> bool:
    if dismissal.problem or status.presence is not Presence.ALIVE or history.dead_since is None:
        return False
    return history.dead_since <= dismissal.at or status.at - history.dead_since >= REINSTALLED_AFTER_MS


def _follow_presence(history: History, status: ApplicationStatus) -> History:
    if status.presence is Presence.ALIVE:
        return replace(history, was_alive=True, dead_since=None, gone_since=None)
    gone_since = (history.gone_since or status.at) if status.presence is Presence.GONE else None
    return replace(history, dead_since=history.dead_since or status.at, gone_since=gone_since)


def _follow_members(history: History, status: ApplicationStatus) -> History:
    model = status.model
    groups = () if model is None else model.member_groups()
    if groups is None or status.has_left_zookeeper:
        return replace(history, groups=(), has_counted_members=False)

    is_first = not history.has_counted_members
    followed = follow_groups(history.groups, groups, status.coverage, now=status.at, is_first=is_first)
    return replace(history, groups=followed, has_counted_members=not is_first or status.presence is Presence.ALIVE)


def _follow_gaps(history: History, status: ApplicationStatus, problems: Iterable[Problem]) -> History:
    timed_problems = () if status.model is None else status.model.lasting()
    rules_with_problems = {problem.rule for problem in problems} | {problem.rule for problem in timed_problems}

    harmless_gaps = {rule: history.harmless_gaps[rule] for rule in _find_unverified_rules(history, status)}
    for rule in rules_with_problems:
        gaps = status.coverage.gaps.intersection(history.harmless_gaps.get(rule, status.coverage.gaps))
        harmless_gaps[str(rule)] = tuple(sorted(gaps)[:MAX_STORED_GAPS])
    return replace(history, harmless_gaps=harmless_gaps)


def _find_unverified_rules(history: History, status: ApplicationStatus) -> frozenset[str]:
    coverage = status.coverage
    if status.presence is Presence.GONE or not coverage.has_read_every_part:
        return frozenset(history.harmless_gaps)
    return frozenset(rule for rule, gaps in history.harmless_gaps.items() if not coverage.gaps.issubset(gaps))


def _has_served_its_purpose(
    dismissal: Dismissal, history: History, status: ApplicationStatus, problems: Iterable[Problem]
) -> bool:
    """Return whether a forgotten problem has ended, so that it's reported if it happens again."""
    if _find_forgotten_group(history, dismissal) is not None and status.at - dismissal.at >= MAX_UNDO_MS:
        return True
    if any(problem.id == dismissal.problem for problem in problems):
        return False
    return dismissal.rule not in _find_unverified_rules(history, status)


def _find_forgotten_group(history: History, dismissal: Dismissal) -> GroupHistory | None:
    for group in history.groups:
        if Problem(Rule.MEMBER_MISSING, "", group.name).id == dismissal.problem:
            return group
    return None


def _forget_members_for_good(history: History, dismissal: Dismissal, status: ApplicationStatus) -> History:
    forgotten = _find_forgotten_group(history, dismissal)
    if forgotten is None and dismissal.rule == Rule.MEMBER_MISSING and len(history.groups) == 1:
        forgotten = history.groups[0]  # the application has named the member itself, and no longer does
    if forgotten is None:
        return history

    is_back_soon = not forgotten.missing_count and status.at - dismissal.at < FORGOTTEN_FOR_GOOD_MS
    may_be_job = bool(forgotten.service) and dismissal.count >= forgotten.expected
    if is_back_soon and not may_be_job:
        return history
    groups = tuple(expect_fewer(group, dismissal.count) if group is forgotten else group for group in history.groups)
    return replace(history, groups=groups)


def _list_all_problems(history: History, status: ApplicationStatus) -> list[Problem]:
    """Return the problems of an application that is expected to run, including the forgotten ones."""
    if not status.is_checked or not (history.was_alive or history.is_configured):
        return []

    found = (*_report_deleted_znodes(history, status), *status.found_problems)
    is_dead = status.presence is not Presence.ALIVE
    if status.has_left_zookeeper or (is_dead and any(problem.rule == Rule.UNAVAILABLE for problem in found)):
        return list(found)

    if is_dead and not history.groups and not any(problem.rule == Rule.MEMBER_MISSING for problem in found):
        text = "Its znodes don't exist." if status.presence is Presence.GONE else "No member is running."
        return [*found, Problem(Rule.MEMBER_MISSING, text, "members", since=history.dead_since or 0)]
    return [*found, *report_missing_members(history.groups, found)]


def _report_deleted_znodes(history: History, status: ApplicationStatus) -> list[Problem]:
    """Return a critical problem if znodes have vanished that a running application needs."""
    application = status.application
    if application.type.find_remnant is not None:
        paths = application.deleted_paths
    else:
        paths = (application.root,) if _has_vanished_while_running(history, status) else ()
    if not paths or not history.was_alive:
        return []

    text = f"Its znodes were deleted from {listed(paths, MAX_LISTED_NAMES)}."
    subtrees = tuple(with_all_below(path) for path in paths if path != "/")
    return [Problem(Rule.UNAVAILABLE, text, "znodes", Severity.CRITICAL, count=len(paths), affected_paths=subtrees)]


def _has_vanished_while_running(history: History, status: ApplicationStatus) -> bool:
    """A deletion takes a moment, so a reading may show an application without members before it shows none at all."""
    if history.gone_since is None or history.has_left_zookeeper or status.application.type.cleans_up:
        return False
    dead_ms = history.gone_since - (history.dead_since or history.gone_since)
    return dead_ms < (RECENT_FAILURE_MS if Rule.UNAVAILABLE in history.harmless_gaps else CLEAN_REMOVAL_MS)


def judge(status: ApplicationStatus, history: History, dismissals: Iterable[Dismissal]) -> ApplicationStatus:
    """Return a status with its standing. The history must include its reading."""
    dismissal_by_problem = {dismissal.problem: dismissal for dismissal in dismissals}
    retirement = dismissal_by_problem.pop("", None)
    all_problems = _list_all_problems(history, status) if retirement is None else []
    counts = count_affected(all_problems)

    problems = []
    forgotten = []
    for problem in all_problems:
        dismissal = dismissal_by_problem.get(problem.id)
        if dismissal is None or _has_outgrown(problem, counts[problem.id], dismissal):
            problems.append(problem)
        else:
            forgotten.append(ForgottenProblem(problem, dismissal))

    joined_at_by_name = {group.name: group.joined_at for group in history.groups}
    missing = [problem for problem in problems if problem.rule == Rule.MEMBER_MISSING]
    standing = Standing(
        problems=tuple(problems),
        forgotten=tuple(forgotten),
        retirement=retirement,
        unverified_rules=_find_unverified_rules(history, status),
        replacing_at=min((joined_at_by_name.get(problem.subject, 0) for problem in missing), default=0),
        was_alive=history.was_alive,
        dead_since=history.dead_since,
    )
    return replace(status, standing=standing)


def _has_outgrown(problem: Problem, affected_count: int, dismissal: Dismissal) -> bool:
    """Return whether a problem is no longer the one that an operator has forgotten."""
    if affected_count > dismissal.count or problem.severity.rank < dismissal.severity.rank:
        return True
    return not set(_format_parts([problem]).splitlines()) <= set(dismissal.parts.splitlines())


def _format_parts(problems: Iterable[Problem]) -> str:
    return "\n".join(ascii(part) for problem in problems for part in problem.parts)  # any name can be stored so


def count_affected(problems: Iterable[Problem]) -> Counter[str]:
    """Return how many parts each problem affects, by its id. A plugin may report several with one subject."""
    counts: Counter[str] = Counter()
    for problem in problems:
        counts[problem.id] += problem.count
    return counts


def dismiss_problem(status: ApplicationStatus, problem_id: str, *, by: str, now: int) -> Dismissal:
    """Return the dismissal that forgets one of an application's problems as it is now."""
    problems = [problem for problem in status.problems if problem.id == problem_id]
    worst = min(problems, key=lambda problem: problem.severity.rank)
    return Dismissal(
        at=now,
        by=by,
        problem=problem_id,
        rule=str(worst.rule),
        count=count_affected(problems)[problem_id],
        parts=_format_parts(problems),
        severity=worst.severity,
    )
