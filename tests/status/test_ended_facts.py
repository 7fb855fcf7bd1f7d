"""What has ended doesn't appear with anything later."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.support.builders.incidents import incident
from tests.support.builders.observations import T0
from zkdash.alerts.queries import _group_mutes
from zkdash.alerts.silences import Matchers, Silence, SilenceDraft, SilenceSource, create_silence
from zkdash.common.events import Severity
from zkdash.common.spans import HOUR_MS
from zkdash.common.tags import ClusterIdentity
from zkdash.rules.rule import Impact
from zkdash.status.alert_links import _choose_alerts, _find_time
from zkdash.status.maintenance import list_maintenance
from zkdash.status.outages import Outage
from zkdash.store import silences as silence_rows
from zkdash.timeline.cluster_log import DatedIdentity

END, LATER, MUCH_LATER = T0 + HOUR_MS, T0 + 2 * HOUR_MS, T0 + 9 * HOUR_MS
PROD = ClusterIdentity("prod", "prod")
OUTAGE = Outage(id=1, cluster="prod", event_id=1, rule="lost", impact=Impact.UNAVAILABLE, started_at=LATER)
MAINTENANCE = Silence(
    id=1,
    matchers=Matchers(("prod",)),
    starts_at=T0,
    ends_at=MUCH_LATER,
    window="",
    reason="upgrade",
    author="ada",
    source=SilenceSource.PAGE,
    created_at=T0,
    is_maintenance=True,
)


def test_resolved_alert_is_not_part_of_a_later_outage():
    alerts = [incident(1, 0, Severity.CRITICAL, resolved_at=HOUR_MS), incident(2, 0, Severity.CRITICAL)]
    assert _choose_alerts(OUTAGE, {alert.id: _find_time(alert) for alert in alerts}, linked_ids=()) == {2}


def test_ended_outage_does_not_get_a_later_alert():
    times = {1: _find_time(incident(1, 2 * HOUR_MS, Severity.CRITICAL))}
    assert _choose_alerts(replace(OUTAGE, started_at=T0, ended_at=END), times, linked_ids=()) == set()


@pytest.mark.parametrize(
    ("silence", "covered_until"),
    [
        pytest.param(replace(MAINTENANCE, ends_at=END), MUCH_LATER, id="expired"),
        pytest.param(replace(MAINTENANCE, ended_at=END), MUCH_LATER, id="ended"),
        pytest.param(MAINTENANCE, END, id="the cluster no longer matches"),
    ],
)
def test_maintenance_is_not_listed_after_its_end(silence, covered_until):
    identities = {"prod": [DatedIdentity(PROD, until=covered_until)]}
    assert list_maintenance([silence], identities, END - 1, LATER)["prod"]
    assert not list_maintenance([silence], identities, END, LATER)["prod"]


@pytest.mark.parametrize(
    ("ends_at", "ended_at", "is_over"), [(END, None, True), (MUCH_LATER, END, True), (MUCH_LATER, None, False)]
)
def test_alert_is_no_longer_shown_as_muted_after_its_silence(ends_at, ended_at, is_over):
    row = {"silence_id": 1, "incident_id": 1, "at": T0, "reason": "upgrade", "ends_at": ends_at, "ended_at": ended_at}
    (mute,) = _group_mutes([1], [{**row, "is_maintenance": False}], LATER)[1]
    assert mute.over == is_over


async def test_maintenance_is_not_read_for_a_page_that_begins_after_it(store):
    draft = SilenceDraft(MAINTENANCE.matchers, "upgrade", "ada", ends_at=END, is_maintenance=True)
    await store.write(create_silence, draft, T0)
    ended = await store.write(create_silence, replace(draft, ends_at=MUCH_LATER), T0)
    await store.write(silence_rows.end, ended.id, at=END, by="ada")

    assert len(await store.read(silence_rows.find_maintenance_since, END - 1)) == 2
    assert await store.read(silence_rows.find_maintenance_since, END) == []
