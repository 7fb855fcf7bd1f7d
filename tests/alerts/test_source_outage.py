"""Routes are notified when discovery in Kubernetes keeps failing, or the saved file is damaged."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.support.builders.observations import connected, lost
from tests.support.fakes.broken_store import away
from tests.support.fakes.clock import Clock
from tests.support.fakes.inboxes import Inbox, pager
from tests.support.services.alerting import AlertingServices, alerting
from zkdash.config.saved import Saved

NOTICE = "Warning: zkdash can't discover clusters in Kubernetes"


async def fail(here, *namespaces, for_s=30):
    here.bus.config.kubernetes.failing_namespaces = namespaces
    here.alerts.recheck()
    await here.wait(for_s)


@pytest.mark.gate
async def test_each_lasting_failure_is_notified_once_and_resolved_at_pagers(store):
    chat, on_call, manager = Inbox(), pager(), pager()
    routes = chat.route("chat"), on_call.route("on-call"), manager.route("manager", on=frozenset({"none"}))
    async with alerting(store, Clock(), *routes) as here:
        await fail(here, "secret", for_s=19)
        await fail(here)
        assert chat.titles == []

        for count in (1, 2):
            await fail(here, "secret")
            await here.wait(3600)
            assert (chat.titles, len(on_call.open_alerts), manager.titles) == ([NOTICE] * count, 1, [])
            await fail(here)
            assert not on_call.open_alerts
        assert "secret" not in str(chat.messages)


@pytest.mark.gate
async def test_deleted_namespace_does_not_hide_the_next_failure(store):
    chat, on_call = Inbox(), pager()
    async with alerting(store, Clock(), chat.route("chat"), on_call.route("on-call")) as here:
        await fail(here, "deleted")
        await fail(here, "deleted", "prod")
        assert chat.titles == [NOTICE]
        await here.wait(15 * 60)
        assert (chat.titles, on_call.titles) == ([NOTICE, NOTICE], [NOTICE])


@pytest.mark.gate
async def test_notice_outlasts_an_outage_of_the_database_and_is_resolved_by_the_next_process(store):
    clock, on_call = Clock(), pager()
    async with alerting(store, clock, on_call.route()) as here:
        await fail(here, "prod")
        (notice_id,) = on_call.open_alerts
        with away(store):
            await here.wait(5)
            await here.wait(30)
            assert len(on_call.open_alerts) == 2
        await here.wait(10)
        assert list(on_call.open_alerts) == [notice_id]

    async with alerting(store, clock, on_call.route()) as here:
        await here.rests()
        assert not on_call.open_alerts


@pytest.mark.gate
async def test_alerts_stay_open_only_for_clusters_that_kubernetes_may_have(store):
    inbox = Inbox()
    async with alerting(store, Clock(), inbox.route()) as here:
        await here.observe(lost("unread.zk"), lost("prod.zk"))
        here.bus.config.kubernetes.may_have = {"unread.zk"}.__contains__
        here.alerts.reload((inbox.route(),))
        here.alerts.watch_only([])
        await here.wait(60)
        assert inbox.open_clusters == {"unread.zk"}


@pytest.mark.gate
async def test_chat_gets_the_end_of_a_notice_unless_an_earlier_process_sent_it(store):
    chat, webhook = Inbox(), Inbox()
    routes = replace(chat.route("chat"), type="teams"), webhook.route("webhook")
    async with alerting(store, Clock(), *routes) as here:
        await fail(here, "prod")
        await fail(here)
        await here.wait(3600)
        await fail(here, "prod")
    async with alerting(store, here.clock, *routes) as here:
        await fail(here)

    assert [title.partition(":")[0] for title in chat.titles] == ["Warning", "Resolved", "Warning"]
    assert webhook.titles == [NOTICE, NOTICE]


def use_saved(here, saved, *routes):
    here.bus.config = replace(here.bus.config, saved=saved)
    here.alerts.reload(routes)
    here.alerts.recheck()


@pytest.mark.gate
async def test_damaged_saved_file_is_notified_but_a_section_that_was_taken_over_is_not(store):
    chat, on_call = Inbox(), pager()
    routes = chat.route("chat"), on_call.route("on-call")
    async with alerting(store, Clock(), *routes) as here:
        use_saved(here, Saved(problems={"alert:a": {"name": "taken"}}, taken=frozenset({"alert:a"})), *routes)
        await here.wait(60)
        assert chat.titles == []

        use_saved(here, Saved(problems={"zookeeper:secret": {"servers": "invalid"}}), *routes)
        await here.wait(60)
        assert (chat.titles, len(on_call.open_alerts)) == (
            ["Warning: zkdash can't use all saved clusters and receivers"],
            1,
        )
        assert "secret" not in str(chat.messages)

        use_saved(here, Saved(), *routes)
        await here.wait(60)
        assert not on_call.open_alerts


@pytest.mark.gate
@pytest.mark.parametrize(("saved", "ends"), [(Saved(damage="unreadable"), 1), (Saved(), 0)], ids=["damaged", "removed"])
async def test_outage_and_its_receiver_outlast_a_start_with_a_damaged_saved_file(store, saved, ends):
    clock, inbox = Clock(), Inbox()
    async with alerting(store, clock, inbox.route()) as here:
        await here.observe(lost("prod"))

    here = AlertingServices(store, clock)
    here.bus.config = replace(here.bus.config, saved=saved)
    await here.start()
    try:
        here.alerts.watch_only([])
        await here.wait(5)
        use_saved(here, Saved(), inbox.route())
        here.alerts.watch_only(["prod"])
        await here.wait(5)
        await here.observe(connected("prod"))
        await here.wait(60)
    finally:
        await here.stop()
    assert [message["type"] for message in inbox.messages] == ["cluster.lost"] + ["cluster.recovered"] * ends
