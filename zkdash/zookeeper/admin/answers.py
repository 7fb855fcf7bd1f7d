"""Parse the answers to `cons`, `dump` and `wchp`, which list connections, ephemeral znodes and watches. Pure.

Sources: ZooKeeper's Commands, DataTree.dumpEphemerals, WatchManager.dumpWatches, NIOServerCnxn.dumpConnectionInfo and
ZooKeeperServerConf; ClickHouse Keeper's KeeperTCPHandler.dumpStats.
"""

from __future__ import annotations

import io
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, TypeGuard

import orjson

from zkdash.zookeeper.admin import CommandAnswer, Transport
from zkdash.zookeeper.protocol import OWN_MS, TIMEOUT_STEP_MS, UNSIGNED_64

EPHEMERALS_HEADING = b"Sessions with Ephemerals"
MAX_LINE_BYTES = 4096
_MAX_NUMBER_DIGITS = 20
MAX_TIMESTAMP_MS = 253_402_300_799_999
"""The end of the year 9999."""
MAX_ADDRESS_CHARS = 200
UNKNOWN_OPERATIONS = ("NA", "null")
"""What a server reports before a connection's first request, and for requests that it has no name for."""
_MAX_OPERATION_CHARS = 40
_MAX_HEX_DIGITS = 16
_HEX_DIGITS = b"0123456789abcdef"


@dataclass(frozen=True, slots=True)
class ClientConnection:
    """A client's connection as reported by its server. None means unknown.

    `client` is "address:port", `since` is when it connected (UTC ms by the server's clock), and `queued` is the number
    of outstanding requests.
    """

    session: int
    client: str
    since: int | None = None
    session_timeout_ms: int | None = None
    last_operation: str = ""
    queued: int | None = None
    received: int | None = None
    sent: int | None = None
    last_latency_ms: int | None = None
    secure: bool = False
    last_zxid: int | None = None
    """The zxid in the server's last reply: its last transaction at that time or, for a write, the write itself."""

    @property
    def is_own(self) -> bool:
        """Whether it belongs to zkdash, this one or another."""
        return (self.session_timeout_ms or 0) % TIMEOUT_STEP_MS == OWN_MS


def parse_connections(answer: CommandAnswer, session: int | None = None) -> tuple[ClientConnection, ...]:
    """Parse an answer to `cons`. Return all connections that have a session, or only those of `session`.

    Session ids are unsigned.
    """
    if answer.transport is Transport.ADMIN:
        connections = _parse_json_connections(parse_json_object(answer))
    else:
        required_text = b"sid=0x" if session is None else f"sid=0x{session:x}".encode()
        connections = _parse_text_connections(answer.body, required_text)
    return tuple(connection for connection in connections if session is None or connection.session == session)


def parse_session_ephemerals(answer: CommandAnswer, session: int) -> tuple[str, ...]:
    """Parse an answer to `dump`. Return the server-side paths of a session's ephemeral znodes."""
    return tuple(path for owner, path in parse_all_ephemerals(answer) if owner == session)


def parse_all_ephemerals(answer: CommandAnswer) -> Iterator[tuple[int, str]]:
    """Parse an answer to `dump`. Yield the unsigned session id and the path of each ephemeral znode."""
    if answer.transport is Transport.WORD:
        session = None
        _, _, ephemerals_section = answer.body.partition(EPHEMERALS_HEADING)
        for line in io.BytesIO(ephemerals_section):
            if not line.startswith(b"\t"):
                session = parse_hex(line.strip().removesuffix(b":"))
            elif session is not None and line.endswith(b"\n"):  # otherwise it may be half a path
                yield session, line[1:-1].decode(errors="replace")
        return
    for key, paths in dict_or_empty(parse_json_object(answer).get("session_id_to_ephemeral_paths")).items():
        session = parse_integer(key)
        if session is not None:
            yield from ((session & UNSIGNED_64, path) for path in list_or_empty(paths) if isinstance(path, str))


def parse_watchers(answer: CommandAnswer, path: str) -> tuple[int, ...]:
    """Parse an answer to `wchp`. Return the unsigned ids of the sessions that watch `path` (on the server)."""
    return tuple(session for watched_path, session in _parse_watches(answer) if watched_path == path)


def count_watches(answer: CommandAnswer) -> Counter[int]:
    """Parse an answer to `wchp`. Return the number of watched paths, keyed by unsigned session id."""
    return Counter(session for _, session in _parse_watches(answer))


def _parse_watches(answer: CommandAnswer) -> Iterator[tuple[str, int]]:
    """Parse an answer to `wchp`. Yield the path and session of each watch."""
    if answer.transport is Transport.WORD:
        for heading, lines in _split_into_paragraphs(answer.body):
            path = heading.decode(errors="replace")
            for line in lines:
                session = parse_hex(line.strip())
                if session is not None:
                    yield path, session
        return

    for path, sessions in dict_or_empty(parse_json_object(answer).get("path_to_session_ids")).items():
        yield from ((path, session & UNSIGNED_64) for session in list_or_empty(sessions) if is_integer(session))


def _split_into_paragraphs(body: bytes) -> Iterator[tuple[bytes, list[bytes]]]:
    """Yield each heading with the indented lines below it, without their tab."""
    heading, lines = b"", list[bytes]()
    for line in io.BytesIO(body):
        if not line.endswith(b"\n"):
            break  # it may contain half a path
        if line.startswith(b"\t"):
            lines.append(line[1:-1])
            continue
        if lines:
            yield heading, lines
        heading, lines = line[:-1], []
    if lines:
        yield heading, lines


