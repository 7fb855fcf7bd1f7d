"""Who led an ensemble in a time range, and which elections it had. Pure. Times are UTC ms."""

from collections.abc import Sequence
from dataclasses import dataclass

from zkdash.ensemble.server_states import ServerState, ServerStateChange
from zkdash.status.blindness import RECONNECT_GRACE_MS
from zkdash.status.down_periods import MAX_ELECTION_MS
from zkdash.status.uptime import Period
from zkdash.web.components.chronology import list_elections

MAX_ROLE_CHANGES = 600
"""No more than the newest so many are read. An election usually has two or three."""
_WRITING_ROLES = (ServerState.LEADER, ServerState.STANDALONE)


@dataclass(frozen=True, slots=True, kw_only=True)
class Leadership:
    leader_changes: Sequence[ServerStateChange] = ()
    """Those to the leader's role, oldest first."""
    leader: str = ""
    """The last one that zkdash saw by the end of the range."""
    elections: Sequence[ServerStateChange] = ()
    may_have_more: bool = False
    has_undated_election: bool = False
    """Whether one happened in a monitoring gap that reaches beyond the range."""
    is_standalone: bool = False
    silence: ServerStateChange | None = None
    """How the leader or the only server fell silent, unless it was replaced, or turned out to have served others."""

    def has_same_epoch_across(self, period: Period) -> bool:
        """Each election begins a new epoch."""
        if not self.leader_changes:
            return False
        first, last = self.leader_changes[0], self.leader_changes[-1]
        is_seen_on_both_sides = first.at <= period.start < last.at and last.at >= period.end - RECONNECT_GRACE_MS
        return is_seen_on_both_sides and bool(first.epoch) and first.epoch == last.epoch


def find_leadership(changes: Sequence[ServerStateChange], window: Period, monitored: Sequence[Period]) -> Leadership:
    """`changes` are in order: each server's last one before the window, and those to and from a role that writes.

    They reach MAX_ELECTION_MS beyond the window, because clients wait from a leader's failure until the next one leads.
    """
    leader_changes = [change for change in changes if change.now is ServerState.LEADER]
    all_elections = list_elections(leader_changes, window.start)
    failures = [change for change in changes if change.was in _WRITING_ROLES and change.now.fails]

    elections, undated = [], []
    for election in all_elections:
        if _was_found_after_gap(election, window, monitored):
            undated.append(election)
        elif _find_start(election, failures) < window.end:
            elections.append(election)

    silences = (each for each in failures if _is_unexplained_silence(each, changes, all_elections, window))
    states = {change.now for change in changes}
    return Leadership(
        leader_changes=leader_changes,
        leader=next((change.server for change in reversed(leader_changes) if change.at <= window.end), ""),
        elections=elections,
        may_have_more=len(changes) >= MAX_ROLE_CHANGES,
        has_undated_election=bool(undated),
        is_standalone=not leader_changes and ServerState.STANDALONE in states | {change.was for change in changes},
        silence=next(silences, None),
    )


def _was_found_after_gap(election: ServerStateChange, window: Period, monitored: Sequence[Period]) -> bool:
    """Return whether zkdash found the new leader after a gap that isn't wholly within the window."""
    if not monitored:
        return True
    watched_since = monitored[0].start
    may_be_older = election.was is None or watched_since > window.start
    if may_be_older and election.at <= watched_since + RECONNECT_GRACE_MS:
        return election.was is not ServerState.FOLLOWER and election.was is not ServerState.NOT_SERVING
    return election.was is None and election.at > window.end


def _find_start(election: ServerStateChange, failures: Sequence[ServerStateChange]) -> int:
    """Return when the former leader failed, if that was just before."""
    starts = (each.began_at for each in failures if election.at - MAX_ELECTION_MS <= each.began_at <= election.at)
    return min(election.began_at, *starts, election.at)


def _is_unexplained_silence(
    failure: ServerStateChange,
    changes: Sequence[ServerStateChange],
    elections: Sequence[ServerStateChange],
    window: Period,
) -> bool:
    """A frozen leader holds up all writes, though it may thaw before any session or check has timed out."""
    if failure.now is not ServerState.SILENT or not window.start - MAX_ELECTION_MS < failure.began_at < window.end:
        return False
    successor = next((each for each in changes if each.at > failure.at and each.now in _WRITING_ROLES), None)
    if successor is None:
        return True
    return successor.began_at > window.start and not successor.kept_serving and successor not in elections
