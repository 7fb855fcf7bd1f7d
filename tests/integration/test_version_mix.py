"""An ensemble in the middle of an upgrade: its servers have two versions, and zkdash shows them."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from pathlib import Path

import pytest

from tests.matrix import FOLDER
from tests.support.servers.server_logs import logged
from tests.support.servers.zookeeper import Ensemble
from tests.support.services.probes import Container, config_of, watched
from zkdash.demo.installation import Installation, find_classpath_in_release, find_zookeeper
from zkdash.ensemble.verdict import Health

pytestmark = pytest.mark.zookeeper


def others() -> Mapping[str, Installation]:
    """Return the other versions whose jars the matrix has downloaded, by version number."""
    own = find_zookeeper()
    installations = {
        home.name: Installation(own.java, find_classpath_in_release(home)) for home in sorted(FOLDER.glob("3.*"))
    }
    if "zookeeper/3.4." in own.classpath:
        return {}  # 3.4 servers can't form an ensemble with any later than 3.5
    return {
        version: installation
        for version, installation in installations.items()
        if installation.classpath and installation.classpath != own.classpath and not version.startswith("3.4.")
    }


async def test_ensemble_of_two_versions_is_healthy_and_shows_versions(tmp_path: Path) -> None:
    there = others()
    if not there:
        pytest.skip("needs the jars of a second version from 3.5: python -m tests.matrix 3.8.4 3.9.3 fetches them")
    version, other = list(there.items())[-1]
    servers = Ensemble(3, tmp_path)
    servers.servers[2].installation = other
    await asyncio.to_thread(servers.start)
    try:
        async with watched(Container(config_of(*servers.servers, admin=()))) as probing:
            mixed = await probing.verdict(lambda v: v.serving == 3 and v.skew)
            assert mixed.health is Health.HEALTHY
            assert mixed.skew[version] == (servers.servers[2].address,)
            assert sorted(map(len, mixed.skew.values())) == [1, 2]
            assert logged(servers)[mixed.leader or ""] == "LEADING"

            # The next is upgraded: killed, and started as the other version.
            await asyncio.to_thread(servers.servers[0].kill)
            await probing.verdict(lambda v: v.down == (servers.servers[0].address,))
            servers.servers[0].installation = other
            await asyncio.to_thread(servers.servers[0].launch)
            after = await probing.verdict(lambda v: v.serving == 3 and len(v.skew.get(version, ())) == 2, 40)
            assert after.health is Health.HEALTHY
    finally:
        await asyncio.to_thread(servers.close)
