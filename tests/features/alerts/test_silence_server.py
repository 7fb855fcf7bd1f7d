"""Silencing a server: on its page, in the form and through the API."""

import html
import re

import pytest

from tests.support.fakes.webhook import receiver
from tests.support.services.alerting import route
from tests.support.website.html import Page
from tests.support.website.site import running_site
from tests.support.website.trouble import report_server, set_servers
from zkdash.common.clock import now_ms
from zkdash.common.events import Severity
from zkdash.rules.firing import PendingRule

pytestmark = pytest.mark.usefixtures("sqlite_without_thread")
OWN_FORM = {"Sec-Fetch-Site": "same-origin"}
DIALOG = {"HX-Request": "true"}
ZK3_PAGE = "/clusters/a/servers/zk3:2181"


@pytest.fixture
async def site(tmp_path):
    async with receiver() as webhook:
        team = route(webhook, "team", group_wait_s=0.0, on=frozenset({"*"}))
        async with running_site(tmp_path, "a", "b", "alone", routes=(team,)) as running:
            await set_servers(running, "a", "leader, follower, follower")
            await set_servers(running, "b", "leader, follower, follower")
            await set_servers(running, "alone", "standalone")
            yield running


async def submit(site, **fields):
    async with site.client.post("/alerts/silences", data={"reason": "patch", **fields}, headers=OWN_FORM) as answer:
        await site.settled()
        return answer.status


async def open_dialog(site, server_page):
    link = re.search(r'href="([^"]+)"[^>]*>(?:<svg.*?</svg>)Silence this server…', await site.text(server_page))[1]
    return await site.text(html.unescape(link), headers=DIALOG)


def list_checked(text, name):
    return [html.unescape(value) for value in re.findall(rf'name="{name}" value="([^"]*)"[^>]* checked', text)]


async def test_healthy_server_is_silenced_from_its_page_and_its_failure_says_so(site):
    dialog = await open_dialog(site, ZK3_PAGE)
    assert "Only alerts about zk3<" in dialog
    assert "still be notified if quorum is lost" in dialog
    assert await submit(site, scope=list_checked(dialog, "scope")[0], by="ada") == 200
    assert "zk3 silenced" in await site.text("/")

    await set_servers(site, "a", "leader, follower, down")
    await report_server(site, "a", "quorum-at-risk", "", Severity.WARNING, caused_by="zk3:2181")
    await report_server(site, "a", "server-down", "zk3:2181", Severity.CRITICAL)

    for path in ("/", "/clusters/a", ZK3_PAGE, "/alerts/incidents/1", "/alerts/incidents/2"):
        text = await site.text(path)
        assert re.search("Alerts about zk3 until .*, by ada: “patch”. You'll still be", Page(text).line), path
        assert ">End silence<" in text, path
        assert ">Acknowledge<" not in text, path
    alerts = await site.text("/alerts")
    assert "Not sent to team: silenced by ada" in alerts
    assert "Unacknowledged" not in Page(alerts).line.partition("Severity")[2]
    assert "Silence this server…" in await site.text("/clusters/a/servers/zk2:2181")
    assert "trouble--down" not in await site.text(ZK3_PAGE)
    assert (await site.text("/alerts/rules")).count("Nobody while silenced") == 2


async def test_silence_that_matches_nothing_does_not_seem_to_cover_a_dead_server(site):
    await submit(site, clusters="a", subjects="zk9.example")
    await set_servers(site, "a", "leader, follower, down")
    await report_server(site, "a", "server-down", "zk3:2181", Severity.CRITICAL)

    assert "Other alerts until" in await site.text("/clusters/a")
    assert "trouble--down" in await site.text(ZK3_PAGE)
    assert "Nobody while silenced" not in await site.text("/alerts/rules")


