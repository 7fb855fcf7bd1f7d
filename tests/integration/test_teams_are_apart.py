"""Another team's failure changes no response that a team gets, and ZooKeeper's own trouble is never hidden from it.

The URLs come from the route table, so whatever is added to the site is covered. The clock stands still while they're
read, so that whole responses can be compared.
"""

import difflib
import json
import re
import time
from contextlib import AsyncExitStack, contextmanager
from dataclasses import replace
from types import SimpleNamespace

import pytest

from tests.support.deadlines import patience_s
from tests.support.fakes.webhook import receiver
from tests.support.servers.timeouts import LONG_SESSION_S, extend_timeouts
from tests.support.services.alerting import route
from tests.support.until import until
from tests.support.website.markers import AT_ONCE
from tests.support.website.routes import ROUTES
from tests.support.website.signed import OURS, by_password, user
from tests.support.website.site import running_site
from tests.support.website.team_views import share_team_view
from tests.support.website.trouble import report_rule
from tests.support.website.visitors import browser, listening, sockets_of
from tests.support.website.watching import watched
from zkdash.access.throttle import GuessThrottle
from zkdash.common import clock
from zkdash.common.events import Cause
from zkdash.config.access import GrantConfig
from zkdash.config.rules import RulesConfig, ZnodeCondition, ZnodeRuleConfig
from zkdash.config.web import SharingConfig, StatusConfig
from zkdash.features.sharing import entrance, status, team_views
from zkdash.zookeeper.container import NOT_CHECKED, ClusterContainer

pytestmark = [pytest.mark.gate, pytest.mark.zookeeper, pytest.mark.slow, pytest.mark.timeout(30 * patience_s())]
BILLING = "/services/billing"
INSTANCE = b'{"address": "10.0.0.1", "port": 80}'
VALUES = {
    "name": ["c"],
    "route": ["pager", "kafka-team"],
    "app": ["discovery", "kafka"],
    "page": ["own", "all"],
    "rule": ["app-unavailable"],
    "path": ["services", "services/billing"],
    "id": ["1", "2", "3", "4", "5", "6", "7", "8"],
}
QUERIES = (
    "/?view=wall",
    "/?q=kafka",
    "/go?q=kafka",
    "/go?q=c",
    "/timeline?view=events",
    "/timeline?cluster=c",
    "/api/v1/events?limit=2",
    "/api/v1/incidents?limit=1",
    "/api/v1/outages?limit=1",
)
ABOUT_THE_READER = re.compile(r"/stream|/live|/account|/sign-|^/s/|^/static")
SHARED_BETWEEN_READERS = ("/", "/?view=wall", "/timeline", "/metrics", "/status/all")


@pytest.fixture
async def site(tmp_path, tree, monkeypatch):
    extend_timeouts(monkeypatch)
    monkeypatch.setattr(entrance, "MIN_REJECTION_TIME_S", 0.0)
    monkeypatch.setattr(GuessThrottle, "delay_s", lambda _self, _place: 0.0)
    monkeypatch.setattr(team_views, "MAX_READS_PER_ADDRESS", 10_000)
    monkeypatch.setattr(team_views, "MAX_READS_PER_LINK", 10_000)
    monkeypatch.setattr(status, "STATUS_TTL_S", 0.0)
    monkeypatch.setattr(clock.ClockWatch, "check_for_jump", lambda _self: None)
    monkeypatch.setattr(ClusterContainer, "writes", NOT_CHECKED)  # each check has another latency
    for name in ("brokers/topics", "controller_epoch"):
        tree.make(f"/kafka/{name}", b"1")
    tree.make("/kafka/brokers/ids/1", b'{"host": "a", "port": 9092}', ephemeral=True)
    tree.make("/kafka/controller", b'{"brokerid": 1}', ephemeral=True)
    for service in ("billing", "search"):
        tree.make(f"/services/{service}/10.0.0.1:80", INSTANCE, ephemeral=True)

    grants = (
        GrantConfig("root", role="admin", users=("root",)),
        GrantConfig("billing", role="viewer", users=("bill",), paths=(BILLING,)),
    )
    async with AsyncExitStack() as stack:
        hook = await stack.enter_async_context(receiver())
        pager = route(hook, "pager", group_wait_s=0.0, on=frozenset({"*"}))
        routes = (pager, replace(pager, name="kafka-team", paths=("/kafka",)))
        access = replace(by_password(tmp_path, user("root"), user("bill")), grants=grants)
        running = await stack.enter_async_context(running_site(tmp_path, access=access, routes=routes))
        pages = (StatusConfig("own", ("c",), paths=(BILLING,), public=True), StatusConfig("all", ("c",)))
        running.platform.config = replace(
            running.platform.config,
            rules=RulesConfig(AT_ONCE, {}),
            znode_rules=(ZnodeRuleConfig("providers", "/services/*", ZnodeCondition("fewer", 1), for_s=0),),
            sharing=SharingConfig(statuses=pages),
        )
        await stack.enter_async_context(watched(running, "c", tree, session_timeout_s=LONG_SESSION_S))
        await wait_for_alerts(running, set())
        yield running


async def wait_for_alerts(site, rules):
    platform = site.platform

    async def are_firing():
        await type(platform.apps).refresh_if_older(platform.apps, "c", 0)
        platform.app_rules.evaluate_rules("c", platform.apps.latest("c"))
        platform.znode_rules.evaluate_rules("c")
        await site.settled()
        alerts = platform.alerts.current.get("c")
        is_sent = all(progress.sent_at for progress in alerts.progress.values())
        return {alert.rule for alert in alerts.incidents} == rules and is_sent

    await until(are_firing)


