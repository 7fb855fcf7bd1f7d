"""Collect the evidence for a time in which zkdash's session wasn't connected. All raise StoreUnavailable."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Protocol

from zkdash.alerts.service import AlertService
from zkdash.apps.service import ApplicationService
from zkdash.common.events import Cause, EventKind, State
from zkdash.config import Config
from zkdash.ensemble.service import EnsembleService
from zkdash.history import HistoryService
from zkdash.history.state_log import ServerStateLog
from zkdash.status.application_causes import ReadExpiries
from zkdash.status.blindness import BlindPeriods
from zkdash.status.evidence import (
    EVIDENCE_MARGIN_MS,
    FAILURE_DETECTION_MS,
    RESTART_DETECTION_MS,
    Evidence,
    summarize_servers,
)
from zkdash.status.maintenance import Maintenance, list_maintenance
from zkdash.store import Store
from zkdash.store.deliveries import was_any_alert_delivered
from zkdash.timeline.events import Event
from zkdash.timeline.service import EventService
from zkdash.zookeeper.facts import ClusterFacts, Clusters

SIMULTANEOUS_OUTAGE_MS = 10_000
"""Clusters whose outages start within this time of each other count as affected together."""
METRIC_REPORTED_WITH_UPTIME = "cnt_fsynctime"
"""The uptime has no long history, but this metric has. Servers report both since version 3.6, in the same answer."""
MAX_EVENTS_SEARCHED = 100
"""How many events of a cluster are searched in each direction for the start and end of an outage."""
MAX_EVIDENCE_EVENTS = 1_000
METRICS_WINDOW_MS = 2 * 60_000
"""How long before and after an outage the servers' metrics are looked up."""


class Sources(Protocol):
    """The services that provide the evidence."""

    config: Config
    store: Store
    events: EventService
    alerts: AlertService
    apps: ApplicationService
    ensemble: EnsembleService
    server_states: ServerStateLog
    history: HistoryService
    blind_periods: BlindPeriods
    read_expiries: ReadExpiries

    @property
    def clusters(self) -> Clusters: ...


async def read_maintenance(
    sources: Sources, clusters: Collection[str], since: int, until: int
) -> dict[str, list[Maintenance]]:
    """Return the planned maintenance of each cluster that overlaps a window (UTC ms)."""
    silences = await sources.alerts.find_maintenance_since(since)
    identities = {cluster: sources.alerts.names.list_identities(cluster) for cluster in clusters}
    return list_maintenance(silences, identities, since, until)


async def add_other_clusters(sources: Sources, evidence: Evidence) -> Evidence:
    """Return the evidence with what happened to the clusters of all other ensembles at the same time."""
    ensemble_by_cluster = {}
    for name in sources.clusters.names():
        on_same_ensemble = sources.clusters.on_same_ensemble(name)
        if evidence.transitions[0].cluster not in on_same_ensemble:
            ensemble_by_cluster[name] = on_same_ensemble[0]
    evidence = await _add_states_of_clusters(sources.events, evidence, ensemble_by_cluster)
    if not evidence.affects_all_ensembles:
        return evidence
    was_delivered = await sources.store.read(was_any_alert_delivered, evidence.start, evidence.until)
    return replace(evidence, was_alert_delivered=was_delivered)


async def _add_states_of_clusters(
    events: EventService, evidence: Evidence, ensemble_by_cluster: Mapping[str, str]
) -> Evidence:
    """Return the evidence with the states of these clusters at the start of the outage."""
    since = evidence.start - SIMULTANEOUS_OUTAGE_MS
    until = evidence.start + SIMULTANEOUS_OUTAGE_MS
    lanes = await events.lanes(list(ensemble_by_cluster), since, evidence.start)

    connected = []
    disconnected = []
    for name in ensemble_by_cluster:
        states = [segment.state for segment in lanes[name]]
        if State.CONNECTED in states:
            connected.append(name)
        elif states and states[-1] is not None:
            disconnected.append(name)

    limit = MAX_EVIDENCE_EVENTS * len(connected)  # or in a mass failure, some clusters would seem unaffected
    transitions = await events.find(clusters=connected, states=list(State), since=since, until=until, limit=limit)
    affected = {event.cluster for event in transitions if event.from_state is State.CONNECTED}
    return replace(
        evidence,
        other_clusters={name: ensemble_by_cluster[name] for name in connected},
        also_affected=tuple(sorted(affected)),
        already_disconnected=tuple(sorted(disconnected)),
    )


