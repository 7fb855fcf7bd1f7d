"""A hook isn't run for a problem that is over, and its alert still reaches somebody."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from tests.support.builders.cluster_logs import always_together
from tests.support.builders.incidents import incident
from tests.support.builders.observations import T0, connected, lost
from tests.support.fakes.broken_store import away
from tests.support.fakes.clock import Clock
from tests.support.fakes.inboxes import Inbox
from tests.support.fakes.webhook import receiver, slow, status
from tests.support.services.alerting import alerting, route
from tests.support.services.logs import logged
from tests.support.services.past import to
from tests.support.services.stores import ONE_ENGINE
from tests.support.until import until
from zkdash.alerts import muting
from zkdash.alerts.deliveries import DeliveryKind, DeliveryState, new_delivery
from zkdash.alerts.hook_retries import Run, Situation, apply_failed_run, decide_run
from zkdash.alerts.hook_situations import _continues, read_situation
from zkdash.alerts.incidents import ClusterLookup, Incident
from zkdash.alerts.notifiers import SendResult
from zkdash.alerts.notifiers.command import CommandSettings
from zkdash.alerts.silences import Matchers, SilenceDraft
from zkdash.common.events import Cause, Severity
from zkdash.config.alerts import AlertConfig
from zkdash.store import schema

ON_LOST = frozenset({"LOST"})
ON_BOTH = frozenset({"LOST", "RECOVERED"})

LOSS = Incident(1, "a", "lost", "", Severity.CRITICAL, Cause.SESSION_TIMEOUT, "", T0, 1, T0)
OTHER_LOSS = replace(LOSS, id=2, cluster="b")
FIRING = Situation(firing=[LOSS], has_reached_somebody=True)
ACKNOWLEDGED = replace(FIRING, firing=[replace(LOSS, acknowledged_at=T0)])
SILENCED = replace(FIRING, silenced_ids={1})
OVER = Situation(is_over=True, has_reached_somebody=True)
OVER_AND_UNHEARD = Situation(is_over=True)

NEW = new_delivery(1, DeliveryKind.FIRING, "hook", "{}", T0)
REFUSED = replace(NEW, tries=1, retry_not_before=0)
RAN = replace(REFUSED, may_have_run=True)
KILLED = replace(RAN, retry_not_before=T0 + 1)
RESENT = replace(RAN, retry_not_before=None)


@pytest.mark.parametrize(
    ("delivery", "situation", "on", "run"),
    [
        (RAN, FIRING, ON_LOST, Run.NOW),
        (RAN, OVER, ON_LOST, Run.NEVER),
        (RAN, OVER_AND_UNHEARD, ON_BOTH, Run.NEVER),
        (RAN, OVER_AND_UNHEARD, ON_LOST, Run.NOW),
        (REFUSED, OVER, ON_BOTH, Run.NOW),
        (REFUSED, OVER, ON_LOST, Run.NEVER),
        (REFUSED, OVER_AND_UNHEARD, ON_LOST, Run.NOW),
        (NEW, OVER, ON_LOST, Run.NOW),
        (NEW, OVER, ON_BOTH, Run.NOW),
        (RAN, ACKNOWLEDGED, ON_LOST, Run.LATER),
        (REFUSED, ACKNOWLEDGED, ON_LOST, Run.NOW),
        (REFUSED, SILENCED, ON_LOST, Run.LATER),
        (RAN, replace(SILENCED, firing=[LOSS, OTHER_LOSS]), ON_LOST, Run.NOW),
        (KILLED, FIRING, ON_LOST, Run.LATER),
        (KILLED, OVER, ON_LOST, Run.NEVER),
        (KILLED, OVER_AND_UNHEARD, ON_LOST, Run.LATER),
        (replace(KILLED, retry_not_before=T0), FIRING, ON_LOST, Run.NOW),
        (replace(KILLED, retry_not_before=T0 + 3_600_000), FIRING, ON_LOST, Run.NOW),  # the clock was set back
        (RESENT, OVER, ON_LOST, Run.NOW),
        (RESENT, SILENCED, ON_LOST, Run.NOW),
    ],
)
def test_run_depends_on_the_last_attempts_and_the_alerts(delivery, situation, on, run):
    assert decide_run(delivery, to(on=on), situation, is_starting=False, now=T0) is run


class Script(CommandSettings):
    """A command that takes no time. `runs` has the kind of each, with "!" if it was marked as resolved."""

    def __init__(self, result):
        super().__init__(("script",), timeout_s=300)
        self.__dict__.update(results=[result], runs=[], titles=[])

    def route(self, on=ON_LOST):
        return AlertConfig("hook", "command", settings=self, on=on)

    async def send(self, delivery, message, now):
        self.runs.append(delivery.kind + "!" * bool(message.get("already_resolved")))
        self.titles.append(message["data"]["title"])
        if self.results[-1] is HANGS:
            await asyncio.Event().wait()
        return self.results[-1]


ACCEPTS = SendResult(0)
FAILS = SendResult(1, "exited with code 1", may_have_run=True)
DOES_NOTHING = SendResult(75, "exited with code 75")
TIMES_OUT = SendResult(error="timed out", may_have_run=True, was_killed=True)
HANGS = SendResult(error="never returned")
UNANSWERED = SendResult(error="no response within 10 s", may_have_run=True, is_unanswered=True)
UNAVAILABLE = SendResult(503, "HTTP 503")


@pytest.mark.parametrize(
    ("result", "pause_s"), [(TIMES_OUT, 60), (UNANSWERED, 60), (FAILS, 0), (DOES_NOTHING, 0), (UNAVAILABLE, 0)]
)
def test_only_a_run_that_did_not_finish_is_followed_by_a_pause(result, pause_s):
    delivery = apply_failed_run(REFUSED, result, T0)
    for seconds in (0, 59, 60):
        run = decide_run(delivery, to(on=ON_LOST), FIRING, is_starting=False, now=T0 + seconds * 1000)
        assert run is (Run.LATER if seconds < pause_s else Run.NOW)


async def wait(services, seconds):
    for _ in range(seconds // 5):
        await services.wait(5)


async def find_delivery(services):
    (delivery,) = [each for each in await services.alerts.deliveries() if each.route == "hook"]
    return delivery


@pytest.mark.gate
async def test_killed_script_waits_a_minute_and_is_spared_after_the_outage(store, caplog):
    script = Script(TIMES_OUT)
    async with alerting(store, Clock(), script.route(), Inbox().route()) as services:
        await services.observe(lost("a"))
        await wait(services, 55)
        assert script.runs == ["firing"]
        await wait(services, 10)
        assert script.runs == ["firing", "firing"]
        assert services.alerts.list_failing_routes() == ["hook"]

        await services.observe(connected("a"))
        await wait(services, 70)
        delivery = await find_delivery(services)
        assert (script.runs, delivery.state) == (["firing", "firing"], DeliveryState.DROPPED)
        assert services.alerts.list_failing_routes() == []
        assert delivery.last_error == "timed out"
        assert [each["route"] for each in logged(caplog, "A hook isn't retried.")] == ["hook"]

        await services.alerts.actions.resend(delivery.id, "Ann")
        await wait(services, 70)
        assert script.runs == ["firing", "firing", "firing!"]


@pytest.mark.gate
@ONE_ENGINE
async def test_script_that_did_nothing_is_spared_once_the_outage_is_over_and_known(store):
    script = Script(DOES_NOTHING)
    async with alerting(store, Clock(), script.route(), Inbox().route()) as services:
        await services.observe(lost("a"))
        await services.observe(connected("a"))
        await wait(services, 10)
        assert (await find_delivery(services)).is_spared_hook
        assert services.alerts.list_failing_routes() == []

    assert script.runs == ["firing"]


@pytest.mark.gate
@ONE_ENGINE
@pytest.mark.parametrize("result", [DOES_NOTHING, FAILS])
async def test_alert_that_may_have_reached_nobody_arrives_late_and_marked(store, result):
    script = Script(result)
    async with alerting(store, Clock(), script.route(), Inbox(status=500).route()) as services:
        await services.observe(lost("a"))
        await services.observe(connected("a"))
        script.results.append(ACCEPTS)
        await wait(services, 10)
        assert "already resolved" in (await find_delivery(services)).last_error

    assert script.runs == ["firing", "firing!"]


@pytest.mark.gate
@ONE_ENGINE
async def test_late_webhook_gets_the_header_with_the_same_body_and_id(store):
    async with receiver() as there, alerting(store, Clock(), route(there, on=ON_LOST)) as services:
        there.script.append(status(503))
        await services.observe(lost("a"))
        await services.observe(connected("a"))
        await services.wait(2)

    first, late = there.hits
    assert [hit.headers.get("zkdash-already-resolved") for hit in there.hits] == [None, "1"]
    assert (late.id, late.body) == (first.id, first.body)


@pytest.mark.gate
@ONE_ENGINE
async def test_retries_wait_during_a_silence_also_without_the_database(store):
    script = Script(FAILS)
    async with alerting(store, Clock(), script.route()) as services:
        await services.observe(lost("a"))
        ends_at = services.clock.at + 60_000
        await services.alerts.actions.add_silence(SilenceDraft(Matchers(("a",)), "repair", "Ann", ends_at=ends_at))
        await wait(services, 20)
        with away(store):
            await wait(services, 35)
            assert script.runs == ["firing"]
            script.results.append(ACCEPTS)
            await wait(services, 15)

    assert script.runs == ["firing", "firing"]


@pytest.mark.gate
@ONE_ENGINE
async def test_silence_that_only_mutes_another_route_does_not_pause_the_retries(store):
    script = Script(FAILS)
    async with alerting(store, Clock(), script.route(), Inbox().route("chat")) as services:
        await services.observe(lost("a"))
        delivery = await find_delivery(services)
        await store.write(mute_route, "chat")
        assert not (await store.read(read_situation, delivery, (), ClusterLookup())).silenced_ids
        await store.write(mute_route, "hook")
        assert (await store.read(read_situation, delivery, (), ClusterLookup())).silenced_ids


async def mute_route(connection, name):
    """As a silence does that covers only this route's paths of an ensemble."""
    table = schema.notifications
    await connection.execute(table.update().where(table.c.route == name).values(muted=muting.SILENCED))


