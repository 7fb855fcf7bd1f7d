"""Open a ZooKeeper session, with TLS, SASL and other credentials if configured."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import os
import ssl
import struct
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import cache
from typing import Any, cast

from kazoo.exceptions import AuthFailedError, SessionExpiredError
from kazoo.protocol.connection import AUTH_XID, PING_XID
from kazoo.protocol.serialization import SASL, Auth, CloseInstance, Connect, PingInstance, ReplyHeader

from zkdash.common import describe_local_shortage
from zkdash.common.events import Diagnosis
from zkdash.common.tls import CertificateProblem, classify_certificate_error
from zkdash.config.clusters import SaslConfig
from zkdash.zookeeper import EXPECTS_NO_TLS, EXPECTS_TLS
from zkdash.zookeeper.addresses import Address
from zkdash.zookeeper.frames import Frames, NotAFrame
from zkdash.zookeeper.protocol import NO_SESSION_PASSWORD, NOT_SERVING_ERRORS, OWN_MS, TIMEOUT_STEP_MS

MAX_SASL_STEPS = 5
AUTHENTICATION_REQUIRED = -124
"""ZooKeeper's error SESSIONCLOSEDREQUIRESASLAUTH, which enforce.auth.enabled uses for every scheme."""
KEEPER_REJECTION = 42
"""The protocol version in the otherwise normal answer of a ClickHouse Keeper that has no leader or is starting."""
DIAGNOSIS_TIMEOUT_S = 1.0
"""The timeout for finding out whether a server uses TLS, or isn't ZooKeeper."""
_MAX_ANSWER_BYTES = 128 * 1024
_CHUNK_BYTES = 16 * 1024
_TLS_ALERT = b"\x15\x03"
_TLS_HANDSHAKE = b"\x16\x03"
_ANSWERS_TO_SRVR = (b"Zookeeper version", b"This ZooKeeper instance", b"srvr is not executed")


@dataclass(frozen=True, slots=True)
class Explanation:
    """Why a server can't be used: `text` is for people, and `diagnosis` for code."""

    text: str
    diagnosis: Diagnosis | None = None


OTHER_PROTOCOLS = {
    b"HTTP": Explanation("an HTTP server is listening on this port", Diagnosis.NOT_ZOOKEEPER),
    b"<": Explanation("an HTTP server is listening on this port", Diagnosis.NOT_ZOOKEEPER),
    b"SSH-": Explanation("an SSH server is listening on this port", Diagnosis.NOT_ZOOKEEPER),
    _TLS_ALERT: Explanation(EXPECTS_TLS, Diagnosis.TLS_MISMATCH),
    _TLS_HANDSHAKE: Explanation(EXPECTS_TLS, Diagnosis.TLS_MISMATCH),
    b"-": Explanation("a Redis server is listening on this port", Diagnosis.NOT_ZOOKEEPER),
    b"AMQP": Explanation("an AMQP server is listening on this port", Diagnosis.NOT_ZOOKEEPER),
    b"220": Explanation("a mail or FTP server is listening on this port", Diagnosis.NOT_ZOOKEEPER),
}
"""The first bytes sent by servers that don't speak ZooKeeper's protocol, and what they mean."""

CLIENT_CERTIFICATE_REASONS = {
    "CERTIFICATE_REQUIRED": "the server requires a client certificate",
    "ALERT_BAD_CERTIFICATE": "the server requires a client certificate",
    "ALERT_HANDSHAKE_FAILURE": "the server rejected the handshake: it may require a client certificate",
    "ALERT_CERTIFICATE_UNKNOWN": "the server doesn't accept the client certificate",
    "ALERT_UNKNOWN_CA": "the server doesn't trust the client certificate's CA",
    "ALERT_CERTIFICATE_EXPIRED": "the client certificate has expired",
}
TLS_REASONS = {
    **CLIENT_CERTIFICATE_REASONS,
    "WRONG_VERSION_NUMBER": "the server doesn't speak TLS on this port",
    "ALERT_PROTOCOL_VERSION": "the server and zkdash have no TLS version in common",
}
"""Explanations of OpenSSL's errors, keyed by the end of the error's reason.

They don't say what to do: readers who get no advice see them too. The next step follows from the diagnosis.
"""

