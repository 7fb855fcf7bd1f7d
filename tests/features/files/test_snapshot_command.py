"""zkdash files snapshot writes what brings a moment back: for a new ensemble, or for one subtree."""

from __future__ import annotations

import shutil
import stat
import subprocess
import sys
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from kazoo.protocol.states import ZnodeStat

from tests.support.builders.made_up_log import MadeUpLog
from tests.support.deadlines import patience_s
from tests.support.servers.server_files import (
    SESSION_TIMEOUT_S,
    Recording,
    connect,
    make_server,
    make_server_from,
    read_everything,
    to_seen_znodes,
)
from tests.support.servers.zookeeper import Ensemble
from tests.support.until import block_until
from zkdash.cli import main
from zkdash.features.files.archive import Archive
from zkdash.features.files.folders import find_server_files

pytestmark = pytest.mark.zookeeper


def write(recording: Recording, moment: str, output: Path, *options: str) -> int:
    at = f"{recording.moments[moment].zxid:#x}"
    return main(["files", "snapshot", str(recording.folder), "--at", at, "--output", str(output), *options])


def without_ephemerals(view):
    """Return what a client would have read if all sessions had ended with the last transaction."""
    znodes = {path: znode for path, znode in view.znodes.items() if not ZnodeStat(*znode.stat).ephemeralOwner}
    removed_count = len(view.znodes) - len(znodes)
    assert removed_count > 0

    parent = ZnodeStat(*znodes["/members"].stat)
    parent = parent._replace(numChildren=0, cversion=parent.cversion + removed_count, pzxid=view.zxid)
    return znodes | {"/members": znodes["/members"]._replace(stat=tuple(parent))}


def test_running_client_loses_its_session_and_its_lock(tmp_path: Path) -> None:
    with make_server(tmp_path / "server") as server, connect(server.address) as holder:
        holder.Lock("/lock").acquire()
        states = []
        holder.add_listener(states.append)
        server.kill()

        kept = (server.data_folder / "version-2").rename(tmp_path / "kept")
        assert main(["files", "snapshot", str(kept), "--output", str(server.data_folder / "version-2")]) == 0
        server.start()
        block_until(lambda: "CONNECTED" in states, "the client to connect again")

        assert "LOST" in states
        assert holder.get_children("/lock") == []


@pytest.mark.gate
def test_snapshot_is_private_and_has_the_moment(
    recording: Recording, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert write(recording, "before-deletion", tmp_path / "new") == 0

    (file,) = (tmp_path / "new").iterdir()
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    assert f"On every server, put {file.name} into" in capsys.readouterr().out
    moment = Archive(find_server_files(file.parent)).last_moment()
    assert to_seen_znodes(moment.tree) == without_ephemerals(recording.moments["before-deletion"])
    assert moment.is_confirmed == (recording.version >= (3, 6))


def test_ensemble_starts_from_a_snapshot_and_accepts_running_clients(recording: Recording, tmp_path: Path) -> None:
    ensemble = Ensemble(
        folder=tmp_path / "ensemble",
        config={"maxSessionTimeout": f"{SESSION_TIMEOUT_S * 1000}"},
        properties={"zookeeper.extendedTypesEnabled": "true", "file.encoding": "UTF-8"},
    )
    zoo_cfg = tmp_path / "zoo.cfg"
    zoo_cfg.write_text("tickTime=2000\nserver.1=new.example.com:2888:3888;2181\n")
    assert write(recording, "with-ephemerals", tmp_path / "new", "--zoo-cfg", str(zoo_cfg)) == 0
    for server in ensemble.servers:
        shutil.copytree(tmp_path / "new", server.data_folder / "version-2")

    with ensemble:
        for server in ensemble.servers:
            with connect(server.address) as client:
                assert read_everything(client).znodes == without_ephemerals(recording.moments["with-ephemerals"])

        running_client = KazooClient(ensemble.leader().address, timeout=SESSION_TIMEOUT_S)
        running_client.last_zxid = recording.last_zxid + (5 << 32)  # it has seen five more elections
        running_client.start(patience_s())
        try:
            queue = running_client.exists("/queue")
            next_number = (queue.cversion + queue.numChildren) // 2
            assert running_client.create("/queue/item-", sequence=True) == f"/queue/item-{next_number:010}"
        finally:
            running_client.stop()
            running_client.close()
        assert not any("digests are not matching" in server.log_file.read_text().lower() for server in ensemble.servers)

    if recording.version >= (3, 5):
        config = Archive(find_server_files(tmp_path / "new")).last_moment().tree.get("/zookeeper/config")
        assert config.data == b"server.1=new.example.com:2888:3888:participant;2181\nversion=0"


def test_script_restores_a_deleted_subtree(recording: Recording, tmp_path: Path) -> None:
    path = recording.deleted_path
    with make_server_from(tmp_path / "server", recording.folder / "version-2") as server:
        assert write(recording, "before-deletion", tmp_path, "--subtree", path, "--servers", server.address) == 0
        assert {stat.S_IMODE(file.stat().st_mode) for file in tmp_path.glob("restore.*")} == {0o600}

        script = (tmp_path / "restore.py").read_text().replace("ACL = None", "ACL = OPEN_ACL_UNSAFE")
        subprocess.run([sys.executable, "-c", script], check=True, timeout=patience_s())
        with connect(server.address) as client:
            restored = read_everything(client).znodes

    past = recording.moments["before-deletion"].znodes
    expected = {name: znode.data for name, znode in past.items() if name.startswith(path)}
    assert {name: znode.data for name, znode in restored.items() if name.startswith(path)} == expected


def test_nothing_is_written_among_a_servers_files_or_for_an_unknown_moment(
    recording: Recording, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    source = recording.copy_to(tmp_path / "source")
    other = recording.copy_to(tmp_path / "other")
    names = sorted(tmp_path.rglob("*"))

    for options, message in (
        (["--output", str(source / "version-2" / "new")], "never writes to a directory that it reads"),
        (["--output", str(other / "version-2")], "already has snapshots or logs"),
        (["--output", str(tmp_path / "new"), "--at", f"{recording.last_zxid + 1:#x}"], "have no transaction"),
    ):
        assert main(["files", "snapshot", str(source), *options]) == 1
        assert message in capsys.readouterr().err
    assert sorted(tmp_path.rglob("*")) == names


def test_moment_during_or_after_a_deletion_leads_to_the_one_before(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    log = MadeUpLog()
    before = log.create("/config/only")
    after = log.delete("/config")
    command = ["files", "snapshot", str(log.write_to(tmp_path / "files")), "--subtree", "/config"]

    for zxid, exit_code, has_advice in ((before, 0, False), (after - 1, 0, True), (after, 1, True)):
        assert main([*command, "--at", hex(zxid), "--output", str(tmp_path / hex(zxid))]) == exit_code
        assert (f"use --at {before:#x}" in "".join(capsys.readouterr())) == has_advice
