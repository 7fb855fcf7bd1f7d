"""Parsing of forms and JSON bodies, the name of the user who acts, and the redirect after a form."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from typing import Any
from urllib.parse import parse_qs, parse_qsl, quote, unquote, urlsplit

import orjson
from aiohttp import web

from zkdash.access.permissions import Person
from zkdash.common.invisible import find_unprintable
from zkdash.common.words import capitalise
from zkdash.web.core.permissions import require_person, safe_return_url
from zkdash.web.core.rendering import FLASH_COOKIE, FLASH_TTL_S, SENT_FORM
from zkdash.web.core.urls import url_for
from zkdash.web.core.words import ANONYMOUS_ACTOR

MAX_BODY_BYTES = 64 * 1024
MAX_FIELDS = 50
BODY_TIMEOUT_S = 10.0
MAX_QUOTED_CHARS = 60
NAME_COOKIE = "zkdash-by"
NAME_COOKIE_TTL_S = 365 * 86_400
MAX_ACTOR_NAME_LENGTH = 80
MAX_NOTE_LENGTH = 500
WRITTEN_FIELDS = ("note", "text", "reason", "public_message", "title", "name", "label", "contact")
"""The fields for people's own words. None is a secret."""
MAX_UNDO_CLUSTERS = 50
"""The maximum number of clusters in the cookie that offers to undo an acknowledgement."""
SCRIPT_ACTOR = "a script"
"""The name that is recorded if a script doesn't give one."""


class InvalidFields(web.HTTPBadRequest):
    """Invalid input: `errors` has a message for each field."""

    def __init__(self, errors: Mapping[str, str]) -> None:
        super().__init__(text=" ".join(errors.values()))
        self.errors = dict(errors)


def as_conflict(error: LookupError) -> Exception:
    """Return a 409 for a LookupError about something that has ended or disappeared.

    Subclasses such as KeyError are programming errors and are returned unchanged.
    """
    if type(error) is not LookupError:
        return error
    return web.HTTPConflict(text=f"{capitalise(str(error))}.")


async def read_form(
    request: web.Request, allowed: Collection[str], max_fields: int = MAX_FIELDS, *, unstripped: Collection[str] = ()
) -> dict[str, str]:
    """Return the fields of a form, stripped; "" for missing ones. If it's refused, its page has them as `sent_form`.

    Multiple values of a field (checkboxes) are joined by commas. Raises 400, 413 and 415.
    """
    body = await _read_body(request)
    if body and request.content_type != "application/x-www-form-urlencoded":
        raise web.HTTPUnsupportedMediaType(text="Send a form as application/x-www-form-urlencoded.")

    try:
        fields = parse_qs(body.decode(), keep_blank_values=True, errors="strict", max_num_fields=max_fields)
    except UnicodeDecodeError:
        raise web.HTTPBadRequest(text="The form isn't valid UTF-8.") from None
    except ValueError:
        raise web.HTTPBadRequest(text=f"The form has more than {max_fields} fields.") from None

    _refuse_unknown_fields(fields, allowed)
    form = {name: ",".join(map(str if name in unstripped else str.strip, fields.get(name, []))) for name in allowed}
    request[SENT_FORM] = form
    return form


async def read_written_texts(request: web.Request) -> list[str]:
    """Return what somebody has written into a form, also if it was refused before a handler read it."""
    if request.method != "POST" or request.content_type != "application/x-www-form-urlencoded":
        return []
    try:
        body = await _read_body(request)
    except web.HTTPException:
        return []
    return [text for name, text in parse_qsl(body.decode(errors="replace")) if name in WRITTEN_FIELDS and text.strip()]


async def read_json(request: web.Request, allowed: Collection[str]) -> dict[str, Any]:
    """Return the JSON object in the body; {} without a body. Raises 400, 413 and 415."""
    body = await _read_body(request)
    if not body and "Content-Type" not in request.headers:
        return {}
    if request.content_type != "application/json":
        # This also blocks forms of other sites: browsers send JSON to another origin only after a preflight request.
        raise web.HTTPUnsupportedMediaType(text="Send JSON with Content-Type: application/json.")
    if not body:
        return {}

    try:
        fields = orjson.loads(body)
    except orjson.JSONDecodeError as error:
        raise web.HTTPBadRequest(text=f"The body is not JSON: {error}.") from None
    if not isinstance(fields, dict):
        raise web.HTTPBadRequest(text="The body must be a JSON object: {…}.")
    _refuse_unknown_fields(fields, allowed)
    return fields


def read_text_field(body: Mapping[str, Any], field: str, longest: int, errors: dict[str, str]) -> str:
    """Return a text field, "" if it's missing or invalid. Errors are added to `errors`.

    Line breaks and repeated spaces become single spaces.
    """
    value = body.get(field)
    if value is None:
        return ""
    if not isinstance(value, str):
        errors[field] = f"{field} must be text."
        return ""

    text = " ".join(value.split())
    if len(text) > longest:
        errors[field] = f"{field} has {len(text)} characters, but at most {longest} are allowed."
    elif character := find_unprintable(text):
        errors[field] = f"{field} contains unprintable characters, such as {character}."
    else:
        return text
    return ""


