"""Why an ensemble is slow, and who causes it: compares what its servers do now with what they usually do. Pure.

Durations are those of the present, because servers report sums and counts. A paused server's own latencies don't show
its pauses, as they begin when it reads a request: only late answers to zkdash's quick probes do.
"""

from __future__ import annotations

import math
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from statistics import median

from zkdash.common.files import read_table
from zkdash.common.sentences import Phrase, to_phrases
from zkdash.common.words import count, listed
from zkdash.ensemble.samples import Sample, ServerRole, metric
from zkdash.zookeeper.admin import PathLoad

TIMES = ("fsynctime", "quorum_ack_latency", "proposal_latency", "updatelatency", "readlatency")
WATCHES = ("node_changed_watch_count", "node_children_watch_count")
RATES = (
    *(f"{kind}_{name}" for name in (*TIMES, *WATCHES) for kind in ("sum", "cnt")),
    *("packets_received", "response_bytes", "request_throttle_wait_count"),
)
MIN_PROBES = 10
"""Fewer quick probes say nothing about pauses: a single late answer may be zkdash's own fault."""
LATE_MS = 50
"""Answers that take so much longer than the quickest are late."""
MIN_SYNCS = 0.5
"""Fewer writes per second say nothing about the disk or the network: a single one may have met a pause."""
MIN_ALONE = 17
"""Without the other servers' evidence, it takes three late answers, which are fewer than 12 % of these."""
MIN_WRITES = 10
"""Fewer writes per second may all fall between the pauses of a server, so they don't disprove them."""
RECEIVED = "packets_received"
BUSY = 250
"""Fewer requests per second are no load for any server."""
UNUSUAL = 5
"""Load is unusual if it's this many times as high as usual."""
ADVICE: Mapping[str, str] = read_table(__file__, "causes.toml")
"""What to check next, by cause."""
BY_CLIENTS = frozenset({"reads", "writes", "replies", "throttling"})
"""The causes behind which there may be a single client."""
_FIELD = re.compile(r"(\{client\}|\{below\})")


@dataclass(frozen=True, slots=True)
class Activity:
    """What a server does. `rates` are the increases of its counters per second, `paths` those of top-level znodes.

    `probes` are the durations (ms) of zkdash's quick probes, `clients` the requests per second by address, if known.
    """

    rates: Mapping[str, float] = field(default_factory=dict)
    role: ServerRole = ServerRole.UNKNOWN
    probes: Sequence[float] = ()
    paths: Mapping[str, PathLoad] = field(default_factory=dict)
    clients: Mapping[str, float] = field(default_factory=dict)

    def rate(self, name: str) -> float:
        return self.rates.get(name, 0.0)

    def above(self, name: str, now: float, least: float) -> float:
        """Return how clearly a rate is higher than usual: at least 1 if it is. Below `least`, no rate matters."""
        return min(now / least, now / (UNUSUAL * max(self.rates[name], 1.0))) if name in self.rates else 0.0

    def mean(self, name: str) -> float:
        """Return the average of a duration (ms) or number, 0 if there was none."""
        count = self.rate(f"cnt_{name}")
        return self.rate(f"sum_{name}") / count if count > 0 else 0.0

    def late(self, share: float) -> float:
        """Return the duration (ms) that this share of the quick probes stayed below; 0 if there were too few."""
        if len(self.probes) < MIN_PROBES:
            return 0.0
        return sorted(self.probes)[min(int(share * len(self.probes)), len(self.probes) - 1)]

    def busiest(self, kind: str, at_least: float = 0.0) -> str:
        """Return the top-level znode with more than half of these requests or bytes; "" if there is none."""
        loads = {path: getattr(load, kind) for path, load in self.paths.items()}
        path = max(loads, key=lambda path: loads[path], default="")
        return path if path and loads[path] > max(sum(loads.values()) / 2, at_least) else ""


