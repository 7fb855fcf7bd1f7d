"""The heartbeat is called while zkdash watches and sends, and only then."""

from __future__ import annotations

import base64
import itertools
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest
from aiohttp import web

from tests.support.builders.config import Configured
from tests.support.fakes.bus import Bus
from tests.support.fakes.webhook import Receiver, receiver, status
from tests.support.until import until
from tests.support.website.site import running_site
from zkdash.alerts.heartbeat import INTERVAL_S, Heartbeat
from zkdash.config.alerts import AlertingConfig
from zkdash.ensemble.offline import OwnProblem

TOKEN = "s3cret-token"
URLS = {
    "Healthchecks": "http://{host}/ping/{token}",
    "Uptime Kuma": "http://{host}/api/push/{token}?status=up&msg=OK&ping=",
    "Better Stack": "http://{host}/api/v1/heartbeat/{token}",
    "Opsgenie": "http://{host}/v2/heartbeats/zkdash/ping?apiKey={token}",
    "basic authentication": "http://ada%40example.com:{token}@{host}/heartbeats/ping?name=zkdash",
}


async def answer_like_the_services(request: web.Request) -> web.Response:
    if request.method != "GET" or request.body_exists or "Content-Type" in request.headers:
        return web.Response(status=400)
    if request.path.startswith("/ping/"):
        return web.Response(text="OK" if request.path == f"/ping/{TOKEN}" else "OK (not found)")
    if request.path_qs in (f"/api/push/{TOKEN}?status=up&msg=OK&ping=", f"/api/v1/heartbeat/{TOKEN}"):
        return web.Response()
    login = base64.b64encode(f"ada@example.com:{TOKEN}".encode()).decode()
    if request.query.get("apiKey") == TOKEN or request.headers.get("Authorization") == f"Basic {login}":
        return web.Response(status=202)
    return web.Response(status=404, reason=f"No {request.path_qs}")


@pytest.fixture
async def monitor() -> AsyncIterator[Receiver]:
    async with receiver() as monitor:
        yield monitor


class Dash:
    """A heartbeat, with what it depends on."""

    def __init__(self, url: str) -> None:
        self.bus = Bus()
        self.is_watching = self.is_sending = self.has_delivered = True
        self.heartbeat = Heartbeat(
            self.bus,
            lambda: self.bus.config,
            is_watching=lambda: self.is_watching,
            is_sending=lambda: self.is_sending,
            has_undelivered_alert=lambda: not self.has_delivered,
        )
        self.reload(url)

    def reload(self, url: str) -> None:
        self.bus.config = replace(self.bus.config, alerting=AlertingConfig(heartbeat_url=url))


@pytest.mark.parametrize("service", URLS)
async def test_wrong_token_is_noticed_and_a_corrected_one_is_used_at_once(monitor: Receiver, service: str) -> None:
    monitor.otherwise = answer_like_the_services
    host = f"127.0.0.1:{monitor.port}"
    dash = Dash(URLS[service].format(host=host, token="mistyped"))
    await dash.heartbeat.call_if_due(0)
    assert dash.heartbeat.error
    assert "mistyped" not in dash.heartbeat.error

    monitor.hits.clear()
    dash.reload(URLS[service].format(host=host, token=TOKEN))
    await dash.heartbeat.call_if_due(1)
    assert (dash.heartbeat.error, len(monitor.hits)) == ("", 1)


@pytest.mark.parametrize("refusal", [404, 405])
async def test_monitor_that_only_accepts_post_is_asked_with_get_once(monitor, refusal):
    methods = []

    async def respond(request):
        methods.append(request.method)
        return web.Response(status=200 if request.method == "POST" else refusal)

    monitor.otherwise = respond
    dash = Dash(monitor.url)
    for number in range(2):
        await dash.heartbeat.call_if_due(number * INTERVAL_S)
    assert (dash.heartbeat.error, methods) == ("", ["GET", "POST", "POST"])


async def test_new_url_has_not_delivered_what_the_former_one_has(monitor):
    dash = Dash(monitor.url)
    await dash.heartbeat.call_if_due(0)
    assert dash.heartbeat.accepted_at is not None

    monitor.script.append(status(500))
    dash.reload(f"{monitor.url}/other")
    await dash.heartbeat.call_if_due(1)
    assert dash.heartbeat.accepted_at is None


@pytest.mark.parametrize("condition", ["is_watching", "is_sending", "has_delivered"])
async def test_calls_are_regular_and_pause_while_zkdash_does_not_work(monitor: Receiver, condition: str) -> None:
    dash = Dash(monitor.url)
    for now_s, works, calls in (
        (0, False, 0),
        (1, True, 1),
        (30, True, 1),
        (31, True, 2),
        (99, False, 2),
        (100, True, 3),
    ):
        setattr(dash, condition, works)
        await dash.heartbeat.call_if_due(now_s)
        assert len(monitor.hits) == calls


async def test_failure_is_logged_once_and_ends_with_the_option(
    monitor: Receiver, caplog: pytest.LogCaptureFixture
) -> None:
    monitor.script.extend(map(status, (500, 502, 503)))
    dash = Dash(monitor.url)
    for number in range(3):
        await dash.heartbeat.call_if_due(number * INTERVAL_S)
    assert caplog.text.count("The heartbeat is failing") == 1

    dash.reload("")
    await dash.heartbeat.call_if_due(3 * INTERVAL_S)
    assert (dash.heartbeat.error, len(monitor.hits)) == ("", 3)


async def test_each_new_failure_and_pause_is_logged(monitor: Receiver, caplog: pytest.LogCaptureFixture) -> None:
    monitor.script.extend(map(status, (500, 200, 500, 200)))
    dash = Dash(monitor.url)
    times_s = itertools.count(step=INTERVAL_S)
    for count in (1, 2):
        await dash.heartbeat.call_if_due(next(times_s))
        assert caplog.text.count("The heartbeat is failing") == count
        dash.has_delivered = False
        await dash.heartbeat.call_if_due(next(times_s))
        assert caplog.text.count("The heartbeat is paused") == count

        dash.has_delivered = True
        await dash.heartbeat.call_if_due(next(times_s))
        assert (dash.heartbeat.error, dash.heartbeat.is_withheld) == ("", False)


def test_url_is_a_secret_that_may_be_in_a_file(tmp_path: Path) -> None:
    (tmp_path / "url").write_text(f"https://monitor.example/{TOKEN}\n")
    config = Configured(tmp_path)("[zookeeper:prod]\nservers = a\n[alerts]\nheartbeat_url_file = url\n")
    assert config.alerting.heartbeat_url == f"https://monitor.example/{TOKEN}"
    assert TOKEN not in repr(config)


@pytest.mark.gate
@pytest.mark.slow
async def test_heartbeat_waits_for_a_hold_and_pages_show_its_failure(tmp_path: Path, monitor: Receiver) -> None:
    monitor.otherwise = status(404)
    async with running_site(tmp_path, "prod") as site:
        platform = site.platform
        platform.alerts.set_hold(OwnProblem("zkdash is offline"))
        platform.config = replace(platform.config, alerting=AlertingConfig(heartbeat_url=monitor.url))
        await platform.heartbeat.call_if_due(0)
        assert monitor.hits == []

        platform.alerts.set_hold(None)
        await until(lambda: platform.heartbeat.error)
        assert "The heartbeat is failing" in await site.text("/")
        assert (await site.client.get("/healthz")).status == 200
