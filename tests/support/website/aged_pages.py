"""The URLs of all pages and API lists, for a store of `aged_store.py`."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable
from typing import Any
from zoneinfo import ZoneInfo

from tests.support.builders.aged_store import CLUSTER_WITH_FLAPPING_SERVER, FAILING_ROUTE, FLAPPING_CLUSTER
from tests.support.website.routes import ROUTES
from zkdash.common.clock import format_iso_time, now_ms
from zkdash.common.spans import DAY_MS
from zkdash.features.timeline.months import Month

STATUS_PAGE = "all"
STREAMS = ("/live", "/api/v1/events/stream")
LISTS_BY_NOUN = {
    "outages": f"/api/v1/outages?cluster={FLAPPING_CLUSTER}",
    "events": f"/api/v1/events?cluster={FLAPPING_CLUSTER}&state=SUSPENDED",
    "incidents": f"/api/v1/incidents?cluster={FLAPPING_CLUSTER}",
    "deliveries": f"/api/v1/deliveries?route={FAILING_ROUTE}",
    "silences": "/api/v1/silences",
}
"""Where the ids for URLs such as /timeline/events/{id} come from."""


async def list_default_urls(get_json: Callable[[str], Awaitable[Any]], server: str) -> dict[str, str]:
    """Return a URL for each route that can be read, about the flapping cluster and the newest thing of each kind."""
    newest_ids = {noun: (await get_json(url))[noun][0]["id"] for noun, url in LISTS_BY_NOUN.items()}
    newest_ids |= {"public": 1, "internal": 1}  # the API lists no notes
    newest_ids["maintenance"] = newest_ids["silences"]
    values = {"name": FLAPPING_CLUSTER, "server": server, "route": FAILING_ROUTE, "address": "10.0.0.7"}

    urls = {}
    for route in ROUTES:
        if route.method != "GET" or route.path == "/shares/{id}/edit":  # the store has no team view
            continue
        url = route.path.replace("/status/{page}", f"/status/{STATUS_PAGE}")
        url = re.sub(r"(\w+)/\{id\}", lambda match: f"{match[1]}/{newest_ids[match[1]]}", url)
        url = re.sub(r"\{(\w+)\}", lambda match: values.get(match[1], match[0]), url)
        if "{" not in url and url not in STREAMS:
            urls[route.path] = url

    for view in ("elections", "sessions", "changes", "events"):
        urls[f"/timeline?view={view}"] = f"/timeline?view={view}"
    return urls


def list_longest_urls() -> dict[str, str]:
    """Return the URLs with the longest range that each page offers, or with a year if it takes any."""
    now = now_ms()
    a_year_ago = format_iso_time(now - 365 * DAY_MS)
    this_month = Month.containing(now, ZoneInfo("Europe/Prague"))
    cluster = f"/clusters/{FLAPPING_CLUSTER}"
    return {
        "timeline, 30 days": "/timeline?range=30d",
        "timeline of one cluster, 30 days": f"/timeline?range=30d&cluster={FLAPPING_CLUSTER}",
        "timeline of a flapping server, 30 days": f"/timeline?range=30d&cluster={CLUSTER_WITH_FLAPPING_SERVER}",
        "elections, 30 days": "/timeline?range=30d&view=elections",
        "events, 30 days": "/timeline?range=30d&view=events",
        "uptime, last month": f"/timeline/uptime?month={this_month.previous.name}&zone={this_month.zone.key}",
        "uptime, this month": f"/timeline/uptime?month={this_month.name}&zone={this_month.zone.key}",
        "availability, 90 days": f"{cluster}/availability?window=90d",
        "charts of all clusters, 30 days": "/charts?range=30d",
        "charts, 7 days": f"{cluster}/charts?range=7d",
        "the charts' data, 7 days": f"{cluster}/series.json?range=7d",
        "charts, a year": f"{cluster}/charts?from={a_year_ago}",
        "the charts' data, a year": f"{cluster}/series.json?from={a_year_ago}",
        "series in the API, a year": f"/api/v1{cluster}/series?since={now - 365 * DAY_MS}",
        "a route's preview, 30 days": f"/alerts/routes/{FAILING_ROUTE}?since=30d",
    }