@pytest.mark.gate
@ONE_ENGINE
@pytest.mark.parametrize(
    ("has_crashed", "wait_s", "has_recovered"), [(True, 350, True), (True, 350, False), (False, 50, False)]
)
async def test_script_is_given_its_timeout_only_if_it_may_outlive_zkdash(
    store, monkeypatch, has_crashed, wait_s, has_recovered
):
    script, chat, clock = Script(HANGS), Inbox(), Clock()
    async with alerting(store, clock, script.route(), chat.route()) as services:
        await services.record(lost("a", at=clock.at))
        await until(lambda: script.runs and services.bus.heard["Delivery.changed!"][-1].sent_at)
        if has_crashed:  # it saves nothing any more
            monkeypatch.setattr(services.alerts._sender._attempt_writer, "add", lambda _attempts: None)

    script.results.append(ACCEPTS)
    async with alerting(store, clock, script.route(), chat.route()) as services:
        await services.wait(wait_s)
        assert script.runs == ["firing"]
        if has_recovered:
            await services.observe(connected("a"))
        await wait(services, 15)

    assert script.runs == (["firing"] if has_recovered else ["firing", "firing"])


@pytest.mark.gate
@ONE_ENGINE
async def test_webhook_that_a_stop_has_cut_off_gets_a_minute_and_is_not_dropped(store):
    clock, finished = Clock(), asyncio.Event()
    async with receiver() as there:
        there.script.append(slow(finished))
        async with alerting(store, clock, route(there, on=ON_BOTH)) as services:
            await services.record(lost("a", at=clock.at))
            await until(lambda: there.hits)
        finished.set()

        async with alerting(store, clock, route(there, on=ON_BOTH)) as services:
            await services.wait(50)
            assert len(there.hits) == 1
            await services.observe(connected("a"))
            await wait(services, 15)

    assert there.hits[1].id == there.hits[0].id
    assert there.hits[1].headers["zkdash-already-resolved"] == "1"


