"""Made-up answers of servers about their sessions."""

from __future__ import annotations

from dataclasses import replace

import orjson

from zkdash.features.sessions.tracker import SessionTracker
from zkdash.zookeeper.admin import Command, CommandAnswer, Transport

T0 = 1_700_000_000_000
ID = 0x2000A0B0C0D0001


def cons(received: int, server: str = "zk2:2181", client: str = "/10.0.3.14:45946[1]") -> CommandAnswer:
    line = (
        f" {client}(queued=0,recved={received},sent=4,sid=0x{ID:x},lop=PING,est={T0},to=6000,lcxid=0x3,"
        "lzxid=0xffffffffffffffff,lresp=75,llat=0,minlat=0,avglat=0,maxlat=3)\n"
    )
    own = " /127.0.0.1:45948[0](queued=0,recved=1,sent=0)\n"
    return CommandAnswer(server, Command.CONS, Transport.WORD, (line + own + "\n").encode(), T0)


def dump(at_s: float, due: int | None, way: Transport = Transport.WORD) -> CommandAnswer:
    """Return a leader's answer. `due` changes with each ping; None: the session has gone."""
    sessions = {due: [ID]} if due is not None else {}
    if way is Transport.ADMIN:
        times = {f"{1000 * when}": ids for when, ids in {**sessions, 99: [5]}.items()}
        paths = {f"{ID}": ["/brokers/ids/4"]} if sessions else {}
        body = orjson.dumps({"expiry_time_to_session_ids": times, "session_id_to_ephemeral_paths": paths})
    else:
        lines = [f"1 expire at Tue Nov 14 22:13:{when:02} UTC 2023:\n\t0x{ID:x}\n" for when in sessions]
        paths = f"0x{ID:x}:\n\t/brokers/ids/4\n" if sessions else ""
        body = (
            f"SessionTracker dump:\nSession Sets (2)/(1):\n{''.join(lines)}1 expire at Tue Nov 14 22:13:59 UTC 2023:\n"
            f"\t0x5\nephemeral nodes dump:\nSessions with Ephemerals (1):\n{paths}Connections dump:\n"
        ).encode()
    return CommandAnswer("zk1:2181", Command.DUMP, way, body, T0 + round(at_s * 1000))


def mntr(at_s: float, total: int, way: Transport = Transport.WORD) -> CommandAnswer:
    """Return a leader's counters, of which one says how many sessions have expired."""
    body = f"zk_stale_requests\t3\nzk_stale_sessions_expired\t{total}\nzk_uptime\t99\n"
    if way is Transport.ADMIN:
        body = f'{{\n  "stale_requests" : 3,\n  "stale_sessions_expired" : {total},\n  "uptime" : 99\n}}'
    return CommandAnswer("zk1:2181", Command.MNTR, way, body.encode(), T0 + round(at_s * 1000))


def end_unclearly(tracker: SessionTracker, session: int, start_s: int) -> None:
    """Let a session with a timeout of 2 s end 2.8 s after a time, before its client seems silent."""
    for second, due in ((0, 1), (0.7, 2), (1.4, 2), (2.1, 2), (2.8, None)):
        answers = [replace(cons(4), at=T0 + 1000 * start_s)] if second == 0 else []
        answers.append(dump(start_s + second, due and start_s + due))
        bodies = (each.body.replace(f"{ID:x}".encode(), f"{session:x}".encode()) for each in answers)
        short = (body.replace(b"to=6000", b"to=2000") for body in bodies)
        tracker.add_answers(
            [replace(each, body=body) for each, body in zip(answers, short, strict=True)], answers[-1].at
        )
    assert tracker.counter_needed_after == answers[-1].at
