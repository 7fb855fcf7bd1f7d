"""Strict validation of query parameters. An invalid one is a 400 that names the parameter.

Unknown parameters are an error in the API. Pages ignore them with a notice, because other sites may append some to
links.
"""

from __future__ import annotations

import enum
from collections.abc import Awaitable, Callable, Collection
from datetime import UTC, datetime
from typing import TypeVar, overload
from urllib.parse import parse_qs

from aiohttp import web

from zkdash.common.parsing import NotATime, parse_datetime, to_ms
from zkdash.web.core.urls import path_without_base

E = TypeVar("E", bound=enum.StrEnum)
MAX_ID = (1 << 63) - 1
MAX_ID_DIGITS = len(str(MAX_ID))
LATEST_TIME_MS = 32_503_680_000_000
"""3000-01-01. Near the year 9999, the end of an axis or a change of the zone would overflow."""
MAX_PARAMETERS = 200
MAX_QUOTED_CHARS = 60
IGNORED_PARAMETERS = web.RequestKey("ignored", list[str])
"""The unknown parameters of a page's request."""


class Query:
    """The query string of a request. With `allowed`, other parameters are ignored, or an error in the API.

    All methods raise 400.
    """

    def __init__(self, request: web.Request, allowed: Collection[str] | None = None) -> None:
        self._values_by_name = _parse_query_string(request.rel_url.raw_query_string)
        if allowed is not None:
            _report_unknown_parameters(request, self._values_by_name, allowed)
            self._values_by_name = {name: values for name, values in self._values_by_name.items() if name in allowed}

    def text(self, name: str, default: str = "") -> str:
        """Return a text parameter. It's an error if it's given more than once."""
        values = self._values_by_name.get(name, [default])
        if len(values) > 1:
            raise _bad_request(f"The parameter {name} is given {len(values)} times, but is allowed only once.")
        return values[0]

    def __contains__(self, name: str) -> bool:
        """Return whether the query contains this parameter."""
        return name in self._values_by_name

    def texts(self, name: str) -> list[str]:
        """Return all non-empty values of `name`, repeated or separated by commas."""
        joined = ",".join(self._values_by_name.get(name, []))
        return [text for text in joined.split(",") if text]

    def fields(self) -> dict[str, list[str]]:
        """Return all values of all parameters, for a form that validates them itself."""
        return dict(self._values_by_name)

    @overload
    def integer(self, name: str, *, default: int, minimum: int = 0, maximum: int = MAX_ID) -> int: ...

    @overload
    def integer(self, name: str, *, minimum: int = 0, maximum: int = MAX_ID) -> int | None: ...

    def integer(self, name: str, *, default: int | None = None, minimum: int = 0, maximum: int = MAX_ID) -> int | None:
        """Return a whole number from `minimum` to `maximum`; `default` if it's missing."""
        text = self.text(name)
        if name not in self._values_by_name:
            return default
        if text.isascii() and text.isdigit() and len(text) <= MAX_ID_DIGITS and minimum <= int(text) <= maximum:
            return int(text)
        bounds = f"from {minimum} to {maximum}" if maximum < MAX_ID else f"from {minimum}"
        raise _bad_request(f"The parameter {name} can't be {_quote(text)}. Allowed: whole numbers {bounds}.")

    def time(self, name: str) -> int | None:
        """Return a time in UTC ms; None if it's missing."""
        problems: dict[str, str] = {}
        at = parse_time(self.text(name), name, problems)
        if problems:
            raise _bad_request(problems[name])
        return at

    def flag(self, name: str, *, default: bool = False) -> bool:
        """Return a parameter that is 0 or 1 as a boolean."""
        text = self.text(name, default="1" if default else "0")
        if text not in ("0", "1"):
            raise _bad_request(f"The parameter {name} can't be {_quote(text)}. Allowed: 0 and 1.")
        return text == "1"

    def choice(self, name: str, choices: type[E]) -> E | None:
        """Return a value of an enumeration; None if it's missing."""
        text = self.text(name)
        return _parse_choice(name, text, choices) if text else None

    def choices(self, name: str, choices: type[E]) -> list[E]:
        """Return values of an enumeration, repeated or separated by commas."""
        return [_parse_choice(name, text, choices) for text in self.texts(name)]


