"""Why an ensemble is slow, and who causes it: compares what its servers do now with what they usually do. Pure."""

from __future__ import annotations

from collections.abc import Collection

from zkdash.features.slowness.activity import Activities
from zkdash.features.slowness.causes import Slowness
from zkdash.features.slowness.loads import find_large_writes, weigh_loads
from zkdash.features.slowness.servers import find_pauses, find_slow_disks, weigh_links


def find_causes(current: Activities, usual: Activities, pausing_servers: Collection[str] = ()) -> tuple[Slowness, ...]:
    """Return the causes: first those that clients feel, the clearest first. What isn't known is missing in `usual`.

    `pausing_servers` have stopped again and again until now: one more late answer shows that it isn't over.
    Their causes come last while they are below their limit.
    """
    load_causes = [cause for cause in weigh_loads(current, usual) if cause.reaches_limit]
    # A busy server answers late and passes messages on late, which looks like pauses or a slow network.
    busy_servers = {server for cause in load_causes for server in cause.servers}
    pause_causes = [
        cause for cause in find_pauses(current, usual, pausing_servers) if busy_servers.isdisjoint(cause.servers)
    ]
    paused_servers = {server for cause in pause_causes for server in cause.servers}

    causes = [
        *load_causes,
        *find_large_writes(current, usual),
        *pause_causes,
        *find_slow_disks(current, usual, paused_servers),
        *weigh_links(current, usual, busy_servers | paused_servers),
    ]
    continued_pauses = [cause for cause in pause_causes if cause.servers[0] in pausing_servers]
    reported_causes = [cause for cause in causes if cause.reaches_limit or cause in continued_pauses]
    return tuple(sorted(reported_causes, key=lambda cause: (not cause.reaches_limit, not cause.felt, -cause.weight)))
