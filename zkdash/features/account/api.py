"""The audit log as JSON, CSV and JSON lines: /api/v1/audit."""

from __future__ import annotations

import enum
from collections.abc import AsyncGenerator
from http import HTTPStatus
from typing import Annotated

import orjson
from aiohttp import web

from zkdash.access.audit import AuditEntry
from zkdash.access.permissions import RequiredRole
from zkdash.features.account.audit import CONTENT_TYPES, PAGE_SIZE, parse_audit_filter
from zkdash.store.access import AuditFilter
from zkdash.web.api import Fields, Id, Keywords, get
from zkdash.web.api.csv_files import to_csv_line
from zkdash.web.api.streams import stream
from zkdash.web.core import ZKDASH
from zkdash.web.core.audit import redact_entry, write_audit_entry
from zkdash.web.core.query import Query

MAX_LIMIT = 1000


class AuditEntryJson(Fields, source=AuditEntry):
    """An audit log entry: one user action.

    id: The entry's id. Later entries have higher ones.
    at: When it happened.
    who: The signed-in user; empty without sign-in.
    via: How the user was identified: none, basic, proxy, oidc, token or share (a share link).
    address: The IP address of the client.
    action: The action, such as sign-in, share-open or silence-create.
    what: The target of the action; may be empty. It's (no permission) if you may not see the znode that it names.
    cluster: The cluster's name; empty if the action concerned none or several.
    details: Further details, which depend on the action. They never contain secrets.
    """


class AuditEntries(Fields):
    """The entries that match the filters, newest first."""

    entries: list[AuditEntryJson]


class AuditFormat(enum.StrEnum):
    """The formats of the audit log."""

    JSON = "json"
    CSV = "csv"
    LINES = "jsonl"


class AuditQuery(Fields):
    """The filters of the audit log.

    who: Only these users.
    action: Only these actions, such as sign-in.
    cluster: Only these clusters: names or patterns, separated by commas, or tags such as env=prod,team=payments.
    from: Start time (inclusive), such as 2026-11-03T12:00. UTC unless it has a time zone.
    to: Only before this time.
    before: Only entries with a lower id, for the next page.
    limit: The maximum number of entries. Ignored for csv and jsonl, which contain all.
    format: The format. csv and jsonl (JSON lines) are downloads.
    """

    who: list[str]
    action: list[str]
    cluster: list[str]
    before: Id
    limit: Annotated[int, Keywords(minimum=1, maximum=MAX_LIMIT, default=PAGE_SIZE)]
    format: Annotated[AuditFormat, Keywords(default=AuditFormat.JSON)]


PLAIN_TEXT_SCHEMA = {"schema": {"type": "string"}}


@get(
    "/api/v1/audit",
    tag="about",
    errors=[HTTPStatus.SERVICE_UNAVAILABLE],
    role=RequiredRole.ADMIN,
    query=AuditQuery,
    response_type=AuditEntries,
    other_content_types={"text/csv": PLAIN_TEXT_SCHEMA, "application/jsonl": PLAIN_TEXT_SCHEMA},
)
async def list_audit(request: web.Request) -> AuditEntries | web.StreamResponse:
    """Read the audit log, or download it as a file.

    This requires the admin role.
    """
    query = Query(request)
    audit_filter = parse_audit_filter(request)
    file_format = query.choice("format", AuditFormat) or AuditFormat.JSON
    if file_format is not AuditFormat.JSON:
        await write_audit_entry(request, "export", "the audit log", format=str(file_format))
        return await stream(
            request,
            CONTENT_TYPES[file_format],
            _stream_lines(request, audit_filter, file_format),
            f"zkdash-audit.{file_format}",
        )

    limit = query.integer("limit", default=PAGE_SIZE, minimum=1, maximum=MAX_LIMIT)
    page = await request.app[ZKDASH].audit.entries(audit_filter, limit)
    return AuditEntries(entries=[await _to_visible_json(request, entry) for entry in page])


async def _to_visible_json(request: web.Request, entry: AuditEntry) -> AuditEntryJson:
    return AuditEntryJson.from_object(await redact_entry(request, entry))


async def _stream_lines(
    request: web.Request, audit_filter: AuditFilter, file_format: AuditFormat
) -> AsyncGenerator[bytes]:
    """Yield all entries as the lines of a file."""
    column_names = AuditEntryJson.types().keys()
    yield to_csv_line(column_names) if file_format is AuditFormat.CSV else b""

    async for entry in request.app[ZKDASH].audit.all(audit_filter):
        row = await _to_visible_json(request, entry)
        if file_format is AuditFormat.LINES:
            yield orjson.dumps(row) + b"\n"
        else:
            yield to_csv_line(map(str, (row | {"details": orjson.dumps(row["details"]).decode()}).values()))
