"""The overview's rows for clusters that need attention. They are also the wall's tiles."""

from __future__ import annotations

from collections import Counter
from collections.abc import Container, Iterable, Sequence

from markupsafe import Markup

from zkdash.access.permissions import OPERATOR_OF_ALL, Permissions
from zkdash.alerts.causes import IncidentGroup, get_cause_name
from zkdash.alerts.incidents import Incident
from zkdash.alerts.wording import describe_observation
from zkdash.common.clock import now_ms
from zkdash.common.words import count
from zkdash.ensemble.verdict import EnsembleStatus, Health, shorten_server_names
from zkdash.features.overview.cards import Card, Cards, Element, Section, list_distinct_titles
from zkdash.features.overview.groups import Group
from zkdash.features.overview.history import RecentHistory
from zkdash.features.overview.problem_groups import ProblemGroups
from zkdash.rules.catalog import is_about_data
from zkdash.rules.rule import CauseGroup
from zkdash.status.model import ClusterCondition, Level
from zkdash.status.wording import describe_condition, explain_zookeeper
from zkdash.web.components.cluster_status import list_server_marks, render_connection_advice
from zkdash.web.components.labels import describe_what_is_common
from zkdash.web.components.lost_at_once import NEARLY_ALL_RATIO
from zkdash.web.components.numbers import list_serving_samples
from zkdash.web.core import Dashboard
from zkdash.web.core.formatting import format_value
from zkdash.web.core.rendering import fragment
from zkdash.web.core.words import format_alert_name


