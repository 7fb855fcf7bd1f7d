"""The page that guides operators through a rolling restart: GET and POST /clusters/{name}/restart."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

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
from zkdash.features.sessions.views import read_losses
from zkdash.status.outage_parts import join_parts
from zkdash.status.outages import Outage
from zkdash.status.wording import describe_zookeeper
from zkdash.store.outages import OUTAGE_KINDS, OutageFilter, OutageKind
from zkdash.web.components.applications import build_application_url, visible_applications
from zkdash.web.components.outage import format_heading
from zkdash.web.components.sparkline import build_latency_sparkline
from zkdash.web.core import ZKDASH, forms
from zkdash.web.core.audit import write_audit_entry
from zkdash.web.core.failures import read_or_none
from zkdash.web.core.forms import submit_action
from zkdash.web.core.permissions import require_person
from zkdash.web.core.query import check_for_unknown_parameters
from zkdash.web.core.rendering import render
from zkdash.web.core.urls import url_for_cluster
from zkdash.web.core.visibility import require_cluster, visible_to
from zkdash.znodes.reader import ClusterReader

_MAX_OUTAGES = 20
_MAX_LOSSES = 50


@dataclass(frozen=True, slots=True)
class Harm:
    """What clients have suffered since a rolling restart began. The outages are the latest, oldest first."""

    outages: Sequence[Outage]
    expired_count: int
    may_have_more_expired: bool


async def show_restart(request: web.Request) -> web.Response:
    """GET /clusters/{name}/restart"""
    check_for_unknown_parameters(request)
    cluster = require_cluster(request)
    visible = visible_to(request)

    silences = await visible.alerts.find_silences_not_over(now_ms())
    silence = next((silence for silence in silences if is_for_restart(silence, cluster.name)), None)
    began_at = now_ms() if silence is None else silence.starts_at

    harm = None if silence is None else await read_or_none(request.app[ZKDASH], _read_harm(request, cluster, began_at))
    blocker = await request.app[FORECASTS].find_restart_blocker(cluster.name)
    status = request.app[ZKDASH].ensemble.latest(cluster.name)
    return render(
        request,
        "restart/page.html",
        cluster=cluster,
        silence=silence,
        advice=None if status is None else advise(status, began_at, blocker),
        harm=harm,
        format_heading=format_heading,
        row_by_server={} if status is None else _build_server_rows(status),
        quorum=describe_zookeeper(visible.status.get(cluster.name)).sentence,
        is_standalone=status is not None and bool(status.verdict.standalone),
        is_ensemble_shared=len(visible.clusters.clusters_on_same_ensemble(cluster.name)) > 1,
        name=forms.read_remembered_name(request),
        cautions=_list_cautions(request, cluster),
        url_for_application=build_application_url,
    )


async def _read_harm(request: web.Request, cluster: ClusterReader, since: int) -> Harm | None:
    """Return None if none is recorded. Raises StoreUnavailable."""
    filters = OutageFilter((cluster.name,), since=since, kinds=(*OUTAGE_KINDS, OutageKind.PLANNED))
    records = join_parts(await visible_to(request).outages.find(filters, _MAX_OUTAGES))
    outages = sorted((each for each in records if each.started_at >= since), key=lambda each: each.started_at)
    losses = await read_losses(request, cluster, _MAX_LOSSES, since=since) if cluster.may_see_clients() else []
    if not outages and not losses:
        return None
    return Harm(outages, sum(loss.number for loss in losses), may_have_more_expired=len(losses) == _MAX_LOSSES)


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
