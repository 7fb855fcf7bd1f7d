"""Two replicas on one PostgreSQL database: even if one fails, each outage is recorded and reported once."""

from __future__ import annotations

import itertools
import os
import random
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import datetime

import pytest

from tests.support.deadlines import SESSION_TIMEOUT_S, slowness
from tests.support.fakes.webhook import HookSink
from tests.support.network.faults import Proxy
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.zookeeper import Ensemble, ZooKeeperServer
from tests.support.services.stores import PostgreSQL
from tests.support.until import block_until
from zkdash.cli.program import main
from zkdash.common.clock import now_ms
from zkdash.timeline.takeover import MAX_OBSERVATION_DELAY_MS

SEED, OUTAGES = int(os.environ.get("SEED", "7")), int(os.environ.get("OUTAGES", "3"))
"""`make test-all` has more outages."""
RECORDS = "This replica is now active"
SAVED = "The history can be written again."
FOLLOWS = "Another replica is now active"
CONFIG = f"""\
[alerts]
suspended_for = 1h
flap_changes = 100
[zookeeper]
session_timeout = {max(6.0, SESSION_TIMEOUT_S)}s
probe = no
"""
"""The session timeout leaves time for a fault between the beginning of an outage and LOST. Unless the machine is slow,
it's shorter than the lease of a replica that fails, so that the cluster is lost while no replica records.
"""


@pytest.fixture
def sink() -> Iterator[HookSink]:
    with HookSink().serving() as sink:
        yield sink


@dataclass
class Pair:
    """Two replicas that watch the same server. `first` records; each has its own connection to the database."""

    first: ZkDashProcess
    second: ZkDashProcess
    links: Sequence[Proxy]
    database: str

    def recovered(self, sink: HookSink, alert_count: int = 1) -> None:
        """Wait for the end of the outage, and check that it was recorded and notified once."""
        self.second.wait_for(lambda: sink.types("prod")[-1:] == ["cluster.recovered"], 0, "the recovery's notification")
        for dash in (self.first, self.second):
            dash.wait_state("prod", "CONNECTED")
        assert sink.types("prod") == ["cluster.lost"] * alert_count + ["cluster.recovered"]
        assert states(self.second) == ["LOST", "CONNECTED", "SUSPENDED", "LOST", "CONNECTED"]

    @contextmanager
    def disconnected(self) -> Iterator[None]:
        """Cut both off from the database for a moment."""
        for link in self.links:
            link.refuse()
        yield
        for link in self.links:
            link.heal()

    def one_records(self) -> ZkDashProcess:
        """Return the one that records, as soon as exactly one does."""

        def only_recorder() -> ZkDashProcess | None:
            recorders = [dash for dash in (self.first, self.second) if records(dash)]
            return recorders[0] if len(recorders) == 1 else None

        return self.second.wait_for(only_recorder, 0, "one of them to record")


StartPair = Callable[..., Pair]


def states(dash: ZkDashProcess) -> list[str]:
    """Return the states of the cluster in the timeline, without interruptions that the session has survived.

    On a slow machine, a server may pause for seconds.
    """
    problems: list[str] = []
    for event in dash.events("prod", limit=1000):
        if (event["from"], event["cause"]) == ("SUSPENDED", "reconnected"):
            problems.pop()
        elif event["to"] is not None:
            problems.append(event["to"])
    return problems


@pytest.fixture
def link(own_server: ZooKeeperServer, proxy: Callable[..., Proxy]) -> Proxy:
    """The way to the test's own server. To refuse connections for a while is cheaper than to restart the server."""
    return proxy(own_server.address)