async def _read_body(request: web.Request) -> bytes:
    if "Content-Encoding" in request.headers:
        raise web.HTTPUnsupportedMediaType(text="Send the body uncompressed, without Content-Encoding.")
    try:
        async with asyncio.timeout(BODY_TIMEOUT_S):
            return await request.read()
    except TimeoutError:
        raise web.HTTPRequestTimeout(text=f"The body did not arrive within {BODY_TIMEOUT_S:.0f} s.") from None
    except web.HTTPRequestEntityTooLarge:
        advice = f"This request has more than {MAX_BODY_BYTES // 1024} KiB. Go back, and shorten the longest field."
        raise web.HTTPRequestEntityTooLarge(MAX_BODY_BYTES, MAX_BODY_BYTES + 1, text=advice) from None
    except web.RequestPayloadError:
        raise web.HTTPBadRequest(text="The body can't be read.") from None


def _refuse_unknown_fields(names: Collection[str], allowed: Collection[str]) -> None:
    unknown_field = next((name for name in names if name not in allowed), None)
    if unknown_field is None:
        return

    if len(unknown_field) > MAX_QUOTED_CHARS:
        unknown_field = unknown_field[:MAX_QUOTED_CHARS] + "…"
    hint = f"Allowed: {', '.join(allowed)}." if allowed else "This request takes no fields."
    raise InvalidFields({unknown_field: f"Unknown field “{unknown_field}”. {hint}"})


def read_remembered_name(request: web.Request) -> str:
    """Return the name that this browser used last; empty for none."""
    try:
        name = unquote(request.cookies.get(NAME_COOKIE, ""), errors="strict")
    except UnicodeDecodeError:
        return ""
    return name if len(name) <= MAX_ACTOR_NAME_LENGTH and not find_unprintable(name) else ""


def determine_actor(request: web.Request, person: Person, body: Mapping[str, Any], errors: dict[str, str]) -> str:
    """Return the name of the signed-in user, else the field `by`, else the remembered name, else SOMEBODY."""
    return (
        person.name
        or read_text_field(body, "by", MAX_ACTOR_NAME_LENGTH, errors)
        or read_remembered_name(request)
        or ANONYMOUS_ACTOR
    )


def remember_name(response: web.Response, name: str) -> web.Response:
    """Store the name in a cookie for the next form."""
    if name != ANONYMOUS_ACTOR:
        response.set_cookie(
            NAME_COOKIE, quote(name), max_age=NAME_COOKIE_TTL_S, path=url_for("/"), httponly=True, samesite="Strict"
        )
    return response


def to_acknowledged_flash(clusters: Sequence[str]) -> str:
    """Return the message for `redirect` after incidents of these clusters were acknowledged. It offers to undo it."""
    return "~".join(("acknowledged", *clusters[:MAX_UNDO_CLUSTERS]))


def redirect(address: str, flash_key: str) -> web.Response:
    """Redirect from a form to the page with its result (303, so that a reload doesn't repeat it)."""
    return add_flash(web.Response(status=303, headers={"Location": address}), flash_key)


def add_flash(response: web.Response, flash_key: str) -> web.Response:
    """Let the next page show the message about an action."""
    response.set_cookie(
        FLASH_COOKIE, flash_key, max_age=FLASH_TTL_S, path=url_for("/"), httponly=True, samesite="Strict"
    )
    return response


def find_form_page_url(request: web.Request, form: Mapping[str, str], default: str) -> str:
    """Return the URL of the page with the form: the field `back`, else the Referer, else `default`."""
    if form["back"]:
        return safe_return_url(form["back"])

    try:
        referer = urlsplit(request.headers.get("Referer", ""))
    except ValueError:
        return default
    if not referer.path:
        return default
    return safe_return_url(f"{referer.path}?{referer.query}" if referer.query else referer.path)


async def submit_action(request: web.Request, action: Callable[[str], Awaitable[str]], flash_key: str) -> web.Response:
    """Run `action` with the user's name. It returns the page to redirect to, which shows the message `flash_key`.

    Raises 400 for an invalid name and 409 for something that has ended.
    """
    person = require_person(request)
    errors: dict[str, str] = {}
    form = await read_form(request, ("by",))
    actor = determine_actor(request, person, form, errors)
    if errors:
        raise InvalidFields(errors)

    try:
        next_url = await action(actor)
    except ValueError as error:
        raise InvalidFields({"by": f"{error}"}) from None
    except LookupError as error:
        raise as_conflict(error) from None
    return remember_name(redirect(next_url, flash_key), actor)
