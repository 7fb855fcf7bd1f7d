"""Pages of alerts: their content, actions and permissions."""

from __future__ import annotations

import html
import json
import re
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager
from dataclasses import replace
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import pytest

from tests.support.builders.models import statuses_of
from tests.support.fakes.ensembles import dead
from tests.support.fakes.webhook import Receiver, receiver, status
from tests.support.servers.replay import tree
from tests.support.services.alerting import route
from tests.support.until import until
from tests.support.website.fleet import lose
from tests.support.website.html import Page
from tests.support.website.people import Door, grant, may
from tests.support.website.site import READS, Site, message, message_with, running_site
from zkdash.access.permissions import Role
from zkdash.alerts.deliveries import Delivery
from zkdash.alerts.incidents import Incident
from zkdash.alerts.notifiers.webhook import WebhookSettings
from zkdash.alerts.silences import Matchers, SilenceDraft, create_silence
from zkdash.apps.application import ClusterApplications
from zkdash.apps.rules import to_incident_subject
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.config.windows import parse_windows
from zkdash.ensemble.offline import OwnProblem
from zkdash.ensemble.verdict import Health, Verdict
from zkdash.rules.firing import PendingRule
from zkdash.store.deliveries import DeliveryFilter
from zkdash.store.incidents import IncidentFilter
from zkdash.store.outages import OutageFilter
from zkdash.web.components.applications import build_application_url, summarize_problems
from zkdash.zookeeper.states import Expired

FORM = {"Content-Type": "application/x-www-form-urlencoded"}
HERE = FORM | {"Sec-Fetch-Site": "same-origin"}


@pytest.fixture
async def there() -> AsyncIterator[Receiver]:
    async with receiver() as one:
        yield one


@pytest.fixture
async def site(tmp_path: Path, there: Receiver) -> AsyncIterator[Site]:
    async with site_with_route(tmp_path, there) as running:
        yield running


@pytest.fixture(scope="module")
async def shared_site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    """A site with an open incident that ops was notified of, for all tests that only read."""
    async with receiver() as there, site_with_route(tmp_path_factory.mktemp("site"), there) as running:
        page = f"/alerts/incidents/{(await incident(running)).id}"
        await delivered(running)

        async def is_notified() -> bool:
            return bool(re.search("ops Critical: .* Delivered", Page(await running.text(page)).line))

        await until(is_notified, what="the notification")
        yield running


def site_with_route(folder: Path, there: Receiver) -> AbstractAsyncContextManager[Site]:
    ops = route(there, "ops", group_wait_s=0.0, on=frozenset({"*"}))
    return running_site(folder, "a", "b", routes=(ops,))


async def incident(site: Site, cluster: str = "a", subject: str = "zk2:2181") -> Incident:
    """Open an incident for a server that is down."""
    site.platform.events.record(fired(site, cluster, subject))
    return await opened(site, subject)


def fired(site: Site, cluster: str, subject: str, cause: Cause = Cause.FIRING) -> Observation:
    at = site[cluster].status.since + (1 if cause is Cause.FIRING else 60_000)
    reason = f"{subject} does not answer"
    return Observation(
        cluster,
        at,
        EventKind.RULE,
        cause,
        rule="server-down",
        subject=subject,
        severity=Severity.CRITICAL,
        reason=reason,
    )


async def opened(site: Site, subject: str) -> Incident:
    async def found() -> list[Incident]:
        return [
            each
            for each in await site.platform.alerts.incidents(IncidentFilter(is_open=True))
            if each.subject == subject
        ]

    return (await until(found, what=f"an incident of {subject}"))[0]


async def delivered(site: Site) -> Delivery:
    """Return the newest delivery after its first attempt."""
    await until(lambda: any(one.tries for one in site.bus.heard["Delivery.changed!"]), what="a try")
    found: list[Delivery] = await site.platform.alerts.deliveries(DeliveryFilter(), 1)
    return found[0]


async def post(site: Site, path: str, data: str = "", **headers: str) -> tuple[int, str, str]:
    """Return the response's status, redirect URL and text."""
    async with site.client.post(path, data=data, headers=HERE | headers, allow_redirects=False) as answer:
        return answer.status, answer.headers.get("Location", ""), await answer.text()


@pytest.mark.main_way
@READS
async def test_open_incident_shows_cause_cluster_and_notifications(shared_site: Site) -> None:
    fired_incident = await opened(shared_site, "zk2:2181")

    history = Page(await shared_site.text("/alerts/history")).line
    assert re.search(r"a Server down zk2:2181 .* Active for [-:\d ]+ UTC ops ", history)
    for page in ("/alerts", f"/alerts/incidents/{fired_incident.id}"):
        text = await shared_site.text(page)
        assert ("a: zk2:2181 is down" if "/incidents/" in page else "Server down a") in Page(text).line
        assert "zk2:2181 does not answer." in text
        assert ("ops Critical: zk2:2181 in a is down" if "/incidents/" in page else "Notified ops") in Page(text).line
    assert "SeverityCritical" in Page(text).line


