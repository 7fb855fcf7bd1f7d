"""The subjects of a new silence: the servers to choose from, their names, and what matches nothing."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from zkdash.alerts.silences import NO_SUBJECT, Matchers
from zkdash.apps.application import application_types
from zkdash.apps.rules import to_incident_subject
from zkdash.common.globs import is_listed, unmatched
from zkdash.ensemble.names import name_servers_briefly
from zkdash.features.alerts.cluster_picker import describe_unmatched
from zkdash.features.alerts.silence_scopes import to_pattern
from zkdash.rules.catalog import incident_types
from zkdash.web.components.applications import visible_applications
from zkdash.web.components.cluster_status import ServerMark, list_server_marks
from zkdash.web.core.reader import NO_PERMISSION
from zkdash.web.core.visibility import Visible

_MAX_WARNINGS = 3
"""Looking for a similar name takes a while among many servers."""


@dataclass(frozen=True, slots=True)
class OfferedServer:
    """`pattern` is the subject that matches only this server."""

    address: str
    pattern: str
    mark: ServerMark

    def is_among(self, subjects: Iterable[str]) -> bool:
        return not {self.address, self.pattern, self.mark.brief_name}.isdisjoint(subjects)


def list_offered_servers(visible: Visible, clusters: Sequence[str]) -> list[OfferedServer]:
    """Return the servers of visible clusters, if these are paths of one ensemble that can do without a server.

    A silence matches each of its subjects in each of its clusters, so it can't pair servers with several ensembles.
    """
    if not clusters or any(visible.clusters.get(name) is None for name in clusters):
        return []
    lookup = visible.alerts.names_of_clusters
    first = clusters[0]
    ensemble = visible.unfiltered.ensemble.latest(first)
    is_one_ensemble = {first, *lookup.clusters_on_same_ensemble(first)}.issuperset(clusters)
    if ensemble is None or not is_one_ensemble or lookup.has_single_server(first):
        return []

    address_by_name = {name: address for address, name in name_servers_briefly(ensemble).items()}
    servers = []
    for mark in list_server_marks(ensemble):
        address = address_by_name[mark.brief_name]
        servers.append(OfferedServer(address, to_pattern(address), mark))
    return servers


def list_covered_clusters(visible: Visible, matchers: Matchers) -> list[str]:
    return [cluster.name for cluster in visible.clusters.identities() if matchers.covers(cluster)]


def name_covered_servers(visible: Visible, matchers: Matchers) -> dict[str, str]:
    """Return what pages call the servers of the visible clusters that a silence covers, by address."""
    names: dict[str, str] = {}
    for cluster in list_covered_clusters(visible, matchers) if matchers.subjects else ():
        if ensemble := visible.unfiltered.ensemble.latest(cluster):
            names |= name_servers_briefly(ensemble)
    return names


def replace_server_names(matchers: Matchers, name_by_address: Mapping[str, str]) -> Matchers:
    """Return the filters with addresses instead of servers' names, which may change. Several may share a name."""
    subjects: list[str] = []
    for subject in matchers.subjects:
        prefix = "!" if subject.startswith("!") else ""
        addresses = [address for address, name in name_by_address.items() if prefix + name == subject]
        subjects += [prefix + to_pattern(address) for address in addresses] or [subject]
    return replace(matchers, subjects=tuple(dict.fromkeys(subjects)))


def list_warnings(visible: Visible, matchers: Matchers) -> list[str]:
    """Return a message for the clusters, rules and subjects of a silence that match nothing that the user sees."""
    of_clusters = describe_unmatched(matchers.clusters, visible.clusters.identities())
    return of_clusters + describe_unmatched_filters(visible, matchers)


def describe_unmatched_filters(visible: Visible, matchers: Matchers) -> list[str]:
    """Like `list_warnings`, but only for rules and subjects."""
    rules = list(incident_types())
    messages = [
        f"{pattern} matches no rule" for pattern in matchers.rules if not is_listed(rules, [pattern.removeprefix("!")])
    ]

    name_by_address = name_covered_servers(visible, matchers)
    for subject in _list_unmatched_subjects(visible, matchers, name_by_address)[:_MAX_WARNINGS]:
        if " " in subject or "/" in subject:
            messages.append(f"{subject} matches no application or znode rule")
        else:
            with_suggestion = unmatched([subject], sorted(set(name_by_address.values())), "server")
            messages.append(with_suggestion or f"{subject} matches no server: patterns are compared with host:port")
    return messages


def _list_unmatched_subjects(visible: Visible, matchers: Matchers, name_by_address: Mapping[str, str]) -> list[str]:
    if not name_by_address:
        return []  # no cluster matches, or nothing is known about it yet

    dashboard = visible.unfiltered
    known = {*name_by_address, *application_types()}  # without a path, while grants hide that
    znode_rules: set[str] = set()
    for name in list_covered_clusters(visible, matchers):
        if cluster := visible.clusters.get(name):
            znode_rules.update(
                rule.name for rule in dashboard.config.znode_rules if rule.covers(cluster.config.identity)
            )
            statuses = visible_applications(dashboard.apps.latest(name), cluster).statuses
            known.update(to_incident_subject(status.application) for status in statuses)
        for group in visible.alerts.current(name).groups:
            known.update(visible.alerts.reader.redact_incident(alert).subject for alert in group.incidents)

    def matches_something(pattern: str) -> bool:
        if pattern in (NO_SUBJECT, NO_PERMISSION) or pattern in name_by_address.values():
            return True
        first_word = pattern.partition(" ")[0]
        return is_listed(known, [pattern]) or is_listed(znode_rules, [first_word])  # its znodes may not exist yet

    patterns = (subject.removeprefix("!") for subject in matchers.subjects)
    return [pattern for pattern in patterns if not matches_something(pattern)]
