"""Describe for the timeline how an application has changed. Pure."""

from __future__ import annotations

from zkdash.apps.application import ApplicationStatus
from zkdash.apps.model import MAX_LISTED_NAMES, Membership, Problem, Rule
from zkdash.apps.standing import Phase, Presence
from zkdash.common.words import count, listed

FAILURE_RULES = (Rule.UNAVAILABLE, Rule.MEMBER_MISSING)
"""The rules whose new problems are in the timeline at once."""


def describe_phase_change(previous: ApplicationStatus, current: ApplicationStatus) -> list[str]:
    """Say how an application's monitoring has changed, and whether it has lost all that it had."""
    was_retired = previous.phase is Phase.RETIRED
    if current.phase is Phase.RETIRED:
        return [] if was_retired else ["retired by an operator"]
    if was_retired:
        return ["no longer retired"]

    if previous.is_checked != current.is_checked:
        return ["can be checked again" if current.is_checked else f"not checked. {current.trouble.rstrip('.')}"]
    if current.presence is not previous.presence and current.presence is Presence.GONE:
        return ["its znodes have disappeared"]
    if previous.phase is Phase.INACTIVE and current.presence is Presence.ALIVE:
        return ["is running, and is now monitored"]
    return []


def shows_all_members(status: ApplicationStatus) -> bool:
    """Return whether a member that this status lacks has left."""
    has_skipped_subtrees = len(status.application.places) > 1 and bool(status.coverage.skipped)
    return status.model is not None and not status.coverage.member_gaps and not has_skipped_subtrees


def describe_changes(previous: ApplicationStatus, current: ApplicationStatus) -> list[str]:
    """Say which members have left, joined or come back, who has taken over a role, and what has failed."""
    if previous.model is None or current.model is None or not current.is_monitored:
        return []

    texts = []
    before = previous.model.membership()
    after = current.model.membership()
    if before is not None and after is not None:
        texts += _describe_member_changes(before, after, _find_recreated_names(previous, current))
        texts += _describe_role_changes(before, after)

    failures = _find_new_failures(previous, before, current)
    if failures:
        texts.append(failures[0].text.rstrip("."))
    if len(failures) > 1:
        texts.append(count(len(failures) - 1, "more problem"))
    return texts


def _find_recreated_names(previous: ApplicationStatus, current: ApplicationStatus) -> set[str]:
    """Return the last two names in the paths of ephemeral znodes that were created again.

    One of them is the id of a member, as in "ids/2" and "replica1/is_active".
    """
    names: set[str] = set()
    for path, czxid in current.member_czxids.items():
        if path in previous.member_czxids and previous.member_czxids[path] != czxid:
            parent_and_own_name = path.split("/")[-2:]  # either may be the member's id
            names.update(parent_and_own_name)
    return names


def _describe_member_changes(before: Membership, after: Membership, recreated_names: set[str]) -> list[str]:
    texts = []
    if departed := before.members - after.members:
        texts.append(f"{listed(sorted(departed), MAX_LISTED_NAMES)} left")
    if joined := after.members - before.members:
        texts.append(f"{listed(sorted(joined), MAX_LISTED_NAMES)} joined")

    still_present = before.members & after.members
    if returned := {member for member in still_present if _extract_member_id(member) in recreated_names}:
        texts.append(f"{listed(sorted(returned), MAX_LISTED_NAMES)} left and rejoined")
    return texts


def _describe_role_changes(before: Membership, after: Membership) -> list[str]:
    texts = []
    for role, holder in after.roles.items():
        if holder and holder != before.roles.get(role):
            texts.append(f"{holder} is now the {role}")
    return texts


def _find_new_failures(
    before: ApplicationStatus, membership: Membership | None, after: ApplicationStatus
) -> list[Problem]:
    old_subjects = {problem.subject for problem in before.found_problems if problem.rule in FAILURE_RULES}
    old_subjects |= {forgotten.problem.subject for forgotten in after.forgotten}
    old_member_ids = set() if membership is None else {_extract_member_id(member) for member in membership.members}

    failures = []
    for problem in after.found_problems:
        if problem.rule not in FAILURE_RULES or problem.brief or problem.subject in old_subjects:
            continue
        if problem.rule is not Rule.UNAVAILABLE and _extract_member_id(problem.subject) in old_member_ids:
            continue  # the timeline already says that this member has left
        failures.append(problem)
    return failures


def _extract_member_id(member: str) -> str:
    """Return "2" for "broker 2"."""
    _kind, _, member_id = member.rpartition(" ")
    return member_id