@READS
async def test_an_incident_that_lasts_has_no_time_when_it_was_last_seen(shared_site: Site) -> None:
    fired_incident = await opened(shared_site, "zk2:2181")

    assert "Last seen" not in await shared_site.text(f"/alerts/incidents/{fired_incident.id}")


@pytest.mark.main_way
@READS
async def test_an_incidents_page_shows_each_notification_once(shared_site: Site) -> None:
    fired_incident = await opened(shared_site, "zk2:2181")

    text = await shared_site.text(f"/alerts/incidents/{fired_incident.id}")

    assert Page(text).line.count("ops Critical") == 1
    assert "Notified ops" not in text


async def test_an_incidents_page_says_what_the_receiver_answered(site: Site, there: Receiver) -> None:
    there.otherwise = status(400, "invalid key")
    fired_incident = await incident(site)
    await delivered(site)

    async def shown() -> bool:
        text = await site.text(f"/alerts/incidents/{fired_incident.id}")
        return re.search("ops Critical: .* (Rejected|Failed) · .*400", Page(text).line) is not None

    await until(shown, what="the answer")


async def test_clusters_that_were_lost_together_are_one_entry(tmp_path: Path) -> None:
    names = [f"{app}-{region}" for region in ("eu", "ap") for app in ("kafka", "solr", "hdfs", "flink")]
    async with running_site(tmp_path, *names) as site:
        for name in names[4:]:
            site[name].drop()
            site[name].time_out()
        await site.settled()
        assert all(site.platform.alerts.current.get(name).groups for name in names[4:])
        text = await site.text("/alerts")
        assert text.count('class="incident incident--open"') == 1
        assert "Unreachable 4 clusters at once, all in ap" in Page(text).text
        assert text.count("Acknowledge all") == 1
        _, where, _ = await post(site, "/acknowledge", f"clusters={','.join(names[4:])}&by=Ada&back=/alerts")
        assert where.startswith("/alerts")

        async def acknowledged() -> bool:
            return "Acknowledge all" not in await site.text("/alerts")

        await until(acknowledged, what="all of them")


@pytest.mark.parametrize(
    ("silenced", "status_text", "offers_unsilence"),
    [
        (["a"], "Unacknowledged Some clusters silenced by Ada", False),
        (["b"], "Unacknowledged Some clusters silenced by Ada", False),
        (["a", "b,c"], "Silenced Silence", False),
        (["a,b,c"], "Silenced by Ada", True),
    ],
)
async def test_entry_of_clusters_lost_together_is_only_silenced_if_all_of_them_are(
    tmp_path: Path, there: Receiver, silenced: list[str], status_text: str, offers_unsilence: bool
) -> None:
    async with running_site(tmp_path, "a", "b", "c", routes=(route(there, "ops"),)) as site:
        for names in silenced:
            draft = SilenceDraft(Matchers(tuple(names.split(","))), "work", "Ada", ends_at=now_ms() + 3_600_000)
            await site.platform.alerts.actions.add_silence(draft)
        await lose(site, "a", "b", "c")

        async def read_page_with_status() -> str:
            text = " ".join(Page(await site.text("/alerts")).text.split())
            return text if status_text in text else ""

        text = await until(read_page_with_status, what=status_text)

    assert "3 clusters at once" in text
    assert ("End silence" in text) == offers_unsilence


async def test_entry_of_clusters_lost_together_counts_each_path_of_an_ensemble(tmp_path: Path) -> None:
    names = ["kafka-eu", "solr-eu", "hdfs-eu", "flink-eu"]
    async with running_site(tmp_path, *names) as site:
        site.platform.clusters.paths = names[:2]
        await lose(site, *names)

        assert len(await site.platform.alerts.incidents(IncidentFilter(rules=("lost",)))) == 3
        assert "4 clusters at once" in await site.text("/alerts")


async def test_entry_of_clusters_lost_together_says_whose_reason_it_gives(tmp_path: Path) -> None:
    async with running_site(tmp_path, "a", "b", "c") as site:
        for name in "abc":
            site[name].drop()
            site[name].signal(Expired(f"zk-{name}:2181"))
        await site.settled()
        assert all(site.platform.alerts.current.get(name).groups for name in "abc")
        assert re.search(r'class="incident__why">.*\. ([abc]): .*zk-\1', await site.text("/alerts"))


async def test_lost_clusters_are_not_hidden_behind_one_that_never_worked(tmp_path: Path) -> None:
    async with running_site(tmp_path, "lab", "orders", "search") as site:
        site.platform.events.record(Observation("lab", now_ms(), EventKind.NOTICE, Cause.NEVER_CONNECTED))
        for name in ("orders", "search"):
            site[name].drop()
            site[name].time_out()
        await site.settled()
        assert all(site.platform.alerts.current.get(name).groups for name in ("lab", "orders", "search"))
        text = await site.text("/alerts")
        assert "clusters at once" not in text
        assert text.count('class="incident incident--open"') == 3
        incident = site.platform.alerts.current.get("lab").groups[0].first
        for page in ("/alerts", f"/alerts/incidents/{incident.id}"):
            assert f'href="/alerts/silences/new?clusters=lab&amp;about={incident.id}">Silence' in await site.text(page)


