"""Causes of slowness in the servers themselves: pauses, disks and the network between them. Pure.

A paused server's own latencies don't show its pauses, as they begin when it reads a request: only late answers to
zkdash's quick probes do.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator, Sequence
from statistics import median
from typing import NamedTuple

from zkdash.common.clock import format_duration
from zkdash.common.words import listed
from zkdash.ensemble.samples import ServerRole
from zkdash.features.slowness.activity import IDLE_ACTIVITY, UNUSUAL_DURATION_FACTOR, Activities, Activity
from zkdash.features.slowness.causes import Slowness
from zkdash.features.slowness.stalls import MIN_STALL_MS

SLOW_SYNC_MS = 20
LATE_ANSWER_MS = 50
"""Answers that take so much longer than the quickest are late."""
MIN_WRITES_PER_S = 0.5
"""Fewer writes per second say nothing about the disk or the network: a single one may have met a pause."""
MIN_PROBES_WITHOUT_PEER_DELAY = 17
"""Without the other servers' evidence, it takes three late answers, which are fewer than 12 % of these."""
MIN_WRITES_TO_DISPROVE_PAUSES_PER_S = 10
"""Fewer writes per second may all fall between the pauses of a server, so they don't disprove them."""
SLOW_QUANTILE = 0.88
"""The quantile at which the slowest answers to probes begin."""
SLOW_QUANTILE_WITH_PEER_DELAY = 0.91
OVERWHELMING_QUANTILE = 0.75
OVERWHELMING_DELAY_MS = 500
OVERWHELMING_FACTOR = 4
"""A quarter of a server's answers must be this late, and take this many times as long as the others' slow ones."""
MIN_PEER_DELAY_MS = 10
"""Messages between servers that are delayed by less show no pause."""
UNKNOWN_DELAY_MS = math.inf
"""Infinite, so that any other evidence is the weaker one, and decides."""
MIN_LINK_DELAY_MS = 15
CPU_THROTTLE_MS = 110
"""Linux stops a container that has used up its CPU time for less than 100 ms at a time."""
MOSTLY_LATE_QUANTILE = 0.35
"""A server is late most of the time if even this quantile of its answers is."""
SINGLE_THROTTLE_QUANTILE = 0.8
"""Up to this quantile, the answers of a throttled server have to wait only once."""
BUSY_SERVER_QUANTILE = 0.75
"""This quantile of a server's answers shows how much of a delay the server itself causes."""
MIN_WAITED_FRACTION = 0.8
"""Writes only wait for a slow disk if they take more than this fraction of its time."""
NO_LEADER = ""
"""In place of the leader's name."""


class _EffectOnClients(NamedTuple):
    makes_clients_wait: bool
    description: str
    wait_ms: float = 0.0


def find_leader(current_by_server: Activities) -> str:
    for server, activity in current_by_server.items():
        if activity.role in (ServerRole.LEADER, ServerRole.STANDALONE):
            return server
    return NO_LEADER


def find_pauses(
    current_by_server: Activities, usual_by_server: Activities, pausing_servers: Collection[str]
) -> Iterator[Slowness]:
    """Yield the servers whose whole process stops again and again, or may do so: then it's below the limit.

    If all answers of a server are late, it's only far away. If all servers answer late, or many messages between them
    aren't delayed, zkdash or its network is slow.
    """
    if len(current_by_server) < 2:
        return  # without another server to compare with, zkdash itself may be the slow one
    for server in current_by_server:
        if cause := _find_pauses_of_server(
            server, current_by_server, usual_by_server, was_pausing=server in pausing_servers
        ):
            yield cause


