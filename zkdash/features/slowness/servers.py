"""Causes of slowness in the servers themselves: pauses, disks and the network between them. Pure.

A paused server's own latencies don't show its pauses, as they begin when it reads a request: only late answers to
zkdash's quick probes do.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator, Sequence
from statistics import median

from zkdash.common.clock import format_duration
from zkdash.common.words import listed
from zkdash.ensemble.samples import ServerRole
from zkdash.features.slowness.activity import IDLE_ACTIVITY, Activities, Activity
from zkdash.features.slowness.causes import Slowness
from zkdash.features.slowness.stalls import MIN_STALL_MS

SLOW_SYNC_MS = 20
LATE_ANSWER_MS = 50
"""Answers that take so much longer than the quickest are late."""
MIN_SYNCS_PER_S = 0.5
"""Fewer writes per second say nothing about the disk or the network: a single one may have met a pause."""
MIN_PROBES_WITHOUT_EVIDENCE = 17
"""Without the other servers' evidence, it takes three late answers, which are fewer than 12 % of these."""
MIN_WRITES_PER_S = 10
"""Fewer writes per second may all fall between the pauses of a server, so they don't disprove them."""
SLOW_QUANTILE = 0.88
"""The quantile at which the slowest answers to probes begin."""
SLOW_QUANTILE_WITH_EVIDENCE = 0.91
MIN_DELAY_MS = 10
"""Messages between servers that are delayed by less show no pause."""
MIN_LINK_DELAY_MS = 15
CPU_THROTTLE_MS = 110
"""Linux stops a container that has used up its CPU time for less than 100 ms at a time."""


def find_leader(current: Activities) -> str:
    roles = ServerRole.LEADER, ServerRole.STANDALONE
    return next((server for server, activity in current.items() if activity.role in roles), "")


def find_pauses(current: Activities, usual: Activities, pausing_servers: Collection[str]) -> Iterator[Slowness]:
    """Yield the servers whose whole process stops again and again, or may do so: then the weight is below 1.

    If all answers of a server are late, it's only far away. If all servers answer late, or many messages between them
    aren't delayed, zkdash or its network is slow. With a single server, that can't be ruled out.
    """
    if len(current) < 2:
        return
    for server in current:
        if cause := _check_pauses(server, current, usual, was_pausing=server in pausing_servers):
            yield cause


def _check_pauses(server: str, current: Activities, usual: Activities, *, was_pausing: bool) -> Slowness | None:
    activity = current[server]
    others = [other for name, other in current.items() if name != server]

    lateness_of_others_ms = [other.probe_quantile_ms(SLOW_QUANTILE) - other.fastest_probe_ms for other in others]
    if median(lateness_of_others_ms) > LATE_ANSWER_MS:
        return None  # all answer late, so zkdash or its network is slow

    # The clients of a paused server write nothing meanwhile, so only writes through the others can be delayed.
    has_few_writes = sum(other.rate("cnt_updatelatency") for other in others) < MIN_WRITES_PER_S
    delay_ms = _measure_peer_delay_ms(server, current, usual)
    if has_few_writes and delay_ms < MIN_DELAY_MS:
        delay_ms = math.inf  # unknown: so few writes may have missed the pauses
    is_delay_known = not math.isinf(delay_ms)
    if not is_delay_known and len(activity.probe_durations_ms) < MIN_PROBES_WITHOUT_EVIDENCE:
        return None

    slowest_of_others_ms = median(other.probe_quantile_ms(SLOW_QUANTILE) for other in others)
    expected_ms = max(slowest_of_others_ms, activity.fastest_probe_ms, 1.0)
    limit_ms = max(LATE_ANSWER_MS, 3 * expected_ms)
    # Two late answers are enough if the other servers have waited as well. Few probes meet short pauses.
    late_ms = activity.probe_quantile_ms(SLOW_QUANTILE_WITH_EVIDENCE if is_delay_known else SLOW_QUANTILE)
    weight = min(late_ms / limit_ms, delay_ms / MIN_DELAY_MS)

    is_suspected = (has_few_writes or was_pausing) and activity.slowest_probe_ms > limit_ms
    if weight < 1 and not is_suspected:
        return None
    cause, text = _describe_pauses(server, activity, expected_ms, is_delay_known=is_delay_known)
    return Slowness(cause, (server,), text, weight, affects_all_servers=server == find_leader(current))


def _measure_peer_delay_ms(server: str, current: Activities, usual: Activities) -> float:
    """Return by how much messages between a server and the others are delayed; infinite if unknown."""
    if server != find_leader(current):
        return _measure_added_proposal_delay_ms(server, current, usual)

    writing_followers = [other for name, other in current.items() if name != server and other.rate("cnt_updatelatency")]
    return max(
        (_estimate_one_way_delay_ms(follower, current[server]) for follower in writing_followers), default=math.inf
    )


def _describe_pauses(server: str, activity: Activity, expected_ms: float, *, is_delay_known: bool) -> tuple[str, str]:
    """Return the kind of cause, and its text."""
    longest_ms = activity.slowest_probe_ms
    if not is_delay_known:
        return "pauses", (
            f"{server} answers late again and again, by up to {longest_ms:.0f} ms: garbage collection, swapping, "
            "too little CPU time, its virtual machine, or the network between it and zkdash"
        )

    # If a container is throttled most of the time, some answers have to wait twice.
    is_mostly_late = activity.probe_quantile_ms(0.35) > expected_ms
    if longest_ms < CPU_THROTTLE_MS or (is_mostly_late and activity.probe_quantile_ms(0.8) < CPU_THROTTLE_MS):
        return "cpu", f"{server} gets too little CPU time: it stops again and again, for up to {longest_ms:.0f} ms"
    return "pauses", (
        f"{server} stops again and again, for up to {longest_ms:.0f} ms: garbage collection, swapping, "
        "too little CPU time, or its virtual machine"
    )


