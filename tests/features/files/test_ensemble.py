"""The files of an ensemble that has had ordinary troubles aren't called damaged, and their moments are exact."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from tests.support.servers.server_files import (
    SESSION_TIMEOUT_S,
    ClientView,
    connect,
    read_everything,
    read_version,
    to_seen_znodes,
)
from tests.support.servers.zookeeper import Ensemble, ZooKeeperServer
from tests.support.until import block_until
from zkdash.features.files.archive import Archive
from zkdash.features.files.check import CheckedFolder, Outcome, check_files
from zkdash.features.files.errors import MomentNotKnown
from zkdash.features.files.folders import find_server_files
from zkdash.features.files.plan import Plan, make_plan
from zkdash.features.files.releases import Releases
from zkdash.features.files.steps import list_steps

pytestmark = pytest.mark.zookeeper


def write_and_read(server: ZooKeeperServer, parent: str) -> ClientView:
    """Create and delete znodes below a new parent, and return the whole tree."""
    with connect(server.address) as client:
        client.create(parent)
        results = [client.create_async(f"{parent}/{number}", b"x") for number in range(100)]
        results += [client.delete_async(f"{parent}/{number}") for number in range(0, 100, 3)]
        for result in results:
            result.get()
        return read_everything(client)


def wait_until_logged(server: ZooKeeperServer) -> None:
    """The others form a quorum, so a server may apply a transaction before its own log has it."""
    zxid = server.zxid()
    block_until(lambda: zxid in Archive(find_server_files(server.data_folder)).zxids, "the last transaction in its log")


def test_files_after_a_lost_disk_and_a_lost_leader(tmp_path: Path) -> None:
    config = {"maxSessionTimeout": f"{SESSION_TIMEOUT_S * 1000}", "syncLimit": "100"}
    with Ensemble(folder=tmp_path / "ensemble", config=config, properties={"zookeeper.snapCount": "150"}) as ensemble:
        first_leader = ensemble.leader()
        replaced = next(server for server in ensemble.servers if server is not first_leader)
        views = [write_and_read(first_leader, "/with-all")]

        replaced.kill()
        shutil.rmtree(replaced.data_folder / "version-2")
        views.append(write_and_read(first_leader, "/without-one"))
        replaced.start()
        views.append(write_and_read(replaced, "/with-all-again"))

        wait_until_logged(first_leader)
        first_leader.kill()
        ensemble.leader()
        replaced.wait_ready()
        views.append(write_and_read(replaced, "/with-another-leader"))
        ensemble.kill()
        folders = {
            server: shutil.copytree(server.data_folder, tmp_path / f"zk{server.number}") for server in ensemble.servers
        }

    results = {server: check_files(find_server_files(folder)) for server, folder in folders.items()}
    for result in results.values():
        assert result.outcome is Outcome.COMPLETE, result.findings
    plan = make_plan([CheckedFolder(folders[server], result) for server, result in results.items()])
    assert plan.is_all_clear
    assert plan.best.result is not results[first_leader]

    for server, folder in folders.items():
        archive = Archive(find_server_files(folder))
        for view in views:
            try:
                moment = archive.moment_at(view.zxid)
            except MomentNotKnown:
                continue
            assert to_seen_znodes(moment.tree) == view.znodes, (folder.name, hex(view.zxid))
        if server is not first_leader:
            assert to_seen_znodes(archive.last_moment().tree) == views[-1].znodes, folder.name


def plan_for(ensemble: Ensemble, releases: Releases | None) -> Plan:
    folders = [server.data_folder for server in ensemble.servers]
    return make_plan([CheckedFolder(folder, check_files(find_server_files(folder), releases)) for folder in folders])


def test_plain_start_is_advised_and_right_after_an_uncommitted_write(tmp_path: Path) -> None:
    config = {"maxSessionTimeout": f"{SESSION_TIMEOUT_S * 1000}", "syncLimit": "100"}
    with Ensemble(folder=tmp_path, config=config) as ensemble:
        old_leader = ensemble.leader()
        others = ensemble.followers()
        version = read_version(old_leader)
        # 3.4 starts without writing a snapshot, so its files look like those of a 3.5 that has lost it.
        releases = Releases(version, version) if version < (3, 5) else None
        with connect(old_leader.address) as client:
            client.create("/app")
            for server in others:
                server.freeze()
            client.create_async("/ghost")
            files = find_server_files(old_leader.data_folder)
            block_until(lambda: Archive(files).find_changes("/ghost"), "the proposal in the leader's log")
            ensemble.kill()

        for server in others:
            server.launch()
        with connect(ensemble.leader().address) as client:
            client.set("/app", b"acknowledged")
        ensemble.kill()

        plan = plan_for(ensemble, releases)
        assert list_steps(plan) == []
        assert plan.best.name != str(old_leader.data_folder)

        for server in (old_leader, others[0]):  # the smallest quorum that it can be part of
            server.launch()
        old_leader.wait_ready()
        with connect(old_leader.address) as client:
            assert client.get("/app")[0] == b"acknowledged"
            assert not client.exists("/ghost")
        ensemble.kill()
        assert plan_for(ensemble, releases).is_all_clear
