"""Made-up rounds of probes, for tests of slowness."""

from __future__ import annotations

from tests.support.fakes.ensembles import serving
from zkdash.ensemble.samples import Sample, ServerRole

SERVERS = ("zk1:2181", "zk2:2181", "zk3:2181")
EVERY_MS = 15_000


def rounds(number: int, began: int, **rates: float) -> list[list[Sample]]:
    """Return full samples of all servers, whose counters grow at these rates per second."""
    return [
        [
            serving(
                server,
                ServerRole.LEADER if server == SERVERS[0] else ServerRole.FOLLOWER,
                began + step * EVERY_MS,
                **{name: 1000 + rate * step * EVERY_MS / 1000 for name, rate in rates.items()},
            )
            for server in SERVERS
        ]
        for step in range(number)
    ]