IDLE = Activity(dict.fromkeys(RATES, 0.0))
CALM = (IDLE, Activity({**IDLE.rates, "cnt_proposal_latency": 1.0}))
"""Two servers without load, the second with messages from the leader that take no time. Nothing is slow that isn't slow
compared with any of them.
"""


def activity(before: Sample, after: Sample, probes: Sequence[float] = ()) -> Activity | None:
    """Return what a server did between two full samples, None if it has restarted or doesn't report it."""
    seconds = (after.at - before.at) / 1000
    if seconds <= 0:
        return None
    rates = {}
    for name in RATES:
        was, now = metric(before.metrics, name), metric(after.metrics, name)
        if was is not None and now is not None:
            rates[name] = (now - was) / seconds
    # Only counts show a restart. A sum of durations may fall while the server runs: seen with ZooKeeper 3.8.0.
    if min((rate for name, rate in rates.items() if not name.startswith("sum_")), default=-1.0) < 0:
        return None
    paths = {
        path: PathLoad(*((now - was) / seconds for was, now in zip(before.paths[path], load, strict=True)))
        for path, load in after.paths.items()
        if path in before.paths
    }
    return Activity(rates, after.role, probes, paths)


@dataclass(frozen=True, slots=True)
class Slowness:
    """A cause of slowness. `weight` is how clear the evidence is: the measured value divided by its limit.

    `felt` is whether clients may have to wait because of it, and `everywhere` whether those of all servers may. In
    `text`, {client} stands for the client, and {below} for what is `below` the {path}, so that both can be left out.
    """

    cause: str
    servers: tuple[str, ...]
    text: str
    weight: float
    felt: bool = True
    client: str = ""
    path: str = ""
    below: str = ""
    everywhere: bool = False

    def to_phrases(self, *, with_path: bool = True) -> tuple[Phrase, ...]:
        """Return the cause in words. The path is one of the servers, so it means nothing to a cluster with a chroot."""
        fields: dict[str, str | Phrase] = {"{client}": "a client", "{below}": ""}
        if self.client:
            fields["{client}"] = Phrase.about_clients(self.client, instead="a client")
        if self.path and with_path:
            fields["{below}"] = Phrase(self.below.replace("{path}", self.path), path=self.path, is_shared=True)
        return to_phrases(*(fields.get(part, part) for part in _FIELD.split(self.text)))

    @property
    def advice(self) -> str:
        return ADVICE[self.cause]


def explain(
    now: Mapping[str, Activity], usual: Mapping[str, Activity], stopping: Collection[str] = ()
) -> tuple[Slowness, ...]:
    """Return the causes: first those that clients feel, the clearest first. What isn't known is missing in `usual`.

    `stopping` are servers that have stopped again and again until now: one more late answer shows that it isn't over.
    Their causes come last while they aren't clear.
    """
    loads = [cause for cause in _loads(now, usual) if cause.weight >= 1]
    busy = {server for cause in loads for server in cause.servers}  # it answers late and passes messages on late
    stops = [cause for cause in _stops(now, usual, stopping) if not busy & {*cause.servers}]
    stopped = {server for cause in stops for server in cause.servers}
    causes = [*loads, *stops, *_disks(now, usual, stopped), *_links(now, usual, busy | stopped)]
    clear = [cause for cause in causes if cause.weight >= 1 or (cause in stops and cause.servers[0] in stopping)]
    return tuple(sorted(clear, key=lambda cause: (cause.weight < 1, not cause.felt, -cause.weight)))


def _leader(now: Mapping[str, Activity]) -> str:
    roles = ServerRole.LEADER, ServerRole.STANDALONE
    return next((server for server, activity in now.items() if activity.role in roles), "")


