"""The applications of a cluster, GET /clusters/{name}/apps, and the page of each, with their live updates.

GET /clusters/{name}/rule previews a znode rule before it's added to the configuration.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Mapping
from typing import Any

from aiohttp import web

from zkdash.apps.application import Application, ApplicationStatus, application_types
from zkdash.apps.reading import ApplicationReader
from zkdash.apps.znode_rules import NO_TYPE, place_of, znode_readings
from zkdash.common.clock import now_ms
from zkdash.config import values
from zkdash.config.grammar import write_item
from zkdash.config.rules import ZnodeRuleConfig, condition_of
from zkdash.rules.rule import RuleReading
from zkdash.web.components.applications import url_of, visible_applications, visible_status
from zkdash.web.core import HOLDERS, ZKDASH
from zkdash.web.core.elements import is_update
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import render
from zkdash.web.core.visibility import cluster_of
from zkdash.znodes.holders import Holders
from zkdash.znodes.reader import ClusterReader
from zkdash.znodes.stat import hex_id
from zkdash.zookeeper import paths
from zkdash.zookeeper.admin import Command, CommandAnswer
from zkdash.zookeeper.admin.answers import ClientConnection, connections

FRESH_S = 5.0
"""The maximum age of the data when a page is opened. Older data is read again."""
RECENT_S = 60.0


async def index(request: web.Request) -> web.Response:
    """GET /clusters/{name}/apps"""
    Query(request, ())
    cluster = cluster_of(request)
    known = await request.app[ZKDASH].apps.look(cluster.name, RECENT_S if is_update() else FRESH_S)
    return render(
        request,
        "apps/index.html",
        cluster=cluster,
        known=visible_applications(known, cluster),
        partly=not cluster.may_see_all(),
        url=url_of,
    )


async def show(request: web.Request) -> web.Response:
    """GET /clusters/{name}/apps/{app}?path="""
    cluster = cluster_of(request)
    status, path = await asked_application(request)
    kind = status.application.type
    return render(
        request,
        "apps/page.html",
        cluster=cluster,
        title=kind.title,
        application=status,
        model=status.model,
        path=path if path != status.application.root else "",
        url=url_of,
        clients=await _clients(request.app[HOLDERS], cluster) if kind.names_clients else {},
    )


async def asked_application(request: web.Request) -> tuple[ApplicationStatus, str]:
    """Return the application in the URL as the user may see it, and its root or the part of it that the page is about.

    The path can be omitted if there is only one application of its type. Raises 404, 503 and InvalidPath.
    """
    cluster, name = cluster_of(request), request.match_info["app"]
    path = paths.from_text(Query(request, ("path",)).text("path", "/"))
    kind = application_types().get(name)
    if kind is None:
        raise web.HTTPNotFound(text=f"zkdash knows no application {name}: {', '.join(application_types())}.")
    known = await request.app[ZKDASH].apps.look(cluster.name, RECENT_S if is_update() else FRESH_S)
    seen = [status for unfiltered in known.statuses if (status := visible_status(unfiltered, cluster)) is not None]
    of_type = [status for status in seen if status.application.type is kind]
    if path == "/" and len(of_type) == 1:
        return of_type[0], of_type[0].application.root
    for status in of_type:
        if kind.together or status.application.root == path:
            return status, path
    if known.trouble:
        raise web.HTTPServiceUnavailable(text=known.trouble)
    where = f" at {path}" if path != "/" else ""
    raise web.HTTPNotFound(text=f"{cluster.label} has no {kind.title}{where} that you may see.")


async def _clients(holders: Holders, cluster: ClusterReader) -> Mapping[str, ClientConnection]:
    """Return the client connections that a cluster's servers report, by session. Responses are cached for 5 s."""
    if not cluster.may_see_clients():
        return {}
    answers = await holders.everywhere(cluster, await holders.members(cluster), Command.CONS)
    listed: list[ClientConnection] = []
    for answer in answers:
        if isinstance(answer, CommandAnswer):
            listed += await asyncio.to_thread(connections, answer)
    return {hex_id(client.session): client for client in sorted(listed, key=lambda client: client.since or 0)}


async def follow(request: web.Request) -> AsyncGenerator[None, None]:
    """Keep the application of an open page current."""
    apps, (status, path) = request.app[ZKDASH].apps, await asked_application(request)
    kind = status.application.type
    followed = request.match_info["name"], kind.name, "/" if kind.together else path
    await apps.follow(*followed)
    try:
        yield
        await asyncio.Event().wait()  # until the page is closed
    finally:
        apps.unfollow(*followed)


EXAMPLES = (
    *("missing", "exists", "changed", "znodes < 2", "children < 2", "children > 1000", "age > 1h"),
    "data matches ERROR",
)


async def try_rule(request: web.Request) -> web.Response:
    """GET /clusters/{name}/rule?path=&when="""
    cluster, query = cluster_of(request), Query(request, ("path", "when"))
    typed = {"path": query.text("path").strip(), "when": query.text("when").strip()}
    problems: dict[str, str] = {}
    readings: list[tuple[str, RuleReading]] | None = None
    if typed["when"]:
        rule = _read_rule(cluster.name, typed, problems)
        readings = await _readings_of_rule(cluster, rule) if rule is not None else None
    return render(
        request,
        "apps/rule.html",
        status=400 if problems else 200,
        cluster=cluster,
        form={"typed": typed, "problems": problems},
        examples=EXAMPLES,
        readings=readings,
        lines="" if readings is None else _lines_of_rule(cluster.name, typed),
    )


def _read_rule(cluster: str, typed: dict[str, str], problems: dict[str, str]) -> ZnodeRuleConfig | None:
    """Return the rule, or None and add the errors to `problems`."""
    parsed: dict[str, Any] = {}
    for field, parse in (("path", values.znode_path), ("when", condition_of)):
        try:
            parsed[field] = parse(typed[field])
        except ValueError as error:
            problems[field] = f"{error}"
    return None if problems else ZnodeRuleConfig("trial", parsed["path"], parsed["when"], (cluster,))


async def _readings_of_rule(cluster: ClusterReader, rule: ZnodeRuleConfig) -> list[tuple[str, RuleReading]]:
    """Return the rule's current result for each matching znode, those that would trigger an alert first."""
    application = Application(NO_TYPE, rule.path, (place_of(rule.path),))
    snapshot = await ApplicationReader(application).read(cluster.bulk())
    return sorted(znode_readings(rule, snapshot, now_ms()), key=lambda one: one[1].true is not True)


def _lines_of_rule(cluster: str, typed: dict[str, str]) -> str:
    """Return the rule as a section of the configuration file."""
    name = next((part for part in reversed(typed["path"].split("/")) if part.isalnum()), "znodes")
    return f"[rule:{name}]\npath = {write_item(typed['path'])}\nwhen = {typed['when']}\nclusters = {cluster}\n"
