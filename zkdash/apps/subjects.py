"""Choose the subjects of incidents about applications and znodes. Pure.

Conditions are evaluated for subjects such as "kafka /prod/kafka". While grants hide such a path, a new incident gets an
alias for it. Receivers, acknowledgements and silences know an incident by its subject, so a rule keeps the one with
which it began to fire, whatever happens to the grants.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from zkdash.common.path_aliases import PathAliases
from zkdash.rules.firing import RuleKey, RuleState
from zkdash.rules.rule import Evaluation


def assign_subjects(
    states: Mapping[RuleKey, RuleState],
    evaluations: Mapping[RuleKey, Evaluation],
    aliases: PathAliases,
    may_name_path: Callable[[str], bool],
) -> tuple[dict[RuleKey, RuleState], dict[RuleKey, Evaluation]]:
    """Return the states and the evaluations by the subjects of their incidents."""
    firing_keys = {key for key, state in states.items() if state.firing_severity is not None}
    new_states = dict(states)
    new_evaluations = {}

    for key_with_path, evaluation in evaluations.items():
        rule, subject = key_with_path
        key_with_alias = (rule, aliases.hide_path(subject))
        has_path = key_with_path in firing_keys or (key_with_alias not in firing_keys and may_name_path(subject))
        key, unused_key = (key_with_path, key_with_alias) if has_path else (key_with_alias, key_with_path)
        new_evaluations[key] = evaluation

        is_delayed_under_other_key = unused_key in states and firing_keys.isdisjoint((key, unused_key))
        if is_delayed_under_other_key:
            new_states.setdefault(key, new_states.pop(unused_key))

    return new_states, new_evaluations


def pick_worst(*evaluations: Evaluation) -> Evaluation:
    """Return the most severe evaluation that is true. If there is none, prefer what claims no recovery."""
    rank_by_result = {True: 0, None: 1, False: 2}

    def rank(evaluation: Evaluation) -> tuple[int, bool, int]:
        return rank_by_result[evaluation.is_true], not evaluation.is_unwatched, evaluation.severity.rank

    return min(evaluations, key=rank)
