"""The audit log: GET /audit."""

from __future__ import annotations

from dataclasses import replace

from aiohttp import web

from zkdash.common.clock import now_ms
from zkdash.store.access import AuditFilter
from zkdash.web.core import ZKDASH
from zkdash.web.core.audit import redact_entry
from zkdash.web.core.query import Query, format_datetime_local
from zkdash.web.core.rendering import render
from zkdash.web.core.selectors import select_clusters
from zkdash.web.core.time_range import OPTIONAL_RANGE_WORDS, OptionalRange, parse_optional_range
from zkdash.web.core.urls import url_for, with_query
from zkdash.web.core.words import TEXTS

PAGE_SIZE = 100
FILTER_PARAMETERS = ("who", "action", "cluster", "range", "from", "to", "before")
CONTENT_TYPES = {"csv": "text/csv; charset=utf-8", "jsonl": "application/jsonl; charset=utf-8"}


async def show_audit_log(request: web.Request) -> web.Response:
    """GET /audit?who=&action=&cluster=&range=&from=&to=&before="""
    query = Query(request, FILTER_PARAMETERS)
    period = _parse_period(request)
    audit_filter = replace(parse_audit_filter(request), since=period.since(now_ms()), until=period.end)
    entries = await request.app[ZKDASH].audit.entries(audit_filter, PAGE_SIZE + 1)

    typed = {name: query.text(name) for name in ("who", "action", "cluster")}
    parameters = {**typed, **period.parameters()}
    older_entries_url = ""
    if len(entries) > PAGE_SIZE:
        older_entries_url = with_query(url_for("/audit"), {**parameters, "before": entries[PAGE_SIZE - 1].id})
    export_parameters = {  # the API has no presets
        **typed,
        "from": format_datetime_local(audit_filter.since),
        "to": format_datetime_local(audit_filter.until),
    }
    return render(
        request,
        "account/audit.html",
        entries=[await redact_entry(request, entry) for entry in entries[:PAGE_SIZE]],
        typed=typed,
        parameters=parameters,
        period=period,
        ranges=OPTIONAL_RANGE_WORDS,
        action_labels=TEXTS["audit"],
        filtered=any(parameters.values()) or audit_filter.before is not None,
        older=older_entries_url,
        files=[
            (kind, with_query(url_for("/api/v1/audit"), {**export_parameters, "format": kind}))
            for kind in CONTENT_TYPES
        ],
    )


def _parse_period(request: web.Request) -> OptionalRange:
    """Parse the time range. Raises 400."""
    problems: dict[str, str] = {}
    period = parse_optional_range(request.query, problems)
    if problems:
        raise web.HTTPBadRequest(text=" ".join(problems.values()))
    return period


def parse_audit_filter(request: web.Request) -> AuditFilter:
    """Parse the filters. Raises 400."""
    query = Query(request)
    return AuditFilter(
        who=tuple(query.texts("who")),
        actions=tuple(query.texts("action")),
        clusters=select_clusters(request),
        since=query.time("from"),
        until=query.time("to"),
        before=query.integer("before"),
    )
