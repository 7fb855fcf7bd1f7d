"""Leave names out of a message that were recorded before a grant began to hide them. Pure."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, replace
from functools import partial

from zkdash.alerts.incidents import Incident
from zkdash.common.events import EventKind
from zkdash.common.path_aliases import redact_subject
from zkdash.common.sentences import Sentence
from zkdash.rules.catalog import is_about_data
from zkdash.timeline.events import Event


@dataclass(frozen=True, slots=True)
class Redactor:
    """Takes the names of znodes and applications out of incidents and events, where they may not be sent."""

    may_send_names: Callable[[Collection[str], str], bool] = lambda _clusters, _subtree: True
    clusters_on_same_ensemble: Callable[[str], Collection[str]] = lambda cluster: (cluster,)

    def redact_incident(self, incident: Incident) -> Incident:
        """Return an incident for a message. Its subject stays, because receivers recognise it by that."""
        if self._may_send_all_names(incident.cluster):
            return incident
        return replace(
            incident,
            reason=self._render_phrases(incident.reason_phrases) or incident.reason,
            resolved_why=self._render_phrases(incident.resolved_why_phrases) or incident.resolved_why,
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
                history.append(replace(event, reason=self._render_phrases(event.reason_phrases)))
        return history

    def _may_send_all_names(self, cluster: str) -> bool:
        return self.may_send_names(self.clusters_on_same_ensemble(cluster), "/")

    def _render_phrases(self, phrases: str) -> str:
        if not phrases:
            return ""
        return Sentence.from_json(phrases).to_text(self.may_send_names)
