"""What people see at each service, with strict doubles of the services behind their real URLs."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from tests.support.builders.config import Configured
from tests.support.builders.outages import PUBLIC_URL, outage, told
from tests.support.fakes.receivers import SECRET, Services
from tests.support.until import until
from zkdash.alerts.deliveries import DeliveryKind
from zkdash.alerts.notifiers import PagerThreads, SendResult, can_acknowledge, send
from zkdash.alerts.samples import build_test_delivery, send_test

pytestmark = pytest.mark.slow

STRANGE = '/jobs/<nightly> & co <!channel> @everyone @all <users/all> <at user_id="all"> <@bob> *bold* _it_ `code`'
"""A name that means something to each chat."""
KEY = "a" * 24
WORKFLOW = "643e69f83c8944438d68119179a10a64/triggers/manual/paths/invoke?api-version=2016-06-01&sp=%2Frun&sv=1.0"
URLS = {
    "slack": "https://hooks.slack.com/services/T00000000/B00000000/{key}",
    "discord": "https://discord.com/api/webhooks/417429632418316298/{key}?verify=no",
    "teams": f"https://prod-1.westeurope.logic.azure.com/workflows/{WORKFLOW}&sig={{key}}&verify=no",
    "googlechat": "https://chat.googleapis.com/v1/spaces/AAAAAAAA/messages?key=KKKKKKKK&token={key}&verify=no",
    "ntfy": "ntfys://user:{key}@ntfy.sh/zkdash",
    "mail": "mailto://user:{key}@SMTP/?from=zkdash@example.com&to=ops@example.com",
    "pagerduty": "pagerduty://{key}aaaaaaaa@zkdash?verify=no",
    "opsgenie": "opsgenie://{key}/?verify=no",
    "jira": "jira://{key}/?verify=no",
    "ilert": "ilert://{key}",
    "mattermost": "mmosts://chat.example.com/{key}aa",
    "telegram": "tgram://123456789:{key}AAAAAAAAAAA/12315544/",
    "dingtalk": "https://oapi.dingtalk.com/robot/send?access_token={key}",
    "feishu": "https://open.feishu.cn/open-apis/bot/v2/hook/{key}",
    "wecom": "https://qyapi.weixin.qq.com/cgi-bin/webhook/send?key={key}",
}
URLS_OF_THE_MANUAL = URLS | {
    "lark": "https://open.larksuite.com/open-apis/bot/v2/hook/{key}",
    "incidentio": "incidentio://SOURCE/{key}",
    "firehydrant": "firehydrant://{key}",
    "squadcast": "squadcast://{key}",
    "goalert": "goalerts://goalert.example.com/0a1b2c3d-0000-4000-8000-000000000000",
    "splunk": "splunk://team@{key}",
    "signl4": "signl4://{key}",
    "pagertree": "pagertree://int_0123456789",
    "alertmanager": "https://alertmanager.example.com\ntype = alertmanager\nverify = no",
    "webhook": f"https://hooks.example.com/zkdash\nsecret = {SECRET}\nverify = no",
}
PASTED_URLS = {
    "mattermost": "https://chat.example.com/hooks/{key}a1",
    "ntfy": "https://user:{key}@ntfy.example.com/zkdash",
    "goalert": "https://goalert.example.com/api/v2/generic/incoming?token={key}",
    "splunk": "https://alert.victorops.com/integrations/generic/20131114/alert/{key}/team",
    "incidentio": "https://api.incident.io/v2/alert_events/http/SOURCE?token={key}",
    "firehydrant": "https://signals.firehydrant.com/v1/process/{key}",
    "squadcast": "https://api.squadcast.com/v2/incidents/api/{key}",
    "signl4": "https://connect.signl4.com/webhook/{key}",
    "pagertree": "https://api.pagertree.com/integration/int_0123456789",
}
PAGERS = ("pagerduty", "opsgenie", "jira", "ilert")
Sending = Callable[..., Any]


@pytest.fixture(params=URLS)
def name(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture
def sending(services: Services, name: str, tmp_path: Path) -> Sending:
    """Return a function that sends to the service and returns the result."""

    async def send_it(kind: DeliveryKind, *arguments: Any, key: str = KEY, special: tuple[str, ...] = ()) -> SendResult:
        url = URLS_OF_THE_MANUAL[name].format(key=key).replace("SMTP", services.smtp)
        (route,) = Configured(tmp_path)(f"[alert:ops]\nurl = {url}\n").alerts
        if kind is DeliveryKind.ACKNOWLEDGED and not can_acknowledge(route):
            return SendResult()
        if kind is DeliveryKind.TEST:
            return await send_test(build_test_delivery(route, "Ann", 0, PUBLIC_URL), route, time.time_ns() // 1_000_000)
        return await send(told(kind, *arguments), route, time.time_ns() // 1_000_000, PagerThreads(spared=special))

    return send_it


async def shown(services: Services, name: str) -> list[dict[str, Any]]:
    """Return what the service shows, once it shows something."""
    double = services[name]
    await until(lambda: bool(double.messages or double.incidents), what=f"something at {name}")
    return [*double.messages, *double.incidents]


@pytest.mark.main_way
async def test_message_is_readable_with_a_link(services: Services, name: str, sending: Sending) -> None:
    answer = await sending(DeliveryKind.FIRING, outage("orders"))
    assert answer.error == ""
    (seen,) = await shown(services, name)
    lines = seen["text"].strip().splitlines()
    assert len(lines) >= 5
    assert any("Check that ZooKeeper is running" in line for line in lines)
    assert f"{PUBLIC_URL}/alerts/incidents/1" in seen["links"]
    assert services[name].refused == []


async def test_names_are_shown_as_they_are_and_notify_nobody(services: Services, name: str, sending: Sending) -> None:
    await sending(DeliveryKind.FIRING, outage("my_cluster_one", reason=f"{STRANGE} is held"))
    (seen,) = await shown(services, name)
    assert f"{STRANGE} is held" in seen["text"].replace("\N{WORD JOINER}", "")
    assert "no connection to my_cluster_one since" in seen["text"]
    assert not seen.get("mentions")


@pytest.mark.long
@pytest.mark.parametrize("number", [12, 200])
async def test_large_outage_arrives_as_one_readable_message(
    services: Services, name: str, sending: Sending, number: int
) -> None:
    clusters = [f"region-{one:03}" for one in range(1, number + 1)]
    answer = await sending(DeliveryKind.FIRING, outage(*clusters), dict.fromkeys(range(1, number + 1), "msg_1"))
    assert answer.error == ""
    (seen,) = await shown(services, name)
    assert services[name].refused == []
    missing = [cluster for cluster in clusters if cluster not in seen["text"]]
    assert seen["text"].count("Check that ZooKeeper is running") == 1
    assert missing == clusters[number - len(missing) :]
    assert not missing or (number == 200 and "…" in seen["text"] and "200 clusters" in str(seen))


@pytest.mark.long
@pytest.mark.parametrize(
    "reason",
    ["x" * 20_000, "`*" * 20_000, "two\n\nlines\r\n", "příliš 😀 日本語"],
    ids=["long", "signs", "lines", "unicode"],
)
async def test_any_reason_arrives_in_one_message(services: Services, name: str, sending: Sending, reason: str) -> None:
    assert (await sending(DeliveryKind.FIRING, outage("orders", reason=reason))).error == ""
    (seen,) = await shown(services, name)
    assert "no connection to orders since" in seen["text"]
    assert "Check that ZooKeeper is running" in seen["text"]
    assert f"{PUBLIC_URL}/alerts/incidents/1" in seen["links"]
    assert services[name].refused == []


@pytest.mark.long
@pytest.mark.parametrize("label", ["注文" * 1500, "<&" * 3000, "*" * 5000], ids=["unicode", "html", "signs"])
async def test_long_name_in_the_title_arrives_in_one_message(
    services: Services, name: str, sending: Sending, label: str
) -> None:
    assert (await sending(DeliveryKind.FIRING, outage(label))).error == ""
    (seen,) = await shown(services, name)
    assert f"{PUBLIC_URL}/alerts/incidents/1" in seen["links"]
    assert services[name].refused == []


async def test_first_of_several_long_incidents_keeps_its_link(services: Services, name: str, sending: Sending) -> None:
    orders, search = outage("orders", "search", reason="x" * 20_000)
    incidents = [orders, replace(search, rule="never-connected")]
    assert (await sending(DeliveryKind.FIRING, incidents, {1: "msg_1", 2: "msg_1"})).error == ""
    (seen,) = await shown(services, name)
    assert f"{PUBLIC_URL}/alerts/incidents/1" in seen["links"]
    assert "search can't be reached" in seen["text"]


@pytest.mark.parametrize("name", URLS_OF_THE_MANUAL, indirect=True)
async def test_a_test_an_outage_and_its_end_arrive(services, name, sending):
    assert (await sending(DeliveryKind.TEST, [])).error == ""
    (test,) = await shown(services, name)
    assert "Test notification from zkdash" in str(test)
    assert "No action is needed." in test["text"]
    assert ('"this is only a test"' in test["text"]) == (name != "webhook")
    assert services[name].refused == []

    services.reset()
    assert (await sending(DeliveryKind.FIRING, outage("orders"))).error == ""
    (seen,) = await shown(services, name)
    assert "no connection to orders since" in seen["text"]

    services[name].messages.clear()
    assert (await sending(DeliveryKind.RESOLVED, outage("orders", resolved_event_id=8))).error == ""
    assert services[name].outcome()["refused"] == []
    (end,) = await shown(services, name)
    assert end.get("state") == "resolved" or "Resolved: orders is connected again" in end["text"]


@pytest.mark.parametrize("name", PASTED_URLS, indirect=True)
async def test_outage_and_its_end_arrive_at_a_pasted_url(services, name, tmp_path):
    url, ca = PASTED_URLS[name].format(key=KEY), services.environment["REQUESTS_CA_BUNDLE"]
    (route,) = Configured(tmp_path)(f"[alert:ops]\nurl = {url}\nca = {ca}\n").alerts

    assert (await send(told(DeliveryKind.FIRING, outage("orders")), route, 0)).error == ""
    (seen,) = await shown(services, name)
    assert "no connection to orders since" in seen["text"]

    services[name].messages.clear()
    assert (await send(told(DeliveryKind.RESOLVED, outage("orders", resolved_event_id=8)), route, 0)).error == ""
    (end,) = await shown(services, name)
    assert end.get("state") == "resolved" or "Resolved: orders is connected again" in end["text"]
    assert services[name].refused == []


async def test_wrong_key_is_an_error_with_the_reason(services: Services, name: str, sending: Sending) -> None:
    answer = await sending(DeliveryKind.TEST, [], key="wrong".ljust(24, "a"))
    words = ("401", "403", "authenti", "Authenti", "credentials", "routing key", "integration key", "token")
    assert any(word in answer.error for word in words), answer.error
    assert not any(sign in answer.error for sign in ("b'", "{", "error=")), answer.error
    assert "wronga" not in repr(answer)


@pytest.mark.parametrize("name", PAGERS, indirect=True)
async def test_pager_keeps_one_incident_until_it_is_over(services: Services, name: str, sending: Sending) -> None:
    states = []
    for kind in (DeliveryKind.FIRING, DeliveryKind.REPEAT, DeliveryKind.ACKNOWLEDGED, DeliveryKind.RESOLVED):
        assert (await sending(kind, outage("orders"))).error == ""
        (incident,) = services[name].incidents
        states.append(incident["state"])
    assert states == ["open", "open", "open" if name == "ilert" else "acknowledged", "resolved"]
    await sending(DeliveryKind.FIRING, outage("orders"), {1: "msg_2"})
    assert [one["state"] for one in services[name].incidents] == ["resolved", "open"]


@pytest.mark.parametrize("name", PAGERS, indirect=True)
async def test_pager_has_an_incident_for_each_cause(services: Services, name: str, sending: Sending) -> None:
    await sending(DeliveryKind.FIRING, outage("orders", "search"))
    await sending(DeliveryKind.RESOLVED, outage("orders"))
    assert [(one["title"], one["state"]) for one in services[name].incidents] == [
        ("orders is unreachable", "resolved"),
        ("search is unreachable", "open"),
    ]


@pytest.mark.parametrize("name", PAGERS, indirect=True)
async def test_incident_at_a_pager_stays_while_others_of_it_are_open(
    services: Services, name: str, sending: Sending
) -> None:
    together = {1: "msg_1", 2: "msg_1"}
    await sending(DeliveryKind.FIRING, outage("orders", "search"), together)
    answer = await sending(DeliveryKind.RESOLVED, outage("orders"), together, special=("msg_1",))
    assert "still firing" in answer.note
    (incident,) = services[name].incidents
    assert (incident["title"], incident["state"]) == ("orders is unreachable, and 1 more", "open")
