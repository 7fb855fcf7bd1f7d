"""When zkdash itself is offline, it doesn't report the clusters as down."""

from __future__ import annotations

import asyncio
import time
from unittest.mock import AsyncMock

import pytest

from tests.support.probes import Container, watched
from tests.support.serving import serving_tcp
from tests.support.until import until
from zkdash.alerts.notifiers.alertmanager import AlertmanagerSettings
from zkdash.alerts.notifiers.webhook import WebhookSettings
from zkdash.config.alerts import AlertConfig
from zkdash.config.clusters import ClusterConfig
from zkdash.demo import free_port
from zkdash.ensemble import offline, receivers, service
from zkdash.ensemble.offline import Reachability, find_own_problem
from zkdash.ensemble.receivers import any_receiver_answers, list_receiver_endpoints

NOW = 1_750_000_000_000


def pulses(*seconds_ago: float | None, silent: bool = True, hosts: int = 3) -> list[Reachability]:
    """Return clusters whose last answers were this many seconds ago (None: never), on this number of hosts."""
    return [
        Reachability(
            None if ago is None else NOW - round(ago * 1000),
            silent,
            frozenset({f"10.0.0.{number % hosts}"}),
        )
        for number, ago in enumerate(seconds_ago)
    ]


def said(found: list[Reachability], late_s: float = 0.0, late_ago_s: float = 0.0) -> str:
    problem = find_own_problem(found, loop_delay_s=late_s, since_loop_delay_s=late_ago_s)
    return "" if problem is None else problem.reason


def test_zkdash_is_offline_if_all_clusters_fall_silent_together() -> None:
    assert said(pulses(3, 4, 5)).startswith("zkdash is offline: all 3 clusters are silent")
    assert said(pulses(300, 301, 302)).startswith("zkdash is offline")


def test_zkdash_is_online_if_one_cluster_answers() -> None:
    assert said([*pulses(3, 4, 5), *pulses(1, silent=False)]) == ""


def test_clusters_that_fail_one_after_another_do_not_mean_offline() -> None:
    assert said(pulses(3, 60, 3600)) == ""


def test_clusters_that_were_silent_before_do_not_count() -> None:
    assert said(pulses(3, 4, 5, 3600, None)).startswith("zkdash is offline: all 5 clusters are silent, 3 of them")


def test_few_clusters_and_one_host_are_no_evidence() -> None:
    assert said(pulses(3, 4)) == ""
    assert said(pulses(3, 4, 5, hosts=1)) == ""
    assert said([]) == ""


def test_zkdash_is_offline_if_nothing_has_answered_since_the_start() -> None:
    assert "since it was started" in said(pulses(None, None, None))
    assert said(pulses(None, None, 5)) == ""


def test_delayed_event_loop_means_temporary_overload() -> None:
    fine = pulses(1, 1, 1, silent=False)
    assert said(fine, 7.2, 1) == "zkdash is overloaded, or was stopped: it was late by 7 s"
    assert said(fine, 2.0, 1) == ""
    assert said(fine, 7.2, 60) == ""


def alert(url: str) -> AlertConfig:
    return AlertConfig(url, settings=WebhookSettings(url=url))


def test_a_receiver_on_the_same_host_proves_nothing() -> None:
    alerts = [
        alert("http://127.0.0.1:9093/x"),
        alert("https://localhost/x"),
        alert("https://pager.example.com/key"),
        AlertConfig(
            "alertmanager", settings=AlertmanagerSettings(urls=("http://am.example.com:9093", "http://[::1]/"))
        ),
        AlertConfig("no settings"),
    ]
    assert list_receiver_endpoints(alerts) == {("pager.example.com", 443), ("am.example.com", 9093)}


async def test_a_receiver_answers_if_its_host_accepts_a_connection(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(receivers, "is_local_only", lambda host: False)
    async with serving_tcp(AsyncMock(), "127.0.0.1", port := free_port()):
        assert await any_receiver_answers([alert(f"http://127.0.0.1:{port}/x")])
    assert not await any_receiver_answers([alert(f"http://127.0.0.1:{port}/x")])
    assert not await any_receiver_answers([])


@pytest.mark.slow
async def test_work_during_startup_is_not_reported_as_overload(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(service, "SELF_CHECK_INTERVAL_S", 0.01)
    monkeypatch.setattr(service, "MAX_LOOP_DELAY_S", 0.2)
    monkeypatch.setattr(offline, "MAX_LOOP_DELAY_S", 0.2)

    async def compute() -> None:
        await asyncio.sleep(0.05)
        time.sleep(0.5)  # noqa: ASYNC251 - as compiling the templates does
        await asyncio.sleep(0.05)

    async with watched() as probing:
        await compute()
        assert probing.held == []
        probing.clusters["c"] = Container(ClusterConfig("c", (("127.0.0.1", 1),), probe=False))
        probing.bus.PubSub.publish("Clusters.changed!")
        await compute()
        await until(lambda: probing.held)
