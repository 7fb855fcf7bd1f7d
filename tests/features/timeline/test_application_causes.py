"""The outage that an application's problem follows: in reports, the list, the API and postmortems."""

import json
from dataclasses import replace
from types import SimpleNamespace

import pytest

from tests.support.builders.application_problems import record_expiries, record_problem
from tests.support.builders.past_outage import record_past_outage
from tests.support.until import until
from tests.support.website.html import Page
from tests.support.website.people import Door, person
from tests.support.website.share_links import creating_links_of_edition, share
from tests.support.website.site import config_of, message, message_with, running_site
from tests.support.website.trouble import disconnect_briefly
from zkdash.access.permissions import Role
from zkdash.access.policies import CURRENT_EDITION, SIXTH_EDITION
from zkdash.common.clock import now_ms
from zkdash.features.sessions import queries
from zkdash.features.sessions.coverage import ADDRESSES_CHECK, LOSSES_CHECK, SessionVisibility
from zkdash.features.timeline.story_view import MAX_LOSSES
from zkdash.store import outages as outage_rows
from zkdash.store.outages import OutageFilter, OutageKind
from zkdash.store.periods import FOREVER
from zkdash.store.queries import update_rows
from zkdash.store.schema import outages

NODE = "/solr/live_nodes/1"
CHECKED = SessionVisibility(losses_check=LOSSES_CHECK, addresses_check=ADDRESSES_CHECK, checked_since=1)


@pytest.fixture
async def site(tmp_path):
    async with running_site(tmp_path) as running:
        yield running


async def record_outage_with_problems(site):
    """An outage costs Solr a session 40 s after its end. Kafka only fails afterwards."""
    outage = await record_past_outage(site, "a")
    await record_expiries(site, "a", outage.ended_at + 40_000, NODE, "/locks/1")
    solr = await record_problem(site, "a", "solr /solr", outage.ended_at + 41_000)
    kafka = await record_problem(site, "a", "kafka /kafka", outage.ended_at + 56_000)
    return SimpleNamespace(outage=outage, solr=solr, kafka=kafka)


def url_of(record):
    return f"/timeline/outages/{record.id}"


async def read(site, url):
    return Page(await site.text(url)).line


async def review_again(site):
    await site.platform.store.write(update_rows, outages, outages.c.ended_at.is_(None), review_at=now_ms())
    await site.settled()


@pytest.mark.main_way
async def test_reports_tell_a_cause_from_what_only_followed(site):
    past = await record_outage_with_problems(site)

    solr = await read(site, url_of(past.solr))
    assert "Cause Caused by the outage at" in solr
    assert "(no quorum for 3 min 20 s). 1 of its sessions expired 40 s later." in solr
    assert NODE in solr
    assert "/locks/1" not in solr

    kafka = await read(site, url_of(past.kafka))
    assert "Cause Unknown. It followed the outage at" in kafka
    assert "(no quorum for 3 min 20 s) by 56 s." in kafka
    assert NODE not in kafka

    outage = await read(site, url_of(past.outage))
    assert "2 sessions expired. Caused SolrCloud problem" in outage
    assert "Followed by Kafka problem" in outage


async def test_list_postmortems_and_api_say_the_same(site):
    past = await record_outage_with_problems(site)

    timeline = await read(site, f"/timeline?cluster=a&outage={past.outage.event_id}")
    for once in ("Caused by the outage at", "Followed the outage at", "The Kafka problem followed"):
        assert timeline.count(once) == 1
    assert "Caused the SolrCloud problem: 1 session expired" in timeline
    assert timeline.count("CONNECTED throughout") == 1  # in the row of the server that came back late

    _, _, pane = (await site.text(f"/timeline?cluster=a&outage={past.solr.event_id}")).partition('id="explanation"')
    assert f'Caused by <a href="{url_of(past.outage)}">' in pane
    assert "1 of its sessions expired" in pane
    assert ">Before<" not in pane

    assert "1 of its sessions expired 40 s later.\n" in await site.text(f"{url_of(past.solr)}/story.md")
    assert "Unknown. It followed the outage at" in await site.text(f"{url_of(past.kafka)}/story.md")
    postmortem = await site.text(f"{url_of(past.outage)}/story.md")
    assert ", ongoing, 1 session expired\n- Followed by: Kafka problem at" in postmortem

    listed = json.loads(await site.text("/api/v1/outages"))["outages"]
    assert [each["follows"] for each in listed] == [
        {"id": past.outage.id, "caused": False, "expired_sessions": 0},
        {"id": past.outage.id, "caused": True, "expired_sessions": 1},
        None,
    ]
    followers = json.loads(await site.text(f"/api/v1/outages/{past.outage.id}"))["followed_by"]
    assert [(each["id"], each["caused"]) for each in followers] == [(past.solr.id, True), (past.kafka.id, False)]


async def test_election_that_cost_a_session_is_the_cause(site):
    site.add(config_of("a"))
    site["a"].connect()
    await site.settled()
    await disconnect_briefly(site, "a")
    await site.platform.store.write(update_rows, outages, outages.c.cluster == "a", fault="election", review_at=None)
    (election,) = await site.platform.outages.find(OutageFilter(kinds=(OutageKind.DISCONNECT,)), 1)
    await record_expiries(site, "a", election.ended_at + 40_000, NODE, kind="election")
    solr = await record_problem(site, "a", "solr /solr", election.ended_at + 41_000)

    report = await read(site, url_of(solr))
    assert "Caused by the election at" in report
    assert "1 of its sessions expired 40 s later" in report
    assert "Caused SolrCloud problem" in await read(site, url_of(election))


