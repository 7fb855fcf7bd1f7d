"""Listen to an ensemble as an observer: every committed transaction with its session, time and data.

An observer receives committed transactions and has no vote. This one only listens: it can only send the packets on an
allowlist. It never acknowledges transactions or keeps clients' sessions alive, and it uses a server id that no server
of the ensemble has.

It only requests transactions that leaders keep in memory. If many more are committed while it's joining, the server
reads its log from disk all the same, or begins to send a snapshot, at which the observer hangs up.

A server queues what an observer hasn't received in its heap, without a limit, as long as its pings are answered. So
the observer also hangs up if it falls behind.

Sources: ZooKeeper's zookeeper.jute, LearnerHandler, Leader and ObserverMaster.
"""

from __future__ import annotations

import asyncio
import math
import random
import ssl
import struct
import time
from collections.abc import AsyncGenerator, Collection, Iterator, Sequence
from enum import IntEnum, StrEnum
from typing import TYPE_CHECKING, NamedTuple

import re2
from kazoo.exceptions import AuthFailedError, KazooException

from zkdash.common.bus import Topic
from zkdash.common.events import Diagnosis
from zkdash.config.clusters import create_tls_context
from zkdash.zookeeper import InvalidReply, WriteRefused
from zkdash.zookeeper.addresses import Address, server_name
from zkdash.zookeeper.frames import MAX_FRAME_BYTES
from zkdash.zookeeper.handshake import (
    DigestService,
    describe_network_error,
    describe_tls_error,
    diagnose_tls_error,
    has_tls_mismatch,
    run_sasl,
    sasl_refusal_error,
)
from zkdash.zookeeper.members import CONFIG_PATH, WILDCARD_HOSTS, read_dynamic_config, resolve_servers
from zkdash.zookeeper.protocol import INT, UNSIGNED_64, get_epoch, read_bytes

if TYPE_CHECKING:
    from zkdash.config.clusters import SaslConfig, TlsConfig
    from zkdash.zookeeper.container import ClusterContainer

MAX_MISSED_TRANSACTIONS = 400
"""The maximum number of missed transactions to request. Leaders keep the last 500 in memory (commitLogCount), so this
leaves a margin.
"""
ANSWER_TIMEOUT_S = 10.0
MAX_SILENCE_S = 30.0
"""How long to wait for the next packet before giving up. Leaders send two pings per tick, which is usually 2 s."""
MAX_LAG_S = 5.0
LAG_TOLERATED_FOR_S = 2.0
"""The time to catch up after zkdash or the leader has stood still."""
MAX_CLOCK_DRIFT = 0.001
"""How much slower the leader's clock may run. NTP corrects a clock by at most half of this."""
CHUNK_BYTES = 1024 * 1024
BATCH_WINDOW_S = 0.05
MIN_BATCH_BYTES = 64 * 1024
"""After reading less than this, wait for more packets, because waking up costs more than reading a packet."""
ZKDASH_SERVER_IDS = range(1 << 40, 1 << 62)
"""Server ids for zkdash, far above those that people choose."""
PROTOCOL_VERSION = 0x10000
NO_EPOCH = struct.pack(">i", -1)
ZXID_COUNTER_MASK = (1 << 32) - 1
"""The mask for the lower half of a zxid, which counts a leader's transactions. The upper half is the leader's epoch."""
_SERVER_LINE = re2.compile(r"(?m)^server\.(\d{1,19})=(?:\[([^]\n]+)\]|([^:;|\s]+)):(\d{1,5})\b")
_OBSERVER_INFO = struct.Struct(">qiq")
"""The observer's id, the protocol version, and the version of the configuration that it knows."""
_SERVER_ID_BYTES = 8
_PACKET_TYPE_LIMIT = 64
_PACKET_HEADER = struct.Struct(">iqi")
_TRANSACTION_HEADER = struct.Struct(">qiqqi")
_SASL_HEADER = struct.Struct(">qii")
"""The header of a SASL packet: SASL_MAGIC, the status, and the length of the token that follows."""
SASL_MAGIC = (1 << 64) - 0xA0DBCAFECAFE1234
SASL_IN_PROGRESS = 0
SASL_SUCCESS = 1
QUORUM_SERVICE = DigestService(name="zookeeper-quorum", host="zk-quorum-sasl-md5")
"""The names that servers use when they authenticate to each other with DIGEST-MD5."""


