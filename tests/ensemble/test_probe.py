"""Probes of single servers, including ones that send invalid or endless answers."""

from __future__ import annotations

import asyncio
import gc
import math
import time
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import orjson
import pytest

from tests.support.builders.responses import KEEPER, KEEPER_MNTR, SRVR
from tests.support.deadlines import PROBE_S, patience_s
from tests.support.fakes.admin_servers import flood, garbage, half, nothing, silence, word
from tests.support.fakes.scripted_server import Conversation, ScriptedServer, Wire, scripted_server
from tests.support.linux import NEEDS_LOOPBACK_ALIASES
from tests.support.network.serving import serving_tcp
from tests.support.services.probes import Container, watched
from tests.support.stopwatch import Stopwatch
from tests.support.until import until
from zkdash.common import clock
from zkdash.common.clock import TICK_S, now_ms, wait_for_tick
from zkdash.config.clusters import ClusterConfig
from zkdash.demo import free_port
from zkdash.ensemble import probe, prober, service
from zkdash.ensemble.probe import KNOWN_ADMIN_TIMEOUT_S, RETRY_DELAYS_S, Probe, RefusedCommands, mark_never_reached
from zkdash.ensemble.samples import Sample, Server, ServerRole
from zkdash.ensemble.verdict import Health, Verdict, assess_ensemble
from zkdash.features.restart.advice import advise
from zkdash.zookeeper.admin import Command, CommandError, CommandFailure, CommandTarget, FailureReason, Transport
from zkdash.zookeeper.admin.commands import ProbeClient
from zkdash.zookeeper.admin.whitelist import advise_on_whitelist

pytestmark = pytest.mark.usefixtures("healthy_loop")

NOT_SERVING = b"This ZooKeeper instance is not currently serving requests\n"


@pytest.fixture(autouse=True)
def _patient_probes(monkeypatch: pytest.MonkeyPatch) -> None:
    """Give AdminServers as long as they need. One that is late isn't asked again for a while."""
    monkeypatch.setattr(probe, "ADMIN_TIMEOUT_S", patience_s())
    monkeypatch.setattr(probe, "KNOWN_ADMIN_TIMEOUT_S", patience_s())
    monkeypatch.setattr("zkdash.zookeeper.admin.commands.CONNECT_S", patience_s())


def cluster(*ports: int, name: str = "c", admin: tuple[str, ...] = (), host: str = "127.0.0.1") -> Container:
    return Container(
        ClusterConfig(
            name, tuple((host, port) for port in ports), admin=admin, probe_every_s=PROBE_S, probe_full_every_s=PROBE_S
        )
    )


@pytest.mark.long
@pytest.mark.parametrize(
    ("talk", "trouble"),
    [
        (garbage, FailureReason.NONSENSE),
        (nothing, FailureReason.HUNG_UP),
        (word(b"imok"), FailureReason.NONSENSE),
        (word(SRVR.replace(b"leader", b"emperor")), FailureReason.NONSENSE),
        (silence, FailureReason.NEVER_REACHED),
        (half, FailureReason.NEVER_REACHED),
        (flood, FailureReason.TOO_LARGE),
    ],
)
async def test_faulty_server_delays_a_probe_until_its_deadline_only(talk: Conversation, trouble: FailureReason) -> None:
    watch = Stopwatch()
    async with (
        scripted_server(talk) as bad,
        scripted_server(word(SRVR)) as good,
        watched(cluster(bad.port, good.port)) as probing,
    ):
        await until(lambda: len([sample for sample in probing.samples if sample.server.endswith(f":{good.port}")]) >= 3)
        of_bad = next(sample for sample in probing.samples if sample.server.endswith(f":{bad.port}"))
        assert not of_bad.ok
        assert of_bad.refusal is not None
        assert of_bad.refusal.kind is trouble
        of_good = [sample for sample in probing.samples if sample.server.endswith(f":{good.port}")]
        waited_ms = 1000 * watch.waited_s
        assert all(sample.ok and sample.took_ms - waited_ms < 4000 * PROBE_S for sample in of_good)
        # A server that doesn't answer has until the end of the next round.
        assert all(sample.took_ms - waited_ms < 8000 * PROBE_S for sample in probing.samples)
        # One connection at a time, and none stays open.
        await until(lambda: len(bad.tasks) <= 2)


