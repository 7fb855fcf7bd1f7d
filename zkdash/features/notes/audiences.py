"""Decide where a note is shown, and to whom.

Clusters on the same servers share alerts, but a note belongs to the one cluster that its form named. Versions up to 1.3
didn't store that. Their notes are only shown where they belong whichever of the possible forms was used.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace

from zkdash.access.permissions import Grant, Permissions, Role
from zkdash.alerts.incidents import Incident
from zkdash.common.tags import ClusterIdentity
from zkdash.common.team_paths import concerns
from zkdash.config.web import StatusConfig
from zkdash.features.notes import queries
from zkdash.features.notes.model import Destination, InternalNote, Note, PublicNote
from zkdash.status.audiences import may_be_on_status_pages
from zkdash.status.outages import Outage
from zkdash.web.core import Dashboard
from zkdash.web.core.reader import NO_PERMISSION
from zkdash.web.core.urls import url_for
from zkdash.web.core.visibility import Visible


@dataclass(frozen=True, slots=True)
class ScopedNote:
    """A note, the clusters that it may be about, and the status pages that may show it now."""

    note: Note
    clusters: Sequence[str]
    pages: Sequence[StatusConfig] = ()
    paths: str = ""
    """Those of a public note's alert."""

    @property
    def url(self) -> str:
        return url_for(f"/notes/{self.note.kind}/{self.note.id}")

    @property
    def needs_review(self) -> bool:
        return isinstance(self.note, PublicNote) and self.note.destination is None

    @property
    def is_for_anyone(self) -> bool:
        """Whether a status page shows it without sign-in."""
        return not self.note.is_retracted and any(page.public for page in self.pages)

    def is_listed_for(self, visible: Visible) -> bool:
        """Return whether somebody may know that it exists."""
        is_allowed = visible.policy.notes or (visible.policy.public_notes and self.is_for_anyone)
        permissions = visible.permissions
        return is_allowed and all(
            permissions.sees_cluster(cluster) and concerns(self.paths, permissions.team_paths(cluster))
            for cluster in self.clusters
        )

    def is_readable_by(self, visible: Visible) -> bool:
        """Return whether somebody may read its text. It gives nothing away to those who see what its author saw."""
        if not self.is_listed_for(visible):
            return False
        if self.pages and not self.note.is_retracted:
            return True  # a status page shows it to everybody who sees its clusters
        has_same_access = self.note.author_access == fingerprint_access(visible.permissions)
        return has_same_access or visible.reader.may_read_text(self.note.text, self.clusters)

    def redact_for(self, visible: Visible) -> ScopedNote:
        """Return it without its authors, unless the reader belongs to the team."""
        return self if visible.policy.notes else replace(self, note=replace(self.note, by="", changed_by=""))

    def text_for(self, visible: Visible) -> str:
        return self.note.text if self.note.is_retracted or self.is_readable_by(visible) else NO_PERMISSION


def fingerprint_access(permissions: Permissions) -> str:
    """Return a hash that is the same for people who can see the same znodes, and so share live pages."""
    grants = sorted({(grant.is_denial, grant.clusters, grant.paths) for grant in permissions.grants})
    return hashlib.sha256(json.dumps(grants).encode()).hexdigest()


@dataclass(frozen=True, slots=True)
class DestinationChoice:
    """What a form offers: a cluster, and the status pages that show it."""

    cluster: str
    pages: Sequence[StatusConfig]

    @property
    def value(self) -> str:
        return str(Destination.of(self.cluster, self.pages))


def list_choices(dashboard: Dashboard, alert: Incident, clusters: Iterable[str]) -> list[DestinationChoice]:
    """Return where a note on an alert can be published for each of these clusters."""
    if not may_be_on_status_pages(alert):
        return []
    choices = [
        DestinationChoice(cluster, _keep_concerned(find_status_pages(dashboard, cluster), alert))
        for cluster in clusters
    ]
    return [choice for choice in choices if choice.pages]


def find_status_pages(dashboard: Dashboard, cluster: str) -> list[StatusConfig]:
    """Return the status pages that show a cluster."""
    watched = dashboard.clusters.get(cluster)
    identity = watched.config.identity if watched else ClusterIdentity(cluster, is_trusted=False)
    return [page for page in dashboard.config.sharing.statuses if page.shows(identity)]


