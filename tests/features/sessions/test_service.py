"""Lost sessions are stored and announced once, whatever happens to zkdash meanwhile."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Callable
from dataclasses import replace
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from tests.support.builders.ending_sessions import ID, cons, dump, end_unclearly, mntr
from tests.support.fakes.admin_servers import word
from tests.support.fakes.clock import Clock
from tests.support.fakes.scripted_server import scripted_server
from tests.support.services.followed_sessions import T0, Ensemble, following
from tests.support.services.stores import ONE_ENGINE
from tests.support.until import until
from zkdash.common.events import Cause, Severity
from zkdash.config.access import AccessConfig, GrantConfig
from zkdash.demo import free_port
from zkdash.ensemble.facts import ServerConfig, parse_conf_settings
from zkdash.ensemble.samples import Sample, ServerRole
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.features.sessions.counter import Expiries
from zkdash.features.sessions.poller import SessionPoller
from zkdash.features.sessions.tracked_ensemble import MAX_POLL_INTERVAL_S
from zkdash.features.sessions.tracker import DumpGap
from zkdash.features.sessions.views import describe_losses_check
from zkdash.store import Store
from zkdash.zookeeper.admin import (
    Command,
    CommandAnswer,
    CommandError,
    CommandFailure,
    CommandTarget,
    FailureReason,
    Members,
    to_command_failure,
)
from zkdash.zookeeper.admin.pacing import CommandPacer
from zkdash.zookeeper.observer import Transaction, WriteKind, ZnodeWrite


async def test_loss_is_stored_at_once_and_announced_when_no_more_follow(store: Store) -> None:
    async with following(store) as ensemble:
        ensemble.expire(7)
        ensemble.service._ensemble_by_cluster["prod"].tracker.session_by_id[7].address = "10.0.3.14"
        await ensemble.tick()
        (loss,) = await ensemble.losses()
        (session,) = json.loads(loss["sessions"])
        assert loss["number"] == 1
        assert (session["session_id"], session["client"], session["paths"]) == ("0x7", "10.0.3.14", ["/ids/7"])
        assert ensemble.recorded == []
        ensemble.expire(8)
        await ensemble.tick()
        await ensemble.tick(70)
        assert [one.cause for one in ensemble.recorded] == [Cause.APPLICATION] * 2
        await ensemble.tick(70)
        assert len(ensemble.recorded) == 2
        assert len(ensemble.bus.heard["Sessions.lost!"]) >= 2


async def test_loss_while_zkdash_was_down_for_long_is_listed_once(store: Store) -> None:
    clock = Clock(T0)
    removed = (ZnodeWrite(WriteKind.DELETE, "/ids/7", ephemeral=True),)
    clock.advance(3600)
    missed = [Transaction(1, 7, T0, removed, 0, closed_by=0), Transaction(2, 5, clock.now(), (), 0, timeout=4003)]
    for _ in range(2):  # after a crash, zkdash may receive them again
        async with following(store, clock) as ensemble:
            ensemble.bus.PubSub.publish("Sessions.heard!", "prod", missed)
            followed = ensemble.service._ensemble_by_cluster["prod"]
            followed.tracker.add_answers([], clock.now())
            await ensemble.tick()
            (loss,) = await ensemble.losses()
            assert (loss["number"], loss["last"], loss["announced"]) == (1, T0, "not known")
            assert followed.loss_noticed_at_by_session == {}  # it doesn't count as a loss of the last minutes
            clock.advance(3600)


@ONE_ENGINE
async def test_sessions_of_zkdash_itself_are_not_reported(store: Store) -> None:
    async with following(store) as ensemble:
        followed = ensemble.service._ensemble_by_cluster["prod"]
        await ensemble.service._poller._poll_servers(followed, ())
        ensemble.expire(99)
        await ensemble.tick()
        assert await ensemble.losses() == []


@ONE_ENGINE
@pytest.mark.parametrize(("check_session_ids", "loss_count"), [([ID], 0), ([ID + 1], 1)], ids=["own", "a client's"])
async def test_session_of_a_check_is_not_reported_though_no_server_has_listed_it(
    store, monkeypatch, check_session_ids, loss_count
) -> None:
    dumps = iter([*(dump(second, 8) for second in range(12)), dump(12, None)])

    async def ask(target, command):
        return next(dumps) if command is Command.DUMP else replace(cons(4), body=b"\n")

    monkeypatch.setattr("zkdash.features.sessions.poller.ask", ask)
    monkeypatch.setattr(SessionPoller, "poll_forever", lambda *_: asyncio.Event().wait())
    async with following(store) as ensemble:
        followed = ensemble.service._ensemble_by_cluster["prod"]
        followed.container.members = Members((CommandTarget("zk1:2181", "127.0.0.1", 2181, "127.0.0.1"),))
        followed.container.connection.check_session_ids = check_session_ids
        samples = {"zk1:2181": Sample("prod", "zk1:2181", T0, ok=True, role=ServerRole.LEADER)}
        ensemble.bus.ensemble.latest = lambda _: SimpleNamespace(samples=samples, full_samples={}, server_configs={})
        for _ in range(13):
            await ensemble.service._poller._poll_servers(followed, ())
        await ensemble.tick(15)
        assert len(await ensemble.losses()) == loss_count


@ONE_ENGINE
async def test_busy_machine_does_not_delay_explanations(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("zkdash.features.sessions.loss_log.explain_as_rows", lambda *_: time.sleep(0.1) or [])
    async with following(store) as ensemble:
        ensemble.expire(7)
        await ensemble.tick()
        assert (
            ensemble.service._ensemble_by_cluster["prod"].next_explanation_allowed_at < time.monotonic() + 1
        )  # 5 s if it counted the waiting


@ONE_ENGINE
async def test_many_losses_do_not_delay_the_next_for_long(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("zkdash.features.sessions.loss_log._explain_and_measure_cpu_time", lambda *_: ([], 0.2))
    async with following(store) as ensemble:
        ensemble.expire(7)
        await ensemble.tick()
        assert ensemble.service._ensemble_by_cluster["prod"].next_explanation_allowed_at < time.monotonic() + 3


@ONE_ENGINE
async def test_losses_are_explained_as_often_as_servers_are_asked(
    store: Store, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("zkdash.features.sessions.loss_log._explain_and_measure_cpu_time", lambda *_: ([], 0.2))
    async with following(store) as ensemble:
        followed = ensemble.service._ensemble_by_cluster["prod"]
        await until(lambda: followed.poll_interval_s < MAX_POLL_INTERVAL_S, what="the servers to be asked")
        ensemble.expire(7)
        await ensemble.tick()
        assert followed.next_explanation_allowed_at <= time.monotonic() + followed.poll_interval_s


@ONE_ENGINE
async def test_closed_sessions_are_no_losses(store: Store) -> None:
    async with following(store) as ensemble:
        ensemble.send(7, timeout=6000)
        ensemble.clock.advance(20)
        ensemble.send(7, closed_by=3)
        await ensemble.tick(10)
        assert await ensemble.losses() == []


async def test_reason_is_final_after_two_minutes(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    async with following(store) as ensemble:
        ensemble.expire(7)
        await ensemble.tick()
        ensemble.expire(8)
        await ensemble.tick()
        before = await ensemble.losses()
        assert len(before) == 2
        row = {**before[0], "sentence": "A network was cut off"}
        del row["id"], row["announced"], row["number"]
        monkeypatch.setattr("zkdash.features.sessions.loss_log.explain_as_rows", lambda *_: [(row, {7, 8})])
        ensemble.clock.advance(200)
        ensemble.service._ensemble_by_cluster["prod"].tracker.last_loss_noticed_at = ensemble.clock.now()
        await ensemble.tick()
        assert [loss["sentence"] for loss in await ensemble.losses()] == [loss["sentence"] for loss in before]


async def test_loss_that_is_split_when_its_reason_becomes_final_keeps_all_sessions(
    store: Store, monkeypatch: pytest.MonkeyPatch
) -> None:
    """At first, an election seemed to be the reason. A minute later, none of the clients is back."""
    async with following(store) as ensemble:
        ensemble.send(7, timeout=6000)
        ensemble.send(8, timeout=6000)
        ensemble.clock.advance(20)
        ensemble.send(7, closed_by=0)
        ensemble.send(8, closed_by=0)
        await ensemble.tick()
        (together,) = await ensemble.losses()
        row = {name: together[name] for name in together.keys() - {"id", "announced", "number"}}
        rows = [({**row, "sentence": f"client {id} ended"}, {id}) for id in (7, 8)]
        monkeypatch.setattr(
            "zkdash.features.sessions.loss_log.explain_as_rows", lambda *_: [(dict(row), ids) for row, ids in rows]
        )
        await ensemble.tick(66)
        losses = await ensemble.losses()
        assert {(loss["sentence"], loss["number"]) for loss in losses} == {("client 7 ended", 1), ("client 8 ended", 1)}


async def test_return_of_a_client_is_shown_soon(store: Store) -> None:
    async with following(store) as ensemble:
        tracker = ensemble.service._ensemble_by_cluster["prod"].tracker
        ensemble.send(7, timeout=6000)
        tracker.session_by_id[7].address = "10.0.3.14"
        ensemble.clock.advance(20)
        ensemble.send(7, closed_by=0)
        await ensemble.tick()
        await ensemble.tick(10)
        ensemble.clock.advance(2)
        ensemble.send(ID, timeout=6000)
        tracker.add_answers([cons(4)], back := ensemble.clock.now())
        await ensemble.tick(5)
        (loss,) = await ensemble.losses()
        assert [session["back"] for session in json.loads(loss["sessions"])] == [back]


async def test_another_cause_is_announced_as_a_correction(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    async with following(store) as ensemble:
        ensemble.expire(7)
        await ensemble.tick()
        await ensemble.tick(61)
        (before,) = await ensemble.losses()
        row = {name: before[name] for name in before.keys() - {"id", "announced", "number"}}
        rows = [({**row, "kind": "server", "sentence": "zk2 was down", "evidence": "[]"}, {7})]
        monkeypatch.setattr("zkdash.features.sessions.loss_log.explain_as_rows", lambda *_: rows)
        await ensemble.tick(5)
        first, second = (event.reason for event in ensemble.recorded if event.subject == "sessions")
        assert (first.startswith(before["sentence"]), second) == (True, "Correction: zk2 was down")


async def test_reason_is_final_after_the_first_minute(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    async with following(store) as ensemble:
        ensemble.expire(7)
        await ensemble.tick()
        await ensemble.tick(66)
        (before,) = await ensemble.losses()
        row = {name: before[name] for name in before.keys() - {"id", "announced", "number"}}
        rows = [({**row, "evidence": '["1 other session was affected."]'}, {7})]
        monkeypatch.setattr("zkdash.features.sessions.loss_log.explain_as_rows", lambda *_: rows)
        ensemble.service._ensemble_by_cluster["prod"].tracker.last_loss_noticed_at = ensemble.clock.now()
        await ensemble.tick(3)
        assert [loss["evidence"] for loss in await ensemble.losses()] == [before["evidence"]]


@pytest.mark.parametrize("is_announced", [False, True])
async def test_loss_that_turns_out_wrong_is_withdrawn(store: Store, is_announced: bool) -> None:
    async with following(store) as ensemble:
        followed = ensemble.service._ensemble_by_cluster["prod"]
        for session in (7, 8, 9):
            ensemble.send(session, timeout=6000)
        ensemble.clock.advance(20)
        for session in (7, 8, 9):
            ensemble.send(session, closed_by=0)
        await ensemble.tick()
        await ensemble.tick(7 if not is_announced else 66)
        followed.final_loss_ids.clear()
        for still_open, numbers in (((7,), [2]), ((7, 8, 9), [])):
            for session in still_open:
                followed.tracker.session_by_id[session].ended_at = followed.tracker.session_by_id[
                    session
                ].has_expired = None
            followed.tracker.last_loss_noticed_at = ensemble.clock.now()
            await ensemble.tick(3)
            assert [loss["number"] for loss in await ensemble.losses()] == numbers
            assert len(followed.loss_noticed_at_by_session) == sum(numbers)
        told = [one.reason.partition(".")[0] for one in ensemble.recorded]
        expected = ["3 clients lost their sessions", "2 clients lost their sessions"]
        assert told == ([*expected, "2 sessions reported as expired turned out to be alive"] if is_announced else [])


@ONE_ENGINE
@pytest.mark.parametrize(("metrics", "expired"), [({"stale_sessions_expired": 7.0}, True), ({}, None)])
async def test_leader_is_asked_at_once_whether_a_session_has_expired(
    store: Store, monkeypatch: pytest.MonkeyPatch, metrics: dict[str, float], expired: bool | None
) -> None:
    """Only a leader that has the counter is asked, and only until it has answered."""
    asked: list[Command] = []

    async def ask(target: CommandTarget, command: Command) -> CommandAnswer:
        asked.append(command)
        nobody = replace(cons(4, target.name), body=b"\n\n")
        return {Command.CONS: nobody, Command.DUMP: dump(3, None), Command.MNTR: mntr(3.1, 8)}[command]

    monkeypatch.setattr("zkdash.features.sessions.poller.ask", ask)
    async with following(store) as ensemble:
        followed = ensemble.service._ensemble_by_cluster["prod"]
        followed.container.members = Members((CommandTarget("zk1:2181", "127.0.0.1", 2181, "127.0.0.1"),))
        samples = {"zk1:2181": Sample("prod", "zk1:2181", T0, ok=True, role=ServerRole.LEADER, metrics=metrics)}
        ensemble.bus.ensemble.latest = lambda _: SimpleNamespace(
            samples=samples, full_samples=samples, server_configs={}
        )
        followed.tracker.tick_ms = 500
        followed.tracker.note_expiry_counter("zk1:2181", 7, T0)
        end_unclearly(followed.tracker, ID, 0)
        for _ in range(2):
            await ensemble.service._poller._poll_servers(followed, ())
        assert followed.tracker.session_by_id[ID].has_expired is expired
        assert asked.count(Command.MNTR) == len(metrics)


@ONE_ENGINE
async def test_session_that_ends_while_no_server_is_serving_may_have_been_closed(store: Store) -> None:
    async with following(store) as ensemble:
        followed = ensemble.service._ensemble_by_cluster["prod"]
        followed.tracker.tick_ms = 500
        followed.tracker.add_answers([cons(4), dump(0, 6)], T0)
        samples = {"zk1:2181": Sample("prod", "zk1:2181", T0, ok=False, role=ServerRole.LOOKING)}
        ensemble.bus.ensemble.latest = lambda _: SimpleNamespace(samples=samples, full_samples={}, server_configs={})
        await ensemble.service._poller._poll_servers(followed, ())
        followed.tracker.add_answers([dump(9, None), dump(10, None)], T0)
        assert followed.tracker.session_by_id[ID].ended_at is not None
        assert followed.tracker.session_by_id[ID].has_expired is None


@ONE_ENGINE
async def test_only_the_leader_of_the_newest_epoch_is_asked(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    asked: list[str] = []

    async def ask(target: CommandTarget, command: Command) -> CommandAnswer:
        asked.extend([target.name] if command is Command.DUMP else [])
        return cons(4, target.name) if command is Command.CONS else dump(len(asked), 8 + len(asked))

    monkeypatch.setattr("zkdash.features.sessions.poller.ask", ask)
    async with following(store) as ensemble:
        followed = ensemble.service._ensemble_by_cluster["prod"]
        followed.container.members = Members(
            tuple(CommandTarget(name, "127.0.0.1", 2181, "127.0.0.1") for name in ("zk1", "zk2"))
        )
        samples = {
            name: Sample("prod", name, T0, ok=True, role=ServerRole.LEADER, zxid=epoch << 32)
            for name, epoch in (("zk2", 6), ("zk1", 5))  # zk1 was frozen, and doesn't know about the election yet
        }
        ensemble.bus.ensemble.latest = lambda _: SimpleNamespace(samples=samples, full_samples={}, server_configs={})
        await ensemble.service._poller._poll_servers(followed, ())
        assert asked == ["zk2"]


@ONE_ENGINE
async def test_leader_behind_a_load_balancer_is_found(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each request reaches another server, and the followers' answers have no times."""
    asked: list[Command] = []

    async def ask(_: object, command: Command) -> CommandAnswer:
        asked.append(command)
        is_leader = asked.count(Command.DUMP) % 3 == 2
        number = (asked.count(Command.DUMP) - 1) // 3
        return (
            cons(4, "lb")
            if command is Command.CONS
            else dump(2 * number, 8 if number < 5 else None)
            if is_leader
            else replace(dump(0, None), body=b"")
        )

    monkeypatch.setattr("zkdash.features.sessions.poller.ask", ask)
    async with following(store) as ensemble:
        followed = ensemble.service._ensemble_by_cluster["prod"]
        followed.container.members = Members((CommandTarget("lb", "127.0.0.1", 2181, "127.0.0.1"),))
        sample = Sample("prod", "lb", T0, ok=True, role=ServerRole.LOAD_BALANCER)
        ensemble.bus.ensemble.latest = lambda _: SimpleNamespace(
            samples={"lb": sample}, full_samples={}, server_configs={}
        )
        for _ in range(6):
            await ensemble.service._poller._poll_servers(followed, ())
        assert followed.tracker.session_by_id[ID].has_expired