def _find_pauses_of_server(
    server: str, current_by_server: Activities, usual_by_server: Activities, *, was_pausing: bool
) -> Slowness | None:
    activity = current_by_server[server]
    other_activities = [other for name, other in current_by_server.items() if name != server]
    is_overwhelming = _has_overwhelming_delays(activity, other_activities)
    if _do_most_servers_answer_late(other_activities) and not is_overwhelming:
        return None  # zkdash or its network is slow

    # A pause should also delay the messages between this server and the others.
    # Its own clients write nothing meanwhile, so only writes through the others can show that.
    has_few_writes = sum(other.writes_per_s for other in other_activities) < MIN_WRITES_TO_DISPROVE_PAUSES_PER_S
    peer_delay_ms = _measure_peer_delay_ms(server, current_by_server, usual_by_server)
    if has_few_writes and peer_delay_ms < MIN_PEER_DELAY_MS:
        peer_delay_ms = UNKNOWN_DELAY_MS  # so few writes may have missed the pauses
    is_peer_delay_known = peer_delay_ms != UNKNOWN_DELAY_MS
    has_few_probes = len(activity.probe_durations_ms) < MIN_PROBES_WITHOUT_PEER_DELAY
    if not is_peer_delay_known and has_few_probes and not is_overwhelming:
        return None  # late answers would be the only evidence, and there are too few

    # Compare its slow answers with those of the others. With delayed messages, fewer slow ones are enough.
    slow_answer_of_others_ms = median(other.get_probe_quantile_ms(SLOW_QUANTILE) for other in other_activities)
    expected_answer_ms = max(slow_answer_of_others_ms, activity.fastest_probe_ms, 1.0)
    limit_ms = max(LATE_ANSWER_MS, UNUSUAL_DURATION_FACTOR * expected_answer_ms)
    slow_answer_ms = activity.get_probe_quantile_ms(
        SLOW_QUANTILE_WITH_PEER_DELAY if is_peer_delay_known else SLOW_QUANTILE
    )
    # Both the answers and the messages must be late, so the weaker evidence counts.
    ratio_to_limit = min(slow_answer_ms / limit_ms, peer_delay_ms / MIN_PEER_DELAY_MS)

    # A single late answer is worth noting if writes can't disprove pauses, or if the server has been pausing.
    may_be_pausing = (has_few_writes or was_pausing) and activity.slowest_probe_ms > limit_ms
    if ratio_to_limit < 1 and not may_be_pausing:
        return None

    is_cpu_throttled = is_peer_delay_known and _looks_like_cpu_throttling(activity, expected_answer_ms)
    return Slowness(
        kind="cpu" if is_cpu_throttled else "pauses",
        servers=(server,),
        text=_describe_pauses(
            server,
            activity.slowest_probe_ms,
            is_peer_delay_known=is_peer_delay_known,
            is_cpu_throttled=is_cpu_throttled,
        ),
        ratio_to_limit=ratio_to_limit,
        wait_ms=slow_answer_ms,
        affects_all_servers=server == find_leader(current_by_server),
    )


def _has_overwhelming_delays(activity: Activity, others: Sequence[Activity]) -> bool:
    """Return whether many of a server's answers were later than a slow zkdash or chance could explain."""
    slow_answer_of_others_ms = max(other.get_probe_quantile_ms(SLOW_QUANTILE) for other in others)
    limit_ms = activity.fastest_probe_ms + max(OVERWHELMING_DELAY_MS, OVERWHELMING_FACTOR * slow_answer_of_others_ms)
    return activity.get_probe_quantile_ms(OVERWHELMING_QUANTILE) > limit_ms


def _do_most_servers_answer_late(activities: Sequence[Activity]) -> bool:
    # How much longer each server's slow answers take than its fastest, which only shows how far away it is.
    lateness_ms = [activity.get_probe_quantile_ms(SLOW_QUANTILE) - activity.fastest_probe_ms for activity in activities]
    return median(lateness_ms) > LATE_ANSWER_MS


def _measure_peer_delay_ms(server: str, current_by_server: Activities, usual_by_server: Activities) -> float:
    """Return by how much messages between a server and the others are delayed, or UNKNOWN_DELAY_MS."""
    if server != find_leader(current_by_server):
        return _measure_added_proposal_delay_ms(server, current_by_server, usual_by_server)

    # The leader gets no proposals, so its pauses only show in the writes that followers pass on to it.
    writing_followers = [other for name, other in current_by_server.items() if name != server and other.writes_per_s]
    return max(
        (_estimate_one_way_delay_ms(follower, current_by_server[server]) for follower in writing_followers),
        default=UNKNOWN_DELAY_MS,
    )