@pytest.mark.gate
@ONE_ENGINE
async def test_reminder_waits_after_a_start_until_zkdash_knows_whether_the_outage_lasts(store):
    script, clock = Script(ACCEPTS), Clock()
    async with alerting(store, clock, script.route()) as services:
        await services.observe(lost("a"))

    clock.advance(5 * 3600)
    async with alerting(store, clock, script.route()) as services:
        await services.wait(2)
        await services.observe(connected("a"))
        await wait(services, 10)

    assert script.runs == ["firing", "repeat!"]


@ONE_ENGINE
async def test_test_is_attempted_once(store):
    script = Script(DOES_NOTHING)
    async with alerting(store, Clock(), script.route()) as services:
        await services.alerts.actions.send_test("hook", "Ann")
        await wait(services, 20)
        assert (script.runs, (await find_delivery(services)).state) == (["test"], DeliveryState.FAILED)


@pytest.mark.gate
@ONE_ENGINE
async def test_hanging_recovery_neither_passes_for_an_all_clear_nor_goes_before_the_next_outage(store):
    script = Script(ACCEPTS)
    async with alerting(store, Clock(), script.route(ON_BOTH)) as services:
        await services.observe(lost("a"))
        await services.wait(20)
        script.results.append(TIMES_OUT)
        await services.observe(connected("a"))
        services.has_lease = False  # so that both are due at the same time
        await services.observe(lost("a"))
        await services.wait(5)
        services.has_lease = True
        await services.wait(1)

    assert script.runs == ["firing", "resolved", "firing", "resolved"]
    assert script.titles[-1].startswith("Recurred")