async def test_restart_neither_repeats_nor_forgets_a_loss(store: Store) -> None:
    clock = Clock(T0)
    async with following(store, clock) as ensemble:
        ensemble.expire(7)
        await ensemble.tick()
        assert ensemble.recorded == []
    async with following(store, clock) as ensemble:
        ensemble.send(7, closed_by=0)  # the leader sends what followed the last recorded transaction
        await ensemble.tick()
        await ensemble.tick(130)
        assert len(await ensemble.losses()) == 1
        assert len(ensemble.recorded) == 1


async def test_restart_loads_only_the_recent_losses(store: Store) -> None:
    clock = Clock(T0)
    async with following(store, clock) as ensemble:
        for session in (7, 8):
            await ensemble.tick(3600)
            ensemble.expire(session)
            await ensemble.tick(130)
        newer, _older = await ensemble.losses()

    async with following(store, clock) as ensemble:
        ensemble.expire(9)
        await ensemble.tick()

        assert min(ensemble.service._ensemble_by_cluster["prod"].stored_losses) == newer["id"]


async def test_rule_fires_with_the_newest_reason_and_resolves(store: Store) -> None:
    async with following(store) as ensemble:
        for session in range(11):
            ensemble.send(session, timeout=6000)
        ensemble.clock.advance(20)
        for session in range(11):
            ensemble.send(session, closed_by=0)
        for _ in range(5):
            await ensemble.tick(1)
        (fired,) = [one for one in ensemble.recorded if one.rule]
        assert (fired.rule, fired.cause) == ("sessions-lost", Cause.FIRING)
        assert fired.reason.startswith("11 clients lost their sessions. Cause unknown (limit 10)")
        for _ in range(5):
            await ensemble.tick(100)
        assert [one.cause for one in ensemble.recorded if one.rule] == [Cause.FIRING, Cause.RESOLVED]