class CannotListen(Exception):
    """zkdash can't listen to the ensemble. The message says why."""


class TransactionsMissed(Exception):
    """The transactions after the requested one are only available as a snapshot."""


class FellBehind(Exception):
    """Transactions are committed faster than they arrive. The last one that did has the time `last_committed_at`."""

    def __init__(self, last_committed_at: int) -> None:
        super().__init__()
        self.last_committed_at = last_committed_at


class Packet(IntEnum):
    """Types of packets between servers."""

    PROPOSAL = 2
    ACK = 3
    COMMIT = 4
    PING = 5
    INFORM = 8
    NEWLEADER = 10
    DIFF = 13
    TRUNC = 14
    SNAP = 15
    OBSERVERINFO = 16
    LEADERINFO = 17
    ACKEPOCH = 18
    INFORMANDACTIVATE = 19


class WriteKind(StrEnum):
    """The type of a write to a znode."""

    CREATE = "create"
    SET = "set"
    DELETE = "delete"
    ACL = "acl"


class ZnodeWrite(NamedTuple):
    """A write to a znode. `path` is the path on the server; `version` is the new version of the data or the ACL.

    `ephemeral` is whether the znode was created as ephemeral, or deleted because its session was closed.
    `readers` is the new ACL as it was sent, or OPEN_TO_ALL; None if the write doesn't set one.
    `is_withheld` is whether `value` was removed, because the ACL doesn't let zkdash read it.
    """

    kind: WriteKind
    path: str
    value: bytes | None = None
    version: int | None = None
    ephemeral: bool = False
    readers: bytes | None = None
    is_withheld: bool = False


OPEN_TO_ALL = b""
"""Stands for each ACL that lets anybody read."""


class Transaction(NamedTuple):
    """A committed transaction. `session` is unsigned, `at` is UTC ms by the leader's clock, `size` is in bytes.

    `writes` is None if a session was closed and the ensemble doesn't say which ephemeral znodes were deleted with it
    (before 3.6). `timeout` (ms) is that of a session that was opened, and `closed_by` the number of the client's
    request that closed its session: 0 if the servers closed it, usually because it had expired.
    """

    zxid: int
    session: int
    at: int
    writes: tuple[ZnodeWrite, ...] | None
    size: int
    timeout: int | None = None
    closed_by: int | None = None


SESSIONS_HEARD: Topic[[str, Sequence[Transaction]]] = Topic("Sessions.heard!")
"""The observer of this cluster has received transactions that open and close sessions.

While it's listening, this is also published on each tick without any.
"""


class NewTransactions(NamedTuple):
    """New transactions, if any, and the zxid of the last one that the ensemble has committed."""

    zxid: int
    transactions: list[Transaction]
    age_s: float = 0.0
    """How long ago the server sent this. It may have committed others since."""


# Sending


def serialize_packet(kind: Packet, zxid: int, data: bytes | None = None) -> bytes:
    """Return a packet to send. Raises WriteRefused unless it's needed for listening."""
    if not _is_allowed(kind, zxid, data):
        raise WriteRefused(kind)

    size = -1 if data is None else len(data)
    no_credentials = INT.pack(-1)
    return _PACKET_HEADER.pack(kind, zxid, size) + (data or b"") + no_credentials


def _is_allowed(kind: Packet, zxid: int, data: bytes | None) -> bool:
    match kind:
        case Packet.OBSERVERINFO:
            if data is None or len(data) != _OBSERVER_INFO.size:
                return False
            server_id, _, _ = _OBSERVER_INFO.unpack(data)
            return server_id in ZKDASH_SERVER_IDS
        case Packet.ACKEPOCH:
            return data == NO_EPOCH
        case Packet.ACK:  # learners must acknowledge a new leader, but acknowledging a transaction might be a vote
            return data is None and not zxid & ZXID_COUNTER_MASK
        case Packet.PING:  # data would keep clients' sessions alive
            return data == b""
        case _:
            return False


