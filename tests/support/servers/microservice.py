"""An asab microservice that registers itself in ZooKeeper and reports that it needs attention.

python -m tests.support.servers.microservice SERVERS PORT [PATH]

It runs in its own process, because asab allows only one application per process.
"""

from __future__ import annotations

import asyncio
import sys
from typing import Any

import asab
import asab.api
import asab.web
import asab.zookeeper


class ParserApp(asab.Application):  # type: ignore[misc]  # asab has no types
    """Listens on a loopback port, and reports "attention required" as soon as it runs."""

    def __init__(self) -> None:
        super().__init__()
        self.add_module(asab.web.Module)
        self.add_module(asab.zookeeper.Module)
        container = asab.web.WebContainer(self.get_service("asab.WebService"), "web")
        self.api = asab.api.ApiService(self)
        self.api.initialize_web(container)
        self.api.initialize_zookeeper()
        self.PubSub.subscribe("Application.tick!", self._tick)

    def _tick(self, _message: Any) -> None:
        self.PubSub.unsubscribe("Application.tick!", self._tick)
        self.api.attention_required({"message": "No input for 10 minutes"})


def main(servers: str, port: str, path: str = "/asab") -> None:
    """Run the microservice until it's stopped."""
    asyncio.set_event_loop(asyncio.new_event_loop())
    asab.Config.add_defaults(
        {
            "web": {"listen": f"127.0.0.1 {port}"},
            "zookeeper": {"servers": servers, "path": path},
            "general": {"manifest": ""},
        }
    )
    ParserApp().run()


if __name__ == "__main__":
    arguments = sys.argv[1:]
    del sys.argv[1:]  # asab would parse them
    main(*arguments)