@ONE_ENGINE
async def test_rule_counts_all_losses_if_there_are_several(store: Store) -> None:
    async with following(store) as ensemble:
        for first, number in ((0, 2), (100, 11)):
            for session in range(first, first + number):
                ensemble.send(session, timeout=6000)
            ensemble.clock.advance(40)
            for session in range(first, first + number):
                ensemble.send(session, closed_by=0)
        for _ in range(5):
            await ensemble.tick(1)
        (fired,) = [one for one in ensemble.recorded if one.rule]
        assert fired.reason.startswith(
            "11 clients lost their sessions. Cause unknown. 13 clients lost their sessions in 5 minutes (limit 10)"
        )


@ONE_ENGINE
async def test_silent_clients_are_reported_before_they_lose_their_sessions(store: Store) -> None:
    async with following(store) as ensemble:
        tracker = ensemble.service._ensemble_by_cluster["prod"].tracker
        tracker.add_answers([cons(4)], T0)
        tracker.silence_ms_by_session_id = dict.fromkeys([*tracker.session_by_id, *range(40)], 3300)
        for _ in range(5):
            await ensemble.tick(1)
        (fired,) = ensemble.recorded
        assert fired.rule == "sessions-silent"
        assert "41 clients have been unresponsive for up to 3 s of a 6 s session timeout" in fired.reason


