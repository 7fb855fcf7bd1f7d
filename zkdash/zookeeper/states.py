"""The connection state machine, and the status of writes. Pure.

The states are ZooKeeper's client states as named by kazoo and asab. kazoo's client doesn't report LOST during an
outage, nor its initial state. Therefore the machine also processes the end of the negotiated session
timeout and the session id of every new connection.

Whether the cluster accepts writes is a separate status. `write_checks.py` determines it by sending a `sync`, and by
opening and closing a session.
"""

from __future__ import annotations

import enum
from dataclasses import dataclass, replace

from zkdash.common.words import as_sentence, capitalised


class State(enum.StrEnum):
    """A client's connection state."""

    CONNECTED = "CONNECTED"
    SUSPENDED = "SUSPENDED"
    LOST = "LOST"


"""The messages on the bus that announce a cluster's new state."""


class Cause(enum.StrEnum):
    """The cause of a state, as shown in the event log and the API."""

    STARTING = "starting"
    CONNECTED = "connected"
    RECONNECTED = "reconnected"
    CONNECTION_LOST = "connection-lost"
    SESSION_TIMEOUT = "session-timeout"
    SESSION_EXPIRED = "session-expired"
    NEW_SESSION = "new-session"
    NEVER_CONNECTED = "never-connected"
    NO_ANSWER = "no-answer"
    AUTH_FAILED = "auth-failed"
    STOPPED = "stopped"
    FIRING = "firing"
    """For a rule: its condition is true."""
    RESOLVED = "resolved"
    """For a rule: its condition is no longer true."""
    APPLICATION = "application"
    """For an application in the cluster: the reason says what happened."""


CAUSE_WORDS = {
    Cause.STARTING: "zkdash started watching it",
    Cause.CONNECTED: "a server opened a new session",
    Cause.RECONNECTED: "reconnected in the same session",
    Cause.CONNECTION_LOST: "the connection broke",
    Cause.SESSION_TIMEOUT: "zkdash couldn't reconnect within the session timeout",
    Cause.SESSION_EXPIRED: "the session had expired on the servers",
    Cause.NEW_SESSION: "the previous session had ended unnoticed",
    Cause.NEVER_CONNECTED: "zkdash couldn't connect",
    Cause.NO_ANSWER: "zkdash hasn't been able to connect for 60 s",
    Cause.AUTH_FAILED: "the servers denied access",
    Cause.STOPPED: "zkdash stopped watching it",
    Cause.FIRING: "a rule fires",
    Cause.RESOLVED: "a rule has resolved",
    Cause.APPLICATION: "an application has changed",
}


def explain(cause: Cause, reason: str) -> str:
    """Combine a cause and its reason into a sentence: "The connection broke: refused by zk1:2181."."""
    words = CAUSE_WORDS[cause]
    if cause in (Cause.FIRING, Cause.RESOLVED, Cause.APPLICATION) and reason:
        sentence = as_sentence(reason)
        return sentence if sentence.endswith((".", "!", "?")) else f"{sentence}."
    if cause is Cause.STARTING and reason:
        return f"{reason.rstrip('.')}."  # it explains why there is no connection yet
    if cause is Cause.STOPPED:
        reason = ""  # it would only repeat the cause
    return f"{capitalised(words)}{': ' if reason else ''}{reason.rstrip('.')}."


class Severity(enum.StrEnum):
    """The severity of a rule, worst first."""

    CRITICAL = "critical"
    WARNING = "warning"
    INFO = "info"

    @property
    def rank(self) -> int:
        """The place in this order: 0 is the worst."""
        return list(Severity).index(self)


class EventKind(enum.StrEnum):
    """The type of an event."""

    STATE = "state"
    """A transition from one state to another."""

    NOTICE = "notice"
    """Information about the current state without a transition: never-connected, a late session-expired."""

    RULE = "rule"
    """A monitoring rule fires or resolves, according to the cause."""

    APPLICATION = "application"
    """Something happened to an application in the cluster: for example, a member left or the leader changed."""


