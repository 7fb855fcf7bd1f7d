"""What is known about watched clusters without reading their znodes."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Protocol

from zkdash.common.events import Observation
from zkdash.config.clusters import ClusterConfig
from zkdash.zookeeper.states import ClusterStatus, WriteStatus


class ClusterFacts(Protocol):
    """What pages may show of a cluster without reading its znodes."""

    name: str
    label: str
    config: ClusterConfig

    @property
    def status(self) -> ClusterStatus: ...

    @property
    def writes(self) -> WriteStatus: ...

    @property
    def has_worked(self) -> bool: ...

    @property
    def observation(self) -> Observation | None: ...

    def is_connected(self) -> bool: ...


class Clusters(Protocol):
    """All watched clusters, in the order of the configuration. `ClusterService` without their reads."""

    def __iter__(self) -> Iterator[ClusterFacts]: ...

    def __len__(self) -> int: ...

    def names(self) -> list[str]: ...

    def get(self, name: str) -> ClusterFacts | None: ...

    def on_same_ensemble(self, name: str) -> Sequence[str]:
        """Return the names of all clusters on the same ensemble as this one."""
