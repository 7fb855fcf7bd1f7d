"""Admin commands: which ones zkdash may send, their answers, and the reasons for failures. Pure.

`commands.py` sends them to AdminServer or as four-letter words, and `pacing.py` decides how often.
`stats.py` parses a server's status and metrics, `answers.py` its lists of connections, ephemeral znodes and watches,
and `sessions.py` what it says about sessions.
Nothing here uses Python's `re`, which can take minutes for a few kB while no other thread runs.
"""

from __future__ import annotations

import enum
import ssl
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from zkdash.common import describe_local_shortage
from zkdash.common.events import Diagnosis
from zkdash.zookeeper import TLS_FAILURE_PREFIX
from zkdash.zookeeper.admin.whitelist import advise_on_whitelist

ADMIN_SERVER = "admin.enableServer=true"


class Command(enum.Enum):
    """The allowed commands: (four-letter word, AdminServer's name); "" if that interface doesn't support it.

    `crst`, `srst`, `stmk`, `reset`, `stat_reset`, `set_trace_mask`, `snapshot`, `restore` and others change
    something; `initial_configuration` and `envi` may contain passwords. Only numbers are read from `conf`.
    """

    SRVR = ("srvr", "server_stats")
    MNTR = ("mntr", "monitor")
    CONF = ("conf", "configuration")
    CONS = ("cons", "connections")
    DUMP = ("dump", "dump")
    WCHP = ("wchp", "watches_by_path")
    VOTING_VIEW = ("", "voting_view")
    LEADER = ("", "leader")
    ZABSTATE = ("", "zabstate")
    HASH = ("", "hash")
    LAST_SNAPSHOT = ("", "last_snapshot")
    DIRS = ("", "dirs")

    @property
    def word(self) -> str:
        """The four-letter word, or "" if there is none."""
        word, _admin_name = self.value
        return word

    @property
    def admin_name(self) -> str:
        """The name in AdminServer."""
        _word, admin_name = self.value
        return admin_name

    @property
    def title(self) -> str:
        """The display name."""
        return self.word or self.admin_name


EXPENSIVE_COMMANDS = {Command.CONS, Command.DUMP, Command.WCHP}
"""These make the server walk through its data, so probes may not send them."""


class Transport(enum.StrEnum):
    """The interface that returned an answer."""

    ADMIN = "AdminServer"
    WORD = "four-letter word"


@dataclass(frozen=True, slots=True)
class CommandTarget:
    """A server that can receive commands. `name` is its display name; `host`, `port` and `ip` are its client address.

    `admin` is the URL of its AdminServer's commands, or "" if there is none. If that URL is `guessed`, its answers must
    first confirm that it belongs to a server with this client port. `tls` creates the context for the client port if it
    uses TLS.
    """

    name: str
    host: str
    port: int
    ip: str
    admin: str = ""
    guessed: bool = True
    tls: Callable[[], ssl.SSLContext] | None = field(default=None, compare=False, repr=False)


@dataclass(frozen=True, slots=True)
class Members:
    """The servers of a cluster. `unknown` lists those that can't receive commands, each with the reason."""

    targets: tuple[CommandTarget, ...]
    unknown: tuple[tuple[str, str], ...] = ()


@dataclass(frozen=True, slots=True)
class CommandAnswer:
    """A server's answer: JSON from AdminServer, text from a four-letter word. `at` is UTC ms."""

    server: str
    command: Command
    transport: Transport
    body: bytes = field(repr=False)
    at: int
    discarded_bytes: int = 0
    """What had arrived from AdminServer before zkdash gave up on it and sent the four-letter word."""

    @property
    def received_bytes(self) -> int:
        return len(self.body) + self.discarded_bytes


