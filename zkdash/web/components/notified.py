"""Texts about notifications and silences: who was notified, who will be next, and what is silenced."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace

from zkdash.alerts.causes import IncidentGroup
from zkdash.alerts.current import ExpectedNotification
from zkdash.alerts.deliveries import Delivery, DeliveryState, Notification, NotificationState
from zkdash.alerts.incidents import STATE_RULES, ClusterNames, Incident
from zkdash.alerts.queries import DeliveryProgress
from zkdash.alerts.silences import Matchers, Silence
from zkdash.common.clock import now_ms
from zkdash.common.words import count, listed
from zkdash.config.alerts import AlertConfig
from zkdash.web.core import Dashboard
from zkdash.web.core.reader import Reader
from zkdash.web.core.words import TEXTS, rule_words
from zkdash.zookeeper.facts import ClusterFacts
from zkdash.zookeeper.states import Severity

_SENT_WORDS = TEXTS["sent"]


@dataclass(frozen=True, slots=True)
class NotificationLine:
    """A text about a notification, shown with the time `at` (UTC ms).

    `bad` means that it needs attention, `ahead` that it hasn't been sent yet.
    """

    route: str
    text: str
    at: int | None = None
    bad: bool = False
    ahead: bool = False


def notification_line(
    notification: Notification, arrival: DeliveryProgress | None, *, is_open: bool = True
) -> NotificationLine:
    """Describe a route's notification of an incident. `arrival` is the delivery state of its newest message."""
    route = notification.route
    if notification.state is NotificationState.SKIPPED:
        return NotificationLine(route, f"{route} wasn't notified: {notification.why or 'it resolved before'}")
    if arrival is not None and arrival.state is not DeliveryState.SENT:
        return _not_delivered(route, arrival.state, tried=arrival.tried, is_open=is_open)
    sent_at = arrival.sent_at if arrival is not None else None
    if notification.resolved_told_at is not None:
        text = f"{route} was notified that it resolved"
        return NotificationLine(route, text, sent_at or notification.resolved_told_at)
    if notification.last_told_at is not None and not notification.group_id:
        return NotificationLine(route, f"{route} will be notified when it resolves")
    if notification.last_told_at is not None:
        again = notification.told_at is not None and notification.last_told_at > notification.told_at
        flapping = notification.flapping_told_at == notification.last_told_at
        word = "notified that it's flapping" if flapping else "notified again" if again else "notified"
        return NotificationLine(route, f"{route} was {word}", sent_at or notification.last_told_at)
    why = f": {notification.why}" if notification.why else ""
    if notification.state is NotificationState.WAITING:
        return NotificationLine(route, f"{route} hasn't been notified yet{why}")
    return NotificationLine(route, f"{route} wasn't notified{why}", bad=is_open)


def _not_delivered(
    route: str, state: DeliveryState, *, tried: bool, is_open: bool = True, error: str = ""
) -> NotificationLine:
    why = f": {error}" if error else ""
    match state:
        case DeliveryState.PENDING if not tried:
            return NotificationLine(route, f"notifying {route}")
        case DeliveryState.PENDING:
            return NotificationLine(route, f"{route} hasn't accepted the message yet{why}", bad=True)
        case DeliveryState.FAILED:
            return NotificationLine(route, f"{route} couldn't be notified{why}", bad=True)
    return NotificationLine(route, f"{route} wasn't notified: the message was dropped", bad=is_open)


def delivery_line(delivery: Delivery) -> NotificationLine:
    """Describe a single message, and what the receiver answered if it refused it."""
    if delivery.state is DeliveryState.SENT:
        return NotificationLine(delivery.route, f"{delivery.route} {_SENT_WORDS[delivery.kind]}", delivery.sent_at)
    line = _not_delivered(delivery.route, delivery.state, tried=delivery.tries > 0, error=delivery.last_error)
    return replace(line, at=delivery.created_at)