@pytest.fixture
def start_pair(
    sink: HookSink, proxy: Callable[..., Proxy], zkdash: Callable[..., ZkDashProcess], postgresql: PostgreSQL
) -> StartPair:
    """A function that starts a pair that watches `server`. The second one's clock is ahead by `ahead_s`."""

    def start(server: str, ahead_s: float = 0.0) -> Pair:
        url = postgresql.new_database()
        database = url.rpartition("/")[2]
        postgresql.set_clock(database, 0)
        links = [proxy(f"127.0.0.1:{postgresql.port}") for _ in range(2)]
        urls = [url.replace(str(postgresql.port), str(link.port)) for link in links]
        first, second = (
            zkdash(f"prod={server}", config=f"{CONFIG}{sink.config()}[store]\nurl = {url}\n") for url in urls
        )
        if ahead_s:
            second.set_clock(ahead_s)

        for dash in (first.start(), second.start()):
            dash.wait_state("prod", "CONNECTED")
        for dash in (first, second):
            dash.wait_for(lambda dash=dash: knows_both(dash), 0, "both to know each other")
        together = "SELECT (SELECT renewed_at FROM leases) > max(started_at) AND count(*) = 2 FROM replicas"
        second.wait_for(lambda: postgresql.psql(together, database) == "t", 0, "the two to have watched together")
        assert RECORDS in first.log
        assert RECORDS not in second.log
        return Pair(first, second, links, database)

    return start


@pytest.fixture
def pair(link: Proxy, start_pair: StartPair) -> Pair:
    """A pair that watches the test's own server through `link`."""
    return start_pair(link.address)


def notified_after_s(dash: ZkDashProcess, sink: HookSink) -> float:
    """The seconds between the latest LOST in the timeline and its first notification."""
    lost = next(event for event in reversed(dash.events("prod")) if event["to"] == "LOST")
    hits = [hit for hit in sink.hits if hit.json()["type"] == "cluster.lost"]
    first = next(hit for hit in hits if hit.headers["webhook-id"] == hits[-1].headers["webhook-id"])
    return first.at - time.monotonic() + time.time() - datetime.fromisoformat(lost["at"]).timestamp()


def kill(dash: ZkDashProcess) -> None:
    dash.kill9()


def freeze(dash: ZkDashProcess) -> None:
    dash.freeze()


def stop(dash: ZkDashProcess) -> None:
    dash.sigterm()


FAULTS = (kill, freeze, stop)


def knows_both(dash: ZkDashProcess) -> bool:
    """Return whether a replica knows of the other one. Until then, it doesn't hand over when it's stopped."""
    return dash.get("/about").text.count('<td data-label="Role">') == 2


def records(dash: ZkDashProcess) -> bool:
    return "\nzkdash_records 1.0" in dash.get("/metrics").text


def wait_until_delivered(dash: ZkDashProcess) -> None:
    """Wait until the receiver's answers are recorded. If their sender fails before, notifications are sent twice."""
    dash.wait_for(lambda: not dash.api("/deliveries", state="owed")["deliveries"], 0, "the receiver's answers")


@pytest.mark.gate
@pytest.mark.slow
@pytest.mark.timeout(300 * OUTAGES)
def test_another_one_continues_when_the_one_that_records_fails_during_an_outage(
    start_pair: StartPair, own_server: ZooKeeperServer, sink: HookSink
) -> None:
    pair = start_pair(own_server.address)
    chance = random.Random(SEED)
    deck: list[Callable[[ZkDashProcess], None]] = []
    for number in range(1, OUTAGES + 1):
        recorder = pair.one_records()
        other = pair.second if recorder is pair.first else pair.first
        own_server.kill()
        recorder.wait_for(lambda dash=recorder: dash.state("prod") != "CONNECTED", 0, "the outage to begin")
        deck = deck or chance.sample(FAULTS, len(FAULTS))  # every fault once before any is repeated
        fault = deck.pop()
        fault(recorder)
        what = f"notification {number} after {fault.__name__} (SEED={SEED})"
        other.wait_for(lambda number=number: sink.types("prod").count("cluster.lost") == number, 0, what)
        assert notified_after_s(other, sink) < 12 * slowness(), what
        other.wait_for(lambda other=other: RECORDS in other.log and records(other), 0, what)
        if recorder.running:
            recorder.thaw()
            recorder.wait_for(lambda dash=recorder: not records(dash), 0, "the frozen one to notice")
        else:
            recorder.restart()
        own_server.start()
        other.wait_for(lambda: sink.types("prod")[-1:] == ["cluster.recovered"], 0, "the recovery's notification")
        for dash in (recorder, other):
            dash.wait_state("prod", "CONNECTED")
            dash.wait_for(lambda dash=dash: knows_both(dash), 0, "both to be there")
        wait_until_delivered(other)
        assert sink.types("prod") == ["cluster.lost", "cluster.recovered"] * number, what
    log = "\n".join(f"{event['at']} {event['to']}" for event in pair.second.events("prod", limit=1000))
    assert states(pair.second) == ["LOST", "CONNECTED", *["SUSPENDED", "LOST", "CONNECTED"] * OUTAGES], log


