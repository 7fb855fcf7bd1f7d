"""Choose the subjects of incidents about applications and znodes. Pure.

Conditions are evaluated for subjects such as "kafka /prod/kafka". While grants hide paths, new incidents are opened
under the name alone, "kafka", which stands for all paths. Receivers, acknowledgements and silences know an incident
by its subject, so a rule keeps the one with which it began to fire, whatever happens to the grants.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping

from zkdash.rules.firing import RuleKey, RuleState
from zkdash.rules.rule import Evaluation


def assign_subjects(
    states: Mapping[RuleKey, RuleState], evaluations: Mapping[RuleKey, Evaluation], *, may_name_paths: bool
) -> tuple[dict[RuleKey, RuleState], dict[RuleKey, Evaluation]]:
    """Return the states and the evaluations by the subjects of their incidents. `evaluations` all have paths."""
    firing_keys = {key for key, state in states.items() if state.firing_severity is not None}
    new_states = dict(states)
    evaluations_by_key: dict[RuleKey, list[Evaluation]] = defaultdict(list)

    for key_with_path, evaluation in evaluations.items():
        rule, subject = key_with_path
        key_without_path = (rule, subject.partition(" ")[0])
        has_path = key_with_path in firing_keys or (may_name_paths and key_without_path not in firing_keys)
        key, unused_key = (key_with_path, key_without_path) if has_path else (key_without_path, key_with_path)
        evaluations_by_key[key].append(evaluation)

        have_grants_changed_during_delay = unused_key in states and firing_keys.isdisjoint((key, unused_key))
        if have_grants_changed_during_delay:
            new_states.pop(unused_key, None)
            new_states.setdefault(key, states[unused_key])

    return new_states, {key: _pick_worst(candidates) for key, candidates in evaluations_by_key.items()}


def _pick_worst(evaluations: list[Evaluation]) -> Evaluation:
    """Return the most severe evaluation that is true. If there is none, prefer what claims no recovery."""
    rank_by_result = {True: 0, None: 1, False: 2}

    def rank(evaluation: Evaluation) -> tuple[int, bool, int]:
        return rank_by_result[evaluation.is_true], not evaluation.is_unwatched, evaluation.severity.rank

    return min(evaluations, key=rank)