@ONE_ENGINE
async def test_clients_that_have_yet_to_return_after_an_outage_are_not_reported(store: Store) -> None:
    async with following(store) as ensemble:
        tracker = ensemble.service._ensemble_by_cluster["prod"].tracker
        tracker.add_answers([cons(4)], T0)
        tracker.session_by_id.update({id: replace(tracker.session_by_id[ID], id=id) for id in range(40)})
        for silent_ms, causes in ((75_000, []), (3300, [Cause.FIRING]), (75_000, [Cause.FIRING, Cause.RESOLVED])):
            tracker.silence_ms_by_session_id = dict.fromkeys(tracker.session_by_id, silent_ms)
            for _ in range(5):
                await ensemble.tick(15)
            assert [one.cause for one in ensemble.recorded] == causes


async def test_events_name_no_client_if_some_people_may_not_see_clients(store: Store) -> None:
    access = AccessConfig(grants=(GrantConfig("team", paths=("/team",), clusters=("*",)),))
    async with following(store, access=access) as ensemble:
        ensemble.expire(7)
        ensemble.service._ensemble_by_cluster["prod"].tracker.session_by_id[7].address = "10.0.3.14"
        await ensemble.tick()
        await ensemble.tick(130)
        assert [one.reason for one in ensemble.recorded] == ["1 session expired"]