@pytest.mark.gate
async def test_an_incident_of_several_clusters_silences_all_of_them(site: Site) -> None:
    site.platform.clusters.paths = ["a", "b"]
    one = await incident(site)
    await until(lambda: site.platform.alerts.current.get("a").groups, what="the alert on the cluster's card")
    for page in ("/alerts", f"/alerts/incidents/{one.id}"):
        assert f"/alerts/silences/new?clusters=a%2C+b&amp;about={one.id}" in await site.text(page)
    assert list_scopes(await open_dialog(site, "a,b", one.id))[0] == "clusters=a%2C+b&subjects=zk2%3A2181"

    of_one_path = await open_dialog(site, "a", one.id)
    assert "are still sent to their routes" in of_one_path
    assert "Nobody will be notified" not in of_one_path


async def open_dialog(site: Site, clusters: str, about: int | str = "problem") -> str:
    return await site.text(f"/alerts/silences/new?clusters={clusters}&about={about}", headers={"HX-Request": "true"})


def list_scopes(dialog: str) -> list[str]:
    return [html.unescape(scope) for scope in re.findall(r'name="scope" value="([^"]+)"', dialog)]


async def test_second_dead_server_is_sent_while_the_first_is_silenced(site: Site) -> None:
    assert "checked" not in (await open_dialog(site, "a")).partition("Duration")[0]  # no problem, so no default

    pending = PendingRule("server-down", "zk2:2181", Severity.WARNING, now_ms() + 60_000)
    site.platform.alerts.current.set_pending_rules("a", "RuleService", (pending,))
    dialog = await open_dialog(site, "a")
    assert "still be notified if quorum is lost" in dialog
    assert 'value="zk2:2181"' in await site.text("/alerts/silences/new?clusters=a&about=problem")
    form = urlencode({"scope": list_scopes(dialog)[0], "reason": "disk"})
    assert (await post(site, "/alerts/silences", form))[0] == 303
    site.platform.alerts.current.set_pending_rules("a", "RuleService", ())

    await incident(site)
    second = await incident(site, subject="zk3:2181")
    await delivered(site)
    await site.settled()

    (delivery,) = await site.platform.alerts.deliveries(DeliveryFilter())
    assert await site.platform.alerts.find_incident_ids(delivery.id) == [second.id]
    assert "zk2:2181 silenced" in await site.text("/alerts")
    assert "Only alerts about zk3:2181<" in await open_dialog(site, "a")


async def test_silence_of_one_cluster_does_not_cover_an_incident_that_it_shares(site: Site) -> None:
    site.platform.clusters.paths = ["a", "b"]
    await incident(site)
    await site.settled()
    assert site.platform.alerts.current.get("a").groups
    preview = await site.text("/alerts/silences/preview?clusters=a&reason=x")
    assert "Silences all alerts in a. Alerts that also affect other clusters" in preview
    assert "on the same servers" not in await site.text("/alerts/silences/preview?clusters=a,b&reason=x")
    whole = {("a",): False, ("a", "b"): True}
    for clusters, is_silenced in whole.items():
        await site.platform.alerts.actions.add_silence(
            SilenceDraft(Matchers(clusters), "x", "Ada", ends_at=now_ms() + 3_600_000)
        )
        word = "(>Silenced|>All alerts)" if is_silenced else "own alerts"
        for page in ("/", "/clusters/a"):

            async def shown(page: str = page, word: str = word) -> bool:
                return bool(re.search(f"{word} until", await site.text(page)))

            await until(shown, what=f"{word} on {page}")


@pytest.mark.parametrize(("silenced_rule", "is_offered"), [("server-down", False), ("watches", True)])
async def test_overview_and_alerts_agree_whether_to_acknowledge(
    site: Site, silenced_rule: str, is_offered: bool
) -> None:
    await incident(site)
    await site.settled()
    assert site.platform.alerts.current.get("a").groups
    draft = SilenceDraft(Matchers(("a",), (silenced_rule,)), "work", "Ada", ends_at=now_ms() + 3_600_000)
    await site.platform.alerts.actions.add_silence(draft)

    async def read_overview_with_silence() -> str:
        html = await site.text("/")
        return html if "1 rule silenced" in html else ""

    overview = await until(read_overview_with_silence, what="the silence on the overview")

    assert (">Acknowledge<" in overview) == is_offered
    assert (">Acknowledge<" in await site.text("/alerts")) == is_offered


async def test_notification_counts_as_sent_only_after_acceptance(site: Site, there: Receiver) -> None:
    there.otherwise = status(500)
    await incident(site)
    await delivered(site)
    text = await site.text("/alerts")
    assert "Not yet delivered to ops" in text
    assert "Notified ops" not in text
    assert 'id="banner-failing"' in await site.text("/")