def _looks_like_cpu_throttling(activity: Activity, expected_answer_ms: float) -> bool:
    if activity.slowest_probe_ms < CPU_THROTTLE_MS:
        return True  # Linux only stops a container for a short time, and other pauses are longer

    # If a container is throttled most of the time, some answers have to wait twice.
    is_mostly_late = activity.get_probe_quantile_ms(MOSTLY_LATE_QUANTILE) > expected_answer_ms
    return is_mostly_late and activity.get_probe_quantile_ms(SINGLE_THROTTLE_QUANTILE) < CPU_THROTTLE_MS


def _describe_pauses(server: str, longest_ms: float, *, is_peer_delay_known: bool, is_cpu_throttled: bool) -> str:
    if not is_peer_delay_known:
        return (
            f"{server} keeps responding late, by up to {longest_ms:.0f} ms (possible causes: GC, swapping, "
            "CPU starvation, its VM, or the network between it and zkdash)"
        )
    if is_cpu_throttled:
        return f"{server} is starved of CPU: it keeps pausing for up to {longest_ms:.0f} ms"
    return (
        f"{server} keeps pausing for up to {longest_ms:.0f} ms "
        "(possible causes: GC, swapping, CPU starvation, or its VM)"
    )


def find_slow_disks(
    current_by_server: Activities, usual_by_server: Activities, paused_servers: Collection[str]
) -> Iterator[Slowness]:
    """Yield one cause for all servers whose writes to the transaction log take much longer than usual."""
    ratio_to_limit_by_server = {}
    for server, activity in current_by_server.items():
        usual_sync_ms = usual_by_server.get(server, IDLE_ACTIVITY).get_mean("fsynctime")
        ratio_to_limit = activity.get_mean("fsynctime") / max(SLOW_SYNC_MS, UNUSUAL_DURATION_FACTOR * usual_sync_ms)
        has_enough_writes = activity.get_rate("cnt_fsynctime") > MIN_WRITES_PER_S
        is_paused = server in paused_servers  # a pause during a write looks like a slow disk
        if ratio_to_limit >= 1 and has_enough_writes and not is_paused:
            ratio_to_limit_by_server[server] = ratio_to_limit
    if not ratio_to_limit_by_server:
        return

    slow_servers = tuple(ratio_to_limit_by_server)
    effect = _assess_effect_on_clients(current_by_server, slow_servers, paused_servers)
    text = f"{_describe_disks(current_by_server, slow_servers)}; {effect.description}"
    yield Slowness(
        kind="disk",
        servers=slow_servers,
        text=text,
        ratio_to_limit=max(ratio_to_limit_by_server.values()),
        makes_clients_wait=effect.makes_clients_wait,
        wait_ms=effect.wait_ms,
        affects_all_servers=effect.makes_clients_wait,
    )


def _describe_disks(current_by_server: Activities, slow_servers: Sequence[str]) -> str:
    disks = "disk" if len(slow_servers) == 1 else "disks"
    sentence_start = f"slow {disks} on {listed(slow_servers)}: fsync is taking"

    mean_ms = max(current_by_server[server].get_mean("fsynctime") for server in slow_servers)
    longest_ms = max(current_by_server[server].longest_sync_ms for server in slow_servers)
    if longest_ms < MIN_STALL_MS:
        return f"{sentence_start} {mean_ms:.0f} ms"
    # A few stalls have the same average as many slow writes.
    return (
        f"{sentence_start} {mean_ms:.0f} ms on average, "
        f"and the slowest since startup took {format_duration(longest_ms)}"
    )