class ProblemRows:
    """Renders a row or a tile for a cluster, or for a group of clusters."""

    def __init__(self, dashboard: Dashboard, cards: Cards, history: RecentHistory) -> None:
        self._dashboard = dashboard
        self._cards = cards
        self._history = history
        self._groups = ProblemGroups(dashboard, cards)

    def render_rows(self, cards: Sequence[Card], viewer: Permissions, *, has_many_clusters: bool) -> list[Element]:
        """Return rows by id for those of these clusters that aren't healthy, each section after its title."""
        cards = [card for card in cards if card.section is not Section.HEALTHY]
        section_sizes = Counter(card.section for card in cards)

        rows: list[Element] = []
        previous_section = None
        for group in self._groups.group_into_rows(cards, viewer, has_many_clusters=has_many_clusters):
            section = group[0].section
            if section is not previous_section:
                title = fragment("overview/_part.html", section=section, size=section_sizes[section])
                rows.append(Element(f"part-{section:d}", title))
                previous_section = section
            rows.append(self._render_group(group, viewer))
        return rows

    def render_tiles(
        self, viewer: Permissions, tag_groups: Sequence[Group], *, has_many_clusters: bool
    ) -> list[Element]:
        """Return the wall's tiles by id, the worst problem first, then by group. Of many, only problems have one."""
        cards = [
            card for card in self._cards.list_visible(viewer) if card.condition.needs_attention or not has_many_clusters
        ]
        position_by_name = {name: index for index, group in enumerate(tag_groups) for name in group.cluster_names}
        groups = self._groups.group_into_rows(cards, viewer, has_many_clusters=has_many_clusters)
        groups.sort(key=lambda group: (_rank_tile(group), position_by_name.get(group[0].cluster.name, 0)))
        return [self._render_group(group, viewer) for group in groups]

    def _render_group(self, group: Sequence[Card], viewer: Permissions) -> Element:
        first_name = group[0].cluster.name
        if len(group) == 1:
            return Element(f"cluster-{first_name}", self.get_row(group[0], viewer))

        problems = {self._groups.fingerprint_problem(card, viewer) for card in group}
        if len(problems) > 1:
            html = self._render_simultaneous_losses(group, viewer)
        else:
            representative = self._cards[self._list_names_to_acknowledge(group)[0]]
            html = self._render_row(representative, viewer, grouped_cards=group)
        return Element(f"together-{first_name}", html)

    def get_row(self, card: Card, viewer: Permissions) -> Markup:
        permissions = self._cards.simplify_permissions(card.cluster.name, viewer)
        if permissions not in card.row_cache:
            card.row_cache[permissions] = self._render_row(card, permissions)
        return card.row_cache[permissions]

    def _render_row(self, card: Card, viewer: Permissions, grouped_cards: Sequence[Card] = ()) -> Markup:
        """Render a cluster's row. With `grouped_cards`, of which it's one, the row stands for all of them."""
        cluster = card.cluster
        name = cluster.name
        cards_in_row = grouped_cards or [card]
        sees_all_paths = viewer.sees_whole(name)
        condition = card.condition
        alerts = self._cards.get_redacted_alerts(name, viewer)
        status = self._cards.build_status_view(card, alerts, sees_all_paths)
        readable_applications = [
            status for status in self._cards.list_applications(card, sees_all_paths) if status.model
        ]
        are_servers_irrelevant = condition.is_serving and (condition.needs_attention or bool(grouped_cards))
        waiting = self._list_waiting_groups(cards_in_row, viewer)

        return fragment(
            "overview/_row.html",
            # Which clusters
            cluster=cluster,
            grouped_clusters=[member.cluster for member in grouped_cards],
            has_one_ensemble=self._groups.count_ensembles(grouped_cards) <= 1,
            location=_describe_location(condition.ensemble),
            sort_key=cards_in_row[0].sort_key,
            filter_text=" ".join(self._cards.build_filter_text(member, sees_all_paths) for member in cards_in_row),
            # Their state
            condition=condition,
            status=status,
            shows_duration=card.had_problem or card.section is not Section.HEALTHY,
            is_healthy=condition.level is Level.OK and condition.ensemble.verdict.health is Health.HEALTHY,
            reason=None if are_servers_irrelevant else explain_zookeeper(condition),
            latency_and_connections=_format_latency_and_connections(condition.ensemble) if condition.is_serving else "",
            zone_disagreement=self._dashboard.replicas.zones.disagreements.get(name, ""),
            advice=render_connection_advice(cluster) if viewer.policy.advice else "",
            marks=list_server_marks(condition.ensemble),
            lane=self._history.render_lane(cluster, now_ms()),
            # Who is affected
            effect_on_clients=describe_condition(condition).effect_on_clients,
            impact=self._history.outage_impacts.get(name) if condition.is_lost else None,
            application_titles=list_distinct_titles(readable_applications),
            # Their alerts
            alerts=alerts,
            waiting=waiting,
            other_causes=_name_other_causes(waiting, _list_shown_causes(condition, status.alert)),
            alert_observation=describe_observation(status.alert) if status.alert else "",
            names_to_acknowledge=self._list_names_to_acknowledge(cards_in_row),
        )

    def _render_simultaneous_losses(self, group: Sequence[Card], viewer: Permissions) -> Markup:
        """Render clusters that were lost at the same time as one row."""
        names_to_acknowledge = self._list_names_to_acknowledge(group)
        waiting = self._list_waiting_groups(group, viewer)
        watched_ensemble_count = self._groups.count_ensembles(self._cards.list_visible(OPERATOR_OF_ALL))
        are_nearly_all_lost = self._groups.count_ensembles(group) >= NEARLY_ALL_RATIO * watched_ensemble_count
        state_labels = {card.word for card in group}
        filter_texts = [
            self._cards.build_filter_text(card, self._cards.sees_all_paths(viewer, card.cluster.name)) for card in group
        ]

        return fragment(
            "overview/_together.html",
            clusters=[card.cluster for card in group],
            are_nearly_all_lost=are_nearly_all_lost and viewer.policy.advice,
            in_common=describe_what_is_common([card.identity for card in group]),
            display_state=group[0].symbol,
            state_label=state_labels.pop() if len(state_labels) == 1 else group[0].level_label,
            lost_at=min(card.condition.since for card in group),
            sort_key=min(card.sort_key for card in group),
            filter_text=" ".join(filter_texts),
            alerts=self._cards.get_redacted_alerts(names_to_acknowledge[0], viewer),
            names_to_acknowledge=names_to_acknowledge,
            waiting=waiting,
            other_causes=_name_other_causes(waiting, [CauseGroup.OUTAGE]),
            connection_count=self._count_connections_before_outage(group),
            lane=self._history.render_lane(group[0].cluster, now_ms()),
        )

    def _count_connections_before_outage(self, cards: Iterable[Card]) -> int:
        """Add up the connections that these lost clusters had, counting each ensemble once."""
        connections_by_ensemble = {}
        for card in cards:
            impact = self._history.outage_impacts.get(card.cluster.name)
            if impact is not None:
                connections_by_ensemble[self._groups.get_ensemble_name(card)] = impact.connections
        return sum(connections_by_ensemble.values())

    def _list_waiting_groups(self, cards: Iterable[Card], viewer: Permissions) -> list[IncidentGroup]:
        groups = []
        for card in cards:
            groups += self._cards.get_redacted_alerts(card.cluster.name, viewer).waiting_groups
        return groups

    def _list_names_to_acknowledge(self, cards: Sequence[Card]) -> list[str]:
        """Return the names of the clusters that have something to acknowledge, or else of all."""
        names = [card.cluster.name for card in cards]
        unacknowledged_names = [name for name in names if self._cards.alerts.get(name).needs_acknowledgement]
        return unacknowledged_names or names


