"""Messages carry the impact, and a status that already accounts for their own alert."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from tests.support.builders.outages import outage
from tests.support.fakes.webhook import Receiver, receiver
from tests.support.services.alerting import route
from tests.support.until import until
from tests.support.website.site import Site, running_site
from zkdash.alerts.cluster_status import ClusterStatuses
from zkdash.alerts.incidents import ClusterLookup
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.common.sentences import Sentence, to_phrases


@pytest.fixture
async def webhook() -> AsyncIterator[Receiver]:
    async with receiver() as running:
        yield running


@pytest.fixture
async def site(tmp_path: Path, webhook: Receiver) -> AsyncIterator[Site]:
    ops = route(webhook, "ops", group_wait_s=0.0, on=frozenset({"LOST", "RECOVERED", "sync-timeout"}))
    async with running_site(tmp_path, "a", routes=(ops,)) as running:
        running["a"].connect()
        yield running


def record(site: Site, rule: str, cause: Cause) -> None:
    site.platform.events.record(
        Observation("a", now_ms(), EventKind.RULE, cause, rule=rule, severity=Severity.CRITICAL)
    )


async def receive(webhook: Receiver, message_type: str) -> Any:
    hits = await until(lambda: [hit for hit in webhook.hits if hit.json()["type"] == message_type])
    return hits[0].json()["data"]


async def test_status_includes_the_firing_alert_and_not_the_resolved_one(site: Site, webhook: Receiver) -> None:
    record(site, "sync-timeout", Cause.FIRING)
    (firing,) = (await receive(webhook, "incidents.firing"))["incidents"]
    await site.settled()
    assert site.platform.alerts.current.get("a").groups
    record(site, "sync-timeout", Cause.RESOLVED)
    (resolved,) = (await receive(webhook, "incidents.resolved"))["incidents"]

    assert firing["impact"] == resolved["impact"] == firing["cluster_status"]["impact"] == "no-writes"
    assert firing["cluster_status"]["level"] == "critical"
    assert resolved["cluster_status"]["level"] == "ok"


@pytest.mark.parametrize(("rule", "remaining_impact"), [("no-leader", "none"), ("data-lost", "data-lost")])
async def test_recovery_reports_only_what_a_session_does_not_disprove(
    site: Site, webhook: Receiver, rule: str, remaining_impact: str
) -> None:
    site["a"].drop()
    record(site, rule, Cause.FIRING)
    site["a"].time_out()
    lost = await receive(webhook, "cluster.lost")
    site["a"].connect(2)
    recovered = await receive(webhook, "cluster.recovered")

    assert lost["impact"] == lost["cluster_status"]["impact"] == "unavailable"
    assert recovered["cluster_status"]["impact"] == remaining_impact


@pytest.mark.parametrize(
    ("name", "recovery"), [("no quorum", "has quorum again"), ("down", "is back up"), ("", "is connected again")]
)
async def test_recovery_names_the_outage_that_was_proven(
    site: Site, webhook: Receiver, name: str, recovery: str
) -> None:
    phrases = Sentence(to_phrases("no leader"), "a", outage=name).to_json()
    site["a"].drop()
    site.platform.events.record(
        Observation(
            "a",
            now_ms(),
            EventKind.RULE,
            Cause.FIRING,
            rule="no-leader",
            severity=Severity.CRITICAL,
            reason_phrases=phrases,
        )
    )
    site["a"].time_out()
    await receive(webhook, "cluster.lost")

    site["a"].connect(2)

    assert (await receive(webhook, "cluster.recovered"))["title"] == f"Resolved: a {recovery}"
    assert f"<strong>{name.capitalize() or 'No quorum or down'}</strong>" in await site.text("/alerts/history")


def test_error_in_the_status_does_not_keep_an_alert_back() -> None:
    (lost,) = outage("a")
    statuses = ClusterStatuses(Mock(side_effect=KeyError), [lost], ClusterLookup())

    assert statuses.describe_cluster_of(lost) is None
