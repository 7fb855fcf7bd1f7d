"""When zkdash itself is offline, it doesn't report the clusters as down."""

from __future__ import annotations

import asyncio
import os
import time
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from tests.support.builders.config import Configured
from tests.support.network.serving import serving_tcp
from tests.support.services.probes import Container, watched
from tests.support.until import until
from zkdash.alerts.notifiers.webhook import WebhookSettings
from zkdash.config.alerts import AlertConfig
from zkdash.config.clusters import ClusterConfig
from zkdash.demo import free_port
from zkdash.ensemble import offline, receivers, service
from zkdash.ensemble.offline import Reachability, find_own_problem
from zkdash.ensemble.receivers import ReceiverStatus, check_receivers, list_endpoints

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
    assert said(pulses(3, 4, 5)).startswith("zkdash is offline: all 3 clusters are unresponsive")
    assert said(pulses(300, 301, 302)).startswith("zkdash is offline")


def test_zkdash_is_online_if_one_cluster_answers() -> None:
    assert said([*pulses(3, 4, 5), *pulses(1, silent=False)]) == ""


def test_clusters_that_fail_one_after_another_do_not_mean_offline() -> None:
    assert said(pulses(3, 60, 3600)) == ""


def test_clusters_that_were_silent_before_do_not_count() -> None:
    assert said(pulses(3, 4, 5, 3600, None)).startswith("zkdash is offline: all 5 clusters are unresponsive, 3 of them")


def test_few_clusters_and_one_host_are_no_evidence() -> None:
    assert said(pulses(3, 4)) == ""
    assert said(pulses(3, 4, 5, hosts=1)) == ""
    assert said([]) == ""


def test_zkdash_is_offline_if_nothing_has_answered_since_the_start() -> None:
    assert "since startup" in said(pulses(None, None, None))
    assert said(pulses(None, None, 5)) == ""


def test_delayed_event_loop_means_temporary_overload() -> None:
    fine = pulses(1, 1, 1, silent=False)
    assert said(fine, 7.2, 1) == "zkdash is overloaded or was paused: it stalled for 7 s"
    assert said(fine, 2.0, 1) == ""
    assert said(fine, 7.2, 60) == ""


def alert(url: str) -> AlertConfig:
    return AlertConfig(url, settings=WebhookSettings(url=url))


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("url = https://hook.example/x", {("hook.example", 443)}),
        ("url = https://hook.example/x\nproxy = http://me:pw@own.example:81", {("own.example", 81)}),
        ("type = alertmanager\nurl = http://a.example:9093, http://[::1]/", {("a.example", 9093), ("::1", 80)}),
        ("url = pagerduty://key@zkdash?region=eu", {("events.eu.pagerduty.com", 443)}),
        ("url = jira://key", {("api.atlassian.com", 443)}),
        ("url = discord://1/token", {("discord.com", 443)}),
        ("url = gchat://space/key/token", {("chat.googleapis.com", 443)}),
        ("url = workflows://flow.example/abc/signature", {("flow.example", 443)}),
        ("url = https://hooks.slack.com/services/T1/B2/c3", {("hooks.slack.com", 443)}),
        ("url = mailtos://me:pw@example.com?smtp=mail.example", {("mail.example", 587)}),
        ("url = mailto://me:pw@gmail.com", {("smtp.gmail.com", 587)}),
        ("url = mailto://mail.example.com?from=a@example.com", {("mail.example.com", 25)}),
        ("type = apprise\nurl = tgram://123456789:abcdefg/12", {("api.telegram.org", 443)}),
        ("type = asab\n[asab:alert:opsgenie]\napi_key = key\nurl = http://genie.example", {("genie.example", 80)}),
        ("type = apprise\nurl = pover://user@token", set()),
        ("type = command\ncommand = true", set()),
    ],
)
def test_routes_know_where_they_connect_to(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, options: str, expected: set[tuple[str, int]]
) -> None:
    for name in list(os.environ):
        if name.lower().endswith("_proxy"):
            monkeypatch.delenv(name)
    (route,) = Configured(tmp_path)(f"[zookeeper:prod]\nservers = a\n[alert:ops]\n{options}\n").alerts
    assert list_endpoints(route) == expected

    monkeypatch.setenv("https_proxy", "proxy.example:3128")
    assert list_endpoints(route) == {
        ("proxy.example", 3128) if port == 443 else (host, port) for host, port in expected
    }


async def test_only_a_receiver_on_another_host_shows_that_zkdash_is_online(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(receivers, "is_network_unreachable", lambda ip: False)
    async with serving_tcp(AsyncMock(), "127.0.0.1", port := free_port()):
        routes = [alert(f"http://127.0.0.1:{port}/x")]
        assert await check_receivers(routes, ["zk"]) is ReceiverStatus.WORTH_TRYING
        monkeypatch.setattr(receivers, "is_local_only", lambda host: False)
        assert await check_receivers(routes, ["zk"]) is ReceiverStatus.REACHABLE
    assert await check_receivers(routes, ["zk"]) is ReceiverStatus.CUT_OFF
    assert await check_receivers([], ["zk"]) is ReceiverStatus.CUT_OFF


async def test_unknown_receiver_is_tried_unless_the_host_has_no_network(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(receivers, "is_network_unreachable", lambda ip: ip == "unrouted")
    routes = [AlertConfig("somebody's own notifier")]
    assert await check_receivers(routes, ["routed", "unrouted"]) is ReceiverStatus.WORTH_TRYING
    assert await check_receivers(routes, ["unrouted"]) is ReceiverStatus.CUT_OFF


async def test_alerts_are_not_held_while_a_receiver_is_worth_trying(monkeypatch: pytest.MonkeyPatch) -> None:
    async with watched() as probing:
        monkeypatch.setattr(probing.service, "_collect_reachabilities", lambda: pulses(3, 4, 5))
        probing.service.check_for_own_problem(0.0, ReceiverStatus.WORTH_TRYING)
        assert probing.service.offline  # so another replica may still take over
        assert probing.held == []

        probing.service.check_for_own_problem(0.0, ReceiverStatus.CUT_OFF)
        probing.service.check_for_own_problem(0.0, ReceiverStatus.WORTH_TRYING)
        assert probing.held == [probing.service.offline, None]

        probing.service.check_for_own_problem(60.0, ReceiverStatus.WORTH_TRYING)
        assert "overloaded" in str(probing.held[-1])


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
