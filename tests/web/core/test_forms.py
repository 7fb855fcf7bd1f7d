"""Forms: limits on size, and errors that name their field."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from typing import Any

import pytest
from aiohttp import web
from aiohttp.test_utils import TestClient, TestServer

from tests.support.website.site import running_site
from zkdash.web.core import forms
from zkdash.web.core.forms import MAX_BODY_BYTES, InvalidFields, read_form, read_json, read_text_field

FIELDS = ("by", "note")
FORM = {"Content-Type": "application/x-www-form-urlencoded"}
JSON = {"Content-Type": "application/json"}


@pytest.fixture
async def client() -> AsyncIterator[TestClient[Any, Any]]:
    """Run a handler that returns what it has read."""

    async def form(request: web.Request) -> web.Response:
        return web.json_response(await read_form(request, FIELDS))

    async def body(request: web.Request) -> web.Response:
        return web.json_response(await read_json(request, FIELDS))

    app = web.Application(client_max_size=MAX_BODY_BYTES)
    app.router.add_post("/form", form)
    app.router.add_post("/json", body)
    async with TestClient(TestServer(app)) as client:
        yield client


async def sent(client: TestClient[Any, Any], path: str, data: bytes, headers: dict[str, str]) -> tuple[int, str]:
    async with client.post(path, data=data, headers=headers) as answer:
        return answer.status, await answer.text()


async def test_form_returns_every_field(client: TestClient[Any, Any]) -> None:
    status, text = await sent(client, "/form", b"by=+Ada+&note=Gr%C3%BC%C3%9Fe", FORM)
    assert (status, json.loads(text)) == (200, {"by": "Ada", "note": "Grüße"})
    status, text = await sent(client, "/form", b"by=a&by=b", FORM)
    assert (status, json.loads(text)) == (200, {"by": "a,b", "note": ""})


async def test_json_body_is_optional(client: TestClient[Any, Any]) -> None:
    assert await sent(client, "/json", b'{"by": "Ada"}', JSON) == (200, '{"by": "Ada"}')
    assert await sent(client, "/json", b"", JSON) == (200, "{}")
    async with client.post("/json", skip_auto_headers=("Content-Type",)) as answer:
        assert await answer.json() == {}


@pytest.mark.parametrize(
    ("path", "data", "headers", "status", "message"),
    [
        ("/form", b"role=admin", FORM, 400, "Unknown field “role”. Allowed: by, note."),
        ("/form", b"by=%FF", FORM, 400, "The form isn't valid UTF-8."),
        ("/form", b"by=\xff", FORM, 400, "The form isn't valid UTF-8."),
        ("/form", b"&".join(b"by=a" for _ in range(51)), FORM, 400, "The form has more than 50 fields."),
        ("/form", b'{"by": "a"}', JSON, 415, "Send a form as application/x-www-form-urlencoded."),
        ("/json", b"[1]", JSON, 400, "The body must be a JSON object: {…}."),
        ("/json", b'{"by": ', JSON, 400, "The body is not JSON: unexpected end of data: line 1 column 8 (char 7)."),
        ("/json", b'{"by": "\\ud800"}', JSON, 400, "The body is not JSON"),
        ("/json", b'{"role": 1}', JSON, 400, "Unknown field “role”. Allowed: by, note."),
        ("/json", b"by=a", FORM, 415, "Send JSON with Content-Type: application/json."),
        ("/json", b'{"by": "a"}', {"Content-Type": "text/plain"}, 415, "Send JSON"),
        ("/form", b"by=" + b"a" * MAX_BODY_BYTES, FORM, 413, "more than 64 KiB"),
        ("/json", b'{"by": "' + b"a" * MAX_BODY_BYTES + b'"}', JSON, 413, "more than 64 KiB"),
    ],
)
async def test_invalid_bodies_are_rejected(
    client: TestClient[Any, Any], path: str, data: bytes, headers: dict[str, str], status: int, message: str
) -> None:
    answered, text = await sent(client, path, data, headers)
    assert answered == status
    assert message in text


@pytest.mark.parametrize(
    ("value", "text", "wrong"),
    [
        (None, "", ""),
        ("  two\r\nlines ", "two lines", ""),
        (7, "", "note must be text."),
        ("x" * 11, "", "note has 11 characters, but at most 10 are allowed."),
        ("a\0b", "", "note contains unprintable characters, such as U+0000."),
        ("a\u202eb", "", "note contains unprintable characters, such as U+202E."),
        ("ad\u200dmin", "", "note contains unprintable characters, such as U+200D."),
    ],
)
def test_text_field_accepts_one_printable_line(value: object, text: str, wrong: str) -> None:
    errors: dict[str, str] = {}
    assert read_text_field({"note": value}, "note", 10, errors) == text
    assert errors.get("note", "") == wrong


def test_invalid_fields_are_reported_together() -> None:
    error = InvalidFields({"by": "Say who.", "note": "Too long."})
    assert error.text == "Say who. Too long."
    assert error.errors == {"by": "Say who.", "note": "Too long."}


def test_message_after_an_acknowledgement_fits_into_a_cookie() -> None:
    assert forms.to_acknowledged_flash(["a", "b"]) == "acknowledged~a~b"
    assert len(forms.to_acknowledged_flash([f"cluster-{number}" for number in range(1000)])) < 1000


@pytest.mark.long
@pytest.mark.parametrize(
    ("path", "field", "others"),
    [
        *(("/alerts/silences", field, {"lasts": "1h"}) for field in ("clusters", "rules", "subjects", "reason")),
        *(
            ("/shares", field, {"kind": "team", "choose": "pattern", "znodes": "1"})
            for field in ("name", "pattern", "paths")
        ),
        ("/shares", "title", {"of": "/", "kind": "live"}),
        ("/views", "name", {"of": "/"}),
    ],
)
async def test_text_beyond_its_limit_is_refused_and_stays_in_its_form(tmp_path, path, field, others):
    typed = "/zq" + "x" * 5000
    async with running_site(tmp_path, "a") as site:
        response = await site.client.post(path, data=others | {field: typed}, headers={"Sec-Fetch-Site": "same-origin"})
        html = await response.text()
    assert (response.status, typed in html, "at most" in html, 'id="failure"' in html) == (400, True, True, False)