_DIAGNOSIS_BY_CERTIFICATE_PROBLEM = {
    CertificateProblem.EXPIRED: Diagnosis.CERTIFICATE_DATES,
    CertificateProblem.NOT_YET_VALID: Diagnosis.CERTIFICATE_DATES,
    CertificateProblem.WRONG_NAME: Diagnosis.WRONG_CERTIFICATE_NAME,
    CertificateProblem.UNKNOWN_CA: Diagnosis.UNKNOWN_CA,
    None: Diagnosis.TLS_FAILED,
}


@dataclass(frozen=True, slots=True)
class DigestService:
    """The names that a server uses for itself in DIGEST-MD5. `host` isn't its real host name."""

    name: str
    host: str


CLIENT_SERVICE = DigestService(name="zookeeper", host="zk-sasl-md5")


class ConnectFailed(Exception):
    """An attempt to open a session has failed. The message says why.

    `got_answer` is False if nothing answered at the address, for example because of a network error.
    """

    def __init__(
        self,
        reason: str,
        *,
        hung_up: bool = False,
        during_tls_handshake: bool = False,
        timed_out: bool = False,
        got_answer: bool = True,
        diagnosis: Diagnosis | None = None,
    ) -> None:
        super().__init__(reason)
        self.got_answer = got_answer
        self.hung_up = hung_up
        self.during_tls_handshake = during_tls_handshake
        self.timed_out = timed_out
        self.diagnosis = diagnosis


@dataclass(frozen=True, slots=True)
class Credentials:
    """The TLS and authentication settings of a connection. `tls` reads files, so it's called on another thread."""

    sasl: SaslConfig | None
    tls: Callable[[], ssl.SSLContext] | None

    async def create_tls_context(self) -> ssl.SSLContext | None:
        return await asyncio.to_thread(self.tls) if self.tls is not None else None


# Opening a session


async def open_session(
    client: Any,
    address: Address,
    credentials: Credentials,
    timeout_s: float,
    create_frames: Callable[[], Frames],
    *,
    new_session: bool,
    answer_timeout_s: float | None = None,
) -> tuple[Frames, Any]:
    """Open a session, or continue the client's session unless `new_session` is set.

    Return the connection and the server's answer as kazoo's Connect record. `timeout_s` is the timeout for everything,
    or only for connecting if `answer_timeout_s` is given, which is then the timeout for the rest.
    Raises ConnectFailed, SessionExpiredError and AuthFailedError; the connection may then still be open.
    """
    loop = asyncio.get_running_loop()
    tls = None
    frames = None
    try:
        async with asyncio.timeout(timeout_s) as deadline:
            tls = await credentials.create_tls_context()
            new_session = new_session or not client._session_id
            while True:
                requested_timeout_ms = client._session_timeout
                frames = await _open_connection(address, tls, create_frames)
                if answer_timeout_s is not None:
                    timeout_s = answer_timeout_s
                    deadline.reschedule(loop.time() + answer_timeout_s)

                reply = await _request_session(client, frames, new_session)
                await _authenticate(client, frames, credentials.sasl, address)
                await _confirm_access(client, frames, credentials.sasl)

                is_marked_as_own = reply.time_out % TIMEOUT_STEP_MS == OWN_MS
                if not new_session or is_marked_as_own or client._session_timeout == requested_timeout_ms:
                    return frames, reply

                # The servers' limits have hidden OWN_MS. The next session's timeout is within them.
                frames.send_request(1, CloseInstance)
                frames.abort()
    except TimeoutError:
        reason = f"no response within {timeout_s:.1f} s"
        raise ConnectFailed(reason, timed_out=True, got_answer=False, diagnosis=Diagnosis.NO_RESPONSE) from None
    except asyncio.IncompleteReadError:
        reason = "closed the connection, not serving"
        raise ConnectFailed(reason, hung_up=True, diagnosis=Diagnosis.NOT_SERVING) from None
    except ssl.SSLError as error:
        raise ConnectFailed(f"TLS failed: {describe_tls_error(error)}", diagnosis=diagnose_tls_error(error)) from None
    except ConnectionResetError, ConnectionAbortedError, BrokenPipeError:
        if tls is not None and frames is None:
            raise ConnectFailed("TLS failed: the server hung up", hung_up=True, during_tls_handshake=True) from None
        raise ConnectFailed("closed the connection", hung_up=True) from None
    except OSError as error:
        diagnosis = Diagnosis.REFUSED if isinstance(error, ConnectionRefusedError) else None
        raise ConnectFailed(describe_network_error(error), got_answer=False, diagnosis=diagnosis) from None
    except (struct.error, ValueError, KeyError, RuntimeError) as error:
        if isinstance(error, NotAFrame) and (other_service := _recognize_protocol(error.head)):
            raise ConnectFailed(other_service.text, diagnosis=other_service.diagnosis) from None
        raise ConnectFailed(f"the response isn't ZooKeeper's protocol ({error})") from None


