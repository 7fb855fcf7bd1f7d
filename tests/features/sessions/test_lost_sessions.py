"""The pages and the API of lost sessions."""

from __future__ import annotations

import json
import re
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import orjson
import pytest
import pytest_asyncio
from sqlalchemy import delete

from tests.support.builders.client_lists import cons, taken
from tests.support.fakes.access import FakeAccess, someone
from tests.support.fakes.ensembles import HEALTHY
from tests.support.website.html import Page
from tests.support.website.share_links import share
from tests.support.website.site import READS, Site, config_of, running_site
from zkdash.access.permissions import Role
from zkdash.common.clock import format_iso_time, now_ms
from zkdash.common.events import Cause, EventKind, Observation, State
from zkdash.ensemble.clients import ConnectedClients
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.features.sessions import queries
from zkdash.features.sessions.coverage import ADDRESSES_CHECK, LOSSES_CHECK, SessionVisibility
from zkdash.features.sessions.losses import LostSession
from zkdash.features.timeline.story_view import MAX_LOSSES
from zkdash.store.schema import losses
from zkdash.timeline.events import LaneSegment

pytestmark = READS

NOW = now_ms() - 60_000
CLIENT = "10.0.3.14"
CHECKED = SessionVisibility(losses_check=LOSSES_CHECK, addresses_check=ADDRESSES_CHECK, checked_since=NOW - 3_600_000)
SENTENCE = "10.0.3.14 lost its session: it froze or was cut off"


async def lose(site: Site, client: str = CLIENT, kind: str = "client", at: int = NOW, **more: Any) -> int:
    """Store a loss of one session, and return its id."""
    paths = "/brokers/ids/4", "/controller"
    session = LostSession("0x2000a", client, "zk2:2181", 18_000, None, at - 18_000, at, at + 24_000, 2, paths)
    evidence = json.dumps(["61 other sessions on zk2:2181 weren't affected."])
    row = {"cluster": "prod", "first": at, "last": at, "number": 1, "kind": kind, "subject": client}
    row |= {"sentence": SENTENCE, "evidence": evidence, "sessions": orjson.dumps([session]).decode(), "announced": kind}
    row["finding"] = "frozen client" if kind == "client" else ""
    return await site.platform.store.write(queries.save_loss, 0, row | more)


def let_see(monkeypatch: pytest.MonkeyPatch, sight: SessionVisibility | None) -> None:
    monkeypatch.setattr("zkdash.features.sessions.service.SessionService.get_visibility", lambda *_: sight)


@pytest.fixture(autouse=True)
def _answering_servers(monkeypatch: pytest.MonkeyPatch) -> None:
    async def fetch_clients(*_: Any, **__: Any) -> ConnectedClients:
        own = f"{CLIENT}:4712[1](queued=0,recved=9,sid=0x2000c,est={NOW},to=10003)"
        return taken(cons("zk2:2181", f"{CLIENT}:4711[1](queued=0,recved=600,sid=0x2000b,est={NOW},to=18000)", own))

    monkeypatch.setattr("zkdash.features.sessions.pages.fetch_clients", fetch_clients)
    let_see(monkeypatch, CHECKED)


@pytest.fixture(scope="module")
async def shared_site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with running_site(tmp_path_factory.mktemp("site"), "prod") as running:
        running.add(
            config_of("other", path="/brokers"), config_of("heard", observer=()), config_of("quiet", probe=False)
        )
        yield running


@pytest_asyncio.fixture(loop_scope="module")
async def site(shared_site: Site) -> Site:
    """The shared site, without the losses of other tests."""
    async with shared_site.platform.store.begin() as connection:
        await connection.execute(delete(losses))
    return shared_site


@pytest_asyncio.fixture(loop_scope="module")
async def own_site(tmp_path: Path) -> AsyncIterator[Site]:
    """A site for a test that records events."""
    async with running_site(tmp_path, "prod") as running:
        yield running


@pytest.mark.main_way
@pytest.mark.parametrize("page", ["/clusters/prod/losses", f"/clusters/prod/clients/{CLIENT}"])
async def test_loss_is_explained_with_its_evidence(site: Site, page: str) -> None:
    assert "No expired sessions" in await site.text(page)
    await lose(site)
    text = await site.text(page)
    assert f"{SENTENCE}." in text
    assert "61 other sessions on zk2:2181 weren&#39;t affected." in text
    assert 'href="/clusters/prod/znodes/brokers/ids/4"' in text
    assert "New session from this address at" in text
    assert "Check the client for long GC pauses" in text


