"""What the alert history shows, as written in its URL."""

from __future__ import annotations

import enum
from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import Any

from aiohttp import web
from multidict import MultiDict

from zkdash.alerts.incidents import Incident
from zkdash.common.events import Severity
from zkdash.config.rules import ZNODE_RULE
from zkdash.store.incidents import IncidentFilter
from zkdash.web.core.query import Query
from zkdash.web.core.time_range import CUSTOM_RANGE, TimelineQuery, floor_to_second, parse_timeline_query
from zkdash.web.core.urls import url_for, with_query

_DEFAULT_RANGE = "7d"
_RANGE_PARAMETERS = ("range", "from", "to")
_ZNODE_PREFIX = f"{ZNODE_RULE}:"


class AlertState(enum.StrEnum):
    OPEN = "open"
    OVER = "over"


class Order(enum.StrEnum):
    """The column by which the rankings are sorted."""

    ALERTS = "alerts"
    NOTIFIED = "notified"


def name_rule(alert: Incident) -> str:
    """Return the value of `rule` that selects an alert's own rule: "server-down", or "znode:NAME"."""
    if alert.rule == ZNODE_RULE and alert.subject:
        return _ZNODE_PREFIX + alert.subject.partition(" ")[0]
    return alert.rule


@dataclass(frozen=True, slots=True, kw_only=True)
class HistoryFilter:
    """An empty filter matches all. `before` is the id at which the page begins."""

    period: TimelineQuery
    clusters: tuple[str, ...] = ()
    rules: tuple[str, ...] = ()
    severities: tuple[Severity, ...] = ()
    state: AlertState | None = None
    order: Order = Order.ALERTS
    before: int | None = None

    @property
    def is_narrowed(self) -> bool:
        return bool(self.clusters or self.rules or self.severities or self.state)

    def matches_rule(self, alert: Incident) -> bool:
        return not self.rules or alert.rule in self.rules or name_rule(alert) in self.rules

    def matches_clusters(self, clusters: Iterable[str]) -> bool:
        return not self.clusters or any(cluster in self.clusters for cluster in clusters)

    def matches_severity_and_state(self, alert: Incident) -> bool:
        has_state = self.state is None or alert.is_open == (self.state is AlertState.OPEN)
        return has_state and (not self.severities or alert.severity in self.severities)

    def to_incident_filter(self, now: int) -> IncidentFilter:
        znode_rules = [rule.removeprefix(_ZNODE_PREFIX) for rule in self.rules if rule.startswith(_ZNODE_PREFIX)]
        return IncidentFilter(
            clusters=self.clusters,
            rules=self.rules,
            named_rules=tuple((ZNODE_RULE, name) for name in znode_rules),
            severities=self.severities,
            is_open=None if self.state is None else self.state is AlertState.OPEN,
            since=self.period.since(now),
            until=self.period.end,
            before=self.before,
        )

    def parameters(self) -> dict[str, object]:
        """Return the query parameters of the first page, without defaults."""
        return {
            **({} if self.period.range == _DEFAULT_RANGE else self.period.range_parameters()),
            "cluster": list(self.clusters),
            "rule": list(self.rules),
            "severity": [str(severity) for severity in self.severities],
            "state": self.state,
            "sort": None if self.order is Order.ALERTS else self.order,
        }

    def url(self, *, before: int | None = None, **changes: Any) -> str:
        return with_query(url_for("/alerts/history"), {**replace(self, **changes).parameters(), "before": before})

    def list_moves(self, now: int) -> dict[str, str]:
        """Return the URLs that move the range by half its length. There is no later one if it reaches the present."""
        since = self.period.since(now)
        until = self.period.until(now)
        step_ms = (until - since) // 2

        def move(by_ms: int) -> str:
            start = floor_to_second(max(since + by_ms, 0))
            end = floor_to_second(until + by_ms)
            return self.url(period=TimelineQuery(CUSTOM_RANGE, start, end if end < now else None))

        return {"earlier": move(-step_ms), "later": move(step_ms) if until < now else ""}


def parse_history_filter(request: web.Request, now: int) -> tuple[HistoryFilter, dict[str, str]]:
    """Return the filter, and what is wrong with a time range that it ignores. Raises 400 for other mistakes."""
    query = Query(request, (*_RANGE_PARAMETERS, "cluster", "rule", "severity", "state", "sort", "before"))
    typed_range = MultiDict({name: query.text(name) for name in _RANGE_PARAMETERS if query.text(name)})
    period, problems = parse_timeline_query(typed_range, _DEFAULT_RANGE)
    if period.since(now) > now:
        problems["from"] = "The start is in the future."

    history_filter = HistoryFilter(
        period=TimelineQuery(_DEFAULT_RANGE) if problems else period,
        clusters=tuple(dict.fromkeys(query.texts("cluster"))),
        rules=tuple(dict.fromkeys(query.texts("rule"))),
        severities=tuple(query.choices("severity", Severity)),
        state=query.choice("state", AlertState),
        order=query.choice("sort", Order) or Order.ALERTS,
        before=query.integer("before"),
    )
    return history_filter, problems