def choose_unused_id(member_ids: Collection[int]) -> int:
    while True:
        server_id = random.choice(ZKDASH_SERVER_IDS)  # noqa: S311 - no secret
        if server_id not in member_ids:
            return server_id


def parse_quorum_addresses(config: str) -> dict[int, tuple[str, int]]:
    """Parse /zookeeper/config. Return each server's quorum address (host, port), keyed by server id."""
    return {
        int(server_id): (ipv6_host or host, int(port))
        for server_id, ipv6_host, host, port in _SERVER_LINE.findall(config)
    }


# Finding servers and the starting point


async def find_quorum_servers(container: ClusterContainer) -> tuple[frozenset[int], list[Address]]:
    """Return the ids of an ensemble's servers, and the addresses where zkdash can listen. Raises CannotListen."""
    config = await read_dynamic_config(container)
    if config is None and container.is_connected():
        raise CannotListen("zkdash can't read /zookeeper/config, so it doesn't know which server ids are in use")
    if config is None:
        raise CannotListen("zkdash has no connection to the cluster")

    quorum_address_by_id = parse_quorum_addresses(config.decode(errors="replace"))
    if not quorum_address_by_id:
        raise CannotListen("observer mode needs an ensemble, and this server is standalone")

    connected_host = (container.status.server or "").rpartition(":")[0].strip("[]")
    quorum_ports = [
        (connected_host if host in WILDCARD_HOSTS else host, port) for host, port in quorum_address_by_id.values()
    ]
    servers = container.config.observer or quorum_ports

    addresses = [address for address in await resolve_servers(servers) if isinstance(address, Address)]
    if not addresses:
        names = ", ".join(server_name(host, port) for host, port in servers)
        raise CannotListen(f"no address is known for {names}")
    return frozenset(quorum_address_by_id), addresses


async def fetch_last_zxid(container: ClusterContainer) -> int:
    """Return the zxid of the last transaction. Raises CannotListen."""
    client = container.ZooKeeper.Client
    try:
        async with asyncio.timeout(ANSWER_TIMEOUT_S):
            await client.sync_async("/")
    except KazooException, TimeoutError:
        raise CannotListen("the cluster isn't responding") from None
    return int(client.last_zxid)


def is_recent(zxid: int, last_zxid: int) -> bool:
    """Return whether leaders still have all transactions after `zxid` in memory."""
    epoch = get_epoch(zxid)
    last_epoch = get_epoch(last_zxid)
    if epoch == last_epoch:
        return last_zxid - zxid <= MAX_MISSED_TRANSACTIONS
    return epoch == last_epoch - 1 and last_zxid & ZXID_COUNTER_MASK <= MAX_MISSED_TRANSACTIONS


# Listening


class LagMeter:
    """Measures how far the transactions of one connection lag behind. Pure.

    The lag grows while transactions arrive further apart than they were committed. Only such differences count, so
    it doesn't matter what time the leader has, or how old the first transactions are.
    """

    def __init__(self) -> None:
        self.lag_s = 0.0
        self._last_committed_at: int | None = None
        self._last_received_at = 0.0
        self._last_in_time_at = 0.0
        self._last_read_at = math.inf
        self._stall_began_at = 0.0
        self._stall_ended_at = -math.inf

    @property
    def age_s(self) -> float:
        """How old the last data may be. After zkdash has stood still, it reads what has waited in the socket."""
        if self._last_read_at - self._stall_ended_at > LAG_TOLERATED_FOR_S:
            return self.lag_s
        return max(self.lag_s, self._last_read_at - self._stall_began_at)

    @property
    def is_too_far_behind(self) -> bool:
        return self._last_received_at - self._last_in_time_at > LAG_TOLERATED_FOR_S

    def note_read(self, at: float) -> None:
        """Note that any data has arrived (monotonic)."""
        if at - self._last_read_at > MAX_LAG_S:
            self._stall_began_at = self._last_read_at
            self._stall_ended_at = at
        self._last_read_at = at

    def note_transaction(self, committed_at: int, received_at: float) -> None:
        """Note a transaction's time by the leader's clock (UTC ms), and when it arrived (monotonic)."""
        was_in_time = self.lag_s <= MAX_LAG_S
        if self._last_committed_at is not None:
            committed_apart_s = max(0, committed_at - self._last_committed_at) / 1000  # the clock may be set back
            received_apart_s = (received_at - self._last_received_at) * (1 - MAX_CLOCK_DRIFT)
            self.lag_s = max(0.0, self.lag_s + received_apart_s - committed_apart_s)

        self._last_committed_at = committed_at
        self._last_received_at = received_at
        if was_in_time or self.lag_s <= MAX_LAG_S:
            self._last_in_time_at = received_at

    def note_idle(self) -> None:
        """Note that the server had nothing more to send."""
        self.lag_s = 0.0
        self._last_committed_at = None
        self._last_in_time_at = self._last_received_at


