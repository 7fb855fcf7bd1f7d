"""Read the facts for the verdict on a time range, as far as a reader may see them. Times are UTC ms."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace

import orjson

from zkdash.alerts.incidents import Incident
from zkdash.common.clock import now_ms
from zkdash.common.events import Severity
from zkdash.common.paths import to_relative_path
from zkdash.common.spans import MINUTE_MS
from zkdash.common.words import capitalise
from zkdash.ensemble.server_states import ServerState, ServerStateChange
from zkdash.features.sessions.service import SessionService
from zkdash.features.sessions.verdict import LossKind
from zkdash.features.sessions.views import find_visibility
from zkdash.features.timeline import queries
from zkdash.features.timeline.latency import read_latency
from zkdash.features.timeline.leadership import MAX_ROLE_CHANGES, find_leadership
from zkdash.features.timeline.queries import RangeQuery, RangeRows
from zkdash.features.timeline.retrospect import MAX_HARMLESS_GAP_MS, Retrospect, RowOutcome, has_long_gap, judge_range
from zkdash.features.timeline.retrospect_facts import (
    KINDS_CAUSED_BY_ZOOKEEPER,
    Expiries,
    Facts,
    SimilarRecords,
    SlownessAlert,
)
from zkdash.rules.catalog import incident_types
from zkdash.rules.probes import WINDOW_MS
from zkdash.rules.rule import CauseGroup
from zkdash.status.down_periods import MAX_ELECTION_MS
from zkdash.status.rows import outage_from_row
from zkdash.status.uptime import Period, intersect_periods
from zkdash.store.incidents import IncidentFilter
from zkdash.store.rows import Row, from_row
from zkdash.timeline.wording import MAX_FIRING_DELAY_MS
from zkdash.web.components.down_periods import read_down_periods
from zkdash.web.core.time_range import TimelineQuery
from zkdash.web.core.urls import with_query
from zkdash.web.core.visibility import Visible
from zkdash.web.core.words import format_alert_name
from zkdash.znodes.reader import ClusterReader

JUST_BEFORE_MS = 2 * MINUTE_MS
MAX_SLOWNESS_ALERTS = 20
MAX_LOSSES_OF_TEAM = 100


async def read_retrospect(
    visible: Visible, sessions: SessionService, cluster: ClusterReader, period: TimelineQuery
) -> Retrospect:
    """Return the verdict on a visible cluster. Raises StoreUnavailable."""
    dashboard, name, now = visible.unfiltered, cluster.name, now_ms()
    window = Period(min(period.since(now), now), min(period.until(now), now))
    margin_ms = 2 * MAX_HARMLESS_GAP_MS
    watched = await dashboard.outages.read_monitored(name, window.start - margin_ms, window.end + margin_ms)
    monitored = intersect_periods([window], watched or ())

    query = _build_query(name, window, now)
    rows = await dashboard.store.read(queries.read_range, query, dashboard.events.cluster_log.find_shared_rows([name]))
    changes = sorted([*rows.last_changes, *rows.role_changes], key=lambda row: (row["at"], row["id"]))
    down_servers, silent_servers = _list_servers(rows, ServerState.DOWN), _list_servers(rows, ServerState.SILENT)

    facts = Facts(
        cluster=name,
        window=window,
        now=now,
        monitored=monitored,
        has_long_gap=has_long_gap(window, watched or (), now),
        may_lack_records=watched is None or visible.outages.is_incomplete,
        records=[
            SimilarRecords(outage_from_row(row), int(row["number"])) for row in rows.records if not row["ended_before"]
        ],
        just_before=[outage_from_row(row) for row in rows.records if row["ended_before"]],
        down_servers=down_servers,
        silent_servers=[each for each in silent_servers if each not in down_servers],
        leadership=find_leadership([from_row(ServerStateChange, row) for row in changes], window, monitored),
        expiries=Expiries(
            count_by_kind=await _count_expiries(visible, cluster, query, rows.losses),
            visibility=find_visibility(visible, sessions, cluster),
            is_for_team=visible.clusters.team_paths(name) is not None,
            evidence=_link_to_losses(cluster, period, rows.losses),
        ),
        latency=await read_latency(dashboard.history, rows.stored_servers, window, cluster.config.probe_full_every_s),
        slowness_alerts=await _read_slowness_alerts(visible, query) if rows.slowness else (),
        range_parameters=period.range_parameters(),
    )
    found = judge_range(facts)

    is_one_of_many = len({*down_servers, *silent_servers}) == 1 and len(rows.stops) > 2
    may_have_lacked_majority = bool(silent_servers) and not is_one_of_many
    if found.outages.outcome is RowOutcome.FINE and may_have_lacked_majority:  # this takes much longer to read
        return judge_range(replace(facts, without_majority=await _read_times_without_majority(visible, name, window)))
    return found


async def _read_times_without_majority(visible: Visible, cluster: str, window: Period) -> list[Period]:
    wider = Period(window.start - MAX_ELECTION_MS, min(window.end + MAX_ELECTION_MS, now_ms()))
    lanes = await visible.events.lanes([cluster], wider.start, wider.end)
    periods = await read_down_periods(visible.unfiltered, lanes, {}, wider, reaches_present=False)
    times = [time for period in periods.get(cluster, ()) for time in period.without_majority]
    return [time for time in times if time.start < window.end and time.end > window.start]


def _build_query(cluster: str, window: Period, now: int) -> RangeQuery:
    if window.start == window.end:  # the range lies in the future, so what is going on now isn't in it
        window = Period(0, 0)
    return RangeQuery(
        cluster=cluster,
        since=window.start,
        until=window.end,
        now=now,
        records_since=window.start - JUST_BEFORE_MS,
        changes_until=window.end + MAX_ELECTION_MS,
        max_changes=MAX_ROLE_CHANGES,
        alerts_until=window.end + MAX_FIRING_DELAY_MS,
        slowness_rules=tuple(rule for rule, kind in incident_types().items() if kind.cause is CauseGroup.SLOWNESS),
    )


def _list_servers(rows: RangeRows, state: ServerState) -> list[str]:
    return sorted({row["server"] for row in (*rows.last_changes, *rows.stops, *rows.silences) if row["now"] == state})


# Expired sessions


async def _count_expiries(
    visible: Visible, cluster: ClusterReader, query: RangeQuery, rows: Sequence[Row]
) -> Counter[LossKind]:
    counts = Counter({LossKind(row["kind"]): int(row["number"]) for row in rows})
    del counts[LossKind.NOT_CLOSED]
    team = visible.clusters.team_paths(cluster.name)
    if team is None:
        return counts

    kinds_of_clients = counts.keys() - set(KINDS_CAUSED_BY_ZOOKEEPER)
    own = Counter({kind: number for kind, number in counts.items() if kind not in kinds_of_clients})
    if not kinds_of_clients or not team:
        return own

    dashboard = visible.unfiltered
    paths = [cluster.config.path.rstrip("/") + path for path in team]
    shared = dashboard.events.cluster_log.find_shared_rows([cluster.name])
    losses = await dashboard.store.read(queries.find_losses_below, query, shared, paths=paths, limit=MAX_LOSSES_OF_TEAM)
    for row in losses:
        if row["kind"] in kinds_of_clients:
            own[LossKind(row["kind"])] += sum(_has_znode_below(each, paths) for each in orjson.loads(row["sessions"]))
    return +own


def _has_znode_below(session: Row, roots: Sequence[str]) -> bool:
    return any(to_relative_path(path, root) is not None for path in session["paths"] for root in roots)


def _link_to_losses(cluster: ClusterReader, period: TimelineQuery, rows: Sequence[Row]) -> str:
    if not cluster.may_see_clients():
        return with_query("/timeline", {"view": "sessions", "cluster": cluster.name, **period.range_parameters()})
    last_id = max((row["last_id"] for row in rows), default=0)
    return with_query(f"/clusters/{cluster.name}/losses", {"before": None if period.end is None else last_id + 1})


# Alerts about slowness


async def _read_slowness_alerts(visible: Visible, query: RangeQuery) -> list[SlownessAlert]:
    """Return the warnings and critical alerts whose condition held in the range, newest first."""
    filters = IncidentFilter(
        clusters=(query.cluster,),
        rules=query.slowness_rules,
        severities=(Severity.WARNING, Severity.CRITICAL),
        since=query.since,
        until=query.alerts_until,
    )
    alerts = await visible.alerts.find_incidents(filters, MAX_SLOWNESS_ALERTS)
    return [
        SlownessAlert(alert.id, capitalise(format_alert_name(alert)), alert.began_at)
        for alert in alerts
        if alert.began_at < query.until and _find_end_of_slowness(alert) >= query.since
    ]


def _find_end_of_slowness(alert: Incident) -> float:
    """A rule that looks back keeps firing for five minutes after the last pause or stall."""
    if alert.resolved_at is None:
        return float("inf")
    if incident_types()[alert.rule].looks_back:
        return max(alert.resolved_at - WINDOW_MS, alert.opened_at)
    return alert.resolved_at
