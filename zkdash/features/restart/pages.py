"""The page that guides operators through a rolling restart: GET and POST /clusters/{name}/restart."""

from __future__ import annotations

from aiohttp import web

from zkdash.access.permissions import may_silence
from zkdash.alerts.silences import Matchers, SilenceDraft
from zkdash.common.clock import now_ms
from zkdash.features.forecast.pages import FORECASTS
from zkdash.features.restart.advice import LONGEST_MS, RULES, advise
from zkdash.features.restart.service import is_for_restart
from zkdash.web.components.applications import url_of, visible_applications
from zkdash.web.core import ZKDASH, forms
from zkdash.web.core.audit import write_audit_entry
from zkdash.web.core.forms import submit_action
from zkdash.web.core.permissions import require_person
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import render
from zkdash.web.core.urls import url_for_cluster
from zkdash.web.core.visibility import cluster_of, visible_to

REASON = "Rolling restart"


async def show(request: web.Request) -> web.Response:
    """GET /clusters/{name}/restart"""
    Query(request, ())
    container = cluster_of(request)
    visible = visible_to(request)
    silence = next((one for one in await visible.alerts.silences() if is_for_restart(one, container.name)), None)
    since, obstacle = silence.starts_at if silence else now_ms(), await request.app[FORECASTS].obstacle(container.name)
    dashboard = request.app[ZKDASH]
    status = dashboard.ensemble.latest(container.name)
    known = visible_applications(dashboard.apps.latest(container.name), container)
    return render(
        request,
        "restart/page.html",
        cluster=container,
        silence=silence,
        advice=None if status is None else advise(status, since, obstacle),
        is_alone=status is not None and bool(status.verdict.standalone),
        is_shared=len(visible.clusters.together(container.name)) > 1,
        name=forms.remembered_name(request),
        cautions=[
            (application.application, text)
            for application in known.statuses
            if application.model is not None
            for text in application.model.cautions()
        ],
        url=url_of,
    )


async def begin(request: web.Request) -> web.Response:
    """POST /clusters/{name}/restart (by): silence the alerts that a restart causes, and show the next steps.

    The silence includes the other clusters that are paths of the same ensemble, if the user may silence them.
    """
    container, person = cluster_of(request), require_person(request)
    here = f"{url_for_cluster(container.name)}/restart"
    if problem := may_silence(person.permissions, (container.name,)):
        raise web.HTTPForbidden(text=problem)

    together = visible_to(request).clusters.together(container.name)
    names = tuple(name for name in together if not may_silence(person.permissions, (name,)))

    async def do(by: str) -> str:
        matchers = Matchers(clusters=names, rules=RULES)
        silence = await request.app[ZKDASH].alerts.add_silence(
            SilenceDraft(matchers, REASON, by, ends_at=now_ms() + LONGEST_MS)
        )
        await write_audit_entry(request, "silence-create", f"silence {silence.id}: {silence.reason}", by=by)
        return here

    return await submit_action(request, do, "silenced")
