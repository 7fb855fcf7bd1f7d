"""A replica that takes over records and sends each change of a rule once, however often it takes over."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from tests.support.fakes.inboxes import Inbox
from tests.support.fakes.shared_store import SharedStore
from tests.support.until import until
from tests.support.website.site import SERVER, running_site
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind
from zkdash.config.rules import RulesConfig
from zkdash.rules.rule import Evaluation
from zkdash.store import incidents

RULE = "disk-use"


class Replica:
    """A zkdash whose only rule is evaluated by the test."""

    def __init__(self, site, inbox):
        self.site = site
        self.platform = site.platform
        self.inbox = inbox
        self._evaluated_at = 0

    def set_delay(self, seconds):
        settings = replace(self.platform.config.rules.for_cluster("prod")[RULE], for_s=seconds)
        self.platform.config = replace(self.platform.config, rules=RulesConfig({RULE: settings}, {}))

    def see(self, *, is_full):
        self._evaluated_at = max(now_ms(), self._evaluated_at + 1)
        evaluations = {(RULE, SERVER): Evaluation(is_full, summary="the disk")}
        self.platform.server_rules.tracker.report("prod", evaluations, self._evaluated_at)

    async def read_log(self):
        """Return how the rule has changed according to the log, once everything is written."""
        await self.site.settled()
        return [event.cause for event in await self.platform.events.find(after=0) if event.kind is EventKind.RULE]

    async def wait_until_receiver_has(self, open_clusters):
        await until(lambda: self.inbox.open_clusters == open_clusters)
        await until(lambda: self.platform.alerts._sender.resting)

    async def stand_by(self):
        await self.platform.become_standby(flush_pending=True)

    async def take_over(self):
        await self.platform.become_active(was_standby=True)


@pytest.fixture
async def replica(tmp_path):
    inbox = Inbox()
    route = inbox.route(on=frozenset({RULE}), group_wait_s=0, group_interval_s=0)
    async with running_site(tmp_path, "prod", routes=(route,), features=()) as site:
        site.platform.events._store = SharedStore(site.platform.store)
        replica = Replica(site, inbox)
        replica.set_delay(0)
        yield replica


async def test_rule_that_resolves_while_the_firing_rules_are_read_is_resolved_once(replica, monkeypatch):
    """The database's response is as late as it can be: whatever doesn't wait for it has ended before."""
    replica.see(is_full=True)
    await replica.stand_by()
    store = replica.platform.store
    events = replica.platform.events
    read, start_recording = store.read, events.start_recording
    recording_starts = []

    def start_recording_as_task(**options):
        recording_starts.append(asyncio.create_task(start_recording(**options)))
        return recording_starts[-1]

    async def read_late(query, *args, **options):
        rows = await read(query, *args, **options)
        if query is incidents.find_active_conditions:
            await asyncio.gather(*recording_starts)
            replica.see(is_full=False)
        return rows

    with monkeypatch.context() as patch:
        patch.setattr(events, "start_recording", start_recording_as_task)
        patch.setattr(store, "read", read_late)
        await replica.take_over()
    assert await replica.read_log() == [Cause.FIRING, Cause.RESOLVED]

    replica.see(is_full=False)
    assert await replica.read_log() == [Cause.FIRING, Cause.RESOLVED]


async def test_rule_that_fired_at_the_other_replica_resolves_although_its_delay_has_not_passed_here(replica):
    replica.see(is_full=True)
    await replica.stand_by()
    replica.platform.server_rules.tracker.states_by_cluster.clear()  # as in a replica that started later
    replica.set_delay(60)
    replica.see(is_full=True)

    await replica.take_over()
    replica.see(is_full=False)

    assert await replica.read_log() == [Cause.FIRING, Cause.RESOLVED]


@pytest.mark.gate
async def test_each_takeover_records_and_sends_what_happened_in_standby(replica):
    for is_full, open_clusters in ((True, {"prod"}), (False, set())):
        await replica.stand_by()
        replica.see(is_full=is_full)
        await replica.take_over()
        replica.see(is_full=is_full)
        await replica.wait_until_receiver_has(open_clusters)

    assert await replica.read_log() == [Cause.FIRING, Cause.RESOLVED]
    assert len(replica.inbox.messages) == 2