@pytest.mark.gate
async def test_team_learns_only_of_its_own_problems_and_of_no_client(site):
    past = await record_outage_with_problems(site)
    site.platform.access = door = Door(site.platform.access)
    urls = [
        url_of(past.outage),
        f"{url_of(past.outage)}/story.md",
        f"/timeline?cluster=a&outage={past.outage.event_id}",
    ]

    door.person = person(Role.VIEWER, ("a",), ("/kafka",))
    for url in urls:
        text = await site.text(url)
        assert "Kafka problem" in text
        assert "Solr" not in text
        assert "Caused" not in text
    followers = json.loads(await site.text(f"/api/v1/outages/{past.outage.id}"))["followed_by"]
    assert [each["id"] for each in followers] == [past.kafka.id]

    door.person = person(Role.VIEWER, ("a",), ("/solr",))
    own_report = await read(site, url_of(past.solr))
    assert "1 of its sessions expired" in own_report
    assert "10.0.0.7" not in own_report


@pytest.mark.parametrize("edition", [SIXTH_EDITION, CURRENT_EDITION])
async def test_only_new_links_show_causes(site, edition):
    past = await record_outage_with_problems(site)
    for record in (past.outage, past.solr):
        with creating_links_of_edition(edition):
            shared = await site.text(await share(site, url_of(record)))
        assert ("Caused" in shared) == (edition == CURRENT_EDITION)
        assert "10.0.0.7" not in shared
        assert 'href="/timeline/outages' not in shared


async def test_open_pages_follow_the_evidence_within_a_chroot(site):
    site.add(config_of("a", path="/prod"))
    for change in (site["a"].connect, site["a"].drop, site["a"].time_out, site["a"].connect):
        change()
        await site.settled()
    problem = await record_problem(site, "a", "solr /solr", now_ms())
    viewer = await site.listen(url_of(problem))
    assert "It followed" in await message(viewer)

    await record_expiries(site, "a", problem.started_at, NODE)  # another Solr, outside the chroot
    loss_id = await record_expiries(site, "a", problem.started_at, f"/prod{NODE}")
    await review_again(site)
    assert "1 of its sessions" in await message_with(viewer, "Caused by")
    (in_memory,) = site.platform.status._collect_signals(site["a"]).ongoing_outages
    assert in_memory.is_caused

    await site.platform.store.write(queries.save_loss, loss_id, {"kind": "client"})
    await review_again(site)
    await message_with(viewer, "It followed")


@pytest.mark.gate
async def test_cause_outlasts_a_restart_and_the_retention_of_its_evidence(tmp_path, store_url):
    async with running_site(tmp_path, store_url=store_url) as site:
        past = await record_outage_with_problems(site)
        store = site.platform.store
        await store.write(queries.prune, now_ms(), 10)
        await store.write(outage_rows.prune, now_ms(), 10)
        await review_again(site)
        assert "Caused by the outage at" in await read(site, url_of(past.solr))
        assert "Followed by Kafka problem" in await read(site, url_of(past.outage))

    async with running_site(tmp_path, store_url=store_url) as site:
        assert (await site.platform.outages.get(past.solr.id)).is_caused
        await until(lambda: _have_all_ended(site), what="the end of the records, whose cluster is gone")
        await site.platform.store.write(outage_rows.prune, now_ms() + 1, 10)
        assert await site.platform.outages.find(OutageFilter(), 10) == []


async def _have_all_ended(site):
    return not await site.platform.outages.find_ongoing()


@pytest.mark.parametrize(
    ("visibility", "words"),
    [
        (CHECKED, "None"),
        (replace(CHECKED, checked_since=FOREVER), "None recorded"),
        (None, "None recorded"),
        (replace(CHECKED, checked_since=None, is_prevented_by_servers=True), "Not checked"),
    ],
)
async def test_what_was_not_checked_is_never_none(site, monkeypatch, visibility, words):
    monkeypatch.setattr("zkdash.features.sessions.service.SessionService.get_visibility", lambda *_: visibility)
    monkeypatch.setattr(site.platform.events.cluster_log, "find_arrival", lambda _cluster: 0)
    outage = await record_past_outage(site, "a")
    problem = await record_problem(site, "a", "kafka /kafka", outage.ended_at + 5_000)

    for record in (outage, problem):
        assert f"<dt>Expired sessions</dt><dd>{words}</dd>" in await site.text(url_of(record))
        assert f"## Expired sessions\n\n{words}.\n" in await site.text(f"{url_of(record)}/story.md")

    loss_id = await record_expiries(site, "a", problem.started_at, NODE)
    assert f"<dd>{words}</dd>" in await site.text(url_of(problem))
    await site.platform.store.write(queries.save_loss, loss_id, {"number": 2})  # one of them was only counted
    assert "<dd>None</dd>" not in await site.text(url_of(problem))


async def test_later_expiries_neither_join_an_outage_nor_displace_its_own(site):
    past = await record_outage_with_problems(site)
    await record_expiries(site, "a", past.outage.ended_at + 45_000, "/locks/2", timeout_ms=10_000)
    assert " 2 sessions expired." in await read(site, url_of(past.outage))

    for _ in range(MAX_LOSSES):
        await record_expiries(site, "a", past.outage.ended_at + 200_000, "/locks/3")
    assert " 2 sessions expired." in await read(site, url_of(past.outage))
    assert NODE in await read(site, url_of(past.solr))
