"""A server that dies after zkdash has connected, but before it was ever probed."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import replace

import pytest

from tests.support.deadlines import patience_s
from tests.support.network.faults import Proxy
from tests.support.services.probes import watched
from tests.support.until import until
from zkdash.config.clusters import ClusterConfig
from zkdash.ensemble.server_states import ServerState, to_server_status
from zkdash.zookeeper.service import temporary_container

pytestmark = [pytest.mark.gate, pytest.mark.zookeeper]


def cluster_at(relay: Proxy) -> ClusterConfig:
    """Return a cluster whose probes are rare, and therefore have the longest timeout."""
    return ClusterConfig("c", ((relay.host, relay.port),), admin=(), probe_every_s=4.0)


@pytest.mark.parametrize("probed_as", ["127.0.0.1", "localhost"])
async def test_a_server_that_died_before_its_first_probe_is_down(link: Proxy, probed_as: str) -> None:
    config = cluster_at(link)
    async with temporary_container(config, patience_s()) as container:
        await asyncio.to_thread(link.refuse)
        container.config = replace(config, servers=((probed_as, link.port),))
        async with watched(container) as one:
            await one.verdict(lambda verdict: verdict.down == (f"{probed_as}:{link.port}",))
            assert to_server_status(one.samples[0]).state is ServerState.DOWN


async def test_a_server_that_died_before_its_first_probe_is_noticed_behind_a_relay(
    link: Proxy, proxy: Callable[..., Proxy]
) -> None:
    relay = proxy(link.address)
    async with temporary_container(cluster_at(relay), patience_s()) as container:
        await asyncio.to_thread(link.refuse)
        await until(lambda: not container.is_connected())
        async with watched(container) as one:
            assert (await one.verdict(lambda _: one.samples)).closing == (relay.address,)
