"""Each kind of trouble goes through every place that shows a status or counts outages, and they agree."""

import json
import re
from dataclasses import dataclass, replace
from functools import partial

import pytest

from tests.support.fakes.ensembles import HEALTHY
from tests.support.fakes.webhook import receiver
from tests.support.services.alerting import route
from tests.support.until import until
from tests.support.website.fleet import add_connected
from tests.support.website.html import Page
from tests.support.website.site import running_site
from tests.support.website.trouble import (
    block_writes_briefly,
    record_servers,
    report_rule,
    report_server,
    set_servers,
    start_maintenance,
)
from zkdash.alerts.silences import Matchers, SilenceDraft
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, Severity
from zkdash.common.spans import HOUR_MS
from zkdash.config.web import SharingConfig, StatusConfig
from zkdash.ensemble.offline import OwnProblem
from zkdash.ensemble.verdict import Health
from zkdash.features.sharing import status
from zkdash.rules.catalog import incident_types
from zkdash.rules.rule import Impact, IncidentType
from zkdash.zookeeper.states import AuthFailed, Dropped, TimeoutPassed

pytestmark = pytest.mark.usefixtures("sqlite_without_thread")
SAME_WORDS = {"unknown": "unknown", "maintenance": "maintenance"}
LEVEL_BY_SYMBOL = {"connected": "ok", "suspended": "warning", "lost": "critical"} | SAME_WORDS
LEVEL_BY_BADGE = {"operational": "ok", "disrupted": "warning", "down": "critical"} | SAME_WORDS
NOUN_BY_IMPACT = {
    "none": "",
    "unavailable": "outage",
    "no-writes": "outage",
    "data-lost": "data loss",
    "app-unavailable": "application problem",
}
LOSS = (Dropped("connection reset"), TimeoutPassed())
NEW_RULE = IncidentType(
    name="quota-full",
    description="The quota is used up.",
    severity="critical",
    firing="has used up its quota",
    resolved="has room again",
    impact=Impact.NO_WRITES,
)


@dataclass(frozen=True)
class Trouble:
    """What is expected, and what happens to the session, the probes and the rules."""

    level: str
    public_level: str
    impact: str = "none"
    signals: tuple = ()
    health: Health = Health.HEALTHY
    rules: tuple = ()
    is_zkdash_offline: bool = False
    is_amber: bool = False
    """Whether it has the symbol of a warning in spite of its level."""


TROUBLES = {
    "disconnect": Trouble("warning", "warning", signals=LOSS[:1]),
    "failed follower": Trouble("warning", "ok", health=Health.AT_RISK),
    "alert without an impact": Trouble("critical", "ok", rules=("disk-use",), is_amber=True),
    "lost": Trouble("critical", "critical", "unavailable", signals=LOSS),
    "no quorum": Trouble("critical", "critical", "unavailable", LOSS, Health.NO_QUORUM, ("no-leader", "server-down")),
    "no writes": Trouble("critical", "critical", "no-writes", health=Health.NO_WRITES, rules=("commit-timeout",)),
    "data lost": Trouble("critical", "warning", "data-lost", rules=("data-lost",)),
    "application": Trouble("critical", "warning", "app-unavailable", rules=("app-unavailable",)),
    "new rule": Trouble("critical", "critical", "no-writes", rules=(NEW_RULE.name,)),
    "access denied": Trouble("critical", "unknown", signals=(AuthFailed("denied"),)),
    "zkdash offline": Trouble("unknown", "unknown", signals=LOSS, is_zkdash_offline=True),
}


@pytest.fixture
async def webhook():
    async with receiver() as running:
        yield running


@pytest.fixture
async def site(tmp_path, monkeypatch, webhook):
    monkeypatch.setitem(incident_types(), NEW_RULE.name, NEW_RULE)
    monkeypatch.setattr(status, "STATUS_TTL_S", 0.0)
    ops = route(webhook, group_wait_s=0.0, on=frozenset({"LOST", "CRITICAL"}))
    async with running_site(tmp_path, "a", routes=(ops,)) as running:
        platform = running.platform
        sharing = SharingConfig(statuses=(StatusConfig("shop", ("a",), public=True),))
        platform.config = replace(platform.config, sharing=sharing)
        await running.settled()
        yield running