async def listen(
    address: Address,
    after_zxid: int,
    member_ids: Collection[int],
    tls: TlsConfig | None = None,
    sasl: SaslConfig | None = None,
) -> AsyncGenerator[NewTransactions]:
    """Yield all transactions committed after the zxid `after_zxid`, without gaps.

    The first item, which may be empty, means that listening has started. `member_ids` are the ids of the ensemble's
    servers. Raises CannotListen, TransactionsMissed and FellBehind.
    """
    observer = _Observer(server_id=choose_unused_id(member_ids), start_zxid=after_zxid)
    lag_meter = LagMeter()
    server = address.server
    writer: asyncio.StreamWriter | None = None
    try:
        reader, writer = await _connect(address, tls)
        if sasl is not None:
            async with asyncio.timeout(ANSWER_TIMEOUT_S):
                await _authenticate_with_sasl(sasl, reader, writer, address)
        observer.introduce(writer)

        while True:
            async with asyncio.timeout(MAX_SILENCE_S if observer.is_accepted else ANSWER_TIMEOUT_S):
                chunk = await reader.read(CHUNK_BYTES)
            if not chunk:
                raise ConnectionResetError

            committed = observer.receive(chunk, writer)
            lag_meter.note_read(time.monotonic())
            if observer.is_idle:
                lag_meter.note_idle()
            elif committed:
                lag_meter.note_transaction(committed[-1].at, time.monotonic())

            if observer.is_accepted:
                yield NewTransactions(observer.last_zxid, committed, lag_meter.age_s)
                if lag_meter.is_too_far_behind:
                    raise FellBehind(committed[-1].at)
                if len(chunk) < MIN_BATCH_BYTES:
                    await _pause_reading(writer, BATCH_WINDOW_S)
    except TimeoutError:
        raise CannotListen(f"{server} isn't responding") from None
    except ssl.SSLError as error:  # with TLS 1.3, servers reject a certificate only after the handshake
        advice_by_diagnosis = {Diagnosis.UNKNOWN_CA: ": check ca", Diagnosis.CLIENT_CERTIFICATE: ": check cert and key"}
        advice = advice_by_diagnosis.get(diagnose_tls_error(error), "")
        raise CannotListen(f"{server}: TLS failed, because {describe_tls_error(error)}{advice}") from None
    except ConnectionResetError:
        if observer.is_accepted:
            raise CannotListen(f"{server} has closed the connection") from None
        if writer is None and tls is not None:
            raise CannotListen(
                f"{server} has closed the connection during the TLS handshake: if the servers don't use TLS among "
                "themselves, set observer_tls = no"
            ) from None
        raise CannotListen(await _explain_rejection(address, tls, sasl)) from None
    except OSError as error:
        raise CannotListen(f"{server}: {describe_network_error(error)}") from None
    except InvalidReply as error:
        if not observer.is_accepted and tls is None and await has_tls_mismatch(address, uses_tls=False):
            raise CannotListen(_advise_tls(server)) from None
        raise CannotListen(f"{server} sent an unexpected response: {error}") from None
    finally:
        if writer is not None:
            writer.transport.abort()