def test_another_one_continues_when_the_one_that_records_cannot_reach_the_database(
    pair: Pair, link: Proxy, sink: HookSink
) -> None:
    pair.links[0].black_hole()
    link.refuse()
    pair.second.wait_cause("prod", "session-timeout")
    # The first can't know that the second has taken over, so both notify, with the same key.
    pair.second.wait_for(lambda: len(sink.types("prod")) == 2, 0, "both notifications")
    assert notified_after_s(pair.second, sink) < 15 * slowness()
    pair.links[0].heal()
    pair.first.wait_for(lambda: FOLLOWS in pair.first.log, 0, "the other one to notice")
    link.heal()
    pair.recovered(sink, alert_count=2)
    assert len({incident["thread"] for hit in sink.hits for incident in hit.json()["data"]["incidents"]}) == 1


def test_states_are_live_and_the_last_active_one_notifies_while_the_database_is_away(
    pair: Pair, link: Proxy, sink: HookSink
) -> None:
    for to_database in pair.links:
        to_database.black_hole()
    link.refuse()
    for dash, warning in ((pair.first, "Monitoring and notifications continue"), (pair.second, "last active replica")):
        dash.wait_state("prod", "LOST")
        assert dash.get("/readyz").status == 200
        page = dash.get("/clusters/prod")
        assert page.status == 200
        assert "The database can" in page.text
        dash.wait_for(lambda dash=dash, warning=warning: warning in dash.get("/").text, 0, "the warning")
        assert "\nzkdash_history_trouble 1.0" in dash.get("/metrics").text
        assert warning in dash.get("/clusters/prod").text
        assert "records events and sends alerts" not in dash.get("/about").text
    pair.first.wait_for(lambda: sink.types("prod"), 0, "the notification")
    for to_database in reversed(pair.links):
        to_database.heal()
    pair.first.wait_for(lambda: SAVED in pair.first.log, 0, "the events to be saved")
    link.heal()
    pair.recovered(sink)


@pytest.mark.parametrize("fault", [Proxy.black_hole, Proxy.refuse])
def test_an_outage_that_ends_while_the_database_is_away_is_notified_once_and_recorded_afterwards(
    pair: Pair, link: Proxy, sink: HookSink, fault: Callable[[Proxy], None]
) -> None:
    for to_database in pair.links:
        fault(to_database)
    link.refuse()
    for dash in (pair.first, pair.second):
        dash.wait_state("prod", "LOST")
    pair.first.wait_for(lambda: sink.types("prod"), 0, "the notification")
    link.heal()
    pair.first.wait_for(lambda: len(sink.types("prod")) == 2, 0, "the recovery's notification")
    for to_database in pair.links:
        to_database.heal()
    pair.first.wait_for(lambda: SAVED in pair.first.log, 0, "the events to be saved")
    wait_until_delivered(pair.one_records())
    pair.recovered(sink)


def test_outage_is_notified_once_while_postgresql_is_read_only_between_two_restarts(
    pair: Pair, link: Proxy, sink: HookSink, postgresql: PostgreSQL
) -> None:
    """As with Patroni, when its ZooKeeper is lost. For zkdash, a copy of the database is another server."""

    def restart(*, read_only: bool) -> None:
        with pair.disconnected():
            postgresql.restore(pair.database, postgresql.copy(pair.database))
            postgresql.psql(f"ALTER DATABASE {pair.database} SET default_transaction_read_only = {read_only}")

    restart(read_only=True)
    link.refuse()
    pair.first.wait_for(lambda: sink.types("prod"), 0, "the notification")
    (incident,) = pair.first.api("/incidents", rule="lost")["incidents"]
    assert pair.first.get(f"/alerts/incidents/{incident['id']}").status == 200
    assert "<strong>No outages" not in pair.first.get("/timeline").text
    assert "may not have saved it yet" in pair.second.get(f"/alerts/incidents/{incident['id']}").text

    restart(read_only=False)
    pair.first.wait_for(lambda: SAVED in pair.first.log, 0, "the events to be saved")
    link.heal()
    pair.recovered(sink)
    assert sink.hits[-1].json()["data"]["incident_id"] == incident["id"]


