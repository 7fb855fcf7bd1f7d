"""While the database can't be written, alerts go out from memory. Afterwards, all is recorded and nothing resent."""

from __future__ import annotations

import asyncio
import sqlite3
from functools import partial

import pytest

from tests.support.builders.observations import T0, connected, lost
from tests.support.fakes.broken_store import away, failing_commits
from tests.support.fakes.clock import Clock, skip_ahead
from tests.support.fakes.inboxes import Inbox, pager
from tests.support.services.alerting import alerting
from tests.support.services.logs import logged
from tests.support.services.stores import ONE_ENGINE
from tests.support.until import until
from zkdash.alerts.silences import Matchers, SilenceDraft
from zkdash.store import Store, memory
from zkdash.store.incidents import IncidentFilter

pytestmark = pytest.mark.gate

NOTICE = "Warning: zkdash can't record events"
FAULTS = {"away": away, "full": failing_commits, "unconfirmed": partial(failing_commits, succeed_after_all=True)}


@pytest.mark.parametrize("fault", FAULTS)
async def test_each_message_is_sent_once_and_recorded_with_its_ids(store, fault):
    inbox = Inbox()
    async with alerting(store, Clock(), inbox.route()) as here:
        await here.observe(connected("a"), connected("b"), lost("a"))
        with FAULTS[fault](store):
            here.clock.at += 2000
            await here.observe(lost("b"))
            await here.observe(connected("a"))
            assert inbox.titles == [
                "Critical: a is unreachable",
                "Critical: b is unreachable",
                "Resolved: a is connected again",
            ]
            assert here.events.trouble.endswith("Waiting in memory: 2.")
            assert here.alerts.is_sending
            await until(lambda: here.alerts.current.get("b").groups and not here.alerts.current.get("a").groups)

        await here.wait(10)
        assert not here.events.trouble
        await here.observe(connected("b"))
        await here.observe(lost("c"))
        assert inbox.titles[3:] == ["Resolved: b is connected again", "Critical: c is unreachable"]
        assert inbox.open_clusters == {"c"}
        assert [(one.id, one.state) for one in await here.alerts.deliveries()] == [
            (key, "sent") for key in inbox.ids[::-1]
        ]
        assert here.bus.heard["Event.recorded!"] == await here.events.find(after=0)
        assert "".join(event.cluster for event in here.bus.heard["Event.recorded!"]) == "abababc"


@ONE_ENGINE
async def test_old_sqlite_is_named_at_the_start_and_alerts_wait_for_the_database(store, monkeypatch, caplog):
    monkeypatch.setattr(sqlite3, "sqlite_version_info", (3, 35, 5))
    monkeypatch.setattr(sqlite3, "sqlite_version", "3.35.5")
    inbox = Inbox()
    async with alerting(store, Clock(), inbox.route()) as here:
        (warning,) = logged(caplog, "Alerts will wait whenever the database can't be written.")
        assert warning["why"] == "Python's SQLite is 3.35.5. Use a Python with SQLite 3.36 or later."

        with away(store):
            here.events.record(lost("a", here.clock.at))
            await until(lambda: here.events.trouble)
            assert inbox.titles == []

        here.clock.advance(5)
        await until(lambda: inbox.titles == ["Critical: a is unreachable"])


async def test_alert_passes_other_writes_and_a_stall_is_no_outage_of_the_database(store):
    order = []

    async def write_history():
        async with store.begin_recording():
            order.append("history")

    async def write_alert(_connection):
        order.append("alert")

    async with alerting(store, Clock()) as here:
        await here.rests()
        async with asyncio.TaskGroup() as tasks, store.begin_recording():
            tasks.create_task(write_history())
            tasks.create_task(write_history())
            tasks.create_task(here.events.live_store.record(write_alert))
            await asyncio.sleep(0)
            skip_ahead(6)

        assert order == ["alert", "history", "history"]
        assert not here.events.trouble


@pytest.mark.long
async def test_silences_delays_and_retries_of_an_earlier_process_apply(store):
    clock, inbox = Clock(), Inbox(status=429)
    async with alerting(store, clock, inbox.route()) as here:
        draft = SilenceDraft(matchers=Matchers(clusters=("quiet",)), reason="work", author="ada", ends_at=T0 + 10**7)
        await here.alerts.actions.add_silence(draft)
        await here.observe(lost("earlier"))

    inbox.status = 200
    async with alerting(store, clock, inbox.route(for_s=10)) as here:
        await here.rests()
        with away(store):
            await here.observe(lost("quiet"), lost("a"))
            await here.wait(9)
            assert inbox.open_clusters == {"earlier"}
            await here.wait(1)
            assert inbox.open_clusters == {"earlier", "a"}