async def fail_other_teams(site, tree, root):
    for path in ("/kafka/brokers/ids/1", "/kafka/controller", "/services/search/10.0.0.1:80"):
        tree.client.delete(tree.root + path)
    await wait_for_alerts(site, {"app-unavailable", "app-member-missing", "znode"})

    (kafka,) = [alert for alert in site.platform.alerts.current.get("c").incidents if alert.rule == "app-unavailable"]
    await root.post(f"/alerts/incidents/{kafka.id}/note", data={"text": "Soon"}, headers=OURS, raise_for_status=True)
    silence = {"matchers": {"clusters": ["c"], "subjects": [kafka.subject]}, "lasts": "1h", "reason": "Known"}
    await root.post("/api/v1/silences", json=silence, headers=OURS, raise_for_status=True)
    await site.settled()


def list_urls():
    urls = [each.name for each in ROUTES if each.method == "GET" and not ABOUT_THE_READER.search(each.name)]
    for name, values in VALUES.items():
        urls = list(dict.fromkeys(url.replace(f"{{{name}}}", value) for url in urls for value in values))
    return [*QUERIES, *(url for url in urls if "{" not in url)]


@contextmanager
def slow_clock(start_ms, *, ms_per_s):
    began = time.monotonic()

    def time_ns():
        return (start_ms + round((time.monotonic() - began) * ms_per_s)) * 10**6

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(clock, "time", SimpleNamespace(time_ns=time_ns, monotonic=time.monotonic))
        yield


async def read_all(session, prefix=""):
    texts = {}
    for url in list_urls():
        async with session.get(prefix + url, allow_redirects=False) as response:
            assert response.status != 500, url
            texts[url] = f"{response.status}\n{(await response.read()).decode(errors='replace')}"
    return texts


def find_differences(before, after):
    def split(text):
        return re.split(r"[\n,]", text)

    differences = {}
    for url in before:
        changes = difflib.unified_diff(split(before[url]), split(after[url]), n=0)
        if lines := [line.strip()[:300] for line in changes if not line.startswith(("@@", "+++", "---"))]:
            differences[url] = lines[:6]
    return differences


async def read_status(session):
    async with session.get("/api/v1/clusters/c") as response:
        return (await response.json())["status"]


async def test_failures_of_other_teams_change_no_response(site, tree):
    await report_rule(site, "c", "sync-timeout")
    await report_rule(site, "c", "sync-timeout", Cause.RESOLVED)
    async with browser(site, "root") as root, browser(site, "bill") as member, browser(site) as stranger:
        link = await share_team_view(root, "c", paths=BILLING, name="Billing")
        at = clock.now_ms() + 4_000

        async def read_as_everybody():
            with slow_clock(at, ms_per_s=0):
                await type(site.platform.apps).refresh_if_older(site.platform.apps, "c", -1)
                site.bus.PubSub.publish("Clusters.changed!")  # pages are rendered for this time
                owners = {url: await (await root.get(url)).text() for url in SHARED_BETWEEN_READERS}
                return owners, await read_all(member), await read_all(stranger, link)

        with slow_clock(at - 4_000, ms_per_s=10):  # the failures come between the two readings, but before their time
            before = await read_as_everybody()
            pages = [text for url, text in before[2].items() if url in ("/", "/clusters/c", "/timeline")]
            async with (
                listening(stranger, sockets_of(pages)) as views,
                listening(member, ["/api/v1/events/stream?after=0"]) as streams,
            ):
                await fail_other_teams(site, tree, root)
                after = await read_as_everybody()
                heard = "".join(listener.heard for listener in (views | streams).values())

    owners, members, views_of_link = map(find_differences, before, after, strict=True)
    assert owners.keys() == before[0].keys()
    assert members == {}, json.dumps(members, indent=1)
    assert views_of_link == {}, json.dumps(views_of_link, indent=1)
    assert views.keys() == sockets_of(pages)
    assert streams
    assert not re.search(r"(?i)kafka|/search|providers|lane__bar--application|trouble--", heard)


async def test_team_sees_its_own_trouble_by_name_and_that_of_zookeeper(site, tree):
    async with browser(site, "root") as root, browser(site, "bill") as member, browser(site) as stranger:
        link = await share_team_view(root, "c", paths=BILLING, name="Billing")
        async with listening(stranger, sockets_of([await (await stranger.get(f"{link}/")).text()])) as views:
            (view,) = views.values()
            await fail_other_teams(site, tree, root)
            assert (await read_status(member))["level"] == "ok"

            tree.client.delete(f"{tree.root}{BILLING}/10.0.0.1:80")
            await wait_for_alerts(site, {"app-unavailable", "app-member-missing", "znode"})
            await until(lambda: "billing has no instance" in view.heard)  # the owner's status hasn't changed

        assert (await read_status(member))["problem"] != "none"
        assert "search" not in view.heard.partition("billing has no instance")[2].partition("</article>")[0]
        assert "billing has no instance" in await (await member.get("/clusters/c/apps/discovery")).text()

        await report_rule(site, "c", "sync-timeout")
        assert (await read_status(member))["impact"] == "no-writes"
        for session, prefix in ((member, ""), (stranger, link)):
            assert "Writes stalled" in await (await session.get(f"{prefix}/timeline")).text()
        assert (await (await stranger.get("/status/own/status.json")).json())["incidents"]
