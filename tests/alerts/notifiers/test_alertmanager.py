"""The Alertmanager notifier, with a real Alertmanager."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from dataclasses import replace

import pytest

from tests.support.builders.messages import NOW, OPENED, delivery, incident, message
from tests.support.fakes.webhook import Receiver, receiver, status
from tests.support.servers.alertmanager import RealAlertmanager, running_alertmanager
from tests.support.until import until
from zkdash.alerts.deliveries import DeliveryKind
from zkdash.alerts.notifiers.alertmanager import AlertmanagerSettings, build_alert, build_alerts
from zkdash.common.clock import format_iso_time
from zkdash.demo import free_port

SETTINGS = AlertmanagerSettings(("http://am:9093",), labels=(("team", "data"),), hold_s=300.0)


@pytest.fixture(scope="module")
def alertmanager(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RealAlertmanager]:
    with running_alertmanager(tmp_path_factory.mktemp("alertmanager")) as running:
        yield running


def now() -> int:
    """Return the real time, because a real Alertmanager compares it with its own."""
    return time.time_ns() // 1_000_000


def settings(*urls: str, hold_s: float = 600.0) -> AlertmanagerSettings:
    return AlertmanagerSettings(urls, (("team", "data"),), hold_s)


async def test_an_alert_fires_and_is_resolved_in_a_real_alertmanager(alertmanager: RealAlertmanager) -> None:
    opened = format_iso_time(now() - 60_000)
    firing = message(incident(opened_at=opened), incident(rule="server-down", subject="zk1:2181", opened_at=opened))
    answer = await settings(alertmanager.url).send(delivery(firing), firing, now())
    assert (answer.status, answer.error) == (200, "")
    await until(lambda: set(alertmanager.alerts()) == {"ZooKeeperLost", "ZooKeeperServerDown"}, what="both to fire")
    alerts = alertmanager.alerts()
    assert alerts["ZooKeeperServerDown"]["labels"]["server"] == "zk1:2181"
    assert alerts["ZooKeeperLost"]["startsAt"] == opened

    over = message(incident(opened_at=opened, resolved_at=format_iso_time(now()), status="resolved"), kind="resolved")
    answer = await settings(alertmanager.url).send(delivery(over, DeliveryKind.RESOLVED), over, now())
    assert answer.error == ""
    await until(lambda: set(alertmanager.alerts()) == {"ZooKeeperServerDown"}, what="one to be resolved")


async def test_incident_that_becomes_critical_is_no_longer_a_warning(alertmanager: RealAlertmanager) -> None:
    for severity in ("warning", "critical"):
        one = incident(rule="raised", severity=severity, opened_at=format_iso_time(now() - 60_000))
        assert (await settings(alertmanager.url).send(delivery(message(one)), message(one), now())).error == ""
        await until(lambda: alertmanager.severities("ZooKeeperRaised") == [severity], what=f"only {severity}")  # noqa: B023


async def test_failing_discovery_has_an_alert_of_its_own(alertmanager: RealAlertmanager) -> None:
    notice = message(incident(), kind="test")
    queued = replace(delivery(notice, DeliveryKind.TEST), id="discovery-msg_1")
    assert (await settings(alertmanager.url).send(queued, notice, now())).error == ""
    await until(lambda: alertmanager.severities("ZkdashCannotDiscover") == ["warning"], what="it to fire")


def test_each_affected_cluster_has_an_alert() -> None:
    alerts = list(build_alerts(incident(cluster="kafka", label="Orders", clusters=["kafka", "solr"]), NOW, SETTINGS))
    assert [alert["labels"]["cluster"] for alert in alerts] == ["kafka", "solr"]
    places = [alert["annotations"]["summary"].partition(":")[0] for alert in alerts]
    assert places == ["Orders (kafka)", "solr"]


@pytest.mark.parametrize(
    ("fields", "summaries"),
    [
        ({"headline": "prod is down"}, ["prod is down"]),
        ({"headline": "both are down", "clusters": ["prod", "solr"]}, ["prod: both are down", "solr: both are down"]),
        ({"headline": "prod (alert lost)", "unwatched": True}, ["No longer monitored: Bestellungen ü (prod): lost"]),
    ],
)
def test_summary_is_a_sentence(fields: dict[str, object], summaries: list[str]) -> None:
    assert [alert["annotations"]["summary"] for alert in build_alerts(incident(**fields), NOW, SETTINGS)] == summaries


async def test_an_alert_that_is_sent_again_ends_later(alertmanager: RealAlertmanager) -> None:
    refreshed = incident(rule="refreshed", opened_at=format_iso_time(now() - 60_000))
    await settings(alertmanager.url, hold_s=60).send(delivery(message(refreshed)), message(refreshed), now())
    before = alertmanager.alerts()["ZooKeeperRefreshed"]
    assert (await settings(alertmanager.url, hold_s=600).refresh([refreshed], now())).error == ""
    after = alertmanager.alerts()["ZooKeeperRefreshed"]
    assert after["fingerprint"] == before["fingerprint"]
    assert after["endsAt"] > before["endsAt"]
    assert after["startsAt"] == before["startsAt"]


@pytest.mark.gate
async def test_test_message_is_labelled_as_a_test(alertmanager: RealAlertmanager) -> None:
    told = message(kind="test")
    assert (await settings(alertmanager.url).send(delivery(told, DeliveryKind.TEST), told, now())).error == ""
    assert alertmanager.alerts()["ZkdashTest"]["annotations"]["summary"] == "Test notification from zkdash"


async def test_message_rejected_by_a_real_alertmanager_is_a_permanent_error(alertmanager: RealAlertmanager) -> None:
    told = message(incident(opened_at="yesterday"))
    answer = await settings(alertmanager.url).send(delivery(told), told, now())
    assert (answer.status, answer.permanent) == (400, True)
    assert "yesterday" in answer.response


async def test_one_alertmanager_of_a_cluster_is_enough(alertmanager: RealAlertmanager) -> None:
    dead = f"http://user:sesame@127.0.0.1:{free_port()}"
    answer = await settings(dead, alertmanager.url).send(delivery(message()), message(), now())
    assert (answer.status, answer.error) == (200, "")
    assert answer.note.startswith("1 of 2 accepted it: http://127.0.0.1:")
    assert answer.note.endswith("connection refused")
    assert "sesame" not in repr(answer)


async def test_if_no_alertmanager_accepts_it_each_reason_is_reported() -> None:
    async with receiver() as first, receiver() as other:
        first.script.append(status(503, Retry_After="9"))
        other.script.append(status(404))
        answer = await settings(base(first), base(other)).send(delivery(message()), message(), now())
    assert (answer.status, answer.retry_after_s, answer.permanent) == (503, 9, False)
    assert "HTTP 503 Service Unavailable; " in answer.error
    assert answer.error.endswith("HTTP 404 Not Found")


def base(one: Receiver) -> str:
    return one.url.removesuffix("/hook")


def test_alert_end_time_moves_until_the_incident_resolves() -> None:
    alert = build_alert(incident(), NOW, SETTINGS)
    assert (alert["startsAt"], alert["endsAt"]) == (OPENED, format_iso_time(NOW + 300_000))
    assert build_alert(incident(resolved_at="2025-06-15T15:06:00.000Z"), NOW, SETTINGS)["endsAt"].endswith(
        "15:06:00.000Z"
    )
    assert alert["labels"] == {
        "team": "data", "alertname": "ZooKeeperLost", "cluster": "prod", "rule": "lost", "severity": "critical",
        "service": "zookeeper",
    }  # fmt: skip
    assert alert["annotations"]["summary"] == "Bestellungen ü (prod): lost"
    assert "nothing heard for 10 s" in alert["annotations"]["description"]


@pytest.mark.parametrize(("hold_s", "refresh_s"), [(10, 2), (300, 60), (600, 60), (86_400, 60)])
def test_an_alert_is_sent_again_well_before_it_ends(hold_s: float, refresh_s: float) -> None:
    assert AlertmanagerSettings(("http://am",), hold_s=hold_s).refresh_s == refresh_s


@pytest.mark.long
async def test_real_alertmanager_notifies_anew_of_an_outage_that_follows_flapping(tmp_path):
    flapping = incident(opened_at=format_iso_time(now() - 60_000))
    ended = {**flapping, "resolved_at": format_iso_time(now() - 30_000)}
    lasting = incident(id=99, opened_at=ended["resolved_at"], follows_flapping=True)

    async with receiver() as person:
        config = {
            "route": {"receiver": "person", "group_wait": "0s", "group_interval": "1s"},
            "receivers": [{"name": "person", "webhook_configs": [{"url": person.url, "send_resolved": False}]}],
        }
        with running_alertmanager(tmp_path, json.dumps(config)) as running:
            await settings(running.url).refresh([flapping], now())
            await until(lambda: len(person.hits) == 1)
            await settings(running.url).refresh([ended, lasting], now())
            await until(lambda: len(person.hits) == 2)