def _assess_effect_on_clients(
    current_by_server: Activities, slow_servers: Sequence[str], paused_servers: Collection[str]
) -> _EffectOnClients:
    """Return whether clients wait for these slow disks, and the words for that."""
    leader = find_leader(current_by_server)
    if leader == NO_LEADER:
        return _EffectOnClients(makes_clients_wait=False, description="client impact is unknown")

    # A write waits for the disks of a majority, or for the only one.
    is_single_server = len(current_by_server) == 1
    write_wait_ms = current_by_server[leader].get_mean("fsynctime" if is_single_server else "quorum_ack_latency")
    fastest_slow_disk_ms = min(current_by_server[server].get_mean("fsynctime") for server in slow_servers)
    if write_wait_ms <= MIN_WAITED_FRACTION * fastest_slow_disk_ms:
        return _EffectOnClients(
            makes_clients_wait=False, description="clients aren't affected, because a majority has faster disks"
        )

    voters = {server for server, activity in current_by_server.items() if activity.role is not ServerRole.OBSERVER}
    healthy_voters = voters - {*slow_servers, *paused_servers}
    if len(healthy_voters) > len(voters) / 2:
        # Under load, writes take as long without waiting for a slow disk.
        return _EffectOnClients(makes_clients_wait=False, description="client impact is unknown")
    return _EffectOnClients(
        makes_clients_wait=True, description=f"every write is waiting {write_wait_ms:.0f} ms", wait_ms=write_wait_ms
    )


def assess_network_links(
    current_by_server: Activities, usual_by_server: Activities, excluded_servers: Collection[str]
) -> Iterator[Slowness]:
    """Yield the link between the leader and each follower. Only those that reach their limit are slow."""
    leader = find_leader(current_by_server)
    servers_with_history = {
        server for server in usual_by_server if "cnt_proposal_latency" in usual_by_server[server].rate_by_counter
    }
    comparable_servers = servers_with_history.difference(excluded_servers)
    if leader not in comparable_servers:
        return

    for server, activity in current_by_server.items():
        if server == leader or server not in comparable_servers:
            continue
        if activity.writes_per_s < MIN_WRITES_PER_S:
            continue  # only the writes of its own clients show the delay

        # The delay is measured in two ways, and the smaller one counts.
        current_delay_ms = _estimate_one_way_delay_ms(activity, current_by_server[leader])
        usual_delay_ms = _estimate_one_way_delay_ms(usual_by_server[server], usual_by_server[leader])
        delay_ms = min(
            current_delay_ms - usual_delay_ms,
            _measure_added_proposal_delay_ms(server, current_by_server, usual_by_server),
        )
        # If answers to probes take longer, a server is slow, not the network.
        limit_ms = max(
            MIN_LINK_DELAY_MS,
            activity.get_probe_quantile_ms(BUSY_SERVER_QUANTILE),
            current_by_server[leader].get_probe_quantile_ms(BUSY_SERVER_QUANTILE),
        )
        text = (
            f"the network between {leader} and {server} is delaying messages by {delay_ms:.0f} ms, "
            f"so writes through {server} take longer"
        )
        yield Slowness(
            kind="network", servers=(server,), text=text, ratio_to_limit=delay_ms / limit_ms, wait_ms=delay_ms
        )


def _measure_added_proposal_delay_ms(
    follower: str, current_by_server: Activities, usual_by_server: Activities
) -> float:
    """Return how much longer than usual (ms) the leader's messages take by the clocks of both, or UNKNOWN_DELAY_MS.

    It's wrong if one of the clocks has been set. If the leader's is ahead, the follower counts nothing.
    """
    usual_activity = usual_by_server.get(follower, IDLE_ACTIVITY)
    gets_proposals_now = bool(current_by_server[follower].get_rate("cnt_proposal_latency"))
    gets_proposals_usually = bool(usual_activity.get_rate("cnt_proposal_latency"))
    if not gets_proposals_now or not gets_proposals_usually:
        return UNKNOWN_DELAY_MS
    return current_by_server[follower].get_mean("proposal_latency") - usual_activity.get_mean("proposal_latency")


def _estimate_one_way_delay_ms(follower: Activity, leader: Activity) -> float:
    """Return half of the time (ms) that the follower's own writes take to the leader and back; 0 if it has none."""
    # A write through a follower takes as long as at the leader, plus the way there and back.
    round_trip_ms = follower.get_mean("updatelatency") - leader.get_mean("quorum_ack_latency")
    return max(0.0, round_trip_ms) / 2
