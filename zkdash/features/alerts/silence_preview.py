"""What the silence in a form would mute."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from zkdash.alerts.incidents import Incident
from zkdash.alerts.silences import NO_SUBJECT, Matchers, Silence, SilenceDraft, find_silences_of_incident
from zkdash.common.globs import list_exceptions
from zkdash.common.words import listed
from zkdash.features.alerts.silence_scopes import to_pattern
from zkdash.features.alerts.silence_subjects import list_covered_clusters, list_warnings, name_covered_servers
from zkdash.web.core.visibility import Visible

_MAX_NAMED = 8


@dataclass(frozen=True, slots=True, kw_only=True)
class SilencePreview:
    """The parts of "Silences `what` in `where` (only `limits`)". `where` is empty if no cluster matches."""

    what: str
    where: str
    limits: str
    alert_count: int
    leaves_out_paths: bool
    spares_total_failure: bool
    warnings: Sequence[str]


def preview_silence(visible: Visible, matchers: Matchers) -> SilencePreview:
    clusters = list_covered_clusters(visible, matchers)
    names = set(clusters)
    list_paths = visible.alerts.names_of_clusters.clusters_on_same_ensemble
    return SilencePreview(
        what=_describe_subjects(matchers, name_covered_servers(visible, matchers)),
        where=listed(clusters, _MAX_NAMED),
        limits=_describe_limits(matchers),
        alert_count=_count_muted_alerts(visible, matchers, clusters),
        leaves_out_paths=not all(names.issuperset(list_paths(name)) for name in clusters),
        spares_total_failure=matchers.spares_total_failure,
        warnings=list_warnings(visible, matchers),
    )


def _describe_subjects(matchers: Matchers, name_by_address: Mapping[str, str]) -> str:
    name_by_pattern = {to_pattern(address): name for address, name in name_by_address.items()}
    name_by_pattern[NO_SUBJECT] = "alerts about the whole cluster"
    subjects = [each for each in matchers.subjects if not each.startswith("!")]
    if subjects and "*" not in subjects:
        return listed((name_by_pattern.get(each, each) for each in subjects), _MAX_NAMED)
    return "all alerts" if matchers.matches_every_problem else "alerts"


def _describe_limits(matchers: Matchers) -> str:
    limits = []
    for singular, plural, patterns in (
        ("rule", "rules", matchers.rules),
        ("severity", "severities", matchers.severities),
    ):
        if patterns and "*" not in patterns:
            limits.append(f"{singular if len(patterns) == 1 else plural} {listed(patterns)}")
        elif exceptions := list_exceptions(patterns):
            limits.append(f"{plural} other than {listed(exceptions)}")
    if exceptions := list_exceptions(matchers.subjects):
        limits.append(f"subjects other than {listed(exceptions)}")
    return ", ".join(limits)


def _count_muted_alerts(visible: Visible, matchers: Matchers, clusters: Sequence[str]) -> int:
    """Count the open alerts that the silence matches, and mutes together with those of other paths."""
    dashboard = visible.unfiltered
    silences: set[Silence | SilenceDraft] = {SilenceDraft(matchers, reason="", author="")}
    for name in dashboard.clusters.names():
        silences.update(dashboard.alerts.current.get(name).partial_silences)

    matching_by_id: dict[int, Incident] = {}
    for name in clusters:
        alerts = visible.alerts.current(name).incidents
        matching_by_id |= {each.id: each for each in alerts if matchers.matches_problem(each)}
    lookup = dashboard.alerts.names
    return sum(bool(find_silences_of_incident(silences, each, lookup)) for each in matching_by_id.values())
