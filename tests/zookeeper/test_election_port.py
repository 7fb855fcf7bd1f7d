"""The certificate that a server shows to the other servers."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
import threading
import time
from pathlib import Path

import pytest

from tests.support.deadlines import patience_s
from tests.support.servers.certificates import self_signed, server_context
from zkdash.zookeeper.admin import election_port
from zkdash.zookeeper.admin.election_port import NoAnswer, fetch_certificate_expiry


def serve(server: socket.socket, context: ssl.SSLContext) -> None:
    """Accept two connections, and require a certificate of the client, as ZooKeeper does."""
    for _ in range(2):
        connection, _ = server.accept()
        with connection, contextlib.suppress(OSError):
            context.wrap_socket(connection, server_side=True)


@pytest.mark.gate
async def test_expiry_is_read_without_a_certificate_of_our_own(tmp_path: Path) -> None:
    certificate, key = self_signed(tmp_path)
    context = server_context(certificate, key)
    context.load_verify_locations(certificate)
    context.verify_mode = ssl.CERT_REQUIRED

    with socket.create_server(("127.0.0.1", 0)) as server:
        threading.Thread(target=serve, args=(server, context), daemon=True).start()
        expiry = await fetch_certificate_expiry("127.0.0.1", server.getsockname()[1])
    assert expiry is not None
    assert expiry / 1000 - time.time() == pytest.approx(2 * 86_400, abs=120)


async def test_port_without_tls_never_gets_the_eight_bytes_of_a_server_id(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(election_port, "ALERT_TIMEOUT_S", 0.01)
    monkeypatch.setattr(election_port, "ANSWER_TIMEOUT_S", patience_s())
    received = []

    async def listen(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        received.append(await reader.read(-1))
        writer.close()

    async with await asyncio.start_server(listen, "127.0.0.1", 0) as server:
        port = server.sockets[0].getsockname()[1]
        assert await fetch_certificate_expiry("127.0.0.1", port) is None
    assert len(b"".join(received)) < 8
    with pytest.raises(NoAnswer):  # nothing listens there
        await fetch_certificate_expiry("127.0.0.1", port)


async def test_paused_server_is_not_taken_for_one_without_tls(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(election_port, "ALERT_TIMEOUT_S", 0.01)
    monkeypatch.setattr(election_port, "ANSWER_TIMEOUT_S", 0.1)
    with socket.create_server(("127.0.0.1", 0)) as paused, pytest.raises(NoAnswer):
        await fetch_certificate_expiry("127.0.0.1", paused.getsockname()[1])
