"""Made-up answers to `cons`, and the clients that zkdash reads from them."""

from __future__ import annotations

from zkdash.ensemble.clients import (
    ConnectedClients,
    ServerAnswers,
    build_client_list,
)
from zkdash.zookeeper.admin import Command, CommandAnswer, CommandFailure, Transport


def cons(server: str, *lines: str, at: int = 5) -> CommandAnswer:
    return CommandAnswer(server, Command.CONS, Transport.WORD, "".join(f" /{line}\n" for line in lines).encode(), at)


def text(command: Command, body: str, server: str = "zk1") -> CommandAnswer:
    return CommandAnswer(server, command, Transport.WORD, body.encode(), 1)


def taken(*said: CommandAnswer | CommandFailure, **others: list[CommandAnswer | CommandFailure]) -> ConnectedClients:
    return build_client_list(
        ServerAnswers(said, others.get("dump", []), others.get("limits", []), others.get("watches")), ()
    )
