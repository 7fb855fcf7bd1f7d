"""asab's own message bus without the rest of asab, for tests of services within one process."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any

import asab

from zkdash.alerts.service import AlertService
from zkdash.common import bus as typed
from zkdash.common.events import Observation
from zkdash.config import Config
from zkdash.config.alerts import AlertConfig
from zkdash.config.store import StoreConfig
from zkdash.config.web import WebConfig
from zkdash.rules.engine import RuleEngine, RuleLog
from zkdash.zookeeper.topics import CLUSTER_NOTICE, TOPIC_OF_STATE


class NoClusters:
    """Replaces the ClusterService while no clusters are watched."""

    def __iter__(self) -> Iterator[Any]:
        return iter(())

    def names(self) -> list[str]:
        return []

    def get(self, name: str) -> None:
        return None

    def on_same_ensemble(self, name: str) -> tuple[str]:
        return (name,)


class Late:
    """Stands for an attribute of an object, so that a test can replace it or its methods after a service was built."""

    def __init__(self, owner: object, name: str) -> None:
        self._find = lambda: getattr(owner, name)

    def __iter__(self) -> Iterator[Any]:
        return iter(self._find())

    def __getattr__(self, name: str) -> Any:
        value = getattr(self._find(), name)
        return (lambda *arguments: getattr(self._find(), name)(*arguments)) if callable(value) else value


class Bus(typed.Bus):
    """A real bus with the received messages, and doubles of what single services need."""

    def __init__(self, *heard: str, alerts: tuple[AlertConfig, ...] = (), public_url: str = "") -> None:
        self.Loop = asyncio.get_running_loop()
        super().__init__(asab.PubSub(self))
        self.config = Config(
            clusters=(), web=WebConfig(public_url=public_url), store=StoreConfig(url=""), alerts=alerts
        )
        self.clusters: Any = NoClusters()
        self.ensemble: Any = SimpleNamespace(latest=lambda cluster: None)
        self.replicas: Any = SimpleNamespace(
            counts_as_lost=lambda *_: True, describe_disagreement=lambda _: "", config_differed_recently=False
        )
        self.heard: dict[str, list[Any]] = defaultdict(list)
        for message in heard:
            self.PubSub.subscribe(message, self._hear)

    def late(self, name: str) -> Any:
        return Late(self, name)

    def alert_service(self, *arguments: Any, **options: Any) -> AlertService:
        doubles = {name: self.late(name) for name in ("clusters", "ensemble")}
        doubles["zones"] = self.late("replicas")
        doubles["replicas_differ"] = lambda: self.replicas.config_differed_recently
        return AlertService(self, *arguments, config=lambda: self.config, **doubles, **options)

    def rule_engine(self, log: RuleLog) -> RuleEngine:
        return RuleEngine(self, lambda: self.config, self.late("clusters"), log)

    def _hear(self, message: str, *arguments: Any) -> None:
        self.heard[message].append(arguments[0] if arguments else None)

    def observe(self, observation: Observation) -> None:
        """Publish an observation as a cluster's container does."""
        topic = TOPIC_OF_STATE[observation.to_state] if observation.to_state else CLUSTER_NOTICE
        container = SimpleNamespace(name=observation.cluster, observation=observation)
        self.publish(topic, container)
