"""Lost sessions.

The CPU time to follow 10,000 clients of three servers for a minute, in which 1,000 lose their sessions because of one
server, one address or 250 addresses.
"""

from __future__ import annotations

import time
from functools import partial

from bench.results import Figures, Measured, alternate
from zkdash.ensemble.server_states import ServerState, ServerStateChange
from zkdash.features.sessions.facts import LossFacts
from zkdash.features.sessions.losses import explain_as_rows
from zkdash.features.sessions.tracker import SessionTracker
from zkdash.zookeeper.admin import Command, CommandAnswer, Transport
from zkdash.zookeeper.observer import Transaction

CLIENTS, LOST, TIMEOUT, T0 = 10_000, 1_000, 18_000, 1_700_000_000_000
SERVERS = ("zk1:2181", "zk2:2181", "zk3:2181")
EVERY_S = 6
UNITS = {"CPU": "s", "longest": "ms at once on the event loop"}


def connections(server: int, second: int, addresses: int) -> CommandAnswer:
    """Return a server's answer to `cons`."""
    lines = (
        f" /10.0.{number % addresses // 250}.{number % addresses % 250}:{number}[1](queued=0,recved={second},sent=4,"
        f"sid=0x{number:x},lop=PING,est={T0},to={TIMEOUT},lcxid=0x3,lzxid=0xffffffffffffffff,lresp=75,llat=0)"
        for number in range(server + 1, CLIENTS, len(SERVERS))
        if second < 30 or number % 3 != 2 or number > 3 * LOST
    )
    body = "\n".join([*lines, "", ""]).encode()
    return CommandAnswer(SERVERS[server], Command.CONS, Transport.WORD, body, T0 + 1000 * second)


def deadlines(second: int) -> CommandAnswer:
    """Return the leader's answer to `dump`. The clients that lose their sessions were heard 24 s after the start."""
    silent = range(2, 3 * LOST, 3)
    groups = {second + 18 + number: range(number + 1, CLIENTS, 10) for number in range(10)}
    if second > 24:
        groups = {time: [session for session in group if session not in silent] for time, group in groups.items()} | {
            42: silent
        }
    text = "".join(
        f"{len(group)} expire at Tue Nov 14 22:{time // 60:02}:{time % 60:02} UTC 2023:\n"
        + "".join(f"\t0x{session:x}\n" for session in group)
        for time, group in groups.items()
    )
    return CommandAnswer(SERVERS[0], Command.DUMP, Transport.WORD, text.encode(), T0 + 1000 * second)


def gather_facts(known: SessionTracker, changes: list[ServerStateChange], now: int) -> LossFacts:
    answers = {server: list(times) for server, times in known.answer_times_by_server.items()}
    return LossFacts(
        list(known.session_by_id.values()),
        changes,
        now,
        tick_ms=2000,
        polling_delay_ms=4000,
        max_client_cnxns=60,
        answer_times_by_server=answers,
    )


def follow(addresses: int, state: ServerState) -> Figures:
    tracker, spent, longest = SessionTracker(), 0.0, 0.0
    roles = ServerState.LEADER, ServerState.FOLLOWER, ServerState.FOLLOWER
    changes = [ServerStateChange("a", *change) for change in zip(SERVERS, [T0] * 3, [None] * 3, roles, strict=True)]
    changes.append(ServerStateChange("a", SERVERS[1], T0 + 30_000, None, state))
    for second in range(0, 60, EVERY_S):
        answers = [connections(server, second, addresses) for server in range(3)] + [deadlines(second)]
        began = time.process_time()
        tracker.add_answers(answers, T0 + 1000 * second)
        spent += time.process_time() - began
        now = T0 + 1000 * second
        closed = [
            Transaction(session, session, now, (), 0, closed_by=0)
            for session in range(2, 3 * LOST, 3)
            if session % 5 == (second - 40) // 4
        ]
        if closed:
            began = time.process_time()
            tracker.add_transactions(closed, now)
            longest = max(longest, time.process_time() - began)
            explain_as_rows("a", gather_facts(tracker, changes, now))
            spent += time.process_time() - began
    assert explain_as_rows("a", gather_facts(tracker, changes, now))
    return {"CPU": spent, "longest": 1000 * longest}


def measure(runs: int) -> Measured:
    ways = {
        "zkdash": partial(follow, 250, ServerState.SILENT),
        "zkdash, 250 addresses": partial(follow, 250, ServerState.FOLLOWER),
        "zkdash, one address": partial(follow, 1, ServerState.FOLLOWER),
    }
    return alternate(ways, runs, warm_up=False)
