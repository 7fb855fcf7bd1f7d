"""An application's day on real servers, and whether all that zkdash finds is true. `python -m tests.chaos.hours`.

Three servers, and eight instances of a shop that are busy in the morning and do nothing at night. There is also a
backup, a deployment, changes of the configuration and a rolling restart. Each minute, what zkdash says about slowness
and about what breaks next is compared with what really happens. Prints every finding, and the memory and database of
zkdash after each hour. Ends with an error if a finding isn't true.

All clocks run faster, so that a day takes an hour and a half. Everything then seems to take longer by the same factor:
a millisecond of this machine is 16 of that day. So the machine should have nothing else to do. Needs libfaketime and a
C compiler.
"""

from __future__ import annotations

import argparse
import contextlib
import logging
import math
import random
import re
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Self

import psutil
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException

from tests.chaos import fast_clock
from tests.support import deadlines
from tests.support.fakes.webhook import HookSink
from tests.support.processes.zkdash_process import REPO, ZkDashProcess
from tests.support.servers.light_client import reading
from tests.support.servers.zookeeper import Ensemble

MINUTE_S, HOUR_S = 60, 3600
LOAD = (0, 0, 0, 0, 0, 0, 0.05, 0.1, 0.2, 1, 0.3, 0.2, 0.2, 0.2, 0.2, 0.2, 0.2, 0.2, 0.2, 0.1, 0.1, 0.1, 0.05, 0)
"""How often each instance does something per second, by hour."""
INSTANCES, SESSION_S = 8, 30
SERVERS = {"tickTime": "2000", "initLimit": "30", "syncLimit": "15", "snapCount": "20000"}
PROBES = "probe_every = 4s\nprobe_full_every = 24s\nsync_every = 30s\n"
"""Fewer probes than usual, so that all processes together take a third of a core if the clocks run 16 times as fast."""
PLAIN = {"PYTHONASYNCIODEBUG": "", "PYTHONPATH": str(REPO)}
"""Started normally, because the tests' monitoring also uses memory."""
TRUE = {"": "ZooKeeper 3.", "backup": "reads/s"}
"""What a true finding contains, by what is going on. Always, the installed release may have a known fault."""
RULES = ("slow", "breaks-soon")
ENDS_WITHIN_S = 120
PAGES = ("/next", "/clusters/shop", "/timeline")


class Instance:
    """An instance of the shop: it registers itself, watches its configuration, and works under locks."""

    def __init__(self, number: int, hosts: str) -> None:
        self._number, self._hosts = number, hosts
        self._dice = random.Random(number)
        self._ends = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def stop(self) -> None:
        self._ends.set()
        self._thread.join()

    def _run(self) -> None:
        with connected(self._hosts) as client:
            for path in ("/services/shop", "/config/shop", "/orders"):
                client.ensure_path(path)
            client.create(f"/services/shop/{self._number}-", b"10.0.0.1:80", ephemeral=True, sequence=True)
            client.DataWatch("/config/shop", lambda *_: None)
            client.ChildrenWatch("/services/shop", lambda _: None)
            while not self._ends.is_set():
                rate = LOAD[datetime.now(UTC).hour]
                pause_s = self._dice.expovariate(rate) if rate else HOUR_S
                if not self._ends.wait(min(pause_s, 5 * MINUTE_S)) and pause_s < 5 * MINUTE_S:
                    with contextlib.suppress(KazooException):  # its server restarts
                        self._work(client)

    def _work(self, client: KazooClient) -> None:
        kind, path = self._dice.random(), f"/orders/{self._dice.randrange(200)}"
        if kind < 0.6:
            client.get("/config/shop")
        elif kind < 0.7:
            client.get_children("/services/shop")
        elif kind < 0.9:
            client.ensure_path(path)
            client.set(path, self._dice.randbytes(300))
        else:
            with client.Lock(f"/locks/{self._dice.randrange(3)}"):
                client.get("/config/shop")


@contextlib.contextmanager
def connected(hosts: str) -> Iterator[KazooClient]:
    client = KazooClient(hosts, timeout=SESSION_S)
    client.start(deadlines.patience_s())
    try:
        yield client
    finally:
        client.stop()
        client.close()