async def read_own_evidence(sources: Sources, event: Event, now: int) -> Evidence | None:
    """Return what the cluster's own session and servers show about the outage of an event; None if it's in none."""
    transitions = await read_outage_transitions(sources.events, event)
    if not transitions:
        return None

    evidence = Evidence(tuple(transitions), now=now)
    since = evidence.start - EVIDENCE_MARGIN_MS
    until = evidence.until + EVIDENCE_MARGIN_MS
    cluster = event.cluster
    newest_first = await sources.events.find(clusters=[cluster], since=since, until=until, limit=MAX_EVIDENCE_EVENTS)
    changes = await sources.server_states.between(cluster, since, until)
    if transitions[0].has_new_addresses:  # what was seen of the former servers proves nothing about these
        changes = [change for change in changes if change.at >= evidence.start]
        newest_first = [each for each in newest_first if each.id >= transitions[0].id and not each.is_unwatched]
    status = sources.ensemble.latest(cluster)

    evidence = replace(
        evidence,
        changes=tuple(changes),
        rule_events=tuple(candidate for candidate in reversed(newest_first) if candidate.kind is EventKind.RULE),
        notices=tuple(notice for notice in reversed(newest_first) if notice.kind is EventKind.NOTICE),
        earlier_disconnects=tuple(
            each.at for each in newest_first if each.cause is Cause.CONNECTION_LOST and each.at < evidence.start
        ),
        is_probed_often=_is_probed_often(sources.clusters.get(cluster)),
        current_observers=frozenset() if status is None else status.verdict.non_voters,
        was_blind=await sources.blind_periods.covers(evidence.start, evidence.until),
    )
    if not _needs_uptimes(evidence):
        return evidence
    return replace(
        evidence, servers_with_uptime=await _read_servers_with_uptime_around(sources.history, cluster, evidence)
    )


def _needs_uptimes(evidence: Evidence) -> bool:
    """They only rule out the restart of a server that seems to have served throughout."""
    if evidence.awaits_probes:
        return False
    return any(server.was_reached and not server.has_failed for server in summarize_servers(evidence))


async def read_outage_transitions(events: EventService, event: Event) -> list[Event]:
    """Return the transitions of the outage that an event belongs to, oldest first.

    They start with the one that ended CONNECTED, or with the start of watching, and end with the next CONNECTED. A
    restart of zkdash meanwhile doesn't end it, but new addresses do.
    """
    if event.kind is not EventKind.STATE:
        transition = None if event.about is None else await events.get(event.about)
        if transition is None or transition.kind is not EventKind.STATE:
            return []
        event = transition

    earlier_events = await events.find(clusters=[event.cluster], before=event.id + 1, limit=MAX_EVENTS_SEARCHED)
    later_events = await events.find(clusters=[event.cluster], after=event.id, limit=MAX_EVENTS_SEARCHED)
    if event.to_state is State.CONNECTED:
        earlier_events = [earlier for earlier in earlier_events if earlier.id != event.id]
        later_events = [event]

    beginning = _take_back_to_disconnect(earlier_events)
    if not beginning:
        return []
    transitions = beginning + _take_until_reconnect(later_events)

    # Watching starts in LOST. That's an outage only if a notice says that no server answered in the session timeout.
    first, *others = transitions
    is_first_attempt = first.cause is Cause.STARTING and (not others or others[0].to_state is State.CONNECTED)
    has_read_its_notice = any(later.about == first.id for later in later_events)
    if is_first_attempt and not has_read_its_notice and not await events.find_notices_about(first.id):
        return []
    return transitions


def _take_back_to_disconnect(newest_first: Sequence[Event]) -> list[Event]:
    """Return the transitions since the cluster was last connected, oldest first."""
    transitions: list[Event] = []
    for event in newest_first:
        if event.kind is not EventKind.STATE:
            continue
        stopped_while_connected = event.cause is Cause.STOPPED and event.from_state is State.CONNECTED
        if stopped_while_connected or event.to_state is State.CONNECTED:
            break
        transitions.insert(0, event)
        if event.has_new_addresses:
            break
    return transitions


def _take_until_reconnect(oldest_first: Sequence[Event]) -> list[Event]:
    """Return the transitions up to and including the first one to CONNECTED."""
    transitions = []
    for event in oldest_first:
        if event.kind is not EventKind.STATE:
            continue
        if event.has_new_addresses:
            break
        transitions.append(event)
        if event.to_state is State.CONNECTED:
            break
    return transitions


def _is_probed_often(cluster: ClusterFacts | None) -> bool:
    if cluster is None:
        return False
    interval_ms = 1000 * cluster.config.probe_every_s
    full_interval_ms = 1000 * cluster.config.probe_full_every_s
    return 2 * interval_ms <= FAILURE_DETECTION_MS and full_interval_ms < RESTART_DETECTION_MS


async def _read_servers_with_uptime_around(history: HistoryService, cluster: str, outage: Evidence) -> frozenset[str]:
    before = await _read_servers_with_uptime(history, cluster, outage.start - METRICS_WINDOW_MS)
    after = await _read_servers_with_uptime(history, cluster, outage.end or outage.start)
    return before & after


async def _read_servers_with_uptime(history: HistoryService, cluster: str, since: int) -> frozenset[str]:
    """Return the servers that reported their uptime shortly after a time (UTC ms)."""
    recorded = await history.series(cluster, None, [METRIC_REPORTED_WITH_UPTIME], since, since + METRICS_WINDOW_MS, 1)
    return frozenset(server for (server, _metric), buckets in recorded.series.items() if any(buckets))
