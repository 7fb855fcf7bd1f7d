"""Recording by listening to an ensemble: every transaction once, and gaps only where something was missed."""

from __future__ import annotations

import asyncio
import subprocess
import sys
import time
import uuid
from collections.abc import Callable, Iterator
from html import unescape
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from kazoo.client import KazooClient
from kazoo.protocol.serialization import Create, long_struct
from kazoo.security import OPEN_ACL_UNSAFE, make_acl, make_digest_acl

from tests.conftest import kazoo_client
from tests.support.deadlines import SAMPLES, SESSION_TIMEOUT_S, brief_s, patience_s
from tests.support.fakes.bus import Bus
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.certificates import self_signed
from tests.support.servers.txnlog import znode_writes
from tests.support.servers.zookeeper import Ensemble, ZooKeeperServer
from tests.support.services.stores import sqlite_store
from tests.support.until import block_until, until
from zkdash.common.clock import now_ms
from zkdash.config.clusters import ClusterConfig
from zkdash.config.masking import MaskingConfig
from zkdash.config.values import servers as connection_string
from zkdash.demo import free_port
from zkdash.features.recorder import listening, queries
from zkdash.features.recorder.listening import ListeningRecorder
from zkdash.features.recorder.writers import WriterLookup
from zkdash.store import Store
from zkdash.store.rows import Row
from zkdash.znodes.masking.rules import MaskingRules
from zkdash.zookeeper.admin.stats import find_zookeeper_version
from zkdash.zookeeper.container import ClusterContainer

MakeProcess = Callable[..., ZkDashProcess]
CONFIG = """\
[zookeeper:prod]
servers = {hosts}
path = {path}
record = /config /locks
observer = {observer}
"""
MANY = 600
"""More transactions than a leader keeps in memory."""
LARGE_MIB = 100
"""Far more data than zkdash may keep in memory."""


class CreateContainer(Create):  # type: ignore[misc]  # kazoo has no types
    """A request that kazoo lacks: the server deletes the znode after its last child."""

    type = 19


class CreateWithTtl(Create):  # type: ignore[misc]  # kazoo has no types
    """A request that kazoo lacks: the server deletes the znode after a second."""

    type = 21

    def serialize(self) -> bytes:
        return bytes(super().serialize()) + long_struct.pack(1000)


@pytest.fixture(scope="module", autouse=True)
def version(zookeeper: ZooKeeperServer) -> tuple[int, int, int]:
    """The version of all servers here."""
    version = find_zookeeper_version(zookeeper.send_four_letter_word("srvr"))
    if version is None or version < (3, 5, 0):
        pytest.skip("before 3.5, an ensemble doesn't say which server ids are in use")
    return version


@pytest.fixture(scope="module")
def quorum(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ensemble]:
    """Three servers for this file only. Their logs roll after about 200 transactions."""
    properties = {
        "zookeeper.extendedTypesEnabled": "true",
        "znode.container.checkIntervalMs": "500",
        "zookeeper.snapCount": "400",
    }
    servers = Ensemble(3, tmp_path_factory.mktemp("observed"), properties=properties)
    for server in servers.servers:
        server.config["observerMasterPort"] = str(free_port())
    with servers:
        yield servers


def quorum_of_one(folder: Path, **options: Any) -> Ensemble:
    """A server that leads an ensemble of its own, so it has a quorum port."""
    alone = Ensemble(1, folder / "alone", **options)
    alone.servers[0].dynamic = True
    return alone


SASL = {f"quorum.auth.{name}": "true" for name in ("enableSasl", "learnerRequireSasl", "serverRequireSasl")}


@pytest.fixture(scope="module")
def alone(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ensemble]:
    """A server that leads an ensemble of its own. Only zk with the password sesame may listen to it."""
    folder = tmp_path_factory.mktemp("alone")
    jaas = folder / "jaas.conf"
    module = "org.apache.zookeeper.server.auth.DigestLoginModule required"
    users = {"QuorumServer": 'user_zk="sesame"', "QuorumLearner": 'username="zk" password="sesame"'}
    jaas.write_text("".join(f"{name} {{ {module} {user}; }};\n" for name, user in users.items()))
    properties = {"java.security.auth.login.config": str(jaas), "zookeeper.fips-mode": "false"}  # it excludes MD5
    # Leaders keep the last 500 transactions in memory, each of them up to three times.
    with quorum_of_one(folder, config=SASL, properties=properties, java_options=["-Xmx2g"]) as server:
        with kazoo_client(server.hosts) as client:
            client.create("/config/old", b"", makepath=True)
            client.create("/locks", b"")
        yield server