@pytest.mark.gate
@ONE_ENGINE
async def test_new_outage_goes_before_the_retry_of_an_earlier_one(store):
    script = Script(DOES_NOTHING)
    async with alerting(store, Clock(), script.route()) as services:
        await services.observe(lost("a"))
        services.has_lease = False  # so that both are due at the same time
        await services.observe(connected("a"))
        await services.observe(lost("a"))
        await services.wait(5)
        script.results.append(ACCEPTS)
        services.has_lease = True
        await services.wait(1)

    assert script.runs == ["firing", "firing", "firing!"]


@pytest.mark.gate
@ONE_ENGINE
async def test_retried_recovery_waits_for_the_end_of_an_outage_that_the_script_does_not_get(store):
    script = Script(ACCEPTS)
    async with alerting(store, Clock(), script.route(ON_BOTH)) as services:
        await services.observe(lost("a"))
        script.results.append(FAILS)
        await services.observe(connected("a"))
        ends_at = services.clock.at + 60_000
        await services.alerts.actions.add_silence(SilenceDraft(Matchers(("a",)), "repair", "Ann", ends_at=ends_at))
        await services.observe(lost("a"))
        await wait(services, 20)
        assert script.runs == ["firing", "resolved"]

        script.results.append(ACCEPTS)
        await services.observe(connected("a"))
        await wait(services, 10)

    assert [title.partition(":")[0] for title in script.titles] == ["Critical", "Resolved", "Resolved"]


@pytest.mark.gate
@ONE_ENGINE
@pytest.mark.parametrize("on", [ON_LOST, frozenset({"LOST", "CRITICAL"})])
async def test_alert_that_a_lasting_one_has_replaced_is_not_marked_as_resolved(store, on):
    inbox = Inbox()
    async with alerting(store, Clock(), inbox.route(on=on)) as services:
        for inbox.status in (200, 200, 500):
            await services.observe(lost("a"))
            await wait(services, 10)
            await services.observe(connected("a"))
            await wait(services, 10)
        await services.observe(lost("a"))
        await wait(services, 60)
        inbox.status = 200
        await services.wait(300)
        replaced = [each.id for each in await services.alerts.incidents() if each.was_replaced]

    late = [each for each in inbox.messages if [one["id"] for one in each["data"]["incidents"]] == replaced]
    assert late[0]["data"]["kind"] == "firing"
    assert "already_resolved" not in late[0]


@pytest.mark.parametrize(("cluster", "goes_on"), [("neighbour", True), ("elsewhere", False)])
def test_replaced_alert_of_a_removed_path_goes_on_in_that_of_its_ensemble(cluster, goes_on):
    outage = replace(incident(1, T0, Severity.CRITICAL), rule="no-leader")
    later = replace(outage, id=2, cluster=cluster, opened_at=T0 + 30_000, follows_flapping=True)
    lookup = ClusterLookup(log=lambda: always_together("removed", "neighbour"))
    assert _continues(later, replace(outage, cluster="removed"), lookup) is goes_on
