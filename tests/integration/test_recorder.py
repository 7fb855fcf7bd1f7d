"""The recorder on real servers: every change with its value and its writer, and gaps where nobody watched."""

from __future__ import annotations

import itertools
import json
import os
import re
import subprocess
import sys
from collections.abc import Callable, Iterator
from html import unescape
from pathlib import Path
from typing import Any

import pytest
from kazoo.client import KazooClient

from tests.conftest import kazoo_client
from tests.support.deadlines import SAMPLES, patience_s
from tests.support.network.faults import Proxy
from tests.support.processes.forked import run_zkdash
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.until import block_until
from zkdash.zookeeper.admin.stats import find_zookeeper_version

MakeProcess = Callable[..., ZkDashProcess]


@pytest.fixture(scope="module")
def records(zookeeper: ZooKeeperServer) -> bool:
    """Return whether the servers support recursive watches."""
    version = find_zookeeper_version(zookeeper.send_four_letter_word("srvr"))
    return version is not None and version >= (3, 6, 0)


@pytest.fixture
def modern(records: bool) -> None:
    """Skip the test on a server before 3.6."""
    if not records:
        pytest.skip("a server before 3.6 has no recursive watches")


@pytest.fixture
def client(modern: None, own_server: ZooKeeperServer) -> Iterator[KazooClient]:
    with kazoo_client(own_server.address) as client:
        client.create("/config", b"")
        client.create("/config/old", b"password=sesame\ncolour=red")
        yield client


CONFIG = """\
[zookeeper:prod]
servers = {address}
record = /config /locks
"""


@pytest.fixture
def dash(own_server: ZooKeeperServer, client: KazooClient, zkdash: MakeProcess) -> ZkDashProcess:
    process = zkdash(config=CONFIG.format(address=own_server.address), environment=SAMPLES).start()
    process.wait_state("prod", "CONNECTED", 10)
    until_recording(process)
    return process


def changes(dash: ZkDashProcess, query: str = "") -> dict[str, Any]:
    found: dict[str, Any] = dash.api(f"/clusters/prod/changes{query}")
    return found


def until_recording(dash: ZkDashProcess) -> None:
    """Wait until both subtrees are watched."""

    def recording() -> bool:
        gaps = changes(dash)["gaps"]
        return len(gaps) >= 2 and all(gap["to"] for gap in gaps)

    block_until(recording, "recording")


def until_changes(dash: ZkDashProcess, number: int, query: str = "") -> list[dict[str, Any]]:
    """Wait until this many changes are recorded. Returns them, oldest first."""

    def recorded() -> list[dict[str, Any]]:
        found = changes(dash, query)["changes"]
        return found if len(found) >= number else []

    found = block_until(recorded, f"{number} changes")
    assert len(found) == number, found
    return list(reversed(found))


@pytest.mark.main_way
def test_each_change_has_its_writer_and_the_values_before_and_after(dash: ZkDashProcess, client: KazooClient) -> None:
    me = f"0x{client.client_id[0]:x}"
    steps = (
        lambda: client.create("/config/new", b"1"),
        lambda: client.set("/config/new", b"2"),
        lambda: client.set("/config/old", b"password=other\ncolour=blue"),
        lambda: client.delete("/config/new"),
        lambda: client.create("/elsewhere", b""),
        lambda: client.create("/config/me", None, ephemeral=True),
    )
    for number, step in enumerate(steps, 1):
        step()
        until_changes(dash, number - (number > 4))
    created, changed, old, deleted, ephemeral = until_changes(dash, 5)
    assert [one["operation"] for one in (created, changed, old, deleted, ephemeral)] == [
        "create", "set", "set", "delete", "create",
    ]  # fmt: skip
    # The writer is unknown if it has sent a ping since. No other session is ever named.
    assert {one["session_id"] for one in (created, changed, old, deleted, ephemeral)} <= {me, None}
    assert (changed["before"]["data"], changed["value"]["data"], changed["version"]) == ("1", "2", 1)
    assert (deleted["before"]["data"], deleted["value"]) == ("2", None)
    assert "sesame" not in str(old)
    assert old["before"]["data"].endswith("colour=red")
    assert old["value"]["data"].endswith("colour=blue")
    assert (ephemeral["value"]["data"], ephemeral["ephemeral_owner"]) == (None, me)
    assert b"sesame" not in (dash.folder / "zkdash.sqlite").read_bytes()
    page = dash.get("/clusters/prod/changes?path=/config/old&only=1").text
    assert "<del>- colour=<mark>red</mark></del>" in page
    assert "<ins>+ colour=<mark>blue</mark></ins>" in page
    assert "Initial state" in page
    assert "Recorded changes" in dash.get("/clusters/prod/znodes/config/new").text

    writes = itertools.count(2)

    def writer() -> str | None:
        number = next(writes)
        client.set("/config/old", b"%d" % number)
        found: str | None = until_changes(dash, number, "?path=/config/old")[-1]["session_id"]
        return found

    assert block_until(writer, "a writer that sends nothing afterwards") == me


