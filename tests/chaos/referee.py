"""python -m tests.chaos.referee [--seed N] [--words srvr]: compare zkdash's outages with those that clients see.

Three servers have the timing of ZooKeeper's sample configuration, and zkdash its default settings. One client on each
server writes ten times a second: the ensemble is down while none of them succeeds.
"""

from __future__ import annotations

import argparse
import contextlib
import logging
import random
import socket
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from pathlib import Path

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException

from tests.chaos.scoring import Episode, Observed, check_verdict, find_mistakes, get_span
from tests.support.fakes.webhook import HookSink
from tests.support.network.faults import Proxy
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.zookeeper import Ensemble, ZooKeeperServer
from zkdash.demo import LOOPBACK, wait_until
from zkdash.demo.servers import START_TIMEOUT_S

MINUTES_PER_DECK = 12
RANDOM_RANGES = 200
DECK = (
    *(f"{verb}_{whom}" for verb in ("kill", "freeze") for whom in ("follower", "leader", "followers", "two")),
    "rolling_restart",
    "cut",
    "cut_briefly",
    "restart_zkdash",
)
SAMPLE_TIMING = {"tickTime": "2000", "initLimit": "10", "syncLimit": "5"}
CALM_S = 18
SETTLING_S = 25
"""With the calm before it: until the last record has been reviewed."""


class Match:
    """The servers, their clients, and a zkdash that reaches them through proxies."""

    def __init__(self, stack: contextlib.ExitStack, folder: Path, *, seed: int, words: str) -> None:
        self._random = random.Random(seed)
        self._ensemble = stack.enter_context(Ensemble(3, folder / "servers", config=SAMPLE_TIMING, whitelist=words))
        self._proxies = {server: stack.enter_context(Proxy(server.address)) for server in self._ensemble.servers}
        self._writes: list[float] = []
        for server in self._ensemble.servers:
            stack.enter_context(self._keep_writing(server))

        self._sink = stack.enter_context(HookSink().serving())
        addresses = ",".join(proxy.address for proxy in self._proxies.values())
        # Three outages in ten minutes would count as flapping, which mutes the later ones.
        config = f"[zookeeper:c]\nservers = {addresses}\n{self._sink.config()}[alerts]\nflap_changes = 100\n"
        self._dash = ZkDashProcess(folder / "zkdash", config).start()
        stack.callback(self._dash.close)
        self._dash.wait_state("c", "CONNECTED")
        time.sleep(CALM_S)

    @contextlib.contextmanager
    def _keep_writing(self, server: ZooKeeperServer) -> Iterator[None]:
        retry = {"max_tries": -1, "delay": 0.1, "backoff": 1, "max_delay": 0.1}
        client = KazooClient(server.address, timeout=40, connection_retry=retry)
        client.start(START_TIMEOUT_S)
        client.ensure_path("/truth")
        is_over = threading.Event()

        def write() -> None:
            while not is_over.wait(0.1):
                with contextlib.suppress(KazooException):
                    client.set("/truth", b"x")
                    self._writes.append(time.time())

        threading.Thread(target=write, daemon=True).start()
        try:
            yield
        finally:
            is_over.set()
            client.stop()
            client.close()

    def deal(self) -> Iterator[str]:
        while True:
            yield from self._random.sample(DECK, len(DECK))

    def play(self, name: str) -> Episode:
        leader = self._ensemble.leader()
        followers = self._random.sample(self._ensemble.followers(), 2)
        verb, _, whom = name.partition("_")
        victims = {"follower": followers[:1], "followers": followers, "leader": [leader], "two": [leader, followers[0]]}
        start = time.time()
        hold_s = 4 if name == "cut_briefly" else self._random.randint(28, 38)
        match verb:
            case "kill":
                self._kill_and_start(victims[whom], hold_s)
            case "freeze":
                self._freeze_and_thaw(victims[whom], hold_s)
            case "cut":
                self._cut_and_heal(hold_s)
            case "rolling":
                for server in (*followers, leader):
                    self._kill_and_start([server], 0)
                    time.sleep(5)
            case "restart":
                self._dash.sigterm()
                self._dash.restart()
        self._wait_until_whole()
        time.sleep(CALM_S)

        addresses = tuple(self._proxies[server].address for server in victims.get(whom, ()))
        return Episode(name, start, time.time(), addresses, "ensemble" if len(addresses) == 2 else "election")

    def _kill_and_start(self, servers: Sequence[ZooKeeperServer], hold_s: float) -> None:
        for server in servers:
            server.kill()
            self._proxies[server].refuse()
        time.sleep(hold_s)
        for server in servers:
            server.launch()
        for server in servers:
            wait_until(lambda server=server: _is_listening(server), START_TIMEOUT_S, f"{server.address} to listen")
            self._proxies[server].heal()
        self._wait_until_whole()

    def _freeze_and_thaw(self, servers: Sequence[ZooKeeperServer], hold_s: float) -> None:
        for server in servers:
            server.freeze()
        time.sleep(hold_s)
        for server in servers:
            server.thaw()

    def _cut_and_heal(self, hold_s: float) -> None:
        for proxy in self._proxies.values():
            proxy.black_hole()
        time.sleep(hold_s)
        for proxy in self._proxies.values():
            proxy.heal()

    def _wait_until_whole(self) -> None:
        def is_whole() -> bool:
            return sorted(server.mode() for server in self._ensemble.servers) == ["follower", "follower", "leader"]

        time.sleep(2)  # a thawed server still reports its old role
        wait_until(is_whole, START_TIMEOUT_S, "the ensemble to recover")

    def observe(self) -> Observed:
        time.sleep(SETTLING_S)
        records = self._dash.api("/outages", kind="downtime,disconnect,own-fault", limit=200)["outages"]
        for record in records:
            record["story"] = self._dash.api(f"/events/{record['event_id']}/story")
        clock_offset_s = time.time() - time.monotonic()
        titles = [(hit.at + clock_offset_s, hit.json()["data"]["title"]) for hit in self._sink.hits]
        return Observed(sorted(self._writes), records[::-1], titles)

    def ask_for_verdicts(self, episodes: Sequence[Episode], observed: Observed) -> Iterator[str]:
        """Yield the mistakes in random ranges, in each episode, and in an hour before zkdash was started."""
        first, last = episodes[0].start - CALM_S / 2, episodes[-1].end
        ranges = [(first - 7200, first - 3600), *((each.start - 1, each.end + 1) for each in episodes)]
        for _ in range(RANDOM_RANGES):
            start = self._random.uniform(first, last)
            ranges.append((start, start + 10 * 30 ** self._random.random()))

        verdicts = Counter()
        for start, end in ranges:
            since, until = (datetime.fromtimestamp(at, UTC).isoformat(timespec="milliseconds") for at in (start, end))
            answer = self._dash.api("/clusters/c/retrospect", **{"from": since, "to": until})
            verdicts[answer["verdict"]] += 1
            yield from check_verdict(answer, start, end, episodes, observed)
        print(f"verdicts: {dict(verdicts)}")


