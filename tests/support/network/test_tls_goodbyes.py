"""A peer that is slow to say goodbye doesn't leave a socket open when a test's loop ends."""

from __future__ import annotations

import asyncio
import socket
import ssl

import pytest

from tests.support.servers.certificates import self_signed, server_context


@pytest.mark.slow
def test_closed_connection_ends_with_the_loop_though_its_peer_is_silent(tmp_path):
    certificate, key = self_signed(tmp_path)
    ours, theirs = socket.socketpair()
    peer = server_context(certificate, key).wrap_socket(theirs, server_side=True, do_handshake_on_connect=False)

    async def connect_and_close():
        context = ssl.create_default_context(cafile=certificate)
        connecting = asyncio.open_connection(sock=ours, ssl=context, server_hostname="127.0.0.1")
        (_, writer), _ = await asyncio.gather(connecting, asyncio.to_thread(peer.do_handshake))
        writer.close()

    with peer, ours:
        asyncio.run(connect_and_close())
        assert ours.fileno() == -1