async def test_two_commits_at_once_are_not_started(store: Store) -> None:
    async with following(store) as ensemble:
        ensemble.expire(7)
        for _ in range(3):
            ensemble.bus.PubSub.publish("Application.tick!")
        assert len(ensemble.service._ensemble_by_cluster["prod"].tasks) == 2
        await asyncio.sleep(0)
        await ensemble.tick()
        assert len(await ensemble.losses()) == 1


@pytest.mark.gate
async def test_firing_rule_is_kept_after_a_restart_until_the_losses_are_known(store: Store) -> None:
    async with following(store, firing=(("prod", "sessions-lost", "", Severity.WARNING, T0 - 60_000),)) as ensemble:
        for _ in range(5):
            await ensemble.tick(1)
        assert ensemble.recorded == []
        for _ in range(5):
            await ensemble.tick(100)
        assert [one.cause for one in ensemble.recorded] == [Cause.RESOLVED]


@ONE_ENGINE
async def test_servers_list_their_connections_only_if_these_may_have_changed(
    store: Store, monkeypatch: pytest.MonkeyPatch
) -> None:
    asked: list[Command] = []

    async def ask(_: object, command: Command) -> CommandAnswer:
        asked.append(command)
        return cons(4, "zk1") if command is Command.CONS else dump(len(asked), 8 + len(asked))

    monkeypatch.setattr("zkdash.features.sessions.poller.ask", ask)
    async with following(store) as ensemble:
        service, followed = ensemble.service, ensemble.service._ensemble_by_cluster["prod"]
        followed.container.members = Members((CommandTarget("zk1", "127.0.0.1", 2181, "127.0.0.1"),))
        for number, expected in ((5, True), (5, True), (5, False), (5, False), (4, True), (4, False)):
            sample = Sample(
                "prod", "zk1", T0, ok=True, role=ServerRole.LEADER, metrics={"num_alive_connections": number}
            )
            ensemble.bus.ensemble.latest = lambda _, sample=sample: SimpleNamespace(
                samples={"zk1": sample}, full_samples={}, server_configs={}
            )
            asked.clear()
            await service._poller._poll_servers(followed, ())
            assert asked == [*([Command.CONS] if expected else []), Command.DUMP]
        for timeout, expected in ((3000, True), (4000, False)):  # probes are too rare for the first one
            followed.tracker.session_by_id[ID].timeout_ms = timeout
            asked.clear()
            await service._poller._poll_servers(followed, ())
            assert (Command.CONS in asked) is expected
        followed.tracker.note_no_leader(are_others_serving=True)
        asked.clear()
        await service._poller._poll_servers(followed, ())
        assert asked == [Command.CONS, Command.DUMP]


@ONE_ENGINE
@pytest.mark.parametrize(("answers_probes", "expired"), [(True, None), (False, True)])
async def test_clients_can_close_sessions_while_the_leader_is_only_slow_to_list_them(
    store: Store, monkeypatch: pytest.MonkeyPatch, answers_probes: bool, expired: bool | None
) -> None:
    silent = CommandFailure("zk1", Command.DUMP, FailureReason.SILENT, "no complete answer within 2 s")
    answers = iter([dump(0, 6), silent, dump(9, None), dump(14, None)])

    async def ask(_: object, command: Command) -> CommandAnswer | CommandFailure:
        return cons(4, "zk1") if command is Command.CONS else next(answers)

    monkeypatch.setattr("zkdash.features.sessions.poller.ask", ask)
    async with following(store) as ensemble:
        service, followed = ensemble.service, ensemble.service._ensemble_by_cluster["prod"]
        followed.container.members = Members((CommandTarget("zk1", "127.0.0.1", 2181, "127.0.0.1"),))
        sample = Sample("prod", "zk1", T0 + answers_probes, ok=True, role=ServerRole.LEADER)
        ensemble.bus.ensemble.latest = lambda _: SimpleNamespace(
            samples={"zk1": sample}, full_samples={}, server_configs={}
        )
        for _ in range(4):
            await service._poller._poll_servers(followed, ())
        assert followed.tracker.session_by_id[ID].ended_at is not None
        assert followed.tracker.session_by_id[ID].has_expired is expired


TARGET = CommandTarget("zk1:2181", "127.0.0.1", 2181, "127.0.0.1")
NOT_ALLOWED = CommandError(FailureReason.NOT_ALLOWED, "not allowed")


class Leader:
    """A standalone server with a counter of expired sessions. `reply` answers the commands, which are in `asked`."""

    def __init__(self, ensemble: Ensemble, monkeypatch: pytest.MonkeyPatch, version: str = "3.8.4") -> None:
        self._ensemble = ensemble
        self._version = version
        self.followed = ensemble.service._ensemble_by_cluster["prod"]
        self.followed.container.members = Members((TARGET,))
        for task in self.followed.tasks:
            task.cancel()  # the test decides when it's asked
        self.followed.tasks = {asyncio.create_task(asyncio.sleep(3600))}
        self.asked: list[Command] = []
        self.reply: Callable[[Command], CommandAnswer | CommandFailure] = refuse
        monkeypatch.setattr("zkdash.features.sessions.poller.ask", self._ask)

    async def _ask(self, _: object, command: Command) -> CommandAnswer | CommandFailure:
        self.asked.append(command)
        return self.reply(command)

    async def run(self, seconds: int = 5, *, expired: int = 0, ephemerals: int = 0, ok: bool = True) -> None:
        """Let time pass, probe the server, and ask it once."""
        ensemble = self._ensemble
        ensemble.clock.advance(seconds)
        metrics = {"stale_sessions_expired": expired, "ephemerals_count": ephemerals}
        sample = Sample("prod", "zk1:2181", ensemble.clock.now(), ok, None, ServerRole.STANDALONE, self._version)
        samples = {"zk1:2181": replace(sample, metrics=metrics)}
        ensemble.bus.ensemble.latest = lambda _: SimpleNamespace(
            samples=samples, full_samples=samples, server_configs={}
        )
        await ensemble.service._poller._poll_servers(self.followed, ())
        await ensemble.tick()