def test_alerts_continue_if_postgresql_restarts_with_room_for_the_lease_but_not_for_events(
    pair: Pair, link: Proxy, sink: HookSink, postgresql: PostgreSQL
) -> None:
    postgresql.psql(
        "CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE disk_full; END $$;"
        "CREATE TRIGGER no_room BEFORE INSERT ON events FOR EACH ROW EXECUTE FUNCTION fail()",
        pair.database,
    )
    link.refuse()
    pair.first.wait_for(lambda: sink.types("prod"), 0, "the notification")
    with pair.disconnected():
        postgresql.restore(pair.database, postgresql.copy(pair.database))
    pair.first.wait_for(lambda: postgresql.psql("SELECT term > 1 FROM leases", pair.database) == "t", 0, "the lease")

    link.heal()
    pair.first.wait_for(lambda: len(sink.types("prod")) == 2, 0, "the recovery's notification")
    postgresql.psql("DROP TRIGGER no_room ON events", pair.database)
    pair.first.wait_for(lambda: SAVED in pair.first.log, 0, "the events to be saved")
    pair.recovered(sink)


@pytest.mark.parametrize("ended", [False, True])
def test_an_outage_that_postgresql_has_lost_is_recorded_again(
    pair: Pair, link: Proxy, sink: HookSink, postgresql: PostgreSQL, ended: bool
) -> None:
    with pair.disconnected():
        copy = postgresql.copy(pair.database)
    link.refuse()
    pair.first.wait_for(lambda: sink.types("prod"), 0, "the notification")
    if ended:
        link.heal()
        pair.first.wait_for(lambda: sink.types("prod")[-1:] == ["cluster.recovered"], 0, "the recovery")
    newest = pair.first.events("prod")[-1]["id"]
    with pair.disconnected():
        postgresql.restore(pair.database, copy)
    lost = ["LOST", "CONNECTED", "SUSPENDED", "LOST"] + ["CONNECTED"] * ended
    pair.second.wait_for(lambda: states(pair.second) == lost, 0, "the lost events")
    if not ended:
        link.heal()
    pair.second.wait_for(lambda: states(pair.second) == [*lost[:4], "CONNECTED"], 0, "the recovery")
    again = pair.second.events("prod", after=newest)  # readers continue where they were
    assert [event["to"] for event in again if event["to"]] == ["SUSPENDED", "LOST", "CONNECTED"]
    pair.one_records()
    pair.second.wait_for(lambda: not pair.second.api("/incidents", open=1)["incidents"], 0, "the incident's end")
    # What was sent may be sent again, because PostgreSQL doesn't know it any more.
    pair.second.wait_for(lambda: sink.types("prod")[-1] == "cluster.recovered", 0, "the recovery's notification")


def test_two_replicas_continue_with_a_store_that_was_moved_from_sqlite(
    link: Proxy, sink: HookSink, zkdash: Callable[..., ZkDashProcess], postgresql: PostgreSQL
) -> None:
    alone = zkdash(f"prod={link.address}", config=f"{CONFIG}{sink.config()}").start()
    alone.wait_state("prod", "CONNECTED")
    link.refuse()
    alone.wait_for(lambda: sink.types("prod"), 0, "the notification")
    wait_until_delivered(alone)
    earlier_ids = [event["id"] for event in alone.events("prod")]
    alone.sigterm()

    url = postgresql.new_database()
    assert main(["restore", str(alone.folder / "zkdash.sqlite"), "--store", url]) == 0
    config = f"{CONFIG}{sink.config()}[store]\nurl = {url}\n"
    first, second = replicas = [zkdash(f"prod={link.address}", config=config).start() for _ in range(2)]
    for dash in replicas:
        dash.wait_for(lambda dash=dash: knows_both(dash), 0, "both to know each other")
    assert [event["id"] for event in second.events("prod")][: len(earlier_ids)] == earlier_ids
    second.wait_cause("prod", "never-connected")

    def recover(expected_count: int) -> None:
        link.heal()
        first.wait_for(lambda: sink.types("prod").count("cluster.recovered") == expected_count, 0, "the recovery")
        for dash in replicas:
            dash.wait_state("prod", "CONNECTED")
        wait_until_delivered(first)
        assert sink.types("prod") == ["cluster.lost", "cluster.recovered"] * expected_count

    recover(1)
    assert len({incident["thread"] for hit in sink.hits for incident in hit.json()["data"]["incidents"]}) == 1

    link.refuse()
    for dash in replicas:
        dash.wait_state("prod", "LOST")
    first.wait_for(lambda: len(sink.types("prod")) > 2, 0, "the notification of the new outage")
    recover(2)