async def test_a_slow_server_does_not_lengthen_the_probes_of_others() -> None:
    async with scripted_server(word(SRVR)) as server:
        name, port = f"127.0.0.1:{server.port}", server.port
        probe = Probe(
            "c", Server(name, "127.0.0.1", port), [CommandTarget(name, "127.0.0.1", port, "127.0.0.1")], ProbeClient()
        )
        began, request = time.monotonic(), probe.start_cheap_probe()
        assert request is not None
        await request
        answered = time.monotonic()
        await until(lambda: time.monotonic() - answered > 0.2, what="the answer of a slower server")
        sample = probe.finish_cheap_probe(request)
    assert sample is not None
    assert sample.took_ms <= (answered - began) * 1000


async def test_refusals_are_forgotten_after_a_restart_between_two_probes() -> None:
    answers = {b"srvr": SRVR}

    async def talk(wire: Wire) -> None:
        asked = await wire.reader.readexactly(4)
        await wire.send(answers.get(asked, asked + b" is not executed because it is not in the whitelist.\n"))

    async with scripted_server(talk) as server:
        name, port = f"127.0.0.1:{server.port}", server.port
        target = CommandTarget(name, "127.0.0.1", port, "127.0.0.1")
        probe = Probe("c", Server(name, "127.0.0.1", port), [target], ProbeClient())

        async def probe_and_learn() -> Sample:
            request = probe.start_cheap_probe()
            assert request is not None
            await request
            sample = probe.finish_cheap_probe(request)
            assert sample is not None
            await probe.read_config(patience_s())
            return sample

        await probe.run_full_probe(await probe_and_learn(), patience_s())
        answers[b"conf"] = b"clientPort=2181\ntickTime=2000\n"
        await probe_and_learn()
        assert (probe.server_config.refuses_conf, len(probe.refusals)) == (True, 1)

        answers[b"srvr"] = SRVR.replace(b"Received: 1234", b"Received: 1")
        await probe_and_learn()
        assert (probe.server_config.refuses_conf, len(probe.refusals)) == (False, 0)


SERVES = Sample("c", "", 0, ok=True, role=ServerRole.FOLLOWER)


@pytest.mark.parametrize(
    ("configured", "reached", "ip", "failure", "never"),
    [
        (False, False, "10.0.0.3", "connection refused", True),
        (False, True, "10.0.0.3", "connection refused", False),
        (True, False, "10.0.0.3", "connection refused", False),
        (True, False, "10.0.0.3", "no route to host", True),
        (True, True, "10.0.0.3", "no route to host", False),
        (True, False, "192.168.0.3", "connection refused", True),
        (True, False, "", "host name not found", True),
    ],
)
async def test_failure_of_a_server_that_was_never_reached_proves_nothing(
    configured: bool, reached: bool, ip: str, failure: str, never: bool
) -> None:
    probes = [
        Probe(
            "c", Server(name, name, 2181, configured=configured), [CommandTarget(name, name, 2181, at)], ProbeClient()
        )
        for name, at in (("a", "10.0.0.1"), ("b", ip))
    ]
    refusal = CommandFailure(
        "b", Command.SRVR, FailureReason.UNREACHABLE, failure, is_port_closed=failure == "connection refused"
    )
    samples = {"a": SERVES, "b": Sample("c", "b", 0, ok=False, refusal=refusal)}
    _, sample = mark_never_reached(probes, samples, {"b"} if reached else set())
    assert sample.never_reached is never


async def say_nothing(wire: Wire) -> None:
    """Read until the client disconnects."""
    await wire.reader.read()


@pytest.mark.slow
async def test_cancelled_probes_close_their_connections() -> None:
    async with scripted_server(say_nothing) as server:
        async with watched(cluster(server.port)):
            await until(lambda: server.connections)
        await until(lambda: not server.tasks)
        gc.collect()


async def test_server_refusing_connections_is_down_and_one_without_quorum_is_looking() -> None:
    async with (
        scripted_server(word(NOT_SERVING)) as looking,
        watched(cluster(free_port(), free_port(), looking.port)) as one,
    ):
        verdict = await one.verdict(lambda v: v.down and v.looking)
        assert verdict.looking == (f"127.0.0.1:{looking.port}",)
        assert verdict.health is Health.NO_QUORUM


