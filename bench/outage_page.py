"""The page of an outage, beside its cluster's summary.

Three servers had no quorum for 200 s, or for a week. The CPU time of one request, of server and client together.
The goal is at most twice that of the summary.
"""

from __future__ import annotations

import asyncio
import tempfile
import time
from pathlib import Path

from bench.results import Figures, Measured
from tests.support.builders.past_outage import SERVERS, record_past_outage
from tests.support.fakes.ensembles import serving
from tests.support.website.site import Site, running_site
from zkdash.common.spans import DAY_MS

UNITS = {"CPU": "ms"}
REQUESTS = 10


async def measure_page(site: Site, path: str) -> Figures:
    await site.text(path)
    began = time.process_time()
    for _ in range(REQUESTS):
        await site.text(path)
    return {"CPU": 1000 * (time.process_time() - began) / REQUESTS}


async def measure_pages(runs: int) -> Measured:
    with tempfile.TemporaryDirectory(prefix="zkdash-bench-") as folder:
        async with running_site(Path(folder)) as site:
            flapping = await record_past_outage(site, "flapping", 7 * DAY_MS, flaps=10_000)
            long = await record_past_outage(site, "long", 7 * DAY_MS)
            short = await record_past_outage(site, "short")
            site.platform.ensemble.told(*(serving(server, cluster="short") for server in SERVERS))
            paths = {
                "summary": "/clusters/short",
                "zkdash": f"/timeline/outages/{short.id}",
                "zkdash, a week": f"/timeline/outages/{long.id}",
                "zkdash, a week with 10,000 crashes": f"/timeline/outages/{flapping.id}",
            }
            measured: Measured = {name: [] for name in paths}
            for _ in range(runs):
                for name, path in paths.items():
                    measured[name].append(await measure_page(site, path))
            return measured


def measure(runs: int) -> Measured:
    return asyncio.run(measure_pages(runs))