def wait_until_recorded(postgresql: PostgreSQL, pair: Pair) -> None:
    """Wait until a replica that takes over needn't add what it has seen so far to the log."""
    covered_at = now_ms() + MAX_OBSERVATION_DELAY_MS
    time.sleep(MAX_OBSERVATION_DELAY_MS / 1000)  # it can't be earlier, and each query starts two processes
    query = "SELECT max(alive_at) FROM runs"
    block_until(lambda: int(postgresql.psql(query, pair.database)) > covered_at, "a sign of life in the log")


def pause(recorder: ZkDashProcess, other: ZkDashProcess) -> None:
    """Pause the recording replica until its session has expired, and wait until the other one has taken over."""
    recorder.freeze()
    time.sleep(1.2 * max(6.0, SESSION_TIMEOUT_S))
    recorder.thaw()
    other.wait_for(lambda: records(other), 0, "the other one to record")
    recorder.wait_state("prod", "CONNECTED")


def test_a_paused_replica_reports_no_outage_of_its_own(pair: Pair, sink: HookSink, postgresql: PostgreSQL) -> None:
    pause(pair.first, pair.second)
    wait_until_recorded(postgresql, pair)

    # For some seconds after its pause, a replica counts as offline, and nobody hands over to it.
    pair.first.wait_for(lambda: "can reach the clusters again" in pair.first.log, 0, "the first one to be online")
    pair.second.wait_for(lambda: "see the clusters" not in pair.second.get("/").text, 0, "the second one to know it")
    pause(pair.second, pair.first)
    wait_until_recorded(postgresql, pair)

    pair.one_records()
    for dash in (pair.first, pair.second):
        dash.wait_state("prod", "CONNECTED")
        dash.wait_for(lambda dash=dash: states(dash)[-1] == "CONNECTED", 0, "the timeline to agree")
    assert sink.types("prod") == []


@pytest.mark.parametrize("ahead_s", [random.Random(SEED).choice([-1, 1]) * random.Random(SEED).randint(4, 40)])
def test_outages_are_notified_once_though_the_clocks_differ(
    start_pair: StartPair, own_server: ZooKeeperServer, sink: HookSink, ahead_s: int
) -> None:
    pair = start_pair(own_server.address, ahead_s=ahead_s)
    once = ["cluster.lost", "cluster.recovered"]
    own_server.kill()
    pair.first.wait_for(lambda: sink.types("prod"), 0, "the notification")
    own_server.start()
    pair.second.wait_state("prod", "CONNECTED")
    pair.first.wait_for(lambda: sink.types("prod") == once, 0, "the recovery")
    wait_until_delivered(pair.first)
    pair.first.kill9()
    own_server.kill()  # another one, while nobody records
    pair.second.wait_state("prod", "LOST")
    own_server.start()
    pair.second.wait_for(lambda: sink.types("prod") == once * 2, 0, "the notifications of the second outage")
    assert states(pair.second) == ["LOST", "CONNECTED", *["SUSPENDED", "LOST", "CONNECTED"] * 2]
    times = [event["at"] for event in pair.second.events("prod")]
    assert times == sorted(times)