@pytest.mark.parametrize(
    ("loss", "expected"),
    [
        (
            {"kind": "server", "sentence": "zk2 was down"},
            f"Check that this client's connect string lists all servers, not just {CLIENT}.",
        ),
        ({"sentence": "Reworded", "finding": "ended client"}, "Check the client for a crash"),
        ({"sentence": "Reworded", "finding": "frozen client"}, "Check the client for long GC pauses"),
        ({"sentence": "Reworded", "finding": "paused leader", "kind": "server"}, "Check GC pauses, swapping"),
        ({"kind": "timeout", "sentence": "Its timeout is too short"}, "Find out why the client pauses, or raise"),
        ({"kind": "timeout", "finding": "longest timeout"}, "Find out why the client pauses. For a longer"),
        ({"kind": "server", "finding": "replaced session"}, f"Check what happened on {CLIENT}. ClickHouse never"),
        ({"kind": "server", "finding": "restarted server"}, f"Find out why {CLIENT} restarted"),
    ],
)
async def test_people_who_run_a_client_read_what_fits_its_loss(site: Site, loss: dict[str, str], expected: str) -> None:
    await lose(site, **loss)
    assert expected in Page(await site.text(f"/clusters/prod/clients/{CLIENT}")).text


async def test_client_that_was_back_before_its_session_expired_was_not_silent_until_then(site: Site) -> None:
    session = LostSession("0x2000a", CLIENT, "zk2:2181", 18_000, None, NOW - 18_000, NOW, NOW - 17_000, 0, ())
    await lose(site, sessions=orjson.dumps([session]).decode())
    text = await site.text(f"/clusters/prod/clients/{CLIENT}")
    assert "No heartbeat after" not in text
    assert "New session from this address at" in text


@pytest.mark.parametrize("page", ["/clusters/prod/losses", f"/clusters/prod/clients/{CLIENT}"])
async def test_lost_sessions_can_be_shared_with_the_people_who_run_the_client(site: Site, page: str) -> None:
    await lose(site)
    assert "can&#39;t be shared" not in await site.text(f"/shares/new?of={page}")
    shared = await site.text(await share(site, page, "fixed"))
    assert SENTENCE in shared
    assert "observer = yes" not in shared  # they can't change it


async def test_page_of_a_client_shows_its_connections_and_only_its_losses(site: Site) -> None:
    await lose(site, "10.0.3.140", sentence="Another client")
    text = await site.text(f"/clusters/prod/clients/{CLIENT}")
    assert "Another client" not in text
    assert "0x2000b" in text
    assert re.search(r"4711\s*zk2:2181.*4712\s*zkdash\s*zk2:2181", Page(text).text, re.DOTALL), "its own is marked"
    assert ">Not connected<" in await site.text("/clusters/prod/clients/10.0.3.140")


async def test_address_in_the_query_of_the_list_opens_the_page_of_the_client(site: Site) -> None:
    await lose(site)
    url = f"/clusters/prod/clients?address={CLIENT}&sort=oldest"

    assert SENTENCE in await site.text(url)
    assert SENTENCE in await site.text(await share(site, url.partition("&")[0], "fixed"))


