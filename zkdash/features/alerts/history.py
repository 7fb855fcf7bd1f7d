"""The alerts of a time range, and the noisiest rules and clusters: GET /alerts/history."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import NamedTuple

from aiohttp import web
from markupsafe import Markup

from zkdash.alerts.incidents import Incident
from zkdash.common.clock import now_ms
from zkdash.common.events import Severity
from zkdash.common.priority import in_slices
from zkdash.common.spans import DAY_MS
from zkdash.config.rules import ZNODE_RULE_PREFIX, rule_options
from zkdash.features.alerts.history_counts import read_counts
from zkdash.features.alerts.history_filter import HistoryFilter, Order, parse_history_filter
from zkdash.features.alerts.history_rows import read_history_rows
from zkdash.features.alerts.incident_lists import MAX_LISTED
from zkdash.features.alerts.outage_groups import read_page_of_alerts
from zkdash.features.alerts.rule_page import may_hide_routes
from zkdash.features.alerts.tabs import read_tabs
from zkdash.rules.catalog import incident_types
from zkdash.web.core.permissions import is_for_share_link
from zkdash.web.core.rendering import fragment, render
from zkdash.web.core.saving import may_change_rules
from zkdash.web.core.time_range import CUSTOM_RANGE, RANGE_WORDS, TimelineQuery
from zkdash.web.core.urls import url_for, with_query
from zkdash.web.core.visibility import Visible, visible_to


class RuleLink(NamedTuple):
    text: str
    url: str


async def show_history(request: web.Request) -> web.Response:
    """GET /alerts/history?range=&from=&to=&cluster=&rule=&severity=&state=&sort=&before="""
    now = now_ms()
    visible = visible_to(request)
    is_for_link = is_for_share_link(request)
    deliveries_since = now - visible.unfiltered.config.store.keep_deliveries_days * DAY_MS
    wanted, problems = parse_history_filter(request, now)

    counts = None
    if visible.policy.alert_rankings:
        counts = await read_counts(
            visible.alerts, wanted, now=now, deliveries_since=deliveries_since, only_matching=is_for_link
        )
    else:  # a link from before the page had a time range
        wanted = replace(wanted, period=TimelineQuery(CUSTOM_RANGE, start=0))

    alerts, has_more = await _read_page(visible, wanted, now)
    lacks_related = bool(wanted.rules or wanted.severities or wanted.state)
    rows = await read_history_rows(
        visible,
        alerts,
        lacks_related=lacks_related,
        relapses=counts.relapses if counts else {},
        now=now,
        deliveries_since=deliveries_since,
    )
    render_row = partial(
        fragment,
        "alerts/_history_row.html",
        label=visible.clusters.label,
        policy=visible.policy,
        may_hide_routes=may_hide_routes(visible),
    )
    return render(
        request,
        "alerts/history.html",
        status=400 if problems else 200,
        tabs=await read_tabs(visible),
        wanted=wanted,
        problems=problems,
        typed_times={name: request.query.get(name, "") for name in ("from", "to")},
        ranges=RANGE_WORDS,
        moves=wanted.list_moves(now),
        since=wanted.period.since(now),
        until=wanted.period.until(now),
        counts=counts,
        is_for_link=is_for_link,
        lacks_recent=visible.events.lacks_recent,
        orders=list(Order),
        link_to_rule=partial(_link_to_rule, visible, may_change=may_change_rules(request)),
        severities={severity.value: severity.capitalize() for severity in Severity},
        alert_count=len(alerts),
        rows=Markup().join([render_row(row=row) async for row in in_slices(rows)]),
        older=wanted.url(before=alerts[-1].id) if has_more else "",
        newest="" if wanted.before is None else wanted.url(),
    )


async def _read_page(visible: Visible, wanted: HistoryFilter, now: int) -> tuple[list[Incident], bool]:
    """A hidden cluster matches nothing, not even the alerts that it shares with a visible one."""
    clusters = tuple(filter(visible.clusters.sees, wanted.clusters))
    if wanted.clusters and not clusters:
        return [], False
    return await read_page_of_alerts(visible, replace(wanted, clusters=clusters).to_incident_filter(now), MAX_LISTED)


def _link_to_rule(visible: Visible, name: str, *, may_change: bool) -> RuleLink | None:
    """Return the link to a rule's editor, or else to its row on Rules; None if it may have none."""
    config = visible.unfiltered.config
    rule, _, section = name.partition(":")
    if section:
        if may_change and ZNODE_RULE_PREFIX + section in config.saved.sections.keys() - config.saved.problems.keys():
            return RuleLink("Edit rule", with_query(url_for("/alerts/znode-rule"), {"name": section}))
        is_listed = visible.permissions.sees_everything and any(each.name == section for each in config.znode_rules)
    else:
        if may_change and rule in rule_options():
            return RuleLink("Edit rule", url_for(f"/alerts/rules/{rule}"))
        is_listed = rule in incident_types()
    return RuleLink("View rule", f"{url_for('/alerts/rules')}#rule-{name.replace(':', '-')}") if is_listed else None