async def begin(site, trouble):
    if trouble.is_zkdash_offline:
        site.platform.ensemble.hold_alerts(OwnProblem("zkdash is offline", unnoticed_s=0))
    site.platform.ensemble.judged("a", replace(HEALTHY, health=trouble.health))
    for signal in trouble.signals:
        site["a"].signal(signal)
        await site.settled()
    for rule in trouble.rules:
        await report_rule(site, "a", rule)


async def recover(site, trouble):
    site.platform.ensemble.judged("a", HEALTHY)
    if trouble.signals:
        site["a"].connect()
        await site.settled()
    for rule in trouble.rules:
        await report_rule(site, "a", rule, Cause.RESOLVED)
    site.platform.ensemble.hold_alerts(None)


async def find(site, url, pattern):
    match = re.search(pattern, await site.text(url), re.DOTALL)
    return match and match[1]


async def read_json(site, path):
    return json.loads(await site.text(f"/api/v1/{path}"))


async def read_level_after(site, url, anchor):
    return LEVEL_BY_SYMBOL.get(await find(site, url, rf"{anchor}.*?glyph--(\w+)"))


async def read_levels(site):
    return await read_symbols(site) | await read_reported_levels(site)


async def read_symbols(site):
    return {
        "overview": await read_level_after(site, "/", 'id="cluster-a"'),
        "wall": await read_level_after(site, "/?view=wall", r'id="(?:cluster|cell)-a"'),
        "sidebar": await read_level_after(site, "/timeline", 'id="side-a"'),
        "headline": await read_level_after(site, "/", 'id="headline"'),
        "summary": await read_level_after(site, "/clusters/a", 'id="verdict"'),
        "Go to": await read_level_after(site, "/go?q=a", 'class="goal" href="/clusters/a"'),
    }


async def read_words(site, alert_id):
    """Return what each page calls the cluster's failure."""
    title = r"(?:<[^>]+>\s*)*([\w ]+?)\s*<span class=\"js-only\">for"
    words = {
        "card": await find(site, "/", rf'id="failure-a-title">.*?class="trouble__word">{title}'),
        "wall": await find(site, "/?view=wall", r'id="wall-sum">1 ([\w ]+)'),
        "tab's title": await find(site, "/alerts", r"<title>Alerts · 1 ([\w ]+?) ·"),
        "sidebar": await find(site, "/alerts", r'id="side-a">.*?title="a: ([\w ]+)"'),
        "filter": await find(site, "/?q=a", r'-word">(?!All)([\w ]+)</span> <span class="tools__count"'),
        "summary": await find(site, "/clusters/a", rf'id="failure-a-title">{title}'),
        "alert": await find(site, f"/alerts/incidents/{alert_id}", rf'id="incident-title">{title}'),
    }
    for url in ("/clusters/a/charts", "/clusters/a/servers/zk3:2181", "/timeline?cluster=a", "/frame?cluster=a"):
        words[f"bar of {url}"] = await find(site, url, rf'class="status-line [^>]+>{title}')
    return {place: word and word.lower() for place, word in words.items()}


async def read_server_names(site, alert_id):
    """Return what each page calls the dead server."""
    return {
        "card": await find(site, "/", r'title="zk3[^"]* is down">.*?<b>(.*?)</b>'),
        "alerts": await find(site, "/alerts", r'Server down</strong>.*?<span class="mono">(.*?)</span>'),
        "alert": await find(site, f"/alerts/incidents/{alert_id}", r"<h1>.*?:\s*([\w:]+) is down"),
        "timeline": await find(site, "/timeline", r'episode--ongoing.*?class="soft">(.*?) is down'),
        "server": await find(site, "/clusters/a/servers/zk3:2181", r'id="server-state".*?<span>([\w:]+) down'),
    }


async def read_present_bars(site):
    """Return the state in which each page's lane ends."""
    last_bar = r'id="lane-a".*?lane__bar--([\w-]+)(?:(?!lane__bar--).)*?</g>'
    return {url: await find(site, url, last_bar) for url in ("/", "/timeline", "/timeline?cluster=a")}


async def read_reported_levels(site):
    return {
        "API": (await read_json(site, "clusters/a"))["status"]["level"],
        "metrics": await find(site, "/metrics", r'zkdash_cluster_status\{cluster="a",level="(\w+)"\} 1'),
    }


async def read_public_levels(site):
    return {
        "status page": await read_level_after(site, "/status/shop", "<main"),
        "its row": await read_level_after(site, "/status/shop", 'id="service-a"'),
        "badge": LEVEL_BY_BADGE[await find(site, "/status/shop/badge.svg", f"({'|'.join(LEVEL_BY_BADGE)})")],
    }


