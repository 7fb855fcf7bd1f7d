"""Compare what this replica has seen with the event log of the previously active replica. Pure functions."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from zkdash.zookeeper.states import Cause, EventKind, Observation, State

MAX_OBSERVATION_DELAY_MS = 2_000
"""How much later this replica may have seen a change that another replica has already recorded."""
SubjectKey = tuple[str, ...]
"""What an observation is about: a cluster's session, a notice, a rule or an application. It begins with the cluster."""


class LastEvent(NamedTuple):
    """The last state or cause that the event log has for a subject, and its time (UTC ms)."""

    value: State | Cause | None
    at: int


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
        logged = _find_last_event(last_events, observation)
        if _is_unrecorded_change(observation, logged, since):
            changes.append(_with_logged_from_state(observation, logged))
            last_events[_to_subject_key(observation)] = LastEvent(_to_logged_value(observation), observation.at)

    if not continues_run:
        last_events = _without_unchanged_clusters(last_events, observations, changes)

    corrections = []
    for observation in _select_current(observations):
        logged = _find_last_event(last_events, observation)
        if logged.value != _to_logged_value(observation):
            correction = _with_logged_from_state(observation, logged)
            corrections.append(replace(correction, at=max(now, logged.at), lasted_ms=None))

    return (*changes, *corrections)


def drop_recorded(observations: Sequence[Observation], before: int) -> list[Observation]:
    """Drop observations from before a time (UTC ms), unless they describe the current state.

    Another replica has already recorded the dropped ones.
    """
    current_ids = {id(observation) for observation in _select_current(observations)}
    return [observation for observation in observations if observation.at >= before or id(observation) in current_ids]


def _is_unrecorded_change(observation: Observation, logged: LastEvent, since: int) -> bool:
    if observation.cause is Cause.STARTING and logged.value is not None:
        return False  # the start of this process says nothing new about the cluster
    if observation.kind is EventKind.APPLICATION:  # the same may happen again
        return observation.at > max(since, logged.at + MAX_OBSERVATION_DELAY_MS)
    return observation.at > max(since, logged.at) and _to_logged_value(observation) != logged.value


def _without_unchanged_clusters(
    last_events: Mapping[SubjectKey, LastEvent], observations: Sequence[Observation], changes: Sequence[Observation]
) -> dict[SubjectKey, LastEvent]:
    """Keep only the last events of clusters whose state has changed, and of rules that this replica has seen."""
    changed_clusters = {change.cluster for change in changes if change.kind is EventKind.STATE}
    rule_keys = {_to_subject_key(observation) for observation in observations if observation.kind is EventKind.RULE}
    return {
        key: event for key, event in last_events.items() if key in rule_keys or _get_cluster(key) in changed_clusters
    }


def _select_current(observations: Iterable[Observation]) -> list[Observation]:
    """Return the latest observation of each watched cluster and firing rule, in order.

    Notices count until the next transition. Rules that have resolved are left out: if the log says that one is firing,
    it will be evaluated again.
    """
    latest: dict[SubjectKey, Observation] = {}
    notices_by_cluster: defaultdict[str, set[SubjectKey]] = defaultdict(set)
    for observation in observations:
        if observation.kind is EventKind.APPLICATION:
            continue  # it describes an event, not a state

        key = _to_subject_key(observation)
        if observation.kind is EventKind.NOTICE:
            notices_by_cluster[observation.cluster].add(key)
        elif observation.kind is EventKind.STATE:
            for outdated_notice in notices_by_cluster.pop(observation.cluster, ()):
                latest.pop(outdated_notice, None)

        latest.pop(key, None)
        if observation.cause not in (Cause.RESOLVED, Cause.STOPPED):
            latest[key] = observation
    return list(latest.values())


def _find_last_event(last_events: Mapping[SubjectKey, LastEvent], observation: Observation) -> LastEvent:
    """Return what the log says about the same thing. A rule that never fired counts as resolved."""
    default = Cause.RESOLVED if observation.kind is EventKind.RULE else None
    return last_events.get(_to_subject_key(observation), LastEvent(default, at=0))


def _with_logged_from_state(observation: Observation, logged: LastEvent) -> Observation:
    """Return the observation. If it's a transition, its `from_state` becomes the last state in the log."""
    if observation.kind is not EventKind.STATE:
        return observation
    logged_state = logged.value if isinstance(logged.value, State) else None
    return replace(observation, from_state=logged_state)


def _to_subject_key(observation: Observation) -> SubjectKey:
    match observation.kind:
        case EventKind.STATE:
            return (observation.cluster,)
        case EventKind.NOTICE:
            return (observation.cluster, observation.cause)
        case EventKind.RULE:
            return (observation.cluster, observation.rule, observation.subject)
        case EventKind.APPLICATION:
            return (observation.cluster, observation.subject, observation.reason)


def _get_cluster(key: SubjectKey) -> str:
    return key[0]


def _to_logged_value(observation: Observation) -> State | Cause | None:
    if observation.kind is not EventKind.STATE:
        return observation.cause
    if observation.cause is Cause.STOPPED:
        return None
    return observation.to_state