class _Observer:
    """The observer's side of the protocol.

    It introduces itself, and answers the leader's epoch with the zxid at which it wants to start. The server then sends
    DIFF and the missed transactions as proposals and commits, then NEWLEADER, and from then on each one as INFORM.
    """

    def __init__(self, server_id: int, start_zxid: int) -> None:
        self.is_accepted = False
        """Whether the server has agreed to send the transactions after `start_zxid`."""
        self.last_zxid = start_zxid
        self._server_id = server_id
        self._start_zxid = start_zxid
        self._buffer = bytearray()
        self._proposal_by_zxid: dict[int, bytes] = {}
        self._was_last_packet_ping = False

    @property
    def is_idle(self) -> bool:
        """Whether nothing has followed the last ping. In a backlog, the next packet would have come with it."""
        return self._was_last_packet_ping and not self._buffer

    def introduce(self, writer: asyncio.StreamWriter) -> None:
        known_config_version = 0
        info = _OBSERVER_INFO.pack(self._server_id, PROTOCOL_VERSION, known_config_version)
        writer.write(serialize_packet(Packet.OBSERVERINFO, zxid=0, data=info))

    def receive(self, chunk: bytes, writer: asyncio.StreamWriter) -> list[Transaction]:
        """Answer the packets that are now complete, and return the transactions that they commit."""
        self._buffer += chunk
        committed: list[Transaction] = []
        for kind, zxid, data in _take_packets(self._buffer):
            self._was_last_packet_ping = kind == Packet.PING
            match kind:
                case Packet.LEADERINFO:
                    writer.write(serialize_packet(Packet.ACKEPOCH, self._start_zxid, NO_EPOCH))
                case Packet.SNAP | Packet.TRUNC:
                    raise TransactionsMissed
                case Packet.DIFF:
                    self.is_accepted = True
                case Packet.PROPOSAL:
                    self._proposal_by_zxid[zxid] = data
                case Packet.COMMIT if zxid in self._proposal_by_zxid:
                    self._append_if_new(committed, self._proposal_by_zxid.pop(zxid))
                case Packet.INFORM:
                    self._append_if_new(committed, data)
                case Packet.INFORMANDACTIVATE:  # the id of the next leader comes first
                    self._append_if_new(committed, data[_SERVER_ID_BYTES:])
                case Packet.NEWLEADER:
                    self._check_id_is_unused(data)
                    writer.write(serialize_packet(Packet.ACK, zxid & ~ZXID_COUNTER_MASK))
                    self.last_zxid = max(self.last_zxid, zxid)
                case Packet.PING:
                    writer.write(serialize_packet(Packet.PING, zxid, b""))
        return committed

    def _append_if_new(self, committed: list[Transaction], data: bytes) -> None:
        """Raises TransactionsMissed if there is a gap before this transaction."""
        transaction = parse_transaction(data)
        zxid = transaction.zxid
        if zxid <= self.last_zxid:
            return
        if zxid != self.last_zxid + 1:
            starts_new_epoch = get_epoch(zxid) > get_epoch(self.last_zxid) and zxid & ZXID_COUNTER_MASK == 1
            if not starts_new_epoch:
                raise TransactionsMissed

        for write in transaction.writes or ():
            if write.path == CONFIG_PATH:
                self._check_id_is_unused(write.value or b"")

        committed.append(transaction)
        self.last_zxid = zxid

    def _check_id_is_unused(self, config: bytes) -> None:
        if self._server_id in parse_quorum_addresses(config.decode(errors="replace")):
            raise CannotListen(
                "a server of the ensemble now has the id that zkdash had chosen, so it chooses another one"
            )


async def _connect(address: Address, tls: TlsConfig | None) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    async with asyncio.timeout(ANSWER_TIMEOUT_S):
        if tls is None:
            return await asyncio.open_connection(address.ip, address.port)
        context = await asyncio.to_thread(create_tls_context, tls)
        return await asyncio.open_connection(address.ip, address.port, ssl=context, server_hostname=address.host)


async def _pause_reading(writer: asyncio.StreamWriter, seconds: float) -> None:
    writer.transport.pause_reading()  # type: ignore[attr-defined]  # this transport can also read
    await asyncio.sleep(seconds)
    writer.transport.resume_reading()  # type: ignore[attr-defined]  # as above


