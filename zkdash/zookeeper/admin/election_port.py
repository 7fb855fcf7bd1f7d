"""Read the TLS certificate that a server shows to the other servers, from the port where it elects a leader.

A port without TLS would take the first eight bytes for the id of a server, and remember it. So only the five bytes of a
TLS record's head are sent at first, with an impossible length: a port with TLS refuses them with an alert. A port
without TLS waits for more, and closes the connection once zkdash has ended its side. A paused server does neither.
"""

from __future__ import annotations

import asyncio
import calendar
import ssl
import time

import re2

from zkdash.zookeeper.handshake import build_client_hello, send_and_receive

ANSWER_TIMEOUT_S = 2.0
ALERT_TIMEOUT_S = 0.3
"""How long to wait for an alert before ending zkdash's side of the connection, after which some relays drop it."""
_RECORD_HEADER_BYTES = 5
_MESSAGE_HEADER_BYTES = 4
_IMPOSSIBLE_RECORD_HEADER = b"\x16\x03\x01\xff\xff"
_HANDSHAKE, _ALERT, _CERTIFICATE = 22, 21, 11
"""Types of records, and of messages in a handshake (RFC 5246)."""
_CERTIFICATE_TIMES = re2.compile(rb"\x17\x0d(\d{12})Z|\x18\x0f(\d{14})Z")
"""UTCTime and GeneralizedTime in DER. The second time in a certificate is its expiry."""


class NoAnswer(Exception):
    """The port couldn't be reached, or didn't answer in time. It may work the next time."""


async def fetch_certificate_expiry(ip: str, port: int) -> int | None:
    """Return when the certificate expires (UTC ms), None without TLS. Raises NoAnswer. The server logs each attempt."""
    try:
        async with asyncio.timeout(ANSWER_TIMEOUT_S):
            if not await _uses_tls(ip, port):
                return None
        async with asyncio.timeout(ANSWER_TIMEOUT_S):
            # In TLS 1.2, a server shows its certificate before it asks for one.
            certificate = await send_and_receive(
                build_client_hello(ssl.TLSVersion.TLSv1_2), ip, port, _find_certificate
            )
    except (OSError, TimeoutError) as error:
        raise NoAnswer from error

    times = [
        b"20" + two_digit_year if two_digit_year else four_digit_year
        for two_digit_year, four_digit_year in _CERTIFICATE_TIMES.findall(certificate)
    ]
    try:
        _valid_from, valid_until, *_ = times
        return calendar.timegm(time.strptime(valid_until.decode(), "%Y%m%d%H%M%S")) * 1000
    except ValueError as error:
        raise NoAnswer from error


async def _uses_tls(ip: str, port: int) -> bool:
    reader, writer = await asyncio.open_connection(ip, port)
    try:
        writer.write(_IMPOSSIBLE_RECORD_HEADER)
        try:
            first_byte = await asyncio.wait_for(reader.read(1), ALERT_TIMEOUT_S)
        except TimeoutError:
            writer.write_eof()
            first_byte = await reader.read(1)
    finally:
        writer.transport.abort()
    return first_byte == bytes([_ALERT])


def _find_certificate(records: bytes) -> bytes:
    """Return the server's own certificate (DER) from the records of its answer, "" if it isn't complete yet."""
    messages = b""
    while len(records) >= _RECORD_HEADER_BYTES:  # a record has a type, a version and a length of two bytes
        end = _RECORD_HEADER_BYTES + int.from_bytes(records[3:5], "big")
        if len(records) < end:
            break
        if records[0] == _HANDSHAKE:
            messages += records[_RECORD_HEADER_BYTES:end]
        records = records[end:]

    while len(messages) >= _MESSAGE_HEADER_BYTES:  # a message has a type and a length of three bytes
        end = _MESSAGE_HEADER_BYTES + int.from_bytes(messages[1:4], "big")
        if len(messages) < end:
            break
        if messages[0] == _CERTIFICATE:
            first_certificate_length = int.from_bytes(messages[7:10], "big")  # after the length of the whole chain
            return messages[10 : 10 + first_certificate_length]
        messages = messages[end:]
    return b""