class Observed:
    """A subtree of the ensemble, recorded by a zkdash that listens."""

    def __init__(self, quorum: Ensemble, client: KazooClient, dash: ZkDashProcess, path: str) -> None:
        self.quorum = quorum
        self.client = client
        self.dash = dash
        self.path = path

    def changes(self) -> list[dict[str, Any]]:
        """Return the recorded changes, oldest first, without the initial content."""
        found: list[dict[str, Any]] = self.dash.api("/clusters/prod/changes?limit=1000")["changes"]
        return list(reversed(found))

    def gaps(self) -> list[dict[str, Any]]:
        """Return the times in which changes may have been missed, except the one before recording began."""
        return [gap for gap in self.dash.api("/clusters/prod/changes")["gaps"] if gap["from"]]

    def until_recording(self) -> None:
        """Wait until both subtrees were read and no gap is open."""

        def recording() -> bool:
            gaps = self.dash.api("/clusters/prod/changes")["gaps"]
            return len({gap["path"] for gap in gaps}) == 2 and all(gap["to"] for gap in gaps)

        block_until(recording, "recording")

    def until_problem(self, text: str) -> None:
        """Wait until the API says why nothing is recorded."""
        block_until(lambda: text in str(self.dash.api("/clusters/prod/changes")["recording"]["problems"]), text)

    def until_last(self) -> list[dict[str, Any]]:
        """Make one more change, wait until it's recorded, and return the others."""
        name = f"/config/last-{uuid.uuid4().hex[:8]}"
        self.client.create(self.path + name, b"")
        block_until(lambda: name in {one["path"] for one in self.changes()}, "the last change")
        return [one for one in self.changes() if "/last-" not in one["path"]]

    def until_client_is_known(self) -> None:
        """Make changes until one has the client's address, for which zkdash may ask a busy server in vain.

        zkdash then remembers the address for a minute.
        """

        def known() -> bool:
            self.until_last()
            return bool(self.changes()[-1]["client"])

        block_until(known, "the client's address")

    def logged(self) -> list[tuple[str, str]]:
        """Return the operations and paths in the leader's log, without the changes made by `until_last`."""
        found = [(one.kind, one.path[len(self.path) :]) for one in znode_writes(self.quorum.leader(), self.path)]
        return [one for one in found if "/last-" not in one[1]]


def operations(found: list[dict[str, Any]]) -> list[tuple[str, str]]:
    return [(one["operation"], one["path"]) for one in found]


@pytest.fixture
def client(quorum: Ensemble) -> Iterator[KazooClient]:
    with kazoo_client(quorum.hosts) as one:
        yield one


@pytest.fixture
def observe(quorum: Ensemble, client: KazooClient, zkdash: MakeProcess) -> Callable[..., Observed]:
    def started(observer: str = "yes") -> Observed:
        path = f"/{uuid.uuid4().hex[:12]}"
        client.create(f"{path}/config/old", b"password=sesame\ncolour=red", makepath=True)
        client.create(f"{path}/locks", b"")
        config = CONFIG.format(hosts=quorum.hosts, path=path, observer=observer)
        dash = zkdash(config=config, environment=SAMPLES).start()
        dash.wait_state("prod", "CONNECTED", 10)
        return Observed(quorum, client, dash, path)

    return started


def test_every_change_has_session_client_and_both_values(observe: Callable[..., Observed]) -> None:
    here = observe()
    here.until_recording()
    here.until_client_is_known()
    old = f"{here.path}/config/old"
    for number in range(5):
        here.client.set(old, b"password=%d\ncolour=blue" % number)
    here.client.create(f"{here.path}/elsewhere", b"")
    recorded = here.until_last()
    assert [(one["operation"], one["version"], one["writes"]) for one in recorded] == [
        ("set", version, 1) for version in range(1, 6)
    ]
    assert {one["session_id"] for one in recorded} == {f"0x{here.client.client_id[0]:x}"}
    assert {one["client"].partition(":")[0] for one in recorded} == {"127.0.0.1"}
    assert recorded[0]["before"]["data"].endswith("colour=red")
    assert recorded[0]["value"]["data"].endswith("colour=blue")
    assert b"sesame" not in (here.dash.folder / "zkdash.sqlite").read_bytes()
    assert "Receiving every transaction" in here.dash.get("/clusters/prod/changes").text
    recording = here.dash.api("/clusters/prod/changes")["recording"]
    assert (recording["by"], recording["paths"], recording["problems"]) == ("transactions", ["/config", "/locks"], [])
    assert recording["server"] == f"127.0.0.1:{here.quorum.leader().quorum_port}"