async def test_watches_are_counted_on_request_but_not_by_updates(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    counted_watches = []

    async def fetch_clients(*_: Any, watches: bool) -> ConnectedClients:
        counted_watches.append(watches)
        return taken()

    monkeypatch.setattr("zkdash.features.sessions.pages.fetch_clients", fetch_clients)

    await site.text(f"/clusters/prod/clients/{CLIENT}")
    await site.text(f"/clusters/prod/clients?address={CLIENT}&watches=1")
    await site.text(f"/live?page=/clusters/prod/clients/{CLIENT}%3Fwatches=1")

    assert counted_watches == [False, True, False]


async def test_short_form_of_an_ipv6_address_finds_the_client(site: Site) -> None:
    await lose(site, "2001:db8:0:0:0:0:0:1e")  # as ZooKeeper writes it
    assert SENTENCE in await site.text("/clusters/prod/clients/2001:db8::1e")
    assert len(json.loads(await site.text("/api/v1/clusters/prod/losses?client=2001:DB8::1E"))["losses"]) == 1


async def test_page_of_a_client_folds_many_sessions_and_says_nothing_unknown(site: Site) -> None:
    session = LostSession("0x2000a", CLIENT, None, 0, None, NOW, NOW, None, None, ())
    await lose(site, sessions=orjson.dumps([session] * 5).decode())
    text = await site.text(f"/clusters/prod/clients/{CLIENT}")
    assert "<details open>" in text
    assert "No heartbeat after" not in text  # its timeout isn't known
    await lose(site, sessions=orjson.dumps([session] * 6).decode())
    text = await site.text(f"/clusters/prod/clients/{CLIENT}")
    assert "<details><summary>6 sessions" in text
    assert ("Showing the sessions" in text, "Only the latest" in text) == (False, False)
    await lose(site, sessions=orjson.dumps([session] * 51).decode())
    assert "Showing the sessions with the most" in await site.text(f"/clusters/prod/clients/{CLIENT}")


async def test_standalone_server_is_not_advised_to_have_an_observer(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    standalone = replace(HEALTHY, leader=None, standalone=("zk1:2181",))
    monkeypatch.setattr(site.platform.ensemble, "latest", lambda _cluster: EnsembleStatus("prod", verdict=standalone))
    assert "observer = yes" not in await site.text("/clusters/prod/losses")


async def test_pages_say_how_losses_are_noticed(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    assert "set <code>observer = yes</code>" in await site.text("/clusters/prod/losses")
    assert "is connected as an observer" not in await site.text("/clusters/heard/losses")

    let_see(monkeypatch, replace(CHECKED, receives_transactions=True))
    assert "is connected as an observer" in await site.text("/clusters/heard/losses")
    assert "Set probe = yes" in await site.text("/clusters/quiet/losses")
    assert "different port from zkdash" not in await site.text("/clusters/prod/losses")

    await lose(site, kind="not known")
    assert "different port from zkdash" in await site.text("/clusters/prod/losses")


@pytest.mark.parametrize("page", ["/clusters/prod/losses", f"/clusters/prod/clients/{CLIENT}"])
async def test_pages_say_when_zkdash_was_not_watching(site: Site, page: str, monkeypatch: pytest.MonkeyPatch) -> None:
    assert "Monitoring gap" not in await site.text(page)
    seen, unseen = (LaneSegment(state, NOW - 9000 + start, NOW) for state, start in ((State.CONNECTED, 0), (None, 1)))

    async def lanes(*_: object) -> dict[str, tuple[LaneSegment, ...]]:
        return {"prod": (seen, unseen, seen)}

    monkeypatch.setattr(site.platform.events, "lanes", lanes)
    assert re.search(r"Monitoring gap: <time.*</time> to <time", await site.text(page))

    unseen = LaneSegment(None, NOW - 20, NOW)
    assert "Monitoring gap: under 1 s at" in await site.text(page)

    unseen = LaneSegment(None, NOW - 7_200_000, NOW - 3_600_001)  # before the time that the all-clear covers
    assert "Monitoring gap" not in await site.text(page)

    await lose(site)
    assert "Monitoring gap" in await site.text(page)


@pytest.mark.parametrize("page", ["losses", f"clients/{CLIENT}"])
async def test_loss_that_was_noticed_late_is_listed_at_its_time(site: Site, page: str) -> None:
    await lose(site, sentence="The later one.")
    await lose(site, at=NOW - 5000, sentence="The earlier one.")
    text = await site.text(f"/clusters/prod/{page}")
    assert text.index("The later one.") < text.index("The earlier one.")


async def test_older_losses_are_on_further_pages(site: Site) -> None:
    ids = [await lose(site, sentence=f"Loss {number}.") for number in range(51)]

    first_page = await site.text("/clusters/prod/losses")
    second_page = await site.text(f"/clusters/prod/losses?before={ids[1]}")

    assert "Loss 50." in first_page
    assert "Loss 0." not in first_page
    assert "Loss 0." in second_page
    assert "Only the latest expirations are listed." in await site.text(f"/clusters/prod/clients/{CLIENT}")


async def test_api_lists_losses(site: Site) -> None:
    await lose(site)
    latest_id = await lose(site, "10.0.9.1", kind="not known", at=NOW - 600_000)

    async def listed(query: str = "") -> Any:
        return json.loads(await site.text(f"/api/v1/clusters/prod/losses{query}"))

    both = await listed()
    assert [one["kind"] for one in both["losses"]] == ["not known", "client"]

    (loss,) = (await listed(f"?client={CLIENT}"))["losses"]
    assert (loss["last"], loss["number"], loss["sentence"]) == (format_iso_time(NOW), 1, SENTENCE)
    (session,) = loss["sessions"]
    assert (session["silent"], session["ephemerals"]) == (format_iso_time(NOW - 18_000), 2)

    assert len((await listed(f"?since={format_iso_time(NOW - 1000)}"))["losses"]) == 1
    assert len((await listed(f"?until={format_iso_time(NOW - 1000)}"))["losses"]) == 1
    assert (await listed("?limit=1"))["next"] == latest_id
    assert "is not a time like" in await site.text("/api/v1/clusters/prod/losses?since=yesterday", 400)


@pytest.mark.parametrize(
    "path", ["/clusters/prod/losses", f"/clusters/prod/clients/{CLIENT}", "/api/v1/clusters/prod/losses"]
)
async def test_losses_need_the_same_permission_as_clients(
    site: Site, monkeypatch: pytest.MonkeyPatch, path: str
) -> None:
    door = FakeAccess()
    door.person = someone(Role.VIEWER, "prod")
    monkeypatch.setattr(site.platform, "access", door)
    await site.text(path)

    monkeypatch.setattr(site.platform.clusters, "paths", ["prod", "other"])

    await site.text(path, 403)


async def test_clusters_on_one_ensemble_share_their_losses(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    await lose(site)
    assert SENTENCE not in await site.text("/clusters/other/losses")

    monkeypatch.setattr(site.platform.clusters, "paths", ["prod", "other"])
    text = await site.text("/clusters/other/losses")

    assert 'href="/clusters/other/znodes/ids/4"' in text
    assert "/controller" not in text  # it's outside the cluster's path


async def test_losses_are_counted_by_kind(site: Site) -> None:
    for number in (3, 2):
        site.bus.PubSub.publish("Sessions.lost!", "prod", {"connection limit": number})
    assert 'zkdash_sessions_lost_total{cluster="prod",kind="connection limit"} 5.0' in await site.text("/metrics")


async def test_event_leads_to_the_lost_sessions(own_site: Site) -> None:
    kind = EventKind.APPLICATION, Cause.APPLICATION
    own_site.platform.events.record(Observation("prod", NOW, *kind, subject="sessions", reason=SENTENCE))
    await own_site.recorded(3)
    event = own_site.bus.heard["Event.recorded!"][-1]

    text = await own_site.text(f"/timeline/events/{event.id}")

    assert 'href="/clusters/prod/losses">View expired sessions' in text


async def test_page_of_an_outage_explains_the_lost_sessions(own_site: Site) -> None:
    own_site["prod"].drop()
    own_site["prod"].time_out()
    await own_site.recorded(4)
    story = f"events/{own_site.bus.heard['Event.recorded!'][-1].id}/story"

    await lose(own_site, at=now_ms() - 600_000, sentence="It was earlier")
    report = json.loads(await own_site.text(f"/api/v1/{story}"))
    assert (report["sessions_gone"], report["more_sessions_gone"]) == ([], False)

    await lose(own_site, at=now_ms())
    await lose(own_site, at=now_ms(), number=22, sentence="zk2 was down: 22 clients lost their sessions")

    page = await own_site.text(f"/timeline/{story}?ask=1")
    assert '<a href="#losses">23 sessions expired</a>' in page
    assert "zk2 was down: 22 clients lost their sessions." in page
    assert 'href="/clusters/prod/znodes/brokers/ids/4"' in page
    assert "It was earlier" not in page

    gone = json.loads(await own_site.text(f"/api/v1/{story}"))["sessions_gone"]
    assert {(one["session_id"], one["client"], one["ephemerals"]) for one in gone} == {("0x2000a", CLIENT, 2)}
    assert f"- 0x2000a of {CLIENT}: /brokers/ids/4, /controller" in await own_site.text(f"/timeline/{story}.md")

    for _ in range(MAX_LOSSES - 3):
        await lose(own_site, at=now_ms())
    await lose(own_site, at=now_ms(), number=3)
    assert "At least 73 sessions expired" in await own_site.text(f"/timeline/{story}")
    assert json.loads(await own_site.text(f"/api/v1/{story}"))["more_sessions_gone"]
    postmortem = await own_site.text(f"/timeline/{story}.md")
    assert "- and 21 more sessions\n" in postmortem
    assert "Only the latest expirations are listed." in postmortem


async def test_page_of_an_outage_names_no_clients_to_people_who_may_not_see_them(own_site: Site) -> None:
    own_site.add(config_of("other"))
    own_site["prod"].drop()
    own_site["prod"].time_out()
    await own_site.recorded(5)
    story = f"events/{own_site.bus.heard['Event.recorded!'][-1].id}/story"
    await lose(own_site, at=now_ms())

    own_site.platform.access = door = FakeAccess()
    door.person = someone(Role.VIEWER, "prod")
    assert CLIENT in await own_site.text(f"/timeline/{story}")

    own_site.platform.clusters.paths = ["prod", "other"]
    for path in (f"/timeline/{story}", f"/timeline/{story}.md", f"/api/v1/{story}"):
        assert CLIENT not in await own_site.text(path)


REFUSED = SessionVisibility(
    losses_check=LOSSES_CHECK.needs_word("dump", ["zk2:2181"]),
    addresses_check=ADDRESSES_CHECK,
    is_prevented_by_servers=True,
)


@pytest.mark.parametrize("page", ["losses", f"clients/{CLIENT}"])
@pytest.mark.parametrize(
    ("sight", "expected"),
    [
        (REFUSED, 'data-copy="4lw.commands.whitelist=srvr,ruok,mntr,conf,cons,dump"'),
        (replace(REFUSED, has_only_counts=True), "zkdash only counts them"),
        (SessionVisibility.not_checked("no server answers"), "Not checked: no server answers"),
        (None, "only the active replica"),
    ],
)
async def test_pages_give_no_all_clear_for_what_is_not_checked(
    site: Site, monkeypatch: pytest.MonkeyPatch, page: str, sight: SessionVisibility | None, expected: str
) -> None:
    let_see(monkeypatch, sight)
    text = await site.text(f"/clusters/prod/{page}")
    assert expected in text
    assert "No expired sessions" not in text
    assert "polled every few seconds" not in text
    answer = json.loads(await site.text("/api/v1/clusters/prod/losses"))
    assert (answer["checked_since"], bool(answer["not_checked"])) == (None, True)


async def test_client_gets_no_all_clear_without_the_addresses(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    let_see(monkeypatch, replace(CHECKED, addresses_check=ADDRESSES_CHECK.needs_word("cons", ["zk2:2181"])))
    assert "No expired sessions since" in await site.text("/clusters/prod/losses")
    assert "No expired sessions" not in await site.text(f"/clusters/prod/clients/{CLIENT}")


async def test_all_clear_does_not_cover_deleted_losses(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    assert json.loads(await site.text("/api/v1/clusters/prod/losses"))["checked_since"] == format_iso_time(
        NOW - 3_600_000
    )
    let_see(monkeypatch, replace(CHECKED, checked_since=1))
    kept_ms = site.platform.config.store.keep_events_days * 86_400_000
    assert json.loads(await site.text("/api/v1/clusters/prod/losses"))["checked_since"] > format_iso_time(NOW - kept_ms)


async def test_harmless_sessions_are_one_line(site: Site) -> None:
    await lose(site, kind="not closed", number=400)
    await lose(site, kind="not closed", number=12)
    page = Page(await site.text("/clusters/prod/losses")).text
    assert page.count("412 short-lived sessions without ephemeral znodes expired") == 1
    assert "No expired sessions since" in page
    answer = json.loads(await site.text("/api/v1/clusters/prod/losses"))
    assert (answer["losses"], answer["not_closed"]) == ([], 412)


async def test_page_of_an_outage_claims_nothing_where_losses_cannot_be_seen(
    own_site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    let_see(monkeypatch, REFUSED)
    own_site["prod"].drop()
    own_site["prod"].time_out()
    await own_site.recorded(4)
    story = f"events/{own_site.bus.heard['Event.recorded!'][-1].id}/story"

    assert json.loads(await own_site.text(f"/api/v1/{story}"))["sessions_gone"] is None


async def test_list_begins_with_the_total_and_labels_each_cause(site: Site) -> None:
    await lose(site, kind="ensemble", number=22)
    await lose(site, kind="not known")
    text = await site.text("/clusters/prod/losses")
    assert "23 sessions expired" in Page(text).text
    assert re.findall(r'<th scope="row">([^<]*)<', text) == ["Unknown", "No quorum"]
