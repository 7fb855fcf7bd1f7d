"""Health and deliveries belong to a receiver, and not to its name."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.support.builders.observations import connected, lost
from tests.support.fakes.clock import Clock
from tests.support.fakes.inboxes import Inbox, pager
from tests.support.services.alerting import alerting
from tests.support.services.stores import ONE_ENGINE


async def change_routes(here, *routes):
    here.routes = routes
    here.alerts.reload(routes)
    await here.wait(0.1)


async def restart(here):
    await here.stop()
    await here.start()
    await here.wait(0.1)


async def list_routes_of_deliveries(here):
    return [delivery.route.partition(" 2")[0] for delivery in reversed(await here.alerts.deliveries())]


@pytest.mark.gate
async def test_renamed_receiver_keeps_its_health_and_deliveries(store):
    inbox, other = Inbox(), Inbox("other")
    async with alerting(store, Clock(), inbox.route("old")) as here:
        await here.observe(lost("a"))
        await here.observe(connected("a"))
        inbox.status = 500
        await here.alerts.actions.send_test("old", "Ada")
        await here.rests()
        inbox.retry_after_s = 600
        await here.wait(2)

        await change_routes(here, inbox.route("new"))
        assert here.alerts.list_failing_routes() == ["new"]
        await change_routes(here, inbox.route("new"), other.route("old"))
        for _ in ("before a restart", "after it"):
            assert here.alerts.list_failing_routes() == ["new"]
            assert await list_routes_of_deliveries(here) == ["new"] * 3
            await restart(here)

        (incident,) = await here.alerts.incidents()
        assert [each.route for each in (await here.alerts.notifications([incident.id]))[incident.id]] == ["new"]
        assert other.request_count == 0


@pytest.mark.gate
@ONE_ENGINE
@pytest.mark.parametrize("restarts", [False, True])
async def test_new_receiver_inherits_nothing_from_a_removed_one_with_its_name(store, restarts):
    removed = Inbox("removed", status=404)
    async with alerting(store, Clock(), removed.route()) as here:
        await here.alerts.actions.send_test("ops", "Ada")
        for _ in range(5):
            await here.wait(4000)
        await change_routes(here, removed.route(), Inbox("other").route("other"))
        assert here.alerts.list_failing_routes() == ["ops"]

        await change_routes(here)
        if restarts:
            await restart(here)
        await change_routes(here, Inbox("new").route())
        for _ in ("before a restart", "after it"):
            assert here.alerts.list_failing_routes() == []
            assert await list_routes_of_deliveries(here) == ["ops (until"]
            await restart(here)


@ONE_ENGINE
async def test_receiver_that_could_not_be_read_keeps_its_deliveries(store):
    inbox = Inbox()
    async with alerting(store, Clock(), inbox.route()) as here:
        await here.alerts.actions.send_test("ops", "Ada")
        await here.rests()
        here.alerts._dispatcher.configure(replace(here.alerts.settings, routes=(), may_lack_routes=True))
        await here.wait(1)

        await change_routes(here, inbox.route())
        assert await list_routes_of_deliveries(here) == ["ops"]


@pytest.mark.gate
@ONE_ENGINE
async def test_renames_neither_lose_nor_repeat_what_is_open_or_queued_at_a_pager(store):
    inbox, other = pager(), pager("other")
    async with alerting(store, Clock(), inbox.route("old")) as here:
        await here.observe(lost("a"))
        inbox.status = 500
        await here.wait(60)
        await here.observe(lost("b"))
        for name in ("new", "old", "new"):
            await change_routes(here, inbox.route(name))
        await change_routes(here, inbox.route("new"), other.route("old"))

        inbox.status = 200
        await restart(here)
        await here.wait(60)
        assert inbox.open_clusters == other.open_clusters == {"a", "b"}
        assert len(inbox.messages) == 2

        await here.observe(connected("a"), connected("b"))
        await here.wait(60)
        assert not inbox.open_alerts
        assert not other.open_alerts


@pytest.mark.gate
async def test_removed_pager_is_closed_although_another_one_has_taken_its_name(store):
    removed, new = pager("removed"), pager("new")
    async with alerting(store, Clock(), removed.route()) as here:
        await here.observe(lost("a"))
        removed.status = 500
        await change_routes(here)
        await change_routes(here, new.route())
        assert here.alerts.list_failing_routes() == []

        removed.status = 200
        await here.wait(60)
        assert (removed.open_clusters, new.open_clusters, len(new.messages)) == (set(), {"a"}, 1)
        assert await list_routes_of_deliveries(here) == ["ops (until", "ops (until", "ops"]


@pytest.mark.gate
@ONE_ENGINE
async def test_pager_that_was_missing_during_a_restart_is_not_paged_again(store):
    inbox = pager()
    async with alerting(store, Clock(), inbox.route()) as here:
        await here.observe(lost("a"))
        here.routes = ()
        await restart(here)
        await change_routes(here, inbox.route())
        assert len(inbox.messages) == 1

        await here.observe(connected("a"))
        assert not inbox.open_alerts