@pytest.mark.long
async def test_quorum_is_certain_after_a_full_probe() -> None:
    """Behind a load balancer, the next server to answer may report less than the previous one."""
    answers = [b"zk_server_state\tleader\nzk_synced_followers\t2\n", b"zk_server_state\tfollower\n"]
    asked = 0

    async def talk(wire: Wire) -> None:
        nonlocal asked
        if await wire.reader.readexactly(4) != b"mntr":
            await wire.send(SRVR)
            return
        await wire.send(b"zk_version\t3.9.2\n" + answers[asked % 2])
        asked += 1

    async with scripted_server(talk) as server:
        container = cluster(server.port)
        container.session = f"127.0.0.1:{server.port}"
        async with watched(container) as one:
            await until(lambda: asked > 4, what="several full probes")
            assert {verdict.health for verdict in one.verdicts} == {Health.HEALTHY}


def admin_server(**answers: object) -> Conversation:
    """An AdminServer with persistent connections, which answers unknown commands with 404."""

    async def talk(wire: Wire) -> None:
        while True:
            request = (await wire.reader.readuntil(b"\r\n\r\n")).split(b" ")[1].decode()
            name = request.rpartition("/")[2]
            body = orjson.dumps({"command": name, "error": None} | dict(answers[name])) if name in answers else b"no"  # type: ignore[call-overload]  # a dict
            status = "200 OK" if name in answers else "404 Not Found"
            await wire.send(f"HTTP/1.1 {status}\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body)
            await wire.writer.drain()

    return talk


@pytest.mark.long
async def test_one_connection_to_an_admin_server_serves_many_probes() -> None:
    monitor = {"server_state": "leader", "version": "3.9.2", "uptime": 5, "watch_count": 7, "quorum_size": 1}
    async with scripted_server(word(SRVR)) as server, scripted_server(admin_server(monitor=monitor)) as admin:
        url = f"http://127.0.0.1:{admin.port}/commands"
        async with watched(cluster(server.port, admin=(url,))) as one:
            await until(lambda: len([sample for sample in one.samples if sample.full]) >= 3)
            full = [sample for sample in one.samples if sample.full][-1]
            assert (full.way, full.version, full.uptime_ms, full.zxid) == (Transport.ADMIN, "3.9.2", 5, 0x10000012D)
            assert (full.metrics["watch_count"], full.metrics["num_alive_connections"]) == (7, 6)
            assert admin.connections <= 2


@pytest.mark.long
async def test_probes_by_admin_server_write_no_lines_to_the_servers_log(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(probe, "CLIENT_PORT_INTERVAL_S", patience_s())
    stats = {"server_stats": {"server_state": "leader", "last_processed_zxid": 5}, "version": "3.9.2"}
    monitor = {"server_state": "leader", "version": "3.9.2"}
    async with (
        scripted_server(word(SRVR)) as server,
        scripted_server(admin_server(monitor=monitor, server_stats=stats)) as admin,
    ):
        url = f"http://127.0.0.1:{admin.port}/commands"
        async with watched(cluster(server.port, admin=(url,))) as probing:
            await until(lambda: any(sample.way is Transport.ADMIN and not sample.full for sample in probing.samples))
            asked, seen = server.connections, len(probing.samples)
            await until(lambda: len(probing.samples) >= seen + 6)
            assert server.connections == asked

            monkeypatch.setattr(probe, "KNOWN_ADMIN_TIMEOUT_S", KNOWN_ADMIN_TIMEOUT_S)
            seen = len(probing.samples)
            await until(lambda: not all(sample.full for sample in probing.samples[seen:]), what="the end of a round")
            admin.script[:] = [say_nothing]
            for task in list(admin.tasks):
                task.cancel()  # type: ignore[union-attr]  # it is a connection's
            await until(lambda: server.connections > asked)
            assert all(sample.ok for sample in probing.samples)  # the client port was queried in the same round


async def test_a_leader_that_serves_no_clients_is_known_by_its_admin_server() -> None:
    stats = {"server_stats": {"server_state": "leader", "last_processed_zxid": 5}, "version": "3.9.2"}
    async with scripted_server(word(NOT_SERVING)) as server, scripted_server(admin_server(server_stats=stats)) as admin:
        url = f"http://127.0.0.1:{admin.port}/commands"
        async with watched(cluster(server.port, admin=(url,))) as one:
            await until(lambda: one.samples)
            assert (one.samples[0].ok, one.samples[0].role, one.samples[0].way) == (
                True,
                ServerRole.LEADER,
                Transport.ADMIN,
            )


async def test_probe_falls_back_if_srvr_is_not_whitelisted_and_names_the_setting() -> None:
    mntr = b"zk_version\t3.8.4\nzk_server_state\tfollower\nzk_znode_count\t5\n"

    async def talk(wire: Wire) -> None:
        asked = await wire.reader.readexactly(4)
        refused = asked + b" is not executed because it is not in the whitelist.\n"
        await wire.send(mntr if asked == b"mntr" else refused)
        await wire.writer.drain()

    async with scripted_server(talk) as server, watched(cluster(server.port)) as probing:
        await until(lambda: probing.view().refusals)
        assert all(sample.ok and sample.role is ServerRole.FOLLOWER for sample in probing.samples)
        (refusal,) = probing.view().refusals[f"127.0.0.1:{server.port}"]
        assert refusal.settings == (advise_on_whitelist(),)


def words(**answers: bytes) -> Conversation:
    """Answer these four-letter words, and send nothing for others."""

    async def talk(wire: Wire) -> None:
        await wire.send(answers.get((await wire.reader.readexactly(4)).decode(), b""))
        await wire.writer.drain()

    return talk


async def test_mntr_is_asked_if_the_answer_to_srvr_is_unclear() -> None:
    async with (
        scripted_server(words(srvr=b"Status: fine\n", mntr=KEEPER_MNTR)) as server,
        watched(cluster(server.port)) as probing,
    ):
        await until(lambda: probing.samples)
        first = probing.samples[0]
        assert (first.ok, first.role, first.version) == (True, ServerRole.FOLLOWER, "23.8.2.7")


async def test_clickhouse_keeper_is_probed_like_any_server() -> None:
    async with (
        scripted_server(words(srvr=KEEPER, mntr=KEEPER_MNTR)) as server,
        watched(cluster(server.port)) as probing,
    ):
        await until(lambda: any(sample.full for sample in probing.samples))
        full = next(sample for sample in probing.samples if sample.full)
        assert (full.ok, full.version, full.metrics["key_arena_size"]) == (True, "23.8.2.7", 28672)
        assert not probing.view().refusals


@pytest.mark.slow
async def test_a_restart_before_zkdash_started_is_still_known_after_the_next_election() -> None:
    began = now_ms()
    elections = 1

    async def talk(wire: Wire) -> None:
        mntr = b"zk_server_state\tfollower\nzk_uptime\t0\nzk_looking_count\t%d\n" % elections
        await wire.send(mntr if await wire.reader.readexactly(4) == b"mntr" else SRVR)
        await wire.writer.drain()

    async with scripted_server(talk) as server, watched(cluster(server.port)) as probing:

        def looked() -> list[float | None]:
            return [full.metrics.get("looking_count") for full in probing.view().full_samples.values()]

        await until(lambda: looked() == [1])
        elections = 2
        await until(lambda: looked() == [2])
        (step,) = advise(probing.view(), began).steps
        assert step.restarted_at is not None
        assert not probing.view().restarts  # no alert, because it may have started for the first time


async def test_answer_of_another_servers_admin_server_is_ignored() -> None:
    foreign = {"configuration": {"client_port": 1}, "monitor": {"server_state": "leader", "watch_count": 9}}
    async with scripted_server(word(SRVR)) as server, scripted_server(admin_server(**foreign)) as admin:
        url = f"http://{{host}}:{admin.port}/commands"
        async with watched(cluster(server.port, admin=(url,))) as probing:
            await until(lambda: probing.view().refusals)
            assert "watch_count" not in probing.view().full_samples[f"127.0.0.1:{server.port}"].metrics
            troubles = {refusal.kind for refusal in probing.view().refusals[f"127.0.0.1:{server.port}"]}
            assert FailureReason.FOREIGN_ADMIN_SERVER in troubles


async def test_session_that_reads_proves_a_quorum_if_the_server_refuses_all_commands() -> None:
    async with scripted_server(nothing) as limited:
        container = cluster(limited.port)
        container.session = f"127.0.0.1:{limited.port}"
        async with watched(container) as probing:
            verdict = await probing.verdict(lambda v: v.quorum)
            assert verdict.sentence == f"serving, but 127.0.0.1:{limited.port} doesn't report its status"
            container.session = None
            await probing.verdict(lambda v: v.quorum is None)


async def test_removed_or_disabled_clusters_are_not_probed() -> None:
    async with scripted_server(word(SRVR)) as server:
        quiet = cluster(server.port, name="quiet")
        quiet.config = replace(quiet.config, probe=False)
        async with watched(cluster(server.port), quiet) as probing:
            await until(lambda: probing.samples)
            assert probing.view("quiet").verdict.health is Health.NOT_PROBED
            del probing.clusters["c"]
            probing.bus.PubSub.publish("Clusters.changed!")
            assert probing.service.latest("c") is None
            await until(lambda: not server.tasks)
            asked = server.connections
            probing.clusters["d"] = cluster(server.port, name="d")
            probing.bus.PubSub.publish("Clusters.changed!")
            await until(lambda: server.connections > asked)
            assert probing.service.latest("c") is None


@pytest.mark.gate
@pytest.mark.long
@NEEDS_LOOPBACK_ALIASES
async def test_alerts_are_held_back_while_all_clusters_are_silent(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(service, "MAX_LOOP_DELAY_S", math.inf)  # a pause of this process would hold them back, too
    talks = [word(SRVR)]

    async def talk(wire: Wire) -> None:
        await talks[-1](wire)

    async with (
        scripted_server(talk) as a,
        scripted_server(talk) as b,
        scripted_server(talk) as c,
        serving_tcp(ScriptedServer([say_nothing]).serve, "127.0.0.2", a.port),
        serving_tcp(ScriptedServer([say_nothing]).serve, "127.0.0.3", b.port),
        watched(cluster(a.port, name="a"), cluster(b.port, name="b"), cluster(c.port, name="c")) as probing,
    ):
        await until(lambda: all(probing.view(name).samples for name in "abc"))
        talks.append(say_nothing)
        await until(lambda: all(not s.ok for name in "abc" for s in probing.view(name).samples.values()))
        probing.service.check_for_own_problem(0.0)
        # A single host proves nothing.
        assert probing.held == []
        for name, host in (("a", "127.0.0.2"), ("b", "127.0.0.3")):
            probe = probing.service._prober_by_cluster[name]._probes[0]
            probe.target = replace(probe.target, ip=host)
        probing.service.check_for_own_problem(0.0)
        assert probing.held == [probing.service.offline]
        assert probing.service.offline.startswith("zkdash is offline: all 3 clusters are unresponsive")
        talks.append(word(SRVR))
        await until(lambda: any(s.ok for s in probing.view("c").samples.values()))
        probing.service.check_for_own_problem(0.0)
        assert probing.held[-1] is None
        assert probing.bus.heard["Ensemble.offline!"][-1] == ""


@pytest.mark.slow
async def test_clusters_that_are_paths_of_one_ensemble_are_probed_once() -> None:
    async with scripted_server(word(SRVR)) as server:
        kafka, solr = cluster(server.port, name="kafka"), cluster(server.port, name="solr")
        solr.config = replace(solr.config, path="/solr", label="Search")
        async with watched(kafka, solr) as probing:
            await until(lambda: {sample.cluster for sample in probing.samples} == {"kafka", "solr"})
            assert [probing.view(name).cluster for name in ("kafka", "solr")] == ["kafka", "solr"]
            assert probing.view("kafka").verdict == probing.view("solr").verdict
            assert server.connections <= len(probing.samples) / 2 + 1
            # One is removed, and the other is still probed.
            del probing.clusters["kafka"]
            probing.bus.PubSub.publish("Clusters.changed!")
            probing.samples.clear()
            await until(lambda: probing.samples)
            assert {sample.cluster for sample in probing.samples} == {"solr"}
            assert probing.service.latest("kafka") is None


@pytest.mark.long
async def test_changes_of_a_healthy_ensemble_are_noticed_between_full_probes(monkeypatch: pytest.MonkeyPatch) -> None:
    judged = 0

    def count(*arguments: Any, **more: Any) -> Verdict:
        nonlocal judged
        judged += 1
        return assess_ensemble(*arguments, **more)

    monkeypatch.setattr(prober, "assess_ensemble", count)
    follower = SRVR.replace(b"leader", b"follower")
    async with scripted_server(word(SRVR)) as first, scripted_server(word(follower)) as second:
        pair = cluster(first.port, second.port)
        pair.session = f"127.0.0.1:{first.port}"
        pair.config = replace(pair.config, probe_full_every_s=3600.0)
        async with watched(pair) as probing:
            await probing.verdict(lambda verdict: verdict.health is Health.HEALTHY)
            await until(lambda: probing.view().full_samples, what="the full probe")

            async def rounds(number: int) -> None:
                seen = len(probing.samples)
                await until(lambda: len(probing.samples) >= seen + 2 * number)

            await rounds(2)
            before = judged
            await rounds(2)
            assert judged == before
            second.script = [word(follower.replace(b"12d", b"12b"))]
            await probing.verdict(lambda verdict: verdict.lag == {f"127.0.0.1:{second.port}": 2})
            assert judged == before
            second.script = [word(NOT_SERVING)]
            await probing.verdict(lambda verdict: verdict.health is not Health.HEALTHY)


async def test_late_event_loop_holds_back_alerts() -> None:
    async with watched() as one:
        one.service.check_for_own_problem(7.0)
        assert one.held == ["zkdash is overloaded or was paused: it stalled for 7 s"]


async def test_lack_of_open_files_is_named_though_zkdash_was_late_before(monkeypatch: pytest.MonkeyPatch) -> None:
    async with watched() as probing:
        probing.service.check_for_own_problem(7.0)
        for shortage in ("too many open files", ""):
            monkeypatch.setattr(service, "describe_file_shortage", lambda shortage=shortage: shortage)
            probing.service.check_for_own_problem(0.0)
        assert probing.held[1:] == ["too many open files", probing.held[0]]


def test_expensive_commands_cannot_be_asked_regularly() -> None:
    with pytest.raises(ValueError, match="not for timers"):
        ProbeClient().send_four_letter_word(None, Command.WCHP)  # type: ignore[arg-type]  # it is refused before that


def test_refused_commands_are_retried_with_growing_delay() -> None:
    now = [0.0]
    refused = RefusedCommands(lambda: now[0])
    question = (Transport.ADMIN, Command.MNTR)
    for again_s in (*RETRY_DELAYS_S, RETRY_DELAYS_S[-1]):
        refused.add(question, CommandError(FailureReason.NO_ADMIN_SERVER, "none"))
        now[0] += again_s * 0.8
        assert not refused.may_ask(question)
        now[0] += again_s * 0.4
        assert refused.may_ask(question)
    refused.add((Transport.WORD, Command.MNTR), CommandError(FailureReason.NOT_ALLOWED, "no"))
    now[0] += RETRY_DELAYS_S[1] * 1.5
    assert not refused.may_ask((Transport.WORD, Command.MNTR))
    refused.add((Transport.WORD, Command.CONF), CommandError(FailureReason.SILENT, "silent"))
    assert refused.may_ask((Transport.WORD, Command.CONF))


def test_too_many_metrics_are_rarely_asked_for_but_srvr_always() -> None:
    now = [0.0]
    refused = RefusedCommands(lambda: now[0])
    for command in (Command.MNTR, Command.SRVR):
        refused.add((Transport.WORD, command), CommandError(FailureReason.TOO_LARGE, "too large"))
    assert refused.may_ask((Transport.WORD, Command.SRVR))
    now[0] += RETRY_DELAYS_S[-1] * 0.8
    assert not refused.may_ask((Transport.WORD, Command.MNTR))


class AdminOnly(ProbeClient):
    """A server that only answers through AdminServer, or not at all if it's `away`; to `monitor` never if `slow`."""

    away = slow = False

    async def ask_admin_server(self, target: CommandTarget, command: Command) -> Any:
        if self.away:
            raise CommandError(FailureReason.NO_ADMIN_SERVER, "connection refused")
        if self.slow and command is Command.MNTR:
            await asyncio.Future()
        answers = {Command.MNTR: {"server_state": "leader"}, Command.CONF: {"client_port": 1, "server_id": 7}}
        return answers.get(command, {})

    def send_four_letter_word(self, target: CommandTarget, command: Command) -> Any:
        raise CommandError(FailureReason.NOT_ALLOWED, "not in the whitelist")


def probe_by(client: ProbeClient, monkeypatch: pytest.MonkeyPatch, now: list[float]) -> Probe:
    target = CommandTarget("zk1", "127.0.0.1", 1, "127.0.0.1", admin="http://127.0.0.1:1/commands")
    probed = Probe("c", Server("zk1", "127.0.0.1", 1), [target], client)
    monkeypatch.setattr(probed, "_was_serving_last_time", True)
    monkeypatch.setattr(probed, "_refused_commands", RefusedCommands(lambda: now[0]))
    return probed


async def test_a_servers_id_is_read_as_soon_as_its_admin_server_answers(monkeypatch: pytest.MonkeyPatch) -> None:
    client, now = AdminOnly(), [0.0]
    probed = probe_by(client, monkeypatch, now)
    for client.away, now[0], number in ((True, 0.0, None), (False, 2 * RETRY_DELAYS_S[0], 7)):
        await probed.run_full_probe(SERVES, 1.0)
        await probed.read_config(1.0)
        assert probed.server_config.number == number


async def test_a_servers_id_is_read_though_its_metrics_take_too_long(monkeypatch: pytest.MonkeyPatch) -> None:
    client = AdminOnly()
    client.slow = True
    probed = probe_by(client, monkeypatch, [0.0])
    await probed.run_full_probe(SERVES, 0.05)
    await probed.read_config(patience_s())
    assert probed.server_config.number == 7


async def test_slow_dirs_is_not_repeated_with_each_round(monkeypatch: pytest.MonkeyPatch) -> None:
    asked = []

    class SlowDisk(AdminOnly):
        async def ask_admin_server(self, target: CommandTarget, command: Command) -> Any:
            asked.append(command)
            if command is Command.DIRS:
                await asyncio.Future()
            return await super().ask_admin_server(target, command)

    probed = probe_by(SlowDisk(), monkeypatch, [0.0])
    for force in (False, False, True):
        await probed.read_config(0.001, force=force)
    assert asked.count(Command.DIRS) == 1

    probed.forget_settings()
    await probed.read_config(0.001)
    assert asked.count(Command.DIRS) == 2


async def test_rounds_begin_together_at_ticks_and_never_early(monkeypatch: pytest.MonkeyPatch) -> None:
    waits_s: list[float] = []

    async def sleep(seconds: float) -> None:
        waits_s.append(seconds)

    now = 5000 * TICK_S
    monkeypatch.setattr(clock, "time", SimpleNamespace(monotonic=lambda: now))
    monkeypatch.setattr(clock, "asyncio", SimpleNamespace(sleep=sleep))
    for ticks in (-1.0, 0.1, 0.2, 1.3, 1.4):
        await wait_for_tick(now + ticks * TICK_S)
    assert waits_s == pytest.approx([0.0, TICK_S, TICK_S, 2 * TICK_S, 2 * TICK_S])


@pytest.mark.parametrize(
    ("title", "expected"), [("Zookeeper version: 3.9.4", 2), ("ClickHouse Keeper version: v24.8.1", 3)]
)
async def test_probe_does_not_count_its_own_connection(title: str, expected: int) -> None:
    srvr = f"{title}\nConnections: 3\nZxid: 0x1\nMode: standalone\nNode count: 5\n".encode()
    async with scripted_server(word(srvr)) as server, watched(cluster(server.port)) as watch:
        samples = await until(lambda: [sample for sample in watch.samples if sample.ok])

    assert samples[0].metrics["num_alive_connections"] == expected
