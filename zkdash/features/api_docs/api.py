"""The OpenAPI document: GET /api/openapi.json and /api/docs."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from functools import cached_property
from http import HTTPStatus
from typing import Annotated, Any

import orjson
from aiohttp import web
from markupsafe import Markup

import zkdash
from zkdash.common.files import read_toml
from zkdash.web.api import SCHEMAS, Operation, Schema, get
from zkdash.web.core.rendering import fragment, render
from zkdash.web.core.urls import url_for


class ApiDocument:
    """The document about the operations of all features. It's made when it's first needed, which takes 0.2 s."""

    def __init__(self, operations: Sequence[Operation]) -> None:
        self._operations = operations

    @cached_property
    def content(self) -> dict[str, Any]:
        paths: dict[str, Schema] = {}
        for operation in sorted(self._operations, key=lambda operation: operation.path):
            operations_by_method = paths.setdefault(operation.path, {})
            operations_by_method[operation.method.lower()] = operation.to_openapi()

        document: Schema = read_toml(__file__, "openapi.toml")
        document["info"]["version"] = zkdash.__version__
        document["components"]["schemas"] = SCHEMAS
        return document | {"paths": paths}

    @cached_property
    def html(self) -> Markup:
        """The operations and schemas, for the web page."""
        error_by_status = {
            status: response
            for operations_by_method in self.content["paths"].values()
            for operation in operations_by_method.values()
            for status, response in operation["responses"].items()
            if int(status) >= HTTPStatus.BAD_REQUEST
        }
        return fragment(
            "api_docs/_document.html", document=self.content, schemas=SCHEMAS, error_by_status=error_by_status
        )


DOCUMENT: web.AppKey[ApiDocument] = web.AppKey("API document")


@get(
    "/api/openapi.json",
    tag="about",
    common_errors=[HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN],
    response_type=Annotated[dict[str, Any], "The document, in OpenAPI 3.1."],
)
async def get_document(request: web.Request) -> web.Response:
    """Get this document."""
    document = request.app[DOCUMENT]
    content = await asyncio.to_thread(lambda: document.content)
    root_url = url_for("/")
    body = orjson.dumps(content | {"servers": [{"url": root_url}]}, option=orjson.OPT_INDENT_2)
    return web.Response(body=body, content_type="application/json")


@get(
    "/api/docs",
    tag="about",
    common_errors=[HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN],
    response_type=Annotated[str, "The web page."],
    content_type="text/html",
)
async def get_docs(request: web.Request) -> web.Response:
    """Get this document as a web page."""
    document = request.app[DOCUMENT]
    sections = await asyncio.to_thread(lambda: document.html)
    return render(request, "api_docs/docs.html", document=document.content, sections=sections)