@pytest.mark.parametrize("seconds", [-60, 60])
def test_the_lease_does_not_depend_on_the_clock_of_postgresql(
    pair: Pair, link: Proxy, sink: HookSink, postgresql: PostgreSQL, seconds: int
) -> None:
    postgresql.set_clock(pair.database, seconds)
    link.refuse()
    pair.first.wait_for(lambda: sink.types("prod"), 0, "the notification")
    wait_until_delivered(pair.first)
    assert RECORDS not in pair.second.log
    postgresql.set_clock(pair.database, 0)
    pair.first.kill9()
    killed = time.monotonic()
    pair.second.wait_for(lambda: records(pair.second), 0, "the other one to record")
    assert time.monotonic() - killed < 13 * slowness()
    link.heal()
    pair.second.wait_for(lambda: sink.types("prod")[-1:] == ["cluster.recovered"], 0, "the recovery")
    assert sink.types("prod") == ["cluster.lost", "cluster.recovered"]


def test_another_one_takes_over_through_a_slow_connection(pair: Pair, link: Proxy, sink: HookSink) -> None:
    for to_database in pair.links:
        to_database.delay(0.1)
    link.refuse()
    pair.first.kill9()
    killed = time.monotonic()
    pair.second.wait_for(lambda: sink.types("prod"), 120, "the notification")
    # A few requests of 0.2 s each for the lease, the log, the incident and the message.
    assert sink.hits[0].at - killed < 20 * slowness()


def test_an_incident_stays_open_while_only_a_zkdash_records_that_does_not_know_its_cluster(
    link: Proxy,
    zookeeper: ZooKeeperServer,
    sink: HookSink,
    zkdash: Callable[..., ZkDashProcess],
    postgresql: PostgreSQL,
) -> None:
    config = f"{CONFIG}{sink.config()}[store]\nurl = {postgresql.new_database()}\n"
    old = f"other={zookeeper.address}"
    first = zkdash(old, f"prod={link.address}", config=config).start()
    first.wait_state("prod", "CONNECTED")
    second = zkdash(old, config=config).start()
    second.wait_state("other", "CONNECTED")
    link.refuse()
    first.wait_for(lambda: sink.types("prod"), 0, "the notification")
    wait_until_delivered(first)
    first.sigterm()
    second.wait_for(lambda: records(second), 0, "the other one to record")
    first.restart()
    first.wait_for(lambda: knows_both(first), 0, "both to be there")
    first.wait_for(lambda: records(first), 0, "the one that knows the cluster to record")
    link.heal()
    first.wait_for(lambda: sink.types("prod")[-1:] == ["cluster.recovered"], 0, "the recovery's notification")
    assert sink.types("prod") == ["cluster.lost", "cluster.recovered"]


def test_a_rule_that_resolves_while_the_recording_one_hangs_is_resolved_once(
    own_ensemble: Ensemble,
    zkdash: Callable[..., ZkDashProcess],
    postgresql: PostgreSQL,
) -> None:
    rules = "[zookeeper]\nprobe_every = 500ms\nadmin = off\n[rules]\nserver_down = for 0s\n"
    config = f"{rules}[store]\nurl = {postgresql.new_database()}\n"
    first, second = (zkdash(f"prod={own_ensemble.hosts}", config=config).start() for _ in range(2))

    server = own_ensemble.servers[2]

    def causes() -> list[str]:
        events = [event for event in second.events("prod") if event["rule"] == "server-down"]
        return [event["cause"] for event in events if event["subject"] == server.address]

    for dash in (first, second):
        dash.wait_for(lambda dash=dash: dash.cluster("prod")["health"] == "healthy", 0, "all servers to be known")
        dash.wait_for(lambda dash=dash: knows_both(dash), 0, "both to know each other")
    server.kill()
    second.wait_for(lambda: causes()[-1:] == ["firing"], 0, "the rule to fire")
    first.freeze()
    server.start()
    second.wait_for(lambda: records(second), 0, "the other one to record")
    second.wait_for(lambda: causes()[-1:] == ["resolved"], 0, "the rule to resolve")
    first.thaw()
    first.wait_for(lambda: not records(first), 0, "the frozen one to notice")
    assert ("resolved", "resolved") not in itertools.pairwise(causes())  # a slow server may fire again