def _list_shown_causes(condition: ClusterCondition, shown_alert: Incident | None) -> list[str]:
    causes: list[str] = []
    if condition.zookeeper.level.needs_attention:
        causes.append(CauseGroup.OUTAGE)
    if shown_alert is not None:
        causes.append(get_cause_name(shown_alert.rule, shown_alert.subject))
    return causes


def _name_other_causes(groups: Iterable[IncidentGroup], shown_causes: Container[str]) -> list[str]:
    """Return what there is to acknowledge besides the problems that a row describes."""
    names = []
    for group in groups:
        alert = group.first
        if get_cause_name(alert.rule, alert.subject) not in shown_causes:
            subject = alert.subject if is_about_data(alert.rule) else ""
            names.append(f"{format_alert_name(alert)} {subject}".rstrip())
    return list(dict.fromkeys(names))


def _describe_location(ensemble_status: EnsembleStatus | None) -> str:
    """Say where the clusters of an ensemble are: "on zk1:2181", "on zk1's ensemble"."""
    server_names = list(shorten_server_names(ensemble_status.servers).values()) if ensemble_status else []
    if not server_names:
        return "on the same servers"
    return f"on {server_names[0]}" if len(server_names) == 1 else f"on {server_names[0]}'s ensemble"


def _rank_tile(group: Sequence[Card]) -> tuple[bool, int, int, int]:
    """Return a tile's sort key: what can't wait, then lost before critical before warning, then the most clusters."""
    condition = group[0].condition
    return not condition.is_urgent, condition.level.rank, not condition.is_lost, -len(group)


def _list_metric_values(ensemble_status: EnsembleStatus | None, metric: str) -> list[float]:
    """Return the latest value of each server that reports this metric."""
    samples = list_serving_samples(ensemble_status)
    return [sample.metrics[metric] for sample in samples if metric in sample.metrics]


def _format_latency(ensemble_status: EnsembleStatus | None) -> str:
    """Return the highest average latency of a cluster's servers: "0.9 ms"; empty if unknown."""
    latencies = _list_metric_values(ensemble_status, "avg_latency")
    return format_value(round(max(latencies), 1), "ms") if latencies else ""


def _format_latency_and_connections(ensemble_status: EnsembleStatus | None) -> str:
    """Return a healthy cluster's latency and connections, including zkdash's: "0.9 ms, 311 connections"."""
    return ", ".join(filter(None, (_format_latency(ensemble_status), _format_connections(ensemble_status))))


def _format_connections(ensemble_status: EnsembleStatus | None) -> str:
    counts = _list_metric_values(ensemble_status, "num_alive_connections")
    return count(int(sum(counts)), "connection") if counts else ""