@pytest.mark.gate
def test_values_that_an_acl_denies_are_recorded_as_unknown(observe: Callable[..., Observed]) -> None:
    here = observe()
    here.until_recording()
    config = f"{here.path}/config"
    theirs, by_address = [make_digest_acl("hr", "sesame", all=True)], [make_acl("ip", "127.0.0.1", all=True)]
    with kazoo_client(here.quorum.hosts, auth_data=[("digest", "hr:sesame")]) as hr:
        hr.create(f"{config}/salaries", b"MARKER", acl=theirs)
        hr.create(f"{config}/local", b"first", acl=by_address)
        hr.set_acls(f"{config}/old", theirs)
        hr.set(f"{config}/old", b"MARKER")
        here.until_last()
        here.dash.sigterm()
        here.dash.start()  # it then knows no ACL
        here.until_last()
        hr.set(f"{config}/salaries", b"MARKER")
        at_once = hr.transaction()
        at_once.set_data(f"{config}/local", b"second")
        at_once.delete(f"{config}/local")
        at_once.commit()
        recorded = here.until_last()

    assert [(one["operation"], one["path"], one["value"] and one["value"]["data"]) for one in recorded] == [
        ("create", "/config/salaries", None),
        ("create", "/config/local", "first"),
        ("acl", "/config/old", None),
        ("set", "/config/old", None),
        ("set", "/config/salaries", None),
        ("set", "/config/local", "second"),
        ("delete", "/config/local", None),
    ]
    assert not any(b"MARKER" in file.read_bytes() for file in here.dash.folder.glob("zkdash.sqlite*"))


def test_address_of_a_client_that_leaves_soon_is_recorded(observe: Callable[..., Observed]) -> None:
    here = observe()
    here.until_recording()

    def recorded() -> bool:
        with kazoo_client(here.quorum.hosts) as client:
            client.create(f"{here.path}/config/quick-", b"", sequence=True)
            time.sleep(brief_s() / 3)  # like a script that writes once
        address = here.until_last()[-1]["client"]
        if address is None:  # a busy machine was slower than the client
            time.sleep(2 * listening.BATCH_WINDOW_S)  # so that zkdash records the next change at once
            return False
        assert address.startswith("127.0.0.1:")
        return True

    block_until(recorded, "the client's address")


@pytest.mark.gate
def test_recorded_changes_match_the_servers_transaction_log(observe: Callable[..., Observed]) -> None:
    here = observe()
    here.until_recording()
    before, client, config = here.logged(), here.client, f"{here.path}/config"
    for request in (
        CreateContainer(f"{config}/container", b"", OPEN_ACL_UNSAFE, 4),
        CreateWithTtl(f"{config}/brief", b"", OPEN_ACL_UNSAFE, 5),
    ):
        answer = client.handler.async_result()
        client._call(request, answer)
        answer.get()
    client.create(f"{config}/container/child", b"")
    client.delete(f"{config}/container/child")
    several = client.transaction()
    several.create(f"{config}/a", b"1")
    several.set_data(f"{config}/a", b"2")
    several.delete(f"{config}/old")
    several.commit()
    failed = client.transaction()
    failed.create(f"{config}/never", b"")
    failed.delete(f"{config}/nowhere")
    failed.commit()
    client.set_acls(f"{config}/a", [*OPEN_ACL_UNSAFE, make_digest_acl("ada", "sesame", all=True)])
    with kazoo_client(here.quorum.hosts) as other:
        other.create(f"{here.path}/locks/closed", b"", ephemeral=True)
    dies = (
        "import sys, time; from kazoo.client import KazooClient;"
        f"client = KazooClient(sys.argv[1], timeout={SESSION_TIMEOUT_S}); client.start(timeout={patience_s()});"
        "client.create(sys.argv[2], b'', ephemeral=True); print('there', flush=True); time.sleep(600)"
    )
    with subprocess.Popen(
        [sys.executable, "-c", dies, here.quorum.hosts, f"{here.path}/locks/expired"], stdout=subprocess.PIPE
    ) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == b"there\n"
        process.kill()
    gone = {"/locks/expired", "/config/container", "/config/brief"}
    block_until(
        lambda: gone <= {one["path"] for one in here.changes() if one["operation"] == "delete"},
        "what the servers delete themselves",
    )
    recorded = here.until_last()
    assert operations(recorded) == here.logged()[len(before) :]
    assert {"create", "set", "delete", "acl"} == {one["operation"] for one in recorded}
    expired = next(one for one in recorded if one["path"] == "/locks/expired" and one["operation"] == "delete")
    assert expired["session_id"] == expired["ephemeral_owner"]
    assert expired["writes"] == 0
    assert "(session ended)" in here.dash.get(f"/clusters/prod/changes?path={expired['path']}").text