def find_slow_disks(current: Activities, usual: Activities, paused_servers: Collection[str]) -> Iterator[Slowness]:
    """Yield one cause for all servers whose writes to the transaction log take much longer than usual."""
    weights = {}
    for server, activity in current.items():
        usual_ms = usual.get(server, IDLE_ACTIVITY).mean("fsynctime")
        weight = activity.mean("fsynctime") / max(SLOW_SYNC_MS, 3 * usual_ms)
        if weight >= 1 and activity.rate("cnt_fsynctime") > MIN_SYNCS_PER_S and server not in paused_servers:
            weights[server] = weight
    if not weights:
        return

    slow_servers = tuple(weights)
    felt, effect = _assess_waiting(current, slow_servers, paused_servers)
    text = f"{_describe_disks(current, slow_servers)}; {effect}"
    yield Slowness("disk", slow_servers, text, max(weights.values()), felt=felt, affects_all_servers=felt)


def _describe_disks(current: Activities, slow_servers: Sequence[str]) -> str:
    disks = (
        f"the disk of {slow_servers[0]} needs"
        if len(slow_servers) == 1
        else f"the disks of {listed(slow_servers)} need"
    )
    mean_ms = max(current[server].mean("fsynctime") for server in slow_servers)
    longest_ms = max(current[server].longest_sync_ms for server in slow_servers)
    if longest_ms < MIN_STALL_MS:
        return f"{disks} {mean_ms:.0f} ms for each write"
    # A few stalls have the same average as many slow writes.
    return (
        f"{disks} {mean_ms:.0f} ms on average, and the longest write since the start took {format_duration(longest_ms)}"
    )


def _assess_waiting(
    current: Activities, slow_servers: Sequence[str], paused_servers: Collection[str]
) -> tuple[bool, str]:
    """Return whether clients wait for these slow disks, and the words for that."""
    leader = find_leader(current)
    if not leader:
        return False, "it isn't known whether clients wait for it"

    wait_ms = current[leader].mean("quorum_ack_latency" if len(current) > 1 else "fsynctime")
    if wait_ms <= 0.8 * min(current[server].mean("fsynctime") for server in slow_servers):
        return False, "no client waits for it, because a majority is faster"

    voters = {server for server, activity in current.items() if activity.role is not ServerRole.OBSERVER}
    healthy_voters = voters - {*slow_servers, *paused_servers}
    if len(healthy_voters) > len(voters) / 2:
        # Under load, writes take as long without waiting for a slow disk.
        return False, "it isn't known whether clients wait for it"
    return True, f"every write waits for it ({wait_ms:.0f} ms)"


def find_slow_links(current: Activities, usual: Activities, excluded_servers: Collection[str]) -> Iterator[Slowness]:
    """Yield the link between the leader and each follower. Those with a weight below 1 aren't slow."""
    leader = find_leader(current)
    with_history = {server for server in usual if "cnt_proposal_latency" in usual[server].rates}
    comparable = with_history.difference(excluded_servers)
    if leader not in comparable:
        return

    for server, activity in current.items():
        if server == leader or server not in comparable or activity.rate("cnt_updatelatency") < MIN_SYNCS_PER_S:
            continue

        # The delay is measured in two ways, and the smaller one counts.
        current_delay_ms = _estimate_one_way_delay_ms(activity, current[leader])
        usual_delay_ms = _estimate_one_way_delay_ms(usual[server], usual[leader])
        delay_ms = min(current_delay_ms - usual_delay_ms, _measure_added_proposal_delay_ms(server, current, usual))
        # If answers to probes take longer, a server is slow, not the network.
        limit_ms = max(MIN_LINK_DELAY_MS, activity.probe_quantile_ms(0.75), current[leader].probe_quantile_ms(0.75))
        text = (
            f"the network between {leader} and {server} delays messages by {delay_ms:.0f} ms, "
            f"so writes through {server} take longer"
        )
        yield Slowness("network", (server,), text, weight=delay_ms / limit_ms)


def _measure_added_proposal_delay_ms(follower: str, current: Activities, usual: Activities) -> float:
    """Return how much longer than usual (ms) messages from the leader take, by the clocks of both; infinite if unknown.

    It's wrong if one of the clocks has been set. If the leader's is ahead, the follower counts nothing.
    """
    usual_activity = usual.get(follower, IDLE_ACTIVITY)
    if not current[follower].rate("cnt_proposal_latency") or not usual_activity.rate("cnt_proposal_latency"):
        return math.inf
    return current[follower].mean("proposal_latency") - usual_activity.mean("proposal_latency")


def _estimate_one_way_delay_ms(follower: Activity, leader: Activity) -> float:
    """Return half of the time (ms) that the follower's own writes take to the leader and back; 0 if it has none."""
    round_trip_ms = follower.mean("updatelatency") - leader.mean("quorum_ack_latency")
    return max(0.0, round_trip_ms) / 2