class Hours:
    """The shop, its servers, and a zkdash that watches them."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._doing = {"": math.inf}
        """What is going on, and until when."""
        self._found: dict[str, bool] = {}
        self._last_event = self._messages = 0
        self._instances: list[Instance] = []

    def __enter__(self) -> Self:
        with contextlib.ExitStack() as stack:
            self._servers = Ensemble(3, self._folder / "zookeeper", admin=True, config=SERVERS)
            stack.callback(self._servers.close)
            self._servers.start(deadlines.patience_s())
            self._sink = stack.enter_context(HookSink().serving())
            admin = ", ".join(server.admin_url for server in self._servers.servers)
            config = (
                f"[zookeeper:shop]\nservers = {self._servers.hosts}\nadmin = {admin}\nsession_timeout = {SESSION_S}s\n"
                f"{PROBES}[rules]\nbreaks_soon = on\n[alerts]\n{self._sink.config(on='slow, breaks-soon')}"
            )
            self._dash = ZkDashProcess(self._folder / "zkdash", config, environment=PLAIN)
            stack.callback(self._dash.close)
            self._dash.start()
            self._dash.wait_state("shop", "CONNECTED")
            stack.callback(lambda: [instance.stop() for instance in self._instances])
            for number in range(INSTANCES):
                self._instances.append(Instance(number, self._servers.hosts))
                time.sleep(MINUTE_S / 2)
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    # What happens

    def backup(self) -> None:
        with reading(self._servers.servers[1], "/config/shop", per_s=400):
            time.sleep(8 * MINUTE_S)

    def deploy(self) -> None:
        """Restart all instances, one after the other."""
        for number in range(INSTANCES):
            self._instances[number].stop()
            self._instances[number] = Instance(number, self._servers.hosts)
            time.sleep(MINUTE_S / 3)

    def configure(self) -> None:
        with connected(self._servers.hosts) as client:
            client.set("/config/shop", random.randbytes(300))

    def restart(self) -> None:
        """Restart the servers, the leader last."""
        for server in (*self._servers.followers(), self._servers.leader()):
            server.stop()
            server.launch()
            server.wait_ready(deadlines.patience_s())
            time.sleep(3 * MINUTE_S)

    def run(self, hours: float) -> int:
        """Live through the hours of the day, from midnight on. Return the number of findings that aren't true."""
        day = {0.3: self.backup, 9.2: self.configure, 10.5: self.deploy, 12: self.restart, 14.5: self.configure}
        plan = [((24 * number + at) * HOUR_S, deed) for number in range(99) for at, deed in day.items()]
        began = time.time()
        for minute in range(round(60 * hours)):
            time.sleep(max(0.0, began + minute * MINUTE_S - time.time()))
            if minute * MINUTE_S >= plan[0][0]:
                threading.Thread(target=self._do, args=(plan.pop(0)[1],), daemon=True).start()
            try:
                for text in self._findings(forecasts=minute % 10 == 0):
                    self._compare(text)
                if minute % 60 == 0:
                    self._look()
            except AssertionError as error:
                say(f"zkdash can't answer: {error}")
        return sum(not true for true in self._found.values())

    def _do(self, deed: Callable[[], None]) -> None:
        say(f"{deed.__name__} begins")
        self._doing[deed.__name__] = math.inf
        deed()
        self._doing[deed.__name__] = time.time() + ENDS_WITHIN_S
        say(f"{deed.__name__} ends")

    def _findings(self, *, forecasts: bool) -> Iterator[str]:
        """Yield what zkdash says now, and what it has recorded and sent since the last time."""
        yield from (cause["text"] for cause in self._dash.api("/clusters/shop/slowness")["causes"])
        if forecasts:
            yield from (forecast["text"] for forecast in self._dash.api("/forecasts")["forecasts"])
        for event in self._dash.events(after=self._last_event, limit=500):
            self._last_event = event["id"]
            if event["rule"] in RULES and event["cause"] == "firing":
                yield event["reason"]
        while self._messages < len(self._sink.taken):
            data = self._sink.taken[self._messages].json()["data"]
            self._messages += 1
            if data["kind"] == "firing":
                yield data["text"]

    def _compare(self, text: str) -> None:
        """Print a finding when it's new, and whether it's true."""
        doing = [name for name, until in self._doing.items() if time.time() < until]
        true = any(TRUE[name] in text for name in doing if name in TRUE)
        key = re.sub(r"[\d,.]+", "", text)
        if self._found.get(key) != true:
            say(f"{'true' if true else 'NOT TRUE'}: {text}")
        self._found[key] = self._found.get(key, True) and true

    def _look(self) -> None:
        """Open the pages, and print how much zkdash needs."""
        for path in PAGES:
            assert self._dash.get(path).status == 200, path
        memory = psutil.Process(self._dash.pid).memory_info().rss / 2**20
        stored = sum(file.stat().st_size for file in self._dash.folder.glob("*.sqlite*")) / 2**20
        say(f"{memory:.1f} MiB of memory, {stored:.2f} MiB of database")


def say(line: str) -> None:
    sys.stdout.write(f"{datetime.now(UTC):%d %H:%M}  {line}\n")
    sys.stdout.flush()


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.chaos.hours", description=__doc__)
    parser.add_argument("--hours", type=float, default=24.5, help="how many hours of its time")
    parser.add_argument("--faster", type=float, default=16, help="how many times as fast the clocks run")
    options = parser.parse_args()
    fast_clock.live(options.faster)
    logging.disable()  # kazoo reports each lost connection
    deadlines.PATIENCE_S *= options.faster
    with tempfile.TemporaryDirectory(prefix="zkdash-hours-") as folder, Hours(Path(folder)) as hours:
        return hours.run(options.hours)


if __name__ == "__main__":
    sys.exit(main())
