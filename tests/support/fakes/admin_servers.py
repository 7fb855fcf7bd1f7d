"""Servers that answer a four-letter word well or badly."""

from __future__ import annotations

from tests.support.fakes.scripted_server import Conversation, Wire

DUMP = b"ephemeral nodes dump:\nSessions with Ephemerals (0):\n"


def word(answer: bytes) -> Conversation:
    """Read a four-letter word, answer and disconnect."""

    async def talk(wire: Wire) -> None:
        await wire.reader.readexactly(4)
        await wire.send(answer)

    return talk


async def silence(wire: Wire) -> None:
    await wire.reader.read()


async def nothing(wire: Wire) -> None:
    await wire.reader.read(4)


async def garbage(wire: Wire) -> None:
    await wire.reader.read(4)
    wire.writer.write(bytes(range(256)) * 100)
    await wire.writer.drain()


async def flood(wire: Wire) -> None:
    while True:
        wire.writer.write(b"\t/x\n" * 65536)
        await wire.writer.drain()


async def half(wire: Wire) -> None:
    await wire.reader.read(4)
    wire.writer.write(DUMP[:-3])
    await wire.reader.read()
