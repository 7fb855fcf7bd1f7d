"""Let a chat hear of an outage once, although `no-leader` and the loss of the session both report it. Pure functions.

The loss inhibits `no-leader`, so suppressing it would end reminders and escalation. It counts as sent instead.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from zkdash.alerts.candidates import NEVER, Candidate
from zkdash.alerts.causes import JOIN_WINDOW_MS, get_group_key
from zkdash.alerts.deliveries import DeliveryKind, NotificationState
from zkdash.alerts.incidents import CLUSTER_IS_GONE, NO_LEADER, ClusterLookup


def count_known_losses_as_sent(candidates: Sequence[Candidate], lookup: ClusterLookup) -> list[Candidate]:
    """Return the candidates. A loss that a recent message about `no-leader` stands for has that `shared_message_id`."""
    no_leader_by_cause = {get_group_key(each.incident, lookup): each for each in candidates if _is_sent_no_leader(each)}

    def share_message(candidate: Candidate) -> Candidate:
        loss = candidate.incident
        is_outage = loss.is_open and loss.inhibits_others and not candidate.notification.escalation
        no_leader = no_leader_by_cause.get(get_group_key(loss, lookup)) if is_outage else None
        if no_leader is None or no_leader.incident.is_flapping != loss.is_flapping:  # their ends would differ
            return candidate

        sent = no_leader.notification
        if candidate.has_come_back and loss.last_seen_at <= (sent.last_told_at or 0) + JOIN_WINDOW_MS:
            return candidate.with_notification(level=loss.level, last_told_at=sent.last_told_at, flapping_told_at=None)

        is_new = _is_unsent(candidate) and not loss.is_flapping
        if not is_new or loss.opened_at > (sent.told_at or 0) + JOIN_WINDOW_MS:
            return candidate
        notification = replace(sent, id=candidate.notification.id, incident_id=loss.id)
        return replace(candidate, notification=notification, shared_message_id=sent.group_id)

    return [share_message(candidate) for candidate in candidates]


def keep_ends_together(candidates: Sequence[Candidate], lookup: ClusterLookup) -> list[Candidate]:
    """Let the end of `no-leader` wait while its clusters are lost, and the end of a loss while they have no leader.

    That also holds if its own rule is firing again: "Recurred" would be the last word in the newer outage.
    """
    losses = [each.incident for each in candidates if each.incident.is_open and each.incident.inhibits_others]
    no_leaders = [each.incident for each in candidates if _is_sent_no_leader(each)]
    lost = {cluster for each in losses for cluster in lookup.affected_clusters(each)}
    leaderless = {cluster for each in no_leaders for cluster in lookup.affected_clusters(each)}

    def must_wait(candidate: Candidate) -> bool:
        end = candidate.incident
        is_end_of_relapse = candidate.kind_to_send is DeliveryKind.FLAPPING and end.is_between_relapses
        is_end = candidate.kind_to_send is DeliveryKind.RESOLVED and not end.is_unwatched
        if not is_end and not is_end_of_relapse:
            return False
        if end.rule == NO_LEADER:
            return lost.issuperset(lookup.affected_clusters(end))
        return end.rule in CLUSTER_IS_GONE and leaderless.issuperset(lookup.affected_clusters(end))

    return [each.postpone_until(NEVER, "the outage isn't over") if must_wait(each) else each for each in candidates]


def _is_sent_no_leader(candidate: Candidate) -> bool:
    """Return whether the route knows that there is no leader now."""
    incident = candidate.incident
    is_firing = incident.rule == NO_LEADER and incident.is_open and incident.firing
    return is_firing and candidate.is_notified and not candidate.has_come_back


def _is_unsent(candidate: Candidate) -> bool:
    return candidate.notification.state is NotificationState.WAITING and candidate.notification.told_at is None
