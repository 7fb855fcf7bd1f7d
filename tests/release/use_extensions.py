"""Use the notifier and the application in a folder: python -m tests.release.use_extensions FOLDER

It's a process of its own, because zkdash looks for notifiers and applications only once. It sends a message through
the route in FOLDER/zkdash.conf, and prints the page of the application.
"""

from __future__ import annotations

import asyncio
import sys
from pathlib import Path
from types import SimpleNamespace

from zkdash.alerts import notifiers


async def notify(folder: Path) -> None:
    from tests.support.builders.messages import NOW, delivery, message
    from zkdash.config import load

    (route,) = load([folder / "zkdash.conf"], {"HOME": str(folder)}, ["prod=zk1:2181"]).alerts
    result = await notifiers.send(delivery(message()), route, NOW)
    assert not result.error, result


async def render_application() -> str:
    from tests.support.builders.models import statuses_of
    from tests.support.servers.replay import Captured
    from zkdash.web.components.applications import build_application_url
    from zkdash.web.core.rendering import fragment

    znodes = (
        Captured("/shop", b"", 0, 1, 2),
        Captured("/shop/manager", b"", 0, 1, 0),
        Captured("/shop/tills", b"", 0, 1, 1),
        Captured("/shop/tills/north", b'{"port": 7001}', 1, 1, 0),
    )
    (status,) = await statuses_of(znodes, "shop")

    cluster = SimpleNamespace(name="prod", label="Production", status=SimpleNamespace(state="CONNECTED"))
    return fragment(
        "apps/_application.html",
        cluster=cluster,
        application=status,
        model=status.model,
        path="",
        url=build_application_url,
    )


def main() -> None:
    folder = Path(sys.argv[1])
    sys.path.append(str(folder))  # before anything is imported that lists the notifiers or applications
    asyncio.run(notify(folder))
    sys.stdout.write(asyncio.run(render_application()))


if __name__ == "__main__":
    main()