def _stops(now: Mapping[str, Activity], usual: Mapping[str, Activity], stopping: Collection[str]) -> Iterator[Slowness]:
    """Yield the servers whose whole process stops again and again, or may do so: then the weight is below 1.

    If all answers of a server are late, it's only far away. If all servers answer late, or many messages between them
    aren't delayed, zkdash or its network is slow. With a single server, that can't be ruled out.
    """
    leader = _leader(now)
    for server, activity in now.items() if len(now) > 1 else ():
        others = [other for name, other in now.items() if name != server]
        all_late = median(other.late(0.88) - other.late(0.0) for other in others) > LATE_MS
        expected = max(median(other.late(0.88) for other in others), activity.late(0.0), 1.0)
        writes = [_half_way(other, activity) for other in others if other.rate("cnt_updatelatency")]
        delay = max(writes, default=math.inf) if server == leader else _by_clocks(server, now, usual)
        # The clients of a paused server write nothing meanwhile, so only writes through the others can be delayed.
        few = sum(other.rate("cnt_updatelatency") for other in others) < MIN_WRITES
        if delay < 10 and few:
            delay = math.inf
        if all_late or (math.isinf(delay) and len(activity.probes) < MIN_ALONE):
            continue
        # Two late answers are enough if the other servers have waited as well. Few probes meet short pauses.
        late, longest = activity.late(0.88 if math.isinf(delay) else 0.91), activity.late(1)
        stops = f"stops again and again, for up to {longest:.0f} ms"
        why = "garbage collection, swapping, too little CPU time"
        cause, text = "pauses", f"{server} {stops}: {why}, or its virtual machine"
        if math.isinf(delay):
            text = f"{server} answers late again and again, by up to {longest:.0f} ms: {why}, its virtual machine"
            text = f"{text}, or the network between it and zkdash"
        # Linux stops a container that has used up its CPU time for less than 100 ms at a time. If that's most of the
        # time, some answers have to wait twice.
        elif longest < 110 or (activity.late(0.35) > expected and activity.late(0.8) < 110):
            cause, text = "cpu", f"{server} gets too little CPU time: it {stops}"
        weight = min(late / LATE_MS, late / (3 * expected), delay / 10)
        if weight >= 1 or ((few or server in stopping) and longest > max(LATE_MS, 3 * expected)):
            yield Slowness(cause, (server,), text, weight, everywhere=server == leader)


def _disks(now: Mapping[str, Activity], usual: Mapping[str, Activity], stopped: Collection[str]) -> Iterator[Slowness]:
    times = {server: activity.mean("fsynctime") for server, activity in now.items()}
    weights = {
        server: min(took / 20, took / (3 * max(usual.get(server, IDLE).mean("fsynctime"), 1.0)))
        for server, took in times.items()
        if now[server].rate("cnt_fsynctime") > MIN_SYNCS
    }
    slow = tuple(server for server, weight in weights.items() if weight >= 1 and server not in stopped)
    if not slow:
        return
    leader = _leader(now)
    wait = now[leader].mean("quorum_ack_latency" if len(now) > 1 else "fsynctime") if leader else 0.0
    waits = wait > 0.8 * min(times[server] for server in slow)
    voters = {server for server, activity in now.items() if activity.role is not ServerRole.OBSERVER}
    # Under load, writes take as long without waiting for a slow disk.
    felt = waits and 2 * len(voters - {*slow, *stopped}) <= len(voters)
    disks, needs = ("the disk", "needs") if len(slow) == 1 else ("the disks", "need")
    text = f"{disks} of {listed(slow)} {needs} {max(times[server] for server in slow):.0f} ms for each write"
    effect = "no client waits for it, because a majority is faster"
    if felt:
        effect = f"every write waits for it ({wait:.0f} ms)"
    elif waits or not leader:
        effect = "it isn't known whether clients wait for it"
    yield Slowness("disk", slow, f"{text}; {effect}", max(weights[server] for server in slow), felt, everywhere=felt)


def _links(now: Mapping[str, Activity], usual: Mapping[str, Activity], stopped: Collection[str]) -> Iterator[Slowness]:
    leader, known = _leader(now), {name for name in usual if "cnt_proposal_latency" in usual[name].rates}
    for server, activity in now.items():
        if leader == server or not {server, leader} <= known or {server, leader} & {*stopped}:
            continue
        if activity.rate("cnt_updatelatency") < MIN_SYNCS:
            continue
        longer = _half_way(activity, now[leader]) - _half_way(usual[server], usual[leader])
        delay = min(longer, _by_clocks(server, now, usual))
        late = activity.late(0.75), now[leader].late(0.75)  # if it's longer, a server is slow, not the network
        text = f"the network between {leader} and {server} delays messages by {delay:.0f} ms"
        yield Slowness("network", (server,), f"{text}, so writes through {server} take longer", delay / max(15, *late))


