"""Evaluate the rule about zones."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from zkdash.common.bus import TICK, Bus, Subscriber
from zkdash.common.services import Service
from zkdash.config import Config
from zkdash.replicas.rules import RULES, ZoneComparison
from zkdash.replicas.zones import Zones
from zkdash.rules.engine import RuleEngine
from zkdash.zookeeper.facts import Clusters


class ZoneRules(Service):
    """Fires a rule while zones disagree about a cluster, once for all clusters on the same ensemble."""

    def __init__(
        self, bus: Bus, config: Callable[[], Config], clusters: Clusters, zones: Zones, engine: RuleEngine
    ) -> None:
        self._bus = bus
        self._get_config = config
        self._clusters = clusters
        self._zones = zones
        self._rule_tracker = engine.track(RULES)

    def subscribers(self) -> Iterable[Subscriber]:
        yield TICK.subscriber(self._bus, self._on_tick)

    def _on_tick(self, _message: str) -> None:
        self._evaluate_zone_rule()

    def _evaluate_zone_rule(self) -> None:
        # Clusters on the same ensemble share one alert, which is filed under the first of them. The zones may disagree
        # about any of them.
        disputed_cluster_by_first_cluster = {}
        for disputed_cluster in self._zones.disagreements:
            first_cluster = self._clusters.on_same_ensemble(disputed_cluster)[0]
            disputed_cluster_by_first_cluster[first_cluster] = disputed_cluster

        # These are evaluated too, so that their alerts can resolve.
        pending_or_firing_clusters = [
            cluster for cluster, rule_states in self._rule_tracker.states_by_cluster.items() if rule_states
        ]

        for cluster in {*pending_or_firing_clusters, *disputed_cluster_by_first_cluster}:
            if self._clusters.get(cluster) is None:
                continue  # it isn't configured any more
            compared_cluster = disputed_cluster_by_first_cluster.get(cluster, cluster)
            self._rule_tracker.evaluate(cluster, self._compare_zones(compared_cluster))

    def _compare_zones(self, cluster: str) -> ZoneComparison:
        zone_states = self._zones.get_zone_states(cluster)
        zone_requirement = self._get_config().alerting.lost_from  # "any", "majority" or "all"
        return ZoneComparison(
            lasting_disagreement=self._zones.disagreements.get(cluster),
            may_disagree_now=zone_states.has_disagreement or bool(zone_states.unknown),
            counts_as_lost=zone_states.is_lost_in_enough_zones(zone_requirement),
        )
