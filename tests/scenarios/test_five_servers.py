"""The quorum of five real servers: the verdict matches the servers' own logs."""

from __future__ import annotations

import asyncio
from collections import Counter
from pathlib import Path

import pytest

from tests.support.builders.verdicts import incidents
from tests.support.servers.server_logs import logged
from tests.support.servers.zookeeper import Ensemble
from tests.support.services.probes import Container, config_of, watched
from tests.support.until import until
from zkdash.ensemble.verdict import Health

pytestmark = pytest.mark.zookeeper


async def test_quorum_of_five_survives_two_failures_but_not_three(tmp_path: Path) -> None:
    servers = await asyncio.to_thread(Ensemble(5, tmp_path).start)
    try:
        async with watched(Container(config_of(*servers.servers, admin=()))) as probing:
            whole = await probing.verdict(lambda v: v.health is Health.HEALTHY and v.synced == v.serving == 5)
            assert (whole.voters, whole.quorum_size, whole.may_fail) == (5, 3, 2)
            assert Counter(logged(servers).values()) == {"LEADING": 1, "FOLLOWING": 4}
            assert logged(servers)[whole.leader or ""] == "LEADING"

            first, second, third, spare = (servers.server_at(name) for name in whole.followers)
            await asyncio.to_thread(first.kill)
            less = await probing.verdict(lambda v: v.down == (first.address,) and v.serving == 4)
            assert (less.health, less.may_fail) == (Health.DEGRADED, 1)

            await asyncio.to_thread(second.kill)
            least = await probing.verdict(lambda v: len(v.down) == 2 and v.serving == 3)
            assert (least.health, least.may_fail) == (Health.AT_RISK, 0)
            assert least.leader == whole.leader
            assert Counter(logged(servers).values()) == {"LEADING": 1, "FOLLOWING": 2}

            await asyncio.to_thread(third.kill)
            none = await probing.verdict(lambda v: v.health is Health.NO_QUORUM and len(v.looking) == 2)
            assert (none.leader, none.serving, len(none.down)) == (None, 0, 3)
            assert "no-leader critical" in incidents(probing.view())
            assert set(none.looking) == {whole.leader, spare.address}
            await until(lambda: set(logged(servers).values()) == {"LOOKING"}, 10, "the servers' own logs")

            await asyncio.to_thread(first.launch)
            again = await probing.verdict(lambda v: v.health is Health.AT_RISK and v.serving == 3, 40)
            assert (again.may_fail, len(again.down)) == (0, 2)
            assert logged(servers)[again.leader or ""] == "LEADING"
    finally:
        await asyncio.to_thread(servers.close)
