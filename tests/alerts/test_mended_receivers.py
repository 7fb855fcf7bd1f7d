"""A new alert is tried at once, and waiting messages as soon as there is reason to hope."""

from __future__ import annotations

import pytest

from tests.support.builders.observations import connected, lost
from tests.support.fakes.clock import Clock
from tests.support.fakes.inboxes import Inbox
from tests.support.fakes.webhook import receiver
from tests.support.fakes.webhook import status as respond
from tests.support.services.alerting import alerting
from tests.support.services.stores import ONE_ENGINE
from zkdash.alerts.notifiers.alertmanager import AlertmanagerSettings
from zkdash.common.clock import format_iso_time
from zkdash.config.alerts import AlertConfig


async def repair(here, inbox, how):
    inbox.status = 200
    if how == "test":
        await here.alerts.actions.send_test("ops", "ada")
    elif how == "reload":
        here.alerts.reload((inbox.route(group_interval_s=1),))
    else:
        await here.stop()
        await here.start()
    await here.rests()


@pytest.mark.gate
async def test_new_loss_overtakes_refused_messages_and_their_recovery_is_no_all_clear(store):
    inbox = Inbox(status=404)
    async with alerting(store, Clock(), inbox.route()) as here:
        await here.observe(lost("a"))
        await here.wait(10)
        await here.observe(connected("a"))
        inbox.status = 200
        await here.observe(lost("a"))
        assert inbox.titles == ["Critical: a is unreachable"]

        await here.wait(60)
    assert inbox.titles[1:] == ["Already resolved: a is unreachable", "Recurred: the newer alert for a still applies"]
    assert "cluster.recovered" not in [message["type"] for message in inbox.messages]


@pytest.mark.long
@pytest.mark.parametrize("how", ["test", "reload", "restart"])
async def test_refused_alert_is_due_after_a_repair(store, how):
    inbox = Inbox(status=404)
    async with alerting(store, Clock(), inbox.route()) as here:
        await here.observe(lost("a"))
        await repair(here, inbox, how)
        assert inbox.open_clusters == {"a"}


@pytest.mark.long
@pytest.mark.parametrize("how", ["test", "reload"])
async def test_what_was_given_up_is_sent_after_a_repair_if_it_still_matters(store, how):
    inbox = Inbox()
    async with alerting(store, Clock(), inbox.route()) as here:
        await here.observe(lost("known"))
        inbox.status = 404
        for observation in (connected("known"), lost("ongoing"), lost("past"), connected("past")):
            await here.wait(6)
            await here.observe(observation)
        for seconds in (10, 60, 600, 3600) * 2:
            await here.wait(seconds)
        assert here.alerts.delivery_stats.count_deliveries() == {"owed": 0, "sent": 1, "failed": 4, "dropped": 0}

        await repair(here, inbox, how)
        assert inbox.open_clusters == {"ongoing"}
        assert here.alerts.delivery_stats.count_deliveries()["failed"] == 3


@pytest.mark.gate
async def test_receiver_that_refuses_again_has_been_failing_since_then(store):
    inbox = Inbox()
    async with alerting(store, Clock(), inbox.route()) as here:
        for cluster in ("a", "b"):
            inbox.status = 404
            await here.observe(lost(cluster))
            refused_at = here.clock.at
            await here.wait(10)
            assert here.alerts.failing_since == {"ops": refused_at}
            await here.alerts.delivery_stats.reload()  # as after a restart, and in other replicas
            assert here.alerts.failing_since == {"ops": refused_at}

            inbox.status = 200
            await here.wait(60)
            assert cluster in inbox.open_clusters
            assert here.alerts.failing_since == {}
            await here.wait(600)


@pytest.mark.gate
@ONE_ENGINE
async def test_refusals_are_counted_anew_after_another_response(store):
    inbox = Inbox(status=404)
    async with alerting(store, Clock(), inbox.route()) as here:
        await here.observe(lost("a"))
        for seconds in (10, 60, 600):
            await here.wait(seconds)
        inbox.status = 500
        await here.wait(3600)
        inbox.status = 404
        await here.wait(16)

        inbox.status = 200
        await here.wait(10)
        assert inbox.open_clusters == {"a"}


@pytest.mark.long
@pytest.mark.parametrize("how", ["reload", "resend"])
async def test_message_that_was_given_up_is_retried_as_before_if_it_is_refused_again(store, how):
    inbox = Inbox()
    async with alerting(store, Clock(), inbox.route()) as here:
        await here.observe(lost("a"))
        await here.wait(6)
        inbox.status = 404
        await here.observe(connected("a"))
        for seconds in (10, 60, 600, 3600):
            await here.wait(seconds)
        (given_up,) = (one for one in await here.alerts.deliveries() if one.state == "failed")

        if how == "reload":
            here.alerts.reload((inbox.route(group_interval_s=1),))
        else:
            await here.alerts.actions.resend(given_up.id, "ada")
        await here.rests()
        assert inbox.request_count == 1 + given_up.tries + 1

        inbox.status = 200
        await here.wait(10)
        assert not inbox.open_clusters


@pytest.mark.long
@ONE_ENGINE
@pytest.mark.parametrize("status", [429, 503])
@pytest.mark.parametrize("how", ["test", "reload"])
async def test_retry_after_holds_for_new_alerts_and_after_a_repair(store, status, how):
    inbox = Inbox(status=status, retry_after_s=60)
    async with alerting(store, Clock(), inbox.route()) as here:
        await here.observe(lost("a"))
        await repair(here, inbox, how)
        await here.observe(lost("b"))
        await here.wait(59)
        assert not inbox.open_clusters
        await here.wait(1)
        assert inbox.open_clusters == {"a", "b"}


async def test_cluster_that_recovers_and_is_lost_within_one_transaction_has_two_incidents(store):
    async with alerting(store, Clock()) as here:
        await here.observe(lost("a"))
        await here.observe(connected("a"), lost("a"))
        assert [incident.is_open for incident in await here.alerts.incidents()] == [True, False]


@pytest.mark.gate
@ONE_ENGINE
async def test_late_recovery_does_not_end_the_next_alert_at_alertmanager(store):
    async with receiver() as there:
        route = AlertConfig("ops", "alertmanager", settings=AlertmanagerSettings((there.url,)))
        async with alerting(store, Clock(), route) as here:
            await here.observe(lost("a"))
            await here.wait(5)
            there.script.append(respond(404))
            await here.observe(connected("a"))
            await here.observe(lost("a"))
            await here.wait(11)
            assert here.alerts.delivery_stats.count_deliveries()["sent"] == 3
            await here.wait(60)  # a refresh

    first, *_, newest = alerts = [alert for hit in there.hits for alert in hit.json()]
    ends = [alert["endsAt"] for alert in alerts if alert["labels"] == newest["labels"]]
    assert len(ends) == 2
    assert min(ends) > format_iso_time(here.clock.at)
    assert alerts[-2]["labels"] == first["labels"]
    assert alerts[-2]["endsAt"] < format_iso_time(here.clock.at)


@pytest.mark.gate
async def test_group_alert_that_was_given_up_returns_without_what_has_resolved(store):
    inbox = Inbox(status=404)
    async with alerting(store, Clock(), inbox.route()) as here:
        await here.observe(lost("a"), lost("b"))
        for seconds in (10, 60, 600, 3600):
            await here.wait(seconds)
        inbox.status = 200
        await here.observe(connected("a"))
        await here.wait(300)
        await repair(here, inbox, "test")
        assert inbox.open_clusters == {"b"}