def _by_clocks(follower: str, now: Mapping[str, Activity], usual: Mapping[str, Activity]) -> float:
    """Return how much longer than usual (ms) messages from the leader take, by the clocks of both; infinite if unknown.

    It's wrong if one of the clocks has been set. If the leader's is ahead, the follower counts nothing.
    """
    before = usual.get(follower, IDLE)
    if not now[follower].rate("cnt_proposal_latency") or not before.rate("cnt_proposal_latency"):
        return math.inf
    return now[follower].mean("proposal_latency") - before.mean("proposal_latency")


def _half_way(follower: Activity, leader: Activity) -> float:
    """Return half of the time (ms) that the follower's own writes take to the leader and back; 0 if it has none."""
    return max(0.0, follower.mean("updatelatency") - leader.mean("quorum_ack_latency")) / 2


def _loads(now: Mapping[str, Activity], usual: Mapping[str, Activity]) -> Iterator[Slowness]:
    # The clients of a server that restarts connect to another one, and stay there.
    left = [one for name, one in usual.items() if one.rate(RECEIVED) > UNUSUAL * now.get(name, IDLE).rate(RECEIVED)]
    for server, activity in now.items():
        client, most = max(activity.clients.items(), key=lambda item: item[1], default=("", 0.0))
        total, waits, sent = map(activity.rate, (RECEIVED, "request_throttle_wait_count", "response_bytes"))
        client = client if most > total / 2 else ""
        text = f"{server} makes all clients wait, because it takes only a few requests at a time"
        yield Slowness("throttling", (server,), f"{text}; {{client}} sends the most", waits / 10, client=client)
        before = usual.get(server, Activity())
        expected = Activity({name: rate + sum(one.rate(name) for one in left) for name, rate in before.rates.items()})
        read, written = (activity.rate(f"cnt_{name}latency") for name in ("read", "update"))
        kind = "writes" if written > read else "reads"
        what = kind if written or read else "requests"  # older versions don't count them
        fired, changes = (sum(activity.rate(f"{part}_{name}") for name in WATCHES) for part in ("sum", "cnt"))
        usually = round(before.rate(RECEIVED))
        text = f"{server} gets {total:,.0f} {what} per second{{below}} instead of {usually:,}"
        if client:
            text = f"{{client}} sends {min(most, total):,.0f} {what} per second{{below}} to {server}"
            text = f"{text}, which usually gets {count(usually, 'request')} per second"
        # Most clients read a znode again when they are notified that it has changed.
        weight, below = expected.above(RECEIVED, total - fired, BUSY), ", most of them below {path},"
        yield Slowness(kind, (server,), text, weight, True, client, activity.busiest(kind), below, kind == "writes")
        text = f"{server} sends {sent / 1e6:,.0f} MB per second: {{client}} reads large znodes or long lists{{below}}"
        weight, path = expected.above("response_bytes", sent, 5e6), activity.busiest("read_bytes")
        yield Slowness("replies", (server,), text, weight, True, client, path, " below {path}")
        text = f"{server} notifies watchers {fired:,.0f} times per second"
        text = f"{text}, {fired / max(changes, 1):,.0f} for each change{{below}}"
        # The history knows only one kind of watches. The others matter if most requests follow from them.
        changed, follow = f"sum_{WATCHES[0]}", min(2 * fired / max(total, 1), expected.above(RECEIVED, total, BUSY))
        weight, path = expected.above(changed, activity.rate(changed), 500), activity.busiest("reads", fired / 2)
        yield Slowness("watches", (server,), text, max(weight, follow), path=path, below=" below {path}")
