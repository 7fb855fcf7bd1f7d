"""The one page of an outage has parts of two features. Each provides its own, and works without the other."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from aiohttp import web
from markupsafe import Markup

from zkdash.alerts.incidents import Incident

OUTAGE_PARTS: web.AppKey[Callable[[web.Request, Incident], Awaitable[Markup]]] = web.AppKey("outage parts")
"""Renders what happened in the outage of an incident, and its event. The feature `timeline` provides it."""
RenderIncident = Callable[[web.Request, Incident, str, str, Markup], Awaitable[web.Response]]
INCIDENT_PAGE: web.AppKey[RenderIncident] = web.AppKey("page")
"""Renders the page of an incident with a heading, a link to copy and those parts. The feature `alerts` provides it."""
