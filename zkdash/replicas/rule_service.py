"""Evaluate the rule about zones."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from zkdash.common.bus import TICK, Bus, Subscriber
from zkdash.common.services import Service
from zkdash.config import Config
from zkdash.replicas.rules import RULES, ZoneComparison
from zkdash.replicas.service import ReplicaService
from zkdash.rules.engine import RuleEngine
from zkdash.zookeeper.facts import Clusters


class ZoneRules(Service):
    """Fires a rule while zones disagree about a cluster, once for all clusters on the same ensemble."""

    def __init__(
        self, bus: Bus, config: Callable[[], Config], clusters: Clusters, replicas: ReplicaService, engine: RuleEngine
    ) -> None:
        self._bus = bus
        self._config = config
        self._clusters = clusters
        self._replicas = replicas
        self._rule_tracker = engine.track(RULES)

    def subscribers(self) -> Iterable[Subscriber]:
        yield TICK.subscriber(self._bus, self._on_tick)

    def _on_tick(self, _message: str) -> None:
        # The first cluster on an ensemble owns its rules, but zones may only disagree about another one.
        disputed_cluster_by_rule_owner = {
            self._clusters.on_same_ensemble(cluster)[0]: cluster for cluster in self._replicas.zone_disagreements
        }
        clusters_with_rule_states = [
            cluster for cluster, states in self._rule_tracker.states_by_cluster.items() if states
        ]

        for cluster in {*clusters_with_rule_states, *disputed_cluster_by_rule_owner}:
            if self._clusters.get(cluster) is not None:
                comparison = self._compare_zones(disputed_cluster_by_rule_owner.get(cluster, cluster))
                self._rule_tracker.evaluate(cluster, comparison)

    def _compare_zones(self, cluster: str) -> ZoneComparison:
        zones = self._replicas.get_zone_states(cluster)
        required_zones = self._config().alerting.lost_from  # "any", "majority" or "all"
        return ZoneComparison(
            disagreement=self._replicas.zone_disagreements.get(cluster),
            may_disagree=zones.disagree or bool(zones.unknown),
            counts_as_lost=zones.is_lost_in_enough_zones(required_zones),
        )
