"""Compare responses with the OpenAPI document."""

from __future__ import annotations

import json
import re
from typing import Any

from jsonschema import Draft202012Validator

from tests.support.network.http import Answer
from tests.support.website.routes import api_document
from tests.support.website.site import Site

SCHEMAS = {
    name: schema | {"additionalProperties": False} for name, schema in api_document()["components"]["schemas"].items()
}
"""The document lets responses gain fields. These closed copies make a test fail on one that it doesn't describe."""


def check(schema: dict[str, Any], value: object) -> None:
    """Fail unless the value matches the schema."""
    whole = {**schema, "components": {"schemas": SCHEMAS}}
    Draft202012Validator(whole, format_checker=Draft202012Validator.FORMAT_CHECKER).validate(value)


def check_answer(path: str, answer: Answer, method: str = "get") -> None:
    """Fail unless the document allows the response's status, type and body for this path."""
    responses = api_document()["paths"][path][method.lower()]["responses"]
    assert str(answer.status) in responses, f"{path} isn't said to answer {answer.status}"
    content = responses[str(answer.status)]["content"]
    kind = answer.headers["content-type"].partition(";")[0]
    assert kind in content, f"{path} isn't said to answer {answer.status} as {kind}"
    schema = content[kind]["schema"]
    if kind == "application/x-ndjson":
        for line in answer.text.splitlines():
            check(schema, json.loads(line))
    else:
        check(schema, answer.json() if kind.endswith("json") else answer.body.decode(errors="replace"))


async def fits_document(site: Site, url: str, status: int = 200) -> Any:
    """Get JSON from a site, and fail unless it has this status and the document allows it. Returns the JSON."""
    async with site.client.get(url) as response:
        headers = {name.lower(): value for name, value in response.headers.items()}
        answer = Answer(response.status, headers, await response.read())
    assert answer.status == status, answer.text

    paths = api_document()["paths"]
    path = next(path for path in paths if re.fullmatch(re.sub(r"\{\w+\}", "[^/]+", path), url.partition("?")[0]))
    check_answer(path, answer)
    return answer.json()
