"""A zkdash under attack must continue to watch its clusters: `python -m tests.chaos.hostile --minutes 10`."""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import re
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from datetime import datetime
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from kazoo.client import KazooClient

from tests.chaos.attackers import UNDER_WAY, USER, missing
from tests.chaos.machine import Lateness
from tests.support.deadlines import SLOW_CALLBACKS, patience_s
from tests.support.network.http import OUR_FORM, Answer, request
from tests.support.processes.zkdash_process import REPO, ZkDashProcess
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.stopwatch import assert_faster
from zkdash.access.passwords import hash_password
from zkdash.config.access import User, write_users
from zkdash.demo import wait_until

FILES = 1024
"""zkdash's limit of open files, which is lower than the number of attackers."""
TIMEOUT_S = 4.0
LATE_S, LATE_TIMES = 0.5, 3.0
"""The allowed delay of LOST: seconds, plus a multiple of the delay of a thread in this process."""
PASSWORD = "correct horse"
CONFIG = f"""\
[web]
listen = 127.0.0.1:0
[access]
sign_in = basic
users_file = users
[grant:all]
users = *
role = operator
[zookeeper]
session_timeout = {TIMEOUT_S:g}s
admin = off
[rules]
server_down = for 1s
"""
VALUE = json.dumps({f"field{number}": {"password": "sesame", "host": f"host{number}"} for number in range(2000)})
"""The shared value, which takes a while to mask and to render."""
WITHOUT_DEBUG = {"PYTHONASYNCIODEBUG": "", "PYTHONPATH": str(REPO)}
LINK = re.compile(r'value="http://[^"]*(/s/[\w-]{43})"')


class Visitor:
    """A normal user during the attack, from 127.0.0.1."""

    def __init__(self, port: int) -> None:
        self._port = port
        self._cookie = ""

    def sign_in(self) -> int:
        """Sign in again. Returns the status."""
        answer = self.post("/sign-in", user=USER, password=PASSWORD, next="/")
        if answer.status == 303:
            self._cookie = answer.headers["set-cookie"].partition(";")[0]
        return answer.status

    def share(self, page: str) -> str:
        """Create a share link. Returns its path."""
        found = LINK.search(self.post("/shares", of=page, title="", lasts="7d", kind="live", password="").text)
        assert found is not None
        return found[1]

    def api(self, path: str) -> Any:
        answer = request(self._port, "GET", f"/api/v1{path}", headers={"Cookie": self._cookie})
        assert answer.status == 200, f"{path}: {answer.status}"
        return answer.json()

    def post(self, path: str, **form: str) -> Answer:
        headers = OUR_FORM | ({"Cookie": self._cookie} if self._cookie else {})
        return request(self._port, "POST", path, headers=headers, body=urlencode(form).encode())

    def states(self, cluster: str) -> list[tuple[str, float]]:
        """Return the states of a cluster and their times, oldest first."""
        events = self.api(f"/events?cluster={cluster}&limit=500")["events"]
        return [
            (event["to"], datetime.fromisoformat(event["at"]).timestamp())
            for event in sorted(events, key=lambda event: event["id"])
            if event["kind"] == "state"
        ]


def attack(folder: Path, lasts_s: float, say: Callable[[str], None] = lambda _: None) -> list[str]:
    """Attack a zkdash while one of its clusters is lost repeatedly. Returns all problems, or raises TooSlow."""
    with contextlib.ExitStack() as stack:
        calm, mortal = (stack.enter_context(ZooKeeperServer(folder / name)) for name in ("calm", "mortal"))
        _write_value(calm)
        dash = ZkDashProcess(
            folder / "zkdash",
            CONFIG,
            f"calm={calm.address}",
            f"mortal={mortal.address}",
            environment=WITHOUT_DEBUG,
        )
        dash.shell = ("prlimit", f"--nofile={FILES}:{FILES}")
        stack.callback(dash.close)
        write_users(dash.folder / "users", [User(USER, hash_password(PASSWORD))])
        visitor = Visitor(dash.start().port)
        assert visitor.sign_in() == 303
        for name in ("calm", "mortal"):
            wait_until(lambda name=name: _is(visitor, name, "CONNECTED"), 30, f"{name} to be connected")
        link = visitor.share("/clusters/calm/znodes/value")
        lateness = Lateness()
        lateness.start()
        stack.callback(lateness.stop)
        arguments = [sys.executable, "-m", "tests.chaos.attackers", str(dash.port), link, str(lasts_s)]
        attackers = stack.enter_context(subprocess.Popen(arguments, cwd=REPO, stdout=subprocess.PIPE))
        stack.callback(attackers.kill)
        losses, problems = [], list[str]()
        last_loss = time.monotonic() + lasts_s - TIMEOUT_S  # after a later one, LOST would come when the attack is over
        assert attackers.stdout.readline() == UNDER_WAY.encode()
        while not losses or time.monotonic() < last_loss:
            losses.append(_lose(visitor, mortal))
            say(f"lost {losses[-1]:.2f} s after its time, this machine was late by {lateness.worst_s:.2f} s")
            if (status := visitor.sign_in()) != 303:
                problems.append(f"{USER} could not sign in: {status}")
            mortal.start()
            wait_until(lambda: _is(visitor, "mortal", "CONNECTED"), 60, "the cluster to be connected again")
        done = Counter(json.loads(attackers.communicate()[0]))
        say(", ".join(f"{what} {times}" for what, times in sorted(done.items())))
        allowed_s = LATE_S + LATE_TIMES * lateness.worst_s
        problems += [f"LOST came {-late_s:.2f} s before its time" for late_s in losses if late_s <= -0.1]
        problems += [*_inventions(visitor, len(losses)), *(f"no attack was {name}" for name in missing(done))]
        if not problems:
            assert_faster(max(losses), allowed_s, "after the session timeout, LOST")
        return problems


def _write_value(server: ZooKeeperServer) -> None:
    client = KazooClient(server.address)
    client.start(patience_s())
    client.create("/value", VALUE.encode())
    client.stop()
    client.close()


def _is(visitor: Visitor, cluster: str, state: str) -> bool:
    return [to for to, _ in visitor.states(cluster)][-1:] == [state]


def _lose(visitor: Visitor, server: ZooKeeperServer) -> float:
    """Kill a cluster's only server until the cluster is lost. Returns the delay of LOST."""
    server.kill()
    died_at = time.time()
    wait_until(lambda: _is(visitor, "mortal", "LOST"), 60, "the cluster to be lost")
    lost_at = visitor.states("mortal")[-1][1]
    return lost_at - died_at - TIMEOUT_S


def _inventions(visitor: Visitor, losses: int) -> list[str]:
    """Return zkdash's false reports."""
    problems = [f"calm was said to be {to}" for to, _ in visitor.states("calm")[2:]]
    problems += [
        f"incident {incident['rule']} of {incident['cluster']}"
        for incident in visitor.api("/incidents?limit=500")["incidents"]
        if incident["cluster"] == "calm"
    ]
    lost = [to for to, _ in visitor.states("mortal")[2:]].count("LOST")
    return problems if lost == losses else [*problems, f"mortal was lost {losses} times and said to be so {lost} times"]


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.chaos.hostile", description=__doc__)
    parser.add_argument("--minutes", type=float, default=10.0)
    options = parser.parse_args()
    os.environ.update(SLOW_CALLBACKS)
    with tempfile.TemporaryDirectory(prefix="zkdash-hostile-") as folder:
        found = attack(Path(folder), 60 * options.minutes, say=lambda line: print(line, flush=True))
    print("\n".join(found) or "its clusters were watched as before", flush=True)
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