async def _authenticate_with_sasl(
    sasl: SaslConfig, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, address: Address
) -> None:
    """Authenticate with SASL, as servers do with each other. Raises CannotListen."""

    async def exchange(response: bytes) -> bytes:
        writer.write(_SASL_HEADER.pack(SASL_MAGIC, SASL_IN_PROGRESS, len(response)) + response)
        magic, status, size = _SASL_HEADER.unpack(await reader.readexactly(_SASL_HEADER.size))
        if magic != SASL_MAGIC or size > MAX_FRAME_BYTES:
            raise InvalidReply("it isn't the protocol between ZooKeeper's servers")

        challenge = await reader.readexactly(max(size, 0))
        if status not in (SASL_IN_PROGRESS, SASL_SUCCESS):
            raise sasl_refusal_error(sasl, address.server)
        return challenge

    try:
        await run_sasl(sasl, exchange, address, QUORUM_SERVICE)
    except AuthFailedError as error:
        raise CannotListen(f"{error}: check observer_sasl") from None


async def _explain_rejection(address: Address, tls: TlsConfig | None, sasl: SaslConfig | None) -> str:
    """Explain why a server closed the connection without sending anything."""
    if tls is None and await has_tls_mismatch(address, uses_tls=False):
        return _advise_tls(address.server)

    reason = f"{address.server} has closed the connection: it isn't a quorum port or observerMasterPort"
    if sasl is None:
        reason += (
            ", or the servers require SASL from each other (quorum.auth.serverRequireSasl): then set observer_sasl"
        )
    return reason


def _advise_tls(server: str) -> str:
    return f"{server} expects TLS: set observer_tls = yes, and ca, cert and key"


def _take_packets(buffer: bytearray) -> Iterator[tuple[int, int, bytes]]:
    """Remove complete packets and yield their type, zxid and data. Raises InvalidReply."""
    offset = 0
    buffer_size = len(buffer)
    with memoryview(buffer) as view:
        while buffer_size - offset >= _PACKET_HEADER.size + INT.size:
            kind, zxid, data_size = _PACKET_HEADER.unpack_from(view, offset)
            if not 0 < kind < _PACKET_TYPE_LIMIT or data_size > MAX_FRAME_BYTES:
                raise InvalidReply("it isn't the protocol between ZooKeeper's servers")

            data_start = offset + _PACKET_HEADER.size
            data_end = data_start + max(data_size, 0)
            if data_end + INT.size > buffer_size:
                break

            (credentials_count,) = INT.unpack_from(view, data_end)
            if credentials_count > 0:
                raise InvalidReply("a packet with credentials")

            yield kind, zxid, bytes(view[data_start:data_end])
            offset = data_end + INT.size
    del buffer[:offset]


# Transactions


# The types of transactions, from ZooDefs.OpCode
_CLOSE_SESSION = -11
_CREATE_SESSION = -10
_ERROR = -1
_CREATE = 1
_DELETE = 2
_SET = 5
_SET_ACL = 7
_CHECK_VERSION = 13
_MULTI = 14
_CREATE_WITH_STAT = 15
_RECONFIGURE = 16
_CREATE_CONTAINER = 19
_DELETE_CONTAINER = 20
_CREATE_TTL = 21

_DIGEST_VERSION = 2
_DIGEST_BYTES = 12
"""Since 3.6, a digest of the whole tree may follow a transaction."""


def parse_transaction(data: bytes) -> Transaction:
    """Read a transaction: its header and a record that depends on its type. Raises InvalidReply."""
    timeout_ms = None
    closed_by = None
    try:
        session, request_number, zxid, committed_at, kind = _TRANSACTION_HEADER.unpack_from(data)
        if kind == _CLOSE_SESSION:
            writes = _parse_deleted_ephemerals(data)
            closed_by = request_number
        elif kind == _CREATE_SESSION:
            writes = ()
            (timeout_ms,) = INT.unpack_from(data, _TRANSACTION_HEADER.size)
        else:
            writes = tuple(_parse_writes(kind, data, _TRANSACTION_HEADER.size))
    except (struct.error, UnicodeDecodeError) as error:
        raise InvalidReply(f"a transaction that can't be read ({error})") from None

    return Transaction(
        zxid=zxid,
        session=session & UNSIGNED_64,
        at=committed_at,
        writes=writes,
        size=len(data),
        timeout=timeout_ms,
        closed_by=closed_by,
    )