def test_page_says_that_servers_are_too_old(zookeeper: ZooKeeperServer, records: bool, zkdash: MakeProcess) -> None:
    if records:
        pytest.skip("only servers before 3.6 are too old")
    dash = zkdash(config=CONFIG.format(address=zookeeper.address)).start()
    text = "Recording changes requires Apache ZooKeeper 3.6 or later."
    block_until(lambda: text in dash.get("/clusters/prod/changes").text, text)


def test_changes_during_downtime_are_found_and_the_gap_is_shown(dash: ZkDashProcess, client: KazooClient) -> None:
    client.create("/config/kept", b"1")
    until_changes(dash, 1)
    dash.kill9()
    client.set("/config/kept", b"2")
    client.delete("/config/old")
    client.create("/config/late", b"")
    dash.restart()
    recorded = until_changes(dash, 4)
    until_recording(dash)  # the gap ends after its changes are recorded
    assert sorted((one["operation"], one["path"]) for one in recorded[1:]) == [
        ("create", "/config/late"), ("delete", "/config/old"), ("set", "/config/kept"),
    ]  # fmt: skip
    deleted = next(one for one in recorded if one["operation"] == "delete")
    assert deleted["since"] is not None
    gaps = [gap for gap in changes(dash)["gaps"] if gap["path"] == "/config" and gap["from"]]
    assert len(gaps) == 1
    assert gaps[0]["from"] <= deleted["at"] <= gaps[0]["to"]
    assert "intermediate ones are missing" in dash.get("/clusters/prod/changes").text


@pytest.mark.gate
def test_gap_opens_as_soon_as_the_connection_is_lost(
    own_server: ZooKeeperServer, client: KazooClient, proxy: Callable[..., Proxy], zkdash: MakeProcess
) -> None:
    network = proxy(own_server.address)
    dash = zkdash(config=CONFIG.format(address=network.address) + "session_timeout = 40s\n").start()
    dash.wait_state("prod", "CONNECTED")
    until_recording(dash)

    network.refuse()
    block_until(lambda: any(gap["to"] is None for gap in changes(dash)["gaps"]), "an open gap")
    assert dash.state("prod") == "SUSPENDED"


def test_changes_without_a_connection_are_found_once(
    dash: ZkDashProcess, client: KazooClient, own_server: ZooKeeperServer
) -> None:
    client.set("/config/old", b"1")
    until_changes(dash, 1)
    own_server.kill()
    block_until(lambda: any(gap["to"] is None for gap in changes(dash)["gaps"]), "an open gap")
    dash.freeze()
    own_server.start()
    client.retry(client.create, "/config/late", b"1")
    client.set("/config/old", b"2")
    dash.thaw()
    dash.wait_state("prod", "CONNECTED")
    client.create("/config/later", b"")  # while zkdash reads everything again
    until_recording(dash)
    client.set("/config/old", b"3")
    assert [one["value"]["data"] for one in until_changes(dash, 3, "?path=/config/old")] == ["1", "2", "3"]
    for path in ("/config/late", "/config/later"):
        assert [one["operation"] for one in until_changes(dash, 1, f"?path={path}")] == ["create"]
    until_changes(dash, 5)


