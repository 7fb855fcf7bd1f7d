"""After a change of the configuration, every cluster in trouble has its incident, and nothing stays open."""

from __future__ import annotations

from dataclasses import replace
from unittest.mock import Mock

import pytest

from tests.support.builders.observations import connected, lost
from tests.support.fakes.clock import Clock
from tests.support.fakes.inboxes import Inbox, pager
from tests.support.fakes.webhook import receiver
from tests.support.services.alerting import alerting
from tests.support.services.stores import ONE_ENGINE
from zkdash.alerts.notifiers.alertmanager import AlertmanagerSettings
from zkdash.common.clock import format_iso_time
from zkdash.config.alerts import AlertConfig


async def lose_two_paths(here, order="ab"):
    here.bus.clusters.on_same_ensemble = lambda _name: ["a", "b"]
    await here.observe(*map(lost, order))
    await here.wait(10)


async def separate_paths(here, watched):
    here.bus.clusters.on_same_ensemble = lambda name: [name]
    here.alerts.reload(here.routes)
    here.alerts.watch_only(watched)
    await here.rests()


@pytest.mark.gate
async def test_removed_cluster_is_closed_at_once_as_no_longer_watched(store):
    inbox = pager()
    async with alerting(store, Clock(), inbox.route()) as here:
        await here.observe(lost("gone"), lost("kept"))
        here.alerts.watch_only(["kept"])
        await here.rests()

    message = inbox.messages[-1]
    assert inbox.open_clusters == {"kept"}
    assert (message["type"], message["data"]["incidents"][0]["unwatched"]) == ("incidents.resolved", True)
    assert message["data"]["title"] == "No longer monitored: gone (alert lost)"
    assert "The problem may still exist." in message["data"]["text"]


@pytest.mark.gate
async def test_removed_route_is_closed_and_notified_again_when_it_returns(store):
    inbox = pager()
    async with alerting(store, Clock(), inbox.route()) as here:
        await here.observe(lost("a"))
        here.alerts.reload(())
        await here.wait(10)
        assert not inbox.open_alerts
        assert inbox.titles[-1].startswith("No longer monitored")

        here.alerts.reload((inbox.route(),))
        await here.rests()
        assert inbox.open_clusters == {"a"}


@pytest.mark.long
@pytest.mark.parametrize("restarts", [False, True])
async def test_renamed_route_keeps_its_incident_at_the_pager(store, restarts):
    inbox = pager()
    async with alerting(store, Clock(), inbox.route("old")) as here:
        await here.observe(lost("a"))
        opened = dict(inbox.open_alerts)
        here.routes = (inbox.route("new"),)
        if restarts:
            await here.stop()
            await here.start()
        here.alerts.reload(here.routes)
        await here.wait(10)
        assert inbox.open_alerts == opened

        await here.observe(connected("a"))
        assert not inbox.open_alerts


@pytest.mark.gate
async def test_new_receiver_of_a_route_is_reminded_and_both_hear_the_end(store):
    former, present = pager("former"), pager("present")
    async with alerting(store, Clock(), former.route()) as here:
        await here.observe(lost("a"))
        here.alerts.reload((present.route(),))
        await here.wait(10)
        assert former.open_clusters == present.open_clusters == {"a"}

        await here.observe(connected("a"), lost("b"))
        assert (former.open_clusters, present.open_clusters) == (set(), {"b"})


@pytest.mark.gate
async def test_pending_resolution_still_reaches_the_former_receiver(store):
    former = Inbox("former")
    async with alerting(store, Clock(), former.route()) as here:
        await here.observe(lost("a"))
        former.status = 500
        await here.observe(connected("a"))
        former.status = 200
        here.alerts.reload((Inbox("present").route(),))
        await here.rests()
        assert not former.open_alerts


@pytest.mark.long
@pytest.mark.parametrize(("moved", "other"), ["ab", "ba"])
async def test_lost_cluster_keeps_an_incident_when_its_sibling_moves(store, moved, other):
    inbox = pager()
    async with alerting(store, Clock(), inbox.route()) as here:
        await lose_two_paths(here)
        await separate_paths(here, watched="ab")
        await here.observe(connected(moved))
        assert other in inbox.open_clusters
        assert inbox.titles[-1] == f"Resolved: {moved} is connected again"

        await here.wait(10)
        await here.observe(connected(other))
        assert not inbox.open_alerts


@pytest.mark.gate
async def test_shared_incident_is_closed_for_the_team_whose_cluster_is_removed(store):
    team_a, team_b = pager(), pager()
    routes = team_a.route("a", clusters=("a",)), team_b.route("b", clusters=("b",))
    async with alerting(store, Clock(), *routes) as here:
        await lose_two_paths(here)
        await separate_paths(here, watched="a")
    assert (team_a.open_clusters, team_b.open_clusters) == ({"a"}, set())
    assert team_b.titles[-1] == "No longer monitored: b (alert lost)"


@pytest.mark.long
@ONE_ENGINE
@pytest.mark.parametrize(("kept", "removed"), ["ab", "ba"])
async def test_alertmanager_ends_only_the_alert_of_the_removed_path(store, kept, removed):
    async with receiver() as there:
        route = AlertConfig("ops", "alertmanager", settings=AlertmanagerSettings((there.url,)))
        async with alerting(store, Clock(), route) as here:
            await lose_two_paths(here, order=kept + removed)
            await separate_paths(here, watched=kept)

    now = format_iso_time(here.clock.at)
    is_firing = {alert["labels"]["cluster"]: alert["endsAt"] > now for alert in there.hits[-1].json()}
    assert is_firing == {kept: True, removed: False}


@pytest.mark.gate
async def test_rotated_key_does_not_resolve_a_thread_with_other_lost_clusters(store):
    inbox, names = pager(), "abcdefghijkl"
    async with alerting(store, Clock(), inbox.route()) as here:
        await here.observe(*map(lost, names))
        here.alerts.reload((replace(inbox).route(),))  # other settings, which share the alerts
        await here.rests()
        await here.observe(connected("a"))
        await here.wait(300)
        assert len(inbox.open_alerts) == 1

        await here.observe(*map(connected, names[1:]))
        await here.wait(10)
        assert not inbox.open_alerts


@pytest.mark.gate
@ONE_ENGINE
async def test_error_in_the_reconciliation_stops_no_new_alert(store, monkeypatch):
    inbox = Inbox()
    monkeypatch.setattr("zkdash.alerts.reconciliation.compare_routes", Mock(side_effect=KeyError))
    async with alerting(store, Clock(), inbox.route()) as here:
        await here.wait(60)
        await here.observe(lost("a"))
        assert inbox.open_clusters == {"a"}


@pytest.mark.gate
async def test_route_that_is_renamed_during_a_restart_closes_what_had_resolved(store):
    inbox = pager()
    async with alerting(store, Clock(), inbox.route("old")) as here:
        await here.observe(lost("a"), lost("b"))
        await here.observe(connected("a"))  # its notice waits for b
        await here.stop()
        here.routes = (inbox.route("new"),)
        await here.start()
        await here.wait(300)
        assert inbox.open_clusters == {"b"}