def check_for_unknown_parameters(request: web.Request, allowed: Collection[str] = ()) -> None:
    """For a handler that reads no parameters: raise 400 in the API, and let a page say that it ignores them."""
    _report_unknown_parameters(request, _parse_query_string(request.rel_url.raw_query_string), allowed)


def parse_id(text: str) -> int | None:
    """Parse an id in the URL; None if it can't be one."""
    return (
        int(text) if text.isascii() and text.isdigit() and len(text) <= MAX_ID_DIGITS and int(text) <= MAX_ID else None
    )


async def find_by_id[T](request: web.Request, get: Callable[[int], Awaitable[T | None]], missing: str) -> T:
    """Return the record with the id in the URL. Raises 404 with the text `missing`."""
    record_id = parse_id(request.match_info["id"])
    record = None if record_id is None else await get(record_id)
    if record is None:
        raise web.HTTPNotFound(text=missing)
    return record


def _parse_query_string(raw: str) -> dict[str, list[str]]:
    """Decode the parameters. Invalid UTF-8 is an error, unlike in aiohttp's own parser, which replaces it."""
    try:
        return parse_qs(raw, keep_blank_values=True, errors="strict", max_num_fields=MAX_PARAMETERS)
    except UnicodeDecodeError:
        raise _bad_request("A parameter isn't valid UTF-8.") from None
    except ValueError:
        raise _bad_request(f"Too many parameters (limit: {MAX_PARAMETERS}).") from None


def _report_unknown_parameters(request: web.Request, names: Collection[str], allowed: Collection[str]) -> None:
    """Store unknown parameters in request[IGNORED_PARAMETERS], or raise 400 in the API."""
    unknown = [name for name in names if name not in allowed]
    if not unknown:
        return
    if path_without_base(request).startswith("/api/"):
        hint = f"Allowed: {', '.join(allowed)}." if allowed else "This endpoint takes no parameters."
        raise _bad_request(f"Unknown parameter {_quote(unknown[0])}. {hint}")
    request[IGNORED_PARAMETERS] = [_quote(name) for name in unknown]


def _parse_choice[E: enum.StrEnum](name: str, text: str, choices: type[E]) -> E:
    try:
        return choices(text)
    except ValueError:
        allowed = ", ".join(choices)
        raise _bad_request(f"The parameter {name} can't be {_quote(text)}. Allowed: {allowed}.") from None


def _quote(text: str) -> str:
    if len(text) > MAX_QUOTED_CHARS:
        return f"“{text[:MAX_QUOTED_CHARS]}…”"
    return f"“{text}”"


def _bad_request(text: str) -> web.HTTPBadRequest:
    return web.HTTPBadRequest(text=text)


def parse_time(text: str, key: str, problems: dict[str, str]) -> int | None:
    """Parse a time to UTC ms; None if it's empty or invalid. A time before 1970 or after 3000 is clamped."""
    if not text:
        return None
    try:
        return min(max(to_ms(parse_datetime(text)), 0), LATEST_TIME_MS)
    except NotATime:
        problems[key] = f"{text[:40]!r} is not a time like 2026-11-03T12:00 (UTC)."
    except ValueError as error:
        problems[key] = f"Invalid time: {error}."
    return None


def format_datetime_local(at: int | None) -> str:
    """Format UTC ms for `datetime-local`, with seconds if there are any."""
    if at is None:
        return ""
    when = datetime.fromtimestamp(at / 1000, UTC)
    return f"{when:%Y-%m-%dT%H:%M:%S}" if at % 60_000 else f"{when:%Y-%m-%dT%H:%M}"