def lines_of_group(
    incidents: Collection[Incident],
    notifications: Mapping[int, Iterable[Notification]],
    progress: Mapping[tuple[int, str], DeliveryProgress],
    expected: Iterable[ExpectedNotification] = (),
) -> tuple[NotificationLine, ...]:
    """Return one line for each route that incidents with the same cause go to.

    It describes the first notification that was sent. If there is none yet, it says when one is `expected`, and for
    which rule if that isn't one of these incidents. Lines that need attention come first, then those of routes that
    were notified.
    """
    by_route: dict[str, tuple[bool, NotificationLine]] = {}
    for incident in incidents:
        for notification in notifications.get(incident.id, ()):
            sent = notification.last_told_at is not None
            if notification.route not in by_route or (sent and not by_route[notification.route][0]):
                line = notification_line(
                    notification, progress.get((incident.id, notification.route)), is_open=incident.is_open
                )
                by_route[notification.route] = sent, line
    for coming in expected:
        sent, known = by_route.get(coming.route, (False, None))
        if not sent and (known is None or not known.bad):
            other = all(incident.rule != coming.rule for incident in incidents)
            about = f" of “{rule_words(coming.rule)}”" if other else ""
            text = f"If this lasts, {coming.route} will be notified{about} at about"
            by_route[coming.route] = False, NotificationLine(coming.route, text, coming.at, ahead=True)
    lines = (line for _, line in by_route.values())
    return tuple(sorted(lines, key=lambda line: (not line.bad, line.at is None, line.ahead)))


@dataclass(frozen=True, slots=True)
class Attention:
    """The alerts of a cluster, for its page and its row on the overview.

    `groups` are the open incidents by cause, worst first. `notified` describes the notifications of the first group,
    and `next` its next escalation if nobody acknowledges it. `silence` covers the whole cluster, `partly` only some
    of its incidents. `silenced_until` is the end of either (UTC ms), if known. `worsens`: a critical incident will open
    soon if nothing changes.
    """

    groups: tuple[IncidentGroup, ...] = ()
    notified: tuple[NotificationLine, ...] = ()
    next: NotificationLine | None = None
    silence: Silence | None = None
    silenced_until: int | None = None
    partly: Silence | None = None
    worsens: bool = False

    @property
    def summary(self) -> tuple[NotificationLine, str]:
        """The line to show where there's room for only one, and what to add after its time."""
        first, others = self.notified[0], len(self.notified) - 1
        reached = next((line for line in self.notified if line.at and not line.bad and not line.ahead), None)
        if first.bad and reached is not None:
            return replace(reached, bad=True), f", but {first.route} wasn't"
        return first, f" and {others} more" if others else ""

    @property
    def group(self) -> IncidentGroup | None:
        return self.groups[0] if self.groups else None

    @property
    def alert(self) -> Incident | None:
        """The incident to show for a connected cluster: the worst firing one, else a flapping one.

        Firing incidents about a lost session don't count, because they resolve as soon as there is a session.
        """
        candidates = (
            incident
            for group in self.groups
            for incident in group.incidents
            if incident.severity is not Severity.INFO and not (incident.firing and incident.rule in STATE_RULES)
        )
        return min(candidates, key=lambda incident: (not incident.firing, incident.severity.rank), default=None)

    @property
    def opened_at(self) -> int | None:
        """The time (UTC ms) when the worst open incident started."""
        return self.group.first.opened_at if self.group else None

    @property
    def waiting(self) -> tuple[Incident, ...]:
        """The incidents to acknowledge, one per cause."""
        return tuple(one for group in self.groups if (one := group.unacknowledged) is not None)

    @property
    def waits(self) -> bool:
        """Whether there are incidents to acknowledge and the cluster isn't silenced."""
        return bool(self.waiting) and self.silence is None

    @property
    def is_silenced(self) -> bool:
        """Whether a silence covers the cluster or a part of it."""
        return self.silence is not None or self.partly is not None

    @property
    def unacknowledged(self) -> Incident | None:
        """The incident to acknowledge. Acknowledging it covers its whole group."""
        return self.group.unacknowledged if self.group else None

    @property
    def acknowledged(self) -> Incident | None:
        """The incident that shows who acknowledged the group, if the whole group is acknowledged."""
        if self.group is None or self.unacknowledged is not None:
            return None
        return next((one for one in self.group.incidents if one.acknowledged_at is not None), None)


def attention(dashboard: Dashboard, cluster: str, now: int) -> Attention:
    """Return a cluster's alerts, without informational incidents. Pages show them after `word_attention`."""
    alerts, routes = dashboard.alerts.current(cluster), dashboard.config.alerts
    whole, partly = alerts.silence, None if alerts.silence else next(iter(alerts.partly), None)
    silence = whole or partly
    until = silence.until(now) if silence else None
    groups = tuple(group for group in alerts.groups if group.first.severity is not Severity.INFO)
    if not groups:
        return Attention(silence=whole, silenced_until=until, partly=partly, worsens=alerts.worsens)
    notified: dict[int, list[Notification]] = {}
    for notification in alerts.notifications:
        notified.setdefault(notification.incident_id, []).append(notification)
    return Attention(
        groups,
        lines_of_group(groups[0].incidents, notified, alerts.progress, alerts.expected_of(groups[0])),
        _next(groups[0], notified, {route.name: route for route in routes}, now),
        whole,
        until,
        partly,
        alerts.worsens,
    )