@dataclass(frozen=True, slots=True)
class CommandFailure:
    """The reason why a server didn't answer a command.

    Any one of the `settings` would allow it: ADMIN_SERVER, or the advice on which words to add to the whitelist.
    """

    server: str
    command: Command
    kind: FailureReason
    reason: str
    settings: tuple[str, ...] = ()
    is_port_closed: bool = False
    refuses_word: bool = False
    """Whether the server answered that the word isn't allowed, whatever became of the request to its AdminServer."""
    is_probe_timeout: bool = False
    is_tls_failure: bool = False
    received_bytes: int = 0
    admin_attempt: str = field(default="", compare=False)
    """See AdminServerUnreachable."""

    @property
    def is_cut_off(self) -> bool:
        """Whether the server was working on its response, but that was too large or took too long."""
        is_running = self.received_bytes > 0 or self.refuses_word  # a frozen server times out, too
        return self.kind is FailureReason.TOO_LARGE or (self.kind is FailureReason.SILENT and is_running)


@dataclass(slots=True)
class ByteCounter:
    """Counts what arrives of a response, so that it's known even if the request fails or is cancelled."""

    received_bytes: int = 0


class PathLoad(NamedTuple):
    """The requests below a top-level znode since the server started, and the bytes that they read and wrote.

    Each server counts its own reads, but the writes of all servers.
    """

    reads: float = 0.0
    writes: float = 0.0
    read_bytes: float = 0.0
    written_bytes: float = 0.0


def to_command_failure(
    target: CommandTarget, command: Command, failures: Sequence[CommandError], received_bytes: int = 0
) -> CommandFailure:
    """Combine the errors of all transports into one failure.

    It has the type of the last error, unless another transport works and its response was only too late or too large.
    """
    kinds = {failure.kind for failure in failures}
    kind = failures[-1].kind if failures else FailureReason.NO_ADMIN_SERVER
    reasons = [failure.reason for failure in reversed(failures)] or ["no AdminServer is configured"]
    has_timed_out = FailureReason.SILENT in kinds or any(isinstance(failure, LateAnswer) for failure in failures)

    helpful_settings: list[str] = []
    if kind in NO_ANSWER_FAILURES or kind is FailureReason.NOT_SERVING:
        reasons = reasons[:1]  # that of the last transport says it all
    elif has_timed_out:
        kind = FailureReason.SILENT  # it may answer the next time, even if the other transport is turned off
    elif FailureReason.TOO_LARGE in kinds:
        kind = FailureReason.TOO_LARGE
    else:
        if FailureReason.NOT_ALLOWED in kinds:
            helpful_settings.append(advise_on_whitelist([command.word]))
        if FailureReason.NO_ADMIN_SERVER in kinds:
            helpful_settings.append(ADMIN_SERVER)

    last_failure = failures[-1] if failures else None
    return CommandFailure(
        server=target.name,
        command=command,
        kind=kind,
        reason="; ".join(dict.fromkeys(reasons)),
        settings=tuple(helpful_settings),
        is_port_closed=isinstance(last_failure, ConnectionRefused),
        refuses_word=FailureReason.NOT_ALLOWED in kinds,
        is_probe_timeout=isinstance(last_failure, ProbeTimeout),
        is_tls_failure=isinstance(last_failure, TlsFailed),
        received_bytes=received_bytes,
        admin_attempt=last_failure.attempt if isinstance(last_failure, AdminServerUnreachable) else "",
    )


def merge_settings(settings: Iterable[str]) -> tuple[str, ...]:
    """Return distinct settings, with one advice on the whitelist, which comes first."""
    distinct = set(settings)
    if advise_on_whitelist([Command.WCHP.word]) in distinct:
        distinct.discard(advise_on_whitelist())  # the other one has these words, too
    return tuple(sorted(distinct, key=lambda setting: (setting == ADMIN_SERVER, setting)))