async def read_impacts(site):
    outages = (await read_json(site, "outages"))["outages"]
    return {
        "API": (await read_json(site, "clusters/a"))["status"]["impact"],
        "metrics": await find(site, "/metrics", r'zkdash_cluster_impact\{cluster="a",impact="([\w-]+)"\} 1'),
        "record": next((outage["impact"] for outage in outages if outage["ended_at"] is None), "none"),
    }


async def read_outage_counts(site):
    availability = await site.text("/clusters/a/availability")
    day = (await read_json(site, "clusters/a/availability"))["windows"][0]
    return {
        "overview": int(await find(site, "/", r'id="night"><a [^>]*>(\d+) outage') or 0),
        "timeline": int(await find(site, "/timeline", r'id="outage-totals">(\d+) outage') or 0),
        "availability": int(re.search(r'data-label="Outages">(\d+)', availability)[1]),
        "month": int(await find(site, "/timeline/uptime", r"(\d+) outage") or 0),
        "API": sum(outage["lowers_uptime"] for outage in (await read_json(site, "outages"))["outages"]),
        "API's month": (await read_json(site, "uptime"))["outage_count"],
        "API's uptime": day["uptime"]["outage_count"],
        "API's window": day["outages_total"],
        "its list": len(day["outages"]),
    }


async def read_records(site):
    """Return what the totals of each page begin with, except disconnects and gaps."""
    phrase = r"\b(\d+ (?:outage|data loss|application problem|planned))"
    return {
        "overview": await find(site, "/", rf'id="night"><a [^>]*>{phrase}'),
        "timeline": await find(site, "/timeline", rf'id="outage-totals">{phrase}'),
        "availability": await find(site, "/clusters/a/availability", rf'lead__details">{phrase}'),
        "month": await find(site, "/timeline/uptime", rf"clusters? · {phrase}"),
    }


async def read_whether_uptime_is_full(site):
    urls = ("/status/shop", "/clusters/a/availability", "/clusters/a", "/timeline/uptime")
    return {url: bool(re.search(r"100\s?% uptime", Page(await site.text(url)).text)) for url in urls}


async def assert_all_show(site, read_places, expected):
    async def find_others():
        return {place: shown for place, shown in (await read_places(site)).items() if shown != expected}

    async def all_agree():
        return not await find_others()

    try:
        await until(all_agree)
    except AssertionError:
        pytest.fail(f"{read_places}: expected {expected}, but found {await find_others()}")


@pytest.mark.parametrize("name", TROUBLES)
async def test_all_places_agree(site, webhook, name):
    trouble = TROUBLES[name]
    noun = NOUN_BY_IMPACT[trouble.impact]
    outage_count = 1 if noun == "outage" else 0

    await begin(site, trouble)

    await assert_all_show(site, read_reported_levels, trouble.level)
    await assert_all_show(site, read_symbols, "warning" if trouble.is_amber else trouble.level)
    in_bar = await read_level_after(site, "/clusters/a/charts", 'class="status-line')
    assert in_bar == ("warning" if trouble.is_amber else trouble.level)
    await assert_all_show(site, read_public_levels, trouble.public_level)
    await assert_all_show(site, read_impacts, trouble.impact)
    await assert_all_show(site, read_outage_counts, outage_count)
    await assert_all_show(site, read_records, f"1 {noun}" if noun else None)
    if noun:
        await until(lambda: webhook.hits)
        data = webhook.hits[0].json()["data"]
        notified = data.get("cluster_status") or data["incidents"][0]["cluster_status"]
        assert notified["level"] == trouble.level
        assert notified["impact"] == trouble.impact
        assert "Ongoing" in await site.text("/timeline/outages/1")
        assert (await site.text("/status/shop/feed.atom")).count("<entry") == 1

    await recover(site, trouble)

    await assert_all_show(site, read_levels, "ok")
    await assert_all_show(site, read_public_levels, "ok")
    await assert_all_show(site, read_impacts, "none")
    await assert_all_show(site, read_outage_counts, outage_count)
    await assert_all_show(site, read_records, f"1 {noun}" if noun else None)
    await assert_all_show(site, read_whether_uptime_is_full, outage_count == 0)
    if noun:
        assert "Ongoing" not in await site.text("/timeline/outages/1")
    if trouble.public_level == "unknown":
        assert "<article" not in await site.text("/status/shop")


