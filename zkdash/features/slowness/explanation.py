"""Why an ensemble is slow, and who causes it: compares what its servers do now with what they usually do. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace

from zkdash.features.slowness.activity import Activities
from zkdash.features.slowness.causes import Slowness
from zkdash.features.slowness.loads import assess_loads, find_large_writes
from zkdash.features.slowness.servers import assess_network_links, find_pauses, find_slow_disks

_KINDS_WITHOUT_DISK = frozenset({"reads", "replies", "watches"})
"""The loads that can't slow down a disk. A writer can, even long after it began, by using up a volume's credits."""


def find_causes(
    current_by_server: Activities, usual_by_server: Activities, pausing_servers: Collection[str] = ()
) -> tuple[Slowness, ...]:
    """Return the causes: first those that clients wait longest for, then the clearest.

    What isn't known is missing in `usual_by_server`. `pausing_servers` have stopped again and again until now.
    """
    load_causes = [cause for cause in assess_loads(current_by_server, usual_by_server) if cause.reaches_limit]
    # A busy server answers late and passes messages on late, which looks like pauses or a slow network.
    busy_servers = {server for cause in load_causes for server in cause.servers}
    pause_causes = [
        cause
        for cause in find_pauses(current_by_server, usual_by_server, pausing_servers)
        if busy_servers.isdisjoint(cause.servers)
    ]
    paused_servers = {server for cause in pause_causes for server in cause.servers}

    causes = [
        *load_causes,
        *find_large_writes(current_by_server, usual_by_server),
        *pause_causes,
        *find_slow_disks(current_by_server, usual_by_server, paused_servers),
        *assess_network_links(current_by_server, usual_by_server, busy_servers | paused_servers),
    ]
    # For a server that has been pausing, one late answer shows that it isn't over, even below the limit.
    continued_pauses = [cause for cause in pause_causes if cause.servers[0] in pausing_servers]
    reported_causes = [cause for cause in causes if cause.reaches_limit or cause in continued_pauses]
    reported_causes.sort(key=lambda cause: cause.ratio_to_limit, reverse=True)
    return sort_by_importance(reported_causes)


def excuse_earlier_loads(causes: Sequence[Slowness], previous_causes: Sequence[Slowness]) -> list[Slowness]:
    """While clients wait for disks, don't blame a load that was there before, if reads are still fast."""
    if not _do_clients_wait_for_disks(causes):
        return list(causes)

    have_disks_just_slowed = not _do_clients_wait_for_disks(previous_causes)
    earlier_loads = {
        (cause.kind, cause.servers)
        for cause in previous_causes
        if cause.kind in _KINDS_WITHOUT_DISK and (have_disks_just_slowed or not cause.makes_clients_wait)
    }

    excused = []
    for cause in causes:
        is_harmless = (cause.kind, cause.servers) in earlier_loads and not cause.wait_ms
        excused.append(replace(cause, makes_clients_wait=False) if is_harmless else cause)
    return excused


def _do_clients_wait_for_disks(causes: Iterable[Slowness]) -> bool:
    return any(cause.kind == "disk" and cause.makes_clients_wait for cause in causes)


def sort_by_importance(causes: Iterable[Slowness]) -> tuple[Slowness, ...]:
    """Put causes first that reach their limit, and among them those that clients wait longest for.

    A load can be far above its usual level without delaying anybody. Equal causes keep their order.
    """

    def importance(cause: Slowness) -> tuple[bool, bool, float]:
        return cause.reaches_limit, cause.makes_clients_wait, cause.wait_ms if cause.makes_clients_wait else 0.0

    return tuple(sorted(causes, key=importance, reverse=True))