def refuse(command: Command) -> CommandFailure:
    return to_command_failure(TARGET, command, [NOT_ALLOWED])


def answer_late(command: Command) -> CommandFailure:
    return to_command_failure(TARGET, command, [CommandError(FailureReason.SILENT, "late"), NOT_ALLOWED])


def list_one_client(command: Command) -> CommandAnswer:
    return cons(4, "zk1:2181") if command is Command.CONS else dump(0, 8)


@ONE_ENGINE
async def test_only_servers_that_refuse_to_list_connections_are_asked_less_often(store: Store) -> None:
    refusal = word(b"cons is not executed because it is not in the whitelist.\n")
    async with following(store) as ensemble, scripted_server(refusal) as server:
        followed = ensemble.service._ensemble_by_cluster["prod"]
        ensemble.bus.ensemble.latest = lambda _: SimpleNamespace(
            samples={"zk1": Sample("prod", "zk1", T0, ok=True)}, full_samples={}, server_configs={}
        )
        for port, may_send in ((server.port, False), (free_port(), True)):  # nobody listens at the second one
            followed.container.members = Members((CommandTarget("zk1", "127.0.0.1", port, "127.0.0.1"),))
            for _ in range(2):
                ensemble.clock.advance(120)
                await ensemble.service._poller._poll_servers(followed, ())
            assert followed.coverage.may_send("zk1", Command.CONS, ensemble.clock.now() + 59_000) is may_send


@ONE_ENGINE
@pytest.mark.parametrize("failure", [answer_late, refuse])
async def test_one_failed_answer_delays_nothing(store: Store, monkeypatch: pytest.MonkeyPatch, failure: Any) -> None:
    """AdminServer was slow or unreachable once, and the four-letter word isn't allowed."""
    async with following(store, is_listed=False) as ensemble:
        leader = Leader(ensemble, monkeypatch)
        for leader.reply in (list_one_client, failure, list_one_client):
            await leader.run()
            assert leader.followed.coverage.visibility.checked_since == T0 + 5000
        assert leader.asked.count(Command.DUMP) == 3
        assert leader.followed.tracker._leader_resumed_at == 0, "the leader wasn't taken for frozen"