async def _open_connection(address: Address, tls: ssl.SSLContext | None, create_frames: Callable[[], Frames]) -> Frames:
    loop = asyncio.get_running_loop()
    if address.private_socket is not None:
        _, frames = await loop.create_connection(create_frames, sock=address.private_socket)
    else:
        host = address.host if tls else None
        _, frames = await loop.create_connection(create_frames, address.ip, address.port, ssl=tls, server_hostname=host)
    return frames


async def _request_session(client: Any, frames: Frames, new_session: bool) -> Any:
    """Send the Connect request, store the session in the client, and return the reply. Raises SessionExpiredError."""
    timeout_ms = client._session_timeout // TIMEOUT_STEP_MS * TIMEOUT_STEP_MS + OWN_MS
    request = Connect(
        protocol_version=0,
        last_zxid_seen=0 if new_session else client.last_zxid,
        time_out=timeout_ms,
        session_id=0 if new_session else client._session_id or 0,
        passwd=NO_SESSION_PASSWORD if new_session else client._session_passwd,
        read_only=False,
    )
    frames.send_frame(request.serialize())
    reply = await read_connect_reply(frames)
    if reply.time_out <= 0:
        raise SessionExpiredError

    if new_session:
        client.last_zxid = 0
    client._session_id = reply.session_id
    client._session_passwd = reply.passwd

    # Keep the next request within the servers' limits, even with OWN_MS added.
    if reply.time_out < timeout_ms:
        client._session_timeout = reply.time_out - TIMEOUT_STEP_MS
    elif reply.time_out >= timeout_ms + TIMEOUT_STEP_MS:
        client._session_timeout = reply.time_out
    return reply


async def read_connect_reply(frames: Frames) -> Any:
    """Return the answer to a Connect request, as kazoo's record. Raises ConnectFailed if the server isn't serving."""
    reply, _ = Connect.deserialize(await frames.read(), 0)
    if reply.protocol_version == KEEPER_REJECTION:
        raise _not_serving_error()
    return reply


async def _read_reply_header(frames: Frames) -> ReplyHeader:
    """Return the header of the next reply. Raises ConnectFailed if the server isn't serving."""
    header, _ = ReplyHeader.deserialize(await frames.read(), 0)
    if header.err in NOT_SERVING_ERRORS:
        raise _not_serving_error()
    return header


def _not_serving_error() -> ConnectFailed:
    return ConnectFailed("not serving requests", diagnosis=Diagnosis.NOT_SERVING)


async def _authenticate(client: Any, frames: Frames, sasl: SaslConfig | None, address: Address) -> None:
    if sasl is not None:
        await _authenticate_with_sasl(sasl, frames, address)

    for scheme, credential in list(client.auth_data):
        frames.send_request(AUTH_XID, Auth(0, scheme, credential))
        header = await _read_reply_header(frames)
        if header.err:
            raise AuthFailedError(f"{address.server} refused the {scheme} credentials")


async def _confirm_access(client: Any, frames: Frames, sasl: SaslConfig | None) -> None:
    """Wait for the answer to a ping.

    A server that enforces authentication opens a session for any client, but rejects its first request.
    """
    frames.send_request(PING_XID, PingInstance)
    while True:
        header = await _read_reply_header(frames)
        if header.err == AUTHENTICATION_REQUIRED:
            finding = _describe_credentials(has_auth=bool(client.auth_data), has_sasl=bool(sasl))
            raise AuthFailedError(f"authentication required: {finding}")
        if header.xid == PING_XID:
            return