async def test_incident_is_acknowledged_with_a_plain_form_that_remembers_the_name(site: Site) -> None:
    fired_incident = await incident(site)
    code, where, _ = await post(site, f"/alerts/incidents/{fired_incident.id}/acknowledge", "by=Ada&note=on+it")
    assert (code, where) == (303, f"/alerts/incidents/{fired_incident.id}")
    page = await site.text(where)
    assert 'id="done"' in page
    assert "by Ada" in page
    assert "on it" in page
    assert 'id="done"' not in await site.text(where)
    code, where, _ = await post(site, f"/alerts/incidents/{fired_incident.id}/unacknowledge")
    assert code == 303
    assert (await site.platform.alerts.incident(fired_incident.id)).acknowledged_at is None
    assert 'value="Ada"' in await site.text(where)


async def test_one_click_acknowledges_and_a_name_can_be_added_later(site: Site) -> None:
    first, other = await incident(site), await incident(site, "b", "zk3:2181")
    for each in (first, other):
        code, where, _ = await post(site, f"/alerts/incidents/{each.id}/acknowledge", "back=/alerts")
        assert (code, where) == (303, "/alerts")
        assert (await site.platform.alerts.incident(each.id)).acknowledged_by == "somebody"
    page = await site.text(f"/alerts/incidents/{first.id}")
    assert "Add your name" in page
    assert 'value="somebody"' not in page
    await post(site, f"/alerts/incidents/{first.id}/acknowledge", "by=Ada")
    names = [(await site.platform.alerts.incident(each.id)).acknowledged_by for each in (first, other)]
    assert names == ["Ada", "somebody"]
    assert "Add your name" not in await site.text(f"/alerts/incidents/{first.id}")


@READS
async def test_invalid_input_is_explained_beside_the_form(shared_site: Site) -> None:
    one = await opened(shared_site, "zk2:2181")

    code, _, text = await post(shared_site, f"/alerts/incidents/{one.id}/acknowledge", f"by=Ada&note={'x' * 501}")

    assert code == 400
    assert "note has 501 characters, but at most 500 are allowed." in text


async def test_resolved_incident_cannot_be_acknowledged(site: Site) -> None:
    fired_incident = await incident(site)
    site.platform.events.record(fired(site, "a", "zk2:2181", Cause.RESOLVED))

    async def is_over() -> bool:
        return not (await site.platform.alerts.incident(fired_incident.id)).is_open

    await until(is_over)
    code, _, text = await post(site, f"/alerts/incidents/{fired_incident.id}/acknowledge", "by=Ada")
    assert code == 409
    assert "This alert has already resolved." in text
    assert 'class="chronology"' in text
    assert 'method="post"' not in await site.text(f"/alerts/incidents/{fired_incident.id}")


ACTS = [
    "/alerts/incidents/1/acknowledge",
    "/alerts/incidents/1/unacknowledge",
    "/alerts/deliveries/x/resend",
    "/alerts/silences",
    "/alerts/silences/1/end",
    "/alerts/silences/1/extend",
    "/alerts/routes/ops/test",
]


FOREIGN: list[dict[str, str]] = [
    {},
    {"Origin": "https://evil.example"},
    {"Origin": "null"},
    {"Sec-Fetch-Site": "cross-site"},
    {"Sec-Fetch-Site": "same-site"},
    {"Sec-Fetch-Site": "none"},
    {"Sec-Fetch-Site": "cross-site", "Origin": "http://127.0.0.1"},
]


@READS
async def test_only_zkdashs_own_pages_can_change_something(shared_site: Site) -> None:
    heard_before = list(shared_site.bus.heard["Delivery.changed!"])

    for path in ACTS:
        for headers in FOREIGN:
            async with shared_site.client.post(path, data="by=Eve", headers=FORM | headers) as answer:
                assert (path, headers, answer.status) == (path, headers, 403)
                assert "must come from zkdash" in await answer.text()

    assert shared_site.bus.heard["Delivery.changed!"] == heard_before


async def test_origin_header_is_checked_without_sec_fetch_site(site: Site) -> None:
    fired_incident = await incident(site)
    origin = str(site.client.make_url("/")).rstrip("/")
    async with site.client.post(
        f"/alerts/incidents/{fired_incident.id}/acknowledge", data="by=Ada", headers=FORM | {"Origin": origin}
    ) as answer:
        assert answer.status == 200
    async with site.client.get(f"/alerts/incidents/{fired_incident.id}/acknowledge") as answer:
        assert answer.status == 405
        assert answer.headers["Allow"] == "POST"


async def test_silence_can_be_created_and_ended(site: Site) -> None:
    form = await site.text("/alerts/silences/new?clusters=a&rules=server-down&subjects=zk2:2181")
    for value in ("a", "server-down", "zk2:2181"):
        assert f'value="{value}"' in form
    code, where, _ = await post(site, "/alerts/silences", "clusters=a&rules=server-*&lasts=1h&reason=a+kernel&by=Ada")
    assert code == 303
    assert re.fullmatch(r"/alerts/silences/\d+", where)
    page = await site.text(where)
    assert "a kernel" in page
    assert "server-*" in page
    one = await incident(site)
    await until(lambda: muted(site, one.id))
    assert f"/alerts/incidents/{one.id}" in await site.text(where)
    assert "Silenced by Ada" in await site.text("/alerts")
    code, again, _ = await post(site, f"{where}/end", "by=Grace")
    assert (code, again) == (303, where)
    page = await site.text(where)
    assert "by Grace" in page
    assert 'data-state="over"' in page
    await until(lambda: nothing_silenced(site))
    code, _, _ = await post(site, f"{where}/end", "by=Grace")
    assert code == 409