def test_nothing_is_missed_or_recorded_twice_after_a_crash_a_hang_and_a_new_leader(
    observe: Callable[..., Observed], quorum: Ensemble
) -> None:
    here = observe()
    here.until_recording()
    before = len(here.logged())

    for number in range(20):
        here.client.set(f"{here.path}/config/old", b"%d" % number)
        if number == 10:
            here.dash.kill9()
    here.client.create(f"{here.path}/config/new", b"")
    here.client.delete(f"{here.path}/config/new")
    here.dash.restart()
    assert operations(here.until_last()) == here.logged()[before:], "after a crash"

    log = quorum.leader().log_file
    disconnected = log.read_text().count("GOODBYE")
    here.dash.freeze()
    for number in range(20):
        here.client.set(f"{here.path}/locks", b"%d" % number)
    block_until(lambda: log.read_text().count("GOODBYE") > disconnected, "the leader to disconnect it")
    here.dash.thaw()
    assert operations(here.until_last()) == here.logged()[before:], "after a hang"

    leader = quorum.leader()
    old_epoch = here.client.set(f"{here.path}/config", b"before").mzxid >> 32
    leader.kill()
    here.client.retry(here.client.create, f"{here.path}/config/new", b"")
    found, logged = here.until_last(), here.logged()
    leader.start()
    new_epoch = here.client.retry(here.client.exists, f"{here.path}/config/new").czxid >> 32
    if new_epoch > old_epoch + 1:  # an election failed, and nobody knows how many transactions its epoch had
        assert here.gaps(), "a skipped epoch must be reported as a gap"
        return
    assert operations(found) == logged[before:], "after an election"
    block_until(lambda: not here.gaps(), "no gap to be left")


def test_frequent_writes_are_counted_once_even_over_a_crash(observe: Callable[..., Observed]) -> None:
    here = observe()
    here.until_recording()
    for number in range(120):
        here.client.set_async(f"{here.path}/config/old", b"%d" % number)
        created = here.client.create_async(f"{here.path}/locks/{number}", b"")
        if number == 80:
            created.get(timeout=patience_s())
            # zkdash stores new children before the frequent writes in between, so it will receive both again.
            block_until(lambda: "/locks/80" in {one["path"] for one in here.changes()}, "the new children")
            here.dash.kill9()
    here.dash.restart()

    def counted() -> bool:
        found = here.changes()
        writes = sum(one["writes"] for one in found if one["operation"] == "set")
        children = sum(one["writes"] for one in found if one["operation"] in ("create", "children"))
        return (writes, children) == (120, 120)

    block_until(counted, "all writes to be counted")
    assert sum(one["operation"] == "set" for one in here.changes()) < 100
    block_until(lambda: not here.gaps(), "no gap to be left")


def test_new_children_are_counted_only_if_they_are_deleted_soon(observe: Callable[..., Observed]) -> None:
    here = observe()
    here.until_recording()
    together = here.client.transaction()
    for number in range(300):
        together.create(f"{here.path}/locks/{number}", b"%d" % number)
    for number in range(1, 300, 2):
        together.delete(f"{here.path}/locks/{number}")
    together.commit()

    def written() -> int:
        return sum(one["writes"] for one in here.changes() if one["operation"] in ("create", "children"))

    block_until(lambda: written() == 300, "all creations to be counted")
    recorded = here.changes()
    values = {one["path"]: one["value"]["data"] for one in recorded if one["operation"] == "create"}
    assert {f"/locks/{number}": f"{number}" for number in range(0, 300, 2)}.items() <= values.items()
    assert len(values) < 300
    assert all(one["since"] for one in recorded if one["operation"] == "children")


