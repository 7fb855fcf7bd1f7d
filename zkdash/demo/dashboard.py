"""The demo's zkdash: the ordinary one with the panel. run.py starts it with the demo's directory as its argument."""

from __future__ import annotations

import asyncio
import math
import os
import sys
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import NoReturn

from zkdash import app, config
from zkdash.apps.application import application_types
from zkdash.common import StartError
from zkdash.common.spans import DAY_MS
from zkdash.config.ini import ConfigError
from zkdash.context import App
from zkdash.demo import wait_until
from zkdash.demo.first_page import FirstPage
from zkdash.demo.mailbox import POLL_INTERVAL_S, Mailbox
from zkdash.demo.measuring import Measurements
from zkdash.demo.panel import add_panel
from zkdash.demo.sample_disk import FILLING_CLUSTER
from zkdash.demo.sample_growth import record_disk_growth
from zkdash.demo.sample_history import record_history
from zkdash.features import FEATURES

PAST_OUTAGES = {"orders": 3, "shipping": 3, "checkout-staging": 4}
"""How many outages clusters had in the made-up history."""
MAINTAINED_CLUSTERS = ("shipping",)
"""Those whose outages were planned."""
HISTORY_MS = 3 * DAY_MS
EARLIER_OUTAGES = {"orders": 1, "search": 0, "catalogue": 0, "payments": 1, "inventory": 2}
"""Those of the months before, for the status page. The other clusters weren't watched yet."""
EARLIER_HISTORY_MS = 90 * DAY_MS


def main() -> NoReturn:
    folder = Path(sys.argv[1])
    _import_ahead()
    mailbox = Mailbox(folder)
    measurements = wait_until(mailbox.find_measurements, math.inf, "the servers", max_interval_s=POLL_INTERVAL_S)

    def extend(running: App) -> None:
        add_panel(running.site, mailbox)
        running.services.add(FirstPage(running.site, mailbox, measurements))

    read_config = partial(config.load, [folder / "zkdash.conf"], os.environ)
    try:
        first_config = read_config()
        asyncio.run(_record_past(first_config, measurements))
        sys.exit(app.run(first_config, read_config, extend=extend))
    except (ConfigError, StartError) as error:
        sys.exit(f"zkdash: {error}")


def _import_ahead() -> None:
    """Import what zkdash needs later, while the servers are still starting."""
    for feature in FEATURES:
        import_module(f"zkdash.features.{feature}.wiring")
    application_types()


async def _record_past(settings: config.Config, measurements: Measurements) -> None:
    """Store a past that ends in the servers' present numbers."""
    store_url = settings.store.url
    orders = next(cluster for cluster in settings.clusters if cluster.name == "orders")
    await record_history(store_url, EARLIER_OUTAGES, measurements, EARLIER_HISTORY_MS, HISTORY_MS)
    outages = dict.fromkeys(measurements, 0) | PAST_OUTAGES
    await record_history(store_url, outages, measurements, HISTORY_MS, planned=MAINTAINED_CLUSTERS, with_kafka=orders)

    for address in measurements[FILLING_CLUSTER]:
        clusters = [name for name, servers in measurements.items() if address in servers]
        await record_disk_growth(store_url, clusters, address)
