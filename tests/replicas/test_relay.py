"""What one replica records or changes is also published on the buses of the others."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, call

import pytest

from tests.support.builders.observations import connected, lost
from tests.support.deadlines import patience_s
from tests.support.fakes.broken_store import away
from tests.support.fakes.bus import Bus
from tests.support.services.stores import PostgreSQL, sqlite_store
from tests.support.until import until
from zkdash.access.audit import AuditLog
from zkdash.access.service import AccessService
from zkdash.alerts.silences import Matchers, SilenceDraft
from zkdash.apps.topics import DISMISSALS_CHANGED
from zkdash.common.clock import now_ms
from zkdash.replicas import relay
from zkdash.replicas.relay import Relay
from zkdash.store import Store
from zkdash.timeline.service import EventService

HEARD = ("Event.recorded!", "Incident.changed!", "Silence.changed!", "Access.changed!", "Dismissals.changed!")


class Dash:
    """The services of a replica that are affected by other replicas."""

    async def start(self, url: str, name: str, *, records: bool) -> None:
        self.bus: Any = Bus(*HEARD)
        self.bus.clusters.names = lambda: ["a"]
        self.store = Store(url)
        await self.store.open()
        self.access = AccessService(self.bus, lambda: self.bus.config, self.store, AuditLog(self.store))
        await self.access.start()
        self.events = EventService(self.bus, self.store)
        self.alerts = self.bus.alert_service(self.store, self.events, (), may_send=lambda: True)
        await (self.events.start() if records else self.events.become_standby())
        await self.alerts.start(sends=records)
        replicas: Any = SimpleNamespace(id=name, is_active=records)
        self.relay = Relay(self.bus, self.store, replicas, self.events, self.alerts, self.access)
        await self.relay.start()

    async def stop(self) -> None:
        for part in (self.relay, self.alerts, self.events, self.access):
            await part.stop()
        await self.store.close()


@pytest.fixture
async def pair(postgresql: PostgreSQL, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[tuple[Dash, Dash]]:
    """The recording replica and another one."""
    # After a timeout, a relay would wait for POLL_INTERVAL_S.
    monkeypatch.setattr("zkdash.store.notices._TIMEOUT_S", patience_s())
    url = postgresql.new_database()
    first, other = Dash(), Dash()
    await first.start(url, "one", records=True)
    await other.start(url, "other", records=False)
    yield first, other
    await other.stop()
    await first.stop()


async def test_changes_reach_other_replicas_immediately(
    pair: tuple[Dash, Dash], monkeypatch: pytest.MonkeyPatch
) -> None:
    first, other = pair
    await until(lambda: first.relay._wakeup.resting and other.relay._wakeup.resting)
    monkeypatch.setattr(relay, "POLL_INTERVAL_S", 3600.0)  # so that only a notification can wake it
    first.relay._wakeup.wake()
    other.relay._wakeup.wake()
    await until(lambda: all(dash.relay._channel._connection and dash.relay._wakeup.resting for dash in pair))
    first.bus.observe(lost("a"))
    await until(lambda: other.bus.heard["Event.recorded!"] == first.bus.heard["Event.recorded!"] != [])
    await until(lambda: other.alerts.current.get("a").groups and other.bus.heard["Incident.changed!"])
    (incident,) = other.bus.heard["Incident.changed!"][:1]

    await other.alerts.actions.acknowledge(incident.id, "Ada")
    await until(lambda: [group.first.acknowledged_by for group in first.alerts.current.get("a").groups] == ["Ada"])
    silence = SilenceDraft(Matchers(clusters=("a",)), "maintenance", "Ada", ends_at=now_ms() + 3_600_000)
    await other.alerts.actions.add_silence(replace(silence, is_maintenance=True))
    await until(lambda: first.alerts.current.get("a").silence is not None)
    await until(lambda: all(each.alerts.current.get("a").maintenance_silences for each in (first, other)))

    session, secret = await first.access.sessions.begin("ada", (), "none", lifetime_s=3600.0)
    await other.access.sessions.cache_from_store(secret)
    await first.access.end([session])
    await until(lambda: other.access.sessions.find(secret) is None)
    await until(lambda: other.bus.heard["Access.changed!"])

    heard_before = len(first.bus.heard["Dismissals.changed!"])
    other.bus.publish(DISMISSALS_CHANGED)
    await until(lambda: len(first.bus.heard["Dismissals.changed!"]) > heard_before)


async def test_acknowledgements_and_silences_are_read_again_after_listening_was_interrupted(
    pair: tuple[Dash, Dash], monkeypatch: pytest.MonkeyPatch
) -> None:
    first, other = pair
    monkeypatch.setattr(relay, "POLL_INTERVAL_S", 0.1)
    first.bus.observe(lost("a"))
    await until(lambda: first.alerts.current.get("a").groups and other.alerts.current.get("a").groups)
    await other.relay.stop()
    incident = first.alerts.current.get("a").groups[0].first
    await first.alerts.actions.acknowledge(incident.id, "Ada")
    await other.relay.start()
    await until(lambda: other.alerts.current.get("a").groups[0].first.acknowledged_by == "Ada")


async def test_events_are_published_once_even_if_a_notice_was_missed(
    pair: tuple[Dash, Dash], monkeypatch: pytest.MonkeyPatch
) -> None:
    first, other = pair
    monkeypatch.setattr(relay, "POLL_INTERVAL_S", 0.1)
    with away(other.store):
        first.bus.observe(lost("a"))
        await until(lambda: len(first.bus.heard["Event.recorded!"]) == 1)
    await first.relay.stop()
    first.bus.observe(connected("a"))
    await until(lambda: len(other.bus.heard["Event.recorded!"]) == 2)
    assert other.bus.heard["Event.recorded!"] == first.bus.heard["Event.recorded!"]


async def test_silence_is_announced_although_it_changes_no_incident(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    channel = AsyncMock(spec=relay.NoticeChannel)
    monkeypatch.setattr(relay, "NoticeChannel", lambda *_: channel)
    channel.open.return_value = False
    dash = Dash()
    await dash.start(sqlite_store(tmp_path), "one", records=True)
    try:
        silence = SilenceDraft(Matchers(clusters=("a",)), "maintenance", "Ada", ends_at=now_ms() + 3_600_000)
        await dash.alerts.actions.add_silence(silence)
        await until(lambda: call("one Silence.changed!") in channel.send.await_args_list)
    finally:
        await dash.stop()
