"""The applications of a cluster as JSON: /api/v1/clusters/{name}/apps."""

from __future__ import annotations

from dataclasses import asdict
from typing import Any

from aiohttp import web

from zkdash.apps.application import ApplicationStatus
from zkdash.apps.model import Problem, Unclear
from zkdash.common.clock import now_ms
from zkdash.features.apps.pages import MAX_AGE_S, find_requested_application
from zkdash.web.api import Fields, Time, get
from zkdash.web.components.applications import visible_applications
from zkdash.web.core import ZKDASH
from zkdash.web.core.visibility import require_cluster

COMMON_FIELDS = ("summary", "problems", "since", "owner_roles")
"""The fields that every model has."""


class ApplicationProblem(Fields, source=Problem):
    """A problem of an application.

    rule: The monitoring rule that reports it, such as app-unavailable.
    severity: Its severity.
    subject: The affected part of the application; may be empty.
    text: The problem in a sentence.
    path: The path of the znode that shows it; null for none.
    since: When it began, if ZooKeeper knows; null if not.
    """

    rule: str
    path: str | None
    since: Time | None


class ApplicationJson(Fields, source=ApplicationStatus):
    """An application that keeps data in the cluster, such as Kafka, and its state.

    app: Its type, as used in URLs, such as kafka.
    title: The display name of its type.
    path: The path of its root znode; / if its znodes are in several places of the cluster.
    at: When zkdash read its znodes.
    outdated: Whether zkdash hasn't been able to read the cluster since `at`, so that the state may have changed.
    summary: Its state in one line.
    since: If the summary ends with a duration, such as the longest wait for a lock: when it began.
    problems: Its current problems.
    complete: Whether zkdash read all its znodes. A very large application is only read in part.
    """

    since: Time | None
    problems: list[ApplicationProblem]
    complete: bool


class Applications(Fields):
    """The applications detected in a cluster, most severe problems first.

    cluster: The cluster's name.
    complete: Whether zkdash searched the whole cluster. If not, applications may be missing.
    trouble: Why the cluster can't be read right now; empty if it can.
    """

    applications: list[ApplicationJson]
    complete: bool


class NotUnderstood(Fields, source=Unclear):
    """A znode of an application whose data zkdash can't read or interpret.

    path: The znode's path.
    reason: Why zkdash can't use it.
    """


class ApplicationDetails(ApplicationJson):
    """An application with all details that zkdash has read from its znodes.

    details: Its state as an object whose fields depend on the type. Times are milliseconds since 1970.
    not_understood: Znodes that zkdash can't interpret.
    """

    details: dict[str, Any]
    not_understood: list[NotUnderstood]


@get("/api/v1/clusters/{name}/apps", tag="clusters")
async def list_applications(request: web.Request) -> Applications:
    """List the applications that use a cluster."""
    cluster = require_cluster(request)
    unfiltered = await request.app[ZKDASH].apps.refresh_if_older(cluster.name, MAX_AGE_S)
    visible = visible_applications(unfiltered, cluster)
    applications = [_to_json(status) for status in visible.statuses]
    return Applications.from_object(visible, cluster=cluster.name, applications=applications)


class ApplicationParameters(Fields):
    """The parameters of an application's URL.

    path: The path of its root znode. Required if the cluster has several applications of this type.
    """


@get("/api/v1/clusters/{name}/apps/{app}", tag="clusters", query=ApplicationParameters)
async def get_application(request: web.Request) -> ApplicationDetails:
    """Get the state of an application."""
    status, _ = await find_requested_application(request)
    model_fields = asdict(status.model) if status.model is not None else {}
    return ApplicationDetails(
        _to_json(status),
        details={name: value for name, value in model_fields.items() if name not in COMMON_FIELDS},
        not_understood=[NotUnderstood.from_object(znode) for znode in status.unclear],
    )


def _to_json(status: ApplicationStatus) -> ApplicationJson:
    """Return an application for a list."""
    app_type = status.application.type
    # A summary such as "longest wait 4 min" ends with a duration.
    duration_began_at = None if status.model is None else status.model.since
    return ApplicationJson.from_object(
        status,
        app=app_type.name,
        title=app_type.title,
        summary=status.summary_at(now_ms()),
        path=status.application.root,
        since=duration_began_at,
        complete=not status.incomplete,
    )
