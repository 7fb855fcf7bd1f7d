"""Retire an application or forget one of its problems, and undo that. The forms and the API share this."""

from __future__ import annotations

import enum
from collections.abc import Mapping
from typing import Any

from aiohttp import web

from zkdash.apps.application import ApplicationStatus
from zkdash.apps.lifecycle import dismiss_problem
from zkdash.apps.memory import ApplicationKey
from zkdash.apps.standing import Dismissal, Phase
from zkdash.common.clock import now_ms
from zkdash.features.apps.pages import find_requested_application
from zkdash.web.core import ZKDASH, forms
from zkdash.web.core.audit import write_audit_entry
from zkdash.web.core.permissions import get_route, require_operator, require_person
from zkdash.web.core.urls import url_for_cluster
from zkdash.web.core.visibility import require_cluster

MAX_PROBLEM_ID_LENGTH = 64


class Action(enum.StrEnum):
    """The last part of its URL."""

    RETIRE = "retire"
    UNRETIRE = "unretire"
    FORGET = "forget"
    UNFORGET = "unforget"

    @property
    def is_about_problem(self) -> bool:
        return self in (Action.FORGET, Action.UNFORGET)


async def submit_form(request: web.Request) -> web.Response:
    """POST /clusters/{name}/apps/{app}/ACTION?path= (by, back, problem)"""
    action = Action(get_route(request).rpartition("/")[2])
    form = await forms.read_form(request, ("by", "back", "problem"))
    errors: dict[str, str] = {}
    by = forms.determine_actor(request, require_person(request), form, errors)
    await perform(request, action, form, by=by, errors=errors)

    list_url = f"{url_for_cluster(request.match_info['name'])}/apps"
    return forms.redirect(forms.find_form_page_url(request, form, list_url), f"app-{action}")


async def perform(
    request: web.Request, action: Action, body: Mapping[str, Any], *, by: str, errors: dict[str, str]
) -> ApplicationStatus:
    """Act on the application in the URL, and return its new status. `errors` are those of the body so far.

    Raises 400, 403, 404, 409 and 503.
    """
    cluster = require_cluster(request).name
    require_operator(require_person(request), cluster)
    problem_id = ""
    if action.is_about_problem:
        problem_id = forms.read_text_field(body, "problem", MAX_PROBLEM_ID_LENGTH, errors)
        if not problem_id:
            errors.setdefault("problem", "problem is required: send the id of one of the application's problems.")
    if errors:
        raise forms.InvalidFields(errors)

    status, _path = await find_requested_application(request)
    application = status.application
    if not require_cluster(request).may_see_all(application.root):
        raise web.HTTPForbidden(text="This requires access to all of the application's znodes.")
    _check_is_possible(action, status, problem_id)

    memory = request.app[ZKDASH].apps.memory
    key = ApplicationKey(cluster, *application.key)
    if action is Action.RETIRE:
        await memory.dismiss(key, Dismissal(at=now_ms(), by=by))
    elif action is Action.FORGET:
        await memory.dismiss(key, dismiss_problem(status, problem_id, by=by, now=now_ms()))
    else:
        await memory.undo_dismissal(key, problem_id)

    await write_audit_entry(request, f"app-{action}", _name_for_audit(status, problem_id), cluster=cluster, by=by)
    return memory.judge(cluster, status) or status


def _check_is_possible(action: Action, status: ApplicationStatus, problem_id: str) -> None:
    is_retired = status.phase is Phase.RETIRED
    if action is Action.RETIRE and is_retired:
        raise web.HTTPConflict(text="This application is already retired.")
    if action is Action.UNRETIRE and not is_retired:
        raise web.HTTPConflict(text="This application isn't retired.")
    if action is Action.FORGET and all(problem.id != problem_id for problem in status.problems):
        raise web.HTTPConflict(text="The application has no such problem. It may have ended, or be forgotten already.")
    if action is Action.UNFORGET and all(each.problem.id != problem_id for each in status.forgotten):
        raise web.HTTPConflict(text="The application has no such forgotten problem. It may have ended.")


def _name_for_audit(status: ApplicationStatus, problem_id: str) -> str:
    problems = (*status.problems, *(forgotten.problem for forgotten in status.forgotten))
    text = next((problem.text for problem in problems if problem.id == problem_id), "")
    name = f"{status.application.type.title} at {status.application.root}"
    return f"{name}: {text}" if text else name
