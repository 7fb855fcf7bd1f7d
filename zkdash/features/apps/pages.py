"""The applications of a cluster, GET /clusters/{name}/apps, and the page of each, with their live updates.

GET /clusters/{name}/rule previews a znode rule before it's added to the configuration.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Mapping
from dataclasses import dataclass
from typing import Any

from aiohttp import web

from zkdash.apps.application import ApplicationStatus, ApplicationType, ClusterApplications, application_types
from zkdash.apps.rule_preview import evaluate_now, suggest_rule_name
from zkdash.common import plugins
from zkdash.common.moments import is_moment
from zkdash.config import values
from zkdash.config.grammar import write_item
from zkdash.config.rules import ZnodeRuleConfig, parse_znode_condition
from zkdash.web.components.applications import build_application_url, visible_applications
from zkdash.web.core import SERVER_QUERIES, ZKDASH
from zkdash.web.core.elements import is_live_update
from zkdash.web.core.permissions import is_for_share_link
from zkdash.web.core.query import Query, check_for_unknown_parameters
from zkdash.web.core.rendering import render
from zkdash.web.core.saving import may_change_rules
from zkdash.web.core.urls import url_for, with_query
from zkdash.web.core.visibility import require_cluster
from zkdash.znodes.holders import ServerQueries
from zkdash.znodes.reader import ClusterReader
from zkdash.znodes.stat import hex_id
from zkdash.zookeeper import paths
from zkdash.zookeeper.admin import Command, CommandAnswer
from zkdash.zookeeper.admin.answers import ClientConnection, parse_connections

MAX_AGE_S = 5.0
"""The maximum age of the data when a page is opened. Older data is read again, and shown with its age meanwhile."""
LIVE_UPDATE_MAX_AGE_S = 60.0
EXAMPLE_CONDITIONS = (
    "missing",
    "exists",
    "changed",
    "znodes < 2",
    "children < 2",
    "children > 1000",
    "age > 1h",
    "data matches ERROR",
)


async def show_applications(request: web.Request) -> web.Response:
    """GET /clusters/{name}/apps"""
    check_for_unknown_parameters(request)
    cluster = require_cluster(request)
    service = request.app[ZKDASH].apps
    is_refreshing = False
    if _may_show_last_reading(request, cluster):
        is_refreshing = service.start_refresh_if_older(cluster.name, MAX_AGE_S)
        applications = service.latest(cluster.name)
    else:
        applications = await _read_applications(request, cluster)

    return render(
        request,
        "apps/index.html",
        cluster=cluster,
        applications=visible_applications(applications, cluster),
        is_refreshing=is_refreshing,
        sees_only_part=not cluster.may_see_all(),
        application_url=build_application_url,
        unavailable_types=await asyncio.to_thread(plugins.list_unavailable_names, plugins.APPLICATIONS),
    )


async def show_application(request: web.Request) -> web.Response:
    """GET /clusters/{name}/apps/{app}?path="""
    cluster = require_cluster(request)
    shown = await _find_application_to_show(request, cluster)
    status = shown.status
    app_type = status.application.type
    is_whole_application = shown.path == status.application.root  # else a part of it, such as a single lock

    shows_client_addresses = app_type.names_clients
    connections_by_session: Mapping[str, ClientConnection] = {}
    if shows_client_addresses:
        connections_by_session = await _fetch_connections(request.app[SERVER_QUERIES], cluster)

    return render(
        request,
        "apps/page.html",
        cluster=cluster,
        title=app_type.title,
        application=status,
        model=status.model,
        is_refreshing=shown.is_refreshing,
        path="" if is_whole_application else shown.path,
        url=build_application_url,
        clients=connections_by_session,
    )


def _may_show_last_reading(request: web.Request, cluster: ClusterReader) -> bool:
    """Return whether a page is being opened that a live update will make current. That update waits for the reading.

    A share link may be a snapshot, which would stay old.
    """
    if is_live_update() or is_for_share_link(request) or is_moment(cluster.name):
        return False
    return cluster.is_connected() and request.app[ZKDASH].apps.latest(cluster.name).at is not None


@dataclass(frozen=True, slots=True)
class _ShownApplication:
    status: ApplicationStatus
    path: str
    """Its root, or the part of it that the page is about."""
    is_refreshing: bool = False
    """Whether this is the last reading, and a new one is under way."""


async def _find_application_to_show(request: web.Request, cluster: ClusterReader) -> _ShownApplication:
    """Like `find_requested_application`, if possible without waiting."""
    service = request.app[ZKDASH].apps
    app_type, path = _parse_type_and_path(request)
    try:
        status, path = _choose_application(service.latest(cluster.name), cluster, app_type, path)
    except web.HTTPNotFound, web.HTTPServiceUnavailable:  # it may have appeared since the last reading
        return _ShownApplication(*await find_requested_application(request))

    is_followed = service.is_followed(cluster.name, status.application) and not status.outdated
    if is_followed and is_live_update():
        service.start_refresh_if_older(cluster.name, LIVE_UPDATE_MAX_AGE_S)  # only a search finds new locks or tables
        return _ShownApplication(status, path)

    # A hidden part must look like one that doesn't exist.
    is_visible_part = cluster.may_see_all(path) and any(path == place.path for place in status.application.places)
    is_part_known = path == status.application.root or is_visible_part
    if is_part_known and _may_show_last_reading(request, cluster):
        is_old = service.start_refresh_if_older(cluster.name, MAX_AGE_S)
        return _ShownApplication(status, path, is_refreshing=is_old and not is_followed)
    return _ShownApplication(*await find_requested_application(request))


async def find_requested_application(request: web.Request) -> tuple[ApplicationStatus, str]:
    """Return the application in the URL as the user may see it, and its root or the part of it that the page is about.

    The path can be omitted if there is only one application of its type. Raises 404, 503 and InvalidPath.
    """
    cluster = require_cluster(request)
    app_type, path = _parse_type_and_path(request)
    return _choose_application(await _read_applications(request, cluster), cluster, app_type, path)


def _parse_type_and_path(request: web.Request) -> tuple[ApplicationType, str]:
    path = paths.from_text(Query(request, ("path",)).text("path", "/"))
    type_name = request.match_info["app"]
    app_type = application_types().get(type_name)
    if type_name in plugins.list_unavailable_names(plugins.APPLICATIONS):
        raise web.HTTPServiceUnavailable(text=f"The {type_name} plugin failed to load. Run zkdash check for details.")
    if app_type is None:
        raise web.HTTPNotFound(
            text=f"Unknown application type “{type_name}”. Known types: {', '.join(application_types())}."
        )
    return app_type, path


def _choose_application(
    unfiltered: ClusterApplications, cluster: ClusterReader, app_type: ApplicationType, path: str
) -> tuple[ApplicationStatus, str]:
    applications = visible_applications(unfiltered, cluster)
    candidates = [status for status in applications.statuses if status.application.type is app_type]
    if path == "/" and len(candidates) == 1:
        return candidates[0], candidates[0].application.root  # the path may be omitted if there's only one
    for status in candidates:
        if app_type.is_one_per_cluster or status.application.root == path:
            return status, path

    if applications.trouble:
        raise web.HTTPServiceUnavailable(text=applications.trouble)
    if path == "/" and candidates:
        raise web.HTTPNotFound(text=f"{cluster.label} has more than one {app_type.title}. Choose one with ?path=.")
    where = f" at {path}" if path != "/" else ""
    raise web.HTTPNotFound(text=f"{cluster.label} has no {app_type.title}{where} that you can access.")


async def _read_applications(request: web.Request, cluster: ClusterReader) -> ClusterApplications:
    # The live updates of an open page accept older data than a page that is being opened.
    max_age_s = LIVE_UPDATE_MAX_AGE_S if is_live_update() else MAX_AGE_S
    return await request.app[ZKDASH].apps.refresh_if_older(cluster.name, max_age_s)


async def _fetch_connections(server_queries: ServerQueries, cluster: ClusterReader) -> Mapping[str, ClientConnection]:
    """Return the client connections that a cluster's servers report, by session. Responses are cached for 5 s."""
    if not cluster.may_see_clients():
        return {}

    servers = await server_queries.members(cluster)
    answers = await server_queries.ask_all(cluster, servers, Command.CONS)

    connections: list[ClientConnection] = []
    for answer in answers:
        if isinstance(answer, CommandAnswer):
            connections += await asyncio.to_thread(parse_connections, answer)

    connections.sort(key=lambda connection: connection.since or 0)  # so that a session's newest connection remains
    return {hex_id(connection.session): connection for connection in connections}


