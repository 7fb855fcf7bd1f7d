"""`zkdash files open` with the files of a real server."""

from __future__ import annotations

import math
import signal
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from kazoo.protocol.states import ZnodeStat

from tests.support.builders.made_up_log import MadeUpLog, write_with_snapshots
from tests.support.deadlines import PATIENT, patience_s
from tests.support.network.http import Answer, request
from tests.support.processes.forked import REPO, SITE, fork_zkdash, run_zkdash
from tests.support.processes.health import troubles
from tests.support.processes.zkdash_process import READY_LINE
from tests.support.servers.server_files import Recording, recording  # noqa: F401  # a fixture
from zkdash.demo import python_environment, wait_until
from zkdash.znodes.data_view import encode_for_json
from zkdash.znodes.stat import hex_id


@contextmanager
def opened(output: Path, *arguments: str) -> Iterator[int]:
    """Run the command until the end of the block, and yield its port."""
    environment = python_environment(PYTHONPATH=f"{SITE}:{REPO}", **PATIENT)
    output.touch()
    process = fork_zkdash(["files", "open", *arguments, "--port", "0"], output.parent, output, environment)
    try:
        yield int(wait_until(lambda: READY_LINE.search(output.read_text()), 2 * patience_s(), "its address")[1])
        process.send_signal(signal.SIGINT)
        assert process.wait(patience_s()) == 0
    finally:
        process.kill()
    assert troubles(output.read_text(), slow_s=math.inf) == []


def get_when_open(port: int, url: str) -> Answer:
    def get() -> Answer | None:
        answer = request(port, "GET", url)
        return None if answer.status == 202 else answer

    return wait_until(get, patience_s(), url)


def test_moment_before_a_deletion_is_what_a_client_had_read(recording: Recording, tmp_path: Path) -> None:  # noqa: F811
    view = recording.moments["before-deletion"]
    folder = recording.copy_to(tmp_path / "zk3")
    moment = f"zk3~zk3~{view.zxid:#x}"

    with opened(tmp_path / "output", str(folder), "--at", hex(view.zxid)) as port:
        assert request(port, "GET", "/").headers["location"].startswith(f"/clusters/{moment}/znodes")
        export = request(port, "GET", f"/api/v1/clusters/{moment}/export?unmask=1&wait=60").json()
        history = get_when_open(port, f"/files?folder=zk3&path={recording.deleted_path}&only=1")

    exported = {znode["path"]: znode for znode in export["znodes"] if not znode["path"].startswith("/zookeeper")}
    assert exported.keys() == view.znodes.keys()
    for path, seen in view.znodes.items():
        stat = ZnodeStat(*seen.stat)
        assert exported[path]["data"] == encode_for_json(seen.data)[0], path
        assert exported[path]["stat"] == stat._asdict() | {"ephemeralOwner": hex_id(stat.ephemeralOwner)}, path
        assert [entry["scheme"] for entry in exported[path]["acl"]] == [scheme for _, scheme, _ in seen.acl], path

    assert f"{view.zxid:#x}, 20" in (tmp_path / "output").read_text()
    assert f"{recording.deleting_session:#x}" in history.text


def test_each_folder_gets_a_name_and_one_that_has_the_moment_is_shown_first(tmp_path: Path) -> None:
    log = MadeUpLog()
    log.create("/first")
    behind = log.write_to(tmp_path / "old" / "zk1" / "data")
    log.create("/second")
    ahead = log.write_to(tmp_path / "new" / "zk1")

    with opened(tmp_path / "output", str(behind), str(ahead), "--at", "0x2") as port:
        assert request(port, "GET", "/").headers["location"].startswith("/clusters/zk1-2~zk1-2~0x2/znodes")
        assert '"/files?folder=zk1"' in request(port, "GET", "/files").text


def test_what_a_server_would_load_is_labelled_and_can_be_compared(tmp_path: Path) -> None:
    log = MadeUpLog()
    log.create("/first")
    lost = log.create("/lost")
    log.create("/last")
    intact = log.write_to(tmp_path / "zk2")
    log.lose(lost)

    with opened(tmp_path / "output", str(log.write_to(tmp_path / "zk1")), str(intact)) as port:
        page = get_when_open(port, request(port, "GET", "/").headers["location"]).text
        time_line = get_when_open(port, "/files?folder=zk1&compare=loaded").text
        comparison = request(port, "GET", "/api/v1/compare?left=zk1~zk1~loaded:/&right=zk2~zk2~0x3:/").text

    assert "Not an exact state: the transactions between 0x1 and 0x3 are missing" in page
    assert "--at loaded" in page
    assert "Compare with zk2" in page
    assert "Compare with the latest exact state" in time_line
    assert "/lost" in comparison
    assert "/last" not in comparison


def test_page_says_that_the_logs_are_missing(tmp_path):
    log = MadeUpLog()
    folder = write_with_snapshots(log, tmp_path / "zk1", log.create("/only"))
    (folder / "log.1").unlink()

    with opened(tmp_path / "output", str(folder)) as port:
        page = get_when_open(port, "/files?folder=zk1").text

    assert "These files have no transaction logs" in page
    assert "<code>--logs</code>" in page


@pytest.mark.gate
def test_command_ends_if_there_is_nothing_to_show(tmp_path: Path) -> None:
    no_files = run_zkdash("files", "open", str(tmp_path), "--port", "0")
    assert (no_files.returncode, "has no snapshot.* or log.* files" in no_files.stderr) == (1, True)

    log = MadeUpLog()
    log.create("/only")
    too_late = run_zkdash("files", "open", str(log.write_to(tmp_path)), "--at", "2026-01-01 00:00", "--port", "0")
    assert (too_late.returncode, "is unknown: the logs end with 0x1" in too_late.stderr) == (1, True)


def test_taken_port_is_reported_with_the_option_of_this_command(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as other_program:
        refused = run_zkdash("files", "open", str(tmp_path), "--port", str(other_program.getsockname()[1]))

    assert refused.returncode == 1
    assert "the address is already in use; choose another port with --port" in refused.stderr