async def nothing_silenced(site: Site) -> bool:
    return "silenced by" not in (await site.text("/alerts")).lower()


async def muted(site: Site, incident_id: int) -> bool:
    silence = (await site.platform.alerts.silences())[0]
    return incident_id in [each.id for each in await site.platform.alerts.find_incidents_muted_by(silence.id)]


BAD_SILENCES = [
    ("reason=x&by=Ada", "Choose what to silence"),
    ("clusters=a&by=Ada", "Enter a reason"),
    ("clusters=a&reason=x&by=Ada&ends_at=tomorrow", "is not a time like"),
    ("clusters=a&reason=x&by=Ada&ends_at=2020-01-01T00:00", "The end must be after the start"),
    ("clusters=a&reason=x&by=Ada&lasts=9y", "Write a duration from 1s"),
    ("clusters=a&reason=x&by=Ada&window=never", "window"),
    ("clusters=*&reason=x&by=Ada", "This silences all alerts"),
    (f"clusters={'a,' * 101}b&reason=x&by=Ada&rules=" + ",".join(map(str, range(101))), "at most 100 are allowed"),
]


@READS
async def test_invalid_silence_is_rejected(shared_site: Site) -> None:
    for typed, error in BAD_SILENCES:
        code, _, text = await post(shared_site, "/alerts/silences", typed)
        assert (typed, code) == (typed, 400)
        assert error in text

    assert await shared_site.platform.alerts.silences() == []


async def test_silencing_everything_requires_confirmation(site: Site) -> None:
    code, _, _ = await post(site, "/alerts/silences", "clusters=*&reason=x&by=Ada&everything=yes")
    assert code == 303


async def test_test_message_is_sent_and_its_result_shown(site: Site, there: Receiver) -> None:
    there.script.append(status(503, "go away"))
    code, where, _ = await post(site, "/alerts/routes/ops/test", "by=Ada")
    assert "Test started" in await site.text(where)
    one = await delivered(site)
    assert (code, where) == (303, f"/alerts/routes/ops?open={one.id}")
    assert there.hits[0].json()["type"] == "test"
    page = await site.text(f"/alerts/deliveries/{one.id}")
    assert "go away" in page
    assert "503" in page
    assert "Request of attempt 1" in page