def test_changes_are_recorded_though_their_data_is_read_too_slowly(
    own_server: ZooKeeperServer, client: KazooClient, proxy: Callable[..., Proxy], zkdash: MakeProcess
) -> None:
    network = proxy(own_server.address)
    impatient = {"ZKDASH_TEST_ANSWERS": "0.2"}
    dash = zkdash(config=CONFIG.format(address=network.address), environment=SAMPLES | impatient).start()
    dash.wait_state("prod", "CONNECTED")
    until_recording(dash)
    network.delay(0.5)
    client.set("/config/old", b"1")
    assert [one["value"]["data"] for one in until_changes(dash, 1)] == ["1"]
    until_recording(dash)


def test_frequent_changes_are_counted_and_the_past_names_what_it_lacks(
    dash: ZkDashProcess, client: KazooClient
) -> None:
    client.create("/config/many", b"")
    requests = [client.set_async("/config/old", b"%d" % number) for number in range(150)]
    requests += [client.create_async(f"/config/many/{number}", b"%d" % number) for number in range(150)]
    for request in requests:
        request.get(timeout=patience_s())
    until_changes(dash, 151, "?path=/config/many&limit=1000")

    def written() -> int:
        return sum(one["writes"] for one in changes(dash, "?path=/config/old&limit=1000")["changes"])

    block_until(lambda: written() == 150, "all writes to be counted")
    assert len(changes(dash, "?path=/config/old&limit=1000")["changes"]) < 100
    client.delete("/config/many", recursive=True)
    (deleted,) = until_changes(dash, 1, "?path=/config/many&only=1&operation=delete")
    past = dash.api(f"/clusters/prod/export?path=/config/many&before={deleted['at']}")
    assert {one["path"]: one["data"] for one in past["znodes"]} == {
        "/config/many": "",
        **{f"/config/many/{number}": f"{number}" for number in range(150)},
    }
    assert past["missing"] == {}

    client.create("/config/brief", b"")
    together = client.transaction()
    for number in range(300):
        together.create(f"/config/brief/{number}", b"")
    for number in range(300):
        together.delete(f"/config/brief/{number}")
    together.commit()

    def counted() -> list[dict[str, Any]]:
        found = changes(dash, "?path=/config/brief&only=1")["changes"]
        return [one for one in found if one["operation"] == "children"]

    (children,) = block_until(counted, "the number of children that were deleted soon")
    assert 100 <= children["writes"] <= 200
    at = children["since"]
    past = dash.api(f"/clusters/prod/export?path=/config&at={at}")
    # If the server's messages came in several batches, some children were recorded by then, but were already gone.
    recorded_count = sum(one["path"].startswith("/config/brief/") for one in past["znodes"])
    assert past["missing"].pop("without_data", 0) == recorded_count
    assert past["missing"] == {"children_of": ["/config/brief"]}
    done = run_zkdash("export", "-c", str(dash.config_file), "--at", at, "prod:/config")
    assert done.returncode == 0
    assert "INCOMPLETE: Some children of /config/brief may be missing" in done.stderr


WAYS = ("zkCli.sh", "Python with kazoo")


def restoring_script(dash: ZkDashProcess, way: str) -> str:
    """Return the script that restores /config/tree as it was before it was deleted."""
    listed = dash.get("/clusters/prod/changes?path=/config/tree&only=1").text
    link = re.search(r'href="([^"]*)"[^>]*>Restore previous data', listed)
    assert link is not None
    page = dash.get(unescape(link[1]))
    assert page.status == 200
    texts = re.findall(r'<pre[^>]*aria-label="Script for ([^"]*)">(.*?)</pre>', page.text, re.DOTALL)
    return unescape(dict(texts)[way])


def run_script(text: str, way: str, folder: Path, *, acl: bool = True) -> subprocess.CompletedProcess[str]:
    """Run a script. `acl` is whether to set an ACL for the znodes that it creates."""
    environment = os.environ | {"PATH": f"/usr/share/zookeeper/bin:{os.environ['PATH']}", "LC_ALL": "C"}
    environment["CLIENT_JVMFLAGS"] = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"  # for a quicker start of zkCli.sh
    if acl:
        text = text.replace("ACL = None", "ACL = [*OPEN_ACL_UNSAFE, make_digest_acl('me', 'secret', read=True)]")
        environment["ACL"] = "world:anyone:cdrwa,digest:me:hash:r"
    script = folder / "script"
    script.write_text(text)
    command = ["sh"] if way == "zkCli.sh" else [sys.executable]
    return subprocess.run([*command, script], env=environment, capture_output=True, text=True, check=False)


