"""Parse what `cons`, `dump` and `mntr` say about sessions. Pure.

These answers arrive every few seconds or have megabytes, so only the fields that are needed are read. The time is
linear in their size.

Sources: ZooKeeper's ServerCnxn.dumpConnectionInfo, ExpiryQueue.dump and Commands; ClickHouse Keeper's
KeeperTCPHandler.dumpStats.
"""

from __future__ import annotations

import io
from collections.abc import Iterator
from dataclasses import dataclass, replace

from zkdash.zookeeper.admin import CommandAnswer, Transport
from zkdash.zookeeper.admin.answers import (
    MAX_ADDRESS_CHARS,
    MAX_LINE_BYTES,
    MAX_TIMESTAMP_MS,
    UNKNOWN_OPERATIONS,
    ClientConnection,
    dict_or_empty,
    is_integer,
    list_or_empty,
    parse_connections,
    parse_integer,
    parse_json_object,
    remove_host_name,
    remove_interest_flags,
)
from zkdash.zookeeper.protocol import UNSIGNED_64

EXPIRED = "stale_sessions_expired"
"""The leader's counter of the sessions that have expired, since ZooKeeper 3.6."""
MAX_SESSIONS = 500_000
"""A `dump` with more sessions is invalid. A real one with so many is too large to be received."""
MAX_TIMEOUT_MS = (1 << 31) - 1
_MAX_ID_LINE_BYTES = len(b"\t0x0123456789abcdef\n")
_MAX_COUNTER_BYTES = 40
_STANDARD_CONS_FIELDS = ["queued", "recved", "sent", "sid", "lop", "est", "to", "lcxid", "lzxid", "lresp", "llat"]
"""The first fields of a line of ZooKeeper's `cons`, in their order."""
_MAX_OPERATION_CHARS = 4
_MAX_DIGITS = len(str(MAX_TIMESTAMP_MS))
_END_OF_SESSIONS = b"ephemeral nodes dump:\n"


@dataclass(slots=True)  # a frozen one takes four times as long to create
class ConnectedSession:
    """A session in a server's list of connections. `address` has no port. `received` counts the client's packets."""

    id: int
    address: str
    received: int
    timeout_ms: int


def parse_connected_sessions(answer: CommandAnswer) -> Iterator[ConnectedSession]:
    """Parse an answer to `cons`, several times as fast as `parse_connections`. Invalid entries are skipped."""
    if answer.transport is Transport.WORD:
        yield from filter(None, map(_parse_connection_line, io.BytesIO(answer.body)))
        return

    for connection in parse_connections(answer):
        yield ConnectedSession(
            id=connection.session,
            address=connection.client.rpartition(":")[0].strip("[]"),
            received=connection.received or 0,
            timeout_ms=min(connection.session_timeout_ms or 0, MAX_TIMEOUT_MS),
        )


def _parse_connection_line(line: bytes) -> ConnectedSession | None:
    """Parse " /10.0.0.7:45946[1](queued=0,recved=4,sent=3,sid=0x1,lop=PING,est=17,to=6000,…)"."""
    if len(line) > MAX_LINE_BYTES or not line.endswith(b"\n"):
        return None

    client, _, fields = line.partition(b"recved=")
    try:
        received_text, _, session_field, _, _, timeout_field = fields.split(b",", 6)[:6]
        session_id = int(session_field.removeprefix(b"sid="), 16)
        timeout_ms = int(timeout_field.removeprefix(b"to=").removesuffix(b")\n"))
        packets_received = int(received_text)
    except ValueError:
        return None
    if not 0 < session_id <= UNSIGNED_64 or not 0 <= timeout_ms <= MAX_TIMEOUT_MS:
        return None

    address = client.rpartition(b":")[0].rpartition(b"/")[2].strip(b" []")
    return ConnectedSession(
        session_id, address[:MAX_ADDRESS_CHARS].decode("ascii", "replace"), packets_received, timeout_ms
    )


def parse_listed_connections(answer: CommandAnswer) -> list[ClientConnection]:
    """Parse `cons` for a list of clients: like `parse_connections`, but unordered and without `last_zxid`."""
    if answer.transport is Transport.ADMIN:
        return list(parse_connections(answer))

    connections = []
    nonstandard_lines = []
    for line in io.BytesIO(answer.body):
        try:
            connections.append(_parse_standard_cons_line(line))
        except ValueError:
            nonstandard_lines.append(line)
    connections += parse_connections(replace(answer, body=b"".join(nonstandard_lines)))
    return connections


