"""The form that plans and edits a maintenance. An edit never changes the past."""

from __future__ import annotations

from dataclasses import replace
from datetime import UTC, datetime

import pytest

from tests.support.until import until
from tests.support.website.fleet import lose
from tests.support.website.html import Page
from tests.support.website.people import Door, person
from tests.support.website.signed import OURS
from tests.support.website.site import running_site
from tests.support.website.trouble import start_maintenance
from zkdash.access.audit import AuditFilter
from zkdash.access.permissions import Role
from zkdash.alerts.silences import Matchers, SilenceDraft, create_silence
from zkdash.common.clock import format_iso_time, now_ms
from zkdash.common.spans import DAY_MS, HOUR_MS, MINUTE_MS
from zkdash.common.tags import ClusterIdentity
from zkdash.config.alerts import AlertConfig
from zkdash.config.web import SharingConfig, StatusConfig
from zkdash.features.alerts.cluster_picker import describe_unmatched

NOW = now_ms() // MINUTE_MS * MINUTE_MS
TOMORROW = NOW + DAY_MS


@pytest.fixture
async def site(tmp_path):
    async with running_site(tmp_path, "orders", "billing") as running:
        yield running


def clock(at):
    return format_iso_time(at)[:16]


FORM = {
    "clusters": "orders",
    "zone": "UTC",
    "start": clock(TOMORROW),
    "end": clock(TOMORROW + HOUR_MS),
    "public_message": "New disks.",
    "reason": "upgrade",
    "by": "ada",
}


async def plan(site, status=200, **fields):
    async with site.client.post("/alerts/maintenance", data=FORM | fields, headers=OURS) as response:
        text = Page(await response.text()).text
    assert response.status == status, text
    return text


async def plan_yesterday(site, **fields):
    began = NOW - DAY_MS
    draft = SilenceDraft(Matchers(("orders",)), "upgrade", "ada", began, TOMORROW, is_maintenance=True)
    return await site.platform.store.write(create_silence, replace(draft, **fields), began)


async def open_form(site, silence):
    """Return what a browser would send if nothing were changed."""
    html = await site.text(f"/alerts/maintenance/{silence.id}")
    fields = {}
    for tag, attributes in Page(html.partition("<main")[2].partition("</main")[0]).tags:
        is_unchecked = attributes.get("type") in ("radio", "checkbox") and "checked" not in attributes
        if tag == "input" and "name" in attributes and not is_unchecked:
            fields[attributes["name"]] = attributes.get("value") or ""
    return fields | {"public_message": silence.public_message, "by": "bob"}


async def save(site, silence, form, status=200):
    async with site.client.post(f"/alerts/maintenance/{silence.id}", data=form, headers=OURS) as response:
        text = Page(await response.text()).text
    assert response.status == status, text
    return text


async def edit(site, silence, **fields):
    """Returns all silences, newest first."""
    await save(site, silence, await open_form(site, silence) | fields)
    return await site.platform.alerts.silences()


@pytest.mark.main_way
async def test_maintenance_is_planned_moved_and_corrected_with_an_audit_entry(site):
    await plan(site)
    (planned,) = await site.platform.alerts.silences()
    assert (planned.is_maintenance, planned.starts_at, planned.ends_at) == (True, TOMORROW, TOMORROW + HOUR_MS)

    later = TOMORROW + DAY_MS
    (moved,) = await edit(site, planned, start=clock(later), end=clock(later + HOUR_MS), public_message="New cables.")

    assert (moved.id, moved.starts_at, moved.ends_at) == (planned.id, later, later + HOUR_MS)
    await site.settled()
    assert "New cables." in await site.text("/?q=")
    edited, created = await site.platform.audit.entries(AuditFilter(), 10)
    assert (edited.action, created.action) == ("silence-edit", "silence-create")
    assert edited.details["public_message"] == "New disks. → New cables."
    assert edited.details["start"] == f"{format_iso_time(TOMORROW)} → {format_iso_time(later)}"


async def test_times_are_read_in_the_zone_of_the_form(site):
    year = datetime.now(UTC).year + 1
    await plan(site, zone="Asia/Tokyo", start=f"{year}-07-01T09:00", end=f"{year}-07-01T10:30")

    (planned,) = await site.platform.alerts.silences()
    assert (clock(planned.starts_at), clock(planned.ends_at)) == (f"{year}-07-01T00:00", f"{year}-07-01T01:30")


async def test_weekly_maintenance_keeps_the_time_of_its_zone(site):
    day = clock(TOMORROW + DAY_MS)[:10]
    await plan(site, zone="Asia/Tokyo", start=f"{day}T03:00", end=f"{day}T04:00", repeat="weekly", weekdays="sun")

    (planned,) = await site.platform.alerts.silences()
    assert (planned.window, planned.ends_at) == ("Sun 03:00-04:00 Asia/Tokyo", None)