def test_transactions_that_the_leader_has_forgotten_leave_a_gap(
    observe: Callable[..., Observed], quorum: Ensemble
) -> None:
    here = observe()
    here.until_recording()
    here.client.create(f"{here.path}/config/kept", b"1")
    here.until_last()
    snapshots = quorum.leader().log_file.read_text().count("Sending snapshot")
    here.dash.kill9()
    for number in range(MANY):
        here.client.set_async(f"{here.path}/config/kept", b"%d" % number)
    here.client.delete(f"{here.path}/config/old")
    here.dash.restart()
    block_until(lambda: len(here.gaps()) == 2 and all(gap["to"] for gap in here.gaps()), "the end of the gap")
    found = here.until_last()[1:]
    assert operations(found) == [("set", "/config/kept"), ("delete", "/config/old")]
    assert (found[0]["writes"], found[0]["value"]["data"]) == (MANY, str(MANY - 1))
    assert {gap["path"] for gap in here.gaps()} == {"/config", "/locks"}
    assert quorum.leader().log_file.read_text().count("Sending snapshot") == snapshots


@pytest.mark.gate
async def test_dropped_changes_are_found_by_reading_again(
    quorum: Ensemble, client: KazooClient, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(listening, "MAX_QUEUED_BYTES", 10_000)
    path = f"/{uuid.uuid4().hex[:12]}"
    client.create(path, b"")
    store = Store(sqlite_store(tmp_path))
    await store.open()
    config = ClusterConfig("prod", connection_string(quorum.hosts), path=path, admin=(), record=("/",), observer=())
    container = ClusterContainer(SimpleNamespace(App=Bus(), ProactorService=None), config)  # type: ignore[arg-type]  # all it needs
    container.start()
    recorder = ListeningRecorder(
        container,
        store=store,
        writer_lookup=WriterLookup(container),
        get_masking_rules=lambda: MaskingRules(MaskingConfig()),
        now=now_ms,
        previous_run_ended_at=None,
        publish_update=lambda: None,
    )
    task = asyncio.create_task(recorder.run())

    async def recorded() -> tuple[list[Row], list[Row]]:
        async with store.connect() as connection:
            return (
                await queries.find_changes(connection, "prod", limit=100),
                await queries.find_gaps(connection, "prod", 1, now_ms()),
            )

    async def closed_gaps(number: int) -> bool:
        gaps = (await recorded())[1]
        return len(gaps) == number and all(gap["until"] for gap in gaps)

    try:
        await until(lambda: closed_gaps(1), what="the beginning")
        several = client.transaction()
        several.create(f"{path}/large", b"x" * 20_000)
        several.create(f"{path}/small", b"y")
        await asyncio.to_thread(several.commit)
        await until(lambda: closed_gaps(2), what="a gap")
        changes, _ = await recorded()
        assert {(one["path"], one["size"]) for one in changes} == {("/", 0), ("/large", 20_000), ("/small", 1)}
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        await container._stop()
        await store.close()


def test_recording_from_a_follower_works(
    observe: Callable[..., Observed], quorum: Ensemble, version: tuple[int, int, int]
) -> None:
    if version < (3, 6, 0):
        pytest.skip("followers have no observerMasterPort before 3.6")
    port = quorum.followers()[0].config["observerMasterPort"]
    here = observe(f"127.0.0.1:{port}")
    here.until_recording()
    here.client.set(f"{here.path}/config/old", b"1")
    assert operations(here.until_last()) == [("set", "/config/old")]
    assert f"127.0.0.1:{port}" in here.dash.get("/clusters/prod/changes").text


@pytest.mark.gate
def test_page_says_why_it_cannot_listen(quorum: Ensemble, zookeeper: ZooKeeperServer, zkdash: MakeProcess) -> None:
    reasons = {
        "client-port": (quorum.hosts, quorum.servers[0].address, "isn't a quorum port"),
        "no-tls": (quorum.hosts, "yes\nobserver_tls = yes", "set observer_tls = no"),
        "single": (zookeeper.address, "yes", "this server is standalone"),
    }
    config = "".join(
        CONFIG.format(hosts=hosts, path="/", observer=observer).replace("prod", name)
        for name, (hosts, observer, _) in reasons.items()
    )
    dash = zkdash(config=config).start()
    for name, (_, _, text) in reasons.items():
        page = f"/clusters/{name}/changes"
        block_until(lambda page=page, text=text: text in unescape(dash.get(page).text), f"{name}: {text}")


def test_servers_that_use_tls_are_listened_to_with_a_client_certificate(tmp_path: Path, zkdash: MakeProcess) -> None:
    certificate, key = self_signed(tmp_path)
    store = tmp_path / "server.pem"
    store.write_text(key.read_text() + certificate.read_text())
    tls = {"sslQuorum": "true", "ssl.quorum.keyStore.location": str(store)}
    secret = quorum_of_one(tmp_path, config=tls | {"ssl.quorum.trustStore.location": str(certificate)})
    with secret, kazoo_client(secret.hosts) as client:
        client.create("/config/old", b"", makepath=True)
        client.create("/locks", b"")
        config = CONFIG.format(hosts=secret.hosts, path="/", observer="yes")
        dash = zkdash(config=config).start()
        here = Observed(secret, client, dash, "")
        here.until_problem("expects TLS: set observer_tls = yes")
        config += f"observer_tls = yes\nca = {certificate}\n"
        dash.configure(config)
        dash.sighup()
        here.until_problem("a client certificate: check cert and key")  # Java's version decides how sure that is
        dash.configure(f"{config}cert = {certificate}\nkey = {key}\n")
        dash.sighup()
        here.until_recording()
        client.set("/config/old", b"1")
        assert operations(here.until_last()) == [("set", "/config/old")]


def test_servers_that_require_sasl_are_listened_to_after_signing_in(alone: Ensemble, zkdash: MakeProcess) -> None:
    with kazoo_client(alone.hosts) as client:
        config = CONFIG.format(hosts=alone.hosts, path="/", observer="yes")
        dash = zkdash(config=config).start()
        here = Observed(alone, client, dash, "")

        def assert_never_recorded() -> None:
            assert {(gap["from"], gap["to"]) for gap in dash.api("/clusters/prod/changes")["gaps"]} == {(None, None)}

        here.until_problem("then set observer_sasl")
        assert_never_recorded()
        dash.configure(f"{config}observer_sasl = zk:wrong\n")
        dash.sighup()
        here.until_problem("check observer_sasl")
        assert_never_recorded()
        dash.configure(f"{config}observer_sasl = zk:sesame\n")
        dash.sighup()
        here.until_recording()
        client.set("/config/old", b"1")
        assert operations(here.until_last()) == [("set", "/config/old")]


@pytest.mark.gate
def test_memory_is_bounded_while_large_values_are_written(alone: Ensemble, zkdash: MakeProcess) -> None:
    value = b"colour=blue\n" * 83_000
    with kazoo_client(alone.hosts) as client:
        paths = [client.create(f"/config/{number}", b"") for number in range(20)]
        config = CONFIG.format(hosts=alone.hosts, path="/", observer="yes") + "observer_sasl = zk:sesame\n"
        config += "app = off\n"  # a few seconds after the start, the search for applications would read these values
        dash = zkdash(config=config, environment=SAMPLES).start()
        here = Observed(alone, client, dash, "")
        here.until_recording()
        before = peak_mib(dash.pid)
        # In rounds, because a zkdash that falls far behind may rightly use the whole limit for its queue and batches.
        for _ in range(LARGE_MIB // len(paths)):
            for path in paths:
                client.set(path, value)
            last = client.create("/config/last-", b"", sequence=True)
            block_until(lambda last=last: dash.api("/clusters/prod/changes", path=last)["changes"], "the last change")
        assert peak_mib(dash.pid) - before < LARGE_MIB / 2


def peak_mib(pid: int) -> float:
    """Return the most memory that a process has used."""
    (line,) = (one for one in Path(f"/proc/{pid}/status").read_text().splitlines() if one.startswith("VmHWM:"))
    return int(line.split()[1]) / 1024
