"""The tiles of the wall screen."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from markupsafe import Markup

from zkdash.access.permissions import Permissions
from zkdash.alerts.wording import describe_observation
from zkdash.common.clock import now_ms
from zkdash.common.words import count
from zkdash.ensemble.connection_advice import find_connection_step
from zkdash.ensemble.verdict import EnsembleStatus, Health
from zkdash.features.overview.cards import Card, Cards, Element, Section, list_distinct_titles
from zkdash.features.overview.failures import Failure, Failures
from zkdash.features.overview.groups import Group
from zkdash.features.overview.history import RecentHistory
from zkdash.status.model import Level
from zkdash.status.wording import describe_condition, explain_zookeeper
from zkdash.web.components.cluster_status import list_server_marks
from zkdash.web.components.numbers import list_serving_samples
from zkdash.web.core import Dashboard
from zkdash.web.core.formatting import format_value
from zkdash.web.core.rendering import fragment


class Tiles:
    """Renders a tile for each of a few clusters, or for each failure of many."""

    def __init__(self, dashboard: Dashboard, cards: Cards, history: RecentHistory, failures: Failures) -> None:
        self._dashboard = dashboard
        self._cards = cards
        self._history = history
        self._failures = failures

    def render_tiles(self, viewer: Permissions, tag_groups: Sequence[Group]) -> list[Element]:
        """Return the tiles by id, the worst problem first, then by group."""
        cards = self._cards.list_visible(viewer)
        if self._cards.has_many_clusters(viewer):
            tiles = self._failures.group([card for card in cards if card.condition.needs_attention], viewer)
        else:
            tiles = [Failure((card,)) for card in sorted(cards, key=lambda card: card.sort_key)]

        position_by_name = {name: index for index, group in enumerate(tag_groups) for name in group.cluster_names}
        tiles.sort(key=lambda tile: (_rank_tile(tile), position_by_name.get(tile.first.cluster.name, 0)))
        return [self._get_tile(tile, viewer) for tile in tiles]

    def _get_tile(self, tile: Failure, viewer: Permissions) -> Element:
        if len(tile.cards) > 1:
            render = self._render_simultaneous_losses if tile.were_lost_at_once else self._render_tile
            return Element(f"together-{tile.name}", render(tile, viewer))

        cache = tile.first.tile_cache
        permissions = self._cards.simplify_permissions(tile.name, viewer)
        if permissions not in cache:
            cache[permissions] = self._render_tile(tile, permissions)
        return Element(f"cluster-{tile.name}", cache[permissions])

    def _render_tile(self, tile: Failure, viewer: Permissions) -> Markup:
        card = tile.first
        cluster = card.cluster
        name = cluster.name
        sees_all_paths = viewer.sees_whole(name)
        condition = card.condition
        alerts = self._cards.get_redacted_alerts(name, viewer)
        status = self._cards.build_status_view(card, alerts, sees_all_paths)
        readable_applications = [
            status for status in self._cards.list_applications(card, sees_all_paths) if status.model
        ]
        are_servers_irrelevant = condition.is_serving and condition.needs_attention

        return fragment(
            "overview/_tile.html",
            tile=tile,
            cluster=cluster,
            # Their state
            condition=condition,
            status=status,
            shows_duration=card.had_problem or card.section is not Section.HEALTHY,
            is_healthy=condition.level is Level.OK and condition.ensemble.verdict.health is Health.HEALTHY,
            reason=None if are_servers_irrelevant else explain_zookeeper(condition),
            latency_and_connections=_format_latency_and_connections(condition.ensemble) if condition.is_serving else "",
            zone_disagreement=self._dashboard.replicas.zones.disagreements.get(name, ""),
            step=find_connection_step(cluster, condition.ensemble) if viewer.policy.advice else None,
            marks=list_server_marks(condition.ensemble),
            lane=self._history.render_lane(cluster, now_ms()),
            # Who is affected
            effect_on_clients=describe_condition(condition).effect_on_clients,
            impact=self._history.outage_impacts.get(name) if condition.is_lost else None,
            application_titles=list_distinct_titles(readable_applications),
            # Their alerts
            alerts=alerts,
            alert_observation=describe_observation(status.alert) if status.alert else "",
        )

    def _render_simultaneous_losses(self, tile: Failure, viewer: Permissions) -> Markup:
        return fragment(
            "overview/_together.html",
            tile=tile,
            suspects_own_network=viewer.policy.advice and self._failures.are_nearly_all_lost(tile),
            alerts=self._cards.get_redacted_alerts(tile.first.cluster.name, viewer),
            connection_count=self._count_connections_before_outage(tile.cards),
            lane=self._history.render_lane(tile.first.cluster, now_ms()),
        )

    def _count_connections_before_outage(self, cards: Iterable[Card]) -> int:
        """Add up the connections that these lost clusters had, counting each ensemble once."""
        connections_by_ensemble = {}
        for card in cards:
            impact = self._history.outage_impacts.get(card.cluster.name)
            if impact is not None:
                connections_by_ensemble[self._failures.get_ensemble_name(card)] = impact.connections
        return sum(connections_by_ensemble.values())


def _rank_tile(tile: Failure) -> tuple[bool, int, int, int]:
    """Return a tile's sort key: what can't wait, then lost before critical before warning, then the most clusters."""
    condition = tile.first.condition
    return not condition.is_urgent, condition.level.rank, not condition.is_lost, -len(tile.cards)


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
