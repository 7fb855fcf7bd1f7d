"""Count the alerts of a time range, and rank their rules and clusters."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from zkdash.alerts.queries import AlikeIncidents
from zkdash.common.priority import in_slices
from zkdash.features.alerts.history_filter import HistoryFilter, Order, name_rule
from zkdash.web.core.visibility import VisibleAlerts

_UNFOLDED_ROWS = 4


@dataclass(frozen=True, slots=True)
class Tally:
    """`alerts` includes relapses. The other two count a flapping alert once, when it opens.

    Of `unknown` alerts, the deliveries have been deleted, so more than `notified` may have reached a receiver.
    """

    alerts: int = 0
    notified: int = 0
    unknown: int = 0


@dataclass(frozen=True, slots=True)
class Ranking:
    """Tallies by rule or by cluster, highest first. An alert that several folded clusters share is once in `rest`."""

    top: Mapping[str, Tally]
    folded: Mapping[str, Tally]
    rest: Tally
    highest: int


@dataclass(frozen=True, slots=True, kw_only=True)
class HistoryCounts:
    """The alerts that fired in the range, and the relapses in it. Each ranking follows all filters but its own."""

    total: int
    matching: int
    earlier: int
    """The matching alerts that fired before the range and lasted into it. They are listed, but only relapses count."""
    relapses: Mapping[int, int]
    """Those of the matching alerts that had any, by id."""
    rules: Ranking
    clusters: Ranking
    rule_choices: Sequence[str]
    cluster_choices: Sequence[str]


async def read_counts(
    alerts: VisibleAlerts, wanted: HistoryFilter, *, now: int, deliveries_since: int, only_matching: bool
) -> HistoryCounts:
    """With `only_matching`, nothing outside the filter is counted. Raises StoreUnavailable."""
    since = wanted.period.since(now)
    counted = await alerts.count_alike(since, wanted.period.end, split_at=deliveries_since)

    total = matching = earlier = 0
    relapses: dict[int, int] = {}
    by_rule: dict[str, list[AlikeIncidents]] = defaultdict(list)
    by_cluster: dict[str, list[AlikeIncidents]] = defaultdict(list)
    rule_choices = set(wanted.rules)
    cluster_choices = set(wanted.clusters)
    async for each in in_slices(counted):
        clusters = alerts.list_affected_clusters(each.model)
        has_kind = wanted.matches_severity_and_state(each.model)
        is_in_rules = has_kind and wanted.matches_clusters(clusters)
        is_in_clusters = has_kind and wanted.matches_rule(each.model)
        is_matching = is_in_rules and is_in_clusters
        if only_matching and not is_matching:
            continue

        rule_choices.add(name_rule(each.model))
        cluster_choices.update(clusters)
        if each.model.opened_at < since:
            earlier += each.number if is_matching else 0
            if not each.relapses:
                continue
            each = replace(each, number=0)

        total += each.number + each.relapses
        matching += each.number + each.relapses if is_matching else 0
        if is_matching and each.relapses:
            relapses[each.model.id] = each.relapses
        if is_in_rules:
            by_rule[name_rule(each.model)].append(each)
        if is_in_clusters:
            for cluster in clusters:
                by_cluster[cluster].append(each)

    return HistoryCounts(
        total=total,
        matching=matching,
        earlier=earlier,
        relapses=relapses,
        rules=await _rank(by_rule, chosen=wanted.rules, order=wanted.order, deliveries_since=deliveries_since),
        clusters=await _rank(by_cluster, chosen=wanted.clusters, order=wanted.order, deliveries_since=deliveries_since),
        rule_choices=sorted(rule_choices),
        cluster_choices=sorted(cluster_choices),
    )


async def _rank(
    alerts_by_name: Mapping[str, Sequence[AlikeIncidents]],
    *,
    chosen: Collection[str],
    order: Order,
    deliveries_since: int,
) -> Ranking:
    """The `chosen` rows are never folded, and nor is a single one."""
    tallies = {name: _add_up(alerts_by_name[name], deliveries_since) async for name in in_slices(list(alerts_by_name))}

    def measure(name: str) -> int:
        return tallies[name].notified if order is Order.NOTIFIED else tallies[name].alerts

    names = sorted(tallies, key=lambda name: (-measure(name), -tallies[name].alerts, name))
    folded = {name: tallies[name] for name in names[_UNFOLDED_ROWS:] if name not in chosen}
    if len(folded) == 1:
        folded = {}

    folded_alerts: dict[int, AlikeIncidents] = {}
    async for name in in_slices(list(folded)):
        folded_alerts |= {id(each): each for each in alerts_by_name[name]}
    return Ranking(
        top={name: tallies[name] for name in names if name not in folded},
        folded=folded,
        rest=_add_up(folded_alerts.values(), deliveries_since),
        highest=max(map(measure, names), default=0),
    )


def _add_up(counted: Iterable[AlikeIncidents], deliveries_since: int) -> Tally:
    alerts = notified = unknown = 0
    for each in counted:
        alerts += each.number + each.relapses
        if each.routes:
            notified += each.number
        elif each.model.opened_at < deliveries_since:
            unknown += each.number
    return Tally(alerts, notified, unknown)