def _describe_credentials(*, has_auth: bool, has_sasl: bool) -> str:
    """Readers of share links see this too, so what to do is in `connection_advice.py`."""
    if has_auth and has_sasl:
        return "the server accepts neither auth nor sasl"
    if has_auth:
        return "the server doesn't accept digest credentials"
    if has_sasl:
        return "the server doesn't accept SASL credentials"
    return "zkdash has no credentials"


# SASL


async def _authenticate_with_sasl(config: SaslConfig, frames: Frames, address: Address) -> None:
    """Raises AuthFailedError if the server rejects the credentials or hangs up."""
    xids = itertools.count(1)

    async def exchange(response: bytes) -> bytes:
        frames.send_request(next(xids), SASL(response))
        frame = await frames.read()
        header, offset = ReplyHeader.deserialize(frame, 0)
        if header.err:
            raise sasl_refusal_error(config, address.server)
        challenge, _ = SASL.deserialize(frame, offset)
        return cast(bytes, challenge)

    await run_sasl(config, exchange, address, CLIENT_SERVICE)


def sasl_refusal_error(config: SaslConfig, server: str) -> AuthFailedError:
    """Return the error for refused credentials. Servers in FIPS mode, the default since 3.9, may refuse DIGEST-MD5."""
    if config.username:
        return AuthFailedError(
            f"{server} refused the SASL credentials, or its FIPS mode excludes DIGEST-MD5 (zookeeper.fips-mode)"
        )
    return AuthFailedError(f"{server} refused the SASL credentials")


async def run_sasl(
    config: SaslConfig, exchange: Callable[[bytes], Awaitable[bytes]], address: Address, service: DigestService
) -> None:
    """Run the SASL exchange. Raises AuthFailedError.

    `exchange` sends a response and returns the server's next challenge.
    """
    client = _create_sasl_client(config, address, service)
    challenge: bytes | None = None
    for _ in range(MAX_SASL_STEPS):
        try:
            # Runs on a thread, because Kerberos may block while it requests a ticket.
            response = await asyncio.to_thread(client.process, challenge)
        except Exception as error:  # whatever the server has sent
            reason = _describe_sasl_error(error)
            raise AuthFailedError(f"{address.server}: the SASL exchange failed ({reason})") from None
        if client.complete and not response:
            break

        try:
            challenge = await exchange(response or b"")
        except EOFError:  # asyncio's IncompleteReadError: ZooKeeper hangs up on wrong credentials
            raise AuthFailedError(f"{address.server} closed the connection after the SASL credentials") from None
        if client.complete:
            break
    client.dispose()


def _create_sasl_client(config: SaslConfig, address: Address, service: DigestService) -> Any:
    from puresasl.client import SASLClient  # only needed for clusters with `sasl`

    if not config.username:
        return SASLClient(host=address.host, service="zookeeper", mechanism="GSSAPI", qops=[b"auth"])
    return SASLClient(
        host=service.host,
        service=service.name,
        mechanism="DIGEST-MD5",
        username=config.username,
        password=config.password,
    )


# Explaining failures


def _describe_sasl_error(error: Exception) -> str:
    """Return an error's message. Kerberos errors contain ((general, code), (specific, code)); use the specific one."""
    if error.args and isinstance(error.args[-1], tuple):
        return str(error.args[-1][0])
    return str(error)


def describe_network_error(error: OSError) -> str:
    if shortage := describe_local_shortage(error):
        return shortage

    match error:
        case ConnectionRefusedError():
            return "connection refused"
        case ConnectionResetError():
            return "connection reset"
        case TimeoutError():
            return "no response"

    # asyncio replaces the system's error message with "Connect call failed".
    message = os.strerror(error.errno) if error.errno else str(error)
    return message.lower()


def diagnose_tls_error(error: ssl.SSLError) -> Diagnosis:
    if isinstance(error, ssl.SSLCertVerificationError):
        return _DIAGNOSIS_BY_CERTIFICATE_PROBLEM[classify_certificate_error(error)]
    is_about_own_certificate = (error.reason or "").endswith(tuple(CLIENT_CERTIFICATE_REASONS))
    return Diagnosis.CLIENT_CERTIFICATE if is_about_own_certificate else Diagnosis.TLS_FAILED


