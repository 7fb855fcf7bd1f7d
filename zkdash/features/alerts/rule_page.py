"""All rules by topic: GET /alerts/rules. The editors render the same page, with one of them open."""

from __future__ import annotations

import tomllib
from collections.abc import Iterable, Mapping
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any

from aiohttp import web

from zkdash.common.clock import now_ms
from zkdash.common.spans import DAY_MS
from zkdash.config.route_words import describe_route_after_name
from zkdash.config.rules import rule_options
from zkdash.config.saved import RULE_PREFIXES
from zkdash.config.saving import stamp_of
from zkdash.ensemble.refusals import do_all_refuse_mntr
from zkdash.features.alerts.receivers import Sources
from zkdash.features.alerts.routes import suggest_sending_critical
from zkdash.features.alerts.rule_list import RuleList, RuleRow
from zkdash.features.alerts.tabs import read_tabs
from zkdash.store.errors import StoreUnavailable
from zkdash.web.components.unheard import build_unheard_notice
from zkdash.web.core.elements import render_again
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import is_partial, render
from zkdash.web.core.saving import may_change_rules
from zkdash.web.core.visibility import Visible, visible_to

_STATES = {"firing": "Firing", "changed": "Changed", "nobody": "Notify nobody", "off": "Off"}
_ZNODE_TOPIC = "Znode rules"
_COUNTED_DAYS = 30
_PROBE_INTERVAL_S = 60.0
"""No message announces that servers have begun to allow or refuse a command."""


@cache
def read_topics() -> Mapping[str, Mapping[str, str]]:
    """Return the rules of each topic, with a few words about each."""
    return tomllib.loads(Path(__file__).with_name("rule_topics.toml").read_text(encoding="utf-8"))


async def list_rules(request: web.Request) -> web.Response:
    """GET /alerts/rules?q=&state="""
    query = Query(request, ("q", "state"))
    render_again(_PROBE_INTERVAL_S)
    state = query.text("state")
    return await render_rules(request, wanted=query.text("q"), wanted_state=state if state in _STATES else "")


async def render_rules(
    request: web.Request, editor: Any = None, *, status: int = 200, wanted: str = "", wanted_state: str = ""
) -> web.Response:
    """An `editor` has the `row_id` of the rule in which it stands, and its `template`, which is all that htmx gets."""
    if editor and is_partial(request):
        return render(request, editor.template, editor=editor)
    visible = visible_to(request)
    config = visible.unfiltered.config
    clusters = visible.clusters.names()
    rows = await RuleList(visible, config).build_rows() if clusters else []
    routes = visible.alerts.routes()
    only_route = routes[0] if len(routes) == 1 and not may_hide_routes(visible) else None

    days = min(_COUNTED_DAYS, config.store.keep_events_days or _COUNTED_DAYS)
    fired = None
    with suppress(StoreUnavailable):
        fired = await visible.alerts.count_fired(now_ms() - days * DAY_MS)
    unused = config.saved.unused if visible.permissions.may_save else {}
    return render(
        request,
        "alerts/rules.html",
        status=status,
        tabs=await read_tabs(visible),
        rules=rows,
        topics=_group_by_topic(rows),
        fired=fired,
        days=days,
        cluster_count=len(clusters),
        with_only_srvr=list_clusters_with_only_srvr(visible),
        unheard=build_unheard_notice(request),
        may_hide_rules=not visible.permissions.sees_everything,
        may_hide_routes=may_hide_routes(visible),
        only_route=only_route if only_route and suggest_sending_critical(only_route) else None,
        what_it_gets=describe_route_after_name(only_route) if only_route else "",
        sources=Sources(config),
        changeable=rule_options(),
        may_change=may_change_rules(request),
        off_reason=config.saved.rule_off_reason if visible.permissions.may_configure else "",
        unused=[(name, why, stamp_of(config, name)) for name, why in unused.items() if name.startswith(RULE_PREFIXES)],
        states=_STATES,
        wanted=wanted,
        wanted_state=wanted_state,
        editor=editor,
    )


def may_hide_routes(visible: Visible) -> bool:
    return not (visible.permissions.sees_every_cluster and visible.policy.receivers)


def list_clusters_with_only_srvr(visible: Visible) -> list[str]:
    return [name for name in visible.clusters.names() if do_all_refuse_mntr(visible.unfiltered.ensemble.latest(name))]


def _group_by_topic(rows: Iterable[RuleRow]) -> dict[str, list[tuple[RuleRow, str]]]:
    """Return the rows of each topic, with their few words."""
    row_by_id = {row.id: row for row in rows}
    topics = {
        topic: [(row_by_id[rule], words) for rule, words in words_by_rule.items() if rule in row_by_id]
        for topic, words_by_rule in read_topics().items()
    }
    topics[_ZNODE_TOPIC] = [(row, "") for row in row_by_id.values() if row.section]
    return topics