async def test_retry_that_failed_as_before_says_why_it_has_no_request(
    site: Site, there: Receiver, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("zkdash.alerts.sender._FIRST_RETRY_DELAY_S", 0.2)
    there.script += [status(503)] * 9

    await site.platform.alerts.actions.send_test("ops", "Ada")
    url = f"/alerts/deliveries/{(await delivered(site)).id}"

    async def has_retry() -> bool:
        return "Not stored: this retry failed the same way as the previous attempt." in await site.text(url)

    await until(has_retry, what="a retry")

    assert "Request of attempt 1" in await site.text(url)
    first, retry, *_ = (await (await site.client.get(url.replace("/alerts", "/api/v1"))).json())["attempts"]
    assert retry["request"] == first["request"] != ""


@READS
async def test_lists_of_deliveries_show_titles_and_unfold_only_the_one_in_the_url(shared_site: Site) -> None:
    one = await delivered(shared_site)
    title = json.loads(one.payload)["data"]["title"]

    for path in ("/alerts/routes/ops", "/alerts/receivers", "/alerts/deliveries"):
        folded = Page(await shared_site.text(f"{path}?open=unknown")).text
        assert title in folded
        assert "Delivered" in folded
        assert "Show request" not in folded
        assert 'aria-label="Response">20' in await shared_site.text(f"{path}?open={one.id}")


@READS
async def test_unfolded_delivery_stays_in_the_list_of_its_own_receiver_only(shared_site: Site) -> None:
    one = await delivered(shared_site)

    assert "Show request" in await shared_site.text(f"/alerts/deliveries?state=owed&open={one.id}")
    assert "No matches" in await shared_site.text(f"/alerts/deliveries?route=other&open={one.id}")


async def test_delivery_log_is_live(site: Site, there: Receiver) -> None:
    there.otherwise = status(401)
    async with await site.listen("/alerts/deliveries") as viewer:
        assert "No deliveries yet" in await message(viewer)
        await site.platform.alerts.actions.send_test("ops", "Ada")
        await message_with(viewer, "Rejected")


async def test_page_of_a_delivery_shows_its_notification_as_text(site: Site) -> None:
    await site.platform.alerts.actions.send_test("ops", "Ada")

    page = await site.text(f"/alerts/deliveries/{(await delivered(site)).id}")

    assert ">This is a test from Ada. No action is needed.</p>" in page


async def test_delivery_can_be_sent_again(site: Site, there: Receiver) -> None:
    await site.platform.alerts.actions.send_test("ops", "Ada")
    one = await delivered(site)
    await until(lambda: len(there.hits) == 1)
    code, where, _ = await post(site, f"/alerts/deliveries/{one.id}/resend", "by=Ada")
    assert code == 303
    await until(lambda: len(there.hits) == 2)
    assert "Notification resent." in await site.text(where)


@pytest.mark.gate
@READS
async def test_preview_lists_the_messages_that_would_have_been_sent(shared_site: Site) -> None:
    first_visit = await shared_site.text("/alerts/routes/ops")
    assert "What this receiver would have been sent" in first_visit
    assert "<strong>1 notification</strong>" not in first_visit

    assert "<strong>1 notification</strong>" in await shared_site.text("/alerts/routes/ops?since=7d")

    tuned = await shared_site.text("/alerts/routes/ops?for=1h")
    assert "<strong>0 notifications</strong>" in tuned
    assert "with the current configuration, <strong>1</strong>" in tuned
    assert 'value="1h"' in tuned
    assert "<code>for = 1h</code>" in tuned


async def test_preview_leaves_out_what_a_silence_muted_before_it_was_ended(site: Site) -> None:
    began_at = now_ms() - 600_000
    draft = SilenceDraft(Matchers(("a",)), "upgrade", "Ada", ends_at=now_ms() + 3_600_000)
    silence = await site.platform.store.write(create_silence, draft, began_at)
    firing = fired(site, "a", "zk2:2181")
    site.platform.events.record(replace(firing, at=began_at + 1000))
    site.platform.events.record(replace(firing, at=began_at + 60_000, cause=Cause.RESOLVED))
    await until(lambda: site.platform.alerts.incidents(IncidentFilter(is_open=False)))

    code, _, _ = await post(site, f"/alerts/silences/{silence.id}/end", "by=Ada")

    assert code == 303
    assert "<strong>0 notifications</strong>" in await site.text("/alerts/routes/ops?since=1d")


async def test_preview_names_all_clusters_of_an_alert_that_they_share(site: Site) -> None:
    site.platform.clusters.paths = ["a", "b"]
    await incident(site)

    page = Page(await site.text("/alerts/routes/ops?since=1d"))
    (message,) = json.loads(await site.text("/api/v1/alert-routes/ops/replay"))["messages"]

    assert "a and b: server down zk2:2181" in page.text
    assert message["incidents"][0]["clusters"] == ["a", "b"]


async def test_preview_counts_the_clusters_of_an_alert_that_many_share(tmp_path: Path, there: Receiver) -> None:
    names = ["a", "b", "c", "d"]
    async with running_site(tmp_path, *names, routes=(route(there, "ops"),)) as site:
        site.platform.clusters.paths = names
        await incident(site)

        page = Page(await site.text("/alerts/routes/ops?since=1d"))

    assert "a and 3 more on the same servers: server down zk2:2181" in page.text


async def test_preview_says_if_it_is_incomplete(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("zkdash.features.alerts.routes.MAX_PREVIEW_EVENTS", 1)
    await incident(site, "a")
    await incident(site, "b", "zk3:2181")
    text = await site.text("/alerts/routes/ops?since=30d")
    assert "Partial result" in text
    assert "zkdash alerts replay --since 30d" in text


@READS
async def test_preview_names_the_allowed_values(shared_site: Site) -> None:
    for query in ("for=long", "group_wait=-1", "send_resolved=perhaps", "since=2y"):
        page = await shared_site.text(f"/alerts/routes/ops?{query}", 400)
        assert f"{query.partition('=')[0]}: " in page


async def test_history_is_filtered_and_paged_by_the_url(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("zkdash.features.alerts.history.MAX_LISTED", 2)
    for number in range(3):
        await incident(site, "a", f"zk{number}:1")
    await incident(site, "b", "zk9:1")

    def shown(text: str) -> list[str]:
        return re.findall(r'<span class="mono">(zk\d:1)</span>', text)

    first = await site.text("/alerts/history?cluster=a&rule=server-down&severity=critical&state=open")
    assert shown(first) == ["zk1:1", "zk2:1"]
    assert "1 related alert" in first
    older = re.search(r'rel="next" href="([^"]+)"', first)
    assert older is not None
    assert shown(await site.text(older[1].replace("&amp;", "&"))) == ["zk0:1"]
    assert shown(await site.text("/alerts/history?cluster=b")) == ["zk9:1"]
    assert shown(await site.text("/alerts/history?state=over")) == []
    assert "Allowed: open, over" in await site.text("/alerts/history?state=bad", 400)


@READS
async def test_missing_alert_pages_are_404(shared_site: Site) -> None:
    for path in ("incidents/99", f"incidents/{'9' * 30}", "deliveries/none", "silences/99", "routes/none"):
        await shared_site.text(f"/alerts/{path}", 404)


async def test_the_pages_of_alerts_are_live(site: Site) -> None:
    fired_incident = await incident(site)
    async with await site.listen(f"/alerts/incidents/{fired_incident.id}") as viewer:
        assert "server-down" in await message(viewer)
        await site.platform.alerts.actions.acknowledge(fired_incident.id, "Ada", "on it")
        await message_with(viewer, "by Ada")


async def test_active_alerts_give_no_all_clear_while_a_problem_has_no_alert_yet(site: Site) -> None:
    async with await site.listen("/alerts") as viewer:
        assert "No active alerts<" in await message(viewer)
        site["a"].drop()
        await message_with(viewer, "An alert may follow for a (disconnected):")


async def test_every_page_shows_that_alerts_are_held_back(site: Site) -> None:
    site.platform.alerts.set_hold(OwnProblem("the event loop stood still for 4 s"))
    assert "the event loop stood still for 4 s" in await site.text("/timeline")
    site.platform.alerts.set_hold(None)
    assert "banner-held" not in await site.text("/timeline")


@READS
async def test_incidents_are_marked_in_the_timeline(shared_site: Site) -> None:
    fired_incident = await opened(shared_site, "zk2:2181")

    text = await shared_site.text("/timeline")
    assert "lane__mark--critical" in text.partition('class="legend"')[0]
    assert f'<a class="lane__incident" href="/alerts/incidents/{fired_incident.id}" aria-label="' in text

    event: Any = await shared_site.text(f"/timeline/events/{fired_incident.opened_event_id}")
    assert f'href="/alerts/incidents/{fired_incident.id}"' in event


async def test_an_incident_names_all_clusters_that_are_paths_of_the_ensemble(site: Site) -> None:
    site.platform.clusters.paths = ["a", "b"]
    one = await incident(site, "a")
    assert 'class="history__cluster">a, b<' in await site.text("/alerts/history?cluster=b")
    heading = (await site.text(f"/alerts/incidents/{one.id}")).partition("<h1>")[2].partition("</h1>")[0]
    assert Page(heading).attribute("href") == ["/clusters/a", "/clusters/b"]


async def test_an_incident_of_an_application_says_what_fails_and_links_to_its_page(site: Site) -> None:
    (kafka,) = await statuses_of(tree("kafka-broker-down"), "kafka")
    site.platform.apps._get_state(site["a"]).applications = ClusterApplications((kafka,), at=1)
    subject = to_incident_subject(kafka.application)
    site.platform.events.record(replace(fired(site, "a", subject), rule="app-unavailable"))
    text = await site.text(f"/alerts/incidents/{(await opened(site, subject)).id}")
    assert summarize_problems(kafka) in html.unescape(text)
    assert f'href="{build_application_url("a", kafka.application)}">Kafka</a>' in text
    assert "Preceding cluster outage" not in text


async def test_an_incident_of_an_application_names_the_outage_before_it(site: Site) -> None:
    (kafka,) = await statuses_of(tree("kafka-broker-down"), "kafka")
    site.platform.apps._get_state(site["a"]).applications = ClusterApplications((kafka,), at=1)
    subject = to_incident_subject(kafka.application)
    site["a"].drop()
    site["a"].time_out()
    await opened(site, "")
    site["a"].connect(2)
    site.platform.events.record(replace(fired(site, "a", subject), rule="app-member-missing"))
    text = await site.text(f"/alerts/incidents/{(await opened(site, subject)).id}")
    assert 'href="/timeline/outages/1">Outage report</a>' in text.partition("Preceding cluster outage")[2]
    assert text.index('id="incident"') < text.index('id="act"')  # first what is wrong, then the form


async def test_applications_in_the_log_are_named_if_zkdash_was_restarted_during_the_outage(site: Site) -> None:
    site["a"].drop()
    site["a"].time_out()
    await opened(site, "")
    assert "seen in the last 30 days" not in await site.text("/clusters/a")
    for kind, subject in ((EventKind.APPLICATION, "kafka /prod"), (EventKind.APPLICATION, "of-tomorrow /")):
        site.platform.events.record(
            Observation("a", now_ms(), kind, Cause.APPLICATION, subject=subject, reason="It's gone")
        )
    site.platform.events.record(replace(fired(site, "a", "solr /solr"), rule="app-unavailable"))
    await opened(site, "solr /solr")
    affected = (await site.text("/clusters/a")).partition("<dt>Impact")[2]
    assert "Applications seen in the last 30 days: Kafka, SolrCloud." in affected
    (kafka,) = await statuses_of(tree("kafka-broker-down"), "kafka")
    site.platform.apps._get_state(site["a"]).applications = ClusterApplications((kafka,), at=1)
    assert "seen in the last 30 days" not in await site.text("/clusters/a")


async def test_an_outage_of_several_clusters_names_the_applications_of_all(site: Site) -> None:
    site.platform.clusters.paths = ["a", "b"]
    (kafka,) = await statuses_of(tree("kafka-broker-down"), "kafka")
    site.platform.apps._get_state(site["b"]).applications = ClusterApplications((kafka,), at=1)
    for name in ("a", "b"):
        site[name].drop()
    for name in ("a", "b"):
        site[name].time_out()
    lost = await opened(site, "")
    await site.settled()
    assert site.platform.alerts.current.get("a").groups
    page = f"/alerts/incidents/{lost.id}"
    affected = (await site.text(page)).partition("<dt>Impact")[2]
    assert ">Kafka</a>" in affected
    assert 'id="acknowledged">No<' in affected
    assert 'href="/alerts/silences/new?clusters=a%2C+b&amp;about=' in affected
    assert (await post(site, f"{page}/acknowledge"))[0] == 303
    assert "a and b" in await site.text(page)
    assert "Kafka: " not in (await site.text("/clusters/a")).partition("<dt>Impact")[2]
    for name in ("a", "b"):
        site[name].connect(2)
    await site.settled()
    assert not site.platform.alerts.current.get("a").groups
    text = await site.text(page)
    assert "<dt>Resolved" in text
    assert "Next step" not in text
    for name in ("a", "b"):
        site[name].drop()
    for name in ("a", "b"):
        site[name].time_out()
    await site.settled()
    assert site.platform.alerts.current.get("a").groups
    (again,) = await site.platform.outages.find(OutageFilter((lost.cluster,)), 1)
    assert f'href="/timeline/outages/{again.id}"' in (await site.text(page)).partition("Another outage is ongoing")[2]


async def test_pages_say_who_will_be_notified_when_only_a_later_incident_matches_a_route(
    tmp_path: Path, there: Receiver
) -> None:
    def at_risk(site: Site) -> Observation:
        fields = {"rule": "quorum-at-risk", "subject": "", "severity": Severity.WARNING}
        return replace(fired(site, "a", ""), **fields)  # type: ignore[arg-type]  # fields of its own

    async with running_site(tmp_path, "a", "b", routes=(route(there, "oncall"),)) as site:
        site.platform.events.record(at_risk(site))
        lost = await opened(site, "")
        await site.settled()
        assert site.platform.alerts.current.get("a").groups
        assert "Nobody. No receiver gets this alert." in await site.text("/")
        down = PendingRule("server-down", "zk3:2181", Severity.CRITICAL, now_ms() + 3_600_000)
        site.platform.alerts.current.set_pending_rules("a", "RuleService", (down,))
        await until(lambda: site.platform.alerts.current.get("a").expected)
        for path in ("/", "/clusters/a", "/alerts", f"/alerts/incidents/{lost.id}"):
            page = await site.text(path)
            assert "If this continues, oncall will be notified of “server down” at about" in page, path
            assert "Nobody. No receiver gets this alert." not in page
            assert "No receivers in use" not in page
        site.platform.alerts.current.set_pending_rules("a", "RuleService", ())
        await until(lambda: not site.platform.alerts.current.get("a").expected)
        site["a"].drop()
        await until(lambda: site.platform.alerts.current.get("a").expected, what="the notification of the loss")
        assert "If this continues, oncall will be notified" in await site.text("/clusters/a")


async def test_message_about_a_lost_quorum_names_the_servers(site: Site, there: Receiver) -> None:
    down = ("zk1:2181", "zk2:2181")
    verdict = Verdict(Health.NO_QUORUM, "", quorum=False, down=down, servers=3, voters=3, quorum_size=2)
    site.platform.ensemble.told(*map(dead, down))
    site.platform.ensemble.judged("a", verdict)
    site["a"].drop()
    site["a"].time_out()
    await until(lambda: bool(there.hits), what="the message")
    assert "Check that ZooKeeper is running on zk1 or zk2." in (await delivered(site)).payload


async def test_accepted_message_with_a_note_is_not_marked_as_failed(tmp_path: Path, there: Receiver) -> None:
    settings = WebhookSettings(there.url, template="{{ nothing.here }}")
    ops = replace(route(there, "ops"), settings=settings, hours=parse_windows("Mon-Sun 00:00-24:00 UTC"))
    async with running_site(tmp_path, "a", routes=(ops,)) as site:
        await site.platform.alerts.actions.send_test("ops", "Ada")
        page = await site.text(f"/alerts/deliveries/{(await delivered(site)).id}")
        assert "The template failed".lower() in page.replace("&#39;", "'").lower()
        assert "tag--failed" not in page
        assert "<dd>Mon-Sun 00:00-24:00 UTC</dd>" in await site.text("/alerts/routes/ops")


@READS
async def test_only_operators_are_offered_a_test_message(shared_site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    assert "Send test" in await shared_site.text("/alerts/routes/ops")

    door = Door(shared_site.platform.access)
    door.person = may(grant())
    monkeypatch.setattr(shared_site.platform, "access", door)

    assert "Send test" not in await shared_site.text("/alerts/routes/ops")


async def test_operator_of_one_cluster_cannot_acknowledge_incidents_of_another(site: Site) -> None:
    own, foreign = await incident(site, "a"), await incident(site, "b", "zk3:2181")
    site.platform.access = door = Door(site.platform.access)
    door.person = may(grant(Role.VIEWER), replace(grant(Role.OPERATOR), clusters=("a",)))

    for opened_incident, is_allowed in ((own, True), (foreign, False)):
        code, _, _ = await post(site, f"/alerts/incidents/{opened_incident.id}/acknowledge", "note=mine")
        assert code == (303 if is_allowed else 403)
        assert (await site.platform.alerts.incident(opened_incident.id)).is_acknowledged == is_allowed
