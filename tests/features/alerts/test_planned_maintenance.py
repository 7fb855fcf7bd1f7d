"""Planned maintenance: how it's created, and what the overview, a cluster's page and team views say about it."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest

from tests.support.builders.config import Configured
from tests.support.fakes.broken_store import away
from tests.support.until import until
from tests.support.website.fleet import add_connected, lose
from tests.support.website.html import Page
from tests.support.website.signed import OURS, by_password, user
from tests.support.website.site import message, message_with, running_site
from tests.support.website.team_views import share_team_view
from tests.support.website.trouble import report_rule
from tests.support.website.visitors import browser
from zkdash.access.audit import AuditFilter
from zkdash.alerts.silences import Matchers, SilenceDraft, sync_configured_silences
from zkdash.common.clock import format_iso_time, now_ms
from zkdash.common.events import Cause
from zkdash.common.spans import DAY_MS, HOUR_MS
from zkdash.config.access import GrantConfig
from zkdash.config.web import SharingConfig, StatusConfig
from zkdash.features.alerts.maintenance_times import to_time_fields
from zkdash.features.alerts.silence_schedule import Schedule

MESSAGE = "Orders <b>may</b> be delayed."
FORM = {"clusters": "orders", "reason": "secret plan", **to_time_fields(Schedule(None, None, ""), now_ms())}
BODY = {"matchers": {"clusters": ["orders"]}, "lasts": "2h", "reason": "secret plan", "by": "ada"}
TOMORROW = format_iso_time(now_ms() + DAY_MS)[:16]
GRANTS = (
    GrantConfig("admins", role="admin", users=("root",)),
    GrantConfig("orders", role="operator", users=("ada", "bob"), clusters=("orders",)),
    GrantConfig("readers", role="viewer", users=("eve",)),
)


@pytest.fixture
async def site(tmp_path):
    async with running_site(tmp_path, "orders", "billing") as running:
        yield running


@pytest.fixture
async def site_with_users(tmp_path):
    access = replace(by_password(tmp_path, *map(user, ("root", "ada", "bob", "eve"))), grants=GRANTS)
    async with running_site(tmp_path, "orders", "billing", access=access) as running:
        yield running


async def plan(site, *clusters, starts_in=0, text=MESSAGE, **matchers):
    start = now_ms() + starts_in
    draft = SilenceDraft(Matchers(clusters, **matchers), "secret plan", "Zoe", start, start + HOUR_MS)
    silence = await site.platform.alerts.actions.add_silence(replace(draft, is_maintenance=True, public_message=text))
    await site.settled()
    return silence


async def read(session, url, **options):
    async with session.get(url, **options) as response:
        assert response.status == 200
        return " ".join(Page(await response.text()).text.split())


async def read_status(site, name="orders"):
    return (await (await site.client.get(f"/api/v1/clusters/{name}")).json())["status"]


async def read_part(site, url, element_id, tag):
    html = re.search(rf'<{tag} [^>]*id="{element_id}".*?</{tag}>', await site.text(url), re.DOTALL)[0]
    return " ".join(Page(html).text.split())


# Creating it


@pytest.mark.gate
async def test_form_and_api_create_maintenance_that_is_listed_and_audited(site):
    await site.client.post("/alerts/maintenance", data=FORM | {"public_message": MESSAGE}, headers=OURS)
    await site.client.post("/api/v1/silences", json=BODY | {"maintenance": True, "public_message": MESSAGE})
    await site.client.post("/api/v1/silences", json=BODY)

    silences = (await (await site.client.get("/api/v1/silences")).json())["silences"]
    assert [(each["maintenance"], each["public_message"]) for each in silences] == [(False, ""), *[(True, MESSAGE)] * 2]
    assert (await read(site.client, "/alerts/silences")).count(MESSAGE) == 2
    assert MESSAGE in await read(site.client, f"/alerts/silences/{silences[1]['id']}")
    entries = await site.platform.audit.entries(AuditFilter(), 10)
    assert [entry.details.get("public_message") for entry in entries] == [None, MESSAGE, MESSAGE]


@pytest.mark.parametrize(
    ("fields", "wrong"),
    [
        ({"public_message": MESSAGE}, "public_message"),
        ({"maintenance": False, "public_message": MESSAGE}, "public_message"),
        ({"maintenance": "no"}, "maintenance"),
        ({"maintenance": True, "public_message": "x" * 501}, "public_message"),
    ],
)
async def test_api_names_the_invalid_field(site, fields, wrong):
    response = await site.client.post("/api/v1/silences", json=BODY | fields)

    assert response.status == 400
    assert wrong in str((await response.json())["errors"])
    assert await site.platform.alerts.silences() == []


async def test_changed_section_replaces_its_silence(site, tmp_path):
    configured = Configured(tmp_path)
    section = "[silence:night]\nwindow = 02:00-03:00 UTC\nreason = x\nauthor = x\n"
    assert "add maintenance = yes" in configured.error(f"{section}public_message = Soon\n")

    for options in ("", "maintenance = yes\n", *["maintenance = yes\npublic_message = Soon\n"] * 2):
        await site.platform.store.write(sync_configured_silences, configured(section + options).silences, now_ms())

    silences = await site.platform.alerts.silences()
    assert [(each.is_maintenance, each.public_message, each.ended_at is None) for each in silences] == [
        (True, "Soon", True),
        (True, "", False),
        (False, "", False),
    ]


async def test_hint_names_only_what_the_user_may_know(site_with_users):
    site = site_with_users
    pages = (StatusConfig("shop", ("ord*",), "Acme Shop"), StatusConfig("money", ("billing",), "Money"))
    site.platform.config = replace(site.platform.config, sharing=SharingConfig(statuses=pages))
    preview = f"/alerts/maintenance/preview?end={TOMORROW}&clusters="

    async with browser(site, "root") as root, browser(site, "ada") as ada, browser(site, "eve") as eve:
        await share_team_view(ada, "orders", name="Support")
        await share_team_view(root, pattern="*", name="Board")
        await share_team_view(root, "billing", name="Accounts")

        expected = "Appears on the status page Acme Shop and in the team view Support and 1 other."
        assert expected in (await read(ada, f"{preview}orders")).replace(" .", ".")
        assert "Support" in await read(ada, "/alerts/maintenance/new?clusters=orders")
        assert "team views Support and Board" in await read(root, f"{preview}orders")
        for clusters in ("billing", "*"):
            assert "Appears" not in await read(ada, preview + clusters)
        assert (await eve.get(f"{preview}orders")).status == 403

        refused = await ada.post(
            "/api/v1/silences",
            json={"matchers": {"clusters": ["*"]}, "lasts": "1h", "reason": "x", "maintenance": True},
            headers=OURS,
        )
        assert "don't operate" in await refused.text()


@pytest.mark.gate
async def test_hint_leaves_out_team_views_whose_links_do_not_work(site_with_users):
    site = site_with_users
    preview = f"/alerts/maintenance/preview?end={TOMORROW}&clusters=orders"
    async with browser(site, "root") as root, browser(site, "ada") as ada:
        await share_team_view(ada, "orders", name="Support")
        await share_team_view(root, "orders", name="Board")
        assert "team views Support and Board" in await read(root, preview)

        site.platform.access.reload(replace(site.platform.config.access, grants=GRANTS[:1]))
        assert "in the team view Board." in (await read(root, preview)).replace(" .", ".")


async def test_hint_says_what_is_not_excused(site):
    preview = f"/alerts/maintenance/preview?end={TOMORROW}&clusters=orders"
    assert "won't count against uptime" in await read(site.client, preview)
    assert "Also on these servers: billing" not in await read(site.client, preview)
    assert "excuses no outage" in await read(site.client, f"{preview}&subjects=zk1:2181")

    site.platform.clusters.paths = ["orders", "billing"]
    assert "Also on these servers: billing" in await read(site.client, preview)
    assert "Also on these servers: billing" not in await read(site.client, f"{preview},billing")


@pytest.mark.gate
async def test_it_works_while_the_database_is_away(site):
    await site.settled()
    with away(site.platform.store):
        await lose(site, "orders")
        form = await read(site.client, "/alerts/maintenance/new?clusters=orders")
        await site.client.post("/api/v1/silences", json=BODY | {"maintenance": True, "public_message": MESSAGE})
        await until(lambda: site.platform.status.get("orders").level == "maintenance")

        assert "in any team view" in form
        assert MESSAGE in await read(site.client, "/clusters/orders")


# Showing it


async def test_cluster_that_is_off_as_planned_needs_no_attention(site):
    site.platform.clusters.paths = ["orders", "billing"]  # whose alerts its silence doesn't mute
    silence = await plan(site, "orders")
    await lose(site, "orders")
    await site.settled()

    overview = await read(site.client, "/")
    assert "1 in maintenance, 1 healthy" in overview
    assert "Maintenance until" in overview
    assert MESSAGE in await read(site.client, "/?view=wall&state=maintenance")
    assert "No matches" in await read(site.client, "/?view=wall&state=lost")
    verdict = await read_part(site, "/clusters/orders", "verdict", "section")
    assert verdict.startswith("Maintenance until")
    assert "No reads or writes from zkdash's host" in verdict
    assert "Next step" not in verdict
    assert 'zkdash_cluster_status{cluster="orders",level="maintenance"} 1' in await site.text("/metrics")

    await site.platform.alerts.actions.end_silence(silence.id, "ada")
    await site.settled()
    assert "1 unreachable, 1 healthy" in await read(site.client, "/")
    assert (await read_status(site))["maintenance"] == []


async def test_partial_maintenance_is_shown_but_changes_no_level(site):
    await plan(site, "orders", subjects=("zk1.example:2181",))

    status = await read_status(site)
    assert (status["level"], status["maintenance"][0]["whole_cluster"]) == ("ok", False)
    for url in ("/", "/clusters/orders"):
        assert "Partial maintenance until" in await read(site.client, url)


async def test_many_clusters_in_one_maintenance_share_a_card(site):
    add_connected(site, *(f"web-{number}" for number in range(12)))
    await plan(site, "web-*")

    overview = await read(site.client, "/")
    assert "12 clusters" in overview
    assert overview.count(MESSAGE) == 1


async def test_team_view_announces_its_own_clusters_maintenance_without_reasons(site_with_users):
    site = site_with_users
    await plan(site, "orders")
    await plan(site, "*", starts_in=2 * DAY_MS, text="New disks.")
    await plan(site, "orders", starts_in=9 * DAY_MS, text="Far ahead.")
    await plan(site, "billing", starts_in=DAY_MS, text="Not yours.")

    async with browser(site, "ada") as ada, browser(site) as reader:
        link = await share_team_view(ada, "orders")
        for page in ("/?q=", "/clusters/orders"):
            html = await (await reader.get(link + page)).text()
            assert MESSAGE in Page(html).text
            assert "New disks." in html
            assert not re.search("secret plan|Zoe|billing|Far ahead|Not yours", html)


@pytest.mark.parametrize("page", ["/", "/clusters/orders"])
async def test_open_page_learns_of_upcoming_maintenance(site, page):
    viewer = await site.listen(page)
    await message(viewer)
    await plan(site, "orders", starts_in=DAY_MS, text="New disks.")
    await message_with(viewer, "Upcoming maintenance", "New disks.")


# What is no downtime


async def test_data_loss_goes_by_its_own_name_also_during_maintenance(site):
    await report_rule(site, "orders", "data-lost")
    for _ in ("before", "during"):
        row = await read_part(site, "/", "failure-orders", "article")
        page = await read(site.client, "/clusters/orders")
        assert row.startswith("orders Data loss")
        assert "1 data loss, 1 healthy" in page
        assert not re.search(r"\b(down|unavailable)\b", f"{row} {page}", re.IGNORECASE)
        await plan(site, "orders")


async def test_end_of_an_applications_outage_is_no_recovery_of_the_cluster(site):
    await report_rule(site, "orders", "app-unavailable")
    assert not re.search(r"orders is (down|unavailable)", await read(site.client, "/clusters/orders"))
    await report_rule(site, "orders", "app-unavailable", Cause.RESOLVED)

    assert "Application problem resolved after" in await read_part(site, "/clusters/orders", "verdict", "section")


@pytest.mark.parametrize(("planned", "is_flapping"), [("orders", False), ("billing", True)])
async def test_planned_stops_do_not_count_as_flapping(site, planned, is_flapping):
    await plan(site, planned)
    for cause in (Cause.FIRING, Cause.RESOLVED) * 4:
        await report_rule(site, "orders", "sync-timeout", cause)
    await site.settled()

    still_open = [alert for group in site.platform.alerts.current.get("orders").groups for alert in group.incidents]
    assert [alert.is_flapping for alert in still_open] == ([True] if is_flapping else [])


@pytest.mark.parametrize("path", ["/alerts", "/", "/clusters/orders"])
async def test_shared_pages_leave_out_the_reason_and_the_author(site, path):
    await plan(site, "orders")
    await report_rule(site, "orders", "sync-timeout")
    await site.settled()
    assert "secret plan" in await read(site.client, "/alerts")

    form = {"of": path, "lasts": "7d", "kind": "live"}
    async with site.client.post("/shares", data=form, headers={"Sec-Fetch-Site": "same-origin"}) as response:
        link = re.search(r"/s/[\w-]+", await response.text())[0]
    assert not re.search("secret plan|Zoe", await site.text(link))