def _parse_standard_cons_line(line: bytes) -> ClientConnection:
    """Parse a line of `cons` by the positions of its fields. Raises ValueError if it has others, or odd values."""
    client, _, fields_text = line[:MAX_LINE_BYTES].decode("ascii").partition("(")
    names_and_values = fields_text.replace("=", ",").split(",", 2 * len(_STANDARD_CONS_FIELDS))
    if names_and_values[:-1:2] != _STANDARD_CONS_FIELDS:
        raise ValueError("other fields")

    queued, received, sent, session, operation, connected_at, timeout, _, _, _, latency = names_and_values[1::2]
    connection = ClientConnection(
        session=int(session, 16),
        client=remove_host_name(remove_interest_flags(client.strip())),
        since=int(connected_at),
        session_timeout_ms=int(timeout),
        last_operation="" if operation in UNKNOWN_OPERATIONS else operation,
        queued=int(queued),
        received=int(received),
        sent=int(sent),
        last_latency_ms=int(latency),
    )

    numbers = (queued, received, sent, connected_at, timeout, latency)
    if not "".join(numbers).isdigit() or max(map(len, numbers)) >= _MAX_DIGITS or not connection.since:
        raise ValueError("a number is out of range")
    if not 0 < connection.session <= UNSIGNED_64 or len(operation) > _MAX_OPERATION_CHARS:
        raise ValueError("an invalid session or request")
    return connection


def parse_received_counts(answer: CommandAnswer) -> Iterator[tuple[str, int]]:
    """Parse an answer to `cons`. Yield each connection's `client` and its number of packets."""
    if answer.transport is Transport.ADMIN:
        answer_json = parse_json_object(answer)
        for connection in (
            *list_or_empty(answer_json.get("connections")),
            *list_or_empty(answer_json.get("secure_connections")),
        ):
            received = dict_or_empty(connection).get("packets_received")
            if is_integer(received):
                yield remove_host_name(str(connection.get("remote_socket_address", ""))), received
        return

    for line in answer.body.decode(errors="replace").split("\n"):
        client, _, counters = line.partition("(")
        received = counters.partition("recved=")[2].partition(",")[0]
        if received.isdecimal() and len(received) < _MAX_DIGITS:
            yield remove_host_name(remove_interest_flags(client.strip())), int(received)


def is_complete_list(answer: CommandAnswer) -> bool:
    """Return whether an answer to `cons` is whole. A server that stops while it answers a word lists only some."""
    return answer.transport is Transport.ADMIN or answer.body.endswith(b"\n\n")


def parse_expiry_times(answer: CommandAnswer) -> dict[int, int]:
    """Parse an answer to `dump`. Return when each session would expire (ms), by some clock of the leader.

    The result is empty if the server isn't the leader, and also if a part of the list is invalid: the sessions in that
    part would seem to have ended.
    """
    try:
        if answer.transport is Transport.ADMIN:
            return _parse_expiry_json(answer)
        return _parse_expiry_text(answer.body)
    except ValueError:
        return {}


def _parse_expiry_json(answer: CommandAnswer) -> dict[int, int]:
    expiry_times: dict[int, int] = {}
    for key, session_ids in dict_or_empty(parse_json_object(answer).get("expiry_time_to_session_ids")).items():
        expires_at = parse_integer(key)
        if expires_at is None or not isinstance(session_ids, list) or not all(map(is_integer, session_ids)):
            raise ValueError("not a time with its sessions")
        if len(expiry_times) + len(session_ids) > MAX_SESSIONS:
            raise ValueError("too many sessions")

        for session_id in session_ids:
            expiry_times[session_id & UNSIGNED_64] = expires_at
    return expiry_times


def _parse_expiry_text(body: bytes) -> dict[int, int]:
    """Parse headings such as "2 expire at Sun Nov 22 18:04:10 UTC 2026:", each followed by lines with an id."""
    expiry_times: dict[int, int] = {}
    expires_at = None
    for line in io.BytesIO(body):
        if line.startswith(b"\t0x"):
            if expires_at is None or len(line) > _MAX_ID_LINE_BYTES or len(expiry_times) >= MAX_SESSIONS:
                raise ValueError("a session without a time, an invalid id, or too many sessions")
            expiry_times[int(line, 16)] = expires_at
        elif line == _END_OF_SESSIONS:
            break
        else:
            expires_at = _parse_time_of_day(line)
    return expiry_times


def _parse_time_of_day(heading: bytes) -> int | None:
    """Return the time of day (ms) in a heading of sessions; None for other lines. Raises ValueError."""
    _, separator, date = heading[:MAX_LINE_BYTES].partition(b" expire at ")
    if not separator:
        return None

    _weekday, _month, _day, time_of_day, _ = date.split(maxsplit=4)
    hours, minutes, seconds = map(int, time_of_day.split(b":"))
    if not (0 <= hours < 24 and 0 <= minutes < 60 and 0 <= seconds <= 60):
        raise ValueError("not a time of day")
    return 1000 * (3600 * hours + 60 * minutes + seconds)


def parse_expired_count(answer: CommandAnswer) -> int | None:
    """Parse an answer to `mntr`, which may have megabytes, for the counter EXPIRED alone; None if it's missing."""
    label = f'"{EXPIRED}"' if answer.transport is Transport.ADMIN else f"\nzk_{EXPIRED}\t"
    start = answer.body.find(label.encode())
    if start < 0:
        return None

    start += len(label)
    text_after_label = answer.body[start : start + _MAX_COUNTER_BYTES].decode("ascii", "replace").lstrip(" :")
    count_text = text_after_label.partition("\n")[0].partition(",")[0].rstrip(" \r}")
    return parse_integer(count_text.removesuffix(".0"))  # the metrics provider for Prometheus writes fractions