@ONE_ENGINE
async def test_pacer_learns_which_servers_answer(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    async with following(store, is_listed=False) as ensemble:
        leader = Leader(ensemble, monkeypatch)
        leader.followed.pacer = Mock(wraps=leader.followed.pacer)
        for ok, servers in ((True, {"zk1:2181"}), (False, set())):
            await leader.run(ok=ok)
            leader.followed.pacer.note_answering_servers.assert_called_with(servers)


@pytest.mark.parametrize(
    ("kind", "received_bytes", "is_frozen"),
    [
        (FailureReason.SILENT, 0, True),
        (FailureReason.SILENT, 30_000_000, False),
        (FailureReason.NONSENSE, 0, False),
        (FailureReason.NOT_ALLOWED, 0, False),
    ],
)
def test_leader_that_has_sent_anything_is_not_frozen(kind: FailureReason, received_bytes: int, is_frozen: bool) -> None:
    poller, ensemble = Mock(), Mock()
    poller._ensemble_service.latest.return_value = None
    failure = to_command_failure(TARGET, Command.DUMP, [CommandError(kind, "")], received_bytes)

    SessionPoller._note_failed_dump(poller, ensemble, failure, T0)

    assert ensemble.tracker.note_no_leader.called is is_frozen


@pytest.mark.parametrize(
    ("kind", "problem"), [(FailureReason.TOO_LARGE, "is too large"), (FailureReason.SILENT, "takes too long")]
)
async def test_pause_after_a_cut_off_dump_is_not_checked_but_counted_once(
    store: Store, monkeypatch: pytest.MonkeyPatch, kind: FailureReason, problem: str
) -> None:
    cut_off = to_command_failure(TARGET, Command.DUMP, [CommandError(kind, ""), NOT_ALLOWED], 30_000_000)
    async with following(store, is_listed=False) as ensemble:
        leader = Leader(ensemble, monkeypatch)
        leader.followed.pacer = CommandPacer(lambda: ensemble.clock.now() / 1000)
        leader.reply = list_one_client
        await leader.run()

        leader.reply = lambda command: cut_off if command is Command.DUMP else list_one_client(command)
        for _ in range(6):
            await leader.run(15, expired=4 if Command.DUMP in leader.asked[2:] else 0)
        sight = leader.followed.coverage.visibility
        assert leader.asked.count(Command.DUMP) == 2
        assert (sight.checked_since, sight.losses_check.missing_words) == (None, ())
        assert sight.losses_check.reason == f"the response to dump from zk1:2181 {problem}"
        assert sight.addresses_check.reason == ""

        leader.reply = list_one_client
        await leader.run(30, expired=4)
        assert leader.followed.coverage.visibility.checked_since == ensemble.clock.now()
        assert [loss["number"] for loss in await ensemble.losses()] == [4]
        assert leader.followed.tracker._leader_resumed_at == 0, "the leader wasn't taken for frozen"


async def test_counter_shows_losses_where_sessions_are_not_listed(
    store: Store, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with following(store, is_listed=False) as ensemble:
        leader = Leader(ensemble, monkeypatch)
        for expired in (500, 507, 512, 512, 512, 512):
            await leader.run(expired=expired, ephemerals=12)

        sentence = "12 sessions expired on zk1:2181; clients unknown because dump wasn't whitelisted"
        assert [(loss["number"], loss["sentence"]) for loss in await ensemble.losses()] == [(12, sentence)]
        assert {(one.rule, one.reason.partition(" (")[0]) for one in ensemble.recorded} == {
            ("sessions-lost", "12 sessions expired in 5 minutes, all unidentified"),
            ("", sentence),
        }
        sight = leader.followed.coverage.visibility
        assert (sight.has_only_counts, sight.checked_since) == (True, None)
        assert (sight.losses_check.missing_words, sight.addresses_check.missing_words) == (("dump",), ("cons",))
        assert describe_losses_check(sight).reason.endswith(", so zkdash only counts expirations")


async def test_counted_sessions_are_not_called_clients_beside_a_listed_one(store: Store) -> None:
    async with following(store) as ensemble:
        ensemble.send(100, timeout=6000)
        ensemble.clock.advance(40)
        now = ensemble.clock.now()
        counted = Expiries(server="zk1:2181", session_count=10, since=now - 15_000, until=now, seem_harmless=False)
        ensemble.service._ensemble_by_cluster["prod"].unstored_expiries.append(counted)
        ensemble.send(100, closed_by=0)
        for _ in range(12):
            await ensemble.tick(1)

        (fired,) = (one for one in ensemble.recorded if one.rule)
        start = "11 sessions expired in 5 minutes, including 10 unidentified. Latest known cause: "
        assert fired.reason.startswith(start)
        assert "clients" not in fired.reason


async def test_counter_adds_nothing_where_sessions_are_listed(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    async with following(store, is_listed=False) as ensemble:
        leader = Leader(ensemble, monkeypatch)
        leader.reply = list_one_client
        for expired in (0, 12, 24):
            await leader.run(expired=expired)
        assert await ensemble.losses() == []

        leader.reply = refuse
        for _ in range(20):
            await leader.run(expired=27)
        assert [loss["number"] for loss in await ensemble.losses()] == [3]


@pytest.mark.gate
async def test_counted_health_checks_alert_nobody_but_hide_no_burst(
    store: Store, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with following(store, is_listed=False) as ensemble:
        leader = Leader(ensemble, monkeypatch)
        for interval in range(25):
            await leader.run(15, expired=interval * 3 // 2, ephemerals=7)
        assert not [one for one in ensemble.recorded if one.rule]
        assert {loss["kind"]: loss["number"] for loss in await ensemble.losses()} == {"not known": 3, "not closed": 33}

        for _ in range(6):
            await leader.run(expired=50, ephemerals=7)
        assert [one.rule for one in ensemble.recorded if one.rule] == ["sessions-lost"]


@ONE_ENGINE
async def test_keeper_is_never_asked_for_sessions(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    async with following(store, is_listed=False) as ensemble:
        leader = Leader(ensemble, monkeypatch, version="24.8.4.13")
        await leader.run()
        sight = leader.followed.coverage.visibility
        assert (leader.asked, sight.checked_since, sight.losses_check.missing_words) == ([], None, ())
        assert sight.losses_check.reason.startswith("ClickHouse Keeper")


@ONE_ENGINE
async def test_nothing_is_checked_or_resolved_while_no_server_answers(
    store: Store, monkeypatch: pytest.MonkeyPatch
) -> None:
    firing = (("prod", "sessions-lost", "", Severity.WARNING, T0 - 60_000),)
    async with following(store, firing=firing) as ensemble:
        leader = Leader(ensemble, monkeypatch)
        for _ in range(10):
            await leader.run(100, ok=False)
        sight = leader.followed.coverage.visibility
        assert (sight.losses_check.reason, sight.losses_check.since) == (
            "no server is reporting its sessions",
            T0 + 100_000,
        )
        assert ensemble.recorded == []

        leader.reply = list_one_client
        await leader.run()
        assert leader.followed.coverage.visibility.checked_since == ensemble.clock.now()


@ONE_ENGINE
async def test_observer_needs_no_list_of_sessions(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    async with following(store, is_listed=False) as ensemble:
        leader = Leader(ensemble, monkeypatch)
        for expired in (0, 12):
            ensemble.bus.PubSub.publish("Sessions.heard!", "prod", ())
            await leader.run(expired=expired)
        assert leader.followed.coverage.visibility.checked_since == T0 + 5000
        assert await ensemble.losses() == []

        await leader.run(15, expired=12)
        assert leader.followed.coverage.visibility.checked_since is None, "it doesn't listen any more"


@pytest.mark.gate
async def test_harmless_sessions_are_one_row_without_an_event(store: Store) -> None:
    async with following(store) as ensemble:
        for session in range(1, 31):
            opened = Transaction(2 * session, session, ensemble.clock.now(), (), 0, timeout=30_000)
            ensemble.bus.PubSub.publish("Sessions.heard!", "prod", [opened])
            ensemble.clock.advance(32)
            expired = Transaction(2 * session + 1, session, ensemble.clock.now(), (), 0, closed_by=0)
            ensemble.bus.PubSub.publish("Sessions.heard!", "prod", [expired])
            ensemble.service._ensemble_by_cluster["prod"].tracker.add_answers(
                [], ensemble.clock.now()
            )  # it forgets the first ones
            await ensemble.tick()
        await ensemble.tick(70)
        assert [(loss["kind"], loss["number"]) for loss in await ensemble.losses()] == [("not closed", 30)]
        assert (ensemble.recorded, ensemble.service._ensemble_by_cluster["prod"].loss_noticed_at_by_session) == ([], {})


async def test_open_incident_follows_the_number_of_lost_sessions(store: Store) -> None:
    async with following(store) as ensemble:
        for sessions in (range(100, 114), range(200, 216), ()):
            for session in sessions:
                ensemble.send(session, timeout=6000)
            ensemble.clock.advance(40)
            for session in sessions:
                ensemble.send(session, closed_by=0)
            for _ in range(6):
                await ensemble.tick(1)
        first, second = (one for one in ensemble.recorded if one.rule)
        assert first.reason.startswith("14 clients lost their sessions")
        assert "30 clients lost their sessions in 5 minutes" in second.reason
        assert (second.cause, second.severity) == (first.cause, first.severity)


@ONE_ENGINE
async def test_longest_timeout_and_the_start_of_each_server_are_among_the_facts(store: Store) -> None:
    async with following(store) as ensemble:
        followed = ensemble.service._ensemble_by_cluster["prod"]
        settings = parse_conf_settings(b"tickTime=500\nmaxSessionTimeout=10000\n")
        followed.update_server_settings(EnsembleStatus("prod", server_configs={"zk1": ServerConfig(settings=settings)}))
        for at in (T0, T0 + 100):
            full = {"zk1": Sample("prod", "zk1", at, ok=True, uptime_ms=9000)}
            ensemble.bus.ensemble.latest = lambda _, full=full: EnsembleStatus("prod", full_samples=full)
            await ensemble.tick()
        facts = await ensemble.service._loss_log._gather_facts(followed, T0)
        assert facts.start_times_by_server == {"zk1": [T0 - 9000]}
        assert (facts.tick_ms, facts.max_timeout_ms_by_server) == (500, {"zk1": 10_000})


async def test_sessions_with_the_most_ephemeral_znodes_are_kept_if_not_all_can_be_stored(
    store: Store, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("zkdash.features.sessions.losses.MAX_STORED_SESSIONS", 2)
    znode_count_by_session = {7: 2, 8: 1, 9: 3}
    async with following(store) as ensemble:
        for session_id in znode_count_by_session:
            ensemble.send(session_id, timeout=6000)
        ensemble.clock.advance(20)
        for session_id, znode_count in znode_count_by_session.items():
            ensemble.send(session_id, closed_by=0)
            session = ensemble.service._ensemble_by_cluster["prod"].tracker.session_by_id[session_id]
            session.address = "10.0.3.14"
            session.ephemeral_paths = tuple(f"/ids/{session_id}-{number}" for number in range(znode_count))
        await ensemble.tick()

        (loss,) = await ensemble.losses()
    assert [session["ephemerals"] for session in json.loads(loss["sessions"])] == [3, 2]


@ONE_ENGINE
async def test_rare_dumps_without_a_counter_are_not_a_check(store, monkeypatch):
    dumps = [dump(0, 6), dump(50, 56), dump(52, 58)]

    async def ask(target, command):
        return cons(4, target.name) if command is Command.CONS else dumps.pop(0)

    monkeypatch.setattr("zkdash.features.sessions.poller.ask", ask)
    async with following(store) as ensemble:
        followed = ensemble.service._ensemble_by_cluster["prod"]
        followed.container.members = Members((CommandTarget("zk1:2181", "127.0.0.1", 2181, "127.0.0.1"),))
        samples = {"zk1:2181": Sample("prod", "zk1:2181", T0, ok=True, role=ServerRole.LEADER)}
        ensemble.bus.ensemble.latest = lambda _: SimpleNamespace(samples=samples, full_samples={}, server_configs={})

        reasons = []
        while dumps:
            await ensemble.service._poller._poll_servers(followed, ())
            followed.coverage.update_visibility(T0, recent_loss_count=0, has_expiry_counter=False)
            visibility = followed.coverage.visibility
            reasons.append("" if visibility.checked_since else visibility.losses_check.reason)

    gap = "the last two session lists were 50 s apart, and no counter shows what expired in between"
    assert reasons == ["", gap, ""]


@ONE_ENGINE
async def test_sessions_that_no_dump_has_shown_are_listed_but_page_nobody(store):
    async with following(store) as ensemble:
        followed = ensemble.service._ensemble_by_cluster["prod"]
        leader = Sample("prod", "zk1:2181", T0, ok=True, role=ServerRole.LEADER)
        now = ensemble.clock.now()

        followed.note_gap_between_dumps(DumpGap(now - 60_000, now, missed_count=500), leader)
        await ensemble.tick(10)

        assert [loss["number"] for loss in await ensemble.losses()] == [500]
        assert followed.count_recent_losses() == 0
        assert [event for event in ensemble.recorded if event.rule == "sessions-lost"] == []
