"""asab's base classes, with types for what zkdash uses. Without them, mypy would accept any attribute of a subclass."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

__all__ = ["KazooWrapper", "ZooKeeperContainer", "ZooKeeperService"]

if TYPE_CHECKING:

    class ZooKeeperService:
        App: Any
        ProactorService: Any
        Containers: list[Any]

        def __init__(self, app: Any, service_name: str) -> None: ...

    class ZooKeeperContainer:
        Config: Mapping[str, object]

        def is_connected(self) -> bool: ...

    class KazooWrapper:
        async def exists(self, path: str) -> Any: ...

        async def get_children(self, path: str) -> list[str] | None: ...

        async def get_data(self, path: str) -> bytes | None: ...

else:
    from asab.zookeeper import ZooKeeperContainer
    from asab.zookeeper.service import ZooKeeperService
    from asab.zookeeper.wrapper import KazooWrapper
