"""Word a message for its route: without names that a grant hides by now, or with only those of a team. Pure."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, replace
from functools import partial

from zkdash.alerts.incidents import Incident
from zkdash.common.events import EventKind
from zkdash.common.path_aliases import redact_subject
from zkdash.common.paths import is_within
from zkdash.common.sentences import MaySee, Sentence
from zkdash.common.team_paths import find_common_ancestor, from_stored_paths
from zkdash.config.alerts import AlertConfig
from zkdash.rules.catalog import is_about_data
from zkdash.timeline.events import Event


@dataclass(frozen=True, slots=True)
class Redactor:
    """Takes the names of znodes and applications out of incidents and events, where they may not be sent."""

    may_send_names: Callable[[Collection[str], str], bool] = lambda _clusters, _subtree: True
    clusters_on_same_ensemble: Callable[[str], Collection[str]] = lambda cluster: (cluster,)
    is_partly_denied: Callable[[str, str], bool] = lambda _cluster, _subtree: False
    team: tuple[str, ...] = ()

    def for_route(self, route: AlertConfig) -> Redactor:
        """A team reads the names in its own paths, whatever other teams may see, and never those of clients."""
        if not route.paths:
            return self

        def is_own(clusters: Collection[str], subtree: str) -> bool:
            is_in_paths = any(is_within(subtree, path) for path in route.paths)
            return is_in_paths and not any(self.is_partly_denied(cluster, subtree) for cluster in clusters)

        return replace(self, may_send_names=is_own, team=route.paths)

    def redact_incident(self, incident: Incident) -> Incident:
        """Return an incident for a message. Its subject stays, because receivers recognise it by that."""
        if self._may_send_all_names(incident.cluster):
            return incident

        def may_see_reason(clusters: Collection[str], subtree: str) -> bool:
            # The phrase only has the common ancestor of the alert's paths, which may be above all of the team's.
            return self._is_wholly_own(incident) if self.team else self.may_send_names(clusters, subtree)

        return replace(
            incident,
            reason=_render_phrases(incident.reason_phrases, may_see_reason) or incident.reason,
            resolved_why=_render_phrases(incident.resolved_why_phrases, self.may_send_names) or incident.resolved_why,
        )

    def redact_history(self, events: Iterable[Event]) -> list[Event]:
        """Return the events before an incident, of which a message quotes subjects and applications' reasons."""
        history = []
        for event in events:
            if self._may_send_all_names(event.cluster):
                history.append(event)
            elif is_about_data(event.rule) and not self.may_send_names([event.cluster], "/"):
                subject = redact_subject(event.subject, partial(self.may_send_names, [event.cluster]))
                history.append(replace(event, subject=subject))
            elif event.kind is not EventKind.APPLICATION:
                history.append(event)
            elif event.reason_phrases:  # earlier versions stored none, so their events are left out
                history.append(replace(event, reason=_render_phrases(event.reason_phrases, self.may_send_names)))
        return history

    def _may_send_all_names(self, cluster: str) -> bool:
        return self.may_send_names(self.clusters_on_same_ensemble(cluster), "/")

    def _is_wholly_own(self, incident: Incident) -> bool:
        subtrees = (find_common_ancestor([path]) for path in from_stored_paths(incident.paths))  # /a for /a/*
        return bool(incident.paths) and all(self.may_send_names([incident.cluster], each) for each in subtrees)


def _render_phrases(phrases: str, may_see: MaySee) -> str:
    return Sentence.from_json(phrases).to_text(may_see) if phrases else ""
