"""Test a connection to a cluster and show the configuration that adds it: GET and POST /add-cluster."""

from __future__ import annotations

import asyncio

from aiohttp import web

from zkdash import config
from zkdash.common.words import capitalise
from zkdash.config import values
from zkdash.config.clusters import ClusterConfig
from zkdash.config.ini import ConfigError
from zkdash.ensemble.trial import ConnectionTest, format_config_section, try_cluster
from zkdash.web.core import ZKDASH
from zkdash.web.core.forms import InvalidFields, read_form, read_text_field
from zkdash.web.core.permissions import require_person
from zkdash.web.core.query import check_for_unknown_parameters
from zkdash.web.core.rendering import render

FIELDS = ("name", "servers", "path", "label")
MAX_FIELD_LENGTH = 2000
CONNECTION_TESTS = asyncio.Semaphore(2)
"""Limits concurrent trials, because each one probes arbitrary servers that a user has entered."""


async def show_form(request: web.Request) -> web.Response:
    """GET /add-cluster"""
    _require_trusted_user(request)
    check_for_unknown_parameters(request)
    return _render_form(request, dict.fromkeys(FIELDS, ""), problems={}, trial=None)


async def submit_form(request: web.Request) -> web.Response:
    """POST /add-cluster: connect, and show what was found."""
    _require_trusted_user(request)
    body = await read_form(request, FIELDS)
    problems: dict[str, str] = {}
    typed = {name: read_text_field(body, name, MAX_FIELD_LENGTH, problems) for name in FIELDS}
    if any(cluster.name == typed["name"] for cluster in request.app[ZKDASH].config.clusters):
        problems["name"] = "A cluster with this name already exists."
    if problems:
        return _render_form(request, typed, problems, trial=None)

    try:
        cluster = _parse_cluster(typed)
    except InvalidFields as error:
        return _render_form(request, typed, error.errors, trial=None)

    async with CONNECTION_TESTS:
        return _render_form(request, typed, problems={}, trial=await try_cluster(cluster))


def _parse_cluster(typed: dict[str, str]) -> ClusterConfig:
    """Return the configuration that the form describes. Raises InvalidFields."""
    try:
        values.name(typed["name"])
    except ValueError as error:
        raise InvalidFields({"name": f"{capitalise(str(error))}."}) from None

    argument = f"{typed['name']}={typed['servers']}"
    if path := typed["path"].strip("/"):
        argument += f"/{path}"
    try:
        return config.load([], {}, [argument], store_url="sqlite:///none.sqlite").clusters[0]
    except ConfigError as error:
        raise InvalidFields({"servers": f"{capitalise(error.errors[0].allowed)}."}) from None


def _render_form(
    request: web.Request, typed: dict[str, str], problems: dict[str, str], trial: ConnectionTest | None
) -> web.Response:
    return render(
        request,
        "clusters/add.html",
        status=400 if problems else 200,
        form={"typed": typed, "problems": problems},
        trial=trial,
        lines=format_config_section(trial.config, typed["label"]) if trial is not None else "",
    )


def _require_trusted_user(request: web.Request) -> None:
    """Raise 403 unless the user is an admin, or there is no sign-in and zkdash listens only on this machine.

    A trial lets the user connect to any address in zkdash's network, so it requires trust.
    """
    person = require_person(request)
    listen = request.app[ZKDASH].config.web.listen
    if person.via == "none" and not all(values.is_loopback(host) for host, _ in listen):
        raise web.HTTPForbidden(text="Without sign-in, clusters can be tried only if zkdash listens on this machine.")
    if person.via != "none" and not person.is_admin:
        raise web.HTTPForbidden(text="Only admins of all clusters can add a cluster.")
