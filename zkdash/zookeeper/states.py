"""The connection state machine, and the status of writes. Pure.

The states are ZooKeeper's client states as named by kazoo and asab. kazoo's client doesn't report LOST during an
outage, nor its initial state. Therefore the machine also processes the end of the negotiated session
timeout and the session id of every new connection.

Whether the cluster accepts writes is a separate status. `write_checks.py` determines it by sending a `sync`, and by
opening and closing a session.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import NamedTuple

from zkdash.common.events import Cause, Diagnosis, EventKind, Observation, State
from zkdash.common.events import Severity as Severity  # the path that extensions use


def signed(session_id: int | None) -> int | None:
    """Convert a session id to a signed 64-bit integer, as used on the wire and in databases."""
    if session_id is None:
        return None
    return (session_id + (1 << 63)) % (1 << 64) - (1 << 63)


@dataclass(frozen=True, slots=True)
class Started:
    """zkdash starts watching the cluster."""


@dataclass(frozen=True, slots=True)
class Connected:
    """A server has accepted the session `session_id` and all credentials."""

    session_id: int
    server: str


@dataclass(frozen=True, slots=True)
class Dropped:
    """The connection broke, or nothing was received for two thirds of the session timeout."""

    reason: str


@dataclass(frozen=True, slots=True)
class SwitchedServer:
    """zkdash connects again, and may get a new session. This isn't an outage.

    zkdash has left its server or changed its credentials, or the next server doesn't know a session that can't have
    expired yet: a local one, or any session of ClickHouse Keeper.
    """


@dataclass(frozen=True, slots=True)
class Unreachable:
    """Every server was tried once, and none accepted a session."""

    reason: str
    diagnosis: Diagnosis | None = None


@dataclass(frozen=True, slots=True)
class NoAnswer:
    """For a minute, every server was tried repeatedly, and none accepted a session."""


@dataclass(frozen=True, slots=True)
class TimeoutPassed:
    """The negotiated session timeout has passed without a connection."""


@dataclass(frozen=True, slots=True)
class Expired:
    """A server reported that the session has expired."""

    server: str


@dataclass(frozen=True, slots=True)
class AuthFailed:
    """A server rejected the credentials."""

    reason: str


@dataclass(frozen=True, slots=True)
class Stopped:
    """zkdash stops watching the cluster. Later signals are ignored."""


Signal = (
    Started
    | Connected
    | Dropped
    | SwitchedServer
    | Unreachable
    | NoAnswer
    | TimeoutPassed
    | Expired
    | AuthFailed
    | Stopped
)


@dataclass(frozen=True, slots=True)
class ClusterStatus:
    """The current status of a cluster's connection.

    `since` is UTC ms; `server` is "host:port" of the session's current or last server; `session_timeout_s` is the
    negotiated timeout, or the requested one before the first session. `missing_path` is the configured path if it
    doesn't exist; empty if it exists or if that's unknown.
    """

    state: State
    cause: Cause
    since: int
    session_id: int | None
    server: str | None
    reason: str
    session_timeout_s: float
    missing_path: str = ""
    diagnosis: Diagnosis | None = None


@dataclass(frozen=True, slots=True)
class ConnectionStatus:
    """The status of a cluster's connection. This is the state machine's entire state."""

    state: State = State.LOST
    cause: Cause = Cause.STARTING
    session_id: int | None = None
    server: str | None = None
    reason: str = ""
    diagnosis: Diagnosis | None = None


class StepResult(NamedTuple):
    """The status after a signal, and what is to be reported, in order. The observations lack their cluster and time."""

    status: ConnectionStatus
    observations: tuple[Observation, ...] = ()


def step(status: ConnectionStatus | None, signal: Signal) -> tuple[ConnectionStatus | None, tuple[Observation, ...]]:
    """Apply a signal. Return the new status and the resulting observations in order.

    The caller adds the cluster and time. The status is None until the cluster is watched, which only Started changes.
    There is never a transition from a state to itself, so LOST is never reported twice in a row.
    """
    if status is None:
        return _on_started() if isinstance(signal, Started) else (None, ())
    if status.cause is Cause.STOPPED:
        return StepResult(status)

    match signal:
        case Started():
            return StepResult(status)
        case Connected():
            return _on_connected(status, signal)
        case Dropped(reason):
            return _on_disconnected(status, reason, diagnosis=None)
        case Unreachable(reason, diagnosis):
            return _on_disconnected(status, reason, diagnosis)
        case SwitchedServer():
            return StepResult(replace(status, session_id=None))
        case NoAnswer():
            return _on_no_answer(status)
        case TimeoutPassed():
            return _on_timeout_passed(status)
        case Expired(server):
            return _on_expired(status, server)
        case AuthFailed(reason):
            return _on_auth_failed(status, reason)
        case Stopped():
            return _on_stopped(status)


def _on_started() -> StepResult:
    status = ConnectionStatus()
    first_transition = _to_observation(status, EventKind.STATE, Cause.STARTING)
    return StepResult(status, (replace(first_transition, to_state=State.LOST),))


def _on_connected(status: ConnectionStatus, signal: Connected) -> StepResult:
    is_same_session = signal.session_id == status.session_id
    replaces_session = status.session_id is not None and not is_same_session
    if status.state is State.CONNECTED and not replaces_session:
        return StepResult(replace(status, session_id=signal.session_id, server=signal.server))

    missed_loss: tuple[Observation, ...] = ()
    if replaces_session and status.state is not State.LOST:
        # The session was replaced without an expiry message, so report the missed LOST before CONNECTED.
        status, missed_loss = _change_state(status, State.LOST, Cause.NEW_SESSION, "the server issued a new one")

    status = replace(status, session_id=signal.session_id, server=signal.server)
    cause = Cause.RECONNECTED if is_same_session else Cause.CONNECTED
    connected = _change_state(status, State.CONNECTED, cause, reason="")
    return StepResult(connected.status, missed_loss + connected.observations)


def _on_disconnected(status: ConnectionStatus, reason: str, diagnosis: Diagnosis | None) -> StepResult:
    if status.state is State.CONNECTED:
        return _change_state(status, State.SUSPENDED, Cause.CONNECTION_LOST, reason, diagnosis=diagnosis)
    return StepResult(replace(status, reason=reason, diagnosis=diagnosis))


def _on_no_answer(status: ConnectionStatus) -> StepResult:
    """Report an outage after a minute, even if the session timeout is longer."""
    if status.state is State.SUSPENDED and status.cause is not Cause.NO_ANSWER:
        return _report_notice(replace(status, cause=Cause.NO_ANSWER), Cause.NO_ANSWER)
    if status.cause is Cause.STARTING:
        return _on_timeout_passed(status)
    return StepResult(status)


def _on_timeout_passed(status: ConnectionStatus) -> StepResult:
    if status.state is State.SUSPENDED:
        return _change_state(status, State.LOST, Cause.SESSION_TIMEOUT, status.reason, diagnosis=status.diagnosis)
    if status.cause is Cause.STARTING:
        return _report_notice(replace(status, cause=Cause.NEVER_CONNECTED), Cause.NEVER_CONNECTED)
    return StepResult(status)


def _on_expired(status: ConnectionStatus, server: str) -> StepResult:
    reason = f"session expired (reported by {server})"
    if status.state is not State.LOST:
        result = _change_state(status, State.LOST, Cause.SESSION_EXPIRED, reason)
    elif status.session_id is not None:
        result = _report_notice(replace(status, reason=reason, diagnosis=None), Cause.SESSION_EXPIRED)
    else:
        return StepResult(status)

    # Only the observation still names the expired session.
    return StepResult(replace(result.status, session_id=None), result.observations)


def _on_auth_failed(status: ConnectionStatus, reason: str) -> StepResult:
    if status.state is not State.LOST:
        return _change_state(status, State.LOST, Cause.AUTH_FAILED, reason, diagnosis=Diagnosis.ACCESS_DENIED)

    denied = replace(status, cause=Cause.AUTH_FAILED, reason=reason, diagnosis=Diagnosis.ACCESS_DENIED)
    if status.cause is Cause.AUTH_FAILED:
        return StepResult(denied)  # it has been reported
    return _report_notice(denied, Cause.AUTH_FAILED)


def _on_stopped(status: ConnectionStatus) -> StepResult:
    if status.state is State.LOST:
        return StepResult(replace(status, cause=Cause.STOPPED))
    return _change_state(status, State.LOST, Cause.STOPPED, "monitoring stopped")


def _change_state(
    status: ConnectionStatus, to_state: State, cause: Cause, reason: str, *, diagnosis: Diagnosis | None = None
) -> StepResult:
    new_status = replace(status, state=to_state, cause=cause, reason=reason, diagnosis=diagnosis)
    transition = _to_observation(new_status, EventKind.STATE, cause)
    return StepResult(new_status, (replace(transition, from_state=status.state, to_state=to_state),))


def _report_notice(status: ConnectionStatus, cause: Cause) -> StepResult:
    return StepResult(status, (_to_observation(status, EventKind.NOTICE, cause),))


def _to_observation(status: ConnectionStatus, kind: EventKind, cause: Cause) -> Observation:
    """Return an observation without its cluster and time."""
    return Observation(
        cluster="",
        at=0,
        kind=kind,
        cause=cause,
        session_id=status.session_id,
        server=status.server,
        reason=status.reason,
        diagnosis=status.diagnosis,
    )


@dataclass(frozen=True, slots=True)
class CheckStatus:
    """The status of one write check. Times are UTC milliseconds.

    `answered` is False if several servers in a row haven't answered, and None if unknown; `reason` then says why.
    `confirmed_at` and `latency_ms` belong to the last answer. `unanswered_since` is when the first unanswered request
    was sent.
    """

    answered: bool | None = None
    confirmed_at: int | None = None
    latency_ms: float | None = None
    unanswered_since: int | None = None
    reason: str = ""
    is_switched_off: bool = False

    def confirmed(self, at: int, latency_ms: float) -> CheckStatus:
        """Return the check's new status after a server has answered."""
        return CheckStatus(answered=True, confirmed_at=at, latency_ms=latency_ms)

    def unanswered(self, since: int) -> CheckStatus:
        """Return the check's new status after several unanswered requests, the first of them sent at `since`."""
        return replace(self, answered=False, unanswered_since=self.unanswered_since or since, reason="")

    def as_unknown(self, reason: str = "") -> CheckStatus:
        """Return the check's new status when it's unknown whether writes work, for example without a connection."""
        return replace(self, answered=None, unanswered_since=None, reason=reason)


@dataclass(frozen=True, slots=True)
class WriteStatus:
    """The status of both write checks.

    `sync` waits for the leader to process requests. An answer doesn't prove a quorum: a leader whose followers have
    frozen answers until it notices, after syncLimit * tickTime. `commits` waits until a quorum has written a
    transaction to disk.
    """

    sync: CheckStatus = CheckStatus()
    commits: CheckStatus = CheckStatus()

    @property
    def stuck_since(self) -> int | None:
        """The time (UTC ms) when writes got stuck; None if they aren't stuck, or if that's unknown."""
        start_times = [
            check.unanswered_since for check in (self.sync, self.commits) if check.unanswered_since is not None
        ]
        return min(start_times, default=None)


NOT_CHECKED = WriteStatus()