class Diagnosis(enum.StrEnum):
    """Why no server accepts a session. If the servers differ, the first of these counts."""

    TLS_MISMATCH = "tls mismatch"
    NOT_ZOOKEEPER = "not zookeeper"
    NOT_SERVING = "not serving"


def signed(session: int | None) -> int | None:
    """Convert a session id to a signed 64-bit integer, as used on the wire and in databases."""
    return None if session is None else (session + (1 << 63)) % (1 << 64) - (1 << 63)


@dataclass(frozen=True, slots=True)
class Observation:
    """An event of a cluster that hasn't been written to the event log yet.

    `at` is UTC ms; `lasted_ms` is how long the previous state lasted, from a monotonic clock. A transition has
    `to_state`, and `from_state` unless it's the first since zkdash started watching (None: unknown). A notice has
    neither. `session_id` is ZooKeeper's 64-bit id, signed as on the wire; `server` is "host:port" of the
    session's current or last server.

    For a rule, `rule` is its name, `subject` the affected server ("host:port", empty for the whole cluster), and
    `reason` contains the value, the limit, the start time, and what to check next. For an application, `subject` is its
    type and path. When zkdash starts watching a cluster, `subject` lists the configured servers.

    The `reason` of a rule or an application is worded for receivers of notifications. People read it as it's worded for
    them from `reason_phrases`, a `Sentence` as JSON.
    """

    cluster: str
    at: int
    kind: EventKind
    cause: Cause
    from_state: State | None = None
    to_state: State | None = None
    session_id: int | None = None
    server: str | None = None
    lasted_ms: int | None = None
    reason: str = ""
    rule: str = ""
    subject: str = ""
    severity: Severity | None = None
    reason_phrases: str = ""
    diagnosis: Diagnosis | None = None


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
    """The session has ended, and zkdash opens a new one on another server. This isn't an outage.

    zkdash has left its server, or the next server doesn't know a session that can't have expired yet: a local one.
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


def step(status: ConnectionStatus | None, signal: Signal) -> tuple[ConnectionStatus | None, tuple[Observation, ...]]:
    """Apply a signal. Return the new status and the resulting observations in order.

    The caller adds the cluster and time. The status is None until the cluster is watched, which only Started changes.
    There is never a transition from a state to itself, so LOST is never reported twice in a row.
    """
    if status is None:
        return _start() if isinstance(signal, Started) else (None, ())
    if status.cause is Cause.STOPPED:
        return status, ()
    match signal:
        case Started():
            return status, ()
        case Connected():
            return _connected(status, signal)
        case Dropped(reason):
            if status.state is not State.CONNECTED:
                return replace(status, reason=reason, diagnosis=None), ()
            return _move(status, State.SUSPENDED, Cause.CONNECTION_LOST, reason)
        case SwitchedServer():
            return replace(status, session_id=None), ()
        case Unreachable(reason, diagnosis) if status.state is State.CONNECTED:
            return _move(status, State.SUSPENDED, Cause.CONNECTION_LOST, reason, diagnosis)
        case Unreachable(reason, diagnosis):
            return replace(status, reason=reason, diagnosis=diagnosis), ()
        case NoAnswer():
            return _no_answer(status)
        case TimeoutPassed():
            return _timeout_passed(status)
        case Expired(server):
            return _expired(status, server)
        case AuthFailed(reason):
            if status.state is not State.LOST:
                return _move(status, State.LOST, Cause.AUTH_FAILED, reason)
            if status.cause is Cause.AUTH_FAILED:
                return replace(status, reason=reason, diagnosis=None), ()
            return _notice(replace(status, cause=Cause.AUTH_FAILED, reason=reason, diagnosis=None), Cause.AUTH_FAILED)
        case Stopped():
            if status.state is State.LOST:
                return replace(status, cause=Cause.STOPPED), ()
            return _move(status, State.LOST, Cause.STOPPED, "zkdash stopped watching")


def _start() -> tuple[ConnectionStatus, tuple[Observation, ...]]:
    status = ConnectionStatus()
    return status, (_observed(status, EventKind.STATE, Cause.STARTING, None, State.LOST),)


def _connected(status: ConnectionStatus, signal: Connected) -> tuple[ConnectionStatus, tuple[Observation, ...]]:
    same_session = signal.session_id == status.session_id
    steps: tuple[Observation, ...] = ()
    if status.state is State.CONNECTED and (same_session or status.session_id is None):
        return replace(status, session_id=signal.session_id, server=signal.server), ()
    if status.state is not State.LOST and not same_session and status.session_id is not None:
        # The session was replaced without an expiry message, so report the missed LOST before CONNECTED.
        status, steps = _move(status, State.LOST, Cause.NEW_SESSION, "the server gave another session")
    cause = Cause.RECONNECTED if same_session else Cause.CONNECTED
    status = replace(status, session_id=signal.session_id, server=signal.server)
    after, observations = _move(status, State.CONNECTED, cause, "")
    return after, steps + observations


def _no_answer(status: ConnectionStatus) -> tuple[ConnectionStatus | None, tuple[Observation, ...]]:
    """Report an outage after a minute, even if the session timeout is longer."""
    if status.state is State.SUSPENDED and status.cause is not Cause.NO_ANSWER:
        return _notice(replace(status, cause=Cause.NO_ANSWER), Cause.NO_ANSWER)
    return _timeout_passed(status) if status.cause is Cause.STARTING else (status, ())


def _timeout_passed(status: ConnectionStatus) -> tuple[ConnectionStatus, tuple[Observation, ...]]:
    if status.state is State.SUSPENDED:
        return _move(status, State.LOST, Cause.SESSION_TIMEOUT, status.reason, status.diagnosis)
    if status.cause is Cause.STARTING:
        return _notice(replace(status, cause=Cause.NEVER_CONNECTED), Cause.NEVER_CONNECTED)
    return status, ()


def _expired(status: ConnectionStatus, server: str) -> tuple[ConnectionStatus, tuple[Observation, ...]]:
    reason = f"{server} says that the session has expired"
    if status.state is not State.LOST:
        after, observations = _move(status, State.LOST, Cause.SESSION_EXPIRED, reason)
        return replace(after, session_id=None), observations
    if status.session_id is None:
        return status, ()
    after, observations = _notice(replace(status, reason=reason, diagnosis=None), Cause.SESSION_EXPIRED)
    return replace(after, session_id=None), observations


def _move(
    status: ConnectionStatus, to: State, cause: Cause, reason: str, diagnosis: Diagnosis | None = None
) -> tuple[ConnectionStatus, tuple[Observation, ...]]:
    after = replace(status, state=to, cause=cause, reason=reason, diagnosis=diagnosis)
    return after, (_observed(after, EventKind.STATE, cause, status.state, to),)


def _notice(status: ConnectionStatus, cause: Cause) -> tuple[ConnectionStatus, tuple[Observation, ...]]:
    return status, (_observed(status, EventKind.NOTICE, cause),)


def _observed(
    status: ConnectionStatus, kind: EventKind, cause: Cause, before: State | None = None, to: State | None = None
) -> Observation:
    """Return an observation without its cluster and time."""
    return Observation(
        "",
        0,
        kind,
        cause,
        before,
        to,
        status.session_id,
        status.server,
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
        return CheckStatus(True, at, latency_ms)

    def unanswered(self, since: int) -> CheckStatus:
        """Return the check's new status after several unanswered requests, the first of them sent at `since`."""
        return replace(self, answered=False, unanswered_since=self.unanswered_since or since, reason="")

    def unknown(self, reason: str = "") -> CheckStatus:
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
        since = [check.unanswered_since for check in (self.sync, self.commits) if check.unanswered_since is not None]
        return min(since, default=None)


NOT_CHECKED = WriteStatus()