def test_a_deleted_subtree_is_restored_by_either_script_unless_it_exists(
    dash: ZkDashProcess, client: KazooClient, tmp_path: Path
) -> None:
    client.create("/config/tree", b"password=sesame")
    client.create("/config/tree/a", b'{"it\'s": 1}\n')
    client.create("/config/tree/b", "größe".encode())
    until_changes(dash, 3)
    client.set("/config/old", b"new")
    client.delete("/config/tree", recursive=True)
    client.create("/config/more", b"")
    until_changes(dash, 8)
    scripts = {way: restoring_script(dash, way) for way in WAYS}
    for way, script in scripts.items():
        check_restoring(script, way, client, tmp_path)
        client.delete("/config/tree")


def check_restoring(script: str, way: str, client: KazooClient, folder: Path) -> None:
    """Check that a script needs an ACL, restores /config/tree, and fails if that exists."""
    undecided = run_script(script, way, folder, acl=False)
    assert undecided.returncode != 0
    assert "Choose the ACL of the restored znodes" in undecided.stderr
    assert client.exists("/config/tree") is None
    done = run_script(script, way, folder)
    assert done.returncode == 0, done.stderr
    assert "/config/tree was created without data: set it manually" in done.stderr
    assert client.get("/config/tree")[0] == b""
    assert client.get("/config/tree/a")[0] == b'{"it\'s": 1}\n'
    assert client.get("/config/tree/b")[0] == "größe".encode()
    assert client.get("/config/old")[0] == b"new"
    assert {one.id.scheme for one in client.get_acls("/config/tree/b")[0]} == {"world", "digest"}
    client.delete("/config/tree", recursive=True)
    client.create("/config/tree", b"2")
    failed = run_script(script, way, folder)
    assert failed.returncode != 0
    assert re.search("/config/tree: NodeExistsError|Node already exists: /config/tree", failed.stderr), failed.stderr
    assert client.get_children("/config/tree") == []


@pytest.mark.parametrize("way", WAYS)
def test_script_undoes_a_write_but_leaves_a_znode_that_was_recreated_meanwhile(
    dash: ZkDashProcess, client: KazooClient, tmp_path: Path, way: str
) -> None:
    """The new znode has the same version as the old one had."""
    client.create("/config/tree", b"good")
    until_changes(dash, 1)
    client.set("/config/tree", b"bad")
    until_changes(dash, 2)
    script = restoring_script(dash, way)
    done = run_script(script, way, tmp_path)
    assert done.returncode == 0, done.stderr
    assert client.get("/config/tree")[0] == b"good"

    client.delete("/config/tree")
    client.create("/config/tree")
    client.set("/config/tree", b"newer")
    failed = run_script(script, way, tmp_path)
    assert client.get("/config/tree")[0] == b"newer"
    assert failed.returncode != 0
    assert "/config/tree was recreated" in failed.stderr


@pytest.mark.gate
def test_a_subtree_is_exported_as_it_was(dash: ZkDashProcess, client: KazooClient) -> None:
    client.create("/config/gone", b"1")
    then = until_changes(dash, 1)[-1]["at"]
    client.delete("/config/gone")
    deleted = until_changes(dash, 2)[-1]["at"]

    def export(time: str) -> subprocess.CompletedProcess[str]:
        return run_zkdash("export", "-c", str(dash.config_file), "--at", time, "prod:/config")

    past, before = export(then), export("2020-01-01T00:00")
    assert dash.get(f"/api/v1/clusters/prod/export?path=/config&at={then}").text == past.stdout
    assert dash.get("/api/v1/clusters/prod/export?path=/config&at=2020-01-01T00:00").status == 404
    znodes = {one["path"]: one["data"] for one in json.loads(past.stdout)["znodes"]}
    assert (znodes["/config/gone"], znodes["/config"]) == ("1", "")
    assert "sesame" not in past.stdout
    assert (before.returncode, "Nothing was recorded before" in before.stderr) == (1, True)
    earlier = re.search(r"for what was deleted shortly before, use --at (\S+)", export(deleted).stderr)
    assert earlier is not None
    assert export(earlier[1]).stdout == past.stdout