@pytest.mark.parametrize(
    ("fields", "problem"),
    [
        ({"end": clock(TOMORROW - HOUR_MS)}, "after"),
        ({"start": clock(NOW - DAY_MS), "end": clock(NOW - HOUR_MS)}, "The end is in the past."),
        ({"clusters": "odrers"}, "No cluster matches."),
        ({"choose": "pattern", "pattern": "orders, biling"}, "biling matches no cluster: did you mean billing?"),
        ({"end": ""}, "Enter a date and a time"),
        ({"zone": "Mars/Olympus"}, "Unknown time zone"),
        ({"zone": "Europe/Prague", "start": "2034-03-26T02:30", "end": "2034-03-26T05:00"}, "02:30 doesn't exist"),
        ({"zone": "Europe/Prague", "start": "2034-10-29T02:30", "end": "2034-10-29T05:00"}, "02:30 occurs twice"),
        ({"repeat": "daily", "end": clock(TOMORROW + DAY_MS)}, "shorter than a day"),
    ],
)
async def test_impossible_or_ambiguous_fields_get_a_message_and_lose_nothing(site, fields, problem):
    text = await plan(site, status=400, **fields)

    assert problem in text
    assert "New disks." in text
    assert await site.platform.alerts.silences() == []


async def test_start_in_the_past_excuses_nothing_that_has_happened(site):
    await plan(site, start=clock(NOW - DAY_MS))
    (begun,) = await site.platform.alerts.silences()
    assert begun.starts_at >= NOW

    await plan(site)
    planned, _ = await site.platform.alerts.silences()
    await edit(site, planned, start=clock(NOW - DAY_MS))
    assert (await site.platform.alerts.silence(planned.id)).starts_at >= NOW


async def test_maintenance_in_progress_keeps_its_start_when_its_end_moves(site):
    begun = await plan_yesterday(site)

    (moved,) = await edit(site, begun, start=clock(NOW - 2 * DAY_MS), end=clock(TOMORROW + HOUR_MS))

    assert (moved.id, moved.starts_at, moved.ends_at) == (begun.id, begun.starts_at, TOMORROW + HOUR_MS)
    await save(site, moved, await open_form(site, moved) | {"end": clock(NOW - HOUR_MS)}, status=400)


async def test_cluster_that_is_added_later_is_not_excused_for_the_past(site):
    begun = await plan_yesterday(site)

    successor, ended = await edit(site, begun, clusters="orders, billing")

    assert (ended.matchers, ended.starts_at) == (begun.matchers, begun.starts_at)
    assert successor.matchers.clusters == ("orders", "billing")
    assert successor.starts_at == ended.ended_at >= NOW


async def test_edit_during_the_planned_downtime_notifies_nobody_but_dropping_the_cluster_does(tmp_path):
    async with running_site(tmp_path, "orders", "billing", routes=(AlertConfig("ops", "webhook"),)) as site:
        begun = await start_maintenance(site, "orders")
        await lose(site, "orders")

        successor, _ = await edit(site, begun, clusters="orders, billing")
        await site.settled()

        assert site.platform.status.get("orders").level == "maintenance"
        assert await site.platform.alerts.deliveries() == []
        assert (await (await site.client.get("/api/v1/outages?kind=downtime")).json())["outages"] == []

        await edit(site, successor, clusters="billing")
        await until(site.platform.alerts.deliveries, what="the notification")


async def test_maintenance_can_still_be_extended_with_one_click(site):
    begun = await start_maintenance(site, "orders")

    for url in ("/alerts/silences", f"/alerts/silences/{begun.id}"):
        assert f"/alerts/silences/{begun.id}/extend" in Page(await site.text(url)).attribute("action")


async def test_past_occurrences_keep_their_times_when_a_recurring_maintenance_moves(site):
    nightly = await plan_yesterday(site, window="02:00-03:00 UTC", ends_at=None)
    assert [each.id for each in await edit(site, nightly, public_message="Backups.")] == [nightly.id]

    day = clock(TOMORROW + DAY_MS)[:10]
    successor, ended = await edit(site, nightly, start=f"{day}T04:00", end=f"{day}T05:00")

    assert (ended.window, successor.window) == ("02:00-03:00 UTC", "04:00-05:00 UTC")
    assert successor.starts_at >= ended.ended_at >= NOW


@pytest.mark.gate
async def test_weekly_maintenance_cannot_be_moved_to_a_day_on_which_it_would_not_occur(site):
    weekly = await plan_yesterday(site, window="Sun 02:00-03:00 UTC", ends_at=None)
    tuesday = await open_form(site, weekly) | {"start": "2034-01-03T02:00", "end": "2034-01-03T03:00"}

    assert "The start is on a Tuesday." in await save(site, weekly, tuesday, status=400)

    await save(site, weekly, tuesday | {"weekdays": "tue"})
    assert (await site.platform.alerts.silences())[0].window == "Tue 02:00-03:00 UTC"


async def test_edit_does_not_overwrite_that_of_somebody_else_unasked(site):
    begun = await plan_yesterday(site)
    outdated = await open_form(site, begun)
    await edit(site, begun, public_message="Theirs.")

    assert "Mine." in await save(site, begun, outdated | {"public_message": "Mine."}, status=409)
    assert (await site.platform.alerts.silence(begun.id)).public_message == "Theirs."


