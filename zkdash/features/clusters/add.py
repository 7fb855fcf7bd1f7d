"""Test a connection to a cluster and show the configuration that adds it: GET and POST /add-cluster."""

from __future__ import annotations

import asyncio

from aiohttp import web

from zkdash import config
from zkdash.common.words import capitalised
from zkdash.config.ini import ConfigError
from zkdash.config.values import is_loopback
from zkdash.ensemble.trial import Trial, section, try_cluster
from zkdash.web.core import ZKDASH
from zkdash.web.core.forms import read_form, text_field
from zkdash.web.core.permissions import require_person
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import render

FIELDS = ("name", "servers", "path", "label")
LONGEST = 2000
TRIALS = asyncio.Semaphore(2)
"""Limits concurrent trials, because each one probes arbitrary servers that a user has entered."""


async def show(request: web.Request) -> web.Response:
    """GET /add-cluster"""
    _check_person(request)
    Query(request, ())
    return _page(request, dict.fromkeys(FIELDS, ""), {}, None)


async def test(request: web.Request) -> web.Response:
    """POST /add-cluster: connect, and show what was found."""
    _check_person(request)
    body = await read_form(request, FIELDS)
    problems: dict[str, str] = {}
    typed = {name: text_field(body, name, LONGEST, problems) for name in FIELDS}
    if any(cluster.name == typed["name"] for cluster in request.app[ZKDASH].config.clusters):
        problems["name"] = "A cluster with this name already exists."
    if not problems:
        path = f"/{typed['path'].strip('/')}" if typed["path"].strip("/") else ""
        try:
            argument = f"{typed['name']}={typed['servers']}{path}"
            wanted = config.load([], {}, [argument], store_url="sqlite:///none.sqlite").clusters[0]
        except ConfigError as error:
            allowed = error.errors[0].allowed
            field = "name" if not typed["name"] or "name" in allowed else "servers"
            problems[field] = f"{capitalised(allowed)}."
        else:
            async with TRIALS:
                return _page(request, typed, problems, await try_cluster(wanted))
    return _page(request, typed, problems, None)


def _page(request: web.Request, typed: dict[str, str], problems: dict[str, str], trial: Trial | None) -> web.Response:
    return render(
        request,
        "clusters/add.html",
        status=400 if problems else 200,
        form={"typed": typed, "problems": problems},
        trial=trial,
        lines=section(trial.config, typed["label"]) if trial is not None else "",
    )


def _check_person(request: web.Request) -> None:
    """Raise 403 unless the user is an admin, or there is no sign-in and zkdash listens only on this machine.

    A trial lets the user connect to any address in zkdash's network, so it requires trust.
    """
    person, listen = require_person(request), request.app[ZKDASH].config.web.listen
    if person.via == "none" and not all(is_loopback(host) for host, _ in listen):
        raise web.HTTPForbidden(text="Without sign-in, clusters can be tried only if zkdash listens on this machine.")
    if person.via != "none" and not person.is_admin:
        raise web.HTTPForbidden(text="Only admins of all clusters can add a cluster.")