def find_refusing(
    refusals: Mapping[str, Iterable[CommandFailure]], command: Command, servers: Iterable[str]
) -> list[str]:
    """Return those of the servers whose whitelist lacks a command. Other failures may pass, so they don't count."""
    refusing_servers = []
    for server in servers:
        kinds = [refusal.kind for refusal in refusals.get(server, ()) if refusal.command is command]
        if FailureReason.NOT_ALLOWED in kinds:
            refusing_servers.append(server)
    return refusing_servers


class FailureReason(enum.StrEnum):
    """The type of a failure."""

    NEVER_REACHED = "not reachable from zkdash"
    """zkdash has never received an answer from this address, so the server may still be healthy."""
    NOT_ALLOWED = "not allowed"
    NO_ADMIN_SERVER = "no AdminServer"
    FOREIGN_ADMIN_SERVER = "another server's AdminServer"
    NOT_SERVING = "not serving"
    UNREACHABLE = "unreachable"
    SILENT = "silent"
    HUNG_UP = "closes connections"
    """Connections are accepted and closed without an answer, either by a server that has too many of them
    (maxClientCnxns), or by a relay or load balancer in front of a server that is down.
    """
    NOT_ASKED = "not asked"
    """zkdash is pausing, or a problem on its own machine kept it from connecting. The server may be healthy."""
    TOO_LARGE = "too large"
    NONSENSE = "nonsense"


NO_ANSWER_FAILURES = {FailureReason.UNREACHABLE, FailureReason.SILENT, FailureReason.HUNG_UP, FailureReason.NOT_ASKED}
"""Failures without any answer from the server: the connection is refused, times out or is closed."""


class CommandError(Exception):
    """A command failed over one transport. `reason` is a phrase for use in an error message about the server."""

    def __init__(self, kind: FailureReason, reason: str) -> None:
        super().__init__(reason)
        self.kind = kind
        self.reason = reason


class CommandRejected(CommandError):
    """An AdminServer answered with an error, for example because its version lacks the command."""


class AdminServerUnreachable(CommandError):
    """No connection to an AdminServer could be made. `attempt` has its URL and the reason."""

    def __init__(self, url: str, reason: str) -> None:
        super().__init__(FailureReason.NO_ADMIN_SERVER, f"no AdminServer at {url} ({reason})")
        self.attempt = f"{url}: {reason}"


class LateAnswer(CommandError):
    """The answer to a command took too long."""


class ProbeTimeout(CommandError):
    """A cheap probe has ended without an answer. The server may only be slow."""


class ConnectionRefused(CommandError):
    """The server's machine answers, but nothing listens on the port."""


class TlsFailed(CommandError):
    """TLS keeps zkdash from asking. As after a timeout, the server may be serving, but the network isn't at fault."""

    def __init__(self, reason: str, diagnosis: Diagnosis = Diagnosis.TLS_FAILED) -> None:
        super().__init__(FailureReason.UNREACHABLE, f"{TLS_FAILURE_PREFIX}{reason}")
        self.diagnosis = diagnosis


def make_too_large_error(limit_bytes: int) -> CommandError:
    return CommandError(FailureReason.TOO_LARGE, f"its response exceeds {limit_bytes // (1024 * 1024)} MiB")


def make_hung_up_error() -> CommandError:
    return CommandError(FailureReason.HUNG_UP, "it's closing connections without responding")


def to_command_error(error: OSError) -> CommandError:
    """Convert a network error to a CommandError."""
    if shortage := describe_local_shortage(error):
        return CommandError(FailureReason.NOT_ASKED, shortage)
    match error:
        case ConnectionRefusedError():
            return ConnectionRefused(FailureReason.UNREACHABLE, "connection refused")
        case ConnectionResetError() | BrokenPipeError():
            return make_hung_up_error()
        case _:
            reason = error.strerror or str(error) or type(error).__name__
            return CommandError(FailureReason.UNREACHABLE, reason.lower())


def is_clickhouse_keeper(version: str) -> bool:
    """Return whether a version is Keeper's, which begins with the year. ZooKeeper's begins with 3."""
    return bool(version) and not version.startswith("3.")
