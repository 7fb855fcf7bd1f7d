"""The dialog behind *Silence…*: the choice between one problem and everything, and who would hear of an outage."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import islice
from urllib.parse import parse_qsl, urlencode, urlsplit, urlunsplit

from aiohttp import web

from zkdash.alerts.incidents import QUORUM_AT_RISK, SERVER_DOWN, Incident
from zkdash.alerts.silences import Matchers, SilenceDraft, limit_to_present_failure
from zkdash.common.clock import now_ms
from zkdash.common.spans import parse_spans_ms
from zkdash.common.words import listed
from zkdash.ensemble.names import name_servers_briefly
from zkdash.features.alerts.silence_schedule import DEFAULT_DURATION
from zkdash.features.alerts.silence_scopes import Scope, is_outage, list_scopes
from zkdash.features.alerts.silence_subjects import list_covered_clusters, list_offered_servers
from zkdash.rules.catalog import is_about_data
from zkdash.web.components.silenced import is_outage_sent
from zkdash.web.core.query import parse_id
from zkdash.web.core.rendering import render
from zkdash.web.core.visibility import Visible, visible_to
from zkdash.web.core.words import format_rule_name

_SCOPE_FIELDS = ("clusters", "rules", "severities", "subjects")
_DURATIONS_MS = parse_spans_ms("30m", "1h", "2h")
_MAX_PROBLEMS = 3
_MAX_NAMED = 3
_RULES_OF_SERVERS = "server down, restarted, no fault tolerance left…"


@dataclass(frozen=True, slots=True)
class Choice:
    """A problem to silence. `scope` has its filters as one value for a radio button; `apply_scope` reads it."""

    subjects: str
    rules: str
    scope: str
    spares_total_failure: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class OutageOutlook:
    """What the choices say about an outage of the clusters."""

    is_ongoing: bool
    is_sent: bool
    is_standalone: bool
    leaves_out_paths: bool


def assess_outage(visible: Visible, clusters: Sequence[str]) -> OutageOutlook:
    lookup = visible.alerts.names_of_clusters
    names = set(clusters)
    return OutageOutlook(
        is_ongoing=is_outage(_list_alerts(visible, clusters)),
        is_sent=all(is_outage_sent(visible.unfiltered, name) for name in clusters),
        is_standalone=bool(clusters) and all(map(lookup.has_single_server, clusters)),
        leaves_out_paths=not all(names.issuperset(lookup.clusters_on_same_ensemble(name)) for name in clusters),
    )


def apply_scope(typed: Mapping[str, str]) -> dict[str, str]:
    """Return the fields of a form with the filters that were chosen in the dialog."""
    return {**typed, **{name: text for name, text in parse_qsl(typed["scope"]) if name in _SCOPE_FIELDS}}


def list_choices(visible: Visible, clusters: Sequence[str], about: str) -> list[Choice]:
    """Return the problems of visible clusters that a link is `about`: the ids of alerts, or a word for any."""
    scopes = list_scopes(
        _list_alerts(visible, clusters),
        chosen_ids=set(filter(None, map(parse_id, about.split(",")))),
        silenced_ids={alert_id for name in clusters for alert_id in visible.alerts.current(name).silenced_ids},
        show_subject=lambda alert: visible.alerts.reader.redact_incident(alert).subject,
    )
    return [_to_choice(visible, scope, clusters) for scope in islice(scopes, _MAX_PROBLEMS if about else 0)]


def _list_server_choices(visible: Visible, clusters: Sequence[str], subjects: Sequence[str]) -> list[Choice]:
    """Return the choice of the servers that a link names, whether anything is firing or not."""
    servers = [server for server in list_offered_servers(visible, clusters) if server.is_among(subjects)]
    if not servers:
        return []
    matchers = Matchers(clusters=tuple(clusters), subjects=tuple(server.pattern for server in servers))
    names = listed([server.mark.brief_name for server in servers], _MAX_NAMED)
    return [Choice(subjects=names, rules=_RULES_OF_SERVERS, scope=_encode_scope(matchers))]


def _list_alerts(visible: Visible, clusters: Sequence[str]) -> list[Incident]:
    """Return the open alerts, and those that cards already show as problems while their rules still wait."""
    open_alerts = {each.id: each for name in clusters for each in visible.alerts.current(name).incidents}
    pending = [
        alert
        for alert in visible.alerts.predict_incidents()
        if alert.rule in (SERVER_DOWN, QUORUM_AT_RISK) or is_about_data(alert.rule) or alert.triggers_other_rules
        if not set(clusters).isdisjoint(visible.alerts.list_affected_clusters(alert))
    ]
    return [*open_alerts.values(), *pending]


def limit_draft(visible: Visible, draft: SilenceDraft) -> SilenceDraft:
    """Return a draft that lets a worse failure through than the one that it's made for."""
    alerts = _list_alerts(visible, list_covered_clusters(visible, draft.matchers))
    return limit_to_present_failure(draft, alerts, now_ms())


def _to_choice(visible: Visible, scope: Scope, clusters: Sequence[str]) -> Choice:
    affected = {name for alert in scope.alerts for name in visible.alerts.list_affected_clusters(alert)}
    matchers = replace(scope.matchers, clusters=tuple(name for name in clusters if name in affected))

    server_names: dict[str, str] = {}
    for name in matchers.clusters:
        if status := visible.unfiltered.ensemble.latest(name):
            server_names |= name_servers_briefly(status)
    draft = limit_to_present_failure(SilenceDraft(matchers, reason="", author=""), scope.alerts, now_ms())
    return Choice(
        subjects=listed(list(dict.fromkeys(server_names.get(each, each) for each in scope.subjects)), _MAX_NAMED),
        rules=", ".join(map(format_rule_name, matchers.rules)) or _RULES_OF_SERVERS,
        scope=_encode_scope(matchers),
        spares_total_failure=draft.matchers.spares_total_failure,
    )


def _encode_scope(matchers: Matchers) -> str:
    return urlencode({name: ", ".join(getattr(matchers, name)) for name in _SCOPE_FIELDS if getattr(matchers, name)})


def render_dialog(
    request: web.Request, clusters: Sequence[str], typed: Mapping[str, str], servers: Sequence[str]
) -> web.Response:
    """Render the dialog for clusters that the user operates, and for the `servers` that its link names."""
    visible = visible_to(request)
    current_url = urlsplit(request.headers.get("HX-Current-URL", ""))
    now = now_ms()
    return render(
        request,
        "alerts/_silence_now.html",
        clusters=clusters,
        choices=_list_server_choices(visible, clusters, servers) or list_choices(visible, clusters, typed["about"]),
        everything=_encode_scope(Matchers(clusters=tuple(clusters))),
        is_about_problem=bool(typed["about"]),
        is_about_server=bool(servers),
        outage=assess_outage(visible, clusters),
        ends={name: now + duration_ms for name, duration_ms in _DURATIONS_MS.items()},
        lasts=DEFAULT_DURATION,
        name=typed["by"],
        back=urlunsplit(("", "", current_url.path, current_url.query, "")),
    )
