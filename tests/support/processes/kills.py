"""Repeated kill -9 at random moments: is any committed data lost?

Each run of a real process records losses and recoveries as quickly as it can and is killed after a random time; the
store and the receiver keep running. The last run ends normally. Then every incident in the log must have been sent, in
order, and nothing may be pending. `python -m tests.support.processes.kills 1000` kills more of them than the tests.
"""

from __future__ import annotations

import asyncio
import json
import multiprocessing
import os
import random
import sqlite3
import sys
import tempfile
from collections import defaultdict
from pathlib import Path

from aiohttp import web

from tests.support.processes import record_until_killed

LONGEST_LIFE_S = 1.2
"""The maximum lifetime, counted from when the process is ready, so that it's killed while working."""
START_S = 60.0
AT_START = 0.1
"""The share of processes that are killed while they start."""
LATE = "zkdash couldn't notify you earlier"
"""Marks the only message about an incident that had long been over, which stands for its beginning and its end."""
PROCESSES = multiprocessing.get_context("forkserver")
"""Processes are forked from one that has imported everything, because 1,000 starts of Python take too long."""


class Receiver:
    """Keeps each accepted message. Fails at random."""

    def __init__(self) -> None:
        self.taken: list[dict[str, str]] = []

    async def take(self, request: web.Request) -> web.Response:
        body = await request.text()
        if random.random() < 0.1:
            return web.Response(status=503)
        self.taken.append({"id": request.headers["webhook-id"], "body": body})
        return web.Response()


async def life(store: str, url: str, run: int, dies_after_s: float | None) -> int | None:
    """Run one process, and return its exit code."""
    ready = PROCESSES.Event()
    process = PROCESSES.Process(target=record_until_killed.live, args=(store, url, run, ready.set))
    process.start()
    if dies_after_s is not None and random.random() >= AT_START:
        await asyncio.to_thread(ready.wait, START_S)
    await asyncio.to_thread(process.join, dies_after_s)
    if process.is_alive():
        process.kill()
        await asyncio.to_thread(process.join)
    return process.exitcode


async def kill(runs: int, folder: Path) -> dict[str, int]:
    """Kill processes repeatedly. Raises AssertionError if anything was lost or out of order."""
    receiver = Receiver()
    site = web.Application()
    site.router.add_post("/", receiver.take)
    runner = web.AppRunner(site)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    url = f"http://127.0.0.1:{runner.addresses[0][1]}/"
    store = f"sqlite:///{folder}/zkdash.sqlite"
    PROCESSES.set_forkserver_preload([record_until_killed.__name__])
    for run in range(runs):
        await life(store, url, run, random.uniform(0, LONGEST_LIFE_S))
    code = await life(store, url, runs, None)
    await runner.cleanup()
    assert code == os.EX_OK, f"the last run ended with {code}"
    return checked(folder / "zkdash.sqlite", receiver.taken, runs)


def checked(store: Path, accepted: list[dict[str, str]], runs: int) -> dict[str, int]:
    """Return the result. Raises AssertionError if an incident in the log wasn't sent, or not in order."""
    kinds_of: dict[int, list[str]] = defaultdict(list)
    seen: set[str] = set()
    for message in accepted:
        if message["id"] in seen:
            continue  # a repetition with the same id, which receivers can recognise
        seen.add(message["id"])
        data = json.loads(message["body"])["data"]
        for incident in data["incidents"]:
            if LATE in json.dumps(incident):
                kinds_of[incident["id"]].append("firing")
            kinds_of[incident["id"]].append(data["kind"])
    connection = sqlite3.connect(store)
    incidents = connection.execute("SELECT id, resolved_at IS NULL FROM incidents").fetchall()
    owed = connection.execute("SELECT count(*) FROM deliveries WHERE state = 'owed'").fetchone()[0]
    connection.close()
    assert owed == 0, f"{owed} deliveries are owed"
    for incident, is_open in incidents:
        kinds = kinds_of[incident]
        assert kinds[:1] in (["firing"], ["flapping"]), f"incident {incident} caused the messages {kinds}"
        assert is_open or kinds[-1] == "resolved", f"the end of incident {incident} was not told: {kinds}"
        assert "resolved" not in kinds[:-1], f"incident {incident} was over and went on: {kinds}"
    return {"runs": runs, "incidents": len(incidents), "messages": len(seen), "twice": len(accepted) - len(seen)}


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        sys.stdout.write(f"{asyncio.run(kill(int(sys.argv[1]), Path(folder)))}\n")
