"""The CPU time of every page, of zkdash and its database together."""

from __future__ import annotations

import asyncio
import http.client
import json
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from bench.aged.fleet import Database
from bench.processes import ZkDash, cpu_s
from tests.support.website.aged_pages import list_default_urls, list_longest_urls
from zkdash.features.overview.board import ROW_MAX_AGE_S
from zkdash.features.sharing.status import STATUS_TTL_S

ROWS_EXPIRE_S = ROW_MAX_AGE_S + 5
"""After this time from the start of a round, the overview has to render all its rows again, like any other page."""
ACCOUNTING_DELAY_S = 0.005
"""The system adds a thread's CPU time to its total when it stops running."""


@dataclass(frozen=True, order=True)
class PageCost:
    cpu_ms: float
    size_bytes: int
    url: str


def find_urls(dash: ZkDash, server: str) -> dict[str, str]:
    """Return the URLs of the pages that need no further parameters, by name. Each has been rendered once."""

    async def get_json(url: str) -> object:
        return json.loads(dash.get(url))

    urls = asyncio.run(list_default_urls(get_json, server)) | list_longest_urls()
    statuses = {name: request(dash, url)[0] for name, url in urls.items()}
    assert max(statuses.values()) < 500, statuses
    return {name: url for name, url in urls.items() if statuses[name] == 200}


def request(dash: ZkDash, url: str) -> tuple[int, bytes]:
    connection = http.client.HTTPConnection("127.0.0.1", dash.port, timeout=120)
    connection.request("GET", url)
    response = connection.getresponse()
    body = response.read()
    connection.close()
    return response.status, body


def measure_pages(
    dashes: Sequence[ZkDash], database: Database, server: str, rounds: int
) -> list[Mapping[str, PageCost]]:
    """Return the cost of each page for each zkdash: the lowest of several rounds, since background work only adds."""
    began = time.monotonic()
    urls_of_dashes = [find_urls(dash, server) for dash in dashes]
    costs: list[dict[str, PageCost]] = [{} for _ in dashes]
    for _ in range(rounds):
        time.sleep(max(STATUS_TTL_S + 1, began + ROWS_EXPIRE_S - time.monotonic()))
        began = time.monotonic()
        for name in urls_of_dashes[0]:
            for dash, urls, cost_by_page in zip(dashes, urls_of_dashes, costs, strict=True):
                cost = _measure_page(dash, database, urls[name])
                cost_by_page[name] = min(cost, cost_by_page.get(name, cost))
    return costs


def _measure_page(dash: ZkDash, database: Database, url: str) -> PageCost:
    before_s = cpu_s(dash.process) + database.cpu_s()
    status, body = request(dash, url)
    assert status == 200, (url, status)
    time.sleep(ACCOUNTING_DELAY_S)
    return PageCost(1000 * (cpu_s(dash.process) + database.cpu_s() - before_s), len(body), url)
