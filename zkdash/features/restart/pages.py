"""The page that guides operators through a rolling restart: GET and POST /clusters/{name}/restart."""

from __future__ import annotations

from aiohttp import web

from zkdash.access.permissions import find_reason_against_silencing
from zkdash.alerts.rolling_restart import REASON, RULES
from zkdash.alerts.silences import Matchers, SilenceDraft
from zkdash.apps.application import Application
from zkdash.common.clock import now_ms
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.features.clusters.servers import ServerRow, build_row
from zkdash.features.forecast.pages import FORECASTS
from zkdash.features.restart.advice import MAX_RESTART_DURATION_MS, advise
from zkdash.features.restart.service import is_for_restart
from zkdash.status.wording import describe_zookeeper
from zkdash.web.components.applications import build_application_url, visible_applications
from zkdash.web.components.sparkline import build_latency_sparkline
from zkdash.web.core import ZKDASH, forms
from zkdash.web.core.audit import write_audit_entry
from zkdash.web.core.forms import submit_action
from zkdash.web.core.permissions import require_person
from zkdash.web.core.query import check_for_unknown_parameters
from zkdash.web.core.rendering import render
from zkdash.web.core.urls import url_for_cluster
from zkdash.web.core.visibility import require_cluster, visible_to
from zkdash.znodes.reader import ClusterReader


async def show_restart(request: web.Request) -> web.Response:
    """GET /clusters/{name}/restart"""
    check_for_unknown_parameters(request)
    cluster = require_cluster(request)
    visible = visible_to(request)

    silences = await visible.alerts.find_silences_not_over(now_ms())
    silence = next((silence for silence in silences if is_for_restart(silence, cluster.name)), None)
    began_at = now_ms() if silence is None else silence.starts_at

    blocker = await request.app[FORECASTS].find_restart_blocker(cluster.name)
    status = request.app[ZKDASH].ensemble.latest(cluster.name)
    return render(
        request,
        "restart/page.html",
        cluster=cluster,
        silence=silence,
        advice=None if status is None else advise(status, began_at, blocker),
        row_by_server={} if status is None else _build_server_rows(status),
        quorum=describe_zookeeper(visible.status.get(cluster.name)).sentence,
        is_standalone=status is not None and bool(status.verdict.standalone),
        is_ensemble_shared=len(visible.clusters.clusters_on_same_ensemble(cluster.name)) > 1,
        name=forms.read_remembered_name(request),
        cautions=_list_cautions(request, cluster),
        url_for_application=build_application_url,
    )


def _build_server_rows(status: EnsembleStatus) -> dict[str, ServerRow]:
    no_sparkline = build_latency_sparkline(())
    return {server.name: build_row(status, server, no_sparkline, serving_since=None) for server in status.servers}


def _list_cautions(request: web.Request, cluster: ClusterReader) -> list[tuple[Application, str]]:
    """Return what to know before restarting the applications in a cluster."""
    applications = visible_applications(request.app[ZKDASH].apps.latest(cluster.name), cluster)

    cautions = []
    for status in applications.monitored:
        if status.model is not None:
            cautions += [(status.application, caution) for caution in status.model.cautions()]
    return cautions


async def begin_restart(request: web.Request) -> web.Response:
    """POST /clusters/{name}/restart (by): silence the alerts that a restart causes, and show the next steps.

    The silence includes the other clusters that are paths of the same ensemble, if the user may silence them.
    """
    cluster = require_cluster(request)
    permissions = require_person(request).permissions
    if refusal := find_reason_against_silencing(permissions, (cluster.name,)):
        raise web.HTTPForbidden(text=refusal)

    silenced_clusters = []
    for name in visible_to(request).clusters.clusters_on_same_ensemble(cluster.name):
        refusal = find_reason_against_silencing(permissions, (name,))
        if not refusal:
            silenced_clusters.append(name)

    async def create_silence(by: str) -> str:
        matchers = Matchers(clusters=tuple(silenced_clusters), rules=RULES)
        draft = SilenceDraft(matchers, REASON, by, ends_at=now_ms() + MAX_RESTART_DURATION_MS)
        silence = await request.app[ZKDASH].alerts.actions.add_silence(draft)
        await write_audit_entry(request, "silence-create", f"silence {silence.id}: {silence.reason}", by=by)
        return f"{url_for_cluster(cluster.name)}/restart"

    return await submit_action(request, create_silence, "silenced")