async def test_incident_in_memory_is_listed_and_can_be_acknowledged(store):
    inbox = pager()
    async with alerting(store, Clock(), inbox.route()) as here:
        await here.observe(lost("a"))
        await here.wait(5)
        with failing_commits(store):
            await here.observe(connected("a"), lost("b"))
            (incident,) = await here.alerts.incidents(IncidentFilter(is_open=True))
            await here.alerts.actions.acknowledge(incident.id, "ada")
            await here.rests()
            assert inbox.titles[-1] == "Acknowledged by ada: b is unreachable"
            assert len(await here.alerts.attempts(inbox.ids[-1])) == 1
        await here.wait(10)
        assert not here.events.trouble
        assert (await here.alerts.incident(incident.id)).acknowledged_by == "ada"


@pytest.mark.long
async def test_routes_hear_once_that_zkdash_cannot_record(store):
    chat, on_call, manager = Inbox(), pager(), pager()
    routes = chat.route("chat"), on_call.route("on-call"), manager.route("manager", on=frozenset({"none"}))
    async with alerting(store, Clock(), *routes) as here:
        await here.rests()
        with away(store):
            for seconds in (5, 30, 3600, 3600):
                await here.wait(seconds)
            assert (chat.titles, on_call.titles, manager.titles) == ([NOTICE], [NOTICE], [])
        await here.wait(10)
        assert chat.titles == [NOTICE]
        assert not on_call.open_alerts


@pytest.mark.long
async def test_second_outage_is_reported_and_continues_the_alerts_of_the_first(store):
    on_call = pager()
    async with alerting(store, Clock(), on_call.route()) as here:
        await here.observe(connected("a"))
        for count, observation, open_clusters in ((1, lost("a"), {"a"}), (2, connected("a"), set())):
            await here.wait(3600)
            with away(store):
                await here.observe(observation)
                await here.wait(30)
                assert on_call.open_clusters == open_clusters
                assert on_call.titles.count(NOTICE) == count
                assert here.events.trouble.endswith("Waiting in memory: 1.")

            await here.wait(10)
            assert not here.events.trouble
            assert len(on_call.open_alerts) == len(open_clusters)
        assert len(await here.events.find(after=0)) == 3


@pytest.mark.long
@ONE_ENGINE
async def test_full_memory_drops_old_history_says_so_and_keeps_alerting(store, monkeypatch):
    monkeypatch.setattr(memory, "MAX_BYTES", 300_000)
    inbox = Inbox()
    async with alerting(store, Clock(), inbox.route()) as here:
        await here.observe(lost("before"))
        with away(store):
            await here.observe(connected("before"), lost("open"))
            await here.wait(5)
            await here.observe(lost("brief"), connected("brief"))
            await here.wait(5)
            await here.observe(*[connected("noisy")] * 2000)
            assert "Lost: " in here.events.trouble
            await here.wait(5)
            await here.observe(lost("last"))
            assert inbox.open_clusters == {"open", "last"}
        await here.wait(2)
        assert not here.events.trouble
        assert len(await here.events.find(limit=5000)) < 2000
        assert {one.cluster for one in await here.alerts.incidents(IncidentFilter(is_open=True))} == {"open", "last"}


@pytest.mark.long
async def test_replica_that_was_cut_off_uses_the_same_key_and_closes_what_only_it_has_opened(store, store_url):
    clock, inbox, other_store = Clock(), pager(), Store(store_url)
    await other_store.open()
    async with alerting(store, clock, inbox.route()) as cut_off:
        await cut_off.observe(connected("both"), connected("one"))
        with away(store):
            await cut_off.observe(lost("both"), lost("one"))
            await cut_off.events.become_standby()
            await cut_off.alerts.stop_sending()

        clock.advance(1)
        async with alerting(other_store, clock, inbox.route()) as successor:
            await successor.observe(lost("both"))
            assert list(inbox.open_alerts.values()) in ([{"both"}, {"one"}], [{"one"}, {"both"}])

            await cut_off.events.live_store.save_or_abandon()
            await until(lambda: inbox.open_clusters == {"both"} or clock.advance(5))
            assert inbox.titles[-1].startswith("No longer monitored: one")
            await successor.observe(connected("both"))
            assert not inbox.open_alerts
    await other_store.close()