def _is_listening(server: ZooKeeperServer) -> bool:
    with socket.socket() as connection:
        return connection.connect_ex((LOOPBACK, server.client_port)) == 0


def play_match(seed: int, *, minutes: float, words: str = "*", names: Sequence[str] = ()) -> list[str]:
    """Play the named episodes, or else shuffled ones until the time is over. Print and return zkdash's mistakes."""
    print(f"again with: python -m tests.chaos.referee --seed {seed} --minutes {minutes:g} --words {words!r}")
    logging.getLogger("kazoo").setLevel(logging.CRITICAL)
    with tempfile.TemporaryDirectory(prefix="zkdash-referee-") as folder, contextlib.ExitStack() as stack:
        match = Match(stack, Path(folder), seed=seed, words=words)
        ends_at = time.monotonic() + 60 * minutes
        episodes = []
        for name in names or match.deal():
            if not names and time.monotonic() > ends_at:
                break
            print(f"playing {name}", flush=True)
            episodes.append(match.play(name))

        observed = match.observe()
        mistakes = []
        for episode in episodes:
            _print_episode(episode, observed)
            mistakes += [f"{episode.name}: {mistake}" for mistake in find_mistakes(episode, observed)]
        mistakes += match.ask_for_verdicts(episodes, observed)
        print(
            "\n".join(mistakes) or "no outage was missed, invented, misnamed or misdated, and no verdict was wrong",
            flush=True,
        )
    return mistakes


def _print_episode(episode: Episode, observed: Observed) -> None:
    gap_start, gap_end = (at - episode.start for at in observed.find_gap(episode))
    print(f"{episode.name}: no writes from {gap_start:+.1f} to {gap_end:+.1f} s; sent {observed.find_titles(episode)}")
    for record in observed.find_records(episode):
        start, end = (at - episode.start for at in get_span(record))
        print(f"  {record['kind']} from {start:+.1f} to {end:+.1f} s: {record['title']}. {record['cause']}")


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.chaos.referee", description=__doc__)
    parser.add_argument("--seed", type=int, default=random.randrange(1_000_000), help="the same seed, the same faults")
    parser.add_argument("--minutes", type=float, default=MINUTES_PER_DECK)
    parser.add_argument("--words", default="*", help="the servers' 4lw.commands.whitelist; ZooKeeper's default is srvr")
    parser.add_argument("--only", nargs="*", default=[], choices=DECK, help="play just these, in this order")
    options = parser.parse_args()
    return 1 if play_match(options.seed, minutes=options.minutes, words=options.words, names=options.only) else 0


if __name__ == "__main__":
    sys.exit(main())
