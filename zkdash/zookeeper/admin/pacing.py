"""How often zkdash may send a command that nobody has asked for, by what it has cost the server. No I/O.

A server that is down or frozen sends nothing, so it costs nothing and is never asked less often.
"""

from __future__ import annotations

import math
import time
from collections import defaultdict
from collections.abc import Callable, Collection
from dataclasses import dataclass

from zkdash.zookeeper.admin import Command, CommandAnswer, CommandFailure, FailureReason

MAX_BYTES_PER_SECOND = 300_000
"""How much a server may list, which takes it less than 1 % of a core."""
BURST_S = 3.0
"""The part of a pause that needn't be waited for, so that a few small responses or a single timeout delay nothing."""
MIN_CUT_OFF_COST_S = 1.0
"""An AdminServer builds its whole response first, so it may have worked hard without sending a byte."""
MAX_PAUSE_S = 3600.0
MAX_DOUBLINGS = 20


def choose_pause_s(received_bytes: int, cut_off_count: int = 0) -> float:
    """Return the pause after a response. `cut_off_count` is how many in a row, including it, zkdash has cut off.

    Such a response costs more than what has arrived: the server goes on, and logs a stack trace for each 2 KB that it
    can't send. The next one will probably fail too, so the pause doubles.
    """
    pause_s = received_bytes / MAX_BYTES_PER_SECOND
    if cut_off_count:
        pause_s = max(pause_s, MIN_CUT_OFF_COST_S) * 2 ** min(cut_off_count - 1, MAX_DOUBLINGS)
    return min(pause_s, MAX_PAUSE_S)


@dataclass(slots=True)
class _Costs:
    """What one command has cost one server. Times are monotonic."""

    bytes_pause_ends_at: float = -math.inf
    cut_off_pause_ends_at: float = -math.inf
    cut_off_count: int = 0
    last_failure: CommandFailure | None = None
    """None if the last request was answered."""


class CommandPacer:
    """Decides for each server and command whether it's time to send it again."""

    def __init__(self, monotonic: Callable[[], float] = time.monotonic) -> None:
        self._monotonic = monotonic
        self._costs: defaultdict[tuple[str, Command], _Costs] = defaultdict(_Costs)

    def find_reason_to_wait(self, server: str, command: Command) -> CommandFailure | None:
        """Return None if the command may be sent, and otherwise the failure that stands in for its reply."""
        costs = self._costs[server, command]
        if self._monotonic() + BURST_S >= max(costs.bytes_pause_ends_at, costs.cut_off_pause_ends_at):
            return None
        reason = "its responses are large, so zkdash asks less often"
        return costs.last_failure or CommandFailure(server, command, FailureReason.NOT_ASKED, reason)

    def note_reply(self, reply: CommandAnswer | CommandFailure) -> None:
        now = self._monotonic()
        costs = self._costs[reply.server, reply.command]
        costs.bytes_pause_ends_at = max(costs.bytes_pause_ends_at, now) + choose_pause_s(reply.received_bytes)

        if isinstance(reply, CommandAnswer):
            costs.last_failure = None
            costs.cut_off_count = 0
            return
        costs.last_failure = reply
        if reply.is_cut_off:
            costs.cut_off_count += 1
            costs.cut_off_pause_ends_at = now + choose_pause_s(reply.received_bytes, costs.cut_off_count)

    def note_answering_servers(self, servers: Collection[str]) -> None:
        """Stop doubling the pauses of all other servers, because they may come back with other settings."""
        for (server, _command), costs in self._costs.items():
            if server not in servers:
                costs.cut_off_count = 0
                costs.cut_off_pause_ends_at = -math.inf
