"""Compare what this replica has seen with the event log of the previously active replica. Pure functions."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from zkdash.common.events import Cause, EventKind, Observation, State

MAX_OBSERVATION_DELAY_MS = 2_000
"""How much later this replica may have seen a change that another replica has already recorded."""
SubjectKey = tuple[str, ...]
"""What an observation is about: a cluster's session, a notice, a rule or an application. It begins with the cluster."""


class LastEvent(NamedTuple):
    """The last state or cause that the event log has for a subject, and its time (UTC ms)."""

    state_or_cause: State | Cause | None
    at: int


def state_key(cluster: str) -> SubjectKey:
    return (cluster,)


def notice_key(cluster: str, cause: str) -> SubjectKey:
    return (cluster, cause)


def rule_key(cluster: str, rule: str, subject: str) -> SubjectKey:
    return (cluster, rule, subject)


def application_key(cluster: str, subject: str, reason: str) -> SubjectKey:
    return (cluster, subject, reason)


def find_missing_in_log(
    observations: Sequence[Observation],
    recorded_events: Mapping[SubjectKey, LastEvent],
    since: int,
    now: int,
    *,
    continues_run: bool = True,
) -> tuple[Observation, ...]:
    """Return the observations that are missing in the log.

    These are changes after `since`, when the other replica last recorded, followed by corrections wherever the log
    still differs from the current state. If this replica starts a new run, it also records the states of clusters that
    haven't changed, because its run says nothing about them otherwise.
    """
    last_events = dict(recorded_events)
    changes = []
    for observation in observations:
        last_event = _find_last_event(last_events, observation)
        if _is_unrecorded_change(observation, last_event, since):
            changes.append(_align_from_state_with_log(observation, last_event))
            last_events[_to_subject_key(observation)] = LastEvent(_get_state_or_cause(observation), observation.at)

    if not continues_run:
        last_events = _select_valid_in_new_run(last_events, observations, changes)

    corrections = []
    for observation in _select_current_states(observations):
        last_event = _find_last_event(last_events, observation)
        if last_event.state_or_cause != _get_state_or_cause(observation):
            correction = _align_from_state_with_log(observation, last_event)
            corrections.append(replace(correction, at=max(now, last_event.at), lasted_ms=None))

    return (*changes, *corrections)


def select_still_needed(observations: Sequence[Observation], since: int) -> list[Observation]:
    """Return the observations since a time (UTC ms), and earlier ones that describe the current state."""
    current_ids = {id(observation) for observation in _select_current_states(observations)}
    return [observation for observation in observations if observation.at >= since or id(observation) in current_ids]


def _is_unrecorded_change(observation: Observation, last_event: LastEvent, since: int) -> bool:
    if observation.cause is Cause.STARTING and last_event.state_or_cause is not None:
        return False  # the start of this process says nothing new about the cluster
    if observation.kind is EventKind.APPLICATION:  # the same may happen again
        return observation.at > max(since, last_event.at + MAX_OBSERVATION_DELAY_MS)
    return observation.at > max(since, last_event.at) and _get_state_or_cause(observation) != last_event.state_or_cause


def _select_valid_in_new_run(
    last_events: Mapping[SubjectKey, LastEvent], observations: Sequence[Observation], changes: Sequence[Observation]
) -> dict[SubjectKey, LastEvent]:
    """Return the last events of observed rules, and of clusters whose state has changed."""
    # A new run must record the state of each cluster once. Leaving out the unchanged ones makes them count as missing.
    changed_clusters = {change.cluster for change in changes if change.kind is EventKind.STATE}
    observed_rules = {
        _to_subject_key(observation) for observation in observations if observation.kind is EventKind.RULE
    }
    return {
        key: event
        for key, event in last_events.items()
        if key in observed_rules or _get_cluster(key) in changed_clusters
    }


def _select_current_states(observations: Iterable[Observation]) -> list[Observation]:
    """Return the latest observation of each watched cluster and firing rule, in order.

    Notices count until the next transition. Rules that have resolved are left out: if the log says that one is firing,
    it will be evaluated again.
    """
    latest_by_subject: dict[SubjectKey, Observation] = {}
    notice_keys_by_cluster: defaultdict[str, set[SubjectKey]] = defaultdict(set)
    for observation in observations:
        if observation.kind is EventKind.APPLICATION:
            continue  # it describes an event, not a state

        key = _to_subject_key(observation)
        if observation.kind is EventKind.NOTICE:
            notice_keys_by_cluster[observation.cluster].add(key)
        elif observation.kind is EventKind.STATE:
            for outdated_key in notice_keys_by_cluster.pop(observation.cluster, ()):
                latest_by_subject.pop(outdated_key, None)

        latest_by_subject.pop(key, None)  # so that a newer one moves to the end
        if observation.cause not in (Cause.RESOLVED, Cause.STOPPED):
            latest_by_subject[key] = observation
    return list(latest_by_subject.values())


def _find_last_event(last_events: Mapping[SubjectKey, LastEvent], observation: Observation) -> LastEvent:
    """Return what the log says about the same thing. A rule that never fired counts as resolved."""
    default_cause = Cause.RESOLVED if observation.kind is EventKind.RULE else None
    return last_events.get(_to_subject_key(observation), LastEvent(default_cause, at=0))


def _align_from_state_with_log(observation: Observation, last_event: LastEvent) -> Observation:
    """Return the observation. If it's a transition, its `from_state` becomes the last state in the log."""
    if observation.kind is not EventKind.STATE:
        return observation
    logged_state = last_event.state_or_cause if isinstance(last_event.state_or_cause, State) else None
    return replace(observation, from_state=logged_state)


def _to_subject_key(observation: Observation) -> SubjectKey:
    match observation.kind:
        case EventKind.STATE:
            return state_key(observation.cluster)
        case EventKind.NOTICE:
            return notice_key(observation.cluster, observation.cause)
        case EventKind.RULE:
            return rule_key(observation.cluster, observation.rule, observation.subject)
        case EventKind.APPLICATION:
            return application_key(observation.cluster, observation.subject, observation.reason)


def _get_cluster(key: SubjectKey) -> str:
    return key[0]


def _get_state_or_cause(observation: Observation) -> State | Cause | None:
    if observation.kind is not EventKind.STATE:
        return observation.cause
    if observation.cause is Cause.STOPPED:
        return None
    return observation.to_state