def _parse_writes(kind: int, data: bytes, offset: int) -> Iterator[ZnodeWrite]:
    if kind == _MULTI:
        yield from _parse_multi(data, offset)
    elif kind not in (_CREATE_SESSION, _ERROR, _CHECK_VERSION):
        yield _parse_single_write(kind, data, offset)


def _parse_multi(data: bytes, offset: int) -> Iterator[ZnodeWrite]:
    (count,) = INT.unpack_from(data, offset)
    offset += INT.size

    operations = []
    for _ in range(count):
        (kind,) = INT.unpack_from(data, offset)
        record, offset = read_bytes(data, offset + INT.size)
        operations.append((kind, record or b""))

    if any(kind == _ERROR for kind, _ in operations):
        return  # if one fails, none is applied
    for kind, record in operations:
        yield from _parse_writes(kind, record, 0)


def _parse_single_write(kind: int, data: bytes, offset: int) -> ZnodeWrite:
    path, offset = _read_string(data, offset)
    if kind in (_DELETE, _DELETE_CONTAINER):
        return ZnodeWrite(WriteKind.DELETE, path)

    if kind in (_SET, _RECONFIGURE):
        value, offset = read_bytes(data, offset)
        (version,) = INT.unpack_from(data, offset)
        return ZnodeWrite(WriteKind.SET, path, value=value, version=version)

    if kind == _SET_ACL:
        acl, readers, offset = _read_acl(data, offset)
        (version,) = INT.unpack_from(data, offset)
        return ZnodeWrite(WriteKind.ACL, path, value=acl, version=version, readers=readers)

    if kind in (_CREATE, _CREATE_WITH_STAT, _CREATE_CONTAINER, _CREATE_TTL):
        value, offset = read_bytes(data, offset)
        _, readers, offset = _read_acl(data, offset)
        is_ephemeral = kind in (_CREATE, _CREATE_WITH_STAT) and data[offset] == 1
        return ZnodeWrite(WriteKind.CREATE, path, value=value, version=0, ephemeral=is_ephemeral, readers=readers)

    raise InvalidReply(f"a transaction of the unknown type {kind}")


def _parse_deleted_ephemerals(data: bytes) -> tuple[ZnodeWrite, ...] | None:
    """Parse a closed session's transaction. Return the deleted ephemeral znodes; None if they aren't listed."""
    offset = _TRANSACTION_HEADER.size
    if len(data) == offset:
        return None

    (count,) = INT.unpack_from(data, offset)
    if len(data) - offset == _DIGEST_BYTES and count == _DIGEST_VERSION:  # a digest: two paths would take more bytes
        return None

    offset += INT.size
    deletions = []
    for _ in range(count):
        path, offset = _read_string(data, offset)
        deletions.append(ZnodeWrite(WriteKind.DELETE, path, ephemeral=True))
    return tuple(deletions)


def _read_string(data: bytes, offset: int) -> tuple[str, int]:
    text, offset = read_bytes(data, offset)
    return (text or b"").decode(), offset


def _read_acl(data: bytes, offset: int) -> tuple[bytes, bytes, int]:
    """Return an ACL as lines of SCHEME:ID:PERMISSIONS without password hashes, as `readers`, and its end."""
    start = offset
    (count,) = INT.unpack_from(data, offset)
    offset += INT.size

    lines = []
    for _ in range(count):
        (permissions,) = INT.unpack_from(data, offset)
        scheme, offset = _read_string(data, offset + INT.size)
        identity, offset = _read_string(data, offset)

        if scheme in ("digest", "super"):
            identity = identity.partition(":")[0]
        letters = "".join(letter for bit, letter in enumerate("rwcda") if permissions >> bit & 1)
        lines.append(f"{scheme}:{identity}:{letters}")
    is_open = any(line.startswith("world:anyone:r") for line in lines)
    return "\n".join(lines).encode(), OPEN_TO_ALL if is_open else bytes(data[start:offset]), offset
