"""The audit log: GET /audit."""

from __future__ import annotations

from aiohttp import web

from zkdash.store.access import AuditFilter
from zkdash.web.core import ZKDASH
from zkdash.web.core.audit import redact_entry
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import render
from zkdash.web.core.urls import url_for, with_query
from zkdash.web.core.words import TEXTS

PAGE_SIZE = 100
FILTER_PARAMETERS = ("who", "action", "cluster", "from", "to", "before")
CONTENT_TYPES = {"csv": "text/csv; charset=utf-8", "jsonl": "application/jsonl; charset=utf-8"}


async def show_audit_log(request: web.Request) -> web.Response:
    """GET /audit?who=&action=&cluster=&from=&to=&before="""
    query = Query(request, FILTER_PARAMETERS)
    audit_filter = parse_audit_filter(query)
    entries = await request.app[ZKDASH].audit.entries(audit_filter, PAGE_SIZE + 1)
    typed = {name: query.text(name) for name in ("who", "action", "cluster", "from", "to")}
    older_entries_url = ""
    if len(entries) > PAGE_SIZE:
        older_entries_url = with_query(url_for("/audit"), {**typed, "before": entries[PAGE_SIZE - 1].id})
    return render(
        request,
        "account/audit.html",
        entries=[await redact_entry(request, entry) for entry in entries[:PAGE_SIZE]],
        typed=typed,
        action_labels=TEXTS["audit"],
        filtered=any(typed.values()) or audit_filter.before is not None,
        older=older_entries_url,
        files=[(kind, with_query(url_for("/api/v1/audit"), {**typed, "format": kind})) for kind in CONTENT_TYPES],
    )


def parse_audit_filter(query: Query) -> AuditFilter:
    """Parse the filters. Raises 400."""
    return AuditFilter(
        who=tuple(query.texts("who")),
        actions=tuple(query.texts("action")),
        clusters=tuple(query.texts("cluster")),
        since=query.time("from"),
        until=query.time("to"),
        before=query.integer("before"),
    )