def word_attention(alerts: Attention, reader: Reader) -> Attention:
    """Return a cluster's alerts without what the reader may not see."""
    groups = tuple(IncidentGroup(tuple(map(reader.word_incident, group.incidents))) for group in alerts.groups)
    silence = _without_hidden_reason(alerts.silence, reader)
    partly = _without_hidden_reason(alerts.partly, reader)
    return replace(alerts, groups=groups, silence=silence, partly=partly)


def _without_hidden_reason(silence: Silence | None, reader: Reader) -> Silence | None:
    if silence is None or reader.may_read_text(silence.reason, silence.matchers.clusters):
        return silence
    return replace(silence, reason="")


def _next(
    group: IncidentGroup, notified: Mapping[int, Iterable[Notification]], routes: Mapping[str, AlertConfig], now: int
) -> NotificationLine | None:
    """Return the next escalation, with its time, if nobody acknowledges the incidents."""
    notices = (notice for incident in group.incidents for notice in notified.get(incident.id, ()))
    sent = [(notice.told_at, notice) for notice in notices if notice.told_at is not None]
    waiting = {
        incident.id
        for incident in group.incidents
        if incident.acknowledged_at is None and incident.flapping_since is None
    }
    known = {(notice.route, notice.incident_id) for _, notice in sent}
    escalations = []
    for told_at, notice in sent:
        route = routes.get(notice.route)
        if route is None or route.escalate_after_s is None or notice.escalated_at is not None or notice.muted:
            continue
        at = told_at + round(route.escalate_after_s * 1000)
        if at > now and notice.incident_id in waiting and (route.escalate_to, notice.incident_id) not in known:
            escalations.append((at, route.escalate_to))
    if not escalations:
        return None
    at, name = min(escalations)
    return NotificationLine(name, f"{name} follows unless somebody acknowledges by", at)


class AttentionCache:
    """Caches the Attention of each cluster until its alerts change."""

    def __init__(self, dashboard: Dashboard) -> None:
        self._dashboard = dashboard
        self._known: dict[str, Attention] = {}

    def of(self, cluster: str) -> Attention:
        """Return a cluster's Attention, from the cache if possible."""
        if cluster not in self._known:
            self._known[cluster] = attention(self._dashboard, cluster, now_ms())
        return self._known[cluster]

    def forget(self, clusters: Iterable[str]) -> None:
        """Remove these clusters from the cache."""
        for cluster in clusters:
            self._known.pop(cluster, None)


def silence_preview(matchers: Matchers, clusters: Iterable[ClusterFacts], dashboard: Dashboard) -> str:
    """Describe the clusters and open incidents that a silence would cover now: "Silences 1 cluster, 2 open incidents.".

    Limits to rules, severities or servers are appended: "…, 1 open incident: only its rule never-connected.". So is
    the limit if other clusters on the same servers aren't covered.
    """
    labels = {cluster.name: cluster.label for cluster in clusters}
    names = ClusterNames(lambda name: labels.get(name, name), dashboard.clusters.together)
    covered = [name for name, label in labels.items() if matchers.covers(name, label)]
    if not covered:
        return "No cluster matches."
    incidents = {
        incident.id
        for name in covered
        for group in dashboard.alerts.current(name).groups
        for incident in group.incidents
        if matchers.match(incident, names)
    }
    limits = ", ".join(
        f"{singular if len(patterns) == 1 else plural} {listed(patterns)}"
        for singular, plural, patterns in (
            ("rule", "rules", matchers.rules),
            ("severity", "severities", matchers.severities),
            ("server", "servers", matchers.subjects),
        )
        if patterns and "*" not in patterns
    )
    only = f": only {'its' if len(covered) == 1 else 'their'} {limits}" if limits else ""
    is_shared = any(name not in covered for path in covered for name in names.together(path))
    shared = " Incidents that also affect other clusters on the same servers aren't silenced." if is_shared else ""
    return f"Silences {count(len(covered), 'cluster')}, {count(len(incidents), 'open incident')}{only}.{shared}"
