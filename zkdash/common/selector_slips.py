"""Find selectors and tags that are valid, but probably don't say what their author meant. Pure."""

from __future__ import annotations

import difflib
from collections.abc import Iterator, Sequence

from zkdash.common.selector_syntax import Requirement
from zkdash.common.selectors import ClusterSelector
from zkdash.common.tags import NAME_KEY, ClusterIdentity
from zkdash.common.words import listed

_MAX_NAMED_CLUSTERS = 5
_MIN_SIMILARITY = 0.75
"""By difflib's measure, prd and pord are at least this close to prod, and preprod and nonprod aren't."""


def describe_slip(selector: ClusterSelector, clusters: Sequence[ClusterIdentity]) -> str:
    """Return the first likely slip in a selector with tags, or in the tags that it asks about; else ""."""
    return _describe_useless_exclusion(selector, clusters) or _describe_other_case(selector, clusters)


def _describe_useless_exclusion(selector: ClusterSelector, clusters: Sequence[ClusterIdentity]) -> str:
    """Return why a negation in a selector leaves out no cluster; else ""."""
    for each in selector.list_requirements():
        if each.is_negated and each.is_regex and all(each.is_met_by(one.list_values(each.key)) for one in clusters):
            return f"{each} excludes no cluster: a regular expression matches the whole value, and .* is any text"

    lone_negations = [part[0] for part in selector.alternatives if len(part) == 1 and part[0].is_negated]
    if len(lone_negations) > 1 and all(map(selector.matches, clusters)):
        return f"with or, this excludes no cluster: write {', '.join(map(str, lone_negations))}"
    return ""


def _describe_other_case(selector: ClusterSelector, clusters: Sequence[ClusterIdentity]) -> str:
    for requirement in selector.list_requirements():
        if names := [cluster.name for cluster in clusters if _depends_on_case(requirement, cluster)]:
            return (
                f"{requirement} differs from the tag of {listed(names, _MAX_NAMED_CLUSTERS)} only in upper and lower "
                "case: spell them alike"
            )
    return ""


def _depends_on_case(requirement: Requirement, cluster: ClusterIdentity) -> bool:
    if requirement.key == NAME_KEY:
        return False
    as_written = requirement.is_met_by(cluster.list_values(requirement.key))
    return as_written != requirement.is_met_ignoring_case(cluster.list_values_in_any_case(requirement.key))


def guess_intended_tags(
    requirement: Requirement, clusters: Sequence[ClusterIdentity]
) -> Iterator[tuple[ClusterIdentity, ClusterIdentity]]:
    """Yield each cluster that lacks a condition's tag or nearly has its value, as it is and with that value."""
    key = requirement.key
    if key == NAME_KEY or requirement.matches_value(""):  # then a missing tag is what it asks about
        return
    in_use = (value for cluster in clusters for value in cluster.list_values(key))
    wanted = dict.fromkeys((*requirement.spelt_out, *filter(requirement.matches_value, in_use)))

    for cluster in clusters:
        own = cluster.list_values_in_any_case(key)
        if any(map(requirement.matches_value, own)):
            continue
        if value := next((each for each in wanted if not own or _is_similar(own[0].lower(), each.lower())), None):
            yield cluster, cluster._replace(tags=tuple((dict(cluster.tags) | {key: value}).items()))


def _is_similar(value: str, other: str) -> bool:
    if not (value + other).isalpha():  # eu-1 and eu-2, or us-east and us-west, are meant to differ
        return False
    is_abbreviation = value.startswith(other) or other.startswith(value)
    return is_abbreviation or difflib.SequenceMatcher(a=value, b=other).ratio() >= _MIN_SIMILARITY