@pytest.mark.gate
async def test_feed_reports_a_corrected_message_as_an_update(site):
    pages = (StatusConfig("shop", ("orders",), "Acme Shop"),)
    site.platform.config = replace(site.platform.config, sharing=SharingConfig(statuses=pages))
    begun = await plan_yesterday(site)

    (edited,) = await edit(site, begun, public_message="New cables.")

    entry = (await site.text("/status/shop/feed.atom")).partition("<entry>")[2]
    assert "New cables." in entry
    assert f"<updated>{format_iso_time(edited.changed_at)[:19]}" in entry


async def test_only_operators_of_all_its_clusters_can_edit_it(site):
    own, shared = await plan_yesterday(site), await plan_yesterday(site, matchers=Matchers(("orders", "billing")))
    form = await open_form(site, own)
    site.platform.access = door = Door(site.platform.access)
    door.person = person(Role.OPERATOR, clusters=("orders",))

    await save(site, own, form | {"clusters": "billing"}, status=400)
    async with site.client.post(f"/alerts/maintenance/{shared.id}", data=form, headers=OURS) as response:
        assert response.status in (403, 404)
    door.person = person(Role.VIEWER)
    await save(site, own, form, status=403)

    assert await site.platform.alerts.silences() == [shared, own]


async def test_what_has_ended_or_is_no_maintenance_cannot_be_edited(site):
    plain, ended = await plan_yesterday(site, is_maintenance=False), await plan_yesterday(site)
    await site.platform.alerts.actions.end_silence(ended.id, "ada")

    await site.text(f"/alerts/maintenance/{plain.id}", 404)
    assert "has ended" in await site.text(f"/alerts/maintenance/{ended.id}", 409)


@pytest.mark.parametrize(
    ("items", "unmatched"),
    [
        (("orders", "ord*", "*", "shop", "!gone"), []),
        (("orders", "a", "b*", "c", "d"), ["a", "b*", "c", "d"]),
        (("sho*",), ["sho*"]),
        (("env=prod",), []),
        (("env!=prd",), ["prd"]),
    ],
)
def test_each_item_that_silences_nothing_is_named(items, unmatched):
    orders = ClusterIdentity("orders", tags=(("env", "prod"),), former_names=("shop",))
    assert [message.split()[0] for message in describe_unmatched(items, [orders])] == unmatched


async def test_only_the_chosen_half_of_the_picker_counts(site):
    for choose, clusters in (("clusters", ("orders", "billing")), ("pattern", ("bill*", "future-*"))):
        picked = {"choose": choose, "clusters": ["orders", "billing"], "pattern": "bill*, future-*"}
        await plan(site, **picked)
        await site.client.post("/alerts/silences", data=picked | {"reason": "x", "lasts": "1h"}, headers=OURS)

        newest = (await site.platform.alerts.silences())[:2]
        assert [each.matchers.clusters for each in newest] == [clusters, clusters]


async def test_released_field_takes_an_unknown_name_with_a_warning_and_an_edit_keeps_it(site):
    warning = "biling matches no cluster"
    assert warning in await plan(site, clusters="orders, biling")
    (planned,) = await site.platform.alerts.silences()
    (edited,) = await edit(site, planned, reason="disks")
    assert edited.matchers.clusters == ("orders", "biling")

    form = {"clusters": "orders, biling", "reason": "x", "lasts": "1h"}
    async with site.client.post("/alerts/silences", data=form, headers=OURS) as response:
        assert response.status == 200
        assert warning in await response.text()


async def test_forms_treat_a_hidden_cluster_like_a_missing_one(site):
    site.platform.access = door = Door(site.platform.access)
    door.person = person(Role.OPERATOR, clusters=("orders",))

    for form in ("/alerts/maintenance", "/alerts/silences"):
        assert "billing" not in await site.text(f"{form}/new?clusters=biling")
        hidden, missing = [await site.text(f"{form}/preview?clusters={name}") for name in ("billing", "biling")]
        assert "biling matches no cluster" in missing
        assert hidden.replace("billing", "biling") == missing


async def test_page_of_a_maintenance_is_its_form_for_those_who_can_change_it(site):
    begun, ended = await start_maintenance(site, "orders"), await plan_yesterday(site)
    await site.platform.alerts.actions.end_silence(ended.id, "ada")

    assert "Save changes" in await site.text(f"/alerts/silences/{begun.id}")
    assert "Save changes" not in await site.text(f"/alerts/silences/{ended.id}")
    site.platform.access = door = Door(site.platform.access)
    door.person = person(Role.VIEWER)
    assert "Save changes" not in await site.text(f"/alerts/silences/{begun.id}")


async def test_menu_ends_a_silence_unless_that_covers_hidden_clusters(site):
    draft = SilenceDraft(Matchers(("orders", "billing")), "upgrade", "ada", ends_at=TOMORROW)
    end_url = f"/alerts/silences/{(await site.platform.alerts.actions.add_silence(draft)).id}/end"
    await site.settled()
    assert end_url in await site.text("/clusters/orders/charts")

    site.platform.access = door = Door(site.platform.access)
    door.person = person(Role.OPERATOR, clusters=("orders",))
    assert end_url not in await site.text("/clusters/orders/charts")