@pytest.mark.parametrize(("others", "word"), [("", "at risk"), (", 2 × follower", "degraded")], ids=["three", "five"])
async def test_all_places_agree_on_one_dead_server_and_on_its_second_failure(site, others, word):
    for alert_id in (1, 2):
        await set_servers(site, "a", f"leader, follower, down{others}")
        await record_servers(site, "a", ("zk1:2181", None, "leader"), ("zk3:2181", "follower", "down"))
        await report_server(site, "a", "server-down", "zk3:2181", Severity.CRITICAL)

        await assert_all_show(site, read_present_bars, "server-down")
        assert await find(site, "/timeline", r'lanes__note--server-down">([\w ]+) now') == word
        await assert_all_show(site, partial(read_words, alert_id=alert_id), word)
        await assert_all_show(site, partial(read_server_names, alert_id=alert_id), "zk3")
        await assert_all_show(site, read_symbols, "warning")
        if alert_id == 2:
            earlier = Page(await find(site, "/alerts/incidents/1", r"(<article.*?</article>)")).line
            assert re.fullmatch(r"Resolved at .* zk3 was down for .* Firing again since .*", earlier)
            assert word not in earlier.lower()

        await set_servers(site, "a", f"leader, follower, follower{others}")
        await record_servers(site, "a", ("zk3:2181", "down", "follower"))
        await report_server(site, "a", "server-down", "zk3:2181", None)

        await assert_all_show(site, read_present_bars, "connected")
        await assert_all_show(site, read_outage_counts, 0)
        await assert_all_show(site, read_levels, "ok")
        assert "status-line" not in await site.text("/clusters/a/charts")
        assert "Resolved at" in await site.text(f"/alerts/incidents/{alert_id}")


@pytest.mark.gate
async def test_all_places_agree_on_a_silenced_server(site, webhook):
    draft = SilenceDraft(Matchers(("a",), subjects=("zk3:2181",)), "patch", "ada", ends_at=now_ms() + HOUR_MS)
    await site.platform.alerts.actions.add_silence(draft)
    await set_servers(site, "a", "leader, follower, down")
    await record_servers(site, "a", ("zk1:2181", None, "leader"), ("zk3:2181", "follower", "down"))
    await report_server(site, "a", "server-down", "zk3:2181", Severity.CRITICAL)

    async def read_silences(site):
        urls = ("/", "/clusters/a", "/clusters/a/servers/zk3:2181", "/alerts", "/alerts/incidents/1", "/timeline")
        pages = {url: await site.text(url) for url in urls}
        return {url: ("by ada" in Page(page).line, ">Acknowledge<" in page) for url, page in pages.items()}

    await assert_all_show(site, read_silences, (True, False))
    await assert_all_show(site, partial(read_words, alert_id=1), "at risk")
    await assert_all_show(site, read_symbols, "warning")
    await assert_all_show(site, read_present_bars, "server-down")
    assert not webhook.hits


@pytest.mark.parametrize("name", ["lost", "no writes", "application"])
async def test_all_places_agree_that_maintenance_is_no_outage(site, name):
    trouble = TROUBLES[name]
    silence = await start_maintenance(site, "a")
    await assert_all_show(site, read_levels, "maintenance")

    await begin(site, trouble)

    await assert_all_show(site, read_records, "1 planned")
    await assert_all_show(site, read_levels, "maintenance")
    await assert_all_show(site, read_public_levels, "maintenance")
    await assert_all_show(site, read_impacts, "none")

    await recover(site, trouble)
    await site.platform.alerts.actions.end_silence(silence.id, "ada")

    await assert_all_show(site, read_levels, "ok")
    await assert_all_show(site, read_public_levels, "ok")
    await assert_all_show(site, read_outage_counts, 0)
    await assert_all_show(site, read_whether_uptime_is_full, True)


async def test_all_places_count_an_outage_of_two_paths_once(site):
    site.platform.clusters.paths = ["a", "b"]
    add_connected(site, "b")
    await site.settled()

    await block_writes_briefly(site, "a")

    assert len((await read_json(site, "outages"))["outages"]) == 2
    await assert_all_show(site, read_records, "1 outage")


async def test_recovery_is_not_shown_below_the_next_failure(site):
    await block_writes_briefly(site, "a")
    assert "Recovered after" in await site.text("/clusters/a")

    await set_servers(site, "a", "leader, follower, down")

    assert "Recovered after" not in await site.text("/clusters/a")