def _keep_concerned(pages: Iterable[StatusConfig], alert: Incident) -> list[StatusConfig]:
    return [page for page in pages if concerns(alert.paths, page.team)]


async def read_public_notes(dashboard: Dashboard, alert_ids: Collection[int]) -> dict[int, list[ScopedNote]]:
    """Return the notes on each of these alerts, oldest first. Raises StoreUnavailable."""
    notes_by_alert_id: dict[int, list[ScopedNote]] = {alert_id: [] for alert_id in alert_ids}
    if alert_ids:
        for note, alert in await dashboard.store.read(queries.find_public, alert_ids):
            notes_by_alert_id[alert.id].append(scope_public_note(dashboard, note, alert))
    return notes_by_alert_id


async def read_outage_notes(visible: Visible, outage: Outage, alerts: Sequence[Incident]) -> list[ScopedNote]:
    """Return the notes of both kinds that an outage's page lists. Raises StoreUnavailable."""
    dashboard = visible.unfiltered
    alert_ids = [alert.id for alert in alerts]
    internal_notes, public_notes = await dashboard.store.read(queries.find_internal_and_public, outage.id, alert_ids)
    notes = [scope_internal_note(dashboard, note, outage, alerts) for note in internal_notes]
    notes += [scope_public_note(dashboard, note, alert) for note, alert in public_notes]
    return [
        note.redact_for(visible) for note in notes if outage.cluster in note.clusters and note.is_listed_for(visible)
    ]


def scope_public_note(dashboard: Dashboard, note: PublicNote, alert: Incident) -> ScopedNote:
    if note.destination is not None:
        clusters = [note.destination.cluster]
        pages = list(filter(note.destination.includes, find_status_pages(dashboard, clusters[0])))
    else:
        affected = dashboard.alerts.names.affected_clusters(alert)
        clusters = _narrow_to_author(dashboard, note, affected, Role.OPERATOR)
        clusters = [cluster for cluster in clusters if _may_have_had_status_page(dashboard, cluster)] or clusters
        pages = list(dashboard.config.sharing.statuses)
        for cluster in clusters:
            pages = [page for page in find_status_pages(dashboard, cluster) if page in pages]
    return ScopedNote(
        note, clusters, _keep_concerned(pages, alert) if may_be_on_status_pages(alert) else (), alert.paths
    )


def _may_have_had_status_page(dashboard: Dashboard, cluster: str) -> bool:
    """Only such clusters had the form for public notes."""
    return dashboard.clusters.get(cluster) is None or bool(find_status_pages(dashboard, cluster))


def scope_internal_note(
    dashboard: Dashboard, note: InternalNote, outage: Outage, alerts: Sequence[Incident]
) -> ScopedNote:
    """A legacy note was for those who see all clusters of the outage's main alert, as far as its author does."""
    if not note.is_legacy or not alerts:
        return ScopedNote(note, [outage.cluster])
    main_alert = min(alerts, key=lambda alert: (alert.rule != outage.rule, alert.severity.rank))
    clusters = _narrow_to_author(dashboard, note, dashboard.alerts.names.affected_clusters(main_alert), Role.VIEWER)
    return ScopedNote(note, list(dict.fromkeys((outage.cluster, *clusters))))


def _narrow_to_author(dashboard: Dashboard, note: Note, clusters: Sequence[str], role: Role) -> list[str]:
    """Return those clusters on which a note's author may have a role; all of them if that's unknown."""
    config = dashboard.config.access
    if len(clusters) == 1 or config.sign_in == "none":
        return list(clusters)

    groups = dashboard.access.current_groups(note.by, (), "basic")
    if groups is None and config.sign_in == "basic":  # the user has been removed
        return list(clusters)

    permissions = dashboard.access.permissions(note.by, groups or ())
    grants = [grant for grant in permissions.grants if grant.gives_at_least(role)]
    if groups is None:  # only the users file tells somebody's groups
        grants += [Grant(grant.name, role, clusters=grant.name_patterns) for grant in config.grants if grant.groups]
    return list(filter(Permissions(frozenset(grants)).sees_cluster, clusters)) or list(clusters)
