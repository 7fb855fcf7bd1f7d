"""The process that `large_fleet` measures. It prints its figures as JSON, and uses nothing else of `bench`."""

# ruff: noqa: E402 - the clock and the network are replaced before anything imports them

from __future__ import annotations

from tests.simulation import clock, network

clock.VirtualClock().install()
network.install()

import asyncio
import gc
import json
import logging
import os
import secrets
import tempfile
import time
from pathlib import Path

import aiohttp.web

from tests.simulation import program, servers
from tests.simulation.stories import Setup

CLUSTERS, TEAMS, REQUESTS, RECEIVER_PORT = 200, 30, 5, 9000


def build_config(ensembles: list[servers.ScriptedEnsemble]) -> str:
    sections = ["[status:shop]\nclusters = *\npublic = yes"]
    for number, ensemble in enumerate(ensembles):
        sections.append(f"[zookeeper:c{number}]\nservers = {ensemble.addresses[0]}\ntags = team=t{number % TEAMS}")
    for team in range(TEAMS):
        clusters = f"clusters = team=t{team}"
        sections += [
            f"[alert:r{team}]\n{clusters}\nurl = http://127.0.0.1:{RECEIVER_PORT}/{team}",
            f"[rule:z{team}]\n{clusters}\npath = /a\nwhen = znodes < 1\nseverity = critical",
            f"[silence:s{team}]\n{clusters}\nwindow = Sun 02:00-04:00 Europe/Prague\nmaintenance = yes\n"
            "reason = updates\nauthor = admin",
            f"[view:v{team}]\n{clusters}\nsecret = {secrets.token_hex(32)}",
        ]
    return "\n".join(sections) + "\n"


async def start_receiver() -> None:
    async def accept(request: aiohttp.web.Request) -> aiohttp.web.Response:
        await request.read()
        return aiohttp.web.Response()

    site = aiohttp.web.Application()
    site.router.add_post("/{team}", accept)
    runner = aiohttp.web.AppRunner(site, access_log=None)
    await runner.setup()
    await aiohttp.web.TCPSite(runner, "127.0.0.1", RECEIVER_PORT).start()


async def measure_page_ms(http: aiohttp.ClientSession, path: str) -> float:
    times_s = []
    for _ in range(REQUESTS):
        gc.collect()
        began_s = time.process_time()
        async with http.get(path, headers={"Accept": "text/html"}, raise_for_status=True) as response:
            await response.read()
        times_s.append(time.process_time() - began_s)
    return 1000 * min(times_s)


async def play(folder: Path) -> dict[str, float]:
    await start_receiver()
    ensembles = [servers.ScriptedEnsemble(Setup(voters=1), lambda *_: None, subnet) for subnet in range(CLUSTERS)]
    await asyncio.gather(*(ensemble.open() for ensemble in ensembles))
    dash = program._ZkDashOnThisLoop(folder)
    await dash.start(build_config(ensembles))
    await asyncio.sleep(35)

    async with aiohttp.ClientSession(dash.url) as http:
        figures = {"Receivers": await measure_page_ms(http, "/alerts/receivers")}
        figures["Views"] = await measure_page_ms(http, "/shares")

    began_s = time.process_time()
    for ensemble in ensembles[1:]:  # with none left, zkdash would suspect its own network
        await ensemble.kill(1)
    await asyncio.sleep(30)
    return figures | {"all lost": time.process_time() - began_s}


if __name__ == "__main__":
    os.environ["no_proxy"] = "*"
    logging.disable()
    program._run_sqlite_in_place()
    program.ZkDashApplication._watchdog = lambda _self: None
    asyncio.set_event_loop(loop := asyncio.new_event_loop())
    with tempfile.TemporaryDirectory(prefix="zkdash-bench-") as name:
        print(json.dumps(loop.run_until_complete(play(Path(name)))), flush=True)
    os._exit(0)  # stopping zkdash isn't measured
