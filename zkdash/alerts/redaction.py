"""Leave names out of a message that were recorded before a grant began to hide them. Pure."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, replace

from zkdash.alerts.incidents import Incident
from zkdash.common.sentences import Sentence
from zkdash.rules.catalog import is_about_data
from zkdash.timeline.events import Event
from zkdash.zookeeper.states import EventKind


@dataclass(frozen=True, slots=True)
class Redactor:
    """`may_send_names` decides for some clusters. `together` returns the clusters on the same servers as one."""

    may_send_names: Callable[[Collection[str]], bool] = lambda _clusters: True
    together: Callable[[str], Collection[str]] = lambda cluster: (cluster,)

    def redact_incident(self, incident: Incident) -> Incident:
        """Return an incident for a message. Its subject stays, because receivers recognise it by that."""
        if self.may_send_names(self.together(incident.cluster)):
            return incident
        return replace(
            incident,
            reason=self._word(incident.reason_phrases) or incident.reason,
            resolved_why=self._word(incident.resolved_why_phrases) or incident.resolved_why,
        )

    def redact_history(self, events: Iterable[Event]) -> list[Event]:
        """Return the events before an incident, of which a message quotes subjects and applications' reasons."""
        history = []
        for event in events:
            if self.may_send_names(self.together(event.cluster)):
                history.append(event)
            elif is_about_data(event.rule) and not self.may_send_names([event.cluster]):
                history.append(replace(event, subject=event.subject.partition(" ")[0]))
            elif event.kind is not EventKind.APPLICATION:
                history.append(event)
            elif event.reason_phrases:  # earlier versions stored none
                history.append(replace(event, reason=self._word(event.reason_phrases)))
        return history

    def _word(self, phrases: str) -> str:
        if not phrases:
            return ""
        return Sentence.from_json(phrases).to_text(lambda clusters, _path: self.may_send_names(clusters))
