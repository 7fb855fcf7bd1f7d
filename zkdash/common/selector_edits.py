"""Change the names in a stored selector, which outlasts the line `former_name` and the cluster itself. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from zkdash.common.selector_syntax import Requirement, format_alternatives
from zkdash.common.selectors import ClusterSelector, Reading, get_selector
from zkdash.common.tags import NAME_KEY, ClusterIdentity


def replace_name(items: Sequence[str], former_name: str, name: str, reading: Reading) -> list[str]:
    """Return items that say about the new name alone what these say about a cluster with both names."""

    def rename(requirement: Requirement) -> Requirement:
        if not reading.follows_patterns(requirement):
            return requirement.replace_value(former_name, [name])
        # Here the former name stays, too: a replica may still use it, or an earlier cluster come back under it.
        has_left = requirement.matches_value(former_name) and not requirement.matches_value(name)
        return requirement.with_value(name) if has_left else requirement

    return _change_conditions_on_name(items, rename)


def remove_name(items: Sequence[str], name: str) -> list[str]:
    """Return items that no longer select a cluster by this exact name; none if they selected nothing else."""
    return _change_conditions_on_name(items, lambda each: each if each.is_negated else each.replace_value(name, []))


def exclude_present_names(items: Sequence[str], clusters: Iterable[ClusterIdentity]) -> tuple[str, ...]:
    """Return items to store, which go on excluding a cluster once the former name that they spell out is gone."""
    present_names = {former_name: cluster.name for cluster in clusters for former_name in cluster.former_names}

    def extend(requirement: Requirement) -> Requirement:
        for name in requirement.spelt_out:
            if requirement.is_negated and name in present_names:
                requirement = requirement.with_value(present_names[name])
        return requirement

    return tuple(_change_conditions_on_name(items, extend))


def has_lost_by_rename(selector: ClusterSelector, cluster: ClusterIdentity, former_name: str) -> bool:
    """Return whether a silence, link or token had a cluster under a former name, and doesn't have it now."""
    had_it = selector.matches(cluster.under_name(former_name), Reading.NARROW)
    return had_it and not selector.matches(cluster, Reading.NARROW)


def _change_conditions_on_name(items: Sequence[str], change: Callable[[Requirement], Requirement]) -> list[str]:
    selector = get_selector(tuple(items))
    if not selector.has_tags:
        selected = change(Requirement(NAME_KEY, tuple(item for item in items if not item.startswith("!"))))
        excluded = change(Requirement(NAME_KEY, selector.exclusions, is_negated=True))
        changed_items = [*selected.values, *(f"!{value}" for value in excluded.values)]
        return list(items) if set(changed_items) == set(items) else changed_items

    alternatives = []
    for requirements in selector.alternatives:
        changed = tuple(change(each) if each.key == NAME_KEY else each for each in requirements)
        if all(each.values for each in changed):
            alternatives.append(changed)
    if tuple(alternatives) == selector.alternatives:
        return list(items)
    return [format_alternatives(tuple(alternatives))] if alternatives else []