def _parse_text_connections(body: bytes, required_text: bytes) -> Iterator[ClientConnection]:
    """Parse the lines that contain `required_text`, such as " /10.0.0.7:45946[1](queued=0,recved=4,sid=0x1,…)".

    ClickHouse Keeper's lines have neither the slash nor the [1].
    """
    for line in io.BytesIO(body):
        if required_text not in line or len(line) > MAX_LINE_BYTES:
            continue
        client, _, fields_text = line.decode(errors="replace").strip().partition("(")
        fields = dict(part.split("=", 1) for part in fields_text.removesuffix(")").split(",") if "=" in part)
        session = parse_hex(fields.get("sid", "").encode(errors="replace"))
        if session:
            yield ClientConnection(
                session=session,
                client=remove_host_name(remove_interest_flags(client)),
                since=_parse_timestamp(fields.get("est")),
                session_timeout_ms=_parse_number(fields.get("to")),
                last_operation=_parse_operation(fields.get("lop")),
                queued=_parse_number(fields.get("queued")),
                received=_parse_number(fields.get("recved")),
                sent=_parse_number(fields.get("sent")),
                last_latency_ms=_parse_number(fields.get("llat")),
                last_zxid=parse_hex(fields.get("lzxid", "").encode(errors="replace")),
            )


def _parse_json_connections(answer_json: dict[str, Any]) -> Iterator[ClientConnection]:
    for key in ("connections", "secure_connections"):
        for connection in map(dict_or_empty, list_or_empty(answer_json.get(key))):
            session = connection.get("session_id")
            if is_integer(session) and session:
                yield ClientConnection(
                    session=session & UNSIGNED_64,
                    client=remove_host_name(str(connection.get("remote_socket_address", ""))),
                    since=_parse_timestamp(connection.get("established")),
                    session_timeout_ms=_parse_number(connection.get("session_timeout")),
                    last_operation=_parse_operation(connection.get("last_operation")),
                    queued=_parse_number(connection.get("outstanding_requests")),
                    received=_parse_number(connection.get("packets_received")),
                    sent=_parse_number(connection.get("packets_sent")),
                    last_latency_ms=_parse_number(connection.get("last_latency")),
                    secure=key == "secure_connections",
                    last_zxid=_parse_number(connection.get("last_zxid")),
                )


def parse_json_object(answer: CommandAnswer) -> dict[str, Any]:
    """Return the JSON object from AdminServer; empty for anything else."""
    try:
        return dict_or_empty(orjson.loads(answer.body))
    except orjson.JSONDecodeError:
        return {}


def dict_or_empty(value: object) -> dict[str, Any]:
    """Return the value if it's a JSON object, else an empty dict."""
    return value if isinstance(value, dict) else {}


def list_or_empty(value: object) -> list[Any]:
    """Return the value if it's a JSON array, else an empty list."""
    return value if isinstance(value, list) else []


def remove_host_name(text: str) -> str:
    """Remove the host name from an address in Java's format: "host/10.0.0.1:4711" becomes "10.0.0.1:4711"."""
    return text.rpartition("/")[2][:MAX_ADDRESS_CHARS]


def remove_interest_flags(client: str) -> str:
    """Remove the state of the socket: "10.0.0.1:4711[1]" becomes "10.0.0.1:4711"."""
    return client.rpartition("[")[0] if client.endswith("]") else client


def _parse_operation(value: object) -> str:
    return value[:_MAX_OPERATION_CHARS] if isinstance(value, str) and value not in UNKNOWN_OPERATIONS else ""


def _parse_number(value: object) -> int | None:
    """Parse a count or time; None if it's invalid or out of range."""
    if isinstance(value, str) and value.isascii() and value.isdigit() and len(value) < _MAX_NUMBER_DIGITS:
        value = int(value)
    return value if is_integer(value) and 0 <= value < 1 << 63 else None


def _parse_timestamp(value: object) -> int | None:
    """Parse a time (UTC ms); None if it's invalid or after the year 9999."""
    number = _parse_number(value)
    return number if number is not None and 0 < number < MAX_TIMESTAMP_MS else None


def is_integer(value: object) -> TypeGuard[int]:
    """Return whether a JSON value is an integer."""
    return isinstance(value, int) and not isinstance(value, bool)


def parse_integer(text: str) -> int | None:
    """Parse a decimal number of up to 20 digits, which may be negative; None if it's invalid."""
    digits = text.removeprefix("-")
    if len(digits) > _MAX_NUMBER_DIGITS or not digits.isascii() or not digits.isdigit():
        return None
    return int(text)


def parse_hex(text: bytes) -> int | None:
    """Parse a number of up to 64 bits such as b"0x1f"; None if it's invalid."""
    digits = text[2:]
    if not text.startswith(b"0x") or not 0 < len(digits) <= _MAX_HEX_DIGITS or digits.strip(_HEX_DIGITS):
        return None
    return int(digits, 16)


def parse_connection_limit(answer: CommandAnswer) -> int | None:
    """Return a server's limit of connections per client address: 0 means no limit, None means unknown."""
    if answer.transport is Transport.ADMIN:
        return _parse_number(parse_json_object(answer).get("max_client_cnxns"))

    for line in io.BytesIO(answer.body):
        name, _, value = line.partition(b"=")
        if name == b"maxClientCnxns":
            return _parse_number(value.strip().decode(errors="replace"))
    return None