async def test_page_of_a_second_dead_server_is_about_that_one(site):
    await submit(site, clusters="a", subjects="zk4:2181")
    await set_servers(site, "a", "leader, 2 × follower, 2 × down")
    for number in (4, 5):
        await report_server(site, "a", "server-down", f"zk{number}:2181", Severity.CRITICAL)

    first, second = [Page(await site.text(f"/alerts/incidents/{number}")).line for number in (1, 2)]

    assert ("ssh -- zk4" in first, "Silenced: patch" in first) == (True, True)
    assert ("ssh -- zk5" in second, "ssh -- zk4" in second, "Silenced" in second) == (True, False, False)


@pytest.mark.gate
async def test_servers_are_only_offered_for_one_ensemble_that_has_several(site):
    form = await site.text("/alerts/silences/new?clusters=a&subjects=zk2,kafka+/kafka")
    assert (list_checked(form, "what"), list_checked(form, "servers")) == (["servers"], ["zk2:2181"])
    assert 'name="subjects" value="kafka /kafka"' in form

    for clusters in ("a,b", "alone", "nothing"):
        part = await site.text(f"/alerts/silences/preview?part=what&clusters={clusters}&what=servers&servers=zk2:2181")
        assert ('name="servers"' in part, list_checked(part, "what")) == (False, []), clusters
    assert list_checked(await open_dialog(site, "/clusters/alone/servers/zk1:2181"), "scope") == ["clusters=alone"]
    assert not list_checked(await site.text("/alerts/silences/new?clusters=a&servers=gone", headers=DIALOG), "scope")


async def test_form_ignores_what_it_hides_and_never_widens_to_everything(site):
    assert await submit(site, clusters="a", what="servers") == 400
    assert await submit(site, clusters="a,b", duration="2h") == 400
    await submit(site, clusters="a", what="servers", servers="zk2:2181", duration="custom", window="02:00-04:00")
    await submit(site, clusters="a", what="everything", servers="zk2:2181", duration="30m", window="02:00-04:00")

    silences = sorted(await site.platform.alerts.silences(), key=lambda silence: silence.id)
    assert [(each.matchers.subjects, each.window) for each in silences] == [
        (("zk2:2181",), "02:00-04:00 UTC"),
        ((), ""),
    ]


async def test_api_stores_names_as_addresses_and_warns_of_what_matches_nothing(site):
    subjects = ["zk3", "!zk1", "nosuchhost", "zk*", "(none)", "kafka /nowhere", "/nowhere"]
    matchers = {"clusters": ["a"], "subjects": subjects, "rules": ["server-*", "sever-down"]}
    body = {"matchers": matchers, "lasts": "1h", "reason": "patch", "by": "ada"}
    async with site.client.post("/api/v1/silences", json=body) as answer:
        created = await answer.json()

    assert created["matchers"]["subjects"] == ["zk3:2181", "!zk1:2181", *subjects[2:]]
    assert created["warnings"] == [
        "sever-down matches no rule",
        "nosuchhost matches no server: there are zk1, zk2, zk3",
        "kafka /nowhere matches no application or znode rule",
        "/nowhere matches no application or znode rule",
    ]
    for path in ("/alerts/silences", "/alerts/silences/1", "/alerts/silences/preview?clusters=a&subjects=nosuchhost"):
        assert "nosuchhost matches no server" in await site.text(path), path


async def test_an_hour_is_one_click(site):
    dialog = await open_dialog(site, ZK3_PAGE)
    assert 'name="lasts" value="1h"' in dialog
    assert 'name="duration" value="1h"' in await site.text("/alerts/silences/new")


async def test_silence_lists_the_pending_alerts_that_it_will_mute(site):
    await submit(site, clusters="a", subjects="zk3:2181")
    assert "Muted alerts None so far" in Page(await site.text("/alerts/silences/1")).line

    for cluster, server in (("a", "zk1:2181"), ("b", "zk3:2181"), ("a", "zk3:2181")):
        pending = PendingRule("server-down", subject=server, severity=Severity.CRITICAL, at=now_ms() + 60_000)
        site.platform.alerts.current.set_pending_rules(cluster, server, (pending,))

    assert Page(await site.text("/alerts/silences/1")).line.count("(pending)") == 1
    assert "Muted alerts Server down (pending) a zk3" in Page(await site.text("/alerts/silences/1")).line
