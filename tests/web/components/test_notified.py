"""How pages say who was notified of a cluster's alerts."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.builders.incidents import incident
from tests.support.services.alerting import route
from tests.support.website.people import grant, may
from tests.support.website.site import running_site
from zkdash.access.permissions import Role
from zkdash.access.policies import LINK
from zkdash.alerts.causes import IncidentGroup
from zkdash.alerts.current import ClusterAlerts, ExpectedNotification
from zkdash.alerts.deliveries import DeliveryState, Notification, NotificationState
from zkdash.alerts.queries import DeliveryProgress
from zkdash.alerts.silences import Matchers, Silence, SilenceSource
from zkdash.common.clock import now_ms
from zkdash.common.events import Severity
from zkdash.web.components.notified import (
    AlertSummary,
    NotificationLine,
    describe_group_notifications,
    describe_notification,
    keep_present_impact,
    redact_alert_summary,
    summarize_alerts,
)
from zkdash.web.core.reader import Reader
from zkdash.web.core.rendering import environment

CRITICAL, WARNING, INFO = (incident(number, 0, severity) for number, severity in enumerate(Severity, 1))


def test_cluster_is_only_called_acknowledged_if_no_incident_remains() -> None:
    text = '{% from "components/attention.html" import in_short %}'
    text += "{{ in_short(attention) }}"
    template = environment().from_string(text)
    done = IncidentGroup((replace(CRITICAL, acknowledged_at=1, acknowledged_by="Ada"),))
    waiting = IncidentGroup((replace(WARNING, rule="fsync"),))
    left = template.render(attention=AlertSummary((done, waiting)))
    assert "Acknowledged by" not in left
    none_left = template.render(attention=AlertSummary((done,)))
    assert "Acknowledged by Ada at" in none_left


def test_a_route_counts_as_notified_only_after_its_receiver_has_accepted_the_message() -> None:
    notification = Notification(
        1, "boss", 1, NotificationState.NOTIFIED, 0, 0, group_id="msg_1", told_at=5, last_told_at=5
    )
    waits, accepted = DeliveryProgress(DeliveryState.PENDING, True), DeliveryProgress(DeliveryState.SENT, True, 80, 90)
    assert describe_notification(notification, waits).text == "Not yet delivered to boss"
    assert (describe_notification(notification, accepted).text, describe_notification(notification, accepted).at) == (
        "Notified boss",
        90,
    )
    assert (
        describe_notification(replace(notification, group_id=""), None).text == "boss will be notified when it resolves"
    )
    skipped = replace(notification, state=NotificationState.SKIPPED, told_at=None, why="ada acknowledged it first")
    line = describe_notification(skipped, DeliveryProgress(DeliveryState.DROPPED, True))
    assert (line.text, line.bad) == ("boss wasn't notified: ada acknowledged it first", False)


def test_only_messages_about_the_present_impact_count() -> None:
    lost = replace(CRITICAL, id=9, rule="lost", subject="")
    coming = ExpectedNotification("ops", 5, "outage", "lost")
    assert keep_present_impact([lost, CRITICAL], []) == [lost]
    assert keep_present_impact([CRITICAL], [coming]) == []
    assert keep_present_impact([CRITICAL, WARNING], []) == [CRITICAL, WARNING]
    assert CRITICAL in keep_present_impact([replace(lost, firing=False), CRITICAL], [])

    sent = Notification(1, "ops", 1, NotificationState.NOTIFIED, 0, 0, group_id="msg_1", told_at=5, last_told_at=5)

    def describe(sent_as: Severity) -> str:
        muted = replace(sent, severity=sent_as, muted="silenced", why="silenced")
        return describe_group_notifications([CRITICAL], {CRITICAL.id: [muted]}, {})[0].text

    assert describe(Severity.CRITICAL) == "Notified ops"
    assert describe(Severity.WARNING) == "ops hasn't been notified that it got worse: silenced"


def test_message_about_one_server_does_not_count_for_the_next():
    sent = Notification(1, "ops", 1, NotificationState.NOTIFIED, 0, 0, group_id="msg_1", told_at=5, last_told_at=5)

    def describe(expected_rule):
        expected = [ExpectedNotification("ops", 60, "outage", expected_rule)]
        return describe_group_notifications([CRITICAL], {CRITICAL.id: [sent]}, {}, expected)[0]

    assert describe("server-down").ahead
    assert describe("quorum-at-risk").text == "Notified ops"


def test_summary_names_who_was_notified_and_who_was_not() -> None:
    failed = NotificationLine("boss", "Not yet delivered to boss", bad=True)
    reached = NotificationLine("ops", "Notified ops", 5)
    assert AlertSummary(notified=(failed, reached)).summary == (replace(reached, bad=True), ", but not boss")
    assert AlertSummary(notified=(failed, failed, reached)).summary[1] == ", but not boss and 1 more"
    assert AlertSummary(notified=(failed,)).summary == (failed, "")
    assert AlertSummary(notified=(reached, reached)).summary == (reached, " (+1 more)")


async def test_only_escalations_that_will_be_sent_are_announced(tmp_path: Path) -> None:
    ops = route("http://127.0.0.1:9/", escalate_after_s=600.0, escalate_to="boss")
    now = now_ms()
    notification = Notification(1, "ops", CRITICAL.id, NotificationState.NOTIFIED, now, 0, told_at=now - 300_000)
    known = ClusterAlerts((IncidentGroup((CRITICAL,)),), (notification,))
    async with running_site(tmp_path, "a", routes=(ops, route("http://127.0.0.1:9/", "boss"))) as site:

        def announced(alerts: ClusterAlerts, at: int = now) -> str:
            site.platform.alerts.current.get = lambda _: alerts
            line = summarize_alerts(site.platform, "a", at).next
            return line.text if line else ""

        assert announced(known) == "Escalates to boss"
        assert announced(known, now + 301_000) == ""
        flapping = replace(CRITICAL, flapping_since=now)
        assert announced(replace(known, groups=(IncidentGroup((flapping,)),))) == ""
        assert announced(replace(known, notifications=(notification, replace(notification, id=2, route="boss")))) == ""


@pytest.mark.parametrize("limited", [False, True])
async def test_what_people_write_does_not_show_hidden_znodes(tmp_path: Path, limited: bool) -> None:
    text = "moving /secrets/db"
    noted = replace(CRITICAL, acknowledged_at=1, acknowledged_by="Ada", acknowledged_note=text)
    silence = Silence(1, Matchers(("a",)), 0, now_ms() + 60_000, "", text, "Ada", SilenceSource.PAGE, 0)
    reader = may(grant(Role.VIEWER, "/apps" if limited else "/"))
    macros = (
        '{% from "components/attention.html" import on_it, silenced %}{{ on_it(one.acknowledged) }}{{ silenced(one) }}'
    )
    async with running_site(tmp_path, "a") as site:
        site.platform.alerts.current.get = lambda _: ClusterAlerts((IncidentGroup((noted,)),), silence=silence)
        alerts = redact_alert_summary(
            summarize_alerts(site.platform, "a", now_ms()), Reader(site.platform, reader.permissions)
        )
        shown = environment().from_string(macros).render(one=alerts)
        link = Reader(site.platform, replace(reader.permissions, policy=LINK))
        shared = environment().from_string(macros).render(one=redact_alert_summary(alerts, link))
    assert shown.count(text) == (0 if limited else 2)
    assert text not in shared


def test_resolved_alert_says_when_its_pager_gets_the_resolution() -> None:
    held = Notification(1, "pager", 1, NotificationState.NOTIFIED, 0, 900, muted="damped", told_at=5, last_told_at=5)
    line = describe_notification(held, None, is_open=False)
    assert (line.text, line.at) == ("Unless the problem comes back, pager gets the resolution at about", 900)