def describe_tls_error(error: ssl.SSLError) -> str:
    if isinstance(error, ssl.SSLCertVerificationError):
        return _describe_certificate_error(error)

    reason = error.reason or str(error)
    for ending, description in TLS_REASONS.items():
        if reason.endswith(ending):
            return description
    return reason


def _describe_certificate_error(error: ssl.SSLCertVerificationError) -> str:
    match classify_certificate_error(error):
        case CertificateProblem.EXPIRED:
            return "the server's certificate has expired"
        case CertificateProblem.NOT_YET_VALID:
            return "the server's certificate isn't valid yet"
        case CertificateProblem.WRONG_NAME:
            return f"the server's certificate is for another name ({error.verify_message.rstrip('.')})"
        case CertificateProblem.UNKNOWN_CA:
            return "the server's certificate is signed by an unknown authority"
    return f"the server's certificate was rejected: {error.verify_message}"


async def explain_wrong_server(address: Address, *, uses_tls: bool) -> str:
    """Explain why ZooKeeper clients can't use the server at an address; "" if unknown."""
    if await has_tls_mismatch(address, uses_tls=uses_tls):
        return explain_tls_mismatch(uses_tls=uses_tls).text
    if uses_tls:
        return ""

    other_service = await identify_other_service(address)
    return other_service.text if other_service else ""


async def has_tls_mismatch(address: Address, *, uses_tls: bool) -> bool | None:
    """Return whether only one side uses TLS, or None if the server didn't answer in time.

    This tries the opposite of what zkdash does: `srvr` in plain text if it `uses_tls`, else the start of a handshake.
    """
    try:
        async with asyncio.timeout(DIAGNOSIS_TIMEOUT_S):
            request = b"srvr" if uses_tls else build_client_hello()
            answer = await send_and_receive(request, address.ip, address.port)
    except ConnectionResetError, ConnectionAbortedError, BrokenPipeError:
        return False
    except OSError, TimeoutError:
        return None

    if uses_tls:
        return answer.startswith(_ANSWERS_TO_SRVR)
    return answer.startswith((_TLS_ALERT, _TLS_HANDSHAKE))


def explain_tls_mismatch(*, uses_tls: bool) -> Explanation:
    return Explanation(EXPECTS_NO_TLS if uses_tls else EXPECTS_TLS, Diagnosis.TLS_MISMATCH)


async def identify_other_service(address: Address) -> Explanation | None:
    """Identify the server at an address if it isn't ZooKeeper; None if unknown.

    This sends `srvr` and line breaks, because many servers, such as some HTTP servers, only answer complete lines.
    """
    try:
        async with asyncio.timeout(DIAGNOSIS_TIMEOUT_S):
            answer = await send_and_receive(b"srvr\r\n\r\n", address.ip, address.port)
    except OSError, TimeoutError:
        return None
    return _recognize_protocol(answer)


def _recognize_protocol(answer: bytes) -> Explanation | None:
    for first_bytes, explanation in OTHER_PROTOCOLS.items():
        if answer.startswith(first_bytes):
            return explanation
    return None


async def send_and_receive(request: bytes, ip: str, port: int, extract: Callable[[bytes], bytes] = bytes) -> bytes:
    """Send some bytes, and return what `extract` finds in the answer; b"" if the server hangs up before."""
    reader, writer = await asyncio.open_connection(ip, port)
    try:
        writer.write(request)
        received = b""
        while len(received) < _MAX_ANSWER_BYTES and (chunk := await reader.read(_CHUNK_BYTES)):
            received += chunk
            if extracted := extract(received):
                return extracted
        return b""
    finally:
        writer.transport.abort()


@cache
def build_client_hello(max_version: ssl.TLSVersion = ssl.TLSVersion.MAXIMUM_SUPPORTED) -> bytes:
    """Return the first message of a TLS handshake."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # loading certificates would block the event loop
    context.maximum_version = max_version

    outgoing = ssl.MemoryBIO()
    connection = context.wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="localhost")
    with contextlib.suppress(ssl.SSLWantReadError):
        connection.do_handshake()
    return outgoing.read()