async def follow_application(request: web.Request) -> AsyncGenerator[None]:
    """Keep the application of an open page current."""
    status, path = await find_requested_application(request)
    cluster = request.match_info["name"]
    app_type = status.application.type
    root = "/" if app_type.is_one_per_cluster else path

    service = request.app[ZKDASH].apps
    await service.follow(cluster, app_type.name, root)
    try:
        yield  # renders the page again, now that its application is followed
        await _wait_until_cancelled()  # closing the page cancels this task
    finally:
        service.unfollow(cluster, app_type.name, root)


async def _wait_until_cancelled() -> None:
    await asyncio.Event().wait()


async def preview_rule(request: web.Request) -> web.Response:
    """GET /clusters/{name}/rule?path=&when=: without `when`, those who can save a rule get its form."""
    cluster = require_cluster(request)
    query = Query(request, ("path", "when"))
    if may_change_rules(request) and not query.text("when") and not is_moment(cluster.name):
        form_url = with_query(url_for("/alerts/znode-rule"), {"cluster": cluster.name, "path": query.text("path")})
        raise web.HTTPSeeOther(f"{form_url}#new-rule")
    form_values = {"path": query.text("path").strip(), "when": query.text("when").strip()}

    errors: dict[str, str] = {}
    rule = _parse_rule(cluster.name, form_values, errors) if form_values["when"] else None
    preview = None if rule is None else await evaluate_now(cluster, rule)

    return render(
        request,
        "apps/rule.html",
        status=400 if errors else 200,
        cluster=cluster,
        form={"typed": form_values, "problems": errors},
        examples=EXAMPLE_CONDITIONS,
        preview=preview,
        config_section="" if rule is None else _format_config_section(cluster.name, form_values),
    )


def _parse_rule(cluster: str, form_values: dict[str, str], errors: dict[str, str]) -> ZnodeRuleConfig | None:
    """Return the rule, or None and add the error of each field to `errors`."""
    parsed: dict[str, Any] = {}
    for field, parse in (("path", values.znode_path), ("when", parse_znode_condition)):
        try:
            parsed[field] = parse(form_values[field])
        except ValueError as error:
            errors[field] = str(error)

    if errors:
        return None
    return ZnodeRuleConfig(name="trial", path=parsed["path"], condition=parsed["when"], clusters=(cluster,))


def _format_config_section(cluster: str, form_values: dict[str, str]) -> str:
    path, condition = form_values["path"], form_values["when"]
    return f"[rule:{suggest_rule_name(path)}]\npath = {write_item(path)}\nwhen = {condition}\nclusters = {cluster}\n"
