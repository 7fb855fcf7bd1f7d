"""The applications of a cluster as JSON: /api/v1/clusters/{name}/apps."""

from __future__ import annotations

from dataclasses import asdict
from http import HTTPStatus
from typing import Annotated, Any

from aiohttp import web

from zkdash.apps.application import ApplicationStatus
from zkdash.apps.model import Problem, Unclear
from zkdash.apps.standing import Phase
from zkdash.common.clock import now_ms
from zkdash.features.apps.dismissals import Action, perform
from zkdash.features.apps.pages import MAX_AGE_S, find_requested_application
from zkdash.web.api import Fields, Keywords, Register, Time, alert_action, get
from zkdash.web.components.applications import visible_applications
from zkdash.web.core import ZKDASH, forms
from zkdash.web.core.permissions import require_person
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
    id: Identifies it in its application, for as long as it lasts.
    """

    rule: str
    path: str | None
    since: Time | None
    id: str


class DismissalJson(Fields):
    """An operator's decision to stop monitoring something.

    at: When it was made.
    by: Who made it.
    """

    at: Time
    by: str


class ForgottenProblemJson(Fields):
    """A problem that an operator has forgotten. It's reported again if it gets worse, or ends and returns.

    problem: The problem as it is now.
    dismissal: Who has forgotten it, and when.
    """

    problem: ApplicationProblem
    dismissal: DismissalJson


class ApplicationJson(Fields, source=ApplicationStatus):
    """An application that keeps data in the cluster, such as Kafka, and its state.

    app: Its type, as used in URLs, such as kafka.
    title: The display name of its type.
    path: The path of its root znode; / if its znodes are in several places of the cluster.
    at: When zkdash read its znodes.
    outdated: Whether zkdash hasn't been able to read the cluster since `at`, so that the state may have changed.
    summary: Its state in one line.
    since: If the summary ends with a duration, such as the longest wait for a lock: when it began.
    problems: Its current problems. An inactive or retired application has none.
    complete: Whether zkdash could check all its znodes. A very large application is only read in part.
    status: Where it stands. Only ok means that all was checked and is fine. inactive and retired never alert.
    retired: Who has retired it, and when; null unless it's retired.
    forgotten: Its problems that operators have forgotten.
    """

    since: Time | None
    problems: list[ApplicationProblem]
    complete: bool
    status: Phase
    retired: DismissalJson | None
    forgotten: list[ForgottenProblemJson]


class Applications(Fields):
    """The applications detected in a cluster, most severe problems first.

    cluster: The cluster's name.
    complete: Whether zkdash searched the whole cluster. If it is too large or some znodes are denied to zkdash,
        applications may be missing.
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
    complete = visible.complete and not visible.denied_paths and all(status.is_checked for status in visible.statuses)
    return Applications.from_object(visible, cluster=cluster.name, applications=applications, complete=complete)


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


Actor = Annotated[str, Keywords(maxLength=forms.MAX_ACTOR_NAME_LENGTH)]


class ApplicationAction(Fields, optional=("by",)):
    """The user who retires an application, or monitors it again.

    by: Your name. It's ignored if you are signed in.
    """

    by: Actor


class ProblemAction(ApplicationAction):
    """The problem to forget, or to monitor again.

    problem: The problem's id.
    """

    problem: str


def _declare_action(action: Action) -> Register:
    return alert_action(
        "POST",
        f"/api/v1/clusters/{{name}}/apps/{{app}}/{action}",
        errors=[HTTPStatus.CONFLICT],
        query=ApplicationParameters,
        body=ProblemAction if action.is_about_problem else ApplicationAction,
    )


@_declare_action(Action.RETIRE)
async def retire_application(request: web.Request) -> ApplicationJson:
    """Retire an application.

    Its alerts close as no longer monitored. If it has no members, it's monitored again as soon as it has some.
    """
    return await _perform(request, Action.RETIRE)


@_declare_action(Action.UNRETIRE)
async def unretire_application(request: web.Request) -> ApplicationJson:
    """Monitor a retired application again."""
    return await _perform(request, Action.UNRETIRE)


@_declare_action(Action.FORGET)
async def forget_problem(request: web.Request) -> ApplicationJson:
    """Forget a missing member or another problem of an application.

    Other problems still alert, and so does this one if it gets worse, or ends and returns.
    """
    return await _perform(request, Action.FORGET)


@_declare_action(Action.UNFORGET)
async def unforget_problem(request: web.Request) -> ApplicationJson:
    """Monitor a forgotten problem again."""
    return await _perform(request, Action.UNFORGET)


async def _perform(request: web.Request, action: Action) -> ApplicationJson:
    body = await forms.read_json(request, ("by", "problem") if action.is_about_problem else ("by",))
    errors: dict[str, str] = {}
    by = require_person(request).name or forms.read_text_field(body, "by", forms.MAX_ACTOR_NAME_LENGTH, errors)
    return _to_json(await perform(request, action, body, by=by or forms.SCRIPT_ACTOR, errors=errors))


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
        complete=status.is_checked and not status.is_partly_checked,
        status=status.phase,
        retired=None if status.standing is None else status.standing.retirement,
    )
